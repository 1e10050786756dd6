//! A workload of keys that have every kind of limit, and whose user and team also have limits. Some keys exceed their
//! limits, and one stays far below them.

use super::{Key, Workload};
use crate::db::NANO_USD_PER_TOKEN;
use crate::generator::{Generator, Mix};
use crate::history::{Pool, Tenant};
use serde_json::json;

const POOL: &str = "shared";
/// The base size, in tokens, of the daily quotas and budgets that are too large for any run to exhaust.
const LARGE_QUOTA: u64 = 1_000_000_000;
/// The size, in tokens, of a daily budget that the clients exhaust within the first minute of a run. The value is
/// converted to nano-USD.
const SMALL_QUOTA: u64 = 30_000;

/// The `limited` workload, which tests keys that have every type of limit and whose user and team also have limits.
pub(super) const WORKLOAD: Workload = Workload {
    name: "limited",
    description: "keys with rate, concurrency, budget and daily token limits, whose user and team also have limits",
    pools,
    keys,
    tenants,
    clients,
};

fn pools() -> Vec<Pool> {
    vec![Pool { name: POOL.to_owned(), answer_ms: 20, ..Pool::default() }]
}

fn keys() -> Vec<Key> {
    let key = |name| Key { name, fields: json!({"priority_ceiling": 0}), model: POOL, ..Key::default() };
    ["busy", "thrifty", "of-ann", "of-core", "roomy", "of-bob", "of-wide"].into_iter().map(key).collect()
}

fn tenants() -> Vec<Tenant> {
    // Responses report the smallest remaining quota, so each owner gets larger limits than the tenants before it.
    let tenant = |kind: &str, name: &str, keys: &[&str], size: u64| Tenant {
        kind: kind.to_owned(),
        name: name.to_owned(),
        keys: keys.iter().map(|&key| key.to_owned()).collect(),
        tokens_per_sec: 1_500 * size,
        burst_tokens: 1_500 * size,
        rps: 10 * size,
        burst_requests: 10 * size,
        concurrent: 1 + size,
        tokens_per_day: LARGE_QUOTA * size,
        budget_per_day: LARGE_QUOTA * size * NANO_USD_PER_TOKEN,
        ..Tenant::default()
    };
    // Raise the rate limits far above the load. The quotas cannot be made much larger.
    let roomy = |tenant: Tenant| Tenant {
        tokens_per_sec: 1_000 * tenant.tokens_per_sec,
        burst_tokens: 1_000 * tenant.burst_tokens,
        rps: 1_000 * tenant.rps,
        burst_requests: 1_000 * tenant.burst_requests,
        concurrent: 1_000 * tenant.concurrent,
        ..tenant
    };
    vec![
        tenant("key", "busy", &["busy"], 1),
        Tenant {
            tokens_per_day: 0,
            budget_per_day: SMALL_QUOTA * NANO_USD_PER_TOKEN,
            ..tenant("key", "thrifty", &["thrifty"], 1)
        },
        tenant("user", "ann", &["busy", "thrifty", "of-ann"], 2),
        tenant("team", "core", &["busy", "thrifty", "of-ann", "of-core"], 3),
        Tenant { is_ample: true, ..roomy(tenant("key", "roomy", &["roomy"], 1)) },
        roomy(tenant("user", "bob", &["roomy", "of-bob"], 2)),
        roomy(tenant("team", "wide", &["roomy", "of-bob", "of-wide"], 3)),
    ]
}

fn clients(nodes: u64) -> Vec<Box<dyn Generator>> {
    let mix = |key: &str, max_tokens, pause_ms| Mix {
        models: vec![POOL.to_owned()],
        key: key.to_owned(),
        priorities: vec![3],
        max_tokens,
        pause_ms,
        disconnects_one_in: 12,
    };
    let mut clients: Vec<Box<dyn Generator>> = Vec::new();
    for key in ["busy", "busy", "busy", "thrifty", "thrifty", "of-ann", "of-ann", "of-core", "of-core"] {
        clients.push(Box::new(mix(key, (20, 300), (20, 150))));
    }
    for _ in 0..3 + nodes {
        clients.push(Box::new(mix("roomy", (1, 50), (10, 30))));
    }
    clients
}
