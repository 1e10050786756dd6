//! Tests that call the admin routes with HTTP requests.

use crate::routes::models::definitions;
use crate::{Admin, AdminKey, Capacity, router};
use axum::Router;
use axum::body::Body;
use engine::admission::{Admission, Options};
use engine::marketplace::Marketplace;
use engine::observability::metrics::Metrics;
use engine::{App, Parts, ResponseStoreHandle};
use gateway_config::Config;
use gateway_config::{Dialect, Pool, Secret, Target};
use ledger::model::{Epoch, Incarnation, KeyId, NodeId, Priority};
use raft::Replica;
use raft::group::{Group, Settings};
use serde_json::{Value, json};
use std::sync::Arc;
use store::db::sql::sql;
use store::identity::Identity;
use store::price_book::PriceBook;
use store::usage::{CallId, Intent, Journal, JournalOptions, RequestId, SettledAttempt, Shipper, Status};
use tower::ServiceExt;

mod directory;
mod doctor;
mod events;
mod firewall;
mod prices;
mod target_keys;
mod time_rules;

const KEY: &str = "adm_the-admin-key";

/// A single-node cluster, assembled in the same way as in `gatewayd`.
struct Fixture {
    dir: tempfile::TempDir,
    router: Router,
    identity: Identity,
    group: Group<Replica>,
    leader: raft::Leader,
}

fn config() -> Config {
    let mut config = Config::default();
    config.scheduling.default_priority = 6;
    config.usage.low_disk_percent = 0;
    let pools = &mut config.provider.local.pools;
    for model in ["m", "org/model-*"] {
        pools.insert(model.to_owned(), Pool { dialect: Dialect::Loopback, ..Pool::default() });
    }
    let name = "east".to_owned();
    let base_url = "http://127.0.0.1:1/v1".to_owned();
    let api_key = Secret::new("sk-first");
    let targets = vec![Target { name, base_url, api_key, ..Target::default() }];
    pools.insert("gpt-4".to_owned(), Pool { targets, ..Pool::default() });
    config
}

impl Fixture {
    async fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let config = config();
        let identity = Identity::open(&format!("sqlite:{}/i.db", dir.path().display())).await.unwrap();
        let settings = Settings { jobs: identity.jobs().clone(), ..Settings::new(dir.path(), 1) };
        let group = Group::start(settings, Replica::new()).await.unwrap();
        let journal = Journal::open(&dir.path().join("journal"), &JournalOptions::default()).unwrap();
        let options = Options::from_config(&config);
        let options = Options { node: NodeId(1), start_number: 1, data_dir: dir.path().to_owned(), ..options };
        let (admission, ledger) = Admission::start(group.clone(), options, &journal).await.unwrap();
        let capacity = Arc::new(Capacity::new(ledger));
        let leader = capacity.leader.clone();
        let prices = Arc::new(PriceBook::from_configured(config.prices.clone()));
        let parts = Parts {
            marketplace: Marketplace::disabled(),
            node: NodeId(1),
            admission,
            identity: identity.clone(),
            journal,
            limit_status: capacity.clone(),
            circuits: capacity.start_circuits(&config.circuit),
            data_dir: dir.path().to_owned(),
            capture_dir: dir.path().join("captures"),
            response_store: ResponseStoreHandle::disabled(),
            prices: prices.clone(),
            metrics: Arc::new(Metrics::new(10).unwrap()),
            duplicates: engine::observability::duplicate_instances::DuplicateInstances::default(),
            webhook: None,
        };
        let app = App::new(&config, parts).unwrap();
        let admin = Admin::start(AdminKey::new(KEY), &config, app.clone(), capacity, prices, dir.path()).await;
        Self { dir, router: api::router(app).merge(router(admin)), identity, group, leader }
    }

    async fn raw(&self, method: &str, path: &str, key: Option<&str>, body: impl Into<Body>) -> (u16, String) {
        let mut request = http::Request::builder().method(method).uri(format!("/api/v1/admin{path}"));
        if let Some(key) = key {
            request = request.header("authorization", key);
        }
        let response = self.router.clone().oneshot(request.body(body.into()).unwrap()).await.unwrap();
        let status = response.status().as_u16();
        let body = axum::body::to_bytes(response.into_body(), usize::MAX).await.unwrap();
        (status, String::from_utf8(body.to_vec()).unwrap())
    }

    async fn call(&self, method: &str, path: &str, body: Value) -> (u16, Value) {
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let (status, text) = self.raw(method, path, Some(&format!("Bearer {KEY}")), body).await;
        (status, serde_json::from_str(&text).unwrap())
    }

    async fn get(&self, path: &str) -> (u16, Value) {
        self.call("GET", path, Value::Null).await
    }

    async fn used(&self, count: u8) {
        let journal = Journal::open(&self.dir.path().join("usage"), &JournalOptions::default()).unwrap();
        for number in 0..count {
            let intent = Intent {
                call: CallId::from(RequestId([number; 16])),
                incarnation: Incarnation(1),
                pool: "p".into(),
                model: "m".into(),
                target: "a,b".into(),
                key_id: KeyId([1; 16]),
                user: None,
                team: None,
                session: None,
                tag: None,
                priority: Priority(5),
                tokens_reserved: 10,
                cost_reserved_nano_usd: 0,
                counted: Default::default(),
                reservation: 0,
                epoch: Epoch::default(),
                spent: 0,
                served: None,
                started_wall_us: 1_790_000_000_000_000 + u64::from(number) * 1_000_000,
            };
            let settled = SettledAttempt {
                status: Status::Ok,
                prompt_tokens: 1,
                completion_tokens: 1,
                charged_tokens: number.into(),
                cost_nano_usd: 0,
                incomplete: None,
                http_status: 200,
                streamed: false,
                latency_us: 1,
                wait_us: 0,
                guardrail_matches: (number == 1).then(|| "email=redact:2".into()),
                billing_details: None,
                provider_request_id: (number == 1).then(|| "=theirs".into()),
                reported_nano_usd: None,
            };
            journal.record_intent(intent).unwrap().settle(&settled).unwrap();
        }
        Shipper::new(journal, self.identity.database().clone()).ship().await.unwrap();
    }
}

#[tokio::test]
async fn every_request_requires_the_admin_key() {
    let fixture = Fixture::new().await;
    let (_, made) = fixture.call("POST", "/keys", json!({ "name": "app" })).await;
    let api_key = format!("Bearer {}", made["key"].as_str().unwrap());
    let almost = format!("Bearer {KEY}x");
    let basic = format!("Basic {KEY}");
    for key in
        [None, Some(""), Some("Bearer"), Some("Bearer "), Some(KEY), Some(&*almost), Some(&*basic), Some(&*api_key)]
    {
        for (method, path) in [
            ("GET", "/keys"),
            ("POST", "/keys"),
            ("DELETE", "/keys/app"),
            ("GET", "/usage"),
            ("GET", "/pools"),
            ("PUT", "/pools/m"),
            ("GET", "/cluster"),
            ("GET", ""),
            ("GET", "/nothing/here"),
            ("PATCH", "/keys"),
        ] {
            let (status, text) = fixture.raw(method, path, key, "{").await;
            // A valid key without admin access gets 403 instead of 401.
            let known = key == Some(&*api_key);
            assert_eq!(status, if known { 403 } else { 401 }, "{method} {path} with {key:?}");
            let code = if known { r#""code":"forbidden""# } else { r#""code":"unauthorized""# };
            assert!(text.contains(code) && !text.contains("adm_"), "{text}");
        }
    }
    assert_eq!(fixture.raw("GET", "/keys", Some(&format!("bearer {KEY}")), "").await.0, 200);
    assert!(!format!("{:?}", AdminKey::new(KEY)).contains("adm"));
}

#[tokio::test]
async fn a_key_is_created_read_listed_and_revoked_and_its_secret_is_shown_once() {
    let fixture = Fixture::new().await;
    let asked = json!({ "name": "app 1", "tier": "partner", "priority_ceiling": 1, "rps": 10, "burst_requests": 20,
        "tpm": 600, "concurrency": 3, "tokens_per_day": 1_000, "models": ["gpt-*"], "expires_in_s": 3_600 });
    let (status, made) = fixture.call("POST", "/keys", asked.clone()).await;
    assert_eq!(status, 201);
    let secret = made["key"].as_str().unwrap().to_owned();
    for (field, value) in asked.as_object().unwrap() {
        assert!(field == "expires_in_s" || made[field] == *value, "{field}");
    }
    assert_eq!((&made["priority"], &made["rpm"], &made["revoked_at"]), (&json!(3), &json!(0), &Value::Null));
    assert!(made["expires_at"].as_str().unwrap().ends_with('Z'));
    assert!(fixture.identity.lookup(&secret).await.is_ok());
    for which in [made["id"].as_str().unwrap(), made["prefix"].as_str().unwrap(), "app%201"] {
        let (status, shown) = fixture.get(&format!("/keys/{which}")).await;
        assert_eq!((status, &shown["id"]), (200, &made["id"]));
        assert_eq!(shown.get("key"), None);
    }
    let (_, listed) = fixture.get("/keys").await;
    assert!(listed["keys"].as_array().unwrap().len() == 1 && !listed.to_string().contains(&secret[12..]));
    let (status, revoked) = fixture.call("DELETE", "/keys/app%201", Value::Null).await;
    assert_eq!(status, 200);
    assert!(revoked["revoked_at"].is_string());
    assert!(fixture.identity.lookup(&secret).await.is_err());
    assert_eq!(fixture.get("/keys").await.1["keys"], json!([]));
    assert_eq!(fixture.get("/keys?revoked=true").await.1["keys"][0]["id"], made["id"]);
}

#[tokio::test]
async fn key_priority_overrides_tier_priority_which_overrides_the_config() {
    let fixture = Fixture::new().await;
    let cases = [
        (json!({}), 6),
        (json!({ "priority_ceiling": 2 }), 6),
        (json!({ "tier": "standard" }), 5),
        (json!({ "tier": "internal", "priority": 4 }), 4),
        (json!({ "priority": 5 }), 5),
    ];
    for (number, (said, priority)) in cases.into_iter().enumerate() {
        let mut asked = said.clone();
        asked["name"] = json!(format!("app {number}"));
        let (status, made) = fixture.call("POST", "/keys", asked).await;
        assert_eq!((status, &made["priority"]), (201, &json!(priority)), "{said}: {made}");
    }
}

#[tokio::test]
async fn an_invalid_field_is_identified() {
    let fixture = Fixture::new().await;
    for (body, field) in [
        (json!({}), "name"),
        (json!({ "name": 5 }), "name"),
        (json!({ "name": "" }), "name"),
        (json!({ "name": "x".repeat(65) }), "name"),
        (json!({ "name": "a/b" }), "name"),
        (json!({ "name": "a", "teir": "partner" }), "teir"),
        (json!({ "name": "a", "tier": "gold" }), "tier"),
        (json!({ "name": "a", "priority": 10 }), "priority"),
        (json!({ "name": "a", "priority": -1 }), "priority"),
        (json!({ "name": "a", "priority": "high" }), "priority"),
        (json!({ "name": "a", "priority_ceiling": 9 }), "priority_ceiling"),
        (json!({ "name": "a", "rps": -1 }), "rps"),
        (json!({ "name": "a", "rps": 1.5 }), "rps"),
        (json!({ "name": "a", "rps": 1e300 }), "rps"),
        (json!({ "name": "a", "tokens_per_day": u64::MAX }), "tokens_per_day"),
        (json!({ "name": "a", "rps": 1, "rpm": 1 }), "rpm"),
        (json!({ "name": "a", "burst_tokens": 1 }), "burst_tokens"),
        (json!({ "name": "a", "models": "gpt" }), "models"),
        (json!({ "name": "a", "models": [1] }), "models"),
        (json!({ "name": "a", "models": ["*a*"] }), "models"),
        (json!({ "name": "a", "expires_in_s": 0 }), "expires_in_s"),
        (json!({ "name": "a", "expires_in_s": u64::MAX }), "expires_in_s"),
        (json!([]), "body"),
    ] {
        let (status, answer) = fixture.call("POST", "/keys", body.clone()).await;
        assert_eq!((status, &answer["error"]["field"]), (400, &json!(field)), "{body}");
        let message = answer["error"]["message"].as_str().unwrap();
        assert!(!message.starts_with(char::is_lowercase) && message.ends_with('.'), "not a sentence: {message}");
    }
    let key = format!("Bearer {KEY}");
    assert_eq!(fixture.raw("POST", "/keys", Some(&key), "{\"name\":").await.0, 400);
    assert_eq!(fixture.raw("POST", "/keys", Some(&key), " ".repeat(100_000)).await.0, 413);
    for query in [
        "/keys?page=1",
        "/keys?revoked=maybe",
        "/keys?after=x",
        "/usage?from=yesterday",
        "/usage?limit=0",
        "/usage?limit=5000",
        "/usage?format=xml",
        "/usage?after=req_none",
        "/usage?format=csv&limit=1",
        "/usage?to=1&to=2",
    ] {
        assert_eq!(fixture.get(query).await.0, 400, "{query}");
    }
}

#[tokio::test]
async fn conflicts_and_missing_objects_are_reported() {
    let fixture = Fixture::new().await;
    fixture.call("POST", "/keys", json!({ "name": "app" })).await;
    let (status, taken) = fixture.call("POST", "/keys", json!({ "name": "app" })).await;
    assert_eq!((status, &taken["error"]["code"], &taken["error"]["field"]), (409, &json!("conflict"), &json!("name")));
    let id = "0".repeat(32);
    for path in ["/keys/nobody", "/keys/tok_12345678", &format!("/keys/{id}"), "/pools/none", "/elsewhere", ""] {
        let (status, answer) = fixture.get(path).await;
        assert_eq!((status, &answer["error"]["code"]), (404, &json!("not_found")), "{path}");
    }
    assert_eq!(fixture.call("DELETE", "/keys/nobody", Value::Null).await.0, 404);
    assert_eq!(fixture.call("DELETE", "/pools/none", Value::Null).await.0, 404);
    assert_eq!(fixture.call("PATCH", "/keys", Value::Null).await.0, 405);
    fixture.identity.database().close().await;
    assert_eq!(fixture.get("/keys").await.0, 503);
    assert_eq!(fixture.get("/usage").await.0, 503);
}

#[tokio::test]
async fn pools_are_partially_updated_and_the_cluster_is_shown() {
    let fixture = Fixture::new().await;
    let (status, pool) = fixture.call("PUT", "/pools/org%2Fmodel-*", json!({ "tokens_per_sec": 100 })).await;
    assert_eq!((status, &pool["model"], &pool["limits"]["burst_tokens"]), (200, &json!("org/model-*"), &json!(400)));
    fixture.call("PUT", "/pools/org/model-*", json!({ "concurrent": 5 })).await;
    let (_, pool) = fixture.get("/pools/org/model-*").await;
    let set = json!({ "tokens_per_sec": 100, "burst_tokens": 400, "concurrent": 5, "degraded_mode": "fail_closed" });
    assert_eq!(pool["limits"], set);
    let listed = fixture.get("/pools").await.1["pools"].take();
    assert!(listed.as_array().unwrap().len() == 3 && listed.as_array().unwrap().contains(&pool), "{listed}");
    for (body, field) in [
        (json!({}), "body"),
        (json!({ "rps": -1 }), "rps"),
        (json!({ "rps": 1, "rpm": 2 }), "rpm"),
        (json!({ "burst_requests": 2 }), "burst_requests"),
        (json!({ "max_rps": 1 }), "max_rps"),
    ] {
        let (status, answer) = fixture.call("PUT", "/pools/m", body).await;
        assert_eq!((status, &answer["error"]["field"]), (400, &json!(field)));
    }
    assert_eq!(fixture.call("PUT", &format!("/pools/{}", "x".repeat(201)), json!({ "rps": 1 })).await.0, 400);
    assert_eq!(fixture.call("DELETE", "/pools/org/model-*", Value::Null).await.0, 200);
    let before = fixture.get("/pools/m").await.1["version"].as_u64().unwrap();
    let versioned = |version: u64| json!({ "rps": 3, "version": version });
    let (status, set) = fixture.call("PUT", "/pools/m", versioned(before)).await;
    assert!(status == 200 && set["version"].as_u64().unwrap() > before, "{set}");
    assert_eq!(fixture.call("PUT", "/pools/m", versioned(before)).await.0, 412);
    assert_eq!(fixture.call("PUT", "/pools/unknown", json!({ "rps": 1 })).await.0, 404);
    assert_eq!(fixture.get("/pools?stale=maybe").await.0, 400);
    assert_eq!(fixture.get("/cluster").await.1["leader_id"], json!(1));
    // Without a majority, only this node's own copy can be read.
    fixture.group.shutdown().await;
    assert_eq!(fixture.get("/pools/m").await.0, 503);
    assert_eq!(fixture.get("/pools/m?stale=true").await.1["version"], set["version"]);
}

#[tokio::test]
async fn usage_is_paginated_or_streamed() {
    let fixture = Fixture::new().await;
    fixture.used(5).await;
    let (_, page) = fixture.get("/usage?limit=3").await;
    assert_eq!(page["usage"].as_array().unwrap().len(), 3);
    let (_, rest) = fixture.get(&format!("/usage?limit=3&after={}", page["next"].as_str().unwrap())).await;
    assert_eq!((rest["usage"].as_array().unwrap().len(), &rest["next"]), (2, &Value::Null));
    let (_, some) = fixture.get("/usage?from=2026-09-21T14:13:21Z&to=2026-09-21T14:13:23Z").await;
    let charged: Vec<_> = some["usage"].as_array().unwrap().iter().map(|row| row["charged_tokens"].clone()).collect();
    assert_eq!(charged, [json!(1), json!(2)]);
    assert_eq!(fixture.get("/usage?from=2026-09-22").await.1["usage"], json!([]));
    let (_, all) = fixture.get("/usage?format=json").await;
    assert_eq!(all.as_array().unwrap().len(), 5);
    let (_, csv) = fixture.raw("GET", "/usage?format=csv", Some(&format!("Bearer {KEY}")), "").await;
    let lines: Vec<_> = csv.lines().collect();
    assert_eq!(lines.len(), 6);
    assert!(lines[0].starts_with("request_id,status,started_at,"));
    assert!(lines[2].contains(",2026-09-21T14:13:21Z,") && lines[2].contains(",\"a,b\","), "{}", lines[2]);
    assert!(lines[0].ends_with(",findings,tag,provider_request_id,kind,units"), "{}", lines[0]);
    assert!(lines[2].ends_with(",,email=redact:2,,'=theirs,,"), "{}", lines[2]);
    assert_eq!(fixture.get("/usage?format=json&to=2026-01-01").await.1, json!([]));
}

#[tokio::test]
async fn firewall_findings_are_shown_by_rule_and_mode() {
    let fixture = Fixture::new().await;
    let hour = 1_790_000_000_000_000u64 / 3_600_000_000;
    for (hour, rule, mode, count) in [
        (hour, "email", "redact", 2u64),
        (hour + 1, "email", "redact", 3),
        (hour + 1, "card", "monitor", 1),
        (1, "email", "enforce", 9),
    ] {
        let add = sql("INSERT INTO firewall_counts (hour, rule, mode, requests, found) VALUES ($1, $2, $3, 1, $4)");
        let add = add.bind(hour).bind(rule).bind(mode).bind(count);
        fixture.identity.database().run(add).await.unwrap();
    }
    // The timestamp is 14:13 on that day.
    let (status, shown) = fixture.get("/firewall/stats?since=2026-09-21T14:30:00Z&until=2026-09-21T15:01:00Z").await;
    let count = |requests: u64, found: u64| json!({ "requests": requests, "found": found });
    let expected = json!({
        "since": "2026-09-21T14:00:00Z", "until": "2026-09-21T16:00:00Z", "rules": [
            { "rule": "card", "monitor": count(1, 1), "redact": count(0, 0), "enforce": count(0, 0) },
            { "rule": "email", "monitor": count(0, 0), "redact": count(2, 5), "enforce": count(0, 0) },
        ],
        "examples": [], "silent_nodes": [],
    });
    assert_eq!((status, shown), (200, expected));
    let (_, shown) = fixture.get("/firewall/stats?until=2026-09-21T14:59:00Z").await;
    assert_eq!((&shown["since"], &shown["rules"][0]["redact"]), (&json!("2026-09-14T15:00:00Z"), &count(1, 2)));
    assert_eq!(fixture.get("/firewall/stats").await.1["rules"], json!([]));
    assert_eq!(fixture.get("/firewall/stats?since=yesterday").await.1["error"]["field"], "since");
}

#[tokio::test]
async fn admin_routes_coexist_with_others_and_keep_their_envelope() {
    let fixture = Fixture::new().await;
    assert_eq!(fixture.get("/pools/%FF").await.1["error"]["field"], json!("path"));
    assert_eq!(fixture.get("/nothing").await.0, 404);
    assert_eq!(fixture.call("PATCH", "/keys", Value::Null).await.0, 405);
    let outside = http::Request::builder().uri("/elsewhere").body(Body::empty()).unwrap();
    let outside = fixture.router.oneshot(outside).await.unwrap();
    let body = axum::body::to_bytes(outside.into_body(), usize::MAX).await.unwrap();
    let body: Value = serde_json::from_slice(&body).unwrap();
    assert_eq!(body["error"]["type"], "invalid_request_error", "clients have the envelope of their own API");
}

#[tokio::test]
async fn a_wrong_key_is_reported_as_invalid_and_a_missing_key_as_required() {
    let fixture = Fixture::new().await;
    let (status, wrong) = fixture.raw("GET", "/keys", Some("Bearer wrong"), "").await;
    assert!(status == 401 && wrong.contains("The admin key or API key is invalid"), "{wrong}");
    let (status, missing) = fixture.raw("GET", "/keys", None, "").await;
    assert!(status == 401 && missing.contains("Authentication is required."), "{missing}");
}

#[tokio::test]
async fn a_missing_object_is_named_with_its_list_command() {
    let fixture = Fixture::new().await;
    let (_, body) = fixture.get("/teams/serch").await;
    assert_eq!(body["error"]["message"], "Team \"serch\" was not found. Run `gateway team list` to see all teams.");
}

#[test]
fn a_failed_model_test_has_no_doubled_punctuation() {
    let message = definitions::test_failure_message("east", "status 404; is the URL right?");
    assert_eq!(
        message,
        "The test request to target \"east\" failed: status 404; is the URL right? No changes were saved. To save \
         without testing, set `untested` to true (CLI: --skip-test)."
    );
}
