//! Tests draining a running node and fencing a dead node.

use crate::command::{cli_json, gateway, output_text};
use crate::rig::{GATEWAYD, TEST_TIMEOUT, join_replies, sized_body, spawn_chat, wait_until};
use serde_json::Value;
use std::cell::Cell;
use support::{ClusterBuilder, GatewayClient, Reply};

fn participation(status: &Value, id: u64) -> Option<&str> {
    status["nodes"].as_array().unwrap().iter().find(|node| node["id"] == id)?["part"].as_str()
}

async fn is_ready(client: &GatewayClient) -> bool {
    client.request(reqwest::Method::GET, "/health/ready").send().await.is_ok_and(|reply| reply.status() == 200)
}

#[tokio::test]
async fn a_drained_node_finishes_requests_transfers_leadership_and_leaves_without_loss() {
    let builder = ClusterBuilder::new(GATEWAYD, 3).pool("m", |pool| pool.rps(1_000).concurrent(6));
    let mut cluster = builder.script(Reply::tokens(1).held()).start().await.unwrap();
    let leader = cluster.leader().await.unwrap();
    let leader_client = cluster.clients[leader - 1].clone();
    let other = cluster.clients[leader % 3].clone();
    let running: Vec<_> = (0..3).map(|_| spawn_chat(&leader_client, sized_body("m", "x", 50), &[])).collect();
    wait_until(async || cluster.upstream.stats().in_flight == 3).await;

    let id = leader.to_string();
    let at = &cluster.nodes[leader % 3];
    // The command waits for running requests, and reports when the wait times out.
    let begun = gateway(at, &["cluster", "drain", &id, "--wait", "300ms"]).await;
    assert_eq!(begun.status.code(), Some(3), "{}", output_text(&begun));
    assert!(output_text(&begun).contains("up, draining"), "{}", output_text(&begun));
    wait_until(async || !is_ready(&leader_client).await).await;
    // Requests that still reach the node are served, and the cluster-wide limit of 6 concurrent requests holds.
    let late = spawn_chat(&leader_client, sized_body("m", "late", 50), &[]);
    wait_until(async || cluster.upstream.stats().in_flight == 4).await;
    cluster.upstream.release(4);
    assert!(join_replies(running).await.iter().all(|reply| reply.status == 200));
    assert_eq!(late.await.unwrap().status, 200);

    let drained = cli_json(at, &["cluster", "drain", &id]).await;
    assert_eq!(participation(&drained, leader as u64), Some("drained"));
    assert_ne!(drained["leader_id"], leader as u64);
    // A drain can be undone.
    let back = cli_json(at, &["cluster", "drain", &id, "--undo"]).await;
    assert_eq!(participation(&back, leader as u64), None);
    wait_until(async || is_ready(&leader_client).await).await;

    cli_json(at, &["cluster", "drain", &id]).await;
    let removed = cli_json(at, &["cluster", "remove", &id, "--yes"]).await;
    assert_eq!(removed["nodes"].as_array().unwrap().len(), 2);
    cluster.nodes[leader - 1].kill9().await.unwrap();
    // The full limit is still available.
    let all: Vec<_> = (0..7).map(|_| spawn_chat(&other, sized_body("m", "x", 50), &[])).collect();
    wait_until(async || cluster.upstream.stats().in_flight == 6).await;
    cluster.upstream.release(7);
    assert!(join_replies(all).await.iter().all(|reply| reply.status == 200));
    assert_eq!(cluster.upstream.stats().peak_in_flight, 6);
}

#[tokio::test]
async fn changes_succeed_on_every_node_while_leadership_moves() {
    let cluster = ClusterBuilder::new(GATEWAYD, 3).pool("m", |pool| pool.rps(100)).start().await.unwrap();
    let is_moving = Cell::new(true);
    let transfers = async {
        for _ in 0..5 {
            cli_json(&cluster.nodes[0], &["cluster", "transfer-leader"]).await;
        }
        is_moving.set(false);
    };
    let changes = cluster.clients.iter().map(async |client| {
        while is_moving.get() {
            let (status, body) = client.admin(reqwest::Method::DELETE, "/cluster/members/1/drain", None).await.unwrap();
            assert_eq!(status, 200, "{body}");
        }
    });
    tokio::join!(transfers, futures_util::future::join_all(changes));
}

#[tokio::test]
async fn fencing_a_dead_node_immediately_releases_its_permits_and_share() {
    let shared = |pool: support::Pool| pool.concurrent(9).set("degraded_mode", "fair_share");
    let builder = ClusterBuilder::new(GATEWAYD, 3).pool("m", shared).set("scheduling.fair_share_percent", 67);
    let mut cluster = builder.script(Reply::tokens(1).held()).start().await.unwrap();
    let owns = async |client: &GatewayClient| {
        client.admin(reqwest::Method::GET, "/pools/m", None).await.unwrap().1["own_share"]["concurrent"].as_u64()
    };
    for client in &cluster.clients {
        wait_until(async || owns(client).await == Some(2)).await;
    }
    let dead = spawn_chat(&cluster.clients[2], sized_body("m", "x", 50), &[]);
    wait_until(async || cluster.upstream.stats().in_flight == 1).await;

    let fence = ["cluster", "fence", "3"];
    let alive = gateway(&cluster.nodes[0], &[&fence[..], &["--yes"]].concat()).await;
    assert_eq!(alive.status.code(), Some(6), "{}", output_text(&alive));
    assert!(
        output_text(&alive).contains("Node 3 is still running. Stop the node before you fence it"),
        "{}",
        output_text(&alive)
    );
    cluster.nodes[2].kill9().await.unwrap();
    dead.abort();
    cluster.leader().await.unwrap();
    wait_until(async || cluster.upstream.stats().in_flight == 0).await;
    // The command fails without a typed confirmation of the node's name.
    let unconfirmed = gateway(&cluster.nodes[0], &fence).await;
    assert_eq!(unconfirmed.status.code(), Some(1), "{}", output_text(&unconfirmed));
    assert!(
        output_text(&unconfirmed).contains("its process and its upstream requests have stopped"),
        "{}",
        output_text(&unconfirmed)
    );

    let fenced = cli_json(&cluster.nodes[0], &[&fence[..], &["--yes"]].concat()).await;
    assert_eq!(participation(&fenced, 3), Some("fenced"));
    cli_json(&cluster.nodes[1], &["cluster", "remove", "3", "--yes"]).await;
    // The surviving nodes get all nine permits, although the dead node owned two and held one for another ten minutes.
    let both = [&cluster.clients[0], &cluster.clients[1]];
    wait_until(async || owns(both[0]).await == Some(3) && owns(both[1]).await == Some(3)).await;
    let all: Vec<_> = (0..10).map(|number| spawn_chat(both[number % 2], sized_body("m", "x", 50), &[])).collect();
    wait_until(async || cluster.upstream.stats().in_flight == 9).await;
    cluster.upstream.release(10);
    assert!(join_replies(all).await.iter().all(|reply| reply.status == 200));
    assert_eq!(cluster.upstream.stats().peak_in_flight, 9);
}

#[tokio::test]
async fn a_process_fenced_while_paused_exits_when_it_is_notified() {
    let mut cluster = ClusterBuilder::new(GATEWAYD, 3).pool("m", |pool| pool.rps(100)).start().await.unwrap();
    cluster.nodes[2].pause().unwrap();
    let leader = async || cli_json(&cluster.nodes[0], &["top", "--once"]).await["cluster"]["leader_id"].as_u64();
    wait_until(async || matches!(leader().await, Some(1 | 2))).await;
    cli_json(&cluster.nodes[0], &["cluster", "fence", "3", "--yes", "--timeout", "20s"]).await;
    cluster.nodes[2].resume().unwrap();
    let ended = cluster.nodes[2].wait_exit(TEST_TIMEOUT).await.unwrap();
    assert_eq!(ended.code(), Some(1));
    assert!(cluster.nodes[2].log().contains("this process was fenced"), "{}", cluster.nodes[2].log());
    // A new process participates in the cluster as before.
    cluster.restart(3).await.unwrap();
    wait_until(async || cluster.clients[2].chat(&sized_body("m", "x", 50)).await.unwrap().status == 200).await;
    assert_eq!(participation(&cli_json(&cluster.nodes[0], &["cluster", "status"]).await, 3), None);
}
