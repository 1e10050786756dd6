//! Whether enough is served: one fault at a time, and which part of the pool's tokens was used after each.

use super::*;

/// Faults are so far apart.
const EVERY_US: u64 = 15_000_000;

/// After so long a fault is over, whatever it was.
const OVER_AFTER_US: u64 = 5_000_000;

/// A fault that a majority survives may cost what comes in during so long, once: until another node leads, or a silent one has lost its lease.
const LOST_US: u64 = 1_000_000;

/// A fault of a run that counts what is served.
#[derive(Clone, Copy, Debug)]
pub(super) struct Strike {
    at: u64,
    /// A majority goes on meanwhile: then what could not be served at once is made up for soon.
    is_survived: bool,
}

impl World {
    /// Befalls one node, or all of them, and leaves them alone until that is over.
    pub(super) fn strike(&mut self) {
        let (leader, nodes) = (self.leader, self.setup.nodes);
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

    /// The smallest part, in percent, of what the rate allows that was served after a fault, and with the time that it lasted.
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
