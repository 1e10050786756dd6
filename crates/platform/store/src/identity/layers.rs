//! The layers behind memory, in the order of asking: Redis, the database, what memory still knows, the snapshot. Keys that come
//! together are asked for together.
//!
//! Above all of them stands the ledger: what it has revoked is refused, and limits that it knows in a newer version bind.

use super::batches::Batches;
use super::breaker::{Breaker, Down};
use super::cache::{Cache, Since};
use super::record::Record;
use super::redis::{CachedRecord, Redis};
use super::reports::Reports;
use super::secret::KeyHash;
use super::snapshot::Snapshot;
use super::store::{Found, Store};
use super::{Caller, Lookup, LookupCounts, LookupError, Role};
use crate::db::Lane;
use ledger::model::{Scope, ScopeKind, TenantLimits};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, PoisonError, RwLock};
use std::time::Duration;

/// Found while the stores are down; the mark that such replies carry.
pub(super) const FROM_SNAPSHOT: &str = "identity_snapshot";

/// How often the database is asked for the same keys, while it answers others.
const TRIES: usize = 2;

/// What the ledger says of keys; answered from memory, at once.
pub trait Verdicts: Send + Sync {
    /// Whether the key of this hash, or all keys of one of these tenants, must be refused.
    fn is_revoked(&self, hash: &[u8; 32], scopes: &[Scope]) -> bool;

    /// The limits of a tenant, where the ledger has some of a version above this one.
    fn newer_limits(&self, scope: Scope, version: u64) -> Option<TenantLimits>;

    /// Whether all nodes of the group can read the roles and keys that issuers make.
    fn knows_sign_in(&self) -> bool {
        true
    }
}

/// The stores of one node.
pub(super) struct Layers {
    pub(super) redis: Option<(Redis, Breaker)>,
    /// Whether Redis refused the last write.
    pub(super) redis_refused: AtomicBool,
    pub(super) durable: Store,
    pub(super) sql: Breaker,
    pub(super) reports: Arc<Reports>,
    pub(super) asked: RunningQueries,
    pub(super) snapshot: RwLock<Arc<Snapshot>>,
    pub(super) snapshot_path: Option<PathBuf>,
    pub(super) verdicts: OnceLock<Arc<dyn Verdicts>>,
    pub(super) counts: LookupCounts,
    /// How long an answer of a store is believed.
    pub(super) believed: Duration,
}

/// What is being asked of the stores.
#[derive(Debug, Default)]
pub(super) struct RunningQueries {
    redis: Arc<Batches<KeyHash, Option<Record>>>,
    sql: Arc<Batches<KeyHash, Option<Found>>>,
    /// What Redis gets.
    written: Arc<Batches<CachedRecord, ()>>,
}

/// An answer, and whether Redis should get it.
pub(super) struct Answer {
    pub(super) lookup: Lookup,
    pub(super) promote: Option<Record>,
    /// Whether the result is from stale memory or the snapshot, because no store responded.
    pub(super) is_unconfirmed: bool,
}

impl Layers {
    /// Whether no store can be asked now.
    pub(super) fn are_down(&self) -> bool {
        self.sql.is_open() && self.redis.as_ref().is_none_or(|(_, breaker)| breaker.is_open())
    }

    /// Why Redis is of no use now, if it is to be used.
    pub(super) fn redis_trouble(&self) -> Option<&'static str> {
        let (_, breaker) = self.redis.as_ref()?;
        match (breaker.is_open(), self.redis_refused.load(Ordering::Relaxed)) {
            (true, _) => Some("it does not answer"),
            (false, true) => Some("it refuses them, as when it is full"),
            (false, false) => None,
        }
    }

    pub(super) fn snapshot(&self) -> Arc<Snapshot> {
        Arc::clone(&self.snapshot.read().unwrap_or_else(PoisonError::into_inner))
    }

    /// Asks one layer after the other.
    pub(super) async fn ask(self: &Arc<Self>, hash: &KeyHash, cache: &Cache, since: Since) -> Answer {
        let only = |lookup| Answer { lookup, promote: None, is_unconfirmed: false };
        if self.is_revoked(hash, &[]) {
            return only(Err(LookupError::Revoked));
        }
        if let Some(record) = self.ask_redis(hash).await {
            return only(self.judged(hash, &record, None));
        }
        match self.ask_sql(hash).await {
            Ok(None) => only(Err(LookupError::Unknown)),
            Ok(Some(Found { revoked: true, .. })) => only(Err(LookupError::Revoked)),
            Ok(Some(Found { record, .. })) => {
                Answer { lookup: self.judged(hash, &record, None), promote: Some(record), is_unconfirmed: false }
            }
            Err(Down { .. }) => Answer { is_unconfirmed: true, ..only(self.without_stores(hash, cache, since)) },
        }
    }

    /// What memory or the snapshot still know of a key.
    pub(super) fn without_stores(&self, hash: &KeyHash, cache: &Cache, since: Since) -> Lookup {
        if let Some(caller) = cache.extend_stale(hash, since) {
            return self.in_ledger(hash, self.without_outdated_role(caller));
        }
        let found = self.snapshot().find(hash);
        let count = if found.is_some() { &self.counts.snapshot_hit } else { &self.counts.snapshot_miss };
        LookupCounts::add(count);
        let record = found.ok_or(LookupError::StoresDown)?;
        tracing::warn!(key = record.prefix, "served from the snapshot: the key stores are down");
        self.in_ledger(hash, self.without_outdated_role(Arc::new(record.caller(Some(FROM_SNAPSHOT)))))
    }

    /// Removes the role of a caller whose key or user has changed since it was read. The change can be a demotion or a suspension.
    fn without_outdated_role(&self, caller: Arc<Caller>) -> Arc<Caller> {
        let has_role = caller.role.is_some_and(|role| role != Role::GatewayUser);
        if !has_role || self.are_current(&caller.scopes_of()[..2]) {
            return caller;
        }
        Arc::new(Caller { role: Some(Role::GatewayUser), ..Caller::clone(&caller) })
    }

    async fn ask_redis(self: &Arc<Self>, hash: &KeyHash) -> Option<Record> {
        self.redis.as_ref()?;
        let layers = Arc::clone(self);
        let ask = move |hashes: Vec<KeyHash>| {
            let layers = Arc::clone(&layers);
            async move {
                let Some((redis, breaker)) = &layers.redis else { return Err(Down { was_asked: false }) };
                breaker.ask(redis.get(&hashes)).await
            }
        };
        let found = match self.asked.redis.ask(*hash, ask).await {
            // One that the ledger knows better is as good as none.
            Ok(found) => found.filter(|record| self.is_current(record)),
            Err(Down { was_asked }) => {
                if was_asked {
                    LookupCounts::add(&self.counts.redis_error);
                }
                return None;
            }
        };
        LookupCounts::add(if found.is_some() { &self.counts.redis_hit } else { &self.counts.redis_miss });
        found
    }

    /// The database has the last word.
    async fn ask_sql(self: &Arc<Self>, hash: &KeyHash) -> Result<Option<Found>, Down> {
        let layers = Arc::clone(self);
        let ask = move |hashes: Vec<KeyHash>| {
            let layers = Arc::clone(&layers);
            async move { layers.find(&hashes).await }
        };
        let found = self.asked.sql.ask(*hash, ask).await.inspect_err(|down| {
            if down.was_asked {
                LookupCounts::add(&self.counts.sql_error);
            }
        })?;
        let good = found.as_ref().is_some_and(|found| !found.revoked);
        LookupCounts::add(if good { &self.counts.sql_hit } else { &self.counts.sql_miss });
        Ok(found)
    }

    /// Asks the database for keys, on another connection where one does not answer.
    async fn find(&self, hashes: &[KeyHash]) -> Result<Vec<Option<Found>>, Down> {
        let store = Store::new(self.durable.database().on(Lane::Keys));
        for _ in 1..TRIES {
            match self.sql.ask(store.find_all(hashes)).await {
                Err(_) if !self.sql.is_open() => {}
                done => return done,
            }
        }
        self.sql.ask(store.find_all(hashes)).await
    }

    pub(super) fn judged(&self, hash: &KeyHash, record: &Record, degraded: Option<&'static str>) -> Lookup {
        self.in_ledger(hash, Arc::new(record.caller(degraded)))
    }

    /// A caller as the ledger lets it pass: refused when revoked, with newer limits where it knows some.
    fn in_ledger(&self, hash: &KeyHash, caller: Arc<Caller>) -> Lookup {
        let Some(verdicts) = self.verdicts.get() else { return Ok(caller) };
        let scopes = caller.scopes_of();
        if verdicts.is_revoked(&hash.0, &scopes.map(|(scope, _)| scope)) {
            return Err(LookupError::Revoked);
        }
        let newer = scopes.iter().filter_map(|(scope, version)| verdicts.newer_limits(*scope, *version));
        let newer: Vec<TenantLimits> = newer.collect();
        if newer.is_empty() {
            return Ok(caller);
        }
        let mut caller = Caller::clone(&caller);
        let kept = caller.tenants.iter().filter(|tenant| newer.iter().all(|newer| newer.scope != tenant.scope));
        let mut all: Vec<_> = kept.copied().chain(newer.iter().copied().filter(|new| !new.is_unlimited())).collect();
        // A key without a user stands in for it, and is one tenant all the same.
        all.sort_unstable();
        all.dedup_by_key(|tenant| tenant.scope);
        caller.tenants = all.into();
        for limits in newer {
            let places = [ScopeKind::Key, ScopeKind::User, ScopeKind::Team];
            let place = places.iter().position(|kind| *kind == limits.scope.kind);
            place.into_iter().for_each(|place| caller.versions[place] = limits.version);
        }
        Ok(Arc::new(caller))
    }

    fn is_current(&self, record: &Record) -> bool {
        self.are_current(&record.caller(None).scopes_of())
    }

    fn are_current(&self, scopes: &[(Scope, u64)]) -> bool {
        let Some(verdicts) = self.verdicts.get() else { return true };
        // What rules by time make of them is the ledger's to say: the record has nothing newer to learn.
        let is_newer = |limits: TenantLimits, version| limits.store_version() > version;
        scopes.iter().all(|&(scope, version)| {
            verdicts.newer_limits(scope, version).is_none_or(|limits| !is_newer(limits, version))
        })
    }

    pub(super) fn is_revoked(&self, hash: &KeyHash, scopes: &[Scope]) -> bool {
        self.verdicts.get().is_some_and(|verdicts| verdicts.is_revoked(&hash.0, scopes))
    }

    pub(super) fn is_outdated(&self, caller: &Caller) -> bool {
        let newer = |(scope, version): &(Scope, u64)| {
            self.verdicts.get().is_some_and(|verdicts| verdicts.newer_limits(*scope, *version).is_some())
        };
        caller.scopes_of().iter().any(newer)
    }

    /// Tells Redis of a key; best effort.
    pub(super) async fn promote(self: &Arc<Self>, hash: KeyHash, record: Record) {
        if self.redis.is_none() {
            return;
        }
        let layers = Arc::clone(self);
        let write = move |kept: Vec<CachedRecord>| {
            let layers = Arc::clone(&layers);
            async move {
                let Some((redis, breaker)) = &layers.redis else { return Err(Down { was_asked: false }) };
                let put = async {
                    let put = redis.put(&kept).await;
                    // One that is full goes on answering questions.
                    layers.redis_refused.store(put.is_err(), Ordering::Relaxed);
                    put
                };
                breaker.ask(put).await.map(|()| vec![(); kept.len()])
            }
        };
        // What is not written is only not cached.
        let _ = self.asked.written.ask(CachedRecord { hash, record, keep: jittered(self.believed) }, write).await;
    }

    /// Has Redis forget keys; best effort.
    pub(super) async fn demote(&self, hashes: &[KeyHash]) {
        let Some((redis, breaker)) = &self.redis else { return };
        for hash in hashes {
            // What stays there lives for a minute, and what the ledger says beats it.
            let _ = breaker.ask(redis.forget(hash)).await;
        }
    }
}

impl Caller {
    /// Its key, its user and its team with the versions of their limits; an absent one is the key once more.
    fn scopes_of(&self) -> [(Scope, u64); 3] {
        let key = (Scope { kind: ScopeKind::Key, id: self.key_id }, self.versions[0]);
        let owner = |kind, id: Option<[u8; 16]>, version| id.map_or(key, |id| (Scope { kind, id }, version));
        [key, owner(ScopeKind::User, self.user, self.versions[1]), owner(ScopeKind::Team, self.team, self.versions[2])]
    }
}

/// Up to a fifth shorter, so that what was learned together is not asked for together.
pub(super) fn jittered(most: Duration) -> Duration {
    let mut byte = [0u8; 1];
    // Without randomness nothing is jittered, which is only less even.
    let _ = getrandom::fill(&mut byte);
    most - most * u32::from(byte[0]) / (5 * 255)
}
