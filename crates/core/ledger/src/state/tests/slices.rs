//! Tests of quota slices against a simple additive model. The used, reserved and free amounts add up to the quota, even
//! if messages are lost or duplicated.

use crate::entry::{Entry, LogPos, Op, Outcome, Report, ReservationEnd, SliceReduction};
use crate::model::{CallerAmounts, NodeId, QuotaLimit, QuotaWindow, Quotas, Scope, ScopeKind, Spend, TenantLimits};
use crate::rules::Rules;
use crate::state::State;
use crate::time::Stamp;
use proptest::prelude::*;
use std::collections::BTreeMap;

const MOST: u64 = 1_000;

#[derive(Clone, Debug)]
enum Step {
    Lend(u64, u64),
    /// Reduces a slice to the given percentage of its size.
    Lower(usize, u64),
    /// Ends a slice with the given percentage of it used.
    End(usize, u64),
    /// Delivers the last message again.
    Repeat,
    /// Kills and restarts a node's process.
    Die(u64),
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        3 => (1..3_u64, 1..400_u64).prop_map(|(node, units)| Step::Lend(node, units)),
        2 => (0..8_usize, 0..=100_u64).prop_map(|(which, percent)| Step::Lower(which, percent)),
        3 => (0..8_usize, 0..=100_u64).prop_map(|(which, percent)| Step::End(which, percent)),
        1 => Just(Step::Repeat),
        1 => (1..3_u64).prop_map(Step::Die),
    ]
}

struct SliceHarness {
    state: State,
    index: u64,
    seq: u64,
    lives: u64,
    limits: TenantLimits,
    /// The reference model's reserved units, by node and sequence number. `used` is the model's total usage.
    held: BTreeMap<(u64, u64), u64>,
    used: u64,
    last: Option<Op>,
}

impl SliceHarness {
    fn new() -> Self {
        let quotas = Quotas::default().with(QuotaWindow::Day.tokens(), Some(QuotaLimit::hard(MOST)));
        let scope = Scope { kind: ScopeKind::Key, id: [1; 16] };
        let limits = TenantLimits { quotas, ..TenantLimits::unlimited(scope, 1) };
        let held = BTreeMap::new();
        let last = None;
        let mut beside =
            Self { state: State::new(Rules::ALL), index: 0, seq: 0, lives: 0, limits, held, used: 0, last };
        (1..3).for_each(|node| beside.begin(node));
        beside
    }

    fn apply(&mut self, op: Op) -> Outcome {
        self.index += 1;
        let entry = Entry { proposer_term: 1, stamp: Stamp(self.index), ops: vec![op] };
        self.state.apply(LogPos { term: 1, index: self.index }, &entry).outcomes.remove(0)
    }

    fn begin(&mut self, node: u64) {
        self.lives += 1;
        self.apply(Op::NodeUp { node: NodeId(node), boot_id: "boot".into(), life: self.lives });
    }

    fn report(&mut self, node: u64, report: Report) {
        let op = Op::Contact { who: self.state.lease_id(NodeId(node)).unwrap(), report };
        self.last = Some(op.clone());
        self.apply(op);
    }

    fn step(&mut self, step: &Step) {
        let pick = |which: usize| self.held.iter().nth(which).map(|(&at, &units)| (at, units));
        match *step {
            Step::Lend(node, units) => {
                self.seq += 1;
                let who = self.state.lease_id(NodeId(node)).unwrap();
                let tenants = [self.limits].into();
                let outcome =
                    self.apply(Op::Lend { who, seq: self.seq, amounts: CallerAmounts::tokens(units), tenants });
                let fits = self.used + self.held.values().sum::<u64>() + units <= MOST;
                assert_eq!(matches!(outcome, Outcome::Reserved(_)), fits, "{outcome:?}");
                if fits {
                    self.held.insert((node, self.seq), units);
                }
            }
            Step::Lower(which, percent) => {
                let Some(((node, seq), units)) = pick(which) else { return };
                let left = units * percent / 100;
                self.held.insert((node, seq), left);
                let lowered = vec![SliceReduction { seq, amounts: CallerAmounts::tokens(left), overrun: 0 }];
                self.report(node, Report { lowered, ..Report::default() });
            }
            Step::End(which, percent) => {
                let Some(((node, seq), units)) = pick(which) else { return };
                let used = units * percent / 100;
                self.held.remove(&(node, seq));
                self.used += used;
                self.report(
                    node,
                    Report {
                        ends: vec![ReservationEnd {
                            seq,
                            used: Some(Spend::tokens(used)),
                            requests: 0,
                            forfeited_tokens: 0,
                        }],
                        ..Report::default()
                    },
                );
            }
            Step::Repeat => {
                let Some(op) = self.last.clone() else { return };
                self.apply(op);
            }
            Step::Die(node) => {
                self.begin(node);
                let lost = self.held.extract_if(.., |(owner, _), _| *owner == node);
                self.used += lost.map(|(_, units)| units).sum::<u64>();
            }
        }
    }

    fn assert_same(&self) {
        let view = self.state.tenant_view(self.limits.scope, Stamp(self.index));
        let ledger = view.map_or((0, 0), |view| (view.quotas[0].used, view.quotas[0].pending));
        assert_eq!(ledger, (self.used, self.held.values().sum()));
        assert!(self.used + self.held.values().sum::<u64>() <= MOST, "L4");
    }
}

proptest! {
    #[test]
    fn used_and_reserved_units_match_an_additive_model(steps in prop::collection::vec(step(), 1..60)) {
        let mut beside = SliceHarness::new();
        for step in &steps {
            beside.step(step);
            beside.assert_same();
        }
    }
}
