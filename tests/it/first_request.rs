//! Limits apply from a caller's first request, and the gateway's own output estimate never makes a small request too large.

use crate::batches::create;
use crate::command::cli_json;
use crate::rig::{app, client_with, sized_body, spawn_chat, upstream_prompts, wait_for_queued, wait_until};
use reqwest::Method;
use serde_json::{Value, json};
use support::client::chat_body;
use support::{ChatReply, GatewayClient, Reply, Script};

/// Returns a chat request without `max_tokens`.
fn uncapped(model: &str, text: &str) -> Value {
    json!({ "model": model, "messages": [{ "role": "user", "content": text }] })
}

async fn post(client: &GatewayClient, path: &str, body: &Value) -> ChatReply {
    client.send(client.request(Method::POST, path).json(body)).await.unwrap()
}

#[track_caller]
fn assert_too_large(reply: &ChatReply, expected: &str) {
    assert_eq!((reply.status, reply.error_code().as_str()), (400, "request_exceeds_limit"), "{}", reply.json());
    assert!(reply.json()["error"]["message"].as_str().unwrap().contains(expected), "{}", reply.json());
}

#[tokio::test]
async fn oversized_first_requests_are_rejected_and_small_ones_are_admitted() {
    let script = Script::from(Reply::tokens(5)).on_body("essay", Reply::tokens(900));
    let mut app = app()
        .pool("m", |pool| pool)
        .pool("total", |pool| pool.set("max_tokens_per_min", 100))
        .pool("output", |pool| pool.set("max_output_tokens_per_min", 100))
        .script(script)
        .start()
        .await
        .unwrap();
    let long = "x".repeat(1_500);

    for (field, too_large, size, unit) in [
        ("tpm", uncapped("m", &long), "about ", "tokens"),
        ("input_tpm", uncapped("m", &long), "about ", "input tokens"),
        ("output_tpm", chat_body("m", "hi", 101), "101 ", "output tokens"),
    ] {
        for (scope, owner) in [("key", "API key"), ("user", "user"), ("team", "team")] {
            let name = format!("{scope}-{field}");
            let limited = json!({ "name": name, field: 100 });
            let client = if scope == "key" {
                client_with(&app, limited).await
            } else {
                let (status, created) =
                    app.client.admin(Method::POST, &format!("/{scope}s"), Some(&limited)).await.unwrap();
                assert!(status < 300, "{created}");
                client_with(&app, json!({ "name": name, scope: name })).await
            };
            let rejected = client.chat(&too_large).await.unwrap();
            assert_too_large(&rejected, &format!("{owner} \"{name}\". The request needs {size}"));
            assert_too_large(&rejected, &format!("but the limit is 100 {unit} per minute."));
            for _ in 0..2 {
                assert_eq!(client.chat(&uncapped("m", "hi")).await.unwrap().status, 200, "{name}");
            }
        }
    }
    for model in ["total", "output"] {
        assert_too_large(&app.client.chat(&chat_body(model, "hi", 101)).await.unwrap(), &format!("model \"{model}\""));
        assert_eq!(app.client.chat(&uncapped(model, "hi")).await.unwrap().status, 200, "{model}");
    }
    assert_eq!(upstream_prompts(&app.upstream), ["hi"; 20]);
    assert!(app.upstream.calls().iter().all(|call| call.json()["max_tokens"].is_null()), "no cap was added");

    // Output beyond the lowered estimate is charged, so the next request has to wait for it.
    let client = client_with(&app, json!({ "name": "writer", "tpm": 100 })).await;
    assert_eq!(client.chat(&uncapped("m", "essay")).await.unwrap().status, 200);
    wait_until(async || {
        let next = client.chat(&uncapped("m", "hi")).await.unwrap();
        next.status == 429 && next.header("retry-after").parse::<u64>().unwrap() > 400
    })
    .await;

    // Other endpoints and batch lines have the same limit, also after a restart.
    let client = client_with(&app, json!({ "name": "others", "tpm": 100 })).await;
    app.restart().await.unwrap();
    let client = app.client.with_key(client.key());
    app.upstream.clear();
    for (path, body) in [
        ("/v1/embeddings", json!({ "model": "m", "input": long })),
        ("/v1/responses", json!({ "model": "m", "input": long })),
        ("/v1/completions", json!({ "model": "m", "prompt": long })),
    ] {
        assert_too_large(&post(&client, path, &body).await, "API key \"others\"");
    }
    let line = |id, text| json!({ "custom_id": id, "method": "POST", "url": "/v1/chat/completions", "body": uncapped("m", text) });
    let batch = create(&client, &format!("{}\n{}\n", line("long", &long), line("short", "hi"))).await;
    let shown = async || client.send(client.request(Method::GET, &batch)).await.unwrap().json();
    wait_until(async || shown().await["status"] == "completed").await;
    assert_eq!(shown().await["request_counts"], json!({ "total": 2, "completed": 1, "failed": 1 }));
    assert_eq!(upstream_prompts(&app.upstream), ["hi"]);
}

#[tokio::test]
async fn a_lowered_limit_applies_to_the_next_request_and_to_queued_ones() {
    let app = app().pool("m", |pool| pool.concurrent(1)).script(Reply::tokens(1).held()).start().await.unwrap();
    let client = client_with(&app, json!({ "name": "lowered", "tpm": 100_000 })).await;
    let running = spawn_chat(&client, sized_body("m", "running", 500), &[]);
    app.upstream.wait_in_flight(1).await;
    cli_json(&app.gateway, &["key", "update", "lowered", "--tpm", "100"]).await;
    assert_too_large(&client.chat(&sized_body("m", "next", 500)).await.unwrap(), "API key \"lowered\"");

    let queued = spawn_chat(&app.client, sized_body("m", "queued", 500), &[]);
    wait_for_queued(&app.client, 1).await;
    app.client.set_pool("m", &json!({ "tokens_per_min": 100 })).await.unwrap();
    assert_too_large(&queued.await.unwrap(), "model \"m\"");
    app.upstream.open();
    assert_eq!(running.await.unwrap().status, 200);
    assert_eq!(app.client.chat(&sized_body("m", "fits", 100)).await.unwrap().status, 200);
    assert_eq!(upstream_prompts(&app.upstream), ["running", "fits"]);
}
