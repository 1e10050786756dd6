//! Estimates the usage of a request that was never served from similar served requests, with the most weight on recent
//! requests.
//!
//! The estimated response length is the model's typical length for prompts of that size, multiplied by a factor for the
//! request's stream. A stream that is rejected for hours therefore still follows the trend of the other streams during
//! those hours.

use ledger::model::Spend;
use store::usage::decisions::{Amounts, CallDetails, RequestSize};

/// The factor by which the weight of earlier calls decays with each new call. The three constants apply to a stream, a
/// prompt class and a whole model.
const STREAM_DECAY: f64 = 0.999;
const CLASS_DECAY: f64 = 0.99;
const MODEL_DECAY: f64 = 0.995;

/// The assumed systematic error of estimated responses. On the Azure trace of 2023, their sum is typically off by 2%.
const SYSTEMATIC_ERROR: f64 = 0.05;

/// The reciprocal of the relative uncertainty of request durations. When permits are exhausted, this uncertainty
/// changes the wait times of a key that barely gets its share by 20%.
const DURATION_ERROR_DIVISOR: u64 = 200;

/// The number of prompt size classes, with four classes per doubling. A class has little influence until it has
/// `CLASS_CALLS` calls.
const CLASSES: usize = 96;
const CLASS_CALLS: f64 = 2.0;

/// The multiple of the variance of a stream's mean that is attributed to chance. A stream is treated like all others
/// unless it differs by more than that.
const NOISE_FACTOR: f64 = 2.0;

/// The assumed duration of a call to a model for which no call has been observed.
const DEFAULT_DURATION_US: u64 = 1_000_000;

/// The properties of a request that an estimate depends on.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RequestFeatures {
    pub(crate) size: RequestSize,
    /// The prices of 1,000 input tokens and 1,000 output tokens.
    pub(crate) price: Option<[u64; 2]>,
    /// The fraction of the reserved output tokens that responses to similar prompts use. See [`PromptSizeStats`].
    pub(crate) output_fraction: f64,
}

/// The fraction of the reserved output tokens that a model's responses use, by prompt size. The prompt size
/// distinguishes different workloads.
#[derive(Clone, Debug)]
pub(crate) struct PromptSizeStats {
    /// For each class, the weighted sums of calls, reserved output tokens and used output tokens. The last element
    /// covers all classes.
    sums: Vec<[f64; 3]>,
    /// The expected and the actual output tokens of recent responses.
    recent: [f64; 2],
}

/// Weighted sums over served calls.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct UsageStats {
    calls: f64,
    /// The input tokens, output tokens and cost that were expected without knowledge of these calls. `charged` has the
    /// actual values.
    expected: [f64; 3],
    charged: [f64; 3],
    /// The weighted sum of the squared deviations of the response lengths from the stream's expected length.
    squared_deviations: f64,
    /// The sum of the durations. This and the next two sums feed a linear regression of duration on response length.
    duration: f64,
    output_squared: f64,
    output_times_duration: f64,
}

/// The uncertainty of the estimated usage of a request that was never served.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ErrorMargin {
    /// The uncertainty of the number of output tokens.
    pub output_tokens: u64,
    /// The cost of those output tokens.
    pub cost_nano_usd: u64,
    /// The time to generate those output tokens.
    pub duration_us: u64,
}

/// The assumption that a run makes about uncertain values, which are the estimated responses and the time for which
/// permits are held.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum EstimateBias {
    /// The estimates are used unchanged.
    #[default]
    Likely,
    /// Each estimated response is shorter by its error margin, each call is slightly faster, and the leader is twice as
    /// fast.
    Shorter,
    /// Each estimated response is longer by its error margin, each call is slightly slower, and the leader is half as
    /// fast.
    Longer,
}

impl EstimateBias {
    /// Returns the usage and duration of a request under this assumption.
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

    /// Returns the duration of a leader round under this assumption. With different limits, the leader's load differs
    /// from the recorded load.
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
    fn class(size: &RequestSize) -> usize {
        (((size.prompt_tokens.max(1) as f64).log2() * 4.0) as usize).min(CLASSES - 1)
    }

    /// Updates the statistics with a call from a stream whose responses are `relative_length` times as long as those of
    /// other streams.
    pub(crate) fn record(&mut self, size: &RequestSize, relative_length: f64, called: &CallDetails) {
        let reserved = size.reserved.output_tokens as f64 * relative_length;
        let used = called.charged.output_tokens as f64;
        let expected = reserved * self.class_output_fraction(size);
        for index in [Self::class(size), CLASSES] {
            let sums = self.sums[index].iter_mut().zip([1.0, reserved, used]);
            sums.for_each(|(sum, more)| *sum = *sum * CLASS_DECAY + more);
        }
        let recent = self.recent.iter_mut().zip([expected, used]);
        recent.for_each(|(sum, more)| *sum = *sum * MODEL_DECAY + more);
    }

    /// Returns the fraction of the reserved output tokens that responses to prompts of this size use.
    pub(crate) fn output_fraction(&self, size: &RequestSize) -> f64 {
        self.class_output_fraction(size) * self.drift()
    }

    fn class_output_fraction(&self, size: &RequestSize) -> f64 {
        let [calls, reserved, used] = self.sums[Self::class(size)];
        let [_, all_reserved, all_used] = self.sums[CLASSES];
        if all_reserved == 0.0 || all_used == 0.0 {
            return 1.0;
        }
        let of_all = all_used / all_reserved;
        if reserved == 0.0 { of_all } else { (calls * used / reserved + CLASS_CALLS * of_all) / (calls + CLASS_CALLS) }
    }

    /// Returns the ratio of actual to expected length for recent responses. This corrects for the statistics of
    /// individual classes and streams, which are updated less often.
    fn drift(&self) -> f64 {
        let [expected, used] = self.recent;
        if expected > 0.0 { used / expected } else { 1.0 }
    }
}

impl RequestFeatures {
    fn tokens(&self) -> [f64; 2] {
        let [prompt, output] = split_tokens(self.size.reserved);
        [prompt, output * self.output_fraction]
    }

    /// Returns the cost of these input and output tokens. If the request has no token price, returns its expected cost.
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
        let [expected_prompt, expected_output] = features.tokens();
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

    /// Returns the length of these responses relative to other responses to similar prompts.
    pub(crate) fn relative_length(&self) -> f64 {
        if self.expected[1] > 0.0 { self.charged[1] / self.expected[1] } else { 1.0 }
    }

    /// Returns the factor that removes the random part of the difference between this stream's response length and the
    /// length in `all`.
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

    /// Returns whether the weighted number of observed calls is at least `calls`.
    pub(crate) fn has_samples(&self, calls: f64) -> bool {
        self.calls >= calls
    }

    /// Estimates the usage and duration of a request. If no call has been observed, the estimate is everything that the
    /// request asked for.
    pub(crate) fn estimate(&self, features: &RequestFeatures) -> (Spend, u64) {
        let scale = |at: usize, baseline: f64| {
            if self.expected[at] > 0.0 { baseline * self.charged[at] / self.expected[at] } else { baseline }
        };
        let baseline = features.tokens();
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

    /// Returns the uncertainty of the estimate for a request.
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

/// Returns the numbers of input tokens and output tokens.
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
