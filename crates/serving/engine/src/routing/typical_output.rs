//! How much a model of this pool usually writes where nobody chose a cap. Rates reserve that, and settle what it was.

use std::sync::atomic::{AtomicU64, Ordering};

/// What is expected before anything is known, and the least that an answer is ever cut to.
pub const FIRST: u64 = 1_024;

/// How much one answer counts in the mean: one part in so many.
const MEMORY: u64 = 32;

/// A running mean. Units: tokens of one choice.
#[derive(Debug)]
pub struct TypicalOutput(AtomicU64);

impl Default for TypicalOutput {
    fn default() -> Self {
        Self(AtomicU64::new(FIRST * MEMORY))
    }
}

impl TypicalOutput {
    pub fn tokens(&self) -> u64 {
        (self.0.load(Ordering::Relaxed) / MEMORY).max(1)
    }

    /// An answer without a cap had so many.
    pub fn note(&self, tokens: u64) {
        let next = |sum: u64| Some((sum - sum / MEMORY).saturating_add(tokens));
        // The closure always gives a value.
        let _ = self.0.fetch_update(Ordering::Relaxed, Ordering::Relaxed, next);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_comes_to_what_answers_have() {
        let usual = TypicalOutput::default();
        assert_eq!(usual.tokens(), FIRST);
        for _ in 0..300 {
            usual.note(100);
            usual.note(300);
        }
        assert!((190..=210).contains(&usual.tokens()), "{}", usual.tokens());
    }
}
