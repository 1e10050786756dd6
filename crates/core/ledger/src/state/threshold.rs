//! Budget thresholds, which keep a reservation within a percentage of its tenant's budgets.
//!
//! A threshold is checked against the budget's own counters, in the same operation as the other limits. It therefore
//! needs no state, and is as exact as the budget.

use super::State;
use super::tenant::Tenant;
use crate::entry::Retry;
use crate::model::{CallerAmounts, Dimension, QuotaKind, TenantLimits};

/// The spend and the size of one budget in its current window, in nano-USD.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BudgetShare {
    /// The type of the budget.
    pub kind: QuotaKind,
    /// The cost of completed requests.
    pub used: u64,
    /// The amount that running requests and slices have reserved.
    pub reserved: u64,
    /// The size of the budget.
    pub limit: u64,
}

impl BudgetShare {
    /// Returns `percent` percent of the budget, rounded down.
    pub fn threshold(&self, percent: u8) -> u64 {
        u64::try_from(u128::from(self.limit) * u128::from(percent) / 100).unwrap_or(u64::MAX)
    }
}

impl Tenant {
    fn budget_shares(&self) -> impl Iterator<Item = BudgetShare> + '_ {
        self.limits.quotas.iter().filter(|(kind, _)| kind.is_budget()).map(|(kind, limit)| {
            let (used, reserved) = self.quota(kind).map_or((0, 0), |quota| (quota.now.used, quota.now.pending));
            BudgetShare { kind, used, reserved, limit: self.effective_limit(kind, limit) }
        })
    }

    /// Returns the amount of each budget that is neither spent, reserved nor `queued` below the threshold `percent`.
    pub(super) fn threshold_headrooms(
        &self,
        percent: Option<u8>,
        queued: CallerAmounts,
    ) -> impl Iterator<Item = (QuotaKind, u64)> + '_ {
        percent.into_iter().flat_map(move |percent| {
            self.budget_shares().map(move |share| {
                let committed = share.used.saturating_add(share.reserved).saturating_add(queued.spend.cost_nano_usd);
                (share.kind, share.threshold(percent).saturating_sub(committed))
            })
        })
    }

    /// Returns the budget whose threshold `percent` would be exceeded by `amounts` in addition to the `queued` amounts,
    /// and the time at which that budget resets.
    pub(super) fn rejecting_threshold(
        &self,
        percent: Option<u8>,
        amounts: CallerAmounts,
        queued: CallerAmounts,
    ) -> Option<(Dimension, Retry)> {
        let (kind, _) =
            self.threshold_headrooms(percent, queued).find(|(_, free)| amounts.spend.cost_nano_usd > *free)?;
        Some((kind.dimension(), self.quota_reset_time(kind)))
    }
}

impl State {
    /// Returns the state of each of a tenant's budgets. Their sizes are taken from `limits`, or from the ledger's copy
    /// of the limits if that is newer.
    pub fn budget_shares(&self, limits: &TenantLimits) -> Vec<BudgetShare> {
        self.tenant_at(limits, self.stamp).budget_shares().collect()
    }
}
