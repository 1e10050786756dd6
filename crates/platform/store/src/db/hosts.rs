//! Finds and tracks the writable server in a PostgreSQL deployment with several hosts.

use base::clock::boot_us;
use futures_util::StreamExt;
use futures_util::stream::FuturesOrdered;
use jobs::{Job, Jobs, Outcome, Schedule};
use sqlx::postgres::{PgConnectOptions, PgConnection, PgPool};
use sqlx::{Connection, Executor};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio_util::task::AbortOnDropHandle;

/// The interval between checks that the PostgreSQL server in use is still the writable primary.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The timeout for one query on an open connection. It allows for 20 round trips at the highest supported network
/// latency (100 ms).
const QUERY_TIMEOUT: Duration = Duration::from_secs(2);
/// The timeout for opening a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// The boot-clock time of the last PostgreSQL failover or lost connection, in microseconds. Connections that were
/// opened before this time are no longer used.
#[derive(Clone, Debug, Default)]
pub(super) struct ServerEpoch(Arc<AtomicU64>);

impl ServerEpoch {
    /// Returns whether a connection that was opened `age` ago can still be used, because no failover or lost connection
    /// has occurred since then.
    pub(super) fn is_current(&self, age: Duration) -> bool {
        let age_us = u64::try_from(age.as_micros()).unwrap_or(u64::MAX);
        self.is_current_since(boot_us().saturating_sub(age_us))
    }

    /// Returns whether a connection that was opened at the boot-clock time `opened_us` can still be used, because no
    /// failover or lost connection has occurred since then.
    pub(super) fn is_current_since(&self, opened_us: u64) -> bool {
        opened_us >= self.0.load(Ordering::Relaxed)
    }

    /// Marks all existing connections as outdated, so that they are closed instead of reused.
    pub(super) fn retire_connections(&self) {
        self.0.fetch_max(boot_us(), Ordering::Relaxed);
    }
}

/// The hosts of a multi-host PostgreSQL deployment, and the connection pools to redirect to whichever host is currently
/// the writable primary.
#[derive(Clone, Debug)]
pub(super) struct Hosts {
    pub(super) candidates: Vec<PgConnectOptions>,
    pub(super) pools: super::lanes::ByLane<PgPool>,
    pub(super) epoch: ServerEpoch,
}

impl Hosts {
    /// Directs the connection pools to the host that is currently writable. Changes nothing if no host is writable.
    pub(super) async fn select_primary(&self) {
        let probes = self.candidates.iter().map(async |host| {
            let mut connection = PgConnection::connect_with(host).await?;
            let writable = is_writable(&mut connection).await;
            // The result is known, so a failure to close does not matter.
            let _ = connection.close().await;
            writable
        });
        let probes = probes.map(|probes| tokio::time::timeout(CONNECT_TIMEOUT, probes));
        // The first writable server in the list wins, so there is no need to wait for the remaining servers.
        let mut results = probes.collect::<FuturesOrdered<_>>().enumerate();
        let host = loop {
            match results.next().await {
                Some((index, Ok(Ok(true)))) => break &self.candidates[index],
                Some(_) => {}
                None => return,
            }
        };
        let present = self.pools[0].connect_options();
        if (host.get_host(), host.get_port()) != (present.get_host(), present.get_port()) {
            tracing::info!(host = host.get_host(), port = host.get_port(), "switched to a new primary database server");
            for pool in &self.pools {
                pool.set_connect_options(host.clone());
            }
            self.epoch.retire_connections();
        }
    }

    /// Starts a background job that switches to another PostgreSQL host whenever the host in use is down or read-only.
    /// The job runs until the returned handle is dropped.
    pub(super) fn watch(self, jobs: &Jobs) -> AbortOnDropHandle<()> {
        // The final runs of other jobs may need a failover.
        let job = Job::new("database-failover").reported_elsewhere().survives_stop();
        AbortOnDropHandle::new(jobs.schedule(job, Schedule::every(CHECK_INTERVAL), (self, None), |(hosts, current)| {
            Box::pin(hosts.check(current))
        }))
    }

    async fn check(&self, current: &mut Option<PgConnection>) -> Outcome {
        let connection = match current.take() {
            Some(connection) => Ok(connection),
            None => {
                let options = self.pools[0].connect_options();
                let connected = tokio::time::timeout(CONNECT_TIMEOUT, PgConnection::connect_with(&options)).await;
                connected.unwrap_or(Err(sqlx::Error::PoolTimedOut))
            }
        };
        if let Ok(mut connection) = connection
            && let Ok(Ok(true)) = tokio::time::timeout(QUERY_TIMEOUT, is_writable(&mut connection)).await
        {
            *current = Some(connection);
            return Ok(());
        }
        self.select_primary().await;
        Err("the current host is down or read-only".into())
    }
}

async fn is_writable(connection: &mut PgConnection) -> Result<bool, sqlx::Error> {
    use sqlx::Row as _;
    // This is the check that libpq uses for `target_session_attrs=read-write`.
    let text = "SELECT NOT pg_is_in_recovery() AND current_setting('default_transaction_read_only') = 'off'";
    connection.fetch_one(text).await?.try_get(0)
}
