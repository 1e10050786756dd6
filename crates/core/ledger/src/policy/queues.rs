//! The queues of all pools at which somebody waits, and in which of them each request does, so that one is found without a search.

use super::queue::{Queue, Waiter};
use crate::model::{NodeId, PoolId};
use std::collections::BTreeMap;

#[derive(Debug, Default)]
pub(super) struct Queues {
    pub(super) by_pool: BTreeMap<PoolId, Queue>,
    /// By node and number.
    pub(super) places: BTreeMap<(NodeId, u64), PoolId>,
    /// Requests of silent nodes. They get nothing until their node is heard again, and keep their places.
    aside: BTreeMap<(NodeId, u64), Waiter>,
}

impl Queues {
    /// The queue of a pool, if anybody waits in it.
    pub(super) fn get(&self, pool: PoolId) -> Option<&Queue> {
        self.by_pool.get(&pool).filter(|queue| !queue.is_empty())
    }

    /// Pools at which somebody waits, with their queues.
    pub(super) fn iter(&self) -> impl Iterator<Item = (PoolId, &Queue)> {
        self.by_pool.iter().filter(|(_, queue)| !queue.is_empty()).map(|(&pool, queue)| (pool, queue))
    }

    pub(super) fn contains(&self, node: NodeId, seq: u64) -> bool {
        self.places.contains_key(&(node, seq)) || self.aside.contains_key(&(node, seq))
    }

    /// Puts a request into the queue of its pool, which has so many classes.
    pub(super) fn push(&mut self, levels: u8, waiter: Waiter) {
        self.places.insert((waiter.node, waiter.seq), waiter.request.pool);
        self.by_pool.entry(waiter.request.pool).or_insert_with(|| Queue::new(levels)).push(waiter);
    }

    /// Notes on a request that has just come which place it has.
    pub(super) fn note_position(&mut self, node: NodeId, seq: u64) {
        let queue = self.places.get(&(node, seq)).and_then(|pool| self.by_pool.get_mut(pool));
        queue.into_iter().for_each(|queue| queue.note_position(node, seq));
    }

    pub(super) fn remove(&mut self, node: NodeId, seq: u64) -> Option<Waiter> {
        if let Some(waiter) = self.aside.remove(&(node, seq)) {
            return Some(waiter);
        }
        let pool = self.places.remove(&(node, seq))?;
        self.by_pool.get_mut(&pool)?.remove(node, seq)
    }

    /// The requests of a node that is gone.
    pub(super) fn remove_node(&mut self, node: NodeId) -> Vec<Waiter> {
        self.set_aside(node);
        self.take_aside(node)
    }

    /// The requests of a node leave their queues until they are taken back.
    pub(super) fn set_aside(&mut self, node: NodeId) {
        let of_it: Vec<u64> = self.places.range((node, 0)..=(node, u64::MAX)).map(|(&(_, seq), _)| seq).collect();
        for seq in of_it {
            let waiter = self.remove(node, seq);
            self.aside.extend(waiter.map(|waiter| ((node, seq), waiter)));
        }
    }

    /// The requests of a node that were set aside.
    pub(super) fn take_aside(&mut self, node: NodeId) -> Vec<Waiter> {
        self.aside.extract_if((node, 0)..=(node, u64::MAX), |_, _| true).map(|(_, waiter)| waiter).collect()
    }

    /// Forgets queues in which nobody waits any more.
    pub(super) fn forget_empty(&mut self) {
        self.by_pool.retain(|_, queue| !queue.is_empty());
    }
}
