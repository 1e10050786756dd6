//! A node's lease holder: its lease, and admission from it in memory.
//!
//! The lease holder reads no clock and sends nothing itself. Its caller passes the time in, sends the messages that it makes, and wakes
//! the requests that a reply decides on. While nobody waits for a pool, [`LeaseHolder::admit`] takes a request from the node's slice;
//! otherwise the request waits for the leader's decision.

mod caller_permits;
mod caller_slice;
mod caller_slices;
mod demand;
mod estimate;
mod held;
mod holding;
mod holdings;
mod local_queue;
mod messages;
mod overflow;
mod oversized;
mod own_shares;
mod pacing;
mod replica_lag;

pub use estimate::Estimate;
pub use held::Held;

#[cfg(test)]
mod tests;

pub use crate::entry::Request;
use crate::entry::{Amounts, End, Hold, LeaseId, QueuedRequest, ReplicaId, Retry};
use crate::model::{
    Counted, Dimension, Epoch, Incarnation, NodeId, PoolId, PoolTerms, Scope, Spend, TenantLimits, Tenants, Windows,
};
use crate::rules::Rules;
use crate::time::{Boot, LEASE_US, RENEW_US, SEND_WITHIN_US, Stamp};
use caller_slices::CallerSlices;
use estimate::KnownBacklog;
use holding::{Holding, Unacked};
use holdings::Holdings;
use own_shares::OwnShares;
use pacing::{Pacing, SentContact};
use replica_lag::ReplicaLag;
use std::collections::BTreeMap;

/// Names a waiting request on its node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct WaitId(pub u64);

/// The right to send one request. It must be settled or given back, once.
#[derive(Debug, PartialEq, Eq)]
pub struct Ticket {
    pool: PoolId,
    epoch: Epoch,
    amounts: Amounts,
    slot: u64,
    /// Tokens of the pool that were spent under this lease, with this request's.
    spent: u64,
    /// When it was given.
    since: Boot,
    /// The reservation that holds of tenants hang on: its own, or that of a slice of quotas.
    seq: Option<u64>,
    /// What its request takes in the worst case.
    worst: Spend,
    left: RemainingQuota,
    source: TicketSource,
    send_by: Boot,
    replica: Option<ReplicaId>,
    fills_gaps: bool,
}

/// What is left of a caller's quotas beside an admitted request, as far as its node knows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RemainingQuota {
    /// Tokens left of the smallest quota of tokens.
    pub quota: Option<u64>,
    /// Nano-USD left of the smallest quota of money.
    pub budget: Option<u64>,
    /// What is left of its session: money in nano-USD, and tokens.
    pub session: [Option<u64>; 2],
    /// The quotas that the request counts in.
    pub counted: Counted,
}

/// Where a ticket's units are from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum TicketSource {
    /// The node's lease, or a grant of the leader.
    Lease,
    /// The node's own share.
    Share,
    /// Nowhere: limits do not count.
    Nothing,
}

/// What becomes of a request that comes in.
#[derive(Debug, PartialEq, Eq)]
#[expect(clippy::large_enum_variant, reason = "one at a time, taken apart at once")]
pub enum Decision {
    /// It may go.
    Go(Ticket),
    /// It waits for the leader's decision.
    Wait(WaitId),
    /// It is larger than the limit ever holds.
    Never {
        /// Which limit.
        dimension: Dimension,
        /// What it holds at the most.
        most: u64,
    },
    /// There is no such pool.
    NoPool,
}

/// How a request's wait ended.
#[derive(Debug, PartialEq, Eq)]
#[expect(clippy::large_enum_variant, reason = "nearly all are grants, and each is taken apart at once")]
pub enum WaitOutcome {
    /// It may go.
    Granted {
        /// The right to send.
        ticket: Ticket,
        /// Its place in the queue when it came, from 1; none when it did not wait there.
        position: Option<u32>,
        /// Aging carried it past its own priority.
        aged: bool,
    },
    /// A tenant's limit refused it.
    Refused {
        /// Whose.
        scope: Scope,
        /// Which.
        dimension: Dimension,
        /// When it would do.
        retry: Retry,
        /// Units: microseconds.
        retry_us: u64,
    },
}

/// A node's lease and all that hangs on it.
#[derive(Debug)]
pub struct LeaseHolder {
    rules: Rules,
    who: LeaseId,
    up: bool,
    lease_until: Boot,
    /// Until then the lease is kept for requests that take nothing from it.
    free_until: Boot,
    stamp: Stamp,
    /// The last time that a caller passed in.
    now: Boot,
    pools: Holdings,
    backlogs: BTreeMap<PoolId, KnownBacklog>,
    waiting: BTreeMap<WaitId, Waiting>,
    by_seq: BTreeMap<u64, WaitId>,
    next_seq: u64,
    next_wait: u64,
    absorbed: Vec<(u64, Unacked)>,
    ends: Vec<(End, Unacked)>,
    /// Reservations with tenants' holds that run, and whether their end frees something.
    held: BTreeMap<u64, bool>,
    term: u64,
    number: u64,
    in_flight: Option<SentContact>,
    pacing: Pacing,
    last_sent: Boot,
    unanswered_since: Option<Boot>,
    last_tick: Boot,
    urgent: bool,
    /// The windows that the node's wall clock shows.
    windows: Windows,
    /// Those that the ledger counts for.
    ledger_windows: Windows,
    /// The ledger's windows are behind those.
    roll_is_due: bool,
    caller_slices: CallerSlices,
    own_shares: OwnShares,
    replica_lag: ReplicaLag,
}

#[derive(Debug)]
struct Waiting {
    request: Request,
    seq: u64,
    since: Boot,
    /// Ledger time known when it came: no refund of it counts from before.
    stamp: Stamp,
    /// When a message last named it; none: the leader may not know of it.
    named_at: Option<Boot>,
    /// The first message that named it to the present leader.
    first_named_in: Option<u64>,
    /// A message named it under its present number, so that some leader may know of it.
    was_named: bool,
}

impl Ticket {
    /// The reservation that its tenants' holds hang on, if there is one.
    pub fn reservation(&self) -> Option<u64> {
        self.seq
    }

    /// The replica that it has room on.
    pub fn replica(&self) -> Option<ReplicaId> {
        self.replica
    }

    /// What is left of its caller's quotas.
    pub fn left(&self) -> RemainingQuota {
        self.left
    }

    /// The lease that it is from.
    pub fn epoch(&self) -> Epoch {
        self.epoch
    }

    /// Tokens of its pool that the node has spent under that lease, with this request's. What a journal knows of the
    /// last such ticket shows how much of a lost slice was never spent.
    pub fn spent(&self) -> u64 {
        self.spent
    }

    /// Whether the node gave it by itself, without lease and leader.
    pub fn is_without_lease(&self) -> bool {
        self.source != TicketSource::Lease
    }
}

impl LeaseHolder {
    /// A lease holder that holds nothing yet.
    pub fn new(rules: Rules) -> Self {
        Self {
            rules,
            who: LeaseId::default(),
            up: false,
            lease_until: Boot(0),
            free_until: Boot(0),
            stamp: Stamp(0),
            now: Boot(0),
            pools: Holdings::default(),
            backlogs: BTreeMap::new(),
            waiting: BTreeMap::new(),
            by_seq: BTreeMap::new(),
            next_seq: 1,
            next_wait: 1,
            absorbed: Vec::new(),
            ends: Vec::new(),
            held: BTreeMap::new(),
            term: 0,
            number: 0,
            in_flight: None,
            pacing: Pacing::default(),
            last_sent: Boot(0),
            unanswered_since: None,
            last_tick: Boot(0),
            urgent: false,
            windows: Windows::default(),
            ledger_windows: Windows::default(),
            roll_is_due: false,
            caller_slices: CallerSlices::default(),
            own_shares: OwnShares::default(),
            replica_lag: ReplicaLag::default(),
        }
    }

    /// The node is known to the ledger: its process has an incarnation.
    pub fn node_up(&mut self, node: NodeId, incarnation: Incarnation, stamp: Stamp) {
        self.who = LeaseId { node, incarnation, epoch: Epoch(1) };
        self.up = true;
        self.unanswered_since = None;
        self.stamp = stamp;
    }

    /// Learns what the wall clock shows, and what the ledger counts for. While the ledger is behind, messages go out even if the node
    /// is idle: the leader rolls the windows once a majority has reported the new ones.
    pub fn set_windows(&mut self, shown: Windows, ledger: Windows) {
        self.windows = shown;
        self.ledger_windows = ledger;
        self.roll_is_due = shown.day > ledger.day || shown.month > ledger.month || shown.quarter > ledger.quarter;
    }

    /// The group's level allows that nodes hold slices of all limits of callers, and not only of their quotas of tokens.
    pub fn hold_all_kinds(&mut self) {
        self.caller_slices.hold_all_kinds();
    }

    /// Learns a pool's limits. A limit that is gone, or new, takes effect with the next admission.
    pub fn set_pool(&mut self, id: PoolId, terms: impl Into<PoolTerms>) {
        self.urgent |= self.pools.set_terms(id, terms.into());
    }

    /// Learns that a pool's provider wants to be left alone, by the entry at `index`: what is at hand goes back, and whoever comes waits for
    /// the leader until that says otherwise.
    pub fn rest_pool(&mut self, id: PoolId, index: u64) {
        let Some(holding) = self.pools.get_mut(id).filter(|holding| holding.reply_index < index) else { return };
        holding.reply_index = index;
        holding.contended = true;
        self.urgent |= holding.release_all();
    }

    /// Forgets pools that are no more, and gives the requests that waited for them.
    pub fn retain_pools(&mut self, known: impl Fn(PoolId) -> bool) -> Vec<WaitId> {
        self.pools.retain(&known);
        let gone = self.waiting.iter().filter(|(_, waiting)| !known(waiting.request.pool)).map(|(&id, _)| id);
        let gone: Vec<_> = gone.collect();
        for &id in &gone {
            self.leave(id);
        }
        gone
    }

    /// Decides whether a request goes at once or waits for the leader.
    pub fn admit(&mut self, now: Boot, request: &Request) -> Decision {
        self.now = now;
        let Some(holding) = self.pools.get_mut(request.pool) else { return Decision::NoPool };

        // What is larger than the limit ever holds would wait for ever.
        if let Some((dimension, most)) = holding.terms.never_fits(request.spend)
            && !self.own_shares.could_take(request)
        {
            return Decision::Never { dimension, most };
        }

        // The pool is green while the lease is in force, nobody waits for the pool, and the node's slice covers the request. A pool
        // without limits needs the lease, too: without one, the node may not know which keys were revoked.
        let cost = holding.cost(request.spend);
        let leased = self.up && (!self.rules.holder_checks_expiry || now < self.lease_until);
        // Only the leader knows which replica has room, and where the gaps are.
        let is_for_slices = request.replica.is_none() && !request.fills_gaps();
        let is_green = leased && !holding.contended && holding.covers(cost) && is_for_slices;

        // The same holds for the limits of its caller, if it has any.
        let is_lendable = is_for_slices && self.caller_slices.may_hold(&request.tenants);
        let caller_slice = if !holding.contended && is_lendable && !request.tenants.is_empty() {
            // Slices count for whole days.
            let days = Windows { quarter: 0, ..self.ledger_windows };
            self.caller_slices.admit(now, request, is_green, days, &mut self.next_seq, &mut self.urgent)
        } else {
            None
        };

        if is_green && (caller_slice.is_some() || request.tenants.is_empty()) {
            if cost == Amounts::default() {
                // Nothing in the counters shows that the pool is in use, and the next request needs the lease as well.
                self.free_until = Boot(now.0 + LEASE_US);
            }
            let slot = self.stamp.slot();
            holding.spend(cost, slot);
            // More units are requested before the slice is used up: at once when the load grows, else a few times in a renewal at most.
            if holding.runs_low() && (holding.outgrows_slice() || now.0 >= self.last_sent.0 + RENEW_US / 4) {
                self.urgent = true;
            }
            let spent = holding.tokens_spent();
            return Decision::Go(Ticket {
                pool: request.pool,
                epoch: self.who.epoch,
                amounts: cost,
                slot,
                spent,
                since: now,
                seq: caller_slice.map(|(seq, _)| seq),
                worst: request.spend,
                left: caller_slice.map(|(_, left)| left).unwrap_or_default(),
                source: TicketSource::Lease,
                send_by: self.send_by(now),
                replica: None,
                fills_gaps: false,
            });
        }

        // The node's own share needs no leader, but those who wait here come first.
        if holding.queue.before_gaps() == 0
            && let Some(ticket) = self.admit_from_share(now, request)
        {
            return Decision::Go(ticket);
        }

        // The node never refuses here: the leader may have capacity that this node lacks.
        let id = self.wait(now, request);
        if let Some(holding) = self.pools.get_mut(request.pool) {
            // A larger slice helps only where the node could have decided by itself.
            if !holding.contended && is_lendable {
                holding.note_miss(cost);
            }
            holding.queue.join(now, id, request.priority.0);
        }
        Decision::Wait(id)
    }

    /// Says whether the request's head may be written now (rule g).
    pub fn may_send(&self, now: Boot, ticket: &Ticket) -> bool {
        !self.rules.send_checked_again || now < ticket.send_by
    }

    /// Takes a ticket back whose request was not sent.
    pub fn give_back(&mut self, ticket: Ticket) {
        self.finish(&ticket, None);
    }

    /// Ends a reservation with what its request used.
    pub fn settle(&mut self, ticket: Ticket, used: Spend) {
        self.finish(&ticket, Some(used));
    }

    /// A waiting request leaves the queue.
    pub fn leave(&mut self, id: WaitId) {
        let Some(waiting) = self.waiting.remove(&id) else { return };
        self.by_seq.remove(&waiting.seq);
        self.leave_queue(waiting.request.pool, id);
        if waiting.was_named {
            self.end(waiting.seq, None);
            self.urgent = true;
        }
    }

    /// Since when a message has been on its way without a reply.
    pub fn unanswered_since(&self) -> Option<Boot> {
        self.unanswered_since
    }

    /// The node and its life.
    pub fn who(&self) -> LeaseId {
        self.who
    }

    /// When the lease ends, by the node's own clock.
    pub fn lease_until(&self) -> Boot {
        self.lease_until
    }

    /// Requests in flight and units at hand of a pool: `(in flight, unspent tokens, unspent requests)`.
    pub fn holds(&self, pool: PoolId) -> (u64, u64, u64) {
        let unspent = |holding: &Holding| (holding.in_use, holding.free().tokens, holding.free().requests);
        self.pools.get(pool).map_or((0, 0, 0), unspent)
    }

    /// Units of a caller's rates that the node has at hand: `(tokens, requests)`.
    pub fn holds_of_caller(&self, tenants: &Tenants) -> (u64, u64) {
        self.caller_slices.unspent(tenants)
    }

    #[cfg(test)]
    pub(crate) fn seq_of(&self, id: WaitId) -> Option<u64> {
        self.waiting.get(&id).map(|waiting| waiting.seq)
    }

    fn send_by(&self, now: Boot) -> Boot {
        let soon = Boot(now.0 + SEND_WITHIN_US);
        // The cap is part of rule (b): a holder that forgot its lease's end would not know it here either.
        if self.rules.holder_checks_expiry { soon.min(self.lease_until) } else { soon }
    }

    fn wait(&mut self, now: Boot, request: &Request) -> WaitId {
        let id = WaitId(self.next_wait);
        self.next_wait += 1;
        let seq = self.number_request(id);
        let request = request.clone();
        let (named_at, first_named_in, was_named) = (None, None, false);
        let waiting = Waiting { request, seq, since: now, stamp: self.stamp, named_at, first_named_in, was_named };
        self.waiting.insert(id, waiting);
        self.urgent = true;
        id
    }

    fn number_request(&mut self, id: WaitId) -> u64 {
        let seq = self.next_seq;
        self.next_seq += 1;
        self.by_seq.insert(seq, id);
        seq
    }

    /// Ends a request: `used` is none when it was never sent.
    fn finish(&mut self, ticket: &Ticket, used: Option<Spend>) {
        if ticket.is_without_lease() {
            self.finish_from_share(ticket, used);
            return;
        }
        let took_us = self.now.0.saturating_sub(ticket.since.0);
        let is_of_lease = ticket.epoch == self.who.epoch;
        if let Some(holding) = self.pools.get_mut(ticket.pool) {
            let (permits, held) = (ticket.amounts.permits, ticket.amounts.rates());
            // A request that was sent stays counted in a rate of requests.
            let taken = used.map_or([0; 4], |used| used.rates(held[1]));
            // What was used beyond the reservation is debt, whichever lease the reservation was from.
            for (kind, known) in holding.overruns.iter_mut().enumerate().filter(|&(kind, _)| held[kind] > 0) {
                *known += taken[kind].saturating_sub(held[kind]);
            }
            if held.iter().zip(taken).any(|(&held, taken)| held > 0 && taken > held) {
                holding.unacked.touch();
            }
            // What was not used goes back within the same lease only: the ledger has burned the units of earlier ones (rule d).
            if is_of_lease {
                holding.refund(ticket.slot, std::array::from_fn(|kind| held[kind].saturating_sub(taken[kind])));
                holding.close_slot(ticket.slot);
            }
            if permits > 0 && used.is_some() {
                holding.note_end(took_us);
            }
            if permits > 0 && holding.free_permit(is_of_lease && !ticket.fills_gaps) {
                self.urgent = true;
            }
        }
        // What its caller's limits held ends with the reservation, or stays with the slice of quotas that it was from.
        if let Some(seq) = ticket.seq
            && !self.caller_slices.finish(seq, ticket.worst, used, &mut self.urgent)
        {
            self.urgent |= self.held.remove(&seq).unwrap_or(true) || used.is_none();
            self.end(seq, used);
        }
    }

    /// Reports the end of a reservation with the next message.
    fn end(&mut self, seq: u64, used: Option<Spend>) {
        self.report_end(End { seq, used, requests: 0 });
    }

    fn report_end(&mut self, end: End) {
        let mut unacked = Unacked::default();
        unacked.touch();
        self.ends.push((end, unacked));
    }

    fn leave_queue(&mut self, pool: PoolId, id: WaitId) {
        self.pools.get_mut(pool).into_iter().for_each(|holding| _ = holding.queue.leave(id));
    }

    /// A request's turn has come.
    fn leave_queue_served(&mut self, now: Boot, pool: PoolId, id: WaitId) {
        self.pools.get_mut(pool).into_iter().for_each(|holding| holding.queue.leave_served(now, id));
    }

    /// Turns a granted hold into a ticket; a hold that came too late is given back.
    fn accept_grant(&mut self, now: Boot, waiting: &Waiting, epoch: Epoch, hold: &Hold) -> Option<Ticket> {
        let leased = !self.rules.holder_checks_expiry || now < self.lease_until;
        if epoch != self.who.epoch || !leased {
            return None;
        }
        let slot = hold.slot;
        let holding = self.pools.get_mut(waiting.request.pool)?;
        let fills_gaps = waiting.request.fills_gaps();
        holding.absorb(hold.amounts, slot, fills_gaps);
        // Where others wait, the leader is to know at once that the units are in use; else the next message is soon enough.
        self.urgent |= holding.contended;
        let spent = holding.tokens_spent();
        let mut unacked = Unacked::default();
        unacked.touch();
        self.absorbed.push((waiting.seq, unacked));
        let is_held = hold.tenants || hold.replica.is_some();
        if is_held {
            let frees = hold.replica.is_some() || waiting.request.tenants.iter().any(TenantLimits::frees_something);
            self.held.insert(waiting.seq, frees);
        }
        Some(Ticket {
            pool: waiting.request.pool,
            epoch,
            amounts: hold.amounts,
            slot,
            spent,
            since: now,
            seq: is_held.then_some(waiting.seq),
            replica: hold.replica,
            fills_gaps,
            worst: waiting.request.spend,
            left: self.caller_slices.learn_remaining(&waiting.request.tenants, hold, &mut self.next_seq),
            source: TicketSource::Lease,
            send_by: self.send_by(now),
        })
    }
}

impl Waiting {
    /// The same request under another number, which no leader knows yet.
    fn renumbered(self, seq: u64) -> Self {
        Self { seq, named_at: None, first_named_in: None, was_named: false, ..self }
    }

    fn queued_request(&self, now: Boot) -> QueuedRequest {
        let waited_us = now.0.saturating_sub(self.since.0);
        QueuedRequest { seq: self.seq, request: self.request.clone(), waited_us }
    }
}
