//! The leader's choice: who gets what, and when. Nothing here can break a limit, since [`State::apply`] takes only what there is; a
//! mistake here is unfair, or wastes capacity.
//!
//! The leader works in rounds. [`Policy::plan`] turns the messages at hand into one log entry; once that is applied,
//! [`Policy::finish`] turns its outcomes into replies. While a round is in flight, messages gather for the next: that
//! is the batching, and there is no timer in it.

mod finish;
mod gaps;
mod grants;
mod permit_checks;
mod placement;
mod queue;
mod queues;
mod recall;
mod windows;

#[cfg(test)]
mod tests;

use crate::entry::{CallerSliceRequest, Contact, LeaderDecision, LeaseId, Op, QueuedRequest, ReplicaId, Request};
use crate::model::{CallerAmounts, NodeId, PoolId, Priority, Scope, Windows};
use crate::state::{RequestKey, State};
use crate::time::{Boot, LEASE_US, LedgerClock, RENEW_US, Stamp};
use permit_checks::PermitChecks;
use placement::Placer;
use queue::Waiter;
use queues::Queues;
use recall::Recalls;
use std::collections::{BTreeMap, BTreeSet};

/// Reservations in one entry, those of slices with them, which bounds an entry's size.
const RESERVES_MAX: usize = 200;

/// The leader's longest sleep while requests are queued, so that they age in time. Local to the leader.
const AGE_EVERY_US: u64 = 50_000;

/// A node that says nothing for so long gets nothing: while its requests wait it says something at least every two [`RENEW_US`],
/// with or without a reply. Distance delays these messages equally and does not widen the gaps between them.
const QUIET_US: u64 = 5 * RENEW_US / 2;

/// How often rows that hold nothing are dropped.
const CHECKPOINT_US: u64 = 60_000_000;

/// How requests of different priorities share what there is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Discipline {
    /// The more urgent first, always.
    Strict,
    /// Each priority gets a share: `levels - priority` parts.
    WeightedFair,
    /// Priority 0 first, always; the others share.
    Hybrid,
}

/// How the leader schedules.
#[derive(Clone, Debug)]
pub struct Config {
    /// How priorities share.
    pub discipline: Discipline,
    /// How many priorities there are.
    pub levels: u8,
    /// A waiting request gains one priority in this time; 0 is never.
    pub aging_us: u64,
}

impl Config {
    pub(crate) fn aged(&self, priority: u8, waited_us: u64) -> usize {
        if priority == Priority::GAPS.0 {
            return usize::from(self.levels.max(1));
        }
        let own = usize::from(priority).min(usize::from(self.levels.max(1)) - 1);
        if own == 0 || self.aging_us == 0 {
            return own;
        }
        let steps = usize::try_from(waited_us / self.aging_us).unwrap_or(usize::MAX);
        own.saturating_sub(steps).max(1)
    }

    fn share(&self, class: usize) -> u64 {
        (usize::from(self.levels) - class.min(usize::from(self.levels) - 1)) as u64
    }
}

/// What the leader knows beside the ledger. Every new leader builds it anew from the nodes' messages.
#[derive(Debug)]
pub struct Policy {
    config: Config,
    term: u64,
    queues: Queues,
    peers: BTreeMap<NodeId, Peer>,
    /// Messages for the next round, each since when: renewals wait for each other.
    gathered: Vec<(Boot, Contact)>,
    queued_demand: BTreeMap<Scope, CallerAmounts>,
    recalls: Recalls,
    permit_checks: PermitChecks,
    checkpoint: Boot,
    inversion_us_max: u64,
}

#[derive(Debug)]
struct Peer {
    who: LeaseId,
    last_contact: Boot,
    /// Its newest message. An older one that comes later requests nothing that this one did not, or that was decided on.
    number: u64,
    /// The windows that its wall clock shows.
    windows: Windows,
    /// The contended pools, by the last reply to it.
    contended: BTreeSet<PoolId>,
    /// The newest recall of quotas that it has followed.
    recalled: u64,
    /// Requests that were refused lately. Until the node knows that, it may name them again. Each is refused again then, though there may
    /// be room by now: a grant would take units for a request that nobody waits for any more.
    refused: BTreeMap<u64, (Boot, LeaderDecision)>,
}

impl Peer {
    fn new(who: LeaseId, last_contact: Boot) -> Self {
        let windows = Windows::default();
        Self {
            who,
            last_contact,
            number: 0,
            windows,
            contended: BTreeSet::new(),
            recalled: 0,
            refused: BTreeMap::new(),
        }
    }

    /// Forgets refusals that no message on its way can be about. The first ones are the oldest.
    fn forget_refused(&mut self, now: Boot) {
        while self.refused.first_key_value().is_some_and(|(_, (refused, _))| now.0 > refused.0 + LEASE_US) {
            self.refused.pop_first();
        }
    }
}

/// One round: the operations to propose, and what their outcomes are for.
#[derive(Debug, Default)]
pub struct Plan {
    /// The operations. More may be appended; their outcomes follow behind.
    pub ops: Vec<Op>,
    contacts: Vec<ReceivedContact>,
    reserves: Vec<(usize, LeaseId, Waiter)>,
    /// Requests that came, or came back, into a queue in this round.
    new_requests: Vec<(PoolId, NodeId, u64)>,
    /// Refusals of requests that were named again.
    repeated_refusals: Vec<(NodeId, u64, LeaderDecision)>,
    /// Pools that replies are to be about, by node.
    touched: BTreeSet<(NodeId, PoolId)>,
    /// Slices of callers' limits that were requested, and those that are proposed.
    slices: Vec<(LeaseId, CallerSliceRequest)>,
    lends: Vec<(usize, LeaseId, u64)>,
    /// Requests on replicas whose ends are in this round.
    ended: BTreeSet<RequestKey>,
    /// Requests whose permit check of a scope completed in this round.
    checked: BTreeSet<(NodeId, u64, Scope)>,
    planned: Boot,
}

#[derive(Debug)]
struct ReceivedContact {
    op: usize,
    who: LeaseId,
    number: u64,
    sent: Boot,
}

impl Policy {
    /// A policy that knows of nobody yet.
    pub fn new(config: Config) -> Self {
        Self {
            config,
            term: 0,
            queues: Queues::default(),
            peers: BTreeMap::new(),
            gathered: Vec::new(),
            queued_demand: BTreeMap::new(),
            recalls: Recalls::default(),
            permit_checks: PermitChecks::default(),
            checkpoint: Boot(0),
            inversion_us_max: 0,
        }
    }

    /// Begins to lead: nothing is known of who waits until the nodes say so.
    pub fn begin_term(&mut self, term: u64, now: Boot) {
        let inversion_us_max = self.inversion_us_max;
        let recalls = Recalls::of_term(term);
        *self = Self { term, checkpoint: now, inversion_us_max, recalls, ..Self::new(self.config.clone()) };
    }

    /// Plans one round from the messages at hand: the operations of one entry, in the order in which they are applied.
    pub fn plan(&mut self, now: Boot, stamp: Stamp, state: &State, contacts: Vec<Contact>) -> Plan {
        let mut plan = Plan { planned: now, ..Plan::default() };
        let mut forecast = grants::Forecast::new(state, stamp);

        // Messages first: what they give back is granted to others within the same entry.
        let mut lease_requests = Vec::new();
        for contact in self.gather(now, contacts) {
            lease_requests.extend(contact.lease_requests.iter().map(|request| (contact.who, *request)));
            forecast.add_returned(&contact);
            self.receive(now, state, contact, &mut plan);
        }

        // Then what time brings: new windows of quotas, leases that ended, and quotas that nodes have given back or kept too long.
        self.roll(stamp, state, &mut plan);
        self.drop_silent(now, stamp, state, &mut plan);
        self.follow_recalls(stamp, &mut plan);
        self.follow_permit_checks(now, &mut plan);

        // Those who wait come before slices: a slice only saves messages.
        self.serve_queues(now, state, &mut forecast, &mut plan);
        self.grant(&mut plan, &mut forecast, lease_requests);
        self.lend(&mut plan, stamp, state);

        if now.0 >= self.checkpoint.0 + CHECKPOINT_US {
            self.checkpoint = now;
            plan.ops.push(Op::Checkpoint);
            self.recalls.clear();
        }
        plan
    }

    /// Proposes reservations for the heads of all queues, as far as the forecast covers them.
    fn serve_queues(&mut self, now: Boot, state: &State, forecast: &mut grants::Forecast<'_>, plan: &mut Plan) {
        // Slices of quotas are reservations, too: half of an entry is kept for them, if there are so many.
        let reserves_max = RESERVES_MAX - plan.slices.len().min(RESERVES_MAX / 2);
        let Queues { by_pool, places, .. } = &mut self.queues;
        for (&pool, queue) in by_pool {
            queue.age(now, &self.config);
            if let Some(placer) = Placer::new(state, pool, &plan.ended) {
                let most = reserves_max.saturating_sub(plan.reserves.len());
                for (waiter, replica) in placer.serve(queue, (now, &self.config), forecast, most) {
                    places.remove(&(waiter.node, waiter.seq));
                    plan.reserve(self.peers.get(&waiter.node).map(|peer| peer.who), waiter, Some(replica));
                }
            }
            // A head that does not fit saves up: whatever is behind it waits, however small.
            while let Some(head) = queue.head(&self.config).filter(|head| head.request.replica.is_none()) {
                let is_held_back = forecast.holds_back(&head.request);
                if plan.reserves.len() >= reserves_max || is_held_back || !forecast.take(pool, head.request.spend) {
                    break;
                }
                let Some(waiter) = queue.pop(&self.config) else { break };
                places.remove(&(waiter.node, waiter.seq));
                plan.reserve(self.peers.get(&waiter.node).map(|peer| peer.who), waiter, None);
            }
        }
    }

    /// When the next round is due without any message: a refill serves a head, a lost permit comes back, renewals waited
    /// long enough.
    pub fn wake(&self, now: Boot, clock: &LedgerClock, state: &State) -> Option<Boot> {
        let mut due: Option<Boot> = None;
        let mut at = |when: Boot| due = Some(due.map_or(when, |due| due.min(when)));
        for (id, queue) in self.queues.iter() {
            // Those who wait age, so the head may be another one soon.
            at(Boot(now.0 + AGE_EVERY_US));
            let (Some(head), Some(pool)) = (queue.head(&self.config), state.pools.get(&id)) else { continue };
            if let Some(filled) = gaps::filled_for(pool, &head.request, state.rules_in_force()) {
                let opens = pool.rests_until(state.stamp(), state.rules).unwrap_or_default();
                let when = clock.boot_at(filled.max(opens));
                // Room on a replica comes with a message, not with time.
                if when > now || head.request.replica.is_none() {
                    at(when.max(now));
                }
            }
        }
        // Nodes that have to give quotas back may send nothing more: parked requests do not wait for them for ever.
        if self.recalls.has_parked() {
            at(Boot(now.0 + AGE_EVERY_US));
        }
        if let Some(due) = self.permit_checks.due(now) {
            at(due);
        }
        if let Some((since, _)) = self.gathered.first() {
            at(Boot(since.0 + RENEW_US));
        }
        if let Some(expiry) = state.next_expiry() {
            at(clock.boot_at(expiry).max(Boot(now.0 + 1_000)));
        }
        due
    }

    /// Requests that wait, by pool and class.
    pub fn depth(&self) -> impl Iterator<Item = (PoolId, Vec<u64>)> + '_ {
        self.queues.iter().map(|(pool, queue)| {
            let [_, requests, ..] = queue.waiting();
            (pool, requests)
        })
    }

    /// The longest time, in microseconds, that a request known to the leader had waited when a less urgent one of its pool was granted.
    /// Urgency includes aging. Under strict priorities this happens only where the ledger had less than the forecast; where priorities
    /// share, it is how long the more urgent ones had to wait for the others.
    pub fn inversion_us_max(&self) -> u64 {
        self.inversion_us_max
    }

    /// The messages for this round. Renewals wait until there is one of every node, for an interval at the most, and make one entry; a
    /// message that cannot wait takes them along.
    fn gather(&mut self, now: Boot, contacts: Vec<Contact>) -> Vec<Contact> {
        for contact in contacts {
            // A newer message of the node contains all of an older renewal.
            self.gathered.retain(|(_, old)| !old.deferrable || old.who != contact.who || old.number >= contact.number);
            self.gathered.push((now, contact));
        }
        let has_message = |node| self.gathered.iter().any(|(_, contact)| contact.who.node == node);
        let is_due = self.gathered.iter().any(|(since, contact)| !contact.deferrable || now.0 >= since.0 + RENEW_US)
            || self.peers.keys().all(|&node| has_message(node))
            || self.queues.iter().next().is_some()
            || self.recalls.has_parked();
        if is_due { self.gathered.drain(..).map(|(_, contact)| contact).collect() } else { Vec::new() }
    }

    /// Takes in a node's message: its report goes into the entry, its waiting requests into the queues.
    fn receive(&mut self, now: Boot, state: &State, contact: Contact, plan: &mut Plan) {
        let who = contact.who;
        let peer = self.peers.entry(who.node).or_insert_with(|| Peer::new(who, now));
        // Nobody waits any more for what an earlier process requested.
        if who.incarnation > peer.who.incarnation {
            *peer = Peer::new(who, now);
            self.drop_node(who.node);
        }
        let mut is_newest = false;
        if let Some(peer) = self.peers.get_mut(&who.node) {
            peer.who = peer.who.max(who);
            peer.last_contact = now;
            peer.windows = contact.windows;
            peer.forget_refused(now);
            is_newest = peer.who == who && contact.number > peer.number;
            if is_newest {
                peer.number = contact.number;
                peer.recalled = contact.recalled;
            }
        }
        for waiter in self.queues.take_aside(who.node) {
            self.requeue(Waiter { known_since: now, ..waiter });
        }
        for end in &contact.report.ends {
            self.leave(who.node, end.seq);
            plan.ended.extend(state.replica_of(who, end.seq).map(|_| (who.node, who.incarnation, end.seq)));
        }
        for pool in &contact.report.pools {
            plan.touched.insert((who.node, pool.pool));
        }
        for request in &contact.lease_requests {
            plan.touched.insert((who.node, request.pool));
        }
        // An old message would bring back requests that have left since. Its report is applied in any case: counters only grow.
        if is_newest {
            for request in contact.queued {
                self.enqueue(now, state, who.node, request, plan);
            }
            plan.slices.extend(contact.slices.into_iter().map(|slice| (who, slice)));
        }
        plan.contacts.push(ReceivedContact { op: plan.ops.len(), who, number: contact.number, sent: contact.sent });
        plan.ops.push(Op::Contact { who, report: contact.report });
    }

    /// Puts a request that a node named into its queue, unless it is known or decided on.
    fn enqueue(&mut self, now: Boot, state: &State, node: NodeId, queued: QueuedRequest, plan: &mut Plan) {
        let QueuedRequest { seq, request, waited_us } = queued;
        let ended = state.node(node).is_some_and(|row| row.has_ended(seq));
        let known = self.recalls.is_parked(node, seq)
            || self.permit_checks.is_parked(node, seq)
            || self.queues.contains(node, seq);
        if ended || known || !state.pools.contains_key(&request.pool) {
            return;
        }
        // The reply repeats a grant that the node has missed. In the queue, the request would count toward its limits twice.
        if state.node(node).is_some_and(|row| row.open.contains_key(&seq)) {
            plan.touched.insert((node, request.pool));
            return;
        }
        if let Some((_, refused)) = self.peers.get(&node).and_then(|peer| peer.refused.get(&seq)) {
            plan.repeated_refusals.push((node, seq, refused.clone()));
            return;
        }
        for limits in gaps::demanded(&request) {
            let queued_demand = self.queued_demand.entry(limits.scope).or_default();
            *queued_demand = queued_demand.saturating_add(CallerAmounts::request(request.spend));
        }
        plan.touched.insert((node, request.pool));
        let since = Boot(now.0.saturating_sub(waited_us));
        let class = self.config.aged(request.priority.0, waited_us);
        let waiter = Waiter { node, seq, request, since, known_since: now, class, position: None, passed_since: None };
        if let Some(scope) = self.limit_in_check(state, &waiter.request) {
            self.permit_checks.park(scope, waiter);
            return;
        }
        plan.new_requests.push((waiter.request.pool, node, seq));
        self.requeue(waiter);
    }

    fn requeue(&mut self, waiter: Waiter) {
        self.queues.push(self.config.levels, waiter);
    }

    fn leave(&mut self, node: NodeId, seq: u64) {
        let left = [self.queues.remove(node, seq), self.recalls.leave(node, seq), self.permit_checks.leave(node, seq)];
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
        for limits in gaps::demanded(request) {
            let Some(queued_demand) = self.queued_demand.get_mut(&limits.scope) else { continue };
            *queued_demand = queued_demand.saturating_sub(CallerAmounts::request(request.spend));
            if *queued_demand == CallerAmounts::default() {
                self.queued_demand.remove(&limits.scope);
            }
        }
    }

    /// Ends leases that nobody renewed, and forgets requests of nodes that send nothing any more.
    fn drop_silent(&mut self, now: Boot, stamp: Stamp, state: &State, plan: &mut Plan) {
        let silent: Vec<NodeId> = self
            .peers
            .iter()
            .filter(|(_, peer)| now.0 > peer.last_contact.0 + LEASE_US)
            .map(|(&node, _)| node)
            .collect();
        for node in silent {
            self.peers.remove(&node);
            self.drop_node(node);
        }
        // A grant to a node that is gone would be lost to others: its permit for as long as a request may last.
        let quiet = self.peers.iter().filter(|(_, peer)| now.0 > peer.last_contact.0 + QUIET_US);
        quiet.for_each(|(&node, _)| self.queues.set_aside(node));
        plan.ops.extend(state.due_expiries(stamp).map(|who| Op::Expire { who }));
        if state.lost_is_due(stamp) {
            plan.ops.push(Op::FreeLost);
        }
    }
}

impl Plan {
    fn reserve(&mut self, who: Option<LeaseId>, waiter: Waiter, replica: Option<ReplicaId>) {
        let Some(who) = who else { return };
        self.touched.insert((waiter.node, waiter.request.pool));
        let Request { pool, spend, ref tenants, .. } = waiter.request;
        let (seq, tenants) = (waiter.seq, tenants.clone());
        let op = match replica.zip(waiter.request.replica.clone()) {
            Some((replica, need)) => Op::Place { who, seq, pool, spend, tenants, replica, need },
            None => Op::Reserve { who, seq, pool, spend, tenants },
        };
        self.reserves.push((self.ops.len(), who, waiter));
        self.ops.push(op);
    }
}
