//! Tests that a limit shared by three nodes is enforced exactly across the cluster under any failure. The tests rely on
//! the upstream's own request count.

use crate::rig::{GATEWAYD, TEST_TIMEOUT, join_replies, report, sized_body, spawn_chat, wait_until};
use reqwest::Method;
use serde_json::json;
use std::time::Duration;
use support::clock;
use support::{Cluster, ClusterBuilder, GatewayClient, Reply};

const BURST: u64 = 60;

fn cluster_builder() -> ClusterBuilder {
    // The limit is 60 requests per minute, with an initial burst of 60.
    let of_60_rpm = |pool: support::Pool| pool.set("max_rpm", 60).set("burst_requests", 60);
    ClusterBuilder::new(GATEWAYD, 3).pool("m", of_60_rpm)
}

/// Spreads `count` requests over the running nodes, sequentially on each node, and returns the number that were served.
/// Each request waits at most 500 ms for capacity.
async fn send(cluster: &Cluster, count: usize) -> u64 {
    send_with(cluster, count, &[("x-tokligence-timeout-ms", "500")]).await
}

async fn send_with(cluster: &Cluster, count: usize, headers: &[(&str, &str)]) -> u64 {
    let running: Vec<_> = cluster.nodes.iter().zip(&cluster.clients).filter(|(node, _)| node.pid().is_some()).collect();
    let senders = running.iter().enumerate().map(|(at, (_, client))| {
        let share = count / running.len() + usize::from(at < count % running.len());
        async move {
            let mut served = 0;
            for item in 0..share {
                let reply = client.chat_with(&sized_body("m", &format!("{item}"), 50), headers).await;
                served += u64::from(reply.is_ok_and(|reply| reply.status == 200));
            }
            served
        }
    });
    futures_util::future::join_all(senders).await.into_iter().sum()
}

/// Returns the maximum number of requests that a limit of 60 RPM with a burst of 60 can admit since `started_us`.
fn max_admitted(started_us: u64) -> u64 {
    BURST + clock::elapsed_since(started_us).as_secs() + 1
}

async fn wait_for_none_in_flight(cluster: &Cluster) {
    for (node, client) in cluster.nodes.iter().zip(&cluster.clients) {
        if node.pid().is_some() {
            let quiet = |metrics: &support::Metrics| metrics.sum("tokligence_requests_in_flight", &[]) == 0.0;
            client.metrics_until(TEST_TIMEOUT, quiet).await.unwrap();
        }
    }
}

#[tokio::test]
async fn a_60_rpm_limit_across_three_nodes_admits_60_plus_the_refill() {
    let cluster = cluster_builder().start().await.unwrap();
    let started = clock::boot_us();
    let served = send(&cluster, 120).await;
    let passed = cluster.upstream.stats().requests;
    let seconds = clock::elapsed_since(started).as_secs_f64();
    report(&format!("{passed} of 120 passed in {seconds:.1} s"));
    assert_eq!(passed, served);
    assert!(passed <= max_admitted(started), "{passed} in {seconds:.1} s");
    assert!(passed >= BURST, "{passed} in {seconds:.1} s");
    wait_for_none_in_flight(&cluster).await;
}

#[tokio::test]
async fn the_limit_holds_and_other_nodes_keep_serving_when_the_leader_is_killed() {
    let mut cluster = cluster_builder().start().await.unwrap();
    let leader = cluster.leader().await.unwrap();
    let started = clock::boot_us();
    let before = send_with(&cluster, 30, &[]).await;
    cluster.nodes[leader - 1].kill9().await.unwrap();
    let killed = clock::boot_us();
    let mut after = 0;
    while after == 0 && clock::elapsed_since(killed) < TEST_TIMEOUT {
        after += send(&cluster, 6).await;
    }
    report(&format!("served again {} ms after the leader was killed", clock::elapsed_since(killed).as_millis()));
    after += send(&cluster, 90).await;
    let passed = cluster.upstream.stats().requests;
    assert!(passed <= max_admitted(started), "{passed} after {:?}", clock::elapsed_since(started));
    assert!(before == 30 && after > 0, "{before} before, {after} after");
    // The rate capacity that the dead node held is burned when its lease expires, and is restored by refill.
    cluster.restart(leader).await.unwrap();
    cluster.leader().await.unwrap();
    send(&cluster, 30).await;
    assert!(cluster.upstream.stats().requests <= max_admitted(started));
    wait_for_none_in_flight(&cluster).await;
}

#[tokio::test]
async fn a_partitioned_node_stops_admitting_when_its_lease_expires() {
    let cluster = cluster_builder().start().await.unwrap();
    let leader = cluster.leader().await.unwrap();
    let cut = leader % 3 + 1;
    let started = clock::boot_us();
    send(&cluster, 15).await;
    cluster.isolate(cut, true);
    let served = send(&cluster, 90).await;
    assert!(cluster.upstream.stats().requests <= max_admitted(started), "{served} more");
    tokio::time::timeout(TEST_TIMEOUT, async {
        // The node's lease has expired, so any request that it admits now would exceed the limit.
        while cluster.clients[cut - 1].chat_with(&sized_body("m", "late", 50), &[]).await.unwrap().status == 200 {}
    })
    .await
    .unwrap();
    cluster.isolate(cut, false);
    let agreed = cluster.leader().await.unwrap();
    assert!(agreed > 0);
    let served_again = tokio::time::timeout(TEST_TIMEOUT, async {
        let headers = [("x-tokligence-timeout-ms", "2000")];
        while cluster.clients[cut - 1].chat_with(&sized_body("m", "back", 50), &headers).await.unwrap().status != 200 {}
    });
    served_again.await.expect("a node that is back serves again");
    assert!(cluster.upstream.stats().requests <= max_admitted(started));
}

/// Sends requests before `inject_fault`, after it, and after `recover`. Asserts that the limit is never exceeded and
/// that every healthy node serves requests.
async fn assert_limit_holds_through(
    inject_fault: impl AsyncFnOnce(&mut Cluster, usize),
    recover: impl AsyncFnOnce(&mut Cluster, usize),
    on_leader: bool,
) {
    let mut cluster = cluster_builder().start().await.unwrap();
    let leader = cluster.leader().await.unwrap();
    let victim = if on_leader { leader } else { leader % 3 + 1 };
    let started = clock::boot_us();
    send(&cluster, 30).await;
    inject_fault(&mut cluster, victim).await;
    let others =
        cluster.clients.iter().enumerate().filter(|(at, _)| at + 1 != victim).map(|(_, client)| client.clone());
    let others: Vec<_> = others.collect();
    let fault_at = clock::boot_us();
    let mut served = 0;
    let mut longest_us = 0;
    let mut last_us = fault_at;
    while clock::elapsed_since(fault_at) < Duration::from_secs(6) {
        for client in &others {
            let headers = [("x-tokligence-timeout-ms", "1500")];
            let reply = client.chat_with(&sized_body("m", "on", 50), &headers).await.unwrap();
            if reply.status == 200 {
                served += 1;
                longest_us = longest_us.max(clock::boot_us() - last_us);
                last_us = clock::boot_us();
            }
        }
        let passed = cluster.upstream.stats().requests;
        assert!(passed <= max_admitted(started), "{passed} after {:?}", clock::elapsed_since(started));
    }
    report(&format!("{served} served in 6 s after the fault, longest gap {} ms", longest_us / 1_000));
    assert!(served > 0);
    recover(&mut cluster, victim).await;
    cluster.leader().await.unwrap();
    send(&cluster, 30).await;
    let passed = cluster.upstream.stats().requests;
    assert!(passed <= max_admitted(started), "{passed} after {:?}", clock::elapsed_since(started));
    // The capacity lost with the node is burned once. After that, the full rate is admitted.
    assert!(passed + BURST / 2 >= max_admitted(started), "{passed} after {:?}", clock::elapsed_since(started));
}

#[tokio::test]
async fn the_limit_holds_when_a_follower_is_killed() {
    let kill = async |cluster: &mut Cluster, node: usize| cluster.nodes[node - 1].kill9().await.unwrap();
    assert_limit_holds_through(kill, async |cluster, node| cluster.restart(node).await.unwrap(), false).await;
}

#[tokio::test]
async fn the_limit_holds_when_a_node_is_paused_past_its_lease_and_resumes() {
    let pause = async |cluster: &mut Cluster, node: usize| cluster.nodes[node - 1].pause().unwrap();
    assert_limit_holds_through(pause, async |cluster, node| cluster.nodes[node - 1].resume().unwrap(), false).await;
}

#[tokio::test]
async fn the_limit_holds_when_the_leader_is_paused_past_its_lease_and_resumes() {
    let pause = async |cluster: &mut Cluster, node: usize| cluster.nodes[node - 1].pause().unwrap();
    assert_limit_holds_through(pause, async |cluster, node| cluster.nodes[node - 1].resume().unwrap(), true).await;
}

#[tokio::test]
async fn the_limit_holds_when_the_leader_is_partitioned() {
    let cut = async |cluster: &mut Cluster, node: usize| cluster.isolate(node, true);
    assert_limit_holds_through(cut, async |cluster, node| cluster.isolate(node, false), true).await;
}

#[tokio::test]
async fn the_limit_holds_when_the_leader_can_receive_but_not_send() {
    let mute = async |cluster: &mut Cluster, node: usize| cluster.cut_outgoing(node, true);
    assert_limit_holds_through(mute, async |cluster, node| cluster.cut_outgoing(node, false), true).await;
}

#[tokio::test]
async fn the_limit_holds_when_all_nodes_are_killed_and_start_again() {
    let mut cluster = cluster_builder().start().await.unwrap();
    let started = clock::boot_us();
    send(&cluster, 30).await;
    for node in &mut cluster.nodes {
        node.kill9().await.unwrap();
    }
    // Start the nodes concurrently, because no node is ready until a majority is running.
    let starts = cluster.nodes.iter_mut().map(support::GatewayProcess::restart);
    futures_util::future::try_join_all(starts).await.unwrap();
    cluster.refresh_clients();
    cluster.leader().await.unwrap();
    let served = send(&cluster, 90).await;
    let passed = cluster.upstream.stats().requests;
    assert!(
        passed <= max_admitted(started) && served > 0,
        "{passed} after {:?}, {served} since the restart",
        clock::elapsed_since(started)
    );
    wait_for_none_in_flight(&cluster).await;
}

#[tokio::test]
async fn a_limit_of_ten_permits_across_three_nodes_is_never_exceeded() {
    let cluster = ClusterBuilder::new(GATEWAYD, 3).pool("m", |pool| pool.concurrent(10));
    let cluster = cluster.script(Reply::tokens(1).held()).start().await.unwrap();
    let pending: Vec<_> =
        (0..30).map(|i| spawn_chat(&cluster.clients[i % 3], sized_body("m", &format!("{i}"), 50), &[])).collect();
    cluster.upstream.wait_in_flight(10).await;
    for done in 1..=20 {
        cluster.upstream.release(1);
        cluster.upstream.wait_arrived(10 + done).await;
    }
    cluster.upstream.open();
    assert!(join_replies(pending).await.iter().all(|reply| reply.status == 200));
    assert_eq!(cluster.upstream.stats().peak_in_flight, 10);
}

/// Waits until the leader has received every request that is now queued on a node.
///
/// A lease's age counts from when the node sent the last message that the leader acknowledged. A lease that is younger
/// than this call therefore shows that the leader has processed a message that was sent after the requests were queued.
async fn wait_for_leader_to_receive_queue(client: &GatewayClient) {
    let queued_us = clock::boot_us();
    let is_acknowledged = async || {
        let queued_for = clock::elapsed_since(queued_us).as_secs_f64();
        let lease_age = client.metrics().await.unwrap().sum("tokligence_lease_age_seconds", &[]);
        // The age is zero if the node has no lease yet.
        lease_age > 0.0 && lease_age < queued_for
    };
    wait_until(is_acknowledged).await;
}

#[tokio::test]
async fn one_slot_goes_to_priority_0_on_one_node_before_priority_9_on_others() {
    let one = ClusterBuilder::new(GATEWAYD, 3).pool("m", |pool| pool.concurrent(1));
    let cluster = one.set("scheduling.priority_levels", 10).script(Reply::tokens(1).held()).start().await.unwrap();
    let held = spawn_chat(&cluster.clients[0], sized_body("m", "held", 50), &[]);
    cluster.upstream.wait_in_flight(1).await;
    let low = |node: usize| {
        spawn_chat(&cluster.clients[node], sized_body("m", "9", 50), &[("x-tokligence-priority", "9".to_owned())])
    };
    let lows: Vec<_> = [1, 2, 1, 2].map(low).into();
    for node in [1, 2] {
        let two = |metrics: &support::Metrics| metrics.sum("tokligence_scheduling_queue_depth", &[]) == 2.0;
        cluster.clients[node].metrics_until(TEST_TIMEOUT, two).await.unwrap();
    }
    let urgent =
        spawn_chat(&cluster.clients[0], sized_body("m", "0", 50), &[("x-tokligence-priority", "0".to_owned())]);
    let one_waits = |metrics: &support::Metrics| metrics.sum("tokligence_scheduling_queue_depth", &[]) == 1.0;
    cluster.clients[0].metrics_until(TEST_TIMEOUT, one_waits).await.unwrap();
    wait_for_leader_to_receive_queue(&cluster.clients[0]).await;
    cluster.upstream.release(1);
    cluster.upstream.wait_arrived(2).await;
    assert_eq!(crate::rig::upstream_prompts(&cluster.upstream)[1], "0");
    cluster.upstream.open();
    assert!(
        join_replies(lows.into_iter().chain([held, urgent]).collect()).await.iter().all(|reply| reply.status == 200)
    );
}

#[tokio::test]
async fn writes_at_any_node_reach_the_leader_and_apply_everywhere() {
    let cluster = ClusterBuilder::new(GATEWAYD, 3).pool("m", |pool| pool.rps(100)).start().await.unwrap();
    for (at, client) in cluster.clients.iter().enumerate() {
        client.set_pool("m", &json!({"rps": 10 + at})).await.unwrap();
        for other in &cluster.clients {
            let same = async {
                loop {
                    let (_, pool) = other.admin(Method::GET, "/pools/m", None).await.unwrap();
                    if pool["limits"]["rps"] == json!(10 + at) {
                        return;
                    }
                    tokio::time::sleep(Duration::from_millis(5)).await;
                }
            };
            tokio::time::timeout(TEST_TIMEOUT, same).await.expect("every node learns the limit");
        }
    }
    let leader = cluster.leader().await.unwrap();
    let next = leader % 3 + 1;
    let (status, body) =
        cluster.clients[leader % 3].admin(Method::POST, "/cluster/leader", Some(&json!({"id": next}))).await.unwrap();
    assert_eq!(status, 200, "{body}");
    assert_eq!(cluster.leader().await.unwrap(), next);
}

#[tokio::test]
async fn int_001_the_next_slot_goes_to_the_high_request_on_whichever_node_it_waits() {
    let ten = ClusterBuilder::new(GATEWAYD, 3).pool("m", |pool| pool.concurrent(10));
    let cluster = ten.set("scheduling.priority_levels", 10).script(Reply::tokens(1).held()).start().await.unwrap();
    let at = |node: usize, priority: u8, text: &str| {
        spawn_chat(
            &cluster.clients[node],
            sized_body("m", text, 50),
            &[("x-tokligence-priority", priority.to_string())],
        )
    };
    let mut pending: Vec<_> = (0..10).map(|item| at(item % 3, 9, "holds")).collect();
    cluster.upstream.wait_in_flight(10).await;
    let low = |node: usize| at(node, 9, "low");
    pending.extend([0, 1, 2, 0, 1, 2].map(low));
    for node in 0..3 {
        let two = |metrics: &support::Metrics| metrics.sum("tokligence_scheduling_queue_depth", &[]) == 2.0;
        cluster.clients[node].metrics_until(TEST_TIMEOUT, two).await.unwrap();
    }
    for node in 0..3 {
        pending.push(at(node, 1, &format!("high {node}")));
        let three = |metrics: &support::Metrics| metrics.sum("tokligence_scheduling_queue_depth", &[]) == 3.0;
        cluster.clients[node].metrics_until(TEST_TIMEOUT, three).await.unwrap();
        wait_for_leader_to_receive_queue(&cluster.clients[node]).await;
        cluster.upstream.release(1);
        cluster.upstream.wait_arrived(11 + node as u64).await;
        assert_eq!(crate::rig::upstream_prompts(&cluster.upstream)[10 + node], format!("high {node}"));
    }
    cluster.upstream.open();
    assert!(join_replies(pending).await.iter().all(|reply| reply.status == 200));
    assert_eq!(cluster.upstream.stats().peak_in_flight, 10);
}

#[tokio::test]
async fn a_token_rate_limit_across_three_nodes_holds_in_every_interval() {
    let limited = |pool: support::Pool| pool.tokens_per_sec(2_000).burst_tokens(4_000);
    let cluster = ClusterBuilder::new(GATEWAYD, 3).pool("m", limited).start().await.unwrap();
    // Nothing is refunded, because the upstream reports that all reserved tokens were used.
    cluster.upstream.set(
        Reply::tokens(100)
            .usage(support::Usage::Raw(json!({"prompt_tokens": 0, "completion_tokens": 100, "total_tokens": 100}))),
    );
    let started = clock::boot_us();
    let senders = (0..24).map(|at| {
        let client = cluster.clients[at % 3].clone();
        async move {
            while clock::elapsed_since(started) < Duration::from_secs(8) {
                let headers = [("x-tokligence-timeout-ms", "2000")];
                client.chat_with(&sized_body("m", "x", 100), &headers).await.unwrap();
            }
        }
    });
    futures_util::future::join_all(senders).await;
    let passed = cluster.upstream.stats().requests * 100;
    let seconds = clock::elapsed_since(started).as_secs_f64();
    report(&format!("{passed} tokens in {seconds:.1} s at 2,000 a second with a burst of 4,000"));
    assert!(passed as f64 <= 4_000.0 + 2_000.0 * seconds + 100.0);
    assert!(passed as f64 >= 0.85 * 2_000.0 * seconds, "{passed} in {seconds}");
}

/// Warms up all nodes until they know their demand, and then measures another round of load. Returns the number of
/// local admissions, the total admissions, and the number of new log entries.
pub(crate) async fn admissions(cluster: &Cluster, clients: &[GatewayClient]) -> (f64, f64, u64) {
    let load = async |each: usize| {
        let senders = (0..12).map(|at| {
            let client = clients[at % 3].clone();
            async move {
                for _ in 0..each {
                    assert_eq!(client.chat(&sized_body("m", "x", 60)).await.unwrap().status, 200);
                }
            }
        });
        futures_util::future::join_all(senders).await;
    };
    let counted = async || {
        let mut local = 0.0;
        let mut all = 0.0;
        for client in &cluster.clients {
            let metrics = client.metrics().await.unwrap();
            local += metrics.sum("tokligence_admissions_total", &[("path", "local")]);
            all += metrics.sum("tokligence_admissions_total", &[]);
        }
        let (_, shown) = cluster.clients[0].admin(Method::GET, "/cluster", None).await.unwrap();
        (local, all, shown["applied_index"].as_u64().unwrap())
    };
    // The slices grow to match the load.
    load(100).await;
    let before = counted().await;
    load(250).await;
    let after = counted().await;
    (after.0 - before.0, after.1 - before.1, after.2 - before.2)
}

/// Returns a builder for three nodes with a model that never runs out of capacity.
pub(crate) fn ample_cluster_builder() -> ClusterBuilder {
    let limits = |pool: support::Pool| pool.tokens_per_sec(1_000_000).rps(5_000).concurrent(500);
    ClusterBuilder::new(GATEWAYD, 3).pool("m", limits)
}

#[tokio::test]
async fn nodes_admit_from_memory_while_capacity_is_plentiful() {
    let cluster = ample_cluster_builder().start().await.unwrap();
    let (local, all, _) = admissions(&cluster, &cluster.clients).await;
    report(&format!("{local} of {all} admissions were local"));
    assert!(local >= 0.95 * all, "{local} of {all}");
}

#[tokio::test]
async fn a_key_revoked_on_one_node_is_rejected_on_all_nodes() {
    let cluster = ClusterBuilder::new(GATEWAYD, 3).pool("m", |pool| pool).start().await.unwrap();
    let key = cluster.clients[0].create_key(&json!({"name": "short-lived"})).await.unwrap();
    let clients: Vec<_> = cluster.clients.iter().map(|client| client.with_key(&key)).collect();
    for client in &clients {
        assert_eq!(client.chat(&sized_body("m", "x", 60)).await.unwrap().status, 200);
    }
    let (status, keys) = cluster.clients[1].admin(Method::GET, "/keys", None).await.unwrap();
    assert_eq!(status, 200);
    let rows = keys["keys"].as_array().or_else(|| keys["data"].as_array()).or_else(|| keys.as_array()).unwrap();
    let id = rows.iter().find(|row| row["name"] == "short-lived").unwrap()["id"].as_str().unwrap().to_owned();
    let (status, body) = cluster.clients[2].admin(Method::DELETE, &format!("/keys/{id}"), None).await.unwrap();
    assert!(status < 300, "{body}");
    let revoked = clock::boot_us();
    for client in &clients {
        while client.chat(&sized_body("m", "x", 60)).await.unwrap().status != 401 {
            assert!(clock::elapsed_since(revoked) < Duration::from_secs(2));
        }
    }
    report(&format!("rejected at all three nodes after {} ms", clock::elapsed_since(revoked).as_millis()));
}
