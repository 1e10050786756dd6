//! The session workload, in which all requests of an agent run share one budget across all nodes. Some requests are
//! interrupted or outlive their node.

use super::{Key, Workload};
use crate::db::NANO_USD_PER_TOKEN;
use crate::generator::{Generator, Mix};
use crate::history::Pool;
use serde_json::json;

const POOL: &str = "agents";
/// The size of a session budget that is too large for any run to exhaust. The value is in tokens and is converted to
/// nano-USD.
const LARGE_BUDGET: u64 = 1_000_000_000;
/// The size of a session budget that the clients exhaust within the first minute. The value is in tokens and is
/// converted to nano-USD.
const SMALL_BUDGET: u64 = 30_000;

/// The `session` workload, which tests budgets that all requests of one agent session share across all nodes.
pub(super) const WORKLOAD: Workload = Workload {
    name: "session",
    description: "a large and a small agent session budget, reconciled after the run",
    pools,
    keys,
    tenants: Vec::new,
    clients,
};

fn pools() -> Vec<Pool> {
    vec![Pool { name: POOL.to_owned(), concurrent: 20, answer_ms: 30, ..Pool::default() }]
}

fn keys() -> Vec<Key> {
    let key = |name, tokens: u64| Key {
        name,
        fields: json!({"priority_ceiling": 0, "session_budget_nano_usd": tokens * NANO_USD_PER_TOKEN}),
        session_budget: Some(tokens * NANO_USD_PER_TOKEN),
        model: POOL,
        ..Key::default()
    };
    vec![key("ample-run", LARGE_BUDGET), key("scarce-run", SMALL_BUDGET)]
}

fn clients(nodes: u64) -> Vec<Box<dyn Generator>> {
    let mix = |key: &str| Mix {
        models: vec![POOL.to_owned()],
        key: key.to_owned(),
        priorities: vec![3],
        max_tokens: (20, 200),
        pause_ms: (20, 200),
        disconnects_one_in: 12,
    };
    let names = ["ample-run", "scarce-run"].into_iter().cycle().take(usize::try_from(2 + nodes).unwrap_or(2));
    names.map(|name| -> Box<dyn Generator> { Box::new(mix(name)) }).collect()
}
