//! Checks throughput by injecting one fault at a time and measuring the pool's token utilization after each fault.

use super::*;

/// The interval between faults.
const EVERY_US: u64 = 15_000_000;

/// The time within which every fault ends.
const OVER_AFTER_US: u64 = 5_000_000;

/// The traffic, expressed as time, that a fault may lose once if a majority survives.
///
/// This covers the time until a new leader is elected or an unresponsive node loses its lease.
const LOST_US: u64 = 1_000_000;

/// A fault in a run that measures throughput.
#[derive(Clone, Copy, Debug)]
pub(super) struct Strike {
    at: u64,
    /// Whether a majority keeps running during the fault. If so, delayed requests are served soon afterward.
    is_survived: bool,
}

impl World {
    /// Injects a fault into one node or all nodes, and schedules the next fault for after the recovery.
    pub(super) fn strike(&mut self) {
        let leader = self.leader;
        let nodes = self.setup.nodes;
        let victim = self.chance.between(0, nodes as u64 - 1) as usize;
        let kind = self.chance.between(0, 4);
        let soon = 300_000;
        match kind {
            0 => (0..nodes).for_each(|node| self.crash(node, soon)),
            1 => self.crash(leader, soon),
            2 => self.crash(victim, 4_000_000),
            3 => self.nodes[victim].paused_until = self.now + self.chance.between(50_000, 4_000_000),
            _ => {
                (0..nodes).filter(|&other| other != victim).for_each(|other| {
                    self.blocked.extend([(victim, other), (other, victim)]);
                });
                let lasts = self.chance.between(100_000, 4_000_000);
                self.after(lasts, Event::Heal);
            }
        }
        self.strikes.push(Strike { at: self.now, is_survived: kind != 0 && nodes > 1 });
        self.after(1_300_000, Event::Elect);
        self.after(EVERY_US, Event::Fault);
    }

    /// Returns the lowest percentage of the allowed rate that was served after any fault. If a majority survived, the
    /// period that includes the fault is also measured.
    pub(super) fn least_served(&self) -> u64 {
        let whole = self.strikes.iter().filter(|strike| strike.at + EVERY_US <= self.setup.busy_us);
        let served = whole.flat_map(|&Strike { at, is_survived }| {
            let from = [Some((at + OVER_AFTER_US, 0)), is_survived.then_some((at, LOST_US))];
            from.into_iter().flatten().map(move |(from, lost_us)| {
                let allowed = RATE * (at + EVERY_US - from - lost_us) / 1_000_000;
                self.tokens.total_between(from, at + EVERY_US) * 100 / allowed
            })
        });
        served.min().unwrap_or(100)
    }
}
