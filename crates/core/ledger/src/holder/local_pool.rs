//! A node's state for one pool: its slice, the capacity in use, and the changes that it still has to report.

use super::demand::Demand;
use super::local_queue::LocalQueue;
use crate::entry::{Amounts, LeaseRequest, PoolReport, RateReport, Refund};
use crate::model::{ByRate, PoolId, PoolTerms, Spend};
use std::collections::VecDeque;

/// The reporting state of a value. A changed value is included in every message until one of those messages is
/// acknowledged.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct AckState {
    dirty: bool,
    /// The number of the first message that included the value, or 0 if no message has included it.
    first_sent_in: u64,
}

impl AckState {
    pub(super) fn touch(&mut self) {
        *self = Self { dirty: true, first_sent_in: 0 };
    }

    /// Records that message `number` is being built, and returns whether the message must include the value.
    pub(super) fn report_in(&mut self, number: u64) -> bool {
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

/// The counters for one limit. Granted units that are neither spent nor returned are available.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Slice {
    pub(super) granted: u64,
    pub(super) spent: u64,
    pub(super) returned: u64,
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

/// The reservations made in one slot of ledger time: the number still running, and the refunds from the completed
/// reservations.
#[derive(Clone, Copy, Debug, Default)]
struct Slot {
    open: u64,
    refund: Refund,
    ack_state: AckState,
}

impl Slot {
    fn is_done(&self) -> bool {
        self.open == 0 && self.ack_state.is_acked()
    }
}

/// This node's state for one pool.
#[derive(Debug)]
pub(super) struct LocalPool {
    pub(super) terms: PoolTerms,
    pub(super) rates: ByRate<Slice>,
    pub(super) permits: Slice,
    pub(super) permits_base: u64,
    pub(super) in_use: u64,
    /// The units used beyond reservations. The request rate never has an overrun.
    pub(super) overruns: ByRate<u64>,
    pub(super) contended: bool,
    /// The log index of the reply that last set `contended`. Older replies are ignored.
    pub(super) reply_index: u64,
    /// The requests that are waiting on this node.
    pub(super) queue: LocalQueue,
    /// The average request duration in microseconds, or `None` until a request has completed.
    pub(super) mean_request_us: Option<u64>,
    /// Whether the pool has anything to report or request.
    pub(super) is_pending: bool,
    /// Whether this process has ever used the pool, in which case the ledger might have state for it.
    pub(super) was_used: bool,
    pub(super) ack_state: AckState,
    /// The refund slots in ascending order. The deque keeps its capacity, so recording a request does not allocate.
    slots: VecDeque<Slot>,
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

    /// Returns the units that a request consumes from each configured limit.
    pub(super) fn cost(&self, spend: Spend) -> Amounts {
        self.terms.cost(spend)
    }

    /// Returns the available units in the slice.
    pub(super) fn free(&self) -> Amounts {
        Amounts::new(self.rates.map(|slice| slice.free()), self.permits_free())
    }

    /// Returns the tokens that were spent in this epoch.
    pub(super) fn tokens_spent(&self) -> u64 {
        self.rates[0].spent
    }

    pub(super) fn permits_free(&self) -> u64 {
        self.permits.granted.saturating_sub(self.permits.returned + self.in_use)
    }

    pub(super) fn covers(&self, cost: Amounts) -> bool {
        cost.is_within(self.free())
    }

    /// Spends `cost` from the slice.
    pub(super) fn spend(&mut self, cost: Amounts, slot: u64) {
        self.spend_with_demand(cost, cost, slot);
    }

    /// Spends `cost` from the slice, but counts only `demanded` toward the slice's target size.
    fn spend_with_demand(&mut self, cost: Amounts, demanded: Amounts, slot: u64) {
        if cost == Amounts::default() {
            return;
        }
        self.rates.iter_mut().zip(cost.rates()).for_each(|(slice, units)| slice.spent += units);
        self.in_use += cost.permits;
        self.demand.spend(demanded, self.in_use);
        if cost.rates() != [0; 4] {
            self.slot(slot).open += 1;
        }
        self.ack_state.touch();
    }

    /// Adds the units of a granted request to the counters and spends them. Batch requests do not count toward the
    /// slice's target size.
    pub(super) fn absorb(&mut self, cost: Amounts, slot: u64, is_batch: bool) {
        self.rates.iter_mut().zip(cost.rates()).for_each(|(slice, units)| slice.granted += units);
        self.permits.granted += cost.permits;
        self.spend_with_demand(cost, if is_batch { Amounts::default() } else { cost }, slot);
    }

    /// Records the units that a reservation in `slot` did not use.
    pub(super) fn refund(&mut self, slot: u64, units: ByRate<u64>) {
        if units == [0; 4] {
            return;
        }
        let entry = self.slot(slot);
        entry.refund.units.iter_mut().zip(units).for_each(|(known, more)| *known += more);
        entry.ack_state.touch();
        self.ack_state.touch();
    }

    /// Keeps `slot` open for a future refund.
    pub(super) fn open_slot(&mut self, slot: u64) {
        self.slot(slot).open += 1;
    }

    /// Records that one reservation in `slot` will produce no more refunds.
    pub(super) fn close_slot(&mut self, slot: u64) {
        let entry = self.slot(slot);
        entry.open = entry.open.saturating_sub(1);
    }

    /// Returns the entry for `slot`, creating it if necessary. It is almost always the last entry.
    fn slot(&mut self, slot: u64) -> &mut Slot {
        let at = self.slots.partition_point(|entry| entry.refund.slot < slot);
        if self.slots.get(at).is_none_or(|entry| entry.refund.slot != slot) {
            let refund = Refund { slot, ..Refund::default() };
            self.slots.insert(at, Slot { refund, ..Slot::default() });
        }
        &mut self.slots[at]
    }

    /// Returns the oldest slot that can still receive a refund. Requests that are not admitted yet use `next_slot` or
    /// later.
    fn oldest_slot(&self, next_slot: u64) -> u64 {
        let open = self.slots.iter().find(|entry| entry.open > 0);
        open.map_or(next_slot, |entry| entry.refund.slot.min(next_slot))
    }

    /// Releases a permit to the slice, or directly to the ledger if requests are queued. Returns whether that must be
    /// reported immediately.
    ///
    /// A permit from an earlier lease always goes to the ledger, which might have considered the request complete and
    /// granted the permit to another request. A batch request's permit also always goes to the ledger.
    pub(super) fn free_permit(&mut self, may_stay: bool) -> bool {
        self.in_use = self.in_use.saturating_sub(1);
        if !may_stay {
            self.permits.returned += 1;
            self.ack_state.touch();
            return self.contended;
        }
        self.contended && self.release_permits(0)
    }

    /// Returns all unused capacity to the ledger. The result is `true` if there was any.
    pub(super) fn release_all(&mut self) -> bool {
        self.release(Amounts::default())
    }

    fn release(&mut self, keep: Amounts) -> bool {
        let mut is_released = false;
        for (slice, keep) in self.rates.iter_mut().zip(keep.rates()) {
            is_released |= slice.release(keep);
        }
        if is_released {
            self.ack_state.touch();
        }
        self.release_permits(keep.permits) || is_released
    }

    fn release_permits(&mut self, keep: u64) -> bool {
        let excess = self.permits_free().saturating_sub(keep);
        if excess > 0 {
            self.permits.returned += excess;
            self.ack_state.touch();
        }
        excess > 0
    }

    /// Raises the slice's target size because the slice cannot cover another request in addition to the waiting
    /// requests.
    pub(super) fn record_miss(&mut self, cost: Amounts) {
        let lacked = cost.zip_with(self.free(), u64::saturating_sub);
        let together = self.queue.non_batch_count() + 1;
        self.demand.record_miss(cost.map(|units| units.saturating_mul(together)), lacked, self.max_amounts());
    }

    /// Returns the pool's burst sizes and concurrency limit.
    fn max_amounts(&self) -> Amounts {
        let limits = self.terms.limits;
        let bursts = limits.rates().map(|limit| limit.map_or(0, |limit| limit.burst));
        Amounts::new(bursts, limits.concurrent.unwrap_or(0))
    }

    /// Updates the target size of a slice that is running low, and returns whether the target grew.
    pub(super) fn outgrows_slice(&mut self) -> bool {
        let max_size = self.max_amounts();
        self.demand.grow(max_size)
    }

    /// Adjusts the slice's target size to the last interval's usage, and releases any capacity beyond twice the target.
    pub(super) fn tick(&mut self, elapsed_us: u64) {
        self.demand.tick(elapsed_us, self.in_use);
        let keep = self.demand.target_size().map(|units| units.saturating_mul(2));
        self.release(Amounts { permits: keep.permits.saturating_sub(self.in_use), ..keep });
    }

    /// Returns whether the slice is running out early.
    pub(super) fn is_low(&self) -> bool {
        let limits = self.terms.limits;
        let wanted = self.demand.target_size().rates();
        let mut rates = limits.rates().into_iter().zip(self.rates).zip(wanted);
        rates.any(|((limit, slice), wanted)| limit.is_some() && wanted > 0 && slice.free() < wanted / 4)
            || (limits.concurrent.is_some() && self.permits_free() == 0)
    }

    /// Returns the request to send to the leader if the slice is below its target size.
    pub(super) fn lease_request(&self, pool: PoolId) -> Option<LeaseRequest> {
        let amounts = self.shortfall();
        (amounts != Amounts::default()).then_some(LeaseRequest { pool, amounts })
    }

    /// Returns the amount by which the slice is below its target size, or zero if it is close to the target.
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

    /// Resumes tracking the demand for a pool that was idle for the given number of intervals.
    pub(super) fn resume(&mut self, idle_intervals: usize) {
        self.was_used = true;
        self.demand.reset(idle_intervals);
    }

    /// Returns whether the pool was used recently.
    pub(super) fn is_in_use(&self) -> bool {
        !self.demand.is_idle()
    }

    /// Returns whether there is nothing left to report, request or clean up.
    pub(super) fn is_idle(&self) -> bool {
        self.ack_state.is_acked()
            && !self.slots.front().is_some_and(Slot::is_done)
            && self.shortfall() == Amounts::default()
    }

    /// Adds the duration of a completed request to the moving average.
    pub(super) fn record_duration(&mut self, took_us: u64) {
        self.mean_request_us = Some(self.mean_request_us.map_or(took_us, |request_us| (request_us * 7 + took_us) / 8));
    }

    /// Returns whether this pool currently needs the lease.
    pub(super) fn is_active(&self) -> bool {
        self.free() != Amounts::default()
            || self.in_use > 0
            || !self.queue.is_empty()
            || !self.slots.iter().all(Slot::is_done)
            || !self.ack_state.is_acked()
    }

    /// Returns the pool's report for message `number`, if there is anything to report. Requests that are not admitted
    /// yet use `next_slot` or later.
    pub(super) fn report(&mut self, pool: PoolId, number: u64, next_slot: u64) -> Option<PoolReport> {
        if !self.ack_state.report_in(number) {
            return None;
        }
        let oldest_slot = self.oldest_slot(next_slot);
        let refunds = self.slots.iter_mut().filter_map(|slot| slot.ack_state.report_in(number).then_some(slot.refund));
        Some(PoolReport {
            pool,
            rates: std::array::from_fn(|kind| {
                let Slice { spent, returned, .. } = self.rates[kind];
                let overrun = self.overruns[kind];
                RateReport { spent, returned, overrun }
            }),
            permits_base: self.permits_base,
            permits_returned: self.permits.returned,
            refunds: refunds.collect(),
            oldest_slot,
        })
    }

    /// Records that the ledger has applied message `number`.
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

    /// Resets the counters for a new epoch. Only the requests in flight and the overruns carry over.
    pub(super) fn start_epoch(&mut self) {
        self.rates = ByRate::default();
        self.permits = Slice { granted: self.in_use, ..Slice::default() };
        self.permits_base = self.in_use;
        self.slots.clear();
        self.reply_index = 0;
        self.ack_state.touch();
    }
}
