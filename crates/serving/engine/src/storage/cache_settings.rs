//! This node's copy of the response cache settings of API keys and teams.
//!
//! Settings expire after a few seconds, so that no node serves a response from a cache that has been cleared. The
//! settings are not reloaded while there are no requests.

use crate::routing::Target;
use ledger::model::Scope;
use prometheus::{IntCounterVec, Opts, Registry};
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use store::cache_settings::TenantCacheSettings;
use store::identity::{Caller, Identity};
use store::setting_copy::SettingCopy;
use tokio::time::Instant;

/// The time for which loaded settings remain valid.
pub const SETTINGS_TTL: Duration = Duration::from_secs(5);

/// The minimum interval between background reloads of the cache settings, in microseconds. The first request after this
/// interval triggers a reload.
const RELOAD_INTERVAL_US: u64 = 3_000_000;

/// The base timeout for reading the cache settings from the database. An allowance for the measured network round-trip
/// time is added to it.
const READ_TIMEOUT: Duration = Duration::from_secs(1);

/// The response cache settings of all API keys and teams.
pub struct CacheSettings {
    identity: Identity,
    loaded: SettingCopy<LoadedSettings>,
    /// The boot clock time, in microseconds, at which a request last triggered a background reload of the settings.
    reload_requested_us: AtomicU64,
    outcomes: IntCounterVec,
    /// The placeholder target that usage records show instead of a provider for responses that were served from the
    /// cache.
    pub target: Arc<Target>,
}

#[derive(Default)]
struct LoadedSettings {
    by_scope: HashMap<Scope, Arc<TenantCacheSettings>>,
    /// The time at which the read of these settings started.
    read_at: Option<Instant>,
}

impl CacheSettings {
    pub(crate) fn new(identity: Identity, registry: &Registry) -> prometheus::Result<Arc<Self>> {
        let help = "Requests with response caching enabled, by cache outcome.";
        let outcomes = IntCounterVec::new(Opts::new("tokligence_answer_cache_total", help), &["outcome"])?;
        registry.register(Box::new(outcomes.clone()))?;
        let target = Arc::new(Target::for_cache());
        Ok(Arc::new(Self {
            identity,
            loaded: SettingCopy::default(),
            reload_requested_us: AtomicU64::new(0),
            outcomes,
            target,
        }))
    }

    /// Reloads the settings from the database. Returns whether the read succeeded.
    pub async fn reload(&self) -> bool {
        let requested_at = Some(Instant::now());
        let reload = async {
            let mut reload = self.loaded.start_reload().await;
            // Requests that find expired settings at the same time share one read.
            if self.loaded.get().read_at <= requested_at {
                let read_at = Some(Instant::now());
                let all = self.identity.run_while_up(self.identity.database().cache_settings()).await.ok()?;
                let by_scope = all.into_iter().map(|terms| (terms.scope, Arc::new(terms))).collect();
                reload.publish(LoadedSettings { by_scope, read_at });
            }
            Some(())
        };
        let timeout = self.identity.add_latency_allowance(READ_TIMEOUT);
        matches!(tokio::time::timeout(timeout, reload).await, Ok(Some(())))
    }

    /// Returns whether response caching was enabled for the caller's API key or team when the settings were last
    /// loaded. It never waits, but starts a background reload if one is due.
    pub fn may_have_cache(self: &Arc<Self>, caller: &Caller) -> bool {
        let now_us = base::clock::boot_us();
        let requested_us = self.reload_requested_us.load(Ordering::Relaxed);
        let is_first = || {
            self.reload_requested_us
                .compare_exchange(requested_us, now_us, Ordering::Relaxed, Ordering::Relaxed)
                .is_ok()
        };
        if now_us >= requested_us + RELOAD_INTERVAL_US && is_first() && !self.identity.database_is_down() {
            let caches = self.clone();
            tokio::spawn(async move { caches.reload().await });
        }
        self.loaded_settings(caller).0.is_some()
    }

    /// Returns the cache settings of the caller's API key, or else of its team, and reloads them first if they have
    /// expired. Returns `None` if neither has cache settings, or if expired settings cannot be reloaded.
    pub async fn for_caller(&self, caller: &Caller) -> Option<Arc<TenantCacheSettings>> {
        match self.loaded_settings(caller) {
            (terms, true) => terms,
            _ if self.identity.database_is_down() || !self.reload().await => None,
            _ => self.loaded_settings(caller).0,
        }
    }

    /// Returns `(settings, is_fresh)` from memory, without reloading. `settings` is `None` if neither the caller's API
    /// key nor its team has cache settings. `is_fresh` is `false` only if settings were found and are older than
    /// `SETTINGS_TTL`.
    fn loaded_settings(&self, caller: &Caller) -> (Option<Arc<TenantCacheSettings>>, bool) {
        let known = self.loaded.get();
        let Some(terms) = caller.owners.scopes().find_map(|scope| known.by_scope.get(&scope)) else {
            return (None, true);
        };
        (Some(terms.clone()), known.read_at.is_some_and(|read_at| read_at.elapsed() < SETTINGS_TTL))
    }

    /// Returns the API keys and teams that have a response cache.
    pub fn scopes(&self) -> Vec<Scope> {
        self.loaded.get().by_scope.keys().copied().collect()
    }

    /// Increments the response cache metric that is labeled with `outcome`.
    pub fn count(&self, outcome: &str) {
        self.outcomes.with_label_values(&[outcome]).inc();
    }
}
