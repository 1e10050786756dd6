//! Circuits: whether an upstream target may be called, decided from what all nodes saw of it.
//!
//! Invariant L8: at most one probe of a circuit is out over the whole cluster. A row has room for one; a second is granted once
//! the first has ended, its process is gone, or so much time has passed that it must have ended. Opening and closing by
//! hand leaves a probe that is out as it is. A row exists only while it differs from a closed circuit without failures.

use super::State;
use super::table::Table;
use crate::entry::{Outcome, ProbeId};
use crate::model::{CircuitLimits, Incarnation, NodeId};
use crate::time::Stamp;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// A target's circuit.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Circuit {
    pub(crate) limits: CircuitLimits,
    /// Failures in a row.
    pub(crate) failures: u32,
    pub(crate) phase: Phase,
    pub(crate) probe: Option<Probe>,
}

/// Where a circuit stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Phase {
    /// The target is called.
    Closed,
    /// The target is not called since this time, apart from one probe at a time.
    Open(Stamp),
    /// An operator opened it; only an operator closes it.
    ForcedOpen,
}

/// The one call that tries the target of an open circuit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Probe {
    /// Which it is, and whose.
    pub id: ProbeId,
    /// When it must have ended, whatever became of it.
    pub ends_by: Stamp,
}

/// All circuits.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Circuits {
    pub(crate) rows: Table<Arc<str>, Circuit, 7>,
    /// Raised whenever a row changes.
    pub(crate) version: u64,
}

/// How calls of a target went.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CallResults {
    /// It answered first.
    pub(crate) answered: bool,
    /// Then it failed so often in a row.
    pub(crate) failures: u32,
}

impl Circuit {
    /// Where it stands.
    pub fn phase(&self) -> Phase {
        self.phase
    }

    /// Failures in a row.
    pub fn failures(&self) -> u32 {
        self.failures
    }

    /// The probe that is out.
    pub fn probe(&self) -> Option<Probe> {
        self.probe
    }

    /// When the next probe may be granted; none while the circuit is closed, or open by hand.
    pub fn probe_due(&self) -> Option<Stamp> {
        let Phase::Open(since) = self.phase else { return None };
        let opens = Stamp(since.0.saturating_add(self.limits.open_us));
        Some(self.probe.map_or(opens, |probe| opens.max(probe.ends_by)))
    }

    fn is_at_rest(&self) -> bool {
        self.phase == Phase::Closed && self.failures == 0 && self.probe.is_none()
    }

    /// Counts calls that were no probes. Once the circuit is open they began before that, and change nothing.
    fn count(&mut self, results: CallResults, now: Stamp) {
        if self.phase != Phase::Closed {
            return;
        }
        let before = if results.answered { 0 } else { self.failures };
        self.failures = before.saturating_add(results.failures);
        if self.failures >= self.limits.failures.max(1) {
            self.phase = Phase::Open(now);
        }
    }

    /// Takes in how the probe went; nothing when it was never sent, or nobody knows.
    fn end_probe(&mut self, results: CallResults, now: Stamp) {
        self.probe = None;
        let is_open = matches!(self.phase, Phase::Open(_));
        match (is_open, results) {
            (true, CallResults { failures: 1.., .. }) => {
                self.failures = self.failures.saturating_add(results.failures);
                self.phase = Phase::Open(now);
            }
            (true, CallResults { answered: true, .. }) => {
                self.failures = 0;
                self.phase = Phase::Closed;
            }
            (true, CallResults { answered: false, failures: 0 }) => {}
            (false, _) => self.count(results, now),
        }
    }
}

impl State {
    /// The circuit of a target; none while it is closed and nothing failed.
    pub fn circuit(&self, target: &str) -> Option<&Circuit> {
        self.circuits.rows.get(target)
    }

    /// Every circuit that is not at rest, by target.
    pub fn circuits(&self) -> impl Iterator<Item = (&Arc<str>, &Circuit)> {
        self.circuits.rows.iter()
    }

    /// Changes whenever any circuit does.
    pub fn circuits_version(&self) -> u64 {
        self.circuits.version
    }

    /// Takes in how calls went, or the probe. What a node reports of a probe that is no longer out changes nothing.
    pub(crate) fn report_calls(
        &mut self,
        target: &Arc<str>,
        results: CallResults,
        probe: Option<ProbeId>,
        limits: CircuitLimits,
    ) -> Outcome {
        let now = self.stamp;
        self.change_circuit(target, |circuit| match (circuit.probe, probe) {
            (Some(out), Some(ended)) if out.id == ended => circuit.end_probe(results, now),
            (_, Some(_)) => {}
            (_, None) => {
                circuit.limits = limits;
                circuit.count(results, now);
            }
        })
    }

    /// Grants the one probe of a circuit (L8).
    pub(crate) fn grant_probe(&mut self, id: ProbeId, target: &Arc<str>, probe_us_max: u64) -> Outcome {
        let (now, exclusive) = (self.stamp, self.rules.one_probe);
        if self.nodes.get(&id.node).is_none_or(|row| row.incarnation != id.incarnation) {
            return Outcome::Nothing;
        }
        self.change_circuit(target, |circuit| {
            let due = match circuit.phase {
                Phase::Open(since) if !exclusive => Some(Stamp(since.0.saturating_add(circuit.limits.open_us))),
                _ => circuit.probe_due(),
            };
            if due.is_some_and(|due| now >= due) {
                circuit.probe = Some(Probe { id, ends_by: Stamp(now.0.saturating_add(probe_us_max)) });
            }
        })
    }

    /// An operator opens or closes a circuit.
    pub(crate) fn set_circuit(&mut self, target: &Arc<str>, open: bool) -> Outcome {
        self.change_circuit(target, |circuit| {
            circuit.failures = 0;
            circuit.phase = if open { Phase::ForcedOpen } else { Phase::Closed };
        })
    }

    /// A process is gone whose machine runs on: its connections are closed, and its probes over.
    pub(crate) fn lose_probes(&mut self, node: NodeId, incarnation: Incarnation) {
        let of_it = |circuit: &Circuit| {
            circuit.probe.is_some_and(|probe| (probe.id.node, probe.id.incarnation) == (node, incarnation))
        };
        let lost: Vec<Arc<str>> =
            self.circuits().filter(|(_, circuit)| of_it(circuit)).map(|(target, _)| target.clone()).collect();
        for target in lost {
            self.change_circuit(&target, |circuit| circuit.probe = None);
        }
    }

    fn change_circuit(&mut self, target: &Arc<str>, change: impl FnOnce(&mut Circuit)) -> Outcome {
        let at_rest = || Circuit { limits: CircuitLimits::default(), failures: 0, phase: Phase::Closed, probe: None };
        let known = self.circuits.rows.get(target);
        let mut circuit = known.cloned().unwrap_or_else(at_rest);
        change(&mut circuit);
        let row = (!circuit.is_at_rest()).then_some(circuit);
        if row.as_ref() == known {
            return Outcome::Nothing;
        }
        match row {
            Some(circuit) => _ = self.circuits.rows.insert(target.clone(), circuit),
            None => _ = self.circuits.rows.remove(target),
        }
        self.circuits.version += 1;
        Outcome::Done
    }
}
