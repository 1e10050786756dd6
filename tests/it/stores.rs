//! Tests the key stores with a real PostgreSQL and a real Redis that crash, hang, or restart with empty or older data.

use crate::rig::{TEST_TIMEOUT, TimerLagMonitor, app, prompt_tokens, report, sized_body, speed_aim, wait_until};
use reqwest::Method;
use serde_json::json;
use std::time::Duration;
use support::{ChatReply, GatewayClient, PostgresServer, RedisServer, Reply, TestApp, TestAppBuilder, clock};

/// The maximum time that anything waits for a store. The rest of a request's latency is measured while the stores are
/// up.
const STORE_WAIT_MAX: Duration = Duration::from_millis(250);
const RECOVERY_MAX: Duration = Duration::from_secs(5);
/// The age at which a request's API key is looked up again before the request is sent.
const RECHECK_AFTER: Duration = Duration::from_millis(100);

pub(crate) struct Stores {
    pub(crate) postgres: PostgresServer,
    pub(crate) redis: RedisServer,
}

impl Stores {
    pub(crate) fn start() -> Self {
        let stores = Self { postgres: PostgresServer::start().unwrap(), redis: RedisServer::start().unwrap() };
        stores.postgres.create_database("gateway").unwrap();
        stores
    }

    pub(crate) fn app(&self) -> TestAppBuilder {
        let app = app().pool("m", |pool| pool).script(Reply::default().prompt_tokens(prompt_tokens("x")));
        app.set("identity.database_url", self.postgres.url("gateway")).set("identity.redis_url", self.redis.url())
    }

    pub(crate) fn kill(&mut self) {
        self.postgres.kill().unwrap();
        self.redis.kill().unwrap();
    }
}

pub(crate) async fn send_chat(client: &GatewayClient) -> ChatReply {
    client.chat(&sized_body("m", "x", 30)).await.unwrap()
}

/// Returns the number of key lookups in `layer` that had the given `result`.
pub(crate) async fn lookups(client: &GatewayClient, layer: &str, result: &str) -> f64 {
    let metrics = client.metrics().await.unwrap();
    metrics.get("tokligence_token_lookup_total", &[("layer", layer), ("result", result)]).unwrap()
}

pub(crate) async fn wait_for_mode(client: &GatewayClient, mode: &str, active: f64) {
    let condition = |metrics: &support::Metrics| {
        metrics.get("tokligence_degradation_mode_active", &[("mode", mode)]) == Some(active)
    };
    client.metrics_until(TEST_TIMEOUT, condition).await.unwrap();
}

async fn status(client: &GatewayClient, path: &str) -> u16 {
    client.send(client.request(Method::GET, path)).await.unwrap().status
}

/// Creates a key that is in none of the gateway's caches, and returns a client that uses it.
pub(crate) async fn new_key(app: &TestApp, name: &str) -> GatewayClient {
    app.client.with_key(&app.client.create_key(&json!({ "name": name })).await.unwrap())
}

pub(crate) fn unknown_key_clients(client: &GatewayClient, count: usize) -> Vec<GatewayClient> {
    (0..count).map(|n| client.with_key(&format!("tok_{n:043}"))).collect()
}

#[tokio::test]
async fn p0_tok_001_a_keys_metadata_is_found_by_its_hash() {
    let stores = Stores::start();
    let app = stores.app().start().await.unwrap();
    let fields = json!({ "name": "app", "tier": "partner", "tokens_per_day": 1_000 });
    let key = app.client.create_key(&fields).await.unwrap();
    let reply = send_chat(&app.client.with_key(&key)).await;
    assert_eq!((reply.status, reply.header("x-tokligence-tier")), (200, "partner"));
    assert_eq!(reply.header("x-tokligence-quota-remaining"), "970");
    let row = stores.postgres.sql(
        "gateway",
        "SELECT priority FROM token_metadata JOIN api_keys ON key_hash = token_hash WHERE name = 'app'",
    );
    assert_eq!(row.unwrap(), "3");
    let whole = stores.postgres.dump("gateway").unwrap();
    assert!(!whole.contains(&key[12..]));
}

#[tokio::test]
async fn p2_layers_001_to_003_memory_then_redis_then_postgres_each_promoting_what_it_finds() {
    let mut stores = Stores::start();
    let mut app = stores.app().start().await.unwrap();
    let client = new_key(&app, "app").await;
    assert_eq!(send_chat(&client).await.status, 200);
    // P2-LAYER-003: the key misses in Redis, hits in Postgres, and is promoted to both caches.
    assert_eq!((lookups(&client, "redis", "miss").await, lookups(&client, "sql", "hit").await), (1.0, 1.0));
    wait_until(async || stores.redis.key_count().unwrap() == 1).await;
    // P2-LAYER-001: hot lookups stay in memory. A slow request is looked up again, so only the misses are exact.
    for _ in 0..20 {
        assert_eq!(send_chat(&client).await.status, 200);
    }
    assert!(lookups(&client, "lru", "hit").await >= 20.0);
    assert_eq!(lookups(&client, "lru", "miss").await, 1.0);
    assert_eq!((lookups(&client, "redis", "hit").await, lookups(&client, "sql", "hit").await), (0.0, 1.0));
    // P2-LAYER-002: a new process has nothing in memory, finds the key in Redis, and caches it.
    app.restart().await.unwrap();
    let client = app.client.with_key(client.key());
    assert_eq!(send_chat(&client).await.status, 200);
    assert_eq!(send_chat(&client).await.status, 200);
    let found = (lookups(&client, "redis", "hit").await, lookups(&client, "sql", "hit").await);
    assert_eq!((found, lookups(&client, "lru", "miss").await), ((1.0, 0.0), 1.0));
    // Redis restarts empty. Postgres serves the lookup, and the key is cached in Redis again.
    stores.redis.restart().unwrap();
    app.restart().await.unwrap();
    let client = app.client.with_key(client.key());
    assert_eq!(send_chat(&client).await.status, 200);
    assert_eq!(lookups(&client, "sql", "hit").await, 1.0);
    wait_until(async || stores.redis.key_count().unwrap() == 1).await;
}

#[tokio::test]
async fn p0_deg_001_and_p2_fail_001_unknown_keys_are_served_within_a_strict_allowance() {
    let mut stores = Stores::start();
    let app = stores.app().set("identity.degraded_mode", "fail_open").start().await.unwrap();
    let stranger = app.client.with_key(&format!("tok_{}", "a".repeat(43)));
    assert_eq!(send_chat(&stranger).await.status, 401, "a store that answers does not know it");
    stores.kill();
    let reply = send_chat(&stranger).await;
    // The rejection from a moment ago may still be cached.
    assert!([200, 401].contains(&reply.status));
    wait_for_mode(&app.client, "identity_fail_open", 1.0).await;
    assert_eq!(status(&app.client, "/health/ready").await, 200);

    let before = lookups(&app.client, "mode", "fail_open").await;
    let mut passed = 0;
    let mut slow = 0.0;
    for client in unknown_key_clients(&app.client, 100) {
        let started_us = clock::boot_us();
        let reply = client.chat(&sized_body("m", "x", 500)).await.unwrap();
        slow += f64::from(clock::elapsed_since(started_us) > RECHECK_AFTER);
        match reply.status {
            200 => {
                passed += 1;
                assert_eq!(reply.header("x-tokligence-degraded"), "identity_fail_open");
                assert_eq!(reply.header("x-tokligence-tier"), "external");
            }
            429 => assert_eq!(reply.error_code(), "rate_limit_exceeded"),
            other => panic!("{other}: {}", reply.json()),
        }
    }
    assert!(passed >= 10, "{passed}");
    // P2-LAYER-004: the lookup is counted once per request, and again if the request was slow.
    let counted = lookups(&app.client, "mode", "fail_open").await - before;
    assert!((100.0..=100.0 + slow).contains(&counted), "{counted} lookups, {slow} slow requests");
    for call in app.upstream.calls() {
        assert!(call.json()["max_tokens"].as_u64().unwrap() + prompt_tokens("x") <= 100, "{}", call.json());
    }
    let large = sized_body("m", &"x".repeat(200), 400);
    let rejected =
        retry_while_limited(|| async { unknown_key_clients(&app.client, 101)[100].chat(&large).await.unwrap() }).await;
    assert_eq!((rejected.status, rejected.error_code().as_str()), (400, "request_exceeds_limit"));
    assert!(app.gateway.log().contains("under the fail-open limits"));
    // The daily allowance is 1,000 tokens, or ten requests of 100 each. The upstream uses the full output limit.
    app.upstream.set(Reply::default().prompt_tokens(prompt_tokens("x")));
    let one = &unknown_key_clients(&app.client, 102)[101];
    let mut served = 0;
    loop {
        let reply = retry_while_limited(|| async { one.chat(&sized_body("m", "x", 500)).await.unwrap() }).await;
        match reply.error_code().as_str() {
            "insufficient_quota" => break,
            _ => assert_eq!(reply.status, 200, "{}", reply.json()),
        }
        served += 1;
        assert!(served <= 60, "the day's allowance has no end");
    }
}

/// Retries a request while the client's address exceeds its limit of ten requests per second.
async fn retry_while_limited<F: Future<Output = ChatReply>>(ask: impl Fn() -> F) -> ChatReply {
    loop {
        let reply = ask().await;
        if reply.status != 429 || reply.header("retry-after-ms").is_empty() || reply.header("x-should-retry") == "false"
        {
            return reply;
        }
        let pause = reply.header("retry-after-ms").parse().unwrap();
        tokio::time::sleep(Duration::from_millis(pause)).await;
    }
}

#[tokio::test]
async fn p0_deg_002_and_p2_fail_002_without_stores_unknown_keys_get_503_and_empty_is_unready() {
    let mut stores = Stores::start();
    let mut app = stores.app().start().await.unwrap();
    assert_eq!(send_chat(&app.client).await.status, 200);
    stores.kill();
    for client in unknown_key_clients(&app.client, 100) {
        let reply = send_chat(&client).await;
        assert_eq!(reply.status, 503, "{}", reply.json());
        assert!(reply.header("retry-after").parse::<u64>().unwrap() >= 1);
    }
    assert_eq!(lookups(&app.client, "mode", "fail_closed").await, 100.0);
    wait_for_mode(&app.client, "identity_fail_closed", 1.0).await;
    assert_eq!(send_chat(&app.client).await.status, 200, "a known key still works");
    assert_eq!(status(&app.client, "/health/ready").await, 200);
    // With nothing in memory and no snapshot, no key can be served.
    app.gateway.kill9().await.unwrap();
    std::fs::remove_file(app.gateway.data_dir().join("keys.snapshot")).unwrap();
    app.restart().await.unwrap();
    assert_eq!(status(&app.client, "/health/ready").await, 503);
    assert_eq!(status(&app.client, "/health/live").await, 200);
    assert_eq!(send_chat(&app.client).await.status, 503);
    stores.postgres.restart().unwrap();
    wait_until_served(&app.client).await;
}

#[tokio::test]
async fn p1_snap_001_and_002_the_snapshot_serves_its_keys_with_a_warning_but_no_newer_ones() {
    let mut stores = Stores::start();
    let mut app = stores.app().start().await.unwrap();
    let old = new_key(&app, "old").await;
    app.restart().await.unwrap();
    wait_for_snapshot(&app, 2.0).await;
    // The next snapshot refresh is minutes away.
    let new = new_key(&app, "new").await;
    stores.kill();
    app.restart().await.unwrap();
    let old = app.client.with_key(old.key());
    let new = app.client.with_key(new.key());
    let served = send_chat(&old).await;
    assert_eq!((served.status, served.header("x-tokligence-degraded")), (200, "identity_snapshot"));
    assert!(app.gateway.log().contains("authenticated a key from the local snapshot"));
    assert_eq!(lookups(&old, "snapshot", "hit").await, 1.0);
    assert_eq!(send_chat(&new).await.status, 503);
    stores.postgres.restart().unwrap();
    wait_until_served(&new).await;
    wait_for_snapshot(&app, 3.0).await;
    let snapshot = std::fs::read(app.gateway.data_dir().join("keys.snapshot")).unwrap();
    assert!(!snapshot.windows(20).any(|window| window == &new.key().as_bytes()[12..32]));
}

/// Waits until the snapshot contains `keys` keys. Restarting the gateway takes a snapshot immediately.
async fn wait_for_snapshot(app: &TestApp, keys: f64) {
    let size = |metrics: &support::Metrics| metrics.get("tokligence_snapshot_cache_size", &[]);
    if size(&app.client.metrics().await.unwrap()) != Some(keys) {
        app.client.metrics_until(TEST_TIMEOUT, |metrics| size(metrics).is_some_and(|now| now >= keys)).await.unwrap();
    }
}

#[tokio::test]
async fn store_crashes_and_hangs_do_not_affect_known_keys_and_recover_automatically() {
    let mut stores = Stores::start();
    let app = stores.app().set("identity.cache_ttl_ms", 50).start().await.unwrap();
    let limited = app.client.create_key(&json!({ "name": "limited", "tokens_per_day": 3_000 })).await.unwrap();
    let limited = app.client.with_key(&limited);
    assert_eq!(send_chat(&limited).await.status, 200);
    let load = TimerLagMonitor::start();
    let mut slowest = Duration::ZERO;
    let mut usual = Duration::ZERO;
    let mut spent = 30;
    for _ in 0..16 {
        let reply = send_chat(&limited).await;
        assert_eq!(reply.status, 200);
        usual = usual.max(reply.elapsed());
        spent += 30;
        // Let the cached key expire, so that the baseline includes key lookups.
        tokio::time::sleep(Duration::from_millis(60)).await;
    }
    let mut slowest_admin = Duration::ZERO;
    let mut slowest_to_heal = Duration::ZERO;
    for fault in ["kill postgres", "kill redis", "kill both", "pause postgres", "pause redis", "pause both"] {
        let postgres = !fault.ends_with("redis");
        let redis = !fault.ends_with("postgres");
        let kill = fault.starts_with("kill");
        match (postgres, kill) {
            (true, true) => stores.postgres.kill().unwrap(),
            (true, false) => stores.postgres.pause().unwrap(),
            (false, _) => {}
        }
        match (redis, kill) {
            (true, true) => stores.redis.kill().unwrap(),
            (true, false) => stores.redis.pause().unwrap(),
            (false, _) => {}
        }
        if postgres {
            // Listing keys requires the database, so the request fails immediately while the database is unavailable.
            let asked_us = clock::boot_us();
            assert_eq!(app.client.admin(Method::GET, "/keys", None).await.unwrap().0, 503, "{fault}");
            slowest_admin = slowest_admin.max(clock::elapsed_since(asked_us));
        }
        for _ in 0..8 {
            let reply = send_chat(&limited).await;
            spent += 30;
            assert_eq!(
                (reply.status, reply.header("x-tokligence-quota-remaining")),
                (200, &*(3_000 - spent).to_string()),
                "{fault}"
            );
            slowest = slowest.max(reply.elapsed());
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        match (postgres, kill) {
            (true, true) => stores.postgres.restart().unwrap(),
            (true, false) => stores.postgres.resume().unwrap(),
            (false, _) => {}
        }
        match (redis, kill) {
            (true, true) => stores.redis.restart().unwrap(),
            (true, false) => stores.redis.resume().unwrap(),
            (false, _) => {}
        }
        let started_us = clock::boot_us();
        let fresh = create_key_after_recovery(&app, fault).await;
        slowest_to_heal = slowest_to_heal.max(clock::elapsed_since(started_us));
        speed_aim(slowest_to_heal < RECOVERY_MAX, (fault, slowest_to_heal));
        assert_eq!(send_chat(&fresh).await.status, 200, "{fault}");
    }
    let waited = app.client.metrics().await.unwrap().get("tokligence_key_store_wait_ms_max", &[]).unwrap();
    let waited = Duration::from_secs_f64(waited / 1_000.0);
    let late = load.max_lag();
    report(&format!(
        "stores that die or hang: the longest wait of a request for them {waited:?}; the slowest request {slowest:?} ({usual:?} \
         while they are up), of an admin {slowest_admin:?}; healed in {slowest_to_heal:?}; timers were {late:?} late"
    ));
    speed_aim(waited < STORE_WAIT_MAX + late, waited);
    speed_aim(slowest.max(slowest_admin) < STORE_WAIT_MAX + usual + late, (slowest, slowest_admin));
    let stranger = &unknown_key_clients(&app.client, 1)[0];
    assert_eq!(send_chat(stranger).await.status, 401);
}

/// Creates a key as soon as the stores accept one again, which proves that they have recovered.
async fn create_key_after_recovery(app: &TestApp, fault: &str) -> GatewayClient {
    let name = fault.replace(' ', "-");
    let create = async {
        loop {
            if let Ok(key) = app.client.create_key(&json!({ "name": name })).await {
                return app.client.with_key(&key);
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(TEST_TIMEOUT, create).await.unwrap()
}

/// Waits until the client's key is served again.
async fn wait_until_served(client: &GatewayClient) {
    let started_us = clock::boot_us();
    while send_chat(client).await.status != 200 {
        assert!(clock::elapsed_since(started_us) < TEST_TIMEOUT, "not healed");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

#[tokio::test]
async fn after_restoring_an_older_dump_newer_keys_get_401_and_revocations_persist() {
    let stores = Stores::start();
    let app = stores.app().set("identity.cache_ttl_ms", 100).start().await.unwrap();
    let revoked = new_key(&app, "revoked").await;
    assert_eq!(send_chat(&revoked).await.status, 200);
    let dump = stores.postgres.dump("gateway").unwrap();
    // After the restore, the gateway can revoke the key again at any moment.
    let alive =
        stores.postgres.sql("gateway", "SELECT count(*) FROM api_keys WHERE name = 'revoked' AND revoked_at IS NULL");
    assert_eq!(alive.unwrap(), "1", "the key is active in the dump");
    let since = new_key(&app, "since").await;
    assert_eq!(send_chat(&since).await.status, 200);
    assert_eq!(app.client.admin(Method::DELETE, "/keys/revoked", None).await.unwrap().0, 200);
    stores.postgres.restore("gateway", &dump).unwrap();
    let started_us = clock::boot_us();
    while send_chat(&since).await.status != 401 {
        assert!(clock::elapsed_since(started_us) < RECOVERY_MAX, "a key that no store knows is still served");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    let rejected = send_chat(&revoked).await;
    assert_eq!((rejected.status, rejected.error_code().as_str()), (401, "invalid_api_key"));
    assert_eq!(send_chat(&app.client).await.status, 200);
}

#[tokio::test]
async fn a_gateway_starts_without_postgres_and_serves_known_keys() {
    let mut stores = Stores::start();
    let mut app = stores.app().start().await.unwrap();
    app.restart().await.unwrap();
    wait_for_snapshot(&app, 1.0).await;
    let mut gateway = app.gateway;
    let key = app.client.key().to_owned();
    stores.kill();
    gateway.restart().await.unwrap();
    let client = GatewayClient::new(&gateway.base_url(), &key, &gateway.admin_key().unwrap());
    assert_eq!(send_chat(&client).await.status, 200);
}

#[tokio::test]
async fn a_node_with_known_keys_starts_while_its_database_is_read_only() {
    let server = support::PostgresServer::start().unwrap();
    let url = server.create_database("gateway").unwrap();
    let app = crate::rig::app().pool("m", |pool| pool).set("identity.database_url", url);
    let mut app = app.set("identity.snapshot_refresh_ms", 100).start().await.unwrap();
    assert_eq!(app.client.chat(&sized_body("m", "x", 50)).await.unwrap().status, 200);
    crate::rig::wait_until(async || app.gateway.data_dir().join("keys.snapshot").exists()).await;
    server.sql("postgres", "ALTER DATABASE gateway SET default_transaction_read_only = on").unwrap();
    app.restart().await.unwrap();
    assert_eq!(app.client.chat(&sized_body("m", "x", 50)).await.unwrap().status, 200);
    server.sql("postgres", "ALTER DATABASE gateway RESET default_transaction_read_only").unwrap();
}

#[tokio::test]
async fn a_node_with_known_keys_starts_with_a_wrong_database_password() {
    let server = support::PostgresServer::start().unwrap();
    server.create_database("gateway").unwrap();
    let url = server.set_owner("gateway", "app", "first-password").unwrap();
    let app = crate::rig::app().pool("m", |pool| pool).set("identity.database_url", url);
    let mut app = app.set("identity.snapshot_refresh_ms", 100).start().await.unwrap();
    assert_eq!(app.client.chat(&sized_body("m", "x", 50)).await.unwrap().status, 200);
    wait_for_snapshot(&app, 1.0).await;
    server.sql("postgres", "ALTER ROLE app PASSWORD 'second'").unwrap();
    app.restart().await.unwrap();
    assert_eq!(app.client.chat(&sized_body("m", "x", 50)).await.unwrap().status, 200);
    crate::rig::wait_until(async || app.gateway.log().contains("password authentication failed")).await;
    assert!(!app.gateway.log().contains("first-password"));
}

#[tokio::test]
async fn the_outcome_of_a_change_is_unknown_only_if_the_database_stops_during_its_commit() {
    let stores = Stores::start();
    let app = stores.app().start().await.unwrap();
    let create = async |name| app.client.admin(Method::POST, "/teams", Some(&json!({ "name": name }))).await.unwrap().0;
    stores.postgres.pause().unwrap();
    let before_commit = create("first").await;
    stores.postgres.resume().unwrap();
    assert_eq!(before_commit, 503);
    wait_until(async || create("first").await == 201).await;

    let slow_commit = "CREATE FUNCTION stall() RETURNS trigger LANGUAGE plpgsql \
        AS 'BEGIN PERFORM pg_sleep(60); RETURN NULL; END'; \
        CREATE CONSTRAINT TRIGGER stall AFTER INSERT ON teams INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION stall()";
    stores.postgres.sql("gateway", slow_commit).unwrap();
    let pause = async {
        let sleeping = "SELECT query FROM pg_stat_activity WHERE wait_event = 'PgSleep'";
        wait_until(async || stores.postgres.sql("gateway", sleeping).unwrap().contains("COMMIT")).await;
        stores.postgres.pause().unwrap();
    };
    let (during_commit, ()) = tokio::join!(create("second"), pause);
    stores.postgres.resume().unwrap();
    assert_eq!(during_commit, 504);
}
