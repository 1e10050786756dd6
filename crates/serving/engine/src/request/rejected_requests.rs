//! Keeps the requests that this node recently rejected, so that operators can explain a rejection. Each burst of
//! rejections is logged as one line.

use crate::error::rejection::Rejection;
use crate::error::{Error, Subject, envelope};
use crate::request::context::RequestContext;
use ledger::model::{KeyId, Scope, UserId};
use parking_lot::Mutex;
use std::collections::{BTreeMap, VecDeque};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use store::usage::RequestId;

/// The maximum number of rejected requests that are kept.
const ENTRIES_MAX: usize = 10_000;
/// The time window in which rejections with the same API key, reason and limit owner are combined into one log line.
const BURST_WINDOW: Duration = Duration::from_secs(10);
/// The maximum number of groups of similar rejections that get their own log line in each `BURST_WINDOW`. The remaining
/// groups are summarized in one additional line.
const LOG_LINES_MAX: usize = 9;

/// A request that was rejected.
#[derive(Clone, Debug)]
pub struct RejectedRequest {
    /// The wall-clock time of the rejection, in microseconds since the Unix epoch.
    pub at_us: u64,
    /// The request ID that the client received.
    pub id: RequestId,
    /// The HTTP status of the response.
    pub status: u16,
    /// The machine-readable reason code.
    pub reason: &'static str,
    /// The error message that the client received.
    pub message: Arc<str>,
    /// The ID and name of the API key, or `None` if the key was not identified.
    pub key: Option<(KeyId, Arc<str>)>,
    /// The ID of the caller's user.
    pub user: Option<UserId>,
    /// The client's IP address.
    pub client: Option<IpAddr>,
    /// The name of the pool (the configured model or wildcard pattern) that the request was for, if known.
    pub model: Option<Arc<str>>,
    /// The key, user, team or session whose limit caused the rejection, if any.
    pub limit_owner: Option<Scope>,
}

/// The key by which similar rejections are grouped into one log line: the API key ID, the reason code, and the owner of
/// the limit that was reached.
type BurstKey = (Option<KeyId>, &'static str, Option<Scope>);

#[derive(Debug)]
struct Burst {
    count: u64,
    first: RejectedRequest,
    last: RequestId,
}

/// The recently rejected requests. Clones share the same list.
#[derive(Clone, Debug, Default)]
pub struct RejectedRequests(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    recent: Mutex<VecDeque<RejectedRequest>>,
    bursts: Mutex<BTreeMap<BurstKey, Burst>>,
}

impl Default for Inner {
    fn default() -> Self {
        // A ring buffer eventually writes to its whole capacity. If the buffer grew by doubling, it would keep taking
        // memory long after the list is full. Capacity that has never been written is not resident.
        Self { recent: Mutex::new(VecDeque::with_capacity(ENTRIES_MAX)), bursts: Mutex::default() }
    }
}

impl RejectedRequests {
    pub fn record(&self, context: &RequestContext, error: &Error, subject: &Subject<'_>) {
        let (status, reason) = envelope::status_and_reason(error);
        let limit_owner = match error {
            Error::Rejected(Rejection::Tenant { scope, .. } | Rejection::QuotaReserved { scope, .. }) => Some(*scope),
            _ => None,
        };
        self.push(RejectedRequest {
            at_us: base::clock::wall_us(),
            id: context.arrival.id,
            status,
            reason,
            message: error.describe(subject).into(),
            key: context.caller.as_ref().map(|caller| (caller.key_id(), caller.key_name.clone())),
            user: context.caller.as_ref().and_then(|caller| caller.user()),
            client: context.arrival.client,
            model: context.pool.clone(),
            limit_owner,
        });
    }

    pub(crate) fn push(&self, rejected: RejectedRequest) {
        self.add_to_burst(&rejected);
        let mut recent = self.0.recent.lock();
        if recent.len() == ENTRIES_MAX {
            recent.pop_front();
        }
        recent.push_back(rejected);
    }

    fn add_to_burst(&self, rejected: &RejectedRequest) {
        let burst_key = (rejected.key.as_ref().map(|(id, _)| *id), rejected.reason, rejected.limit_owner);
        let mut bursts = self.0.bursts.lock();
        let is_first = bursts.is_empty();
        let burst =
            bursts.entry(burst_key).or_insert_with(|| Burst { count: 0, first: rejected.clone(), last: rejected.id });
        (burst.count, burst.last) = (burst.count + 1, rejected.id);
        drop(bursts);
        if is_first && let Ok(runtime) = tokio::runtime::Handle::try_current() {
            let this = self.clone();
            runtime.spawn(async move {
                tokio::time::sleep(BURST_WINDOW).await;
                this.log_bursts();
            });
        }
    }

    fn log_bursts(&self) {
        let mut bursts: Vec<Burst> = std::mem::take(&mut *self.0.bursts.lock()).into_values().collect();
        bursts.sort_by_key(|burst| std::cmp::Reverse(burst.count));
        for Burst { count, first, last } in bursts.iter().take(LOG_LINES_MAX) {
            let key = first.key.as_ref().map_or("", |(_, name)| name);
            let limit_of = first.limit_owner.map(store::format::scope).unwrap_or_default();
            let RejectedRequest { id, reason, status, .. } = first;
            tracing::warn!(count, key, reason, status, limit_of, first = %id, last = %last, "requests were rejected");
        }
        let others = &bursts[LOG_LINES_MAX.min(bursts.len())..];
        if !others.is_empty() {
            let count: u64 = others.iter().map(|burst| burst.count).sum();
            tracing::warn!(count, keys_and_reasons = others.len(), "additional requests were rejected");
        }
    }

    /// Removes the rejected requests of `user`, which contain names and IP addresses.
    pub fn erase_user(&self, user: UserId) {
        self.0.recent.lock().retain(|rejected| rejected.user != Some(user));
    }

    /// Returns up to `limit` rejected requests that match `predicate`, newest first.
    pub fn latest(&self, limit: usize, predicate: impl Fn(&RejectedRequest) -> bool) -> Vec<RejectedRequest> {
        self.0.recent.lock().iter().rev().filter(|rejected| predicate(rejected)).take(limit).cloned().collect()
    }

    /// Groups the rejections since the wall-clock time `wall_us` by API key, reason and limit owner. Returns `(number
    /// of rejections, latest rejected request)` for each group, largest group first.
    pub fn groups_since(&self, wall_us: u64) -> Vec<(u64, RejectedRequest)> {
        let mut counts: BTreeMap<BurstKey, (u64, RejectedRequest)> = BTreeMap::new();
        for rejected in self.0.recent.lock().iter().rev().take_while(|rejected| rejected.at_us >= wall_us) {
            let burst_key = (rejected.key.as_ref().map(|(id, _)| *id), rejected.reason, rejected.limit_owner);
            counts.entry(burst_key).or_insert_with(|| (0, rejected.clone())).0 += 1;
        }
        let mut counts: Vec<_> = counts.into_values().collect();
        counts.sort_by_key(|(count, _)| std::cmp::Reverse(*count));
        counts
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_list_keeps_the_newest_rejections_and_has_no_spare_capacity() {
        let list = RejectedRequests::default();
        for at_us in 0..25_000 {
            list.push(RejectedRequest {
                at_us,
                id: RequestId([0; 16]),
                status: 429,
                reason: "overloaded",
                message: "The node is overloaded.".into(),
                key: None,
                user: None,
                client: None,
                model: None,
                limit_owner: None,
            });
        }
        let kept = list.latest(usize::MAX, |_| true);
        assert!(kept.iter().map(|rejected| rejected.at_us).eq((15_000..25_000).rev()));
        assert_eq!(list.0.recent.lock().capacity(), kept.len());
    }
}
