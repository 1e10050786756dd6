//! Circuit breaker status for operators and metrics, and manual opening and closing of circuit breakers.

use crate::error::AdminError;
use admin_api::models::circuits::CircuitBreaker;
use engine::{App, Circuits};
use ledger::entry::Op;
use ledger::state::{Circuit, Phase};
use ledger::time::Stamp;
use raft::ProposeError;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Returns the circuit breaker status of every target.
pub(crate) fn all(app: &App) -> Vec<CircuitBreaker> {
    target_names(app).iter().map(|target| for_target(&app.routing_policy.circuits, target)).collect()
}

/// Manually opens or closes a target's circuit breaker. A manually opened circuit breaker stays open until it is closed
/// manually.
pub(crate) async fn set_for_target(
    app: &App,
    target: &str,
    open: bool,
    by: &str,
) -> Result<CircuitBreaker, AdminError> {
    if !target_names(app).contains(target) {
        return Err(AdminError::not_found("target", target));
    }
    set(&app.routing_policy.circuits, target, open, by).await?;
    Ok(for_target(&app.routing_policy.circuits, target))
}

fn target_names(app: &App) -> BTreeSet<Arc<str>> {
    app.pools.all().iter().flat_map(|pool| &pool.targets).map(|target| target.name.clone()).collect()
}

/// Returns the status of a target's circuit breaker, according to this node's copy of the replicated cluster state.
pub(crate) fn for_target(circuits: &Circuits, target: &str) -> CircuitBreaker {
    let Some(leader) = circuits.leader() else { return view(target, None, Stamp(0)) };
    let now = leader.ledger_time();
    leader.with_state(|state| view(target, state.circuit(target), now))
}

pub(crate) async fn set(circuits: &Circuits, target: &str, open: bool, by: &str) -> Result<(), AdminError> {
    let unavailable = || AdminError::Unavailable("the ledger".to_owned());
    let leader = circuits.leader().ok_or_else(unavailable)?;
    let op = Op::SetCircuit { target: target.into(), open, by: by.into() };
    match leader.propose_with_retry(vec![op]).await {
        Ok(_) => Ok(()),
        Err(ProposeError::NotLeader { .. } | ProposeError::Stopped(_)) => Err(unavailable()),
        Err(ProposeError::Indeterminate) => Err(AdminError::Indeterminate(
            "Check the circuit breaker with `gateway model circuit list` before you try again.".to_owned(),
        )),
    }
}

/// Converts a target's circuit breaker state to its admin API representation. If `circuit` is `None`, the circuit
/// breaker is reported as closed.
pub(crate) fn view(target: &str, circuit: Option<&Circuit>, now: Stamp) -> CircuitBreaker {
    let ms = |us: u64| us / 1_000;
    let phase = circuit.map_or(Phase::Closed, Circuit::phase);
    let probe = circuit.and_then(Circuit::probe);
    let (state, open_ms) = match phase {
        Phase::Closed => ("closed", None),
        Phase::ForcedOpen => ("open", None),
        Phase::Open(since) => {
            let state = if probe.is_some() { "half_open" } else { "open" };
            (state, Some(ms(now.0.saturating_sub(since.0))))
        }
    };
    let probe_due = circuit.and_then(Circuit::next_probe_at).filter(|_| probe.is_none());
    CircuitBreaker {
        target: target.to_owned(),
        state: state.to_owned(),
        failures: circuit.map_or(0, Circuit::failures),
        by_hand: phase == Phase::ForcedOpen,
        open_ms,
        probe_in_ms: probe_due.map(|due| ms(due.0.saturating_sub(now.0))),
        probe_node: probe.map(|probe| probe.id.node.0),
    }
}
