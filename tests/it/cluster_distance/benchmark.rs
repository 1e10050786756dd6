//! Measures what distance between nodes costs. `make bench-distance` sets `SPEED_AIMS` to run all distances and check the targets in
//! `docs/internals/benchmarks.md`. Without it, one short run checks only that every request is served within the limit.

use super::{clients_that_need_the_leader, cluster_builder, fail_over, wait_for_round_trip};
use crate::rig::{join_replies, report, sized_body, spawn_chat};
use std::time::Duration;
use support::{Cluster, Distance, GatewayClient, Reply, Script};

const PERMITS: u32 = 6;
const RESPONSE_TIME: Duration = Duration::from_secs(1);

/// Returns the sorted latencies of requests at the followers, at about 20 requests per second.
async fn latencies_ms(clients: &[GatewayClient], leader: usize, rounds: u32) -> Vec<f64> {
    let mut pending = Vec::new();
    for number in 0..12 * rounds as usize {
        pending.push(spawn_chat(&clients[(leader + number % 2) % 3], sized_body("m", "x", 60), &[]));
        tokio::time::sleep(Duration::from_millis(number as u64 * 37 % 100)).await;
    }
    let replies = join_replies(pending).await;
    assert!(replies.iter().all(|reply| reply.status == 200));
    let mut times_ms: Vec<f64> = replies.iter().map(|reply| reply.elapsed().as_secs_f64() * 1_000.0).collect();
    times_ms.sort_by(f64::total_cmp);
    times_ms
}

/// Returns the fraction of a model's concurrency limit that is in use while requests are queued at all nodes.
async fn usable_concurrency(cluster: &Cluster, rounds: u32) -> f64 {
    cluster.upstream.clear();
    let clients = cluster.clients.iter().cycle().take((PERMITS * (rounds + 1)) as usize);
    let timeout = [("x-tokligence-timeout-ms", "60000".to_owned())];
    let replies =
        join_replies(clients.map(|client| spawn_chat(client, sized_body("narrow", "x", 60), &timeout)).collect()).await;
    assert!(replies.iter().all(|reply| reply.status == 200));
    assert!(cluster.upstream.stats().models["narrow"].peak_in_flight <= u64::from(PERMITS));
    let mut arrivals_us: Vec<u64> = cluster.upstream.calls().iter().map(|call| call.arrived_us).collect();
    arrivals_us.sort_unstable();
    let first: u64 = arrivals_us.iter().take(PERMITS as usize).sum();
    let last: u64 = arrivals_us.iter().rev().take(PERMITS as usize).sum();
    (RESPONSE_TIME * rounds * PERMITS).as_secs_f64() / Duration::from_micros(last - first).as_secs_f64()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn distant_nodes_serve_a_saturated_model_within_its_limit() {
    let has_aims = crate::rig::has_speed_aims();
    let round_trips_ms: &[u64] = if has_aims { &[0, 30, 80, 150] } else { &[30] };
    let rounds = if has_aims { 8 } else { 1 };
    let mut missed = Vec::new();
    // The time that disk syncs and processing take on this machine, measured without network delay.
    let mut overhead_ms = 0.0;
    for &round_trip_ms in round_trips_ms {
        let script = Script::default().on_model("narrow", Reply::tokens(1).head_delay(RESPONSE_TIME));
        let cluster = cluster_builder().distance(Distance::ms(round_trip_ms)).script(script);
        let cluster = cluster.pool("m", |pool| pool).pool("narrow", |pool| pool.concurrent(PERMITS));
        let mut cluster = cluster.start().await.unwrap();
        let clients = clients_that_need_the_leader(&cluster).await;
        let leader = cluster.leader().await.unwrap();
        wait_for_round_trip(&clients[leader - 1], round_trip_ms).await;

        // The decision time is the latency beyond the median of a key that is admitted from memory.
        let local_ms = latencies_ms(&cluster.clients, leader, rounds).await;
        let times_ms = latencies_ms(&clients, leader, rounds).await;
        let usable = usable_concurrency(&cluster, rounds).await;
        let failover = fail_over(&mut cluster, &clients).await;
        let [median_ms, p95_ms] =
            [50, 95].map(|percentile| times_ms[times_ms.len() * percentile / 100] - local_ms[local_ms.len() / 2]);
        report(&format!(
            "{round_trip_ms} ms: decision p50 {median_ms:.0} ms, p95 {p95_ms:.0} ms; {:.0}% of the concurrency limit; failover {failover:.1?}",
            100.0 * usable
        ));

        if round_trip_ms == 0 {
            overhead_ms = p95_ms;
            continue;
        }
        let decision_ms_max = 2.5 * round_trip_ms as f64 + overhead_ms;
        let response_ms = RESPONSE_TIME.as_secs_f64() * 1_000.0;
        let targets = [
            ("decision time", p95_ms <= decision_ms_max),
            ("usable concurrency", usable >= response_ms / (response_ms + decision_ms_max)),
            ("failover", failover <= Duration::from_secs(5)),
        ];
        missed.extend(targets.into_iter().filter(|(_, is_met)| !is_met).map(|(target, _)| (round_trip_ms, target)));
    }
    assert!(!has_aims || missed.is_empty(), "missed: {missed:?}");
}
