//! Tests WebSockets: the Responses API in front of a provider without WebSocket support, and voice conversations.

mod malformed;
pub(crate) mod voice;
mod voice_policy;

use crate::request_entries::{describe, stored_entries};
use crate::rig::{TEST_TIMEOUT, app, client_with, usage_rows, wait_until_idle};
use crate::user_management::run_line_json;
use futures_util::{SinkExt, StreamExt};
use serde_json::{Value, json};
use std::time::Duration;
use support::{GatewayClient, Reply};
use tokio::net::TcpStream;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::client::IntoClientRequest;
use tokio_tungstenite::tungstenite::{Error, Message};

pub(crate) struct Socket(WebSocketStream<TcpStream>);

impl Socket {
    /// Opens a WebSocket, or returns the HTTP status with which the upgrade was rejected.
    pub(crate) async fn open(client: &GatewayClient, path: &str) -> Result<Self, u16> {
        let mut request = client.url(path).replace("http:", "ws:").into_client_request().unwrap();
        request.headers_mut().insert("authorization", format!("Bearer {}", client.key()).parse().unwrap());
        let stream = TcpStream::connect(request.uri().authority().unwrap().as_str()).await.unwrap();
        match tokio_tungstenite::client_async(request, stream).await {
            Ok((socket, _)) => Ok(Self(socket)),
            Err(Error::Http(rejection)) => Err(rejection.status().as_u16()),
            Err(error) => panic!("{error}"),
        }
    }

    pub(crate) async fn send(&mut self, event: Value) {
        self.0.send(Message::text(event.to_string())).await.unwrap();
    }

    /// Returns the next event. A closed socket yields an event of type `closed` with the close code.
    async fn next(&mut self) -> Value {
        loop {
            match tokio::time::timeout(TEST_TIMEOUT, self.0.next()).await.unwrap().unwrap().unwrap() {
                Message::Text(text) => return serde_json::from_str(&text).unwrap(),
                Message::Close(frame) => {
                    return json!({"type": "closed", "code": frame.map(|frame| u16::from(frame.code))});
                }
                _ => {}
            }
        }
    }

    /// Returns the next event of type `name`, or an error or close event that arrives first.
    pub(crate) async fn wait_for(&mut self, name: &str) -> Value {
        loop {
            let event = self.next().await;
            if [name, "error", "closed"].iter().any(|name| event["type"] == *name) {
                return event;
            }
        }
    }

    async fn respond(&mut self, mut event: Value) -> Value {
        (event["type"], event["model"]) = ("response.create".into(), "m".into());
        self.send(event).await;
        self.wait_for("response.completed").await
    }
}

#[tokio::test]
async fn each_turn_has_a_request_log_entry() {
    let app = app().pool("m", |pool| pool).script(Reply::tokens(2)).start().await.unwrap();
    let mut socket = Socket::open(&app.client, "/v1/responses").await.unwrap();
    assert_eq!(socket.respond(json!({"input": "x"})).await["type"], "response.completed");
    socket.send(json!({"type": "unknown"})).await;
    assert_eq!(socket.next().await["type"], "error");
    let entries = stored_entries(&app.gateway, 2).await;
    let found: Vec<String> = entries.iter().map(describe).collect();
    assert_eq!(found, ["success 200 [success]", "rejected 400 invalid_request_error []"]);
    assert!(entries[0].1.details.ttft_us.is_some() && entries[1].1.caller.key.is_some(), "{entries:?}");
}

#[tokio::test]
async fn each_response_is_a_request_and_continues_the_last_without_storage() {
    let app = app().pool("m", |pool| pool).script(Reply::tokens(2)).start().await.unwrap();
    assert_eq!(Socket::open(&app.client.with_key("wrong"), "/v1/responses").await.err(), Some(401));
    let mut socket = Socket::open(&app.client, "/v1/responses").await.unwrap();
    // Counts each input text, and the assistant messages, in the provider's last request.
    let count_sent = || {
        let messages = app.upstream.calls().pop().unwrap().json()["messages"].to_string();
        ["zero", "more", "assistant"].map(|word| messages.matches(word).count())
    };
    let warm = socket.respond(json!({"input": "zero", "store": false, "generate": false})).await;
    assert_eq!((&warm["response"]["output"], app.upstream.stats().requests), (&json!([]), 0));
    let after = |before: &Value, store: bool| json!({"input": "more", "store": store, "previous_response_id": before["response"]["id"]});
    let first = socket.respond(after(&warm, false)).await;
    assert_eq!(count_sent(), [1, 1, 0]);
    let second = socket.respond(after(&first, true)).await;
    assert_eq!(count_sent(), [1, 2, 1]);
    // The second response is stored in the database, and the responses that follow it are not.
    let third = socket.respond(after(&second, false)).await;
    socket.respond(after(&third, false)).await;
    assert_eq!(count_sent(), [1, 4, 3]);
    let forgotten = socket.respond(after(&third, false)).await;
    assert_eq!(
        (&forgotten["status"], &forgotten["error"]["code"]),
        (&json!(400), &json!("previous_response_not_found"))
    );
    socket.send(json!({"type": "nonsense"})).await;
    assert_eq!(socket.next().await["error"]["param"], "type");
    assert_eq!(socket.respond(json!({"input": "hi", "stream_id": "side"})).await["stream_id"], "side");
    assert!(usage_rows(&app.client, 5).await.iter().all(|row| row["completion_tokens"] == 2));
    wait_until_idle(&app.client).await;
}

#[tokio::test]
async fn azure_clients_open_voice_sessions_by_deployment_within_their_keys_scopes() {
    let (app, _) = voice::start().await;
    let chat_only = client_with(&app, json!({"name": "chat", "scopes": ["chat"]})).await;
    let in_url = |key: &str| format!("/openai/realtime?api-version=2025-04-01-preview&deployment=voice&api-key={key}");
    let browser = app.client.with_key("unused");
    for (client, path) in
        [(&browser, in_url(app.client.key())), (&app.client, "/openai/v1/realtime?model=voice".into())]
    {
        let mut socket = Socket::open(client, &path).await.unwrap();
        assert_eq!(socket.next().await["type"], "session.created");
        socket.send(json!({"type": "response.create"})).await;
        assert_eq!(socket.wait_for("response.done").await["response"]["usage"]["output_tokens"], 1_000);
    }
    assert_eq!(Socket::open(&browser, &in_url(chat_only.key())).await.err(), Some(403));
}

#[tokio::test]
async fn a_failed_request_makes_the_socket_forget_the_response_that_it_continued() {
    let app = app().pool("m", |pool| pool).script(Reply::tokens(2)).start().await.unwrap();
    let mut socket = Socket::open(&app.client, "/v1/responses").await.unwrap();
    let first = socket.respond(json!({"input": "hi", "store": false})).await;
    let next = json!({"input": "more", "store": false, "previous_response_id": first["response"]["id"]});
    app.upstream.set(Reply::status(400));
    assert_eq!(socket.respond(next.clone()).await["status"], 400);
    app.upstream.set(Reply::tokens(2));
    assert_eq!(socket.respond(next).await["error"]["code"], "previous_response_not_found");
    assert_eq!(app.upstream.stats().requests, 2);
}

#[tokio::test]
async fn limits_reject_one_response_and_a_revoked_key_closes_the_socket() {
    let app = app().pool("m", |pool| pool).script(Reply::tokens(2)).start().await.unwrap();
    let client = client_with(&app, json!({"name": "agent", "rpm": 1, "burst_requests": 1})).await;
    let mut socket = Socket::open(&client, "/v1/responses").await.unwrap();
    assert_eq!(socket.respond(json!({"input": "hi"})).await["type"], "response.completed");
    let rejected = socket.respond(json!({"input": "hi"})).await;
    assert!(rejected["status"] == 429 && rejected["headers"]["retry-after"].is_string(), "{rejected}");
    run_line_json(&app, &["key", "revoke", "agent"]).await;
    assert_eq!((socket.next().await["status"].clone(), socket.next().await["code"].clone()), (json!(401), json!(1008)));
}

#[tokio::test]
async fn a_draining_node_finishes_the_running_response_then_closes_the_socket() {
    let slow = Reply::tokens(10).chunk_delay(Duration::from_millis(100));
    let mut app = app().pool("m", |pool| pool).script(slow).start().await.unwrap();
    let mut busy = Socket::open(&app.client, "/v1/responses").await.unwrap();
    let mut quiet = Socket::open(&app.client, "/v1/responses").await.unwrap();
    for _ in 0..2 {
        busy.send(json!({"type": "response.create", "model": "m", "input": "hi"})).await;
    }
    busy.wait_for("response.output_text.delta").await;
    app.gateway.sigterm().unwrap();
    assert_eq!(quiet.next().await, json!({"type": "closed", "code": 1012}));
    assert_eq!(busy.wait_for("response.completed").await["response"]["usage"]["output_tokens"], 10);
    assert_eq!(busy.next().await["error"]["code"], "websocket_connection_limit_reached", "the one that waited");
    assert_eq!(busy.next().await["code"], 1012);
    assert!(app.gateway.wait_exit(TEST_TIMEOUT).await.unwrap().success());
    assert_eq!(app.upstream.stats().requests, 1);
}

#[tokio::test]
async fn an_incoming_message_counts_against_its_keys_memory_budget() {
    use tokio::io::AsyncWriteExt;
    let app = app().pool("m", |pool| pool).set("http.max_bodies_mb", 4).start().await.unwrap();
    let mut whole = Socket::open(&app.client, "/v1/responses").await.unwrap();
    // Messages whose total size exceeds the key's memory limit are accepted when they are sent one at a time.
    for _ in 0..4 {
        assert_eq!(
            whole.respond(json!({"input": "a ".repeat(350_000), "store": false, "generate": false})).await["type"],
            "response.completed"
        );
        whole.respond(json!({"input": "a", "store": false, "generate": false})).await;
    }
    // Send two thirds of each of two 2 MB messages. The key has enough memory for only one.
    let begun = [&[0x81, 0xff][..], &2_000_000_u64.to_be_bytes(), &[0; 4], &vec![b' '; 1_400_000]].concat();
    let mut other = Socket::open(&app.client, "/v1/responses").await.unwrap();
    for socket in [&mut whole, &mut other] {
        socket.0.get_mut().write_all(&begun).await.unwrap();
    }
    let rejection = tokio::select! { event = whole.next() => event, event = other.next() => event };
    assert_eq!((&rejection["type"], &rejection["status"]), (&json!("error"), &json!(429)), "{rejection}");
}
