//! Tests every limit on every scope. Key, user and team limits apply in the same way and in combination, and their
//! windows reset.

use crate::rig::{app, prompt_tokens, sized_body, wait_until, wait_until_idle};
use reqwest::Method;
use serde_json::{Value, json};
use std::time::Duration;
use support::{ChatReply, GatewayClient, Reply, TestApp, Usage, WallClock};

const SCOPES: [&str; 3] = ["key", "user", "team"];

/// Creates a team with one user and two keys, and returns a client for each key. `limited_scope` selects whether
/// `limits` applies to the first key, the user or the team.
async fn two_keys(app: &TestApp, name: &str, limited_scope: &str, limits: &Value) -> [GatewayClient; 2] {
    let with = |mut fields: Value, scope: &str| {
        if scope == limited_scope {
            fields.as_object_mut().unwrap().extend(limits.as_object().unwrap().clone());
        }
        fields
    };
    for (path, scope, fields) in
        [("/teams", "team", json!({ "name": name })), ("/users", "user", json!({ "name": name, "team": name }))]
    {
        let (status, created) = app.client.admin(Method::POST, path, Some(&with(fields, scope))).await.unwrap();
        assert_eq!(status, 201, "{created}");
    }
    let first = app.client.create_key(&with(json!({ "name": name, "user": name }), "key")).await.unwrap();
    let second = app.client.create_key(&json!({ "name": format!("{name} 2"), "user": name })).await.unwrap();
    [first, second].map(|key| app.client.with_key(&key))
}

async fn send_chat(client: &GatewayClient) -> ChatReply {
    client.chat(&sized_body("m", "x", 100)).await.unwrap()
}

#[tokio::test]
async fn each_limit_applies_to_keys_users_and_teams() {
    let app = app().pool("m", |pool| pool).script(Reply::default().prompt_tokens(prompt_tokens("x")));
    let app = app.set("prices.m.input_nano_usd_per_1k", 1_000_000).set("prices.m.output_nano_usd_per_1k", 1_000_000);
    let app = app.start().await.unwrap();
    // 100 tokens cost 100,000 nano-USD, so each of these limits admits exactly one request.
    for (name, limits, code) in [
        ("rpm", json!({ "rpm": 1 }), "rate_limit_exceeded"),
        ("tpm", json!({ "tpm": 120 }), "rate_limit_exceeded"),
        ("day", json!({ "tokens_per_day": 199 }), "insufficient_quota"),
        ("month", json!({ "tokens_per_month": 199 }), "insufficient_quota"),
        ("day's money", json!({ "budget_day_nano_usd": 199_999 }), "insufficient_quota"),
        ("month's money", json!({ "budget_nano_usd": 199_999 }), "insufficient_quota"),
    ] {
        for scope in SCOPES {
            let case = format!("{name} of a {scope}").replace('\'', "");
            let [one, other] = two_keys(&app, &case, scope, &limits).await;
            assert_eq!(send_chat(&one).await.status, 200, "{case}");
            let rejected = send_chat(&one).await;
            assert_eq!((rejected.status, rejected.error_code().as_str()), (429, code), "{case}: {}", rejected.json());
            // A user or team limit also applies to the other key.
            assert_eq!(send_chat(&other).await.status, if scope == "key" { 200 } else { 429 }, "{case}");
        }
    }
    // Requests that exceed a soft quota are still served.
    let soft = json!({ "tokens_per_day": 150, "soft_quotas": ["tokens_per_day"] });
    for scope in SCOPES {
        let [one, _] = two_keys(&app, &format!("soft of a {scope}"), scope, &soft).await;
        for _ in 0..3 {
            assert_eq!(send_chat(&one).await.status, 200, "{scope}");
        }
    }
    wait_until_idle(&app.client).await;
}

#[tokio::test]
async fn per_second_rates_and_permits_apply_to_keys_users_and_teams() {
    let app = app().pool("m", |pool| pool).start().await.unwrap();
    for scope in SCOPES {
        let [one, _] = two_keys(&app, &format!("rps of a {scope}"), scope, &json!({ "rps": 1 })).await;
        // Of twenty concurrent requests that may wait less than twenty seconds, some are rejected.
        let twenty = (0..20).map(|_| crate::rig::spawn_chat(&one, sized_body("m", "x", 100), &[])).collect();
        let replies = crate::rig::join_replies(twenty).await;
        let passed = replies.iter().filter(|reply| reply.status == 200).count();
        assert!((1..20).contains(&passed), "{scope}: {passed} passed");
    }
    app.upstream.set(Reply::tokens(1).held());
    for scope in SCOPES {
        let [one, other] = two_keys(&app, &format!("permit of a {scope}"), scope, &json!({ "concurrency": 1 })).await;
        let before = app.upstream.stats().in_flight;
        let held = crate::rig::spawn_chat(&one, sized_body("m", "held", 100), &[]);
        app.upstream.wait_in_flight(before + 1).await;
        let rejected = send_chat(&one).await;
        assert_eq!((rejected.status, rejected.error_code().as_str()), (429, "rate_limit_exceeded"), "{scope}");
        if scope != "key" {
            assert_eq!(send_chat(&other).await.status, 429, "{scope}");
        }
        app.upstream.release(1);
        assert_eq!(held.await.unwrap().status, 200);
    }
}

/// Sends 200 concurrent requests that cost two cents each. Returns the number served and the number rejected because
/// the budget is exhausted.
async fn send_200_concurrently(client: &GatewayClient) -> (usize, usize) {
    let calls = (0..200).map(|_| crate::rig::spawn_chat(client, sized_body("m", "x", 100), &[])).collect();
    let replies = crate::rig::join_replies(calls).await;
    let passed = replies.iter().filter(|reply| reply.status == 200).count();
    (passed, replies.iter().filter(|reply| reply.error_code() == "insufficient_quota").count())
}

/// Returns the only quota of the key `limited`.
async fn limited_quota(app: &TestApp) -> Value {
    app.client.admin(Method::GET, "/quotas/key:limited", None).await.unwrap().1["quotas"][0].take()
}

#[tokio::test]
async fn a_one_dollar_daily_budget_pays_for_50_calls_and_50_more_the_next_day() {
    let app = app().pool("m", |pool| pool).script(Reply::default().prompt_tokens(prompt_tokens("x")));
    // 100 tokens cost two cents. At any hour, the date in Kiritimati is later than the date in Pago Pago.
    let app =
        app.set("prices.m.input_nano_usd_per_1k", 200_000_000).set("prices.m.output_nano_usd_per_1k", 200_000_000);
    let mut app = app.set("quotas.time_zone", "Pacific/Pago_Pago").start().await.unwrap();
    let key = json!({ "name": "limited", "budget_day_nano_usd": 1_000_000_000 });
    let key = app.client.create_key(&key).await.unwrap();
    for day in 1..=2 {
        let client = app.client.with_key(&key);
        assert_eq!(send_200_concurrently(&client).await, (50, 150), "day {day}");
        assert_eq!(app.upstream.stats().requests, 50 * day);
        wait_until(async || limited_quota(&app).await["pending"] == 0).await;
        assert_eq!(limited_quota(&app).await["used"], 1_000_000_000, "a dollar, never $1.02");
        let agrees = async || app.client.admin(Method::GET, "/usage/verify", None).await.unwrap().1["agree"] == true;
        wait_until(agrees).await;
        if day == 1 {
            let config = std::fs::read_to_string(app.gateway.data_dir().with_extension("toml")).unwrap();
            assert!(config.contains("Pacific/Pago_Pago"));
            app.gateway.set_env("TOKLIGENCE_QUOTAS__TIME_ZONE", "Pacific/Kiritimati");
            app.restart().await.unwrap();
            wait_until(async || limited_quota(&app).await["used"] == 0).await;
        }
    }
}

#[tokio::test]
async fn a_monthly_budget_resets_as_soon_as_the_wall_clock_reaches_the_next_month() {
    let wall = WallClock::new().unwrap();
    let app = app().pool("m", |pool| pool).script(Reply::default().prompt_tokens(prompt_tokens("x")));
    let app =
        app.set("prices.m.input_nano_usd_per_1k", 200_000_000).set("prices.m.output_nano_usd_per_1k", 200_000_000);
    let app = app.clock(&wall).start().await.unwrap();
    let key = json!({ "name": "limited", "budget_nano_usd": 1_000_000_000 });
    let client = app.client.with_key(&app.client.create_key(&key).await.unwrap());
    for months in 1..=3_u64 {
        assert_eq!(send_200_concurrently(&client).await, (50, 150), "month {months}");
        wait_until(async || limited_quota(&app).await["pending"] == 0).await;
        assert_eq!(limited_quota(&app).await["used"], 1_000_000_000, "a dollar, never $1.02");
        // The node keeps running. Adding 32 days to any date reaches a later month.
        wall.set_ahead(Duration::from_secs(months * 32 * 86_400)).unwrap();
        wait_until(async || limited_quota(&app).await["used"] == 0).await;
    }
    assert_eq!(app.upstream.stats().requests, 150);
}

#[tokio::test]
#[ignore = "long"]
async fn a_budget_truncates_no_response_until_it_is_nearly_exhausted() {
    // $0.10 pays for 100,000 output tokens.
    let left = [70_000_000, 40_000_000, 10_000_000, 2_224_000, 382_000];
    let key = json!({"name": "limited", "budget_day_nano_usd": 100_000_000});
    assert_capped_only_near_the_end(&key, left, [10_000, 2_224]).await;
}

#[tokio::test]
#[ignore = "long"]
async fn a_token_quota_truncates_no_response_until_it_is_nearly_exhausted() {
    // Each request also uses one input token.
    let left = [69_999, 39_998, 9_997, 2_220, 377];
    let key = json!({"name": "limited", "tokens_per_day": 100_000});
    assert_capped_only_near_the_end(&key, left, [9_997, 2_220].map(|left| left - prompt_tokens("x"))).await;
}

/// Sends requests without an output cap until the key is rejected. `left` is the expected remaining quota after each
/// response, and `cut` is the expected output cap of the last two requests.
async fn assert_capped_only_near_the_end(key: &Value, left: [u64; 5], cut: [u64; 2]) {
    let writes = |tokens: u64| {
        let usage = json!({"prompt_tokens": 1, "completion_tokens": tokens, "total_tokens": tokens + 1});
        Reply::default().usage(Usage::Raw(usage))
    };
    let app = app().pool("m", |pool| pool.tokens_per_sec(5_000)).script(writes(30_000));
    let app = app.set("prices.m.output_nano_usd_per_1k", 1_000_000).start().await.unwrap();
    let client = app.client.with_key(&app.client.create_key(key).await.unwrap());
    let ask = json!({"model": "m", "messages": [{"role": "user", "content": "x"}]});
    let mut caps = Vec::new();
    for (written, left) in [30_000, 30_000, 30_000, 7_776, 1_842].into_iter().zip(left) {
        app.upstream.set(writes(written));
        assert_eq!(client.chat(&ask).await.unwrap().status, 200);
        caps.push(app.upstream.calls().last().unwrap().json()["max_tokens"].as_u64());
        wait_until(async || limited_quota(&app).await["left"] == left).await;
    }
    assert_eq!(caps, [None, None, None, Some(cut[0]), Some(cut[1])]);
    assert_eq!(client.chat(&ask).await.unwrap().error_code(), "insufficient_quota");
}
