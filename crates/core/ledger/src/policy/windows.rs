//! Rollover of quota windows. A new day, month or quarter hour starts once the wall clocks of a majority of the voters
//! have reached it.

use super::{Plan, Policy};
use crate::entry::Op;
use crate::model::{NodeId, Windows};
use crate::state::State;

/// The maximum number of days or months by which one log entry advances the quota windows. It bounds the size of the
/// entry when the cluster catches up after a long downtime.
const ROLLS_MAX: usize = 400;

impl Policy {
    /// Sets the cluster's current voters, whose wall clocks decide when a quota window ends. The ledger's list of nodes
    /// cannot replace them, because it also contains nodes that were removed or lost.
    pub fn set_voters(&mut self, voters: Vec<NodeId>) {
        self.voters = voters;
    }

    /// Adds operations to `plan` that advance the ledger's day, month and quarter hour to the values that a majority of
    /// the voters' wall clocks report. Days and months advance one step per operation. This function does not set the
    /// initial values, which exist before any node sends a message.
    pub(super) fn propose_window_rollovers(&self, state: &State, plan: &mut Plan) {
        let ledger = state.windows();
        let day = self.majority_window(|windows| windows.day);
        let month = self.majority_window(|windows| windows.month);
        plan.ops.extend(rollover_steps(ledger.day, day).map(|day| Op::RollDay { day }));
        plan.ops.extend(rollover_steps(ledger.month, month).map(|month| Op::RollMonth { month }));
        let quarter = self.majority_window(|windows| windows.quarter);
        plan.ops.extend((quarter > ledger.quarter).then_some(Op::RollQuarter { quarter }));
    }

    /// Returns the latest day, month or quarter hour, as selected by `window`, that the wall clocks of a majority of
    /// the voters have reached. Returns 0 if too few voters have reported.
    fn majority_window(&self, window: impl Fn(Windows) -> u64) -> u64 {
        let peers = self.voters.iter().filter_map(|voter| self.peers.get(voter));
        let mut reported: Vec<u64> = peers.map(|peer| window(peer.windows)).collect();
        reported.sort_unstable_by(|a, b| b.cmp(a));
        reported.get(self.voters.len() / 2).copied().unwrap_or(0)
    }
}

fn rollover_steps(from: u64, to: u64) -> impl Iterator<Item = u64> {
    (from + 1..=to).take(ROLLS_MAX)
}
