//! Read-only views of this node's queues, for operators and metrics.
//!
//! This code is not on the request path. Batch lines are excluded because they are expected to wait.

use super::SharedAdmission;
use crate::admission::limit_status::Queue;
use base::clock;
use ledger::model::{KeyId, PoolId, Priority, Scope};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The requests of one API key that are queued for one pool.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WaitingKey {
    /// The pool's name.
    pub pool: Arc<str>,
    /// The API key's ID.
    pub key: KeyId,
    /// The number of queued requests.
    pub requests: u64,
    /// The time that the oldest request has waited, in microseconds.
    pub longest_us: u64,
}

impl SharedAdmission {
    /// Returns the number of requests queued on this node at each priority level.
    pub fn queued_by_priority(&self) -> Vec<u64> {
        let state = self.lock();
        let mut waiting = Vec::new();
        for (&(_, priority), &depth) in
            state.queue_depths.iter().filter(|((_, priority), _)| *priority != Priority::BATCH.0)
        {
            let index = usize::from(priority);
            if waiting.len() <= index {
                waiting.resize(index + 1, 0);
            }
            waiting[index] += depth as u64;
        }
        waiting
    }

    /// Returns the number of requests queued on this node for one pool.
    pub fn queued_for_pool(&self, pool: PoolId) -> u64 {
        let state = self.lock();
        state.queue_depths.range((pool, 0)..(pool, Priority::BATCH.0)).map(|(_, &depth)| depth as u64).sum()
    }

    /// Returns this node's queue for each pool, longest first.
    pub fn queues(&self) -> Vec<Queue> {
        let queue =
            |(pool, (), requests, longest_us)| Queue { pool, requests, longest: Duration::from_micros(longest_us) };
        self.group_queued(|_| ()).map(queue).collect()
    }

    /// Returns the requests queued on this node, grouped by pool and API key. The largest group comes first.
    pub(in crate::admission) fn waiting_keys(&self) -> Vec<WaitingKey> {
        let groups = self.group_queued(|caller| caller?.key());
        groups
            .filter_map(|(pool, key, requests, longest_us)| Some(WaitingKey { pool, key: key?, requests, longest_us }))
            .collect()
    }

    /// Groups the queued requests, except those with the batch priority, by pool and by the result of `group_by`,
    /// largest group first. `group_by` receives each request's caller.
    ///
    /// Each item is `(pool name, grouping value, number of requests, longest wait in microseconds)`.
    fn group_queued<T: Ord>(
        &self,
        group_by: impl Fn(Option<Scope>) -> T,
    ) -> impl Iterator<Item = (Arc<str>, T, u64, u64)> {
        let state = self.lock();
        let now_us = clock::boot_us();
        let waiters: Vec<_> = state
            .waiters
            .values()
            .filter(|one| one.queue_key.1 != Priority::BATCH.0)
            .map(|one| (one.queue_key.0, one.caller, one.since_us))
            .collect();
        let is_waited_for = |id: PoolId| state.queue_depths.range((id, 0)..=(id, u8::MAX)).next().is_some();
        // There can be ten thousand pools, so skip the scan when no request is queued.
        let names = state.pool_ids.iter().take_while(|_| !waiters.is_empty()).filter(|(_, id)| is_waited_for(**id));
        let names: BTreeMap<PoolId, Arc<str>> = names.map(|(name, id)| (*id, name.clone())).collect();
        drop(state);
        let mut groups: BTreeMap<(Arc<str>, T), (u64, u64)> = BTreeMap::new();
        for (id, caller, since_us) in waiters {
            let Some(pool) = names.get(&id) else { continue };
            let (requests, longest_us) = groups.entry((pool.clone(), group_by(caller))).or_default();
            (*requests, *longest_us) = (*requests + 1, now_us.saturating_sub(since_us).max(*longest_us));
        }
        let mut groups: Vec<_> = groups.into_iter().collect();
        groups.sort_by_key(|(_, (requests, _))| Reverse(*requests));
        groups.into_iter().map(|((pool, common), (requests, longest_us))| (pool, common, requests, longest_us))
    }
}
