//! Web searches that the requested model cannot run.

use super::setup::{add_server, admin_ok, grant};
use crate::rig::{app, client_with, usage_row_for};
use reqwest::Method;
use serde_json::{Value, json};
use support::mcp::Generation;
use support::{ChatReply, GatewayClient, Pool};

/// The tool `echo` returns its query, so this query is also the list of results.
const PAGES: &str = "Tides\nhttps://a.test/1\n\nWaves\nhttps://b.test/2";

fn body(model: &str, query: &str) -> Value {
    json!({"model": model, "max_tokens": 50, "metadata": {"user_id": r#"{"session_id":"run-1"}"#},
        "messages": [{"role": "user", "content": format!("Perform a web search for the query: {query}")}],
        "tools": [{"type": "web_search_20250305", "name": "web_search", "blocked_domains": ["b.test"]}]})
}

async fn post(client: &GatewayClient, path: &str, body: &Value) -> ChatReply {
    client.send(client.request(Method::POST, path).json(body)).await.unwrap()
}

async fn in_europe(app: &support::TestApp) -> GatewayClient {
    admin_ok(&app.client, Method::POST, "/teams", json!({"name": "eu", "regions": ["eu"]})).await;
    client_with(app, json!({"name": "eu", "team": "eu"})).await
}

#[tokio::test]
async fn a_search_tool_follows_grants_filters_guardrails_regions_and_the_run_budget() {
    let app = app().pool("m", |pool| pool).set("routing.search_tool", "web__echo").start().await.unwrap();
    let server = add_server(&app.client, "web", Generation::Both, json!({"limits": {"price_usd": "0.01"}})).await;
    let agent = client_with(&app, json!({"name": "agent", "session_budget_usd": 0.025})).await;
    let search = async |client: &GatewayClient, query| post(client, "/v1/messages", &body("m", query)).await;
    assert_eq!(search(&agent, PAGES).await.status, 403);
    let european = in_europe(&app).await;
    for subject in ["key:agent", "key:eu", "key:test"] {
        grant(&app.client, "web", subject, &["echo"]).await;
    }
    assert_eq!(search(&european, PAGES).await.status, 403);
    let rule = json!({"mode": "enforce", "words": ["bluebird"], "unreadable": "pass"});
    admin_ok(&app.client, Method::PUT, "/firewall/rules/project", rule).await;
    assert_eq!(search(&agent, "bluebird").await.status, 400);
    assert!(server.calls().is_empty());

    let reply = search(&agent, PAGES).await;
    let content = &reply.json()["content"];
    assert_eq!(content[1]["content"].as_array().map(Vec::len), Some(1), "{reply:?}");
    assert_eq!(
        [&content[1]["content"][0]["url"], &content[2]["text"]],
        ["https://a.test/1", "Tides\nhttps://a.test/1"]
    );
    assert_eq!(usage_row_for(&app.client, reply.header("x-request-id")).await["cost_nano_usd"], 10_000_000);
    assert_eq!(search(&agent, PAGES).await.status, 200);
    let rejected = search(&agent, PAGES).await;
    assert!(rejected.status >= 400 && rejected.json().to_string().contains("run-1"), "{rejected:?}");
    assert_eq!(server.calls().len(), 2);

    let gemini = json!({"contents": [{"parts": [{"text": PAGES}]}], "tools": [{"googleSearch": {}}]});
    let reply = post(&app.client, "/v1beta/models/m:generateContent", &gemini).await;
    assert_eq!(reply.json()["candidates"][0]["content"]["parts"][0]["text"], PAGES, "{reply:?}");
    let chat = json!({"model": "m", "messages": [{"role": "user", "content": PAGES}], "web_search_options": {}});
    assert_eq!(app.client.chat_stream(&chat).await.unwrap().text(), PAGES);
    admin_ok(&app.client, Method::PATCH, "/mcp-servers/web", json!({"region": "eu"})).await;
    assert_eq!(search(&european, PAGES).await.status, 200);
    server.script(|script| script.call_status = Some(500));
    assert_eq!(search(&app.client, PAGES).await.status, 502);
    assert!(app.upstream.calls().is_empty());

    // A request with other tools is the agent's main conversation.
    let mut turn = body("m", PAGES);
    turn["tools"].as_array_mut().unwrap().push(json!({"name": "bash"}));
    assert_eq!(post(&app.client, "/v1/messages", &turn).await.status, 200);
    assert_eq!(app.upstream.calls().len(), 1);
}

#[tokio::test]
async fn another_model_behind_the_messages_api_does_not_answer_a_search_from_memory() {
    let app = app().pool("m", |pool| pool.set("dialect", "anthropic"));
    let app = app.pool("claude-sonnet-5", |pool| pool.set("dialect", "anthropic").set("fallback", vec!["m"]));
    let app = app.script(support::Reply::status(529)).start().await.unwrap();
    let reply = post(&app.client, "/v1/messages", &body("m", "tides")).await;
    assert!(reply.status == 400 && reply.json().to_string().contains("routing.search_models"), "{reply:?}");
    assert_eq!(post(&app.client, "/v1/messages", &body("claude-sonnet-5", "tides")).await.status, 529);
    assert!(app.upstream.calls().iter().all(|call| call.model == "claude-sonnet-5"));
}

#[tokio::test]
async fn a_search_goes_to_the_first_search_model_that_the_caller_can_use() {
    let claude = |region| move |pool: Pool| pool.set("dialect", "anthropic").set("region", region);
    let app = app()
        .pool("m", |pool| pool)
        .pool("claude-us", claude("us"))
        .pool("claude-eu", claude("eu"))
        .set("aliases.best", "m")
        .set("routing.search_models", vec!["deleted", "m", "claude-us", "claude-eu"]);
    let app = app.start().await.unwrap();
    let narrow = client_with(&app, json!({"name": "narrow", "models": ["m"]})).await;
    let european = in_europe(&app).await;
    for (client, model, status) in
        [(&app.client, "best", 200), (&european, "m", 200), (&app.client, "claude-eu", 200), (&narrow, "m", 403)]
    {
        let reply = post(client, "/v1/messages", &body(model, "tides")).await;
        assert_eq!(reply.status, status, "{model}: {reply:?}");
    }
    let rule = json!({"mode": "enforce", "for": "model:m", "unreadable": "pass"});
    admin_ok(&app.client, Method::PUT, "/firewall/rules/email", rule).await;
    assert_eq!(post(&app.client, "/v1/messages", &body("m", "ann@acme.com")).await.status, 400);
    let calls = app.upstream.calls();
    assert_eq!(calls.iter().map(|call| &call.model).collect::<Vec<_>>(), ["claude-us", "claude-eu", "claude-eu"]);
    assert_eq!(calls[0].json()["tools"][0]["blocked_domains"], json!(["b.test"]));

    let gemini = json!({"contents": [{"parts": [{"text": "tides"}]}], "tools": [{"googleSearch": {}}]});
    let reply = post(&app.client, "/v1beta/models/m:generateContent", &gemini).await;
    assert!(reply.status == 400 && reply.json().to_string().contains("routing.search_tool"), "{reply:?}");
}
