//! Quotas that are far from their end refuse nobody, and are half of the ledger's work on a request. A run in steps adds them up here, and
//! hands a tenant over to the ledger for good once half of one is used or held.

use crate::party::UsedBefore;
use ledger::entry::Op;
use ledger::model::{QuotaKind, QuotaWindow, Scope, Spend, TenantLimits, Windows};
use std::collections::BTreeMap;

/// The tenants that have nothing but quotas.
#[derive(Debug, Default)]
pub(crate) struct FarQuotas {
    tenants: Vec<Tenant>,
    places: BTreeMap<Scope, usize>,
    /// How many were handed over.
    pub(crate) handed_over: u64,
}

#[derive(Debug)]
struct Tenant {
    limits: TenantLimits,
    quotas: Vec<Quota>,
    is_far: bool,
}

#[derive(Debug)]
struct Quota {
    kind: QuotaKind,
    half: u64,
    window: u64,
    /// Used in that window: before the run, which the ledger knows, and since.
    before: u64,
    since: u64,
    /// By requests that wait or run, at worst.
    held: u64,
}

impl FarQuotas {
    /// Takes a tenant, unless it has other limits, or a quota whose window slides.
    pub(crate) fn add(&mut self, limits: &TenantLimits) {
        let has_others = limits.concurrent.is_some() || limits.rates().iter().any(Option::is_some);
        let slides = limits.quotas.iter().any(|(kind, _)| kind.window() == QuotaWindow::Hour);
        if has_others || slides || self.places.contains_key(&limits.scope) {
            return;
        }
        let quota =
            |(kind, most): (QuotaKind, u64)| Quota { kind, half: most / 2, window: 0, before: 0, since: 0, held: 0 };
        let quotas = limits.quotas.iter().map(|(kind, limit)| quota((kind, limit.most))).collect();
        self.places.insert(limits.scope, self.tenants.len());
        self.tenants.push(Tenant { limits: *limits, quotas, is_far: true });
    }

    pub(crate) fn note_before(&mut self, before: &UsedBefore) {
        let Some(place) = self.place(before.limits.scope) else { return };
        for quota in self.tenants[place].quotas.iter_mut().filter(|quota| quota.kind == before.kind) {
            (quota.window, quota.before) = (before.window, before.used);
        }
    }

    /// The place of a tenant that the ledger need not hear of.
    pub(crate) fn place(&self, scope: Scope) -> Option<usize> {
        self.places.get(&scope).copied().filter(|place| self.tenants[*place].is_far)
    }

    /// Hands over those of these tenants that such a request brings near a quota's end; gives what the ledger is to be told.
    pub(crate) fn hand_over_near(&mut self, places: &[usize], worst: Spend, windows: Windows) -> Vec<Op> {
        let mut ops = Vec::new();
        for &place in places {
            let tenant = &mut self.tenants[place];
            tenant.roll(windows);
            let taken =
                |quota: &Quota| [quota.before, quota.since, quota.held].into_iter().fold(0, u64::saturating_add);
            if tenant.quotas.iter().any(|quota| taken(quota).saturating_add(quota.kind.of(worst)) > quota.half) {
                (tenant.is_far, self.handed_over) = (false, self.handed_over + 1);
                ops.extend(tenant.quotas.iter().map(|quota| tenant.charge(quota.kind, quota.since)));
            }
        }
        ops
    }

    /// A request holds so much of these tenants' quotas, or does so no more: `work` adds or subtracts.
    pub(crate) fn hold(&mut self, places: &[usize], worst: Spend, work: fn(u64, u64) -> u64) {
        for &place in places {
            self.tenants[place].quotas.iter_mut().for_each(|quota| quota.held = work(quota.held, quota.kind.of(worst)));
        }
    }

    /// A request is served that the ledger has decided on without these tenants; gives the charges of those that are the ledger's by now.
    pub(crate) fn charge(&mut self, places: &[usize], used: Spend, windows: Windows) -> Vec<Op> {
        let mut ops = Vec::new();
        for &place in places {
            let tenant = &mut self.tenants[place];
            if tenant.is_far {
                tenant.roll(windows);
                tenant
                    .quotas
                    .iter_mut()
                    .for_each(|quota| quota.since = quota.since.saturating_add(quota.kind.of(used)));
            } else {
                ops.extend(tenant.quotas.iter().map(|quota| tenant.charge(quota.kind, quota.kind.of(used))));
            }
        }
        ops
    }
}

impl Tenant {
    fn roll(&mut self, windows: Windows) {
        let own = self.limits.windows(windows);
        for quota in self.quotas.iter_mut().filter(|quota| quota.window != own.of(quota.kind)) {
            (quota.window, quota.before, quota.since) = (own.of(quota.kind), 0, 0);
        }
    }

    fn charge(&self, kind: QuotaKind, used: u64) -> Op {
        Op::AdjustQuota { limits: self.limits, kind, delta: i64::try_from(used).unwrap_or(i64::MAX), by: "".into() }
    }
}
