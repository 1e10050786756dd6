//! What a node holds of one pool: its slice, what is in use, and what it has yet to report.

use super::demand::Demand;
use super::local_queue::LocalQueue;
use crate::entry::{Amounts, LeaseRequest, PoolReport, RateReport, Refund};
use crate::model::{ByRate, PoolId, PoolTerms, Spend};
use std::collections::VecDeque;

/// Whether something is to be reported: with every message, until one that carried it is acknowledged.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Unacked {
    dirty: bool,
    /// The first message that carried it; 0: none did.
    first: u64,
}

impl Unacked {
    pub(super) fn touch(&mut self) {
        *self = Self { dirty: true, first: 0 };
    }

    /// Notes that message `number` is being written, and says whether it is to carry this.
    pub(super) fn report_in(&mut self, number: u64) -> bool {
        if self.dirty && self.first == 0 {
            self.first = number;
        }
        self.dirty
    }

    pub(super) fn acknowledge(&mut self, number: u64) {
        if self.first != 0 && self.first <= number {
            *self = Self::default();
        }
    }

    pub(super) fn is_acked(&self) -> bool {
        !self.dirty
    }
}

/// Counters of one limit; what is granted and neither spent nor returned is at hand.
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

/// The reservations of one slot of ledger time: how many run, and what the others did not use.
#[derive(Clone, Copy, Debug, Default)]
struct Slot {
    open: u64,
    refund: Refund,
    unacked: Unacked,
}

impl Slot {
    fn is_done(&self) -> bool {
        self.open == 0 && self.unacked.is_acked()
    }
}

/// One pool on this node.
#[derive(Debug)]
pub(super) struct Holding {
    pub(super) terms: PoolTerms,
    pub(super) rates: ByRate<Slice>,
    pub(super) permits: Slice,
    pub(super) permits_base: u64,
    pub(super) in_use: u64,
    /// Used beyond reservations; nothing of requests.
    pub(super) overruns: ByRate<u64>,
    pub(super) contended: bool,
    /// Log index of the reply that `contended` is from: an older one changes nothing.
    pub(super) reply_index: u64,
    /// Requests that wait at this node.
    pub(super) queue: LocalQueue,
    /// How long its requests take on the average; none until one has ended.
    ///
    /// Units: microseconds.
    pub(super) request_us: Option<u64>,
    /// Something of it is to be reported or requested.
    pub(super) is_pending: bool,
    /// Something was done to it since the process began, so that the ledger may know of it.
    pub(super) was_used: bool,
    pub(super) unacked: Unacked,
    /// In order; a queue keeps its room, so that booking a request allocates nothing.
    slots: VecDeque<Slot>,
    demand: Demand,
}

impl Holding {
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
            request_us: None,
            is_pending: false,
            was_used: false,
            unacked: Unacked::default(),
            slots: VecDeque::new(),
            demand: Demand::default(),
        }
    }

    /// What a request takes of the limits that there are.
    pub(super) fn cost(&self, spend: Spend) -> Amounts {
        self.terms.cost(spend)
    }

    /// Units at hand.
    pub(super) fn free(&self) -> Amounts {
        Amounts::new(self.rates.map(|slice| slice.free()), self.permits_free())
    }

    /// Tokens that were spent in this epoch.
    pub(super) fn tokens_spent(&self) -> u64 {
        self.rates[0].spent
    }

    pub(super) fn permits_free(&self) -> u64 {
        self.permits.granted.saturating_sub(self.permits.returned + self.in_use)
    }

    pub(super) fn covers(&self, cost: Amounts) -> bool {
        cost.is_within(self.free())
    }

    /// Spends out of the slice.
    pub(super) fn spend(&mut self, cost: Amounts, slot: u64) {
        self.spend_as(cost, cost, slot);
    }

    /// The same, where only so much of it calls for a slice.
    fn spend_as(&mut self, cost: Amounts, demanded: Amounts, slot: u64) {
        if cost == Amounts::default() {
            return;
        }
        self.rates.iter_mut().zip(cost.rates()).for_each(|(slice, units)| slice.spent += units);
        self.in_use += cost.permits;
        self.demand.spend(demanded, self.in_use);
        if cost.rates() != [0; 4] {
            self.slot(slot).open += 1;
        }
        self.unacked.touch();
    }

    /// Adds the units of a granted request to the counters and spends them. No slice is kept for requests that fill gaps.
    pub(super) fn absorb(&mut self, cost: Amounts, slot: u64, fills_gaps: bool) {
        self.rates.iter_mut().zip(cost.rates()).for_each(|(slice, units)| slice.granted += units);
        self.permits.granted += cost.permits;
        self.spend_as(cost, if fills_gaps { Amounts::default() } else { cost }, slot);
    }

    /// Books what a reservation of `slot` did not use.
    pub(super) fn refund(&mut self, slot: u64, units: ByRate<u64>) {
        if units == [0; 4] {
            return;
        }
        let entry = self.slot(slot);
        entry.refund.units.iter_mut().zip(units).for_each(|(known, more)| *known += more);
        entry.unacked.touch();
        self.unacked.touch();
    }

    /// Refunds of `slot` may come yet.
    pub(super) fn open_slot(&mut self, slot: u64) {
        self.slot(slot).open += 1;
    }

    /// No more refunds come from one reservation of `slot`.
    pub(super) fn close_slot(&mut self, slot: u64) {
        let entry = self.slot(slot);
        entry.open = entry.open.saturating_sub(1);
    }

    /// The slot's entry, made when there is none. Nearly always it is the last.
    fn slot(&mut self, slot: u64) -> &mut Slot {
        let at = self.slots.partition_point(|entry| entry.refund.slot < slot);
        if self.slots.get(at).is_none_or(|entry| entry.refund.slot != slot) {
            let refund = Refund { slot, ..Refund::default() };
            self.slots.insert(at, Slot { refund, ..Slot::default() });
        }
        &mut self.slots[at]
    }

    /// The oldest slot that may yet be refunded to, when requests yet to be admitted begin with `next_slot`.
    fn oldest_slot(&self, next_slot: u64) -> u64 {
        let open = self.slots.iter().find(|entry| entry.open > 0);
        open.map_or(next_slot, |entry| entry.refund.slot.min(next_slot))
    }

    /// Frees a permit: to the slice, or back to the ledger at once when others wait. One from before this lease always
    /// goes back: the ledger may have taken its request for ended, and have given the permit to others. So does one that filled a gap.
    pub(super) fn free_permit(&mut self, may_stay: bool) -> bool {
        self.in_use = self.in_use.saturating_sub(1);
        if !may_stay {
            self.permits.returned += 1;
            self.unacked.touch();
            return self.contended;
        }
        self.contended && self.release_permits(0)
    }

    /// Gives back whatever is not in use.
    pub(super) fn release_all(&mut self) -> bool {
        self.release(Amounts::default())
    }

    fn release(&mut self, keep: Amounts) -> bool {
        let mut is_released = false;
        for (slice, keep) in self.rates.iter_mut().zip(keep.rates()) {
            is_released |= slice.release(keep);
        }
        if is_released {
            self.unacked.touch();
        }
        self.release_permits(keep.permits) || is_released
    }

    fn release_permits(&mut self, keep: u64) -> bool {
        let excess = self.permits_free().saturating_sub(keep);
        if excess > 0 {
            self.permits.returned += excess;
            self.unacked.touch();
        }
        excess > 0
    }

    /// The slice is too small for one more request, beside those that wait: a larger one is requested.
    pub(super) fn note_miss(&mut self, cost: Amounts) {
        let lacked = cost.with(self.free(), u64::saturating_sub);
        let together = self.queue.before_gaps() + 1;
        self.demand.miss(cost.map(|units| units.saturating_mul(together)), lacked, self.most());
    }

    /// What the limits hold at the most.
    fn most(&self) -> Amounts {
        let limits = self.terms.limits;
        let bursts = limits.rates().map(|limit| limit.map_or(0, |limit| limit.burst));
        Amounts::new(bursts, limits.concurrent.unwrap_or(0))
    }

    /// The slice runs low: says whether the load calls for a larger one than was known.
    pub(super) fn outgrows_slice(&mut self) -> bool {
        let most = self.most();
        self.demand.grow(most)
    }

    /// Adapts the wanted slice to what the last interval used, and gives back what is far above it.
    pub(super) fn tick(&mut self, elapsed_us: u64) {
        self.demand.tick(elapsed_us, self.in_use);
        let keep = self.demand.slice().map(|units| units.saturating_mul(2));
        self.release(Amounts { permits: keep.permits.saturating_sub(self.in_use), ..keep });
    }

    /// Whether the slice runs low before its time.
    pub(super) fn runs_low(&self) -> bool {
        let (limits, wanted) = (self.terms.limits, self.demand.slice().rates());
        let mut rates = limits.rates().into_iter().zip(self.rates).zip(wanted);
        rates.any(|((limit, slice), wanted)| limit.is_some() && wanted > 0 && slice.free() < wanted / 4)
            || (limits.concurrent.is_some() && self.permits_free() == 0)
    }

    /// What is requested of the leader, if the slice lacks anything.
    pub(super) fn lease_request(&self, pool: PoolId) -> Option<LeaseRequest> {
        let amounts = self.shortfall();
        (amounts != Amounts::default()).then_some(LeaseRequest { pool, amounts })
    }

    /// What the slice lacks; nothing while it is nearly what it should be.
    fn shortfall(&self) -> Amounts {
        let lacks = |limited: bool, wanted: u64, free: u64| {
            if limited && free < wanted - wanted / 4 { wanted - free } else { 0 }
        };
        let (limits, slice) = (self.terms.limits, self.demand.slice());
        let permits = self.permits_free() + self.in_use;
        let (limited, wanted) = (limits.rates(), slice.rates());
        Amounts::new(
            std::array::from_fn(|kind| lacks(limited[kind].is_some(), wanted[kind], self.rates[kind].free())),
            lacks(limits.concurrent.is_some(), slice.permits, permits),
        )
    }

    /// An idle pool is used again; so many intervals are known in which it was not.
    pub(super) fn resume(&mut self, known: usize) {
        self.was_used = true;
        self.demand.begin(known);
    }

    /// Whether it was used of late.
    pub(super) fn is_in_use(&self) -> bool {
        !self.demand.is_over()
    }

    /// Whether nothing is left to report, to request or to clear away.
    pub(super) fn is_at_rest(&self) -> bool {
        self.unacked.is_acked()
            && !self.slots.front().is_some_and(Slot::is_done)
            && self.shortfall() == Amounts::default()
    }

    /// A request ended that took so long.
    pub(super) fn note_end(&mut self, took_us: u64) {
        self.request_us = Some(self.request_us.map_or(took_us, |request_us| (request_us * 7 + took_us) / 8));
    }

    /// Whether the lease is of any use now.
    pub(super) fn is_active(&self) -> bool {
        self.free() != Amounts::default()
            || self.in_use > 0
            || !self.queue.is_empty()
            || !self.slots.iter().all(Slot::is_done)
            || !self.unacked.is_acked()
    }

    /// What message `number` is to report, if anything; requests yet to be admitted begin with `next_slot`.
    pub(super) fn report(&mut self, pool: PoolId, number: u64, next_slot: u64) -> Option<PoolReport> {
        if !self.unacked.report_in(number) {
            return None;
        }
        let oldest_slot = self.oldest_slot(next_slot);
        let refunds = self.slots.iter_mut().filter_map(|slot| slot.unacked.report_in(number).then_some(slot.refund));
        Some(PoolReport {
            pool,
            rates: std::array::from_fn(|kind| {
                let (Slice { spent, returned, .. }, overrun) = (self.rates[kind], self.overruns[kind]);
                RateReport { spent, returned, overrun }
            }),
            permits_base: self.permits_base,
            permits_returned: self.permits.returned,
            refunds: refunds.collect(),
            oldest_slot,
        })
    }

    /// The ledger has applied a message. A slot is forgotten once all of it was reported and nothing more can come. Until then it keeps
    /// its sums, since the report of a slot is cumulative.
    pub(super) fn acknowledge(&mut self, number: u64, next_slot: u64) {
        self.unacked.acknowledge(number);
        self.slots.iter_mut().for_each(|slot| slot.unacked.acknowledge(number));
        while self.slots.front().is_some_and(|slot| slot.refund.slot < next_slot && slot.is_done()) {
            self.slots.pop_front();
        }
    }

    /// A new epoch: the old counters are void, only what is in flight and what was overrun stands.
    pub(super) fn begin_epoch(&mut self) {
        self.rates = ByRate::default();
        self.permits = Slice { granted: self.in_use, ..Slice::default() };
        self.permits_base = self.in_use;
        self.slots.clear();
        self.reply_index = 0;
        self.unacked.touch();
    }
}
