//! Exports the request outcomes and the circuit breaker state of each target.

use super::text::Family;
use crate::routing::Pools;
use crate::routing::circuits::Circuits;
use ledger::state::{Circuit, Phase};
use ledger::time::Stamp;
use raft::Leader;
use std::collections::{BTreeMap, BTreeSet};

/// Writes the per-target metrics. Targets with the same name are aggregated.
pub fn write(out: &mut Vec<u8>, pools: &Pools, circuits: &Circuits) {
    let pools = pools.all();
    let mut sums: BTreeMap<(&str, &str), u64> = BTreeMap::new();
    for target in pools.iter().flat_map(|pool| &pool.targets) {
        for (outcome, count) in target.outcomes.counts() {
            *sums.entry((&target.name, outcome)).or_default() += count;
        }
    }
    let help = "Upstream requests, by target and outcome.";
    let mut family = Family::counter(out, "tokligence_upstream_calls_total", help);
    for ((provider, outcome), count) in sums {
        family.write_series(&[("outcome", outcome), ("provider", provider)], count);
    }
    let mut causes: BTreeMap<(&str, &str), u64> = BTreeMap::new();
    for target in pools.iter().flat_map(|pool| &pool.targets) {
        for (cause, count) in target.failures.counts().filter(|(_, count)| *count > 0) {
            *causes.entry((&target.name, cause)).or_default() += count;
        }
    }
    let help = "Failed upstream requests, by target and cause.";
    let mut family = Family::counter(out, "tokligence_upstream_errors_total", help);
    for ((provider, cause), count) in causes {
        family.write_series(&[("cause", cause), ("provider", provider)], count);
    }
    let help = "Circuit breaker state of each target: 0 is closed, 1 is open and 2 is half-open.";
    let mut family = Family::gauge(out, "tokligence_circuit_breaker_state", help);
    let names: BTreeSet<&str> = pools.iter().flat_map(|pool| &pool.targets).map(|target| &*target.name).collect();
    for name in names {
        let level = |leader: &Leader| {
            let now = leader.ledger_time();
            leader.with_state(|state| circuit_gauge_value(state.circuit(name), now))
        };
        let state = circuits.leader().map_or(0, level);
        family.write_series(&[("provider", name)], state);
    }
}

fn circuit_gauge_value(circuit: Option<&Circuit>, now: Stamp) -> u8 {
    let is_due = circuit.and_then(Circuit::next_probe_at).is_some_and(|due| due <= now);
    match circuit.map(|circuit| (circuit.phase(), circuit.probe())) {
        None | Some((Phase::Closed, _)) => 0,
        Some((Phase::Open(_), probe)) if probe.is_some() || is_due => 2,
        Some((Phase::Open(_) | Phase::ForcedOpen, _)) => 1,
    }
}
