//! Tests the uncontended path. Requests that are far below every limit are admitted locally on the node, and do not
//! grow the log.

use crate::rig::{app, report, sized_body};
use reqwest::Method;
use support::{GatewayClient, Metrics, TestApp};

const REQUESTS: u64 = 10_000;
const CLIENTS: u64 = 16;
const WARM_UP_REQUESTS: u64 = 200;

/// Sends `requests` requests in total, split among the clients. Each client sends its requests sequentially.
async fn load(client: &GatewayClient, requests: u64) {
    let one = |client: GatewayClient| async move {
        for _ in 0..requests / CLIENTS {
            let reply = client.chat(&sized_body("m", "hello", 100)).await.unwrap();
            assert_eq!(reply.status, 200, "{}", reply.json());
        }
    };
    let clients: Vec<_> = (0..CLIENTS).map(|_| tokio::spawn(one(client.clone()))).collect();
    for client in clients {
        client.await.unwrap();
    }
}

async fn applied(app: &TestApp) -> u64 {
    let (status, cluster) = app.client.admin(Method::GET, "/cluster", None).await.unwrap();
    assert_eq!(status, 200, "{cluster}");
    cluster["applied_index"].as_u64().unwrap()
}

fn admitted(metrics: &Metrics, path: &str) -> f64 {
    metrics.sum("tokligence_admissions_total", &[("path", path)])
}

#[tokio::test]
#[ignore = "long"]
async fn ten_thousand_uncontended_requests_are_admitted_locally_and_add_few_log_entries() {
    let far = |pool: support::Pool| pool.tokens_per_sec(100_000_000).rps(1_000_000).concurrent(10_000);
    let app = app().pool("m", move |pool| far(pool).set("dialect", "loopback")).counters_only().start().await.unwrap();
    // Warm up, so that the node learns its demand.
    load(&app.client, WARM_UP_REQUESTS).await;
    let before = app.client.metrics().await.unwrap();
    let index = applied(&app).await;
    let started_us = support::clock::boot_us();
    load(&app.client, REQUESTS).await;
    let took = support::clock::elapsed_since(started_us);
    let after = app.client.metrics().await.unwrap();
    let entries = applied(&app).await - index;
    let [local, direct, queued] = ["local", "direct", "queued"].map(|p| admitted(&after, p) - admitted(&before, p));
    let shown = format!("{entries} log entries in {took:?}; {local} local, {direct} direct, {queued} queued");
    report(&format!("green mode: {shown}"));
    assert_eq!(local + direct + queued, REQUESTS as f64, "{shown}");
    // The node renews its lease at a fixed interval, however many requests it serves.
    let renewals = u64::try_from(took.as_micros()).unwrap() / ledger::time::RENEW_US;
    assert!(entries < renewals + 100, "{shown}");
    assert!(local >= 0.95 * REQUESTS as f64, "{shown}");
}
