//! Tracks quotas that are far from exhaustion outside the ledger, to speed up a stepped run.
//!
//! Such quotas reject nothing, but account for half of the ledger's work per request. A tenant is permanently handed
//! over to the ledger once half of any of its quotas is used or reserved.

use crate::stream_limits::PriorUsage;
use ledger::entry::Op;
use ledger::model::{QuotaKind, QuotaWindow, Scope, Spend, TenantLimits, Windows};
use std::collections::BTreeMap;

/// Tracks the quota usage of keys, users and teams that have no limits other than quotas. While a quota is far from
/// exhaustion, this is much cheaper than tracking it in the ledger (the simulated cluster state).
#[derive(Debug, Default)]
pub(crate) struct FastPathQuotas {
    tenants: Vec<Tenant>,
    tenant_indexes: BTreeMap<Scope, usize>,
    /// The number of tenants that have left the fast path because they reached half of a quota, and are now tracked by
    /// the ledger.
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
    /// The amount used in the quota period `window` before the replay started, which is already recorded in the ledger.
    /// `run_usage` is the amount used during the replay.
    prior_usage: u64,
    run_usage: u64,
    /// The worst-case usage that waiting and running requests have reserved.
    reserved: u64,
}

impl FastPathQuotas {
    /// Starts tracking a tenant's quotas on the fast path. Does nothing if the tenant also has rate or concurrency
    /// limits, or has a sliding-window quota.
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

    /// Returns the index of the tenant `scope` if its quotas are tracked on the fast path, or `None` if the ledger
    /// tracks them.
    pub(crate) fn tenant_index(&self, scope: Scope) -> Option<usize> {
        self.tenant_indexes.get(&scope).copied().filter(|index| self.tenants[*index].is_on_fast_path)
    }

    /// Moves each tenant in `indexes` from the fast path to the ledger if reserving `max_usage` would take it past half
    /// of any quota. Returns the ledger operations that record the usage that those tenants accumulated on the fast
    /// path.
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

    /// Updates the reserved amount in every quota of the tenants in `indexes`. Pass an addition as `op` to reserve
    /// `max_usage`, or a subtraction to release it.
    pub(crate) fn adjust_reserved(&mut self, indexes: &[usize], max_usage: Spend, op: fn(u64, u64) -> u64) {
        for &index in indexes {
            self.tenants[index]
                .quotas
                .iter_mut()
                .for_each(|quota| quota.reserved = op(quota.reserved, quota.kind.units(max_usage)));
        }
    }

    /// Adds the usage `used` of an admitted request to the quotas of the tenants in `indexes`. For tenants that have
    /// left the fast path since the request arrived, returns ledger operations that record the usage instead.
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
