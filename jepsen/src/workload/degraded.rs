//! The degraded mode workload, which tests nodes that cannot reach a majority. One pool rejects requests, one serves
//! each node's own share, and one serves everything.

use super::{Key, Workload};
use crate::generator::{Generator, Mix};
use crate::history::Pool;
use serde_json::json;

const KEY: &str = "degraded";

/// The `degraded` workload, which tests how each degraded mode serves requests when a node cannot reach a majority of
/// the cluster.
pub(super) const WORKLOAD: Workload = Workload {
    name: "degraded",
    description: "one pool for each degraded mode, with demand above its limits",
    pools,
    keys,
    tenants: Vec::new,
    clients,
};

fn pools() -> Vec<Pool> {
    let pool = |mode: &str| Pool {
        name: format!("mode-{mode}"),
        tokens_per_sec: 3_000,
        burst_tokens: 6_000,
        concurrent: 12,
        answer_ms: 20,
        mode: mode.to_owned(),
        ..Pool::default()
    };
    ["fail_closed", "fair_share", "fail_open"].map(pool).into()
}

fn keys() -> Vec<Key> {
    // The key has no limits, because only the ledger tracks key limits.
    vec![Key { name: KEY, fields: json!({"priority_ceiling": 0}), model: "mode-fail_open", ..Key::default() }]
}

fn clients(nodes: u64) -> Vec<Box<dyn Generator>> {
    let models: Vec<String> = pools().into_iter().map(|pool| pool.name).collect();
    let client = |client: u64| -> Box<dyn Generator> {
        Box::new(Mix {
            models: vec![models[usize::try_from(client).unwrap_or(0) % models.len()].clone()],
            key: KEY.to_owned(),
            priorities: vec![3],
            max_tokens: (50, 400),
            pause_ms: (50, 200),
            disconnects_one_in: 12,
        })
    };
    (0..6 + nodes).map(client).collect()
}
