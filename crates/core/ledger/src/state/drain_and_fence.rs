//! Nodes that leave: drained by an operator while they run, or fenced once they are gone.
//!
//! A drained node is given nothing to keep: no slices, no share. What reaches it is still served, request by request, so that
//! nobody is refused because an operator works on it. With a fence an operator confirms that a process is gone, and the calls that it
//! had upstream with it: what it held is free at once, and not after its longest request.

use super::node::NodeRow;
use super::{Pool, State};
use crate::entry::Outcome;
use crate::model::{Epoch, Incarnation, NodeId};
use crate::time::LEASE_US;

/// How a node takes part.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeStatus {
    /// As every other.
    Active,
    /// It gives back what it has.
    Draining,
    /// It has given back everything.
    Drained,
    /// Its process is gone, as an operator has confirmed.
    Fenced,
}

impl NodeRow {
    /// Whether it is given nothing to keep.
    pub(crate) fn is_leaving(&self) -> bool {
        self.draining || self.fenced
    }
}

impl State {
    /// Has a node give back what it holds and take nothing new, or ends that. It outlives the node's process.
    pub(crate) fn drain(&mut self, node: NodeId, on: bool) -> Outcome {
        let Some(row) = self.nodes.get_mut(&node).filter(|row| row.draining != on) else { return Outcome::Nothing };
        row.draining = on;
        self.reshare();
        Outcome::Done
    }

    /// Frees what a lost process held. Nothing happens while its lease may be in force: the process may use it (rule l).
    pub(crate) fn fence(&mut self, node: NodeId, incarnation: Incarnation) -> Outcome {
        let ended = |row: &NodeRow| self.stamp.0 >= row.renewed.0 + LEASE_US || !self.rules.fences_wait;
        let is_gone = |row: &NodeRow| row.incarnation == incarnation && !row.fenced && ended(row);
        if !self.nodes.get(&node).is_some_and(is_gone) {
            return Outcome::Nothing;
        }
        let Some(old) = self.nodes.remove(&node) else { return Outcome::Nothing };
        let mut row = NodeRow {
            epoch: Epoch(old.epoch.0 + 1),
            draining: old.draining,
            fenced: true,
            ..NodeRow::new(incarnation, old.boot_id.clone(), old.life, old.renewed)
        };
        row.losses = self.lose(node, old, true);
        self.nodes.insert(node, row);
        for id in self.pools.shared().map(|(id, _)| id).collect::<Vec<_>>() {
            self.pools.get_mut(&id).into_iter().for_each(|pool| _ = pool.sharing.shares.remove(&node));
        }
        self.reshare();
        Outcome::Done
    }

    /// Whether a node is given nothing to keep.
    pub fn is_leaving(&self, node: NodeId) -> bool {
        self.nodes.get(&node).is_some_and(NodeRow::is_leaving)
    }

    /// How a node takes part; none of one that the ledger does not know.
    pub fn node_status(&self, node: NodeId) -> Option<NodeStatus> {
        let row = self.nodes.get(&node)?;
        Some(match (row.fenced, row.draining) {
            (true, _) => NodeStatus::Fenced,
            (false, false) => NodeStatus::Active,
            (false, true) if self.holds_anything(node, row) => NodeStatus::Draining,
            (false, true) => NodeStatus::Drained,
        })
    }

    fn holds_anything(&self, node: NodeId, row: &NodeRow) -> bool {
        let runs = |pool: &Pool| pool.leases.get(&node).is_some_and(|lease| lease.permits.out() > 0);
        !row.open.is_empty()
            || self.holds_units(node, row)
            || self.pools.returning().any(|(_, pool)| runs(pool))
            || self.pools.shared().any(|(_, pool)| pool.sharing.shares.contains_key(&node))
    }
}
