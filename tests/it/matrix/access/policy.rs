//! A team's regions and guardrails apply to every type of caller, and a request that they reject uses no limit.

use super::{
    COST, PRICE_PER_1K, Sender, all_day, assert_statuses, full_reply, preview, red_senders, run_preview, start,
    wait_for_spend, wait_for_value,
};
use crate::access::company::{Company, assert_rejected};
use crate::rig::{sized_body, usage_rows, wait_until};
use serde_json::{Value, json};
use support::{Reply, Script};

const CARD: &str = "4111 1111 1111 1111";

/// Gives the team `red` a budget and a rate limit for exactly one request from each type of caller.
async fn limit_red_team(company: &Company) -> [Sender; 7] {
    let limits = json!({ "budget_nano_usd": 7 * COST, "rpm": 1, "burst_requests": 7 });
    company.root.send_ok("PATCH ~/teams/red", limits).await;
    red_senders(company).await
}

/// Checks that the rejected requests, one from each sender, are in no limit, budget, session or replay.
async fn assert_rejections_were_free(company: &Company, senders: &[Sender]) {
    let root = &company.root;
    assert_eq!(company.app.upstream.stats().requests, 0);
    assert_statuses(senders, "eu", 200).await;
    wait_for_spend(root, "team:red", 7).await;
    wait_for_spend(root, "user:eve@example.com%20(webui)", 1).await;
    wait_for_value(root, "~/sessions/run", "/budget_nano_usd/used", json!(COST)).await;
    let unlimited = preview("PATCH", "/teams/red", &json!({ "budget_nano_usd": 0, "rpm": 0, "burst_requests": 0 }));
    let replay = run_preview(root, &unlimited, 7).await;
    assert_eq!(replay["all"]["changed"]["cost_nano_usd"], 7 * COST, "{replay}");
}

#[tokio::test]
async fn regions_apply_to_every_type_of_caller_and_a_rejection_uses_no_limit() {
    let company = start().await;
    let root = &company.root;
    root.send_ok("PATCH ~/teams/red", json!({ "regions": ["eu"], "member_models": ["eu", "us"] })).await;
    let senders = limit_red_team(&company).await;
    for sender in &senders {
        assert_rejected(&sender.send("us", "x").await, 403, "region_not_allowed");
    }
    assert_rejections_were_free(&company, &senders).await;
    let replay = root.send_ok("POST ~/preview", preview("PATCH", "/teams/red", &json!({ "regions": ["us"] }))).await;
    assert!(replay["notes"].to_string().contains("The preview ignores changes to regions"), "{replay}");

    // A user import that moves a user into the team restricts the keys that the user already has.
    root.send_ok("POST ~/users", json!({ "name": "max", "team": "blue" })).await;
    let key = root.key("POST ~/keys", json!({ "name": "max-key", "user": "max", "models": ["us"] })).await;
    assert_eq!(key.chat("us", &[]).await, 200);
    root.send_ok("PUT ~/people", json!({ "users": [{ "name": "max", "team": "red" }] })).await;
    // An import takes effect in the background, as a change on another node does.
    wait_until(async || key.chat("us", &[]).await != 200).await;
    assert_rejected(&key.0.chat(&sized_body("us", "x", 30)).await.unwrap(), 403, "region_not_allowed");
}

#[tokio::test]
async fn guardrails_apply_to_every_type_of_caller_and_a_rejection_uses_no_limit() {
    let company = start().await;
    let root = &company.root;
    for rule in ["card", "email"] {
        let mode = json!({ "for": "team:red", "mode": "enforce", "unreadable": "pass" });
        root.send_ok(&format!("PUT ~/firewall/rules/{rule}"), mode).await;
    }
    let senders = limit_red_team(&company).await;
    for sender in &senders {
        assert_rejected(&sender.send("eu", CARD).await, 400, "firewall_blocked");
    }
    assert_rejections_were_free(&company, &senders).await;

    let own = Sender { name: "first team", caller: senders[4].caller.clone(), headers: &[] };
    assert_eq!(own.send("eu", CARD).await.status, 200, "the user's other team has no guardrail");
    // The address that identifies an end user is removed from the request, so it is not blocked.
    let key = root.key("POST ~/keys", json!({ "name": "libre", "people_by": "user" })).await;
    root.send_ok("PUT ~/firewall/rules/email", json!({ "for": "key:libre", "mode": "enforce" })).await;
    for (text, status) in [("x", 200), ("eve@example.com", 400)] {
        let mut body = sized_body("eu", text, 40);
        body["user"] = "eve@example.com".into();
        assert_eq!(key.0.chat(&body).await.unwrap().status, status, "{text}");
    }
    assert!(company.app.upstream.calls().iter().all(|call| !call.json().to_string().contains("eve@")));
}

#[tokio::test]
async fn limits_schedules_and_prices_move_no_request_out_of_its_region() {
    let company = start().await;
    let root = &company.root;
    let url = company.app.upstream.base_url();
    let target = |name: &str| json!({ "name": name, "base_url": url, "region": name, "upstream_model": format!("in-{name}"), "max_rpm": 6_000 });
    let set = json!({ "targets": [target("eu"), target("us")], "fallback": ["us"], "tokenizer": "bytes", "target_order": "lowest_price" });
    root.send_ok("PUT ~/models/both", json!({ "set": set, "untested": true })).await;
    let price =
        |price: i64| json!({ "input_nano_usd_per_1k": price, "output_nano_usd_per_1k": price, "from": "2020-01-01" });
    root.send_ok("PUT ~/prices/both@eu", price(PRICE_PER_1K)).await;
    root.send_ok("PUT ~/prices/both@us", price(PRICE_PER_1K / 2)).await;
    root.send_ok("PATCH ~/teams/red", json!({ "regions": ["eu"], "budget_nano_usd": 50 * COST })).await;
    let key = root.key("POST ~/keys", json!({ "name": "app", "team": "red", "priority": 0 })).await;
    assert_eq!(key.chat("both", &[]).await, 200, "the cheaper target is in another region");
    root.send_ok("PUT ~/time-rules/shift", all_day(&json!([{ "of": "both@us", "weight": 1_000 }]))).await;
    assert_eq!(key.chat("both", &[]).await, 200);
    usage_rows(&company.app.client, 2).await;
    for (target, requests) in [("us", 2), ("eu", 4)] {
        root.send_ok(&format!("PUT ~/prices/both@{target}"), price(2 * PRICE_PER_1K)).await;
        wait_for_spend(root, "team:red", requests).await;
    }

    root.send_ok("PUT ~/time-rules/shift", all_day(&json!([{ "of": "both@eu", "max_rpm": 1, "burst_requests": 1 }])))
        .await;
    let chat = async || key.chat("both", &[("x-tokligence-timeout-ms", "200")]).await;
    wait_until(async || chat().await == 429).await;
    root.send_ok("DELETE ~/time-rules/shift", Value::Null).await;
    root.send_ok("PUT ~/pools/both@eu", json!({ "rpm": 60_000 })).await;
    company.app.upstream.set(Script::from(full_reply()).on_model("in-eu", Reply::rate_limited(30)));
    let is_provider_limited = || company.app.upstream.calls().iter().any(|call| call.status == 429);
    wait_until(async || chat().await == 429 && is_provider_limited()).await;
    assert_eq!(chat().await, 429);
    assert!(company.app.upstream.calls().iter().all(|call| call.model == "in-eu"));
    assert_eq!(company.app.client.chat(&sized_body("both", "x", 30)).await.unwrap().status, 200);
}
