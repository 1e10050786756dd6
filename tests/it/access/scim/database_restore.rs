//! A database that goes back in time under a running cluster loses no suspension or revocation, and later changes apply.

use super::{Directory, SETTINGS, TOKEN, person};
use crate::access::company::{Caller, Company};
use crate::access::issuer::Issuer;
use crate::rig::{GATEWAYD, wait_until};
use serde_json::{Value, json};
use support::{ClusterBuilder, PostgresServer};

async fn start() -> (PostgresServer, Company) {
    let postgres = PostgresServer::start().unwrap();
    let url = postgres.create_database("gateway").unwrap();
    (postgres, Company::start_with(SETTINGS, |app| app.set("identity.database_url", url)).await)
}

/// Replaces the whole database in one transaction, once the leader has seen every change.
async fn restore(postgres: &PostgresServer, dump: &str) {
    wait_until(async || postgres.sql("gateway", "SELECT count(*) FROM outbox WHERE due_at = 0").unwrap() == "0").await;
    // The node's own queries can deadlock with the restore's locks, which rolls the restore back.
    wait_until(async || postgres.restore("gateway", &format!("BEGIN;\n{dump}\nCOMMIT;")).is_ok()).await;
}

async fn finding(node: &Caller) -> Option<String> {
    let doctor = node.send("GET ~/doctor", &Value::Null, &[]).await.json();
    let found = doctor["findings"].as_array()?.iter().find(|finding| finding["kind"] == "database_rewound")?;
    Some(found.to_string().replace("\\\"", "'"))
}

async fn wait_for_finding(node: &Caller) -> String {
    wait_until(async || finding(node).await.is_some()).await;
    finding(node).await.unwrap()
}

async fn set_quota(root: &Caller, tenant: &str, tokens: u64) {
    root.send_ok(&format!("PATCH ~/{tenant}"), json!({ "tokens_per_day": tokens })).await;
}

#[tokio::test]
async fn the_limits_that_are_shown_after_a_restore_apply() {
    let (postgres, Company { root, app: _app, .. }) = start().await;
    let key = async |name: &str, team: &str| {
        root.key("POST ~/keys", json!({ "name": name, "team": team, "tokens_per_day": 1_000_000 })).await
    };
    let lowered = key("lowered", "red").await;
    let reverted = key("reverted", "red").await;
    let member = key("member", "blue").await;
    let dump = postgres.dump("gateway").unwrap();
    for tokens in [2_000_000, 3_000_000, 4_000_000] {
        for tenant in ["keys/lowered", "keys/reverted", "teams/blue"] {
            set_quota(&root, tenant, tokens).await;
        }
    }
    for caller in [&lowered, &reverted, &member] {
        assert_eq!(caller.chat("small", &[]).await, 200);
    }
    set_quota(&root, "keys/reverted", 1).await;
    assert_eq!(reverted.chat("small", &[]).await, 429);
    assert_eq!(key("lost", "red").await.chat("small", &[]).await, 200);

    restore(&postgres, &dump).await;
    // This change can arrive before the leader has noticed the restore.
    let lower = json!({ "tokens_per_day": 1 });
    wait_until(async || root.send("PATCH ~/keys/lowered", &lower, &[]).await.status == 200).await;
    let summary = wait_for_finding(&root).await;
    for text in ["key 'reverted'", "team 'blue'", "no longer exist: 1"] {
        assert!(summary.contains(text), "{text}: {summary}");
    }
    wait_until(async || lowered.chat("small", &[]).await == 429 && reverted.chat("small", &[]).await == 200).await;
    set_quota(&root, "teams/blue", 1).await;
    assert_eq!(member.chat("small", &[]).await, 429);
    assert_eq!(
        postgres.sql("gateway", "SELECT count(*) FROM audit_events WHERE action = 'database.rewind'").unwrap(),
        "1"
    );
}

#[tokio::test]
async fn suspensions_and_revocations_survive_a_restore_and_a_restart_on_three_nodes() {
    let postgres = PostgresServer::start().unwrap();
    let issuer = Issuer::start().await;
    let cluster =
        ClusterBuilder::new(GATEWAYD, 3).pool("small", |pool| pool).set("issuers.company", issuer.table(SETTINGS));
    let cluster = cluster.set("identity.database_url", postgres.create_database("gateway").unwrap());
    let mut cluster = cluster.start().await.unwrap();
    let root = Caller(cluster.clients[0].with_key(cluster.clients[0].admin_key()));
    let directory = Directory(root.with_secret(TOKEN));
    root.send_ok("POST ~/teams", json!({ "name": "red" })).await;
    let mut users = Vec::new();
    let mut keys = vec![root.key("POST ~/keys", json!({ "name": "shared", "team": "red" })).await];
    for name in ["ann", "bob", "cy", "dee", "eve"] {
        users.push(directory.create("/Users", person(name)).await);
        keys.push(root.key("POST ~/keys", json!({ "name": name, "user": name })).await);
    }
    keys.push(root.key("POST ~/keys", json!({ "name": "leaked" })).await);
    let stayer = root.key("POST ~/keys", json!({ "name": "stayer" })).await;
    let dump = postgres.dump("gateway").unwrap();
    root.send_ok("POST ~/keys/leaked/rotate", json!({ "overlap_s": 0 })).await;
    directory.set_active(&users[0], false).await;
    directory.expect(204, &format!("DELETE {}", users[1]), Value::Null).await;
    root.send_ok("DELETE ~/users/cy", Value::Null).await;
    root.send_ok("DELETE ~/keys/dee", Value::Null).await;
    for tenant in ["keys/eve", "teams/red"] {
        root.send_ok(&format!("PATCH ~/{tenant}"), json!({ "suspended": true })).await;
    }

    restore(&postgres, &dump).await;
    // A restart empties the caches, and can change the leader.
    for node in 1..=3 {
        cluster.restart(node).await.unwrap();
    }
    cluster.refresh_clients();
    let nodes: Vec<Caller> = cluster.clients.iter().map(|node| Caller(node.with_key(node.admin_key()))).collect();
    for node in &nodes {
        wait_until(async || node.with_secret(stayer.0.key()).chat("small", &[]).await == 200).await;
        for key in &keys {
            assert_eq!(node.with_secret(key.0.key()).chat("small", &[]).await, 401);
        }
        let summary = wait_for_finding(node).await;
        for text in ["user 'ann'", "user 'bob'", "user 'cy'", "key 'dee'", "key 'eve'", "team 'red'"] {
            assert!(summary.contains(text), "{text}: {summary}");
        }
    }
    let root = &nodes[1];
    assert!(root.get("~/keys/dee").await["revoked_at"].is_string());
    assert!(!root.get("~/users").await.to_string().contains("cy@example.com"));

    // Only those who could lift a suspension before the restore can lift it now.
    let directory = Directory(root.with_secret(TOKEN));
    root.expect_rejection("PATCH ~/users/ann", json!({ "suspended": false }), 403, "SCIM directory").await;
    directory.patch(&users[0], json!([{ "op": "replace", "path": "displayName", "value": "Ann" }])).await;
    assert!(root.get("~/users/ann").await["suspended_at"].is_string());
    directory.set_active(&users[0], true).await;
    root.send_ok("PATCH ~/keys/eve", json!({ "suspended": false })).await;
    for key in [&keys[1], &keys[5]] {
        wait_until(async || nodes[2].with_secret(key.0.key()).chat("small", &[]).await == 200).await;
    }
}

#[tokio::test]
async fn an_interrupted_repair_reports_the_whole_loss_once() {
    let (postgres, Company { root, app: _app, .. }) = start().await;
    root.key("POST ~/keys", json!({ "name": "leaked" })).await;
    let dump = postgres.dump("gateway").unwrap();
    root.send_ok("DELETE ~/keys/leaked", Value::Null).await;
    root.send_ok("PATCH ~/teams/red", json!({ "suspended": true })).await;

    // The repair suspends first and revokes last. The sequence counts the revocations that fail.
    let obstacle = "CREATE SEQUENCE public.attempts; \
        CREATE FUNCTION public.fail() RETURNS trigger LANGUAGE plpgsql \
        AS 'BEGIN PERFORM nextval(''public.attempts''); RAISE ''interrupted''; END'; \
        CREATE TRIGGER fail BEFORE UPDATE OF revoked_at ON public.api_keys FOR EACH ROW EXECUTE FUNCTION public.fail();";
    restore(&postgres, &format!("{dump}\n{obstacle}")).await;
    wait_until(async || postgres.sql("gateway", "SELECT last_value > 1 FROM attempts").unwrap() == "t").await;
    wait_until(async || postgres.sql("gateway", "DROP TRIGGER fail ON api_keys").is_ok()).await;

    let summary = wait_for_finding(&root).await;
    assert!(summary.contains("team 'red'") && summary.contains("key 'leaked'"), "{summary}");
    let events = postgres.sql("gateway", "SELECT count(*) FROM audit_events WHERE action = 'database.rewind'");
    assert_eq!(events.unwrap(), "1");
}

#[tokio::test]
async fn a_row_that_goes_back_without_the_audit_log_neither_serves_nor_hides_later_changes() {
    let (postgres, Company { root, mut app, .. }) = start().await;
    let key = root.key("POST ~/keys", json!({ "name": "app", "team": "red" })).await;
    root.send_ok("PATCH ~/teams/red", json!({ "suspended": true })).await;
    wait_until(async || postgres.sql("gateway", "SELECT count(*) FROM outbox").unwrap() == "0").await;
    postgres.sql("gateway", "UPDATE teams SET suspended_at = NULL, version = 1").unwrap();
    app.restart().await.unwrap();
    let root = Caller(app.client.with_key(app.client.admin_key()));
    let key = root.with_secret(key.0.key());
    assert_eq!(key.chat("small", &[]).await, 401);

    set_quota(&root, "teams/red", 1).await;
    wait_until(async || root.get("~/teams/red").await["suspended_at"].is_string()).await;
    root.send_ok("PATCH ~/teams/red", json!({ "suspended": false })).await;
    wait_until(async || key.chat("small", &[]).await != 401).await;
    assert_ne!(key.chat("small", &[]).await, 200);
}
