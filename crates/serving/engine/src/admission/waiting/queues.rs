//! Who waits at this node, for operators and metrics. It only reads, and is on no request's way. Lines of batches are left out: they are meant
//! to wait.

use super::SharedAdmission;
use crate::board::Queue;
use base::clock;
use ledger::model::{PoolId, Priority, Scope};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The requests of one key that wait for one pool.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WaitingKey {
    /// The pool's name.
    pub pool: Arc<str>,
    /// The key's id.
    pub key: [u8; 16],
    /// How many.
    pub requests: u64,
    /// How long the first of them has waited.
    pub longest_us: u64,
}

impl SharedAdmission {
    /// Requests that wait at this node, by priority.
    pub fn waiting(&self) -> Vec<u64> {
        let state = self.lock();
        let mut waiting = Vec::new();
        for (&(_, priority), &depth) in state.depths.iter().filter(|((_, priority), _)| *priority != Priority::GAPS.0) {
            let index = usize::from(priority);
            if waiting.len() <= index {
                waiting.resize(index + 1, 0);
            }
            waiting[index] += depth as u64;
        }
        waiting
    }

    /// Requests that wait at this node for one pool.
    pub fn waiting_at(&self, pool: PoolId) -> u64 {
        let state = self.lock();
        state.depths.range((pool, 0)..(pool, Priority::GAPS.0)).map(|(_, &depth)| depth as u64).sum()
    }

    /// Requests that wait at this node, by pool; the longest queue first.
    pub fn queues(&self) -> Vec<Queue> {
        let queue =
            |(pool, (), requests, longest_us)| Queue { pool, requests, longest: Duration::from_micros(longest_us) };
        self.by_pool_and(|_| ()).map(queue).collect()
    }

    /// Requests that wait at this node, by pool and key; who has most first.
    pub(in crate::admission) fn waiting_keys(&self) -> Vec<WaitingKey> {
        let groups = self.by_pool_and(|caller| caller.map(|key| key.id));
        groups
            .filter_map(|(pool, key, requests, longest_us)| Some(WaitingKey { pool, key: key?, requests, longest_us }))
            .collect()
    }

    /// Groups those who wait: the pool, what they have in common, how many they are, and how long the first has waited. The largest comes first.
    fn by_pool_and<T: Ord>(&self, of: impl Fn(Option<Scope>) -> T) -> impl Iterator<Item = (Arc<str>, T, u64, u64)> {
        let (state, now_us) = (self.lock(), clock::boot_us());
        let waiters: Vec<_> = state
            .waiters
            .values()
            .filter(|one| one.at.1 != Priority::GAPS.0)
            .map(|one| (one.at.0, one.caller, one.since_us))
            .collect();
        let is_waited_for = |id: PoolId| state.depths.range((id, 0)..=(id, u8::MAX)).next().is_some();
        // Of ten thousand pools none is looked at while nobody waits.
        let names = state.names.iter().take_while(|_| !waiters.is_empty()).filter(|(_, id)| is_waited_for(**id));
        let names: BTreeMap<PoolId, Arc<str>> = names.map(|(name, id)| (*id, name.clone())).collect();
        drop(state);
        let mut groups: BTreeMap<(Arc<str>, T), (u64, u64)> = BTreeMap::new();
        for (id, caller, since_us) in waiters {
            let Some(pool) = names.get(&id) else { continue };
            let (requests, longest_us) = groups.entry((pool.clone(), of(caller))).or_default();
            (*requests, *longest_us) = (*requests + 1, now_us.saturating_sub(since_us).max(*longest_us));
        }
        let mut groups: Vec<_> = groups.into_iter().collect();
        groups.sort_by_key(|(_, (requests, _))| Reverse(*requests));
        groups.into_iter().map(|((pool, common), (requests, longest_us))| (pool, common, requests, longest_us))
    }
}
