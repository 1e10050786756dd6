//! Exports replica metrics from this node's copy of the ledger. Every node reports the same values.

use super::text::Family;
use crate::routing::replicas::Replicas;
use ledger::state::{ReplicaRow, ReplicaStatus, State};

/// Writes the desired and current replica counts, and the capacity and usage of each replica.
pub fn write(out: &mut Vec<u8>, replicas: &Replicas) {
    replicas.with_state(|state| {
        let mut desired = Family::gauge(
            out,
            "tokligence_replicas_wanted",
            "Replicas that a model needs for its running and queued requests.",
        );
        state.replica_sets().for_each(|(model, set)| desired.write_series(&[("model", model)], set.wanted));
        let mut there = Family::gauge(out, "tokligence_replicas", "Current number of replicas of a model.");
        for (model, set) in state.replica_sets() {
            for status in
                [ReplicaStatus::Starting, ReplicaStatus::Ready, ReplicaStatus::Failing, ReplicaStatus::Leaving]
            {
                there.write_series(
                    &[("model", model), ("state", status.name())],
                    set.rows.values().filter(|row| row.status == status).count(),
                );
            }
        }
        let limit = Family::gauge(
            out,
            "tokligence_replica_limit",
            "Capacity of a replica, in concurrent requests and KV cache tokens.",
        );
        write_per_replica(limit, state, |row| [Some(row.slots), row.reading.kv_tokens.map(u64::from)]);
        let usage = Family::gauge(
            out,
            "tokligence_replica_usage",
            "Reserved capacity of a replica, in concurrent requests and KV cache tokens.",
        );
        write_per_replica(usage, state, |row| [Some(row.placement_count()), Some(row.kv_tokens_held())]);
    });
}

fn write_per_replica(mut family: Family<'_>, state: &State, values: fn(&ReplicaRow) -> [Option<u64>; 2]) {
    for (model, set) in state.replica_sets() {
        for (id, row) in &set.rows {
            for (dimension, value) in ["slots", "kv_tokens"].into_iter().zip(values(row)) {
                let Some(value) = value else { continue };
                family
                    .write_series(&[("dimension", dimension), ("model", model), ("replica", &id.0.to_string())], value);
            }
        }
    }
}
