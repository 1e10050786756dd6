//! Tracks quotas that are far from exhaustion outside the ledger, to speed up a stepped run.
//!
//! Such quotas reject nothing, but account for half of the ledger's work per request. A tenant is permanently handed
//! over to the ledger once half of any of its quotas is used or reserved.

use crate::stream_limits::PriorUsage;
use ledger::entry::Op;
use ledger::model::{QuotaKind, QuotaWindow, Scope, Spend, TenantLimits, Windows};
use std::collections::BTreeMap;

/// The usage of the tenants whose only limits are quotas.
#[derive(Debug, Default)]
pub(crate) struct FastPathQuotas {
    tenants: Vec<Tenant>,
    tenant_indexes: BTreeMap<Scope, usize>,
    /// The number of tenants that have been handed over to the ledger.
    pub(crate) handed_over: u64,
}

#[derive(Debug)]
struct Tenant {
    limits: TenantLimits,
    quotas: Vec<Quota>,
    is_on_fast_path: bool,
}

#[derive(Debug)]
struct Quota {
    kind: QuotaKind,
    half_limit: u64,
    window: u64,
    /// The usage in `window` before the run, which the ledger already has. `run_usage` is the usage during the run.
    prior_usage: u64,
    run_usage: u64,
    /// The worst-case usage that waiting and running requests have reserved.
    reserved: u64,
}

impl FastPathQuotas {
    /// Adds a tenant, unless it has limits other than quotas or has a quota with a sliding window.
    pub(crate) fn add(&mut self, limits: &TenantLimits) {
        let has_others = limits.concurrent.is_some() || limits.rates().iter().any(Option::is_some);
        let slides = limits.quotas.iter().any(|(kind, _)| kind.window() == QuotaWindow::Hour);
        if has_others || slides || self.tenant_indexes.contains_key(&limits.scope) {
            return;
        }
        let quota = |(kind, max): (QuotaKind, u64)| Quota {
            kind,
            half_limit: max / 2,
            window: 0,
            prior_usage: 0,
            run_usage: 0,
            reserved: 0,
        };
        let quotas = limits.quotas.iter().map(|(kind, limit)| quota((kind, limit.most))).collect();
        self.tenant_indexes.insert(limits.scope, self.tenants.len());
        self.tenants.push(Tenant { limits: *limits, quotas, is_on_fast_path: true });
    }

    pub(crate) fn add_prior_usage(&mut self, prior: &PriorUsage) {
        let Some(index) = self.tenant_index(prior.limits.scope) else { return };
        for quota in self.tenants[index].quotas.iter_mut().filter(|quota| quota.kind == prior.kind) {
            (quota.window, quota.prior_usage) = (prior.window, prior.used);
        }
    }

    /// Returns the index of a tenant that is tracked here instead of in the ledger.
    pub(crate) fn tenant_index(&self, scope: Scope) -> Option<usize> {
        self.tenant_indexes.get(&scope).copied().filter(|index| self.tenants[*index].is_on_fast_path)
    }

    /// Hands over the tenants in `indexes` for which a request of size `max_usage` would exceed half of a quota.
    /// Returns the operations to apply to the ledger.
    pub(crate) fn hand_over_to_ledger(&mut self, indexes: &[usize], max_usage: Spend, windows: Windows) -> Vec<Op> {
        let mut ops = Vec::new();
        for &index in indexes {
            let tenant = &mut self.tenants[index];
            tenant.roll_windows(windows);
            let taken = |quota: &Quota| {
                [quota.prior_usage, quota.run_usage, quota.reserved].into_iter().fold(0, u64::saturating_add)
            };
            if tenant
                .quotas
                .iter()
                .any(|quota| taken(quota).saturating_add(quota.kind.units(max_usage)) > quota.half_limit)
            {
                (tenant.is_on_fast_path, self.handed_over) = (false, self.handed_over + 1);
                ops.extend(tenant.quotas.iter().map(|quota| tenant.charge(quota.kind, quota.run_usage)));
            }
        }
        ops
    }

    /// Reserves or releases `max_usage` in the quotas of the tenants in `indexes`, depending on whether `op` adds or
    /// subtracts.
    pub(crate) fn adjust_reserved(&mut self, indexes: &[usize], max_usage: Spend, op: fn(u64, u64) -> u64) {
        for &index in indexes {
            self.tenants[index]
                .quotas
                .iter_mut()
                .for_each(|quota| quota.reserved = op(quota.reserved, quota.kind.units(max_usage)));
        }
    }

    /// Charges a request that the ledger admitted without these tenants. Returns the ledger operations for the tenants
    /// that have been handed over in the meantime.
    pub(crate) fn charge(&mut self, indexes: &[usize], used: Spend, windows: Windows) -> Vec<Op> {
        let mut ops = Vec::new();
        for &index in indexes {
            let tenant = &mut self.tenants[index];
            if tenant.is_on_fast_path {
                tenant.roll_windows(windows);
                tenant
                    .quotas
                    .iter_mut()
                    .for_each(|quota| quota.run_usage = quota.run_usage.saturating_add(quota.kind.units(used)));
            } else {
                ops.extend(tenant.quotas.iter().map(|quota| tenant.charge(quota.kind, quota.kind.units(used))));
            }
        }
        ops
    }
}

impl Tenant {
    fn roll_windows(&mut self, windows: Windows) {
        let local_windows = self.limits.windows(windows);
        for quota in self.quotas.iter_mut().filter(|quota| quota.window != local_windows.get(quota.kind)) {
            (quota.window, quota.prior_usage, quota.run_usage) = (local_windows.get(quota.kind), 0, 0);
        }
    }

    fn charge(&self, kind: QuotaKind, used: u64) -> Op {
        Op::AdjustQuota { limits: self.limits, kind, delta: i64::try_from(used).unwrap_or(i64::MAX), by: "".into() }
    }
}
