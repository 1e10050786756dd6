//! Tests rolling restarts of the nodes while clients send requests through a load balancer.

use crate::rig::{GATEWAYD, TEST_TIMEOUT, report, sized_body};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use support::{Balancer, Cluster, ClusterBuilder, GatewayClient, Reply, clock};

/// The results that the clients observed.
#[derive(Debug, Default)]
struct ClientResults {
    is_over: AtomicBool,
    served: AtomicU64,
    longest_us: AtomicU64,
    failed: Mutex<Vec<String>>,
}

/// Sends requests one after another until the test is over. Streams reuse their connections, and other requests each
/// open a new connection.
async fn run_client(client: GatewayClient, streams: bool, results: Arc<ClientResults>) {
    while !results.is_over.load(Ordering::Relaxed) {
        let started_us = clock::boot_us();
        match send_one(&client, streams).await {
            Ok(()) => results.served.fetch_add(1, Ordering::Relaxed),
            Err(error) => {
                results.failed.lock().unwrap().push(format!("{error:#}"));
                0
            }
        };
        results.longest_us.fetch_max(clock::boot_us() - started_us, Ordering::Relaxed);
    }
}

async fn send_one(client: &GatewayClient, streams: bool) -> anyhow::Result<()> {
    if streams {
        let stream = client.chat_stream(&sized_body("m", "long", 100)).await?;
        anyhow::ensure!(stream.status == 200 && stream.is_done(), "a stream with {} was cut", stream.status);
    } else {
        let reply = client.chat_with(&sized_body("m", "short", 100), &[("connection", "close")]).await?;
        anyhow::ensure!(reply.status == 200, "{}: {}", reply.status, reply.json());
    }
    Ok(())
}

async fn restart(cluster: &mut Cluster, balancer: &Balancer, node: usize) {
    let process = &mut cluster.nodes[node - 1];
    process.sigterm().unwrap();
    assert_eq!(process.wait_exit(TEST_TIMEOUT).await.unwrap().code(), Some(0), "{}", process.log());
    cluster.restart(node).await.unwrap();
    balancer.set_address(node - 1, cluster.nodes[node - 1].address().parse().unwrap());
    assert!(balancer.wait_readiness(node - 1, true, TEST_TIMEOUT).await);
    cluster.leader().await.unwrap();
}

#[tokio::test]
async fn no_request_fails_while_all_nodes_restart_behind_a_balancer() {
    let plenty = |pool: support::Pool| pool.tokens_per_sec(1_000_000).rps(5_000).concurrent(500);
    let cluster = ClusterBuilder::new(GATEWAYD, 3).pool("m", plenty).set("http.drain_notice_ms", 1_000);
    // The streams are long enough to be in progress at the signal, but much shorter than the drain timeout.
    let streams = Reply::tokens(8).spread(Duration::from_millis(400), 1);
    let script = support::Script::from(Reply::tokens(1)).on_body("long", streams);
    let mut cluster = cluster.script(script).start().await.unwrap();
    let addresses = cluster.nodes.iter().map(|node| node.address().parse().unwrap());
    let balancer = Balancer::start(addresses).await.unwrap();
    for at in 0..3 {
        assert!(balancer.wait_readiness(at, true, TEST_TIMEOUT).await);
    }
    let seen = Arc::new(ClientResults::default());
    let key = cluster.clients[0].key().to_owned();
    let callers = (0..12).map(|at| {
        let client = GatewayClient::new(&balancer.base_url(), &key, "");
        tokio::spawn(run_client(client, at % 2 == 0, seen.clone()))
    });
    let callers: Vec<_> = callers.collect();
    let started_us = clock::boot_us();
    let first = cluster.leader().await.unwrap();
    // The leader restarts first. Its successor can be either of the other nodes, and restarts later.
    for node in [first, first % 3 + 1, (first + 1) % 3 + 1] {
        let before = seen.served.load(Ordering::Relaxed);
        restart(&mut cluster, &balancer, node).await;
        assert!(seen.served.load(Ordering::Relaxed) > before);
    }
    seen.is_over.store(true, Ordering::Relaxed);
    for caller in callers {
        caller.await.unwrap();
    }
    let served = seen.served.load(Ordering::Relaxed);
    let longest_us = seen.longest_us.load(Ordering::Relaxed);
    report(&format!(
        "{served} requests in {:.1} s while all nodes restarted, the longest took {} ms",
        clock::elapsed_since(started_us).as_secs_f64(),
        longest_us / 1_000
    ));
    let failed = seen.failed.lock().unwrap();
    assert!(failed.is_empty(), "{} failed of {served}: {:?}", failed.len(), &failed[..failed.len().min(5)]);
    assert!(balancer.connection_counts().iter().all(|&given| given > 0), "{:?}", balancer.connection_counts());
    let handed_over =
        cluster.nodes.iter().all(|node| !node.log().contains("leadership; the other nodes will elect a new leader"));
    assert!(handed_over, "a leader that stops hands over");
}
