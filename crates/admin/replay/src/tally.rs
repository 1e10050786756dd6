//! What became of some requests, added up.

use std::collections::BTreeMap;

/// Waits are counted in steps of so many binary digits: within one part in 128.
const DIGITS: u32 = 7;

/// How many requests were served, how long they waited, and what they cost.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// All of them.
    pub requests: u64,
    /// Those that a limit refused, or whose client left while they waited for one.
    pub refused: u64,
    /// Those that were served after a wait.
    pub waited: u64,
    /// How long these waited together.
    pub wait_us: u64,
    /// Those that were served with an answer that is guessed.
    pub guessed: u64,
    /// Those that waited under a limit of requests in flight, or were refused by one.
    pub met_permits: u64,
    /// Tokens that were charged.
    pub tokens: u64,
    /// What they cost.
    pub cost_nano_usd: u64,
    /// How many waited about so long.
    waits: BTreeMap<u64, u64>,
}

impl Tally {
    /// Counts one that is refused.
    pub fn refuse(&mut self) {
        self.requests += 1;
        self.refused += 1;
    }

    /// Counts one that is served after so long.
    pub fn serve(&mut self, wait_us: u64) {
        self.requests += 1;
        if wait_us > 0 {
            self.waited += 1;
            self.wait_us = self.wait_us.saturating_add(wait_us);
            let dropped = wait_us.ilog2().saturating_sub(DIGITS);
            *self.waits.entry(wait_us >> dropped << dropped).or_default() += 1;
        }
    }

    pub(crate) fn charge(&mut self, used: ledger::model::Spend) {
        self.tokens = self.tokens.saturating_add(used.tokens_in_all());
        self.cost_nano_usd = self.cost_nano_usd.saturating_add(used.cost_nano_usd);
    }

    /// Takes in other requests.
    pub fn add(&mut self, other: &Self) {
        self.requests += other.requests;
        self.refused += other.refused;
        self.waited += other.waited;
        self.guessed += other.guessed;
        self.met_permits += other.met_permits;
        self.wait_us = self.wait_us.saturating_add(other.wait_us);
        self.tokens = self.tokens.saturating_add(other.tokens);
        self.cost_nano_usd = self.cost_nano_usd.saturating_add(other.cost_nano_usd);
        other.waits.iter().for_each(|(wait_us, count)| *self.waits.entry(*wait_us).or_default() += count);
    }

    /// How long so many percent of the served requests waited at the most.
    pub fn wait_us_of(&self, percent: u64) -> u64 {
        let served = self.requests - self.refused;
        let mut left = (served * percent).div_ceil(100).saturating_sub(served - self.waited);
        let mut longest = 0;
        for (wait_us, count) in &self.waits {
            if left == 0 {
                break;
            }
            (left, longest) = (left.saturating_sub(*count), *wait_us);
        }
        longest
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waits_are_those_of_served_requests() {
        let (mut tally, mut more) = (Tally::default(), Tally::default());
        (0..40).for_each(|_| tally.serve(0));
        (0..500).for_each(|_| tally.refuse());
        (1..=60).for_each(|seconds| more.serve(seconds * 1_000_000));
        tally.add(&more);
        let seconds = [40, 50, 95, 100].map(|percent| tally.wait_us_of(percent).div_ceil(1_000_000));
        assert_eq!((seconds, tally.waited, tally.requests), ([0, 10, 55, 60], 60, 600));
        assert_eq!(Tally::default().wait_us_of(50), 0);
    }
}
