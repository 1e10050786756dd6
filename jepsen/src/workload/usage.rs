//! The usage workload. Responses are long and half of the clients disconnect early, so that usage records are written
//! for every way in which a request can end.

use super::{Key, Workload};
use crate::generator::{Generator, Mix};
use crate::history::Pool;
use serde_json::json;

const KEY: &str = "usage";
const POOL: &str = "long";

/// The `usage` workload, in which clients often abandon long responses to test that every request still gets a usage
/// record.
pub(super) const WORKLOAD: Workload = Workload {
    name: "usage",
    description: "long responses, many of which the client abandons; each must have a usage record",
    pools,
    keys,
    tenants: Vec::new,
    clients,
};

fn pools() -> Vec<Pool> {
    vec![Pool { name: POOL.to_owned(), concurrent: 16, answer_ms: 400, ..Pool::default() }]
}

fn keys() -> Vec<Key> {
    vec![Key { name: KEY, fields: json!({"priority_ceiling": 0}), model: POOL, ..Key::default() }]
}

fn clients(nodes: u64) -> Vec<Box<dyn Generator>> {
    let client = |_| -> Box<dyn Generator> {
        Box::new(Mix {
            models: vec![POOL.to_owned()],
            key: KEY.to_owned(),
            priorities: vec![3],
            max_tokens: (100, 1_000),
            pause_ms: (20, 300),
            disconnects_one_in: 2,
        })
    };
    (0..2 + nodes).map(client).collect()
}
