//! The cluster-wide usage of each pool, which is the set of rate and concurrency limits of a model or target.
//!
//! Nodes lease a pool's capacity in advance, and every copy of the ledger records those leases. Only a node itself
//! knows how much of its lease is unspent, so nodes query each other in order to show the same numbers.

use super::rate_history::RateHistory;
use crate::peers::{self, LeasedCapacityCall};
use base::clock;
use engine::admission::clock_now;
use engine::admission::waiting::SharedAdmission;
use ledger::holder::HeldCapacity;
use ledger::model::{ByRate, PoolId};
use ledger::state::{BucketView, PoolView};
use parking_lot::Mutex;
use raft::Leader;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The maximum time that another node can take to respond. The measured network round-trip time to that node is added.
const PEER_TIMEOUT: Duration = Duration::from_millis(250);
/// The time for which the other nodes' reports of their leased capacity are reused before the nodes are queried again.
const CACHE_TTL: Duration = Duration::from_millis(200);

/// The number of pools (models or targets with limits) to read from the replicated state at a time. Reads are batched
/// because each read blocks the node from applying Raft log entries.
const READ_BATCH_SIZE: usize = 256;

type LeasesByPool = BTreeMap<PoolId, HeldCapacity>;

/// The cluster-wide usage of the rate and concurrency limits of one pool (a model or target).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct PoolUsage {
    /// The usage of each rate limit, or `None` for a rate that is unlimited.
    pub rates: ByRate<Option<u64>>,
    /// The number of requests in flight.
    pub in_flight: u64,
}

/// Tracks the cluster-wide usage of each model's limits. Nodes reserve (lease) capacity ahead of their requests, so the
/// other nodes are queried to learn how much of that capacity they have used.
#[derive(Debug)]
pub(crate) struct ClusterUsage {
    shared: Arc<SharedAdmission>,
    leader: Leader,
    /// The leased capacity of each model or target, as the other nodes last reported it.
    peer_leases: Mutex<Arc<LeasesByPool>>,
    /// The time at which the other nodes were last queried, or `None` before the first query. The lock is held during a
    /// query, so that only one query runs at a time.
    last_query: tokio::sync::Mutex<Option<Duration>>,
    pub(super) history: Mutex<RateHistory>,
}

impl ClusterUsage {
    pub(crate) fn new(shared: Arc<SharedAdmission>, leader: Leader) -> Self {
        Self {
            shared,
            leader,
            peer_leases: Mutex::default(),
            last_query: Default::default(),
            history: Mutex::default(),
        }
    }

    /// Returns the capacity that this node has reserved (leased) from the limits of each model or target.
    fn local_leases(&self) -> LeasesByPool {
        self.shared.lock().holder.held_capacity(clock_now())
    }

    /// Returns the capacity that all nodes together have reserved (leased) from the limits of each model or target. The
    /// other nodes' part comes from their last reports.
    pub(crate) fn total_leases(&self) -> LeasesByPool {
        let mut all = self.local_leases();
        let others = self.peer_leases.lock().clone();
        add_leases(&mut all, &others);
        all
    }

    /// Queries the other nodes for their leased capacity, unless their last reports are younger than `CACHE_TTL`.
    pub(crate) async fn refresh(&self) {
        let mut last_query = self.last_query.lock().await;
        if last_query.is_some_and(|at| clock::boot() < at + CACHE_TTL) {
            return;
        }
        let mut all = LeasesByPool::new();
        for (id, rows) in peers::query_all(&self.leader, LeasedCapacityCall, PEER_TIMEOUT).await {
            let leases = rows.and_then(|rows| decode(&rows)).unwrap_or_else(|| self.estimate_leases(id));
            add_leases(&mut all, &leases);
        }
        *self.peer_leases.lock() = Arc::new(all);
        *last_query = Some(clock::boot());
    }

    /// Estimates the leased capacity of the unresponsive node `node` from the replicated state. To be conservative, it
    /// assumes that the node is using all concurrency slots granted to it and has spent all of its rate limit capacity.
    fn estimate_leases(&self, node: u64) -> LeasesByPool {
        let mut leases = LeasesByPool::new();
        let mut last = None;
        loop {
            let stamp = self.leader.ledger_time();
            let read = |state: &ledger::state::State| state.pools_after(last, READ_BATCH_SIZE, stamp, node_id(node));
            let portion = self.leader.with_state(read);
            let Some((end, _)) = portion.last() else { return leases };
            last = Some(end.id);
            let leased = portion.iter().filter(|(_, permits)| *permits > 0);
            leases.extend(
                leased.map(|(pool, permits)| (pool.id, HeldCapacity { in_use: *permits, ..HeldCapacity::default() })),
            );
        }
    }

    /// Returns the capacity that this node has leased, encoded for other nodes as one row of numbers per pool.
    pub(crate) fn encode_local_leases(&self) -> Vec<Vec<u64>> {
        encode(&self.local_leases())
    }
}

fn node_id(id: u64) -> ledger::model::NodeId {
    ledger::model::NodeId(id)
}

fn add_leases(all: &mut LeasesByPool, more: &LeasesByPool) {
    for (&id, leased) in more {
        let known = all.entry(id).or_default();
        *known = known.plus(*leased);
    }
}

/// Computes the cluster-wide usage of a model's or target's limits. It combines `pool`, the limits' replicated state,
/// with `leased`, the capacity that nodes have reserved ahead of their requests.
pub(crate) fn pool_usage(pool: &PoolView, leased: HeldCapacity) -> PoolUsage {
    let buckets = [pool.tokens, pool.requests, pool.input_tokens, pool.output_tokens];
    let used = |kind: usize, bucket: BucketView| {
        bucket.limit.burst.saturating_sub(bucket.level + leased.unspent[kind]) + leased.used_from_share[kind]
    };
    PoolUsage {
        rates: std::array::from_fn(|kind| buckets[kind].map(|bucket| used(kind, bucket))),
        in_flight: leased.in_use,
    }
}

/// Encodes a node's leased capacity as one row of numbers for each pool (a model or target).
///
/// A row contains the pool ID, the number of requests in flight, the `unspent` value of each rate limit, and the
/// `used_from_share` value of each rate limit. Later releases may append more numbers.
fn encode(held: &LeasesByPool) -> Vec<Vec<u64>> {
    let row = |(id, held): (&PoolId, &HeldCapacity)| {
        let numbers = [u64::from(id.0), held.in_use].into_iter().chain(held.unspent).chain(held.used_from_share);
        numbers.collect()
    };
    held.iter().map(row).collect()
}

fn decode(rows: &[Vec<u64>]) -> Option<LeasesByPool> {
    let row = |row: &Vec<u64>| {
        let &[id, in_use, a, b, c, d, e, f, g, h, ..] = &row[..] else { return None };
        Some((
            PoolId(u32::try_from(id).ok()?),
            HeldCapacity { in_use, unspent: [a, b, c, d], used_from_share: [e, f, g, h] },
        ))
    };
    rows.iter().map(row).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_nodes_held_capacity_round_trips() {
        let held = HeldCapacity { in_use: 3, unspent: [1, 2, 3, 4], used_from_share: [5, 6, 7, 8] };
        let all =
            LeasesByPool::from([(PoolId(7), held), (PoolId(9), HeldCapacity { in_use: 1, ..HeldCapacity::default() })]);
        assert_eq!(decode(&encode(&all)), Some(all));
        assert_eq!(decode(&[vec![1, 2]]), None);
    }
}
