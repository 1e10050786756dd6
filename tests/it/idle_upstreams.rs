//! Tests providers that close a reused connection without a response. The request is free only if the close arrives
//! within one round trip, as it does after an idle timeout.

use crate::far_provider::FarProvider;
use crate::rig::{app, usage_rows, wait_until_idle};
use reqwest::Method;
use serde_json::Value;
use std::time::Duration;
use support::client::chat_body;
use support::{Distance, HttpVersion, Reply};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

const RESPONSE_BODY: &str = r#"{"id":"c","object":"chat.completion","created":1,"model":"m","choices":[{"index":0,"message":{"role":"assistant","content":"fine"},"finish_reason":"stop"}],"usage":{"prompt_tokens":10,"completion_tokens":5,"total_tokens":15}}"#;

/// Reads one request. Returns `None` if the connection closes first.
async fn read_request(stream: &mut TcpStream) -> Option<()> {
    let mut all = Vec::new();
    let mut piece = [0; 4_096];
    while !all.ends_with(b"}") {
        match stream.read(&mut piece).await {
            Ok(read @ 1..) => all.extend_from_slice(&piece[..read]),
            _ => return None,
        }
    }
    Some(())
}

/// Starts a provider that responds to one request per connection, and closes the connection 400 ms after it reads
/// the next request.
async fn start_provider() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/v1", listener.local_addr().unwrap());
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            tokio::spawn(async move {
                read_request(&mut stream).await?;
                let head = format!(
                    "HTTP/1.1 200 OK\r\ncontent-type: application/json\r\ncontent-length: {}\r\n\r\n",
                    RESPONSE_BODY.len()
                );
                stream.write_all([head.as_bytes(), RESPONSE_BODY.as_bytes()].concat().as_slice()).await.ok()?;
                read_request(&mut stream).await?;
                tokio::time::sleep(Duration::from_millis(400)).await;
                Some(())
            });
        }
    });
    url
}

/// Returns the charged tokens of the usage records that have `status`.
fn charged(rows: &[Value], status: &str) -> Vec<u64> {
    rows.iter().filter(|row| row["status"] == status).map(|row| row["charged_tokens"].as_u64().unwrap()).collect()
}

#[tokio::test]
async fn a_request_that_races_an_idle_connection_close_is_retried_and_charged_once() {
    // Status 444 makes nginx close the connection without a response.
    let closes = "if ($connection_requests != 1) { return 444; }";
    let provider = FarProvider::start(HttpVersion::Http1, Distance::ms(300), closes).await;
    let app = provider.gateway(|pool| pool).start().await.unwrap();
    for _ in 0..3 {
        let reply = app.client.chat(&chat_body("m", "hello", 5)).await.unwrap();
        assert_eq!(reply.status, 200, "{}", reply.text());
    }
    wait_until_idle(&app.client).await;
    // The first request finds no idle connection. Each later request hits a closed connection, which costs nothing, and
    // is retried on a new connection.
    let rows = usage_rows(&app.client, 5).await;
    assert_eq!((charged(&rows, "ok").len(), charged(&rows, "cut")), (3, vec![0; 2]));
    let (_, circuit) = app.client.admin(Method::GET, "/circuits/m", None).await.unwrap();
    assert_eq!(circuit["failures"].as_u64().unwrap_or(0), 0, "{circuit}");
}

#[tokio::test]
async fn a_request_is_charged_if_the_provider_had_time_to_process_it_before_closing() {
    let url = start_provider().await;
    let app = app().pool("m", move |pool| pool.set("base_url", url.as_str())).script(Reply::status(500));
    let app = app.start().await.unwrap();
    for _ in 0..2 {
        let reply = app.client.chat(&chat_body("m", "hello", 5)).await.unwrap();
        assert_eq!(reply.status, 200, "{}", reply.text());
    }
    let rows = usage_rows(&app.client, 3).await;
    assert_eq!(charged(&rows, "ok"), [15, 15]);
    // The charge is the prompt and the whole output limit.
    assert!(matches!(charged(&rows, "cut")[..], [tokens] if tokens > 5), "{rows:?}");
}
