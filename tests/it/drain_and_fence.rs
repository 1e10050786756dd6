//! A node that an operator drains, and one that is dead and fenced.

use crate::command::{done, gateway, said};
use crate::rig::{GATEWAYD, PATIENCE, begin, replies, sized, until};
use serde_json::Value;
use support::{ClusterBuilder, GatewayClient, Reply};

fn part(status: &Value, id: u64) -> Option<&str> {
    status["nodes"].as_array().unwrap().iter().find(|node| node["id"] == id)?["part"].as_str()
}

async fn is_ready(client: &GatewayClient) -> bool {
    client.request(reqwest::Method::GET, "/health/ready").send().await.is_ok_and(|reply| reply.status() == 200)
}

#[tokio::test]
async fn a_drained_node_finishes_what_runs_hands_the_lead_over_and_is_removed_without_loss() {
    let builder = ClusterBuilder::new(GATEWAYD, 3).pool("m", |pool| pool.rps(1_000).concurrent(6));
    let mut cluster = builder.script(Reply::tokens(1).held()).start().await.unwrap();
    let leader = cluster.leader().await.unwrap();
    let (own, other) = (cluster.clients[leader - 1].clone(), cluster.clients[leader % 3].clone());
    let running: Vec<_> = (0..3).map(|_| begin(&own, sized("m", "x", 50), &[])).collect();
    until(async || cluster.upstream.stats().in_flight == 3).await;

    let id = leader.to_string();
    let at = &cluster.nodes[leader % 3];
    // It waits for requests that run, and says so when it may not wait any longer.
    let begun = gateway(at, &["cluster", "drain", &id, "--wait", "300ms"]).await;
    assert_eq!(begun.status.code(), Some(3), "{}", said(&begun));
    assert!(said(&begun).contains("up, draining"), "{}", said(&begun));
    until(async || !is_ready(&own).await).await;
    // What reaches it all the same is served, and limits hold: 6 at once, over the cluster.
    let late = begin(&own, sized("m", "late", 50), &[]);
    until(async || cluster.upstream.stats().in_flight == 4).await;
    cluster.upstream.release(4);
    assert!(replies(running).await.iter().all(|reply| reply.status == 200));
    assert_eq!(late.await.unwrap().status, 200);

    let drained = done(at, &["cluster", "drain", &id]).await;
    assert_eq!(part(&drained, leader as u64), Some("drained"));
    assert_ne!(drained["leader_id"], leader as u64);
    // That may be taken back.
    let back = done(at, &["cluster", "drain", &id, "--undo"]).await;
    assert_eq!(part(&back, leader as u64), None);
    until(async || is_ready(&own).await).await;

    done(at, &["cluster", "drain", &id]).await;
    let removed = done(at, &["cluster", "remove", &id, "--yes"]).await;
    assert_eq!(removed["nodes"].as_array().unwrap().len(), 2);
    cluster.nodes[leader - 1].kill9().await.unwrap();
    // Nothing of the limit is missing.
    let all: Vec<_> = (0..7).map(|_| begin(&other, sized("m", "x", 50), &[])).collect();
    until(async || cluster.upstream.stats().in_flight == 6).await;
    cluster.upstream.release(7);
    assert!(replies(all).await.iter().all(|reply| reply.status == 200));
    assert_eq!(cluster.upstream.stats().peak_in_flight, 6);
}

#[tokio::test]
async fn a_dead_nodes_permits_and_share_are_others_as_soon_as_it_is_fenced() {
    let shared = |pool: support::Pool| pool.concurrent(9).set("degraded_mode", "fair_share");
    let builder = ClusterBuilder::new(GATEWAYD, 3).pool("m", shared).set("scheduling.fair_share_percent", 67);
    let mut cluster = builder.script(Reply::tokens(1).held()).start().await.unwrap();
    let owns = async |client: &GatewayClient| {
        client.admin(reqwest::Method::GET, "/pools/m", None).await.unwrap().1["own_share"]["concurrent"].as_u64()
    };
    for client in &cluster.clients {
        until(async || owns(client).await == Some(2)).await;
    }
    let dead = begin(&cluster.clients[2], sized("m", "x", 50), &[]);
    until(async || cluster.upstream.stats().in_flight == 1).await;

    let fence = ["cluster", "fence", "3"];
    let alive = gateway(&cluster.nodes[0], &[&fence[..], &["--yes"]].concat()).await;
    assert_eq!(alive.status.code(), Some(6), "{}", said(&alive));
    assert!(said(&alive).contains("node 3 answers: stop it first"), "{}", said(&alive));
    cluster.nodes[2].kill9().await.unwrap();
    dead.abort();
    cluster.leader().await.unwrap();
    until(async || cluster.upstream.stats().in_flight == 0).await;
    // Nobody has typed its name.
    let asked = gateway(&cluster.nodes[0], &fence).await;
    assert_eq!(asked.status.code(), Some(1), "{}", said(&asked));
    assert!(said(&asked).contains("Its process must be gone"), "{}", said(&asked));

    let fenced = done(&cluster.nodes[0], &[&fence[..], &["--yes"]].concat()).await;
    assert_eq!(part(&fenced, 3), Some("fenced"));
    done(&cluster.nodes[1], &["cluster", "remove", "3", "--yes"]).await;
    // All nine are the survivors', though the dead one owned two, and held one for ten minutes yet.
    let both = [&cluster.clients[0], &cluster.clients[1]];
    until(async || owns(both[0]).await == Some(3) && owns(both[1]).await == Some(3)).await;
    let all: Vec<_> = (0..10).map(|number| begin(both[number % 2], sized("m", "x", 50), &[])).collect();
    until(async || cluster.upstream.stats().in_flight == 9).await;
    cluster.upstream.release(10);
    assert!(replies(all).await.iter().all(|reply| reply.status == 200));
    assert_eq!(cluster.upstream.stats().peak_in_flight, 9);
}

#[tokio::test]
async fn a_process_that_was_fenced_while_it_stood_still_ends_when_it_hears_so() {
    let mut cluster = ClusterBuilder::new(GATEWAYD, 3).pool("m", |pool| pool.rps(100)).start().await.unwrap();
    cluster.nodes[2].pause().unwrap();
    let leader = async || done(&cluster.nodes[0], &["top", "--once"]).await["cluster"]["leader_id"].as_u64();
    until(async || matches!(leader().await, Some(1 | 2))).await;
    done(&cluster.nodes[0], &["cluster", "fence", "3", "--yes", "--timeout", "20s"]).await;
    cluster.nodes[2].resume().unwrap();
    let ended = cluster.nodes[2].wait_exit(PATIENCE).await.unwrap();
    assert_eq!(ended.code(), Some(1));
    assert!(cluster.nodes[2].log().contains("this process was fenced"), "{}", cluster.nodes[2].log());
    // A new process takes part as before.
    cluster.restart(3).await.unwrap();
    until(async || cluster.clients[2].chat(&sized("m", "x", 50)).await.unwrap().status == 200).await;
    assert_eq!(part(&done(&cluster.nodes[0], &["cluster", "status"]).await, 3), None);
}
