//! A WebSocket event that is malformed or over a limit gets an error event. The provider does not receive it, and the session continues.

use super::{Socket, voice};
use crate::rig::wait_until_idle;
use futures_util::SinkExt;
use serde_json::json;
use tokio_tungstenite::tungstenite::Message;

#[tokio::test]
async fn malformed_and_oversized_events_get_an_error_and_are_not_forwarded() {
    let (app, received) = voice::start().await;
    let mut socket = Socket::open(&app.client, "/v1/realtime?model=voice").await.unwrap();
    socket.wait_for("session.created").await;
    let deep = format!("{}{}", "[".repeat(200), "]".repeat(200));
    let many = format!("[{}0]", "0,".repeat(100_000));
    for (value, problem) in [
        (r#""\ud83d""#, "cannot be parsed"),
        ("1e999", "cannot be parsed"),
        (&deep, "cannot be parsed"),
        (&many, "100,000 JSON values"),
    ] {
        for (event_type, field) in [("response.create", "response"), ("conversation.item.create", "item")] {
            let event = format!(r#"{{"type":"{event_type}","event_id":"mine","{field}":{{"a":{value}}}}}"#);
            socket.0.send(Message::text(event)).await.unwrap();
            let error = socket.next().await["error"].clone();
            assert!(error["event_id"] == "mine" && error["message"].as_str().unwrap().contains(problem), "{error}");
        }
    }
    socket.send(json!({"type": "response.create", "response": "hello"})).await;
    assert_eq!(socket.next().await["error"]["param"], "response");
    socket.send(json!({"type": "response.create", "event_id": "a".repeat(5_000)})).await;
    assert_eq!(socket.next().await["error"]["param"], "event_id");

    let tool = json!({"type": "function", "name": "f", "parameters": {"type": "object", "properties": {"a": {}}}});
    socket.send(json!({"type": "response.create", "response": {"tools": vec![tool; 500]}})).await;
    assert_eq!(socket.wait_for("response.done").await["type"], "response.done");
    let types: Vec<_> = received.lock().unwrap().iter().map(|event| event["type"].clone()).collect();
    assert_eq!(types, ["session.update", "response.create"], "the first is the gateway's own");
    wait_until_idle(&app.client).await;

    let mut socket = Socket::open(&app.client, "/v1/responses").await.unwrap();
    socket
        .send(json!({"type": "response.create", "model": "voice", "generate": false, "tools": vec![0; 10_001]}))
        .await;
    assert_eq!(socket.next().await["error"]["param"], "tools");
    socket.send(json!({"type": "response.create", "model": "voice", "stream_id": "a".repeat(2_000)})).await;
    assert_eq!(socket.next().await["error"]["param"], "stream_id");
}
