//! The Redis cache of active keys between the nodes and the database. It can be a single server or a cluster.
//!
//! A cache miss is never authoritative, so losing Redis only adds latency.
//!
//! Shape: `tokligence:key:HASH` (SHA-256 in hexadecimal) holds a record with a jittered TTL. In a cluster, keys are
//! spread across servers, so each command refers to only one key.

use super::secret::KeyHash;
use futures_util::future::try_join_all;
use gateway_config::RedisServers;
use parking_lot::Mutex as Lock;
use redis::aio::{ConnectionLike, MultiplexedConnection};
use redis::cluster::ClusterClient;
use redis::cluster_async::ClusterConnection;
use redis::{AsyncConnectionConfig, Client, Cmd, Pipeline, RedisError, RedisFuture, RedisResult, Value, cmd};
use std::fmt;
use std::mem::take;
use std::time::Duration;
use tenants::policy::Policy;
use tokio::sync::Mutex;

/// The connect and response timeout for a standalone Redis server. The circuit breaker detects an outage much sooner.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The connect and response timeout for each server of a Redis cluster.
///
/// It is shorter than for a single server, because connecting waits for every server, including dead ones. It still
/// allows 20 round trips at the highest supported network latency (100 ms), and TLS with a password needs five.
const CLUSTER_TIMEOUT: Duration = Duration::from_secs(2);
/// The maximum number of retries of a cluster command. A retry goes to the server that now owns the key or that
/// replaces a dead server.
const CLUSTER_RETRIES: u32 = 4;
/// The minimum and maximum delay before a retry, in milliseconds.
const CLUSTER_PAUSE_MS: (u64, u64) = (1, 50);
/// The maximum number of failed key lookups that are remembered for the next health probe to retry.
const FAILED_LOOKUPS_MAX: usize = 64;

/// A client for a Redis server or cluster.
pub(super) struct Redis {
    servers: RedisServers,
    /// The Redis connection, or `None` until a health probe opens it.
    connection: Mutex<Option<Connection>>,
    /// The hashes of API keys whose Redis lookups received no response. Health probes retry these lookups, because a
    /// Redis cluster can fail for some keys while its other servers still respond.
    failed_lookups: Lock<Vec<KeyHash>>,
}

#[derive(Clone)]
enum Connection {
    Server(MultiplexedConnection),
    Cluster(ClusterConnection),
}

/// An API key's record to write to Redis, with the TTL of the Redis entry.
pub(super) struct CachedRecord {
    pub(super) hash: KeyHash,
    pub(super) record: Policy,
    pub(super) ttl: Duration,
}

impl Redis {
    /// Creates a client for these servers without connecting.
    pub(super) fn new(servers: RedisServers) -> Self {
        Self { servers, connection: Mutex::default(), failed_lookups: Lock::default() }
    }

    /// Drops the current Redis connection and opens a new one.
    pub(super) async fn reconnect(&self) -> RedisResult<()> {
        *self.connection.lock().await = None;
        let connection = self.connect().await?;
        *self.connection.lock().await = Some(connection);
        Ok(())
    }

    /// Health-checks the open Redis connection by sending `PING` and retrying the key lookups that failed earlier. In a
    /// cluster, every server must respond.
    pub(super) async fn ping(&self) -> RedisResult<()> {
        let mut connection = self.connection().await?;
        cmd("PING").query_async::<()>(&mut connection).await?;
        let retries = take(&mut *self.failed_lookups.lock());
        self.fetch(&connection, &retries).await.map(drop)
    }

    async fn connect(&self) -> RedisResult<Connection> {
        let RedisServers { servers: known, is_cluster: are_cluster, tls } = &self.servers;
        let certificates = match tls.clone() {
            Some(files) => Some(jobs::blocking::run(move || files.read()).await?),
            None => None,
        };
        if let (false, Some(server)) = (are_cluster, known.first()) {
            let config = AsyncConnectionConfig::new()
                .set_connection_timeout(Some(CONNECT_TIMEOUT))
                .set_response_timeout(Some(CONNECT_TIMEOUT));
            let client = match &certificates {
                Some(certificates) => Client::build_with_tls(server.clone(), certificates.clone())?,
                None => Client::open(server.clone())?,
            };
            let mut connection = client.get_multiplexed_async_connection_with_config(&config).await?;
            // If the client is not permitted to run `INFO`, assume a single server, since no cluster was configured.
            let about = cmd("INFO").arg("cluster").query_async::<String>(&mut connection).await;
            if !about.is_ok_and(|about| about.contains("cluster_enabled:1")) {
                return Ok(Connection::Server(connection));
            }
        }
        let (pause_min, pause_max) = CLUSTER_PAUSE_MS;
        let mut cluster = ClusterClient::builder(known.clone())
            .connection_timeout(CLUSTER_TIMEOUT)
            .response_timeout(CLUSTER_TIMEOUT)
            .retries(CLUSTER_RETRIES)
            .min_retry_wait(pause_min)
            .max_retry_wait(pause_max);
        if let Some(certificates) = certificates {
            cluster = cluster.certs(certificates);
        }
        Ok(Connection::Cluster(cluster.build()?.get_async_connection().await?))
    }

    /// Returns the records of these keys, in the same order.
    pub(super) async fn get(&self, hashes: &[KeyHash]) -> RedisResult<Vec<Option<Policy>>> {
        self.fetch(&self.connection().await?, hashes).await
    }

    async fn fetch(&self, connection: &Connection, hashes: &[KeyHash]) -> RedisResult<Vec<Option<Policy>>> {
        let parts = hashes.chunks(connection.keys_per_command()).map(async |hashes| {
            let guard = LookupGuard { redis: self, hash: Some(hashes[0]) };
            let mut get = cmd("MGET");
            hashes.iter().for_each(|hash| _ = get.arg(redis_key(hash)));
            let found: Vec<Option<Vec<u8>>> = get.query_async(&mut connection.clone()).await?;
            guard.mark_answered();
            let records = hashes.iter().zip(found).map(|(hash, bytes)| super::record::decode(hash, &bytes?));
            RedisResult::Ok(records.collect::<Vec<_>>())
        });
        Ok(try_join_all(parts).await?.concat())
    }

    pub(super) async fn put(&self, records_to_put: &[CachedRecord]) -> RedisResult<()> {
        let connection = self.connection().await?;
        let parts = records_to_put.chunks(connection.keys_per_command()).map(async |records_to_put| {
            let mut all = redis::pipe();
            for CachedRecord { hash, record, ttl: keep } in records_to_put {
                let ttl_ms = u64::try_from(keep.as_millis()).unwrap_or(u64::MAX).max(1);
                all.cmd("SET")
                    .arg(redis_key(hash))
                    .arg(super::record::encode(record, hash))
                    .arg("PX")
                    .arg(ttl_ms)
                    .ignore();
            }
            all.query_async::<()>(&mut connection.clone()).await
        });
        try_join_all(parts).await.map(drop)
    }

    /// Writes a short-lived value to test whether Redis accepts writes.
    pub(super) async fn probe_write(&self) -> RedisResult<()> {
        let mut connection = self.connection().await?;
        cmd("SET").arg("tokligence:probe").arg(1).arg("PX").arg(100).query_async(&mut connection).await
    }

    pub(super) async fn delete(&self, hash: &KeyHash) -> RedisResult<()> {
        let mut connection = self.connection().await?;
        cmd("DEL").arg(redis_key(hash)).query_async(&mut connection).await
    }

    async fn connection(&self) -> RedisResult<Connection> {
        let connection = self.connection.lock().await.clone();
        connection.ok_or_else(|| RedisError::from((redis::ErrorKind::Io, "not connected")))
    }
}

impl fmt::Debug for Redis {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The URL may hold a password.
        f.write_str("Redis(..)")
    }
}

/// A guard around a Redis key lookup. If it is dropped before the response has arrived, the looked-up keys are
/// remembered so that the next health probe retries them.
struct LookupGuard<'a> {
    redis: &'a Redis,
    hash: Option<KeyHash>,
}

impl LookupGuard<'_> {
    fn mark_answered(mut self) {
        self.hash = None;
    }
}

impl Drop for LookupGuard<'_> {
    fn drop(&mut self) {
        let mut unanswered = self.redis.failed_lookups.lock();
        if unanswered.len() < FAILED_LOOKUPS_MAX {
            unanswered.extend(self.hash);
        }
    }
}

impl Connection {
    /// Returns the maximum number of Redis keys that one command may contain. This is 1 for a cluster, where keys can
    /// be on different servers, and unlimited for a single server.
    fn keys_per_command(&self) -> usize {
        match self {
            Self::Server(_) => usize::MAX,
            Self::Cluster(_) => 1,
        }
    }
}

impl ConnectionLike for Connection {
    fn req_packed_command<'a>(&'a mut self, cmd: &'a Cmd) -> RedisFuture<'a, Value> {
        match self {
            Self::Server(server) => server.req_packed_command(cmd),
            Self::Cluster(cluster) => cluster.req_packed_command(cmd),
        }
    }

    fn req_packed_commands<'a>(
        &'a mut self,
        pipeline: &'a Pipeline,
        offset: usize,
        count: usize,
    ) -> RedisFuture<'a, Vec<Value>> {
        match self {
            Self::Server(server) => server.req_packed_commands(pipeline, offset, count),
            Self::Cluster(cluster) => cluster.req_packed_commands(pipeline, offset, count),
        }
    }

    fn get_db(&self) -> i64 {
        match self {
            Self::Server(server) => server.get_db(),
            Self::Cluster(cluster) => cluster.get_db(),
        }
    }
}

fn redis_key(hash: &KeyHash) -> String {
    format!("tokligence:key:{}", hex::encode(hash.0))
}
