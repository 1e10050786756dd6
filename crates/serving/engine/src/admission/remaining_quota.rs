//! Reads remaining quotas from this node's copy of the ledger.

use super::{Admission, Rejection, Shortfall};
use crate::error::reset_time_s;
use base::clock::wall_us;
use ledger::entry::Retry;
use ledger::model::{Dimension, QuotaKind, Scope, TenantLimits};
use ledger::state::{BudgetShare, QuotaHeadroom};
use std::time::Duration;

/// The state of a budget that can reject a caller's requests. Amounts are in nano-USD.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BudgetStanding {
    /// The key, user or team that has the budget.
    pub scope: Scope,
    /// The type of the budget.
    pub kind: QuotaKind,
    /// The spend in the current period.
    pub used: u64,
    /// The size of the budget.
    pub limit: u64,
    /// The time at which the budget resets, in seconds since the Unix epoch, or `None` if it never resets.
    pub resets_at_s: Option<u64>,
}

impl BudgetStanding {
    /// The percentage of a budget from which users are warned.
    pub const WARNING_PERCENT: u64 = 75;

    /// Returns the used share of the budget in whole percent, rounded down.
    pub fn percent(&self) -> u64 {
        u64::try_from(u128::from(self.used) * 100 / u128::from(self.limit.max(1))).unwrap_or(u64::MAX)
    }

    /// Returns the budget with the highest used share.
    pub fn fullest(budgets: &[Self]) -> Option<&Self> {
        budgets.iter().max_by_key(|budget| budget.percent())
    }
}

impl Admission {
    /// Returns the state of the hard budgets in `tenants`.
    pub fn budget_standings(&self, tenants: &[TenantLimits]) -> Vec<BudgetStanding> {
        let Some(shared) = &self.shared else { return Vec::new() };
        let mut standings = Vec::new();
        for limits in tenants {
            for BudgetShare { kind, used, limit, .. } in self.budget_shares(limits) {
                if limits.quotas.get(kind).is_some_and(|quota| quota.soft) {
                    continue;
                }
                let reset = self.quota_headroom(limits, kind).map(|headroom| headroom.resets_at);
                let wait = reset.and_then(|reset| shared.calendar.time_until_reset(reset, wall_us()));
                standings.push(BudgetStanding {
                    scope: limits.scope,
                    kind,
                    used,
                    limit,
                    resets_at_s: wait.map(reset_time_s),
                });
            }
        }
        standings
    }

    /// Returns the remaining capacity of a quota. Returns `None` if there is no such quota, or if it belongs to a
    /// session that this node does not have yet.
    pub fn quota_headroom(&self, limits: &TenantLimits, kind: QuotaKind) -> Option<QuotaHeadroom> {
        self.shared.as_ref()?.leader()?.with_state(|state| state.quota_headroom(limits, kind))
    }

    /// Returns the state of each of a tenant's budgets.
    pub fn budget_shares(&self, limits: &TenantLimits) -> Vec<BudgetShare> {
        let leader = self.shared.as_ref().and_then(|shared| shared.leader());
        leader.map(|leader| leader.with_state(|state| state.budget_shares(limits))).unwrap_or_default()
    }

    /// Returns whether completed requests and `cost` nano-USD together exceed `percent` percent of one of a tenant's
    /// budgets. If not, reservations can still make the ledger reject the request.
    pub fn is_past_threshold(&self, limits: &TenantLimits, percent: u8, cost: u64) -> bool {
        let is_past = |share: &BudgetShare| share.used.saturating_add(cost.max(1)) > share.threshold(percent);
        self.budget_shares(limits).iter().any(is_past)
    }

    /// Builds the rejection for a request that needs more than remains of a quota. `scope` is the quota's owner and
    /// `kind` is its type. `renewed` is when the quota resets, and `lacking` holds the remaining and needed amounts.
    pub fn quota_rejection(&self, scope: Scope, kind: QuotaKind, renewed: Retry, lacking: Shortfall) -> Rejection {
        let dimension = Dimension::Quota(kind);
        let mut rejection = match &self.shared {
            Some(shared) => shared.rejection(scope, dimension, renewed, Duration::ZERO),
            None => Rejection::Tenant {
                scope,
                dimension,
                retry_after: Duration::from_secs(1),
                limit: None,
                shortfall: None,
            },
        };
        if let Rejection::Tenant { shortfall, .. } = &mut rejection {
            *shortfall = Some(lacking);
        }
        rejection
    }
}
