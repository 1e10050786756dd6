//! Tests the queue: its size limit, its timeout, and that a client that disconnects frees its place.

use crate::rig::{
    Pending, app, assert_rate_limited, join_replies, sized_body, spawn_chat, spawn_chat_at_priority, speed_aim,
    wait_for_queued, wait_until_idle,
};
use std::time::Duration;
use support::{Reply, TestApp, TestAppBuilder};

/// Starts a gateway with a single slot, and occupies the slot.
async fn start_with_occupied_slot(app: TestAppBuilder) -> (TestApp, Pending) {
    let app = app.pool("m", |pool| pool.concurrent(1)).script(Reply::tokens(1).held()).start().await.unwrap();
    let held = spawn_chat(&app.client, sized_body("m", "held", 100), &[]);
    app.upstream.wait_in_flight(1).await;
    (app, held)
}

#[tokio::test]
async fn a_full_queue_rejects_immediately_and_each_priority_has_its_own_queue() {
    let (app, held) = start_with_occupied_slot(app().set("scheduling.queue_depth", 2)).await;
    let mut pending = vec![held];
    for i in 0..2 {
        pending.push(spawn_chat_at_priority(&app.client, 5, sized_body("m", &format!("{i}"), 100)));
    }
    wait_for_queued(&app.client, 2).await;
    let rejected = spawn_chat_at_priority(&app.client, 5, sized_body("m", "third", 100)).await.unwrap();
    assert_rate_limited(&rejected);
    speed_aim(rejected.elapsed() < Duration::from_secs(1), rejected.elapsed());
    assert_eq!(rejected.queue_wait_ms(), 0.0);
    pending.push(spawn_chat_at_priority(&app.client, 6, sized_body("m", "another priority", 100)));
    wait_for_queued(&app.client, 3).await;
    app.upstream.open();
    assert!(join_replies(pending).await.iter().all(|reply| reply.status == 200));
    assert_eq!(app.upstream.stats().requests, 4);
}

#[tokio::test]
async fn a_queue_timeout_returns_retry_after() {
    let (app, held) = start_with_occupied_slot(app().set("scheduling.queue_timeout_ms", 300)).await;
    let rejected = app.client.chat(&sized_body("m", "queued", 100)).await.unwrap();
    assert_rate_limited(&rejected);
    assert!((300.0..3_000.0).contains(&rejected.queue_wait_ms()), "{} ms", rejected.queue_wait_ms());
    assert!(rejected.elapsed() >= Duration::from_millis(300));
    wait_for_queued(&app.client, 0).await;
    app.upstream.open();
    assert_eq!(held.await.unwrap().status, 200);
    assert_eq!(app.upstream.stats().requests, 1);
    wait_until_idle(&app.client).await;
}

#[tokio::test]
async fn a_request_bounds_its_own_wait() {
    let (app, held) = start_with_occupied_slot(app().set("scheduling.queue_timeout_ms_max", 30_000)).await;
    for (millis, min_ms, max_ms) in [(150_u64, 150, 5_000), (0, 0, 2_000)] {
        let headers = [("x-tokligence-timeout-ms", millis.to_string())];
        let rejected = spawn_chat(&app.client, sized_body("m", "queued", 100), &headers).await.unwrap();
        assert_rate_limited(&rejected);
        let took = rejected.elapsed();
        assert!((Duration::from_millis(min_ms)..Duration::from_millis(max_ms)).contains(&took), "{millis}: {took:?}");
    }
    // No request waits longer than the configuration allows, whatever timeout it specifies.
    let patient =
        spawn_chat(&app.client, sized_body("m", "patient", 100), &[("x-tokligence-timeout-ms", u64::MAX.to_string())]);
    wait_for_queued(&app.client, 1).await;
    app.upstream.open();
    assert!(join_replies(vec![held, patient]).await.iter().all(|reply| reply.status == 200));
}

#[tokio::test]
async fn a_client_that_leaves_the_queue_frees_its_place_and_never_reaches_the_upstream() {
    let (app, held) = start_with_occupied_slot(app().set("scheduling.queue_depth", 1)).await;
    for i in 0..5 {
        let leaver = spawn_chat(&app.client, sized_body("m", &format!("leaver {i}"), 100), &[]);
        wait_for_queued(&app.client, 1).await;
        leaver.abort();
        wait_for_queued(&app.client, 0).await;
    }
    let stayer = spawn_chat(&app.client, sized_body("m", "stayer", 100), &[]);
    wait_for_queued(&app.client, 1).await;
    app.upstream.open();
    assert!(join_replies(vec![held, stayer]).await.iter().all(|reply| reply.status == 200));
    assert_eq!(crate::rig::upstream_prompts(&app.upstream), ["held", "stayer"]);
    wait_until_idle(&app.client).await;
}

#[tokio::test]
async fn a_request_over_the_burst_is_served_but_over_the_minute_limit_is_rejected() {
    let app = app().pool("m", |pool| pool.set("max_tokens_per_min", 60_000).burst_tokens(1_000)).start().await.unwrap();
    let rejected = app.client.chat(&sized_body("m", &"x".repeat(60_000), 60_100)).await.unwrap();
    assert_eq!(
        (rejected.status, rejected.error_code().as_str()),
        (400, "request_exceeds_limit"),
        "{}",
        rejected.json()
    );
    assert_eq!(rejected.header("retry-after"), "");
    let message = rejected.json()["error"]["message"].to_string();
    assert!(message.contains("60,000 tokens per minute") && message.contains("`max_tokens_per_min`"), "{message}");
    // Output counts at its typical size, while input counts in full.
    let large = format!("large {}", "x".repeat(2_000));
    assert_eq!(app.client.chat(&sized_body("m", &large, 2_100)).await.unwrap().status, 200);
    let behind = app.client.chat(&sized_body("m", "behind", 500)).await.unwrap();
    assert_eq!(behind.status, 200);
    assert!(
        behind.queue_wait_ms() > 1_000.0,
        "more than a second's worth is to be paid back: {}",
        behind.queue_wait_ms()
    );
}

#[tokio::test]
async fn retry_after_equals_the_refill_time() {
    let pool = app().pool("m", |pool| pool.tokens_per_sec(100).burst_tokens(1_000)).script(Reply::default());
    let app = pool.start().await.unwrap();
    let started = tokio::time::Instant::now();
    assert_eq!(app.client.chat(&sized_body("m", "all of it", 1_000)).await.unwrap().status, 200);
    // The rejection counts once, whether or not the request reached the leader before its timeout.
    for timeout in ["0", "300"] {
        let headers = [("x-tokligence-timeout-ms", timeout)];
        let rejected = app.client.chat_with(&sized_body("m", "more", 500), &headers).await.unwrap();
        assert_rate_limited(&rejected);
        assert_eq!(rejected.json()["error"]["type"], "tokens", "{}", rejected.json());
        // The wait is for 500 tokens at 100 per second, minus what has been refilled since and the input tokens that
        // the first request did not use.
        let millis: u128 = rejected.header("retry-after-ms").parse().unwrap();
        let min_ms = 4_000_u128.saturating_sub(started.elapsed().as_millis()).max(1);
        assert!((min_ms..=5_000).contains(&millis), "after {timeout} ms: {millis} ms, at least {min_ms}");
    }
}

#[tokio::test]
async fn a_client_that_disconnects_as_it_is_admitted_leaks_no_permit() {
    let (app, mut held) = start_with_occupied_slot(app().set("upstream.cancel_grace_ms", 20)).await;
    for i in 0..60 {
        let client = app.client.clone();
        let body = sized_body("m", &format!("leaver {i}"), 100);
        let leaver = tokio::spawn(async move { client.chat(&body).await });
        wait_for_queued(&app.client, 1).await;
        let ended = app.upstream.stats().ended;
        app.upstream.release(1);
        app.upstream.wait_ended(ended + 1).await;
        // The client disconnects shortly before, at, or shortly after the moment of its admission.
        for _ in 0..20 * i {
            tokio::task::yield_now().await;
        }
        leaver.abort();
        assert_eq!(held.await.unwrap().status, 200);
        wait_until_idle(&app.client).await;
        held = spawn_chat(&app.client, sized_body("m", "held", 100), &[]);
        app.upstream.wait_in_flight(1).await;
    }
    app.upstream.open();
    assert_eq!(held.await.unwrap().status, 200);
    wait_until_idle(&app.client).await;
}
