//! The simulated world: true time, the network, the log and the traffic that reaches the upstream.

mod breaking;
mod calendar;
mod consensus;
mod many_callers;
mod parent_teams;
mod rare_callers;
mod requests;
mod shares;
mod throughput;

use super::arrivals::Arrivals;
use super::chance::Chance;
use super::faults::Faults;
use super::node::{Disk, Job, Node, Running};
use super::probes::Probes;
use super::provider::AskedRest;
use crate::entry::{Entry, NodeMessage, Op, Outcome, ProbeId, Reply};
use crate::holder::{Decision, Request, WaitId, WaitOutcome};
use crate::model::{
    BucketLimit, DegradedMode, Incarnation, NodeId, PoolId, PoolLimits, Priority, QuotaKind, QuotaLimit, QuotaWindow,
    Quotas, Rate, Scope, ScopeKind, Spend, TenantLimits, Windows,
};
use crate::policy::Plan;
use crate::rules::Rules;
use crate::state::Digest;
use crate::time::{SEND_TIMEOUT_US, Stamp};
pub(super) use calendar::Membership;
use many_callers::{CallerCounts, CallerUse};
use parent_teams::{ParentCounts, TreeUse};
use requests::{LARGE_MAX, SESSION_BUDGET, TENANT_REQUESTS, TENANT_TOKENS, TenantUse, monthly, session, tenant};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use throughput::Strike;

const POOL: PoolId = PoolId(0);
const REQUEST_US_MAX: u64 = 4_000_000;
const HEARTBEAT_US: u64 = 100_000;
const RATE: u64 = 2_000;
const PERMITS: u64 = 12;
const DAY_US: u64 = 5_000_000;
/// The length of a simulated quarter of an hour.
const QUARTER_US: u64 = 500_000;

/// The warm-up time, which is excluded from the utilization and admission percentages.
const WARM_US: u64 = 4_000_000;

/// The price of one token.
const PRICE: u64 = 3;

/// The configuration of one run.
#[derive(Clone, Copy, Debug)]
pub(super) struct Setup {
    pub(super) seed: u64,
    pub(super) nodes: usize,
    pub(super) faults: Faults,
    pub(super) rules: Rules,
    /// Whether tokens are the only limit, and demand always exceeds that limit.
    pub(super) saturated: bool,
    /// Whether the limits are far above the load, which arrives in bursts.
    pub(super) plenty: bool,
    /// Whether a third of the requests belong to a tenant with a daily token quota and a monthly budget.
    pub(super) tenants: bool,
    /// Whether the tenant's requests also belong to a session with a separate budget.
    pub(super) sessions: bool,
    /// Whether the tenant also has rate limits and a concurrency limit.
    pub(super) rates: bool,
    /// The behavior of nodes without a majority. In `fair_share` mode, the shares change occasionally.
    pub(super) mode: DegradedMode,
    /// Whether requests go to a failing target with a circuit breaker.
    pub(super) circuits: bool,
    /// Whether an operator drains nodes and fences dead nodes.
    pub(super) operators: bool,
    /// Whether a time rule halves the pool's token limit every second half day.
    pub(super) hours: bool,
    /// Whether the pool's token limit is reported by its provider.
    pub(super) provider: bool,
    /// Whether some requests are larger than the burst capacity.
    pub(super) large: bool,
    /// Whether some requests come from callers with small token rate limits and full buckets, and may exceed them.
    pub(super) rare_callers: bool,
    /// Whether the requests come from enough callers for long-lived slices. Requires `plenty`.
    pub(super) many_callers: bool,
    /// Whether the requests come from subteams, one of which moves between two parents. Requires `plenty`.
    pub(super) parent_teams: bool,
    /// Whether nodes keep charging a moved team's first parent, which is a defect that the checks must detect.
    pub(super) ignores_moves: bool,
    /// Whether faults occur one at a time, with throughput measured after each fault.
    pub(super) useful: bool,
    /// The changes of the voters. Without them, every node is a voter.
    pub(super) membership: Option<Membership>,
    pub(super) busy_us: u64,
}

impl Setup {
    pub(super) fn new(seed: u64) -> Self {
        let faults = Faults::default();
        let mode = DegradedMode::FailClosed;
        let saturated = false;
        let plenty = false;
        let tenants = false;
        let sessions = false;
        let rates = false;
        let circuits = false;
        let operators = false;
        let hours = false;
        let provider = false;
        let large = false;
        let useful = false;
        let nodes = 3;
        let rules = Rules::ALL;
        let busy_us = 20_000_000;
        Self {
            seed,
            nodes,
            faults,
            rules,
            saturated,
            plenty,
            tenants,
            sessions,
            rates,
            mode,
            circuits,
            operators,
            hours,
            provider,
            large,
            rare_callers: false,
            many_callers: false,
            parent_teams: false,
            ignores_moves: false,
            useful,
            membership: None,
            busy_us,
        }
    }
}

/// The results of a run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Report {
    seed: u64,
    excess_tokens: u64,
    excess_requests: u64,
    in_flight_max: u64,
    /// The largest number of in-flight requests above the concurrency limit.
    in_flight_excess: u64,
    pub(super) broken: Option<String>,
    left: u64,
    left_waiting: usize,
    served: u64,
    /// The number of requests admitted after the warm-up. `local` counts those admitted in memory from a node's lease.
    admitted: u64,
    local: u64,
    /// The number of requests that nodes served from their own shares.
    served_from_shares: u64,
    /// The number of the tenant's requests that nodes admitted from a quota slice.
    served_from_quota_slices: u64,
    /// The tenant's monthly quota.
    budget: u64,
    /// The tenant's actual usage of its monthly quota.
    cost: u64,
    /// The tenant's usage of its monthly quota, as recorded by the ledger.
    charged: u64,
    /// The actual cost of the session's requests.
    session_cost: u64,
    /// The size in tokens of the largest request served for a rare caller.
    largest_of_rare_callers: u64,
    pub(super) callers: CallerCounts,
    pub(super) parents: ParentCounts,
    used_percent: u64,
    /// The lowest percentage of the allowed throughput that was served after any fault.
    least_served_percent: u64,
    inversion_us: u64,
    pub(super) probes: u64,
    /// The number of scheduled limit changes that took effect.
    pub(super) edges: u64,
    pub(super) voter_changes: usize,
}

impl Report {
    pub(super) fn is_sound(&self) -> bool {
        self.excess_tokens == 0
            && self.excess_requests == 0
            && self.in_flight_excess == 0
            && self.broken.is_none()
            && self.cost <= self.budget
            && self.cost <= self.charged
            && self.session_cost <= SESSION_BUDGET
    }

    pub(super) fn assert_sound(&self) {
        assert!(self.is_sound(), "a limit broke: {self:?}");
        assert_eq!(self.left, 0, "units were left out after quiet: {self:?}");
        assert_eq!(self.left_waiting, 0, "requests still wait after quiet: {self:?}");
        assert!(self.served > 0, "nothing was served: {self:?}");
    }

    /// Returns the number of requests that nodes served from their own shares.
    pub(super) fn served_from_shares(&self) -> u64 {
        self.served_from_shares
    }

    pub(super) fn assert_local(&self, percent: u64) {
        assert!(
            self.local * 100 >= self.admitted * percent,
            "capacity was plenty, and yet the leader was asked: {self:?}"
        );
    }

    /// Asserts that the quota was charged exactly the actual usage, which must hold if no process crashed.
    pub(super) fn assert_charged_exactly(&self) {
        assert_eq!(self.charged, self.cost, "{self:?}");
    }

    /// Asserts that more than half of the session's budget was spent.
    pub(super) fn assert_session_used(&self) {
        assert!(self.session_cost > SESSION_BUDGET / 2, "the session hardly ran: {self:?}");
    }

    /// Returns the number of the tenant's requests that nodes admitted locally from a quota slice.
    pub(super) fn served_from_quota_slices(&self) -> u64 {
        self.served_from_quota_slices
    }

    pub(super) fn assert_used(&self, percent: u64) {
        assert!(self.used_percent >= percent, "capacity lay idle: {self:?}");
    }

    pub(super) fn is_useful(&self) -> bool {
        self.least_served_percent >= 95
    }

    pub(super) fn assert_useful(&self) {
        assert!(self.is_useful(), "too little was served after a fault: {self:?}");
    }

    pub(super) fn assert_no_inversion_beyond_us(&self, most: u64) {
        assert!(self.inversion_us <= most, "a less urgent request went first: {self:?}");
    }
}

#[derive(Clone, Debug)]
pub(super) enum Event {
    Arrive(usize),
    Poll(usize, u64),
    Up { from: usize, life: u64, boot: u64 },
    IsUp { to: usize, life: u64, incarnation: Incarnation, stamp: Stamp },
    Contact { to: usize, contact: NodeMessage },
    Reply { to: usize, reply: Reply },
    Append { to: usize, term: u64, length: usize, commit: usize, leader: usize },
    Stored { node: usize, term: u64, length: usize },
    Heartbeat(u64),
    Send { node: usize, life: u64, id: u64 },
    UpstreamDone(u64),
    Abandon { node: usize, life: u64, id: u64 },
    Finish { node: usize, life: u64, id: u64 },
    Leave { node: usize, life: u64, wait: WaitId },
    Ops { to: usize, op: Op },
    Probe { to: usize, life: u64, id: ProbeId },
    Probed { from: usize, life: u64, id: ProbeId },
    Fault,
    Restart(usize),
    Write { node: usize, life: u64, disk: Disk },
    Heal,
    Elect,
    Tick,
}

pub(super) struct World {
    setup: Setup,
    pub(super) chance: Chance,
    pub(super) now: u64,
    ties: u64,
    events: BTreeMap<(u64, u64), Event>,
    pub(super) nodes: Vec<Node>,
    log: Vec<(u64, Rc<Entry>)>,
    stored: Vec<usize>,
    committed: usize,
    leader: usize,
    voters: Vec<usize>,
    /// The nodes that have left the cluster permanently.
    removed: BTreeSet<usize>,
    term: u64,
    blocked: BTreeSet<(usize, usize)>,
    limits: PoolLimits,
    tokens: Arrivals,
    requests: Arrivals,
    upstream: BTreeSet<u64>,
    tenant: TenantUse,
    callers: CallerUse,
    tree: TreeUse,
    next_job: u64,
    gap_us: u64,
    digests: BTreeMap<usize, Digest>,
    up_asks: BTreeMap<(usize, u64), u64>,
    mode_ask: Option<Op>,
    /// The operations that the leader has received for its next round.
    pub(super) ops_received: Vec<Op>,
    pub(super) probes: Probes,
    pub(super) rest: Option<AskedRest>,
    strikes: Vec<Strike>,
    pub(super) report: Report,
}

impl World {
    pub(super) fn new(setup: Setup) -> Self {
        let mut chance = Chance::new(setup.seed);
        let nodes: Vec<_> = (0..setup.nodes).map(|_| Node::new(setup.rules, &mut chance)).collect();
        let burst_s = [1, 4][usize::from(chance.per_mille(500))];
        let tokens = BucketLimit { rate: Rate::per_sec(RATE), burst: RATE * if setup.saturated { 4 } else { burst_s } };
        let requests = BucketLimit { rate: Rate::per_sec(20), burst: 20 };
        let plenty = |limit: BucketLimit| {
            let rate = Rate { units: limit.rate.units * 250, ..limit.rate };
            if setup.plenty { BucketLimit { rate, burst: limit.burst * 250 } } else { limit }
        };
        let tokens = plenty(tokens);
        let requests = plenty(requests);
        let limits = PoolLimits {
            tokens: Some(tokens),
            requests: (!setup.saturated).then_some(requests),
            concurrent: (!setup.saturated).then_some(if setup.plenty { 500 } else { PERMITS }),
            ..PoolLimits::default()
        };
        // The mean gap between arrivals across all nodes. An average request uses about 150 tokens.
        let gap_us = if setup.saturated { 40_000 } else { [200_000, 60_000, 15_000][chance.between(0, 2) as usize] };
        let gap_us = if setup.plenty { 15_000 } else { gap_us };
        // Each node must see 100 callers within half a second.
        let gap_us = if setup.many_callers { gap_us / setup.nodes as u64 } else { gap_us };
        let stored = vec![0; setup.nodes];
        Self {
            setup,
            chance,
            now: 0,
            ties: 0,
            events: BTreeMap::new(),
            nodes,
            log: Vec::new(),
            stored,
            committed: 0,
            leader: 0,
            voters: setup.membership.map_or_else(|| (0..setup.nodes).collect(), |changes| changes.voters[0].to_vec()),
            removed: BTreeSet::new(),
            term: 0,
            blocked: BTreeSet::new(),
            limits,
            tokens: Arrivals::default(),
            requests: Arrivals::default(),
            upstream: BTreeSet::new(),
            tenant: TenantUse::default(),
            callers: CallerUse::default(),
            tree: TreeUse::default(),
            next_job: 0,
            gap_us: gap_us * setup.nodes as u64,
            digests: BTreeMap::new(),
            up_asks: BTreeMap::new(),
            mode_ask: None,
            ops_received: Vec::new(),
            probes: Probes::default(),
            rest: None,
            strikes: Vec::new(),
            report: Report { seed: setup.seed, budget: monthly(setup.plenty).1, ..Report::default() },
        }
    }

    pub(super) fn run(mut self) -> Report {
        self.elect(0);
        for node in 0..self.setup.nodes {
            self.nodes[node].begin(0);
            self.at(1_000, Event::Poll(node, 0));
            self.at(50_000, Event::Arrive(node));
        }
        self.at(2_000_000, Event::Fault);
        if self.setup.membership.is_some() {
            self.at(1_000, Event::Tick);
        }
        let busy = self.setup.busy_us;
        let settled = busy + 20_000_000;
        let quiet = busy + 200_000_000;
        let mut healed = false;
        while let Some(((at, _), event)) = self.events.pop_first() {
            if at > quiet || (at > settled && self.is_quiet()) {
                break;
            }
            self.now = at;
            if at > busy && !healed {
                healed = true;
                self.heal_everything();
            }
            self.handle(event);
        }
        self.conclude()
    }

    pub(super) fn leader(&self) -> usize {
        self.leader
    }

    fn is_quiet(&self) -> bool {
        let idle = |node: &Node| node.waiting.is_empty() && node.running.is_empty();
        self.nodes.iter().all(idle) && self.nodes[self.leader].state.total_outstanding() == 0
    }

    fn conclude(mut self) -> Report {
        let limit = |limit: Option<BucketLimit>, arrivals: &Arrivals| {
            limit.map_or(0, |limit| arrivals.worst_excess(limit, SEND_TIMEOUT_US * 1_001 / 1_000))
        };
        let largest = if self.setup.large { LARGE_MAX } else { 0 };
        let tokens = self.limits.tokens.map(|limit| BucketLimit { burst: limit.burst.max(largest), ..limit });
        self.report.excess_tokens = limit(tokens, &self.tokens);
        self.report.excess_requests = limit(self.limits.requests, &self.requests);
        if self.setup.rates {
            self.report.excess_tokens += limit(Some(TENANT_TOKENS), &self.tenant.tokens);
            self.report.excess_requests += limit(Some(TENANT_REQUESTS), &self.tenant.requests);
        }
        self.check_many_callers();
        self.check_parent_teams();
        // A large request leaves a debt in the bucket, so measure the request and its repayment together.
        let from = if self.setup.large { 0 } else { WARM_US };
        let filled = RATE * (self.setup.busy_us - from) / 1_000_000;
        self.report.used_percent = self.tokens.total_between(from, self.setup.busy_us) * 100 / filled;
        self.report.least_served_percent = self.least_served();
        self.report.left = self.nodes[self.leader].state.total_outstanding();
        let row = self.nodes[self.leader].state.tenant_view(tenant(self.setup.plenty).scope, Stamp(0));
        let (kind, _) = monthly(self.setup.plenty);
        let month = row.and_then(|row| row.quotas.into_iter().find(|quota| quota.kind == kind));
        self.report.charged = month.map_or(0, |month| month.used);
        self.report.probes = self.probes.sent;
        self.report.left_waiting = self.nodes.iter().map(|node| node.waiting.len()).sum();
        self.report
    }

    fn at(&mut self, at: u64, event: Event) {
        self.ties += 1;
        self.events.insert((at.max(self.now), self.ties), event);
    }

    pub(super) fn after(&mut self, us: u64, event: Event) {
        self.at(self.now + us, event);
    }

    /// Sends a message over the simulated network. A message from a node to itself is always delivered.
    pub(super) fn send(&mut self, from: usize, to: usize, event: Event) {
        if from == to {
            self.after(5, event);
            return;
        }
        if self.blocked.contains(&(from, to)) {
            return;
        }
        let rough = self.setup.faults.network && self.now < self.setup.busy_us;
        if rough && self.chance.per_mille(20) {
            return;
        }
        let copies = if rough && self.chance.per_mille(30) { 2 } else { 1 };
        for _ in 0..copies {
            let slow = rough && self.chance.per_mille(15);
            let delay = if slow { self.chance.between(2_000, 1_500_000) } else { self.chance.between(100, 1_500) };
            self.after(delay, event.clone());
        }
    }

    fn handle(&mut self, event: Event) {
        if let Some(node) = target(&event)
            && self.nodes[node].paused_until > self.now
        {
            let resume = self.nodes[node].paused_until + self.chance.between(0, 50);
            self.at(resume, event);
            return;
        }
        match event {
            Event::Arrive(node) => self.arrive(node),
            Event::Poll(node, life) => self.poll(node, life),
            Event::Up { from, life, boot } => {
                self.up_asks.insert((from, life), boot);
                // A proposal wakes an idle leader.
                if self.nodes[self.leader].next_poll.is_none() {
                    self.round(self.leader);
                }
            }
            Event::IsUp { to, life, incarnation, stamp } => self.is_up(to, life, incarnation, stamp),
            Event::Contact { to, contact } => {
                if self.nodes[to].ready && self.nodes[to].alive {
                    self.nodes[to].inbox.push(contact);
                    self.round(to);
                }
            }
            Event::Reply { to, reply } => self.reply(to, &reply),
            Event::Append { to, term, length, commit, leader } => self.append(to, term, length, commit, leader),
            Event::Stored { node, term, length } => self.stored(node, term, length),
            Event::Heartbeat(term) => self.heartbeat(term),
            Event::Send { node, life, id } => self.send_request(node, life, id),
            Event::Abandon { node, life, id } => self.abandon(node, life, id),
            Event::UpstreamDone(id) => {
                self.upstream.remove(&id);
                self.tenant.upstream.remove(&id);
            }
            Event::Finish { node, life, id } => self.finish(node, life, id),
            Event::Leave { node, life, wait } => self.leave(node, life, wait),
            Event::Ops { to, op } => self.receive_op(to, op),
            Event::Probe { to, life, id } => self.probe(to, life, id),
            Event::Probed { from, life, id } => self.probed(from, life, id),
            Event::Fault => self.fault(),
            Event::Restart(node) => self.restart(node),
            Event::Write { node, life, disk } => self.write(node, life, disk),
            Event::Heal => self.blocked.clear(),
            Event::Elect => self.elect_someone(),
            Event::Tick => self.tick(),
        }
    }

    fn schedule_poll(&mut self, node: usize) {
        let this = &self.nodes[node];
        let now = this.boot(self.now);
        let mut due = this.holder.next_message_due(now);
        if this.ready && this.leads == Some(self.term) && this.round.is_none() {
            let wake = this.policy.next_wakeup(now, &this.clock, &this.state);
            due = due.into_iter().chain(wake).min();
        }
        if self.setup.mode == DegradedMode::FairShare && !this.waiting.is_empty() {
            due = due.into_iter().chain([crate::time::BootTime(now.0 + 20_000)]).min();
        }
        let life = this.life;
        if let Some(due) = due {
            let at = this.when(due).max(self.now + 1);
            self.poll_at(node, life, at);
        }
    }

    fn poll_at(&mut self, node: usize, life: u64, at: u64) {
        let sooner = self.nodes[node].next_poll.is_none_or(|next| at < next || next <= self.now);
        if sooner {
            self.nodes[node].next_poll = Some(at);
            self.at(at, Event::Poll(node, life));
        }
    }

    fn poll(&mut self, node: usize, life: u64) {
        if self.nodes[node].next_poll.is_some_and(|next| next <= self.now) {
            self.nodes[node].next_poll = None;
        }
        if self.nodes[node].life != life || !self.nodes[node].alive {
            return;
        }
        if !self.nodes[node].ups_asked {
            let to = self.nodes[node].believes;
            if self.nodes[to].ready && !self.blocked.contains(&(node, to)) {
                let boot = self.nodes[node].boot_number;
                self.send(node, to, Event::Up { from: node, life, boot });
            }
            self.poll_at(node, life, self.now + 300_000);
        }
        self.look_at_shares(node);
        self.nodes[node].give_overflow(self.now);
        let now = self.nodes[node].boot(self.now);
        let ledger = self.nodes[node].state.windows();
        let shown = self.wall_windows(node);
        self.nodes[node].holder.set_windows(shown, ledger);
        if let Some(contact) = self.nodes[node].holder.next_message(now) {
            let to = self.nodes[node].believes;
            self.send(node, to, Event::Contact { to, contact });
        }
        self.serve_from_share(node);
        self.round(node);
        self.schedule_poll(node);
    }

    pub(super) fn round(&mut self, node: usize) {
        let this = &mut self.nodes[node];
        if !this.ready || this.round.is_some() {
            return;
        }
        let boot = this.boot(self.now);
        let contacts = std::mem::take(&mut this.inbox);
        let stamp = this.clock.stamp(boot);
        this.policy.set_voters(self.voters.iter().map(|&voter| NodeId(voter as u64)).collect());
        let mut plan = this.policy.plan(boot, stamp, &this.state, contacts);
        let leads = this.leads == Some(self.term);
        if leads {
            for (&(up, life), boot) in &self.up_asks {
                let boot_id: Arc<str> = format!("{boot:x}").into();
                plan.ops.push(Op::NodeUp { node: NodeId(up as u64), boot_id, life: life + 1_000 * up as u64 });
            }
            if !self.up_asks.is_empty() && this.state.windows().day == 0 {
                plan.ops.extend([Op::RollDay { day: 1 }, Op::RollMonth { month: 1 }, Op::RollQuarter { quarter: 4 }]);
            }
            self.up_asks.clear();
            plan.ops.extend(self.mode_ask.take());
            plan.ops.append(&mut self.ops_received);
        }
        if plan.ops.is_empty() {
            return;
        }
        if leads {
            let entry = Entry { proposer_term: self.term, stamp, ops: plan.ops.clone() };
            let index = self.propose(node, entry);
            self.nodes[node].round = Some((index, self.term, plan));
        } else {
            // This node has not yet learned of the new leader, so its entry will never commit.
            self.nodes[node].round = Some((usize::MAX, 0, plan));
        }
    }

    fn is_up(&mut self, to: usize, life: u64, incarnation: Incarnation, stamp: Stamp) {
        let node = &mut self.nodes[to];
        if node.life == life && node.alive && !node.ups_asked {
            node.ups_asked = true;
            node.holder.record_registration(NodeId(to as u64), incarnation, stamp);
            // In every third run, urgent messages can overtake each other, as they do on nodes far from the leader.
            node.holder.set_round_trip(self.setup.seed.is_multiple_of(3).then_some(2_000));
        }
        self.schedule_poll(to);
    }

    fn reply(&mut self, to: usize, reply: &Reply) {
        if !self.nodes[to].alive {
            return;
        }
        let now = self.nodes[to].boot(self.now);
        for (wait, outcome) in self.nodes[to].holder.handle_reply(now, reply) {
            let Some(job) = self.nodes[to].waiting.remove(&wait) else { continue };
            if let WaitOutcome::Granted { ticket, .. } = outcome {
                self.watch_inversion(&job);
                self.go(to, ticket, job);
            } else {
                self.record_subteam_rejection(&outcome);
                self.record_caller_rejection(&job, outcome);
            }
        }
        self.schedule_poll(to);
    }

    fn watch_inversion(&mut self, served: &Job) {
        let ledger = &self.nodes[self.leader].state;
        let overtaken = self.nodes.iter().enumerate().flat_map(|(id, node)| {
            // Skip requests that the ledger has already granted and that are only waiting for the reply.
            let served = move |wait| node.holder.wait_seq(wait).is_some_and(|seq| ledger.has_open(id as u64, seq));
            node.waiting.iter().filter(move |&(&wait, _)| !served(wait)).map(|(_, job)| job)
        });
        // Before the first contact, no node has information about the other nodes' requests.
        let overtaken = overtaken.filter(|job| job.arrived_us > 1_500_000);
        let overtaken = overtaken.filter(|job| job.request.priority < served.request.priority);
        let waited = overtaken.map(|job| self.now - job.arrived_us).max().unwrap_or(0);
        // A request that had not yet reached the leader is not an inversion. The caller's bound allows for that delay.
        self.report.inversion_us = self.report.inversion_us.max(waited);
    }

    fn write(&mut self, node: usize, life: u64, disk: Disk) {
        let this = &mut self.nodes[node];
        if this.life == life && this.alive && disk.pools_version >= this.disk.pools_version {
            this.write(self.now, POOL, disk);
            self.look_at_shares(node);
            self.schedule_poll(node);
        }
    }

    fn check_digests(&mut self, node: usize, applied: &[(usize, crate::entry::ApplyResult)]) {
        let state = &self.nodes[node].state;
        let overdrawn = || {
            let scopes = [tenant(self.setup.plenty).scope, session().scope];
            let views = scopes.into_iter().filter_map(|scope| state.tenant_view(scope, Stamp(0)));
            let over =
                views.flat_map(|view| view.quotas).find(|quota| quota.used + quota.pending > quota.limit.most)?;
            Some(format!("L4: {over:?}"))
        };
        if let Some(why) = state.invariant_violation().or_else(overdrawn) {
            self.report.broken.get_or_insert(why);
        }
        let Some(&(index, _)) = applied.last() else { return };
        if index % 16 == 0 {
            let digest = state.digest();
            if *self.digests.entry(index).or_insert(digest) != digest {
                self.report.broken.get_or_insert(format!("L9: digests differ at {index}"));
            }
        }
    }
}

/// Returns the node on which an event occurs.
fn target(event: &Event) -> Option<usize> {
    match event {
        Event::Poll(node, _)
        | Event::Write { node, .. }
        | Event::Send { node, .. }
        | Event::Finish { node, .. }
        | Event::Leave { node, .. }
        | Event::Arrive(node) => Some(*node),
        Event::Ops { to, .. } | Event::Probe { to, .. } => Some(*to),
        Event::Contact { to, .. } | Event::Reply { to, .. } | Event::Append { to, .. } | Event::IsUp { to, .. } => {
            Some(*to)
        }
        _ => None,
    }
}
