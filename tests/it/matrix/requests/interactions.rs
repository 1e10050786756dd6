//! Tests combinations of one request feature and one concern that need their own setup.

use super::fixture::admin;
use super::probes::{get, id, upload};
use crate::batches::{lines, wait_for_end};
use crate::endpoint_types::post;
use crate::rig::{app, client_with, spawn_chat, usage_rows, wait_for_queued, wait_until};
use crate::routing_rules::cli;
use reqwest::Method;
use serde_json::json;
use support::client::chat_body;
use support::{GatewayClient, Reply, Script};

#[tokio::test]
async fn a_teams_cache_never_serves_a_coding_agents_unredacted_response_to_another_key() {
    let app = app().pool("m", |pool| pool).script(Reply::tokens(9).text("Use made.up@example.com"));
    let app = app.start().await.unwrap();
    cli(&app, "team create core").await;
    let agent = client_with(&app, json!({"name": "agent", "team": "core"})).await;
    let chat = client_with(&app, json!({"name": "chat", "team": "core"})).await;
    for line in ["guardrail set email redact", "guardrail coding-agent --key agent", "cache on team:core"] {
        cli(&app, line).await;
    }
    for expected in ["miss", "hit"] {
        for (client, start) in [(&agent, "Use made.up@"), (&chat, "Use <EMAIL_")] {
            let reply = client.chat(&chat_body("m", "Invent an address", 20)).await.unwrap();
            assert!(reply.text().starts_with(start), "{}", reply.text());
            assert_eq!(reply.header("x-tokligence-cache"), expected);
        }
    }
}

#[tokio::test]
async fn a_batch_stays_with_its_team_when_another_team_gets_the_teams_name() {
    let app = app().pool("m", |pool| pool).start().await.unwrap();
    // The quota pauses the batch until the team has been renamed.
    let team = cli(&app, "team create evals --tokens-per-day 1").await["id"].take();
    cli(&app, "user create ann --team evals").await;
    let ann = client_with(&app, json!({"name": "desk", "user": "ann"})).await;
    let body =
        json!({"input_file_id": id(&upload(&ann, "batch", &lines(2)).await), "endpoint": "/v1/chat/completions"});
    let request = ann.request(Method::POST, "/v1/batches").header("x-tokligence-team", "evals").json(&body);
    let batch = format!("/v1/batches/{}", id(&ann.send(request).await.unwrap()));
    wait_until(async || get(&ann, &batch).await.json()["tokligence"]["paused"].is_string()).await;

    cli(&app, "team update evals --name quality").await;
    cli(&app, "team create evals").await;
    cli(&app, "team update quality --tokens-per-day 100000").await;
    assert_eq!(wait_for_end(&ann, &batch).await["request_counts"]["completed"], 2);
    for row in usage_rows(&app.client, 2).await {
        assert_eq!(row["team_id"], team, "{row}");
    }
}

#[tokio::test]
async fn reading_a_stored_conversation_counts_toward_the_memory_budget() {
    let script = Script::from(Reply::tokens(2)).on_body("stalls", Reply::tokens(2).held());
    let app = app().pool("m", |pool| pool.concurrent(1)).script(script).set("http.max_bodies_mb", 2);
    let app = app.start().await.unwrap();
    let client = &app.client;
    // One API key can use 1 MiB.
    let text = "x".repeat(400_000);
    let response = id(&post(client, "/v1/responses", &json!({"model": "m", "input": text})).await);
    let items = json!({"items": [{"id": "msg_1", "role": "user", "content": text}]});
    let conversation = id(&post(client, "/v1/conversations", &items).await);
    let paths = [
        format!("/v1/responses/{response}"),
        format!("/v1/responses/{response}/input_items"),
        format!("/v1/conversations/{conversation}"),
        format!("/v1/conversations/{conversation}/items"),
        format!("/v1/conversations/{conversation}/items/msg_1"),
    ];
    let wait_for_release = async || {
        wait_until(async || client.metrics().await.unwrap().sum("tokligence_request_body_bytes", &[]) == 0.0).await;
    };
    wait_for_release().await;

    let running = spawn_chat(client, chat_body("m", "stalls", 20), &[]);
    app.upstream.wait_in_flight(1).await;
    let queued = spawn_chat(client, chat_body("m", &"x".repeat(800_000), 20), &[]);
    wait_for_queued(client, 1).await;
    for path in &paths {
        let reply = get(client, path).await;
        assert!(reply.status == 429 && !reply.header("retry-after").is_empty(), "{path}: {}", reply.status);
    }
    app.upstream.open();
    assert_eq!([running.await.unwrap().status, queued.await.unwrap().status], [200, 200]);
    for path in &paths {
        wait_for_release().await;
        assert_eq!(get(client, path).await.status, 200, "{path}");
    }
    wait_for_release().await;
}

#[tokio::test]
async fn a_stored_prompt_needs_no_input_and_its_variables_are_reserved_and_scanned() {
    let app = app().pool("own", |pool| pool.set("api", "responses")).pool("chat", |pool| pool.set("api", "chat"));
    let app = app.start().await.unwrap();
    let send = async |client: &GatewayClient, model: &str, value: &str| {
        let prompt = json!({"id": "pmpt_1", "variables": {"customer": value}});
        post(client, "/v1/responses", &json!({"model": model, "prompt": prompt, "max_output_tokens": 20})).await
    };
    admin(&app.client, Method::PUT, "/firewall/rules/email", json!({"mode": "redact"})).await;
    let response = id(&send(&app.client, "own", "ann@example.com").await);
    let sent = app.upstream.calls()[0].json();
    assert!(sent["prompt"]["variables"]["customer"].as_str().unwrap().starts_with("<EMAIL_"), "{sent}");
    assert_eq!(get(&app.client, &format!("/v1/responses/{response}/input_items")).await.json()["data"], json!([]));

    let limited = client_with(&app, json!({"name": "limited", "tokens_per_day": 500})).await;
    assert_eq!(send(&limited, "own", &"word ".repeat(1_000)).await.error_code(), "insufficient_quota");
    assert_eq!(send(&limited, "own", "word").await.status, 200);

    assert_eq!(send(&app.client, "chat", "Ann").await.json()["error"]["param"], "prompt");
    let empty = post(&app.client, "/v1/responses", &json!({"model": "own", "prompt": null})).await;
    assert_eq!(empty.json()["error"]["param"], "input");
}

#[tokio::test]
async fn a_forced_custom_tool_is_translated_to_a_forced_function() {
    let script = Reply::tokens(5).tool("call_1", "patch", r#"{"input":"diff"}"#);
    let app = app().pool("m", |pool| pool.set("dialect", "anthropic")).script(script).start().await.unwrap();
    let tool = json!({"type": "custom", "name": "patch"});
    let tools = json!([tool, {"type": "custom", "name": "other"}]);
    for (choice, expected, count) in [
        (tool.clone(), json!({"type": "tool", "name": "patch"}), 2),
        (json!({"type": "allowed_tools", "mode": "required", "tools": [tool]}), json!({"type": "any"}), 1),
    ] {
        let body = json!({"model": "m", "input": "Fix it", "tools": tools, "tool_choice": choice});
        let response = post(&app.client, "/v1/responses", &body).await.json();
        let call = response["output"].as_array().and_then(|items| items.last()).unwrap_or(&response);
        assert_eq!([&call["type"], &call["input"]], ["custom_tool_call", "diff"], "{response}");
        let sent = app.upstream.calls().pop().unwrap().json();
        assert_eq!((&sent["tool_choice"], sent["tools"].as_array().unwrap().len()), (&expected, count));
    }
}
