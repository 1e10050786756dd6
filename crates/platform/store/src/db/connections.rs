//! Opens and checks connections to PostgreSQL: the pools for queries, and one dedicated connection for probes.
//!
//! With TLS and SCRAM, opening a connection takes about seven round trips. It always runs in a separate task, so a caller that
//! stops waiting never discards a connection that is still opening.

use super::hosts::ServerEpoch;
use super::lanes::{IDLE_TIMEOUT, timeouts_sql};
use base::clock::boot_us;
use parking_lot::Mutex;
use sqlx::postgres::{PgConnectOptions, PgConnection, PgPool, PgPoolOptions};
use sqlx::{AssertSqlSafe, Connection, Executor};
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// The maximum time to wait for a connection from the pool, whether an idle or a newly opened one.
pub(super) const ACQUIRE_TIMEOUT: Duration = Duration::from_secs(5);
/// The timeout for one ping on an open connection. It allows for 20 round trips at the highest supported network
/// latency (100 ms).
const PING_TIMEOUT: Duration = Duration::from_secs(2);
/// If a pooled connection has been idle for less than this time, it is reused without a ping, which saves a round trip.
const RECENTLY_CHECKED: Duration = Duration::from_millis(500);

/// Creates a PostgreSQL connection pool of at most `size` connections, which are opened on demand. Connections from
/// before the last failover, as recorded in `epoch`, are not reused.
pub(super) fn create_pool(options: &PgConnectOptions, size: u32, epoch: &ServerEpoch) -> PgPool {
    let epoch = epoch.clone();
    PgPoolOptions::new()
        .max_connections(size)
        .acquire_timeout(ACQUIRE_TIMEOUT)
        // A statement outside a transaction can wait for a lock too.
        .after_connect(|connection, _| {
            Box::pin(
                async move { connection.execute(AssertSqlSafe(timeouts_sql("SET", IDLE_TIMEOUT))).await.map(drop) },
            )
        })
        // The pool's own pings have no timeout, so a dead connection would keep its slot.
        .test_before_acquire(false)
        .after_release(|connection, _| Box::pin(async move { Ok(is_alive(connection).await) }))
        .before_acquire(move |connection, metadata| {
            let is_current = epoch.is_current(metadata.age);
            let is_checked = metadata.idle_for < RECENTLY_CHECKED;
            Box::pin(async move { Ok(is_current && (is_checked || is_alive(connection).await)) })
        })
        .connect_lazy_with(options.clone())
}

async fn is_alive(connection: &mut PgConnection) -> bool {
    timeout(PING_TIMEOUT, connection.ping()).await.is_ok_and(|result| result.is_ok())
}

/// Runs `operation` in a separate task, so that it completes even if the caller is canceled. Use it for operations that
/// might open a connection, so that a half-opened connection is not discarded.
pub(super) async fn run_detached<T: Send + 'static>(
    operation: impl Future<Output = Result<T, sqlx::Error>> + Send + 'static,
) -> Result<T, sqlx::Error> {
    tokio::spawn(operation).await.unwrap_or(Err(sqlx::Error::WorkerCrashed))
}

/// A dedicated PostgreSQL connection for health checks. It stays open, so a check takes exactly one round trip and
/// never waits behind a query.
#[derive(Clone, Debug, Default)]
pub(super) struct ProbeConnection {
    idle: Arc<Mutex<Option<OpenConnection>>>,
    /// A lock that is held while the connection is being opened, so that concurrent callers share one attempt.
    opening: Arc<tokio::sync::Mutex<()>>,
    pub(super) epoch: ServerEpoch,
}

#[derive(Debug)]
struct OpenConnection {
    connection: PgConnection,
    started_us: u64,
}

impl ProbeConnection {
    /// Opens the health check connection to the server that `pool` uses, unless it is already open. It connects
    /// directly, because a pool would keep retrying a server that rejects connections.
    pub(super) async fn open(&self, pool: &PgPool) -> Result<(), sqlx::Error> {
        let opening = self.opening.clone().lock_owned().await;
        if self.idle.lock().is_some() {
            return Ok(());
        }
        // Whatever broke the previous connection has probably broken the pooled ones too.
        self.epoch.retire_connections();
        let started_us = boot_us();
        let options = pool.connect_options();
        let this = self.clone();
        run_detached(async move {
            let connected = timeout(ACQUIRE_TIMEOUT, PgConnection::connect_with(&options)).await;
            let connection = connected.map_err(io::Error::from)??;
            *this.idle.lock() = Some(OpenConnection { connection, started_us });
            drop(opening);
            Ok(())
        })
        .await
    }

    /// Runs `SELECT 1` on the health check connection. If the query fails or is canceled, the connection is closed.
    pub(super) async fn ping(&self) -> Result<(), sqlx::Error> {
        let is_current = |opened: &OpenConnection| self.epoch.is_current_since(opened.started_us);
        let mut opened =
            self.idle.lock().take().filter(is_current).ok_or(io::Error::from(io::ErrorKind::NotConnected))?;
        // Unlike a protocol-level ping, a query also reaches the server behind a pooler.
        opened.connection.execute("SELECT 1").await?;
        *self.idle.lock() = Some(opened);
        Ok(())
    }

    /// Closes the health check connection, unless a health check is using it.
    pub(super) async fn close(&self) {
        let opened = self.idle.lock().take();
        if let Some(opened) = opened {
            // The socket is closed whether or not the server receives the termination message.
            let _ = opened.connection.close().await;
        }
    }
}
