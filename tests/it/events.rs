//! Tests the replicated log as an event log. Every node reports the same events, a replay reproduces each node's state,
//! and a diverged ledger is detected.

use crate::command::{cli_json, command, gateway, output_text};
use crate::rig::{GATEWAYD, TEST_TIMEOUT, sized_body};
use ledger::entry::{Entry, Op};
use ledger::model::PoolLimits;
use ledger::time::Stamp;
use raft::{Backup, Machine, Replica};
use serde_json::{Value, json};
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;
use support::{Cluster, ClusterBuilder};
use tokio::io::{AsyncBufReadExt, BufReader};

async fn start_cluster() -> Cluster {
    ClusterBuilder::new(GATEWAYD, 3).pool("m", |pool| pool.rps(1_000)).start().await.unwrap()
}

/// Sends requests that each need a ledger decision, until the log has grown by more than `entries` entries.
async fn grow_log(cluster: &Cluster, entries: u64) {
    let applied =
        async |node: usize| cli_json(&cluster.nodes[node], &["cluster", "status"]).await["applied_index"].as_u64();
    let target = applied(0).await.unwrap() + entries;
    let key = cluster.clients[0].create_key(&json!({"name": "limited", "concurrency": 50})).await.unwrap();
    while applied(0).await.unwrap() < target {
        let clients = cluster.clients.iter().map(|client| client.with_key(&key));
        let calls = clients.map(|client| async move {
            for _ in 0..10 {
                assert_eq!(client.chat(&sized_body("m", "x", 50)).await.unwrap().status, 200);
            }
        });
        futures_util::future::join_all(calls).await;
    }
}

#[tokio::test]
async fn every_node_reports_the_same_events_and_a_tail_resumes_where_another_ended() {
    let cluster = start_cluster().await;
    let endpoints = cluster.nodes.iter().map(support::GatewayProcess::base_url).collect::<Vec<_>>();
    let key = cluster.nodes[0].admin_key().unwrap();
    let args = ["events", "tail", "--only", "change_pool", "--output", "json", "--limit", "0", "--admin-key", &key];
    let mut tail = command(&[&args[..], &["--endpoint", &endpoints[1]]].concat());
    let mut tail = tail.stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(tail.stdout.take().unwrap()).lines();
    // Another node streams the events, and only those that occur after the stream starts. Repeat the change until its
    // event arrives.
    let first = async {
        for rps in 1_001.. {
            cli_json(&cluster.nodes[2], &["model", "limits", "update", "m", "--rps", &rps.to_string()]).await;
            let next_line = tokio::time::timeout(Duration::from_millis(500), lines.next_line()).await;
            if let Ok(line) = next_line {
                return serde_json::from_str::<Value>(&line.unwrap().unwrap()).unwrap();
            }
        }
        unreachable!("it counts on")
    };
    let event = tokio::time::timeout(TEST_TIMEOUT, first).await.expect("the tail is live");
    assert_eq!((event["ops"][0]["op"].as_str(), event["ops"][0]["name"].as_str()), (Some("change_pool"), Some("m")));
    assert!(event["ops"][0]["limits"]["requests"]["rate"]["units"].as_u64() > Some(1_000), "{event}");
    tail.kill().await.unwrap();

    // Every node returns the same events from that index on.
    let from = event["index"].to_string();
    let mut per_node = Vec::new();
    for node in &cluster.nodes {
        let args = ["events", "tail", "--from", &from, "--only", "change_pool", "--once", "--output", "json"];
        let output = gateway(node, &args).await;
        assert_eq!(output.status.code(), Some(0), "{}", output_text(&output));
        let lines = json_lines(&output.stdout);
        assert_eq!(lines[0]["ops"], event["ops"]);
        per_node.push(lines.iter().map(|line| (line["index"].clone(), line["ops"].clone())).collect::<Vec<_>>());
    }
    assert!(per_node.iter().all(|events| *events == per_node[0]));
    let table = gateway(&cluster.nodes[0], &["events", "tail", "--from", &from, "--once"]).await;
    assert!(output_text(&table).contains("change_pool"), "{}", output_text(&table));
}

fn json_lines(bytes: &[u8]) -> Vec<Value> {
    let lines = bytes.split(|&byte| byte == b'\n').filter(|line| !line.is_empty());
    lines.map(|line| serde_json::from_slice(line).unwrap()).collect()
}

#[tokio::test]
async fn replaying_to_an_index_gives_every_node_the_ledger_it_had_at_that_index() {
    let cluster = start_cluster().await;
    grow_log(&cluster, 150).await;
    let verified = cli_json(&cluster.nodes[0], &["cluster", "verify"]).await;
    let index = verified["nodes"][0]["digest_index"].as_u64().unwrap();
    cli_json(&cluster.nodes[1], &["model", "limits", "update", "m", "--rps", "77"]).await;
    for node in &cluster.nodes {
        let was = cli_json(node, &["events", "at", &index.to_string()]).await;
        assert_eq!(was["digest"], verified["nodes"][0]["digest"]);
        assert_eq!(was["pools"][0]["limits"]["rps"], 1_000, "the limit of then");
    }
    let table = gateway(&cluster.nodes[0], &["events", "at", &index.to_string()]).await;
    assert!(output_text(&table).contains("1,000/s"), "{}", output_text(&table));
    let to_come = gateway(&cluster.nodes[0], &["events", "at", "99999999"]).await;
    assert_eq!(to_come.status.code(), Some(1), "{}", output_text(&to_come));
    assert!(output_text(&to_come).contains("has not reached index 99999999 yet"), "{}", output_text(&to_come));
}

/// Changes a model's limit in the newest snapshot of a stopped node. The checksums and the digest are updated to match
/// the new content.
fn corrupt_snapshot(data_dir: &Path) {
    let mut snapshots: Vec<_> =
        std::fs::read_dir(data_dir.join("snapshots")).unwrap().map(|file| file.unwrap().path()).collect();
    snapshots.sort();
    let path = snapshots.pop().expect("a snapshot was taken");
    let bytes = std::fs::read(&path).unwrap();
    // The file's prefix contains the length of the header. A backup is a snapshot preceded by a name.
    let header = u32::from_le_bytes(bytes[12..16].try_into().unwrap()) as usize;
    let mut named = 1u32.to_le_bytes().to_vec();
    named.extend_from_slice(&[0; 16]);
    let backup = [b"TKGWBACK", &named[..], &crc32fast::hash(&named).to_le_bytes(), &bytes].concat();
    let backup = Backup::decode(&backup).unwrap();
    let mut ledger = Replica::new();
    backup.restore_into(&mut ledger).unwrap();
    let at = ledger.state().last_applied();
    let limits = PoolLimits { concurrent: Some(7), ..PoolLimits::default() };
    let set = Op::SetPool { name: "m".into(), limits, request_us_max: 1 };
    let entry = Entry { proposer_term: at.term, stamp: Stamp(0), ops: vec![set] };
    ledger.apply(at.term, at.index, &proto::encode(&entry)).unwrap();
    let body = ledger.snapshot();
    let mut fixed = bytes[..28].to_vec();
    fixed[16..24].copy_from_slice(&(body.len() as u64).to_le_bytes());
    let summed = [&fixed[8..24], &bytes[28..28 + header], &body].concat();
    fixed[24..28].copy_from_slice(&crc32fast::hash(&summed).to_le_bytes());
    std::fs::write(path, [&fixed[..], &bytes[28..28 + header], &body].concat()).unwrap();
}

#[tokio::test]
async fn a_corrupted_row_on_one_node_is_detected_and_that_node_stops() {
    let mut cluster = ClusterBuilder::new(GATEWAYD, 3)
        .pool("m", |pool| pool.rps(1_000))
        .set("cluster.snapshot_entries", 40)
        .start()
        .await
        .unwrap();
    grow_log(&cluster, 100).await;
    let sound = gateway(&cluster.nodes[0], &["cluster", "verify"]).await;
    assert_eq!(sound.status.code(), Some(0), "{}", output_text(&sound));

    cluster.nodes[2].kill9().await.unwrap();
    corrupt_snapshot(cluster.nodes[2].data_dir());
    cluster.restart(3).await.unwrap();
    cluster.leader().await.unwrap();
    let found = gateway(&cluster.nodes[0], &["cluster", "verify"]).await;
    assert_eq!(found.status.code(), Some(3), "{}", output_text(&found));
    assert!(
        output_text(&found).contains("The cluster state on node 3 differs from the majority"),
        "{}",
        output_text(&found)
    );

    let ended = cluster.nodes[2].wait_exit(TEST_TIMEOUT).await.unwrap();
    assert_eq!(ended.code(), Some(1));
    assert!(cluster.nodes[2].log().contains("differs from the majority's"), "{}", cluster.nodes[2].log());
    assert_eq!(cluster.clients[0].chat(&sized_body("m", "x", 50)).await.unwrap().status, 200);
    crate::doctor::wait_for_first_issue(&cluster.nodes[0], "node_down").await;
    for node in [1, 2] {
        assert!(
            !cluster.nodes[node - 1].log().contains("state differs between nodes"),
            "{}",
            cluster.nodes[node - 1].log()
        );
    }
}

#[tokio::test]
async fn diverging_ledgers_on_two_nodes_are_reported_and_both_keep_running() {
    let mut cluster = ClusterBuilder::new(GATEWAYD, 2)
        .pool("m", |pool| pool.rps(1_000))
        .set("cluster.snapshot_entries", 40)
        .start()
        .await
        .unwrap();
    grow_log(&cluster, 100).await;
    cluster.nodes[1].kill9().await.unwrap();
    corrupt_snapshot(cluster.nodes[1].data_dir());
    cluster.restart(2).await.unwrap();
    cluster.leader().await.unwrap();
    crate::doctor::wait_for_first_issue(&cluster.nodes[0], "ledgers_differ").await;
    for client in &cluster.clients {
        assert_eq!(client.chat(&sized_body("m", "x", 50)).await.unwrap().status, 200);
    }
}

#[tokio::test]
async fn the_filter_example_in_the_help_shows_a_change_of_model_limits() {
    let app = crate::rig::app().pool("m", |pool| pool).start().await.unwrap();
    cli_json(&app.gateway, &["model", "limits", "update", "m", "--rps", "77"]).await;
    let help = output_text(&crate::command::run(&["events", "tail", "--help"]).await);
    let example = help.lines().find(|line| line.contains("gateway events tail --only")).unwrap();
    let args: Vec<&str> = example.split_whitespace().skip(1).chain(["--output", "json"]).collect();
    let events = json_lines(&gateway(&app.gateway, &args).await.stdout);
    let change = &events.last().unwrap()["ops"][0];
    assert_eq!(change["limits"]["requests"]["rate"]["units"], 77, "{change}");
}
