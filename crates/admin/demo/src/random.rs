//! A seeded random number generator, so that the same minute always has the same sample traffic.

use std::hash::{DefaultHasher, Hash, Hasher};

/// A sequence of numbers, each of which is the hash of the seed and its position.
pub(crate) struct Random(DefaultHasher);

impl Random {
    pub(crate) fn new(seed: impl Hash) -> Self {
        let mut hasher = DefaultHasher::new();
        seed.hash(&mut hasher);
        Self(hasher)
    }

    pub(crate) fn number(&mut self) -> u64 {
        self.0.write_u8(0);
        self.0.finish()
    }

    pub(crate) fn index(&mut self, length: usize) -> usize {
        (self.number() % length as u64) as usize
    }

    /// Returns a number that is greater than 0 and at most 1.
    pub(crate) fn fraction(&mut self) -> f64 {
        ((self.number() >> 32) + 1) as f64 / (1_u64 << 32) as f64
    }

    pub(crate) fn chance(&mut self, percent: f64) -> bool {
        self.fraction() * 100.0 <= percent
    }

    /// Returns a positive number with a log-normal distribution, which has the long tail of real latencies and sizes.
    pub(crate) fn around(&mut self, median: u64, spread: f64) -> u64 {
        let normal = (-2.0 * self.fraction().ln()).sqrt() * (std::f64::consts::TAU * self.fraction()).cos();
        ((median as f64 * (spread * normal.clamp(-2.8, 2.8)).exp()) as u64).max(1)
    }

    /// Returns the index of one of `items`, chosen in proportion to its `weight`.
    pub(crate) fn weighted<T>(&mut self, items: &[T], weight: impl Fn(&T) -> u64) -> usize {
        let mut rest = self.number() % items.iter().map(&weight).sum::<u64>();
        items.iter().position(|item| rest.checked_sub(weight(item)).map(|less| rest = less).is_none()).unwrap_or(0)
    }
}
