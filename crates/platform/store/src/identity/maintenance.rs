//! Background maintenance of the lookup layers: store probes and snapshot refreshes.

use super::breaker::Probe;
use super::lookup_layers::{Layers, jittered};
use super::redis::Redis;
use super::snapshot::Builder;
use crate::db::Database;
use crate::error::StoreError;
use base::clock::wall_us;
use jobs::{Job, Jobs, Reporter};
use ledger::model::KeyId;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// The number of API keys that each database query reads during a snapshot refresh.
const PAGE_SIZE: u64 = 2_000;
/// The delay before a failed refresh of the API key snapshot is retried.
const RETRY_DELAY: Duration = Duration::from_secs(2);

/// The reason why the local snapshot of all API keys could not be refreshed.
#[derive(Debug, thiserror::Error)]
enum SnapshotError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("failed to write the API key snapshot: {0}")]
    File(#[from] std::io::Error),
}

/// Starts monitoring the database, and Redis if it is configured.
pub(super) fn start_probes(jobs: &Jobs, layers: &Arc<Layers>) {
    let watched = Arc::downgrade(layers);
    jobs.set_database_check(move || watched.upgrade().is_none_or(|layers| layers.sql_breaker.is_open()));
    jobs.supervise(Job::new("database-probe").reported_elsewhere(), layers.clone(), |layers, reporter| {
        Box::pin(layers.sql_breaker.watch(layers.durable.database(), reporter))
    });
    if layers.redis.is_some() {
        jobs.supervise(Job::new("redis-probe").reported_elsewhere(), layers.clone(), |layers, reporter| {
            Box::pin(watch_redis(layers, reporter))
        });
    }
}

impl Probe for Database {
    type Error = String;

    async fn connect(&self) -> Result<(), String> {
        Database::open_probe_connection(self).await.map_err(|error| error.to_string())?;
        self.ensure_migrated().await.map_err(|error| error.to_string())
    }

    async fn ping(&self) -> Result<(), String> {
        Database::ping(self).await.map_err(|error| error.to_string())?;
        self.is_prepared().then_some(()).ok_or_else(|| "the schema is not up to date".to_owned())
    }
}

/// Monitors Redis, if it is configured.
async fn watch_redis(layers: &Layers, reporter: &Reporter) {
    if let Some((redis, breaker)) = &layers.redis {
        breaker.watch(&RedisProbe { redis, rejected_write: &layers.redis_rejected_write }, reporter).await;
    }
}

/// The health probe for Redis. It checks that Redis responds and, after Redis has rejected a write, whether it accepts
/// writes again.
struct RedisProbe<'a> {
    redis: &'a Redis,
    rejected_write: &'a AtomicBool,
}

impl Probe for RedisProbe<'_> {
    type Error = redis::RedisError;

    async fn connect(&self) -> redis::RedisResult<()> {
        self.redis.reconnect().await
    }

    async fn ping(&self) -> redis::RedisResult<()> {
        self.redis.ping().await?;
        if self.rejected_write.load(Ordering::Relaxed) {
            self.rejected_write.store(self.redis.probe_write().await.is_err(), Ordering::Relaxed);
        }
        Ok(())
    }
}

/// The database's latest change number at the start of each of the last two API key snapshots, older first. A refresh
/// is skipped only if both equal the current number. One match is not enough, because a change gets its number before
/// it commits, so a snapshot can miss it.
type SnapshotWatermarks = [Option<u64>; 2];

/// Starts the job that refreshes the local snapshot of all API keys. The `interval` is randomized slightly, so that the
/// nodes do not all read the keys at the same time.
pub(super) fn start_snapshots(jobs: &Jobs, layers: Arc<Layers>, interval: Duration) {
    jobs.supervise(Job::new("key-snapshot").needs_database(), layers, move |layers, reporter| {
        Box::pin(async move {
            let mut watermarks = SnapshotWatermarks::default();
            loop {
                let mut pause = RETRY_DELAY.min(interval);
                if reporter.may_run() {
                    let refreshed = refresh(layers, &mut watermarks).await;
                    reporter.report(&refreshed);
                    if refreshed.is_ok() {
                        pause = jittered(interval);
                    }
                }
                tokio::time::sleep(pause).await;
            }
        })
    });
}

async fn refresh(layers: &Layers, watermarks: &mut SnapshotWatermarks) -> Result<(), SnapshotError> {
    let Some(path) = layers.snapshot_path.clone() else { return Ok(()) };
    let taken_wall_us = wall_us();
    let last_change = Some(layers.durable.last_change_id().await?);
    // A change is numbered before it commits, so one snapshot can miss it. The next snapshot, minutes later, includes
    // it.
    if *watermarks == [last_change; 2] {
        layers.snapshot().mark_current(taken_wall_us);
        return Ok(());
    }
    let mut builder = Builder::default();
    let mut after = Some(KeyId([0; 16]));
    while let Some(cursor) = after {
        let (secrets, last) = layers.durable.active_secrets(cursor, PAGE_SIZE, taken_wall_us).await?;
        after = last;
        for (hash, policy) in secrets {
            layers.names.remember(&policy);
            builder.add(&hash, &policy);
        }
    }
    let snapshot = jobs::blocking::try_run(move || builder.write(&path, taken_wall_us));
    let snapshot = snapshot.await.map_err(std::io::Error::other)??;
    layers.counts.snapshot_refreshes.fetch_add(1, Ordering::Relaxed);
    tracing::debug!(keys = snapshot.len(), "refreshed the API key snapshot");
    *layers.snapshot.write() = Arc::new(snapshot);
    *watermarks = [watermarks[1], last_change];
    Ok(())
}
