//! Tests the fields that the vendors' schemas require in responses that the gateway writes itself. `make conformance`
//! validates against the schemas themselves.

mod logprobs;

use crate::rig::app;
use reqwest::Method;
use serde_json::{Value, json};
use std::time::Duration;
use support::{ChatReply, Reply, TestApp};

/// Starts a gateway with one model for each API format, named after the format.
async fn start() -> TestApp {
    let builder = app().script(Reply::tokens(2)).pool("chat", |pool| pool);
    let builder = builder.pool("responses", |pool| pool.set("api", "responses"));
    let builder = builder.pool("anthropic", |pool| pool.set("dialect", "anthropic"));
    builder.pool("gemini", |pool| pool.set("dialect", "gemini")).start().await.unwrap()
}

/// Sends a request in the API format `client`, with the additional top-level fields in `more`.
async fn send(app: &TestApp, client: &str, model: &str, stream: bool, more: &Value) -> ChatReply {
    let messages = json!({"model": model, "stream": stream, "max_tokens": 90,
        "messages": [{"role": "user", "content": "hi"}]});
    let verb = if stream { "streamGenerateContent?alt=sse" } else { "generateContent" };
    let (path, mut body) = match client {
        "chat" => ("/v1/chat/completions".to_owned(), messages),
        "anthropic" => ("/v1/messages".to_owned(), messages),
        "responses" => ("/v1/responses".to_owned(), json!({"model": model, "stream": stream, "input": "hi"})),
        _ => (format!("/v1beta/models/{model}:{verb}"), json!({"contents": [{"parts": [{"text": "hi"}]}]})),
    };
    body.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    app.client.send(app.client.request(Method::POST, &path).json(&body)).await.unwrap()
}

/// Returns the JSON events of a stream.
pub(crate) fn events(reply: &ChatReply) -> Vec<Value> {
    let text = String::from_utf8_lossy(&reply.body);
    text.lines().filter_map(|line| serde_json::from_str(line.strip_prefix("data:")?).ok()).collect()
}

fn event(reply: &ChatReply, kind: &str) -> Value {
    let all = events(reply);
    all.iter().find(|event| event["type"] == kind).unwrap_or_else(|| panic!("no {kind} in {all:?}")).clone()
}

/// Asserts that `got` has every field of `expected`. A missing field does not count as `null`.
#[track_caller]
fn assert_fields(got: &Value, expected: &Value) {
    for (name, value) in expected.as_object().unwrap() {
        assert_eq!(got.get(name), Some(value), "{name} in {got}");
    }
}

#[tokio::test]
async fn a_translated_response_repeats_the_request_with_defaults() {
    let app = start().await;
    let plain = send(&app, "responses", "chat", false, &json!({})).await.json();
    let defaults = json!({"presence_penalty": 0.0, "frequency_penalty": 0.0, "top_logprobs": 0, "max_tool_calls": null,
        "safety_identifier": null, "prompt_cache_key": null, "reasoning": {"effort": null, "summary": null},
        "text": {"format": {"type": "text"}}});
    assert_fields(&plain, &defaults);

    let request = json!({"presence_penalty": 0.5, "prompt_cache_key": "k", "safety_identifier": "s",
        "max_tool_calls": 2, "reasoning": {"effort": "low"}, "text": {"verbosity": "low", "format": null},
        "tools": [{"type": "function", "name": "tide", "description": "Tides."}]});
    let response = send(&app, "responses", "chat", false, &request).await.json();
    let repeated = json!({"presence_penalty": 0.5, "prompt_cache_key": "k", "safety_identifier": "s",
        "max_tool_calls": 2, "reasoning": {"effort": "low", "summary": null},
        "text": {"verbosity": "low", "format": {"type": "text"}},
        "tools": [{"type": "function", "name": "tide", "description": "Tides.", "parameters": null, "strict": null}]});
    assert_fields(&response, &repeated);
    assert_eq!(app.upstream.calls().last().unwrap().json()["presence_penalty"], 0.5);
}

#[tokio::test]
async fn completed_at_is_the_time_at_which_the_response_ended() {
    let app = start().await;
    app.upstream.set(Reply::tokens(2).head_delay(Duration::from_secs(1)));
    let none = json!({});
    let (plain, stream) =
        tokio::join!(send(&app, "responses", "chat", false, &none), send(&app, "responses", "chat", true, &none));
    assert_fields(&event(&stream, "response.created")["response"], &json!({"completed_at": null}));
    for response in [plain.json(), event(&stream, "response.completed")["response"].take()] {
        assert!(response["completed_at"].as_u64().unwrap() > response["created_at"].as_u64().unwrap(), "{response}");
    }
}

#[tokio::test]
async fn responses_events_name_the_function_and_use_openais_error_codes() {
    let app = start().await;
    app.upstream.set(Reply::tokens(1).tool("call_1", "sea__tide", "{}"));
    let tools = json!([{"type": "namespace", "name": "sea", "tools": [{"type": "function", "name": "tide"}]}]);
    let reply = send(&app, "responses", "anthropic", true, &json!({ "tools": tools })).await;
    assert_eq!(event(&reply, "response.function_call_arguments.done")["name"], "tide");

    app.upstream.set(Reply::cut_after(4));
    let reply = send(&app, "responses", "chat", true, &json!({})).await;
    assert_eq!(event(&reply, "error")["code"], "upstream_broken");
    let failed = event(&reply, "response.failed")["response"].take();
    assert_eq!((&failed["error"]["code"], failed.get("completed_at")), (&json!("server_error"), Some(&Value::Null)));
}

#[tokio::test]
async fn a_translated_message_has_every_required_field() {
    let app = start().await;
    app.upstream.set(Reply::tokens(2).text("so").tool("call_1", "tide", "{}"));
    let stream = send(&app, "anthropic", "chat", true, &json!({})).await;
    let plain = send(&app, "anthropic", "chat", false, &json!({})).await.json();
    let usage = json!({"cache_creation": null, "inference_geo": null, "server_tool_use": null, "service_tier": null,
        "speed": null, "output_tokens_details": null});
    for message in [&plain, &event(&stream, "message_start")["message"]] {
        assert_fields(message, &json!({"container": null, "stop_details": null, "diagnostics": null}));
        assert_fields(&message["usage"], &usage);
    }
    assert_fields(&plain["content"][0], &json!({"text": "so", "citations": []}));
    assert_fields(&plain["content"][1], &json!({"name": "tide", "caller": {"type": "direct"}}));
    let delta = event(&stream, "message_delta");
    assert_fields(&delta["delta"], &json!({"stop_reason": "tool_use", "container": null, "stop_details": null}));
    assert_fields(&delta["usage"], &json!({"server_tool_use": null}));

    let request = app.client.request(Method::GET, "/v1/models/chat").header("anthropic-version", "2023-06-01");
    let model = app.client.send(request).await.unwrap().json();
    assert_fields(&model, &json!({"capabilities": null, "line": null, "deprecated_at": null, "retires_at": null}));
}

#[tokio::test]
async fn listed_input_items_have_every_required_field() {
    let app = start().await;
    let image = json!({"type": "input_image", "image_url": "https://example.com/a.png"});
    let input = json!([{"role": "assistant", "content": "hello"}, {"role": "user", "content": [image]}]);
    let id = send(&app, "responses", "chat", false, &json!({ "input": input })).await.json()["id"].take();
    let path = format!("/v1/responses/{}/input_items?order=asc", id.as_str().unwrap());
    let items = app.client.send(app.client.request(Method::GET, &path)).await.unwrap().json()["data"].take();
    assert_fields(&items[0]["content"][0], &json!({"text": "hello", "annotations": [], "logprobs": []}));
    assert_fields(&items[1]["content"][0], &json!({"image_url": image["image_url"], "detail": "auto"}));
}
