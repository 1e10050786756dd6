//! A small test rig around the production `State`, `LeaseHolder` and `Policy`, with a reference clock, drifting node
//! clocks, and messages that a scenario delivers manually.
//!
//! The rig contains no admission logic. The messages that a scenario exchanges arrive twice and out of order.

use crate::entry::{Entry, LogPos, NodeMessage, Op, Outcome, Reply};
use crate::holder::{Decision, LeaseHolder, Request, Ticket, WaitId, WaitOutcome};
use crate::model::{BucketLimit, DegradedMode, NodeId, PoolId, PoolLimits, Priority, Scope, Tenants};
use crate::policy::{Config, Discipline, Policy};
use crate::rules::Rules;
use crate::state::{Digest, State};
use crate::time::{BootTime, LedgerClock, SEND_TIMEOUT_US, Stamp};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The rig's only pool.
pub(crate) const POOL: PoolId = PoolId(0);

/// The maximum duration of a request to the pool.
pub(crate) const REQUEST_US_MAX: u64 = 3_000_000;

const START_US: u64 = 10_000_000;

/// The time for which a node queues requests without a lease before the pool's degraded mode takes effect.
pub(crate) const DEGRADED_AFTER_US: u64 = 5_000_000;

/// Creates a request with priority 5 and no tenants.
pub(crate) fn request(tokens: u64) -> Request {
    tenant_request(5, tokens, None, &[])
}

/// Creates a request with the given priority. `tenant` identifies it for fair queuing, and `tenants` are the limits
/// that apply to it.
pub(crate) fn tenant_request(
    priority: u8,
    tokens: u64,
    tenant: Option<Scope>,
    tenants: &[crate::model::TenantLimits],
) -> Request {
    let tenants: Tenants = Arc::from(tenants);
    Request {
        pool: POOL,
        priority: Priority(priority),
        spend: crate::model::Spend::tokens(tokens),
        weight: tokens,
        tenant,
        tenants,
        replica: None,
    }
}

/// Creates pool limits that consist only of a token rate limit.
pub(crate) fn token_limits(limit: BucketLimit) -> PoolLimits {
    PoolLimits { tokens: Some(limit), ..PoolLimits::default() }
}

struct Node {
    holder: LeaseHolder,
    clock: LedgerClock,
    offset_us: u64,
    drift_ppm: i64,
    is_partitioned: bool,
    last_contact: Option<NodeMessage>,
    last_reply: Option<Reply>,
}

impl Node {
    fn boot_time(&self, now_us: u64) -> BootTime {
        let drifted_us = i128::from(now_us) * i128::from(1_000_000 + self.drift_ppm) / 1_000_000;
        BootTime(self.offset_us + u64::try_from(drifted_us).unwrap())
    }

    fn true_time_us(&self, boot: BootTime) -> u64 {
        let scaled = i128::from(boot.0.saturating_sub(self.offset_us)) * 1_000_000;
        u64::try_from(scaled / i128::from(1_000_000 + self.drift_ppm)).unwrap() + 1
    }
}

/// A simulated cluster with its nodes, leader, log and upstream.
pub(crate) struct Rig {
    rules: Rules,
    config: Config,
    now_us: u64,
    pub(crate) state: State,
    pub(crate) policy: Policy,
    pub(crate) log: Vec<(LogPos, Entry)>,
    /// The number of node messages that have reached the leader, not counting the duplicates that the rig injects.
    pub(crate) contacts: usize,
    /// The outcomes of the requests that waited for a decision, in the order in which they were decided, as `(node
    /// index, wait ID, outcome)`.
    pub(crate) outcomes: Vec<(usize, WaitId, WaitOutcome)>,
    nodes: Vec<Node>,
    term: u64,
    leader: usize,
    /// The requests that reached the upstream, as `(time, tokens charged)`.
    arrivals: Vec<(u64, u64)>,
    /// Whether nodes can reserve capacity in advance only from callers' token quotas and not from their other limits,
    /// as in an older cluster.
    has_token_slices_only: bool,
}

impl Rig {
    /// Creates a rig whose nodes have accurate clocks. The first node is the leader, all processes are up, and the pool
    /// exists.
    pub(crate) fn new(nodes: usize, rules: Rules, limits: PoolLimits) -> Self {
        Self::with_clocks(&vec![(0, 0); nodes], rules, limits)
    }

    /// Creates a rig like [`Self::new`] that simulates an older cluster (below feature level 5), in which nodes can
    /// reserve capacity in advance only from callers' token quotas.
    pub(crate) fn with_earlier_level(nodes: usize, limits: PoolLimits) -> Self {
        let mut rig = Self::new(nodes, Rules::ALL, limits);
        rig.has_token_slices_only = true;
        (0..nodes).for_each(|node| rig.start_node(node, "boot", 2));
        rig
    }

    /// Creates a rig like `new`, with each node's boot clock given as `(offset in microseconds, drift in ppm)`.
    pub(crate) fn with_clocks(clocks: &[(u64, i64)], rules: Rules, limits: PoolLimits) -> Self {
        let config = Config { discipline: Discipline::Strict, levels: 10, aging_us: 0 };
        Self::with_config(clocks, rules, limits, config)
    }

    /// Creates a rig like `with_clocks`, with custom scheduling settings.
    pub(crate) fn with_config(clocks: &[(u64, i64)], rules: Rules, limits: PoolLimits, config: Config) -> Self {
        let nodes = clocks.iter().map(|&(offset_us, drift_ppm)| {
            let holder = LeaseHolder::new(rules);
            let clock = LedgerClock::new(Stamp(0), BootTime(offset_us), rules);
            Node { holder, clock, offset_us, drift_ppm, is_partitioned: false, last_contact: None, last_reply: None }
        });
        let mut rig = Self {
            rules,
            config: config.clone(),
            now_us: START_US,
            state: State::new(rules),
            policy: Policy::new(config),
            log: Vec::new(),
            contacts: 0,
            outcomes: Vec::new(),
            nodes: nodes.collect(),
            term: 0,
            leader: 0,
            arrivals: Vec::new(),
            has_token_slices_only: false,
        };
        rig.policy.set_voters((0..clocks.len() as u64).map(NodeId).collect());
        rig.make_leader(0);
        rig.set_pool(limits);
        (0..clocks.len()).for_each(|node| rig.start_node(node, "boot", 1));
        rig
    }

    /// Returns the microseconds since the rig was created.
    pub(crate) fn elapsed_us(&self) -> u64 {
        self.now_us - START_US
    }

    /// Advances time without running the nodes or sending any messages.
    pub(crate) fn advance_time(&mut self, us: u64) {
        self.now_us += us;
    }

    pub(crate) fn set_pool(&mut self, limits: PoolLimits) {
        self.propose(vec![Op::SetPool { name: "pool".into(), limits, request_us_max: REQUEST_US_MAX }]);
        self.nodes.iter_mut().for_each(|node| node.holder.set_pool(POOL, limits));
    }

    /// Updates every node with the pool's effective limits and provider backoff from the ledger.
    pub(crate) fn sync_pools(&mut self) {
        let pool = self.state.pools(self.state.stamp()).remove(0);
        let index = self.state.last_applied().index;
        for node in &mut self.nodes {
            node.holder.set_pool(POOL, pool.terms);
            if pool.provider.is_backing_off {
                node.holder.back_off_pool(POOL, index);
            }
        }
    }

    /// Starts a new process with empty state on a node.
    pub(crate) fn start_node(&mut self, node: usize, boot_id: &str, start_count: u64) {
        let up = Op::NodeUp { node: NodeId(node as u64), boot_id: boot_id.into(), life: start_count };
        let outcomes = self.propose(vec![up]);
        let [Outcome::Up(incarnation)] = outcomes[..] else { panic!("not up: {outcomes:?}") };
        let limits = self.state.pools(Stamp(0))[0].common;
        let now = self.boot_time(node);
        let this = &mut self.nodes[node];
        this.holder = LeaseHolder::new(self.rules);
        if !self.has_token_slices_only {
            this.holder.enable_all_slice_kinds();
        }
        this.holder.start(now, DEGRADED_AFTER_US, self.config.clone());
        this.holder.set_pool(POOL, limits);
        this.holder.record_registration(NodeId(node as u64), incarnation, self.state.stamp());
        (this.last_contact, this.last_reply) = (None, None);
    }

    /// Switches the pool to `fair_share` mode with `percent` of its capacity split into per-node shares, and exchanges
    /// messages until the reachable nodes have adopted their shares.
    pub(crate) fn assign_shares(&mut self, percent: u8) {
        self.set_mode(DegradedMode::FairShare, percent);
        for _ in 0..3 {
            for node in 0..self.nodes.len() {
                if !self.nodes[node].is_partitioned {
                    self.take_share(node);
                }
            }
            self.advance_time(1_000);
            self.exchange_all();
        }
    }

    pub(crate) fn set_mode(&mut self, mode: DegradedMode, share_percent: u8) {
        let owners = (0..self.nodes.len()).map(|node| NodeId(node as u64)).collect();
        self.propose(vec![Op::SetMode { pool: "pool".into(), mode, share_percent, owners }]);
        let nodes = self.nodes.iter_mut().filter(|node| !node.is_partitioned);
        nodes.for_each(|node| node.holder.set_mode(POOL, mode));
    }

    /// Makes `node` adopt the fixed share of the pool that the ledger has assigned to it. The write to disk is
    /// simulated as instant.
    pub(crate) fn take_share(&mut self, node: usize) {
        let common = self.state.pools(Stamp(0))[0].common;
        let (limits, version) = self.state.share(POOL, NodeId(node as u64));
        let now = self.boot_time(node);
        let holder = &mut self.nodes[node].holder;
        holder.set_pool(POOL, common);
        if holder.prepare_share_change(now, POOL, limits) {
            holder.set_share(now, POOL, limits, BootTime(0));
            holder.set_persisted_shares(version.map(|version| (POOL, version)).into_iter().collect());
        }
    }

    /// Makes every reachable node donate the surplus of its fixed pool share, which is the refill that no longer fits
    /// in the share's full bucket, so that the other nodes can use it.
    pub(crate) fn donate_overflow(&mut self) {
        let leader = &self.nodes[self.leader];
        let shared = self.state.shared_pools(leader.clock.stamp(leader.boot_time(self.now_us)));
        for node in self.nodes.iter_mut().filter(|node| !node.is_partitioned) {
            let now = node.boot_time(self.now_us);
            shared.iter().for_each(|&(pool, is_short)| node.holder.donate_overflow(now, pool, is_short));
        }
    }

    /// Makes `node` the leader in a new term.
    pub(crate) fn make_leader(&mut self, node: usize) {
        self.term += 1;
        self.leader = node;
        let now = self.nodes[node].boot_time(self.now_us);
        self.policy.start_term(self.term, now);
        self.nodes.iter_mut().for_each(|node| node.holder.resend_unanswered());
        self.propose(Vec::new());
    }

    /// Drops all messages to and from a node until `reconnect` is called.
    pub(crate) fn disconnect(&mut self, node: usize) {
        self.nodes[node].is_partitioned = true;
    }

    pub(crate) fn reconnect(&mut self, node: usize) {
        self.nodes[node].is_partitioned = false;
    }

    pub(crate) fn holder(&mut self, node: usize) -> &mut LeaseHolder {
        &mut self.nodes[node].holder
    }

    /// Returns the current time on a node's boot clock.
    pub(crate) fn boot_time(&self, node: usize) -> BootTime {
        self.nodes[node].boot_time(self.now_us)
    }

    /// Returns a node's next message, if one is due.
    pub(crate) fn next_message(&mut self, node: usize) -> Option<NodeMessage> {
        let now = self.boot_time(node);
        self.nodes[node].holder.next_message(now)
    }

    /// Has the leader process the node messages `contacts` as one log entry, and returns its replies without delivering
    /// them.
    pub(crate) fn replies_to(&mut self, contacts: Vec<NodeMessage>) -> Vec<Reply> {
        let leader = &self.nodes[self.leader];
        let now = leader.boot_time(self.now_us);
        let stamp = leader.clock.stamp(leader.boot_time(self.now_us));
        let plan = self.policy.plan(now, stamp, &self.state, contacts);
        if plan.ops.is_empty() {
            return Vec::new();
        }
        let at = self.append(plan.ops.clone());
        let applied = self.state.apply(at, &self.log[self.log.len() - 1].1.clone());
        self.assert_invariants();
        self.policy.finish(&self.state, plan, &applied)
    }

    /// Delivers a reply to its node.
    pub(crate) fn deliver(&mut self, reply: &Reply) {
        let node = usize::try_from(reply.lease_id.node.0).unwrap();
        let now = self.boot_time(node);
        let outcomes = self.nodes[node].holder.handle_reply(now, reply);
        self.outcomes.extend(outcomes.into_iter().map(|(wait, outcome)| (node, wait, outcome)));
    }

    /// Sends a node's next message to the leader and delivers the resulting replies. Each message is delivered twice
    /// with an older message in between, to test duplication and reordering. Returns `false` if no message was due or
    /// the node is disconnected.
    pub(crate) fn exchange(&mut self, node: usize) -> bool {
        let Some(contact) = self.next_message(node) else { return false };
        if self.nodes[node].is_partitioned {
            return false;
        }
        self.contacts += 1;
        let old = self.nodes[node].last_contact.replace(contact.clone());
        let mut contacts = vec![contact.clone()];
        contacts.extend(old);
        contacts.push(contact);
        self.run_round(contacts);
        true
    }

    /// Has the leader process the node messages `contacts` as one log entry, and delivers its replies to the reachable
    /// nodes.
    pub(crate) fn run_round(&mut self, contacts: Vec<NodeMessage>) {
        for reply in self.replies_to(contacts) {
            let node = usize::try_from(reply.lease_id.node.0).unwrap();
            if self.nodes[node].is_partitioned {
                continue;
            }
            self.deliver(&reply);
            if let Some(old) = self.nodes[node].last_reply.replace(reply.clone()) {
                self.deliver(&old);
            }
            self.deliver(&reply);
        }
    }

    /// Exchanges messages without advancing time until no message is due.
    pub(crate) fn exchange_all(&mut self) {
        let mut left = 1_000;
        while (0..self.nodes.len()).any(|node| self.exchange(node)) {
            left -= 1;
            assert!(left > 0, "the nodes never stop sending");
        }
    }

    /// Advances time, sending every message when it is due over a network without latency.
    pub(crate) fn run(&mut self, us: u64) {
        let end = self.now_us + us;
        self.exchange_all();
        while let Some(next) = self.next_due().filter(|&next| next <= end) {
            self.now_us = next.max(self.now_us + 1);
            self.run_round(Vec::new());
            self.exchange_all();
        }
        self.now_us = end;
        self.exchange_all();
    }

    fn next_due(&self) -> Option<u64> {
        let reached = self.nodes.iter().filter(|node| !node.is_partitioned);
        let holders = reached
            .filter_map(|node| Some(node.true_time_us(node.holder.next_message_due(node.boot_time(self.now_us))?)));
        let leader = &self.nodes[self.leader];
        let wake = self.policy.next_wakeup(leader.boot_time(self.now_us), &leader.clock, &self.state);
        holders.chain(wake.map(|boot| leader.true_time_us(boot))).min()
    }

    /// Submits a request to a node.
    pub(crate) fn admit(&mut self, node: usize, request: &Request) -> Decision {
        let now = self.boot_time(node);
        self.nodes[node].holder.admit(now, request)
    }

    /// Records that a request reached the upstream and used `charged` tokens, and returns its ticket for settling. If
    /// the ticket's send deadline has passed, releases the ticket and returns `None`.
    pub(crate) fn send(&mut self, node: usize, ticket: Ticket, charged: u64) -> Option<Ticket> {
        let now = self.boot_time(node);
        if !self.nodes[node].holder.can_send(now, &ticket) {
            self.nodes[node].holder.release(ticket);
            return None;
        }
        self.arrivals.push((self.now_us, charged));
        Some(ticket)
    }

    /// Submits `requests` requests of `tokens` tokens each to `node`, exchanges messages with the leader, and sends the
    /// admitted requests upstream. Returns the number sent.
    pub(crate) fn spend(&mut self, node: usize, requests: usize, tokens: u64) -> usize {
        let tickets = self.admit_all(node, requests, tokens);
        tickets.into_iter().filter_map(|ticket| self.send(node, ticket, tokens)).count()
    }

    /// Submits `requests` requests of `tokens` tokens each to `node`, and returns the tickets of the admitted requests
    /// without sending them upstream.
    pub(crate) fn admit_all(&mut self, node: usize, requests: usize, tokens: u64) -> Vec<Ticket> {
        self.admit_copies(node, requests, &request(tokens))
    }

    /// Submits `requests` copies of `request` to `node`, exchanges messages with the leader, and returns the tickets of
    /// the admitted requests.
    pub(crate) fn admit_copies(&mut self, node: usize, requests: usize, request: &Request) -> Vec<Ticket> {
        let mut tickets = Vec::new();
        for _ in 0..requests {
            if let Decision::Admit(ticket) = self.admit(node, request) {
                tickets.push(ticket);
            }
        }
        self.exchange_all();
        let now = self.boot_time(node);
        let served = self.nodes[node].holder.admit_waiting_locally(now);
        self.outcomes.extend(served.into_iter().map(|(wait, outcome)| (node, wait, outcome)));
        tickets.extend(self.take_granted(node));
        tickets
    }

    /// Removes and returns the tickets that were granted to a node since the last call.
    pub(crate) fn take_granted(&mut self, node: usize) -> Vec<Ticket> {
        let outcomes = std::mem::take(&mut self.outcomes);
        let (mine, others): (Vec<_>, Vec<_>) = outcomes.into_iter().partition(|&(owner, ..)| owner == node);
        self.outcomes = others;
        let tickets = mine.into_iter().filter_map(|(.., outcome)| match outcome {
            WaitOutcome::Granted { ticket, .. } => Some(ticket),
            WaitOutcome::Rejected { .. } => None,
        });
        tickets.collect()
    }

    /// Makes `node` hold `burst / 2` unspent tokens in advance. To do so, sends one request of `burst / 4` tokens,
    /// which the node cannot admit locally and which causes it to ask the leader for capacity.
    pub(crate) fn take_slice(&mut self, node: usize, burst: u64) {
        assert_eq!(self.spend(node, 1, burst / 4), 1);
        let (_, unspent, _) = self.holder(node).pool_holdings(POOL);
        assert_eq!(unspent, burst / 2, "the slice");
    }

    /// Returns the total tokens of the requests that reached the upstream at or after `elapsed_us`, measured in
    /// microseconds since the rig was created.
    pub(crate) fn arrived_since(&self, elapsed_us: u64) -> u64 {
        self.arrivals.iter().filter(|&&(at, _)| at >= START_US + elapsed_us).map(|&(_, charged)| charged).sum()
    }

    /// Returns by how many tokens the upstream traffic exceeded `limit` in the worst time interval, or 0 if it never
    /// did. An interval of length t may carry burst + rate × (t + the send timeout).
    pub(crate) fn excess(&self, limit: BucketLimit) -> u128 {
        let delta = SEND_TIMEOUT_US + SEND_TIMEOUT_US / 1_000;
        let per = u128::from(limit.rate.per_us);
        let mut worst = 0;
        for (first, &(from, _)) in self.arrivals.iter().enumerate() {
            let mut sum = 0;
            for &(to, charged) in &self.arrivals[first..] {
                sum += u128::from(charged) * per;
                let filled = u128::from(limit.rate.units) * u128::from(to - from + delta);
                worst = worst.max(sum.saturating_sub(u128::from(limit.burst) * per + filled));
            }
        }
        worst.div_ceil(per)
    }

    /// Commits an entry as the leader, and returns its outcomes.
    pub(crate) fn propose(&mut self, ops: Vec<Op>) -> Vec<Outcome> {
        let at = self.append(ops);
        let entry = self.log[self.log.len() - 1].1.clone();
        let applied = self.state.apply(at, &entry);
        self.assert_invariants();
        applied.outcomes
    }

    /// Asserts that no token bucket holds more than its burst size (invariant L1) and that every bucket's units add up
    /// (L5). Both must hold after every log entry.
    fn assert_invariants(&self) {
        assert_eq!(self.state.invariant_violation(), None);
    }

    /// Replays the log into a fresh ledger and returns the digest of that state. It must equal the digest of the rig's
    /// own state, because applying the log is deterministic (invariant L9).
    pub(crate) fn replay_digest(&self) -> Digest {
        let mut state = State::new(self.rules);
        self.log.iter().for_each(|(at, entry)| _ = state.apply(*at, entry));
        state.digest()
    }

    /// Returns the outcomes of the waiting requests that were rejected, keyed by `(node index, wait ID)`.
    pub(crate) fn rejections(&self) -> BTreeMap<(usize, WaitId), &WaitOutcome> {
        let rejected = self.outcomes.iter().filter(|(.., outcome)| matches!(outcome, WaitOutcome::Rejected { .. }));
        rejected.map(|(node, wait, outcome)| ((*node, *wait), outcome)).collect()
    }

    fn append(&mut self, ops: Vec<Op>) -> LogPos {
        let leader = &self.nodes[self.leader];
        let stamp = leader.clock.stamp(leader.boot_time(self.now_us));
        let at = LogPos { term: self.term, index: self.log.len() as u64 + 1 };
        self.log.push((at, Entry { proposer_term: self.term, stamp, ops }));
        let now_us = self.now_us;
        let leader = self.leader;
        for (number, node) in self.nodes.iter_mut().enumerate() {
            if number != leader && !node.is_partitioned {
                let now = node.boot_time(now_us);
                node.clock.sync_with_leader(at.term, stamp, now);
            }
        }
        at
    }
}
