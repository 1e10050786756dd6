//! Which keys and teams have an answer cache, as this node last read it. Terms that are older than a few seconds are not believed, so that no
//! node gives an answer of a cache that was cleared; while nobody asks, nothing is read.

use crate::routing::Target;
use ledger::model::Scope;
use prometheus::{IntCounterVec, Opts, Registry};
use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;
use store::cache_terms::CacheTerms;
use store::identity::{Caller, Identity};
use tokio::time::Instant;

/// How long what was read is believed.
pub const BELIEVED: Duration = Duration::from_secs(5);

/// After so long a request has it read again, beside itself. Units: microseconds.
const READ_AGAIN_US: u64 = 3_000_000;

/// The timeout for reading the cache settings. The measured distance to the database is added.
const READ_WITHIN: Duration = Duration::from_secs(1);

/// The caches of all keys and teams.
pub struct Caches {
    identity: Identity,
    known: RwLock<Known>,
    /// When a request last had them read, by the boot clock.
    asked_us: AtomicU64,
    outcomes: IntCounterVec,
    /// What usage rows name in the place of a provider.
    pub target: Arc<Target>,
}

#[derive(Default)]
struct Known {
    by_id: HashMap<[u8; 16], Arc<CacheTerms>>,
    /// When that read began.
    read_at: Option<Instant>,
}

impl Caches {
    pub(crate) fn new(identity: Identity, registry: &Registry) -> prometheus::Result<Arc<Self>> {
        let help = "requests of keys and teams that have an answer cache, by what it did for them";
        let outcomes = IntCounterVec::new(Opts::new("tokligence_answer_cache_total", help), &["outcome"])?;
        registry.register(Box::new(outcomes.clone()))?;
        let target = Arc::new(Target::of_cache());
        Ok(Arc::new(Self { identity, known: RwLock::default(), asked_us: AtomicU64::new(0), outcomes, target }))
    }

    /// Reads the database now; whether it answered.
    pub async fn read(&self) -> bool {
        let read_at = Some(Instant::now());
        let within = self.identity.allow_for_distance(READ_WITHIN);
        let read = tokio::time::timeout(within, self.identity.while_up(self.identity.database().caches())).await;
        let Ok(Ok(all)) = read else { return false };
        let mut known = self.known.write().unwrap_or_else(PoisonError::into_inner);
        if known.read_at <= read_at {
            *known = Known { by_id: all.into_iter().map(|terms| (terms.scope.id, Arc::new(terms))).collect(), read_at };
        }
        true
    }

    /// Whether a caller had a cache when that was last read. Never waits.
    pub fn may_have(self: &Arc<Self>, caller: &Caller) -> bool {
        let (now_us, asked_us) = (base::clock::boot_us(), self.asked_us.load(Ordering::Relaxed));
        let is_first =
            || self.asked_us.compare_exchange(asked_us, now_us, Ordering::Relaxed, Ordering::Relaxed).is_ok();
        if now_us >= asked_us + READ_AGAIN_US && is_first() && !self.identity.database_is_down() {
            let caches = self.clone();
            tokio::spawn(async move { caches.read().await });
        }
        self.known(caller).0.is_some()
    }

    /// The cache of a caller's key, else of its team; none while that cannot be known.
    pub async fn of(&self, caller: &Caller) -> Option<Arc<CacheTerms>> {
        match self.known(caller) {
            (terms, true) => terms,
            _ if self.identity.database_is_down() || !self.read().await => None,
            _ => self.known(caller).0,
        }
    }

    /// With whether it is still believed.
    fn known(&self, caller: &Caller) -> (Option<Arc<CacheTerms>>, bool) {
        let known = self.known.read().unwrap_or_else(PoisonError::into_inner);
        let Some(terms) = known.by_id.get(&caller.key_id).or_else(|| known.by_id.get(caller.team.as_ref()?)) else {
            return (None, true);
        };
        (Some(terms.clone()), known.read_at.is_some_and(|read_at| read_at.elapsed() < BELIEVED))
    }

    /// Who has one.
    pub fn scopes(&self) -> Vec<Scope> {
        self.known.read().unwrap_or_else(PoisonError::into_inner).by_id.values().map(|terms| terms.scope).collect()
    }

    /// Counts what became of a request.
    pub fn count(&self, outcome: &str) {
        self.outcomes.with_label_values(&[outcome]).inc();
    }
}
