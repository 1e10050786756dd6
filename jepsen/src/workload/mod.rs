//! Workloads. Each workload defines the pools, keys and clients that exercise one guarantee. Several workloads can run
//! concurrently, each on separate pools and keys.

mod burst;
mod capacity;
mod circuit;
mod contended;
mod degraded;
mod oversized;
mod parent_teams;
mod priority;
mod purse;
mod quota;
mod register;
mod revocation;
mod session;
mod tenant_limits;
mod usage;

use crate::generator::Generator;
use crate::history::{Pool, Tenant};

/// An API key of a workload.
#[derive(Clone, Debug, Default)]
pub(crate) struct Key {
    /// The name by which operations refer to the key.
    pub(crate) name: &'static str,
    /// The JSON fields of the request that creates the key, apart from the name.
    pub(crate) fields: serde_json::Value,
    /// The key's daily token quota. If it is set, the harness checks the remaining amount against the usage records
    /// after the run.
    pub(crate) tokens_per_day: Option<u64>,
    /// The key's daily budget in nano-USD. If it is set, the harness checks the remaining amount against the usage
    /// records after the run.
    pub(crate) budget_per_day: Option<u64>,
    /// The budget of the key's only session in nano-USD. If it is set, the harness checks the remaining amount against
    /// the usage records after the run.
    pub(crate) session_budget: Option<u64>,
    /// The daily token quota if the key belongs to the `purse` workload, and `None` for all other keys. That workload
    /// tests concurrent use of a nearly exhausted quota (a purse), so the harness consumes nearly all of this quota
    /// before the run.
    pub(crate) purse: Option<u64>,
    /// The name of a model (pool) that this key can call. The harness sends a request to this model after the run to
    /// read the key's remaining quota.
    pub(crate) model: &'static str,
}

/// A test workload: the pools, keys and clients that together exercise one guarantee of the gateway.
#[derive(Debug)]
pub(crate) struct Workload {
    /// The name of the workload on the command line.
    pub(crate) name: &'static str,
    /// A description of what the workload exercises.
    pub(crate) description: &'static str,
    /// The function that returns the workload's pools.
    pub(crate) pools: fn() -> Vec<Pool>,
    /// The function that returns the workload's keys.
    pub(crate) keys: fn() -> Vec<Key>,
    /// The function that returns the keys, users and teams whose limits are checked.
    pub(crate) tenants: fn() -> Vec<Tenant>,
    /// The function that returns the workload's clients for a given number of nodes.
    pub(crate) clients: fn(u64) -> Vec<Box<dyn Generator>>,
}

/// All workloads. To add a workload, create a file in this folder and add a row to this table.
pub(crate) const WORKLOADS: [Workload; 15] = [
    capacity::WORKLOAD,
    burst::WORKLOAD,
    quota::WORKLOAD,
    purse::WORKLOAD,
    session::WORKLOAD,
    tenant_limits::WORKLOAD,
    oversized::WORKLOAD,
    contended::WORKLOAD,
    usage::WORKLOAD,
    circuit::WORKLOAD,
    degraded::WORKLOAD,
    register::WORKLOAD,
    revocation::WORKLOAD,
    priority::WORKLOAD,
    parent_teams::WORKLOAD,
];

/// Parses a comma-separated list of workloads. `all` selects every workload, and `all-except:LIST` selects every
/// workload that is not in the list.
///
/// # Errors
/// Returns an error if a name is unknown.
pub(crate) fn parse_list(list: &str) -> anyhow::Result<Vec<&'static Workload>> {
    if list == "all" {
        return Ok(WORKLOADS.iter().collect());
    }
    if let Some(excluded) = list.strip_prefix("all-except:") {
        let excluded = parse_list(excluded)?;
        return Ok(WORKLOADS
            .iter()
            .filter(|workload| excluded.iter().all(|other| other.name != workload.name))
            .collect());
    }
    let find = |name: &str| {
        let known = || WORKLOADS.iter().map(|workload| workload.name).collect::<Vec<_>>().join(", ");
        let found = WORKLOADS.iter().find(|workload| workload.name == name.trim());
        found.ok_or_else(|| anyhow::anyhow!("unknown workload {name}; the workloads are {}", known()))
    };
    list.split(',').map(find).collect()
}
