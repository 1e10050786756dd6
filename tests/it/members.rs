//! Tests routine membership operations: no sequence of commands loses the majority or leaves two copies of a cluster
//! running.

use crate::command::{GATEWAY, cli_json, gateway, output_text};
use crate::rig::{GATEWAYD, TEST_TIMEOUT, sized_body, speed_aim, wait_until};
use rustix::process::{Pid, Resource, Rlimit, prlimit};
use std::cell::Cell;
use std::time::Duration;
use support::{Cluster, ClusterBuilder, GatewayBuilder, GatewayClient, PostgresServer, clock};

async fn start_cluster() -> Cluster {
    ClusterBuilder::new(GATEWAYD, 3).pool("m", |pool| pool.rps(1_000)).start().await.unwrap()
}

async fn is_ready(client: &GatewayClient) -> bool {
    client.request(reqwest::Method::GET, "/health/ready").send().await.is_ok_and(|reply| reply.status() == 200)
}

async fn serves(client: &GatewayClient) -> bool {
    client.chat(&sized_body("m", "x", 50)).await.is_ok_and(|reply| reply.status == 200)
}

#[tokio::test]
async fn the_wrong_node_is_not_removed_while_another_one_is_dead() {
    let mut cluster = start_cluster().await;
    let leader = cluster.leader().await.unwrap();
    let dead = leader % 3;
    let alive = (leader + 1) % 3;
    cluster.nodes[dead].kill9().await.unwrap();
    let at = &cluster.nodes[leader - 1];
    let remove = async |node: usize| gateway(at, &["cluster", "remove", &(node + 1).to_string(), "--yes"]).await;
    let rejected = remove(alive).await;
    assert_eq!(rejected.status.code(), Some(6), "{}", output_text(&rejected));
    assert!(
        output_text(&rejected).contains(&format!("unresponsive (node {})", dead + 1)),
        "{}",
        output_text(&rejected)
    );
    assert!(serves(&cluster.clients[leader - 1]).await);
    let dead_id = (dead + 1).to_string();
    let other = (alive + 1).to_string();
    let mistyped = gateway(at, &["cluster", "remove", &dead_id, "--confirm", &other]).await;
    assert_eq!(mistyped.status.code(), Some(1), "{}", output_text(&mistyped));
    let removed = gateway(at, &["cluster", "remove", &dead_id, "--confirm", &dead_id]).await;
    assert_eq!(removed.status.code(), Some(0), "{}", output_text(&removed));
    assert!(serves(&cluster.clients[alive]).await);
}

/// Waits until the ledger's log stops growing, which means that no leases remain.
async fn until_idle(client: &GatewayClient) {
    let last = Cell::new((0, clock::boot_us()));
    let is_still = async || {
        let (_, status) = client.admin(reqwest::Method::GET, "/cluster", None).await.unwrap();
        let committed = status["committed_index"].as_u64().unwrap();
        if committed != last.get().0 {
            last.set((committed, clock::boot_us()));
        }
        clock::elapsed_since(last.get().1) > Duration::from_secs(1)
    };
    wait_until(is_still).await;
}

#[tokio::test]
#[ignore = "long"]
async fn a_voter_change_reports_the_node_that_died_during_it() {
    let mut cluster = start_cluster().await;
    let leader = cluster.leader().await.unwrap();
    let dies = leader % 3;
    let leaves = (leader + 1) % 3;
    let at = leader - 1;
    let leaves = (leaves + 1).to_string();
    for _ in 0..5 {
        until_idle(&cluster.clients[at]).await;
        // The node passes the liveness check and then crashes on its next write, which is the membership change.
        let pid = Pid::from_raw(cluster.nodes[dies].pid().unwrap().cast_signed());
        prlimit(pid, Resource::Fsize, Rlimit { current: Some(0), maximum: None }).unwrap();
        let removed = gateway(&cluster.nodes[at], &["cluster", "remove", &leaves, "--yes", "--timeout", "2s"]).await;
        // Exit code 6 means that the change was rejected because the node crashed on an earlier write, so retry.
        if removed.status.code() != Some(6) {
            break;
        }
        cluster.restart(dies + 1).await.unwrap();
    }
    let waits = format!("A membership change is in progress. Start node {} to complete it", dies + 1);
    wait_until(async || output_text(&gateway(&cluster.nodes[at], &["cluster", "status"]).await).contains(&waits)).await;
    let found = output_text(&gateway(&cluster.nodes[at], &["doctor"]).await);
    assert!(found.contains(&format!("A cluster membership change is waiting for node {}", dies + 1)), "{found}");
    cluster.restart(dies + 1).await.unwrap();
    // The change completes even though the client that requested it has given up.
    let is_out = async || {
        let (_, status) = cluster.clients[at].admin(reqwest::Method::GET, "/cluster", None).await.unwrap();
        status["change_waits_for"].is_null() && status["nodes"].as_array().unwrap().len() == 2
    };
    wait_until(is_out).await;
    assert!(serves(&cluster.clients[dies]).await);
}

#[tokio::test]
#[ignore = "long"]
async fn a_drained_leader_asks_one_successor_at_a_time() {
    let cluster = start_cluster().await;
    let leader = cluster.leader().await.unwrap();
    // The other nodes still respond, but cannot request votes.
    for node in (1..=3).filter(|&node| node != leader) {
        cluster.cut_outgoing(node, true);
    }
    let at = &cluster.nodes[leader - 1];
    let failed =
        || at.log().matches("this node is draining, but the leadership transfer has not completed yet").count();
    let has_tried = async || {
        gateway(at, &["cluster", "drain", &leader.to_string(), "--wait", "0s"]).await;
        failed() > 0
    };
    wait_until(has_tried).await;
    // A transfer attempt takes five seconds.
    tokio::time::sleep(Duration::from_secs(3)).await;
    assert_eq!(failed(), 1, "{}", at.log());
}

#[tokio::test]
#[ignore = "long"]
async fn a_node_excluded_from_the_cluster_is_not_ready_before_a_client_notices() {
    let mut cluster = start_cluster().await;
    let leader = cluster.leader().await.unwrap();
    let removed = leader % 3;
    let other = (leader + 1) % 3;
    cli_json(&cluster.nodes[leader - 1], &["cluster", "remove", &(removed + 1).to_string(), "--yes"]).await;
    let started_us = clock::boot_us();
    wait_until(async || !is_ready(&cluster.clients[removed]).await).await;
    let took = clock::elapsed_since(started_us);
    speed_aim(took < Duration::from_secs(3), took);
    assert!(is_ready(&cluster.clients[other]).await);
    cluster.nodes[other].kill9().await.unwrap();
    let started_us = clock::boot_us();
    wait_until(async || !is_ready(&cluster.clients[leader - 1]).await).await;
    let took = clock::elapsed_since(started_us);
    speed_aim(took < Duration::from_secs(3), took);
}

#[tokio::test]
#[ignore = "long"]
async fn a_moved_node_is_reachable_again_once_its_new_address_is_set() {
    let builder = ClusterBuilder::new(GATEWAYD, 3).pool("m", |pool| pool.rps(1_000));
    let mut cluster = builder.set("peer.via", toml::Value::Array(Vec::new())).start().await.unwrap();
    let leader = cluster.leader().await.unwrap();
    let moved = leader % 3;
    let place = support::free_addresses(1).unwrap()[0].to_string();
    cluster.nodes[moved].set_env("TOKLIGENCE_PEER__LISTEN", &place);
    cluster.restart(moved + 1).await.unwrap();
    let status = cli_json(&cluster.nodes[leader - 1], &["cluster", "add", &(moved + 1).to_string(), &place]).await;
    assert_eq!(status["nodes"][moved]["addr"], place.as_str(), "{status}");
    assert_eq!(status["nodes"][moved]["role"], "voter", "{status}");
    // The moved node is in contact with the leader, so the cluster survives losing the third node.
    cluster.nodes[(leader + 1) % 3].kill9().await.unwrap();
    wait_until(async || serves(&cluster.clients[moved]).await).await;
}

#[tokio::test]
async fn nodes_of_a_cluster_that_was_recovered_elsewhere_exit_when_they_return() {
    let mut cluster = start_cluster().await;
    for node in &mut cluster.nodes {
        node.kill9().await.unwrap();
    }
    let file = cluster.dir().join("n3.toml");
    std::fs::write(&file, cluster.nodes[2].config().unwrap().to_toml()).unwrap();
    let recover = ["cluster", "recover", "--config", file.to_str().unwrap(), "--apply", "--yes"];
    cli_json(&cluster.nodes[2], &recover).await;
    cluster.restart(3).await.unwrap();
    wait_until(async || serves(&cluster.clients[2]).await).await;
    // The old nodes can reach the database, but not the recovered node.
    cluster.isolate(3, true);
    for node in [0, 1] {
        let _ = cluster.nodes[node].restart().await;
    }
    for node in [0, 1] {
        let _ = cluster.nodes[node].wait_exit(TEST_TIMEOUT).await;
        assert!(cluster.nodes[node].log().contains("was replaced by cluster"), "{}", cluster.nodes[node].log());
    }
    // In the reverse case, an old node has no database but can reach the recovered node.
    cluster.isolate(3, false);
    cluster.nodes[0].set_env("TOKLIGENCE_IDENTITY__DATABASE_URL", "");
    let _ = cluster.nodes[0].restart().await;
    let _ = cluster.nodes[0].wait_exit(TEST_TIMEOUT).await;
    let ends = cluster.nodes[0].log().matches("was replaced by cluster").count();
    assert!(ends >= 2, "{}", cluster.nodes[0].log());
    assert!(serves(&cluster.clients[2]).await);
}

#[tokio::test]
async fn a_recovery_drill_on_the_production_database_exits_without_harm() {
    let server = PostgresServer::start().unwrap();
    let dir = tempfile::tempdir().unwrap();
    let app = crate::rig::app()
        .pool("m", |pool| pool)
        .set("identity.database_url", server.create_database("gateway").unwrap());
    let app = app.start().await.unwrap();
    let path = |name: &str| dir.path().join(name).to_str().unwrap().to_owned();
    let backup = path("ledger.backup");
    let file = path("drill.toml");
    let data = path("drill");
    cli_json(&app.gateway, &["cluster", "backup", &backup]).await;
    let config = app.gateway.config().unwrap().clone().set("node.data_dir", data.as_str());
    std::fs::write(&file, config.to_toml()).unwrap();
    let restore = ["cluster", "restore", &backup, "--config", &file];
    let output = tokio::process::Command::new(GATEWAY).args(restore).output().await.unwrap();
    assert_eq!(output.status.code(), Some(0), "{}", output_text(&output));
    let mut drill = GatewayBuilder::serve(GATEWAYD, &data, config).start().await.unwrap();
    drill.wait_exit(TEST_TIMEOUT).await.unwrap();
    assert!(drill.log().contains("is running and uses the same database"), "{}", drill.log());
    assert!(serves(&app.client).await, "{}", app.gateway.log());
}

#[tokio::test]
async fn a_copy_of_a_nodes_data_does_not_start_while_that_node_runs() {
    let cluster = ClusterBuilder::new(GATEWAYD, 3).pool("m", |pool| pool).start().await.unwrap();
    let node = &cluster.nodes[2];
    let copy = cluster.dir().join("copy");
    let copied = std::process::Command::new("cp").arg("-r").arg(node.data_dir()).arg(&copy).status().unwrap();
    assert!(copied.success());
    let config = node.config().unwrap().clone().set("node.data_dir", copy.to_str().unwrap());
    let config = config.set("peer.listen", support::free_addresses(1).unwrap()[0].to_string());
    let rejected = GatewayBuilder::serve(GATEWAYD, &copy, config).start().await.err();
    let rejected = rejected.map(|error| format!("{error:?}")).unwrap_or_default();
    assert!(rejected.contains("node 3 is already running at 127.0.0.1:"), "{rejected}");
    assert!(serves(&cluster.clients[2]).await);
}
