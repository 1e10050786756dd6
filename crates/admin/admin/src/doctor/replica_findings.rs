//! What is wrong with the replicas of models: those that have stopped serving, and searches for them that fail.

use crate::findings::{Found, found};
use crate::impact::Availability;
use engine::App;
use ledger::state::{ReplicaSet, ReplicaStatus};
use store::written::word;

/// The faults of one model's replicas, each with its kind and description.
struct Faults {
    model: String,
    has_ready_replica: bool,
    all: Vec<(&'static str, String)>,
}

/// Returns at most one finding of each kind for a model.
pub(super) fn of_replicas(app: &App) -> Vec<Found> {
    // The impact reads the ledger too, so it is computed after the lock is released.
    let faults: Option<Vec<Faults>> =
        app.replicas.with_state(|state| state.replica_sets().filter_map(|(model, set)| faults(model, set)).collect());
    let availability = Availability::new(app);
    faults.into_iter().flatten().flat_map(|faults| findings(app, &availability, faults)).collect()
}

fn findings(app: &App, availability: &Availability<'_>, faults: Faults) -> Vec<Found> {
    let Faults { model, has_ready_replica, all } = faults;
    let (is_outage, hits) = match app.pools.all().into_iter().find(|pool| *pool.label == *model) {
        _ if has_ready_replica => (false, format!("requests for {model} go to the replicas that are ready")),
        Some(pool) if !pool.fallback.is_empty() => {
            let impact = availability.impact(&[&pool], None);
            (impact.is_outage(), format!("{impact}, since no replica is ready"))
        }
        _ => (true, format!("all requests for {model}: no replica is ready")),
    };
    let next =
        format!("`gateway replica list {}` shows each; one is used as soon as it passes its check", word(&model));
    all.into_iter().map(|(kind, what)| found(kind, &model, is_outage, [what, hits.clone(), next.clone()])).collect()
}

fn faults(model: &str, set: &ReplicaSet) -> Option<Faults> {
    let failing: Vec<_> = set.rows.values().filter(|row| row.status == ReplicaStatus::Failing).collect();
    let down = failing.first().map(|row| {
        let (address, why) = (&row.address, row.problem.as_deref().unwrap_or_default());
        ("replica_down", format!("{model} is without {} of its replicas; at {address} {why}", failing.len()))
    });
    let unknown = set
        .problem
        .as_ref()
        .map(|why| ("replicas_unknown", format!("the replicas of {model} cannot be looked for: {why}")));
    let all: Vec<_> = down.into_iter().chain(unknown).collect();
    (!all.is_empty()).then(|| Faults { model: model.to_owned(), has_ready_replica: set.ready().next().is_some(), all })
}
