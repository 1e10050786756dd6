//! Runs the MCP queries on SQLite and PostgreSQL.

use super::*;
use crate::identity::{KeyRef, KeySettings, LimitsChange, OwnerSettings};
use ledger::model::{ScopeKind, UserId};
use std::collections::BTreeSet;

async fn stored(identity: &Identity) -> StoredMcpServer {
    identity.mcp_server("docs").await.unwrap().unwrap()
}

async fn check_catalogs(identity: &Identity, server: &McpDefinition) {
    let actor = Actor::root();
    for (catalog, is_changed) in [("first", true), ("first", false), ("second", true)] {
        let version = stored(identity).await.version;
        assert_eq!(identity.record_mcp_check(server, Some(catalog), None).await.unwrap(), is_changed);
        assert_eq!(stored(identity).await.version > version, is_changed);
    }
    identity.record_mcp_check(server, None, Some("down")).await.unwrap();
    let outdated = McpDefinition { settings_version: 0, ..server.clone() };
    assert!(!identity.record_mcp_check(&outdated, Some("late"), None).await.unwrap());
    assert_eq!(identity.mcp_statuses().await.unwrap()["docs"].error.as_deref(), Some("down"));
    let before = stored(identity).await;
    assert_eq!((before.accepted.as_deref(), before.latest.as_deref()), (Some("first"), Some("second")));
    identity.accept_mcp_catalog(&before, "second", &actor, &json!({})).await.unwrap();
    let stale = identity.accept_mcp_catalog(&before, "other", &actor, &json!({})).await;
    assert!(matches!(stale, Err(StoreError::Conflict { .. })));
    let stale = identity.update_mcp_server([&outdated, server], true, &actor, &json!({})).await;
    assert!(matches!(stale, Err(StoreError::Conflict { .. })));
}

async fn check_profile_grant(identity: &Identity, server: &McpDefinition) {
    let actor = Actor::root();
    let mut limits = LimitsChange::default();
    limits.set("rpm", Some(5));
    identity.set_profile("dev", &limits, None, &actor).await.unwrap();
    let new = KeySettings { profile: "dev".to_owned(), ..KeySettings::named("app") };
    let (key, _) = identity.create_key(&new, None, &actor).await.unwrap();
    let subject = McpSubject::Profile("dev".to_owned());
    let after = BTreeSet::from(["echo".to_owned()]);
    let change = GrantChange { subject: &subject, label: "", verb: "grant", before: &BTreeSet::new(), after: &after };
    identity.change_mcp_grant(server, change, &actor).await.unwrap();
    assert_eq!(stored(identity).await.grants, [(subject.clone(), "echo".to_owned())]);
    let key_ref = KeyRef::Id(key.caller.key_id());
    let granted = identity.key(&key_ref).await.unwrap();
    assert!(!McpSubject::for_caller(&key.caller).any(|known| known == subject));
    assert!(McpSubject::for_caller(&granted.caller).any(|known| known == subject));
    assert_eq!((granted.version, granted.limits.rpm), (key.version + 1, 5));
    identity.revoke_key(&key_ref, &actor).await.unwrap();
    identity.remove_profile("dev", &actor).await.unwrap();
    assert_eq!(stored(identity).await.grants, []);
    assert!(identity.change_mcp_grant(server, change, &actor).await.is_err());
}

async fn check_tokens(identity: &Identity, server: &McpDefinition) {
    let actor = Actor::root();
    let new = OwnerSettings::named(ScopeKind::User, "ann");
    let user = identity.create_owner(new, None, &actor).await.unwrap();
    assert!(!identity.set_mcp_token(server, UserId(user.scope.id), None, &actor).await.unwrap());
    assert!(identity.set_mcp_token(server, UserId(user.scope.id), Some("a"), &actor).await.unwrap());
    let old = stored(identity).await;
    let mut new = old.clone();
    new.tokens[0].token = "b".to_owned();
    identity.reencrypt_mcp_server(&old, &new).await.unwrap();
    let before = stored(identity).await;
    assert_eq!(before.tokens, new.tokens);
    identity.remove_owner(&user, &actor).await.unwrap();
    let after = stored(identity).await;
    assert!(after.tokens.is_empty() && after.version > before.version);
    assert!(identity.set_mcp_token(server, UserId(user.scope.id), Some("c"), &actor).await.is_err());
}

#[tokio::test]
async fn mcp_servers_round_trip_on_both_databases() {
    let dir = tempfile::tempdir().unwrap();
    let postgres = support::PostgresServer::start().unwrap();
    for url in [format!("sqlite:{}", dir.path().join("i.db").display()), postgres.create_database("mcp").unwrap()] {
        let identity = Identity::open(&url).await.unwrap();
        let server = McpDefinition { id: [1; 16], name: "docs".to_owned(), settings_version: 1, ..Default::default() };
        identity.create_mcp_server(&server, &Actor::root(), &json!({})).await.unwrap();
        let twin = McpDefinition { id: [2; 16], ..server.clone() };
        let conflict = identity.create_mcp_server(&twin, &Actor::root(), &json!({})).await;
        assert!(matches!(conflict, Err(StoreError::Conflict { .. })));
        check_catalogs(&identity, &server).await;
        check_profile_grant(&identity, &server).await;
        check_tokens(&identity, &server).await;
        identity.remove_mcp_server(&server, &Actor::root()).await.unwrap();
        assert_eq!(identity.mcp_server("docs").await.unwrap(), None);

        let database = identity.database();
        for (session, now_us, winner) in [("a", 1, "a"), ("b", 2, "a"), ("c", 11, "c")] {
            assert_eq!(database.insert_mcp_session("k", session, now_us, now_us + 10).await.unwrap(), winner);
        }
        database.delete_mcp_session("k", "a").await.unwrap();
        assert_eq!(database.mcp_session("k", 12).await.unwrap().as_deref(), Some("c"));
        database.purge_mcp_sessions(21).await.unwrap();
        assert_eq!(database.mcp_session("k", 12).await.unwrap(), None);
    }
}
