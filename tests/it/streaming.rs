//! Tests passthrough and translated streams.
//!
//! Each event is forwarded immediately, in constant memory, and no faster than the client reads. A client that
//! disconnects closes its upstream request.

use crate::rig::{TEST_TIMEOUT, app, has_speed_aims, report, speed_aim};
use reqwest::{Method, Response};
use serde_json::{Value, json};
use std::time::Duration;
use support::clock::boot_us;
use support::{Reply, ReplyAction, Script, TestApp};

/// Pairs of client and upstream API formats: one passthrough, and translations for each format.
const PAIRS: [(&str, &str); 5] = [
    ("openai", "openai"),
    ("openai", "anthropic"),
    ("anthropic", "gemini"),
    ("gemini", "responses"),
    ("responses", "openai"),
];
const CLOSE_MAX_US: u64 = 100_000;
const TRIES: usize = 20;

async fn start(script: impl Into<Script>) -> TestApp {
    let mut builder = app().script(script).set("responses.store", false);
    for (upstream, dialect, api) in [
        ("openai", "openai", "chat"),
        ("anthropic", "anthropic", "chat"),
        ("gemini", "gemini", "chat"),
        ("responses", "openai", "responses"),
    ] {
        builder = builder.pool(upstream, move |pool| pool.set("dialect", dialect).set("api", api));
    }
    builder.start().await.unwrap()
}

async fn open(app: &TestApp, client: &str, upstream: &str, tokens: u64) -> Response {
    let user = json!([{"role": "user", "content": "hello"}]);
    let (path, body): (String, Value) = match client {
        "openai" => (
            "/v1/chat/completions".to_owned(),
            json!({"model": upstream, "stream": true, "max_tokens": tokens, "messages": user}),
        ),
        "responses" => (
            "/v1/responses".to_owned(),
            json!({"model": upstream, "stream": true, "max_output_tokens": tokens, "input": user}),
        ),
        "anthropic" => (
            "/v1/messages".to_owned(),
            json!({"model": upstream, "stream": true, "max_tokens": tokens, "messages": user}),
        ),
        _ => (
            format!("/v1beta/models/{upstream}:streamGenerateContent?alt=sse"),
            json!({"contents": [{"role": "user", "parts": [{"text": "hello"}]}],
                "generationConfig": {"maxOutputTokens": tokens}}),
        ),
    };
    app.client.request(Method::POST, &path).json(&body).send().await.unwrap().error_for_status().unwrap()
}

/// Reads until `count` words have arrived. Returns false if the stream ends first.
async fn read_words(response: &mut Response, count: usize) -> bool {
    let mut text = String::new();
    while text.matches("\"word ").count() < count {
        match response.chunk().await {
            Ok(Some(chunk)) => text.push_str(&String::from_utf8_lossy(&chunk)),
            Ok(None) | Err(_) => return false,
        }
    }
    true
}

#[tokio::test]
async fn an_event_is_forwarded_before_the_next_one_arrives() {
    let app = start(Reply { act: ReplyAction::HangAfter { chunks: 1 }, ..Reply::tokens(9) }).await;
    for (client, upstream) in PAIRS {
        let mut response = open(&app, client, upstream, 50).await;
        let arrived = tokio::time::timeout(TEST_TIMEOUT, read_words(&mut response, 1)).await;
        assert_eq!(arrived, Ok(true), "{client} {upstream}");
    }
}

#[tokio::test]
#[ignore = "benchmark"]
async fn benchmark_events_are_forwarded_without_nagle_delays() {
    let app = start(Reply::tokens(30).chunk_delay(Duration::from_millis(10))).await;
    for (client, upstream) in PAIRS {
        // With Nagle's algorithm, 30 delays of 40 ms would take four times as long as the upstream does.
        let mut fastest_us = u64::MAX;
        for _ in 0..TRIES {
            let started = boot_us();
            let mut response = open(&app, client, upstream, 50).await;
            assert!(read_words(&mut response, 30).await, "{client} {upstream}");
            fastest_us = fastest_us.min(boot_us() - started);
            if fastest_us < 900_000 {
                break;
            }
        }
        assert!(fastest_us < 900_000, "{client} {upstream}: {fastest_us} us");
    }
}

#[tokio::test]
async fn a_client_disconnect_closes_the_upstream() {
    let app = start(Reply::tokens(10_000).chunk_delay(Duration::from_millis(5))).await;
    for (client, upstream) in PAIRS {
        let mut fastest_us = u64::MAX;
        for _ in 0..TRIES {
            app.upstream.clear();
            let mut response = open(&app, client, upstream, 10_000).await;
            assert!(read_words(&mut response, 2).await);
            let gone = boot_us();
            drop(response);
            app.upstream.wait_ended(1).await;
            let closed = app.upstream.calls()[0].closed_early_at.expect("the upstream was closed early");
            fastest_us = fastest_us.min(closed.saturating_sub(gone));
            if fastest_us < CLOSE_MAX_US || !has_speed_aims() {
                break;
            }
        }
        speed_aim(fastest_us < CLOSE_MAX_US, (client, upstream, fastest_us));
    }
}

#[tokio::test]
#[ignore = "long"]
async fn a_client_that_does_not_read_applies_backpressure_to_the_upstream() {
    // The response is about 60 MB, far more than the socket buffers can hold.
    let app = start(Reply::tokens(400_000)).await;
    for (client, upstream) in PAIRS {
        app.upstream.clear();
        let rss = app.gateway.rss_kb().unwrap();
        let response = open(&app, client, upstream, 400_000).await;
        let ended = tokio::time::timeout(Duration::from_millis(1_500), app.upstream.wait_ended(1)).await;
        assert!(ended.is_err(), "{client} {upstream}: the upstream could write all of it");
        let grown = app.gateway.rss_kb().unwrap().saturating_sub(rss);
        assert!(grown < 24_000, "{client} {upstream}: {grown} kB");
        drop(response);
        app.upstream.wait_ended(1).await;
    }
}

#[tokio::test]
#[ignore = "long"]
async fn a_long_stream_needs_no_more_memory_than_a_short_one() {
    let app = start(Script::default()).await;
    for (client, upstream) in PAIRS {
        let mut after = Vec::new();
        for tokens in [10_000, 100_000] {
            app.upstream.set(Reply::tokens(tokens));
            let mut response = open(&app, client, upstream, tokens + 1).await;
            while response.chunk().await.unwrap().is_some() {}
            after.push(app.gateway.rss_kb().unwrap());
        }
        let grown = after[1].saturating_sub(after[0]);
        report(&format!("{client} {upstream}: {grown} kB"));
        // The end of a response repeats its 500 kB of text a few times. The events total 15 MB or more.
        assert!(grown < 12_000, "{client} {upstream}: {grown} kB");
    }
}
