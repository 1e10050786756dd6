//! Computes the statistics of a run.

use super::call::{Outcome, Sample};
use super::driver::LoadTestResult;
use super::plan::{Pacing, Plan};
use hdrhistogram::Histogram;
use serde::Serialize;
use std::collections::BTreeMap;
use std::time::Duration;

/// The longest duration that a latency histogram can record, in microseconds (two hours).
const HISTOGRAM_US_MAX: u64 = 2 * base::clock::HOUR_US;

/// The summary of a run, which `--output json` writes.
#[derive(Debug, Serialize)]
pub(crate) struct Summary {
    pub(crate) model: String,
    pub(crate) mode: &'static str,
    pub(crate) concurrency: Option<usize>,
    pub(crate) stopped_early: bool,
    pub(crate) seconds: f64,
    /// The number of requests that finished, with any outcome.
    pub(crate) requests: u64,
    pub(crate) ok: u64,
    pub(crate) refused: Vec<RejectionCount>,
    /// The number of rejected requests that were too large to ever fit within a limit, so that a retry could not
    /// succeed.
    pub(crate) refused_too_large: u64,
    pub(crate) errors: Vec<FailureCount>,
    pub(crate) aborted: u64,
    pub(crate) peak_in_flight: u64,
    pub(crate) requests_per_sec: f64,
    pub(crate) ok_per_sec: f64,
    pub(crate) prompt_tokens: u64,
    pub(crate) completion_tokens: u64,
    pub(crate) tokens_per_sec: f64,
    /// The time from the request's start to the last byte, for complete responses.
    pub(crate) latency: Quantiles,
    /// The time from the request's start to the first byte of the body, for complete responses.
    pub(crate) first_byte: Quantiles,
    /// The queue time that the gateway reports in `X-Tokligence-Queue-Wait-Ms`.
    pub(crate) queue_wait: Quantiles,
    /// The delay between each request's scheduled and actual start, which shows whether the load generator kept up. It
    /// is measured only with `--rate` or `--trace`.
    pub(crate) generator_lag: Quantiles,
    pub(crate) priorities: Vec<PriorityStats>,
}

/// The number of error responses that had a given HTTP status and error code.
#[derive(Debug, Serialize)]
pub(crate) struct RejectionCount {
    pub(crate) status: u16,
    pub(crate) code: String,
    pub(crate) count: u64,
}

/// The number of requests that failed to get a complete response for a given reason.
#[derive(Debug, Serialize)]
pub(crate) struct FailureCount {
    pub(crate) reason: String,
    pub(crate) count: u64,
}

/// The quantiles of a duration, in milliseconds.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub(crate) struct Quantiles {
    pub(crate) count: u64,
    pub(crate) mean_ms: f64,
    pub(crate) p50_ms: f64,
    pub(crate) p90_ms: f64,
    pub(crate) p99_ms: f64,
    pub(crate) max_ms: f64,
}

/// The statistics for the requests of one priority.
#[derive(Debug, Serialize)]
pub(crate) struct PriorityStats {
    /// The priority that these requests asked for, or `None` if they used the API key's priority.
    pub(crate) priority: Option<u8>,
    pub(crate) requests: u64,
    pub(crate) ok: u64,
    pub(crate) latency: Quantiles,
    pub(crate) queue_wait: Quantiles,
}

impl Summary {
    /// Summarizes a run.
    pub(crate) fn new(plan: &Plan, run: &LoadTestResult) -> Self {
        let samples = &run.samples;
        let seconds = run.elapsed.as_secs_f64();
        let per_sec = |count: u64| if seconds > 0.0 { count as f64 / seconds } else { 0.0 };
        let ok = count_ok(samples.iter());
        let prompt_tokens = samples.iter().map(|sample| sample.prompt_tokens).sum();
        let completion_tokens = samples.iter().map(|sample| sample.completion_tokens).sum();
        let (refused, refused_too_large) = count_rejections(samples);
        let (mode, concurrency) = match plan.pacing {
            Pacing::Closed { concurrency } => ("closed", Some(concurrency)),
            Pacing::Open { per_sec: Some(_) } => ("open", None),
            Pacing::Open { per_sec: None } => ("trace", None),
        };
        Self {
            model: plan.model().to_owned(),
            mode,
            concurrency,
            stopped_early: run.stopped_early,
            seconds,
            requests: samples.len() as u64,
            ok,
            refused,
            refused_too_large,
            errors: count_failures(samples),
            aborted: run.aborted,
            peak_in_flight: run.peak_in_flight,
            requests_per_sec: per_sec(samples.len() as u64),
            ok_per_sec: per_sec(ok),
            prompt_tokens,
            completion_tokens,
            tokens_per_sec: per_sec(prompt_tokens + completion_tokens),
            latency: latency_quantiles(samples.iter()),
            first_byte: compute_quantiles(
                completed_samples(samples.iter()).filter_map(|s| Some(s.first_byte?.saturating_sub(s.started))),
            ),
            queue_wait: queue_wait_quantiles(samples.iter()),
            generator_lag: match plan.pacing {
                Pacing::Closed { .. } => Quantiles::default(),
                Pacing::Open { .. } => compute_quantiles(samples.iter().map(|s| s.started.saturating_sub(s.due))),
            },
            priorities: stats_by_priority(samples),
        }
    }
}

fn completed_samples<'a>(samples: impl Iterator<Item = &'a Sample>) -> impl Iterator<Item = &'a Sample> {
    samples.filter(|sample| sample.outcome == Outcome::Ok)
}

fn count_ok<'a>(samples: impl Iterator<Item = &'a Sample>) -> u64 {
    completed_samples(samples).count() as u64
}

fn latency_quantiles<'a>(samples: impl Iterator<Item = &'a Sample>) -> Quantiles {
    compute_quantiles(completed_samples(samples).map(Sample::latency))
}

fn queue_wait_quantiles<'a>(samples: impl Iterator<Item = &'a Sample>) -> Quantiles {
    compute_quantiles(samples.filter_map(|s| Duration::try_from_secs_f64(s.queue_wait_ms? / 1_000.0).ok()))
}

fn count_rejections(samples: &[Sample]) -> (Vec<RejectionCount>, u64) {
    let mut kinds: BTreeMap<(u16, &str), u64> = BTreeMap::new();
    let mut large = 0;
    for sample in samples {
        if let Outcome::Rejected { code, too_large } = &sample.outcome {
            *kinds.entry((sample.status, code)).or_default() += 1;
            large += u64::from(*too_large);
        }
    }
    let kinds =
        kinds.into_iter().map(|((status, code), count)| RejectionCount { status, code: code.to_owned(), count });
    (kinds.collect(), large)
}

fn count_failures(samples: &[Sample]) -> Vec<FailureCount> {
    let mut kinds: BTreeMap<&str, u64> = BTreeMap::new();
    for sample in samples {
        if let Outcome::Incomplete(reason) = &sample.outcome {
            *kinds.entry(reason).or_default() += 1;
        }
    }
    kinds.into_iter().map(|(reason, count)| FailureCount { reason: reason.to_owned(), count }).collect()
}

fn stats_by_priority(samples: &[Sample]) -> Vec<PriorityStats> {
    let mut groups: BTreeMap<Option<u8>, Vec<&Sample>> = BTreeMap::new();
    for sample in samples {
        groups.entry(sample.priority).or_default().push(sample);
    }
    let by_priority = groups.into_iter().map(|(priority, group)| PriorityStats {
        priority,
        requests: group.len() as u64,
        ok: count_ok(group.iter().copied()),
        latency: latency_quantiles(group.iter().copied()),
        queue_wait: queue_wait_quantiles(group.iter().copied()),
    });
    by_priority.collect()
}

fn compute_quantiles(times: impl Iterator<Item = Duration>) -> Quantiles {
    // Record microseconds with three significant digits. Longer times are clamped to `HISTOGRAM_US_MAX`.
    let histogram = Histogram::<u64>::new_with_bounds(1, HISTOGRAM_US_MAX, 3);
    let mut histogram = histogram.expect("the bounds are in order and three significant digits are allowed");
    for time in times {
        histogram.saturating_record(u64::try_from(time.as_micros()).unwrap_or(u64::MAX));
    }
    if histogram.is_empty() {
        return Quantiles::default();
    }
    let at = |quantile: f64| histogram.value_at_quantile(quantile) as f64 / 1_000.0;
    Quantiles {
        count: histogram.len(),
        mean_ms: histogram.mean() / 1_000.0,
        p50_ms: at(0.5),
        p90_ms: at(0.9),
        p99_ms: at(0.99),
        max_ms: histogram.max() as f64 / 1_000.0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_distribution_reports_its_quantiles() {
        let distribution = compute_quantiles((1..=100).map(Duration::from_millis));
        assert_eq!(
            (distribution.count, distribution.max_ms.round() as u64, distribution.p50_ms.round() as u64),
            (100, 100, 50)
        );
        assert_eq!(super::compute_quantiles(std::iter::empty()), Quantiles::default());
    }
}
