//! Tests of circuits against a reference model that counts consecutive failures one at a time and keeps every probe.

use crate::entry::{Entry, LogPos, Op, Outcome, ProbeId};
use crate::model::{CircuitLimits, NodeId};
use crate::rules::Rules;
use crate::state::{Phase, State};
use crate::time::Stamp;
use proptest::prelude::*;

const LIMITS: CircuitLimits = CircuitLimits { failures: 3, open_us: 300 };
const PROBE_US_MAX: u64 = 700;

#[derive(Clone, Copy, Debug)]
enum Step {
    Pass(u64),
    Calls(bool, u32),
    AskProbe(u64),
    EndProbe(usize, bool, bool),
    Restart(u64, bool),
    Force(bool),
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        3 => (1u64..400).prop_map(Step::Pass),
        4 => (any::<bool>(), 0u32..4).prop_map(|(answered, failures)| Step::Calls(answered, failures)),
        4 => (1u64..=3).prop_map(Step::AskProbe),
        3 => (0usize..3, any::<bool>(), any::<bool>()).prop_map(|(which, sent, failed)| Step::EndProbe(which, sent, failed)),
        1 => (1u64..=3, any::<bool>()).prop_map(|(node, same_boot)| Step::Restart(node, same_boot)),
        1 => any::<bool>().prop_map(Step::Force),
    ]
}

/// The reference model, which keeps its complete history.
#[derive(Debug, Default)]
struct Model {
    in_a_row: u32,
    /// The time at which the circuit opened, if it is open. The inner value is `None` if it was opened manually.
    open: Option<Option<u64>>,
    /// Every probe, as its ID, its deadline and whether it is known to have ended.
    probes: Vec<(ProbeId, u64, bool)>,
}

impl Model {
    fn out(&self, now: u64) -> Option<usize> {
        let out: Vec<usize> =
            (0..self.probes.len()).filter(|&at| !self.probes[at].2 && now < self.probes[at].1).collect();
        assert!(out.len() <= 1, "L8: {} probes are out", out.len());
        out.first().copied()
    }

    /// Counts request results one at a time.
    fn calls(&mut self, now: u64, answered: bool, failures: u32) {
        if self.open.is_some() {
            return;
        }
        if answered {
            self.in_a_row = 0;
        }
        self.in_a_row += failures;
        if self.in_a_row >= LIMITS.failures {
            self.open = Some(Some(now));
        }
    }

    fn end_probe(&mut self, now: u64, answered: bool, failed: bool) {
        match (self.open, answered, failed) {
            (Some(Some(_)), _, true) => {
                self.in_a_row += 1;
                self.open = Some(Some(now));
            }
            (Some(Some(_)), true, false) => (self.in_a_row, self.open) = (0, None),
            _ => self.calls(now, answered, u32::from(failed)),
        }
    }
}

struct World {
    state: State,
    index: u64,
    now: u64,
    lives: u64,
    boots: [u64; 3],
    asked: u64,
}

impl World {
    fn apply(&mut self, op: Op) -> Outcome {
        self.index += 1;
        let entry = Entry { proposer_term: 1, stamp: Stamp(self.now), ops: vec![op] };
        self.state.apply(LogPos { term: 1, index: self.index }, &entry).outcomes.remove(0)
    }

    fn up(&mut self, node: u64, same_boot: bool) {
        self.lives += 1;
        let boot = &mut self.boots[node as usize - 1];
        *boot += u64::from(!same_boot);
        let boot_id = format!("{node}-{boot}").into();
        self.apply(Op::NodeUp { node: NodeId(node), boot_id, life: self.lives });
    }

    fn report(&mut self, answered: bool, failures: u32, probe: Option<ProbeId>) -> Outcome {
        self.apply(Op::ReportCalls { target: "t".into(), answered, failures, probe, limits: LIMITS })
    }
}

/// Applies one step to both the ledger and the model.
fn take(world: &mut World, model: &mut Model, step: Step) {
    let now = world.now;
    match step {
        Step::Pass(us) => world.now += us,
        Step::Calls(answered, failures) => {
            world.report(answered, failures, None);
            model.calls(now, answered, failures);
        }
        Step::AskProbe(node) => {
            world.asked += 1;
            let incarnation = world.state.lease_id(NodeId(node)).unwrap().incarnation;
            let id = ProbeId { node: NodeId(node), incarnation, number: world.asked };
            let granted = world.apply(Op::ProbeGrant { id, target: "t".into(), probe_us_max: PROBE_US_MAX });
            let due = matches!(model.open, Some(Some(since)) if now >= since + LIMITS.open_us);
            assert_eq!(granted == Outcome::Done, due && model.out(now).is_none());
            if granted == Outcome::Done {
                model.probes.push((id, now + PROBE_US_MAX, false));
            }
        }
        Step::EndProbe(which, sent, failed) => {
            let Some(at) = model.probes.len().checked_sub(which + 1) else { return };
            let (id, _, ended) = model.probes[at];
            // The latest probe can end after its deadline, because the ledger keeps it until another probe is granted.
            let decides = !ended && at + 1 == model.probes.len();
            world.report(sent && !failed, u32::from(sent && failed), Some(id));
            if decides {
                model.probes[at].2 = true;
                model.end_probe(now, sent && !failed, sent && failed);
            }
        }
        Step::Restart(node, same_boot) => {
            world.up(node, same_boot);
            let of_it = |probe: &&mut (ProbeId, u64, bool)| same_boot && probe.0.node == NodeId(node);
            // A probe from an earlier boot stays outstanding until its deadline.
            let last = world.state.circuit("t").and_then(|circuit| circuit.probe()).map(|probe| probe.id);
            model
                .probes
                .iter_mut()
                .filter(of_it)
                .filter(|probe| Some(probe.0) != last)
                .for_each(|probe| probe.2 = true);
        }
        Step::Force(open) => {
            world.apply(Op::SetCircuit { target: "t".into(), open, by: "ann".into() });
            (model.in_a_row, model.open) = (0, open.then_some(None));
        }
    }
}

proptest! {
    #[test]
    fn a_circuit_opens_after_three_failures_in_a_row_and_never_has_two_probes(
        steps in prop::collection::vec(step(), 1..150),
    ) {
        let state = State::new(Rules::ALL);
        let mut world = World { state, index: 0, now: 1_000, lives: 0, boots: [0; 3], asked: 0 };
        (1..=3).for_each(|node| world.up(node, false));
        let mut model = Model::default();
        for step in steps {
            take(&mut world, &mut model, step);
            let circuit = world.state.circuit("t");
            let phase = circuit.map_or(Phase::Closed, |circuit| circuit.phase());
            let expected = match model.open {
                None => Phase::Closed,
                Some(None) => Phase::ForcedOpen,
                Some(Some(since)) => Phase::Open(Stamp(since)),
            };
            prop_assert_eq!(phase, expected);
            let probe = circuit.and_then(|circuit| circuit.probe());
            if let Some(out) = model.out(world.now) {
                prop_assert_eq!(probe.map(|probe| probe.id), Some(model.probes[out].0));
            }
            let at_rest = phase == Phase::Closed && model.in_a_row == 0 && probe.is_none();
            prop_assert_eq!(circuit.is_none(), at_rest, "a circuit at rest keeps no row");
        }
    }
}
