//! What is wrong with the replicas of models: those that have stopped serving, and searches for them that fail.

use crate::findings::{Found, found};
use engine::App;
use ledger::state::{ReplicaSet, ReplicaStatus};
use store::written::word;

/// At most one of each kind for a model.
pub(super) fn of_replicas(app: &App) -> Vec<Found> {
    let all =
        app.replicas.with_state(|state| state.replica_sets().flat_map(|(model, set)| of_set(model, set)).collect());
    all.unwrap_or_default()
}

fn of_set(model: &str, set: &ReplicaSet) -> Vec<Found> {
    let has_none = set.ready().next().is_none();
    let hits = match has_none {
        true => format!("all requests for {model}: no replica is ready"),
        false => format!("requests for {model} go to the replicas that are ready"),
    };
    let next = format!("`gateway replica list {}` shows each; one is used as soon as it passes its check", word(model));
    let failing: Vec<_> = set.rows.values().filter(|row| row.status == ReplicaStatus::Failing).collect();
    let down = failing.first().map(|row| {
        let (address, why) = (&row.address, row.problem.as_deref().unwrap_or_default());
        ("replica_down", format!("{model} is without {} of its replicas; at {address} {why}", failing.len()))
    });
    let unknown = set
        .problem
        .as_ref()
        .map(|why| ("replicas_unknown", format!("the replicas of {model} cannot be looked for: {why}")));
    down.into_iter()
        .chain(unknown)
        .map(|(kind, what)| found(kind, model, has_none, [what, hits.clone(), next.clone()]))
        .collect()
}
