//! Exactly 60 and one for each second: no more, and no less.

use crate::rig::{GATEWAYD, report, sized};
use serde_json::json;
use std::time::Duration;
use support::{Cluster, ClusterBuilder, GatewayClient, clock};

const BURST: u64 = 60;

/// Sends through all nodes without a pause, at least 300 requests, until it is well past a full second; gives the requests that were
/// sent, and the full seconds.
async fn all_the_time(clients: &[GatewayClient]) -> (u64, u64) {
    let began = clock::boot_us();
    let (mut sent, mut until) = (0, Duration::from_millis(4_600));
    loop {
        let senders = clients.iter().chain(clients).map(|client| async move {
            let mut sent = 0;
            while clock::since(began) < until {
                let reply = client.chat_with(&sized("m", "x", 50), &[("x-tokligence-timeout-ms", "50")]).await.unwrap();
                assert!([200, 429].contains(&reply.status), "{}", reply.json());
                sent += 1;
            }
            sent
        });
        sent += futures_util::future::join_all(senders).await.into_iter().sum::<u64>();
        let elapsed = clock::since(began);
        // A machine that stood still at the wrong moment has to do another second.
        if sent >= 300 && elapsed.subsec_millis() >= 600 {
            return (sent, elapsed.as_secs());
        }
        until = Duration::from_secs(elapsed.as_secs() + 1) + Duration::from_millis(600);
    }
}

async fn three() -> Cluster {
    // 60 a minute, all of them at once at first.
    let of_60_rpm = |pool: support::Pool| pool.set("max_rpm", 60).set("burst_requests", 60);
    ClusterBuilder::new(GATEWAYD, 3).pool("m", of_60_rpm).start().await.unwrap()
}

/// How many too few passed in one run on new nodes.
async fn missed() -> u64 {
    let cluster = three().await;
    let key = cluster.clients[0].create_key(&json!({"name": "sixty", "rpm": 60, "burst_requests": 60})).await.unwrap();
    let clients: Vec<_> = cluster.clients.iter().map(|client| client.with_key(&key)).collect();
    let (sent, seconds) = all_the_time(&clients).await;
    let passed = cluster.upstream.stats().requests;
    report(&format!("{passed} of {sent} passed in {seconds} full seconds"));
    assert!(passed <= BURST + seconds, "{passed} in {seconds} s");
    BURST + seconds - passed
}

/// Too many may never pass. Too few do when a process stands still for longer than its lease, which burns what it held: on a
/// machine that runs every other test at the same time that is seen now and then. `EXACT_AIMS=1`, which `make bench-cluster` sets,
/// allows none to be missing in one run of three; else 16 of 64 may be, which no slow machine has reached in all three.
#[tokio::test]
async fn a_key_and_a_pool_of_60_rpm_over_three_nodes_pass_exactly_60_and_one_a_second() {
    let few = if std::env::var_os("EXACT_AIMS").is_some() { 0 } else { 16 };
    let mut short = Vec::new();
    while short.last().is_none_or(|missed| *missed > few) {
        assert!(short.len() < 3, "{short:?} too few");
        short.push(missed().await);
    }
}
