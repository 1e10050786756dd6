//! What running requests only hold of a quota is not spent: others wait for it, or are told to come back soon, and in the end all of it is used.

use crate::people::done;
use crate::rig::{app, assert_told_to_wait, begin, client_with, prompt_tokens, replies, sized, until};
use serde_json::{Value, json};
use std::time::Duration;
use support::client::chat_body;
use support::{GatewayClient, Reply, TestApp};

/// A gateway whose model costs a dollar for 100,000 tokens, and a key.
async fn cents(reply: Reply, key: Value) -> (TestApp, GatewayClient) {
    let app = app().pool("m", |pool| pool).script(reply.prompt_tokens(prompt_tokens("x"))).start().await.unwrap();
    done(&app, &["price", "set", "m", "--input-usd-per-million", "10", "--output-usd-per-million", "10"]).await;
    let client = client_with(&app, key).await;
    (app, client)
}

#[tokio::test]
async fn twenty_chats_at_once_without_a_cap_are_all_served_though_each_could_cost_a_third_of_the_budget() {
    for (limit, most) in [("budget_day_nano_usd", 1_000_000_000_u64), ("tokens_per_day", 100_000)] {
        let reply = Reply::tokens(60).head_delay(Duration::from_millis(300));
        let (app, client) = cents(reply, json!({ "name": "chats", limit: most })).await;
        let uncapped = json!({ "model": "m", "messages": [{ "role": "user", "content": "x" }] });
        let asked = (0..20).map(|_| begin(&client, uncapped.clone(), &[])).collect();
        for reply in replies(asked).await {
            assert_eq!(reply.status, 200, "{limit}: {}", reply.json());
        }
        // Whoever is told a cap could write much more than answers usually have.
        let caps = app.upstream.calls().into_iter().filter_map(|call| call.json()["max_tokens"].as_u64());
        assert!(caps.min().is_none_or(|cap| cap >= 2_048));
    }
}

#[tokio::test]
async fn agents_that_obey_use_a_quota_up_though_each_call_holds_much_more_than_it_uses() {
    const QUOTA: u64 = 40_000;
    let reply = Reply::tokens(500).head_delay(Duration::from_millis(20));
    let (_app, client) = cents(reply, json!({ "name": "agents", "tokens_per_day": QUOTA })).await;
    // Four at once, until each is told that nothing is left.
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
async fn who_waits_in_vain_for_what_others_hold_is_told_to_come_back_soon() {
    let (app, client) = cents(Reply::tokens(10).held(), json!({ "name": "team", "tokens_per_day": 3_000 })).await;
    let first = begin(&client, sized("m", "x", 2_900), &[]);
    until(async || app.upstream.calls().len() == 1).await;
    let refused = begin(&client, sized("m", "x", 400), &[("x-tokligence-timeout-ms", "300".to_owned())]).await.unwrap();
    assert_told_to_wait(&refused);
    assert!(refused.json()["error"]["message"].to_string().contains("held by requests that run"), "{}", refused.json());
    let waits = begin(&client, sized("m", "x", 400), &[]);
    tokio::time::sleep(Duration::from_millis(100)).await;
    app.upstream.open();
    assert_eq!((first.await.unwrap().status, waits.await.unwrap().status), (200, 200));
}
