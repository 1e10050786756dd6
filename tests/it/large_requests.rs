//! Tests large real-world requests. They reach models in every API format, queue within a memory limit, and may upload
//! slowly. A rejected client receives the reason.

use crate::rig::{
    TEST_TIMEOUT, app, client_with, join_replies, spawn_chat, wait_for_queued, wait_until, wait_until_idle,
};
use serde_json::{Value as Json, json};
use std::time::Duration;
use support::client::chat_body;
use support::{GatewayClient, RawConn, RawReply, Reply, TestApp};
use tokio::time::Instant;

const MB: usize = 1 << 20;

fn body_with_image(model: &str, bytes: usize) -> Json {
    let image = format!("data:image/png;base64,{}", "iVBORw0K".repeat(bytes / 8));
    let content = json!([{"type": "text", "text": "see"}, {"type": "image_url", "image_url": {"url": image}}]);
    json!({"model": model, "max_tokens": 5, "messages": [{"role": "user", "content": content}]})
}

#[tokio::test]
#[ignore = "long"]
async fn a_20_mb_image_reaches_a_model_of_another_dialect() {
    let app = app().pool("claude", |pool| pool.set("dialect", "anthropic")).start().await.unwrap();
    let body = body_with_image("claude", 20 * MB);
    for _ in 0..2 {
        let reply = app.client.chat(&body).await.unwrap();
        assert_eq!(reply.status, 200, "{}", reply.text());
    }
    let received = app.upstream.calls().last().unwrap().json();
    let source = &received["messages"][0]["content"][1]["source"];
    assert_eq!((source["type"].as_str(), source["data"].as_str().map(str::len)), (Some("base64"), Some(20 * MB)));
    wait_until_idle(&app.client).await;
}

async fn start_with_memory_limit() -> TestApp {
    let app = app().pool("m", |pool| pool.concurrent(1)).set("http.max_bodies_mb", 16);
    app.script(Reply::tokens(1).held()).start().await.unwrap()
}

/// Sends a request that must be rejected, and returns the status and the `Retry-After` value.
async fn expect_rejection(client: &GatewayClient, body: &Json) -> (u16, u64) {
    let reply = client.chat(body).await.unwrap();
    (reply.status, reply.header("retry-after").parse().unwrap())
}

#[tokio::test]
async fn queued_bodies_are_bounded_and_small_requests_proceed() {
    let app = start_with_memory_limit().await;
    let large = body_with_image("m", MB);
    // One request runs and the others queue, until the key uses half of the memory limit.
    let mut sent: Vec<_> = (0..7).map(|_| spawn_chat(&app.client, large.clone(), &[])).collect();
    wait_for_queued(&app.client, 6).await;
    let (status, after) = expect_rejection(&app.client, &body_with_image("m", 2 * MB)).await;
    assert_eq!((status, (1..=30).contains(&after)), (429, true), "{after}");
    sent.push(spawn_chat(&app.client, chat_body("m", "hello", 5), &[]));
    wait_for_queued(&app.client, 7).await;
    // Another key can still queue requests, up to the overall limit.
    let other = client_with(&app, json!({"name": "other"})).await;
    sent.extend((0..4).map(|_| spawn_chat(&other, large.clone(), &[])));
    wait_for_queued(&app.client, 11).await;
    let third = client_with(&app, json!({"name": "third"})).await;
    assert_eq!(expect_rejection(&third, &body_with_image("m", 7 * MB)).await.0, 503);
    app.upstream.open();
    assert!(join_replies(sent).await.iter().all(|reply| reply.status == 200));
    wait_until_idle(&app.client).await;
    assert_eq!(app.client.chat(&body_with_image("m", 7 * MB)).await.unwrap().status, 200, "all of it is free again");
}

fn head(path: &str, key: &str, length: usize) -> Vec<u8> {
    format!("POST {path} HTTP/1.1\r\nHost: a\r\nAuthorization: Bearer {key}\r\nContent-Length: {length}\r\n\r\n").into()
}

/// Writes the whole request before reading any of the response.
async fn write_first(app: &TestApp, path: &str, key: &str, length: usize) -> RawReply {
    let exchange = async {
        let mut conn = RawConn::open(app.gateway.address()).await.unwrap();
        conn.send(&head(path, key, length)).await.unwrap();
        for _ in 0..length / MB {
            conn.send(&vec![b' '; MB]).await.unwrap();
        }
        conn.reply().await.expect("a reply")
    };
    tokio::time::timeout(TEST_TIMEOUT, exchange).await.unwrap()
}

#[tokio::test]
async fn a_client_that_writes_before_reading_receives_the_rejection_reason() {
    let app = app().pool("m", |pool| pool).set("http.max_body_bytes", 4 * MB as i64).start().await.unwrap();
    let key = app.client.key().to_owned();
    for (path, key, status) in [
        ("/v1/chat/completions", "tok_wrong", 401),
        ("/v1/chat/completions", key.as_str(), 413),
        ("/v1/messages", key.as_str(), 413),
        ("/v1/nowhere", key.as_str(), 404),
    ] {
        let reply = write_first(&app, path, key, 24 * MB).await;
        assert_eq!((reply.status, reply.json()["error"]["message"].is_string()), (status, true), "{path}");
    }
    wait_until_idle(&app.client).await;
}

#[tokio::test]
#[ignore = "long"]
async fn a_slow_upload_is_allowed_while_it_makes_progress() {
    let app = app().pool("m", |pool| pool).set("http.body_read_timeout_ms", 500).start().await.unwrap();
    let body = chat_body("m", &"a".repeat(60_000), 5).to_string();
    // Upload at 30 KB per second, and then at 3 KB per second.
    for (piece, status) in [(3_000, 200), (300, 408)] {
        let mut conn = RawConn::open(app.gateway.address()).await.unwrap();
        conn.send(&head("/v1/chat/completions", app.client.key(), body.len())).await.unwrap();
        let started = Instant::now();
        let send = async {
            for piece in body.as_bytes().chunks(piece) {
                conn.send(piece).await.unwrap();
                tokio::time::sleep(Duration::from_millis(100)).await;
                if status == 408 && started.elapsed() > Duration::from_secs(2) {
                    break;
                }
            }
            conn.reply().await.expect("a reply").status
        };
        assert_eq!(tokio::time::timeout(TEST_TIMEOUT, send).await.unwrap(), status);
        assert!(started.elapsed() > Duration::from_secs(1));
    }
}

#[tokio::test]
async fn a_probe_stream_closes_the_circuit_with_its_first_event() {
    let app = app().pool("m", |pool| pool).set("circuit.failures", 1).set("circuit.open_ms", 200);
    let app = app.script(Reply::status(500)).start().await.unwrap();
    assert_eq!(app.client.chat(&chat_body("m", "hello", 5)).await.unwrap().status, 500);
    app.upstream.set(Reply { chunk_delay_ms: 300, ..Reply::tokens(60) });
    let stream =
        json!({"model": "m", "stream": true, "max_tokens": 60, "messages": [{"role": "user", "content": "hi"}]});
    let opened = async {
        loop {
            match app.client.open_stream(&stream, &[]).await.unwrap() {
                live if live.status() == 200 => return live,
                _ => tokio::time::sleep(Duration::from_millis(20)).await,
            }
        }
    };
    let mut live = tokio::time::timeout(TEST_TIMEOUT, opened).await.unwrap();
    live.next().await.unwrap().expect("a first event");
    wait_until(async || app.client.chat(&chat_body("m", "next", 1)).await.unwrap().status == 200).await;
    assert!(app.upstream.stats().in_flight > 0, "the stream is still open");
    drop(live);
}
