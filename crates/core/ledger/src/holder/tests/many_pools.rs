//! Tests of the cost per request when many pools are configured and used in turn. The cost is this thread's CPU time
//! for the node, the leader and the ledger combined.

use crate::entry::{Entry, LogPos, Op, Outcome};
use crate::holder::{Decision, LeaseHolder, Request, WaitOutcome};
use crate::model::{BucketLimit, DegradedMode, NodeId, PoolId, PoolLimits, Rate, Spend};
use crate::policy::{Config, Discipline, Policy};
use crate::rules::Rules;
use crate::schedules::test_cluster::request;
use crate::state::State;
use crate::time::{BootTime, LedgerClock, Stamp};

/// The time between two requests to the same pool. It is long enough that no state from the first request remains.
const TURN_US: u64 = 10_000_000;

/// The number of entries after which every node computes a digest.
const MARK_EVERY: u64 = 64;

fn cpu_ns() -> u64 {
    // The kernel updates the CPU time only at a timer tick or when the scheduler runs.
    std::thread::yield_now();
    let times = std::fs::read_to_string("/proc/thread-self/schedstat").unwrap();
    times.split(' ').next().unwrap().parse().unwrap()
}

/// A single node that is its own leader.
struct Node {
    state: State,
    holder: LeaseHolder,
    policy: Policy,
    clock: LedgerClock,
    index: u64,
    now: BootTime,
}

impl Node {
    fn new(pools: u32) -> Self {
        let config = Config { discipline: Discipline::Strict, levels: 10, aging_us: 5_000_000 };
        let rules = Rules::ALL;
        let now = BootTime(1_000_000);
        let mut node = Self {
            state: State::new(rules),
            holder: LeaseHolder::new(rules),
            policy: Policy::new(config),
            clock: LedgerClock::new(Stamp(0), now, rules),
            index: 0,
            now,
        };
        node.policy.start_term(1, now);
        let limit = |burst| Some(BucketLimit { rate: Rate::per_sec(burst), burst });
        let limits = PoolLimits {
            tokens: limit(100_000),
            requests: limit(1_000),
            concurrent: Some(100),
            ..PoolLimits::default()
        };
        let set = |number: u32| Op::SetPool { name: format!("{number}").into(), limits, request_us_max: 1_000_000 };
        node.apply((0..pools).map(set).collect());
        (0..pools).for_each(|number| node.holder.set_pool(PoolId(number), limits));
        let up = node.apply(vec![Op::NodeUp { node: NodeId(1), boot_id: "boot".into(), life: 1 }]);
        let [Outcome::Up(incarnation)] = up[..] else { panic!("not up: {up:?}") };
        node.holder.record_registration(NodeId(1), incarnation, node.state.stamp());
        node
    }

    fn apply(&mut self, ops: Vec<Op>) -> Vec<Outcome> {
        self.index += 1;
        let entry = Entry { proposer_term: 1, stamp: self.clock.stamp(self.now), ops };
        self.state.apply(LogPos { term: 1, index: self.index }, &entry).outcomes
    }

    /// Exchanges messages with the leader without advancing time. Granted requests are settled immediately, and their
    /// number is returned.
    fn exchange_all(&mut self) -> usize {
        let mut granted = 0;
        loop {
            let contact = self.holder.next_message(self.now);
            let is_silent = contact.is_none();
            let stamp = self.clock.stamp(self.now);
            let mut plan = self.policy.plan(self.now, stamp, &self.state, contact.into_iter().collect());
            if is_silent && plan.ops.is_empty() {
                return granted;
            }
            self.index += 1;
            let at = LogPos { term: 1, index: self.index };
            let ops = std::mem::take(&mut plan.ops);
            let applied = self.state.apply(at, &Entry { proposer_term: 1, stamp, ops });
            if self.index.is_multiple_of(MARK_EVERY) {
                self.state.cache_digest();
            }
            for reply in self.policy.finish(&self.state, plan, &applied) {
                for (_, outcome) in self.holder.handle_reply(self.now, &reply) {
                    let WaitOutcome::Granted { ticket, .. } = outcome else { panic!("refused: {outcome:?}") };
                    self.holder.settle(ticket, Spend::tokens(10));
                    granted += 1;
                }
            }
            let _ =
                (self.policy.next_wakeup(self.now, &self.clock, &self.state), self.holder.next_message_due(self.now));
        }
    }

    fn ask(&mut self, pool: u32) {
        let request = Request { pool: PoolId(pool), ..request(100) };
        match self.holder.admit(self.now, &request) {
            Decision::Admit(ticket) => self.holder.settle(ticket, Spend::tokens(10)),
            Decision::Wait(_) => assert_eq!(self.exchange_all(), 1),
            refused => panic!("{refused:?}"),
        }
        self.exchange_all();
    }
}

/// Returns the CPU time per request in nanoseconds, when each of `pools` pools gets a request every [`TURN_US`].
fn cost(pools: u32, turns: u32) -> u64 {
    let mut node = Node::new(pools);
    node.state.cache_digest();
    let began = cpu_ns();
    for number in 0..pools * turns {
        node.now.0 += TURN_US / u64::from(pools);
        node.ask(number % pools);
    }
    let took = cpu_ns() - began;
    assert_eq!(node.state.invariant_violation(), None);
    took / u64::from(pools * turns)
}

#[test]
#[ignore = "benchmark"]
fn benchmark_modes_for_ten_times_as_many_pools_cost_ten_times_as_much() {
    let cost = |pools: u32| {
        let mut node = Node::new(pools);
        let mode = DegradedMode::FairShare;
        let owners = vec![NodeId(1)];
        let set = |number: u32| Op::SetMode {
            pool: format!("{number}").into(),
            mode,
            share_percent: 50,
            owners: owners.clone(),
        };
        let ops = (0..pools).map(set).collect();
        let began = cpu_ns();
        assert!(node.apply(ops).iter().all(|outcome| *outcome == Outcome::Done));
        cpu_ns() - began
    };
    // Other load on the machine can only add time, so the fastest of several runs is the most accurate.
    let fastest = |pools: u32| (0..5).map(|_| cost(pools)).min().unwrap();
    let few = 10 * fastest(1_000);
    let many = fastest(10_000);
    assert!(many < 5 * few, "{few} ns for ten times 1,000 pools, {many} ns for 10,000");
}

#[test]
#[ignore = "benchmark"]
fn benchmark_a_request_costs_the_same_whether_50_pools_are_used_in_turn_or_10_000() {
    let few = cost(50, 200);
    let many = cost(10_000, 1);
    assert!(many < 5 * few, "{few} ns each with 50 pools, {many} ns with 10,000");
}
