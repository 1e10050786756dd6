//! Authenticates API keys by resolving the presented string to a [`Caller`]. This is the first step of the request
//! path.
//!
//! This module only loads limits. The ledger (the replicated cluster state) tracks usage against them. A lookup checks
//! the in-memory cache first, and then Redis, the database and the snapshot. See [`layers`].

mod access;
mod breaker;
#[cfg(test)]
mod bursts_tests;
mod cache;
mod directory;
mod directory_bulk;
mod federated;
mod lookup_coalescing;
mod lookup_counts;
mod lookup_layers;
mod maintenance;
mod money;
mod owner_names;
mod payers;
mod record;
mod redis;
mod report_queue;
mod round_trip;
mod scim;
mod secret;
mod snapshot;
mod source;
pub(crate) mod store;

pub use access::{ConsoleSession, SignInSecret, UserMemberships};
pub use federated::{FederatedIdentity, TokenVerifier, map_group, team_for_group};
pub use lookup_counts::LookupCounts;
pub use lookup_layers::LedgerView;
pub use money::Dollars;
pub use money::parse_nano_usd;
pub use payers::{PayerError, TEAM_HEADER};
pub use scim::{RoleMapping, ScimQuery, ScimRejection, ScimResource};
pub use scim::{ScimActivity, ScimCondition, ScimDirectory, ScimEdit, ScimKind, ScimPage};
pub use secret::{KeyHash, Secret};
pub use store::{DirectoryUsers, IdempotentRequest, ImportEntry, ListPage, PAGE_SIZE};
pub use tenants::admin_settings::AdminSettings;
pub use tenants::caller::{Caller, CallerDetails};
pub use tenants::delegation::Delegation;
pub use tenants::fields::NAME_CHARS_MAX;
pub use tenants::key::{KeyPatch, KeyRef, KeySettings};
pub use tenants::limits::limit_table::{LIMITS, LimitRow, quota_rows};
pub use tenants::limits::soft_quotas::{SoftQuotas, parse_quota, quota_name};
pub use tenants::limits::time_zone::ZoneName;
pub use tenants::limits::{LIMIT_MAX, Limits, LimitsChange};
pub use tenants::model_quotas::ModelQuotas;
pub use tenants::owner::{MemberKeys, MemberKeysPatch, Owner, OwnerPatch, OwnerRef, OwnerSettings};
pub use tenants::owner_list::{OwnerList, OwnerVersion};
pub use tenants::profile::Profile;
pub use tenants::resolve::{Key, Owners};
pub use tenants::scopes::{RouteGroup, Scopes};
pub use tenants::session_limits::SessionTerms;
pub use tenants::source::Source;
pub use tenants::tier::Tier;

pub use report_queue::ReportSize;
pub use secret::MCP_TOKEN_PREFIX;
pub use source::hashed_origin;
pub use store::{AccessToken, GrantRef, Invitation, Invitee, IssuedTokens, Refresh, SESSION_US};
pub use store::{AuditPosition, LostChanges, Repair, TenantList, TenantState};
pub use store::{BudgetRequest, BudgetRequestFilter, BudgetRequestStatus};
pub use store::{ConnectedClient, McpClient, McpConsent};
pub use store::{DailyUsage, DirectoryGaps, LedgerChange, ModelQuotaOwner, OutboxRow, QuotaIncrease};
pub use tenants::tag::{InvalidTag, TAG_CHARS_MAX, read_tag};

use crate::db::{Database, DatabaseError, Schema};
use breaker::Breaker;
use cache::{Cache, CacheVerdict};
use federated::TokenCache;
use futures_util::future::BoxFuture;
use gateway_config::{KeyMode, RedisServers};
use jobs::Jobs;
use ledger::model::{
    BucketLimit, KeyId, Priority, QuotaLimit, QuotaWindow, Quotas, Rate, Scope, ScopeKind, TenantLimits,
};
use lookup_layers::{LayerResult, Layers, jittered};
use parking_lot::RwLock;
use redis::Redis;
use sha2::{Digest, Sha256};
use snapshot::Snapshot;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use store::Store;

const REQUERIES_MAX: usize = 3;
/// The time for which Redis can be unresponsive before its circuit breaker opens. The breaker extends this timeout
/// based on the measured round-trip time.
const REDIS_TIMEOUT: Duration = Duration::from_millis(50);
/// The time for which PostgreSQL can be unresponsive before its circuit breaker opens. The breaker extends this timeout
/// based on the measured round-trip time.
const SQL_TIMEOUT: Duration = Duration::from_millis(150);
/// The time for which SQLite can be unresponsive before its circuit breaker opens. The timeout is long because there is
/// no remote machine that could hang, only a disk that can be slow.
const SQLITE_TIMEOUT: Duration = Duration::from_secs(5);
/// The overall timeout of an API key lookup. It applies when the stores are slow but still respond to other queries, so
/// that they do not count as down.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);
const LOOKUP_STEPS: u32 = 20;
/// The cache TTL in microseconds for a lookup result that no store confirmed, because it came from an expired cache
/// entry or the snapshot. After this time, the stores are queried again.
const STALE_TTL_US: u64 = 1_000_000;

/// The service tier for an unverified API key, which is accepted in `fail_open` mode while the key stores are down. The
/// `FAIL_OPEN_*` constants below limit such a key's tokens per request and per day, and the requests per second from
/// its IP address.
const FAIL_OPEN_TIER: Tier = Tier::External;
const FAIL_OPEN_REQUEST_TOKENS: u64 = 100;
const FAIL_OPEN_DAY_TOKENS: u64 = 1_000;
const FAIL_OPEN_ADDRESS_RPS: u64 = 10;
pub(crate) const FAIL_OPEN: &str = "identity_fail_open";

/// The reason why a presented key could not be authenticated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LookupError {
    /// The key was not found in any reachable store.
    #[error("unknown API key")]
    Unknown,
    /// The key has been revoked.
    #[error("revoked API key")]
    Revoked,
    /// The key has expired.
    #[error("expired API key")]
    Expired,
    /// The credential is a JWT that was rejected. The string gives the reason.
    #[error("the token was rejected: {0}")]
    Token(&'static str),
    /// No store responded, so the key could not be verified.
    #[error("the key stores are unavailable")]
    StoresDown,
    /// The credential is a JWT, and this node does not have the cluster state that it needs to accept one.
    #[error("this node is starting")]
    NodeStarting,
}

/// The result of a key lookup.
pub type Lookup = Result<Arc<Caller>, LookupError>;

/// Connection and cache settings for the key stores.
#[derive(Clone, Debug)]
pub struct Options {
    /// The database URL: `sqlite:PATH` or `postgres://..`.
    pub database_url: String,
    /// The URL of a Redis server or cluster. An empty string disables Redis.
    pub redis_url: String,
    /// The path of the local snapshot of all API keys, which is used while the stores are down. `None` disables the
    /// snapshot.
    pub snapshot: Option<PathBuf>,
    /// The interval between snapshot refreshes.
    pub snapshot_refresh: Duration,
    /// The time for which a database result is cached in memory and in Redis.
    pub cache_ttl: Duration,
    /// The maximum number of keys in the in-memory cache, which keeps the most recently used keys.
    pub keys_in_memory: usize,
    /// Whether API keys are rejected or served with strict limits when they cannot be verified because the stores are
    /// down.
    pub mode: KeyMode,
    /// Whether every node of the cluster runs release 0.3.0 or later. Until then, a PostgreSQL database with an older
    /// release's schema is not migrated, and counts as unavailable. `None` migrates immediately.
    pub migration_gate: Option<tokio::sync::watch::Receiver<bool>>,
    /// The job runner that monitors the stores.
    pub jobs: Jobs,
}

/// The service that authenticates API keys and tokens, and manages keys, users and teams in the database. Clones share
/// all state.
#[derive(Clone)]
pub struct Identity {
    inner: base::OpaqueArc<Inner>,
}

struct Inner {
    cache: Cache,
    layers: Arc<Layers>,
    mode: KeyMode,
    tokens: TokenCache,
    payers: payers::PayerCache,
    jobs: Jobs,
}

impl std::fmt::Debug for Identity {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Identity").field("remembered", &self.cached_count()).finish_non_exhaustive()
    }
}

impl Identity {
    /// Opens the service with only a database, without Redis or a snapshot.
    pub async fn open(database_url: &str) -> Result<Self, DatabaseError> {
        Self::start(Options {
            database_url: database_url.to_owned(),
            redis_url: String::new(),
            snapshot: None,
            snapshot_refresh: Duration::from_secs(300),
            cache_ttl: Duration::from_secs(60),
            keys_in_memory: 10_000,
            mode: KeyMode::FailClosed,
            migration_gate: None,
            jobs: Jobs::default(),
        })
        .await
    }

    /// Starts the service by opening the database, Redis and the key snapshot, and spawning their background jobs.
    /// Redis and PostgreSQL may be down at startup, in which case they are used as soon as they respond.
    pub fn start(options: Options) -> BoxFuture<'static, Result<Self, DatabaseError>> {
        Box::pin(async move {
            let embedded = options.database_url.starts_with("sqlite:");
            let redis = match options.redis_url.as_str() {
                "" => None,
                url => Some(Redis::new(RedisServers::parse(url).ok_or(DatabaseError::Redis)?)),
            };
            let snapshot = options.snapshot.as_ref().map(|path| (path, Snapshot::load(path)));
            let snapshot = match snapshot {
                Some((path, Err(error))) => {
                    tracing::warn!(path = %path.display(), %error, "failed to load the API key snapshot");
                    None
                }
                Some((_, Ok(snapshot))) => snapshot,
                None => None,
            };
            let database = Database::open_for_node(
                &options.database_url,
                Schema::GATEWAY,
                snapshot.is_some(),
                options.migration_gate,
                &options.jobs,
            )
            .await?;
            let layers = Arc::new(Layers {
                redis: redis.map(|redis| (redis, Breaker::new("redis", REDIS_TIMEOUT))),
                redis_rejected_write: AtomicBool::new(false),
                durable: Store::new(database.clone()),
                sql_breaker: Breaker::new("database", if embedded { SQLITE_TIMEOUT } else { SQL_TIMEOUT }),
                snapshot: RwLock::new(Arc::new(snapshot.unwrap_or_default())),
                snapshot_path: options.snapshot,
                ledger: OnceLock::new(),
                counts: LookupCounts::default(),
                cache_ttl: options.cache_ttl,
                reports: Arc::default(),
                batchers: lookup_layers::QueryBatchers::default(),
                names: owner_names::OwnerNames::default(),
            });
            maintenance::start_probes(&options.jobs, &layers);
            if database.is_prepared() {
                layers.sql_breaker.wait_for_first_probe().await;
            }
            if let Some((_, breaker)) = &layers.redis {
                breaker.wait_for_first_probe().await;
            }
            if layers.snapshot_path.is_some() {
                maintenance::start_snapshots(&options.jobs, layers.clone(), options.snapshot_refresh);
            }
            Ok(Self {
                inner: base::OpaqueArc::new(Inner {
                    cache: Cache::new(options.keys_in_memory),
                    layers,
                    mode: options.mode,
                    tokens: TokenCache::default(),
                    payers: payers::PayerCache::default(),
                    jobs: options.jobs,
                }),
            })
        })
    }

    /// Returns the node's job runner.
    pub fn jobs(&self) -> &Jobs {
        &self.inner.jobs
    }

    /// Connects key lookups to the ledger (the replicated cluster state). From now on, its revocations and limits take
    /// precedence over the key records in every store.
    pub fn attach_ledger(&self, ledger: Arc<dyn LedgerView>) {
        // Attaching a second ledger would be a wiring mistake, so the first ledger is kept.
        let _ = self.inner.layers.ledger.set(ledger);
        self.invalidate_outdated();
    }

    /// Evicts revoked callers from the cache and marks callers with outdated limits as stale. Call this when the ledger
    /// has a new revocation or newer limits.
    pub fn invalidate_outdated(&self) {
        let layers = &self.inner.layers;
        self.inner.cache.invalidate_with(|hash, caller| {
            let scopes: Vec<Scope> = caller.owners.scopes().collect();
            if layers.is_revoked(hash, &scopes) {
                CacheVerdict::Evict
            } else if layers.is_outdated(caller) {
                CacheVerdict::MarkStale
            } else {
                CacheVerdict::Keep
            }
        });
    }

    /// Returns the database, which also stores usage records.
    pub fn database(&self) -> &Database {
        self.inner.layers.durable.database()
    }

    /// Looks up the API key `presented` in the in-memory cache only. Returns `None` if the key is not cached or its
    /// entry is stale, in which case [`Identity::lookup`] must query a store.
    pub fn lookup_cached(&self, presented: &str) -> Option<Lookup> {
        let hash = match KeyHash::from_well_formed(presented) {
            Some(hash) => hash,
            None if federated::is_jwt(presented) => match self.inner.tokens.key_hash(presented)? {
                Ok(key) => key,
                Err(error) => return Some(Err(error)),
            },
            None => return Some(Err(LookupError::Unknown)),
        };
        self.lookup_in_memory(&hash)
    }

    /// Resolves a presented key to its caller, checking memory first. The future can safely be dropped.
    pub async fn lookup(&self, presented: &str) -> Lookup {
        let hash = match KeyHash::from_well_formed(presented) {
            Some(hash) => hash,
            None if federated::is_jwt(presented) => match self.inner.tokens.key_hash(presented) {
                Some(key) => key?,
                None => return self.lookup_token(presented).await,
            },
            None => return Err(LookupError::Unknown),
        };
        self.lookup_hash(hash).await
    }

    /// Resolves the hash of an API key to its caller. Use it for work that continues after the client has disconnected,
    /// when only the hash is available.
    pub async fn lookup_hash(&self, hash: KeyHash) -> Lookup {
        if let Some(result) = self.lookup_in_memory(&hash) {
            return result;
        }
        self.lookup_uncached(hash).await
    }

    /// Queries the stores for a key that is not in memory.
    fn lookup_uncached(&self, hash: KeyHash) -> BoxFuture<'_, Lookup> {
        Box::pin(async move {
            LookupCounts::increment(&self.lookup_counts().lru_miss);
            let Inner { cache, layers, .. } = &*self.inner;
            let started_us = base::clock::boot_us();
            let flight = cache.join_lookup(hash);
            let result = tokio::select! {
                biased;
                result = flight.run_or_wait(self.query_stores(hash)) => Some(result),
                () = breaker::sleep_in_steps(self.add_latency_allowance(LOOKUP_TIMEOUT), LOOKUP_STEPS) => None,
            };
            let waited_us = base::clock::boot_us().saturating_sub(started_us);
            layers.counts.waited_us_max.fetch_max(waited_us, Ordering::Relaxed);
            result.unwrap_or_else(|| layers.lookup_offline(&hash, cache, cache.epoch()).and_then(cache::check_expiry))
        })
    }

    /// Returns a caller with strict limits for an API key that cannot be verified because the stores are down. Returns
    /// `None` if the mode is `fail_closed`. Either outcome is counted in the lookup metrics.
    pub fn fail_open_caller(&self, presented: &str, client: Option<IpAddr>) -> Option<Arc<Caller>> {
        if self.inner.mode == KeyMode::FailClosed {
            LookupCounts::increment(&self.lookup_counts().mode_closed);
            return None;
        }
        LookupCounts::increment(&self.lookup_counts().mode_open);
        tracing::warn!(
            "serving an unverified API key under the fail-open limits because the key stores are unavailable"
        );
        let tenant = |id, requests, tokens_per_day: Option<u64>| TenantLimits {
            requests,
            quotas: Quotas::default().with(QuotaWindow::Day.tokens(), tokens_per_day.map(QuotaLimit::hard)),
            ..Limits::default().to_tenant_limits(Scope { kind: ScopeKind::Key, id }, 1, 0)
        };
        let key_id = derived_id(b"key", presented.as_bytes());
        let address = client.map_or_else(|| "unknown".to_owned(), |client| client.to_string());
        let rate = BucketLimit { rate: Rate::per_sec(FAIL_OPEN_ADDRESS_RPS), burst: FAIL_OPEN_ADDRESS_RPS };
        Some(Arc::new(Caller {
            owners: OwnerList::for_key(KeyId(key_id), 1),
            key_name: "unchecked".into(),
            key_prefix: "unchecked".into(),
            tier: FAIL_OPEN_TIER,
            priority: FAIL_OPEN_TIER.priority(),
            ceiling: Priority(9),
            tenants: Arc::new([
                tenant(key_id, None, Some(FAIL_OPEN_DAY_TOKENS)),
                tenant(derived_id(b"address", address.as_bytes()), Some(rate), None),
            ]),
            session: None,
            scopes: Scopes::default(),
            role: None,
            expires_at: None,
            details: Default::default(),
            request_tokens_max: Some(FAIL_OPEN_REQUEST_TOKENS),
            degraded: Some(FAIL_OPEN),
            pass: None,
        }))
    }

    /// Evicts a key from the in-memory cache immediately. Store queries that are already in flight will not cache their
    /// results, so they cannot bring the key back.
    pub fn evict(&self, key: &KeyHash) {
        self.inner.cache.evict(key);
    }

    /// Returns the number of callers in memory. These callers can still be served while the stores are down.
    pub fn cached_count(&self) -> usize {
        self.inner.cache.len()
    }

    /// Returns the number of keys in the snapshot and the time at which it was taken, in wall-clock microseconds.
    pub fn snapshot_stats(&self) -> (usize, u64) {
        let snapshot = self.inner.layers.snapshot();
        (snapshot.len(), snapshot.taken_wall_us())
    }

    /// Returns whether all key stores are unavailable.
    pub fn stores_are_down(&self) -> bool {
        self.inner.layers.are_down()
    }

    /// Returns whether the database is unavailable.
    pub fn database_is_down(&self) -> bool {
        self.inner.layers.sql_breaker.is_open()
    }

    /// Extends `timeout` to allow for the network latency to the database. It adds enough measured round trips to open
    /// a connection and run a transaction.
    pub fn add_latency_allowance(&self, timeout: Duration) -> Duration {
        self.inner.layers.sql_breaker.add_latency_allowance(timeout)
    }

    /// Returns the reason why Redis is currently unusable, or `None` if it is healthy or not configured.
    pub fn redis_error(&self) -> Option<&'static str> {
        self.inner.layers.redis_error()
    }

    /// Runs a database operation without a timeout, for as long as the database stays up.
    ///
    /// # Errors
    /// Returns the operation's error, or [`sqlx::Error::PoolTimedOut`] if the database is down or stops responding.
    pub async fn run_while_up<T: Send>(
        &self,
        work: impl Future<Output = Result<T, sqlx::Error>> + Send,
    ) -> Result<T, sqlx::Error> {
        self.inner.layers.sql_breaker.run_while_up(work).await.unwrap_or(Err(sqlx::Error::PoolTimedOut))
    }

    /// Returns whether API keys that cannot be verified during a store outage are rejected or served with strict
    /// limits.
    pub fn degraded_mode(&self) -> KeyMode {
        self.inner.mode
    }

    /// Returns whether this node can authenticate at least some API keys. That is the case if a store is up, the mode
    /// is `fail_open`, or the cache or snapshot contains keys.
    pub fn can_serve(&self) -> bool {
        let known = || self.cached_count() > 0 || self.snapshot_stats().0 > 0;
        !self.stores_are_down() || self.inner.mode == KeyMode::FailOpen || known()
    }

    /// Returns the counters of lookup results.
    pub fn lookup_counts(&self) -> &LookupCounts {
        &self.inner.layers.counts
    }

    fn lookup_in_memory(&self, hash: &KeyHash) -> Option<Lookup> {
        let result = self.inner.cache.get(hash)?;
        LookupCounts::increment(&self.lookup_counts().lru_hit);
        Some(result)
    }

    /// Looks up a key in the stores and caches the result. If any key is invalidated during the lookup, the result may
    /// be stale, so the lookup is repeated a limited number of times.
    async fn query_stores(&self, hash: KeyHash) -> Lookup {
        let cache = &self.inner.cache;
        let layers = &self.inner.layers;
        for _ in 1..REQUERIES_MAX {
            let epoch = cache.epoch();
            let LayerResult { lookup, promote, is_unconfirmed } = layers.lookup(&hash, cache, epoch).await;
            let ttl = u64::try_from(jittered(layers.cache_ttl).as_micros()).unwrap_or(u64::MAX);
            if cache.insert(hash, epoch, &lookup, if is_unconfirmed { STALE_TTL_US } else { ttl }) {
                if let Some(record) = promote {
                    let layers = Arc::clone(layers);
                    tokio::spawn(async move { layers.cache_in_redis(hash, record).await });
                }
                return lookup.and_then(cache::check_expiry);
            }
        }
        let epoch = cache.epoch();
        layers.lookup(&hash, cache, epoch).await.lookup.and_then(cache::check_expiry)
    }
}

/// Derives a stable ID by hashing an unverified API key or a client IP address, so that the fail-open limits can be
/// tracked for it.
fn derived_id(kind: &[u8], input: &[u8]) -> [u8; 16] {
    let digest =
        Sha256::new().chain_update(b"unchecked ").chain_update(kind).chain_update([0]).chain_update(input).finalize();
    let mut id = [0; 16];
    id.copy_from_slice(&digest[..16]);
    id
}

#[cfg(test)]
mod tests;
