//! Tests that quota reserved by running requests is not treated as spent. Other requests wait for it or receive a short
//! retry delay, and the whole quota is eventually usable.

use crate::rig::{
    app, assert_rate_limited, client_with, join_replies, prompt_tokens, sized_body, spawn_chat, wait_until,
};
use crate::user_management::run_line_json;
use serde_json::{Value, json};
use std::time::Duration;
use support::client::chat_body;
use support::{GatewayClient, Reply, TestApp};

/// Starts a gateway whose model costs $1 per 100,000 tokens, and returns it with a client for a new key.
async fn start_with_prices(reply: Reply, key: Value) -> (TestApp, GatewayClient) {
    let app = app().pool("m", |pool| pool).script(reply.prompt_tokens(prompt_tokens("x"))).start().await.unwrap();
    run_line_json(&app, &["model", "price", "set", "m", "--input-price", "10", "--output-price", "10"]).await;
    let client = client_with(&app, key).await;
    (app, client)
}

#[tokio::test]
async fn twenty_concurrent_uncapped_chats_are_served_though_each_may_cost_a_third_of_the_budget() {
    for (limit, amount) in [("budget_day_nano_usd", 1_000_000_000_u64), ("tokens_per_day", 100_000)] {
        let reply = Reply::tokens(60).head_delay(Duration::from_millis(300));
        let (app, client) = start_with_prices(reply, json!({ "name": "chats", limit: amount })).await;
        let uncapped = json!({ "model": "m", "messages": [{ "role": "user", "content": "x" }] });
        let pending = (0..20).map(|_| spawn_chat(&client, uncapped.clone(), &[])).collect();
        for reply in join_replies(pending).await {
            assert_eq!(reply.status, 200, "{limit}: {}", reply.json());
        }
        // Any output cap that the gateway sets is far above the typical response length.
        let caps = app.upstream.calls().into_iter().filter_map(|call| call.json()["max_tokens"].as_u64());
        assert!(caps.min().is_none_or(|cap| cap >= 2_048));
    }
}

#[tokio::test]
async fn compliant_agents_exhaust_a_quota_though_each_call_reserves_far_more_than_it_uses() {
    const QUOTA: u64 = 40_000;
    let reply = Reply::tokens(500).head_delay(Duration::from_millis(20));
    let (_app, client) = start_with_prices(reply, json!({ "name": "agents", "tokens_per_day": QUOTA })).await;
    // Run four agents concurrently until each is rejected because the quota is exhausted.
    let agent = async || {
        let mut used = 0;
        loop {
            let reply = client.chat(&chat_body("m", "x", 32_000)).await.unwrap();
            match reply.status {
                200 => used += reply.json()["usage"]["total_tokens"].as_u64().unwrap(),
                _ => {
                    assert_eq!(reply.error_code(), "insufficient_quota", "{}", reply.json());
                    return used;
                }
            }
        }
    };
    let used: u64 = futures_util::future::join_all((0..4).map(|_| agent())).await.into_iter().sum();
    assert!((QUOTA * 95 / 100..=QUOTA).contains(&used), "{used} of {QUOTA}");
}

#[tokio::test]
async fn a_request_that_times_out_waiting_for_reserved_quota_gets_a_short_retry_after() {
    let (app, client) =
        start_with_prices(Reply::tokens(10).held(), json!({ "name": "team", "tokens_per_day": 3_000 })).await;
    let first = spawn_chat(&client, sized_body("m", "x", 2_900), &[]);
    wait_until(async || app.upstream.calls().len() == 1).await;
    let rejected =
        spawn_chat(&client, sized_body("m", "x", 400), &[("x-tokligence-timeout-ms", "300".to_owned())]).await.unwrap();
    assert_rate_limited(&rejected);
    assert!(
        rejected.json()["error"]["message"].to_string().contains("reserved for requests in progress"),
        "{}",
        rejected.json()
    );
    let waits = spawn_chat(&client, sized_body("m", "x", 400), &[]);
    // No metric shows requests that wait for reserved quota. A request that arrives later has the same result.
    tokio::time::sleep(Duration::from_millis(100)).await;
    app.upstream.open();
    assert_eq!((first.await.unwrap().status, waits.await.unwrap().status), (200, 200));
}
