//! Slices of callers' limits: what a node admits from memory for callers that have limits of their own.
//!
//! A slice is one reservation of all limits of a caller, for many requests. The ledger knows it as it knows any: it holds
//! its units until the node reports what was used of them. A slice is replaced after a second, so that the ledger knows what
//! was used. With a lost node it is charged in full, and corrected from the journal. Permits have slices of their own.

use super::caller_permits::{CallerPermits, PermitSlices};
use super::caller_slice::{LimitedKinds, Slice};
use super::demand::Demand;
use super::{RemainingQuota, Request};
use crate::entry::{Amounts, CallerSliceRequest, End, Hold, SliceRecall, SliceReduction};
use crate::model::{CallerAmounts, Spend, TenantLimits, Tenants, Windows};
use crate::time::Boot;
use std::collections::{BTreeMap, BTreeSet};

/// Requests close to each other from which on a caller gets a slice, and within a slice's life another one.
const HOT: u64 = 2;

/// Requests are close to each other within so long: at that pace a slice serves as many as make it worth another. This measures
/// arrivals at one node, so distance cannot affect it.
const CLOSE_US: u64 = 500_000;

/// No slice is larger than this part of what is left of a quota, so that near its end the leader decides on each request.
const PART: u64 = 16;

/// Requests, of the largest size seen lately, that a slice must have room for.
const REQUESTS_MIN: u64 = 4;

/// A slice is bounded by what is left, and by nothing else.
const MOST: Amounts = Amounts {
    tokens: u64::MAX,
    requests: u64::MAX,
    permits: u64::MAX,
    input_tokens: u64::MAX,
    output_tokens: u64::MAX,
};

/// Slices that one message requests at the most, which bounds the size of entries.
const SLICES_MAX: usize = 20;

/// Callers that were active lately, and the slices of all.
#[derive(Debug, Default)]
pub(super) struct CallerSlices {
    /// By their limits: one whose limits change is another caller.
    callers: BTreeMap<Tenants, Caller>,
    /// Of those with a single request, only when that came.
    single: BTreeMap<Tenants, Boot>,
    /// By the number of their reservation, as long as any of their requests runs.
    held: BTreeMap<u64, Slice>,
    /// Those of them that admit nothing more. No message has to look at the others.
    retired: BTreeSet<u64>,
    permits: PermitSlices,
    requested: BTreeMap<u64, RequestedSlice>,
    ended: Vec<End>,
    /// The newest recall that was followed.
    recalled: u64,
    /// Slices hold limits of every kind, and not only quotas of tokens.
    of_all_kinds: bool,
}

#[derive(Debug, Default)]
struct Caller {
    limited: LimitedKinds,
    demand: Demand,
    /// Since its slice began; without one, since the interval did.
    requests: u64,
    /// When the last one came.
    last: Boot,
    /// What its latest requests were admitted with, fading: it shows how money, tokens and requests go together.
    mix: CallerAmounts,
    /// Tokens and money of its smallest quotas, as the ledger last reported.
    left: Spend,
    /// The slice that requests are admitted from.
    current: Option<u64>,
    /// The one that was requested to follow it.
    next: Option<u64>,
    permits: CallerPermits,
}

/// A slice that the leader has not granted yet.
#[derive(Debug)]
struct RequestedSlice {
    tenants: Tenants,
    amounts: CallerAmounts,
    /// The first message that named it.
    named: Option<u64>,
}

impl Caller {
    fn new(tenants: &[TenantLimits]) -> Self {
        Self { limited: LimitedKinds::of(tenants), ..Self::default() }
    }

    /// What its load of a slice's time takes: so many requests as are usual, with what these take.
    fn wanted(&self) -> CallerAmounts {
        self.mix.of_requests(self.demand.slice().requests)
    }

    /// A slice begins, or an interval without one.
    fn begin(&mut self) {
        self.requests = 0;
        self.mix = self.mix.of_requests((self.mix.requests / 2).max(1));
    }

    /// What its next slice should hold; none where that is not worth while.
    fn next_amounts(&self, of_all_kinds: bool) -> Option<CallerAmounts> {
        if self.requests < HOT {
            return None;
        }
        if !of_all_kinds {
            let tokens = self.demand.slice().tokens.saturating_mul(2).min(self.left.tokens / PART);
            let is_worth = tokens >= self.demand.largest().saturating_mul(REQUESTS_MIN);
            return is_worth.then(|| CallerAmounts::tokens(tokens));
        }
        let wanted = self.wanted();
        let amounts = wanted.saturating_add(wanted);
        let amounts = amounts.within(|amounts| amounts.spend.tokens_in_all(), self.left.tokens / PART);
        let amounts = amounts.within(|amounts| amounts.spend.cost_nano_usd, self.left.cost_nano_usd / PART);
        (amounts.requests >= REQUESTS_MIN).then_some(amounts)
    }

    /// Requests the next slice, unless one is requested already; says whether it did.
    fn request_next(&mut self, tenants: &Tenants, of_all_kinds: bool, requested: &mut Requested<'_>) -> bool {
        let Some(amounts) = self.next_amounts(of_all_kinds).filter(|_| self.next.is_none()) else { return false };
        self.next = Some(requested.add(tenants, amounts));
        true
    }

    /// Requests more permits, if it has fewer than it should; says whether it did.
    fn request_permits(&mut self, tenants: &Tenants, requested: &mut Requested<'_>) -> bool {
        let permits = self.demand.slice().permits.saturating_sub(self.permits.held());
        // Without a slice of the other limits they are of no use.
        let is_useful = self.limited.permits && self.current.is_some();
        if !is_useful || permits == 0 || self.permits.next.is_some() {
            return false;
        }
        let amounts = CallerAmounts { permits, ..CallerAmounts::default() };
        self.permits.next = Some(requested.add(tenants, amounts));
        true
    }
}

fn is_close(before: Boot, now: Boot) -> bool {
    now.0 <= before.0 + CLOSE_US
}

/// Where slices are requested.
struct Requested<'a> {
    slices: &'a mut BTreeMap<u64, RequestedSlice>,
    next_seq: &'a mut u64,
}

impl Requested<'_> {
    fn add(&mut self, tenants: &Tenants, amounts: CallerAmounts) -> u64 {
        let seq = *self.next_seq;
        *self.next_seq += 1;
        self.slices.insert(seq, RequestedSlice { tenants: tenants.clone(), amounts, named: None });
        seq
    }
}

impl CallerSlices {
    /// From now on slices hold limits of every kind.
    pub(super) fn hold_all_kinds(&mut self) {
        self.of_all_kinds = true;
    }

    /// Whether a node may hold slices of these limits.
    pub(super) fn may_hold(&self, tenants: &[TenantLimits]) -> bool {
        let may_hold = if self.of_all_kinds { TenantLimits::is_lendable } else { TenantLimits::has_only_token_quotas };
        tenants.iter().all(may_hold)
    }

    /// Takes a request's worst case out of its caller's slices, if they cover it and the pool `is_green`: gives the slice's number,
    /// and what is left.
    pub(super) fn admit(
        &mut self,
        now: Boot,
        request: &Request,
        is_green: bool,
        windows: Windows,
        next_seq: &mut u64,
        urgent: &mut bool,
    ) -> Option<(u64, RemainingQuota)> {
        let (tenants, of_all_kinds) = (&request.tenants, self.of_all_kinds);
        let requested = &mut Requested { slices: &mut self.requested, next_seq };
        let caller = self.callers.entry(tenants.clone()).or_insert_with(|| {
            let is_second = self.single.remove(tenants).is_some_and(|first| is_close(first, now));
            Caller { requests: u64::from(is_second), ..Caller::new(tenants) }
        });
        caller.last = now;
        let wanted = CallerAmounts::request(request.spend);
        let cost = Amounts::new([request.spend.tokens_in_all(), 1, 0, 0], 1);
        caller.requests += 1;
        caller.mix = caller.mix.saturating_add(wanted);
        caller.demand.spend(cost, caller.permits.in_use() + 1);

        // A slice of yesterday's quota counts for yesterday, so it admits nothing today.
        let limited = caller.limited;
        let covers = |slice: &Slice| slice.covers(wanted, limited) && slice.left.counted.windows == windows;
        let covering =
            caller.current.and_then(|seq| Some((seq, self.held.get_mut(&seq).filter(|slice| covers(slice))?)));
        let lacks_permit = limited.permits && caller.permits.free() == 0;
        if covering.is_none() || lacks_permit {
            // The leader decides on this request. The caller gets a larger slice, so that the next one need not ask.
            let lacked = if covering.is_none() { cost } else { Amounts::default() };
            caller.demand.miss(cost, Amounts { permits: u64::from(lacks_permit), ..lacked }, MOST);
            if covering.is_none() {
                caller.request_next(tenants, of_all_kinds, requested);
            }
            caller.request_permits(tenants, requested);
            return None;
        }
        let (seq, slice) = covering.filter(|_| is_green)?;
        slice.admit(request.spend);
        let left = slice.left();
        if limited.permits {
            caller.permits.take();
        }

        // What runs low before its time is followed at once, else requests would wait for that.
        let is_low = slice.is_low(limited);
        let is_out = limited.permits && caller.permits.free() == 0;
        if is_low || is_out {
            caller.demand.grow(MOST);
        }
        *urgent |= is_low && caller.request_next(tenants, of_all_kinds, requested);
        *urgent |= is_out && caller.request_permits(tenants, requested);
        Some((seq, left))
    }

    /// Reads from a hold what is left of its caller's quotas. What is free of the caller's slice here is left, too.
    pub(super) fn learn_remaining(&mut self, tenants: &Tenants, hold: &Hold, next_seq: &mut u64) -> RemainingQuota {
        let Hold { quota_left, budget_left, session_left, counted, .. } = *hold;
        let left = RemainingQuota { quota: quota_left, budget: budget_left, session: session_left, counted };
        let Some(caller) = self.callers.get_mut(tenants) else { return left };
        let cost_nano_usd = budget_left.unwrap_or(u64::MAX);
        caller.left = Spend { cost_nano_usd, ..Spend::tokens(quota_left.unwrap_or(u64::MAX)) };
        let Some(slice) = caller.current.and_then(|seq| self.held.get_mut(&seq)) else {
            let requested = &mut Requested { slices: &mut self.requested, next_seq };
            caller.request_next(tenants, self.of_all_kinds, requested);
            return left;
        };
        slice.left = left;
        slice.left()
    }

    /// A request of a slice ended; false when its reservation is no slice.
    pub(super) fn finish(&mut self, seq: u64, worst: Spend, used: Option<Spend>, urgent: &mut bool) -> bool {
        let Some(slice) = self.held.get_mut(&seq) else { return false };
        slice.finish(worst, used);
        if let Some(caller) = self.callers.get_mut(&slice.tenants).filter(|caller| caller.limited.permits) {
            // Others wait for the permits of a caller that had to give back.
            *urgent |= caller.permits.end(&mut self.permits, &mut self.ended);
        }
        self.close(seq);
        true
    }

    /// An interval is over: busy callers get their next slice in time, and a slice that few used goes back. Of a caller with a single
    /// request only its time is kept, so that many who seldom come cost little.
    pub(super) fn tick(&mut self, now: Boot, elapsed_us: u64, next_seq: &mut u64) {
        let mut unused = Vec::new();
        let (held, permits, ended, of_all_kinds) = (&self.held, &mut self.permits, &mut self.ended, self.of_all_kinds);
        let requested = &mut Requested { slices: &mut self.requested, next_seq };
        self.single.retain(|_, first| is_close(*first, now));
        self.callers.retain(|tenants, caller| {
            let current = caller.current.and_then(|seq| held.get(&seq));
            let is_idle = current.is_none() && caller.next.is_none() && caller.requests < HOT;
            if is_idle && caller.permits.is_empty() {
                if is_close(caller.last, now) {
                    self.single.insert(tenants.clone(), caller.last);
                }
                return false;
            }
            caller.demand.tick(elapsed_us, caller.permits.in_use());
            let wanted = caller.wanted();
            let is_old = current.is_some_and(|slice| slice.is_old(now));
            let lacks = |slice: &Slice, amounts| !slice.covers(amounts, caller.limited);
            // The leader may have granted less than was wanted.
            let is_low = current.is_none_or(|slice| lacks(slice, wanted) && lacks(slice, slice.amounts.one_of(2)));
            if is_old || is_low {
                caller.request_next(tenants, of_all_kinds, requested);
            }
            if caller.next.is_none() && is_old {
                unused.extend(caller.current.take());
            }

            // Permits follow the load, but not each of its moves.
            let (permits_wanted, permits_held) = (caller.demand.slice().permits, caller.permits.held());
            if permits_held < permits_wanted - permits_wanted / 4 {
                caller.request_permits(tenants, requested);
            }
            let mut keep = permits_wanted.saturating_mul(2);
            if caller.current.is_none() {
                caller.begin();
                keep = 0;
            }
            caller.permits.release(keep, permits, ended);
            true
        });
        unused.into_iter().for_each(|seq| self.retire(seq));
    }

    /// The slices that message `number` requests. One without a decision is requested again under its number, unless the
    /// message only overtakes the one that requested it.
    pub(super) fn requests(&mut self, number: u64, is_overtaking: bool) -> Vec<CallerSliceRequest> {
        let due = self.requested.iter_mut().filter(|(_, requested)| !is_overtaking || requested.named.is_none());
        let requests = due.take(SLICES_MAX).map(|(&seq, requested)| {
            requested.named.get_or_insert(number);
            CallerSliceRequest { seq, amounts: requested.amounts, tenants: requested.tenants.clone() }
        });
        requests.collect()
    }

    /// Whether more slices are to be requested than one message holds.
    pub(super) fn has_more_requests(&self) -> bool {
        self.requested.len() > SLICES_MAX
    }

    /// Takes a slice that was requested; false when it was not, or is here already. One of an earlier lease admits nothing.
    pub(super) fn accept(&mut self, now: Boot, seq: u64, hold: &Hold, is_of_lease: bool, next_seq: &mut u64) -> bool {
        let Some(RequestedSlice { tenants, amounts, .. }) = self.requested.remove(&seq) else { return false };
        let amounts = hold.slice.unwrap_or(amounts);
        if amounts.is_of_permits() {
            let caller = self.callers.entry(tenants.clone()).or_insert_with(|| Caller::new(&tenants));
            caller.permits.accept(&mut self.permits, seq, amounts.permits);
            return true;
        }
        let left = self.learn_remaining(&tenants, hold, next_seq);
        self.held.insert(seq, Slice::new(now, tenants.clone(), amounts, left));
        let caller = self.callers.entry(tenants.clone()).or_insert_with(|| Caller::new(&tenants));
        caller.next = None;
        caller.begin();
        let old = if is_of_lease { caller.current.replace(seq) } else { Some(seq) };
        caller.request_permits(&tenants, &mut Requested { slices: &mut self.requested, next_seq });
        old.into_iter().for_each(|seq| self.retire(seq));
        true
    }

    /// The leader has answered message `number`. A slice that it named and that was not granted will not be, since too little is left. What
    /// the caller has serves until it is used up or old; then the leader decides on its requests.
    pub(super) fn drop_denied(&mut self, now: Boot, number: u64) {
        let is_denied = |slice: &RequestedSlice| slice.named.is_some_and(|named| named <= number);
        let denied = self.requested.extract_if(.., |_, slice| is_denied(slice));
        let denied: Vec<(u64, Tenants)> = denied.map(|(seq, slice)| (seq, slice.tenants)).collect();
        for (seq, tenants) in denied {
            // Should it have been granted all the same, it ends.
            self.ended.push(End { seq, used: None, requests: 0 });
            let Some(caller) = self.callers.get_mut(&tenants) else { continue };
            if caller.permits.next == Some(seq) {
                caller.permits.next = None;
                continue;
            }
            caller.next = None;
            let held = &self.held;
            let is_over = |seq: &mut u64| held.get(seq).is_none_or(|slice| slice.is_over(now, caller.limited));
            if let Some(seq) = caller.current.take_if(is_over) {
                // Until a single request shows that more is left, there is too little.
                caller.left = Spend::default();
                self.retire(seq);
            }
        }
    }

    /// Gives back what is unused of some limits; says whether the recall is a new one.
    pub(super) fn follow_recall(&mut self, recall: &SliceRecall) -> bool {
        if recall.number <= self.recalled {
            return false;
        }
        self.recalled = recall.number;
        let is_recalled = |tenants: &Tenants| tenants.iter().any(|limits| recall.scopes.contains(&limits.scope));
        let recalled: Vec<Tenants> = self.callers.keys().filter(|tenants| is_recalled(tenants)).cloned().collect();
        recalled.iter().for_each(|tenants| self.give_back(tenants));
        true
    }

    /// The ledger has ended the lease: it took what was leased for spent, so nothing more is admitted from that. Slices of quotas alone stand.
    pub(super) fn begin_epoch(&mut self) {
        let held = &self.held;
        let is_leased = |seq: &mut u64| held.get(seq).is_none_or(|slice| !slice.amounts.is_of_tokens());
        let mut ended = Vec::new();
        for caller in self.callers.values_mut() {
            ended.extend(caller.current.take_if(is_leased));
            caller.permits.retire(&mut self.permits, &mut self.ended);
        }
        ended.into_iter().for_each(|seq| self.retire(seq));
    }

    pub(super) fn recalled(&self) -> u64 {
        self.recalled
    }

    /// What slices that admit nothing more hold at the most, for message `number`.
    pub(super) fn reductions(&mut self, number: u64) -> Vec<SliceReduction> {
        let reductions = self.retired.iter().filter_map(|&seq| self.held.get_mut(&seq)?.reduction(seq, number));
        reductions.chain(self.permits.reductions(number)).collect()
    }

    /// Takes the slices that ended since the last call.
    pub(super) fn take_ended(&mut self) -> Vec<End> {
        std::mem::take(&mut self.ended)
    }

    pub(super) fn acknowledge(&mut self, number: u64) {
        for seq in &self.retired {
            self.held.get_mut(seq).into_iter().for_each(|slice| slice.acknowledge(number));
        }
        self.permits.acknowledge(number);
    }

    /// Whether a reservation is a slice of this node's, or was until a moment ago.
    pub(super) fn knows(&self, seq: u64) -> bool {
        self.held.contains_key(&seq) || self.permits.knows(seq) || self.ended.iter().any(|end| end.seq == seq)
    }

    /// The oldest reservation that has not ended.
    pub(super) fn first(&self) -> Option<u64> {
        let first = [self.held.keys().next().copied(), self.requested.keys().next().copied(), self.permits.first()];
        first.into_iter().chain(self.ended.iter().map(|end| Some(end.seq))).flatten().min()
    }

    pub(super) fn is_active(&self) -> bool {
        !self.held.is_empty() || !self.permits.is_empty() || !self.requested.is_empty() || !self.ended.is_empty()
    }

    /// Tokens and requests of rates that a caller has here for further requests.
    pub(super) fn unspent(&self, tenants: &Tenants) -> (u64, u64) {
        let slice = self.callers.get(tenants).and_then(|caller| self.held.get(&caller.current?));
        let free = slice.map(|slice| slice.amounts.saturating_sub(slice.taken())).unwrap_or_default();
        (free.spend.tokens, free.requests)
    }

    /// Ends a caller's slices, and those that were requested to follow them.
    fn give_back(&mut self, tenants: &Tenants) {
        let Some(caller) = self.callers.get_mut(tenants) else { return };
        // Until a single request shows that more is left, there is too little.
        caller.left = Spend::default();
        caller.permits.retire(&mut self.permits, &mut self.ended);
        let requested = [caller.next.take(), caller.permits.next.take()];
        let current = caller.current.take();
        requested.into_iter().flatten().for_each(|seq| self.cancel(seq));
        current.into_iter().for_each(|seq| self.retire(seq));
    }

    /// Ends a slice that was requested, should it have been granted.
    fn cancel(&mut self, seq: u64) {
        self.requested.remove(&seq);
        self.ended.push(End { seq, used: None, requests: 0 });
    }

    fn retire(&mut self, seq: u64) {
        if let Some(slice) = self.held.get_mut(&seq) {
            slice.retire();
            self.retired.insert(seq);
        }
        self.close(seq);
    }

    /// Ends a slice that admits nothing more, once its last request has.
    fn close(&mut self, seq: u64) {
        if let Some(end) = self.held.get(&seq).and_then(|slice| slice.end(seq)) {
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
        let quotas = Quotas::default().with(QuotaWindow::Month.money(), Some(QuotaLimit::hard(1_000_000)));
        let scope = Scope { kind: ScopeKind::Key, id };
        let limits = TenantLimits { concurrent: Some(9), quotas, ..TenantLimits::unlimited(scope, 1) };
        let (spend, tenants) = (Spend { cost_nano_usd: 5, ..Spend::tokens(100) }, Arc::from([limits]));
        Request { pool: PoolId(0), priority: Priority(5), spend, weight: 100, tenant: None, tenants, replica: None }
    }

    #[test]
    fn of_100_000_callers_only_busy_ones_are_remembered_and_a_message_asks_for_few_slices() {
        let mut slices = CallerSlices::default();
        slices.hold_all_kinds();
        let (mut next_seq, mut urgent) = (1, false);
        for caller in 0..100_000 {
            let times = if caller % 1_000 == 0 { 5 } else { 1 };
            for _ in 0..times {
                slices.admit(Boot(0), &request(caller), true, Windows::default(), &mut next_seq, &mut urgent);
            }
        }
        slices.tick(Boot(200_000), 200_000, &mut next_seq);
        assert_eq!(slices.callers.len(), 100);
        assert!(slices.requests(1, false).len() <= SLICES_MAX);
        // The leader has nothing for them, and their load is over.
        for number in 2..=6 {
            slices.requests(number, false);
            slices.drop_denied(Boot(300_000), number);
        }
        slices.tick(Boot(400_000), 200_000, &mut next_seq);
        slices.tick(Boot(600_000), 200_000, &mut next_seq);
        assert_eq!(slices.callers.len(), 0);
        assert_eq!(slices.single.len(), 0);
    }
}
