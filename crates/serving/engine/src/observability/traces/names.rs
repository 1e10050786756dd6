//! Looks up the names of the teams and users in exported spans.
//!
//! A request cannot provide the names, because a key that was loaded from Redis or from the snapshot has only IDs.

use ledger::model::Scope;
use lru::LruCache;
use std::collections::BTreeSet;
use std::num::NonZeroUsize;
use store::identity::Identity;

const ENTRIES_MAX: NonZeroUsize = NonZeroUsize::new(10_000).expect("the number is not zero");
/// The time after which a name is read again, so that traces follow a rename.
const REFRESH_AFTER_US: u64 = 60_000_000;

/// The recently used names, each with the boot clock time at which it was read. The name is `None` if the database has
/// no such user or team.
pub(super) struct NameCache(LruCache<Scope, (Option<String>, u64)>);

impl NameCache {
    pub(super) fn new() -> Self {
        Self(LruCache::new(ENTRIES_MAX))
    }

    pub(super) fn get(&self, scope: &Scope) -> Option<&str> {
        self.0.peek(scope)?.0.as_deref()
    }

    /// Reads the names that are missing or outdated. While the database is unavailable, outdated names are kept.
    pub(super) async fn refresh(&mut self, identity: &Identity, mut scopes: BTreeSet<Scope>) {
        let now_us = base::clock::boot_us();
        scopes.retain(|scope| self.0.get(scope).is_none_or(|(_, read_us)| read_us + REFRESH_AFTER_US <= now_us));
        if scopes.is_empty() {
            return;
        }
        let scopes = Vec::from_iter(scopes);
        match identity.try_names(&scopes).await {
            Ok(mut names) => scopes.into_iter().for_each(|scope| _ = self.0.put(scope, (names.remove(&scope), now_us))),
            Err(error) => tracing::debug!(%error, "failed to read the team and user names for traces"),
        }
    }
}
