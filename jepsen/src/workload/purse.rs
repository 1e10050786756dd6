//! The purse workload, which tests that quota grants and rejections are linearizable.
//!
//! A purse is a small quota that several clients consume and refill concurrently. All requests have the same size and
//! use their whole reservation. The clients switch to a new purse every 20 s, so that unknown outcomes on one purse do
//! not affect the next.

use super::{Key, Workload};
use crate::generator::{Generator, PurseGenerator};
use crate::history::Pool;
use serde_json::json;

const POOL: &str = "purses";
/// The names of the API keys whose small remaining quotas the clients compete for. The clients move to the next key
/// every 20 s.
const KEYS: [&str; 20] = [
    "purse-1", "purse-2", "purse-3", "purse-4", "purse-5", "purse-6", "purse-7", "purse-8", "purse-9", "purse-10",
    "purse-11", "purse-12", "purse-13", "purse-14", "purse-15", "purse-16", "purse-17", "purse-18", "purse-19",
    "purse-20",
];
/// The daily token quota of each key in the `purse` workload. The harness consumes nearly all of it before the run. The
/// value is large so that refills, which subtract from the recorded usage, never bring the usage down to zero.
const LIMIT: u64 = 10_000_000;

/// The `purse` workload, in which clients concurrently consume and refill small quotas to test that quota decisions are
/// linearizable.
pub(super) const WORKLOAD: Workload = Workload {
    name: "purse",
    description: "small quotas that are consumed and refilled on any node, and must be linearizable",
    pools,
    keys,
    tenants: Vec::new,
    clients,
};

fn pools() -> Vec<Pool> {
    vec![Pool { name: POOL.to_owned(), concurrent: 20, answer_ms: 10, honest: true, ..Pool::default() }]
}

fn keys() -> Vec<Key> {
    let key = |name| Key {
        name,
        fields: json!({"priority_ceiling": 0, "tokens_per_day": LIMIT}),
        purse: Some(LIMIT),
        model: POOL,
        ..Key::default()
    };
    KEYS.into_iter().map(key).collect()
}

fn clients(nodes: u64) -> Vec<Box<dyn Generator>> {
    let names: Vec<String> = KEYS.into_iter().map(str::to_owned).collect();
    (0..2 + nodes).map(|_| -> Box<dyn Generator> { Box::new(PurseGenerator::new(POOL, &names)) }).collect()
}
