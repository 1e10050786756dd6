//! Tests every client API format against every upstream API format through the real gateway. The client receives what
//! the upstream sent, and errors are returned in the client's format.

use crate::rig::{app, usage_row_for, wait_until_idle};
use reqwest::Method;
use serde_json::{Value, json};
use std::time::Duration;
use support::{ChatReply, Reply, ReplyAction, Script, TestApp, Upstream, Usage};

const UPSTREAMS: [&str; 4] = ["openai", "anthropic", "gemini", "responses"];
const CLIENTS: [&str; 4] = UPSTREAMS;
const TEXT: &str = "zażółć 漢字 \u{1f642} \"quoted\"\nline";
const ARGUMENTS: &str = r#"{"city":"Łódź","days":[1,2]}"#;

/// The content that a client reads from a response, independent of the API format.
#[derive(Debug, Default, PartialEq, Eq)]
struct ParsedResponse {
    text: String,
    tools: Vec<(String, Value)>,
    stop: String,
    usage: (u64, u64),
}

async fn start(script: impl Into<Script>) -> TestApp {
    // Keep the wait short when a provider asks the gateway to back off.
    let mut builder = app().script(script).set("scheduling.queue_timeout_ms", 1_000);
    builder = builder.set("upstream.first_byte_timeout_ms", 1_000);
    for upstream in UPSTREAMS {
        let (dialect, api) = if upstream == "responses" { ("openai", "responses") } else { (upstream, "chat") };
        builder =
            builder.pool(upstream, move |pool| pool.set("dialect", dialect).set("api", api).set("api_key", "up-key"));
    }
    builder.start().await.unwrap()
}

/// Returns the path and body of a request for `model` in the API format `dialect`.
fn build_request(dialect: &str, model: &str, stream: bool) -> (String, Value) {
    let schema = json!({"type": "object", "properties": {"city": {"type": "string"}}});
    match dialect {
        "openai" => (
            "/v1/chat/completions".to_owned(),
            json!({"model": model, "max_tokens": 500, "stream": stream, "stream_options": {"include_usage": true},
                "messages": [{"role": "system", "content": "s"}, {"role": "user", "content": "hello"}],
                "tools": [{"type": "function", "function": {"name": "weather", "parameters": schema}}]}),
        ),
        "responses" => (
            "/v1/responses".to_owned(),
            json!({"model": model, "max_output_tokens": 500, "stream": stream, "instructions": "s", "store": false,
                "input": [{"role": "user", "content": "hello"}],
                "tools": [{"type": "function", "name": "weather", "parameters": schema, "strict": false}]}),
        ),
        "anthropic" => (
            "/anthropic/v1/messages".to_owned(),
            json!({"model": model, "max_tokens": 500, "stream": stream, "system": "s",
                "messages": [{"role": "user", "content": "hello"}],
                "tools": [{"name": "weather", "input_schema": schema}]}),
        ),
        _ => (
            format!(
                "/v1beta/models/{model}:{}",
                if stream { "streamGenerateContent?alt=sse" } else { "generateContent" }
            ),
            json!({"contents": [{"role": "user", "parts": [{"text": "hello"}]}],
                "systemInstruction": {"parts": [{"text": "s"}]}, "generationConfig": {"maxOutputTokens": 500},
                "tools": [{"functionDeclarations": [{"name": "weather", "parametersJsonSchema": schema}]}]}),
        ),
    }
}

async fn send(app: &TestApp, dialect: &str, model: &str, stream: bool) -> ChatReply {
    let (path, body) = build_request(dialect, model, stream);
    app.client.send(app.client.request(Method::POST, &path).json(&body)).await.unwrap()
}

fn events(reply: &ChatReply) -> Vec<Value> {
    let mut parser = support::sse::SseParser::default();
    parser.feed(&reply.body).iter().filter_map(support::sse::SseEvent::json).collect()
}

fn number(value: &Value) -> u64 {
    value.as_u64().unwrap_or_default()
}

fn parse(text: &str) -> Value {
    serde_json::from_str(text).unwrap_or_else(|_| panic!("no JSON: {text}"))
}

fn read_openai(reply: &ChatReply, stream: bool) -> ParsedResponse {
    let mut read = ParsedResponse::default();
    let chunks = if stream { events(reply) } else { vec![reply.json()] };
    let mut calls: Vec<(String, String)> = Vec::new();
    for chunk in chunks {
        let choice = &chunk["choices"][0];
        let message = if stream { &choice["delta"] } else { &choice["message"] };
        read.text += message["content"].as_str().unwrap_or_default();
        for (place, call) in message["tool_calls"].as_array().into_iter().flatten().enumerate() {
            let index = call["index"].as_u64().map_or(place, |index| index as usize);
            if calls.len() <= index {
                calls.push((call["function"]["name"].as_str().unwrap().to_owned(), String::new()));
            }
            calls[index].1 += call["function"]["arguments"].as_str().unwrap_or_default();
        }
        if let Some(stop) = choice["finish_reason"].as_str() {
            stop.clone_into(&mut read.stop);
        }
        if chunk["usage"].is_object() {
            read.usage = (number(&chunk["usage"]["prompt_tokens"]), number(&chunk["usage"]["completion_tokens"]));
        }
    }
    read.tools = calls.into_iter().map(|(name, arguments)| (name, parse(&arguments))).collect();
    read
}

fn read_anthropic(reply: &ChatReply, stream: bool) -> ParsedResponse {
    let mut read = ParsedResponse::default();
    let whole = if stream { assemble_anthropic_message(&events(reply)) } else { reply.json() };
    for block in whole["content"].as_array().unwrap() {
        match block["type"].as_str().unwrap() {
            "text" => read.text += block["text"].as_str().unwrap(),
            "tool_use" => read.tools.push((block["name"].as_str().unwrap().to_owned(), block["input"].clone())),
            other => panic!("{other}"),
        }
    }
    whole["stop_reason"].as_str().unwrap().clone_into(&mut read.stop);
    read.usage = (number(&whole["usage"]["input_tokens"]), number(&whole["usage"]["output_tokens"]));
    read
}

/// Assembles a message from Anthropic stream events, as the Anthropic SDK does.
fn assemble_anthropic_message(events: &[Value]) -> Value {
    let mut message = Value::Null;
    let mut inputs = std::collections::BTreeMap::<u64, String>::new();
    for event in events {
        let index = number(&event["index"]);
        match event["type"].as_str().unwrap() {
            "message_start" => message = event["message"].clone(),
            "content_block_start" => {
                assert_eq!(message["content"].as_array().unwrap().len() as u64, index);
                message["content"].as_array_mut().unwrap().push(event["content_block"].clone());
            }
            "content_block_delta" => {
                let delta = &event["delta"];
                if let Some(text) = delta["text"].as_str() {
                    let so_far = message["content"][index as usize]["text"].as_str().unwrap().to_owned();
                    message["content"][index as usize]["text"] = json!(so_far + text);
                }
                if let Some(json) = delta["partial_json"].as_str() {
                    inputs.entry(index).or_default().push_str(json);
                }
            }
            "message_delta" => {
                message["stop_reason"] = event["delta"]["stop_reason"].clone();
                for (name, value) in event["usage"].as_object().unwrap() {
                    message["usage"][name] = value.clone();
                }
            }
            _ => {}
        }
    }
    for (index, input) in inputs {
        message["content"][index as usize]["input"] = parse(if input.is_empty() { "{}" } else { &input });
    }
    assert_eq!(events.last().unwrap()["type"], "message_stop");
    message
}

fn read_gemini(reply: &ChatReply, stream: bool) -> ParsedResponse {
    let mut read = ParsedResponse::default();
    for chunk in if stream { events(reply) } else { vec![reply.json()] } {
        let candidate = &chunk["candidates"][0];
        for part in candidate["content"]["parts"].as_array().into_iter().flatten() {
            read.text += part["text"].as_str().unwrap_or_default();
            if let Some(call) = part["functionCall"].as_object() {
                read.tools.push((call["name"].as_str().unwrap().to_owned(), call["args"].clone()));
            }
        }
        if let Some(stop) = candidate["finishReason"].as_str() {
            stop.clone_into(&mut read.stop);
        }
        if let Some(usage) = chunk["usageMetadata"].as_object() {
            read.usage = (number(&usage["promptTokenCount"]), number(&usage["candidatesTokenCount"]));
        }
    }
    read
}

/// Reads a Responses API response. For a stream, also checks that the events are in order and that the deltas match the
/// final response.
fn read_responses(reply: &ChatReply, stream: bool) -> ParsedResponse {
    let mut read = ParsedResponse::default();
    let whole = if stream { check_response_events(&events(reply)) } else { reply.json() };
    for item in whole["output"].as_array().unwrap() {
        match item["type"].as_str().unwrap() {
            "message" => read.text += item["content"][0]["text"].as_str().unwrap(),
            "function_call" => {
                let name = item["name"].as_str().unwrap().to_owned();
                read.tools.push((name, parse(item["arguments"].as_str().unwrap())));
            }
            other => panic!("{other}"),
        }
    }
    let reason = whole["incomplete_details"]["reason"].as_str().or(whole["status"].as_str());
    reason.unwrap().clone_into(&mut read.stop);
    read.usage = (number(&whole["usage"]["input_tokens"]), number(&whole["usage"]["output_tokens"]));
    read
}

fn check_response_events(events: &[Value]) -> Value {
    let kinds: Vec<&str> = events.iter().map(|event| event["type"].as_str().unwrap()).collect();
    assert_eq!(kinds[..2], ["response.created", "response.in_progress"]);
    let mut items: Vec<String> = Vec::new();
    for (number, event) in events.iter().enumerate() {
        assert_eq!(event["sequence_number"], number, "{kinds:?}");
        let index = event["output_index"].as_u64().unwrap_or_default() as usize;
        match kinds[number] {
            "response.output_item.added" => {
                assert_eq!(index, items.len());
                items.push(String::new());
            }
            "response.output_text.delta" | "response.function_call_arguments.delta" => {
                assert_eq!(index, items.len() - 1);
                items[index] += event["delta"].as_str().unwrap();
            }
            "response.output_text.done" => assert_eq!(event["text"], items[index]),
            "response.function_call_arguments.done" => assert_eq!(event["arguments"], items[index]),
            _ => {}
        }
    }
    let whole = events.last().unwrap()["response"].clone();
    assert_eq!(whole["output"].as_array().unwrap().len(), items.len());
    whole
}

fn read(client: &str, reply: &ChatReply, stream: bool) -> ParsedResponse {
    match client {
        "openai" => read_openai(reply, stream),
        "anthropic" => read_anthropic(reply, stream),
        "responses" => read_responses(reply, stream),
        _ => read_gemini(reply, stream),
    }
}

fn stop_reason(client: &str, openai: &str) -> &'static str {
    match (client, openai) {
        ("openai", "tool_calls") => "tool_calls",
        ("openai", "length") => "length",
        ("openai", _) => "stop",
        ("anthropic", "tool_calls") => "tool_use",
        ("anthropic", "length") => "max_tokens",
        ("anthropic", _) => "end_turn",
        ("responses", "length") => "max_output_tokens",
        ("responses", _) => "completed",
        (_, "length") => "MAX_TOKENS",
        _ => "STOP",
    }
}

#[tokio::test]
async fn every_client_reads_what_every_upstream_sent() {
    let app = start(Script::default()).await;
    let two = Reply::tokens(40)
        .prompt_tokens(123)
        .text(TEXT)
        .tool("call_1", "weather", ARGUMENTS)
        .tool("call_2", "weather", "{}");
    for (reply, stop, has_tools, completion) in [
        (Reply::tokens(40).prompt_tokens(123).text(TEXT), "stop", false, 40),
        (two, "tool_calls", true, 40),
        (Reply::default().prompt_tokens(123).text(TEXT), "length", false, 500),
    ] {
        // Send one byte at a time, with CRLF line endings.
        app.upstream.set(Reply { split_bytes: Some(1), crlf: true, ..reply });
        for (client, upstream) in CLIENTS.iter().flat_map(|client| UPSTREAMS.map(|upstream| (*client, upstream))) {
            for stream in [false, true] {
                let got = send(&app, client, upstream, stream).await;
                let case = format!("{client} {upstream} {stream}: {}", String::from_utf8_lossy(&got.body));
                assert_eq!(got.status, 200, "{case}");
                let got = read(client, &got, stream);
                assert_eq!(got.text, TEXT, "{case}");
                assert_eq!(got.usage, (123, completion), "{case}");
                assert_eq!(got.stop, stop_reason(client, stop), "{case}");
                let expected = [("weather".to_owned(), parse(ARGUMENTS)), ("weather".to_owned(), json!({}))];
                assert_eq!(got.tools, if has_tools { expected.to_vec() } else { Vec::new() }, "{case}");
            }
        }
    }
    wait_until_idle(&app.client).await;
}

#[tokio::test]
async fn an_upstream_receives_its_own_key_path_and_api_format() {
    let app = start(Reply::tokens(2)).await;
    for client in CLIENTS {
        for (upstream, header, path) in [
            ("openai", "authorization", "/v1/chat/completions"),
            ("anthropic", "x-api-key", "/v1/messages"),
            ("gemini", "x-goog-api-key", "/v1/models/gemini:generateContent"),
            ("responses", "authorization", "/v1/responses"),
        ] {
            app.upstream.clear();
            assert_eq!(send(&app, client, upstream, false).await.status, 200);
            let call = app.upstream.calls().remove(0);
            assert_eq!(call.path, path, "{client}");
            assert_eq!(call.header(header).unwrap().trim_start_matches("Bearer "), "up-key");
            assert_eq!(call.header("anthropic-version").is_some(), upstream == "anthropic", "{client} {upstream}");
            assert_eq!(call.max_tokens, Some(500));
            if client == upstream {
                let mut sent = build_request(client, upstream, false).1;
                // The gateway changes only the fields that it must change.
                if client == "openai" {
                    sent["stream"] = json!(false);
                }
                assert_eq!(call.json(), sent);
            }
        }
    }
}

#[tokio::test]
async fn azure_requests_have_a_deployment_path_an_api_version_and_their_own_header() {
    let upstream = Upstream::start().await;
    let base = format!("http://{}/openai/deployments/mine?api-version=2024-10-21", upstream.addr());
    let app = app().pool("gpt", move |pool| pool.set("base_url", base).set("api_key", "up-key")).start().await.unwrap();
    for client in ["openai", "anthropic"] {
        upstream.clear();
        assert_eq!(send(&app, client, "gpt", true).await.status, 200);
        let call = upstream.calls().remove(0);
        assert_eq!(call.path, "/openai/deployments/mine/chat/completions?api-version=2024-10-21");
        assert_eq!((call.header("api-key"), call.header("authorization")), (Some("up-key"), None));
    }
}

#[tokio::test]
#[ignore = "long"]
async fn every_failure_is_reported_in_the_client_format() {
    let app = start(Script::default()).await;
    for (reply, status, kinds) in [
        (Reply::status(500), 500, ["", "api_error", "INTERNAL"]),
        (Reply::status(503), 503, ["overloaded", "overloaded_error", "UNAVAILABLE"]),
        (Reply::status(400), 400, ["", "invalid_request_error", "INVALID_ARGUMENT"]),
        (Reply::hang(), 504, ["upstream_timeout", "timeout_error", "DEADLINE_EXCEEDED"]),
        (Reply::garbage(), 502, ["upstream_broken", "api_error", "UNAVAILABLE"]),
        (Reply::garbage_json(), 502, ["upstream_broken", "api_error", "UNAVAILABLE"]),
        (Reply::cut_after(1), 502, ["upstream_broken", "api_error", "UNAVAILABLE"]),
        // This case must be last, because a rate-limited model receives no requests for a while.
        (Reply::rate_limited(7), 429, ["rate_limit_exceeded", "rate_limit_error", "RESOURCE_EXHAUSTED"]),
    ] {
        app.upstream.set(reply.clone());
        for client in CLIENTS {
            for upstream in UPSTREAMS {
                let got = send(&app, client, upstream, false).await;
                let body = got.json();
                let case = format!("{client} {upstream} {:?}: {body}", reply.act);
                // When both sides use the same API format, the upstream's status is passed through.
                let is_529 = client == "anthropic" && upstream != "anthropic" && status == 503;
                assert_eq!(got.status, if is_529 { 529 } else { status }, "{case}");
                let (kind, expected) = match client {
                    "anthropic" => (&body["error"]["type"], kinds[1]),
                    "gemini" => (&body["error"]["status"], kinds[2]),
                    _ => (&body["error"]["code"], kinds[0]),
                };
                assert!(expected.is_empty() || *kind == expected, "{case}");
                assert!(!body["error"]["message"].as_str().unwrap().is_empty(), "{case}");
                if got.status == 429 {
                    // Later requests receive the remainder of the provider's backoff time.
                    let wait: u64 = got.header("retry-after").parse().unwrap();
                    assert!((1..=7).contains(&wait), "{wait} s: {case}");
                }
            }
        }
    }
    wait_until_idle(&app.client).await;
}

#[tokio::test]
#[ignore = "long"]
async fn an_interrupted_stream_ends_in_the_client_format_and_is_charged_once() {
    let app = start(Script::default()).await;
    let slow = |reply: Reply| reply.chunk_delay(Duration::from_millis(5));
    for reply in [
        slow(Reply { act: ReplyAction::CutAfter { chunks: 2, reset: false }, ..Reply::tokens(10) }),
        slow(Reply { act: ReplyAction::ErrorAfter { chunks: 2 }, ..Reply::tokens(10) }),
    ] {
        app.upstream.set(reply.clone());
        for client in CLIENTS {
            for upstream in UPSTREAMS {
                let got = send(&app, client, upstream, true).await;
                let text = String::from_utf8_lossy(&got.body).into_owned();
                let case = format!("{client} {upstream} {:?}: {text}", reply.act);
                let errors: Vec<Value> = events(&got).into_iter().filter(|event| event["error"].is_object()).collect();
                assert!(!errors.is_empty(), "{case}");
                assert_eq!(text.contains("event: error\n"), ["anthropic", "responses"].contains(&client), "{case}");
                assert_eq!(errors[0]["error"]["code"].is_u64(), client == "gemini", "{case}");
                // The Responses API repeats the partial output in its final event, so count only the deltas.
                let is_delta = |line: &&str| client != "responses" || line.contains("output_text.delta\"");
                let words = text.lines().filter(is_delta).map(|line| line.matches("word ").count()).sum::<usize>();
                assert_eq!(words, 2, "{case}");
                let row = usage_row_for(&app.client, got.header("x-tokligence-request-id")).await;
                assert_eq!(row["status"], "cut", "{case}");
            }
        }
    }
    wait_until_idle(&app.client).await;
}

#[tokio::test]
#[ignore = "long"]
async fn usage_that_an_upstream_omits_is_counted_locally() {
    let app = start(Reply::tokens(4).usage(Usage::Missing)).await;
    for client in CLIENTS {
        for upstream in UPSTREAMS {
            let got = send(&app, client, upstream, true).await;
            let row = usage_row_for(&app.client, got.header("x-tokligence-request-id")).await;
            assert_eq!((&row["status"], row["completion_tokens"].as_u64().unwrap() > 0), (&json!("ok"), true), "{row}");
        }
    }
}

#[tokio::test]
async fn a_stream_without_sse_is_an_array() {
    let app = start(Reply::tokens(3).prompt_tokens(9)).await;
    for upstream in UPSTREAMS {
        let (_, body) = build_request("gemini", upstream, true);
        let path = format!("/v1/models/{upstream}:streamGenerateContent");
        let got = app.client.send(app.client.request(Method::POST, &path).json(&body)).await.unwrap();
        assert!(got.header("content-type").starts_with("application/json"), "{upstream}");
        let chunks = got.json();
        let chunks = chunks.as_array().unwrap_or_else(|| panic!("{}", String::from_utf8_lossy(&got.body)));
        assert_eq!(chunks.last().unwrap()["usageMetadata"]["promptTokenCount"], 9, "{upstream}");
    }
}

#[tokio::test]
async fn the_token_count_equals_what_a_request_reserves() {
    let app = start(Reply::tokens(1).usage(Usage::Missing)).await;
    for (client, count, path, body) in [
        ("anthropic", "input_tokens", "/v1/messages/count_tokens", build_request("anthropic", "openai", false).1),
        ("gemini", "totalTokens", "/v1beta/models/openai:countTokens", build_request("gemini", "openai", false).1),
    ] {
        let got = app.client.send(app.client.request(Method::POST, path).json(&body)).await.unwrap();
        let counted = got.json()[count].as_u64().unwrap();
        let sent = send(&app, client, "openai", false).await;
        let row = usage_row_for(&app.client, sent.header("x-tokligence-request-id")).await;
        assert_eq!(row["prompt_tokens"].as_u64().unwrap(), counted, "{client}");
    }
}

#[tokio::test]
async fn early_rejections_use_the_api_format_of_the_route() {
    let app = start(Script::default()).await;
    let keyless = app.client.with_key("tok_wrong");
    for (path, status, at, word) in [
        ("/v1/messages", 401, "type", "authentication_error"),
        ("/v1beta/models/m:generateContent", 401, "status", "UNAUTHENTICATED"),
        ("/v1/chat/completions", 401, "code", "invalid_api_key"),
        ("/anthropic/v1/nothing", 404, "type", "not_found_error"),
        ("/v1beta/nothing", 404, "status", "NOT_FOUND"),
        ("/v1beta/openai/nothing", 404, "code", "unknown_url"),
    ] {
        let got = keyless.send(keyless.request(Method::POST, path).body("{")).await.unwrap();
        assert_eq!((got.status, &got.json()["error"][at]), (status, &json!(word)), "{path}: {}", got.json());
    }
    let got = app.client.send(app.client.request(Method::POST, "/v1/messages").body("{")).await.unwrap();
    assert_eq!(got.json()["type"], "error");
    assert!(got.header("request-id").starts_with("req_"));
}

#[tokio::test]
#[ignore = "long"]
async fn a_client_gets_keepalives_on_an_idle_stream_and_chunks_without_delay() {
    let reply = Reply::tokens(2).prompt_tokens(123).chunk_delay(Duration::from_millis(400));
    let mut builder = app().script(reply).set("upstream.ping_interval_ms", 100).set("upstream.idle_timeout_ms", 5_000);
    for upstream in ["openai", "anthropic"] {
        builder = builder.pool(upstream, move |pool| pool.set("dialect", upstream).set("api_key", "up-key"));
    }
    let app = builder.start().await.unwrap();
    for (client, ping) in [
        ("openai", ": ping\n\n"),
        ("responses", ": ping\n\n"),
        ("anthropic", "event: ping\ndata: {\"type\": \"ping\"}\n\n"),
        ("gemini", "\n\n\n"),
    ] {
        for upstream in ["openai", "anthropic"] {
            let got = send(&app, client, upstream, true).await;
            let text = String::from_utf8_lossy(&got.body).into_owned();
            assert!(text.contains(ping), "{client} {upstream}: {text}");
            assert_eq!(read(client, &got, true).text.matches("word").count(), 2, "{client} {upstream}: {text}");
        }
    }
    // OpenAI reports input tokens only at the end of the stream.
    let stream_events = events(&send(&app, "anthropic", "openai", true).await);
    let started = stream_events.iter().find(|event| event["type"] == "message_start").unwrap();
    assert!(number(&started["message"]["usage"]["input_tokens"]) > 0, "{started}");
}

#[tokio::test]
async fn an_unparsable_call_is_an_error_and_not_a_normal_finish() {
    let broken = r#"{"candidates":[{"finishReason":"MALFORMED_FUNCTION_CALL","index":0}],"usageMetadata":{"promptTokenCount":9,"candidatesTokenCount":4}}"#;
    let app = start(Script::default()).await;
    for (client, status) in [("openai", 502), ("anthropic", 502), ("responses", 502), ("gemini", 200)] {
        app.upstream.set(Reply::raw_body("application/json", broken));
        let got = send(&app, client, "gemini", false).await;
        assert_eq!(got.status, status, "{client}: {}", got.json());
        let row = usage_row_for(&app.client, got.header("x-tokligence-request-id")).await;
        assert_eq!((&row["prompt_tokens"], &row["completion_tokens"]), (&json!(9), &json!(4)), "{row}");
        app.upstream.set(Reply::raw_body("text/event-stream", &format!("data: {broken}\n\n")));
        let got = send(&app, client, "gemini", true).await;
        let has_failed = events(&got).iter().any(|event| event["error"].is_object());
        assert_eq!(has_failed, client != "gemini", "{client}: {}", String::from_utf8_lossy(&got.body));
    }
}

#[tokio::test]
async fn a_base_url_works_with_or_without_a_version_suffix() {
    let app = start(Reply::tokens(1)).await;
    for (client, paths) in [
        ("openai", ["/chat/completions", "/v1/v1/chat/completions"]),
        ("responses", ["/responses", "/v1/v1/responses"]),
        ("anthropic", ["/anthropic/messages", "/messages"]),
        ("anthropic", ["/anthropic/v1/v1/messages", "/v1/v1/messages"]),
        ("gemini", ["/models/openai:generateContent", "/v1beta/v1beta/models/openai:generateContent"]),
    ] {
        let (_, body) = build_request(client, "openai", false);
        for path in paths {
            let got = app.client.send(app.client.request(Method::POST, path).json(&body)).await.unwrap();
            assert_eq!(got.status, 200, "{path}: {}", got.json());
            assert_eq!(read(client, &got, false).text.matches("word").count(), 1, "{path}");
        }
    }
    let rejected = app.client.with_key("tok_wrong");
    let got = rejected.send(rejected.request(Method::POST, "/messages").body("{}")).await.unwrap();
    assert_eq!((got.status, &got.json()["error"]["type"]), (401, &json!("authentication_error")));
}
