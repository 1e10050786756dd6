//! Tests tracing: the spans that a collector receives, what is propagated to the upstream, and that an unavailable
//! collector delays nothing.

use crate::rig::{TEST_TIMEOUT, app, client_with, sized_body, wait_until};
use reqwest::Method;
use serde_json::{Value, json};
use std::time::Duration;
use support::{Reply, Script, TestApp, WebhookReceiver};

const TRACE: &str = "4bf92f3577b34da6a3ce929d0e0e4736";

/// Waits until the collector has received `count` spans, and returns all of them.
pub(crate) async fn spans(hook: &WebhookReceiver, count: usize) -> Vec<Value> {
    let read = async {
        loop {
            let bodies = hook.calls().into_iter().map(|call| serde_json::from_slice::<Value>(&call.body).unwrap());
            let all: Vec<Value> = bodies
                .flat_map(|body| body["resourceSpans"][0]["scopeSpans"][0]["spans"].as_array().unwrap().clone())
                .collect();
            if all.len() >= count {
                return all;
            }
            tokio::time::sleep(std::time::Duration::from_millis(50)).await;
        }
    };
    tokio::time::timeout(TEST_TIMEOUT, read).await.unwrap()
}

/// Returns a span's attributes as a JSON object with plain values.
fn attributes(span: &Value) -> Value {
    let mut object = serde_json::Map::new();
    for attribute in span["attributes"].as_array().unwrap() {
        let (value_type, value) = attribute["value"].as_object().unwrap().iter().next().unwrap();
        let is_integer = value_type == "intValue";
        let value = if is_integer { value.as_str().unwrap().parse().unwrap() } else { value.clone() };
        assert!(object.insert(attribute["key"].as_str().unwrap().to_owned(), value).is_none(), "duplicate: {span}");
    }
    object.into()
}

#[track_caller]
pub(crate) fn assert_attributes(span: &Value, expected: &Value) {
    let actual = attributes(span);
    for (name, value) in expected.as_object().unwrap() {
        assert_eq!(&actual[name], value, "{name} in {actual}");
    }
}

/// Creates the team `search` with the user `ann`, and returns a client with a key of that user.
async fn client_of_ann(app: &TestApp) -> support::GatewayClient {
    for (path, body) in
        [("/teams", json!({ "name": "search" })), ("/users", json!({ "name": "ann", "team": "search" }))]
    {
        let (status, reply) = app.client.admin(Method::POST, path, Some(&body)).await.unwrap();
        assert_eq!(status, 201, "{reply}");
    }
    client_with(app, json!({ "name": "app", "user": "ann" })).await
}

#[tokio::test]
async fn a_request_is_one_span_with_queue_call_and_stream_child_spans() {
    let hook = WebhookReceiver::start(&[]).await.unwrap();
    let app = app().pool("m", |pool| pool).set("traces.endpoint", hook.url()).script(Reply::tokens(7));
    let app = app.start().await.unwrap();
    let mut body = sized_body("m", "a secret of the client", 100);
    body["stream"] = true.into();
    let header = format!("00-{TRACE}-00f067aa0ba902b7-01");
    assert_eq!(app.client.chat_with(&body, &[("traceparent", &header)]).await.unwrap().status, 200);
    let all = spans(&hook, 4).await;
    let span_named =
        |name: &str| all.iter().find(|span| span["name"] == name).unwrap_or_else(|| panic!("{name}: {all:?}"));
    let request = span_named("request m");
    let call = span_named("chat m");
    assert_eq!(request["parentSpanId"], "00f067aa0ba902b7");
    assert_eq!([&span_named("queue")["parentSpanId"], &call["parentSpanId"]], [&request["spanId"]; 2]);
    assert_eq!(span_named("stream")["parentSpanId"], call["spanId"]);
    assert!(all.iter().all(|span| span["traceId"] == TRACE));
    let output = json!({ "key": "gen_ai.usage.output_tokens", "value": { "intValue": "7" } });
    assert!(call["attributes"].as_array().unwrap().contains(&output), "{call}");
    assert!(!json!(all).to_string().contains("secret"));
    let passed_on = app.upstream.calls()[0].header("traceparent").unwrap().to_owned();
    assert_eq!(passed_on, format!("00-{TRACE}-{}-01", call["spanId"].as_str().unwrap()));
}

#[tokio::test]
async fn message_content_is_traced_when_enabled() {
    let hook = WebhookReceiver::start(&[]).await.unwrap();
    let app = app().pool("m", |pool| pool).set("traces.endpoint", hook.url()).set("traces.content", true);
    let app = app.script(Reply::tokens(3).text("hello \"you\"")).start().await.unwrap();
    let mut body = json!({ "model": "m", "messages": [{ "role": "user", "content": "Hi & <bye>" }] });
    for is_stream in [false, true] {
        body["stream"] = is_stream.into();
        assert_eq!(app.client.chat(&body).await.unwrap().status, 200);
    }
    let all = spans(&hook, 7).await;
    let requests: Vec<&Value> =
        all.iter().filter(|span| span["name"] == "request m" || span["name"] == "chat m").collect();
    assert_eq!(requests.len(), 4);
    for request in requests {
        let attributes = request["attributes"].as_array().unwrap();
        let attribute_value = |name: &str| {
            let attribute = attributes
                .iter()
                .find(|attribute| attribute["key"] == name)
                .unwrap_or_else(|| panic!("{name}: {request}"));
            serde_json::from_str::<Value>(attribute["value"]["stringValue"].as_str().unwrap()).unwrap()
        };
        let text = |text: &str| json!([{ "type": "text", "content": text }]);
        assert_eq!(attribute_value("gen_ai.input.messages"), json!([{ "role": "user", "parts": text("Hi & <bye>") }]));
        let response = json!([{ "role": "assistant", "parts": text("hello \"you\""), "finish_reason": "stop" }]);
        assert_eq!(attribute_value("gen_ai.output.messages"), response);
    }
}

#[tokio::test]
#[ignore = "long"]
async fn an_unavailable_collector_delays_no_request() {
    let app = app().pool("m", |pool| pool).set("traces.endpoint", "http://127.0.0.1:9").start().await.unwrap();
    for _ in 0..20 {
        assert_eq!(app.client.chat(&sized_body("m", "x", 50)).await.unwrap().status, 200);
    }
    wait_until(async || app.gateway.log().contains("the trace collector did not accept spans")).await;
}

#[tokio::test]
async fn spans_have_the_team_session_cost_and_ttft_but_no_user_by_default() {
    let hook = WebhookReceiver::start(&[]).await.unwrap();
    let reply = Reply::tokens(5).prompt_tokens(20).head_delay(Duration::from_millis(100));
    let app = app().pool("m", |pool| pool).set("traces.endpoint", hook.url()).script(reply);
    let app = app.set("prices.m.input_nano_usd_per_1k", 10_000_000_000_i64);
    let app = app.set("prices.m.output_nano_usd_per_1k", 10_000_000_000_i64).start().await.unwrap();
    let mut body = sized_body("m", "x", 50);
    body["stream"] = true.into();
    let headers = [("x-tokligence-session", "run-7"), ("x-tokligence-tag", "nightly")];
    assert_eq!(client_of_ann(&app).await.chat_with(&body, &headers).await.unwrap().status, 200);

    let all = spans(&hook, 4).await;
    let shared = json!({
        "tokligence.team": "search", "langfuse.observation.metadata.team": "search", "tokligence.tag": "nightly",
        "session.id": "run-7", "gen_ai.conversation.id": "run-7", "user.id": null,
    });
    all.iter().for_each(|span| assert_attributes(span, &shared));
    let [request, attempt] = ["request m", "chat m"].map(|name| all.iter().find(|span| span["name"] == name).unwrap());
    let expected = json!({
        "tokligence.outcome": "success", "tokligence.cost_usd": 0.25, "tokligence.key": "app",
        "http.response.status_code": 200, "langfuse.observation.type": "span", "gen_ai.usage.cost": null,
        "langfuse.observation.cost_details": r#"{"total":0}"#,
    });
    assert_attributes(request, &expected);
    assert_attributes(attempt, &json!({ "gen_ai.usage.cost": 0.25, "gen_ai.request.stream": true }));

    let attempt_ttft = attributes(attempt)["gen_ai.response.time_to_first_chunk"].as_f64().unwrap();
    let request_ttft = attributes(request)["tokligence.ttft_seconds"].as_f64().unwrap();
    assert!(0.1 <= attempt_ttft && attempt_ttft <= request_ttft, "{attempt_ttft} {request_ttft}");
    let first_token = attributes(attempt)["langfuse.observation.completion_start_time"].take();
    let first_token: jiff::Timestamp = first_token.as_str().unwrap().parse().unwrap();
    let start_ns: i128 = attempt["startTimeUnixNano"].as_str().unwrap().parse().unwrap();
    assert_eq!((first_token.as_nanosecond() - start_ns) as f64 / 1e9, attempt_ttft);
}

#[tokio::test]
async fn retries_and_rejections_are_traced_with_the_user_and_the_export_headers() {
    let hook = WebhookReceiver::start(&[]).await.unwrap();
    let usage = json!({
        "input_tokens": 10, "cache_read_input_tokens": 60, "cache_creation_input_tokens": 30, "output_tokens": 5,
    });
    let message = json!({
        "id": "msg_1", "type": "message", "role": "assistant", "model": "m", "stop_reason": "end_turn",
        "content": [{ "type": "text", "text": "hi" }], "usage": usage,
    });
    let script = Script::from(Reply::raw_body("application/json", &message.to_string())).first(1, Reply::status(500));
    let app = app().pool("down", |pool| pool.set("fallback", vec!["m"])).script(script);
    let app = app.pool("m", |pool| pool.set("dialect", "anthropic"));
    let app = app.set("traces.endpoint", hook.url()).set("traces.user", "name").set("traces.content", true);
    let app = app.set("traces.headers.x-api-key", "env:COLLECTOR_KEY").env("COLLECTOR_KEY", "hunter2");
    let app = app.set("traces.authorization", "Basic abc").start().await.unwrap();
    let client = client_of_ann(&app).await;
    for (model, status) in [("down", 200), ("typo", 404)] {
        assert_eq!(client.chat(&sized_body(model, "x", 50)).await.unwrap().status, status);
    }

    let all = spans(&hook, 6).await;
    all.iter().for_each(|span| assert_attributes(span, &json!({ "user.id": "ann", "tokligence.team": "search" })));
    let [failed, served, rejected] =
        ["chat down", "chat m", "request"].map(|name| all.iter().find(|span| span["name"] == name).unwrap());
    assert_attributes(
        failed,
        &json!({ "error.type": "500", "gen_ai.usage.cost": 0.0, "gen_ai.output.messages": null }),
    );
    let expected = json!({
        "gen_ai.usage.input_tokens": 100, "gen_ai.usage.cache_read.input_tokens": 60,
        "gen_ai.usage.cache_write.input_tokens": 30, "gen_ai.usage.cache_creation.input_tokens": 30,
        "gen_ai.request.stream": null, "gen_ai.response.time_to_first_chunk": null,
        "gen_ai.response.id": "msg_1", "gen_ai.response.finish_reasons": { "values": [{ "stringValue": "stop" }] },
    });
    assert_attributes(served, &expected);
    let details = attributes(served)["langfuse.observation.usage_details"].take();
    let expected = json!({
        "input": 10, "input_cached_tokens": 60, "input_cache_creation": 30, "output": 5, "output_reasoning_tokens": 0,
    });
    assert_eq!(serde_json::from_str::<Value>(details.as_str().unwrap()).unwrap(), expected);
    let expected =
        json!({ "tokligence.outcome": "rejected", "tokligence.error_code": "model_not_found", "error.type": null });
    assert_attributes(rejected, &expected);
    let headers = &hook.calls()[0].headers;
    assert_eq!([&headers["x-api-key"], &headers["authorization"]], ["hunter2", "Basic abc"]);
    assert!(!app.gateway.log().contains("hunter2"));
}

#[tokio::test]
async fn export_headers_are_not_sent_to_the_target_of_a_redirect() {
    let other = WebhookReceiver::start(&[]).await.unwrap();
    let location = other.url().to_owned();
    let redirect = axum::Router::new().fallback(async move || axum::response::Redirect::temporary(&location));
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async { axum::serve(listener, redirect).await });
    let app = app().pool("m", |pool| pool).set("traces.endpoint", endpoint).set("traces.headers.x-api-key", "hunter2");
    let app = app.start().await.unwrap();
    assert_eq!(app.client.chat(&sized_body("m", "x", 50)).await.unwrap().status, 200);
    wait_until(async || app.gateway.log().contains("HTTP status 307; set `traces.endpoint`")).await;
    assert!(other.calls().is_empty());
}
