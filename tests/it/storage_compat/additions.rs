//! Tests the objects that releases store since 0.3.0, such as invitations, budget requests and SCIM users.
//!
//! Most of them expire, so the node's clock shows the time of the recording.

use super::{client_for, config, lost, recorded_state, start_at};
use crate::access::company::{Caller, assert_rejected};
use crate::rig::wait_until;
use serde_json::{Value, json};
use std::path::Path;
use support::client::chat_body;
use support::{Config, PostgresServer, StorageFixture, Upstream};

const SCIM_TOKEN: &str = "scim-stored-0123456789abcdef0123456789abcdef";

/// Returns each fixture that has additions, with the state in its file `name`.
fn recordings(name: &str) -> Vec<(Value, StorageFixture)> {
    let all = StorageFixture::all().unwrap().into_iter().map(|stored| (recorded_state(&stored, name), stored));
    let recordings: Vec<_> = all.filter(|(then, _)| then["additions"].is_object()).collect();
    assert!(!recordings.is_empty());
    recordings
}

fn with_directory(data: &Path, upstream: &Upstream) -> Config {
    config(data, &upstream.base_url())
        .set("issuers.company.issuer", upstream.base_url())
        .set("issuers.company.audiences", vec!["tokligence"])
        .set("issuers.company.scim_token", SCIM_TOKEN)
}

/// Checks the additions that are stored in the database.
async fn assert_additions_work(root: &Caller, additions: &Value) {
    // A node loads the catalog and the alert settings in the background.
    wait_until(async || root.get("~/catalog").await["version"] == 1).await;
    wait_until(async || root.get("~/alert-rules").await["rules"][0].is_object()).await;
    let mut missing = Vec::new();
    for (path, recorded) in additions["seen"].as_object().unwrap() {
        lost(recorded, &root.get(&format!("~{path}")).await, path, &mut missing);
    }
    for (path, recorded) in additions["scim"].as_object().unwrap() {
        lost(recorded, &root.with_secret(SCIM_TOKEN).get(path).await, path, &mut missing);
    }
    assert!(missing.is_empty(), "{}", missing.join("\n"));
    assert_eq!(root.get("~/builtin-prices").await["fallback"], true);

    let invited = root.key(&format!("POST {}", additions["invitation"].as_str().unwrap()), Value::Null).await;
    assert_eq!(invited.get("/me").await["user"], "cy@example.com");
    assert_eq!(root.with_tokens(&additions["tokens"]).get("/me").await["user"], "bo@example.com");
    assert_eq!(root.refresh(&additions["tokens"]).await.status, 200);

    let pending = root.get("~/budget-requests").await["requests"][0]["id"].clone();
    root.send_ok(&format!("POST ~/budget-requests/{}/approve", pending.as_str().unwrap()), Value::Null).await;
    let budget = root.get("~/quotas/key:subteam").await["quotas"][0]["limit"].clone();
    assert_eq!(budget, json!(9_000_000_000_u64), "$5 and two increases of $2");
}

#[tokio::test]
async fn the_additions_in_a_data_directory_still_work() {
    let upstream = Upstream::start().await;
    for (then, stored) in recordings("seen.json") {
        let additions = &then["additions"];
        let dir = tempfile::tempdir().unwrap();
        let data = dir.path().join("data");
        stored.unpack(&data).unwrap();
        let (_node, root, _clock) = start_at(&additions["at"], &data, with_directory(&data, &upstream)).await;
        assert_additions_work(&root, additions).await;
        let client = |name| client_for(&root.0, &then["keys"], name);
        // The subteam has used up the quota of its parent.
        assert_rejected(&client("subteam").chat(&chat_body("quick", "more", 20)).await.unwrap(), 429, "research");
        let file = format!("GET /v1/files/{}/content", additions["file"].as_str().unwrap());
        assert_eq!(Caller(client("lent")).send(&file, &Value::Null, &[]).await.body, "stored-file-content");
        root.send_ok("PUT ~/circuits/slow", json!({ "state": "closed" })).await;
        assert_eq!(client("app").chat(&chat_body("slow", "more", 20)).await.unwrap().status, 200);
        assert_eq!(upstream.calls().last().unwrap().header("authorization"), Some("Bearer stored-target-key"));
    }
}

#[tokio::test]
async fn the_additions_in_a_postgres_database_still_work() {
    let server = PostgresServer::start().unwrap();
    let upstream = Upstream::start().await;
    for (number, (then, stored)) in recordings("postgres.json").into_iter().enumerate() {
        let name = format!("stored{number}");
        let url = server.create_database(&name).unwrap();
        server.restore(&name, &stored.text("postgres.sql").unwrap()).unwrap();
        let dir = tempfile::tempdir().unwrap();
        let data = dir.path().join("data");
        let config = with_directory(&data, &upstream).set("identity.database_url", url);
        let (_node, root, _clock) = start_at(&then["additions"]["at"], &data, config).await;
        assert_additions_work(&root, &then["additions"]).await;
    }
}
