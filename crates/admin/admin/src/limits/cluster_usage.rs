//! What all nodes together use of each pool. Every node's copy of the ledger says what others were leased; what they have left of it, they
//! say when they are asked, so that a number is the same on every node.

use crate::peers;
use base::clock;
use engine::admission::clock_now;
use engine::admission::waiting::SharedAdmission;
use ledger::holder::Held;
use ledger::model::{ByRate, PoolId};
use ledger::state::{BucketView, PoolView};
use raft::{Leader, SettingsMessage};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

/// As what nodes ask each other, among the settings that they give each other.
const HELD: &str = "capacity/held";
/// The maximum time that another node can take to respond. The exchange adds the measured round trip.
const WITHIN: Duration = Duration::from_millis(250);
/// How long an answer is good.
const FRESH_FOR: Duration = Duration::from_millis(200);

/// Pools that are read at once: meanwhile no entry is applied.
const READ_AT_ONCE: usize = 256;

type ByPool = BTreeMap<PoolId, Held>;

/// What is used of a pool.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct PoolUse {
    /// Of each rate, where it is limited.
    pub rates: ByRate<Option<u64>>,
    /// Requests in flight.
    pub in_flight: u64,
}

/// What the nodes hold.
#[derive(Debug)]
pub(crate) struct ClusterUse {
    shared: Arc<SharedAdmission>,
    leader: Leader,
    /// Of the other nodes, as they said it last.
    others: Mutex<Arc<ByPool>>,
    /// When they were asked; held by whoever asks them.
    asked: tokio::sync::Mutex<Option<Duration>>,
}

impl ClusterUse {
    pub(crate) fn new(shared: Arc<SharedAdmission>, leader: Leader) -> Self {
        Self { shared, leader, others: Mutex::default(), asked: tokio::sync::Mutex::default() }
    }

    /// What this node holds.
    fn own(&self) -> ByPool {
        self.shared.lock().holder.held(clock_now())
    }

    /// What all nodes hold together.
    pub(crate) fn held(&self) -> ByPool {
        let mut all = self.own();
        let others = self.others.lock().unwrap_or_else(PoisonError::into_inner).clone();
        add(&mut all, &others);
        all
    }

    /// Asks the other nodes, unless they were asked a moment ago.
    pub(crate) async fn refresh(&self) {
        let mut asked = self.asked.lock().await;
        if asked.is_some_and(|at| clock::boot() < at + FRESH_FOR) {
            return;
        }
        let mut all = ByPool::new();
        for (id, rows) in peers::ask::<Vec<Vec<u64>>>(&self.leader, HELD, WITHIN).await {
            // A build of before knows nothing of this.
            let held = rows.and_then(|rows| read(&rows)).unwrap_or_else(|| self.leased_to(id));
            add(&mut all, &held);
        }
        *self.others.lock().unwrap_or_else(PoisonError::into_inner) = Arc::new(all);
        *asked = Some(clock::boot());
    }

    /// What a node that does not answer has, as far as the ledger knows: all its permits may be in use, and its unspent units burn.
    fn leased_to(&self, node: u64) -> ByPool {
        let (mut held, mut last) = (ByPool::new(), None);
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

    /// Answers another node that asks what this one holds; none where it asks for something else.
    pub(crate) fn asked(&self, message: &SettingsMessage) -> Option<SettingsMessage> {
        peers::asked(message, HELD).map(|name| peers::answer(name, &written(&self.own())))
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

/// What is used of a pool of which the nodes hold this.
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

/// A row for each pool: its id, requests in flight, then of each rate what is unspent, and what is used of the share. Later builds may write
/// longer rows.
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
    fn what_a_node_holds_is_read_as_it_was_written() {
        let held = Held { in_use: 3, unspent: [1, 2, 3, 4], of_share: [5, 6, 7, 8] };
        let all = ByPool::from([(PoolId(7), held), (PoolId(9), Held { in_use: 1, ..Held::default() })]);
        assert_eq!(read(&written(&all)), Some(all));
        assert_eq!(read(&[vec![1, 2]]), None);
    }
}
