//! Admission control for batches. It starts the session that tracks a batch's usage, and checks that batch requests
//! leave part of the caller's limits for other requests.
//!
//! The checks read this node's copy of the ledger. Batch lines still go through the same admission as any other
//! request.

use super::{Admission, Rejection, Session, Shortfall};
use crate::admission::session_names::RequestedSession;
use ledger::entry::{Op, ProviderReport};
use ledger::model::{QuotaKind, QuotaUnit, QuotaWindow, Scope, TenantLimits};
use ledger::state::State;
use std::sync::Arc;
use std::time::Duration;
use store::batches::Batch;
use store::identity::{Caller, SessionTerms};

/// Batch requests leave `1 / HEADROOM_DIVISOR` of a caller's concurrency limit free for the caller's other requests.
const HEADROOM_DIVISOR: u64 = 4;

/// The suffix that is appended to a model's name to form the name of the ledger pool for requests that are forwarded to
/// a provider's batch API.
const SERVICE_POOL_SUFFIX: &str = "@batch-service";

/// The nominal maximum request duration, in microseconds, for the ledger pools that track requests forwarded to a
/// provider's batch API. Such a pool only reserves budget and sends no direct upstream requests, so the value is a
/// placeholder.
const SERVICE_REQUEST_US_MAX: u64 = 60_000_000;

impl Admission {
    /// Returns the name of the ledger pool in which batch requests for `model` reserve budget while a provider's batch
    /// API processes them.
    ///
    /// The pool has no limits, because these requests use none of the model's regular capacity.
    pub fn batch_service_pool(model: &str) -> Arc<str> {
        format!("{model}{SERVICE_POOL_SUFFIX}").into()
    }

    /// Returns whether `label` names a ledger pool for requests that are forwarded to a provider's batch API.
    pub fn is_service_pool(label: &str) -> bool {
        label.ends_with(SERVICE_POOL_SUFFIX)
    }

    /// Creates the ledger pool for `model`'s requests to a provider's batch API, if it does not exist yet. Until it
    /// exists, such requests are rejected with a retryable error.
    pub async fn open_service_pool(&self, model: &str) {
        let pool = Self::batch_service_pool(model);
        let Some(shared) = self.shared.as_ref().filter(|_| !self.has_pool(&pool)) else { return };
        let Some(leader) = shared.leader() else { return };
        let op = Op::HearProvider { pool, request_us_max: SERVICE_REQUEST_US_MAX, report: ProviderReport::default() };
        if leader.propose(vec![op]).await.is_ok() {
            shared.reload_pools();
        }
    }

    /// Finds or starts the session that tracks a batch's usage and budget. Returns `None` if scheduling is disabled.
    ///
    /// # Errors
    /// Returns the same errors as [`Self::resolve_session`]. Also returns [`Rejection::SessionEnded`] if the API key
    /// cannot start another session today.
    pub async fn batch_session(&self, caller: &Caller, batch: &Batch) -> Result<Option<Session>, Rejection> {
        let terms = &batch.params;
        let name = batch.name();
        let named = RequestedSession {
            name: Some(name.as_str().into()),
            parent: terms.parent_session.as_deref().map(Arc::from),
            cost_nano_usd: terms.budget_nano_usd,
            tokens: terms.tokens,
        };
        let terms = caller.session.unwrap_or_else(|| SessionTerms::for_batch(&caller.owners));
        let session = self.resolve_session(caller.key_id(), terms, &named).await?;
        let scope = Scope::session(caller.key_id(), super::sessions::hash_session_name(&name));
        if session.as_ref().is_some_and(|session| session.tenants.first().is_none_or(|first| first.scope != scope)) {
            let reason = "cannot start because this API key has reached its daily limit on sessions and batches. Try \
                again tomorrow, or ask an administrator to raise `sessions_per_day`."
                .to_owned();
            return Err(Rejection::SessionEnded { name: name.into(), reason });
        }
        Ok(session)
    }

    /// Returns whether another batch request can start and still leave enough of the caller's limits (`tenants`) for
    /// non-batch requests.
    ///
    /// A non-batch request that exceeds these limits is rejected instead of queued. Batch requests therefore leave half
    /// of each burst size, a quarter of the concurrency limit and half of each remaining quota unused.
    pub fn has_headroom(&self, tenants: &[TenantLimits]) -> bool {
        let Some(leader) = self.shared.as_ref().and_then(|shared| shared.leader()) else { return true };
        let now = leader.ledger_time();
        let has_room = |state: &State, limits: &TenantLimits| {
            let Some(view) = state.tenant_view(limits.scope, now) else { return true };
            let mut buckets = [view.requests, view.tokens, view.input_tokens, view.output_tokens].into_iter().flatten();
            let batch_share = |limit: u64| (limit - limit.div_ceil(HEADROOM_DIVISOR)).max(1);
            let mut quotas = hard_quotas(limits).filter_map(|(kind, _)| state.quota_headroom(limits, kind));
            buckets
                .all(|bucket| bucket.level + bucket.outstanding >= (bucket.limit.burst / 2 + 1).min(bucket.limit.burst))
                && limits.concurrent.is_none_or(|limit| view.permits < batch_share(limit))
                && quotas.all(|headroom| headroom.held <= headroom.free())
        };
        tenants.is_empty() || leader.with_state(|state| tenants.iter().all(|limits| has_room(state, limits)))
    }

    /// Computes how much the caller can spend within the next `time` under each budget in `tenants`, counting any
    /// budget resets in that period. Returns the owner of the tightest budget and its amount in nano-USD, or `None` if
    /// there is no budget.
    pub fn budget_within(&self, tenants: &[TenantLimits], time: Duration) -> Option<(Scope, u64)> {
        let available_budget = |limits: &TenantLimits, kind: QuotaKind, limit: u64| {
            let headroom = self.quota_headroom(limits, kind)?;
            let resets_in = match self.quota_rejection(
                limits.scope,
                kind,
                headroom.resets_at,
                Shortfall { remaining: 0, needed: 0 },
            ) {
                Rejection::Tenant { retry_after, .. } => Some(retry_after),
                _ => None,
            };
            let windows = resets_in.map_or(0, |resets_in| count_resets(kind.window(), resets_in, time));
            Some((limits.scope, headroom.unused.saturating_add(limit.saturating_mul(windows))))
        };
        let budgets = tenants.iter().flat_map(|limits| {
            let budget_quotas = hard_quotas(limits).filter(|(kind, _)| kind.unit() == QuotaUnit::Money);
            budget_quotas.filter_map(move |(kind, limit)| available_budget(limits, kind, limit))
        });
        budgets.min_by_key(|(_, money)| *money)
    }
}

/// Returns the hard quotas, which reject requests, together with their limits.
fn hard_quotas(limits: &TenantLimits) -> impl Iterator<Item = (QuotaKind, u64)> + '_ {
    limits.quotas.iter().filter(|(_, limit)| !limit.soft).map(|(kind, limit)| (kind, limit.most))
}

/// Returns the number of times that a quota window resets within `time`, if the first reset is after `first_reset_in`.
fn count_resets(window: QuotaWindow, first_reset_in: Duration, time: Duration) -> u64 {
    let hours = match window {
        QuotaWindow::Hour => 1,
        QuotaWindow::Day => 24,
        QuotaWindow::Week => 7 * 24,
        QuotaWindow::Month => 28 * 24,
        QuotaWindow::Total => return 0,
    };
    time.checked_sub(first_reset_in).map_or(0, |rest| 1 + rest.as_secs() / (hours * 3_600))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn budgets_that_reset_within_the_window_count() {
        let hours = |hours: u64| Duration::from_secs(hours * 3_600);
        let within_a_day = |window, first_in| count_resets(window, hours(first_in), hours(24));
        assert_eq!([within_a_day(QuotaWindow::Hour, 1), within_a_day(QuotaWindow::Day, 5)], [24, 1]);
        assert_eq!([within_a_day(QuotaWindow::Month, 23), within_a_day(QuotaWindow::Month, 25)], [1, 0]);
        assert_eq!(within_a_day(QuotaWindow::Total, 24), 0);
    }
}
