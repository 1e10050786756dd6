//! Policy applies to the transcription model, the transcripts and the target of an open realtime session.

use super::Socket;
use crate::rig::{app, client_with};
use crate::user_management::run_line_json;
use futures_util::{SinkExt, StreamExt};
use serde_json::{Value, json};
use support::GatewayClient;
use tokio::net::{TcpListener, TcpStream};
use tokio_tungstenite::tungstenite::Message;

const DELTA: &str = "conversation.item.input_audio_transcription.delta";
const COMPLETED: &str = "conversation.item.input_audio_transcription.completed";
const TRANSCRIPT: &str = "write to ann@example.com";

/// Acts as a provider that transcribes every recording as [`TRANSCRIPT`], with the address split across two deltas.
async fn transcribe(stream: TcpStream) {
    let mut socket = tokio_tungstenite::accept_async(stream).await.unwrap();
    let mut out = vec![json!({"type": "session.created", "session": {"type": "realtime"}})];
    loop {
        for event in out {
            let _ = socket.send(Message::text(event.to_string())).await;
        }
        let Some(Ok(Message::Text(text))) = socket.next().await else { return };
        let event: Value = serde_json::from_str(&text).unwrap();
        let item =
            json!({"role": "user", "content": [{"type": "input_audio", "audio": "AAAA", "transcript": TRANSCRIPT}]});
        out = match event["type"].as_str().unwrap() {
            "session.update" => vec![json!({"type": "session.updated", "session": event["session"]})],
            _ => vec![
                json!({"type": "input_audio_buffer.committed", "item_id": "item"}),
                json!({"type": DELTA, "item_id": "item", "delta": &TRANSCRIPT[..15]}),
                json!({"type": DELTA, "item_id": "item", "delta": &TRANSCRIPT[15..]}),
                json!({"type": COMPLETED, "item_id": "item", "transcript": TRANSCRIPT}),
                json!({"type": "conversation.item.retrieved", "item": item}),
            ],
        };
    }
}

async fn open(client: &GatewayClient) -> Socket {
    Socket::open(client, "/v1/realtime?model=voice").await.unwrap()
}

async fn transcribe_with(socket: &mut Socket, model: &str) -> Value {
    let session = json!({"model": "other", "audio": {"input": {"transcription": {"model": model}}}});
    socket.send(json!({"type": "session.update", "session": session})).await;
    socket.wait_for("session.updated").await
}

/// Commits a recording. Returns the joined deltas and the last event.
async fn speak(socket: &mut Socket) -> (String, Value) {
    socket.send(json!({"type": "input_audio_buffer.commit"})).await;
    let mut deltas = String::new();
    loop {
        let event = socket.next().await;
        deltas.push_str(event["delta"].as_str().unwrap_or_default());
        if event["type"] == COMPLETED {
            assert_eq!(event["transcript"], deltas);
        } else if event["type"] == "error" || event["item"].is_object() {
            return (deltas, event);
        }
    }
}

#[tokio::test]
async fn a_realtime_session_stops_at_a_budget_threshold_and_the_next_one_uses_the_rules_model() {
    use crate::routing_rules::cli;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/v1", listener.local_addr().unwrap());
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(transcribe(stream));
        }
    });
    let mini_url = url.clone();
    let app = app().pool("voice", |pool| pool.set("base_url", url)).pool("mini", |pool| pool.set("base_url", mini_url));
    let app = app.set("prices.mini.free", true).start().await.unwrap();
    cli(&app, "model price set voice --input-price 4 --output-price 16 --audio-input-price 32 --audio-output-price 64")
        .await;
    cli(&app, "model rule set voice save --budget-percent 1 --use-model mini --over-file").await;
    cli(&app, "team create core --budget-usd 10000").await;
    let client = client_with(&app, json!({"name": "member", "team": "core"})).await;
    let mut socket = open(&client).await;
    cli(&app, "team update core --budget-usd 1").await;
    socket.send(json!({"type": "response.create"})).await;
    assert_eq!(socket.wait_for("error").await["error"]["code"], "budget_threshold_reached");
    let mut socket = open(&client).await;
    socket.send(json!({"type": "response.create"})).await;
    assert_eq!(socket.wait_for(COMPLETED).await["type"], COMPLETED, "the provider received the event");
}

#[tokio::test]
async fn a_realtime_session_follows_the_policy_of_its_models_and_its_team() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/v1", listener.local_addr().unwrap());
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(transcribe(stream));
        }
    });
    let app = app().pool("voice", |pool| pool.set("base_url", url).set("region", "us")).pool("whisper", |pool| pool);
    let app = app.start().await.unwrap();
    run_line_json(&app, &["team", "create", "legal"]).await;
    let client = client_with(&app, json!({"name": "desk", "team": "legal", "models": ["voice", "whisper"]})).await;

    let mut socket = open(&client).await;
    assert_eq!(transcribe_with(&mut socket, "other").await["error"]["code"], "model_not_allowed");
    assert_eq!(transcribe_with(&mut socket, "whisper").await["session"]["model"], "voice");
    assert_eq!(speak(&mut socket).await.0, TRANSCRIPT);

    run_line_json(&app, &["guardrail", "set", "email", "redact", "--model", "whisper"]).await;
    transcribe_with(&mut socket, "whisper").await;
    let (deltas, retrieved) = speak(&mut socket).await;
    assert!(deltas.starts_with("write to <EMAIL_"), "{deltas}");
    assert_eq!(retrieved["item"]["content"][0], json!({"type": "input_audio", "audio": "AAAA", "transcript": deltas}));

    run_line_json(&app, &["guardrail", "set", "email", "enforce", "--model", "whisper", "--unreadable", "pass"]).await;
    transcribe_with(&mut socket, "whisper").await;
    let (deltas, error) = speak(&mut socket).await;
    assert!(!deltas.contains("ann"), "{deltas}");
    assert_eq!(error["error"]["code"], "firewall_blocked");
    assert_eq!(socket.next().await["code"], 1008);

    let mut socket = open(&client).await;
    run_line_json(&app, &["team", "update", "legal", "--regions", "eu"]).await;
    assert_eq!(socket.wait_for("error").await["error"]["code"], "region_not_allowed");
    assert_eq!(socket.next().await["code"], 1008);
}
