//! Learns from completed calls how many tokens a model typically uses.

use dialects::chat::Usage;
use engine::routing::Pool;
use ledger::model::Spend;
use std::sync::Arc;

/// Updates a pool's typical token usage with the actual usage of a completed call, which improves the estimates for
/// later requests.
#[derive(Debug)]
pub(crate) struct UsageLearner {
    pub(crate) pool: Arc<Pool>,
    /// The number of choices (`n`) that the request asked for, used to compute the output per choice. `None` if the
    /// request had a small output cap, whose short response must not lower the model's typical output.
    pub(crate) choices: Option<u64>,
}

impl UsageLearner {
    pub(crate) fn record(&self, usage: &Usage, used: Spend, prompt_counted: u64) {
        if let Some(choices) = self.choices {
            self.pool.typical_output.record(usage.completion / choices.max(1));
        }
        self.pool.charged_token_ratio.record(used.tokens - used.output_tokens, prompt_counted);
    }
}
