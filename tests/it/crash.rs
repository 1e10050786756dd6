//! Tests `kill -9` during requests. Every response that a client received in full is recorded exactly once, limits hold
//! across the restart, and the node serves again immediately.

use crate::rig::{
    TEST_TIMEOUT, app, client_with, prompt_tokens, report, request_id_of, sized_body, speed_aim, wait_until_idle,
};
use reqwest::Method;
use serde_json::{Value, json};
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use support::arrival_curve::{Curve, Event};
use support::{GatewayClient, Reply, TestApp, Upstream, clock};

const REQUESTS: u64 = 500;
const CLIENTS: u64 = 25;
const COST: u64 = 100;
const PERMITS: u64 = 20;
const RATE: u64 = 20_000;
const BURST: u64 = 10_000;

/// The IDs of the responses that were received in full, each with a flag for whether it was streamed.
type CompletedResponses = Vec<(String, bool)>;

/// Runs one client, which sends requests until none are left and streams every second request. An interrupted request
/// is not retried.
async fn client(client: GatewayClient, next: Arc<AtomicU64>, until: u64) -> CompletedResponses {
    let mut complete = Vec::new();
    loop {
        let number = next.fetch_add(1, Ordering::Relaxed);
        if number >= until {
            return complete;
        }
        let body = sized_body("m", &text(number), COST);
        if number.is_multiple_of(2) {
            let Ok(reply) = client.chat(&body).await else { continue };
            assert_eq!(reply.status, 200, "{}", reply.json());
            complete.push((reply.header("x-request-id").to_owned(), false));
        } else {
            let Ok(stream) = client.open_stream(&body, &[]).await else { continue };
            let reply = stream.finish().await;
            assert_eq!(reply.status, 200);
            if reply.is_done() {
                complete.push((reply.header("x-request-id").to_owned(), true));
            }
        }
    }
}

fn text(number: u64) -> String {
    format!("{number:06}")
}

async fn load(gateway: &GatewayClient, requests: u64) -> CompletedResponses {
    let next = Arc::new(AtomicU64::new(0));
    let clients: Vec<_> = (0..CLIENTS).map(|_| tokio::spawn(client(gateway.clone(), next.clone(), requests))).collect();
    let mut complete = Vec::new();
    for client in clients {
        complete.extend(client.await.unwrap());
    }
    complete
}

/// Checks the requests that reached the upstream, across all gateway restarts, against the model's limits.
fn assert_limits_held(upstream: &Upstream) {
    let calls = upstream.calls();
    let events: Vec<Event> = calls.iter().map(|call| (call.arrived_us, COST)).collect();
    let curve = Curve::per_sec(RATE, BURST).slack(Duration::from_millis(100));
    curve.check(&events).unwrap();
    assert!(upstream.stats().peak_in_flight <= PERMITS, "{:?}", upstream.stats());
}

async fn rows(client: &GatewayClient) -> Vec<Value> {
    let (status, rows) = client.admin(Method::GET, "/usage?format=json", None).await.unwrap();
    assert_eq!(status, 200);
    rows.as_array().unwrap().clone()
}

/// Waits until every complete response has a usage record, and then checks that each has exactly one with status `ok`.
async fn assert_usage_recorded(client: &GatewayClient, complete: &CompletedResponses) {
    let find = async {
        loop {
            let rows = rows(client).await;
            let mut known: HashMap<&str, Vec<&Value>> = HashMap::new();
            for row in &rows {
                known.entry(request_id_of(row)).or_default().push(row);
            }
            let missing = complete.iter().filter(|(id, _)| !known.contains_key(id.as_str())).count();
            if missing > 0 {
                tokio::time::sleep(Duration::from_millis(20)).await;
                continue;
            }
            for (id, streamed) in complete {
                let ok: Vec<_> = known[id.as_str()].iter().filter(|row| row["status"] == "ok").collect();
                assert_eq!(ok.len(), 1, "{id}: {:?}", known[id.as_str()]);
                assert_eq!((&ok[0]["streamed"], &ok[0]["charged_tokens"]), (&json!(streamed), &json!(COST)));
            }
            return rows.len();
        }
    };
    let count = tokio::time::timeout(TEST_TIMEOUT, find).await.expect("some complete responses have no usage record");
    report(&format!("{} complete replies among {count} usage rows", complete.len()));
}

/// Restarts the gateway and returns the time from process start to the first response.
async fn restart(app: &mut TestApp) -> Duration {
    let started_us = clock::boot_us();
    app.restart().await.unwrap();
    let first = app.client.chat(&sized_body("m", "restart", COST)).await.unwrap();
    assert_eq!(first.status, 200, "{}", first.json());
    clock::elapsed_since(started_us)
}

#[tokio::test]
async fn after_kill_9_during_500_requests_usage_is_complete_and_limits_hold() {
    let limits = |pool: support::Pool| {
        pool.concurrent(20).tokens_per_sec(20_000).burst_tokens(10_000).set("max_rps", 400).set("burst_requests", 200)
    };
    let reply = Reply::default().prompt_tokens(prompt_tokens(&text(0)));
    let reply = reply.spread(Duration::from_millis(20), 30);
    let mut app = app().pool("m", limits).script(reply).start().await.unwrap();
    let first_life = app.client.clone();
    let load_of_first_life = tokio::spawn(async move { load(&first_life, REQUESTS).await });
    app.upstream.wait_ended(REQUESTS / 2).await;
    app.gateway.kill9().await.unwrap();
    let mut complete = load_of_first_life.await.unwrap();
    let in_first_life = complete.len() as u64;
    assert!((REQUESTS / 2 - CLIENTS..REQUESTS).contains(&in_first_life), "{in_first_life}");

    let took = restart(&mut app).await;
    report(&format!("serves again {took:?} after the start"));
    speed_aim(took < Duration::from_secs(3), took);
    let again = load(&app.client, REQUESTS).await;
    assert_eq!(again.len() as u64, REQUESTS);
    complete.extend(again);
    assert_usage_recorded(&app.client, &complete).await;
    assert_limits_held(&app.upstream);
    wait_until_idle(&app.client).await;
}

#[tokio::test]
async fn requests_interrupted_by_kill_9_are_charged_and_release_their_permits() {
    let mut app = app().pool("m", |pool| pool.concurrent(4)).script(Reply::tokens(1).held()).start().await.unwrap();
    let pending: Vec<_> = (0..4)
        .map(|i| {
            let client = app.client.clone();
            let body = sized_body("m", &format!("{i}"), COST);
            tokio::spawn(async move { client.chat(&body).await })
        })
        .collect();
    app.upstream.wait_in_flight(4).await;
    app.gateway.kill9().await.unwrap();
    for reply in pending {
        assert!(reply.await.unwrap().is_err());
    }
    app.upstream.set(Reply::tokens(1));
    restart(&mut app).await;
    let lost: Vec<_> =
        crate::rig::usage_rows(&app.client, 5).await.into_iter().filter(|r| r["status"] != "ok").collect();
    assert_eq!(lost.len(), 4, "{lost:?}");
    for row in lost {
        assert_eq!((&row["status"], &row["charged_tokens"]), (&json!("lost"), &json!(COST)), "{row}");
    }
    // All four permits are available again, so four requests run concurrently.
    app.upstream.set(Reply::tokens(1).held_at("second"));
    let again: Vec<_> = (0..4)
        .map(|i| crate::rig::spawn_chat(&app.client, sized_body("m", &format!("again {i}"), COST), &[]))
        .collect();
    app.upstream.wait_in_flight(4).await;
    app.upstream.open_at("second");
    assert!(crate::rig::join_replies(again).await.iter().all(|reply| reply.status == 200));
    wait_until_idle(&app.client).await;
}

#[tokio::test]
async fn reservations_of_a_node_that_lost_its_journal_become_one_usage_record() {
    let limits = |pool: support::Pool| pool.tokens_per_sec(20_000).burst_tokens(10_000);
    let mut app = app().pool("m", limits).script(Reply::tokens(1)).start().await.unwrap();
    assert_eq!(load(&app.client, 20).await.len(), 20);
    app.upstream.set(Reply::tokens(1).held());
    let client = app.client.clone();
    let body = sized_body("m", "cut", COST);
    let cut = tokio::spawn(async move { client.chat(&body).await });
    app.upstream.wait_in_flight(1).await;
    app.gateway.kill9().await.unwrap();
    assert!(cut.await.unwrap().is_err());
    std::fs::remove_dir_all(app.gateway.data_dir().join("usage")).unwrap();
    app.upstream.set(Reply::tokens(1));
    // Another crash does not create a second usage record for the request.
    restart(&mut app).await;
    crate::doctor::wait_for_first_issue(&app.gateway, "journal_lost").await;
    app.gateway.kill9().await.unwrap();
    restart(&mut app).await;
    app.gateway.kill9().await.unwrap();
    restart(&mut app).await;
    let rows = crate::rig::usage_rows(&app.client, 4).await;
    let lost: Vec<_> = rows.iter().filter(|row| row["status"] == "lost").collect();
    let [lost] = &lost[..] else { panic!("{lost:?}") };
    let charged = lost["charged_tokens"].as_u64().unwrap();
    report(&format!("{charged} tokens of a burst of {BURST} were held and are charged"));
    assert!((1..=BURST).contains(&charged), "{lost}");
}

#[tokio::test]
async fn a_daily_quota_survives_kill_9() {
    let app = app().pool("m", |pool| pool).script(Reply::default().prompt_tokens(prompt_tokens("x")));
    let mut app = app.start().await.unwrap();
    let daily = client_with(&app, json!({"name": "daily", "tokens_per_day": 1_000})).await;
    for _ in 0..9 {
        assert_eq!(daily.chat(&sized_body("m", "x", COST)).await.unwrap().status, 200);
    }
    app.gateway.kill9().await.unwrap();
    app.restart().await.unwrap();
    let daily = app.client.with_key(daily.key());
    let last = daily.chat(&sized_body("m", "x", COST)).await.unwrap();
    assert_eq!((last.status, last.header("x-tokligence-quota-remaining")), (200, "0"), "{}", last.json());
    let rejected = daily.chat(&sized_body("m", "x", COST)).await.unwrap();
    assert_eq!((rejected.status, rejected.error_code().as_str()), (429, "insufficient_quota"));
}

#[tokio::test]
async fn after_kill_9_a_daily_quota_matches_the_usage_records() {
    assert_quota_matches_usage(json!({"name": "daily", "tokens_per_day": DAY, "concurrency": 100})).await;
}

#[tokio::test]
async fn after_kill_9_a_quota_with_leased_slices_matches_the_usage_records() {
    assert_quota_matches_usage(json!({"name": "daily", "tokens_per_day": DAY})).await;
}

const DAY: u64 = 10_000_000;

async fn assert_quota_matches_usage(key: Value) {
    let reply = Reply::default().prompt_tokens(prompt_tokens(&text(0))).spread(Duration::from_millis(10), 30);
    let mut app = app().pool("m", |pool| pool.concurrent(20)).script(reply).start().await.unwrap();
    let daily = client_with(&app, key).await;
    for life in 1..=3 {
        let client = app.client.with_key(daily.key());
        let load = tokio::spawn(async move { load(&client, 200).await });
        app.upstream.wait_ended(life * 100).await;
        app.gateway.kill9().await.unwrap();
        load.await.unwrap();
        app.restart().await.unwrap();
    }
    wait_until_idle(&app.client).await;
    // Every request that reached the upstream has a usage record. A request whose intent was recorded but that was
    // never sent may also have a record.
    let calls = usize::try_from(app.upstream.stats().requests).unwrap();
    let daily = app.client.with_key(daily.key());
    let last = daily.chat(&sized_body("m", &text(1), COST)).await.unwrap();
    let left: u64 = last.header("x-tokligence-quota-remaining").parse().unwrap();
    // The number of records does not show whether this request's record has been written, so wait for it by its ID.
    crate::rig::usage_row_for(&app.client, last.header("x-request-id")).await;
    let rows = crate::rig::usage_rows(&app.client, calls + 1).await;
    let charged: u64 = rows.iter().map(|row| row["charged_tokens"].as_u64().unwrap()).sum();
    let lost = rows.iter().filter(|row| row["status"] == "lost").count();
    report(&format!("three lives killed: {calls} calls, {} rows, {lost} lost", rows.len()));
    assert_eq!(DAY - left, charged);
}

#[tokio::test]
async fn keys_and_pools_survive_a_restart() {
    let pools = app().pool("m", |pool| pool.concurrent(7)).pool("other", |pool| pool.rps(5));
    let mut app = pools.start().await.unwrap();
    app.client.set_pool("m", &json!({"concurrent": 9, "rps": 100})).await.unwrap();
    let (_, keys) = app.client.admin(Method::GET, "/keys", None).await.unwrap();
    let (_, pools) = app.client.admin(Method::GET, "/pools", None).await.unwrap();
    let limits = |pools: &Value| -> Vec<Value> {
        pools["pools"]
            .as_array()
            .unwrap()
            .iter()
            .map(|pool| json!([pool["model"], pool["limits"], pool["in_file"]]))
            .collect()
    };
    let m = limits(&pools).into_iter().find(|pool| pool[0] == "m").unwrap();
    assert_eq!((&m[1]["concurrent"], &m[1]["rps"]), (&json!(9), &json!(100)), "{m}");
    app.gateway.sigterm().unwrap();
    assert_eq!(app.gateway.wait_exit(TEST_TIMEOUT).await.unwrap().code(), Some(0));
    app.restart().await.unwrap();
    let (_, keys_after) = app.client.admin(Method::GET, "/keys", None).await.unwrap();
    let (_, pools_after) = app.client.admin(Method::GET, "/pools", None).await.unwrap();
    assert_eq!((keys, limits(&pools)), (keys_after, limits(&pools_after)));
    assert_eq!(app.client.chat(&sized_body("m", "x", COST)).await.unwrap().status, 200);
}
