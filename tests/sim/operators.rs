//! A simulated operator who drains nodes, cancels drains and fences dead nodes. The real ledger decides the effects.

use super::world::World;
use crate::entry::Op;
use crate::model::NodeId;

impl World {
    /// Performs an operator action on a node.
    pub(super) fn operate(&mut self, victim: usize) {
        let node = NodeId(victim as u64);
        let this = &self.nodes[victim];
        if this.alive || this.reboots {
            let on = self.chance.per_mille(500);
            self.ops_received.push(Op::Drain { node, on, by: "operator".into() });
            return;
        }
        // The process is dead and its connections are closed. It may restart at any time, and must then query the
        // ledger for its share.
        let Some(who) = self.nodes[self.leader()].state.lease_id(node) else { return };
        self.nodes[victim].asks_first = true;
        self.ops_received.push(Op::Fence { node, incarnation: who.incarnation, by: "operator".into() });
    }
}
