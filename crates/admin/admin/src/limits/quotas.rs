//! Quotas as the admin routes see and correct them: their use is the ledger's.

use crate::error::AdminError;
use base::clock;
use ledger::entry::{Op, Outcome, Retry};
use ledger::model::{QuotaKind, Scope, TenantLimits, Windows};
use ledger::state::{QuotaTotal, QuotaView};
use raft::{Leader, Unproposed};
use store::calendar::Calendar;

/// What is used of a quota, as the ledger has it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct QuotaUse {
    /// Which quota.
    pub kind: QuotaKind,
    /// What it allows.
    pub most: u64,
    /// Whether it only warns.
    pub soft: bool,
    /// The number of the present window: hours, days, weeks or months since January 1970.
    pub window: u64,
    /// What is used of it.
    pub used: u64,
    /// What running requests hold of it.
    pub pending: u64,
    /// What was used in the window before.
    pub used_before: u64,
    /// How long until the next window begins; none where it never does.
    pub resets_in_us: Option<u64>,
}

impl QuotaUse {
    /// Whether so many percent are used or held.
    pub(crate) fn is_near(&self, percent: u64) -> bool {
        let taken = u128::from(self.used) + u128::from(self.pending);
        self.most > 0 && taken * 100 >= u128::from(self.most) * u128::from(percent)
    }
}

/// The way to the ledger for what concerns quotas.
#[derive(Clone, Debug)]
pub struct QuotaLedger {
    pub(super) leader: Leader,
    pub(crate) calendar: Calendar,
}

impl QuotaLedger {
    pub(super) fn new(leader: Leader, calendar: Calendar) -> Self {
        Self { leader, calendar }
    }

    fn shown(&self, quota: &QuotaView) -> QuotaUse {
        QuotaUse {
            kind: quota.kind,
            most: quota.limit.most,
            soft: quota.limit.soft,
            window: quota.window,
            used: quota.used,
            pending: quota.pending,
            used_before: quota.used_before,
            resets_in_us: self.resets_in_us(quota.next),
        }
    }

    fn resets_in_us(&self, next: Retry) -> Option<u64> {
        let wait = self.calendar.until(next, clock::wall_us())?;
        u64::try_from(wait.as_micros()).ok()
    }

    /// Adds to what was used of a quota in the present window; below zero it takes from it.
    pub(crate) async fn adjust(
        &self,
        limits: TenantLimits,
        kind: QuotaKind,
        delta: i64,
        by: &str,
    ) -> Result<(), AdminError> {
        self.adjust_all(&[(limits, kind, delta)], by).await
    }

    /// The same of several quotas, in one entry of the log.
    pub(crate) async fn adjust_all(&self, all: &[(TenantLimits, QuotaKind, i64)], by: &str) -> Result<(), AdminError> {
        if self.windows() == Windows::default() {
            // No node takes part yet: the first day would begin without it.
            return Err(AdminError::Unavailable("the ledger".to_owned()));
        }
        let ops = all.iter().map(|&(limits, kind, delta)| Op::AdjustQuota { limits, kind, delta, by: by.into() });
        match self.leader.propose(ops.collect()).await {
            Ok(outcomes) if outcomes.contains(&Outcome::Done) => Ok(()),
            Ok(_) => Err(AdminError::NotFound("quota".to_owned())),
            Err(Unproposed::Indeterminate) => {
                Err(AdminError::Indeterminate("look at the quota before you try again".to_owned()))
            }
            Err(_) => Err(AdminError::Unavailable("the ledger".to_owned())),
        }
    }

    /// What is used of a tenant's quotas, as far as any is known.
    pub(crate) fn of(&self, scope: Scope) -> Vec<QuotaUse> {
        let now = self.leader.stamp();
        let view = self.leader.with_state(|state| state.tenant_view(scope, now));
        view.map(|view| view.quotas.iter().map(|quota| self.shown(quota)).collect()).unwrap_or_default()
    }

    /// A quota of a tenant of which nothing is used.
    pub(crate) fn unused(&self, limits: &TenantLimits, kind: QuotaKind) -> QuotaUse {
        let window = limits.windows(self.windows()).of(kind);
        QuotaUse {
            kind,
            most: 0,
            soft: false,
            window,
            used: 0,
            pending: 0,
            used_before: 0,
            resets_in_us: self.resets_in_us(Retry::of_window(limits.clock, kind, window)),
        }
    }

    /// The present windows.
    pub(crate) fn windows(&self) -> Windows {
        self.leader.with_state(|state| state.windows())
    }

    /// What was used of every quota in the windows that are open.
    pub(crate) fn totals(&self) -> Vec<QuotaTotal> {
        self.leader.with_state(|state| state.quota_totals())
    }

    /// Tenants of whose quotas some use is known, in their order, those behind `after` only.
    pub(crate) fn list(&self, after: Option<Scope>, most: usize) -> Vec<(Scope, Vec<QuotaUse>)> {
        let page = self.leader.with_state(|state| state.quotas_behind(after, most));
        page.iter().map(|(scope, quotas)| (*scope, quotas.iter().map(|quota| self.shown(quota)).collect())).collect()
    }
}
