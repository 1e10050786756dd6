//! A mock provider for the full model check. The first path segment selects its one fault, or names a healthy account.

use axum::Json;
use axum::body::Body;
use axum::extract::{Path, State};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use futures_util::{StreamExt, stream};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

/// The prices at which the provider bills, in nano-USD per token.
pub(super) const INPUT_PRICE: u64 = 3_000;
pub(super) const OUTPUT_PRICE: u64 = 15_000;

#[derive(Default)]
pub(super) struct Accounts {
    /// The number of requests and their cost in nano-USD, by account.
    pub(super) bills: BTreeMap<String, (u64, u64)>,
    /// The accounts whose unfinished stream the gateway has closed.
    pub(super) canceled: BTreeSet<String>,
    seen: BTreeSet<(String, String)>,
}

type SharedAccounts = Arc<Mutex<Accounts>>;

/// Starts the provider, and returns its URL and its accounts.
pub(super) async fn start() -> (String, SharedAccounts) {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let accounts = SharedAccounts::default();
    let router = axum::Router::new()
        .route("/{fault}/chat/completions", post(chat))
        .route("/{fault}/messages", post(messages))
        .with_state(accounts.clone());
    tokio::spawn(async move { axum::serve(listener, router).await });
    (url, accounts)
}

/// The output that the model generates for a request, in any API format.
struct Generation {
    text: String,
    /// The arguments of the tool call, if the model calls the tool.
    arguments: Option<&'static str>,
    input: u64,
    output: u64,
    is_repeated: bool,
}

fn generate(accounts: &SharedAccounts, fault: &str, body: &Value) -> Generation {
    let prompt = format!("{}{}", body["system"], body["messages"]);
    let limit = body["max_tokens"].as_u64().expect("every test request has an output limit");
    let has_result = prompt.contains("4817");
    let (text, output) = match () {
        () if prompt.contains("Count from") && fault == "ignores-limit" => {
            ((1..=60).map(|number| format!("{number}, ")).collect(), 180)
        }
        () if fault == "empty" => (String::new(), 1),
        () if prompt.contains("iVBOR") && fault != "drops-images" => ("Yellow.".to_owned(), 2),
        () if has_result && fault != "drops-results" => ("The code is 4817.".to_owned(), 6),
        () => ("OK".to_owned(), 1),
    };
    let arguments =
        if fault == "bad-arguments" && body["stream"] == true { "{\"room\":" } else { "{\"room\":\"lab\"}" };
    let arguments = Some(arguments).filter(|_| body["tools"].is_array() && !has_result && fault != "drops-tools");
    let (input, output) = match fault {
        "hidden-prompt" => (200_000, output),
        _ if fault.starts_with("greedy") => (prompt.len() as u64, limit),
        _ => (prompt.len() as u64 / 2, output),
    };
    let mut accounts = accounts.lock().unwrap();
    let bill = accounts.bills.entry(fault.to_owned()).or_default();
    *bill = (bill.0 + 1, bill.1 + input * INPUT_PRICE + output * OUTPUT_PRICE);
    let is_repeated = prompt.len() > 4_096 && !accounts.seen.insert((fault.to_owned(), prompt));
    Generation { text, arguments, input, output, is_repeated }
}

fn rejection(accounts: &SharedAccounts, fault: &str, headers: &HeaderMap, body: &Value) -> Option<Response> {
    let error = |status, message: &str| (status, Json(json!({ "error": { "message": message } }))).into_response();
    match fault {
        "leaks" => {
            let [key, host] = ["authorization", "host"].map(|name| headers[name].to_str().unwrap());
            let message = format!("Invalid key {key} of org-acme\u{1b}[2J for ann@acme.example at {host}");
            Some(error(StatusCode::UNAUTHORIZED, &message))
        }
        "fails-after-cancel" if accounts.lock().unwrap().seen.contains(&(fault.to_owned(), String::new())) => {
            let key = headers["authorization"].to_str().unwrap();
            Some(error(StatusCode::SERVICE_UNAVAILABLE, &format!("No slot for {key}.")))
        }
        "leaks-in-stream" if body["stream"] == true => {
            let key = headers["authorization"].to_str().unwrap().replace('-', "\\u002d");
            Some(event_stream([], &format!("data: {{\"error\":{{\"message\":\"Revoked {key}\"}}}}\n\n")))
        }
        "text-only" if body.to_string().contains("image_url") => Some(error(StatusCode::BAD_REQUEST, "No vision")),
        "busy-once" if accounts.lock().unwrap().seen.insert((fault.to_owned(), String::new())) => {
            Some(([("retry-after-ms", "20")], error(StatusCode::TOO_MANY_REQUESTS, "Slow down")).into_response())
        }
        _ => None,
    }
}

fn event_stream(events: impl IntoIterator<Item = Value>, end: &str) -> Response {
    let events: String = events.into_iter().map(|event| format!("data: {event}\n\n")).collect();
    ([("content-type", "text/event-stream")], events + end).into_response()
}

fn is_long_stream(body: &Value) -> bool {
    body["stream"] == true && body["messages"].to_string().contains("Count from")
}

/// Records a cancellation when the server drops the response that owns this value.
struct OpenStream {
    accounts: SharedAccounts,
    account: String,
}

impl Drop for OpenStream {
    fn drop(&mut self) {
        self.accounts.lock().unwrap().canceled.insert(self.account.clone());
    }
}

/// Sends `events` and half of another event, and then stalls until the gateway closes the stream.
fn unfinished_stream(accounts: SharedAccounts, account: &str, events: &[Value]) -> Response {
    accounts.lock().unwrap().seen.insert((account.to_owned(), String::new()));
    let open = OpenStream { accounts, account: account.to_owned() };
    let stall = stream::once(async move {
        let _open = open;
        std::future::pending().await
    });
    event_stream(events.to_vec(), "data: {\"cho").map(|body| Body::from_stream(body.into_data_stream().chain(stall)))
}

fn with_limits(fault: &str, mut response: Response) -> Response {
    let headers: &[_] = match fault {
        "no-headers" => &[],
        "odd-headers" => &[("ratelimit-policy", "100;w=60")],
        _ => &[("x-ratelimit-remaining-requests", "4999"), ("x-ratelimit-reset-requests", "12ms")],
    };
    for (name, value) in headers {
        response.headers_mut().insert(*name, HeaderValue::from_static(value));
    }
    response
}

async fn chat(
    State(accounts): State<SharedAccounts>,
    Path(fault): Path<String>,
    headers: HeaderMap,
    Json(body): Json<Value>,
) -> Response {
    let fault = fault.as_str();
    if let Some(response) = rejection(&accounts, fault, &headers, &body) {
        return response;
    }
    let Generation { text, arguments, input, output, is_repeated } = generate(&accounts, fault, &body);
    let cached = if is_repeated && fault != "no-cache" { input - 10 } else { 0 };
    let cached = if fault == "omits-few-cached" { cached / 3 } else { cached };
    let input = if matches!(fault, "omits-cached" | "omits-few-cached") { input - cached } else { input };
    let cost = (input * INPUT_PRICE + output * OUTPUT_PRICE) as f64 / if fault == "other-price" { 5e8 } else { 1e9 };
    let usage = json!({
        "prompt_tokens": input, "completion_tokens": output, "prompt_tokens_details": { "cached_tokens": cached },
        "cost": cost,
    });
    let mut message = json!({ "role": "assistant", "content": text });
    if let Some(arguments) = arguments {
        let function = json!({ "name": "get_door_code", "arguments": arguments });
        message["tool_calls"] = json!([{ "index": 0, "id": "call_1", "type": "function", "function": function }]);
    }
    let reason = if arguments.is_some() { "tool_calls" } else { "stop" };
    if body["stream"] != true || fault == "no-streaming" {
        let choices = json!([{ "index": 0, "message": message, "finish_reason": reason }]);
        return with_limits(fault, Json(json!({ "choices": choices, "usage": usage })).into_response());
    }
    let events = [
        json!({ "choices": [{ "index": 0, "delta": message }] }),
        json!({ "choices": [{ "index": 0, "delta": {}, "finish_reason": reason }] }),
        json!({ "choices": [], "usage": usage }),
    ];
    match fault {
        "truncates" => event_stream(events.into_iter().take(1), ""),
        _ if is_long_stream(&body) && !matches!(fault, "buffers" | "empty") => {
            unfinished_stream(accounts, fault, &events[..1])
        }
        "no-stream-usage" => event_stream(events.into_iter().take(2), "data: [DONE]\n\n"),
        _ => event_stream(events, "data: [DONE]\n\n"),
    }
}

async fn messages(
    State(accounts): State<SharedAccounts>,
    Path(fault): Path<String>,
    Json(body): Json<Value>,
) -> Response {
    let Generation { text, arguments, input, output, is_repeated } = generate(&accounts, &fault, &body);
    let marked = if body["system"].to_string().contains("cache_control") { input - 10 } else { 0 };
    let read = if is_repeated && fault != "never-reads-cache" { marked } else { 0 };
    let usage = json!({
        "input_tokens": input - marked, "output_tokens": output, "cache_read_input_tokens": read,
        "cache_creation_input_tokens": marked - read,
    });
    let (block, delta, reason) = match arguments {
        Some(arguments) => (
            json!({ "type": "tool_use", "id": "toolu_1", "name": "get_door_code", "input": { "room": "lab" } }),
            json!({ "type": "input_json_delta", "partial_json": arguments }),
            "tool_use",
        ),
        None => (json!({ "type": "text", "text": text }), json!({ "type": "text_delta", "text": text }), "end_turn"),
    };
    let message = |content: Value, reason: Option<&str>| {
        json!({
            "type": "message", "id": "msg_1", "content": content, "stop_reason": reason, "usage": usage,
        })
    };
    if body["stream"] != true {
        return with_limits(&fault, Json(message(json!([block]), Some(reason))).into_response());
    }
    let mut start = block;
    start[if arguments.is_some() { "input" } else { "text" }] = if arguments.is_some() { json!({}) } else { json!("") };
    let events = [
        json!({ "type": "message_start", "message": message(json!([]), None) }),
        json!({ "type": "content_block_start", "index": 0, "content_block": start }),
        json!({ "type": "content_block_delta", "index": 0, "delta": delta }),
        json!({ "type": "content_block_stop", "index": 0 }),
        json!({ "type": "message_delta", "delta": { "stop_reason": reason }, "usage": usage }),
        json!({ "type": "message_stop" }),
    ];
    if is_long_stream(&body) { unfinished_stream(accounts, &fault, &events[..3]) } else { event_stream(events, "") }
}
