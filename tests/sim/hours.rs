//! Simulates a time rule. Nodes report what their wall clocks show, and one clock is wrong. The real ledger decides the
//! effect.

use super::world::World;
use crate::entry::Op;
use crate::model::{
    BucketLimit, NodeId, PoolLimits, Rate, TimeRule, TimeRuleChange, TimedSubject, TimedValue, VotePeriod,
};

/// The length of a simulated half day. Every second half day is a night.
const HALF_DAY_US: u64 = 2_500_000;

/// The amount by which the wrong clock is ahead.
const AHEAD_US: u64 = 1_500_000;

/// Returns an operation that adds a time rule to halve the pool's token limit at night.
pub(super) fn night(limits: PoolLimits) -> Op {
    let half = |limit: BucketLimit| BucketLimit {
        rate: Rate { units: limit.rate.units / 2, ..limit.rate },
        burst: limit.burst / 2,
    };
    let value = TimedValue::Tokens(limits.tokens.map(half));
    let sets = vec![(TimedSubject::Pool("pool".into()), value)];
    let rule = TimeRule { name: "night".into(), text: "".into(), sets };
    Op::TimeRules { change: TimeRuleChange::Set { rule, over: 0, limits: Vec::new() }, by: "operator".into() }
}

impl World {
    /// Returns the number of half days that have elapsed on a node's wall clock.
    fn half_days(&self, node: usize) -> u64 {
        let is_wrong = node > 0 && node + 1 == self.nodes.len();
        (self.now + 20_000 * node as u64 + if is_wrong { AHEAD_US } else { 0 }) / HALF_DAY_US
    }

    /// Reports the rules that are active by the node's clock, unless the ledger already has that information.
    pub(super) fn look_at_hours(&mut self, node: usize) {
        let half_days = self.half_days(node);
        let rules = (half_days % 2 == 1).then(|| "night".into()).into_iter().collect();
        let state = &self.nodes[node].state;
        if state.time_rules().rules().is_empty() {
            return;
        }
        let voters = (0..self.nodes.len()).map(|node| NodeId(node as u64)).collect();
        let period = VotePeriod { version: state.time_rules().version(), end_us: (half_days + 1) * HALF_DAY_US };
        if let Some(change) = state.schedule_vote(NodeId(node as u64), voters, rules, period) {
            self.send_op(node, Op::TimeRules { change, by: "".into() });
        }
    }

    /// Checks that no scheduled change takes effect before a majority of the clocks have reached its time.
    pub(super) fn check_hours(&mut self, node: usize) {
        let mut shown: Vec<u64> = (0..self.nodes.len()).map(|node| self.half_days(node)).collect();
        shown.sort_unstable_by(|a, b| b.cmp(a));
        let edges = self.nodes[node].state.time_rules().version().saturating_sub(1);
        self.report.edges = self.report.edges.max(edges);
        if edges > shown[shown.len() / 2] {
            self.report.broken.get_or_insert(format!("edge {edges} came early, at {} us", self.now));
        }
    }
}
