//! Estimates the usage of a request that was never served. The estimate is based on similar requests that were served,
//! with the most weight on recent requests.
//!
//! The estimated response length is the model's typical length for prompts of that size, multiplied by a factor for the
//! caller. So even if a caller is rejected for hours, its estimates follow the trend of the model's other callers.

use ledger::model::Spend;
use store::usage::request_log::{Amounts, CallDetails, RequestSize};

/// The exponential decay factor for the usage statistics of one caller's requests to one model (a stream). Each new
/// request multiplies the weight of earlier requests by this factor.
///
/// The related `CLASS_DECAY` applies to the statistics of a prompt size bucket, and `MODEL_DECAY` to the statistics of
/// a whole model.
const STREAM_DECAY: f64 = 0.999;
const CLASS_DECAY: f64 = 0.99;
const MODEL_DECAY: f64 = 0.995;

/// The relative error that is assumed for estimated response lengths when computing error margins. It is above the
/// typical error of 2% that was measured for the sum of the estimates on the 2023 Azure LLM trace.
const SYSTEMATIC_ERROR: f64 = 0.05;

/// A request's duration is divided by this number to get its assumed error margin, which is 0.5%. Even such a small
/// error matters: under a saturated concurrency limit, it can change an API key's wait times by 20%.
const DURATION_ERROR_DIVISOR: u64 = 200;

/// The number of buckets (classes) into which prompts are grouped by token count. The scale is logarithmic, with four
/// buckets for each doubling. Until a bucket has seen about `CLASS_CALLS` requests, its estimates mostly follow the
/// average of all buckets.
const CLASSES: usize = 96;
const CLASS_CALLS: f64 = 2.0;

/// The threshold for deciding whether a caller's mean response length really differs from the model's overall mean. The
/// difference is treated as random noise unless its square exceeds this factor times the variance of the caller's mean.
const NOISE_FACTOR: f64 = 2.0;

/// The assumed duration of a request if no request to its model has been observed yet, in microseconds.
const DEFAULT_DURATION_US: u64 = 1_000_000;

/// The properties of a request from which its usage and duration are estimated.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RequestFeatures {
    pub(crate) size: RequestSize,
    /// The `[input, output]` prices in nano-USD per 1,000 tokens, or `None` if the model has no price.
    pub(crate) price: Option<[u64; 2]>,
    /// The fraction of their reserved output tokens that the model's responses typically use for prompts of a similar
    /// size. See [`PromptSizeStats`].
    pub(crate) output_fraction: f64,
}

/// Tracks what fraction of their reserved output tokens a model's responses actually use. The statistics are grouped by
/// prompt size, which tends to separate different workloads.
#[derive(Clone, Debug)]
pub(crate) struct PromptSizeStats {
    /// For each prompt size bucket, the exponentially decayed sums of `[requests, reserved output tokens, used output
    /// tokens]`. The last element covers all buckets.
    sums: Vec<[f64; 3]>,
    /// The exponentially decayed sums of `[expected, actual]` output tokens over the model's recent responses.
    recent: [f64; 2],
}

/// Exponentially decayed sums over served requests, used to estimate the usage and duration of requests that were never
/// served.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct UsageStats {
    calls: f64,
    /// The exponentially decayed sums of the uncorrected predictions of `[input tokens, output tokens, cost]` for
    /// served requests. The `charged` field sums the actual values, and new predictions are multiplied by the ratio of
    /// `charged` to these sums.
    expected: [f64; 3],
    charged: [f64; 3],
    /// The decayed sum of the squared differences between actual and predicted output tokens, which measures how noisy
    /// the response lengths are.
    squared_deviations: f64,
    /// The decayed sum of request durations in microseconds. Together with `output_squared` and
    /// `output_times_duration`, it feeds a linear regression of duration on output tokens.
    duration: f64,
    output_squared: f64,
    output_times_duration: f64,
}

/// The uncertainty of the estimated usage of a request that was never served.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ErrorMargin {
    /// The uncertainty of the number of output tokens.
    pub output_tokens: u64,
    /// The uncertainty of the cost, which results from the uncertain number of output tokens.
    pub cost_nano_usd: u64,
    /// The uncertainty of the request's duration in microseconds, which results from the uncertain number of output
    /// tokens.
    pub duration_us: u64,
}

/// Selects whether a replay uses the most likely, low or high estimate for values that were not recorded, such as the
/// response length of a rejected request or how long a concurrency permit is held.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum EstimateBias {
    /// The estimates are used unchanged.
    #[default]
    Likely,
    /// The low estimate. Each estimated response is shorter by its error margin, each upstream request is slightly
    /// faster, and the Raft leader's admission latency is halved.
    Shorter,
    /// The high estimate. Each estimated response is longer by its error margin, each upstream request is slightly
    /// slower, and the Raft leader's admission latency is doubled.
    Longer,
}

impl EstimateBias {
    /// Returns a request's `(usage, duration in microseconds)` adjusted for this bias. `Shorter` subtracts the error
    /// margins, `Longer` adds them, and `Likely` changes nothing.
    pub(crate) fn apply(self, used: Spend, duration_us: u64, error_margin: ErrorMargin) -> (Spend, u64) {
        let moved = match self {
            Self::Likely => return (used, duration_us),
            Self::Shorter => u64::saturating_sub,
            Self::Longer => u64::saturating_add,
        };
        let used = Spend {
            tokens: moved(used.tokens, error_margin.output_tokens),
            output_tokens: moved(used.output_tokens, error_margin.output_tokens),
            cost_nano_usd: moved(used.cost_nano_usd, error_margin.cost_nano_usd),
            ..used
        };
        (used, moved(duration_us, error_margin.duration_us + duration_us / DURATION_ERROR_DIVISOR))
    }

    /// Adjusts `seen_us`, the Raft leader's observed admission latency, for this bias: halved for `Shorter` and doubled
    /// for `Longer`. The latency is uncertain because other limits would put a different load on the leader.
    pub(crate) fn round_us(self, seen_us: u64) -> u64 {
        match self {
            Self::Likely => seen_us,
            Self::Shorter => seen_us / 2,
            Self::Longer => seen_us * 2,
        }
    }
}

impl Default for PromptSizeStats {
    fn default() -> Self {
        Self { sums: vec![[0.0; 3]; CLASSES + 1], recent: [0.0; 2] }
    }
}

impl PromptSizeStats {
    fn size_bucket(size: &RequestSize) -> usize {
        (((size.prompt_tokens.max(1) as f64).log2() * 4.0) as usize).min(CLASSES - 1)
    }

    /// Adds a served request to the statistics. `relative_length` is the ratio of this caller's typical response length
    /// to the typical length for all callers. The statistics are corrected for this ratio, so that one caller with
    /// unusually long or short responses does not skew them.
    pub(crate) fn record(&mut self, size: &RequestSize, relative_length: f64, called: &CallDetails) {
        let reserved = size.reserved.output_tokens as f64 * relative_length;
        let used = called.charged.output_tokens as f64;
        let expected = reserved * self.bucket_output_fraction(size);
        for index in [Self::size_bucket(size), CLASSES] {
            let sums = self.sums[index].iter_mut().zip([1.0, reserved, used]);
            sums.for_each(|(sum, more)| *sum = *sum * CLASS_DECAY + more);
        }
        let recent = self.recent.iter_mut().zip([expected, used]);
        recent.for_each(|(sum, more)| *sum = *sum * MODEL_DECAY + more);
    }

    /// Returns the fraction of the reserved output tokens that responses to prompts of this size use.
    pub(crate) fn output_fraction(&self, size: &RequestSize) -> f64 {
        self.bucket_output_fraction(size) * self.recent_output_ratio()
    }

    fn bucket_output_fraction(&self, size: &RequestSize) -> f64 {
        let [calls, reserved, used] = self.sums[Self::size_bucket(size)];
        let [_, all_reserved, all_used] = self.sums[CLASSES];
        if all_reserved == 0.0 || all_used == 0.0 {
            return 1.0;
        }
        let of_all = all_used / all_reserved;
        if reserved == 0.0 { of_all } else { (calls * used / reserved + CLASS_CALLS * of_all) / (calls + CLASS_CALLS) }
    }

    /// Returns the ratio of actual to expected output tokens over the model's recent responses. Estimates are
    /// multiplied by this ratio, because the statistics per prompt size and per caller follow trends more slowly.
    fn recent_output_ratio(&self) -> f64 {
        let [expected, used] = self.recent;
        if expected > 0.0 { used / expected } else { 1.0 }
    }
}

impl RequestFeatures {
    fn predicted_tokens(&self) -> [f64; 2] {
        let [prompt, output] = split_tokens(self.size.reserved);
        [prompt, output * self.output_fraction]
    }

    /// Returns the cost in nano-USD of `prompt` input tokens and `output` output tokens. If the model has no token
    /// price, returns the request's recorded cost estimate instead.
    fn cost(&self, [prompt, output]: [f64; 2]) -> f64 {
        let listed =
            self.price.map_or(0.0, |[read, written]| (prompt * read as f64 + output * written as f64) / 1_000.0);
        if listed > 0.0 { listed } else { self.size.expected_nano_usd as f64 }
    }
}

impl UsageStats {
    pub(crate) fn record(&mut self, features: &RequestFeatures, called: &CallDetails) {
        let [prompt, output] = split_tokens(called.charged);
        let took = called.duration_us as f64;
        let [expected_prompt, expected_output] = features.predicted_tokens();
        let expected = [expected_prompt, expected_output, features.cost([prompt, output])];
        let charged = [prompt, output, called.charged.cost_nano_usd as f64];
        let add = |sum: &mut f64, more: f64| *sum = *sum * STREAM_DECAY + more;
        self.expected.iter_mut().zip(expected).for_each(|(sum, more)| add(sum, more));
        self.charged.iter_mut().zip(charged).for_each(|(sum, more)| add(sum, more));
        self.squared_deviations = self.squared_deviations * STREAM_DECAY * STREAM_DECAY
            + (output - expected_output * self.relative_length()).powi(2);
        add(&mut self.calls, 1.0);
        add(&mut self.duration, took);
        add(&mut self.output_squared, output * output);
        add(&mut self.output_times_duration, output * took);
    }

    /// Returns how long the responses in these statistics are compared with the model's typical responses to prompts of
    /// the same size, as a ratio of output tokens. Returns 1 if there is no data.
    pub(crate) fn relative_length(&self) -> f64 {
        if self.expected[1] > 0.0 { self.charged[1] / self.expected[1] } else { 1.0 }
    }

    /// Returns a factor by which to multiply this caller's estimated response length. The factor moves the estimate
    /// toward the average of all callers in `all`, and does so more strongly the more likely it is that the difference
    /// is random noise.
    ///
    /// Source: James and Stein, "Estimation with quadratic loss", 1961.
    pub(crate) fn shrinkage_factor(&self, all: &Self) -> f64 {
        let relative_length = self.relative_length();
        let difference = self.relative_length() - all.relative_length();
        if relative_length == 0.0 || difference == 0.0 || self.expected[1] == 0.0 {
            return 1.0;
        }
        let by_chance = (NOISE_FACTOR * self.squared_deviations / (self.expected[1] * difference).powi(2)).min(1.0);
        1.0 - by_chance * difference / relative_length
    }

    /// Returns whether at least `calls` requests have been recorded, with older requests counting less because of
    /// decay.
    pub(crate) fn has_samples(&self, calls: f64) -> bool {
        self.calls >= calls
    }

    /// Estimates the usage of a request and its duration in microseconds. If no requests have been recorded, assumes
    /// that the request uses everything that it reserved.
    pub(crate) fn estimate(&self, features: &RequestFeatures) -> (Spend, u64) {
        let scale = |at: usize, baseline: f64| {
            if self.expected[at] > 0.0 { baseline * self.charged[at] / self.expected[at] } else { baseline }
        };
        let baseline = features.predicted_tokens();
        let [prompt, output] = [0, 1].map(|at| scale(at, baseline[at]).round());
        let used = Spend {
            tokens: (prompt + output) as u64,
            output_tokens: output as u64,
            // Quotas count the whole prompt, but rate limits might count only part of it.
            extra_tokens: features.size.prompt_tokens.saturating_sub(baseline[0] as u64),
            cost_nano_usd: scale(2, features.cost([prompt, output])).round() as u64,
        };
        (used, self.duration_us(output))
    }

    /// Returns the error margins of the output tokens, cost and duration that [`Self::estimate`] predicts for a
    /// request.
    pub(crate) fn error_margin(&self, features: &RequestFeatures) -> ErrorMargin {
        let [(likely, likely_us), (longer, longer_us)] = [1.0, 1.0 + SYSTEMATIC_ERROR].map(|times| {
            self.estimate(&RequestFeatures { output_fraction: features.output_fraction * times, ..*features })
        });
        ErrorMargin {
            output_tokens: longer.output_tokens.saturating_sub(likely.output_tokens),
            cost_nano_usd: longer.cost_nano_usd.saturating_sub(likely.cost_nano_usd),
            duration_us: longer_us.saturating_sub(likely_us),
        }
    }

    fn duration_us(&self, output: f64) -> u64 {
        if self.calls == 0.0 {
            return DEFAULT_DURATION_US;
        }
        let mean_output = self.charged[1] / self.calls;
        let mean_took = self.duration / self.calls;
        let spread = self.output_squared / self.calls - mean_output * mean_output;
        let together = self.output_times_duration / self.calls - mean_output * mean_took;
        // Clamp the slope, so that a longer response is never faster and no duration is negative.
        let each = if spread > 1.0 { (together / spread).max(0.0).min(mean_took / mean_output) } else { 0.0 };
        (mean_took + each * (output - mean_output)).round() as u64
    }
}

/// Splits `amounts` into `[input tokens, output tokens]`.
fn split_tokens(amounts: Amounts) -> [f64; 2] {
    [amounts.tokens.saturating_sub(amounts.output_tokens), amounts.output_tokens].map(|tokens| tokens as f64)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn amounts(prompt: u64, output_tokens: u64, cost_nano_usd: u64) -> Amounts {
        Amounts { tokens: prompt + output_tokens, output_tokens, extra_tokens: 0, cost_nano_usd }
    }

    fn asked(prompt_tokens: u64, cap: u64) -> RequestFeatures {
        let size = RequestSize { prompt_tokens, reserved: amounts(prompt_tokens, cap, 0), ..RequestSize::default() };
        RequestFeatures { size, price: Some([2_000, 10_000]), output_fraction: 1.0 }
    }

    #[test]
    fn output_length_and_time_per_token_are_estimated_from_similar_requests() {
        let mut usual = UsageStats::default();
        assert_eq!(usual.estimate(&asked(10, 20)), (amounts(10, 20, 220).into(), DEFAULT_DURATION_US));
        for cap in [100, 400, 1_000, 200] {
            // The input is charged at half price, as if it were cached.
            let charged = amounts(110, cap / 2, 110 + 5 * cap / 2);
            usual.record(
                &asked(100, cap),
                &CallDetails { charged, duration_us: 300_000 + cap * 5_000, ..CallDetails::default() },
            );
        }
        let (used, took_us) = usual.estimate(&asked(1_000, 2_000));
        assert_eq!(used, amounts(1_100, 1_000, 6_100).into());
        assert!(took_us.abs_diff(10_300_000) < 10, "{took_us}");
        let leeway = usual.error_margin(&asked(1_000, 2_000));
        assert_eq!((leeway.output_tokens, leeway.cost_nano_usd, leeway.duration_us.div_ceil(1_000)), (50, 250, 500));
        assert_eq!(EstimateBias::Shorter.apply(used, took_us, leeway).0, amounts(1_100, 950, 5_850).into());
    }

    #[test]
    fn long_prompts_with_short_outputs_are_distinguished_from_the_reverse() {
        let mut by_prompt = PromptSizeStats::default();
        for (prompt, output) in [(100, 300), (4_000, 100)].repeat(1_000) {
            let called = CallDetails { charged: amounts(prompt, output, 0), ..CallDetails::default() };
            by_prompt.record(&asked(prompt, 1_000).size, 1.0, &called);
        }
        let lengths =
            [100, 4_000, 700].map(|prompt| (by_prompt.output_fraction(&asked(prompt, 1_000).size) * 100.0).round());
        assert_eq!(lengths, [30.0, 10.0, 20.0]);
    }
}
