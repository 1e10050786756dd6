//! Opens and migrates the SQLite or PostgreSQL database that stores keys and usage records.

use super::commit_watch;
use super::connections::{self, ACQUIRE_TIMEOUT, ProbeConnection, run_detached};
use super::error::{DatabaseError, is_access_denied, sqlx_cause};
use super::hosts::Hosts;
use super::lanes::{BULK_IDLE_TIMEOUT, ByLane, IDLE_TIMEOUT, LOCK_TIMEOUT, Lane, timeouts_sql};
use super::migrate::{self, MigrationError};
use super::schema::Schema;
use super::sql::{Query, Row};
use super::sqlite_file::{acquire_lock_file, scheme_only, sqlite_path};
use super::transaction::{DbTransaction, wrap_rows};
use base::{OpaqueArc, clock};
use futures_util::future::BoxFuture;
use sqlx::postgres::{PgConnectOptions, PgPool};
use sqlx::sqlite::{
    SqliteConnectOptions, SqliteConnection, SqliteJournalMode, SqlitePool, SqlitePoolOptions, SqliteSynchronous,
};
use sqlx::{AssertSqlSafe, Connection};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex, OnceCell, watch};
use tokio::task::JoinHandle;
use tokio_util::task::AbortOnDropHandle;

/// The maximum time that startup waits for the first connection to PostgreSQL. Connecting takes under 1 s at the
/// highest supported network latency (100 ms). After the timeout, the connection attempt continues in the background.
const FIRST_CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// The base time that startup waits for the database schema to be checked or migrated. An allowance for the measured
/// network latency is added, based on `SCHEMA_CHECK_ROUND_TRIPS` or `MIGRATION_ROUND_TRIPS`.
const SCHEMA_WAIT: Duration = Duration::from_secs(5);
/// The approximate number of database round trips needed to verify an up-to-date schema, including opening two
/// connections. It is used to calculate the startup timeout.
const SCHEMA_CHECK_ROUND_TRIPS: u32 = 40;
/// The approximate number of database round trips needed to migrate an empty database, at about eight per migration. It
/// is used to calculate the startup timeout.
const MIGRATION_ROUND_TRIPS: u32 = 400;

/// A handle to a database. Clones share the connections.
///
/// Methods return boxed futures. A future that contains the futures of both drivers is large, and would otherwise be
/// compiled into every caller's future.
#[derive(Clone, Debug)]
pub struct Database {
    pools: OpaqueArc<Pools>,
    schema: Schema,
    lane: Lane,
    name: String,
    /// A marker that is set once the schema is up to date.
    migrated: Arc<OnceCell<()>>,
    /// The migration task, which keeps running when no caller waits for it.
    migrating: Arc<Mutex<Option<MigrationTask>>>,
    /// Whether an older release's PostgreSQL schema can be migrated yet. `None` always allows it.
    migration_gate: Option<watch::Receiver<bool>>,
    /// The task that redirects new connections to the writable PostgreSQL server. `None` unless the URL lists several
    /// hosts.
    host_watcher: Option<Arc<AbortOnDropHandle<()>>>,
}

type MigrationTask = JoinHandle<Result<(), DatabaseError>>;

/// The database's connection pools, one for each class of work (`Lane`), in the order of [`Lane::ALL`]. SQLite also
/// has a connection for write transactions, and PostgreSQL a connection for health checks.
#[derive(Debug)]
enum Pools {
    Sqlite(ByLane<SqlitePool>, SqliteWriter),
    Postgres(ByLane<PgPool>, ProbeConnection),
}

/// The connection that runs all write transactions and migrations of a SQLite database.
///
/// SQLite allows only one writer at a time. Each connection has its own page cache of 2 MB, and discards its contents
/// when another connection writes. With one connection, only one cache fills up, and that cache stays valid.
#[derive(Clone, Debug)]
struct SqliteWriter {
    /// A pool with a single connection.
    pool: SqlitePool,
    /// The path of the database file.
    path: PathBuf,
}

/// Returns whether a released SQLite connection can start another transaction.
///
/// SQLite rolls a transaction back automatically when the disk is full or fails. sqlx's `ROLLBACK` then fails, and
/// sqlx rejects every later transaction on that connection.
async fn is_reusable(connection: &mut SqliteConnection) -> Result<bool, sqlx::Error> {
    if connection.is_in_transaction() {
        // The ping waits for the rollback of a dropped transaction.
        connection.ping().await?;
    }
    Ok(!connection.is_in_transaction())
}

/// A reference to one SQLite or PostgreSQL connection pool.
enum Pool<'a> {
    Sqlite(&'a SqlitePool),
    Postgres(&'a PgPool),
}

impl Database {
    /// Opens and migrates the database at `sqlite:PATH` or `postgres://..`. A missing SQLite file and its directory are
    /// created.
    ///
    /// An unreachable PostgreSQL server is not an error. The database is migrated once the server responds; see
    /// [`Database::prepare`].
    pub async fn open(url: &str) -> Result<Self, DatabaseError> {
        Self::open_with(url, Schema::GATEWAY).await
    }

    /// Opens a database like [`Database::open`], but with a custom schema.
    pub async fn open_with(url: &str, schema: Schema) -> Result<Self, DatabaseError> {
        Self::open_for_node(url, schema, false, None, &jobs::Jobs::default()).await
    }

    /// Opens and migrates the database for a gateway node. `has_cached_keys` means that the node can authenticate
    /// requests without the database. In that case, startup waits for migrations for a shorter time, and continues even
    /// if the database denies access.
    pub(crate) async fn open_for_node(
        url: &str,
        schema: Schema,
        has_cached_keys: bool,
        migration_gate: Option<watch::Receiver<bool>>,
        jobs: &jobs::Jobs,
    ) -> Result<Self, DatabaseError> {
        let (mut database, hosts) = if url.starts_with("postgres://") || url.starts_with("postgresql://") {
            Self::open_postgres(url, schema)?
        } else {
            (Self::open_sqlite(url, schema).await?, None)
        };
        database.migration_gate = migration_gate;
        if let Some(hosts) = hosts {
            hosts.select_primary().await;
            database.host_watcher = Some(Arc::new(hosts.watch(jobs)));
        }
        let first_probe = tokio::time::timeout(FIRST_CONNECT_TIMEOUT, database.measure_round_trip()).await;
        let is_reachable = matches!(first_probe, Ok(Ok(_)));
        let ready = match first_probe {
            Ok(Ok(round_trip)) => {
                // A node with cached keys can serve while the migration runs.
                let round_trips = if has_cached_keys { SCHEMA_CHECK_ROUND_TRIPS } else { MIGRATION_ROUND_TRIPS };
                tokio::time::timeout(SCHEMA_WAIT + round_trips * round_trip, database.ensure_migrated()).await
            }
            failed => failed.map(|result| result.map(drop)),
        };
        let name = &database.name;
        match ready {
            Ok(Ok(())) => {}
            Ok(Err(error)) if has_cached_keys && is_access_denied(&error) => {
                tracing::error!(%error, "the database denied access to this node; using cached API keys until access is restored");
            }
            Ok(Err(error)) if !database.is_unavailable(&error) => return Err(error),
            Ok(Err(error)) => {
                tracing::warn!(%error, "the database is unavailable; continuing without it until it recovers")
            }
            Err(_) if is_reachable => {
                tracing::warn!(database = %name, "the database is being migrated; continuing without it until the migration finishes")
            }
            Err(_) => tracing::warn!(database = %name, "the database connection timed out; continuing without it"),
        }
        Ok(database)
    }

    async fn open_sqlite(url: &str, schema: Schema) -> Result<Self, DatabaseError> {
        let path = sqlite_path(url)?;
        if let Some(folder) = Path::new(path).parent() {
            std::fs::create_dir_all(folder)
                .map_err(|source| DatabaseError::Folder { path: path.to_owned(), source })?;
        }
        let options = SqliteConnectOptions::new()
            .filename(path)
            .create_if_missing(true)
            .journal_mode(SqliteJournalMode::Wal)
            .synchronous(SqliteSynchronous::Full)
            // On macOS, a plain `fsync` leaves the data in the drive's cache. Other systems ignore this setting.
            .pragma("fullfsync", "ON")
            .foreign_keys(true)
            .busy_timeout(LOCK_TIMEOUT);
        let failed = |source| DatabaseError::Open { name: path.to_owned(), source };
        // A new file can only switch to WAL mode while no other process has it open, and SQLite does not wait for that.
        let _only_one = acquire_lock_file(Path::new(path)).await.map_err(|error| failed(sqlx::Error::Io(error)))?;
        let create_pool = |connections| {
            let pool = SqlitePoolOptions::new().max_connections(connections).acquire_timeout(ACQUIRE_TIMEOUT);
            pool.after_release(|connection, _| Box::pin(is_reusable(connection))).connect_lazy_with(options.clone())
        };
        let pools = Lane::ALL.map(|lane| create_pool(lane.connections()));
        let writer = SqliteWriter { pool: create_pool(1), path: path.into() };
        // The first connection initializes the file. Further connections are opened on demand.
        for pool in [&pools[Lane::Keys as usize], &writer.pool] {
            drop(pool.acquire().await.map_err(failed)?);
        }
        Ok(Self::from_pools(Pools::Sqlite(pools, writer), schema, path.to_owned()))
    }

    fn open_postgres(url: &str, schema: Schema) -> Result<(Self, Option<Hosts>), DatabaseError> {
        let hosts = gateway_config::postgres_hosts(url).ok_or_else(|| DatabaseError::Url(scheme_only(url)))?;
        // Floats are never read, and PgBouncer rejects the `extra_float_digits` setting.
        let hosts = hosts.into_iter().map(|host| host.application_name("tokligence").extra_float_digits(None));
        let all: Vec<PgConnectOptions> = hosts.collect();
        let addresses: Vec<String> =
            all.iter().map(|host| format!("{}:{}", host.get_host(), host.get_port())).collect();
        let options = &all[0];
        let name = format!("{}/{}", addresses.join(","), options.get_database().unwrap_or(""));
        let probes = ProbeConnection::default();
        let pools = Lane::ALL.map(|lane| connections::create_pool(options, lane.connections(), &probes.epoch));
        let hosts =
            (all.len() > 1).then(|| Hosts { candidates: all, pools: pools.clone(), epoch: probes.epoch.clone() });
        Ok((Self::from_pools(Pools::Postgres(pools, probes), schema, name), hosts))
    }

    fn from_pools(pools: Pools, schema: Schema, name: String) -> Self {
        Self {
            pools: OpaqueArc::new(pools),
            schema,
            lane: Lane::Work,
            name,
            migrated: Arc::default(),
            migrating: Arc::default(),
            migration_gate: None,
            host_watcher: None,
        }
    }

    /// Returns a handle to the same database that uses the connection pool for the class of work `lane`.
    pub(crate) fn with_lane(&self, lane: Lane) -> Self {
        Self { lane, ..self.clone() }
    }

    fn pool(&self) -> Pool<'_> {
        match &*self.pools {
            Pools::Sqlite(pools, _) => Pool::Sqlite(&pools[self.lane.index()]),
            Pools::Postgres(pools, _) => Pool::Postgres(&pools[self.lane.index()]),
        }
    }

    /// Opens the dedicated PostgreSQL connection for health checks, unless it is already open. Does nothing for SQLite.
    pub(crate) async fn open_probe_connection(&self) -> Result<(), DatabaseError> {
        let Pools::Postgres([pool, ..], probes) = &*self.pools else { return Ok(()) };
        probes.open(pool).await.map_err(|source| self.open_error(source))
    }

    /// Checks that the database responds, with a single round trip. For PostgreSQL, this uses the health check
    /// connection and fails if that connection is not open.
    pub(crate) async fn ping(&self) -> Result<(), DatabaseError> {
        let pinged = match &*self.pools {
            Pools::Sqlite(..) => self.with_lane(Lane::Keys).run(super::sql::sql("SELECT 1")).await.map(drop),
            Pools::Postgres(_, probes) => probes.ping().await,
        };
        pinged.map_err(|source| self.open_error(source))
    }

    async fn measure_round_trip(&self) -> Result<Duration, DatabaseError> {
        self.open_probe_connection().await?;
        let started = clock::boot();
        self.ping().await?;
        Ok(clock::boot().saturating_sub(started))
    }

    fn open_error(&self, source: sqlx::Error) -> DatabaseError {
        DatabaseError::Open { name: self.name.clone(), source }
    }

    /// Waits until the schema is up to date. The migration continues if the caller stops waiting.
    pub(crate) async fn ensure_migrated(&self) -> Result<(), DatabaseError> {
        self.migrated.get_or_try_init(|| self.migrate_detached()).await.copied()
    }

    /// Checks that the database responds, and brings its schema up to date.
    ///
    /// If several nodes do this concurrently, one migrates and the others wait. The migration continues if the caller
    /// stops waiting.
    ///
    /// # Errors
    /// Returns [`DatabaseError::Open`] if the database does not respond, and [`DatabaseError::Migrate`] if the schema
    /// cannot be migrated.
    pub fn prepare(&self) -> BoxFuture<'_, Result<(), DatabaseError>> {
        Box::pin(async move {
            self.ensure_migrated().await?;
            self.run(super::sql::sql("SELECT 1")).await.map(drop).map_err(|source| self.open_error(source))
        })
    }

    /// Returns `true` for PostgreSQL and `false` for SQLite. A PostgreSQL server can be shared by several clusters,
    /// whereas a SQLite file is shared only within one machine.
    pub fn is_postgres(&self) -> bool {
        matches!(*self.pools, Pools::Postgres(..))
    }

    /// Returns whether the schema is known to be up to date.
    pub fn is_prepared(&self) -> bool {
        self.migrated.initialized()
    }

    async fn migrate_detached(&self) -> Result<(), DatabaseError> {
        let mut migrating = self.migrating.lock().await;
        let run = migrating.get_or_insert_with(|| {
            let database = self.clone();
            tokio::spawn(async move { database.migrate().await })
        });
        let done = run.await;
        *migrating = None;
        let broken = |error| DatabaseError::Migrate { name: self.name.clone(), source: sqlx::Error::Io(error).into() };
        done.map_err(|panic| broken(std::io::Error::other(panic)))?
    }

    async fn migrate(&self) -> Result<(), DatabaseError> {
        let failed = |source| DatabaseError::Migrate { name: self.name.clone(), source };
        match &*self.pools {
            Pools::Sqlite(_, SqliteWriter { pool, path }) => {
                // SQLite has no advisory locks. A lock on an adjacent file serves the same purpose for processes on one
                // machine.
                let _only_one = acquire_lock_file(path).await.map_err(|error| failed(sqlx::Error::Io(error).into()))?;
                self.schema.sqlite_migrator().run(pool).await.map_err(failed)
            }
            Pools::Postgres([pool, ..], _) => {
                let can_upgrade = self.migration_gate.as_ref().is_none_or(|gate| *gate.borrow());
                let migrated =
                    migrate::migrate_postgres(&pool.connect_options(), self.schema, &self.name, can_upgrade).await;
                migrated.map_err(|migration_error| match migration_error {
                    MigrationError::Failed(source) => failed(source),
                    MigrationError::IncompatiblePooler => DatabaseError::Pooler { name: self.name.clone() },
                    MigrationError::Deferred => DatabaseError::MigrationDeferred { name: self.name.clone() },
                })
            }
        }
    }

    /// Returns whether an error means that the server is unavailable, as opposed to misconfigured or broken.
    pub fn is_unavailable(&self, error: &DatabaseError) -> bool {
        let Some(cause) = sqlx_cause(error) else { return matches!(error, DatabaseError::MigrationDeferred { .. }) };
        let absent = match cause {
            // A server that goes down during the handshake causes a protocol error.
            sqlx::Error::Io(_) | sqlx::Error::PoolTimedOut | sqlx::Error::Protocol(_) => true,
            // Class 57 means starting up or shutting down. Class 53 means that no connections are left.
            sqlx::Error::Database(error) => error.code().is_some_and(|code| matches!(code.get(..2), Some("57" | "53"))),
            _ => false,
        };
        absent && self.is_postgres()
    }

    /// Runs a query and returns all rows.
    pub fn fetch_all(&self, query: Query) -> BoxFuture<'_, Result<Vec<Row>, sqlx::Error>> {
        Box::pin(async move {
            commit_watch::record_statement(&query);
            match self.pool() {
                Pool::Sqlite(pool) => Ok(wrap_rows(query.for_sqlite().fetch_all(pool).await?, Row::Sqlite)),
                Pool::Postgres(pool) => Ok(wrap_rows(
                    query.for_postgres().fetch_all(&mut *run_detached(pool.acquire()).await?).await?,
                    Row::Postgres,
                )),
            }
        })
    }

    /// Runs a query and returns the first row, or `None` if there are no rows.
    pub fn fetch_optional(&self, query: Query) -> BoxFuture<'_, Result<Option<Row>, sqlx::Error>> {
        Box::pin(async move {
            commit_watch::record_statement(&query);
            match self.pool() {
                Pool::Sqlite(pool) => Ok(query.for_sqlite().fetch_optional(pool).await?.map(Row::Sqlite)),
                Pool::Postgres(pool) => Ok(query
                    .for_postgres()
                    .fetch_optional(&mut *run_detached(pool.acquire()).await?)
                    .await?
                    .map(Row::Postgres)),
            }
        })
    }

    /// Runs a statement and returns the number of affected rows.
    pub fn run(&self, query: Query) -> BoxFuture<'_, Result<u64, sqlx::Error>> {
        Box::pin(async move {
            commit_watch::record_statement(&query);
            match self.pool() {
                Pool::Sqlite(pool) => Ok(query.for_sqlite().execute(pool).await?.rows_affected()),
                Pool::Postgres(pool) => {
                    Ok(query.for_postgres().execute(&mut *run_detached(pool.acquire()).await?).await?.rows_affected())
                }
            }
        })
    }

    /// Starts a write transaction. On SQLite it takes the write lock immediately, so that concurrent transactions queue
    /// instead of failing at their first write.
    pub fn begin(&self) -> BoxFuture<'_, Result<DbTransaction, sqlx::Error>> {
        self.begin_writing(IDLE_TIMEOUT)
    }

    /// Starts a write transaction that fills a database that no node uses yet, and can pause between its statements.
    pub(crate) fn begin_loading(&self) -> BoxFuture<'_, Result<DbTransaction, sqlx::Error>> {
        self.begin_writing(BULK_IDLE_TIMEOUT)
    }

    fn begin_writing(&self, idle: Duration) -> BoxFuture<'_, Result<DbTransaction, sqlx::Error>> {
        Box::pin(async move {
            match &*self.pools {
                Pools::Sqlite(_, writer) => writer.pool.begin_with("BEGIN IMMEDIATE").await.map(DbTransaction::Sqlite),
                Pools::Postgres(pools, _) => begin(&pools[self.lane.index()], "BEGIN", idle).await,
            }
        })
    }

    /// Starts a read transaction on a consistent snapshot. The transaction does not block writers.
    pub(crate) fn begin_reading(&self) -> BoxFuture<'_, Result<DbTransaction, sqlx::Error>> {
        Box::pin(async move {
            let mut reading = match self.pool() {
                Pool::Sqlite(pool) => pool.begin_with("BEGIN DEFERRED").await.map(DbTransaction::Sqlite)?,
                Pool::Postgres(pool) => {
                    begin(pool, "BEGIN ISOLATION LEVEL REPEATABLE READ, READ ONLY", BULK_IDLE_TIMEOUT).await?
                }
            };
            // The first statement establishes the snapshot.
            reading.fetch_all(super::sql::sql("SELECT count(*) AS n FROM roles")).await?;
            Ok(reading)
        })
    }

    /// Returns the path of the database file, or the host and database name. The name never contains a password.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Closes all connections once their current operations finish.
    pub fn close(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            match &*self.pools {
                Pools::Sqlite(_, writer) => writer.pool.close().await,
                Pools::Postgres(_, probes) => probes.close().await,
            }
            for lane in Lane::ALL {
                match self.with_lane(lane).pool() {
                    Pool::Sqlite(pool) => pool.close().await,
                    Pool::Postgres(pool) => pool.close().await,
                }
            }
        })
    }
}

/// Starts a transaction with its timeouts, in one round trip. The session's timeouts are not enough, because a pooler can
/// run each transaction in another session.
async fn begin(pool: &PgPool, statement: &'static str, idle: Duration) -> Result<DbTransaction, sqlx::Error> {
    let pool = pool.clone();
    let statement = AssertSqlSafe(format!("{statement}; {}", timeouts_sql("SET LOCAL", idle)));
    run_detached(async move { pool.begin_with(statement).await }).await.map(DbTransaction::Postgres)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_unsupported_database_is_rejected_without_showing_its_password() {
        for url in ["mysql://user:secret@host/db", "sqlite:", "identity.db", "postgres://user:secret@host:port/db"] {
            let error = Database::open(url).await.unwrap_err();
            assert!(matches!(error, DatabaseError::Url(_)), "{error}");
            assert!(!error.to_string().contains("secret"));
        }
    }

    #[tokio::test]
    async fn sqlite_flushes_the_drive_cache_on_macos() {
        let dir = tempfile::tempdir().unwrap();
        let database = Database::open(&format!("sqlite:{}", dir.path().join("a.db").display())).await.unwrap();
        let rows = database.fetch_all(crate::db::sql::sql("PRAGMA fullfsync")).await.unwrap();
        assert_eq!(rows[0].unsigned("fullfsync").unwrap(), 1);
    }

    #[tokio::test]
    async fn sqlite_transactions_queue_for_one_connection_and_do_not_block_reads() {
        use crate::db::sql::sql;
        let dir = tempfile::tempdir().unwrap();
        let database = Database::open(&format!("sqlite:{}", dir.path().join("a.db").display())).await.unwrap();
        // A temporary table is visible only to the connection that created it.
        let mut first = database.begin().await.unwrap();
        first.run(sql("CREATE TEMP TABLE visits (n INTEGER)")).await.unwrap();
        let writes = (0..2 * Lane::Work.connections()).map(|_| async {
            let mut transaction = database.begin().await.unwrap();
            transaction.run(sql("INSERT INTO visits VALUES (1)")).await.unwrap();
            transaction.commit().await.unwrap();
        });
        let read_then_commit = async {
            database.fetch_all(sql("SELECT count(*) FROM roles")).await.unwrap();
            first.commit().await.unwrap();
        };
        tokio::join!(futures_util::future::join_all(writes), read_then_commit);

        // An abandoned transaction is rolled back before the next one gets the connection.
        database.begin().await.unwrap().run(sql("DELETE FROM visits")).await.unwrap();
        let mut last = database.begin().await.unwrap();
        let rows = last.fetch_all(sql("SELECT count(*) AS n FROM visits")).await.unwrap();
        assert_eq!(rows[0].unsigned("n").unwrap(), 10);
    }

    #[tokio::test]
    async fn writes_resume_after_an_automatic_sqlite_rollback() {
        use crate::db::sql::sql;
        let dir = tempfile::tempdir().unwrap();
        let database = Database::open(&format!("sqlite:{}", dir.path().join("a.db").display())).await.unwrap();
        let mut setup = database.begin().await.unwrap();
        setup.run(sql("CREATE TABLE blobs (data BLOB)")).await.unwrap();
        setup.commit().await.unwrap();

        // The page limit simulates a full disk. It applies only to this connection.
        let mut failing = database.begin().await.unwrap();
        failing.fetch_all(sql("PRAGMA max_page_count = 1")).await.unwrap();
        let error = failing.run(sql("INSERT INTO blobs VALUES (zeroblob(10000000))")).await.unwrap_err();
        assert!(error.to_string().contains("disk is full"), "{error}");
        drop(failing);

        let mut next = database.begin().await.unwrap();
        next.run(sql("INSERT INTO blobs VALUES (zeroblob(10000000))")).await.unwrap();
        next.commit().await.unwrap();
    }

    #[tokio::test]
    async fn a_backup_does_not_need_the_sqlite_write_lock() {
        let dir = tempfile::tempdir().unwrap();
        let database = Database::open(&format!("sqlite:{}", dir.path().join("a.db").display())).await.unwrap();
        let before = database.dump_rows().await.unwrap();
        let _writing = database.begin().await.unwrap();
        assert_eq!(database.dump_rows().await.unwrap(), before);
    }

    /// A node must start even if PostgreSQL is killed during the connection handshake.
    #[tokio::test]
    async fn a_postgres_disconnect_does_not_prevent_startup() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("postgres://{}/db", listener.local_addr().unwrap());
        let hangs_up = tokio::spawn(async move {
            loop {
                let (mut connection, _) = listener.accept().await.unwrap();
                // Read the client's message, so that the connection closes cleanly.
                tokio::io::AsyncReadExt::read(&mut connection, &mut [0; 64]).await.unwrap();
            }
        });
        Database::open(&url).await.unwrap();
        hangs_up.abort();
    }

    #[tokio::test]
    async fn a_migration_that_sqlite_rejects_is_an_error() {
        let dir = tempfile::tempdir().unwrap();
        let url = format!("sqlite:{}", dir.path().join("identity.db").display());
        let database = Database::open(&url).await.unwrap();
        database.run(crate::db::sql::sql("DELETE FROM _sqlx_migrations")).await.unwrap();
        assert!(matches!(Database::open(&url).await, Err(DatabaseError::Migrate { .. })));
    }

    #[tokio::test]
    async fn an_uncreatable_directory_gives_one_error_message() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("file"), "").unwrap();
        let url = format!("sqlite:{}", dir.path().join("file/identity.db").display());
        assert!(matches!(Database::open(&url).await, Err(DatabaseError::Folder { .. })));
    }
}
