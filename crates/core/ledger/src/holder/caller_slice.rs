//! A single slice of a caller's limits, with its usage and the state that must be reported to the ledger.

use super::RemainingQuota;
use super::holding::AckState;
use crate::entry::{ReservationEnd, SliceReduction};
use crate::model::{CallerAmounts, QuotaUnit, Spend, TenantLimits, Tenants};
use crate::time::BootTime;

/// The age at which a slice is replaced. A slice keeps admitting requests until its replacement arrives, however
/// distant the leader is.
const LIFETIME_US: u64 = 1_000_000;

/// The types of limits that a caller has.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct LimitedKinds {
    token_quota: bool,
    token_rate: bool,
    money: bool,
    request_rate: bool,
    pub(super) permits: bool,
}

impl LimitedKinds {
    pub(super) fn from_tenants(tenants: &[TenantLimits]) -> Self {
        let any = |is_limited: fn(&TenantLimits) -> bool| tenants.iter().any(is_limited);
        Self {
            token_quota: any(|limits| limits.quotas.iter().any(|(kind, _)| kind.unit() == QuotaUnit::Tokens)),
            token_rate: any(|limits| limits.tokens.is_some()),
            money: any(|limits| limits.quotas.iter().any(|(kind, _)| kind.is_budget())),
            request_rate: any(|limits| limits.requests.is_some()),
            permits: any(|limits| limits.concurrent.is_some()),
        }
    }
}

/// A slice of a caller's limits, which lives from its grant until its last request completes.
#[derive(Debug)]
pub(super) struct Slice {
    /// The limits of the caller that the slice belongs to.
    pub(super) tenants: Tenants,
    since: BootTime,
    pub(super) amounts: CallerAmounts,
    /// A quarter of the slice. The slice is running low when less than this remains.
    quarter: CallerAmounts,
    /// The maximum usage of the running requests.
    held: Spend,
    /// The actual usage of the completed requests.
    used: Spend,
    /// The used tokens that exceeded the slice. The ledger charges them separately.
    overrun: u64,
    /// The number of requests that were sent or might still be sent.
    requests: u64,
    running: u64,
    /// The caller's remaining quotas outside this slice.
    pub(super) left: RemainingQuota,
    /// The usage and overrun as last reported to the ledger. Set once the slice stops admitting requests.
    retired: Option<(CallerAmounts, u64)>,
    unacked: AckState,
}

impl Slice {
    pub(super) fn new(now: BootTime, tenants: Tenants, amounts: CallerAmounts, left: RemainingQuota) -> Self {
        Self {
            tenants,
            since: now,
            amounts,
            quarter: amounts.divide(4),
            held: Spend::default(),
            used: Spend::default(),
            overrun: 0,
            requests: 0,
            running: 0,
            left,
            retired: None,
            unacked: AckState::default(),
        }
    }

    /// Returns the usage of the completed requests plus the maximum usage of the running requests.
    pub(super) fn committed_usage(&self) -> CallerAmounts {
        let spend = self.held.saturating_add(self.used);
        if self.amounts.is_tokens_only() {
            return CallerAmounts::tokens(spend.quota_tokens());
        }
        // The overrun is reported separately for rate limits, but quotas are charged the full amount.
        let tokens = spend.tokens.saturating_sub(self.overrun);
        let spend = Spend { tokens, extra_tokens: spend.extra_tokens.saturating_add(self.overrun), ..spend };
        CallerAmounts { spend, requests: self.requests, permits: 0 }
    }

    /// Returns whether the slice can cover `wanted`, considering only the types of limits that the caller has.
    pub(super) fn covers(&self, wanted: CallerAmounts, limited: LimitedKinds) -> bool {
        let taken = self.committed_usage().saturating_add(wanted);
        let amounts = self.amounts;
        let spend = taken.spend;
        let capacity = amounts.spend;
        (!limited.token_quota || spend.quota_tokens() <= capacity.quota_tokens())
            && (!limited.token_rate || spend.tokens <= capacity.tokens)
            && (!limited.money || spend.cost_nano_usd <= capacity.cost_nano_usd)
            && (!limited.request_rate || taken.requests <= amounts.requests)
    }

    /// Returns whether less than a quarter of the slice remains.
    pub(super) fn is_low(&self, limited: LimitedKinds) -> bool {
        !self.covers(self.quarter, limited)
    }

    /// Returns whether the slice is old enough to be replaced.
    pub(super) fn is_old(&self, now: BootTime) -> bool {
        now.0 >= self.since.0 + LIFETIME_US
    }

    /// Returns whether the slice is old or nearly exhausted.
    pub(super) fn needs_replacement(&self, now: BootTime, limited: LimitedKinds) -> bool {
        self.is_old(now) || !self.covers(self.amounts.divide(16), limited)
    }

    /// Returns the caller's remaining quotas, including the unused part of this slice.
    pub(super) fn remaining_quota(&self) -> RemainingQuota {
        let taken = self.committed_usage().spend;
        let capacity = self.amounts.spend;
        let tokens = capacity.quota_tokens().saturating_sub(taken.quota_tokens());
        let cost = capacity.cost_nano_usd.saturating_sub(taken.cost_nano_usd);
        let quota = self.left.quota.map(|left| left.saturating_add(tokens));
        let budget = self.left.budget.map(|left| left.saturating_add(cost));
        RemainingQuota { quota, budget, ..self.left }
    }

    pub(super) fn admit(&mut self, spend: Spend) {
        self.held = self.held.saturating_add(spend);
        self.requests += 1;
        self.running += 1;
    }

    pub(super) fn finish(&mut self, max_usage: Spend, used: Option<Spend>) {
        self.running = self.running.saturating_sub(1);
        self.held = self.held.saturating_sub(max_usage);
        let Some(used) = used else {
            self.requests = self.requests.saturating_sub(1);
            return;
        };
        self.used = self.used.saturating_add(used);
        // A retired slice has already returned everything that its requests had not reserved.
        let excess = match self.retired {
            _ if self.amounts.is_tokens_only() => 0,
            Some(_) => used.tokens.saturating_sub(max_usage.tokens),
            None => self.committed_usage().spend.tokens.saturating_sub(self.amounts.spend.tokens),
        };
        self.overrun = self.overrun.saturating_add(excess);
    }
    /// Stops admitting requests from this slice.
    pub(super) fn retire(&mut self) {
        self.retired = Some((self.amounts, 0));
        if !self.amounts.is_tokens_only() {
            // Rate units stay leased until the ledger receives the report.
            self.unacked.touch();
        }
    }

    /// Returns a retired slice's maximum usage, if it must be reported in message `number`.
    pub(super) fn reduction(&mut self, seq: u64, number: u64) -> Option<SliceReduction> {
        let amounts = self.committed_usage();
        let overrun = self.overrun;
        if self.retired? != (amounts, overrun) {
            self.retired = Some((amounts, overrun));
            self.unacked.touch();
        }
        self.unacked.report_in(number).then_some(SliceReduction { seq, amounts, overrun })
    }

    pub(super) fn acknowledge(&mut self, number: u64) {
        self.unacked.acknowledge(number);
    }

    /// Returns the slice's final usage once it is retired and its last request has completed.
    pub(super) fn final_usage(&self, seq: u64) -> Option<ReservationEnd> {
        let is_over = self.retired.is_some() && self.running == 0;
        // Builds at earlier levels do not support a request count.
        let requests = if self.amounts.is_tokens_only() { 0 } else { self.requests };
        is_over.then_some(ReservationEnd { seq, used: Some(self.used), requests })
    }
}
