//! Slices of callers' limits, which let a node admit requests in memory for callers that have their own limits.
//!
//! A slice is a single reservation across all of a caller's limits that covers many requests. The ledger treats it like
//! any other reservation, and holds its units until the node reports their usage. A slice is replaced at the end of its
//! lifetime so that the ledger's usage stays current. If the node is lost, the slice is charged in full and later
//! corrected from the journal. Permits have separate slices.

mod demand;

use super::caller_permits::PermitSlices;
use super::caller_slice::Slice;
use super::slice_lifetime::Lifetime;
use super::{RemainingQuota, Request, Ticket};
use crate::entry::{Amounts, CallerSliceRequest, Hold, ReservationEnd, SliceRecall, SliceReduction};
use crate::model::{CallerAmounts, Spend, TenantLimits, Tenants, Windows};
use crate::time::BootTime;
use demand::{Caller, HOT_REQUESTS, NodeConditions, RequestedSlice, SliceRequests};
use std::collections::{BTreeMap, BTreeSet};

/// An `Amounts` with every field at its maximum, passed to `Demand` to mean "no size cap". No cap is needed, because
/// the caller's remaining capacity already limits what a node reserves in advance.
const UNBOUNDED: Amounts = Amounts {
    tokens: u64::MAX,
    requests: u64::MAX,
    permits: u64::MAX,
    input_tokens: u64::MAX,
    output_tokens: u64::MAX,
};

/// The maximum number of slices (advance reservations from callers' limits) that a node can request in one message to
/// the leader. This bounds the size of log entries.
const SLICES_MAX: usize = 20;

/// The callers that recently sent requests to this node, and the capacity (slices) that the node has reserved in
/// advance from their limits to admit their requests locally.
#[derive(Debug, Default)]
pub(super) struct CallerSlices {
    /// The active callers, keyed by their limits. A caller whose limits change is treated as a new caller. The
    /// values are boxed because the map moves them whenever a caller is added or removed.
    callers: BTreeMap<Tenants, Box<Caller>>,
    /// The callers that have sent only one recent request, each with the time that the request arrived. Storing only
    /// the time keeps infrequent callers cheap to track.
    single_arrivals: BTreeMap<Tenants, BootTime>,
    /// The slices (advance reservations from callers' limits) that the leader has granted, keyed by reservation
    /// sequence number. A slice is kept until it admits no more requests and all of its requests have completed.
    held: BTreeMap<u64, Slice>,
    /// The keys of the slices in `held` that no longer admit requests. Only these slices can have anything to report,
    /// so building a message to the leader skips the others.
    retired: BTreeSet<u64>,
    permits: PermitSlices,
    requested: BTreeMap<u64, RequestedSlice>,
    ended: Vec<ReservationEnd>,
    /// The number of the newest `SliceRecall` (the leader's instruction to return unused capacity) that this node has
    /// processed.
    last_recall: u64,
    /// Whether the node may reserve capacity in advance from all types of caller limits. If `false`, it may do so only
    /// from token quotas.
    all_kinds_enabled: bool,
}

impl CallerSlices {
    /// Allows capacity to be reserved in advance for all types of caller limits, instead of only for token quotas.
    pub(super) fn enable_all_slice_kinds(&mut self) {
        self.all_kinds_enabled = true;
    }

    fn conditions(&self) -> NodeConditions {
        let active_callers = self.callers.len() + self.single_arrivals.len();
        NodeConditions { all_kinds_enabled: self.all_kinds_enabled, active_callers }
    }

    /// Returns whether this node may reserve capacity in advance from all of the limits in `tenants`, in order to
    /// enforce them locally.
    pub(super) fn can_enforce_locally(&self, tenants: &[TenantLimits]) -> bool {
        let may_hold =
            if self.all_kinds_enabled { TenantLimits::allows_slices } else { TenantLimits::has_only_token_quotas };
        tenants.iter().all(may_hold)
    }

    /// Tries to admit a request locally from the capacity reserved in advance for its caller (a slice). Returns the
    /// slice's sequence number and the caller's remaining quotas, or `None` if the leader must decide.
    ///
    /// `is_green` indicates that the node also holds enough pool capacity for the request, without which the request is
    /// not admitted.
    pub(super) fn admit(
        &mut self,
        now: BootTime,
        request: &Request,
        is_green: bool,
        windows: Windows,
        next_seq: &mut u64,
        urgent: &mut bool,
    ) -> Option<(u64, RemainingQuota)> {
        let tenants = &request.tenants;
        let node = self.conditions();
        let requested = &mut SliceRequests { slices: &mut self.requested, next_seq };
        let caller = self.callers.entry(tenants.clone()).or_insert_with(|| {
            let mut caller = Caller::new(tenants);
            let longest = Lifetime::longest_for(node.active_callers);
            if let Some(first) = self.single_arrivals.remove(tenants).filter(|&first| longest.is_recent(first, now)) {
                caller.requests = 1;
                caller.last_arrival = first;
                caller.is_slow = true;
            }
            caller
        });
        caller.is_slow &= !Lifetime::Short.is_recent(caller.last_arrival, now);
        caller.last_arrival = now;
        let wanted = CallerAmounts::for_request(request.spend);
        let cost = Amounts::new([request.spend.quota_tokens(), 1, 0, 0], 1);
        caller.requests += 1;
        caller.usage_mix = caller.usage_mix.saturating_add(wanted);
        caller.demand.record_admission(cost, caller.permits.in_use() + 1);

        // A slice counts toward the day on which it was granted, so yesterday's slice cannot admit requests today.
        let limited = caller.limited;
        let covers =
            |slice: &Slice| slice.covers(wanted, limited) && slice.quota_outside_slice.counted.windows == windows;
        let covering =
            caller.current.and_then(|seq| Some((seq, self.held.get_mut(&seq).filter(|slice| covers(slice))?)));
        let lacks_permit = limited.permits && caller.permits.free() == 0;
        if covering.is_none() || lacks_permit {
            // The leader decides this request. Request a larger slice so that the next request can be admitted locally.
            let lacked = if covering.is_none() { cost } else { Amounts::default() };
            caller.demand.record_miss(cost, Amounts { permits: u64::from(lacks_permit), ..lacked }, UNBOUNDED);
            if covering.is_none() {
                caller.request_next_slice(tenants, node, requested);
            }
            caller.request_permits(tenants, requested);
            return None;
        }
        let (seq, slice) = covering.filter(|_| is_green)?;
        slice.admit(request.spend);
        let left = slice.remaining_quota();
        if limited.permits {
            caller.permits.take_permit();
        }

        // Replace a slice immediately if it runs low early, so that requests do not have to wait for the replacement.
        let is_low = slice.is_low(limited);
        let is_out = limited.permits && caller.permits.free() == 0;
        if is_low || is_out {
            caller.demand.grow_target(UNBOUNDED);
        }
        *urgent |= is_low && caller.request_next_slice(tenants, node, requested);
        *urgent |= is_out && caller.request_permits(tenants, requested);
        Some((seq, left))
    }

    /// Updates the node's record of a caller's remaining quotas from `hold`, a grant received from the leader. Returns
    /// the remaining quotas, including the unused capacity that this node has reserved for the caller in advance.
    pub(super) fn update_remaining(&mut self, tenants: &Tenants, hold: &Hold, next_seq: &mut u64) -> RemainingQuota {
        let Hold { quota_left, budget_left, session_left, counted_quotas: counted, .. } = *hold;
        let left = RemainingQuota { tokens: quota_left, budget: budget_left, session: session_left, counted };
        let node = self.conditions();
        let Some(caller) = self.callers.get_mut(tenants) else { return left };
        let cost_nano_usd = budget_left.unwrap_or(u64::MAX);
        caller.quota_left = Spend { cost_nano_usd, ..Spend::tokens(quota_left.unwrap_or(u64::MAX)) };
        // A slice keeps counting toward the day on which it was granted, so a grant of another day must not update it.
        let current = caller.current.and_then(|seq| self.held.get_mut(&seq));
        let Some(slice) = current.filter(|slice| slice.quota_outside_slice.counted == counted) else {
            let requested = &mut SliceRequests { slices: &mut self.requested, next_seq };
            caller.request_next_slice(tenants, node, requested);
            return left;
        };
        slice.quota_outside_slice = left;
        slice.remaining_quota()
    }

    /// Records the actual usage of a completed request in slice `seq`, the advance reservation from which the request
    /// was admitted. `used` is `None` if the request was never sent, and `forfeited` is the unused reservation of a
    /// canceled request. Returns `false`, and does nothing, if `seq` is not one of this node's slices.
    pub(super) fn finish(
        &mut self,
        seq: u64,
        ticket: &Ticket,
        (used, forfeited): (Option<Spend>, u64),
        urgent: &mut bool,
    ) -> bool {
        let Some(slice) = self.held.get_mut(&seq) else { return false };
        slice.finish(ticket.max_usage, used, forfeited);
        if ticket.has_caller_permit {
            self.release_permit(seq, urgent);
        }
        self.close_if_finished(seq);
        true
    }

    /// Releases the concurrency permit of a request that was admitted from slice `seq`, if its caller has such a limit.
    pub(super) fn release_permit(&mut self, seq: u64, urgent: &mut bool) {
        if let Some(slice) = self.held.get(&seq)
            && slice.tenants.iter().any(|limits| limits.concurrent.is_some())
            && let Some(caller) = self.callers.get_mut(&slice.tenants)
        {
            // Other requests are waiting for permits that were recalled.
            *urgent |= caller.permits.release_permit(&mut self.permits, &mut self.ended);
        }
    }

    /// Periodically adjusts the capacity that the node has reserved in advance from callers' limits (slices). Requests
    /// a replacement slice for each busy caller before the current one runs out, and releases old slices that were
    /// barely used.
    ///
    /// For a caller with a single request, only the arrival time is kept, so that many infrequent callers are cheap to
    /// track.
    pub(super) fn tick(&mut self, now: BootTime, elapsed_us: u64, next_seq: &mut u64) {
        let mut unused = Vec::new();
        let node = self.conditions();
        let held = &self.held;
        let permits = &mut self.permits;
        let ended = &mut self.ended;
        let requested = &mut SliceRequests { slices: &mut self.requested, next_seq };
        let longest = Lifetime::longest_for(node.active_callers);
        self.single_arrivals.retain(|_, first| longest.is_recent(*first, now));
        self.callers.retain(|tenants, caller| {
            let current = caller.current.and_then(|seq| held.get(&seq));
            let is_idle = current.is_none() && caller.next.is_none() && caller.requests < HOT_REQUESTS;
            if is_idle && caller.permits.is_empty() {
                if longest.is_recent(caller.last_arrival, now) {
                    self.single_arrivals.insert(tenants.clone(), caller.last_arrival);
                }
                return false;
            }
            caller.demand.tick(elapsed_us, caller.permits.in_use());
            let wanted = caller.expected_usage();
            let is_abandoned = current.is_some_and(|slice| slice.is_abandoned(caller.last_arrival, now));
            let is_old = is_abandoned || current.is_some_and(|slice| slice.is_old(now));
            let lacks = |slice: &Slice, amounts| !slice.covers(amounts, caller.limited);
            // The leader might have granted less than the node requested.
            let is_low = current.is_none_or(|slice| lacks(slice, wanted) && lacks(slice, slice.amounts.divide(2)));
            if (is_old || is_low) && !is_abandoned {
                caller.request_next_slice(tenants, node, requested);
            }
            if caller.next.is_none() && is_old {
                unused.extend(caller.current.take());
            }

            // Adjust the permits to the load, but ignore small fluctuations.
            let permits_wanted = caller.demand.target_size().permits;
            let permits_held = caller.permits.held();
            if permits_held < permits_wanted - permits_wanted / 4 {
                caller.request_permits(tenants, requested);
            }
            let mut keep = permits_wanted.saturating_mul(2);
            if caller.current.is_none() {
                caller.start_interval();
                keep = 0;
            }
            caller.permits.release_free(keep, permits, ended);
            true
        });
        unused.into_iter().for_each(|seq| self.retire(seq));
    }

    /// Returns the pending requests for slices (advance reservations from callers' limits) to include in message
    /// `number` to the leader.
    ///
    /// A pending request is normally repeated in every message, under its original sequence number. If `is_overtaking`
    /// is set, an earlier message is still awaiting its reply, so only the requests that have never been sent are
    /// returned.
    pub(super) fn requests_to_send(&mut self, number: u64, is_overtaking: bool) -> Vec<CallerSliceRequest> {
        let due =
            self.requested.iter_mut().filter(|(_, requested)| !is_overtaking || requested.first_sent_in.is_none());
        let requests = due.take(SLICES_MAX).map(|(&seq, requested)| {
            requested.first_sent_in.get_or_insert(number);
            CallerSliceRequest { seq, amounts: requested.amounts, tenants: requested.tenants.clone() }
        });
        requests.collect()
    }

    /// Returns whether the node has more pending requests for slices (advance reservations from callers' limits) than
    /// fit in one message to the leader.
    pub(super) fn has_more_requests(&self) -> bool {
        self.requested.len() > SLICES_MAX
    }

    /// Stores the caller capacity (slice) that the leader granted for the pending request `seq`, so that the node can
    /// admit requests from it. A grant made under an earlier lease (`is_current_lease` is `false`) admits no requests.
    /// Returns `false` if `seq` is not a pending request.
    pub(super) fn accept_grant(
        &mut self,
        now: BootTime,
        seq: u64,
        hold: &Hold,
        is_current_lease: bool,
        next_seq: &mut u64,
    ) -> bool {
        let Some(RequestedSlice { tenants, amounts, lifetime, .. }) = self.requested.remove(&seq) else { return false };
        // The leader grants less than requested if a limit is closer than the node knew.
        let is_reduced = hold.slice.is_some_and(|granted| granted.requests < amounts.requests);
        let lifetime = if is_reduced { Lifetime::Short } else { lifetime };
        let amounts = hold.slice.unwrap_or(amounts);
        if amounts.is_permits_only() {
            let caller = self.callers.entry(tenants.clone()).or_insert_with(|| Caller::new(&tenants));
            caller.permits.accept_grant(&mut self.permits, seq, amounts.permits);
            return true;
        }
        let left = self.update_remaining(&tenants, hold, next_seq);
        self.held.insert(seq, Slice::new(now, lifetime, tenants.clone(), amounts, left));
        let caller = self.callers.entry(tenants.clone()).or_insert_with(|| Caller::new(&tenants));
        caller.next = None;
        caller.start_interval();
        let old = if is_current_lease { caller.current.replace(seq) } else { Some(seq) };
        caller.request_permits(&tenants, &mut SliceRequests { slices: &mut self.requested, next_seq });
        old.into_iter().for_each(|seq| self.retire(seq));
        true
    }

    /// Removes the pending requests for slices (advance reservations from callers' limits) that the leader denied for
    /// lack of capacity. These are the requests that were sent in message `number` or earlier, and that the reply to
    /// that message did not grant.
    ///
    /// The caller's current slice stays in use until it is exhausted or old, and then the leader decides each request.
    pub(super) fn drop_denied(&mut self, now: BootTime, number: u64) {
        let is_denied =
            |slice: &RequestedSlice| slice.first_sent_in.is_some_and(|first_sent_in| first_sent_in <= number);
        let denied = self.requested.extract_if(.., |_, slice| is_denied(slice));
        let denied: Vec<(u64, Tenants)> = denied.map(|(seq, slice)| (seq, slice.tenants)).collect();
        for (seq, tenants) in denied {
            // End the reservation in case it was granted after all.
            self.ended.push(ReservationEnd { seq, used: None, requests: 0, forfeited_tokens: 0 });
            let Some(caller) = self.callers.get_mut(&tenants) else { continue };
            if caller.permits.next == Some(seq) {
                caller.permits.next = None;
                continue;
            }
            caller.next = None;
            let held = &self.held;
            let is_over =
                |seq: &mut u64| held.get(seq).is_none_or(|slice| slice.needs_replacement(now, caller.limited));
            if let Some(seq) = caller.current.take_if(is_over) {
                // Assume that too little remains until the grant for an individual request shows otherwise.
                caller.quota_left = Spend::default();
                self.retire(seq);
            }
        }
    }

    /// Releases the unused capacity that this node reserved from the limits of the tenants listed in `recall`. Returns
    /// `false`, and does nothing, if this recall was already handled.
    pub(super) fn apply_recall(&mut self, recall: &SliceRecall) -> bool {
        if recall.number <= self.last_recall {
            return false;
        }
        self.last_recall = recall.number;
        let is_recalled = |tenants: &Tenants| tenants.iter().any(|limits| recall.scopes.contains(&limits.scope));
        let recalled: Vec<Tenants> = self.callers.keys().filter(|tenants| is_recalled(tenants)).cloned().collect();
        recalled.iter().for_each(|tenants| self.release(tenants));
        true
    }

    /// Handles the start of a new lease by no longer admitting requests from the caller capacity (slices) reserved
    /// under the expired lease. The ledger has already counted that capacity as spent. Slices that contain only token
    /// quota do not depend on the lease and stay valid.
    pub(super) fn start_epoch(&mut self) {
        let held = &self.held;
        let is_leased = |seq: &mut u64| held.get(seq).is_none_or(|slice| !slice.amounts.is_tokens_only());
        let mut ended = Vec::new();
        for caller in self.callers.values_mut() {
            ended.extend(caller.current.take_if(is_leased));
            caller.permits.retire(&mut self.permits, &mut self.ended);
        }
        ended.into_iter().for_each(|seq| self.retire(seq));
    }

    pub(super) fn last_recall(&self) -> u64 {
        self.last_recall
    }

    /// Builds the reports that tell the leader which slices (advance reservations from callers' limits) have shrunk,
    /// and their new sizes. `number` is the sequence number of the message that will carry the reports.
    pub(super) fn reductions(&mut self, number: u64) -> Vec<SliceReduction> {
        let reductions = self.retired.iter().filter_map(|&seq| self.held.get_mut(&seq)?.reduction_report(seq, number));
        reductions.chain(self.permits.reductions(number)).collect()
    }

    /// Removes and returns the final usage reports of the slices (advance reservations from callers' limits) that have
    /// ended since the last call.
    pub(super) fn take_ended(&mut self) -> Vec<ReservationEnd> {
        std::mem::take(&mut self.ended)
    }

    pub(super) fn acknowledge(&mut self, number: u64) {
        for seq in &self.retired {
            self.held.get_mut(seq).into_iter().for_each(|slice| slice.acknowledge(number));
        }
        self.permits.acknowledge(number);
    }

    /// Returns whether the reservation `seq` is a slice, meaning an advance reservation from a caller's limits, that
    /// this node holds or that has ended but has not been reported yet.
    pub(super) fn contains(&self, seq: u64) -> bool {
        self.held.contains_key(&seq) || self.permits.contains(seq) || self.ended.iter().any(|end| end.seq == seq)
    }

    /// Returns the lowest sequence number among the node's advance reservations for callers, counting those that are
    /// requested, held, or ended but not yet reported. Returns `None` if there are none.
    pub(super) fn oldest_seq(&self) -> Option<u64> {
        let first =
            [self.held.keys().next().copied(), self.requested.keys().next().copied(), self.permits.oldest_seq()];
        first.into_iter().chain(self.ended.iter().map(|end| Some(end.seq))).flatten().min()
    }

    pub(super) fn is_active(&self) -> bool {
        !self.held.is_empty() || !self.permits.is_empty() || !self.requested.is_empty() || !self.ended.is_empty()
    }

    /// Returns `(tokens, requests)` that are still unused in the capacity that this node has reserved in advance for a
    /// caller.
    pub(super) fn unspent_capacity(&self, tenants: &Tenants) -> (u64, u64) {
        let slice = self.callers.get(tenants).and_then(|caller| self.held.get(&caller.current?));
        let free = slice.map(|slice| slice.amounts.saturating_sub(slice.committed_usage())).unwrap_or_default();
        (free.spend.tokens, free.requests)
    }

    /// Gives up the capacity that the node has reserved in advance for the caller `tenants`, so that the unused part
    /// returns to the ledger. Also cancels the caller's pending requests for more capacity.
    fn release(&mut self, tenants: &Tenants) {
        let Some(caller) = self.callers.get_mut(tenants) else { return };
        // Assume that too little remains until the grant for an individual request shows otherwise.
        caller.quota_left = Spend::default();
        caller.permits.retire(&mut self.permits, &mut self.ended);
        let requested = [caller.next.take(), caller.permits.next.take()];
        let current = caller.current.take();
        requested.into_iter().flatten().for_each(|seq| self.cancel(seq));
        current.into_iter().for_each(|seq| self.retire(seq));
    }

    /// Cancels the pending request `seq` to reserve caller capacity in advance. The reservation is also reported as
    /// ended, in case the leader has already granted it.
    fn cancel(&mut self, seq: u64) {
        self.requested.remove(&seq);
        self.ended.push(ReservationEnd { seq, used: None, requests: 0, forfeited_tokens: 0 });
    }

    fn retire(&mut self, seq: u64) {
        if let Some(slice) = self.held.get_mut(&seq) {
            slice.retire();
            self.retired.insert(seq);
        }
        self.close_if_finished(seq);
    }

    /// Removes the advance reservation (slice) `seq` and queues its final usage for reporting. Does nothing while the
    /// slice still admits requests or any of its requests is running.
    fn close_if_finished(&mut self, seq: u64) {
        if let Some(end) = self.held.get(&seq).and_then(|slice| slice.final_usage(seq)) {
            self.held.remove(&seq);
            self.retired.remove(&seq);
            self.ended.push(end);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{PoolId, Priority, QuotaLimit, QuotaWindow, Quotas, Scope, ScopeKind};
    use std::sync::Arc;

    fn request(caller: u32) -> Request {
        let mut id = [0; 16];
        id[..4].copy_from_slice(&caller.to_be_bytes());
        let quotas = Quotas::default().with(QuotaWindow::Month.budget(), Some(QuotaLimit::hard(1_000_000)));
        let scope = Scope { kind: ScopeKind::Key, id };
        let limits = TenantLimits { concurrent: Some(9), quotas, ..TenantLimits::unlimited(scope, 1) };
        let spend = Spend { cost_nano_usd: 5, ..Spend::tokens(100) };
        let tenants = Arc::from([limits]);
        Request { pool: PoolId(0), priority: Priority(5), spend, weight: 100, tenant: None, tenants, replica: None }
    }

    #[test]
    fn only_busy_callers_among_100_000_are_tracked_and_a_message_requests_few_slices() {
        let mut slices = CallerSlices::default();
        slices.enable_all_slice_kinds();
        let mut next_seq = 1;
        let mut urgent = false;
        for caller in 0..100_000 {
            let times = if caller % 1_000 == 0 { 5 } else { 1 };
            for _ in 0..times {
                slices.admit(BootTime(0), &request(caller), true, Windows::default(), &mut next_seq, &mut urgent);
            }
        }
        slices.tick(BootTime(200_000), 200_000, &mut next_seq);
        assert_eq!(slices.callers.len(), 100);
        assert!(slices.requests_to_send(1, false).len() <= SLICES_MAX);
        // The leader denies all slice requests, and the callers stop sending requests.
        for number in 2..=6 {
            slices.requests_to_send(number, false);
            slices.drop_denied(BootTime(300_000), number);
        }
        slices.tick(BootTime(400_000), 200_000, &mut next_seq);
        slices.tick(BootTime(600_000), 200_000, &mut next_seq);
        assert_eq!(slices.callers.len(), 0);
        slices.tick(BootTime(2_200_000), 1_600_000, &mut next_seq);
        assert_eq!(slices.single_arrivals.len(), 0);
    }
}
