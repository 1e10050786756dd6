//! Calculates the tokens that rate limits count for a call: the estimate at admission, and the actual usage at
//! completion. Quotas always count all tokens.

use dialects::chat::Usage;
use engine::routing::Pool;
use ledger::model::Spend;

/// Returns `spend` adjusted for reserving against a model's rate limits. `prompt_tokens` is the gateway's own count of
/// the input tokens in `spend`.
///
/// Providers may not count every input token toward a rate limit. The share that this model's provider typically does
/// not count is therefore moved from `tokens` to `extra_tokens`, which only quotas count.
pub(crate) fn expected_spend(spend: Spend, prompt_tokens: u64, pool: &Pool) -> Spend {
    let output_tokens = spend.tokens.saturating_sub(prompt_tokens);
    let prompt = spend.tokens - output_tokens;
    let counted = pool.charged_token_ratio.estimate(prompt);
    let extra_tokens = spend.extra_tokens.saturating_add(prompt - counted);
    Spend { tokens: counted + output_tokens, extra_tokens, output_tokens, ..spend }
}

/// Returns `charged` adjusted for settling a completed call against the limits. Only `cached_percent` percent of the
/// cached input tokens count toward rate limits, so the rest are moved to `extra_tokens`, which only quotas count.
pub(crate) fn actual_spend(usage: &Usage, charged: Spend, cached_percent: u8) -> Spend {
    let uncounted =
        usage.cached.min(usage.prompt).min(charged.tokens) * (100 - u64::from(cached_percent.min(100))) / 100;
    let tokens = charged.tokens - uncounted;
    let extra_tokens = charged.extra_tokens.saturating_add(uncounted);
    Spend { tokens, extra_tokens, output_tokens: usage.completion.min(tokens), ..charged }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cached_tokens_count_as_the_provider_counts_them_and_fully_in_quotas() {
        let usage = Usage { prompt: 100_000, cached: 90_000, completion: 500, ..Usage::default() };
        let charged = Spend { cost_nano_usd: 7, ..Spend::tokens(100_500) };
        for (percent, tokens) in [(0, 10_500), (10, 19_500), (100, 100_500)] {
            let used = actual_spend(&usage, charged, percent);
            assert_eq!((used.tokens, used.quota_tokens()), (tokens, 100_500), "{percent}");
            assert_eq!((used.output_tokens, used.cost_nano_usd), (500, 7));
        }
    }
}
