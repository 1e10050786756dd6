//! Tests what clients observe when one of three nodes dies. They notice nothing if the load fits in the capacity that
//! the other nodes hold. Otherwise, service pauses until the election ends.

use crate::rig::{GATEWAYD, join_replies, report, sized_body, spawn_chat, speed_aim};
use std::time::Duration;
use support::{Cluster, ClusterBuilder, Reply, clock};

/// The cluster-wide load in requests per second, for the test that runs at one fifth of the limit.
const LOAD: u32 = 50;

/// Sends `LOAD` requests per second to `nodes` in turn, without waiting for responses. Returns the longest admission
/// wait that the gateways reported.
async fn longest_wait_ms(cluster: &Cluster, nodes: &[usize], duration: Duration) -> f64 {
    let started = tokio::time::Instant::now();
    let mut pending = Vec::new();
    for at in 0..LOAD * u32::try_from(duration.as_secs()).unwrap() {
        tokio::time::sleep_until(started + Duration::from_secs(1) * at / LOAD).await;
        let node = nodes[at as usize % nodes.len()];
        pending.push(spawn_chat(&cluster.clients[node - 1], sized_body("m", "x", 60), &[]));
    }
    let replies = join_replies(pending).await;
    assert!(replies.iter().all(|reply| reply.status == 200));
    replies.iter().map(support::ChatReply::queue_wait_ms).fold(0.0, f64::max)
}

#[tokio::test(flavor = "multi_thread")]
async fn every_request_is_served_after_the_leader_dies_while_the_load_fits_the_slices() {
    let limits = |pool: support::Pool| pool.rps(LOAD * 5).tokens_per_sec(LOAD * 5 * 60).concurrent(100);
    let mut cluster = ClusterBuilder::new(GATEWAYD, 3).pool("m", limits).start().await.unwrap();
    let leader = cluster.leader().await.unwrap();
    let others: Vec<usize> = (1..=3).filter(|&node| node != leader).collect();
    let before_ms = longest_wait_ms(&cluster, &others, Duration::from_secs(4)).await;
    cluster.nodes[leader - 1].kill9().await.unwrap();
    let after_ms = longest_wait_ms(&cluster, &others, Duration::from_secs(4)).await;
    report(&format!("the longest wait was {before_ms} ms, and {after_ms} ms in the 4 s after the leader's death"));
    speed_aim(after_ms <= 50.0, after_ms);
}

/// Waits for `duration`, and returns the longest delay that this process experienced for a 1 ms tick.
async fn longest_stall_us(duration: Duration) -> u64 {
    let started = clock::boot_us();
    let mut last = clock::boot_us();
    let mut longest = 0;
    while clock::elapsed_since(started) < duration {
        tokio::time::sleep(Duration::from_millis(1)).await;
        let now = clock::boot_us();
        longest = longest.max(now - last);
        last = now;
    }
    longest
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "benchmark"]
async fn benchmark_the_rate_is_admitted_in_full_two_seconds_after_the_leaders_death() {
    const RATE: u64 = 20;
    let limit = |pool: support::Pool| pool.set("max_rps", RATE as i64).set("burst_requests", RATE as i64);
    let mut cluster = ClusterBuilder::new(GATEWAYD, 3).pool("m", limit).start().await.unwrap();
    let leader = cluster.leader().await.unwrap();
    let others = (1..=3).filter(|&node| node != leader).map(|node| cluster.clients[node - 1].clone());
    let senders: Vec<_> = others
        .flat_map(|client| (0..12).map(move |_| client.clone()))
        .map(|client| tokio::spawn(async move { while client.chat(&sized_body("m", "x", 60)).await.is_ok() {} }))
        .collect();
    // Wait until the burst capacity is exhausted.
    cluster.upstream.wait_arrived(RATE * 3).await;
    cluster.nodes[leader - 1].kill9().await.unwrap();
    let killed = clock::boot_us();
    let stall_us = longest_stall_us(Duration::from_secs(8)).await;
    senders.iter().for_each(tokio::task::JoinHandle::abort);
    let mut arrivals: Vec<u64> = cluster.upstream.calls().iter().map(|call| call.arrived_us).collect();
    arrivals.sort_unstable();
    let gap_us = arrivals.windows(2).filter(|pair| pair[1] > killed).map(|pair| pair[1] - pair[0]).max().unwrap();
    let later = killed + 2_000_000..killed + 8_000_000;
    let passed = arrivals.iter().filter(|at| later.contains(at)).count();
    let full = RATE as usize * 6;
    report(&format!("a gap of {} ms; {passed} of {full} from 2 s after the leader's death on", gap_us / 1_000));
    // A stalled machine also stalls the election, which takes about five steps.
    assert!(gap_us <= 2_000_000 + 5 * stall_us, "a gap of {gap_us} us, with stalls of {stall_us} us");
    assert!(passed * 100 >= full * 95, "{passed} of {full}");
}

#[tokio::test]
async fn the_permits_of_a_dead_node_are_released_when_it_restarts() {
    let ten = ClusterBuilder::new(GATEWAYD, 3).pool("m", |pool| pool.concurrent(10));
    let mut cluster = ten.script(Reply::tokens(1).held()).start().await.unwrap();
    let dies = cluster.leader().await.unwrap() % 3 + 1;
    let others: Vec<usize> = (1..=3).filter(|&node| node != dies).collect();
    let client = cluster.clients[dies - 1].clone();
    let body = sized_body("m", "dies", 60);
    let lost: Vec<_> = (0..4)
        .map(|_| {
            tokio::spawn({
                let client = client.clone();
                let body = body.clone();
                async move { client.chat(&body).await }
            })
        })
        .collect();
    cluster.upstream.wait_in_flight(4).await;
    let at = |item: usize| spawn_chat(&cluster.clients[others[item % 2] - 1], sized_body("m", "lives", 60), &[]);
    let pending: Vec<_> = (0..16).map(at).collect();
    cluster.upstream.wait_in_flight(10).await;
    cluster.nodes[dies - 1].kill9().await.unwrap();
    for request in lost {
        assert!(request.await.unwrap().is_err());
    }
    cluster.upstream.wait_in_flight(6).await;
    // The dead node's permits stay reserved, so exactly one request starts for each request that completes.
    for done in 1..=4 {
        cluster.upstream.release(1);
        cluster.upstream.wait_arrived(10 + done).await;
        assert!(cluster.upstream.stats().in_flight <= 6, "{:?}", cluster.upstream.stats());
    }
    cluster.restart(dies).await.unwrap();
    cluster.upstream.wait_in_flight(10).await;
    cluster.upstream.open();
    assert!(join_replies(pending).await.iter().all(|reply| reply.status == 200));
    assert_eq!(cluster.upstream.stats().peak_in_flight, 10);
}
