//! Remembers the names of users and teams, so that error messages can include them.
//!
//! Key records in Redis and in the snapshot contain no such names. A node learns a name whenever it reads one of the
//! owner's keys from the database. It queries the database for a name alone only if a routing rule needs the name.

use super::{Caller, Identity};
use ledger::model::{Scope, ScopeKind};
use lru::LruCache;
use parking_lot::Mutex;
use std::num::NonZeroUsize;
use std::sync::Arc;
use tenants::owner_list::OwnerVersion;
use tenants::policy::Policy;

const CACHED_MAX: NonZeroUsize = NonZeroUsize::new(20_000).expect("not zero");

/// An LRU cache of user and team names. Each name is stored with the version of the user or team at the time that the
/// name was read.
pub(super) struct OwnerNames(Mutex<LruCache<Scope, (u64, Arc<str>)>>);

impl Default for OwnerNames {
    fn default() -> Self {
        let mut names = LruCache::unbounded();
        names.resize(CACHED_MAX);
        Self(Mutex::new(names))
    }
}

impl Identity {
    /// Returns the name of the caller's team, and reads it from the database if this node does not know it yet. Returns
    /// `None` if the caller has no team or the database is unavailable.
    pub async fn team_name(&self, caller: &Caller) -> Option<Arc<str>> {
        if let Some(name) = caller.team_name() {
            return Some(name.into());
        }
        let OwnerVersion { scope, version } = caller.owners.find(ScopeKind::Team)?;
        let cache = &self.inner.layers.names.0;
        if let Some((_, name)) = cache.lock().get(&scope).filter(|(known, _)| *known >= version) {
            return Some(name.clone());
        }
        let name: Arc<str> = self.names(&[scope]).await.remove(&scope)?.into();
        cache.lock().put(scope, (version, name.clone()));
        Some(name)
    }
}

impl OwnerNames {
    /// Caches the user name and team name of a key record that was read from the database.
    pub(super) fn remember(&self, record: &Policy) {
        for (kind, owner) in [(ScopeKind::User, &record.user), (ScopeKind::Team, &record.team)] {
            if let Some(owner) = owner
                && let Some(name) = &owner.name
            {
                self.0.lock().put(Scope { kind, id: owner.id }, (owner.version, Arc::clone(name)));
            }
        }
    }

    /// Fills in the cached user and team names of a key record from Redis or the snapshot, which do not store names. A
    /// name that was cached for a different version of the user or team is skipped, because it may have changed.
    pub(super) fn fill_names(&self, mut record: Policy) -> Policy {
        for (kind, owner) in [(ScopeKind::User, &mut record.user), (ScopeKind::Team, &mut record.team)] {
            let Some(owner) = owner else { continue };
            let known = self.0.lock().get(&Scope { kind, id: owner.id }).cloned();
            owner.name = known.filter(|(version, _)| *version == owner.version).map(|(_, name)| name);
        }
        record
    }
}
