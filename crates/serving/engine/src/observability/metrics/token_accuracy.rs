//! Measures how closely the gateway's input token counts match the counts that providers report.

use gateway_config::Tokenizer;
use prometheus::{Histogram, HistogramOpts, HistogramVec, Registry};

/// Histogram buckets for the ratio of the gateway's input token count to the provider's count. A ratio below 1 means
/// that too few tokens were reserved.
const RATIO_BUCKETS: [f64; 11] = [0.5, 0.8, 0.9, 0.95, 1.0, 1.05, 1.1, 1.25, 1.5, 2.0, 4.0];

/// One histogram per tokenizer of the ratio between the gateway's input token count and the count that the provider
/// reports.
#[derive(Debug)]
pub struct TokenAccuracy(Vec<(Tokenizer, Histogram)>);

impl TokenAccuracy {
    /// Creates and registers the histograms.
    pub(super) fn new(registry: &Registry) -> prometheus::Result<Self> {
        let help = "Ratio of the gateway's input token count to the count that the provider reports.";
        let ratio = HistogramVec::new(
            HistogramOpts::new("tokligence_prompt_count_ratio", help).buckets(RATIO_BUCKETS.to_vec()),
            &["tokenizer"],
        )?;
        registry.register(Box::new(ratio.clone()))?;
        Ok(Self(Tokenizer::CONCRETE.map(|it| (it, ratio.with_label_values(&[it.as_str()]))).to_vec()))
    }

    /// Records the ratio of `counted`, the gateway's input token count for a prompt, to `reported`, the provider's
    /// count. Does nothing if `reported` is 0.
    pub fn record(&self, tokenizer: Tokenizer, counted: u64, reported: u64) {
        let ratio = self.0.iter().find(|(candidate, _)| *candidate == tokenizer);
        if let Some((_, ratio)) = ratio.filter(|_| reported > 0) {
            ratio.observe(counted as f64 / reported as f64);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prompt_without_reported_usage_is_not_compared() {
        let counting = TokenAccuracy::new(&Registry::new()).unwrap();
        counting.record(Tokenizer::Bytes, 10, 0);
        counting.record(Tokenizer::Bytes, 10, 8);
        let (_, bytes) = counting.0.iter().find(|(own, _)| *own == Tokenizer::Bytes).unwrap();
        assert_eq!((bytes.get_sample_count(), bytes.get_sample_sum()), (1, 1.25));
    }
}
