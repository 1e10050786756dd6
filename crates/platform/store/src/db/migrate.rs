//! Migrates a PostgreSQL database on one node at a time, without a timeout and with progress in the log.
//!
//! An open transaction on a dedicated connection holds the lock. The lock is therefore released with the connection,
//! however the run is interrupted. It also works behind `PgBouncer` in transaction mode.

use super::schema::Schema;
use base::clock::boot_us;
use sqlx::migrate::{MigrateError, Migration};
use sqlx::postgres::{PgConnectOptions, PgConnection};
use sqlx::{Connection, Executor, Postgres, Row, Transaction};
use std::time::Duration;

/// The interval between progress messages during a long migration.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);

/// The factor by which sqlx multiplies the hash of the database name to get the ID of its migration lock.
const SQLX_LOCK: i64 = 0x3d32_ad9e;

/// The last migration of 0.3.0. A node of an older release may still use a database that has not reached it. The
/// releases that can run on this schema also run on the next, so a rolling upgrade does not wait for the database.
const SERVING_SCHEMA: i64 = 37;

/// An error that prevents a schema migration.
#[derive(Debug, thiserror::Error)]
pub(super) enum MigrationError {
    /// The database rejected the operation or is unreachable.
    #[error(transparent)]
    Failed(#[from] MigrateError),
    /// A connection pooler prepared a statement on one server connection and executed it on another.
    #[error("the connection does not keep prepared statements")]
    IncompatiblePooler,
    /// The database has an older release's schema, which a node of that release may still use.
    #[error("an older node may still use the database")]
    Deferred,
}

impl From<sqlx::Error> for MigrationError {
    fn from(error: sqlx::Error) -> Self {
        Self::from(MigrateError::Execute(error)).detect_pooler()
    }
}

impl MigrationError {
    /// Converts the errors that a transaction-mode pooler causes to `IncompatiblePooler`.
    ///
    /// 26000 is an unknown prepared statement, and 42P05 is a duplicate prepared statement. See
    /// <https://www.postgresql.org/docs/current/errcodes-appendix.html>.
    fn detect_pooler(self) -> Self {
        if matches!(self.code().as_deref(), Some("26000" | "42P05")) { Self::IncompatiblePooler } else { self }
    }

    /// Returns whether the migration failed because the server is read-only (PostgreSQL error code 25006).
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

/// Migrates a PostgreSQL database. If the server is read-only, only verifies that the schema is current. `name` is used
/// in log messages. Unless `can_upgrade` is set, a schema older than `SERVING_SCHEMA` is left as it is.
pub(super) async fn migrate_postgres(
    options: &PgConnectOptions,
    schema: Schema,
    name: &str,
    can_upgrade: bool,
) -> Result<(), MigrationError> {
    match migrate(options, schema, name, can_upgrade).await {
        Err(error) if error.is_read_only() && is_current(options, schema).await => Ok(()),
        done => done,
    }
}

/// Returns whether every migration is recorded as applied.
async fn is_current(options: &PgConnectOptions, schema: Schema) -> bool {
    let read = async {
        let mut reader = PgConnection::connect_with(options).await?;
        let known = applied_versions(&mut reader).await?;
        reader.close().await.map(|()| known)
    };
    read.await.is_ok_and(|known| schema.postgres_migrator().iter().all(|step| known.contains(&step.version)))
}

async fn applied_versions(connection: &mut PgConnection) -> Result<Vec<i64>, sqlx::Error> {
    let rows = connection.fetch_all("SELECT version FROM _sqlx_migrations WHERE success").await?;
    rows.iter().map(|row| row.try_get(0)).collect()
}

async fn migrate(
    options: &PgConnectOptions,
    schema: Schema,
    name: &str,
    can_upgrade: bool,
) -> Result<(), MigrationError> {
    let mut lock_connection = PgConnection::connect_with(options).await?;
    let mut lock = lock_connection.begin().await?;
    acquire_lock(&mut lock, name).await?;
    let mut worker = PgConnection::connect_with(options).await?;
    let schema = schema.postgres_migrator();
    let steps: Vec<&Migration> = schema.iter().collect();
    let applied = match applied_versions(&mut worker).await.map_err(MigrationError::from) {
        // An empty database has no table of versions yet.
        Err(error) if error.code().as_deref() == Some("42P01") => Vec::new(),
        applied => applied?,
    };
    let is_old = steps.iter().any(|step| step.version <= SERVING_SCHEMA && !applied.contains(&step.version));
    if is_old && !applied.is_empty() && !can_upgrade {
        let _ = (lock.rollback().await, worker.close().await, lock_connection.close().await);
        return Err(MigrationError::Deferred);
    }
    for (done, step) in steps.iter().enumerate() {
        // Each run costs three round trips. The last one verifies the checksums of all steps.
        if applied.contains(&step.version) && done + 1 < steps.len() {
            continue;
        }
        let started_us = boot_us();
        let mut running = Box::pin(schema.run_direct(Some(step.version), &mut worker, false));
        loop {
            match tokio::time::timeout(PROGRESS_INTERVAL, &mut running).await {
                Ok(result) => break result.map_err(|error| MigrationError::from(error).detect_pooler())?,
                Err(_) => {
                    let step = &*step.description;
                    let seconds = seconds_since(started_us);
                    tracing::info!(database = name, step, done, of = steps.len(), seconds, "migrating the database");
                    // Keep the lock's connection active, because firewalls drop idle connections.
                    sqlx::raw_sql("SELECT 1").execute(&mut *lock).await?;
                }
            }
        }
    }
    sqlx::query(POOLER_PROBE_SQL).execute(&mut worker).await?;
    lock.commit().await?;
    // Detect an incompatible pooler. It assigns the connection that just became free by the second attempt at the
    // latest, and the statement prepared earlier must be known on that connection.
    for _ in 0..3 {
        sqlx::query(POOLER_PROBE_SQL).execute(&mut worker).await?;
    }
    // Both connections are private to this run, so a failure to close does not matter.
    let _ = (worker.close().await, lock_connection.close().await);
    Ok(())
}

/// A SQL statement that is prepared once and executed repeatedly, to detect a connection pooler that does not preserve
/// prepared statements.
const POOLER_PROBE_SQL: &str = "SELECT 1 AS same";

/// Waits until no other node is migrating, and takes the migration lock for the lifetime of the transaction.
async fn acquire_lock(lock: &mut Transaction<'_, Postgres>, name: &str) -> Result<(), MigrationError> {
    // This transaction is idle while the other connection works, but it is used every `PROGRESS_INTERVAL`. The wait for the
    // lock has no limit, because another node's migration can be long, and the idle timeout ends it if that node freezes.
    let timeouts = "SET LOCAL lock_timeout = 0; SET LOCAL idle_in_transaction_session_timeout = '60s'";
    sqlx::raw_sql(timeouts).execute(&mut **lock).await?;
    let database: String = sqlx::query_scalar("SELECT current_database()").fetch_one(&mut **lock).await?;
    let number = SQLX_LOCK * i64::from(crc32fast::hash(database.as_bytes()));
    let started_us = boot_us();
    let mut acquiring = Box::pin(sqlx::query("SELECT pg_advisory_xact_lock($1)").bind(number).execute(&mut **lock));
    loop {
        match tokio::time::timeout(PROGRESS_INTERVAL, &mut acquiring).await {
            Ok(result) => return Ok(result.map(drop)?),
            Err(_) => tracing::info!(
                database = name,
                seconds = seconds_since(started_us),
                "waiting for another node to finish migrating the database"
            ),
        }
    }
}

fn seconds_since(started_us: u64) -> u64 {
    boot_us().saturating_sub(started_us) / 1_000_000
}
