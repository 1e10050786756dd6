//! Tests that a client receives keepalive pings while the upstream is silent, followed by the response, the response of
//! a retry, or an error.

use crate::rig::{TEST_TIMEOUT, app};
use reqwest::{Method, Response};
use serde_json::{Value, json};
use support::{Reply, TestApp, Upstream};

const DIALECTS: [(&str, &str); 4] = [
    ("openai", ": ping\n\n"),
    ("responses", ": ping\n\n"),
    ("anthropic", "event: ping\ndata: {\"type\": \"ping\"}\n\n"),
    ("gemini", "\n"),
];

/// Starts a gateway with a short ping interval in front of the given upstreams.
async fn start(upstreams: &[&Upstream]) -> TestApp {
    let targets: Vec<toml::Value> = upstreams.iter().map(|upstream| target(upstream)).collect();
    let builder = app().pool("m", |pool| pool.set("targets", targets));
    builder.set("upstream.ping_interval_ms", 100).set("responses.store", false).start().await.unwrap()
}

fn target(upstream: &Upstream) -> toml::Value {
    let name = format!("at-{}", upstream.addr().port());
    let fields = [("name", name), ("base_url", upstream.base_url())];
    toml::Value::Table(fields.into_iter().map(|(name, value)| (name.to_owned(), value.into())).collect())
}

/// Sends a streaming request and returns as soon as the response headers arrive.
async fn open(app: &TestApp, client: &str) -> Response {
    let user = json!([{"role": "user", "content": "hello"}]);
    let (path, body): (&str, Value) = match client {
        "openai" => ("/v1/chat/completions", json!({"model": "m", "stream": true, "messages": user})),
        "responses" => ("/v1/responses", json!({"model": "m", "stream": true, "input": user})),
        "anthropic" => ("/v1/messages", json!({"model": "m", "stream": true, "max_tokens": 50, "messages": user})),
        _ => (
            "/v1beta/models/m:streamGenerateContent?alt=sse",
            json!({"contents": [{"role": "user", "parts": [{"text": "hello"}]}]}),
        ),
    };
    let sent = app.client.request(Method::POST, path).json(&body).send();
    tokio::time::timeout(TEST_TIMEOUT, sent).await.expect("a head comes before the upstream answers").unwrap()
}

/// Reads the first chunk, which must be a ping. Then releases the upstreams and returns the rest of the stream.
async fn read_after_ping(mut response: Response, ping: &str, upstreams: &[&Upstream]) -> String {
    assert_eq!(response.status(), 200);
    assert!(response.headers()["content-type"].to_str().unwrap().starts_with("text/event-stream"));
    assert!(response.headers().contains_key("x-request-id"));
    let first = response.chunk().await.unwrap().unwrap();
    assert!(String::from_utf8_lossy(&first).starts_with(ping), "{first:?}");
    upstreams.iter().for_each(|upstream| upstream.release(1));
    response.text().await.unwrap()
}

#[tokio::test]
async fn a_client_receives_keepalives_before_a_slow_upstream_responds() {
    let upstream = Upstream::start().await;
    upstream.set(Reply::tokens(2).held());
    let app = start(&[&upstream]).await;
    for (client, ping) in DIALECTS {
        let received = read_after_ping(open(&app, client).await, ping, &[&upstream]).await;
        assert!(received.contains("word"), "{client}: {received}");
    }
}

#[tokio::test]
async fn a_failure_after_the_headers_are_sent_is_retried_on_another_target() {
    let one = Upstream::start().await;
    let other = Upstream::start().await;
    // Whichever upstream is tried first fails.
    let app = start(&[&one, &other]).await;
    for (client, ping) in DIALECTS {
        for failing in [&one, &other] {
            failing.set(Reply::status(503).held());
        }
        let response = open(&app, client).await;
        let (first_tried, spare) = if one.stats().in_flight > 0 { (&one, &other) } else { (&other, &one) };
        spare.set(Reply::tokens(2));
        let received = read_after_ping(response, ping, &[first_tried]).await;
        assert!(received.contains("word"), "{client}: {received}");
        assert!(!received.contains("error\":{"), "{client}: {received}");
    }
}

#[tokio::test]
async fn a_failure_after_the_headers_are_sent_is_reported_in_the_client_dialect() {
    let upstream = Upstream::start().await;
    upstream.set(Reply::status(503).held());
    let app = start(&[&upstream]).await;
    for (client, ping) in DIALECTS {
        let received = read_after_ping(open(&app, client).await, ping, &[&upstream]).await;
        let event = received.lines().rev().find_map(|line| line.strip_prefix("data: "));
        let event: Value = serde_json::from_str(event.unwrap_or_default()).unwrap_or_default();
        assert!(event["error"]["message"].is_string(), "{client}: {received}");
        assert_eq!(
            received.contains("event: error\n"),
            matches!(client, "anthropic" | "responses"),
            "{client}: {received}"
        );
    }
}
