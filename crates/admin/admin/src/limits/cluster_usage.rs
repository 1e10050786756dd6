//! The cluster-wide usage of each pool.
//!
//! Every copy of the ledger records the capacity that was leased to each node. Nodes report the unspent part of their
//! leases on request, so that all nodes show the same numbers.

use crate::peers::{self, PeerCall};
use base::clock;
use engine::admission::clock_now;
use engine::admission::waiting::SharedAdmission;
use ledger::holder::Held;
use ledger::model::{ByRate, PoolId};
use ledger::state::{BucketView, PoolView};
use parking_lot::Mutex;
use raft::Leader;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The maximum time that another node can take to respond. The exchange adds the measured round trip.
const WITHIN: Duration = Duration::from_millis(250);
/// The time for which the other nodes' responses are reused.
const FRESH_FOR: Duration = Duration::from_millis(200);

/// The number of pools that are read in one batch. No log entry is applied during the read.
const READ_AT_ONCE: usize = 256;

type ByPool = BTreeMap<PoolId, Held>;

/// The usage of a pool.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct PoolUse {
    /// The usage of each rate limit, or `None` for a rate that is unlimited.
    pub rates: ByRate<Option<u64>>,
    /// The number of requests in flight.
    pub in_flight: u64,
}

/// The capacity that the nodes of the cluster hold.
#[derive(Debug)]
pub(crate) struct ClusterUse {
    shared: Arc<SharedAdmission>,
    leader: Leader,
    /// The capacity that the other nodes last reported.
    others: Mutex<Arc<ByPool>>,
    /// The time at which the other nodes were last queried. The lock is held during a query.
    asked: tokio::sync::Mutex<Option<Duration>>,
}

impl ClusterUse {
    pub(crate) fn new(shared: Arc<SharedAdmission>, leader: Leader) -> Self {
        Self { shared, leader, others: Mutex::default(), asked: tokio::sync::Mutex::default() }
    }

    /// Returns the capacity that this node holds.
    fn own(&self) -> ByPool {
        self.shared.lock().holder.held(clock_now())
    }

    /// Returns the total capacity that all nodes hold.
    pub(crate) fn held(&self) -> ByPool {
        let mut all = self.own();
        let others = self.others.lock().clone();
        add(&mut all, &others);
        all
    }

    /// Queries the other nodes, unless their last responses are still fresh.
    pub(crate) async fn refresh(&self) {
        let mut asked = self.asked.lock().await;
        if asked.is_some_and(|at| clock::boot() < at + FRESH_FOR) {
            return;
        }
        let mut all = ByPool::new();
        for (id, rows) in peers::ask::<Vec<Vec<u64>>>(&self.leader, PeerCall::LeasedCapacity, WITHIN).await {
            // Older builds do not support this request.
            let held = rows.and_then(|rows| read(&rows)).unwrap_or_else(|| self.leased_to(id));
            add(&mut all, &held);
        }
        *self.others.lock() = Arc::new(all);
        *asked = Some(clock::boot());
    }

    /// Estimates an unresponsive node's capacity from the ledger. All its permits may be in use, and its unspent units
    /// count as lost.
    fn leased_to(&self, node: u64) -> ByPool {
        let mut held = ByPool::new();
        let mut last = None;
        loop {
            let stamp = self.leader.stamp();
            let read = |state: &ledger::state::State| state.pools_behind(last, READ_AT_ONCE, stamp, node_id(node));
            let portion = self.leader.with_state(read);
            let Some((end, _)) = portion.last() else { return held };
            last = Some(end.id);
            let leased = portion.iter().filter(|(_, permits)| *permits > 0);
            held.extend(leased.map(|(pool, permits)| (pool.id, Held { in_use: *permits, ..Held::default() })));
        }
    }

    /// Returns the capacity that this node holds, in the format that is sent to peers.
    pub(crate) fn local_rows(&self) -> Vec<Vec<u64>> {
        written(&self.own())
    }
}

fn node_id(id: u64) -> ledger::model::NodeId {
    ledger::model::NodeId(id)
}

fn add(all: &mut ByPool, more: &ByPool) {
    for (&id, held) in more {
        let known = all.entry(id).or_default();
        *known = known.and(*held);
    }
}

/// Computes a pool's usage, given the capacity that the nodes hold.
pub(crate) fn pool_use(pool: &PoolView, held: Held) -> PoolUse {
    let buckets = [pool.tokens, pool.requests, pool.input_tokens, pool.output_tokens];
    let used = |kind: usize, bucket: BucketView| {
        bucket.limit.burst.saturating_sub(bucket.level + held.unspent[kind]) + held.of_share[kind]
    };
    PoolUse {
        rates: std::array::from_fn(|kind| buckets[kind].map(|bucket| used(kind, bucket))),
        in_flight: held.in_use,
    }
}

/// Encodes the held capacity as one row per pool.
///
/// A row contains the pool ID, the requests in flight, the unspent units of each rate, and the used share of each rate.
/// Later builds may write longer rows.
fn written(held: &ByPool) -> Vec<Vec<u64>> {
    let row = |(id, held): (&PoolId, &Held)| {
        let numbers = [u64::from(id.0), held.in_use].into_iter().chain(held.unspent).chain(held.of_share);
        numbers.collect()
    };
    held.iter().map(row).collect()
}

fn read(rows: &[Vec<u64>]) -> Option<ByPool> {
    let row = |row: &Vec<u64>| {
        let &[id, in_use, a, b, c, d, e, f, g, h, ..] = &row[..] else { return None };
        Some((PoolId(u32::try_from(id).ok()?), Held { in_use, unspent: [a, b, c, d], of_share: [e, f, g, h] }))
    };
    rows.iter().map(row).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_nodes_held_capacity_round_trips() {
        let held = Held { in_use: 3, unspent: [1, 2, 3, 4], of_share: [5, 6, 7, 8] };
        let all = ByPool::from([(PoolId(7), held), (PoolId(9), Held { in_use: 1, ..Held::default() })]);
        assert_eq!(read(&written(&all)), Some(all));
        assert_eq!(read(&[vec![1, 2]]), None);
    }
}
