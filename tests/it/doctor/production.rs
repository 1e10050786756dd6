//! Tests `gateway doctor --production` against a dev node, and against a cluster that is ready for production.

use crate::command::{cli_json, gateway, output_text};
use crate::rig::{GATEWAYD, wait_until};
use reqwest::Method;
use serde_json::{Value, json};
use support::{ClusterBuilder, GatewayBuilder, GatewayClient, GatewayProcess, PostgresServer, TestCa, WebhookReceiver};

const ALL: &str = "dev_mode,cluster_size,database,open_files,peer_tls,encryption_key,admin_allowlist,prices,\
                   usage_retention,alerts,heartbeat,backups";

/// Returns the checks, and asserts that the exit code agrees with them.
async fn checks(node: &GatewayProcess) -> Vec<Value> {
    let output = gateway(node, &["doctor", "--production", "--output", "json"]).await;
    let checks: Vec<Value> =
        serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{}", output_text(&output)));
    let is_ready = checks.iter().all(|check| check["status"] == "passed");
    assert_eq!(output.status.code(), Some(if is_ready { 0 } else { 3 }));
    assert!(checks.iter().all(|check| check["fix"].is_null() == (check["status"] == "passed")), "{checks:?}");
    checks
}

fn ids(checks: &[Value], status: &str) -> String {
    let matching = checks.iter().filter(|check| check["status"] == status);
    matching.map(|check| check["id"].as_str().unwrap()).collect::<Vec<_>>().join(",")
}

fn find<'a>(checks: &'a [Value], id: &str) -> &'a Value {
    checks.iter().find(|check| check["id"] == id).unwrap()
}

async fn send(client: &GatewayClient, method: Method, path: &str, body: Value) {
    let (status, response) = client.admin(method, path, Some(&body)).await.unwrap();
    assert!(status < 300, "{path}: {status} {response}");
}

#[tokio::test]
async fn a_dev_node_fails_the_checklist_and_each_failure_has_a_fix() {
    // The results must not depend on this machine's open file limit or free disk space.
    let node = GatewayBuilder::dev(GATEWAYD).env("TOKLIGENCE_HTTP__MAX_CONNECTIONS", "100");
    let node = node.env("TOKLIGENCE_USAGE__LOW_DISK_PERCENT", "0").start().await.unwrap();
    let failed = "dev_mode,cluster_size,database,admin_allowlist,usage_retention,alerts,heartbeat,backups";
    let found = checks(&node).await;
    assert_eq!(
        (ids(&found, "failed"), ids(&found, "passed")),
        (failed.into(), "open_files,peer_tls,encryption_key,prices".into())
    );

    let text = output_text(&gateway(&node, &["doctor", "--production"]).await);
    assert!(text.starts_with("passed  open_files      Every node can open enough files"), "{text}");
    assert!(text.split("\nfailed  ").skip(1).filter(|check| check.contains("\n  Fix: ")).count() == 8, "{text}");
    assert!(text.ends_with("gateway: 8 of 12 production checks failed.\n"), "{text}");
    assert_eq!(output_text(&gateway(&node, &["doctor"]).await).trim(), "No active issues.");

    let skipped = cli_json(&node, &["doctor", "--production", "--skip", failed]).await;
    assert_eq!(ids(skipped.as_array().unwrap(), "skipped"), failed);
    let unknown = gateway(&node, &["doctor", "--production", "--skip", "tls"]).await;
    assert_eq!(unknown.status.code(), Some(2));
    assert!(output_text(&unknown).contains("unknown check \"tls\""), "{}", output_text(&unknown));

    for (role, code) in [("gateway_admin", 200), ("team_lead", 403)] {
        let admin = GatewayClient::new(&node.base_url(), "", &node.admin_key().unwrap());
        send(&admin, Method::POST, "/users", json!({ "name": role, "role": role })).await;
        let key = admin.create_key(&json!({ "name": role, "user": role, "scopes": ["admin"] })).await.unwrap();
        let user = GatewayClient::new(&node.base_url(), "", &key);
        assert_eq!(user.admin(Method::GET, "/doctor/production", None).await.unwrap().0, code, "{role}");
    }
}

#[tokio::test]
async fn a_destination_passes_only_if_it_works_and_receives_the_clusters_issues() {
    let node = GatewayBuilder::dev(GATEWAYD).start().await.unwrap();
    let admin = GatewayClient::new(&node.base_url(), "", &node.admin_key().unwrap());
    let status = async || find(&checks(&node).await, "alerts")["status"].clone();
    let hook = WebhookReceiver::start(&[500]).await.unwrap();
    send(&admin, Method::PUT, "/alert-destinations/ops", json!({ "type": "webhook", "url": hook.url() })).await;
    send(&admin, Method::POST, "/teams", json!({ "name": "lab" })).await;
    cli_json(&node, &["alert", "rule", "set", "team", "--to", "ops", "--events", "finding", "--team", "lab"]).await;
    cli_json(&node, &["alert", "rule", "set", "quotas", "--to", "ops", "--events", "quota_reached"]).await;
    cli_json(&node, &["alert", "rule", "set", "pager", "--to", "ops", "--events", "finding", "--critical-only"]).await;
    assert_eq!(status().await, "failed");

    cli_json(&node, &["alert", "rule", "set", "issues", "--to", "ops", "--events", "finding"]).await;
    assert_eq!(status().await, "passed");

    assert_eq!(gateway(&node, &["alert", "test", "ops"]).await.status.code(), Some(3));
    let detail = find(&checks(&node).await, "alerts")["detail"].to_string();
    assert!(detail.contains("cannot be delivered to destination") && detail.contains("500"), "{detail}");
}

#[tokio::test]
async fn nodes_without_tls_fail_the_tls_check() {
    let cluster = ClusterBuilder::new(GATEWAYD, 2).start().await.unwrap();
    let found = checks(&cluster.nodes[0]).await;
    assert_eq!(find(&found, "peer_tls")["failed_nodes"], json!([1, 2]));
}

#[tokio::test]
#[ignore = "long"]
async fn a_cluster_passes_only_if_every_node_reports_that_it_is_ready() {
    let postgres = PostgresServer::start().unwrap();
    let hook = WebhookReceiver::start(&[]).await.unwrap();
    let backups = tempfile::tempdir().unwrap();
    let cluster = ClusterBuilder::new(GATEWAYD, 3)
        .mutual_tls(TestCa::new().unwrap())
        .pool("m", |pool| pool)
        .set("identity.database_url", postgres.create_database("production").unwrap())
        .set("seal.key", "an encryption key that all of the nodes share")
        .set("http.admin_allowed_ips", vec!["127.0.0.1"])
        .set("http.max_connections", 100)
        .set("usage.retention_days", 400)
        .set("quotas.alert_url", hook.url())
        .set("quotas.heartbeat_url", hook.url())
        .set("backups.folder", backups.path().to_str().unwrap())
        .set("backups.passphrase", "a passphrase for the backups");
    let mut cluster = cluster.start().await.unwrap();
    let prices = find(&checks(&cluster.nodes[0]).await, "prices").clone();
    assert_eq!(prices["detail"], "These models have no price, so their requests cost $0: m.");
    cli_json(&cluster.nodes[0], &["model", "price", "set", "m", "--free"]).await;
    wait_until(async || ids(&checks(&cluster.nodes[0]).await, "passed") == ALL).await;

    // Only the checks that do not depend on node 3's settings can pass without that node.
    cluster.nodes[2].kill9().await.unwrap();
    let found = checks(&cluster.nodes[0]).await;
    assert_eq!((ids(&found, "passed"), ids(&found, "failed")), ("cluster_size".into(), String::new()));
    assert_eq!(find(&found, "encryption_key")["unchecked_nodes"], json!([3]));

    let config = cluster.nodes[2].config().unwrap().clone();
    let config = config
        .set("seal.earlier_keys", vec!["an encryption key that all of the nodes share"])
        .set("seal.key", "an encryption key that only the third node has")
        .set("backups.passphrase", "a passphrase that only the third node has")
        .set("http.max_connections", 2_000_000_000)
        .set("quotas.alert_url", "");
    cluster.nodes[2].set_config(config);
    cluster.restart(3).await.unwrap();
    wait_until(async || ids(&checks(&cluster.nodes[0]).await, "not_checked").is_empty()).await;
    let found = checks(&cluster.nodes[0]).await;
    assert_eq!(ids(&found, "failed"), "open_files,encryption_key,alerts,backups");
    assert_eq!(find(&found, "open_files")["failed_nodes"], json!([3]));
    assert!(find(&found, "open_files")["fix"].to_string().contains("LimitNOFILE=2666667008"), "{found:?}");
    let detail = "The nodes use 2 different encryption keys: one on nodes 1 and 2, one on node 3.";
    assert_eq!(find(&found, "encryption_key")["detail"], detail);
    assert_eq!(find(&found, "backups")["detail"], detail.replace("encryption keys", "backup passphrases"));
}

#[tokio::test]
#[ignore = "long"]
async fn a_node_with_a_slow_passphrase_command_is_checked() {
    let backups = tempfile::tempdir().unwrap();
    let script = backups.path().join("passphrase.sh");
    std::fs::write(&script, "sleep 3; echo a passphrase for the backups").unwrap();
    let cluster = ClusterBuilder::new(GATEWAYD, 2)
        .set("backups.folder", backups.path().to_str().unwrap())
        .set("backups.passphrase", format!("command:sh {}", script.display()));
    let cluster = cluster.start().await.unwrap();
    let found = checks(&cluster.nodes[0]).await;
    assert_eq!(find(&found, "peer_tls")["failed_nodes"], json!([1, 2]), "{found:?}");

    cluster.nodes[1].pause().unwrap();
    assert_eq!(find(&checks(&cluster.nodes[0]).await, "peer_tls")["unchecked_nodes"], json!([2]));
}
