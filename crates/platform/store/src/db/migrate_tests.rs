//! Tests slow, interrupted and deferred migrations, and the values that they store, on a real PostgreSQL server.

use super::database::Database;
use super::schema::Schema;
use super::sql::sql;
use crate::backup_files::row_lines;
use crate::identity::{Identity, Options};
use crate::prices::{PriceSetting, PriceSwitch};
use sqlx::postgres::PgConnection;
use sqlx::{Connection, Postgres, Transaction};
use std::time::Duration;
use support::PostgresServer;

/// A timeout that is far longer than any expected wait.
const SOON: Duration = Duration::from_secs(20);

/// Returns a database with one pending migration, and a connection that can block the migration by locking its table.
async fn held_up(server: &PostgresServer) -> (String, PgConnection) {
    let url = server.create_database("slow").unwrap();
    Database::open(&url).await.unwrap().close().await;
    let back =
        "CREATE INDEX usage_entries_key ON usage_entries (key_id); DELETE FROM _sqlx_migrations WHERE version = 11";
    server.sql("slow", back).unwrap();
    let connection = PgConnection::connect(&url).await.unwrap();
    (url, connection)
}

async fn hold(connection: &mut PgConnection) -> Transaction<'_, Postgres> {
    let mut held = connection.begin().await.unwrap();
    sqlx::raw_sql("LOCK TABLE usage_entries").execute(&mut *held).await.unwrap();
    held
}

/// A migration must outlive the startup deadline. An abandoned run would leave its lock behind and block every node.
#[tokio::test]
#[ignore = "long"]
async fn a_slow_migration_outlives_the_startup_that_launched_it() {
    let server = PostgresServer::start().unwrap();
    let (url, mut connection) = held_up(&server).await;
    let held = hold(&mut connection).await;
    let (first, second) = tokio::join!(Database::open(&url), Database::open(&url));
    let first = first.unwrap();
    let second = second.unwrap();
    assert!(!first.is_prepared() && !second.is_prepared());
    // Canceling a wait for the migration does not stop the migration either.
    assert!(tokio::time::timeout(Duration::from_millis(100), first.prepare()).await.is_err());
    held.commit().await.unwrap();
    for database in [first, second] {
        tokio::time::timeout(SOON, database.prepare()).await.unwrap().unwrap();
        database.close().await;
    }
    assert_eq!(server.sql("slow", "SELECT count(*) FROM _sqlx_migrations WHERE version = 11").unwrap(), "1");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_dies_while_it_migrates_leaves_no_lock() {
    let server = PostgresServer::start().unwrap();
    let (url, mut connection) = held_up(&server).await;
    let held = hold(&mut connection).await;
    let locks = || server.sql("slow", "SELECT count(*) FROM pg_locks WHERE locktype = 'advisory'").unwrap();
    let node = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    node.spawn(async move { Database::open(&url).await });
    wait_until(|| locks() == "1").await;
    node.shutdown_background();
    wait_until(|| locks() == "0").await;
    held.rollback().await.unwrap();
}

async fn start_node(url: &str, gate: &tokio::sync::watch::Sender<bool>) -> Identity {
    let options = Options {
        database_url: url.to_owned(),
        redis_url: String::new(),
        snapshot: None,
        snapshot_refresh: SOON,
        cache_ttl: SOON,
        keys_in_memory: 10,
        mode: gateway_config::KeyMode::FailClosed,
        migration_gate: Some(gate.subscribe()),
        jobs: jobs::Jobs::default(),
    };
    Identity::start(options).await.unwrap()
}

#[tokio::test]
async fn only_an_older_releases_shared_database_waits_for_the_migration_gate() {
    let server = PostgresServer::start().unwrap();
    let dir = tempfile::tempdir().unwrap();
    let gate = tokio::sync::watch::Sender::new(false);
    let file = format!("sqlite:{}", dir.path().join("old.db").display());
    let [empty, current, old] = ["empty", "current", "older"].map(|name| server.create_database(name).unwrap());
    for (url, version) in [(&file, 35), (&current, 37), (&old, 35)] {
        Database::open_with(url, Schema::up_to(version)).await.unwrap().close().await;
    }
    for url in [&file, &empty, &current] {
        assert!(start_node(url, &gate).await.database().is_prepared(), "{url}");
    }

    let node = start_node(&old, &gate).await;
    let error = node.database().prepare().await.unwrap_err();
    assert!(node.database().is_unavailable(&error) && node.database_is_down(), "{error}");
    assert_eq!(server.sql("older", "SELECT max(version) FROM _sqlx_migrations").unwrap(), "35");
    gate.send_replace(true);
    wait_until(|| node.database().is_prepared() && !node.database_is_down()).await;
}

/// Returns the list price switch, the default of `away_days`, and whether the secret of each key is private.
async fn stored_defaults(url: &str) -> (PriceSetting, u64, Vec<bool>) {
    let identity = Identity::open(url).await.unwrap();
    let keys = identity.database().fetch_all(sql("SELECT secret_private FROM api_keys ORDER BY name")).await.unwrap();
    let is_private = keys.iter().map(|key| key.optional_unsigned("secret_private").unwrap().is_some()).collect();
    (identity.price_setting(PriceSwitch::List).await.unwrap(), identity.default_away_days().await.unwrap(), is_private)
}

#[tokio::test]
async fn an_upgrade_and_a_restore_keep_the_defaults_that_were_in_effect() {
    let server = PostgresServer::start().unwrap();
    let dir = tempfile::tempdir().unwrap();
    let old_user = "UPDATE users SET creator_role = NULL";
    let old_key = "UPDATE api_keys SET creator_role = NULL, secret_private = NULL";
    let sign_in = "UPDATE api_keys SET origin = 'sign-in:link', secret_private = NULL";
    let by_lead = "UPDATE api_keys SET creator_role = 'team_lead'";
    let enabled = "INSERT INTO prices (provider, model, valid_from, prompt_nano_usd_per_1k, completion_nano_usd_per_1k, \
                   terms) VALUES ('builtin', '', 0, 0, 0, 'enabled')";
    let switch = |is_enabled, is_explicit| PriceSetting { is_enabled, is_explicit };
    let cases = [
        (vec![], (switch(true, false), 30, vec![true])),
        (vec![old_user], (switch(false, false), 0, vec![true])),
        (vec![old_key], (switch(false, false), 30, vec![false])),
        (vec![old_user, old_key, sign_in, enabled], (switch(true, true), 0, vec![true])),
        (vec![sign_in, by_lead], (switch(true, false), 30, vec![false])),
    ];
    for (number, (statements, expected)) in cases.into_iter().enumerate() {
        let both = |name: &str| {
            let name = format!("{name}{number}");
            [format!("sqlite:{}", dir.path().join(&name).display()), server.create_database(&name).unwrap()]
        };
        for (upgraded, restored) in both("upgraded").into_iter().zip(both("restored")) {
            let previous = Database::open_with(&upgraded, Schema::up_to(37)).await.unwrap();
            let key = "INSERT INTO api_keys (id, key_hash, key_prefix, name, created_at, creator_role, secret_private) \
                       VALUES ($1, $2, 'tok_12345678', 'app', 1, 'root_admin', 1)";
            previous.run(sql(key).bind([1_u8; 16]).bind([1_u8; 32])).await.unwrap();
            let user = "INSERT INTO users (id, name, role, version, created_at, updated_at, creator_role) \
                        VALUES ($1, 'ann', 'gateway_user', 1, 1, 1, 'root_admin')";
            previous.run(sql(user).bind([1_u8; 16])).await.unwrap();
            for statement in &statements {
                previous.run(sql(statement)).await.unwrap();
            }
            let backup = previous.dump_rows().await.unwrap();
            assert_eq!(stored_defaults(&upgraded).await, expected, "{upgraded}");
            // A rollback opens the migrated database with the earlier schema.
            assert!(Database::open_with(&upgraded, Schema::up_to(37)).await.unwrap().is_prepared());

            Database::open(&restored).await.unwrap().restore_rows(row_lines(&backup[..])).await.unwrap();
            assert_eq!(stored_defaults(&restored).await, expected, "{restored}");
        }
    }
}

async fn wait_until(is_so: impl Fn() -> bool) {
    let looking = async {
        while !is_so() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(SOON, looking).await.unwrap();
}
