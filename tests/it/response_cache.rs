//! Tests the response cache: which callers get a cached response, what a cache hit costs, and which requests must never
//! be served from the cache.

use crate::command;
use crate::endpoint_types::provider::Provider;
use crate::endpoint_types::{form, gateway_builder, post, wav};
use crate::rig::{GATEWAYD, app, client_with, usage_row_for, wait_until_idle};
use crate::user_management::run_line_json;
use serde_json::{Value, json};
use support::client::chat_body;
use support::upstream::ReplyAction;
use support::{ChatReply, ClusterBuilder, GatewayClient, Reply};

fn cache_outcome(reply: &ChatReply) -> String {
    assert_eq!(reply.status, 200, "{}", reply.json());
    reply.header("x-tokligence-cache").to_owned()
}

async fn chat_cache_outcome(client: &GatewayClient, body: &Value) -> String {
    cache_outcome(&client.chat(body).await.unwrap())
}

#[tokio::test]
async fn a_teams_repeated_request_gets_the_cached_response_at_a_reduced_price() {
    let provider = Provider::start().await;
    let app = gateway_builder(&provider).start().await.unwrap();
    for team in ["search", "other"] {
        run_line_json(&app, &["team", "create", team]).await;
    }
    let key = async |name: &str, team: &str| client_with(&app, json!({"name": name, "team": team})).await;
    let ann = key("ann", "search").await;
    let bob = key("bob", "search").await;
    let eve = key("eve", "other").await;
    let embed =
        async |client: &GatewayClient| post(client, "/v1/embeddings", &json!({"model": "tokens", "input": "a"})).await;
    assert_eq!(cache_outcome(&embed(&ann).await), "", "off by default");
    for team in ["team:search", "team:other"] {
        run_line_json(&app, &["cache", "on", team, "--price-percent", "10"]).await;
    }
    let first = embed(&ann).await;
    let second = embed(&bob).await;
    assert_eq!(
        [cache_outcome(&first), cache_outcome(&second), cache_outcome(&embed(&eve).await)],
        ["miss", "hit", "miss"]
    );
    assert_eq!((&second.body, second.header("x-tokligence-replay-of")), (&first.body, first.header("x-request-id")));
    assert_eq!(provider.received().len(), 3);
    let row = usage_row_for(&app.client, second.header("x-request-id")).await;
    assert_eq!(json!([row["provider"], row["cost_nano_usd"], row["charged_tokens"]]), json!(["answer-cache", 500, 0]));

    let narrow =
        client_with(&app, json!({"name": "narrow", "team": "search", "models": ["tokens"], "budget_nano_usd": 13_000}))
            .await;
    assert_eq!(cache_outcome(&embed(&narrow).await), "miss", "other rights");
    // The remaining budget covers 16 cache hits, but not another upstream request.
    for _ in 0..16 {
        assert_eq!(cache_outcome(&embed(&narrow).await), "hit");
    }
    assert_eq!(embed(&narrow).await.error_code(), "insufficient_quota");

    let transcribe = async |ms: u32| {
        let upload = form(&ann, "/v1/audio/transcriptions", ("file", &wav(ms, ms as usize)), &[("model", "whisper")]);
        cache_outcome(&ann.send(upload).await.unwrap())
    };
    assert_eq!([transcribe(500).await, transcribe(500).await, transcribe(600).await], ["miss", "hit", "miss"]);
    let drawn = post(&ann, "/v1/images/generations", &json!({"model": "painter", "prompt": "cat"})).await;
    assert_eq!(cache_outcome(&drawn), "bypass");

    run_line_json(&app, &["cache", "clear", "team:search"]).await;
    let listed = run_line_json(&app, &["cache", "list"]).await;
    let answers =
        |name: &str| listed.as_array().unwrap().iter().find(|cache| cache["name"] == name).unwrap()["answers"].clone();
    assert_eq!((answers("search"), answers("other")), (json!(0), json!(1)));
    assert_eq!([cache_outcome(&embed(&ann).await), cache_outcome(&embed(&eve).await)], ["miss", "hit"]);
    run_line_json(&app, &["cache", "off", "team:search"]).await;
    assert_eq!(cache_outcome(&embed(&ann).await), "");
    wait_until_idle(&app.client).await;
    run_line_json(&app, &["usage", "verify"]).await;
}

#[tokio::test]
async fn inputs_that_affect_a_response_change_the_cache_key_and_failures_are_not_cached() {
    let app = app().pool("m", |pool| pool).script(Reply::tokens(3)).start().await.unwrap();
    run_line_json(&app, &["model", "add", "added", "--base-url", &app.upstream.base_url(), "--skip-test"]).await;
    run_line_json(&app, &["cache", "on", "key:test"]).await;
    let client = &app.client;
    let hello = chat_body("m", "hello", 9);
    let with = async |header: (&str, &str)| cache_outcome(&client.chat_with(&hello, &[header]).await.unwrap());
    assert_eq!(
        [chat_cache_outcome(client, &hello).await, with(("x-stainless-retry-count", "1")).await],
        ["miss", "hit"]
    );
    assert_eq!([with(("openai-beta", "new")).await, with(("openai-beta", "new")).await], ["miss", "hit"]);
    assert_eq!(
        [with(("cache-control", "no-store")).await, with(("cache-control", "no-cache")).await],
        ["bypass", "miss"]
    );
    assert_eq!(with(("cache-control", "é, No-Store")).await, "bypass");
    let changed = |name: &str, value: Value| {
        let mut body = hello.clone();
        body[name] = value;
        body
    };
    assert_eq!(chat_cache_outcome(client, &changed("a_member_of_tomorrow", json!(1))).await, "miss");
    let tools = json!([{"type": "function", "function": {"name": "f"}}]);
    assert_eq!(chat_cache_outcome(client, &changed("tools", tools)).await, "bypass");
    let respond = async |store: bool| {
        cache_outcome(&post(client, "/v1/responses", &json!({"model": "m", "input": "hi", "store": store})).await)
    };
    assert_eq!([respond(true).await, respond(false).await, respond(false).await], ["bypass", "miss", "hit"]);

    assert_eq!(chat_cache_outcome(client, &hello).await, "hit");
    run_line_json(&app, &["guardrail", "set", "email", "redact"]).await;
    assert_eq!(
        [chat_cache_outcome(client, &hello).await, chat_cache_outcome(client, &hello).await],
        ["miss", "hit"],
        "other rules"
    );
    let added = changed("model", json!("added"));
    assert_eq!([chat_cache_outcome(client, &added).await, chat_cache_outcome(client, &added).await], ["miss", "hit"]);
    run_line_json(&app, &["model", "update", "added", "--upstream-model", "newer", "--skip-test"]).await;
    assert_eq!(chat_cache_outcome(client, &added).await, "miss", "another model behind the name");

    let streamed = chat_body("m", "stream", 9);
    for act in [
        ReplyAction::Status { status: 500, body: None },
        ReplyAction::ErrorAfter { chunks: 2 },
        ReplyAction::CutAfter { chunks: 2, reset: false },
    ] {
        app.upstream.set(Reply { act, ..Reply::tokens(5) });
        assert_eq!(client.chat_stream(&streamed).await.unwrap().header("x-tokligence-cache"), "miss");
    }
    app.upstream.set(Reply::tokens(5));
    let first = client.chat_stream(&streamed).await.unwrap();
    let second = client.chat_stream(&streamed).await.unwrap();
    assert_eq!([first.header("x-tokligence-cache"), second.header("x-tokligence-cache")], ["miss", "hit"]);
    assert!(second.is_done() && second.events.len() == first.events.len() && second.text() == first.text());

    run_line_json(&app, &["cache", "on", "key:test", "--ttl", "1s"]).await;
    assert_eq!(chat_cache_outcome(client, &hello).await, "miss");
    crate::rig::wait_until(async || chat_cache_outcome(client, &hello).await == "miss").await;
}

#[tokio::test]
async fn nodes_share_the_cache_and_continue_without_the_node_that_held_a_response() {
    let mut cluster = ClusterBuilder::new(GATEWAYD, 3).pool("m", |pool| pool).start().await.unwrap();
    command::cli_json(&cluster.nodes[0], &["cache", "on", "key:test"]).await;
    let hello = chat_body("m", "hello", 9);
    let leader = cluster.leader().await.unwrap();
    let [holder, other] = [leader % 3, (leader + 1) % 3];
    let at = |node: usize| cluster.clients[node].clone();
    let holds = at(holder);
    let asks = at(other);
    let leads = at(leader - 1);
    assert_eq!(
        [
            chat_cache_outcome(&holds, &hello).await,
            chat_cache_outcome(&asks, &hello).await,
            chat_cache_outcome(&leads, &hello).await
        ],
        ["miss", "hit", "hit"]
    );
    command::cli_json(&cluster.nodes[leader - 1], &["cache", "clear", "key:test"]).await;
    assert_eq!([chat_cache_outcome(&holds, &hello).await, chat_cache_outcome(&asks, &hello).await], ["miss", "hit"]);
    assert_eq!(cluster.upstream.stats().requests, 2);
    cluster.nodes[holder].kill9().await.unwrap();
    assert_eq!([chat_cache_outcome(&asks, &hello).await, chat_cache_outcome(&leads, &hello).await], ["miss", "hit"]);
}
