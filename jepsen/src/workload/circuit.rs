//! The circuit breaker workload. A target fails periodically, so that its circuit breaker opens, is probed, and closes.

use super::{Key, Workload};
use crate::generator::{Generator, OutageGenerator};
use crate::history::Pool;
use serde_json::json;

const POOL: &str = "shaky";
const KEY: &str = "circuit";

/// The `circuit` workload, in which a target fails periodically so that its circuit breaker opens and closes.
pub(super) const WORKLOAD: Workload = Workload {
    name: "circuit",
    description: "a target that fails for 9 s of every 15 s: its circuit breaker opens and allows one probe at a time",
    pools,
    keys,
    tenants: Vec::new,
    clients,
};

fn pools() -> Vec<Pool> {
    vec![Pool { name: POOL.to_owned(), concurrent: 20, answer_ms: 60, breaks: true, ..Pool::default() }]
}

fn keys() -> Vec<Key> {
    vec![Key { name: KEY, fields: json!({"priority_ceiling": 0}), model: POOL, ..Key::default() }]
}

fn clients(nodes: u64) -> Vec<Box<dyn Generator>> {
    (0..3 + nodes).map(|_| -> Box<dyn Generator> { Box::new(OutageGenerator::new(POOL, KEY)) }).collect()
}
