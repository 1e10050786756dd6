//! What the ledger's side shows to the HTTP side: rates for headers, capacity for metrics and the list of models,
//! readiness. Never asked for a decision; that is admission's.

use futures_util::future::BoxFuture;
use ledger::model::{ByRate, DegradedMode, PoolLimits, Tenants};
use std::sync::Arc;
use std::time::Duration;

/// Requests that wait for one pool at a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Queue {
    /// The pool's name.
    pub pool: Arc<str>,
    /// How many.
    pub requests: u64,
    /// How long the first of them has waited.
    pub longest: Duration,
}

/// Shows the state of limits. All methods answer from memory, at once.
pub trait Board: Send + Sync {
    /// The rates that bind a caller at a pool, the tightest of each kind.
    fn rates(&self, _pool: &str, _tenants: &Tenants) -> Rates {
        Rates::default()
    }

    /// Asks the other nodes what they use, so that [`Self::pools`] knows it.
    fn refresh(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {})
    }

    /// The pools and what is used of them.
    fn pools(&self) -> Vec<PoolGauge> {
        Vec::new()
    }

    /// The limits of one pool.
    fn limits(&self, pool: &str) -> Option<PoolLimits> {
        self.pools().into_iter().find(|known| known.pool == pool).map(|known| known.limits)
    }

    /// Requests that wait, by priority, over all pools of this node.
    fn waiting(&self) -> Vec<u64> {
        Vec::new()
    }

    /// Requests that wait at this node, by pool; the longest queue first.
    fn queues(&self) -> Vec<Queue> {
        Vec::new()
    }

    /// Grants that only aging made possible, so far.
    fn starvation_prevented(&self) -> u64 {
        0
    }

    /// The longest that a request waited, known to the leader, up to a grant to a less urgent one of its pool; zero where this
    /// node never led.
    fn inversion_max(&self) -> Duration {
        Duration::ZERO
    }

    /// How old the node's lease is: the time since the last message to the leader that renewed it was sent. An idle node
    /// lets its lease lapse.
    fn lease_age(&self) -> Option<Duration> {
        None
    }

    /// How the node goes on with its pools, one for each; empty while it has contact with a majority.
    fn modes(&self) -> Vec<DegradedMode> {
        Vec::new()
    }

    /// The name of the mode that a pool is in, while the node has no contact with a majority.
    fn degraded(&self, _pool: &str) -> Option<&'static str> {
        None
    }

    /// Requests served from this node's own shares, and without any limit, so far.
    fn served_without_lease(&self) -> (u64, u64) {
        (0, 0)
    }

    /// Whether a majority of the group counts this node in.
    fn is_confirmed(&self) -> bool {
        true
    }

    /// What an operator should see to, though the node serves: kinds, without names.
    fn warnings(&self) -> Vec<&'static str> {
        Vec::new()
    }

    /// How long this process stood still the last time, and how long ago that ended.
    fn last_stall(&self) -> Option<(Duration, Duration)> {
        None
    }

    /// The nodes that are too far away for the configured election timeouts, with the round-trip time to each.
    fn nodes_too_far(&self) -> Vec<(u64, Duration)> {
        Vec::new()
    }

    /// Whether ledgers of the group differ, and no majority says whose is right.
    fn ledgers_differ(&self) -> bool {
        false
    }

    /// Whether requests can be admitted, and how well.
    fn health(&self) -> Health {
        Health::Ready
    }
}

/// Returns the name of a degraded mode in headers, metrics and `/health`.
pub fn mode_name(mode: DegradedMode) -> &'static str {
    match mode {
        DegradedMode::FailClosed => "scheduling_fail_closed",
        DegradedMode::FairShare => "scheduling_fair_share",
        DegradedMode::FailOpen => "scheduling_fail_open",
    }
}

/// A board that knows of no limits.
#[derive(Clone, Copy, Debug, Default)]
pub struct Blank;

impl Board for Blank {}

/// The rates that bind a caller.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Rates {
    /// Requests over time.
    pub requests: Option<RateGauge>,
    /// Tokens over time.
    pub tokens: Option<RateGauge>,
}

/// One rate and what is left of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RateGauge {
    /// The most that can be had at once.
    pub limit: u64,
    /// What can be had now.
    pub remaining: u64,
    /// When all of it can be had again.
    pub reset: Duration,
}

/// A pool, its limits and its use.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PoolGauge {
    /// Its label.
    pub pool: String,
    /// Its limits, as the ledger has them.
    pub limits: PoolLimits,
    /// Units of each rate's burst that are taken, over all nodes.
    pub used: ByRate<u64>,
    /// Requests in flight, over all nodes.
    pub in_flight: u64,
}

/// Whether requests can be admitted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Health {
    /// Yes.
    Ready,
    /// Yes, in the degraded mode of this name.
    Degraded(&'static str),
    /// No, for this reason.
    NotReady(&'static str),
}
