//! Tests budgets for batches: the cost estimate, a rejection that reports the expected cost, and pausing until more
//! budget is available.

use super::{batch_path, create, create_with, lines, results, wait_for_batch, wait_for_end};
use crate::rig::{app, client_with};
use crate::user_management::run_line_json;
use jiff::{Timestamp, tz::TimeZone};
use serde_json::{Value, json};
use std::time::Duration;
use support::{Reply, TestApp, TestAppBuilder, WallClock, clock};

pub(super) const CENT: u64 = 10_000_000;

/// Starts a gateway on which a batch line has a worst-case cost of $1 and an actual cost of $0.10.
pub(super) async fn start_with_prices() -> TestApp {
    start_priced(app()).await
}

async fn start_priced(app: TestAppBuilder) -> TestApp {
    let app =
        app.pool("m", |pool| pool.concurrent(50)).script(Reply::tokens(5).prompt_tokens(5)).start().await.unwrap();
    run_line_json(&app, &["model", "price", "set", "m", "--input-price", "10000", "--output-price", "10000"]).await;
    app
}

/// Returns the time until the end of next month, when monthly budgets reset.
fn until_next_month_ends() -> Duration {
    let now = Timestamp::from_microsecond(clock::wall_us().cast_signed()).unwrap();
    let next_month = now.to_zoned(TimeZone::UTC).last_of_month().unwrap().tomorrow().unwrap();
    let end = next_month.last_of_month().unwrap().end_of_day().unwrap().timestamp();
    now.duration_until(end).unsigned_abs()
}

fn is_paused(batch: &Value) -> bool {
    batch["tokligence"]["paused"].is_string()
}

#[tokio::test]
async fn a_batch_estimated_over_budget_is_rejected_with_its_cost_and_one_that_fits_runs() {
    // The budget must not reset within the batch's 24-hour completion window.
    let wall = WallClock::new().unwrap();
    wall.set_ahead(until_next_month_ends() - Duration::from_hours(25)).unwrap();
    let app = start_priced(app().clock(&wall)).await;
    let client = client_with(&app, json!({ "name": "evals", "budget_usd": 25 })).await;
    let batch = wait_for_end(&client, &create(&client, &lines(400)).await).await;
    let message = batch["errors"]["data"][0]["message"].as_str().unwrap();
    assert!(message.contains("would cost about $40.") && message.contains("your API key has only $15."), "{message}");
    assert_eq!((&batch["status"], app.upstream.stats().requests), (&json!("failed"), 100));
    let [responses, errors] = results(&client, &batch).await;
    assert_eq!((responses.len(), &errors[0]["error"]["code"]), (100, &json!("insufficient_quota")));

    // The worst-case cost of this batch is $130.
    let batch = wait_for_end(&client, &create(&client, &lines(130)).await).await;
    let extension = &batch["tokligence"];
    assert_eq!(
        (&batch["status"], &extension["cost_nano_usd"], &extension["estimate_nano_usd"]),
        (&json!("completed"), &json!(1_300 * CENT), &json!(1_300 * CENT))
    );
}

#[tokio::test]
#[ignore = "long"]
async fn a_batch_estimated_over_budget_waits_for_a_reset_within_its_completion_window() {
    let wall = WallClock::new().unwrap();
    let until_reset = until_next_month_ends();
    wall.set_ahead(until_reset - Duration::from_hours(1)).unwrap();
    let app = start_priced(app().clock(&wall)).await;
    let client = client_with(&app, json!({ "name": "evals", "budget_usd": 12 })).await;
    let batch = create(&client, &lines(150)).await;
    // After 111 lines, the remaining $0.90 cannot cover the worst-case cost of another line.
    wait_for_batch(&client, &batch, |batch| is_paused(batch) && batch["request_counts"]["completed"] == 111).await;
    assert_eq!(app.upstream.stats().requests, 111);

    wall.set_ahead(until_reset + Duration::from_hours(1)).unwrap();
    let batch = wait_for_end(&client, &batch).await;
    assert_eq!((&batch["status"], &batch["tokligence"]["cost_nano_usd"]), (&json!("completed"), &json!(1_500 * CENT)));
    assert_eq!(app.upstream.stats().requests, 150);
}

#[tokio::test]
async fn an_exhausted_batch_budget_pauses_it_with_complete_responses_until_raised() {
    let app = start_with_prices().await;
    let created = create_with(&app.client, &lines(60), "24h", &[("x-tokligence-session-budget-usd", "3")]).await;
    let batch = batch_path(&created);
    let name = created.json()["id"].as_str().unwrap().to_owned();
    // The batch pauses when the remaining budget cannot cover the maximum output of another line.
    let paused = wait_for_batch(&app.client, &batch, |batch| {
        is_paused(batch) && batch["request_counts"]["completed"].as_u64() >= Some(21)
    })
    .await;
    assert!(paused["tokligence"]["paused"].as_str().unwrap().contains("gateway session extend"), "{paused}");
    assert_eq!((&paused["status"], app.upstream.stats().requests), (&json!("in_progress"), 21));
    assert_eq!(run_line_json(&app, &["session", "show", &name]).await["budget_nano_usd"]["used"], 210 * CENT);
    run_line_json(&app, &["session", "extend", &name, "--budget-usd", "10"]).await;
    let batch = wait_for_end(&app.client, &batch).await;
    assert_eq!((&batch["request_counts"]["completed"], is_paused(&batch)), (&json!(60), false));
    assert!(app.upstream.calls().iter().all(|call| call.max_tokens >= Some(85)), "no answer was cut short");
}

#[tokio::test]
async fn a_batch_waits_for_its_key_and_the_keys_budget_even_after_rotation() {
    let app = start_with_prices().await;
    let client = client_with(&app, json!({ "name": "evals", "budget_usd": 2 })).await;
    let batch = create(&client, &lines(30)).await;
    let paused = wait_for_batch(&client, &batch, is_paused).await;
    assert!(paused["tokligence"]["paused"].as_str().unwrap().contains("monthly budget of $2.00"), "{paused}");
    run_line_json(&app, &["key", "suspend", "evals"]).await;
    run_line_json(&app, &["budget", "set", "key:evals", "--budget-usd", "10"]).await;
    let says_so = async || {
        run_line_json(&app, &["batch", "list", "--all-keys"]).await[0]["tokligence"]["paused"]
            .to_string()
            .contains("suspended")
    };
    crate::rig::wait_until(says_so).await;
    assert_eq!(app.upstream.stats().requests, 11);
    let secret = run_line_json(&app, &["key", "rotate", "evals", "--overlap", "0s"]).await;
    run_line_json(&app, &["key", "resume", "evals"]).await;
    let client = client.with_key(secret["key"].as_str().unwrap());
    assert_eq!(wait_for_end(&client, &batch).await["request_counts"]["completed"], 30);
}

#[tokio::test]
async fn an_agent_cannot_bypass_its_session_budget_or_session_count_limit() {
    let app = start_with_prices().await;
    let client = client_with(&app, json!({ "name": "agents", "session_budget_usd": 2, "sessions_per_day": 1 })).await;
    let of_run =
        async |count| batch_path(&create_with(&client, &lines(count), "24h", &[("x-tokligence-session", "run")]).await);
    assert_eq!(wait_for_end(&client, &of_run(10).await).await["status"], "completed");
    wait_for_batch(&client, &of_run(10).await, is_paused).await;
    assert_eq!(app.upstream.stats().requests, 11);
    let rejected = create_with(&client, &lines(1), "24h", &[]).await;
    assert!(rejected.status == 402 && rejected.json().to_string().contains("sessions_per_day"), "{}", rejected.json());
}
