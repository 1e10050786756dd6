//! Tests voice conversations against a fake provider that follows the events of OpenAI's SDK.

use super::Socket;
use crate::request_entries::stored_entries;
use crate::rig::{app, client_with, usage_rows, wait_until_idle};
use crate::user_management::run_line_json;
use futures_util::{SinkExt, StreamExt};
use serde_json::{Value, json};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use support::TestApp;
use tokio::net::{TcpListener, TcpStream};
use tokio_tungstenite::tungstenite::Message;

pub(crate) type ReceivedEvents = Arc<Mutex<Vec<Value>>>;

/// Returns one second of audio.
fn one_second_of_audio() -> String {
    "A".repeat(64_000)
}

/// Acts as a realtime provider that treats each audio chunk as a complete utterance.
///
/// Each response has 30 input tokens, 10 of them audio, and 1,000 output tokens, or fewer if its output limit is lower.
/// A response with the instructions `endless` ignores its limit and continues until it is canceled.
async fn serve_realtime(stream: TcpStream, got: ReceivedEvents) {
    let mut socket = tokio_tungstenite::accept_async(stream).await.unwrap();
    let turns = json!({"type": "server_vad", "threshold": 0.7, "create_response": true});
    let mut session = json!({"type": "realtime", "audio": {"input": {"turn_detection": turns}}});
    let done = |id: usize, spoken: u64| {
        let usage = json!({"input_tokens": 30, "input_token_details": {"audio_tokens": 10}, "output_tokens": spoken, "output_token_details": {"audio_tokens": spoken}});
        json!({"type": "response.done", "response": {"id": format!("resp_{id}"), "usage": usage}})
    };
    let created = |id: usize| json!({"type": "response.created", "response": {"id": format!("resp_{id}")}});
    let mut out = vec![json!({"type": "session.created", "session": session})];
    let mut id = 0;
    loop {
        for event in out.drain(..) {
            let _ = socket.send(Message::text(event.to_string())).await;
        }
        let Some(Ok(Message::Text(text))) = socket.next().await else { return };
        let event: Value = serde_json::from_str(&text).unwrap();
        got.lock().unwrap().push(event.clone());
        match event["type"].as_str().unwrap() {
            "session.update" => {
                for (name, value) in event["session"]["audio"]["input"].as_object().into_iter().flatten() {
                    session["audio"]["input"][name] = value.clone();
                }
                out.push(json!({"type": "session.updated", "session": session}));
            }
            "input_audio_buffer.append" => {
                out.push(json!({"type": "input_audio_buffer.speech_started", "audio_start_ms": 0}));
                out.push(json!({"type": "input_audio_buffer.speech_stopped", "audio_end_ms": 1_000}));
                out.push(json!({"type": "input_audio_buffer.committed", "item_id": "item"}));
                if session["audio"]["input"]["transcription"].is_object() {
                    let usage = json!({"type": "duration", "seconds": 2});
                    out.push(json!({"type": "conversation.item.input_audio_transcription.completed", "item_id": "item", "usage": usage}));
                }
                assert_eq!(session["audio"]["input"]["turn_detection"]["create_response"], false);
            }
            // The provider responds unprompted, as it would after a long silence.
            "speak_unasked" => {
                id += 1;
                out.extend([created(id), done(id, 7)]);
            }
            "response.create" => {
                id += 1;
                let sound = json!({"type": "response.output_audio.delta", "response_id": format!("resp_{id}"), "delta": one_second_of_audio()});
                out.extend([created(id), sound.clone(), sound]);
                if event["response"]["instructions"] != "endless" {
                    out.push(done(id, event["response"]["max_output_tokens"].as_u64().unwrap_or(u64::MAX).min(1_000)));
                }
            }
            "send_padding" => {
                let padding = "x".repeat(usize::try_from(event["bytes"].as_u64().unwrap()).unwrap());
                out.push(json!({"type": "padding", "text": padding}));
            }
            "response.cancel" => out.push(done(id, 40)),
            _ => {}
        }
    }
}

/// Starts a gateway on which a text token costs a millionth of a dollar, and an audio token ten times as much.
pub(super) async fn start() -> (TestApp, ReceivedEvents) {
    start_opening_after(Duration::ZERO).await
}

/// Starts a realtime provider that accepts each connection after `delay`. Returns its URL and the events it receives.
pub(crate) async fn start_provider(delay: Duration) -> (String, ReceivedEvents) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let got = ReceivedEvents::default();
    let url = format!("http://{}/v1", listener.local_addr().unwrap());
    let noted = got.clone();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::time::sleep(delay).await;
            tokio::spawn(serve_realtime(stream, noted.clone()));
        }
    });
    (url, got)
}

async fn start_opening_after(delay: Duration) -> (TestApp, ReceivedEvents) {
    let (url, got) = start_provider(delay).await;
    let gone = |pool: support::Pool| {
        pool.set("base_url", "http://127.0.0.1:1/v1").set("fallback", vec![toml::Value::from("voice")])
    };
    let app = app()
        .pool("voice", |pool| pool.set("base_url", url))
        .pool("gone", gone)
        .set("prices.whisper.minute_nano_usd", 6_000_000);
    let prices = [("input", 1), ("output", 1), ("media_input", 10), ("media_output", 10)];
    let app = prices
        .iter()
        .fold(app, |app, (part, times)| app.set(&format!("prices.voice.{part}_nano_usd_per_1k"), times * 1_000_000));
    (app.start().await.unwrap(), got)
}

async fn costs(app: &TestApp, count: usize) -> Vec<Value> {
    usage_rows(&app.client, count)
        .await
        .iter()
        .map(|row| json!([row["model"], row["cost_nano_usd"], row["incomplete"]]))
        .collect()
}

#[tokio::test]
async fn each_response_and_transcription_is_charged_as_the_provider_reports() {
    let (app, got) = start().await;
    run_line_json(&app, &["guardrail", "set", "email", "redact"]).await;
    assert_eq!(Socket::open(&app.client, "/v1/realtime?model=nobody").await.err(), Some(404));
    let mut socket = Socket::open(&app.client, "/v1/realtime?model=gone").await.unwrap();
    assert_eq!(socket.next().await["type"], "session.created");
    let input = json!({"transcription": {"model": "whisper"}});
    socket.send(json!({"type": "session.update", "session": {"instructions": "I am ann@example.com", "audio": {"input": input}}})).await;
    let set = socket.next().await["session"]["audio"]["input"].clone();
    assert_eq!(
        set,
        json!({"transcription": {"model": "whisper"}, "turn_detection": {"type": "server_vad", "threshold": 0.7, "create_response": true}})
    );
    socket.send(json!({"type": "input_audio_buffer.append", "audio": one_second_of_audio()})).await;
    assert_eq!(socket.wait_for("response.output_audio.delta").await["delta"], one_second_of_audio());
    socket.wait_for("response.done").await;
    socket.send(json!({"type": "speak_unasked"})).await;
    socket.wait_for("response.done").await;
    // The provider sends two seconds of audio, or 40 tokens, which exceeds the limit, so the response is canceled.
    socket
        .send(json!({"type": "response.create", "response": {"instructions": "endless", "max_output_tokens": 30}}))
        .await;
    assert_eq!(socket.wait_for("response.done").await["type"], "response.done");
    let expected = [("voice", 0), ("whisper", 200_000), ("voice", 10_120_000), ("voice", 190_000), ("voice", 520_000)];
    assert_eq!(costs(&app, 5).await, expected.map(|(model, cost)| json!([model, cost, null])));
    let entries = stored_entries(&app.gateway, 6).await;
    let logged: Vec<_> =
        entries.iter().map(|(head, entry)| (head.status, entry.details.usage().cost_nano_usd)).collect();
    assert_eq!(logged, [&[(404, 0)][..], &expected.map(|(_, cost)| (200, cost))].concat());
    let got = json!(*got.lock().unwrap()).to_string();
    assert!(got.contains("I am ") && !got.contains("ann@"));
    wait_until_idle(&app.client).await;
}

#[tokio::test]
async fn a_socket_may_take_longer_to_open_than_an_admission_is_valid() {
    let (app, _) = start_opening_after(crate::distant_providers::FAR).await;
    let mut socket = Socket::open(&app.client, "/v1/realtime?model=voice").await.unwrap();
    socket.send(json!({"type": "response.create"})).await;
    assert_eq!(socket.wait_for("response.done").await["type"], "response.done");
    assert_eq!(costs(&app, 2).await, [0, 10_120_000].map(|cost| json!(["voice", cost, null])));
    wait_until_idle(&app.client).await;
}

#[tokio::test]
async fn the_last_response_is_capped_to_the_budget_and_the_conversation_ends() {
    let (app, got) = start().await;
    let client = client_with(&app, json!({"name": "caller", "budget_nano_usd": 35_000_000})).await;
    let mut socket = Socket::open(&client, "/v1/realtime?model=voice").await.unwrap();
    let mut responses = 0;
    let rejection = loop {
        socket.send(json!({"type": "response.create", "event_id": "mine"})).await;
        match socket.wait_for("response.done").await {
            event if event["type"] == "response.done" => responses += 1,
            rejection => break rejection,
        }
    };
    assert_eq!(
        (&rejection["error"]["code"], &rejection["error"]["event_id"]),
        (&json!("insufficient_quota"), &json!("mine"))
    );
    assert_eq!((responses, socket.next().await["code"].clone()), (2, json!(1008)));
    let caps: Vec<u64> =
        got.lock().unwrap().iter().filter_map(|event| event["response"]["max_output_tokens"].as_u64()).collect();
    // Each output limit is the remaining budget, minus the cost of the conversation as input, at the price of audio.
    assert!(matches!(caps[..], [3_400..=3_500, 1_400..=1_460]), "{caps:?}");
}

#[tokio::test]
async fn revoking_a_key_stops_the_running_response_and_charges_its_usage() {
    let (app, got) = start().await;
    let client = client_with(&app, json!({"name": "caller"})).await;
    let mut socket = Socket::open(&client, "/v1/realtime?model=voice").await.unwrap();
    socket.send(json!({"type": "response.create", "response": {"instructions": "endless"}})).await;
    socket.wait_for("response.output_audio.delta").await;
    run_line_json(&app, &["key", "revoke", "caller"]).await;
    assert_eq!(socket.wait_for("error").await["error"]["code"], "invalid_api_key");
    assert_eq!(socket.next().await["code"], 1008);
    assert_eq!(got.lock().unwrap().last().unwrap()["type"], "response.cancel");
    assert_eq!(costs(&app, 2).await[1], json!(["voice", 520_000, null]));
    assert_eq!(Socket::open(&client, "/v1/realtime?model=voice").await.err(), Some(401));
    wait_until_idle(&app.client).await;
}
