//! What batches ask of the ledger beside capacity: their sessions, and what the limits of their callers leave. It reads this node's copy; whether
//! a line goes is decided where that of any request is.

use super::{Admission, Refusal, Session, Shortfall};
use crate::session_names::NamedSession;
use ledger::entry::{Op, ProviderReport};
use ledger::model::{QuotaKind, QuotaUnit, QuotaWindow, Scope, TenantLimits};
use ledger::state::State;
use std::sync::Arc;
use std::time::Duration;
use store::batches::Batch;
use store::identity::{Caller, SessionTerms};

/// Of a caller's requests in flight, lines leave one part in so many.
const FREE_PART: u64 = 4;

/// What stands behind a model in the label of the pool of its batch service.
const OF_SERVICE: &str = "@batch-service";

/// What the ledger takes for the longest call of a pool that makes none.
const NO_CALL_US: u64 = 60_000_000;

impl Admission {
    /// The pool in which lines hold their money while a provider's batch service has them: it has no limits, since they take nothing of the
    /// model's.
    pub fn service_pool(model: &str) -> Arc<str> {
        format!("{model}{OF_SERVICE}").into()
    }

    /// Whether a pool is one of those.
    pub fn is_service_pool(label: &str) -> bool {
        label.ends_with(OF_SERVICE)
    }

    /// Sees to it that the ledger has that pool. Until it has, its lines are refused for a while.
    pub async fn open_service_pool(&self, model: &str) {
        let pool = Self::service_pool(model);
        let Some(shared) = self.shared.as_ref().filter(|_| !self.knows(&pool)) else { return };
        let Some(leader) = shared.leader() else { return };
        let op = Op::HearProvider { pool, request_us_max: NO_CALL_US, report: ProviderReport::default() };
        if leader.propose(vec![op]).await.is_ok() {
            shared.learn_pools();
        }
    }

    /// Finds the session of a batch, or begins it.
    ///
    /// # Errors
    /// As [`Self::session`]; [`Refusal::SessionEnded`] also where its key may begin no further one today.
    pub async fn session_of_batch(&self, caller: &Caller, batch: &Batch) -> Result<Option<Session>, Refusal> {
        let (terms, name) = (&batch.terms, batch.name());
        let named = NamedSession {
            name: Some(name.as_str().into()),
            parent: terms.parent_session.as_deref().map(Arc::from),
            cost_nano_usd: terms.budget_nano_usd,
            tokens: terms.tokens,
        };
        let terms = caller.session.unwrap_or_else(|| SessionTerms::of_batch(caller.versions));
        let session = self.session(caller.key_id, terms, &named).await?;
        let own = Scope::session(caller.key_id, super::sessions::hash(&name));
        if session.as_ref().is_some_and(|session| session.tenants.first().is_none_or(|first| first.scope != own)) {
            let why = "its key has begun as many sessions and batches today as `sessions_per_day` allows".to_owned();
            return Err(Refusal::SessionEnded { name: name.into(), why });
        }
        Ok(session)
    }

    /// Whether a further line leaves others their part of these limits, which refuse instead of letting them wait: half of each burst, a
    /// quarter of the requests in flight, and half of what is left of each quota.
    pub fn leaves_room(&self, tenants: &[TenantLimits]) -> bool {
        let Some(leader) = self.shared.as_ref().and_then(|shared| shared.leader()) else { return true };
        let now = leader.stamp();
        let has_room = |state: &State, limits: &TenantLimits| {
            let Some(view) = state.tenant_view(limits.scope, now) else { return true };
            let mut buckets = [view.requests, view.tokens, view.input_tokens, view.output_tokens].into_iter().flatten();
            let for_lines = |most: u64| (most - most.div_ceil(FREE_PART)).max(1);
            let mut quotas = hard(limits).filter_map(|(kind, _)| state.quota_room(limits, kind));
            buckets
                .all(|bucket| bucket.level + bucket.outstanding >= (bucket.limit.burst / 2 + 1).min(bucket.limit.burst))
                && limits.concurrent.is_none_or(|most| view.permits < for_lines(most))
                && quotas.all(|room| room.held <= room.free())
        };
        tenants.is_empty() || leader.with_state(|state| tenants.iter().all(|limits| has_room(state, limits)))
    }

    /// The money that the tightest of these budgets has within so long, with what begins anew by then; none where there is no budget.
    pub fn money_within(&self, tenants: &[TenantLimits], time: Duration) -> Option<(Scope, u64)> {
        let of_budget = |limits: &TenantLimits, kind: QuotaKind, most: u64| {
            let room = self.quota_room(limits, kind)?;
            let anew_in = match self.spent(limits.scope, kind, room.renewed, Shortfall { left: 0, needed: 0 }) {
                Refusal::Tenant { retry_after, .. } => Some(retry_after),
                _ => None,
            };
            let windows = anew_in.map_or(0, |anew_in| renewals(kind.window(), anew_in, time));
            Some((limits.scope, room.unused.saturating_add(most.saturating_mul(windows))))
        };
        let budgets = tenants.iter().flat_map(|limits| {
            let of_money = hard(limits).filter(|(kind, _)| kind.unit() == QuotaUnit::Money);
            of_money.filter_map(move |(kind, most)| of_budget(limits, kind, most))
        });
        budgets.min_by_key(|(_, money)| *money)
    }
}

/// Quotas that refuse, with what each allows.
fn hard(limits: &TenantLimits) -> impl Iterator<Item = (QuotaKind, u64)> + '_ {
    limits.quotas.iter().filter(|(_, limit)| !limit.soft).map(|(kind, limit)| (kind, limit.most))
}

/// How often a window begins anew within some time.
fn renewals(window: QuotaWindow, first_in: Duration, time: Duration) -> u64 {
    let hours = match window {
        QuotaWindow::Hour => 1,
        QuotaWindow::Day => 24,
        QuotaWindow::Week => 7 * 24,
        QuotaWindow::Month => 28 * 24,
        QuotaWindow::Total => return 0,
    };
    time.checked_sub(first_in).map_or(0, |rest| 1 + rest.as_secs() / (hours * 3_600))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn budgets_that_begin_anew_within_the_time_count() {
        let hours = |hours: u64| Duration::from_secs(hours * 3_600);
        let within_a_day = |window, first_in| renewals(window, hours(first_in), hours(24));
        assert_eq!([within_a_day(QuotaWindow::Hour, 1), within_a_day(QuotaWindow::Day, 5)], [24, 1]);
        assert_eq!([within_a_day(QuotaWindow::Month, 23), within_a_day(QuotaWindow::Month, 25)], [1, 0]);
        assert_eq!(within_a_day(QuotaWindow::Total, 24), 0);
    }
}
