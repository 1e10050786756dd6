//! Tests slow migrations, interrupted migrations and poolers on a real PostgreSQL server.

use super::database::Database;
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

async fn wait_until(is_so: impl Fn() -> bool) {
    let looking = async {
        while !is_so() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(SOON, looking).await.unwrap();
}
