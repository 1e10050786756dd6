//! Simulates wall clocks and changes of membership, and checks that days end neither early nor late.

use super::*;

/// The interval at which a node reads its wall clock, as the gateway does even when it is idle.
const TICK_US: u64 = 250_000;

/// The time at which the voters start to change. By then, every node has registered in the ledger.
const CHANGES_FROM_US: u64 = 3_000_000;

/// The time after the last fault within which the cluster must have a leader again.
const RECOVERY_US: u64 = 5_000_000;

/// The time within which the ledger must start a day that every correct clock shows.
const LATE_US_MAX: u64 = 1_500_000;

/// The history of a cluster's voters. Every node runs from the start, and is a learner until it becomes a voter.
#[derive(Clone, Copy, Debug)]
pub(in super::super) struct Membership {
    /// The successive sets of voters. A node that stops being a voter never runs again.
    pub(in super::super) voters: &'static [&'static [usize]],
    /// The nodes whose wall clocks are two days ahead.
    pub(in super::super) wrong_clocks: &'static [usize],
}

impl World {
    /// Returns the windows on a node's wall clock. A day lasts five seconds, and the month never ends.
    pub(super) fn wall_windows(&self, node: usize) -> Windows {
        let is_wrong = self.setup.membership.is_some_and(|membership| membership.wrong_clocks.contains(&node));
        // Correct clocks differ by tenths of a second.
        let wall = self.now + 100_000 * node as u64 + if is_wrong { 2 * DAY_US } else { 0 };
        Windows { day: 1 + wall / DAY_US, month: 1, quarter: 4 + wall / QUARTER_US }
    }

    pub(super) fn tick(&mut self) {
        self.change_voters();
        for node in 0..self.nodes.len() {
            self.poll_at(node, self.nodes[node].life, self.now);
        }
        self.check_day();
        self.after(TICK_US, Event::Tick);
    }

    /// Moves to the next set of voters, once all of them have the committed log.
    fn change_voters(&mut self) {
        let next = self.setup.membership.and_then(|membership| membership.voters.get(self.report.voter_changes + 1));
        let has_log = |node: &usize| self.nodes[*node].received >= self.committed;
        let Some(next) = next.filter(|next| self.now >= CHANGES_FROM_US && next.iter().all(has_log)) else { return };
        self.report.voter_changes += 1;
        for node in std::mem::replace(&mut self.voters, next.to_vec()) {
            if !next.contains(&node) {
                self.removed.insert(node);
                self.nodes[node].crash();
            }
        }
        self.after(100_000, Event::Elect);
    }

    fn check_day(&mut self) {
        let day = self.nodes[self.leader].state.windows().day;
        let latest_correct_clock = self.now + 100_000 * self.nodes.len() as u64;
        if day > 1 + latest_correct_clock / DAY_US {
            self.report.broken.get_or_insert(format!("day {day} started early, at {} us", self.now));
        }
        if self.now > self.setup.busy_us + RECOVERY_US && day < 1 + (self.now - LATE_US_MAX) / DAY_US {
            self.report.broken.get_or_insert(format!("day {day} has not ended at {} us", self.now));
        }
    }
}
