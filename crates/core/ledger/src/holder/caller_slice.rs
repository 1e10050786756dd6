//! One slice of a caller's limits: what its requests took of it, and what the ledger is to know of that.

use super::RemainingQuota;
use super::holding::Unacked;
use crate::entry::{End, SliceReduction};
use crate::model::{CallerAmounts, QuotaUnit, Spend, TenantLimits, Tenants};
use crate::time::Boot;

/// After so long a slice is to be replaced by another. It keeps admitting until the next one arrives, however far away the leader is.
const LIFE_US: u64 = 1_000_000;

/// Which kinds of limits a caller has.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct LimitedKinds {
    token_quota: bool,
    token_rate: bool,
    money: bool,
    request_rate: bool,
    pub(super) permits: bool,
}

impl LimitedKinds {
    pub(super) fn of(tenants: &[TenantLimits]) -> Self {
        let any = |is_limited: fn(&TenantLimits) -> bool| tenants.iter().any(is_limited);
        Self {
            token_quota: any(|limits| limits.quotas.iter().any(|(kind, _)| kind.unit() == QuotaUnit::Tokens)),
            token_rate: any(|limits| limits.tokens.is_some()),
            money: any(|limits| limits.quotas.iter().any(|(kind, _)| kind.is_money())),
            request_rate: any(|limits| limits.requests.is_some()),
            permits: any(|limits| limits.concurrent.is_some()),
        }
    }
}

/// One slice, from its grant to the end of its last request.
#[derive(Debug)]
pub(super) struct Slice {
    /// Whose it is.
    pub(super) tenants: Tenants,
    since: Boot,
    pub(super) amounts: CallerAmounts,
    /// With less than this it runs low.
    quarter: CallerAmounts,
    /// By requests that run, in the worst case.
    held: Spend,
    /// By those that ended.
    used: Spend,
    /// Tokens of that which the slice did not have: the ledger charges them beside it.
    overrun: u64,
    /// Requests that were sent, or may be.
    requests: u64,
    running: u64,
    /// What was left of the quotas beside it.
    pub(super) left: RemainingQuota,
    /// What its requests have taken, and the overrun, as reported to the ledger, once it admits nothing more.
    retired: Option<(CallerAmounts, u64)>,
    unacked: Unacked,
}

impl Slice {
    pub(super) fn new(now: Boot, tenants: Tenants, amounts: CallerAmounts, left: RemainingQuota) -> Self {
        Self {
            tenants,
            since: now,
            amounts,
            quarter: amounts.one_of(4),
            held: Spend::default(),
            used: Spend::default(),
            overrun: 0,
            requests: 0,
            running: 0,
            left,
            retired: None,
            unacked: Unacked::default(),
        }
    }

    /// What its requests have used, and may use yet.
    pub(super) fn taken(&self) -> CallerAmounts {
        let spend = self.held.saturating_add(self.used);
        if self.amounts.is_of_tokens() {
            return CallerAmounts::tokens(spend.tokens_in_all());
        }
        // Quotas are charged in all, whatever a rate was.
        let tokens = spend.tokens.saturating_sub(self.overrun);
        let spend = Spend { tokens, extra_tokens: spend.extra_tokens.saturating_add(self.overrun), ..spend };
        CallerAmounts { spend, requests: self.requests, permits: 0 }
    }

    /// Whether it has room for `wanted`, as far as that is limited.
    pub(super) fn covers(&self, wanted: CallerAmounts, limited: LimitedKinds) -> bool {
        let (taken, amounts) = (self.taken().saturating_add(wanted), self.amounts);
        let (spend, most) = (taken.spend, amounts.spend);
        (!limited.token_quota || spend.tokens_in_all() <= most.tokens_in_all())
            && (!limited.token_rate || spend.tokens <= most.tokens)
            && (!limited.money || spend.cost_nano_usd <= most.cost_nano_usd)
            && (!limited.request_rate || taken.requests <= amounts.requests)
    }

    /// Whether it has little left for further requests.
    pub(super) fn is_low(&self, limited: LimitedKinds) -> bool {
        !self.covers(self.quarter, limited)
    }

    /// Whether it is time for another one.
    pub(super) fn is_old(&self, now: Boot) -> bool {
        now.0 >= self.since.0 + LIFE_US
    }

    /// Whether it is old, or nearly used up.
    pub(super) fn is_over(&self, now: Boot, limited: LimitedKinds) -> bool {
        self.is_old(now) || !self.covers(self.amounts.one_of(16), limited)
    }

    /// What is left of quotas, with what is free here.
    pub(super) fn left(&self) -> RemainingQuota {
        let (taken, most) = (self.taken().spend, self.amounts.spend);
        let tokens = most.tokens_in_all().saturating_sub(taken.tokens_in_all());
        let cost = most.cost_nano_usd.saturating_sub(taken.cost_nano_usd);
        let quota = self.left.quota.map(|left| left.saturating_add(tokens));
        let budget = self.left.budget.map(|left| left.saturating_add(cost));
        RemainingQuota { quota, budget, ..self.left }
    }

    pub(super) fn admit(&mut self, spend: Spend) {
        self.held = self.held.saturating_add(spend);
        self.requests += 1;
        self.running += 1;
    }

    pub(super) fn finish(&mut self, worst: Spend, used: Option<Spend>) {
        self.running = self.running.saturating_sub(1);
        self.held = self.held.saturating_sub(worst);
        let Some(used) = used else {
            self.requests = self.requests.saturating_sub(1);
            return;
        };
        self.used = self.used.saturating_add(used);
        // A slice that admits nothing more has given back what it had beyond its requests.
        let beyond = match self.retired {
            _ if self.amounts.is_of_tokens() => 0,
            Some(_) => used.tokens.saturating_sub(worst.tokens),
            None => self.taken().spend.tokens.saturating_sub(self.amounts.spend.tokens),
        };
        self.overrun = self.overrun.saturating_add(beyond);
    }
    /// It admits nothing more.
    pub(super) fn retire(&mut self) {
        self.retired = Some((self.amounts, 0));
        if !self.amounts.is_of_tokens() {
            // Units of rates stay leased until the ledger hears of it.
            self.unacked.touch();
        }
    }

    /// What it holds at the most, for message `number`, once it admits nothing more.
    pub(super) fn reduction(&mut self, seq: u64, number: u64) -> Option<SliceReduction> {
        let (amounts, overrun) = (self.taken(), self.overrun);
        if self.retired? != (amounts, overrun) {
            self.retired = Some((amounts, overrun));
            self.unacked.touch();
        }
        self.unacked.report_in(number).then_some(SliceReduction { seq, amounts, overrun })
    }

    pub(super) fn acknowledge(&mut self, number: u64) {
        self.unacked.acknowledge(number);
    }

    /// How it ended, once it admits nothing more and its last request is over.
    pub(super) fn end(&self, seq: u64) -> Option<End> {
        let is_over = self.retired.is_some() && self.running == 0;
        // Builds of earlier levels know of no number.
        let requests = if self.amounts.is_of_tokens() { 0 } else { self.requests };
        is_over.then_some(End { seq, used: Some(self.used), requests })
    }
}
