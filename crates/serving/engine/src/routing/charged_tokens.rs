//! How much of its prompts counts in a pool's limits. Our own count is on the safe side where a model's tokenizer is not known, and what a
//! provider reads out of its cache counts little or nothing at some. Rates reserve what is usual, and settle what it was.

use std::sync::atomic::{AtomicU64, Ordering};

/// How much one prompt counts in the mean: one part in so many.
const MEMORY: u64 = 32;

/// Running sums of the tokens of prompts by our own count, and of those that the limits counted in the end.
#[derive(Debug, Default)]
pub struct CountedPrompts {
    all: AtomicU64,
    counted: AtomicU64,
}

impl CountedPrompts {
    /// How many tokens of a prompt will count.
    pub fn of(&self, prompt: u64) -> u64 {
        let (all, counted) = (self.all.load(Ordering::Relaxed), self.counted.load(Ordering::Relaxed));
        if all == 0 {
            return prompt;
        }
        let part = u128::from(prompt) * u128::from(counted.min(all)) / u128::from(all);
        u64::try_from(part).unwrap_or(prompt).max(prompt.min(1))
    }

    /// Of a prompt of so many tokens, by our own count, so many counted.
    pub fn note(&self, counted: u64, prompt: u64) {
        for (sum, tokens) in [(&self.all, prompt), (&self.counted, counted)] {
            let next = |sum: u64| Some((sum - sum / MEMORY).saturating_add(tokens));
            // The closure always gives a value.
            let _ = sum.fetch_update(Ordering::Relaxed, Ordering::Relaxed, next);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_comes_to_the_part_that_counts_by_tokens_and_not_by_prompts() {
        let counted = CountedPrompts::default();
        assert_eq!(counted.of(5_000), 5_000, "nothing is known");
        for _ in 0..300 {
            counted.note(10_000, 100_000);
            counted.note(100, 100);
        }
        assert!((9_900..=10_300).contains(&counted.of(100_000)), "{}", counted.of(100_000));
        assert_eq!(counted.of(1), 1);
    }
}
