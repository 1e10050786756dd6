//! Tests per-key limits: tokens per day, requests per second and concurrency. Requests never queue for these limits.

use crate::rig::{
    app, client_with, join_replies, prompt_tokens, sized_body, spawn_chat, speed_aim, usage_row_for, usage_rows,
    wait_until, wait_until_idle,
};
use serde_json::json;
use std::time::Duration;
use support::{ChatReply, Reply};

fn assert_out_of_quota(reply: &ChatReply) {
    let error = &reply.json()["error"];
    assert_eq!((reply.status, &error["code"]), (429, &json!("insufficient_quota")), "{error}");
    assert_eq!(error["type"], "insufficient_quota");
    assert_eq!(reply.header("x-should-retry"), "false");
    assert!(reply.header("retry-after").parse::<u64>().unwrap() >= 1);
    assert_eq!(reply.queue_wait_ms(), 0.0);
}

#[tokio::test]
async fn p0_tok_002_a_request_over_the_daily_quota_is_rejected_and_spends_nothing() {
    let app = app().pool("m", |pool| pool).script(Reply::default().prompt_tokens(prompt_tokens("x")));
    let app = app.start().await.unwrap();
    let client = client_with(&app, json!({"name": "daily", "tokens_per_day": 1_000})).await;
    assert_eq!(client.chat(&sized_body("m", "x", 950)).await.unwrap().status, 200);

    let passes = client.chat(&sized_body("m", "x", 30)).await.unwrap();
    assert_eq!((passes.status, passes.header("x-tokligence-quota-remaining")), (200, "20"));
    assert_out_of_quota(&client.chat(&sized_body("m", "x", 30)).await.unwrap());
    assert_out_of_quota(&client.chat(&sized_body("m", "x", 21)).await.unwrap());
    assert_eq!(app.upstream.stats().requests, 2);

    // The rejected requests spent nothing, so all 20 tokens remain.
    let last = client.chat(&sized_body("m", "x", 20)).await.unwrap();
    assert_eq!((last.status, last.header("x-tokligence-quota-remaining")), (200, "0"));
    let rows = usage_rows(&app.client, 3).await;
    let charged: u64 = rows.iter().map(|row| row["charged_tokens"].as_u64().unwrap()).sum();
    assert_eq!((rows.len(), charged), (3, 1_000));
    // Another key has a separate daily quota.
    assert_eq!(app.client.chat(&sized_body("m", "x", 30)).await.unwrap().status, 200);
}

#[tokio::test]
async fn unused_reservations_are_refunded_to_the_daily_quota() {
    let app = app().pool("m", |pool| pool).script(Reply::tokens(3).prompt_tokens(7)).start().await.unwrap();
    let client = client_with(&app, json!({"name": "daily", "tokens_per_day": 1_000})).await;
    // Each request reserves 900 tokens but uses only 10, so all are admitted when sent one after another.
    for _ in 0..10 {
        let reply = client.chat(&sized_body("m", "x", 900)).await.unwrap();
        assert_eq!(reply.status, 200, "{}", reply.json());
        assert_eq!(usage_row_for(&client, reply.header("x-request-id")).await["charged_tokens"], 10);
    }
    assert_out_of_quota(&client.chat(&sized_body("m", "x", 901)).await.unwrap());
    assert_eq!(client.chat(&sized_body("m", "x", 900)).await.unwrap().status, 200);
}

#[tokio::test]
async fn p1_prot_002_a_10_rps_key_gets_its_burst_and_rate_and_the_excess_is_rejected() {
    let app = app().pool("m", |pool| pool.concurrent(100)).start().await.unwrap();
    let limited = client_with(&app, json!({"name": "ten", "rps": 10, "burst_requests": 10})).await;
    // Warm up the connections and the other key before timing starts.
    assert_eq!(app.client.chat(&sized_body("m", "warm", 100)).await.unwrap().status, 200);
    app.upstream.clear();
    let started = tokio::time::Instant::now();
    let mut pending = Vec::new();
    for i in 0..60_u32 {
        tokio::time::sleep_until(started + Duration::from_secs(2) * i / 60).await;
        pending.push(spawn_chat(&limited, sized_body("m", &format!("{i}"), 100), &[]));
    }
    let replies = join_replies(pending).await;
    let (passed, rejected): (Vec<_>, Vec<_>) = replies.iter().partition(|reply| reply.status == 200);
    assert!((29..=30).contains(&passed.len()), "{} passed", passed.len());
    for reply in rejected {
        assert_eq!((reply.status, reply.error_code().as_str()), (429, "rate_limit_exceeded"), "{}", reply.json());
        assert_eq!((reply.queue_wait_ms(), reply.header("x-tokligence-queue-position")), (0.0, ""));
        speed_aim(reply.elapsed() < Duration::from_millis(500), reply.elapsed());
        // At ten requests per second, the next slot is never more than 100 ms away.
        assert!((1..=100).contains(&reply.header("retry-after-ms").parse::<u64>().unwrap()));
    }
    assert_eq!(app.upstream.stats().requests, passed.len() as u64);
    let metrics = app.client.metrics().await.unwrap();
    assert_eq!(metrics.sum("tokligence_admissions_total", &[("path", "queued")]), 0.0);
    // No other scope is affected.
    let other = client_with(&app, json!({"name": "other", "rps": 10, "burst_requests": 10})).await;
    let ten = (0..10).map(|i| spawn_chat(&other, sized_body("m", &format!("other {i}"), 100), &[])).collect();
    assert!(crate::rig::join_replies(ten).await.iter().all(|reply| reply.status == 200));
    wait_until_idle(&app.client).await;
}

#[tokio::test]
async fn a_keys_concurrency_limit_rejects_immediately_and_its_permits_are_released() {
    let app = app().pool("m", |pool| pool.concurrent(100)).script(Reply::tokens(1).held()).start().await.unwrap();
    let client = client_with(&app, json!({"name": "two", "concurrency": 2})).await;
    let two: Vec<_> = (0..2).map(|i| spawn_chat(&client, sized_body("m", &format!("{i}"), 100), &[])).collect();
    app.upstream.wait_in_flight(2).await;
    let rejected = client.chat(&sized_body("m", "third", 100)).await.unwrap();
    assert_eq!((rejected.status, rejected.error_code().as_str()), (429, "rate_limit_exceeded"), "{}", rejected.json());
    assert_eq!(rejected.queue_wait_ms(), 0.0);
    assert!(!rejected.header("retry-after").is_empty());
    let other = spawn_chat(&app.client, sized_body("m", "other key", 100), &[]);
    app.upstream.wait_in_flight(3).await;
    app.upstream.open();
    assert!(join_replies(two).await.iter().all(|reply| reply.status == 200));
    assert_eq!(other.await.unwrap().status, 200);
    assert_eq!(client.chat(&sized_body("m", "again", 100)).await.unwrap().status, 200);
}

#[tokio::test]
async fn a_keys_concurrency_limit_rejects_only_the_excess_of_a_burst_to_a_full_model() {
    let app = app().pool("m", |pool| pool.concurrent(1)).script(Reply::tokens(1).held()).start().await.unwrap();
    let client = client_with(&app, json!({"name": "burst", "concurrency": 15})).await;
    let other = spawn_chat(&app.client, sized_body("m", "other key", 100), &[]);
    app.upstream.wait_in_flight(1).await;
    let burst: Vec<_> = (0..20).map(|i| spawn_chat(&client, sized_body("m", &format!("{i}"), 100), &[])).collect();
    wait_until(async || burst.iter().filter(|request| request.is_finished()).count() >= 5).await;
    app.upstream.open();
    assert_eq!(other.await.unwrap().status, 200);
    let replies = join_replies(burst).await;
    let count = |status| replies.iter().filter(|reply| reply.status == status).count();
    assert_eq!((count(200), count(429)), (15, 5));
}

#[tokio::test]
async fn a_rejection_by_one_limit_consumes_nothing_from_the_others() {
    let app = app().pool("m", |pool| pool.tokens_per_sec(10).burst_tokens(1_000)).start().await.unwrap();
    let client = client_with(&app, json!({"name": "both", "rpm": 1, "burst_requests": 1, "tokens_per_day": 500})).await;
    assert_eq!(client.chat(&sized_body("m", "x", 100)).await.unwrap().status, 200);
    for _ in 0..20 {
        let rejected = client.chat(&sized_body("m", "x", 400)).await.unwrap();
        assert_eq!((rejected.status, rejected.error_code().as_str()), (429, "rate_limit_exceeded"));
    }
    // Charging 20 x 400 tokens would have emptied the pool, and this request would wait 85 s. Instead, 900 of the 1,000
    // tokens remain.
    let other = app.client.chat(&sized_body("m", "x", 850)).await.unwrap();
    assert_eq!(other.status, 200, "{}", other.json());
    assert!(other.queue_wait_ms() < 5_000.0, "{} ms", other.queue_wait_ms());
}

#[tokio::test]
async fn a_revoked_key_is_rejected_but_its_running_request_completes() {
    let app = app().pool("m", |pool| pool).script(Reply::tokens(1).held()).start().await.unwrap();
    let client = client_with(&app, json!({"name": "short-lived"})).await;
    let running = spawn_chat(&client, sized_body("m", "running", 100), &[]);
    app.upstream.wait_in_flight(1).await;
    let (status, _) = app.client.admin(reqwest::Method::DELETE, "/keys/short-lived", None).await.unwrap();
    assert_eq!(status, 200);
    let rejected = client.chat(&sized_body("m", "after", 100)).await.unwrap();
    assert_eq!((rejected.status, rejected.error_code().as_str()), (401, "invalid_api_key"));
    app.upstream.open();
    assert_eq!(running.await.unwrap().status, 200);
    assert_eq!(app.upstream.stats().requests, 1);
}

#[tokio::test]
async fn a_one_dollar_budget_admits_50_of_200_parallel_two_cent_requests() {
    let app = app().pool("m", |pool| pool).script(Reply::default().prompt_tokens(prompt_tokens("x")));
    // 100 tokens cost two cents.
    let price = 200_000_000;
    let app = app.set("prices.m.input_nano_usd_per_1k", price).set("prices.m.output_nano_usd_per_1k", price);
    let app = app.start().await.unwrap();
    let client = client_with(&app, json!({"name": "dollar", "budget_nano_usd": 1_000_000_000})).await;
    let calls: Vec<_> = (0..200)
        .map(|_| {
            let client = client.clone();
            tokio::spawn(async move { client.chat(&sized_body("m", "x", 100)).await.unwrap() })
        })
        .collect();
    let mut passed = 0;
    for call in calls {
        let reply = call.await.unwrap();
        if reply.status == 200 {
            passed += 1;
        } else {
            assert_out_of_quota(&reply);
        }
    }
    assert_eq!((passed, app.upstream.stats().requests), (50, 50));
    let used = async || {
        app.client.admin(reqwest::Method::GET, "/quotas/key:dollar", None).await.unwrap().1["quotas"][0].take()
    };
    crate::rig::wait_until(async || used().await["pending"] == 0).await;
    assert_eq!(used().await["used"], 1_000_000_000, "a dollar, never $1.02");
    let rows = usage_rows(&app.client, 50).await;
    let charged: u64 = rows.iter().map(|row| row["charged_tokens"].as_u64().unwrap()).sum();
    assert_eq!(charged * price as u64 / 1_000, 1_000_000_000);
}
