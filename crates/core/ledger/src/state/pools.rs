//! The pools, and an index of them: which hold something that ends with time, or that is shared out. An entry, and every look at what is
//! due, costs by those and not by all pools that there are.
//!
//! The index follows from the rows alone. It is in no snapshot and counts in no digest.

use super::pool::Pool;
use super::table::Table;
use crate::model::{NodeId, PoolId};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;

type Rows = Table<PoolId, Pool, 1>;

/// Pools by their ids.
#[derive(Clone, Debug, Default)]
pub(crate) struct Pools {
    rows: Rows,
    /// Those that may have changed since [`Self::note`].
    changed: Vec<PoolId>,
    index: Index,
    /// The entry that last took the shared ones a step on, and the nodes that were leaving then.
    advanced: Option<(u64, BTreeSet<NodeId>)>,
    /// Shared ones that have changed since.
    stale: BTreeSet<PoolId>,
}

/// Pools by what they hold.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Index {
    /// By node: those of which it holds units that its lease's end takes away, or puts in doubt.
    leased: BTreeMap<NodeId, BTreeSet<PoolId>>,
    /// Those with permits that come back with time.
    returning: BTreeSet<PoolId>,
    /// Those with a mode for times without a majority.
    shared: BTreeSet<PoolId>,
    /// Those of them that change with time alone: what fills is brought to the present by each message of a node.
    shared_filling: BTreeSet<PoolId>,
    /// Those whose provider is left alone, or was until a moment ago.
    resting: BTreeSet<PoolId>,
}

impl Index {
    fn note(&mut self, id: PoolId, pool: Option<&Pool>) {
        let put = |set: &mut BTreeSet<PoolId>, is_in: bool| if is_in { set.insert(id) } else { set.remove(&id) };
        let is_shared = pool.is_some_and(|pool| pool.sharing.mode.is_some());
        put(&mut self.shared, is_shared);
        put(&mut self.resting, pool.is_some_and(Pool::is_resting));
        let fills = pool.is_some_and(|pool| pool.buckets().iter().any(Option::is_some));
        put(&mut self.shared_filling, is_shared && fills);
        put(&mut self.returning, pool.is_some_and(Pool::has_returning));
        let holds = |node: &NodeId| pool.is_some_and(|pool| pool.leases.get(node).is_some_and(|lease| lease.is_held()));
        self.leased.retain(|node, pools| {
            put(pools, holds(node));
            !pools.is_empty()
        });
        for node in pool.iter().flat_map(|pool| pool.leases.keys()).filter(|node| holds(node)) {
            self.leased.entry(*node).or_default().insert(id);
        }
    }

    fn of(rows: &Rows) -> Self {
        let mut index = Self::default();
        rows.iter().for_each(|(&id, pool)| index.note(id, Some(pool)));
        index
    }
}

impl Pools {
    pub(crate) fn get_mut(&mut self, id: &PoolId) -> Option<&mut Pool> {
        if self.changed.last() != Some(id) {
            self.changed.push(*id);
        }
        self.rows.get_mut(id)
    }

    pub(crate) fn insert(&mut self, id: PoolId, pool: Pool) {
        self.changed.push(id);
        self.rows.insert(id, pool);
    }

    pub(crate) fn remove(&mut self, id: &PoolId) {
        self.changed.push(*id);
        self.rows.remove(id);
    }

    /// Every pool. Few entries need that: those with which a node's life or lease ends.
    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = (&PoolId, &mut Pool)> {
        self.changed.extend(self.rows.iter().map(|(&id, _)| id));
        self.rows.iter_mut()
    }

    pub(crate) fn values_mut(&mut self) -> impl Iterator<Item = &mut Pool> {
        self.changed.extend(self.rows.iter().map(|(&id, _)| id));
        self.rows.values_mut()
    }

    /// Changes some pools, and gives how many of them are other than before.
    pub(crate) fn change(&mut self, ids: &[PoolId], change: impl Fn(&mut Pool) -> bool) -> u64 {
        ids.iter().filter(|id| self.get_mut(id).is_some_and(&change)).count() as u64
    }

    pub(crate) fn settle(&mut self) {
        self.rows.settle();
    }

    /// Brings the index to what the pools hold. The reads below go by it.
    pub(crate) fn note(&mut self) {
        for id in self.changed.drain(..) {
            self.index.note(id, self.rows.get(&id));
            if self.index.shared.contains(&id) {
                self.stale.insert(id);
            }
        }
    }

    /// The shared ones that an entry has yet to take a step on: those that changed, and with each new entry those that fill. A step
    /// changes nothing of the others.
    pub(crate) fn lagging(&mut self, index: u64, leaving: &BTreeSet<NodeId>) -> Vec<PoolId> {
        self.note();
        match &self.advanced {
            Some((at, known)) if known == leaving && *at == index => self.stale.iter().copied().collect(),
            Some((_, known)) if known == leaving => self.stale.union(&self.index.shared_filling).copied().collect(),
            _ => self.index.shared.iter().copied().collect(),
        }
    }

    /// They were taken a step on: once is enough, as long as nothing else changes.
    pub(crate) fn note_advanced(&mut self, index: u64, leaving: BTreeSet<NodeId>) {
        self.note();
        self.stale.clear();
        self.advanced = Some((index, leaving));
    }

    /// Whether a node holds units of any pool that its lease's end takes away, or puts in doubt.
    pub(crate) fn are_held_by(&self, node: NodeId) -> bool {
        self.index.leased.contains_key(&node)
    }

    /// Those with permits that come back with time.
    pub(crate) fn returning(&self) -> impl Iterator<Item = (PoolId, &Pool)> {
        self.index.returning.iter().filter_map(|id| Some((*id, self.rows.get(id)?)))
    }

    /// Those whose provider is left alone, or was until a moment ago: nodes admit nothing of them by themselves.
    pub(crate) fn resting(&self) -> impl Iterator<Item = PoolId> {
        self.index.resting.iter().copied()
    }

    /// Those with a mode for times without a majority.
    pub(crate) fn shared(&self) -> impl Iterator<Item = (PoolId, &Pool)> {
        self.index.shared.iter().filter_map(|id| Some((*id, self.rows.get(id)?)))
    }

    /// Whether tests may look at all of them with each entry.
    #[cfg(test)]
    pub(crate) fn are_few(&self) -> bool {
        self.rows.len() <= 32
    }

    /// Whether the index is what the pools make it.
    #[cfg(test)]
    pub(crate) fn is_noted(&self) -> bool {
        self.changed.is_empty() && self.index == Index::of(&self.rows)
    }
}

impl Deref for Pools {
    type Target = Rows;

    fn deref(&self) -> &Rows {
        &self.rows
    }
}

/// Pools are equal when their rows are.
impl PartialEq for Pools {
    fn eq(&self, other: &Self) -> bool {
        self.rows == other.rows
    }
}

impl Eq for Pools {}

/// Shape: that of their table.
impl Serialize for Pools {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.rows.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Pools {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let rows = Rows::deserialize(deserializer)?;
        let index = Index::of(&rows);
        Ok(Self { rows, index, ..Self::default() })
    }
}
