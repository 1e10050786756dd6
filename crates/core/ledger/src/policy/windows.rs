//! When the next day, month and quarter of an hour begin: once a majority's wall clocks are past the end of the present ones.

use super::{Plan, Policy};
use crate::entry::Op;
use crate::model::Windows;
use crate::state::State;
use crate::time::Stamp;

/// Windows that one round rolls at the most, when the group was down for long.
const ROLLS_MAX: usize = 400;

/// A node that sent nothing for so long does not count. Every node in contact sends a message at least once a day, when a day ends.
const SILENT_US: u64 = 2 * 86_400_000_000;

impl Policy {
    /// Rolls to what a majority of the group's nodes shows, one window after the other. The first windows of all are there
    /// before any node sends a message.
    pub(super) fn roll(&self, stamp: Stamp, state: &State, plan: &mut Plan) {
        let ledger = state.windows();
        let day = self.agreed(stamp, state, |windows| windows.day);
        let month = self.agreed(stamp, state, |windows| windows.month);
        plan.ops.extend(steps(ledger.day, day).map(|day| Op::RollDay { day }));
        plan.ops.extend(steps(ledger.month, month).map(|month| Op::RollMonth { month }));
        let quarter = self.agreed(stamp, state, |windows| windows.quarter);
        plan.ops.extend((quarter > ledger.quarter).then_some(Op::RollQuarter { quarter }));
    }

    /// The latest window that a majority's clocks have reached; 0 when there is no majority.
    fn agreed(&self, stamp: Stamp, state: &State, window: impl Fn(Windows) -> u64) -> u64 {
        let nodes = state.nodes().filter(|(_, row)| stamp.0 < row.renewed().0.saturating_add(SILENT_US)).count();
        let mut shown: Vec<u64> = self.peers.values().map(|peer| window(peer.windows)).collect();
        shown.sort_unstable_by(|a, b| b.cmp(a));
        shown.get(nodes / 2).copied().unwrap_or(0)
    }
}

fn steps(from: u64, to: u64) -> impl Iterator<Item = u64> {
    (from + 1..=to).take(ROLLS_MAX)
}
