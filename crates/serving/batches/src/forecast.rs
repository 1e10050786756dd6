//! Forecasts when a batch will finish.
//!
//! The forecast fits the remaining lines into the capacity that interactive traffic left unused at the same hours of
//! past weeks, adjusted for the batch's observed throughput. Apart from reading the current limits, it depends only on
//! its arguments.

use base::clock::{DAY_US, HOUR_US, SECOND_US};
use engine::App;
use ledger::model::{BucketLimit, PoolLimits, TenantLimits};
use store::batches::{Batch, Forecast, HourlyUsage};

/// The longest remaining time that a batch's completion forecast can predict, in microseconds.
const HORIZON_US: u64 = 14 * DAY_US;
const STEP_US: u64 = HOUR_US / 4;

/// The minimum fraction of a model's capacity that the forecast assumes to be free for the batch, even in the busiest
/// hour.
const FREE_FRACTION_MIN: f64 = 0.01;

/// The assumed number of input bytes per token. The forecast uses this value, `DEFAULT_OUTPUT_TOKENS` and
/// `DEFAULT_LINE_SECONDS` until a request of the batch has succeeded and provides real measurements.
const BYTES_PER_TOKEN: f64 = 4.0;
const DEFAULT_OUTPUT_TOKENS: f64 = 256.0;
const DEFAULT_LINE_SECONDS: f64 = 5.0;

/// The half-life, in hours, with which the forecast shifts from the batch's current throughput to the throughput
/// predicted from past weeks. This value is used for the most likely finish time, and `HALF_LIFE_H_MIN` for the
/// earliest and latest finish times.
const HALF_LIFE_H: f64 = 3.0;
const HALF_LIFE_H_MIN: f64 = 1.0;

/// The capacity limits that a forecast uses, in this order: tokens, requests, input tokens and output tokens per
/// second, and concurrent requests. An unset limit is infinity.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Limits([f64; 5]);

impl Limits {
    const NONE: Self = Self([f64::INFINITY; 5]);

    /// Returns the capacity limits of `model`. Each is the model's own limit, or the combined limit of its targets or
    /// replicas if that is lower.
    pub(crate) fn for_model(app: &App, model: &str) -> Self {
        let Some(found) = app.pools.find(model) else { return Self::NONE };
        let pool_limits =
            |pool: &str| app.limit_status.limits(pool).map_or(Self::NONE, |limits| Self::from_pool_limits(&limits));
        let of_targets =
            found.pool.targets.iter().map(|target| target.own_pool.as_deref().map_or(Self::NONE, pool_limits));
        let together = of_targets.reduce(|sum, one| sum.combine(one, |sum, one| sum + one)).unwrap_or(Self::NONE);
        let slots = found.pool.replicas.as_ref().map(|_| app.replicas.total_slots(&found.pool.label).max(1));
        let of_replicas = Self::from_pool_limits(&PoolLimits { concurrent: slots, ..PoolLimits::default() });
        pool_limits(&found.pool.label).combine(together, f64::min).combine(of_replicas, f64::min)
    }

    /// Returns the strictest rate and concurrency limits among `tenants`, which are the limits of a caller's key, user
    /// and team.
    pub(crate) fn for_caller(tenants: &[TenantLimits]) -> Self {
        let tenant_limits = |&TenantLimits { tokens, requests, concurrent, .. }: &TenantLimits| {
            Self::from_pool_limits(&PoolLimits { tokens, requests, concurrent, ..PoolLimits::default() })
        };
        tenants.iter().map(tenant_limits).fold(Self::NONE, |lowest, one| lowest.combine(one, f64::min))
    }

    fn from_pool_limits(limits: &PoolLimits) -> Self {
        let each_second = |limit: Option<BucketLimit>| {
            limit.map_or(f64::INFINITY, |limit| limit.rate.units as f64 * SECOND_US as f64 / limit.rate.per_us as f64)
        };
        let [tokens, requests, input, output] = limits.rates().map(each_second);
        Self([
            tokens,
            requests,
            input,
            output,
            limits.concurrent.map_or(f64::INFINITY, |concurrency| concurrency as f64),
        ])
    }

    fn combine(self, other: Self, both: impl Fn(f64, f64) -> f64) -> Self {
        Self(std::array::from_fn(|kind| both(self.0[kind], other.0[kind])))
    }

    pub(crate) fn is_unlimited(self) -> bool {
        self == Self::NONE
    }

    /// Returns the maximum number of a batch's requests that one node runs concurrently. This is `max_concurrent` from
    /// `config`, or `max_concurrent_without_limits` if the model has no limits.
    pub(crate) fn line_concurrency(self, config: &gateway_config::Batches) -> u64 {
        if self.is_unlimited() { config.max_concurrent_without_limits } else { config.max_concurrent }
    }
}

/// The average input tokens, output tokens and duration of one request in a batch.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LineSize {
    input: f64,
    output: f64,
    seconds: f64,
    is_estimate: bool,
}

impl LineSize {
    pub(crate) fn from_batch(batch: &Batch) -> Self {
        let totals = &batch.progress.totals;
        let terms = &batch.params;
        let bytes = terms.bytes.saturating_sub(totals.bytes) as f64
            / terms.lines.saturating_sub(totals.finished_lines()).max(1) as f64;
        let answered = totals.answered as f64;
        let here = totals.answered.saturating_sub(totals.served) as f64;
        if here == 0.0 {
            return Self {
                input: bytes / BYTES_PER_TOKEN,
                output: DEFAULT_OUTPUT_TOKENS,
                seconds: DEFAULT_LINE_SECONDS,
                is_estimate: true,
            };
        }
        Self {
            input: bytes * totals.input_tokens as f64 / totals.answered_bytes.max(1) as f64,
            output: totals.output_tokens as f64 / answered,
            seconds: (totals.took_us as f64 / here / SECOND_US as f64).max(0.001),
            is_estimate: false,
        }
    }
}

/// The inputs of a forecast.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ForecastInput<'a> {
    pub(crate) now: u64,
    /// The number of requests in the batch that have no result yet.
    pub(crate) remaining_lines: u64,
    pub(crate) line: LineSize,
    /// The rate and concurrency limits of the batch's model.
    pub(crate) limits: Limits,
    pub(crate) caller_limits: Limits,
    /// The maximum number of the batch's requests that run concurrently across the whole cluster.
    pub(crate) concurrency: u64,
    /// The model's non-batch usage in past weeks, with one series of hourly values per week. Index 0 of a series has
    /// the same hour of the week as `first_hour`. A series repeats if the forecast extends beyond its end.
    pub(crate) weeks: &'a [Vec<HourlyUsage>],
    pub(crate) first_hour: u64,
    /// The batch's recent throughput in completed requests per second, or `None` if it has not been measured yet.
    pub(crate) throughput: Option<f64>,
}

impl ForecastInput<'_> {
    pub(crate) fn forecast(&self) -> Forecast {
        let no_history = [Vec::new()];
        let weeks = if self.weeks.is_empty() { &no_history[..] } else { self.weeks };
        // Without history, assume that the current throughput continues.
        let half_life_h = if self.weeks.is_empty() { f64::INFINITY } else { HALF_LIFE_H };
        let mut likely: Vec<u64> = weeks.iter().map(|week| self.remaining_us(week, half_life_h)).collect();
        likely.sort_unstable();
        let likely = (likely[likely.len() / 2] + likely[(likely.len() - 1) / 2]) / 2;
        let soon = if self.limits.is_unlimited() { f64::INFINITY } else { HALF_LIFE_H_MIN };
        let all =
            weeks.iter().flat_map(|week| [soon, f64::INFINITY].map(|half_life_h| self.remaining_us(week, half_life_h)));
        let (shortest, longest) =
            all.fold((likely, likely), |(shortest, longest), one| (shortest.min(one), longest.max(one)));
        let spread = if self.line.is_estimate { 2.0 } else { 1.2 };
        let at = |us: f64| self.now + (us as u64).min(HORIZON_US);
        // Add the duration of the last line.
        let last = self.line.seconds * SECOND_US as f64;
        Forecast {
            earliest: at(shortest as f64 / spread),
            likely: at(likely as f64 + last),
            latest: at((longest as f64 + last) * spread + 2.0 * SECOND_US as f64),
            weeks: self.weeks.len() as u64,
        }
    }

    /// Estimates how long the batch's remaining requests will take if non-batch traffic follows the hourly usage in
    /// `week`, in microseconds. The influence of the currently measured throughput halves every `half_life_h` hours.
    fn remaining_us(&self, week: &[HourlyUsage], half_life_h: f64) -> u64 {
        let all = self.spare_line_rate(HourlyUsage::default()).max(f64::MIN_POSITIVE);
        let free_at = |at: u64| {
            let hour = usize::try_from((at / HOUR_US).saturating_sub(self.first_hour)).unwrap_or(0);
            let used = hour.checked_rem(week.len()).map(|hour| week[hour]).unwrap_or_default();
            self.spare_line_rate(used).max(all * FREE_FRACTION_MIN)
        };
        let throughput = self.throughput.filter(|_| !self.line.is_estimate);
        let correction =
            throughput.map_or(
                1.0,
                |throughput| if throughput > 0.0 { throughput / free_at(self.now) } else { FREE_FRACTION_MIN },
            );
        let mut rest = self.remaining_lines as f64;
        let mut gone = 0;
        while gone < HORIZON_US {
            let at = self.now + gone;
            let left = 0.5_f64.powf(gone as f64 / HOUR_US as f64 / half_life_h);
            let rate = (free_at(at) * correction.powf(left)).min(all) / SECOND_US as f64;
            let step = STEP_US - at % STEP_US;
            if rate * step as f64 >= rest {
                return gone + (rest / rate) as u64;
            }
            (rest, gone) = (rest - rate * step as f64, gone + step);
        }
        HORIZON_US
    }

    /// Returns how many batch requests per second fit within the limits during an hour in which non-batch traffic
    /// consumes `used`.
    fn spare_line_rate(&self, used: HourlyUsage) -> f64 {
        let LineSize { input, output, seconds, .. } = self.line;
        let [calls, read, written] =
            [used.calls, used.input_tokens, used.output_tokens].map(|sum| sum as f64 / 3_600.0);
        // The usage totals have no durations, so assume that interactive responses are generated as fast as batch
        // responses.
        let in_flight = seconds * if output >= 1.0 { written / output } else { calls };
        let each =
            [(read + written, input + output), (calls, 1.0), (read, input), (written, output), (in_flight, seconds)];
        let limits = self.limits.0.into_iter().zip(self.caller_limits.0);
        let fitting = limits.zip(each).filter(|(_, (_, line))| *line > 0.0);
        let fitting = fitting
            .map(|((limit, caller_limit), (interactive, line))| (limit - interactive).clamp(0.0, caller_limit) / line);
        fitting.fold(self.concurrency as f64 / seconds, f64::min)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the forecast in hours for `rest` lines at ten requests per second, starting at midnight.
    fn hours(rest: u64, weeks: &[Vec<HourlyUsage>], pace: Option<f64>) -> [f64; 3] {
        let mut limits = Limits::NONE;
        limits.0[1] = 10.0;
        let line = LineSize { input: 10.0, output: 10.0, seconds: 1.0, is_estimate: false };
        let end = ForecastInput {
            now: 0,
            remaining_lines: rest,
            line,
            limits,
            caller_limits: Limits::NONE,
            concurrency: 100,
            weeks,
            first_hour: 0,
            throughput: pace,
        }
        .forecast();
        [end.earliest, end.likely, end.latest].map(|at| (at as f64 / HOUR_US as f64 * 10.0).round() / 10.0)
    }

    /// Returns a day with `each_second` interactive requests per second in the first two hours, and none afterward.
    fn busy(each_second: u64) -> Vec<HourlyUsage> {
        (0..24)
            .map(|hour| HourlyUsage { calls: if hour < 2 { each_second * 3_600 } else { 0 }, ..HourlyUsage::default() })
            .collect()
    }

    #[test]
    fn lines_fill_past_headroom_and_differing_weeks_give_the_range() {
        assert_eq!(hours(36_000, &[], None), [0.8, 1.0, 1.2]);
        assert_eq!(hours(36_000, &[busy(9)], None), [2.3, 2.8, 3.4]);
        assert_eq!(hours(36_000, &[busy(0), busy(5), busy(9)], None), [0.8, 2.0, 3.4]);
    }

    #[test]
    fn observed_throughput_corrects_the_forecast() {
        assert_eq!(hours(36_000, &[], Some(5.0))[1], 2.0);
        assert_eq!(hours(360, &[], Some(0.01))[1], 10.0, "also far below what the limit allows");
        let [_, quiet_today, _] = hours(36_000, &[busy(9)], Some(10.0));
        assert!((1.0..1.4).contains(&quiet_today), "{quiet_today}");
        let [earliest, likely, latest] = hours(36_000, &[busy(0)], Some(0.0));
        assert!(earliest < likely && (5.0..9.0).contains(&likely) && latest > 100.0, "{earliest} {likely} {latest}");
    }
}
