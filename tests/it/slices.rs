//! Tests quotas that are sliced across three nodes. Requests are admitted from memory while plenty remains, and the
//! quota is used to the last token and charged once.

use crate::cluster::{admissions, plenty};
use crate::command::done;
use crate::rig::{PATIENCE, prompt_tokens, report, sized, until};
use reqwest::Method;
use serde_json::{Value, json};
use std::time::Duration;
use support::clock;
use support::{ChatReply, Cluster, GatewayClient, Reply};

/// The number of tokens that each request reserves and uses.
const COST: u64 = 60;

/// Starts three nodes, and returns a client for each node. The clients share one key with the given quota.
async fn with_quota(tokens_per_day: u64) -> (Cluster, Vec<GatewayClient>) {
    let cluster = plenty().script(Reply::default().prompt_tokens(prompt_tokens("x"))).start().await.unwrap();
    let key = json!({"name": "daily", "tokens_per_day": tokens_per_day});
    let key = cluster.clients[0].create_key(&key).await.unwrap();
    let clients = cluster.clients.iter().map(|client| client.with_key(&key)).collect();
    (cluster, clients)
}

/// Sends a request with a short timeout, so that it does not wait long when the rest of the quota is reserved
/// elsewhere.
async fn ask(client: &GatewayClient) -> anyhow::Result<ChatReply> {
    client.chat_with(&sized("m", "x", COST), &[("x-tokligence-timeout-ms", "200")]).await
}

/// Returns the key's used and reserved tokens, as the CLI shows them.
async fn shown(cluster: &Cluster, node: usize) -> Value {
    let shown = done(&cluster.nodes[node], &["quota", "show", "key:daily"]).await;
    json!([shown["quotas"][0]["used"], shown["quotas"][0]["pending"]])
}

#[tokio::test]
async fn a_key_with_ample_daily_quota_is_admitted_from_memory_and_counted_exactly() {
    const DAY: u64 = 50_000_000;
    let (cluster, clients) = with_quota(DAY).await;
    let (local, all, entries) = admissions(&cluster, &clients).await;
    report(&format!("{local} of {all} admissions of a key with a quota were local, with {entries} log entries"));
    assert!(local >= 0.95 * all, "{local} of {all}");
    assert!((entries as f64) < all / 5.0, "{entries} entries for {all} requests");
    let used = cluster.upstream.stats().requests * COST;
    until(async || shown(&cluster, 1).await == json!([used, 0])).await;
    let last = ask(&clients[2]).await.unwrap();
    assert_eq!(last.header("x-tokligence-quota-remaining"), (DAY - used - COST).to_string());
    until(async || cluster.clients[0].admin(Method::GET, "/usage/verify", None).await.unwrap().1["agree"] == true)
        .await;
}

/// Exhausts a quota from all nodes, while `inject_fault` disrupts one node halfway through and `recover` restores it.
///
/// Returns the number of requests that reached the upstream, and the number that the quota allows.
async fn used_up(
    inject_fault: impl AsyncFnOnce(&mut Cluster, usize),
    recover: impl AsyncFnOnce(&mut Cluster, usize),
) -> (u64, u64) {
    const ROOM: u64 = 4_000;
    let (mut cluster, clients) = with_quota(ROOM * COST).await;
    let leader = cluster.leader().await.unwrap();
    let victim = leader % 3 + 1;
    let senders = (0..12).map(|at| {
        let client = clients[at % 3].clone();
        // Send requests until the quota is exhausted or the node is gone.
        tokio::spawn(async move { while ask(&client).await.is_ok_and(|reply| reply.status == 200) {} })
    });
    let senders: Vec<_> = senders.collect();
    // The timeouts below detect a stall. They must not depend on how many requests per second the machine serves.
    for arrivals in (0..=ROOM / 2).step_by(200) {
        cluster.upstream.wait_arrived(arrivals).await;
    }
    inject_fault(&mut cluster, victim).await;
    let harmed = clock::boot_us();
    let others = senders.into_iter().enumerate().filter(|(at, _)| at % 3 + 1 != victim);
    for (_, mut sender) in others {
        loop {
            let earlier = cluster.upstream.stats().requests;
            if let Ok(result) = tokio::time::timeout(PATIENCE, &mut sender).await {
                result.unwrap();
                break;
            }
            let served = cluster.upstream.stats().requests;
            assert!(served > earlier, "the senders stalled at {served} of {ROOM} requests");
            assert!(served <= ROOM, "{served} of {ROOM}");
        }
    }
    let before = cluster.upstream.stats().requests;
    assert!(before <= ROOM, "{before} of {ROOM}");
    while clock::elapsed_since(harmed) < Duration::from_secs(3) {
        assert_eq!(ask(&clients[leader - 1]).await.unwrap().status, 429);
    }
    recover(&mut cluster, victim).await;
    let key = clients[0].key().to_owned();
    let clients: Vec<_> = cluster.clients.iter().map(|client| client.with_key(&key)).collect();
    // The quota that the node had not used becomes available to all nodes again.
    until(async || {
        while ask(&clients[victim % 3]).await.unwrap().status == 200 {}
        shown(&cluster, victim - 1).await == json!([ROOM * COST, 0])
    })
    .await;
    for client in &clients {
        assert_eq!(ask(client).await.unwrap().error_code(), "insufficient_quota");
    }
    let passed = cluster.upstream.stats().requests;
    report(&format!("{before} of {ROOM} while a node with a slice was unavailable, {passed} in the end"));
    until(async || clients[0].admin(Method::GET, "/usage/verify", None).await.unwrap().1["agree"] == true).await;
    (passed, ROOM)
}

#[tokio::test]
async fn a_quota_is_fully_used_although_a_slice_holder_is_paused_past_its_lease() {
    let pause = async |cluster: &mut Cluster, node: usize| cluster.nodes[node - 1].pause().unwrap();
    let resume = async |cluster: &mut Cluster, node: usize| cluster.nodes[node - 1].resume().unwrap();
    let (passed, allowed) = used_up(pause, resume).await;
    assert_eq!(passed, allowed);
}

#[tokio::test]
async fn a_node_killed_while_holding_a_quota_slice_is_charged_once_for_its_usage() {
    let kill = async |cluster: &mut Cluster, node: usize| cluster.nodes[node - 1].kill9().await.unwrap();
    let (passed, allowed) = used_up(kill, async |cluster, node| cluster.restart(node).await.unwrap()).await;
    // At most four in-flight requests are charged even though they did not reach the upstream.
    assert!((allowed - 4..=allowed).contains(&passed), "{passed} of {allowed}");
}
