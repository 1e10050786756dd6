//! A single slice, which is capacity that a node has reserved in advance from a caller's limits. This module tracks the
//! slice's usage and the changes that must be reported to the ledger.

use super::RemainingQuota;
use super::local_pool::AckState;
use super::slice_lifetime::Lifetime;
use crate::entry::{ReservationEnd, SliceReduction};
use crate::model::{CallerAmounts, QuotaUnit, Spend, TenantLimits, Tenants};
use crate::time::BootTime;

/// Flags for which types of limits apply to a caller, such as a token quota, a budget or a concurrency limit.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct LimitFlags {
    token_quota: bool,
    token_rate: bool,
    budget: bool,
    request_rate: bool,
    pub(super) permits: bool,
}

impl LimitFlags {
    pub(super) fn from_tenants(tenants: &[TenantLimits]) -> Self {
        let any = |is_limited: fn(&TenantLimits) -> bool| tenants.iter().any(is_limited);
        Self {
            token_quota: any(|limits| limits.quotas.iter().any(|(kind, _)| kind.unit() == QuotaUnit::Tokens)),
            token_rate: any(|limits| limits.tokens.is_some()),
            budget: any(|limits| limits.quotas.iter().any(|(kind, _)| kind.is_budget())),
            request_rate: any(|limits| limits.requests.is_some()),
            permits: any(|limits| limits.concurrent.is_some()),
        }
    }
}

/// Capacity that a node has reserved in advance from a caller's rate limits and quotas, from which it admits requests
/// locally. It exists from the leader's grant until the last request admitted from it completes.
#[derive(Debug)]
pub(super) struct Slice {
    /// The limits of the caller that the slice belongs to.
    pub(super) tenants: Tenants,
    granted_at: BootTime,
    lifetime: Lifetime,
    pub(super) amounts: CallerAmounts,
    /// The remaining capacity below which the slice is running low and a replacement is requested. It is one quarter of
    /// `amounts`.
    low_threshold: CallerAmounts,
    /// The total tokens and cost reserved for the requests that are still running, which is the most that they can use.
    reserved: Spend,
    /// The actual usage of the completed requests.
    used: Spend,
    /// The tokens that canceled requests reserved but are not known to have used. They are not available to other
    /// requests, and the ledger charges them only to rate limits.
    forfeited: u64,
    /// The tokens that requests used beyond what this slice had reserved for them. They are reported and charged
    /// separately.
    overrun: u64,
    /// The number of requests admitted from this slice, minus those that ended without being sent upstream.
    requests: u64,
    running: u64,
    /// The caller's remaining quotas and budgets according to the ledger, not counting the capacity reserved in this
    /// slice.
    pub(super) quota_outside_slice: RemainingQuota,
    /// `None` while the slice still admits requests. Afterward, the `(used or reserved amounts, overrun tokens)` that
    /// were last reported to the ledger. A new report is sent when the current values differ.
    retired: Option<(CallerAmounts, u64)>,
    ack_state: AckState,
}

impl Slice {
    pub(super) fn new(
        now: BootTime,
        lifetime: Lifetime,
        tenants: Tenants,
        amounts: CallerAmounts,
        left: RemainingQuota,
    ) -> Self {
        Self {
            tenants,
            granted_at: now,
            lifetime,
            amounts,
            low_threshold: amounts.divide(4),
            reserved: Spend::default(),
            used: Spend::default(),
            forfeited: 0,
            overrun: 0,
            requests: 0,
            running: 0,
            quota_outside_slice: left,
            retired: None,
            ack_state: AckState::default(),
        }
    }

    /// Returns the usage of the completed requests plus the maximum usage of the running and canceled requests.
    pub(super) fn committed_usage(&self) -> CallerAmounts {
        let spend = self.reserved.saturating_add(self.used).saturating_add(Spend::tokens(self.forfeited));
        if self.amounts.is_tokens_only() {
            return CallerAmounts::tokens(spend.quota_tokens());
        }
        // The overrun is reported separately for rate limits, but quotas are charged the full amount.
        let tokens = spend.tokens.saturating_sub(self.overrun);
        let spend = Spend { tokens, extra_tokens: spend.extra_tokens.saturating_add(self.overrun), ..spend };
        CallerAmounts { spend, requests: self.requests, permits: 0 }
    }

    /// Returns whether the unused part of the slice is large enough for `wanted`. Only the types of limits that are set
    /// in `limited` are checked.
    pub(super) fn covers(&self, wanted: CallerAmounts, limited: LimitFlags) -> bool {
        let taken = self.committed_usage().saturating_add(wanted);
        let amounts = self.amounts;
        let spend = taken.spend;
        let capacity = amounts.spend;
        (!limited.token_quota || spend.quota_tokens() <= capacity.quota_tokens())
            && (!limited.token_rate || spend.tokens <= capacity.tokens)
            && (!limited.budget || spend.cost_nano_usd <= capacity.cost_nano_usd)
            && (!limited.request_rate || taken.requests <= amounts.requests)
    }

    /// Returns whether less than a quarter of the slice remains for any of the limit types that are set in `limited`.
    pub(super) fn is_low(&self, limited: LimitFlags) -> bool {
        !self.covers(self.low_threshold, limited)
    }

    /// Returns whether the slice has reached the end of its lifetime, and is therefore due for replacement.
    pub(super) fn is_old(&self, now: BootTime) -> bool {
        now.0 >= self.granted_at.0 + self.lifetime.duration_us()
    }

    /// Returns whether the slice is long-lived and must end early, because its caller has been idle since
    /// `last_arrival`. Its capacity then returns to the ledger about as soon as a short-lived slice's capacity does.
    pub(super) fn is_abandoned(&self, last_arrival: BootTime, now: BootTime) -> bool {
        self.lifetime == Lifetime::Long && !self.lifetime.is_recent(last_arrival, now)
    }

    /// Returns whether the slice is old, or has less than a sixteenth left for any of the limit types that are set in
    /// `limited`.
    pub(super) fn needs_replacement(&self, now: BootTime, limited: LimitFlags) -> bool {
        self.is_old(now) || !self.covers(self.amounts.divide(16), limited)
    }

    /// Returns the caller's remaining quotas, including the unused part of this slice.
    pub(super) fn remaining_quota(&self) -> RemainingQuota {
        let taken = self.committed_usage().spend;
        let capacity = self.amounts.spend;
        let tokens = capacity.quota_tokens().saturating_sub(taken.quota_tokens());
        let cost = capacity.cost_nano_usd.saturating_sub(taken.cost_nano_usd);
        let quota = self.quota_outside_slice.tokens.map(|left| left.saturating_add(tokens));
        let budget = self.quota_outside_slice.budget.map(|left| left.saturating_add(cost));
        RemainingQuota { tokens: quota, budget, ..self.quota_outside_slice }
    }

    pub(super) fn admit(&mut self, spend: Spend) {
        self.reserved = self.reserved.saturating_add(spend);
        self.requests += 1;
        self.running += 1;
    }

    pub(super) fn finish(&mut self, max_usage: Spend, used: Option<Spend>, forfeited: u64) {
        self.running = self.running.saturating_sub(1);
        self.reserved = self.reserved.saturating_sub(max_usage);
        let Some(used) = used else {
            self.requests = self.requests.saturating_sub(1);
            return;
        };
        self.used = self.used.saturating_add(used);
        self.forfeited = self.forfeited.saturating_add(forfeited);
        // A retired slice has already returned everything that its requests had not reserved.
        let excess = match self.retired {
            _ if self.amounts.is_tokens_only() => 0,
            Some(_) => used.tokens.saturating_add(forfeited).saturating_sub(max_usage.tokens),
            None => self.committed_usage().spend.tokens.saturating_sub(self.amounts.spend.tokens),
        };
        self.overrun = self.overrun.saturating_add(excess);
    }
    /// Stops admitting requests from this slice.
    pub(super) fn retire(&mut self) {
        self.retired = Some((self.amounts, 0));
        if !self.amounts.is_tokens_only() {
            // Rate units stay leased until the ledger receives the report.
            self.ack_state.mark_changed();
        }
    }

    /// Builds the report that shrinks this slice to what its requests have used or reserved, so that the ledger can
    /// release the rest. `seq` identifies the slice's reservation, and `number` the outgoing message. Returns `None` if
    /// the slice still admits requests or there is no change to report.
    pub(super) fn reduction_report(&mut self, seq: u64, number: u64) -> Option<SliceReduction> {
        let amounts = self.committed_usage();
        let overrun = self.overrun;
        if self.retired? != (amounts, overrun) {
            self.retired = Some((amounts, overrun));
            self.ack_state.mark_changed();
        }
        self.ack_state.include_in_message(number).then_some(SliceReduction { seq, amounts, overrun })
    }

    pub(super) fn acknowledge(&mut self, number: u64) {
        self.ack_state.acknowledge(number);
    }

    /// Returns the report that ends this slice's reservation `seq`, with its total usage. Returns `None` while the
    /// slice still admits requests or any of its requests is running.
    pub(super) fn final_usage(&self, seq: u64) -> Option<ReservationEnd> {
        let is_over = self.retired.is_some() && self.running == 0;
        // Builds at earlier levels do not support a request count.
        let requests = if self.amounts.is_tokens_only() { 0 } else { self.requests };
        is_over.then_some(ReservationEnd { seq, used: Some(self.used), requests, forfeited_tokens: self.forfeited })
    }
}
