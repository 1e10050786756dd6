//! Tests that a limit of 60 RPM admits exactly the burst of 60 requests plus one request per second.

use crate::rig::{GATEWAYD, has_speed_aims, report, sized_body};
use serde_json::json;
use std::time::Duration;
use support::{Cluster, ClusterBuilder, GatewayClient, clock};

const BURST: u64 = 60;

/// Sends at least 300 requests through all nodes without pausing, and stops well past a whole second. Returns the
/// number of requests sent and the whole seconds elapsed.
async fn send_continuously(clients: &[GatewayClient]) -> (u64, u64) {
    let started = clock::boot_us();
    let mut sent = 0;
    let mut until = Duration::from_millis(4_600);
    loop {
        let senders = clients.iter().chain(clients).map(|client| async move {
            let mut sent = 0;
            while clock::elapsed_since(started) < until {
                let reply =
                    client.chat_with(&sized_body("m", "x", 50), &[("x-tokligence-timeout-ms", "50")]).await.unwrap();
                assert!([200, 429].contains(&reply.status), "{}", reply.json());
                sent += 1;
            }
            sent
        });
        sent += futures_util::future::join_all(senders).await.into_iter().sum::<u64>();
        let elapsed = clock::elapsed_since(started);
        // If the machine stalled at the wrong moment, continue for another second.
        if sent >= 300 && elapsed.subsec_millis() >= 600 {
            return (sent, elapsed.as_secs());
        }
        until = Duration::from_secs(elapsed.as_secs() + 1) + Duration::from_millis(600);
    }
}

async fn start_cluster() -> Cluster {
    // The limit is 60 requests per minute, with an initial burst of 60.
    let of_60_rpm = |pool: support::Pool| pool.set("max_rpm", 60).set("burst_requests", 60);
    ClusterBuilder::new(GATEWAYD, 3).pool("m", of_60_rpm).start().await.unwrap()
}

/// Runs the load once on a new cluster, and returns the number of requests by which admissions fell short of the limit.
async fn measure_shortfall() -> u64 {
    let cluster = start_cluster().await;
    let key = cluster.clients[0].create_key(&json!({"name": "sixty", "rpm": 60, "burst_requests": 60})).await.unwrap();
    let clients: Vec<_> = cluster.clients.iter().map(|client| client.with_key(&key)).collect();
    let (sent, seconds) = send_continuously(&clients).await;
    let passed = cluster.upstream.stats().requests;
    report(&format!("{passed} of {sent} passed in {seconds} full seconds"));
    assert!(passed <= BURST + seconds, "{passed} in {seconds} s");
    BURST + seconds - passed
}

/// The limit must never be exceeded, but a shortfall is tolerated.
///
/// A shortfall occurs when a process stalls for longer than its lease, which burns the capacity that it held. This
/// happens occasionally on a machine that runs all other tests at the same time. In `make bench-timing`, one of
/// three runs must have no shortfall. Otherwise, a shortfall of 16 out of 64 requests is allowed, which no slow machine
/// has reached in all three runs.
#[tokio::test]
async fn a_60_rpm_key_and_pool_on_three_nodes_admit_exactly_60_plus_one_per_second() {
    let few = if has_speed_aims() { 0 } else { 16 };
    let mut short = Vec::new();
    while short.last().is_none_or(|missed| *missed > few) {
        assert!(short.len() < 3, "{short:?} too few");
        short.push(measure_shortfall().await);
    }
}
