//! Matrix tests of request types and routing features. Most tests change one setting, and then send one request of each
//! type.

mod fixture;
mod interactions;
mod marketplace;
mod probes;

use crate::command::{cli_json, gateway};
use crate::rig::{client_with, usage_rows, wait_until};
use crate::routing_rules::cli;
use crate::websockets::Socket;
use fixture::{Fixture, TEXT, builder, restore_backup};
use probes::{Outcomes, StoredObjects, assert_outcomes, send_all, send_others};
use reqwest::Method;
use serde_json::json;
use support::PostgresServer;

/// A replayed response is served from storage, so a policy that changed after the original request does not apply.
const REPLAY_SUCCEEDS: [(&str, &str); 1] = [("replay", "ok")];

/// Asserts that a caller can read none of the stored objects.
#[track_caller]
fn assert_not_found(outcomes: &Outcomes, replay: &str, compaction: &str) {
    assert_outcomes(outcomes, "404", &[("continuation", "400"), ("compaction", compaction), ("replay", replay)]);
}

#[tokio::test]
async fn stored_objects_are_private_and_every_request_type_obeys_the_model_allowlist() {
    let site = Fixture::start().await;
    let app = &site.app;
    let stored = StoredObjects::create(&site.client).await;
    cli(app, "team create other").await;
    cli(app, "user create lee --team legal --role team_lead").await;
    cli(app, "user create root --role root_admin").await;
    for fields in [
        json!({"name": "outsider", "team": "other"}),
        json!({"name": "lead", "user": "lee", "scopes": ["chat", "admin"]}),
        json!({"name": "admin", "user": "root", "scopes": ["chat", "admin"]}),
    ] {
        assert_not_found(&stored.read(&client_with(app, fields).await).await, "new response", "400");
    }
    assert_outcomes(&stored.read(&site.client).await, "200", &[]);

    let before = site.received();
    let restricted = client_with(app, json!({"name": "restricted", "team": "legal", "models": ["unused"]})).await;
    let outcomes = send_all(&restricted, TEXT).await;
    assert_outcomes(&outcomes, "model_not_allowed", &[("realtime", "403")]);
    assert_eq!(site.received(), before);
}

#[tokio::test]
async fn every_request_type_is_charged_to_its_team_and_stops_at_its_budget() {
    let site = Fixture::start().await;
    cli(&site.app, "team update legal --budget-usd 1000").await;
    assert_outcomes(&send_all(&site.client, TEXT).await, "ok", &[]);
    // The replay has no usage record. The cache, fallback and realtime probes have two each.
    let rows = usage_rows(&site.app.client, 20).await;
    let team = cli(&site.app, "team show legal").await["id"].take();
    assert!(rows.iter().all(|row| row["team_id"] == team), "{rows:?}");
    // Only the failed attempt and the opening of the realtime session are free.
    let free = rows.iter().filter(|row| row["cost_nano_usd"] == 0);
    let mut free: Vec<&str> = free.map(|row| row["pool"].as_str().unwrap()).collect();
    free.sort_unstable();
    assert_eq!(free, ["down", "voice"]);

    cli(&site.app, "team update legal --budget-usd 0.000001").await;
    let before = site.received();
    let outcomes = send_all(&site.client, TEXT).await;
    assert_outcomes(&outcomes, "insufficient_quota", &[("replay", "ok"), ("batch", "paused"), ("realtime", "429")]);
    assert_eq!(site.received(), before);
}

#[tokio::test]
async fn no_request_type_leaves_its_teams_regions() {
    let site = Fixture::start().await;
    cli(&site.app, "team update legal --regions us").await;
    assert_outcomes(&send_all(&site.client, TEXT).await, "ok", &[]);
    let stored = StoredObjects::create(&site.client).await;

    cli(&site.app, "team update legal --regions eu").await;
    let before = site.received();
    let outcomes = send_all(&site.client, TEXT).await;
    assert_outcomes(&outcomes, "region_not_allowed", &[("replay", "ok"), ("realtime", "403")]);
    assert_outcomes(&stored.read(&site.client).await, "200", &[("continuation", "403"), ("compaction", "403")]);
    assert_eq!(site.received(), before);
}

#[tokio::test]
async fn guardrails_redact_and_block_the_text_of_every_request_type() {
    let site = Fixture::start().await;
    let text = "write to ann@example.com";
    cli(&site.app, "guardrail set email redact --team legal").await;
    assert_outcomes(&send_all(&site.client, text).await, "ok", &[]);
    let before = site.received();
    // All 17 probes reach a provider, and the fallback probe reaches two.
    let sent = before.concat();
    assert_eq!((sent.matches("write to <EMAIL_").count(), sent.matches("ann@").count()), (18, 0), "{sent}");

    cli(&site.app, "guardrail set email enforce --team legal --unreadable pass").await;
    assert_outcomes(&send_all(&site.client, text).await, "firewall_blocked", &REPLAY_SUCCEEDS);
    assert_eq!(site.received(), before);
}

#[tokio::test]
async fn stored_objects_follow_renames_and_never_pass_to_a_successor_with_the_same_name() {
    let site = Fixture::start().await;
    let app = &site.app;
    let stored = StoredObjects::create(&site.client).await;
    for line in ["team update legal --name law", "user update ann --name anna", "key update desk --name laptop"] {
        cli(app, line).await;
    }
    let rotated = cli(app, "key rotate laptop --overlap 0s").await;
    let client = site.client.with_key(rotated["key"].as_str().unwrap());
    assert_outcomes(&stored.read(&client).await, "200", &[]);
    assert_outcomes(&send_all(&client, TEXT).await, "ok", &[]);

    cli(app, "team create legal").await;
    cli(app, "user create ann --team legal").await;
    let successor = client_with(app, json!({"name": "desk", "user": "ann"})).await;
    assert_not_found(&stored.read(&successor).await, "new response", "400");
    assert_outcomes(&send_others(&successor, TEXT).await, "ok", &[("cache", "not cached"), ("rule", "not routed")]);

    cli(app, "model delete tokens --yes").await;
    cli(app, "model delete voice --yes").await;
    let deleted = [("embeddings", "model_not_found"), ("realtime", "404")];
    assert_outcomes(&send_others(&client, TEXT).await, "ok", &deleted);

    cli(app, "team delete law --yes").await;
    let before = site.received();
    assert_outcomes(&stored.read(&client).await, "401", &[]);
    assert_outcomes(&send_all(&client, TEXT).await, "invalid_api_key", &[("realtime", "401")]);
    assert_eq!(site.received(), before);
}

#[tokio::test]
async fn a_forgotten_user_loses_open_sessions_stored_responses_and_routing_rules() {
    let site = Fixture::start().await;
    let app = &site.app;
    cli(app, "model rule set routed personal --keys desk --use-model m").await;
    let stored = StoredObjects::create(&site.client).await;
    assert_outcomes(&send_all(&site.client, TEXT).await, "ok", &[]);
    let mut socket = Socket::open(&site.client, "/v1/realtime?model=voice").await.unwrap();

    let erasure = cli(app, "user forget ann --yes").await;
    assert!(erasure["remaining"].to_string().contains("response_cache"), "{erasure}");
    let before = site.received();
    assert_eq!(socket.wait_for("error").await["error"]["code"], "invalid_api_key");
    assert_outcomes(&stored.read(&site.client).await, "401", &[]);
    assert_outcomes(&send_all(&site.client, TEXT).await, "invalid_api_key", &[("realtime", "401")]);
    assert_eq!(site.received().concat().matches(TEXT).count(), before.concat().matches(TEXT).count());
    let rules = json!([{"name": "by-team", "teams": ["legal"], "use_model": "m"}]);
    assert_eq!(cli(app, "model rule list routed").await["rules"], rules);

    // The API key of an end user stays valid, but no longer returns the end user's responses.
    let chat = client_with(app, json!({"name": "webui", "team": "legal", "people_by": "x-person"})).await;
    let body = support::client::chat_body("m", "personal", 20);
    let headers = [("x-person", "bob@example.com"), ("idempotency-key", "once")];
    for count in [1, 2, 2] {
        assert_eq!(chat.chat_with(&body, &headers[..count]).await.unwrap().status, 200);
    }
    cli(app, "user forget bob@example.com --yes").await;
    for count in [1, 2] {
        assert_eq!(chat.chat_with(&body, &headers[..count]).await.unwrap().status, 403);
    }
}

#[tokio::test]
async fn an_export_recreates_the_settings_of_every_request_type_but_no_stored_object() {
    let (site, other) = tokio::join!(Fixture::start(), builder().start());
    let other = other.unwrap();
    cli(&site.app, "model replica share hosted --team legal --percent 50").await;
    let stored = StoredObjects::create(&site.client).await;
    let export = gateway(&site.app.gateway, &["config", "export"]).await.stdout;
    assert!(!String::from_utf8_lossy(&export).contains(TEXT));
    let file = other.gateway.data_dir().with_extension("export");
    std::fs::write(&file, export).unwrap();
    let apply = ["config", "apply", file.to_str().unwrap(), "--yes"];

    assert_eq!(cli_json(&site.app.gateway, &[&apply[..], &["--prune"]].concat()).await["changes"], json!([]));
    assert_outcomes(&stored.read(&site.client).await, "200", &[]);

    cli_json(&other.gateway, &apply).await;
    let client = other.client.with_key(cli(&other, "key rotate desk").await["key"].as_str().unwrap());
    assert_not_found(&stored.read(&client).await, "new response", "400");
    assert_outcomes(&send_all(&client, TEXT).await, "ok", &[]);
    let (_, hosted) = client.admin(Method::GET, "/replicas/hosted", None).await.unwrap();
    assert_eq!(hosted["guarantees"][0]["team"], "legal", "{hosted}");
}

#[tokio::test]
async fn a_backup_restores_the_settings_of_every_request_type_but_no_stored_object() {
    let mut site = Fixture::start().await;
    cli(&site.app, "model replica share hosted --team legal --percent 50").await;
    let stored = StoredObjects::create(&site.client).await;
    assert_outcomes(&send_others(&site.client, "before").await, "ok", &[]);
    let dir = tempfile::tempdir().unwrap();
    let (_node, client) = restore_backup(&mut site.app, &site.client, dir.path()).await;

    // The backup contains the idempotency key, so the request that was already charged does not run again.
    assert_not_found(&stored.read(&client).await, "409", "200");
    // The cache entry from before the backup has no response, so it is filled again.
    assert_outcomes(&send_all(&client, "before").await, "ok", &[("replay", "idempotency_outcome_unknown")]);
    let (_, hosted) = client.admin(Method::GET, "/replicas/hosted", None).await.unwrap();
    assert_eq!(hosted["guarantees"][0]["team"], "legal", "{hosted}");
}

#[tokio::test]
async fn during_a_database_outage_only_stored_objects_are_unavailable_and_policy_still_applies() {
    let mut postgres = PostgresServer::start().unwrap();
    let url = postgres.create_database("gateway").unwrap();
    let site = Fixture::start_with(builder().set("identity.database_url", url)).await;
    let client = &site.client;
    cli(&site.app, "guardrail set email enforce --team legal --unreadable pass").await;
    let stored = StoredObjects::create(client).await;
    assert_outcomes(&stored.read(client).await, "200", &[]);

    postgres.kill().unwrap();
    assert_outcomes(&stored.read(client).await, "503", &[("compaction", "200"), ("replay", "200")]);
    let unavailable = [("batch", "overloaded"), ("file", "overloaded")];
    let mut outcomes = send_all(client, TEXT).await;
    // The cache stops when its settings expire, which takes up to five seconds.
    assert!(matches!(outcomes.remove("cache").as_deref(), Some("ok" | "not cached")));
    assert_outcomes(&outcomes, "ok", &[unavailable[0], unavailable[1], ("response", "not stored")]);
    assert_outcomes(&send_all(client, "write to ann@example.com").await, "firewall_blocked", &unavailable);

    postgres.restart().unwrap();
    wait_until(async || stored.read(client).await.values().all(|status| status == "200")).await;
}

#[tokio::test]
async fn oversized_input_of_every_request_type_reaches_no_provider() {
    let limited = builder().set("http.max_body_bytes", 50_000).set("http.max_upload_bytes", 50_000);
    let site = Fixture::start_with(limited).await;
    let outcomes = send_all(&site.client, &"oversized ".repeat(6_000)).await;
    assert_outcomes(&outcomes, "request_too_large", &[("file", "400 file_id")]);
    assert_eq!(site.received(), [""; 0]);
    assert_outcomes(&send_all(&site.client, TEXT).await, "ok", &[]);
}
