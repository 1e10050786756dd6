//! A tiny rig around the shipped State, Lease holder and Policy: true time, clocks that drift, and messages that a schedule
//! carries by hand. It holds no admission logic: what a schedule delivers arrives, twice and out of order.

use crate::entry::{Contact, Entry, LogPos, Op, Outcome, Reply};
use crate::holder::{Decision, LeaseHolder, Request, Ticket, WaitId, WaitOutcome};
use crate::model::{BucketLimit, DegradedMode, NodeId, PoolId, PoolLimits, Priority, Scope, Tenants};
use crate::policy::{Config, Discipline, Policy};
use crate::rules::Rules;
use crate::state::{Digest, State};
use crate::time::{Boot, LedgerClock, SEND_WITHIN_US, Stamp};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The one pool of a rig.
pub(crate) const POOL: PoolId = PoolId(0);

/// Its longest request.
pub(crate) const REQUEST_US_MAX: u64 = 3_000_000;

const START_US: u64 = 10_000_000;

/// How long a node queues without a lease before the pool's mode begins.
pub(crate) const DEGRADED_AFTER_US: u64 = 5_000_000;

/// A request of priority 5 without tenants.
pub(crate) fn request(tokens: u64) -> Request {
    request_of(5, tokens, None, &[])
}

/// A request of a priority; `tenant` is whose it is for fairness, `tenants` bind it.
pub(crate) fn request_of(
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

/// Tokens only.
pub(crate) fn tokens(limit: BucketLimit) -> PoolLimits {
    PoolLimits { tokens: Some(limit), ..PoolLimits::default() }
}

struct Node {
    holder: LeaseHolder,
    clock: LedgerClock,
    offset_us: u64,
    drift_ppm: i64,
    cut_off: bool,
    last_contact: Option<Contact>,
    last_reply: Option<Reply>,
}

impl Node {
    fn boot(&self, now_us: u64) -> Boot {
        let own = i128::from(now_us) * i128::from(1_000_000 + self.drift_ppm) / 1_000_000;
        Boot(self.offset_us + u64::try_from(own).unwrap())
    }

    fn when(&self, boot: Boot) -> u64 {
        let own = i128::from(boot.0.saturating_sub(self.offset_us)) * 1_000_000;
        u64::try_from(own / i128::from(1_000_000 + self.drift_ppm)).unwrap() + 1
    }
}

/// Nodes, their leader, the log and the upstream.
pub(crate) struct Rig {
    rules: Rules,
    config: Config,
    now_us: u64,
    pub(crate) state: State,
    pub(crate) policy: Policy,
    pub(crate) log: Vec<(LogPos, Entry)>,
    /// Contacts that reached the leader, without repeats.
    pub(crate) contacts: usize,
    /// How waits ended, in order: node, wait, outcome.
    pub(crate) outcomes: Vec<(usize, WaitId, WaitOutcome)>,
    nodes: Vec<Node>,
    term: u64,
    leader: usize,
    /// Charges at the upstream: when, and how many tokens.
    arrivals: Vec<(u64, u64)>,
    /// Slices of callers' limits hold quotas of tokens only.
    is_of_earlier_level: bool,
}

impl Rig {
    /// Nodes with true clocks; the first leads. Every process is up, and the pool is set.
    pub(crate) fn new(nodes: usize, rules: Rules, limits: PoolLimits) -> Self {
        Self::with_clocks(&vec![(0, 0); nodes], rules, limits)
    }

    /// As `new`, in a group below level 3.
    pub(crate) fn of_earlier_level(nodes: usize, limits: PoolLimits) -> Self {
        let mut rig = Self::new(nodes, Rules::ALL, limits);
        rig.is_of_earlier_level = true;
        (0..nodes).for_each(|node| rig.bring_up(node, "boot", 2));
        rig
    }

    /// As `new`, with each node's boot clock: how far it is ahead, in microseconds, and how fast, in ppm.
    pub(crate) fn with_clocks(clocks: &[(u64, i64)], rules: Rules, limits: PoolLimits) -> Self {
        let config = Config { discipline: Discipline::Strict, levels: 10, aging_us: 0 };
        Self::with_config(clocks, rules, limits, config)
    }

    /// As `with_clocks`, with another discipline.
    pub(crate) fn with_config(clocks: &[(u64, i64)], rules: Rules, limits: PoolLimits, config: Config) -> Self {
        let nodes = clocks.iter().map(|&(offset_us, drift_ppm)| {
            let holder = LeaseHolder::new(rules);
            let clock = LedgerClock::new(Stamp(0), Boot(offset_us), rules);
            Node { holder, clock, offset_us, drift_ppm, cut_off: false, last_contact: None, last_reply: None }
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
            is_of_earlier_level: false,
        };
        rig.lead(0);
        rig.set_pool(limits);
        (0..clocks.len()).for_each(|node| rig.bring_up(node, "boot", 1));
        rig
    }

    /// Microseconds since the rig was made.
    pub(crate) fn elapsed_us(&self) -> u64 {
        self.now_us - START_US
    }

    /// Lets time pass in which nobody does or sends anything.
    pub(crate) fn pass(&mut self, us: u64) {
        self.now_us += us;
    }

    pub(crate) fn set_pool(&mut self, limits: PoolLimits) {
        self.propose(vec![Op::SetPool { name: "pool".into(), limits, request_us_max: REQUEST_US_MAX }]);
        self.nodes.iter_mut().for_each(|node| node.holder.set_pool(POOL, limits));
    }

    /// Every node reads from its ledger which limits hold, and whether a provider wants to be left alone.
    pub(crate) fn learn_pools(&mut self) {
        let pool = self.state.pools(self.state.stamp()).remove(0);
        let index = self.state.at().index;
        for node in &mut self.nodes {
            node.holder.set_pool(POOL, pool.terms);
            if pool.provider.is_resting {
                node.holder.rest_pool(POOL, index);
            }
        }
    }

    /// A process begins its life, with an empty memory.
    pub(crate) fn bring_up(&mut self, node: usize, boot_id: &str, life: u64) {
        let up = Op::NodeUp { node: NodeId(node as u64), boot_id: boot_id.into(), life };
        let outcomes = self.propose(vec![up]);
        let [Outcome::Up(incarnation)] = outcomes[..] else { panic!("not up: {outcomes:?}") };
        let limits = self.state.pools(Stamp(0))[0].common;
        let now = self.boot(node);
        let this = &mut self.nodes[node];
        this.holder = LeaseHolder::new(self.rules);
        if !self.is_of_earlier_level {
            this.holder.hold_all_kinds();
        }
        this.holder.begin(now, DEGRADED_AFTER_US, self.config.clone());
        this.holder.set_pool(POOL, limits);
        this.holder.node_up(NodeId(node as u64), incarnation, self.state.stamp());
        (this.last_contact, this.last_reply) = (None, None);
    }

    /// Shares so much of the pool out to all nodes, and lets those that are reached take their shares.
    pub(crate) fn share_out(&mut self, percent: u8) {
        self.set_mode(DegradedMode::FairShare, percent);
        for _ in 0..3 {
            for node in 0..self.nodes.len() {
                if !self.nodes[node].cut_off {
                    self.take_share(node);
                }
            }
            self.pass(1_000);
            self.exchange_all();
        }
    }

    pub(crate) fn set_mode(&mut self, mode: DegradedMode, share_percent: u8) {
        let owners = (0..self.nodes.len()).map(|node| NodeId(node as u64)).collect();
        self.propose(vec![Op::SetMode { pool: "pool".into(), mode, share_percent, owners }]);
        let nodes = self.nodes.iter_mut().filter(|node| !node.cut_off);
        nodes.for_each(|node| node.holder.set_mode(POOL, mode));
    }

    /// The node reads from its ledger what it owns, and has it on its disk at once.
    pub(crate) fn take_share(&mut self, node: usize) {
        let common = self.state.pools(Stamp(0))[0].common;
        let (limits, version) = self.state.share(POOL, NodeId(node as u64));
        let now = self.boot(node);
        let holder = &mut self.nodes[node].holder;
        holder.set_pool(POOL, common);
        if holder.prepare_share(now, POOL, limits) {
            holder.set_share(now, POOL, limits, Boot(0));
            holder.set_kept(version.map(|version| (POOL, version)).into_iter().collect());
        }
    }

    /// Every node that hears of the others lets them have what its share gains in vain.
    pub(crate) fn give_overflow(&mut self) {
        let leader = &self.nodes[self.leader];
        let shared = self.state.shared_pools(leader.clock.stamp(leader.boot(self.now_us)));
        for node in self.nodes.iter_mut().filter(|node| !node.cut_off) {
            let now = node.boot(self.now_us);
            shared.iter().for_each(|&(pool, is_short)| node.holder.give_overflow(now, pool, is_short));
        }
    }

    /// Another node leads from now on.
    pub(crate) fn lead(&mut self, node: usize) {
        self.term += 1;
        self.leader = node;
        let now = self.nodes[node].boot(self.now_us);
        self.policy.begin_term(self.term, now);
        self.nodes.iter_mut().for_each(|node| node.holder.resend_unanswered());
        self.propose(Vec::new());
    }

    /// Nothing from or to the node gets through, until it is joined again.
    pub(crate) fn cut_off(&mut self, node: usize) {
        self.nodes[node].cut_off = true;
    }

    pub(crate) fn join(&mut self, node: usize) {
        self.nodes[node].cut_off = false;
    }

    pub(crate) fn holder(&mut self, node: usize) -> &mut LeaseHolder {
        &mut self.nodes[node].holder
    }

    /// The node's own clock.
    pub(crate) fn boot(&self, node: usize) -> Boot {
        self.nodes[node].boot(self.now_us)
    }

    /// The message that the lease holder sends now, if one is due.
    pub(crate) fn next_contact(&mut self, node: usize) -> Option<Contact> {
        let now = self.boot(node);
        self.nodes[node].holder.contact(now)
    }

    /// The leader's round on some messages.
    pub(crate) fn replies_to(&mut self, contacts: Vec<Contact>) -> Vec<Reply> {
        let leader = &self.nodes[self.leader];
        let (now, stamp) = (leader.boot(self.now_us), leader.clock.stamp(leader.boot(self.now_us)));
        let plan = self.policy.plan(now, stamp, &self.state, contacts);
        if plan.ops.is_empty() {
            return Vec::new();
        }
        let at = self.append(plan.ops.clone());
        let applied = self.state.apply(at, &self.log[self.log.len() - 1].1.clone());
        self.assert_whole();
        self.policy.finish(&self.state, plan, &applied)
    }

    /// A reply arrives at its node.
    pub(crate) fn deliver(&mut self, reply: &Reply) {
        let node = usize::try_from(reply.who.node.0).unwrap();
        let now = self.boot(node);
        let outcomes = self.nodes[node].holder.reply(now, reply);
        self.outcomes.extend(outcomes.into_iter().map(|(wait, outcome)| (node, wait, outcome)));
    }

    /// One exchange: the node sends its message if one is due, and the leader's replies arrive at every node. Each message
    /// comes twice, with an old one between.
    pub(crate) fn exchange(&mut self, node: usize) -> bool {
        let Some(contact) = self.next_contact(node) else { return false };
        if self.nodes[node].cut_off {
            return false;
        }
        self.contacts += 1;
        let old = self.nodes[node].last_contact.replace(contact.clone());
        let mut contacts = vec![contact.clone()];
        contacts.extend(old);
        contacts.push(contact);
        self.round(contacts);
        true
    }

    /// The leader's round, with its replies delivered to whom they reach.
    pub(crate) fn round(&mut self, contacts: Vec<Contact>) {
        for reply in self.replies_to(contacts) {
            let node = usize::try_from(reply.who.node.0).unwrap();
            if self.nodes[node].cut_off {
                continue;
            }
            self.deliver(&reply);
            if let Some(old) = self.nodes[node].last_reply.replace(reply.clone()) {
                self.deliver(&old);
            }
            self.deliver(&reply);
        }
    }

    /// Exchanges at this instant until no message is due.
    pub(crate) fn exchange_all(&mut self) {
        let mut left = 1_000;
        while (0..self.nodes.len()).any(|node| self.exchange(node)) {
            left -= 1;
            assert!(left > 0, "the nodes never stop sending");
        }
    }

    /// Lets time pass with every message sent when due, over a network that takes no time.
    pub(crate) fn run(&mut self, us: u64) {
        let end = self.now_us + us;
        self.exchange_all();
        while let Some(next) = self.next_due().filter(|&next| next <= end) {
            self.now_us = next.max(self.now_us + 1);
            self.round(Vec::new());
            self.exchange_all();
        }
        self.now_us = end;
        self.exchange_all();
    }

    fn next_due(&self) -> Option<u64> {
        let reached = self.nodes.iter().filter(|node| !node.cut_off);
        let holders = reached.filter_map(|node| Some(node.when(node.holder.due(node.boot(self.now_us))?)));
        let leader = &self.nodes[self.leader];
        let wake = self.policy.wake(leader.boot(self.now_us), &leader.clock, &self.state);
        holders.chain(wake.map(|boot| leader.when(boot))).min()
    }

    /// A request comes in at a node.
    pub(crate) fn admit(&mut self, node: usize, request: &Request) -> Decision {
        let now = self.boot(node);
        self.nodes[node].holder.admit(now, request)
    }

    /// Writes a request to the upstream, unless it is too late: then it is given back.
    pub(crate) fn send(&mut self, node: usize, ticket: Ticket, charged: u64) -> Option<Ticket> {
        let now = self.boot(node);
        if !self.nodes[node].holder.may_send(now, &ticket) {
            self.nodes[node].holder.give_back(ticket);
            return None;
        }
        self.arrivals.push((self.now_us, charged));
        Some(ticket)
    }

    /// Requests of one size come in at a node, and what is admitted, now or after an exchange, is sent. Says how many were.
    pub(crate) fn spend(&mut self, node: usize, requests: usize, tokens: u64) -> usize {
        let tickets = self.admit_all(node, requests, tokens);
        tickets.into_iter().filter_map(|ticket| self.send(node, ticket, tokens)).count()
    }

    /// As `spend`, but nothing is sent yet.
    pub(crate) fn admit_all(&mut self, node: usize, requests: usize, tokens: u64) -> Vec<Ticket> {
        self.admit_copies(node, requests, &request(tokens))
    }

    /// As `admit_all`, of any kind.
    pub(crate) fn admit_copies(&mut self, node: usize, requests: usize, request: &Request) -> Vec<Ticket> {
        let mut tickets = Vec::new();
        for _ in 0..requests {
            if let Decision::Go(ticket) = self.admit(node, request) {
                tickets.push(ticket);
            }
        }
        self.exchange_all();
        let now = self.boot(node);
        let served = self.nodes[node].holder.serve(now);
        self.outcomes.extend(served.into_iter().map(|(wait, outcome)| (node, wait, outcome)));
        tickets.extend(self.granted(node));
        tickets
    }

    /// Takes the tickets that the leader granted to a node since this was last asked.
    pub(crate) fn granted(&mut self, node: usize) -> Vec<Ticket> {
        let outcomes = std::mem::take(&mut self.outcomes);
        let (mine, others): (Vec<_>, Vec<_>) = outcomes.into_iter().partition(|&(owner, ..)| owner == node);
        self.outcomes = others;
        let tickets = mine.into_iter().filter_map(|(.., outcome)| match outcome {
            WaitOutcome::Granted { ticket, .. } => Some(ticket),
            WaitOutcome::Refused { .. } => None,
        });
        tickets.collect()
    }

    /// Gives a node a slice of half the burst: it misses a quarter of the burst once, and is helped.
    pub(crate) fn take_slice(&mut self, node: usize, burst: u64) {
        assert_eq!(self.spend(node, 1, burst / 4), 1);
        let (_, unspent, _) = self.holder(node).holds(POOL);
        assert_eq!(unspent, burst / 2, "the slice");
    }

    /// Tokens that reached the upstream since an elapsed time.
    pub(crate) fn arrived_since(&self, elapsed_us: u64) -> u64 {
        self.arrivals.iter().filter(|&&(at, _)| at >= START_US + elapsed_us).map(|&(_, charged)| charged).sum()
    }

    /// Tokens by which the worst interval of all exceeds B + R x (t + delta).
    pub(crate) fn excess(&self, limit: BucketLimit) -> u128 {
        let delta = SEND_WITHIN_US + SEND_WITHIN_US / 1_000;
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

    /// Commits an entry of the leader's.
    pub(crate) fn propose(&mut self, ops: Vec<Op>) -> Vec<Outcome> {
        let at = self.append(ops);
        let entry = self.log[self.log.len() - 1].1.clone();
        let applied = self.state.apply(at, &entry);
        self.assert_whole();
        applied.outcomes
    }

    /// Invariants L1 and L5 hold after every entry.
    fn assert_whole(&self) {
        assert_eq!(self.state.breach(), None);
    }

    /// L9: another node that replays the log has the same ledger.
    pub(crate) fn digest_of_replay(&self) -> Digest {
        let mut state = State::new(self.rules);
        self.log.iter().for_each(|(at, entry)| _ = state.apply(*at, entry));
        state.digest()
    }

    /// The waits that were refused.
    pub(crate) fn refused(&self) -> BTreeMap<(usize, WaitId), &WaitOutcome> {
        let refused = self.outcomes.iter().filter(|(.., outcome)| matches!(outcome, WaitOutcome::Refused { .. }));
        refused.map(|(node, wait, outcome)| ((*node, *wait), outcome)).collect()
    }

    fn append(&mut self, ops: Vec<Op>) -> LogPos {
        let leader = &self.nodes[self.leader];
        let stamp = leader.clock.stamp(leader.boot(self.now_us));
        let at = LogPos { term: self.term, index: self.log.len() as u64 + 1 };
        self.log.push((at, Entry { proposer_term: self.term, stamp, ops }));
        let (now_us, leader) = (self.now_us, self.leader);
        for (number, node) in self.nodes.iter_mut().enumerate() {
            if number != leader && !node.cut_off {
                let now = node.boot(now_us);
                node.clock.observe(at.term, stamp, now);
            }
        }
        at
    }
}
