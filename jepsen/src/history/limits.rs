//! A common view of pool and tenant limits and the requests that count toward them, so that checkers can treat both
//! alike.

use super::{Arrival, Call, Chat, FAIL_OPEN, Header, Outcome, Pool, RunHistory};
use serde::{Deserialize, Serialize};

/// The limits of a key, or of a user or team across all its keys. A value of 0 means no limit.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Tenant {
    /// The tenant type: `key`, `user` or `team`.
    pub(crate) kind: String,
    /// The name of the tenant.
    pub(crate) name: String,
    /// The names of the API keys whose requests count toward the limits. After the run, the harness sends a request
    /// with the last key to read the remaining quotas.
    pub(crate) keys: Vec<String>,
    /// The name of a team's parent at the start of the run.
    #[serde(default)]
    pub(crate) parent: Option<String>,
    /// The name of a team that is below this team for only a part of the run. `keys` omits the keys of that team.
    #[serde(default)]
    pub(crate) moving_team: Option<String>,
    /// The rate limit in tokens per second.
    pub(crate) tokens_per_sec: u64,
    /// The burst capacity in tokens.
    pub(crate) burst_tokens: u64,
    /// The rate limit in requests per second.
    pub(crate) rps: u64,
    /// The burst capacity in requests.
    pub(crate) burst_requests: u64,
    /// The maximum number of concurrent requests.
    pub(crate) concurrent: u64,
    /// The daily token quota.
    pub(crate) tokens_per_day: u64,
    /// The daily budget in nano-USD.
    pub(crate) budget_per_day: u64,
    /// Whether the tenant's limits are so generous that its clients stay far below them. For such a tenant, the
    /// availability checker reports the longest time without a response.
    pub(crate) is_ample: bool,
    /// Whether the workload keeps demand above this tenant's limits. If so, the utilization checker verifies that the
    /// gateway serves nearly all that the limits allow.
    #[serde(default)]
    pub(crate) is_contended: bool,
}

/// The rate and burst capacity of a token bucket.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Bucket {
    /// The refill rate in units per second, or 0 for no limit.
    pub(crate) per_sec: u64,
    /// The burst capacity in units.
    pub(crate) burst: u64,
}

/// The limits of a pool or a tenant.
#[derive(Clone, Debug)]
pub(crate) struct Limits<'a> {
    /// The name of the pool or tenant.
    pub(crate) name: String,
    /// The rate limit on tokens.
    pub(crate) tokens: Bucket,
    /// The rate limit on requests.
    pub(crate) requests: Bucket,
    /// The maximum number of concurrent requests, or 0 for no limit.
    pub(crate) concurrent: u64,
    /// Whether the workload keeps demand above these limits at all times.
    pub(crate) is_contended: bool,
    selector: RequestSelector<'a>,
}

/// Selects which requests count toward a set of limits: those to one pool, or those with certain API keys.
#[derive(Clone, Copy, Debug)]
enum RequestSelector<'a> {
    Pool(&'a Pool),
    Keys(&'a [String]),
}

impl Tenant {
    /// Returns the tenant's type and name for display, e.g. `team research`.
    pub(crate) fn title(&self) -> String {
        format!("{} {}", self.kind, self.name)
    }
}

impl<'a> Limits<'a> {
    fn from_pool(pool: &'a Pool) -> Self {
        Self {
            name: pool.name.clone(),
            tokens: Bucket { per_sec: pool.tokens_per_sec, burst: pool.burst_tokens },
            requests: Bucket { per_sec: pool.rps, burst: pool.burst_requests },
            concurrent: pool.concurrent,
            is_contended: pool.is_contended,
            selector: RequestSelector::Pool(pool),
        }
    }

    fn from_tenant(tenant: &'a Tenant) -> Self {
        Self {
            name: tenant.title(),
            tokens: Bucket { per_sec: tenant.tokens_per_sec, burst: tenant.burst_tokens },
            requests: Bucket { per_sec: tenant.rps, burst: tenant.burst_requests },
            concurrent: tenant.concurrent,
            is_contended: tenant.is_contended,
            selector: RequestSelector::Keys(&tenant.keys),
        }
    }

    /// Returns whether the chat request counts toward these limits.
    pub(crate) fn applies_to(&self, chat: &Chat) -> bool {
        match self.selector {
            RequestSelector::Pool(pool) => chat.model == pool.name,
            RequestSelector::Keys(keys) => keys.contains(&chat.key),
        }
    }
}

impl RunHistory {
    /// Returns the limits of every pool and tenant.
    pub(crate) fn limits(&self) -> Vec<Limits<'_>> {
        let Header { pools, tenants, .. } = &self.header;
        pools.iter().map(Limits::from_pool).chain(tenants.iter().map(Limits::from_tenant)).collect()
    }

    /// Returns the time until which the upstream request `arrival` holds a concurrency slot of `limits`, or `None` if
    /// it never ends. A disconnect releases the slot of a key, user or team at once, but not a pool's slot.
    pub(crate) fn slot_held_until(&self, limits: &Limits<'_>, arrival: &Arrival) -> Option<u64> {
        let op = arrival.op.and_then(|op| self.op(op)).filter(|_| matches!(limits.selector, RequestSelector::Keys(_)));
        let left_us = op.and_then(|op| match (&op.call, &op.outcome) {
            (Call::Chat(chat), Outcome::Unknown(why)) if why == "left" => Some(op.invoked_us + chat.leaves_ms? * 1_000),
            _ => None,
        });
        arrival.ended_us.into_iter().chain(left_us).min()
    }

    /// Returns whether the upstream request `arrival`, which was active between `from_us` and `to_us`, counts toward
    /// `limits`. Requests to a `fail_open` pool do not count toward its limits around a fault, because the limits may
    /// not have been enforced then.
    pub(crate) fn counts_toward(&self, limits: &Limits<'_>, arrival: &Arrival, (from_us, to_us): (u64, u64)) -> bool {
        match limits.selector {
            // A `fail_open` pool has no limits without a majority.
            RequestSelector::Pool(pool) => {
                arrival.model == pool.name && (pool.mode != FAIL_OPEN || self.is_fault_free(from_us, to_us))
            }
            RequestSelector::Keys(keys) => arrival.op.and_then(|op| self.op(op)).is_some_and(|op| match &op.call {
                Call::Chat(chat) => keys.contains(&chat.key),
                _ => false,
            }),
        }
    }
}
