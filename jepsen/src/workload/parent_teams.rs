//! A workload in which subteams compete for their parents' limits while teams move between the parents.
//!
//! A company has two departments with rate limits and two with budgets. Each department has one permanent subteam, and
//! each pair shares a subteam that moves. The company's budget is never reached, and must count every request once.

use super::{Key, Workload};
use crate::db::NANO_USD_PER_TOKEN;
use crate::generator::{Generator, Mix, TeamMoves};
use crate::history::{Pool, Tenant};
use serde_json::json;

const POOL: &str = "departments";
const COMPANY: &str = "company";
const COMPANY_BUDGET: u64 = 1_000_000_000 * NANO_USD_PER_TOKEN;
/// A daily budget that the clients exhaust in about ten seconds without faults, after the first moves.
const DEPARTMENT_BUDGET: u64 = 6_000 * NANO_USD_PER_TOKEN;

/// Two departments and their subteams. Each subteam has one key with the same name.
struct Pair {
    departments: [&'static str; 2],
    permanent: [&'static str; 2],
    moving: &'static str,
    rps: u64,
    budget_per_day: u64,
}

/// The company's budget is read with the last key, so that key must have no smaller budget.
const PAIRS: [Pair; 2] = [
    Pair {
        departments: ["north", "south"],
        permanent: ["in-north", "in-south"],
        moving: "north-or-south",
        rps: 0,
        budget_per_day: DEPARTMENT_BUDGET,
    },
    Pair {
        departments: ["east", "west"],
        permanent: ["in-east", "in-west"],
        moving: "east-or-west",
        rps: 2,
        budget_per_day: 0,
    },
];

/// The `parents` workload, which tests the budgets and rate limits of parent teams.
pub(super) const WORKLOAD: Workload = Workload {
    name: "parents",
    description: "subteams that compete for their parents' budgets and rate limits, and move between the parents",
    pools,
    keys,
    tenants,
    clients,
};

fn subteams() -> impl Iterator<Item = &'static str> {
    PAIRS.into_iter().flat_map(|pair| [pair.moving, pair.permanent[0], pair.permanent[1]])
}

fn pools() -> Vec<Pool> {
    vec![Pool { name: POOL.to_owned(), answer_ms: 20, honest: true, ..Pool::default() }]
}

fn keys() -> Vec<Key> {
    subteams().map(|name| Key { name, fields: json!({"priority_ceiling": 0}), model: POOL, ..Key::default() }).collect()
}

/// Lists each parent before its subteams, because a key is created in the last team that lists it.
fn tenants() -> Vec<Tenant> {
    let team = |name: &str, parent: Option<&str>, keys: &[&str]| Tenant {
        kind: "team".to_owned(),
        name: name.to_owned(),
        parent: parent.map(str::to_owned),
        keys: keys.iter().map(|&key| key.to_owned()).collect(),
        ..Tenant::default()
    };
    let all_keys: Vec<&str> = subteams().collect();
    let mut tenants = vec![Tenant { budget_per_day: COMPANY_BUDGET, ..team(COMPANY, None, &all_keys) }];
    for Pair { departments, permanent, moving, rps, budget_per_day } in PAIRS {
        for (name, subteam) in departments.into_iter().zip(permanent) {
            let department = team(name, Some(COMPANY), &[subteam]);
            let moving_team = Some(moving.to_owned());
            tenants.push(Tenant { rps, burst_requests: 2 * rps, budget_per_day, moving_team, ..department });
            tenants.push(team(subteam, Some(name), &[subteam]));
        }
        tenants.push(team(moving, Some(departments[0]), &[moving]));
    }
    tenants
}

fn clients(_nodes: u64) -> Vec<Box<dyn Generator>> {
    let mut clients: Vec<Box<dyn Generator>> = Vec::new();
    for key in subteams() {
        clients.push(Box::new(Mix {
            models: vec![POOL.to_owned()],
            key: key.to_owned(),
            priorities: vec![3],
            max_tokens: (20, 200),
            pause_ms: (100, 300),
            disconnects_one_in: 50,
        }));
    }
    for pair in PAIRS {
        clients.push(Box::new(TeamMoves::new(pair.moving, pair.departments)));
    }
    clients
}
