//! Looks up API keys that are not in the in-memory cache. The layers are, in query order: Redis, the database, stale
//! cache entries and the snapshot. Concurrent lookups are batched.
//!
//! The ledger (the replicated cluster state) takes precedence over all layers. Keys that it has revoked or suspended
//! are rejected, and its limits apply if their version is newer.

use super::breaker::{Breaker, StoreDown};
use super::cache::{Cache, CacheEpoch};
use super::lookup_coalescing::QueryBatcher;
use super::owner_names::OwnerNames;
use super::redis::{CachedRecord, Redis};
use super::report_queue::ReportQueue;
use super::secret::KeyHash;
use super::snapshot::Snapshot;
use super::store::{KeyMatch, Store};
use super::{Caller, Lookup, LookupCounts, LookupError};
use crate::db::Lane;
use crate::role::Role;
use base::clock::wall_us;
use ledger::model::{Scope, ScopeKind, TenantLimits};
use parking_lot::RwLock;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tenants::owner_list::OwnerVersion;
use tenants::policy::Policy;

/// The value that marks a response as served in degraded mode, because its API key was authenticated from the local key
/// snapshot while the key stores were down.
pub(super) const FROM_SNAPSHOT: &str = "identity_snapshot";

/// The maximum number of attempts to look up a batch of keys in the database. A failed attempt is retried only while
/// the database still responds to other queries.
const ATTEMPTS_MAX: usize = 2;

/// The ledger's view of revocations and limits. All methods return immediately from memory.
pub trait LedgerView: Send + Sync {
    /// Returns whether the API key with this hash is revoked, or any key, user or team in `scopes` is.
    fn is_revoked(&self, hash: &[u8; 32], scopes: &[Scope]) -> bool;

    /// Returns whether a key, user or team was suspended after it had `version`.
    fn is_suspended_since(&self, _scope: Scope, _version: u64) -> bool {
        false
    }

    /// Returns the limits of a key, user or team if the ledger has a version newer than `version`.
    fn newer_limits(&self, scope: Scope, version: u64) -> Option<TenantLimits>;

    /// Returns whether this node has received the cluster state.
    fn has_state(&self) -> bool {
        true
    }
}

/// The places in which a node looks up an API key that is not in its memory cache: Redis, the database and the local
/// snapshot, with their circuit breakers.
pub(super) struct Layers {
    pub(super) redis: Option<(Redis, Breaker)>,
    /// Whether Redis rejected the last write.
    pub(super) redis_rejected_write: AtomicBool,
    pub(super) durable: Store,
    pub(super) sql_breaker: Breaker,
    pub(super) reports: Arc<ReportQueue>,
    pub(super) batchers: QueryBatchers,
    pub(super) names: OwnerNames,
    pub(super) snapshot: RwLock<Arc<Snapshot>>,
    pub(super) snapshot_path: Option<PathBuf>,
    pub(super) ledger: OnceLock<Arc<dyn LedgerView>>,
    pub(super) counts: LookupCounts,
    /// The time for which the result of an API key lookup in a store is cached.
    pub(super) cache_ttl: Duration,
}

/// The batch queues for queries to the stores.
#[derive(Debug, Default)]
pub(super) struct QueryBatchers {
    redis: Arc<QueryBatcher<KeyHash, Option<Policy>>>,
    sql: Arc<QueryBatcher<KeyHash, Option<KeyMatch>>>,
    /// The queue of writes to Redis.
    redis_writes: Arc<QueryBatcher<CachedRecord, ()>>,
}

/// The result of looking up an API key in the key stores. If the key came from the database, `promote` contains its
/// record, to be cached in Redis.
pub(super) struct LayerResult {
    pub(super) lookup: Lookup,
    pub(super) promote: Option<Policy>,
    /// Whether the result came from an expired cache entry or the local snapshot, because neither Redis nor the
    /// database responded.
    pub(super) is_unconfirmed: bool,
}

impl Layers {
    /// Returns whether all stores are currently unavailable.
    pub(super) fn are_down(&self) -> bool {
        self.sql_breaker.is_open() && self.redis.as_ref().is_none_or(|(_, breaker)| breaker.is_open())
    }

    /// Returns the reason why Redis is currently unusable, or `None` if it is healthy or not configured.
    pub(super) fn redis_error(&self) -> Option<&'static str> {
        let (_, breaker) = self.redis.as_ref()?;
        match (breaker.is_open(), self.redis_rejected_write.load(Ordering::Relaxed)) {
            (true, _) => Some("Redis is not responding"),
            (false, true) => Some("Redis is rejecting writes, and its memory may be full"),
            (false, false) => None,
        }
    }

    pub(super) fn snapshot(&self) -> Arc<Snapshot> {
        Arc::clone(&self.snapshot.read())
    }

    /// Looks up an API key in Redis and then in the database. If the database is unavailable, falls back to expired
    /// cache entries and the local snapshot. Keys that the ledger has revoked are rejected first.
    pub(super) async fn lookup(self: &Arc<Self>, hash: &KeyHash, cache: &Cache, epoch: CacheEpoch) -> LayerResult {
        let confirmed = |lookup| LayerResult { lookup, promote: None, is_unconfirmed: false };
        if self.is_revoked(hash, &[]) {
            return confirmed(Err(LookupError::Revoked));
        }
        if let Some(record) = self.query_redis(hash).await {
            return confirmed(self.resolve_record(hash, &self.names.fill_names(record), None));
        }
        match self.query_sql(hash).await {
            Ok(None) => confirmed(Err(LookupError::Unknown)),
            Ok(Some(KeyMatch { revoked: true, .. })) => confirmed(Err(LookupError::Revoked)),
            Ok(Some(KeyMatch { record, .. })) => {
                self.names.remember(&record);
                LayerResult {
                    lookup: self.resolve_record(hash, &record, None),
                    promote: Some(record),
                    is_unconfirmed: false,
                }
            }
            Err(StoreDown { .. }) => {
                LayerResult { is_unconfirmed: true, ..confirmed(self.lookup_offline(hash, cache, epoch)) }
            }
        }
    }

    /// Looks up an API key without the key stores: first among the expired cache entries, and then in the local
    /// snapshot. Returns `StoresDown` if the key is in neither.
    pub(super) fn lookup_offline(&self, hash: &KeyHash, cache: &Cache, epoch: CacheEpoch) -> Lookup {
        if let Some(caller) = cache.extend_stale(hash, epoch) {
            return self.apply_ledger(hash, self.without_outdated_role(caller));
        }
        let found = self.snapshot().find(hash);
        let count = if found.is_some() { &self.counts.snapshot_hit } else { &self.counts.snapshot_miss };
        LookupCounts::increment(count);
        let record = self.names.fill_names(found.ok_or(LookupError::StoresDown)?);
        tracing::warn!(
            key = record.prefix,
            "authenticated a key from the local snapshot because the key stores are unavailable"
        );
        self.apply_ledger(hash, self.without_outdated_role(Arc::new(record.to_caller(Some(FROM_SNAPSHOT), wall_us()))))
    }

    /// Downgrades a cached caller to the `GatewayUser` role if the ledger shows that its key or user has changed since
    /// it was read. This is a precaution, because the change might be a demotion or a suspension.
    fn without_outdated_role(&self, caller: Arc<Caller>) -> Arc<Caller> {
        let has_role = caller.role.is_some_and(|role| role != Role::GatewayUser);
        let key_and_user = caller.owners.as_slice().iter().filter(|owner| owner.scope.kind != ScopeKind::Team);
        if !has_role || self.are_current(key_and_user) {
            return caller;
        }
        Arc::new(Caller { role: Some(Role::GatewayUser), ..Caller::clone(&caller) })
    }

    async fn query_redis(self: &Arc<Self>, hash: &KeyHash) -> Option<Policy> {
        self.redis.as_ref()?;
        let layers = Arc::clone(self);
        let run_batch = move |hashes: Vec<KeyHash>| {
            let layers = Arc::clone(&layers);
            async move {
                let Some((redis, breaker)) = &layers.redis else { return Err(StoreDown { was_queried: false }) };
                breaker.query(redis.get(&hashes)).await
            }
        };
        let found = match self.batchers.redis.submit(*hash, run_batch).await {
            // Treat a record as a miss if the ledger has a newer version.
            Ok(found) => found.filter(|record| self.is_current(record)),
            Err(StoreDown { was_queried: was_asked }) => {
                if was_asked {
                    LookupCounts::increment(&self.counts.redis_error);
                }
                return None;
            }
        };
        LookupCounts::increment(if found.is_some() { &self.counts.redis_hit } else { &self.counts.redis_miss });
        found
    }

    /// Looks up a key in the database, which is the authoritative store.
    async fn query_sql(self: &Arc<Self>, hash: &KeyHash) -> Result<Option<KeyMatch>, StoreDown> {
        let layers = Arc::clone(self);
        let run_batch = move |hashes: Vec<KeyHash>| {
            let layers = Arc::clone(&layers);
            async move { layers.query_database_batch(&hashes).await }
        };
        let found = self.batchers.sql.submit(*hash, run_batch).await.inspect_err(|down| {
            if down.was_queried {
                LookupCounts::increment(&self.counts.sql_error);
            }
        })?;
        let is_active = found.as_ref().is_some_and(|found| !found.revoked);
        LookupCounts::increment(if is_active { &self.counts.sql_hit } else { &self.counts.sql_miss });
        Ok(found)
    }

    /// Queries the database for a batch of keys. Retries on another connection if a connection does not respond.
    async fn query_database_batch(&self, hashes: &[KeyHash]) -> Result<Vec<Option<KeyMatch>>, StoreDown> {
        let store = Store::new(self.durable.database().with_lane(Lane::Keys));
        for _ in 1..ATTEMPTS_MAX {
            match self.sql_breaker.query(store.find_keys(hashes)).await {
                Err(_) if !self.sql_breaker.is_open() => {}
                done => return done,
            }
        }
        self.sql_breaker.query(store.find_keys(hashes)).await
    }

    pub(super) fn resolve_record(&self, hash: &KeyHash, record: &Policy, degraded: Option<&'static str>) -> Lookup {
        self.apply_ledger(hash, Arc::new(record.to_caller(degraded, wall_us())))
    }

    /// Applies the ledger's state to a caller. Rejects a revoked or suspended caller, and substitutes newer limits if
    /// the ledger has any.
    fn apply_ledger(&self, hash: &KeyHash, caller: Arc<Caller>) -> Lookup {
        let Some(ledger) = self.ledger.get() else { return Ok(caller) };
        if ledger.is_revoked(&hash.0, &caller.owners.scopes().collect::<Vec<_>>()) {
            return Err(LookupError::Revoked);
        }
        // The record comes from a cache or a restored database. A record that shows a suspension counts as expired too.
        if caller.owners.as_slice().iter().any(|owner| ledger.is_suspended_since(owner.scope, owner.version)) {
            return Err(LookupError::Expired);
        }
        let newer = caller.owners.as_slice().iter().filter_map(|owner| ledger.newer_limits(owner.scope, owner.version));
        let newer: Vec<TenantLimits> = newer.collect();
        if newer.is_empty() {
            return Ok(caller);
        }
        let mut caller = Caller::clone(&caller);
        let kept = caller.tenants.iter().filter(|tenant| newer.iter().all(|newer| newer.scope != tenant.scope));
        let mut all: Vec<_> = kept.copied().chain(newer.iter().copied().filter(|new| !new.is_unlimited())).collect();
        all.sort_unstable();
        caller.tenants = all.into();
        for limits in newer {
            caller.owners.set_version(limits.scope, limits.version);
        }
        Ok(Arc::new(caller))
    }

    fn is_current(&self, record: &Policy) -> bool {
        self.are_current(record.owner_list().as_slice().iter())
    }

    fn are_current<'a>(&self, mut owners: impl Iterator<Item = &'a OwnerVersion>) -> bool {
        let Some(ledger) = self.ledger.get() else { return true };
        // Compare store versions only. The ledger applies scheduled limits itself, so they do not make the record
        // outdated.
        let is_newer = |limits: TenantLimits, version| limits.store_version() > version;
        owners.all(|&OwnerVersion { scope, version }| {
            ledger.newer_limits(scope, version).is_none_or(|limits| !is_newer(limits, version))
        })
    }

    pub(super) fn is_revoked(&self, hash: &KeyHash, scopes: &[Scope]) -> bool {
        self.ledger.get().is_some_and(|ledger| ledger.is_revoked(&hash.0, scopes))
    }

    pub(super) fn is_outdated(&self, caller: &Caller) -> bool {
        let newer = |OwnerVersion { scope, version }: &OwnerVersion| {
            self.ledger.get().is_some_and(|ledger| ledger.newer_limits(*scope, *version).is_some())
        };
        caller.owners.as_slice().iter().any(newer)
    }

    /// Writes a key's record to Redis on a best-effort basis.
    pub(super) async fn cache_in_redis(self: &Arc<Self>, hash: KeyHash, record: Policy) {
        if self.redis.is_none() {
            return;
        }
        let layers = Arc::clone(self);
        let write = move |records: Vec<CachedRecord>| {
            let layers = Arc::clone(&layers);
            async move {
                let Some((redis, breaker)) = &layers.redis else { return Err(StoreDown { was_queried: false }) };
                let put = async {
                    let put = redis.put(&records).await;
                    // Track write failures separately, because a full Redis still responds to reads.
                    layers.redis_rejected_write.store(put.is_err(), Ordering::Relaxed);
                    put
                };
                breaker.query(put).await.map(|()| vec![(); records.len()])
            }
        };
        // A failed write only means that the record is not cached.
        let _ = self
            .batchers
            .redis_writes
            .submit(CachedRecord { hash, record, ttl: jittered(self.cache_ttl) }, write)
            .await;
    }

    /// Deletes keys from Redis on a best-effort basis.
    pub(super) async fn evict_from_redis(&self, hashes: &[KeyHash]) {
        let Some((redis, breaker)) = &self.redis else { return };
        for hash in hashes {
            // A record that is not deleted expires after a minute, and the ledger takes precedence over it.
            let _ = breaker.query(redis.delete(hash)).await;
        }
    }
}

/// Shortens a duration by a random amount of up to 20%, so that entries cached together do not expire together.
pub(super) fn jittered(duration: Duration) -> Duration {
    let mut byte = [0u8; 1];
    // If randomness is unavailable, there is no jitter, which only makes the load less even.
    let _ = getrandom::fill(&mut byte);
    duration - duration * u32::from(byte[0]) / (5 * 255)
}
