//! Tests providers that close idle connections. A request that races with such a close has not reached the provider.

use crate::rig::{app, usage_rows, wait_until_idle};
use reqwest::Method;
use support::Reply;
use support::client::chat_body;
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

/// Starts a provider that responds to one request per connection, and closes the connection when the next request
/// arrives.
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
                read_request(&mut stream).await
            });
        }
    });
    url
}

#[tokio::test]
async fn a_request_that_races_an_idle_connection_close_is_retried_and_charged_once() {
    let url = start_provider().await;
    let app = app().pool("m", move |pool| pool.set("base_url", url.as_str())).script(Reply::status(500));
    let app = app.start().await.unwrap();
    for _ in 0..8 {
        let reply = app.client.chat(&chat_body("m", "hello", 5)).await.unwrap();
        assert_eq!(reply.status, 200, "{}", reply.text());
    }
    wait_until_idle(&app.client).await;
    // The first request finds no idle connection. Each later request hits a closed connection, which costs nothing, and
    // is retried on a new connection.
    let rows = usage_rows(&app.client, 15).await;
    let ended = |status: &str| {
        let rows = rows.iter().filter(|row| row["status"] == status);
        rows.map(|row| row["charged_tokens"].as_u64().unwrap()).collect::<Vec<_>>()
    };
    assert_eq!((ended("ok"), ended("cut")), (vec![15; 8], vec![0; 7]));
    let (_, circuit) = app.client.admin(Method::GET, "/circuits/m", None).await.unwrap();
    assert_eq!(circuit["failures"].as_u64().unwrap_or(0), 0, "{circuit}");
}
