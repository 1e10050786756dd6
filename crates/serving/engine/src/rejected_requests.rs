//! Requests that this node refused lately, for operators who are asked why. A burst is one line of the log.

use crate::envelope;
use crate::error::Error;
use crate::refusal::Refusal;
use crate::request_context::RequestContext;
use ledger::model::Scope;
use std::collections::{BTreeMap, VecDeque};
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use store::usage::RequestId;

/// So many are remembered.
const KEPT: usize = 10_000;
/// Refusals for one reason within such a time are one burst.
const BURST: Duration = Duration::from_secs(10);
/// Lines that a look at the bursts writes; what is beyond them is one more.
const LINES_MAX: usize = 9;

/// A request that was refused.
#[derive(Clone, Debug)]
pub struct RefusedRequest {
    /// Units: microseconds of the wall clock since the Unix epoch.
    pub at_us: u64,
    /// Its id, as its client got it.
    pub id: RequestId,
    /// The status of the answer.
    pub status: u16,
    /// The code by which programs know the reason.
    pub reason: &'static str,
    /// What its client read.
    pub message: Arc<str>,
    /// The id and the name of its key; none where that was not known.
    pub key: Option<([u8; 16], Arc<str>)>,
    /// Where its client is.
    pub client: Option<IpAddr>,
    /// The pool that it was for.
    pub model: Option<Arc<str>>,
    /// Whose limit it was, if it was one of a key, a user, a team or a session.
    pub limit_of: Option<Scope>,
}

/// What requests of a burst have in common.
type Alike = (Option<[u8; 16]>, &'static str, Option<Scope>);

#[derive(Debug)]
struct Burst {
    count: u64,
    first: RefusedRequest,
    last: RequestId,
}

/// The refused requests. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct RefusedRequests(Arc<Inner>);

#[derive(Debug, Default)]
struct Inner {
    kept: Mutex<VecDeque<RefusedRequest>>,
    bursts: Mutex<BTreeMap<Alike, Burst>>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    // What is kept there stays right when a thread panics beside it.
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl RefusedRequests {
    pub fn note(&self, context: &RequestContext, error: &Error) {
        let (status, reason) = envelope::status_and_reason(error);
        let limit_of = match error {
            Error::Refused(Refusal::Tenant { scope, .. } | Refusal::Held { scope, .. }) => Some(*scope),
            _ => None,
        };
        let refused = RefusedRequest {
            at_us: base::clock::wall_us(),
            id: context.arrival.id,
            status,
            reason,
            message: error.to_string().into(),
            key: context.caller.as_ref().map(|caller| (caller.key_id, caller.key_name.clone())),
            client: context.arrival.client,
            model: context.pool.clone(),
            limit_of,
        };
        self.add_to_burst(&refused);
        let mut kept = lock(&self.0.kept);
        if kept.len() == KEPT {
            kept.pop_front();
        }
        kept.push_back(refused);
    }

    fn add_to_burst(&self, refused: &RefusedRequest) {
        let alike = (refused.key.as_ref().map(|(id, _)| *id), refused.reason, refused.limit_of);
        let mut bursts = lock(&self.0.bursts);
        let is_first = bursts.is_empty();
        let burst = bursts.entry(alike).or_insert_with(|| Burst { count: 0, first: refused.clone(), last: refused.id });
        (burst.count, burst.last) = (burst.count + 1, refused.id);
        drop(bursts);
        if is_first && let Ok(runtime) = tokio::runtime::Handle::try_current() {
            let this = self.clone();
            runtime.spawn(async move {
                tokio::time::sleep(BURST).await;
                this.log_bursts();
            });
        }
    }

    fn log_bursts(&self) {
        let mut bursts: Vec<Burst> = std::mem::take(&mut *lock(&self.0.bursts)).into_values().collect();
        bursts.sort_by_key(|burst| std::cmp::Reverse(burst.count));
        for Burst { count, first, last } in bursts.iter().take(LINES_MAX) {
            let key = first.key.as_ref().map_or("", |(_, name)| name);
            let limit_of = first.limit_of.map(store::written::scope).unwrap_or_default();
            let RefusedRequest { id, reason, status, .. } = first;
            tracing::warn!(count, key, reason, status, limit_of, first = %id, last = %last, "requests were refused");
        }
        let others = &bursts[LINES_MAX.min(bursts.len())..];
        if !others.is_empty() {
            let count: u64 = others.iter().map(|burst| burst.count).sum();
            tracing::warn!(count, keys_and_reasons = others.len(), "further requests were refused");
        }
    }

    /// The latest first, as far as `is_wanted`, and so many at the most.
    pub fn latest(&self, most: usize, is_wanted: impl Fn(&RefusedRequest) -> bool) -> Vec<RefusedRequest> {
        lock(&self.0.kept).iter().rev().filter(|refused| is_wanted(refused)).take(most).cloned().collect()
    }

    /// How many there were since then, by what they have in common, with the latest of each; the most frequent first.
    pub fn since(&self, wall_us: u64) -> Vec<(u64, RefusedRequest)> {
        let mut counts: BTreeMap<Alike, (u64, RefusedRequest)> = BTreeMap::new();
        for refused in lock(&self.0.kept).iter().rev().take_while(|refused| refused.at_us >= wall_us) {
            let alike = (refused.key.as_ref().map(|(id, _)| *id), refused.reason, refused.limit_of);
            counts.entry(alike).or_insert_with(|| (0, refused.clone())).0 += 1;
        }
        let mut counts: Vec<_> = counts.into_values().collect();
        counts.sort_by_key(|(count, _)| std::cmp::Reverse(*count));
        counts
    }
}
