//! The figures of a set of requests. All of them can be added, so that short periods combine into long ones.

use super::histogram::Histogram;
use super::varint;
use crate::usage::request_log::{BINCODE_CONFIG, ReachedLimit};
use bincode::{Decode, Encode};
use std::collections::BTreeMap;

const COUNTERS: usize = 24;

/// The counts, cost and distributions of a set of requests.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Measures {
    /// The numbers of requests, attempts and tokens.
    pub counts: Counts,
    /// The cost in nano-USD. A correction of a closed month can make it negative.
    pub cost_nano_usd: i64,
    /// The time from arrival to the last byte, for successful requests outside batches.
    pub latency: Histogram,
    /// The time from arrival to the first output, for successful streams.
    pub ttft: Histogram,
    /// The time spent waiting for admission, for admitted requests outside batches.
    pub queue_time: Histogram,
    /// The number of rejected requests by cause.
    pub rejections: BTreeMap<RejectionCause, u64>,
}

/// The counters of a set of requests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Requests with a complete, successful response.
    pub succeeded: u64,
    /// Requests that the gateway rejected before any provider received them.
    pub rejected: u64,
    /// Requests that the gateway ended after a provider had received them, e.g. because of a guardrail.
    pub blocked: u64,
    /// Requests that ended with a provider's error, a timeout or a failed connection.
    pub upstream_errors: u64,
    /// Requests whose stream failed after it had started.
    pub interrupted: u64,
    /// Requests whose client disconnected.
    pub canceled: u64,
    /// Requests whose node exited.
    pub lost: u64,
    /// Attempts after the first attempt of a request.
    pub retries: u64,
    /// Requests whose last attempt called a fallback model.
    pub fallbacks: u64,
    /// Requests that the response cache served.
    pub cache_hits: u64,
    /// Cacheable requests that were not in the response cache.
    pub cache_misses: u64,
    /// All attempts, including failed connections.
    pub attempts: u64,
    /// Attempts that ended with an upstream error or were interrupted.
    pub failed_attempts: u64,
    /// Input tokens that were read from a provider's prompt cache.
    pub cached_tokens: u64,
    /// The output tokens of the responses whose duration is in `generation_us`.
    pub generated_tokens: u64,
    /// The time that providers took to generate successful responses, from the first output if it is known.
    pub generation_us: u64,
    /// Usage records, which are the `calls` of usage reports.
    pub usage_records: u64,
    /// Usage records with a 4xx or 5xx status.
    pub provider_errors: u64,
    /// Input tokens.
    pub input_tokens: u64,
    /// Output tokens.
    pub output_tokens: u64,
    /// Tokens that were charged against limits.
    pub charged_tokens: u64,
    /// The total duration of the usage records.
    pub busy_us: u64,
    /// The part of `upstream_errors` that no provider received.
    pub unreachable: u64,
    /// The part of `upstream_errors` that a provider rejected as invalid or too large, which the client caused.
    pub invalid_requests: u64,
}

/// The reason why requests were rejected.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
pub struct RejectionCause {
    /// The error code.
    pub code: String,
    /// The limit that was reached, with its value at that time. The ID of a session or an end user is all zeros, so
    /// that they share one count.
    pub limit: Option<ReachedLimit>,
}

impl Counts {
    /// Returns the counters in their stored order.
    fn fields(&mut self) -> [&mut u64; COUNTERS] {
        [
            &mut self.succeeded,
            &mut self.attempts,
            &mut self.usage_records,
            &mut self.input_tokens,
            &mut self.output_tokens,
            &mut self.charged_tokens,
            &mut self.busy_us,
            &mut self.generated_tokens,
            &mut self.generation_us,
            &mut self.cached_tokens,
            &mut self.rejected,
            &mut self.upstream_errors,
            &mut self.failed_attempts,
            &mut self.provider_errors,
            &mut self.retries,
            &mut self.fallbacks,
            &mut self.cache_hits,
            &mut self.cache_misses,
            &mut self.blocked,
            &mut self.interrupted,
            &mut self.canceled,
            &mut self.lost,
            &mut self.unreachable,
            &mut self.invalid_requests,
        ]
    }
}

impl Measures {
    /// Returns the number of client requests with any outcome.
    pub fn requests(&self) -> u64 {
        self.admitted().saturating_add(self.counts.rejected)
    }

    /// Returns the number of requests that were not rejected.
    pub fn admitted(&self) -> u64 {
        self.counts.succeeded + self.counts.blocked + self.counts.canceled + self.errors()
    }

    /// Returns the number of requests that ended with an upstream error, were interrupted or were lost.
    pub fn errors(&self) -> u64 {
        self.counts.upstream_errors + self.counts.interrupted + self.counts.lost
    }

    /// Returns the fraction of admitted requests that ended with an error after all retries, or `None` if no request
    /// was admitted.
    pub fn error_rate(&self) -> Option<f64> {
        ratio(self.errors(), self.admitted())
    }

    /// Returns the fraction of attempts that failed, or `None` if there were no attempts.
    pub fn attempt_error_rate(&self) -> Option<f64> {
        ratio(self.counts.failed_attempts, self.counts.attempts)
    }

    /// Returns the fraction of cacheable requests that the response cache served, or `None` if there were none.
    pub fn cache_hit_rate(&self) -> Option<f64> {
        ratio(self.counts.cache_hits, self.counts.cache_hits + self.counts.cache_misses)
    }

    /// Returns the average speed of a response in output tokens per second, or `None` if there was no output.
    pub fn output_tokens_per_s(&self) -> Option<f64> {
        ratio(self.counts.generated_tokens, self.counts.generation_us).map(|per_us| per_us * 1e6)
    }

    /// Adds all figures of `other`.
    pub fn add(&mut self, other: &Self) {
        let mut more = other.counts;
        for (sum, more) in self.counts.fields().into_iter().zip(more.fields()) {
            *sum = sum.saturating_add(*more);
        }
        self.cost_nano_usd = self.cost_nano_usd.saturating_add(other.cost_nano_usd);
        self.latency.add(&other.latency);
        self.ttft.add(&other.ttft);
        self.queue_time.add(&other.queue_time);
        other.rejections.iter().for_each(|(cause, count)| self.add_rejections(cause.clone(), *count));
    }

    /// Sets all figures to zero, and keeps the memory of the histograms.
    pub(super) fn clear(&mut self) {
        let Self { counts, cost_nano_usd, latency, ttft, queue_time, rejections } = self;
        *counts = Counts::default();
        *cost_nano_usd = 0;
        [latency, ttft, queue_time].into_iter().for_each(Histogram::clear);
        rejections.clear();
    }

    pub(super) fn add_rejections(&mut self, cause: RejectionCause, count: u64) {
        let sum = self.rejections.entry(cause).or_default();
        *sum = sum.saturating_add(count);
    }

    /// Appends a bit mask of the counters that are not zero, their values, the cost, the histograms and the rejections.
    pub(super) fn encode(&self, bytes: &mut Vec<u8>) {
        let mut counts = self.counts;
        let values = counts.fields().map(|value| *value);
        varint::write(bytes, values.iter().rev().fold(0, |mask, value| mask << 1 | u64::from(*value > 0)));
        values.into_iter().filter(|value| *value > 0).for_each(|value| varint::write(bytes, value));
        varint::write(bytes, self.cost_nano_usd.cast_unsigned());
        [&self.latency, &self.ttft, &self.queue_time].into_iter().for_each(|histogram| histogram.encode(bytes));
        for rejection in &self.rejections {
            bincode::encode_into_std_write(rejection, bytes, BINCODE_CONFIG).expect("writing to memory cannot fail");
        }
    }

    /// Adds the counters and the cost at the start of the encoded measures in `bytes`, and removes them. Returns `None`
    /// if the bytes are malformed.
    pub(super) fn add_encoded_counts(&mut self, bytes: &mut &[u8]) -> Option<()> {
        let mut mask = varint::read(bytes)?;
        let mut sums = self.counts.fields();
        while mask != 0 {
            let sum = sums.get_mut(mask.trailing_zeros() as usize)?;
            **sum = sum.saturating_add(varint::read(bytes)?);
            mask &= mask - 1;
        }
        self.cost_nano_usd = self.cost_nano_usd.saturating_add(varint::read(bytes)?.cast_signed());
        Some(())
    }

    /// Adds the encoded measures in `bytes`. The causes of rejections are skipped unless `with_causes` is set. Returns
    /// `None` if the bytes are malformed.
    pub(super) fn add_encoded(&mut self, mut bytes: &[u8], with_causes: bool) -> Option<()> {
        self.add_encoded_counts(&mut bytes)?;
        for histogram in [&mut self.latency, &mut self.ttft, &mut self.queue_time] {
            histogram.add_encoded(&mut bytes)?;
        }
        while with_causes && !bytes.is_empty() {
            let ((cause, count), length) = bincode::decode_from_slice(bytes, BINCODE_CONFIG).ok()?;
            self.add_rejections(cause, count);
            bytes = &bytes[length..];
        }
        Some(())
    }
}

fn ratio(part: u64, whole: u64) -> Option<f64> {
    (whole > 0).then(|| part as f64 / whole as f64)
}
