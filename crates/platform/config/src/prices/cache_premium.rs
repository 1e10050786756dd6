//! Prices a request's input tokens against reading them from the provider's prompt cache.

use super::{BillingTerms, Price};
use model_types::usage::Usage;
use prompt_cache::{Premium, TurnUsage};

impl Price {
    /// Returns what the input of `usage` cost above cache reads, at the text prices of its tier, region and length.
    pub fn turn_usage(&self, usage: &Usage, cache_write_percent: [u64; 2]) -> TurnUsage {
        let Usage { prompt, cached, cache_written, cache_written_long, billed_as, in_region, .. } = *usage;
        let bill = |cached, cache_written, cache_written_long| {
            let usage =
                Usage { prompt, cached, cache_written, cache_written_long, billed_as, in_region, ..Usage::default() };
            self.bill(&usage, BillingTerms { cache_write_percent, ..BillingTerms::default() })
        };
        let in_cache = cached.saturating_add(cache_written).min(prompt);
        let actual = bill(cached, cache_written, cache_written_long);
        let without_writes = bill(in_cache, 0, 0).nano_usd;
        let all_read = bill(prompt, 0, 0).nano_usd;
        let long_lived = bill(cached, cache_written, cache_written).nano_usd;
        TurnUsage {
            read_tokens: cached,
            written: Premium { tokens: cache_written, nano_usd: actual.nano_usd.saturating_sub(without_writes) },
            uncached: Premium { tokens: prompt - in_cache, nano_usd: without_writes.saturating_sub(all_read) },
            long_write_nano_usd: Some(long_lived.saturating_sub(actual.nano_usd)),
            is_unpriced: actual.is_unpriced,
        }
    }
}
