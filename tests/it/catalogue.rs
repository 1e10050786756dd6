//! Tests a catalog of thousands of models, as aggregators have, and that a queue reports its real length.

use crate::rig::{Pending, app, assert_rate_limited, join_replies, sized_body, spawn_chat, usage, wait_for_queued};
use reqwest::Method;
use std::time::Duration;
use support::{Reply, clock};

/// The number of models, which is several times what fits in one log entry.
const MODELS: usize = 3_000;

/// Returns a model name of 65 characters.
fn name(number: usize) -> String {
    format!("openrouter/some-organisation/Some-Large-Model-Instruct-AWQ-{number:06}")
}

#[tokio::test]
#[ignore = "long"]
async fn thousands_of_models_with_long_names_start_and_are_served_and_listed() {
    let app = (0..MODELS).fold(app(), |app, number| app.pool(&name(number), |pool| pool.concurrent(100)));
    let mut app = app.script(Reply::tokens(1)).start().await.unwrap();
    let last = name(MODELS - 1);
    assert_eq!(last.len(), 65);
    for start in 1..=2 {
        let reply = app.client.chat(&sized_body(&last, "hello", 100)).await.unwrap();
        assert_eq!((reply.status, reply.text().is_empty()), (200, false), "{}", reply.json());
        let listed = app.client.send(app.client.request(Method::GET, "/v1/models")).await.unwrap().json();
        assert_eq!(listed["data"].as_array().map(Vec::len), Some(MODELS));
        assert_eq!(listed["data"][MODELS - 1]["id"], last);
        assert_eq!(listed["data"][0]["tokligence"]["capacity"]["max_concurrent"], 100);
        let metrics = app.client.metrics().await.unwrap();
        assert_eq!(metrics.find("tokligence_capacity_limit", &[("dimension", "concurrent")]).count(), MODELS);
        assert_eq!(usage(&metrics, "concurrent", &last), (0.0, 0.0));
        assert_eq!(
            metrics.get("tokligence_upstream_calls_total", &[("provider", &last), ("outcome", "ok")]),
            Some(1.0)
        );
        if start == 1 {
            // After the restart, the ledger contains all the models.
            app.restart().await.unwrap();
        }
    }
}

#[tokio::test]
async fn a_client_that_honors_retry_after_on_a_full_queue_is_served() {
    const REQUEST_DURATION: Duration = Duration::from_millis(700);
    let pool = app().pool("m", |pool| pool.concurrent(1)).set("scheduling.queue_depth", 4);
    let app = pool.script(Reply::tokens(1).head_delay(REQUEST_DURATION)).start().await.unwrap();
    // The gateway learns the duration of a request from a completed request.
    assert_eq!(app.client.chat(&sized_body("m", "first", 100)).await.unwrap().status, 200);
    let mut pending: Vec<Pending> = vec![spawn_chat(&app.client, sized_body("m", "runs", 100), &[])];
    app.upstream.wait_in_flight(1).await;
    pending.extend((0..4).map(|number| spawn_chat(&app.client, sized_body("m", &format!("{number}"), 100), &[])));
    wait_for_queued(&app.client, 4).await;
    let rejected = app.client.chat(&sized_body("m", "refused", 100)).await.unwrap();
    let started_us = clock::boot_us();
    assert_rate_limited(&rejected);
    let retry_after = Duration::from_millis(rejected.header("retry-after-ms").parse().unwrap());
    assert!(
        (2 * REQUEST_DURATION..=8 * REQUEST_DURATION).contains(&retry_after),
        "one runs and four wait, of {REQUEST_DURATION:?} each: told {retry_after:?}"
    );
    // Wait for the advertised retry delay.
    tokio::time::sleep(retry_after.saturating_sub(clock::elapsed_since(started_us))).await;
    let back = app.client.chat(&sized_body("m", "back", 100)).await.unwrap();
    assert_eq!(back.status, 200, "{}", back.json());
    assert!(join_replies(pending).await.iter().all(|reply| reply.status == 200));
}
