//! The leader's policy for deciding which requests get capacity and when.
//!
//! The policy cannot violate a limit, because [`State::apply`] grants only capacity that is available. A bug here can
//! only cause unfairness or waste capacity.
//!
//! The leader works in rounds. [`Policy::plan`] turns the pending messages into one log entry. Once the entry is
//! applied, [`Policy::finish`] turns its outcomes into replies. Messages that arrive while a round is in flight are
//! collected for the next round, which batches them without a timer.

mod batch_requests;
mod grants;
mod new_requests;
mod permit_checks;
mod placement;
mod queue;
mod queues;
mod recall;
mod replies;
mod windows;

#[cfg(test)]
mod tests;

use crate::entry::{CallerSliceRequest, LeaderDecision, LeaseId, NodeMessage, Op, QueuedRequest, ReplicaId, Request};
use crate::model::{CallerAmounts, NodeId, PoolId, Priority, Scope, Windows};
use crate::state::{RequestKey, State};
use crate::time::{BootTime, LEASE_US, LedgerClock, RENEW_US, Stamp};
use permit_checks::PermitChecks;
use placement::Placer;
use queue::Waiter;
use queues::Queues;
use recall::Recalls;
use std::collections::{BTreeMap, BTreeSet};

/// The maximum number of reservations that the leader proposes in one log entry, including the ones that reserve
/// callers' capacity in advance. This bounds the size of an entry.
const RESERVES_MAX: usize = 200;

/// The maximum time in microseconds between two runs of the leader's scheduler while requests are queued. It ensures
/// that long-waiting requests have their priority raised on time. It is a local timer, so network latency does not
/// affect it.
const AGING_INTERVAL_US: u64 = 50_000;

/// The time in microseconds without a message from a node after which the leader stops granting the node's queued
/// requests.
///
/// A node with waiting requests sends a message at least once per two [`RENEW_US`] intervals, even if it gets no reply.
/// Network latency delays all of these messages equally, so it does not widen the gaps between them.
const NODE_TIMEOUT_US: u64 = 5 * RENEW_US / 2;

/// The interval in microseconds at which the leader proposes `Op::Checkpoint`, which removes idle and expired records
/// from the ledger.
const CHECKPOINT_US: u64 = 60_000_000;

/// The way that capacity is divided among requests with different priorities.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Discipline {
    /// Higher priorities are always served first.
    Strict,
    /// Capacity is shared among the priorities in proportion to their weights. The weight of priority `p` is
    /// `Config::levels - p`, so priority 0 gets the most.
    WeightedFair,
    /// Priority 0 is always served first, and the other priorities get weighted shares.
    Hybrid,
}

/// The leader's scheduling settings.
#[derive(Clone, Debug)]
pub struct Config {
    /// The way that capacity is divided among priorities.
    pub discipline: Discipline,
    /// The number of priority levels.
    pub levels: u8,
    /// The wait after which a request moves up one priority level, in microseconds. 0 disables aging.
    pub aging_us: u64,
}

impl Config {
    pub(crate) fn aged_priority_class(&self, priority: u8, waited_us: u64) -> usize {
        if priority == Priority::BATCH.0 {
            return usize::from(self.levels.max(1));
        }
        let original_class = usize::from(priority).min(usize::from(self.levels.max(1)) - 1);
        if original_class == 0 || self.aging_us == 0 {
            return original_class;
        }
        let steps = usize::try_from(waited_us / self.aging_us).unwrap_or(usize::MAX);
        original_class.saturating_sub(steps).max(1)
    }

    fn class_weight(&self, class: usize) -> u64 {
        (usize::from(self.levels) - class.min(usize::from(self.levels) - 1)) as u64
    }
}

/// The leader's scheduling state, which is not part of the ledger. Each new leader rebuilds it from the nodes'
/// messages.
#[derive(Debug)]
pub struct Policy {
    config: Config,
    term: u64,
    queues: Queues,
    peers: BTreeMap<NodeId, TrackedNode>,
    voters: Vec<NodeId>,
    /// The node messages that the leader has received but not processed yet, each with its arrival time. Routine lease
    /// renewals wait here so that several can share one log entry.
    pending_messages: Vec<(BootTime, NodeMessage)>,
    queued_demand: BTreeMap<Scope, CallerAmounts>,
    recalls: Recalls,
    permit_checks: PermitChecks,
    last_checkpoint: BootTime,
    inversion_us_max: u64,
}

#[derive(Debug)]
struct TrackedNode {
    lease_id: LeaseId,
    last_contact: BootTime,
    /// The number of the newest message received from the node. Requests in older messages that arrive late are
    /// ignored, because they were either repeated in a newer message or already decided.
    last_message_number: u64,
    /// The current day, month and quarter hour according to the node's wall clock, as reported in its messages.
    windows: Windows,
    /// The pools that the leader last reported to this node as contended, meaning that the node must not admit their
    /// requests locally.
    contended: BTreeSet<PoolId>,
    /// The number of the newest `SliceRecall` (an instruction to return unused capacity) that the node has reported as
    /// processed.
    last_recall: u64,
    /// The leader's recent rejections of this node's requests, as the time and the decision, keyed by the request's
    /// sequence number. They are kept because the node resends a request until it receives the decision.
    ///
    /// A resent request is rejected again even if capacity is now available, because a grant would reserve units for a
    /// request that is no longer waiting.
    rejections: BTreeMap<u64, (BootTime, LeaderDecision)>,
}

impl TrackedNode {
    fn new(lease_id: LeaseId, last_contact: BootTime) -> Self {
        let windows = Windows::default();
        Self {
            lease_id,
            last_contact,
            last_message_number: 0,
            windows,
            contended: BTreeSet::new(),
            last_recall: 0,
            rejections: BTreeMap::new(),
        }
    }

    /// Forgets the rejections that are older than `LEASE_US`, because no message in flight can still resend those
    /// requests. The map is in roughly chronological order, so entries are removed from the front.
    fn prune_rejections(&mut self, now: BootTime) {
        while self.rejections.first_key_value().is_some_and(|(_, (rejected_at, _))| now.0 > rejected_at.0 + LEASE_US) {
            self.rejections.pop_first();
        }
    }
}

/// The operations that the leader proposes for one log entry, with the context that it needs to turn their outcomes
/// into replies.
#[derive(Debug, Default)]
pub struct Plan {
    /// The operations to propose as one log entry. The caller can append its own operations, whose outcomes then follow
    /// the outcomes of the planned ones.
    pub ops: Vec<Op>,
    contacts: Vec<ReceivedMessage>,
    reservations: Vec<(usize, LeaseId, Waiter)>,
    /// The requests that entered or re-entered a queue while this plan was made, as `(pool, node, sequence number)`.
    new_requests: Vec<(PoolId, NodeId, u64)>,
    /// The earlier rejections to send again because their requests were resent, as `(node, sequence number,
    /// rejection)`.
    repeated_rejections: Vec<(NodeId, u64, LeaderDecision)>,
    /// The `(node, pool)` pairs for which the reply to the node must include the pool's state.
    reply_pools: BTreeSet<(NodeId, PoolId)>,
    /// The nodes' requests to reserve capacity in advance from callers' limits, each with the requesting node's lease.
    /// The requests that become an `Op::Lend` are recorded in `lends`.
    slice_requests: Vec<(LeaseId, CallerSliceRequest)>,
    lends: Vec<(usize, LeaseId, u64)>,
    /// The requests that were running on a replica and that nodes report as completed in the messages of this plan.
    ended_placements: BTreeSet<RequestKey>,
    /// The requests whose concurrency limit has just been rechecked, as `(node, sequence number, scope of the limit)`.
    /// The other nodes have reported all of their completed requests for that scope, so if the limit rejects one of
    /// these requests now, the rejection is final.
    permit_checked: BTreeSet<(NodeId, u64, Scope)>,
    planned_at: BootTime,
}

#[derive(Debug)]
struct ReceivedMessage {
    op_index: usize,
    lease_id: LeaseId,
    number: u64,
    sent_at: BootTime,
}

impl Policy {
    /// Creates a policy with no known nodes or waiting requests.
    pub fn new(config: Config) -> Self {
        Self {
            config,
            term: 0,
            queues: Queues::default(),
            peers: BTreeMap::new(),
            voters: Vec::new(),
            pending_messages: Vec::new(),
            queued_demand: BTreeMap::new(),
            recalls: Recalls::default(),
            permit_checks: PermitChecks::default(),
            last_checkpoint: BootTime(0),
            inversion_us_max: 0,
        }
    }

    /// Resets the policy for a new term as leader. The queues are empty until the nodes resend their waiting requests.
    pub fn start_term(&mut self, term: u64, now: BootTime) {
        let inversion_us_max = self.inversion_us_max;
        let recalls = Recalls::for_term(term);
        let voters = std::mem::take(&mut self.voters);
        *self =
            Self { term, last_checkpoint: now, inversion_us_max, recalls, voters, ..Self::new(self.config.clone()) };
    }

    /// Processes the nodes' messages (`contacts`) and the queued requests, and returns the operations to propose as the
    /// next log entry, in the order in which they are applied.
    pub fn plan(&mut self, now: BootTime, stamp: Stamp, state: &State, contacts: Vec<NodeMessage>) -> Plan {
        let mut plan = Plan { planned_at: now, ..Plan::default() };
        let mut forecast = grants::Forecast::new(state, stamp);

        // Process the messages first, so that the capacity they return can be granted again in the same entry.
        let mut lease_requests = Vec::new();
        for contact in self.batch_messages(now, contacts) {
            lease_requests.extend(contact.lease_requests.iter().map(|request| (contact.lease_id, *request)));
            forecast.add_returned(&contact);
            self.receive_message(now, state, contact, &mut plan);
        }

        // Then handle what depends on time: new quota windows, expired leases, and recalls that completed or timed out.
        self.propose_window_rollovers(state, &mut plan);
        self.drop_unresponsive_nodes(now, stamp, state, &mut plan);
        self.finish_recalls(stamp, &mut plan);
        self.finish_permit_checks(now, &mut plan);

        // Queued requests take precedence over slices, because a slice only saves messages.
        self.serve_queues(now, state, &mut forecast, &mut plan);
        self.propose_slice_grants(&mut plan, &mut forecast, lease_requests);
        self.propose_caller_slices(&mut plan, stamp, state);

        if now.0 >= self.last_checkpoint.0 + CHECKPOINT_US {
            self.last_checkpoint = now;
            plan.ops.push(Op::Checkpoint);
            self.recalls.clear_completed();
        }
        plan
    }

    /// Proposes reservations for the requests at the head of each queue, as long as `forecast` predicts enough capacity
    /// for them.
    fn serve_queues(&mut self, now: BootTime, state: &State, forecast: &mut grants::Forecast<'_>, plan: &mut Plan) {
        // Caller slices are also reservations, so keep up to half of the entry for them.
        let reserves_max = RESERVES_MAX - plan.slice_requests.len().min(RESERVES_MAX / 2);
        let Queues { by_pool, pool_by_request: places, .. } = &mut self.queues;
        for (&pool, queue) in by_pool {
            queue.apply_aging(now, &self.config);
            if let Some(placer) = Placer::new(state, pool, &plan.ended_placements) {
                let max_requests = reserves_max.saturating_sub(plan.reservations.len());
                for (waiter, replica) in placer.place_requests(queue, (now, &self.config), forecast, max_requests) {
                    places.remove(&(waiter.node, waiter.seq));
                    plan.add_reservation(self.peers.get(&waiter.node).map(|peer| peer.lease_id), waiter, Some(replica));
                }
            }
            // If the head does not fit, capacity accumulates for it. All requests behind it wait, however small they
            // are.
            while let Some(head) = queue.head(&self.config).filter(|head| head.request.replica.is_none()) {
                let is_held_back = forecast.should_defer(&head.request);
                if plan.reservations.len() >= reserves_max
                    || is_held_back
                    || !forecast.try_take(pool, head.request.spend)
                {
                    break;
                }
                let Some(waiter) = queue.pop(&self.config) else { break };
                places.remove(&(waiter.node, waiter.seq));
                plan.add_reservation(self.peers.get(&waiter.node).map(|peer| peer.lease_id), waiter, None);
            }
        }
    }

    /// Returns the time at which the leader should next call [`Self::plan`] if no message arrives, or `None` if nothing
    /// is pending.
    ///
    /// That is when the buckets have refilled enough for the first request of a queue, when a lost node's permits are
    /// due for release, or when the pending lease renewals have waited long enough.
    pub fn next_wakeup(&self, now: BootTime, clock: &LedgerClock, state: &State) -> Option<BootTime> {
        let mut due: Option<BootTime> = None;
        let mut at = |when: BootTime| due = Some(due.map_or(when, |due| due.min(when)));
        for (id, queue) in self.queues.iter() {
            // Waiting requests age, so the head of the queue can change soon.
            at(BootTime(now.0 + AGING_INTERVAL_US));
            let (Some(head), Some(pool)) = (queue.head(&self.config), state.pools.get(&id)) else { continue };
            if let Some(filled) = batch_requests::refill_time(pool, &head.request, state.active_rules()) {
                let opens = pool.backoff_until(state.stamp(), state.rules).unwrap_or_default();
                let when = clock.boot_time_at(filled.max(opens));
                // Capacity on a replica is freed by a message, and not by the passage of time.
                if when > now || head.request.replica.is_none() {
                    at(when.max(now));
                }
            }
        }
        // A node whose slice was recalled might never respond, and parked requests must not wait for it forever.
        if self.recalls.has_parked() {
            at(BootTime(now.0 + AGING_INTERVAL_US));
        }
        if let Some(due) = self.permit_checks.next_deadline(now) {
            at(due);
        }
        if let Some((since, _)) = self.pending_messages.first() {
            at(BootTime(since.0 + RENEW_US));
        }
        if let Some(expiry) = state.next_expiry() {
            at(clock.boot_time_at(expiry).max(BootTime(now.0 + 1_000)));
        }
        due
    }

    /// Returns each pool that has queued requests, with the number of requests at each priority level, highest priority
    /// first. Batch requests are not counted.
    pub fn queue_depths(&self) -> impl Iterator<Item = (PoolId, Vec<u64>)> + '_ {
        self.queues.iter().map(|(pool, queue)| {
            let [_, requests, ..] = queue.queued_units();
            (pool, requests)
        })
    }

    /// Returns the longest priority inversion observed so far, in microseconds. An inversion occurs when a request is
    /// granted while a higher-priority request for the same pool is still queued. Its length is the time that the
    /// higher-priority request had been waiting.
    ///
    /// Priorities are compared after aging. Under strict priorities, an inversion occurs only if the ledger had less
    /// capacity than forecast. With weighted shares, the value shows how long higher priorities had to wait for lower
    /// priorities.
    pub fn inversion_us_max(&self) -> u64 {
        self.inversion_us_max
    }

    /// Adds the node messages in `contacts` to the pending messages. Returns all pending messages if they are due to be
    /// processed now, and otherwise an empty list.
    ///
    /// Routine lease renewals are delayed so that they can share a log entry. They are due once every node has sent a
    /// message, one renewal interval has passed, an urgent message arrives, or requests are waiting at the leader.
    fn batch_messages(&mut self, now: BootTime, contacts: Vec<NodeMessage>) -> Vec<NodeMessage> {
        for contact in contacts {
            // A node's newer message contains everything in its older renewal.
            self.pending_messages
                .retain(|(_, old)| !old.deferrable || old.lease_id != contact.lease_id || old.number >= contact.number);
            self.pending_messages.push((now, contact));
        }
        let has_message = |node| self.pending_messages.iter().any(|(_, contact)| contact.lease_id.node == node);
        let is_due =
            self.pending_messages.iter().any(|(since, contact)| !contact.deferrable || now.0 >= since.0 + RENEW_US)
                || self.peers.keys().all(|&node| has_message(node))
                || self.queues.iter().next().is_some()
                || self.recalls.has_parked();
        if is_due { self.pending_messages.drain(..).map(|(_, contact)| contact).collect() } else { Vec::new() }
    }

    /// Processes a node's message by adding its report to the log entry and its waiting requests to the queues.
    fn receive_message(&mut self, now: BootTime, state: &State, contact: NodeMessage, plan: &mut Plan) {
        let lease_id = contact.lease_id;
        let peer = self.peers.entry(lease_id.node).or_insert_with(|| TrackedNode::new(lease_id, now));
        // The requests of an earlier process are no longer waiting.
        if lease_id.incarnation > peer.lease_id.incarnation {
            *peer = TrackedNode::new(lease_id, now);
            self.drop_node(lease_id.node);
        }
        let mut is_newest = false;
        if let Some(peer) = self.peers.get_mut(&lease_id.node) {
            peer.lease_id = peer.lease_id.max(lease_id);
            peer.last_contact = now;
            peer.windows = contact.windows;
            peer.prune_rejections(now);
            is_newest = peer.lease_id == lease_id && contact.number > peer.last_message_number;
            if is_newest {
                peer.last_message_number = contact.number;
                peer.last_recall = contact.last_recall;
            }
        }
        for waiter in self.queues.take_set_aside(lease_id.node) {
            self.requeue(Waiter { received_at: now, ..waiter });
        }
        for end in &contact.report.ends {
            self.remove_waiter(lease_id.node, end.seq);
            plan.ended_placements.extend(
                state.assigned_replica(lease_id, end.seq).map(|_| (lease_id.node, lease_id.incarnation, end.seq)),
            );
        }
        for pool in &contact.report.pools {
            plan.reply_pools.insert((lease_id.node, pool.pool));
        }
        for request in &contact.lease_requests {
            plan.reply_pools.insert((lease_id.node, request.pool));
        }
        // An old message could re-add requests that have since left. Its report is still safe to apply, because
        // counters only grow.
        if is_newest {
            for request in contact.queued {
                self.enqueue(now, state, lease_id.node, request, plan);
            }
            plan.slice_requests.extend(contact.slice_requests.into_iter().map(|slice| (lease_id, slice)));
        }
        plan.contacts.push(ReceivedMessage {
            op_index: plan.ops.len(),
            lease_id,
            number: contact.number,
            sent_at: contact.sent_at,
        });
        plan.ops.push(Op::Contact { who: lease_id, report: contact.report });
    }

    /// Adds a request from a node to its pool's queue, unless it is already queued or decided.
    fn enqueue(&mut self, now: BootTime, state: &State, node: NodeId, queued: QueuedRequest, plan: &mut Plan) {
        let QueuedRequest { seq, request, waited_us } = queued;
        let ended = state.node(node).is_some_and(|row| row.has_ended(seq));
        let known = self.recalls.is_parked(node, seq)
            || self.permit_checks.is_parked(node, seq)
            || self.queues.contains(node, seq);
        if ended || known || !state.pools.contains_key(&request.pool) {
            return;
        }
        // The node missed this grant, so the reply repeats it. Queuing the request would count it toward its limits
        // twice.
        if state.node(node).is_some_and(|row| row.open.contains_key(&seq)) {
            plan.reply_pools.insert((node, request.pool));
            return;
        }
        if let Some((_, rejection)) = self.peers.get(&node).and_then(|peer| peer.rejections.get(&seq)) {
            plan.repeated_rejections.push((node, seq, rejection.clone()));
            return;
        }
        for limits in batch_requests::demand_tenants(&request) {
            let queued_demand = self.queued_demand.entry(limits.scope).or_default();
            *queued_demand = queued_demand.saturating_add(CallerAmounts::for_request(request.spend));
        }
        plan.reply_pools.insert((node, request.pool));
        let since = BootTime(now.0.saturating_sub(waited_us));
        let class = self.config.aged_priority_class(request.priority.0, waited_us);
        let waiter =
            Waiter { node, seq, request, since, received_at: now, class, position: None, yielding_since: None };
        if let Some(scope) = self.scope_under_permit_check(state, &waiter.request) {
            self.permit_checks.park(scope, waiter);
            return;
        }
        plan.new_requests.push((waiter.request.pool, node, seq));
        self.requeue(waiter);
    }

    fn requeue(&mut self, waiter: Waiter) {
        self.queues.push(self.config.levels, waiter);
    }

    fn remove_waiter(&mut self, node: NodeId, seq: u64) {
        let left =
            [self.queues.remove(node, seq), self.recalls.remove(node, seq), self.permit_checks.remove(node, seq)];
        for waiter in left.into_iter().flatten() {
            self.release_demand(&waiter.request);
        }
    }

    fn drop_node(&mut self, node: NodeId) {
        let parked = self.recalls.drop_node(node).into_iter().chain(self.permit_checks.drop_node(node));
        for waiter in self.queues.remove_node(node).into_iter().chain(parked) {
            self.release_demand(&waiter.request);
        }
    }

    fn release_demand(&mut self, request: &Request) {
        for limits in batch_requests::demand_tenants(request) {
            let Some(queued_demand) = self.queued_demand.get_mut(&limits.scope) else { continue };
            *queued_demand = queued_demand.saturating_sub(CallerAmounts::for_request(request.spend));
            if *queued_demand == CallerAmounts::default() {
                self.queued_demand.remove(&limits.scope);
            }
        }
    }

    /// Adds operations to `plan` that expire unrenewed leases and release the permits of lost nodes. The queued
    /// requests of an unresponsive node are set aside after `NODE_TIMEOUT_US` without a message, and dropped after
    /// `LEASE_US`.
    fn drop_unresponsive_nodes(&mut self, now: BootTime, stamp: Stamp, state: &State, plan: &mut Plan) {
        let expired: Vec<NodeId> = self
            .peers
            .iter()
            .filter(|(_, peer)| now.0 > peer.last_contact.0 + LEASE_US)
            .map(|(&node, _)| node)
            .collect();
        for node in expired {
            self.peers.remove(&node);
            self.drop_node(node);
        }
        // A grant to a dead node would waste capacity, and would tie up a permit for the maximum request duration.
        let unresponsive = self.peers.iter().filter(|(_, peer)| now.0 > peer.last_contact.0 + NODE_TIMEOUT_US);
        unresponsive.for_each(|(&node, _)| self.queues.set_aside(node));
        plan.ops.extend(state.expired_leases(stamp).map(|lease_id| Op::Expire { who: lease_id }));
        if state.has_lost_permits_due(stamp) {
            plan.ops.push(Op::FreeLost);
        }
    }
}

impl Plan {
    fn add_reservation(&mut self, lease_id: Option<LeaseId>, waiter: Waiter, replica: Option<ReplicaId>) {
        let Some(lease_id) = lease_id else { return };
        self.reply_pools.insert((waiter.node, waiter.request.pool));
        let Request { pool, spend, ref tenants, .. } = waiter.request;
        let seq = waiter.seq;
        let tenants = tenants.clone();
        let op = match replica.zip(waiter.request.replica.clone()) {
            Some((replica, need)) => Op::Place { who: lease_id, seq, pool, spend, tenants, replica, need },
            None => Op::Reserve { who: lease_id, seq, pool, spend, tenants },
        };
        self.reservations.push((self.ops.len(), lease_id, waiter));
        self.ops.push(op);
    }
}
