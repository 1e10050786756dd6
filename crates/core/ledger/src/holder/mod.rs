//! The lease holder, which manages a node's lease and admits requests from it in memory.
//!
//! The lease holder performs no I/O. The calling code passes in the time, sends the messages that the holder creates,
//! and wakes the requests that a reply decides. While no requests are queued for a pool, [`LeaseHolder::admit`] admits
//! requests from the node's slice. Otherwise, requests wait for the leader's decision.

mod caller_permits;
mod caller_slice;
mod caller_slices;
mod demand;
mod early_release;
mod estimate;
mod held_capacity;
mod leader_grants;
mod local_pool;
mod local_pools;
mod local_queue;
mod messages;
mod oversized;
mod own_shares;
mod pacing;
mod provisional;
mod replica_lag;
mod slice_lifetime;
mod surplus_donation;
mod ticket;

pub use estimate::Estimate;
pub use held_capacity::HeldCapacity;
pub use leader_grants::takes_most_of_a_burst;
pub use ticket::{RemainingQuota, Ticket};

#[cfg(test)]
mod tests;

pub use crate::entry::Request;
use crate::entry::{Amounts, LeaseId, QueuedRequest, ReservationEnd, Retry, SliceReduction};
use crate::model::{Dimension, Epoch, Incarnation, NodeId, PoolId, PoolTerms, Scope, Spend, Tenants, Windows};
use crate::rules::Rules;
use crate::time::{BootTime, LEASE_US, RENEW_US, SEND_TIMEOUT_US, Stamp};
use caller_slices::CallerSlices;
use estimate::KnownBacklog;
use local_pool::{AckState, LocalPool};
use local_pools::LocalPools;
use own_shares::OwnShares;
use pacing::{Pacing, SentMessage};
use replica_lag::ReplicaLag;
use std::collections::{BTreeMap, BTreeSet};
use ticket::TicketSource;

/// The node-local ID of a waiting request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct WaitId(pub u64);

/// The result of trying to admit a new request.
#[derive(Debug, PartialEq, Eq)]
#[expect(clippy::large_enum_variant, reason = "one at a time, taken apart at once")]
pub enum Decision {
    /// The request is admitted.
    Admit(Ticket),
    /// The request must wait for the leader's decision. Contains the ID under which the outcome will be returned.
    Wait(WaitId),
    /// The request is too large to ever fit in a limit.
    TooLarge {
        /// The limit that the request exceeds.
        dimension: Dimension,
        /// The largest amount, such as a number of tokens, that the limit allows for one request.
        max: u64,
    },
    /// The pool does not exist.
    UnknownPool,
}

/// The outcome of a request's wait.
#[derive(Debug, PartialEq, Eq)]
#[expect(clippy::large_enum_variant, reason = "nearly all are grants, and each is taken apart at once")]
pub enum WaitOutcome {
    /// The request is admitted.
    Granted {
        /// The permission to send the request.
        ticket: Ticket,
        /// The request's 1-based queue position on arrival, or `None` if it did not wait in the leader's queue.
        position: Option<u32>,
        /// Whether the request was granted ahead of higher-priority requests, because its long wait had raised its
        /// priority (aging).
        aged: bool,
    },
    /// A tenant's limit rejected the request.
    Rejected {
        /// The tenant whose limit was reached.
        scope: Scope,
        /// The limit that was reached.
        dimension: Dimension,
        /// The earliest point at which a retry can succeed.
        retry: Retry,
        /// The time until a retry can succeed, in microseconds.
        retry_us: u64,
    },
}

/// A node's side of admission control. It holds the node's lease, admits requests locally from capacity that the leader
/// granted in advance, and queues all other requests for the leader's decision.
#[derive(Debug)]
pub struct LeaseHolder {
    rules: Rules,
    lease_id: LeaseId,
    is_registered: bool,
    lease_until: BootTime,
    /// The time until which the node keeps renewing its lease even if it holds no capacity. It is extended when a
    /// request is admitted without using pool capacity, because the next such request will need a valid lease too.
    keep_alive_until: BootTime,
    stamp: Stamp,
    /// The latest boot clock time that was passed to a method of this `LeaseHolder`.
    now: BootTime,
    pools: LocalPools,
    backlogs: BTreeMap<PoolId, KnownBacklog>,
    waiting: BTreeMap<WaitId, WaitingRequest>,
    by_seq: BTreeMap<u64, WaitId>,
    next_seq: u64,
    next_wait_id: u64,
    absorbed: Vec<(u64, AckState)>,
    ends: Vec<(ReservationEnd, AckState)>,
    /// The reports about running requests that have released their callers' concurrency permits.
    released_permits: Vec<(SliceReduction, AckState)>,
    /// The running requests that have their own reservation, keyed by its sequence number. The value is `true` if
    /// completing the request frees capacity for others, so that its end must be reported immediately.
    running_reservations: BTreeMap<u64, bool>,
    /// The sequence numbers of the leader's grants that are neither confirmed nor given back yet.
    provisional_grants: BTreeSet<u64>,
    term: u64,
    message_number: u64,
    in_flight: Option<SentMessage>,
    pacing: Pacing,
    last_sent: BootTime,
    unanswered_since: Option<BootTime>,
    last_tick: BootTime,
    urgent: bool,
    /// The current quota windows (day, month and quarter hour) according to this node's wall clock.
    windows: Windows,
    /// The current quota windows (day, month and quarter hour) according to the ledger, which can lag behind `windows`.
    ledger_windows: Windows,
    /// Whether the wall clock has entered a new day, month or quarter hour that the ledger's quota windows have not
    /// advanced to yet.
    roll_is_due: bool,
    caller_slices: CallerSlices,
    own_shares: OwnShares,
    replica_lag: ReplicaLag,
}

#[derive(Debug)]
struct WaitingRequest {
    request: Request,
    seq: u64,
    queued_at: BootTime,
    /// The latest ledger time that the node had seen when the request arrived. The request's reservation cannot be
    /// older than this, so it gives the earliest time slot for which a refund can follow.
    stamp: Stamp,
    /// The time at which the request was last sent to the leader, or `None` if the leader might not have it.
    last_sent_at: Option<BootTime>,
    /// The number of the first message that sent the request to the current leader.
    first_sent_in: Option<u64>,
    /// Whether the request was ever sent under its current sequence number, so that some leader might have it.
    was_sent: bool,
    /// Whether the request's ticket will have to be confirmed.
    is_provisional: bool,
}

impl LeaseHolder {
    /// Creates a lease holder without a lease.
    pub fn new(rules: Rules) -> Self {
        Self {
            rules,
            lease_id: LeaseId::default(),
            is_registered: false,
            lease_until: BootTime(0),
            keep_alive_until: BootTime(0),
            stamp: Stamp(0),
            now: BootTime(0),
            pools: LocalPools::default(),
            backlogs: BTreeMap::new(),
            waiting: BTreeMap::new(),
            by_seq: BTreeMap::new(),
            next_seq: 1,
            next_wait_id: 1,
            absorbed: Vec::new(),
            ends: Vec::new(),
            released_permits: Vec::new(),
            running_reservations: BTreeMap::new(),
            provisional_grants: BTreeSet::new(),
            term: 0,
            message_number: 0,
            in_flight: None,
            pacing: Pacing::default(),
            last_sent: BootTime(0),
            unanswered_since: None,
            last_tick: BootTime(0),
            urgent: false,
            windows: Windows::default(),
            ledger_windows: Windows::default(),
            roll_is_due: false,
            caller_slices: CallerSlices::default(),
            own_shares: OwnShares::default(),
            replica_lag: ReplicaLag::default(),
        }
    }

    /// Records that the ledger has registered this process and assigned it an incarnation, the ID of this run of the
    /// process.
    pub fn record_registration(&mut self, node: NodeId, incarnation: Incarnation, stamp: Stamp) {
        self.lease_id = LeaseId { node, incarnation, epoch: Epoch(1) };
        self.is_registered = true;
        self.unanswered_since = None;
        self.stamp = stamp;
    }

    /// Updates the current quota windows (day, month and quarter hour) as seen by this node's wall clock and by the
    /// ledger. While the ledger is behind the wall clock, the node sends messages even when idle, because the leader
    /// advances the windows only after a majority of nodes has reported the new ones.
    pub fn set_windows(&mut self, wall_clock: Windows, ledger: Windows) {
        self.windows = wall_clock;
        self.ledger_windows = ledger;
        self.roll_is_due =
            wall_clock.day > ledger.day || wall_clock.month > ledger.month || wall_clock.quarter > ledger.quarter;
    }

    /// Allows the node to reserve capacity in advance for all types of caller limits, instead of only for token quotas.
    /// Call this only once the cluster's feature level supports it.
    pub fn enable_all_slice_kinds(&mut self) {
        self.caller_slices.enable_all_slice_kinds();
    }

    /// Sets the limits of pool `id`, adding the pool if it is new. Added and removed limits take effect at the next
    /// admission.
    pub fn set_pool(&mut self, id: PoolId, terms: impl Into<PoolTerms>) {
        self.urgent |= self.pools.set_terms(id, terms.into());
    }

    /// Stops admitting requests locally for pool `id`, because its provider asked the gateway to back off. `index` is
    /// the position of the log entry that recorded the backoff.
    ///
    /// The node returns its unused capacity, and sends new requests to the leader until the leader lifts the backoff.
    pub fn back_off_pool(&mut self, id: PoolId, index: u64) {
        let Some(local_pool) = self.pools.get_mut(id).filter(|local_pool| local_pool.reply_index < index) else {
            return;
        };
        local_pool.reply_index = index;
        local_pool.contended = true;
        self.urgent |= local_pool.release_all();
    }

    /// Removes the pools that no longer exist, and returns the requests that were waiting for them.
    pub fn retain_pools(&mut self, exists: impl Fn(PoolId) -> bool) -> Vec<WaitId> {
        self.pools.retain(&exists);
        let orphaned = self.waiting.iter().filter(|(_, waiting)| !exists(waiting.request.pool)).map(|(&id, _)| id);
        let orphaned: Vec<_> = orphaned.collect();
        for &id in &orphaned {
            self.cancel_wait(id);
        }
        orphaned
    }

    /// Decides whether a request is admitted immediately or has to wait for the leader.
    pub fn admit(&mut self, now: BootTime, request: &Request) -> Decision {
        let mut decision = self.decide(now, request);
        match &mut decision {
            Decision::Admit(ticket) if ticket.source == TicketSource::Lease => self.top_up_slice(request.pool),
            Decision::Admit(ticket) => self.own_shares.confirm(ticket),
            Decision::Wait(_) | Decision::TooLarge { .. } | Decision::UnknownPool => {}
        }
        decision
    }

    /// Requests more units before a pool's slice runs out. It does so immediately if the load is growing, and otherwise
    /// at most a few times per renewal interval.
    fn top_up_slice(&mut self, pool: PoolId) {
        if let Some(local_pool) = self.pools.get_mut(pool)
            && local_pool.is_low()
            && (local_pool.grow_target_size() || self.now.0 >= self.last_sent.0 + RENEW_US / 4)
        {
            self.urgent = true;
        }
    }

    /// Admits or queues a request, without asking the leader to top up the slice.
    fn decide(&mut self, now: BootTime, request: &Request) -> Decision {
        self.now = now;
        let Some(local_pool) = self.pools.get_mut(request.pool) else { return Decision::UnknownPool };

        // A request that can never fit in a limit would wait forever.
        if let Some((dimension, max)) = local_pool.terms.exceeded_limit(request.spend)
            && !self.own_shares.can_ever_admit(request)
        {
            return Decision::TooLarge { dimension, max };
        }

        // The pool is green (it can admit requests locally) if the lease is valid, no requests are queued, and the
        // slice covers the request. Even a pool without limits needs a lease, because a node without a lease might have
        // missed key revocations.
        let cost = local_pool.cost(request.spend);
        let leased = self.is_registered && (!self.rules.holder_checks_expiry || now < self.lease_until);
        // Only the leader can place a request on a replica or find spare capacity for a batch request.
        let is_for_slices = request.replica.is_none() && !request.is_batch();
        let is_green = leased && !local_pool.contended && local_pool.covers(cost) && is_for_slices;

        // If the caller has limits, a slice of those limits must also cover the request.
        let is_lendable = is_for_slices && self.caller_slices.can_enforce_locally(&request.tenants);
        let caller_slice = if !local_pool.contended && is_lendable && !request.tenants.is_empty() {
            // Slices count toward whole days.
            let days = Windows { quarter: 0, ..self.ledger_windows };
            self.caller_slices.admit(now, request, is_green, days, &mut self.next_seq, &mut self.urgent)
        } else {
            None
        };

        if is_green && (caller_slice.is_some() || request.tenants.is_empty()) {
            if cost == Amounts::default() {
                // The counters do not show that the pool is in use, but the next request will also need the lease.
                self.keep_alive_until = BootTime(now.0 + LEASE_US);
            }
            let slot = self.stamp.slot();
            local_pool.spend(cost, slot);
            let spent = local_pool.tokens_spent();
            return Decision::Admit(Ticket {
                pool: request.pool,
                epoch: self.lease_id.epoch,
                amounts: cost,
                slot,
                tokens_spent: spent,
                issued_at: now,
                seq: caller_slice.map(|(seq, _)| seq),
                max_usage: request.spend,
                remaining_quota: caller_slice.map(|(_, left)| left).unwrap_or_default(),
                source: TicketSource::Lease,
                send_by: self.send_deadline(now),
                replica: None,
                is_batch: false,
                has_caller_permit: true,
                blocks_refill: false,
            });
        }

        // The node's own share does not need the leader, but requests that are already waiting here go first.
        if local_pool.queue.non_batch_count() == 0
            && let Some(ticket) = self.admit_from_share(now, request)
        {
            return Decision::Admit(ticket);
        }

        // Never reject here, because the leader might have capacity that this node lacks.
        let id = self.enqueue(now, request);
        if let Some(local_pool) = self.pools.get_mut(request.pool) {
            // A larger slice helps only if the node could have admitted the request locally.
            if !local_pool.contended && is_lendable {
                local_pool.record_miss(cost);
            }
            local_pool.queue.push(now, id, request.priority.0);
        }
        Decision::Wait(id)
    }

    /// Returns whether the ticket is neither provisional nor expired. Call this right before the request's headers are
    /// sent upstream, so that a delayed request cannot use capacity from an expired lease (rule g in the crate
    /// documentation).
    pub fn can_send(&self, now: BootTime, ticket: &Ticket) -> bool {
        !ticket.is_provisional() && self.is_in_time(now, ticket)
    }

    /// Returns whether the ticket's request can still be sent, once the ticket is confirmed.
    pub fn is_in_time(&self, now: BootTime, ticket: &Ticket) -> bool {
        !self.rules.send_checked_again || !ticket.is_expired(now)
    }

    /// Gives back the capacity that was reserved for an admitted request that was never sent upstream.
    pub fn release(&mut self, ticket: Ticket) {
        self.finish_request(&ticket, None, 0);
    }

    /// Records the actual usage of a completed request, and refunds the unused part of its reserved capacity.
    pub fn settle(&mut self, ticket: Ticket, used: Spend) {
        self.finish_request(&ticket, Some(used), 0);
    }

    /// Records the known usage of a request that was canceled after it was sent. The provider may have used more, so
    /// rate limits refund nothing, and only quotas are settled at `used`. Requires release 4 or later on every node.
    pub fn settle_canceled(&mut self, ticket: Ticket, used: Spend) {
        self.finish_request(&ticket, Some(used), used.unused_tokens(ticket.max_usage));
    }

    /// Removes a waiting request from the queue.
    pub fn cancel_wait(&mut self, id: WaitId) {
        let Some(waiting) = self.waiting.remove(&id) else { return };
        self.by_seq.remove(&waiting.seq);
        self.leave_queue(waiting.request.pool, id);
        if waiting.was_sent {
            self.release_reservation(waiting.seq);
            self.urgent = true;
        }
    }

    /// Returns the ID of the current lease, which identifies the node, the run of its process and the lease's sequence
    /// number.
    pub fn lease_id(&self) -> LeaseId {
        self.lease_id
    }

    /// Returns the time at which the lease expires on the node's own clock.
    pub fn lease_until(&self) -> BootTime {
        self.lease_until
    }

    /// Returns the node's `(requests in flight, unspent tokens, unspent requests)` for a pool.
    pub fn pool_holdings(&self, pool: PoolId) -> (u64, u64, u64) {
        let unspent =
            |local_pool: &LocalPool| (local_pool.in_use, local_pool.free().tokens, local_pool.free().requests);
        self.pools.get(pool).map_or((0, 0, 0), unspent)
    }

    /// Returns the unspent `(tokens, requests)` that the node holds of a caller's rate limits.
    pub fn caller_holdings(&self, tenants: &Tenants) -> (u64, u64) {
        self.caller_slices.unspent_capacity(tenants)
    }

    /// Returns the sequence number of a waiting request, or `None` if the request is no longer waiting.
    pub fn wait_seq(&self, id: WaitId) -> Option<u64> {
        self.waiting.get(&id).map(|waiting| waiting.seq)
    }

    /// Returns whether the leader has reported that requests are queued for a pool. All nodes then return their slices.
    pub fn is_contended(&self, pool: PoolId) -> bool {
        self.pools.get(pool).is_some_and(|local_pool| local_pool.contended)
    }

    fn send_deadline(&self, now: BootTime) -> BootTime {
        let soon = BootTime(now.0 + SEND_TIMEOUT_US);
        // This cap is part of rule (b), so disabling the expiration check must also disable the cap.
        if self.rules.holder_checks_expiry { soon.min(self.lease_until) } else { soon }
    }

    fn enqueue(&mut self, now: BootTime, request: &Request) -> WaitId {
        let id = WaitId(self.next_wait_id);
        self.next_wait_id += 1;
        let seq = self.assign_seq(id);
        let waiting = WaitingRequest {
            request: request.clone(),
            seq,
            queued_at: now,
            stamp: self.stamp,
            last_sent_at: None,
            first_sent_in: None,
            was_sent: false,
            is_provisional: false,
        };
        self.waiting.insert(id, waiting);
        self.urgent = true;
        id
    }

    fn assign_seq(&mut self, id: WaitId) -> u64 {
        let seq = self.next_seq;
        self.next_seq += 1;
        self.by_seq.insert(seq, id);
        seq
    }

    /// Does the accounting for a request that has ended: refunds unused capacity, records any excess usage, and frees
    /// its concurrency permit. `used` is the actual usage, or `None` if the request was never sent. Rate limits also
    /// count `forfeited_tokens`.
    fn finish_request(&mut self, ticket: &Ticket, used: Option<Spend>, forfeited_tokens: u64) {
        debug_assert!(used.is_none() || !ticket.is_provisional(), "a request was sent with a provisional ticket");
        let rate_usage = used.map(|used| used.with_forfeited(forfeited_tokens, ticket.max_usage));
        match ticket.source {
            TicketSource::Share | TicketSource::ProvisionalShare { .. } | TicketSource::Unlimited => {
                return self.finish_from_share(ticket, rate_usage);
            }
            TicketSource::ProvisionalGrant { seq } => return self.withdraw_grant(seq, ticket),
            TicketSource::Lease | TicketSource::ProvisionalSlice => {}
        }
        let duration_us = self.now.0.saturating_sub(ticket.issued_at.0);
        let is_current_lease = ticket.epoch == self.lease_id.epoch;
        if let Some(local_pool) = self.pools.get_mut(ticket.pool) {
            let permits = ticket.amounts.permits;
            let held = ticket.amounts.rates();
            // A request that was sent still counts toward the request rate limit.
            let taken = rate_usage.map_or([0; 4], |used| used.rates(held[1]));
            // Usage beyond the reservation is debt, regardless of which lease the reservation came from.
            for (kind, known) in local_pool.overruns.iter_mut().enumerate().filter(|&(kind, _)| held[kind] > 0) {
                *known += taken[kind].saturating_sub(held[kind]);
            }
            if held.iter().zip(taken).any(|(&held, taken)| held > 0 && taken > held) {
                local_pool.ack_state.mark_changed();
            }
            // Refund only within the same lease, because the ledger has burned the units of earlier leases (rule d).
            if is_current_lease {
                if ticket.is_provisional() {
                    self.urgent |= local_pool.undo_spend(ticket.amounts);
                } else {
                    local_pool.refund(ticket.slot, std::array::from_fn(|kind| held[kind].saturating_sub(taken[kind])));
                }
                local_pool.close_slot(ticket.slot);
            }
            if permits > 0 && used.is_some() {
                local_pool.record_duration(duration_us);
            }
            if permits > 0 && local_pool.free_permit(is_current_lease && !ticket.is_batch) {
                self.urgent = true;
            }
        }
        // Settle the caller's limits against the request's slice, or else end the request's own reservation.
        if let Some(seq) = ticket.seq
            && !self.caller_slices.finish(seq, ticket, (used, forfeited_tokens), &mut self.urgent)
        {
            self.urgent |= self.running_reservations.remove(&seq).unwrap_or(true) || used.is_none();
            self.report_end(ReservationEnd { seq, used, requests: 0, forfeited_tokens });
        }
    }

    /// Records that the reservation `seq` has ended unused, to be reported in the next message to the leader.
    fn release_reservation(&mut self, seq: u64) {
        self.report_end(ReservationEnd { seq, used: None, requests: 0, forfeited_tokens: 0 });
    }

    fn report_end(&mut self, end: ReservationEnd) {
        let mut ack_state = AckState::default();
        ack_state.mark_changed();
        self.ends.push((end, ack_state));
    }

    fn leave_queue(&mut self, pool: PoolId, id: WaitId) {
        self.pools.get_mut(pool).into_iter().for_each(|local_pool| _ = local_pool.queue.remove(id));
    }

    /// Removes a request from the local queue and counts it as served.
    fn leave_queue_served(&mut self, now: BootTime, pool: PoolId, id: WaitId) {
        self.pools.get_mut(pool).into_iter().for_each(|local_pool| local_pool.queue.remove_served(now, id));
    }
}

impl WaitingRequest {
    /// Returns this waiting request with the new sequence number `seq`, marked as never sent to the leader.
    fn with_seq(self, seq: u64) -> Self {
        Self { seq, last_sent_at: None, first_sent_in: None, was_sent: false, ..self }
    }

    fn queued_request(&self, now: BootTime) -> QueuedRequest {
        let waited_us = now.0.saturating_sub(self.queued_at.0);
        QueuedRequest { seq: self.seq, request: self.request.clone(), waited_us }
    }
}
