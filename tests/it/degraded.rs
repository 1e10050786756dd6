//! Tests nodes that have lost the majority. Each model behaves according to its degraded mode, and in `fair_share` mode
//! the limit holds no matter which nodes are partitioned.

use crate::rig::{GATEWAYD, TEST_TIMEOUT, report, sized_body};
use reqwest::Method;
use std::time::Duration;
use support::clock;
use support::{ChatReply, Cluster, ClusterBuilder, GatewayClient};

/// The rate limit in requests per second. The burst is one second's worth of requests.
const RATE: u64 = 30;
/// The rate that each node owns: one third of 60% of the limit.
const SHARE: u64 = RATE * 60 / 100 / 3;

fn builder() -> ClusterBuilder {
    let limited =
        |pool: support::Pool| pool.rps(RATE as u32).burst_requests(RATE as u32).set("degraded_mode", "fair_share");
    let cluster = ClusterBuilder::new(GATEWAYD, 3).pool("m", limited).pool("closed", |pool| pool);
    cluster.set("scheduling.fair_share_percent", 60).set("cluster.degraded_after_ms", 300)
}

/// Starts three nodes and waits until each node owns a share.
async fn start_with_shares() -> Cluster {
    let cluster = builder().start().await.unwrap();
    for client in &cluster.clients {
        let owns = async {
            loop {
                let (_, pool) = client.admin(Method::GET, "/pools/m", None).await.unwrap();
                if pool["own_share"]["burst_requests"] == SHARE {
                    return;
                }
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        tokio::time::timeout(TEST_TIMEOUT, owns).await.expect("every node owns a share");
    }
    cluster
}

async fn send_chat(client: &GatewayClient, model: &str) -> ChatReply {
    client.chat_with(&sized_body(model, "x", 50), &[("x-tokligence-timeout-ms", "400")]).await.unwrap()
}

/// Sends requests from several clients concurrently for `seconds` seconds, and returns the number served for each
/// client.
async fn send_load(clients: &[GatewayClient], seconds: u64) -> Vec<u64> {
    let started = clock::boot_us();
    let all = clients.iter().map(|client| async move {
        let senders = (0..4).map(|_| async move {
            let mut served = 0;
            while clock::elapsed_since(started) < Duration::from_secs(seconds) {
                served += u64::from(send_chat(client, "m").await.status == 200);
            }
            served
        });
        futures_util::future::join_all(senders).await.into_iter().sum()
    });
    futures_util::future::join_all(all).await
}

async fn wait_until_degraded(client: &GatewayClient, mode: &str) {
    let active =
        |metrics: &support::Metrics| metrics.get("tokligence_degradation_mode_active", &[("mode", mode)]) == Some(1.0);
    let cut_off = async {
        // An idle node does not notice that it has lost the leader.
        while !client.metrics().await.is_ok_and(|metrics| active(&metrics)) {
            send_chat(client, "m").await;
        }
    };
    tokio::time::timeout(TEST_TIMEOUT, cut_off).await.expect("the node enters degraded mode");
}

/// Returns the maximum number of requests that the model's limit can admit since `started_us`.
fn max_admitted(started_us: u64) -> u64 {
    RATE + (clock::elapsed_since(started_us).as_secs_f64() * RATE as f64) as u64 + 4
}

#[tokio::test]
async fn the_last_of_three_nodes_serves_exactly_its_share_even_after_a_restart() {
    let mut cluster = start_with_shares().await;
    for node in [1, 2] {
        cluster.nodes[node].kill9().await.unwrap();
    }
    let survivor = cluster.clients[0].clone();
    wait_until_degraded(&survivor, "scheduling_fair_share").await;
    let before = cluster.upstream.stats().requests;
    let started = clock::boot_us();
    send_load(std::slice::from_ref(&survivor), 6).await;
    let served = cluster.upstream.stats().requests - before;
    let seconds = clock::elapsed_since(started).as_secs_f64();
    let rate = SHARE as f64;
    report(&format!("{served} of a share of {rate} a second in {seconds:.1} s"));
    assert!(served as f64 <= rate + rate * seconds + 1.0, "{served} in {seconds}");
    assert!(served as f64 >= 0.8 * rate * seconds, "{served} in {seconds}");
    let reply = send_chat(&survivor, "m").await;
    assert_eq!(reply.header("x-tokligence-degraded"), "scheduling_fair_share");
    let ready = survivor.request(Method::GET, "/health/ready").send().await.unwrap();
    assert_eq!(ready.status(), 200);

    // The new process reads its share from disk, and starts with no accumulated capacity.
    cluster.nodes[0].kill9().await.unwrap();
    let before = cluster.upstream.stats().requests;
    let started = clock::boot_us();
    cluster.nodes[0].restart().await.unwrap();
    cluster.refresh_clients();
    send_load(&cluster.clients[..1], 4).await;
    let served = cluster.upstream.stats().requests - before;
    let seconds = clock::elapsed_since(started).as_secs_f64();
    report(&format!("{served} in {seconds:.1} s since the process was killed"));
    assert!(served as f64 <= rate * seconds + 1.0, "{served} in {seconds}");
    assert!(served as f64 >= 0.5 * rate * 4.0, "{served} in {seconds}");
    // The shares file lists no `fail_closed` model, so the new process has not loaded `closed`.
    wait_until_degraded(&cluster.clients[0], "scheduling_fail_closed").await;
    let rejected = send_chat(&cluster.clients[0], "closed").await;
    assert_eq!((rejected.status, rejected.header("x-tokligence-degraded")), (503, "scheduling_fail_closed"));
    assert_eq!(crate::diagnostics::health(&cluster.clients[0]).await["degraded"], "scheduling_fair_share");

    // Once a majority is back, the full limit is available again.
    for node in [2, 3] {
        cluster.restart(node).await.unwrap();
    }
    cluster.leader().await.unwrap();
    let all = async {
        loop {
            let before = cluster.upstream.stats().requests;
            let started = clock::boot_us();
            send_load(&cluster.clients, 2).await;
            let served = cluster.upstream.stats().requests - before;
            assert!(served <= max_admitted(started), "{served} after {:?}", clock::elapsed_since(started));
            if served >= RATE * 2 * 8 / 10 {
                return;
            }
        }
    };
    tokio::time::timeout(TEST_TIMEOUT, all).await.expect("the whole limit serves again");
}

#[tokio::test]
async fn three_fully_partitioned_nodes_never_exceed_the_limit_in_total() {
    let cluster = start_with_shares().await;
    let started = clock::boot_us();
    send_load(&cluster.clients, 1).await;
    (1..=3).for_each(|node| cluster.isolate(node, true));
    send_load(&cluster.clients, 4).await;
    for client in &cluster.clients {
        wait_until_degraded(client, "scheduling_fair_share").await;
    }
    let served = send_load(&cluster.clients, 4).await;
    let passed = cluster.upstream.stats().requests;
    report(&format!("{passed} in {:?}, each alone {served:?} in 4 s", clock::elapsed_since(started)));
    assert!(passed <= max_admitted(started), "{passed} after {:?}", clock::elapsed_since(started));
    assert!(served.iter().all(|&served| served >= SHARE * 4 * 7 / 10), "{served:?}");
    (1..=3).for_each(|node| cluster.isolate(node, false));
    cluster.leader().await.unwrap();
    send_load(&cluster.clients, 3).await;
    let passed = cluster.upstream.stats().requests;
    assert!(passed <= max_admitted(started), "{passed} after {:?}", clock::elapsed_since(started));
}

#[tokio::test]
async fn without_a_majority_fail_open_serves_all_and_reports_it_and_fail_closed_serves_none() {
    let slow = |pool: support::Pool| pool.rps(1).burst_requests(2).set("degraded_mode", "fail_open");
    let cluster = ClusterBuilder::new(GATEWAYD, 3).pool("m", slow).pool("closed", |pool| pool.rps(100));
    let mut cluster = cluster.set("cluster.degraded_after_ms", 300).start().await.unwrap();
    for node in [1, 2] {
        cluster.nodes[node].kill9().await.unwrap();
    }
    let survivor = &cluster.clients[0];
    wait_until_degraded(survivor, "scheduling_fail_open").await;
    for _ in 0..20 {
        let reply = send_chat(survivor, "m").await;
        assert_eq!((reply.status, reply.header("x-tokligence-degraded")), (200, "scheduling_fail_open"));
    }
    let rejected = send_chat(survivor, "closed").await;
    assert_eq!((rejected.status, rejected.header("x-tokligence-degraded")), (503, "scheduling_fail_closed"));
    assert!(!rejected.header("retry-after").is_empty());
    let metrics = survivor.metrics().await.unwrap();
    assert!(metrics.sum("tokligence_admissions_alone_total", &[("mode", "fail_open")]) >= 20.0);
    assert!(cluster.nodes[0].log().contains("WITHOUT LIMITS"));
    cluster.restart(2).await.unwrap();
    let limited = async { while send_chat(&cluster.clients[0], "m").await.status == 200 {} };
    tokio::time::timeout(TEST_TIMEOUT, limited).await.expect("with a majority the limit counts again");
    assert_eq!(send_chat(&cluster.clients[0], "m").await.header("x-tokligence-degraded"), "");
}
