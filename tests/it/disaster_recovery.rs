//! Tests backup, restore, recovery from quorum loss and the replacement of a dead node, by running the commands against
//! real nodes and disks.

use crate::access::company::{Caller, GROUPS, employee};
use crate::access::issuer::Issuer;
use crate::command::{GATEWAY, cli_json, gateway, output_text};
use crate::rig::{GATEWAYD, TEST_TIMEOUT, sized_body};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::time::Duration;
use support::{Cluster, ClusterBuilder, GatewayClient, GatewayProcess, clock};

/// Writes a node's configuration to a file and returns the path.
fn write_config(cluster: &Cluster, name: &str, config: &support::Config) -> PathBuf {
    let path = cluster.dir().join(name);
    std::fs::write(&path, config.to_toml()).unwrap();
    path
}

fn path_str(path: &Path) -> &str {
    path.to_str().unwrap()
}

async fn until_served(client: &GatewayClient) {
    let served = async {
        while client.chat(&sized_body("m", "x", 50)).await.unwrap().status != 200 {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(TEST_TIMEOUT, served).await.expect("the node serves requests");
}

/// Starts three nodes with a pool limit that exists only in the ledger: a burst of 5 requests, and then one per minute.
async fn start_cluster() -> Cluster {
    let cluster = ClusterBuilder::new(GATEWAYD, 3).pool("m", |pool| pool.rps(1_000)).pool("few", |pool| pool.rps(100));
    let cluster = cluster.start().await.unwrap();
    cluster.clients[0].set_pool("few", &serde_json::json!({"rpm": 1, "burst_requests": 5})).await.unwrap();
    cluster
}

/// Returns how much of the burst of 5 remains, by sending requests until one is rate limited.
async fn remaining_burst(client: &GatewayClient) -> usize {
    let mut served = 0;
    loop {
        // The timeout is long enough for a busy disk.
        let headers = [("x-tokligence-timeout-ms", "1000")];
        match client.chat_with(&sized_body("few", "x", 50), &headers).await.unwrap().status {
            200 => served += 1,
            429 => return served,
            other => panic!("{other}"),
        }
    }
}

pub(crate) fn client_for(process: &GatewayProcess, key: &str) -> GatewayClient {
    GatewayClient::new(&process.base_url(), key, &process.admin_key().unwrap())
}

#[tokio::test]
async fn a_backup_of_a_running_cluster_is_restored_on_an_empty_disk_with_the_same_digest() {
    let mut cluster = start_cluster().await;
    let started_us = clock::boot_us();
    assert_eq!(remaining_burst(&cluster.clients[1]).await, 5);
    let file = cluster.dir().join("ledger.backup");
    let taken = cli_json(&cluster.nodes[2], &["cluster", "backup", path_str(&file)]).await;
    // An existing backup file is not overwritten.
    assert_eq!(gateway(&cluster.nodes[2], &["cluster", "backup", path_str(&file)]).await.status.code(), Some(6));

    let data = cluster.dir().join("restored");
    let database = format!("sqlite:{}", cluster.dir().join("identity.db").display());
    let config = cluster.nodes[0].config().unwrap().clone();
    let config = config.set("node.data_dir", path_str(&data)).set("identity.database_url", database);
    let at = write_config(&cluster, "restored.toml", &config);
    let restore = ["cluster", "restore", path_str(&file), "--config", path_str(&at)];
    // The restore is rejected while the old cluster is running, because both clusters would admit the full limit.
    let rejected = gateway(&cluster.nodes[0], &restore).await;
    assert_eq!(rejected.status.code(), Some(6), "{}", output_text(&rejected));
    assert!(output_text(&rejected).contains("of the old cluster is still running at"), "{}", output_text(&rejected));
    assert!(!data.exists());
    for node in &mut cluster.nodes {
        node.kill9().await.unwrap();
    }
    let output = tokio::process::Command::new(GATEWAY).args(restore).args(["--output", "json"]).output().await.unwrap();
    assert_eq!(output.status.code(), Some(0), "{}", output_text(&output));
    let restored: Value = serde_json::from_slice(&output.stdout).unwrap();
    for field in ["digest", "index", "term"] {
        assert_eq!(restored[field], taken[field]);
    }
    assert_ne!(restored["cluster_id"], taken["cluster_id"]);
    // A second restore fails, because it would overwrite existing data.
    let again = tokio::process::Command::new(GATEWAY).args(restore).output().await.unwrap();
    assert_eq!(again.status.code(), Some(1), "{}", output_text(&again));

    let node = support::GatewayBuilder::serve(GATEWAYD, &data, config).start().await.unwrap();
    let client = client_for(&node, cluster.clients[0].key());
    until_served(&client).await;
    let status = cli_json(&node, &["cluster", "status"]).await;
    assert_eq!((status["leader_id"].as_u64(), status["nodes"].as_array().unwrap().len()), (Some(1), 1));
    // The limit comes from the ledger, not from the file, and its usage is preserved. One request is refilled per
    // minute.
    let left = remaining_burst(&client).await as u64;
    assert!(left <= 1 + clock::elapsed_since(started_us).as_secs() / 60, "{left}");
}

#[tokio::test]
async fn a_survivor_of_quorum_loss_continues_alone_and_accepts_new_nodes() {
    let mut cluster = start_cluster().await;
    let started_us = clock::boot_us();
    assert_eq!(remaining_burst(&cluster.clients[1]).await, 5);
    let key = cluster.clients[0].key().to_owned();
    let before = cluster.clients[2].admin(reqwest::Method::GET, "/pools", None).await.unwrap().1;
    let config = cluster.nodes[2].config().unwrap().clone();
    let at = write_config(&cluster, "n3.toml", &config);
    let plan = ["cluster", "recover", "--config", path_str(&at)];
    // The node is running, so no other process may use its data.
    let rejected = gateway(&cluster.nodes[2], &plan).await;
    assert_eq!(rejected.status.code(), Some(1), "{}", output_text(&rejected));
    assert!(output_text(&rejected).contains("in use by another process"), "{}", output_text(&rejected));
    cluster.nodes[2].kill9().await.unwrap();
    let apply = [&plan[..], &["--apply", "--yes"]].concat();
    // The other nodes still exist, so there is nothing to recover.
    let planned = gateway(&cluster.nodes[0], &plan).await;
    assert!(
        output_text(&planned).contains("would restore the majority without data loss"),
        "{}",
        output_text(&planned)
    );
    assert_eq!(gateway(&cluster.nodes[0], &apply).await.status.code(), Some(6));

    for lost in [0, 1] {
        cluster.nodes[lost].kill9().await.unwrap();
        std::fs::remove_dir_all(cluster.nodes[lost].data_dir()).unwrap();
    }
    let planned = cli_json(&cluster.nodes[2], &plan).await;
    assert_eq!((planned["voters"].as_u64(), planned["voters_answering"].as_u64()), (Some(3), Some(0)));
    let unconfirmed = gateway(&cluster.nodes[2], &[&plan[..], &["--apply"]].concat()).await;
    assert_eq!(unconfirmed.status.code(), Some(1), "{}", output_text(&unconfirmed));
    let renewed = cli_json(&cluster.nodes[2], &apply).await;
    for field in ["digest", "index", "term"] {
        assert_eq!(renewed[field], planned[field]);
    }
    assert_ne!(renewed["cluster_id"], planned["cluster_id"]);

    cluster.nodes[2].restart().await.unwrap();
    let client = client_for(&cluster.nodes[2], &key);
    until_served(&client).await;
    let after = client.admin(reqwest::Method::GET, "/pools", None).await.unwrap().1;
    let limits = |pools: &Value| {
        let rows = pools.as_array().cloned().or_else(|| pools["pools"].as_array().cloned()).unwrap();
        rows.iter().map(|pool| pool["limits"].clone()).collect::<Vec<_>>()
    };
    assert_eq!(limits(&before), limits(&after));
    let left = remaining_burst(&client).await as u64;
    assert!(left <= 1 + clock::elapsed_since(started_us).as_secs() / 60, "{left}: what was used before stays used");
    join(&cluster, &cluster.nodes[2], 4).await;
}

/// Starts a node with a new ID that waits to be added to the cluster. Returns the node and its peer address.
pub(crate) async fn start_new_node(cluster: &Cluster, at: &GatewayProcess, id: u64) -> (GatewayProcess, String) {
    let data = cluster.dir().join(format!("n{id}"));
    let listen = support::free_addresses(1).unwrap()[0].to_string();
    let config = at.config().unwrap().clone().set("node.id", id as i64).set("node.data_dir", path_str(&data));
    let config = config.set("peer.listen", listen.as_str()).set("peer.via", toml::Value::Array(Vec::new()));
    let config = config.set("cluster.initial_members", toml::Value::Array(Vec::new())).set("cluster.join", true);
    (support::GatewayBuilder::serve(GATEWAYD, &data, config).start().await.unwrap(), listen)
}

/// Starts a node with a new ID, adds it to the cluster and promotes it to a voter, after which it serves requests.
async fn join(cluster: &Cluster, at: &GatewayProcess, id: u64) {
    let (mut node, listen) = start_new_node(cluster, at, id).await;
    let text = id.to_string();
    cli_json(at, &["cluster", "add", &text, &listen]).await;
    let status = cli_json(at, &["cluster", "promote", &text]).await;
    let member = status["nodes"].as_array().unwrap().iter().find(|node| node["id"].as_u64() == Some(id)).unwrap();
    assert_eq!(member["role"], "voter");
    until_served(&client_for(&node, cluster.clients[0].key())).await;
    node.kill9().await.unwrap();
}

/// The node's empty ledger is at the lowest feature level, but the cluster needs no upgrade.
#[tokio::test]
#[ignore = "long"]
async fn a_node_that_has_not_joined_yet_does_not_ask_for_an_upgrade() {
    let issuer = Issuer::start().await;
    let builder = ClusterBuilder::new(GATEWAYD, 1).pool("m", |pool| pool).set("prices.m.free", true);
    let cluster = builder.set("issuers.company", issuer.table(GROUPS)).start().await.unwrap();
    let key = cluster.clients[0].create_key(&json!({"name": "agents", "session_budget_usd": 5})).await.unwrap();
    let (node, listen) = start_new_node(&cluster, &cluster.nodes[0], 2).await;
    Caller(client_for(&cluster.nodes[0], cluster.clients[0].admin_key()))
        .send_ok("POST ~/teams", json!({ "name": "red" }))
        .await;
    let token = issuer.token(&employee("adam", &["platform", "red"]));
    let clients = [&key, &token].map(|secret| client_for(&node, secret));
    let admins = [cluster.clients[0].admin_key(), &token].map(|secret| Caller(client_for(&node, secret)));
    let body = sized_body("m", "x", 60);
    for client in &clients {
        let reply = client.chat(&body).await.unwrap();
        assert_eq!(reply.status, 503, "{reply:?}");
        assert!(reply.json()["error"]["message"].as_str().unwrap().contains("because it is starting"), "{reply:?}");
    }
    for admin in &admins {
        assert_eq!(admin.status("GET ~/logs").await, 503);
    }
    assert!(!node.log().contains("upgrade finalize"), "{}", node.log());

    cli_json(&cluster.nodes[0], &["cluster", "add", "2", &listen]).await;
    cli_json(&cluster.nodes[0], &["cluster", "promote", "2"]).await;
    for client in &clients {
        crate::rig::wait_until(async || client.chat(&body).await.unwrap().status == 200).await;
    }
    for admin in &admins {
        assert_eq!(admin.status("GET ~/logs").await, 200);
    }
}

#[tokio::test]
#[ignore = "long"]
async fn a_node_whose_disk_died_is_replaced_by_one_with_a_new_id() {
    let mut cluster = start_cluster().await;
    cluster.nodes[2].kill9().await.unwrap();
    std::fs::remove_dir_all(cluster.nodes[2].data_dir()).unwrap();
    cluster.leader().await.unwrap();
    let down = gateway(&cluster.nodes[0], &["cluster", "status"]).await;
    assert_eq!(down.status.code(), Some(3), "{}", output_text(&down));
    // A node with an empty disk is rejected under its old ID.
    assert!(cluster.nodes[2].restart().await.is_err() || cluster.nodes[2].wait_exit(TEST_TIMEOUT).await.is_ok());
    assert!(
        cluster.nodes[2].log().contains("lost its data; remove it from the cluster and add it again with a new ID"),
        "{}",
        cluster.nodes[2].log()
    );
    cli_json(&cluster.nodes[1], &["cluster", "remove", "3", "--yes"]).await;
    // The ID cannot be reused.
    let again = gateway(&cluster.nodes[1], &["cluster", "add", "3", &cluster.peer(3).to_string()]).await;
    assert_eq!(again.status.code(), Some(6), "{}", output_text(&again));
    assert!(output_text(&again).contains("Node ID 3 has been used before"), "{}", output_text(&again));
    join(&cluster, &cluster.nodes[0], 4).await;
    until_served(&cluster.clients[0]).await;
}
