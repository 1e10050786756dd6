//! Tests malformed data from clients and upstreams through the real gateway.
//!
//! The data promptly causes an error in the client's API format, or is passed through unchanged. Each attempt has one
//! usage record, and nothing panics.

use crate::rig::{app, request_id_of, usage_rows, wait_until_idle};
use reqwest::Method;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::time::Duration;
use support::{ChatReply, Reply, ReplyAction, Script, TestApp};

pub(crate) const DIALECTS: [&str; 4] = ["openai", "anthropic", "gemini", "responses"];
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(20);

pub(crate) async fn start() -> TestApp {
    let mut builder = app().script(Script::default()).set("upstream.max_event_bytes", 65_536);
    for upstream in DIALECTS {
        let (dialect, api) = if upstream == "responses" { ("openai", "responses") } else { (upstream, "chat") };
        builder = builder.pool(upstream, move |pool| pool.set("dialect", dialect).set("api", api));
    }
    builder.start().await.unwrap()
}

pub(crate) fn path(client: &str, model: &str, stream: bool) -> String {
    match client {
        "openai" => "/v1/chat/completions".to_owned(),
        "responses" => "/v1/responses".to_owned(),
        "anthropic" => "/v1/messages".to_owned(),
        _ if stream => format!("/v1beta/models/{model}:streamGenerateContent?alt=sse"),
        _ => format!("/v1beta/models/{model}:generateContent"),
    }
}

pub(crate) fn body(client: &str, model: &str, stream: bool) -> Value {
    let user = json!([{"role": "user", "content": "hello"}]);
    match client {
        "openai" => json!({"model": model, "stream": stream, "max_tokens": 50, "messages": user}),
        "responses" => json!({"model": model, "stream": stream, "max_output_tokens": 50, "input": user}),
        "anthropic" => json!({"model": model, "stream": stream, "max_tokens": 50, "messages": user}),
        _ => json!({"contents": [{"role": "user", "parts": [{"text": "hello"}]}],
            "generationConfig": {"maxOutputTokens": 50}}),
    }
}

pub(crate) async fn send(app: &TestApp, path: &str, body: Vec<u8>) -> ChatReply {
    let request = app.client.request(Method::POST, path).header("content-type", "application/json").body(body);
    tokio::time::timeout(RESPONSE_TIMEOUT, app.client.send(request))
        .await
        .expect("the request completes promptly")
        .unwrap()
}

/// Returns whether `reply` contains an error in the API format `client`.
pub(crate) fn is_error(client: &str, reply: &ChatReply) -> bool {
    let text = String::from_utf8_lossy(&reply.body).into_owned();
    let mut values: Vec<Value> =
        text.lines().filter_map(|line| line.strip_prefix("data: ")).filter_map(parsed).collect();
    values.extend(parsed(&text));
    values.iter().any(|value| {
        let error = &value["error"];
        error["message"].is_string()
            && match client {
                "anthropic" => value["type"] == "error" && error["type"].is_string(),
                "gemini" => error["code"].is_u64() && error["status"].is_string(),
                _ => error["type"].is_string(),
            }
    })
}

fn parsed(text: &str) -> Option<Value> {
    serde_json::from_str(text).ok()
}

/// Returns malformed bodies that an upstream might send instead of a response, both streaming and non-streaming.
fn malformed_bodies() -> Vec<(&'static str, Vec<u8>)> {
    let deep =
        |open: &str, close: &str| format!("data: {}{}\n\n", open.repeat(20_000), close.repeat(20_000)).into_bytes();
    vec![
        ("nothing", Vec::new()),
        ("comments", b": hello\n\n: there\r\n\r\n".repeat(50)),
        ("no UTF-8", b"data: {\"choices\":[{\"delta\":{\"content\":\"\xff\xfe\"}}]}\n\ndata: \xc3".to_vec()),
        ("half a character", "data: {\"type\":\"ż".as_bytes()[..16].to_vec()),
        ("a giant line", [b"data: ".to_vec(), b"x".repeat(200_000), b"\n\n".to_vec()].concat()),
        ("a giant event", b"data: xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx\n".repeat(4_000)),
        ("deep arrays", deep("[", "]")),
        ("deep objects", deep("{\"choices\":", "}")),
        ("no JSON", b"data: {oops\r\n\r\ndata: [[[\n\n".to_vec()),
        ("scalars", b"data: null\n\ndata: 7\n\ndata: \"x\"\n\ndata: true\n\n".to_vec()),
        ("a page", b"<html><body>Bad Gateway</body></html>".to_vec()),
        ("wrong types", br#"data: {"choices":7,"candidates":"x","type":5,"output":{},"content":3,"usage":[]}

"#.to_vec()),
        ("an order of its own", br#"data: {"type":"content_block_delta","index":3,"delta":{"type":"text_delta","text":"x"}}

data: {"type":"response.output_text.delta","output_index":9,"delta":"x"}

data: {"choices":[{"delta":{"tool_calls":[{"index":4,"function":{"arguments":"{"}}]}}]}

data: {"candidates":[{"content":{"parts":[{"functionCall":{}}]}}]}

"#.to_vec()),
        ("numbers out of range", br#"data: {"usage":{"prompt_tokens":1e99,"completion_tokens":-1},"usageMetadata":{"promptTokenCount":99999999999999999999}}

"#.to_vec()),
    ]
}

pub(crate) fn raw(content_type: &str, body: &[u8]) -> Reply {
    let head = format!("HTTP/1.1 200 OK\r\ncontent-type: {content_type}\r\nconnection: close\r\n\r\n");
    Reply { act: ReplyAction::Raw { bytes: [head.as_bytes(), body].concat() }, ..Reply::default() }
}

#[tokio::test]
#[ignore = "long"]
async fn malformed_upstream_data_causes_an_error_and_is_charged_once() {
    let app = start().await;
    let mut ids = BTreeSet::new();
    for (description, bytes) in malformed_bodies() {
        for stream in [false, true] {
            app.upstream.set(raw(if stream { "text/event-stream" } else { "application/json" }, &bytes));
            for client in DIALECTS {
                for upstream in DIALECTS {
                    let sent = body(client, upstream, stream).to_string().into_bytes();
                    let reply = send(&app, &path(client, upstream, stream), sent).await;
                    let case = format!(
                        "{description}, {client} {upstream} {stream}: {}",
                        String::from_utf8_lossy(&reply.body)
                    );
                    assert!(is_error(client, &reply), "{}", &case[..case.floor_char_boundary(600)]);
                    assert!(stream || reply.status == 502, "{}", &case[..case.floor_char_boundary(600)]);
                    ids.insert(reply.header("x-tokligence-request-id").to_owned());
                }
            }
        }
    }
    let rows = usage_rows(&app.client, ids.len()).await;
    let mut charged: Vec<&str> = rows.iter().map(request_id_of).collect();
    charged.sort_unstable();
    assert_eq!(charged, Vec::from_iter(&ids));
    wait_until_idle(&app.client).await;
    assert!(!app.gateway.log().contains("panicked"));
}

#[tokio::test]
async fn half_of_an_emoji_is_replaced_in_translation() {
    let app = start().await;
    for client in DIALECTS {
        for upstream in DIALECTS.into_iter().filter(|upstream| *upstream != client) {
            let sent = body(client, upstream, false).to_string().replace("hello", "cut \\ud83d");
            let reply = send(&app, &path(client, upstream, false), sent.into_bytes()).await;
            assert_eq!(reply.status, 200, "{client} {upstream}: {}", String::from_utf8_lossy(&reply.body));
        }
    }
    assert_eq!(app.upstream.calls().iter().filter(|call| call.json().to_string().contains("cut \u{fffd}")).count(), 12);
}

#[tokio::test]
async fn malformed_client_data_is_rejected_in_the_client_format_and_not_forwarded() {
    let app = start().await;
    let deep = |open: &str, close: &str| format!("{}{}", open.repeat(30_000), close.repeat(30_000)).into_bytes();
    let bodies: Vec<Vec<u8>> = vec![
        Vec::new(),
        b"{".to_vec(),
        b"null".to_vec(),
        b"[]".to_vec(),
        b"\"hello\"".to_vec(),
        b"\xff\xfe{}".to_vec(),
        b"{\"model\":\"openai\",\"messages\":[{\"role\":\"user\",\"content\":\"\xc3\"}]}".to_vec(),
        deep("[", "]"),
        deep("{\"a\":", "}"),
        b"{} {}".to_vec(),
        b"\xef\xbb\xbf{}".to_vec(),
        br#"{"model":{},"messages":7,"input":true,"contents":"x","max_tokens":"1"}"#.to_vec(),
    ];
    for bytes in bodies {
        for client in DIALECTS {
            for upstream in DIALECTS {
                let reply = send(&app, &path(client, upstream, false), bytes.clone()).await;
                let case = format!("{client} {upstream} {}: {}", reply.status, String::from_utf8_lossy(&bytes));
                assert_eq!(reply.status, 400, "{}", &case[..case.floor_char_boundary(300)]);
                assert!(is_error(client, &reply), "{}", &case[..case.floor_char_boundary(300)]);
            }
        }
    }
    assert_eq!(app.upstream.stats().requests, 0);
    wait_until_idle(&app.client).await;
    assert!(!app.gateway.log().contains("panicked"));
}
