//! Estimates a pool's typical output length for requests that set no output limit. Rate limits reserve the estimate and
//! settle the actual amount.

use std::sync::atomic::{AtomicU64, Ordering};

/// The initial estimate of a response's length, in output tokens. It is also the lowest output limit that the gateway
/// imposes when it caps a response's length.
pub const INITIAL_OUTPUT_TOKENS: u64 = 1_024;

/// The smoothing factor. Each response has a weight of `1 / SMOOTHING_FACTOR` in the moving average.
const SMOOTHING_FACTOR: u64 = 32;

/// A moving average of the output tokens per completion choice, measured on requests that set no output limit. It is
/// used to estimate how many tokens to reserve for such requests.
#[derive(Debug)]
pub struct TypicalOutput(AtomicU64);

impl Default for TypicalOutput {
    fn default() -> Self {
        Self(AtomicU64::new(INITIAL_OUTPUT_TOKENS * SMOOTHING_FACTOR))
    }
}

impl TypicalOutput {
    pub fn tokens(&self) -> u64 {
        (self.0.load(Ordering::Relaxed) / SMOOTHING_FACTOR).max(1)
    }

    /// Records the output tokens of a response that had no output limit.
    pub fn record(&self, tokens: u64) {
        let next = |sum: u64| Some((sum - sum / SMOOTHING_FACTOR).saturating_add(tokens));
        // The update cannot fail, because the closure always returns `Some`.
        let _ = self.0.fetch_update(Ordering::Relaxed, Ordering::Relaxed, next);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_estimate_converges_to_actual_output_lengths() {
        let usual = TypicalOutput::default();
        assert_eq!(usual.tokens(), INITIAL_OUTPUT_TOKENS);
        for _ in 0..300 {
            usual.record(100);
            usual.record(300);
        }
        assert!((190..=210).contains(&usual.tokens()), "{}", usual.tokens());
    }
}
