//! Brings the schema of a PostgreSQL up to date: one node at a time, for as long as it takes, and seen in the log.
//!
//! The lock is held by an open transaction on a connection of its own. So it ends with that connection, however a run is cut off,
//! and it holds behind a PgBouncer that gives a connection of the server for one transaction at a time.

use super::schema::Schema;
use base::clock::boot_us;
use sqlx::migrate::{MigrateError, Migration};
use sqlx::postgres::{PgConnectOptions, PgConnection};
use sqlx::{Connection, Executor, Postgres, Row, Transaction};
use std::time::Duration;

/// How often a run that takes long says how far it is.
const TELL_EVERY: Duration = Duration::from_secs(10);

/// What sqlx multiplies the hash of a database's name with, to name the lock of its migrations.
const SQLX_LOCK: i64 = 0x3d32_ad9e;

/// Why a schema is not up to date.
#[derive(Debug, thiserror::Error)]
pub(super) enum NotMigrated {
    /// The database refuses, or cannot be reached.
    #[error(transparent)]
    Failed(#[from] MigrateError),
    /// Statements are prepared on one connection of the server and wanted on another.
    #[error("it forgets prepared statements")]
    Forgetful,
}

impl From<sqlx::Error> for NotMigrated {
    fn from(error: sqlx::Error) -> Self {
        Self::from(MigrateError::Execute(error)).naming_the_pooler()
    }
}

impl NotMigrated {
    /// Names what a pooler does that gives each transaction another connection.
    /// <https://www.postgresql.org/docs/current/errcodes-appendix.html>: 26000 is an unknown statement, 42P05 one of that name.
    fn naming_the_pooler(self) -> Self {
        if matches!(self.code().as_deref(), Some("26000" | "42P05")) { Self::Forgetful } else { self }
    }

    /// 25006: the server takes no changes.
    fn is_read_only(&self) -> bool {
        self.code().as_deref() == Some("25006")
    }

    fn code(&self) -> Option<String> {
        let cause = match self {
            Self::Failed(MigrateError::Execute(cause) | MigrateError::ExecuteMigration(cause, _)) => cause,
            _ => return None,
        };
        cause.as_database_error().and_then(|error| error.code()).map(Into::into)
    }
}

/// Brings a PostgreSQL up to date, or sees that it is, where it is only read for now. `name` is for the log.
pub(super) async fn postgres(options: &PgConnectOptions, schema: Schema, name: &str) -> Result<(), NotMigrated> {
    match migrate(options, schema, name).await {
        Err(error) if error.is_read_only() && is_current(options, schema).await => Ok(()),
        done => done,
    }
}

/// Whether the database has every step on record.
async fn is_current(options: &PgConnectOptions, schema: Schema) -> bool {
    let read = async {
        let mut reader = PgConnection::connect_with(options).await?;
        let known = applied_versions(&mut reader).await?;
        reader.close().await.map(|()| known)
    };
    read.await.is_ok_and(|known| schema.postgres().iter().all(|step| known.contains(&step.version)))
}

async fn applied_versions(connection: &mut PgConnection) -> Result<Vec<i64>, sqlx::Error> {
    let rows = connection.fetch_all("SELECT version FROM _sqlx_migrations WHERE success").await?;
    rows.iter().map(|row| row.try_get(0)).collect()
}

async fn migrate(options: &PgConnectOptions, schema: Schema, name: &str) -> Result<(), NotMigrated> {
    let mut keeper = PgConnection::connect_with(options).await?;
    let mut lock = keeper.begin().await?;
    take(&mut lock, name).await?;
    let mut worker = PgConnection::connect_with(options).await?;
    let schema = schema.postgres();
    let steps: Vec<&Migration> = schema.iter().collect();
    // An empty database has no table of versions yet. Any other error occurs again in the first step.
    let applied = applied_versions(&mut worker).await.unwrap_or_default();
    for (done, step) in steps.iter().enumerate() {
        // Each run costs three round trips. The last one verifies the checksums of all steps.
        if applied.contains(&step.version) && done + 1 < steps.len() {
            continue;
        }
        let began_us = boot_us();
        let mut running = Box::pin(schema.run_direct(Some(step.version), &mut worker, false));
        loop {
            match tokio::time::timeout(TELL_EVERY, &mut running).await {
                Ok(ran) => break ran.map_err(|error| NotMigrated::from(error).naming_the_pooler())?,
                Err(_) => {
                    let (step, seconds) = (&*step.description, seconds_since(began_us));
                    tracing::info!(database = name, step, done, of = steps.len(), seconds, "migrating the database");
                    // A connection that is silent for long is one that firewalls forget.
                    sqlx::raw_sql("SELECT 1").execute(&mut *lock).await?;
                }
            }
        }
    }
    sqlx::query(SAME).execute(&mut worker).await?;
    lock.commit().await?;
    // A pooler now gives the connection that became free, at the latest the second time: a statement of before must be known there.
    for _ in 0..3 {
        sqlx::query(SAME).execute(&mut worker).await?;
    }
    // Both are ours alone, and nobody waits for their ends.
    let _ = (worker.close().await, keeper.close().await);
    Ok(())
}

/// A statement that is prepared once.
const SAME: &str = "SELECT 1 AS same";

/// Waits until no other node migrates, and has the transaction keep others from it.
async fn take(lock: &mut Transaction<'_, Postgres>, name: &str) -> Result<(), NotMigrated> {
    // It does nothing while the other connection works; some servers end such transactions.
    sqlx::raw_sql("SET LOCAL idle_in_transaction_session_timeout = 0").execute(&mut **lock).await?;
    let database: String = sqlx::query_scalar("SELECT current_database()").fetch_one(&mut **lock).await?;
    let number = SQLX_LOCK * i64::from(crc32fast::hash(database.as_bytes()));
    let began_us = boot_us();
    let mut taking = Box::pin(sqlx::query("SELECT pg_advisory_xact_lock($1)").bind(number).execute(&mut **lock));
    loop {
        match tokio::time::timeout(TELL_EVERY, &mut taking).await {
            Ok(taken) => return Ok(taken.map(drop)?),
            Err(_) => tracing::info!(database = name, seconds = seconds_since(began_us), "another node migrates it"),
        }
    }
}

fn seconds_since(began_us: u64) -> u64 {
    boot_us().saturating_sub(began_us) / 1_000_000
}
