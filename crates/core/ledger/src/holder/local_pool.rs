//! A node's state for one pool: the capacity granted to it in advance, the capacity in use, and the changes that it
//! still has to report.

use super::demand::Demand;
use super::local_queue::LocalQueue;
use crate::entry::{Amounts, LeaseRequest, PoolReport, RateReport, Refund};
use crate::model::{ByRate, PoolId, PoolTerms, Spend};
use std::collections::VecDeque;

/// Tracks whether a changed value still has to be reported to the leader. The value is included in every outgoing
/// message until the leader acknowledges one of them.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct AckState {
    dirty: bool,
    /// The number of the first message that included the value, or 0 if no message has included it.
    first_sent_in: u64,
}

impl AckState {
    pub(super) fn mark_changed(&mut self) {
        *self = Self { dirty: true, first_sent_in: 0 };
    }

    /// Returns whether the tracked value has an unacknowledged change, and so must be included in the outgoing message
    /// with sequence number `number`. Remembers the first message that includes the change, so that its acknowledgment
    /// can be recognized.
    pub(super) fn include_in_message(&mut self, number: u64) -> bool {
        if self.dirty && self.first_sent_in == 0 {
            self.first_sent_in = number;
        }
        self.dirty
    }

    pub(super) fn acknowledge(&mut self, number: u64) {
        if self.first_sent_in != 0 && self.first_sent_in <= number {
            *self = Self::default();
        }
    }

    pub(super) fn is_acked(&self) -> bool {
        !self.dirty
    }
}

/// Tracks how much of one pool limit the leader has granted to this node, and how much the node has spent or returned.
/// The remainder is available for admitting requests locally.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Slice {
    pub(super) granted: u64,
    pub(super) spent: u64,
    pub(super) returned: u64,
    /// The part of `spent` that belongs to provisional tickets, and is left out of reports.
    pub(super) provisional: u64,
}

impl Slice {
    pub(super) fn free(&self) -> u64 {
        self.granted.saturating_sub(self.spent + self.returned)
    }

    fn release(&mut self, keep: u64) -> bool {
        let excess = self.free().saturating_sub(keep);
        self.returned += excess;
        excess > 0
    }
}

/// The refund bookkeeping for the reservations made in one 100 ms time slot. It tracks how many of them are still
/// running, and how much unused capacity the completed ones give back.
#[derive(Clone, Copy, Debug, Default)]
struct RefundSlot {
    open: u64,
    refund: Refund,
    ack_state: AckState,
}

impl RefundSlot {
    fn is_done(&self) -> bool {
        self.open == 0 && self.ack_state.is_acked()
    }
}

/// This node's local state for one pool (the capacity of one model): the capacity granted to it, what is in use, its
/// waiting requests, and the changes that it still has to report to the leader.
#[derive(Debug)]
pub(super) struct LocalPool {
    pub(super) terms: PoolTerms,
    pub(super) rates: ByRate<Slice>,
    pub(super) permits: Slice,
    pub(super) permits_base: u64,
    pub(super) in_use: u64,
    /// For each rate limit, the tokens that requests used beyond what was reserved for them. Always 0 for the request
    /// rate limit.
    pub(super) overruns: ByRate<u64>,
    pub(super) contended: bool,
    /// The log index of the leader's reply that last set `contended`, the flag for whether requests are queued for the
    /// pool at the leader. Older replies, which have a lower index, are ignored.
    pub(super) reply_index: u64,
    /// The requests that are waiting on this node.
    pub(super) queue: LocalQueue,
    /// The average request duration in microseconds, or `None` until a request has completed.
    pub(super) mean_request_us: Option<u64>,
    /// Whether the pool is in the `LocalPools::pending` set, because the node may have usage to report to the leader or
    /// capacity to request for it.
    pub(super) is_pending: bool,
    /// Whether this process has ever used the pool. If so, the ledger may have lease counters for it, which must be
    /// reset when a new lease starts.
    pub(super) was_used: bool,
    pub(super) ack_state: AckState,
    /// The open reservations and refunds for each 100 ms slot of ledger time, oldest first. The deque keeps its
    /// capacity, so recording a request does not allocate.
    slots: VecDeque<RefundSlot>,
    demand: Demand,
}

impl LocalPool {
    pub(super) fn new(terms: PoolTerms) -> Self {
        Self {
            terms,
            rates: ByRate::default(),
            permits: Slice::default(),
            permits_base: 0,
            in_use: 0,
            overruns: ByRate::default(),
            contended: false,
            reply_index: 0,
            queue: LocalQueue::default(),
            mean_request_us: None,
            is_pending: false,
            was_used: false,
            ack_state: AckState::default(),
            slots: VecDeque::new(),
            demand: Demand::default(),
        }
    }

    /// Returns the tokens, requests and concurrency permits that a request of size `spend` takes from this pool. Only
    /// the limits that the pool has are counted.
    pub(super) fn cost(&self, spend: Spend) -> Amounts {
        self.terms.cost(spend)
    }

    /// Returns the pool capacity that this node has been granted and can still use to admit requests locally.
    pub(super) fn free(&self) -> Amounts {
        Amounts::new(self.rates.map(|slice| slice.free()), self.permits_free())
    }

    /// Returns the number of the pool's tokens that this node has spent under its current lease. Provisional tickets
    /// are left out, because their tokens can be given back and spent again.
    pub(super) fn tokens_spent(&self) -> u64 {
        self.rates[0].spent - self.rates[0].provisional
    }

    pub(super) fn permits_free(&self) -> u64 {
        self.permits.granted.saturating_sub(self.permits.returned + self.in_use)
    }

    pub(super) fn covers(&self, cost: Amounts) -> bool {
        cost.is_within(self.free())
    }

    /// Deducts a request's `cost` from the capacity that this node holds. `slot` is the time slot under which any
    /// unused part will be refunded.
    pub(super) fn spend(&mut self, cost: Amounts, slot: u64) {
        self.spend_with_demand(cost, cost, slot);
    }

    /// Deducts `cost` from the pool capacity that this node holds, but records `demanded` instead of `cost` in the
    /// usage history. That history determines how much capacity the node requests from the leader. `slot` is the time
    /// slot under which any unused part will be refunded.
    fn spend_with_demand(&mut self, cost: Amounts, demanded: Amounts, slot: u64) {
        if cost == Amounts::default() {
            return;
        }
        self.rates.iter_mut().zip(cost.rates()).for_each(|(slice, units)| slice.spent += units);
        self.in_use += cost.permits;
        self.demand.record_admission(demanded, self.in_use);
        if cost.rates() != [0; 4] {
            self.refund_slot_mut(slot).open += 1;
        }
        self.ack_state.mark_changed();
    }

    /// Accounts for a request that the leader admitted individually, by adding its `cost` to both the granted and the
    /// spent counters of this node. A batch request is left out of the usage history that determines how much capacity
    /// the node asks the leader for.
    pub(super) fn record_leader_grant(&mut self, cost: Amounts, slot: u64, is_batch: bool) {
        self.rates.iter_mut().zip(cost.rates()).for_each(|(slice, units)| slice.granted += units);
        self.permits.granted += cost.permits;
        self.spend_with_demand(cost, if is_batch { Amounts::default() } else { cost }, slot);
    }

    /// Leaves the `cost` of a provisional ticket, which has just been deducted, out of the reports.
    pub(super) fn hide_spend(&mut self, cost: Amounts) {
        self.rates.iter_mut().zip(cost.rates()).for_each(|(slice, units)| slice.provisional += units);
    }

    /// Includes the `cost` of a confirmed ticket in the reports.
    pub(super) fn reveal_spend(&mut self, cost: Amounts) {
        if cost.rates() != [0; 4] {
            self.rates.iter_mut().zip(cost.rates()).for_each(|(slice, units)| slice.provisional -= units);
            self.ack_state.mark_changed();
        }
    }

    /// Puts the rate limit units of a provisional ticket back into the slice, or returns them to the ledger if requests
    /// are queued. Returns whether the leader must be notified immediately.
    pub(super) fn undo_spend(&mut self, cost: Amounts) -> bool {
        for (slice, units) in self.rates.iter_mut().zip(cost.rates()) {
            slice.provisional -= units;
            slice.spent -= units;
        }
        self.contended && self.release_all()
    }

    /// Records a refund of `units` that were reserved during the time slot `slot` but not used, to be reported to the
    /// leader.
    pub(super) fn refund(&mut self, slot: u64, units: ByRate<u64>) {
        if units == [0; 4] {
            return;
        }
        let entry = self.refund_slot_mut(slot);
        entry.refund.units.iter_mut().zip(units).for_each(|(known, more)| *known += more);
        entry.ack_state.mark_changed();
        self.ack_state.mark_changed();
    }

    /// Marks the 100 ms time slot `slot` as still able to produce refunds of unused capacity. Its refund record is kept
    /// until a matching [`Self::close_slot`] call.
    pub(super) fn open_slot(&mut self, slot: u64) {
        self.refund_slot_mut(slot).open += 1;
    }

    /// Records that one of the reservations made during the time slot `slot` has ended and will produce no more
    /// refunds.
    pub(super) fn close_slot(&mut self, slot: u64) {
        let entry = self.refund_slot_mut(slot);
        entry.open = entry.open.saturating_sub(1);
    }

    /// Returns the refund record for the time slot `slot`, creating it if necessary. It is almost always the last
    /// element of `slots`.
    fn refund_slot_mut(&mut self, slot: u64) -> &mut RefundSlot {
        let at = self.slots.partition_point(|entry| entry.refund.slot < slot);
        if self.slots.get(at).is_none_or(|entry| entry.refund.slot != slot) {
            let refund = Refund { slot, ..Refund::default() };
            self.slots.insert(at, RefundSlot { refund, ..RefundSlot::default() });
        }
        &mut self.slots[at]
    }

    /// Returns the oldest 100 ms time slot for which this node may still report a refund of unused capacity. The result
    /// is at most `next_slot`, the earliest slot that a waiting or future request could be assigned to.
    fn oldest_slot(&self, next_slot: u64) -> u64 {
        let open = self.slots.iter().find(|entry| entry.open > 0);
        open.map_or(next_slot, |entry| entry.refund.slot.min(next_slot))
    }

    /// Frees the concurrency permit of a completed request, and returns whether the leader must be notified
    /// immediately. The node keeps the permit for reuse if `may_stay` is set and no requests are queued for the pool.
    /// Otherwise the permit goes back to the ledger.
    ///
    /// `may_stay` must be `false` for a batch request. It must also be `false` for a permit from an earlier lease,
    /// because the ledger might have considered the request complete and granted the permit to another request.
    pub(super) fn free_permit(&mut self, may_stay: bool) -> bool {
        self.in_use = self.in_use.saturating_sub(1);
        if !may_stay {
            self.permits.returned += 1;
            self.ack_state.mark_changed();
            return self.contended;
        }
        self.contended && self.release_permits(0)
    }

    /// Gives all of this node's unused capacity of the pool back to the ledger. Returns whether there was any.
    pub(super) fn release_all(&mut self) -> bool {
        self.release(Amounts::default())
    }

    fn release(&mut self, keep: Amounts) -> bool {
        let mut is_released = false;
        for (slice, keep) in self.rates.iter_mut().zip(keep.rates()) {
            is_released |= slice.release(keep);
        }
        if is_released {
            self.ack_state.mark_changed();
        }
        self.release_permits(keep.permits) || is_released
    }

    fn release_permits(&mut self, keep: u64) -> bool {
        let excess = self.permits_free().saturating_sub(keep);
        if excess > 0 {
            self.permits.returned += excess;
            self.ack_state.mark_changed();
        }
        excess > 0
    }

    /// Records that the capacity that this node holds was too small for a request of size `cost`. Raises the amount
    /// that the node wants to hold, allowing for the requests that are already waiting.
    pub(super) fn record_miss(&mut self, cost: Amounts) {
        let lacked = cost.zip_with(self.free(), u64::saturating_sub);
        let together = self.queue.non_batch_count() + 1;
        self.demand.record_miss(cost.map(|units| units.saturating_mul(together)), lacked, self.max_amounts());
    }

    /// Returns the pool's burst sizes and concurrency limit, with 0 for each limit that the pool does not have.
    fn max_amounts(&self) -> Amounts {
        let limits = self.terms.limits;
        let bursts = limits.rates().map(|limit| limit.map_or(0, |limit| limit.burst));
        Amounts::new(bursts, limits.concurrent.unwrap_or(0))
    }

    /// Raises the amount of pool capacity that the node wants to hold in advance to twice its usage in the current
    /// renewal interval. Returns whether the amount grew. Called when the node's capacity is running low.
    pub(super) fn grow_target_size(&mut self) -> bool {
        let max_size = self.max_amounts();
        self.demand.grow_target(max_size)
    }

    /// Recalculates how much capacity the node should hold, based on the usage in the last `elapsed_us` microseconds.
    /// Any capacity beyond twice that amount is given back to the ledger.
    pub(super) fn tick(&mut self, elapsed_us: u64) {
        self.demand.tick(elapsed_us, self.in_use);
        let keep = self.demand.target_size().map(|units| units.saturating_mul(2));
        self.release(Amounts { permits: keep.permits.saturating_sub(self.in_use), ..keep });
    }

    /// Returns whether the capacity that this node holds is running low: a rate limit has less than a quarter of its
    /// target amount left, or no concurrency permit is free.
    pub(super) fn is_low(&self) -> bool {
        let limits = self.terms.limits;
        let wanted = self.demand.target_size().rates();
        let mut rates = limits.rates().into_iter().zip(self.rates).zip(wanted);
        rates.any(|((limit, slice), wanted)| limit.is_some() && wanted > 0 && slice.free() < wanted / 4)
            || (limits.concurrent.is_some() && self.permits_free() == 0)
    }

    /// Returns a request to the leader for more of the pool's capacity, or `None` if the node holds close to its target
    /// amount.
    pub(super) fn lease_request(&self, pool: PoolId) -> Option<LeaseRequest> {
        let amounts = self.shortfall();
        (amounts != Amounts::default()).then_some(LeaseRequest { pool, amounts })
    }

    /// Returns how much capacity the node lacks to reach its target amount. The result is zero for each limit of which
    /// it holds at least three quarters of the target.
    fn shortfall(&self) -> Amounts {
        let lacks = |limited: bool, wanted: u64, free: u64| {
            if limited && free < wanted - wanted / 4 { wanted - free } else { 0 }
        };
        let limits = self.terms.limits;
        let slice = self.demand.target_size();
        let permits = self.permits_free() + self.in_use;
        let limited = limits.rates();
        let wanted = slice.rates();
        Amounts::new(
            std::array::from_fn(|kind| lacks(limited[kind].is_some(), wanted[kind], self.rates[kind].free())),
            lacks(limits.concurrent.is_some(), slice.permits, permits),
        )
    }

    /// Resumes tracking the demand for a pool that was idle for `idle_intervals` lease renewal intervals.
    pub(super) fn resume_demand_tracking(&mut self, idle_intervals: usize) {
        self.was_used = true;
        self.demand.reset(idle_intervals);
    }

    /// Returns whether the pool was used recently.
    pub(super) fn is_in_use(&self) -> bool {
        !self.demand.is_idle()
    }

    /// Returns whether the pool needs no attention in the next message to the leader: all usage is acknowledged, no
    /// refund record is due for removal, and the node needs no more capacity.
    pub(super) fn is_idle(&self) -> bool {
        self.ack_state.is_acked()
            && !self.slots.front().is_some_and(RefundSlot::is_done)
            && self.shortfall() == Amounts::default()
    }

    /// Adds the duration of a completed request to the moving average.
    pub(super) fn record_duration(&mut self, took_us: u64) {
        self.mean_request_us = Some(self.mean_request_us.map_or(took_us, |request_us| (request_us * 7 + took_us) / 8));
    }

    /// Returns whether the node must keep renewing its lease for this pool, because it holds capacity, has running or
    /// waiting requests, or has unacknowledged changes.
    pub(super) fn is_active(&self) -> bool {
        self.free() != Amounts::default()
            || self.in_use > 0
            || !self.queue.is_empty()
            || !self.slots.iter().all(RefundSlot::is_done)
            || !self.ack_state.is_acked()
    }

    /// Builds this pool's usage report for the message to the leader with sequence number `number`. Returns `None` if
    /// there are no unacknowledged changes. `next_slot` is the earliest time slot that a waiting or future request
    /// could be assigned to, so refunds may still follow for it.
    pub(super) fn build_report(&mut self, pool: PoolId, number: u64, next_slot: u64) -> Option<PoolReport> {
        if !self.ack_state.include_in_message(number) {
            return None;
        }
        let oldest_slot = self.oldest_slot(next_slot);
        let refunds =
            self.slots.iter_mut().filter_map(|slot| slot.ack_state.include_in_message(number).then_some(slot.refund));
        Some(PoolReport {
            pool,
            rates: std::array::from_fn(|kind| {
                let Slice { spent, returned, provisional, .. } = self.rates[kind];
                let overrun = self.overruns[kind];
                RateReport { spent: spent - provisional, returned, overrun }
            }),
            permits_base: self.permits_base,
            permits_returned: self.permits.returned,
            refunds: refunds.collect(),
            oldest_slot,
        })
    }

    /// Marks the pool's usage that was reported in message `number` or earlier as acknowledged by the leader, so that
    /// it is not sent again.
    ///
    /// A slot is dropped once it is fully reported and can receive no more refunds. Until then, the slot keeps its
    /// totals, because its reports are cumulative.
    pub(super) fn acknowledge(&mut self, number: u64, next_slot: u64) {
        self.ack_state.acknowledge(number);
        self.slots.iter_mut().for_each(|slot| slot.ack_state.acknowledge(number));
        while self.slots.front().is_some_and(|slot| slot.refund.slot < next_slot && slot.is_done()) {
            self.slots.pop_front();
        }
    }

    /// Resets the counters when the node gets a new lease. Only the permits of running requests and the totals in
    /// `overruns` carry over.
    pub(super) fn start_epoch(&mut self) {
        self.rates = ByRate::default();
        self.permits = Slice { granted: self.in_use, ..Slice::default() };
        self.permits_base = self.in_use;
        self.slots.clear();
        self.reply_index = 0;
        self.ack_state.mark_changed();
    }
}
