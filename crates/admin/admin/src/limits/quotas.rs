//! Reads and adjusts quota usage in the ledger for the admin API.

use crate::error::AdminError;
use base::clock;
use gateway_config::calendar::Calendar;
use ledger::entry::{Op, Outcome, Retry};
use ledger::model::{QuotaKind, Scope, TenantLimits, Windows};
use ledger::state::{QuotaTotal, QuotaView};
use raft::{Leader, ProposeError};

/// The limit and usage of one quota or budget according to the cluster's counters. Amounts are in the quota's unit:
/// tokens, requests or nano-USD.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct QuotaUse {
    /// The kind of quota.
    pub kind: QuotaKind,
    /// The amount that the quota allows.
    pub limit: u64,
    /// Whether exceeding the quota only raises a warning.
    pub soft: bool,
    /// The sequence number of the quota's current period (window): the number of hours, days, weeks or months since
    /// January 1970, depending on `kind`.
    pub window: u64,
    /// The amount used in the current window.
    pub used: u64,
    /// The amount reserved by running requests.
    pub pending: u64,
    /// The amount used in the previous window.
    pub previous_used: u64,
    /// The time until the quota resets, in microseconds, or `None` if it never resets.
    pub resets_in_us: Option<u64>,
}

impl QuotaUse {
    /// Returns whether at least `percent` percent of the quota is used or reserved.
    pub(crate) fn is_near_limit(&self, percent: u64) -> bool {
        let committed = u128::from(self.used) + u128::from(self.pending);
        self.limit > 0 && committed * 100 >= u128::from(self.limit) * u128::from(percent)
    }
}

/// A handle for reading and adjusting quota usage in the replicated cluster state (the ledger).
#[derive(Clone, Debug)]
pub struct QuotaLedger {
    pub(crate) leader: Leader,
    pub(crate) calendar: Calendar,
}

impl QuotaLedger {
    pub(crate) fn new(leader: Leader, calendar: Calendar) -> Self {
        Self { leader, calendar }
    }

    fn usage_view(&self, quota: &QuotaView) -> QuotaUse {
        QuotaUse {
            kind: quota.kind,
            limit: quota.limit.most,
            soft: quota.limit.soft,
            window: quota.window,
            used: quota.used,
            pending: quota.pending,
            previous_used: quota.previous_used,
            resets_in_us: self.resets_in_us(quota.resets_at),
        }
    }

    fn resets_in_us(&self, next: Retry) -> Option<u64> {
        let wait = self.calendar.time_until_reset(next, clock::wall_us())?;
        u64::try_from(wait.as_micros()).ok()
    }

    /// Adds `delta` to a quota's usage in the current window. A negative `delta` reduces the usage.
    pub(crate) async fn adjust(
        &self,
        limits: TenantLimits,
        kind: QuotaKind,
        delta: i64,
        by: &str,
    ) -> Result<(), AdminError> {
        self.adjust_all(&[(limits, kind, delta)], by).await
    }

    /// Adjusts the usage of several quotas in one Raft log entry. Each element of `all` contains the limits of the
    /// quota's owner, the quota type, and the amount to add.
    pub(crate) async fn adjust_all(&self, all: &[(TenantLimits, QuotaKind, i64)], by: &str) -> Result<(), AdminError> {
        if self.windows() == Windows::default() {
            // No node is participating yet, so the first day's window would start without the adjustment.
            return Err(AdminError::Unavailable("the ledger".to_owned()));
        }
        let ops = all.iter().map(|&(limits, kind, delta)| Op::AdjustQuota { limits, kind, delta, by: by.into() });
        match self.leader.propose_with_retry(ops.collect()).await {
            Ok(outcomes) if outcomes.contains(&Outcome::Done) => Ok(()),
            Ok(_) => Err(AdminError::NotFound("quota".to_owned())),
            Err(ProposeError::Indeterminate) => Err(AdminError::Indeterminate(
                "Check the quota with `gateway budget show` before you try again.".to_owned(),
            )),
            Err(_) => Err(AdminError::Unavailable("the ledger".to_owned())),
        }
    }

    /// Returns the usage of each quota of the key, user or team `scope`. The list is empty if the ledger tracks no
    /// usage for it.
    pub(crate) fn usage(&self, scope: Scope) -> Vec<QuotaUse> {
        let now = self.leader.ledger_time();
        let view = self.leader.with_state(|state| state.tenant_view(scope, now));
        view.map(|view| view.quotas.iter().map(|quota| self.usage_view(quota)).collect()).unwrap_or_default()
    }

    /// Returns the `stored` limits with the active schedules applied, unless the ledger lacks their latest change.
    pub(crate) fn effective_limits(&self, stored: &TenantLimits) -> TenantLimits {
        let scheduled = self.leader.with_state(|state| state.time_rules().effective_limits(stored.scope));
        scheduled.filter(|limits| limits.store_version() >= stored.store_version()).unwrap_or(*stored)
    }

    /// Returns a `QuotaUse` with zero usage in the current period, for a quota that the cluster's counters do not track
    /// yet. Its `limit` is only a placeholder of 0, because the configured limit is not looked up here.
    pub(crate) fn empty_usage(&self, limits: &TenantLimits, kind: QuotaKind) -> QuotaUse {
        let window = limits.windows(self.windows()).number_for(kind);
        QuotaUse {
            kind,
            limit: 0,
            soft: false,
            window,
            used: 0,
            pending: 0,
            previous_used: 0,
            resets_in_us: self.resets_in_us(Retry::at_window_reset(limits.clock, kind, window)),
        }
    }

    /// Returns the sequence numbers of the current quota periods, such as the current hour, day and month.
    pub(crate) fn windows(&self) -> Windows {
        self.leader.with_state(|state| state.windows())
    }

    /// Returns the usage totals of every quota, for each period that the cluster's counters still track.
    pub(crate) fn totals(&self) -> Vec<QuotaTotal> {
        self.leader.with_state(|state| state.quota_totals())
    }

    /// Returns up to `count_max` of the keys, users and teams that have quota usage, each with the usage of its quotas.
    /// The list is ordered by `Scope` and starts after the cursor `after`.
    pub(crate) fn list(&self, after: Option<Scope>, count_max: usize) -> Vec<(Scope, Vec<QuotaUse>)> {
        let page = self.leader.with_state(|state| state.quotas_after(after, count_max));
        page.iter()
            .map(|(scope, quotas)| (*scope, quotas.iter().map(|quota| self.usage_view(quota)).collect()))
            .collect()
    }
}
