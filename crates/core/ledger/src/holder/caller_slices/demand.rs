//! Measures the demand of one caller, and decides which slices to request for it.

use crate::holder::caller_permits::CallerPermits;
use crate::holder::caller_slice::LimitFlags;
use crate::holder::demand::Demand;
use crate::holder::slice_lifetime::{Lifetime, long_slice_amounts};
use crate::model::{CallerAmounts, Spend, TenantLimits, Tenants};
use crate::time::BootTime;
use std::collections::BTreeMap;

/// The number of closely spaced requests that make a caller busy enough for the node to reserve part of its limits in
/// advance (a slice). The slice is renewed only if the caller sends this many requests again while it is in use.
pub(super) const HOT_REQUESTS: u64 = 2;

/// A node reserves at most 1/`QUOTA_DIVISOR` of a caller's remaining quota in advance. When the quota is nearly
/// exhausted, that is too little to be useful, so the leader decides every request.
const QUOTA_DIVISOR: u64 = 16;

/// The minimum number of requests that a slice must cover for the node to request it from the leader. A slice is
/// capacity reserved in advance from a caller's limits. If it contains only token quota, each request is assumed to be
/// as large as the caller's largest recent one.
const REQUESTS_MIN: u64 = 4;

#[derive(Debug, Default)]
pub(super) struct Caller {
    pub(super) limited: LimitFlags,
    pub(super) demand: Demand,
    /// The number of requests that the caller has sent since the node last reserved capacity for it in advance. While
    /// no capacity is reserved, the count restarts at every lease renewal interval. It shows whether the caller is
    /// busy.
    pub(super) requests: u64,
    /// The arrival time of the last request.
    pub(super) last_arrival: BootTime,
    /// Whether the caller's requests have all been too far apart for a short-lived slice.
    pub(super) is_slow: bool,
    /// The total tokens, cost and request count reserved by the caller's recent requests, halved periodically so that
    /// older requests weigh less. It gives the average size of a request.
    pub(super) usage_mix: CallerAmounts,
    /// The lowest remaining token quota and the lowest remaining budget of the caller, as last reported by the ledger.
    pub(super) quota_left: Spend,
    /// The sequence number of the slice (capacity reserved in advance) from which the caller's requests are currently
    /// admitted.
    pub(super) current: Option<u64>,
    /// The sequence number of the slice (capacity reserved in advance) that has been requested from the leader to
    /// replace `current`, if any.
    pub(super) next: Option<u64>,
    pub(super) permits: CallerPermits,
}

/// A pending request to the leader to reserve part of a caller's limits in advance (a slice).
#[derive(Debug)]
pub(super) struct RequestedSlice {
    pub(super) tenants: Tenants,
    pub(super) amounts: CallerAmounts,
    pub(super) lifetime: Lifetime,
    /// The sequence number of the first message to the leader that carried this request. `None` if it has not been sent
    /// yet.
    pub(super) first_sent_in: Option<u64>,
}

/// The facts about the node that determine which slices it requests.
#[derive(Clone, Copy)]
pub(super) struct NodeConditions {
    pub(super) all_kinds_enabled: bool,
    pub(super) active_callers: usize,
}

impl Caller {
    pub(super) fn new(tenants: &[TenantLimits]) -> Box<Self> {
        Box::new(Self { limited: LimitFlags::from_tenants(tenants), ..Self::default() })
    }

    /// Returns the usage to expect from the caller while one advance reservation (slice) lasts. It is the expected
    /// number of requests multiplied by the caller's average request size.
    pub(super) fn expected_usage(&self) -> CallerAmounts {
        self.usage_mix.scale_to_requests(self.demand.target_size().requests)
    }

    /// Starts a new period for measuring the caller's load. Resets its request count and halves `usage_mix`, so that
    /// older requests weigh less. Called when the leader grants capacity in advance for the caller, and at every lease
    /// renewal interval while the node holds none.
    pub(super) fn start_interval(&mut self) {
        self.requests = 0;
        self.usage_mix = self.usage_mix.scale_to_requests((self.usage_mix.requests / 2).max(1));
    }

    /// Returns the size of a short-lived slice for the caller, or `None` if it sends too few requests or has too little
    /// quota left for a slice to be worthwhile.
    fn short_slice_amounts(&self, all_kinds_enabled: bool) -> Option<CallerAmounts> {
        if self.is_slow {
            return None;
        }
        if !all_kinds_enabled {
            let tokens = self.demand.target_size().tokens.saturating_mul(2).min(self.quota_left.tokens / QUOTA_DIVISOR);
            let is_worthwhile = tokens >= self.demand.largest_request().saturating_mul(REQUESTS_MIN);
            return is_worthwhile.then(|| CallerAmounts::tokens(tokens));
        }
        let wanted = self.expected_usage();
        let amounts = wanted.saturating_add(wanted);
        let amounts =
            amounts.scale_to_fit(|amounts| amounts.spend.quota_tokens(), self.quota_left.tokens / QUOTA_DIVISOR);
        let amounts =
            amounts.scale_to_fit(|amounts| amounts.spend.cost_nano_usd, self.quota_left.cost_nano_usd / QUOTA_DIVISOR);
        (amounts.requests >= REQUESTS_MIN).then_some(amounts)
    }

    /// Queues a request to the leader to reserve more of the caller's limits in advance. Does nothing if such a request
    /// is already pending, or if the caller sends too few requests or has too little quota left. Returns whether a
    /// request was queued.
    pub(super) fn request_next_slice(
        &mut self,
        tenants: &Tenants,
        node: NodeConditions,
        requested: &mut SliceRequests<'_>,
    ) -> bool {
        if self.next.is_some() || self.requests < HOT_REQUESTS {
            return false;
        }
        let long = long_slice_amounts(tenants, self.expected_usage(), self.quota_left, node.active_callers);
        let (amounts, lifetime) = match long.filter(|_| node.all_kinds_enabled) {
            Some(amounts) => (Some(amounts), Lifetime::Long),
            None => (self.short_slice_amounts(node.all_kinds_enabled), Lifetime::Short),
        };
        self.next = amounts.map(|amounts| requested.add(tenants, amounts, lifetime));
        self.next.is_some()
    }

    /// Queues a request to the leader for more of the caller's concurrency permits, if the node holds fewer than the
    /// caller's load requires. Returns whether a request was queued.
    pub(super) fn request_permits(&mut self, tenants: &Tenants, requested: &mut SliceRequests<'_>) -> bool {
        let permits = self.demand.target_size().permits.saturating_sub(self.permits.held());
        // Permits are useless without a slice of the other limits.
        let is_useful = self.limited.permits && self.current.is_some();
        if !is_useful || permits == 0 || self.permits.next.is_some() {
            return false;
        }
        let amounts = CallerAmounts { permits, ..CallerAmounts::default() };
        self.permits.next = Some(requested.add(tenants, amounts, Lifetime::Short));
        true
    }
}

/// Mutable access to the node's pending requests for slices (advance reservations from callers' limits), together with
/// the counter that numbers new requests.
pub(super) struct SliceRequests<'a> {
    pub(super) slices: &'a mut BTreeMap<u64, RequestedSlice>,
    pub(super) next_seq: &'a mut u64,
}

impl SliceRequests<'_> {
    fn add(&mut self, tenants: &Tenants, amounts: CallerAmounts, lifetime: Lifetime) -> u64 {
        let seq = *self.next_seq;
        *self.next_seq += 1;
        self.slices.insert(seq, RequestedSlice { tenants: tenants.clone(), amounts, lifetime, first_sent_in: None });
        seq
    }
}
