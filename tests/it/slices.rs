//! Tests quotas that are sliced across three nodes. Requests are admitted from memory while plenty remains, and the
//! quota is used to the last token and charged once.

use crate::cluster::{admissions, ample_cluster_builder};
use crate::command::cli_json;
use crate::rig::{TEST_TIMEOUT, prompt_tokens, report, sized_body, wait_until};
use reqwest::Method;
use serde_json::{Value, json};
use std::time::Duration;
use support::clock;
use support::{ChatReply, Cluster, ClusterBuilder, GatewayClient, Reply};

/// The number of tokens that each request reserves and uses.
const COST: u64 = 60;

/// Starts three nodes, and returns a client for each node. The clients share one key with the given quota.
async fn start_with_quota(tokens_per_day: u64) -> (Cluster, Vec<GatewayClient>) {
    start_cluster(ample_cluster_builder(), tokens_per_day).await
}

async fn start_cluster(cluster: ClusterBuilder, tokens_per_day: u64) -> (Cluster, Vec<GatewayClient>) {
    let cluster = cluster.script(Reply::default().prompt_tokens(prompt_tokens("x"))).start().await.unwrap();
    let key = json!({"name": "daily", "tokens_per_day": tokens_per_day});
    let key = cluster.clients[0].create_key(&key).await.unwrap();
    let clients = cluster.clients.iter().map(|client| client.with_key(&key)).collect();
    (cluster, clients)
}

/// Sends a request with a short timeout, so that it does not wait long when the rest of the quota is reserved
/// elsewhere.
async fn send_chat(client: &GatewayClient) -> anyhow::Result<ChatReply> {
    client.chat_with(&sized_body("m", "x", COST), &[("x-tokligence-timeout-ms", "200")]).await
}

/// Returns the key's used and reserved tokens, as the CLI shows them.
async fn quota_usage(cluster: &Cluster, node: usize) -> Value {
    let shown = cli_json(&cluster.nodes[node], &["budget", "show", "key:daily"]).await;
    json!([shown["quotas"][0]["used"], shown["quotas"][0]["pending"]])
}

#[tokio::test]
async fn a_key_with_ample_daily_quota_is_admitted_from_memory_and_counted_exactly() {
    const DAY: u64 = 50_000_000;
    let (cluster, clients) = start_with_quota(DAY).await;
    let (local, all, entries) = admissions(&cluster, &clients).await;
    report(&format!("{local} of {all} admissions of a key with a quota were local, with {entries} log entries"));
    assert!(local >= 0.95 * all, "{local} of {all}");
    assert!((entries as f64) < all / 5.0, "{entries} entries for {all} requests");
    let used = cluster.upstream.stats().requests * COST;
    wait_until(async || quota_usage(&cluster, 1).await == json!([used, 0])).await;
    let last = send_chat(&clients[2]).await.unwrap();
    assert_eq!(last.header("x-tokligence-quota-remaining"), (DAY - used - COST).to_string());
    wait_until(async || cluster.clients[0].admin(Method::GET, "/usage/verify", None).await.unwrap().1["agree"] == true)
        .await;
}

/// Exhausts a quota from all nodes, while `inject_fault` disrupts one node halfway through and `recover` restores it.
///
/// Returns the number of requests that reached the upstream, and the number that the quota allows.
async fn exhaust_quota(
    inject_fault: impl AsyncFnOnce(&mut Cluster, usize),
    recover: impl AsyncFnOnce(&mut Cluster, usize),
) -> (u64, u64) {
    const ALLOWED_REQUESTS: u64 = 4_000;
    let (mut cluster, clients) = start_with_quota(ALLOWED_REQUESTS * COST).await;
    let leader = cluster.leader().await.unwrap();
    let victim = leader % 3 + 1;
    let senders = (0..12).map(|at| {
        let client = clients[at % 3].clone();
        // Send requests until the quota is exhausted or the node is gone.
        tokio::spawn(async move {
            loop {
                let reply = send_chat(&client).await.ok()?;
                // On a busy machine, a request can time out while quota remains. That does not end the sender.
                let error = reply.json()["error"].take();
                if reply.status != 200 && !error["message"].to_string().contains("timed out in the queue") {
                    return Some(error);
                }
            }
        })
    });
    let senders: Vec<_> = senders.collect();
    // The timeouts below detect a stall. They must not depend on how many requests per second the machine serves.
    for arrivals in (0..=ALLOWED_REQUESTS / 2).step_by(200) {
        cluster.upstream.wait_arrived(arrivals).await;
    }
    inject_fault(&mut cluster, victim).await;
    let harmed = clock::boot_us();
    let others = senders.into_iter().enumerate().filter(|(at, _)| at % 3 + 1 != victim);
    let mut rejections = Vec::new();
    for (_, mut sender) in others {
        loop {
            let earlier = cluster.upstream.stats().requests;
            if let Ok(result) = tokio::time::timeout(TEST_TIMEOUT, &mut sender).await {
                rejections.push(result.unwrap());
                break;
            }
            let served = cluster.upstream.stats().requests;
            assert!(served > earlier, "the senders stalled at {served} of {ALLOWED_REQUESTS} requests");
            assert!(served <= ALLOWED_REQUESTS, "{served} of {ALLOWED_REQUESTS}");
        }
    }
    let before = cluster.upstream.stats().requests;
    assert!(before <= ALLOWED_REQUESTS, "{before} of {ALLOWED_REQUESTS}");
    while clock::elapsed_since(harmed) < Duration::from_secs(3) {
        let status = send_chat(&clients[leader - 1]).await.unwrap().status;
        assert_eq!(status, 429, "the senders stopped at {before} of {ALLOWED_REQUESTS} requests: {rejections:?}");
    }
    recover(&mut cluster, victim).await;
    let key = clients[0].key().to_owned();
    let clients: Vec<_> = cluster.clients.iter().map(|client| client.with_key(&key)).collect();
    // The quota that the node had not used becomes available to all nodes again.
    wait_until(async || {
        while send_chat(&clients[victim % 3]).await.unwrap().status == 200 {}
        quota_usage(&cluster, victim - 1).await == json!([ALLOWED_REQUESTS * COST, 0])
    })
    .await;
    for client in &clients {
        assert_eq!(send_chat(client).await.unwrap().error_code(), "insufficient_quota");
    }
    let passed = cluster.upstream.stats().requests;
    report(&format!("{before} of {ALLOWED_REQUESTS} while a node with a slice was unavailable, {passed} in the end"));
    wait_until(async || clients[0].admin(Method::GET, "/usage/verify", None).await.unwrap().1["agree"] == true).await;
    (passed, ALLOWED_REQUESTS)
}

#[tokio::test]
async fn a_quota_is_fully_used_although_a_slice_holder_is_paused_past_its_lease() {
    let pause = async |cluster: &mut Cluster, node: usize| cluster.nodes[node - 1].pause().unwrap();
    let resume = async |cluster: &mut Cluster, node: usize| cluster.nodes[node - 1].resume().unwrap();
    let (passed, allowed) = exhaust_quota(pause, resume).await;
    assert_eq!(passed, allowed);
}

#[tokio::test]
async fn a_node_killed_while_holding_a_quota_slice_is_charged_once_for_its_usage() {
    let kill = async |cluster: &mut Cluster, node: usize| cluster.nodes[node - 1].kill9().await.unwrap();
    let (passed, allowed) = exhaust_quota(kill, async |cluster, node| cluster.restart(node).await.unwrap()).await;
    // At most four in-flight requests are charged even though they did not reach the upstream.
    assert!((allowed - 4..=allowed).contains(&passed), "{passed} of {allowed}");
}

#[tokio::test]
async fn a_restarted_node_that_lags_behind_becomes_ready_and_refunds_its_slice_after_catching_up() {
    let builder = ample_cluster_builder().set("cluster.snapshot_entries", 20);
    let (mut cluster, clients) = start_cluster(builder, 50_000_000).await;
    let leader = cluster.leader().await.unwrap();
    let node = leader % 3 + 1;
    // Only a node that knows the feature level from a snapshot registers before it has caught up.
    let snapshots = cluster.nodes[node - 1].data_dir().join("snapshots");
    wait_until(async || {
        for action in ["open", "close"] {
            cli_json(&cluster.nodes[leader - 1], &["model", "circuit", action, "m"]).await;
        }
        std::fs::read_dir(&snapshots).unwrap().any(|file| file.unwrap().path().extension() == Some("snap".as_ref()))
    })
    .await;
    wait_until(async || {
        for _ in 0..20 {
            send_chat(&clients[node - 1]).await.unwrap();
        }
        let usage = quota_usage(&cluster, leader - 1).await;
        usage[0].as_u64().unwrap() + usage[1].as_u64().unwrap() > cluster.upstream.stats().requests * COST
    })
    .await;
    cluster.nodes[node - 1].kill9().await.unwrap();
    let used = cluster.upstream.stats().requests * COST;

    // The node can register with the leader, but receives no log entries.
    cluster.isolate(node, true);
    cluster.cut_outgoing(node, false);
    cluster.restart(node).await.unwrap();
    wait_until(async || quota_usage(&cluster, leader - 1).await[0].as_u64() > Some(used)).await;
    let readiness =
        async || cluster.clients[node - 1].request(Method::GET, "/health/ready").send().await.unwrap().status();
    let while_behind = readiness().await;

    cluster.isolate(node, false);
    wait_until(async || quota_usage(&cluster, leader - 1).await == json!([used, 0])).await;
    wait_until(async || readiness().await == 200).await;
    assert_eq!(while_behind, 503);
}
