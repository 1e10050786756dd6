//! Transactions that hold locks, or never end, delay neither offboarding nor revocation.

use super::{Directory, SETTINGS, TOKEN, members, person};
use crate::access::company::{Caller, Company, employee};
use crate::access::issuer::Issuer;
use crate::rig::{GATEWAYD, wait_until};
use serde_json::{Value, json};
use std::sync::Arc;
use support::{ClusterBuilder, PostgresServer};
use tokio::task::JoinHandle;

fn sessions(postgres: &PostgresServer, condition: &str) -> usize {
    let query = format!("SELECT count(*) FROM pg_stat_activity WHERE {condition}");
    postgres.sql("postgres", &query).unwrap().parse().unwrap()
}

/// Runs `statement` in a transaction that stays open until [`release_locks`].
async fn hold_locks(postgres: &Arc<PostgresServer>, statement: &str) {
    let holder = postgres.clone();
    let statements = format!("BEGIN; {statement}; SELECT pg_sleep(120)");
    drop(tokio::task::spawn_blocking(move || holder.sql("gateway", &statements)));
    wait_until(async || sessions(postgres, "wait_event = 'PgSleep'") == 1).await;
}

fn release_locks(postgres: &PostgresServer) {
    postgres
        .sql("postgres", "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE wait_event = 'PgSleep'")
        .unwrap();
}

/// Releases the locks if the test fails too, because the runtime waits for the thread that holds them.
struct Locks(Arc<PostgresServer>);

impl Drop for Locks {
    fn drop(&mut self) {
        release_locks(&self.0);
    }
}

fn spawn_request(caller: &Caller, route: &'static str, body: Value) -> JoinHandle<u16> {
    let caller = caller.clone();
    tokio::spawn(async move { caller.send(route, &body, &[]).await.status })
}

async fn start() -> (Locks, Company, Directory) {
    let postgres = Arc::new(PostgresServer::start().unwrap());
    let url = postgres.create_database("gateway").unwrap();
    let company = Company::start_with(SETTINGS, |app| app.set("identity.database_url", url)).await;
    let directory = Directory::new(&company);
    (Locks(postgres), company, directory)
}

#[tokio::test]
async fn a_node_that_freezes_in_a_transaction_loses_its_locks() {
    let locks = Locks(Arc::new(PostgresServer::start().unwrap()));
    let postgres = &locks.0;
    let issuer = Issuer::start().await;
    let cluster =
        ClusterBuilder::new(GATEWAYD, 3).pool("small", |pool| pool).set("issuers.company", issuer.table(SETTINGS));
    let cluster =
        cluster.set("identity.database_url", postgres.create_database("gateway").unwrap()).start().await.unwrap();
    let leader = cluster.leader().await.unwrap() - 1;
    let frozen = (leader + 1) % 3;
    let directory = Directory(Caller(cluster.clients[leader].with_key(TOKEN)));
    let ann = directory.create("/Users", person("ann")).await;

    // The group's transaction waits at its last statement, by which time it has locked the directory and Ann.
    hold_locks(postgres, "LOCK TABLE audit_events IN EXCLUSIVE MODE").await;
    let group = json!({ "displayName": "all", "members": members(&[&ann]) });
    let push = spawn_request(&Caller(cluster.clients[frozen].with_key(TOKEN)), "POST /scim/v2/Groups", group);
    let is_pushing = "query LIKE 'INSERT INTO audit_events%' AND wait_event = 'relation'";
    wait_until(async || sessions(postgres, is_pushing) == 1).await;
    cluster.nodes[frozen].pause().unwrap();
    release_locks(postgres);

    directory.set_active(&ann, false).await;
    directory.create("/Users", person("bob")).await;
    cluster.nodes[frozen].resume().unwrap();
    assert!([503, 504].contains(&push.await.unwrap()));
    assert_eq!(directory.expect(200, "GET /Groups", Value::Null).await["totalResults"], 0);
}

#[tokio::test]
async fn access_can_be_ended_while_other_work_waits_on_every_connection_that_it_can_get() {
    let (locks, company, directory) = start().await;
    let root = &company.root;
    let ann = directory.create("/Users", person("ann")).await;
    let mut keys = Vec::new();
    for name in ["bob", "cy"] {
        directory.create("/Users", person(name)).await;
    }
    for name in ["ann", "bob", "cy"] {
        keys.push(root.key("POST ~/keys", json!({ "name": name, "user": name })).await);
    }
    for name in ["leaked", "paused"] {
        keys.push(root.key("POST ~/keys", json!({ "name": name })).await);
    }
    hold_locks(&locks.0, "LOCK TABLE scim_activity IN EXCLUSIVE MODE; UPDATE teams SET name = name").await;
    let mut waiting = Vec::new();
    for number in 0..8 {
        waiting.push(spawn_request(root, "PATCH ~/teams/red", json!({ "rpm": 60 })));
        waiting.push(spawn_request(&directory.0, "POST /scim/v2/Users", person(&format!("new{number}"))));
    }
    wait_until(async || sessions(&locks.0, "wait_event_type = 'Lock'") >= 5).await;

    assert!(root.send_ok("DELETE ~/keys/leaked", Value::Null).await["pending"].is_null());
    root.send_ok("PATCH ~/keys/paused", json!({ "suspended": true })).await;
    root.send_ok("PATCH ~/users/bob", json!({ "suspended": true })).await;
    root.send_ok("DELETE ~/users/cy", Value::Null).await;
    directory.set_active(&ann, false).await;
    for key in &keys {
        assert_eq!(key.status("GET /v1/models").await, 401);
    }
    // The locks are still held, so only a timeout can end these requests.
    for request in waiting {
        assert_eq!(request.await.unwrap(), 503);
    }
}

#[tokio::test]
async fn a_valid_token_that_cannot_be_stored_gets_503_and_works_afterward() {
    let (locks, company, directory) = start().await;
    let ann = directory.create("/Users", person("ann")).await;
    directory.create_group("red", &[&ann]).await;
    let token = company.token(&employee("ann", &[]));
    hold_locks(&locks.0, "LOCK TABLE api_keys IN EXCLUSIVE MODE").await;
    assert_eq!(token.chat("small", &[]).await, 503);
    release_locks(&locks.0);
    assert_eq!(token.chat("small", &[]).await, 200);
}
