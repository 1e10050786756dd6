//! Tests that this build can open everything that earlier builds stored, without losing data.
//!
//! `tests/golden/stored` has one folder per release, named after its commit. `tests/upgrade/record.py` records it.

mod additions;
mod killed;

use crate::access::company::Caller;
use crate::command::{GATEWAY, output_text};
use crate::rig::{GATEWAYD, wait_until};
use reqwest::Method;
use serde_json::{Map, Value};
use std::path::Path;
use support::client::chat_body;
use support::{Config, GatewayBuilder, GatewayClient, GatewayProcess, Pool, PostgresServer, StorageFixture, WallClock};

const ADMIN_KEY: &str = "adm_stored-0123456789abcdef0123456789abcdef";

/// The URL of an upstream that is never called.
const UNUSED_UPSTREAM: &str = "http://127.0.0.1:9";

/// The admin API paths of the state that an administrator can see.
const STATE_PATHS: [&str; 15] = [
    "/keys?revoked=true",
    "/users",
    "/teams",
    "/prices",
    "/pools",
    "/quotas",
    "/circuits",
    "/usage?format=json",
    "/sessions",
    "/firewall",
    "/time-rules",
    "/profiles",
    "/caches",
    "/config/history",
    "/batches",
];

/// The fields that change over time, differ from day to day, or contain the node's address.
const VOLATILE_FIELDS: [&str; 19] = [
    "$ref",
    "location",
    "as_of",
    "spend",
    "used",
    "used_before",
    "left",
    "pending",
    "remaining",
    "resets_at",
    "window",
    "in_use",
    "usage",
    "utilization",
    "last_used_at",
    "last_used_on",
    "in_force",
    "next",
    "next_at",
];

/// Returns the configuration of the node that reads the data, which has the models of the node that wrote it.
///
/// Retention periods are very long, so that data that normally expires after hours is still there.
fn config(data: &Path, upstream: &str) -> Config {
    let loopback = |name: &str| Pool::new(name, "").set("dialect", "loopback").rps(10_000);
    Config::one_node(data, ADMIN_KEY)
        .set("batches.retention_days", 3_650)
        .set("cluster.snapshot_entries", 50)
        .set("idempotency.ttl_hours", 1_000_000)
        .set("responses.retention_hours", 1_000_000)
        .set("circuit.failures", 3)
        .pool(loopback("quick").tokens_per_sec(1_000_000).concurrent(500))
        .pool(loopback("shared").tokens_per_sec(1_000_000).set("degraded_mode", "fair_share"))
        .pool(Pool::new("slow", upstream).rps(100).concurrent(7))
}

async fn start(data: &Path, config: Config) -> (GatewayProcess, GatewayClient) {
    launch(GatewayBuilder::serve(GATEWAYD, data, config)).await
}

/// Returns a clock that shows one minute after `recorded_at`, so that quotas have not been reset since then.
fn clock_at(recorded_at: &Value) -> WallClock {
    let recorded_at: jiff::Timestamp = recorded_at.as_str().unwrap().parse().unwrap();
    let clock = WallClock::new().unwrap();
    clock.set_offset(recorded_at.as_second() + 60 - jiff::Timestamp::now().as_second()).unwrap();
    clock
}

async fn start_at(recorded_at: &Value, data: &Path, config: Config) -> (GatewayProcess, Caller, WallClock) {
    let clock = clock_at(recorded_at);
    let builder = GatewayBuilder::serve(GATEWAYD, data, config);
    let (node, client) =
        launch(clock.env().iter().fold(builder, |builder, (name, value)| builder.env(name, value))).await;
    (node, Caller(client.with_key(ADMIN_KEY)), clock)
}

async fn launch(builder: GatewayBuilder) -> (GatewayProcess, GatewayClient) {
    let node = builder.start().await.unwrap();
    let client = GatewayClient::new(&node.base_url(), "", ADMIN_KEY);
    // On a slow machine, the node is ready before its migration has finished.
    wait_until(async || client.admin(Method::GET, "/keys", None).await.unwrap().0 != 503).await;
    (node, client)
}

async fn admin_state(client: &GatewayClient) -> Value {
    let mut seen = Map::new();
    for path in STATE_PATHS {
        let (status, body) = client.admin(Method::GET, path, None).await.unwrap();
        assert_eq!(status, 200, "{path}: {body}");
        seen.insert(path.to_owned(), body);
    }
    Value::Object(seen)
}

/// Appends to `lost` every value in `recorded` that is missing or different in `now`. New values are ignored.
fn lost(recorded: &Value, now: &Value, at: &str, lost: &mut Vec<String>) {
    match (recorded, now) {
        (Value::Object(recorded), Value::Object(now)) => {
            for (name, recorded) in recorded.iter().filter(|(name, _)| !VOLATILE_FIELDS.contains(&name.as_str())) {
                self::lost(recorded, now.get(name).unwrap_or(&Value::Null), &format!("{at}.{name}"), lost);
            }
        }
        (Value::Array(recorded), Value::Array(now)) if recorded.len() <= now.len() => {
            for (place, recorded) in recorded.iter().enumerate() {
                // Match by ID or name, because new entries may appear between the old entries.
                let field = ["id", "name"].into_iter().find(|field| recorded[field].is_string());
                let same = field.and_then(|field| now.iter().find(|now| now[field] == recorded[field]));
                self::lost(recorded, same.unwrap_or(&now[place]), &format!("{at}[{place}]"), lost);
            }
        }
        _ if recorded == now => {}
        _ => lost.push(format!("{at}: {now} instead of {recorded}")),
    }
}

fn client_for(client: &GatewayClient, keys: &Value, name: &str) -> GatewayClient {
    client.with_key(keys[name].as_str().unwrap())
}

/// Returns the results of a Message Batch as text.
async fn batch_results(client: &GatewayClient, id: &str) -> String {
    let path = format!("/v1/messages/batches/{id}/results");
    client.request(Method::GET, &path).send().await.unwrap().text().await.unwrap()
}

/// Returns the recorded state, except for limits that a time rule sets now, or set at the time of recording.
/// Call this after reading the current state, because a rule can take effect at any moment after the node starts.
async fn without_scheduled_limits(client: &GatewayClient, recorded: &Value) -> Value {
    let mut recorded = recorded["seen"].clone();
    let rules = client.admin(Method::GET, "/time-rules", None).await.unwrap().1;
    let rules = [rules, recorded["/time-rules"].clone()];
    let rules = rules.iter().filter_map(|rules| rules["time_rules"].as_array()).flatten();
    let in_force = rules.filter(|rule| rule["in_force"] == true);
    let set: Vec<&Value> = in_force.flat_map(|rule| rule["set"].as_array().unwrap()).map(|set| &set["of"]).collect();
    let pools = recorded.pointer_mut("/~1pools/pools").and_then(Value::as_array_mut).into_iter().flatten();
    for pool in pools.filter(|pool| set.contains(&&pool["model"])) {
        pool.as_object_mut().unwrap().retain(|name, _| name != "version" && name != "set_by");
        for (_, part) in
            pool.as_object_mut().unwrap().iter_mut().filter(|(name, _)| *name == "limits" || *name == "sources")
        {
            let scheduled = ["rps", "rpm", "burst_requests", "requests"];
            part.as_object_mut().unwrap().retain(|name, _| !scheduled.contains(&name.as_str()));
        }
    }
    recorded
}

async fn assert_nothing_lost(client: &GatewayClient, recorded: &Value) {
    let mut missing = Vec::new();
    let now = admin_state(client).await;
    lost(&without_scheduled_limits(client, recorded).await, &now, "", &mut missing);
    assert!(missing.is_empty(), "{}", missing.join("\n"));
    let app = client_for(client, &recorded["keys"], "app");
    assert_eq!(app.chat(&chat_body("quick", "more", 20)).await.unwrap().status, 200);
    assert_eq!(
        client_for(client, &recorded["keys"], "revoked").chat(&chat_body("quick", "x", 9)).await.unwrap().status,
        401
    );
    let id = recorded["again"]["response"]["id"].as_str().unwrap();
    let response = app.send(app.request(Method::GET, &format!("/v1/responses/{id}"))).await.unwrap();
    assert_eq!(response.json()["output"], recorded["again"]["response"]["output"]);
}

/// A default that changes bills or expires keys applies only to clusters that were created with it.
async fn assert_defaults_are_unchanged(stored: &StorageFixture, client: &GatewayClient, database_url: &str) {
    let release = stored.path("");
    let (list_prices, fallback_prices, away_days) = match release.file_name().unwrap().to_str().unwrap() {
        "93975bf" | "c22e63d" | "8aec84b" => (false, false, 0),
        "af0c3911" => (true, false, 30),
        _ => (true, true, 30),
    };
    wait_until(async || {
        let prices = client.admin(Method::GET, "/builtin-prices", None).await.unwrap().1;
        prices["enabled"] == list_prices && prices["fallback"] == fallback_prices
    })
    .await;
    let identity = store::identity::Identity::open(database_url).await.unwrap();
    assert_eq!(identity.default_away_days().await.unwrap(), away_days, "{}", release.display());
}

fn sqlite_url(data: &Path) -> String {
    format!("sqlite:{}/identity.db", data.display())
}

/// The data of every release is served at level 8. Only an operator ends the rollback to 0.3.0, and is reminded to.
async fn assert_serving_level(client: &GatewayClient) {
    assert_eq!(client.admin(Method::GET, "/cluster", None).await.unwrap().1["level"], 8);
    let findings = async || client.admin(Method::GET, "/doctor", None).await.unwrap().1["findings"].to_string();
    wait_until(async || findings().await.contains("upgrade_pending")).await;
}

fn recorded_state(stored: &StorageFixture, name: &str) -> Value {
    let mut state: Value = serde_json::from_str(&stored.text(name).unwrap()).unwrap();
    // A guardrail's `title` was never stored, and the admin API no longer has it.
    for rule in state.pointer_mut("/seen/~1firewall/rules").and_then(Value::as_array_mut).into_iter().flatten() {
        rule.as_object_mut().unwrap().remove("title");
    }
    state
}

#[tokio::test]
async fn a_data_directory_from_an_earlier_build_opens_without_loss() {
    for stored in StorageFixture::all().unwrap() {
        let then = recorded_state(&stored, "seen.json");
        let dir = tempfile::tempdir().unwrap();
        let data = dir.path().join("data");
        stored.unpack(&data).unwrap();
        let (_node, client) = start(&data, config(&data, UNUSED_UPSTREAM)).await;
        assert_serving_level(&client).await;
        assert_nothing_lost(&client, &then).await;
        assert_defaults_are_unchanged(&stored, &client, &sqlite_url(&data)).await;
        let app = client_for(&client, &then["keys"], "app");
        let headers = [("idempotency-key", "k-1")];
        let once = app.chat_with(&chat_body("quick", "once", 20), &headers).await.unwrap();
        assert_eq!(once.json(), then["again"]["once"], "the response under an idempotency key");
        // The first two releases had neither batches nor added models.
        if let Some(id) = then["batch"]["id"].as_str() {
            let lent = client_for(&client, &then["keys"], "lent");
            assert_eq!(batch_results(&lent, id).await, then["batch"]["results"].as_str().unwrap());
            assert_eq!(lent.chat(&chat_body("short", "more", 20)).await.unwrap().status, 200);
        }
    }
}

#[tokio::test]
async fn a_backup_of_an_earlier_build_is_restored() {
    for stored in StorageFixture::all().unwrap() {
        let then = recorded_state(&stored, "seen.json");
        let dir = tempfile::tempdir().unwrap();
        let data = dir.path().join("data");
        let file = dir.path().join("node.toml");
        let config = config(&data, UNUSED_UPSTREAM);
        std::fs::write(&file, config.to_toml()).unwrap();
        let backup = stored.path("ledger.backup");
        let restore = ["cluster", "restore", backup.to_str().unwrap(), "--config", file.to_str().unwrap()];
        let output = tokio::process::Command::new(GATEWAY).args(restore).arg("--yes").output().await.unwrap();
        assert_eq!(output.status.code(), Some(0), "{}", output_text(&output));
        let (_node, client) = start(&data, config).await;
        assert_serving_level(&client).await;
        let mut missing = Vec::new();
        let mut paths = vec!["/pools", "/circuits"];
        // The backups of the first two releases contain only the ledger.
        if then["seen"].get("/profiles").is_some() {
            paths.extend(["/keys?revoked=true", "/users", "/teams", "/prices", "/profiles", "/caches", "/firewall"]);
            assert_defaults_are_unchanged(&stored, &client, &sqlite_url(&data)).await;
        }
        for path in paths {
            let now = client.admin(Method::GET, path, None).await.unwrap().1;
            lost(&without_scheduled_limits(&client, &then).await[path], &now, path, &mut missing);
        }
        assert!(missing.is_empty(), "{}", missing.join("\n"));
    }
}

#[tokio::test]
async fn a_postgres_database_from_an_earlier_build_migrates_without_loss() {
    let server = PostgresServer::start().unwrap();
    for (number, stored) in StorageFixture::all().unwrap().into_iter().enumerate() {
        let name = format!("stored{number}");
        let url = server.create_database(&name).unwrap();
        server.restore(&name, &stored.text("postgres.sql").unwrap()).unwrap();
        let mut then = recorded_state(&stored, "postgres.json");
        // This state is stored in the ledger, not in the database.
        for path in ["/pools", "/circuits", "/quotas", "/sessions", "/firewall", "/time-rules", "/config/history"] {
            then["seen"].as_object_mut().unwrap().remove(path);
        }
        let dir = tempfile::tempdir().unwrap();
        let data = dir.path().join("data");
        let config = config(&data, UNUSED_UPSTREAM).set("identity.database_url", url.clone());
        let (_node, client) = start(&data, config).await;
        assert_nothing_lost(&client, &then).await;
        assert_defaults_are_unchanged(&stored, &client, &url).await;
    }
}
