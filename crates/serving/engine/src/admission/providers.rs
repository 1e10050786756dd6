//! Reports providers' rate limits to the ledger so that all nodes enforce them.
//!
//! Only new information is written to the Raft log: an unknown limit, a limit that other clients have nearly exhausted,
//! or a rejection.

use super::Admission;
use super::waiting::SharedAdmission;
use ledger::entry::{Op, ProviderReport};
use ledger::model::{BucketLimit, ByRate};
use ledger::state::State;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The maximum time that a request waits for the ledger to record that its provider rate limited it. The timeout is
/// extended by three measured round trips.
const REPORT_TIMEOUT: Duration = Duration::from_secs(1);

/// A provider's remaining rate limit capacity is reported to the ledger only when it is below `1 /
/// LOW_CAPACITY_DIVISOR` of the limit.
const LOW_CAPACITY_DIVISOR: u64 = 8;

/// A provider's remaining rate limit capacity is not reported to the ledger if the ledger overestimates it by at most
/// `1 / TOLERANCE_DIVISOR` of the limit. For most limits, that is half a second of refill.
///
/// Small corrections are skipped because a report reaches the ledger late, and applying it discards the refill that
/// accrued in the meantime.
const TOLERANCE_DIVISOR: u64 = 128;

impl Admission {
    /// Returns whether requests queue in the gateway when a provider has reached its rate limit.
    pub fn waits_for_providers(&self) -> bool {
        self.shared.is_some()
    }

    /// Returns whether the ledger has a pool with this name.
    pub(crate) fn has_pool(&self, pool: &str) -> bool {
        self.shared.as_ref().is_some_and(|shared| shared.lock().pool(pool).is_some())
    }

    /// Reports new information about the rate limits of a pool's provider to the ledger.
    ///
    /// If the provider rejected a request and the cluster has a leader, this function waits until the ledger has
    /// recorded the backoff. This ensures that the next request is held until the provider accepts requests again.
    pub(crate) async fn report_provider(&self, pool: &Arc<str>, request_max: Duration, observed: ProviderReport) {
        let Some(shared) = &self.shared else { return };
        let Some(leader) = shared.leader() else { return };
        let now = leader.ledger_time();
        let Some(report) =
            leader.with_state(|state: &State| unreported_changes(observed, state.provider_limits(pool, now)))
        else {
            return;
        };
        let is_rejection = report.rest_us.is_some();
        if !is_rejection && !shared.reported_providers.is_due(pool, Instant::now()) {
            return;
        }
        let request_us_max = u64::try_from(request_max.as_micros()).unwrap_or(u64::MAX);
        let reported = propose(shared.clone(), Op::HearProvider { pool: pool.clone(), request_us_max, report });
        if is_rejection {
            // Without a leader nothing is admitted anyway.
            let _ = tokio::time::timeout(REPORT_TIMEOUT + 3 * shared.round_trip().unwrap_or_default(), reported).await;
        } else {
            tokio::spawn(reported);
        }
    }
}

async fn propose(shared: Arc<SharedAdmission>, op: Op) {
    let Some(leader) = shared.leader() else { return };
    match leader.propose(vec![op]).await {
        Ok(_) => shared.reload_pools(),
        Err(error) => tracing::debug!(%error, "failed to share a provider's rate limits with the cluster"),
    }
}

/// Removes from `observed`, a provider's rate limit report, everything that the ledger already has. Returns the rest,
/// or `None` if nothing is new. `known` holds the ledger's `(limit, remaining capacity)` for each rate limit.
fn unreported_changes(
    observed: ProviderReport,
    known: ByRate<(Option<BucketLimit>, Option<u64>)>,
) -> Option<ProviderReport> {
    let named = observed.limits.rates();
    let limits = std::array::from_fn(|kind| named[kind].filter(|limit| known[kind].0 != Some(*limit)));
    // A rejection shows that the ledger overestimated the remaining capacity, so no difference is tolerated.
    let tolerance = |burst: u64| if observed.rest_us.is_some() { 0 } else { burst / TOLERANCE_DIVISOR };
    let left = std::array::from_fn(|kind| {
        let left = observed.left[kind]?;
        let burst = named[kind]?.burst;
        let is_low = left < burst / LOW_CAPACITY_DIVISOR;
        let is_new = known[kind].1.is_none_or(|level| level > left.saturating_add(tolerance(burst)));
        (is_low && is_new).then_some(left)
    });
    let report = ProviderReport { limits: observed.limits.with_rates(limits), left, ..observed };
    (report != ProviderReport::default()).then_some(report)
}

#[cfg(test)]
mod tests {
    use super::*;
    use ledger::model::{PoolLimits, Rate};

    #[test]
    fn new_limits_rejections_and_nearly_exhausted_limits_are_reported_to_the_ledger() {
        let limit = |units| BucketLimit { rate: Rate::per_min(units), burst: units };
        let limits = PoolLimits { requests: Some(limit(800)), ..PoolLimits::default() };
        let said = |left| ProviderReport { limits, left: [None, Some(left), None, None], rest_us: None };
        let known = |level| [(None, None), (Some(limit(800)), Some(level)), (None, None), (None, None)];
        let first = unreported_changes(said(700), [(None, None); 4]).unwrap();
        assert_eq!((first.limits, first.left), (limits, [None; 4]));
        assert_eq!(unreported_changes(said(700), known(800)), None, "much is left");
        assert_eq!(unreported_changes(said(90), known(95)), None, "it is what the ledger believes");
        let used_up = unreported_changes(said(90), known(400)).unwrap();
        assert_eq!((used_up.limits, used_up.left), (PoolLimits::default(), [None, Some(90), None, None]));
        let refused = ProviderReport { rest_us: Some(1), ..said(700) };
        assert_eq!(unreported_changes(refused, known(800)).unwrap().rest_us, Some(1));
        let refused = ProviderReport { rest_us: Some(1), ..said(0) };
        assert_eq!(
            unreported_changes(refused, known(5)).unwrap().left,
            [None, Some(0), None, None],
            "the ledger believed in more"
        );
        assert_eq!(unreported_changes(said(0), known(5)), None, "what came in while the answer was on its way");
    }
}
