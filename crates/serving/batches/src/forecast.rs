//! When a batch will end: its lines are laid into what people left free at the same hours of past weeks, at the pace that it really has. Pure,
//! but for reading the limits.

use crate::shared::{DAY_US, HOUR_US, SECOND_US};
use engine::App;
use ledger::model::{BucketLimit, PoolLimits, TenantLimits};
use store::batches::{Batch, Forecast, HourOfUse};
use store::config;

/// It looks no further ahead.
const HORIZON_US: u64 = 14 * DAY_US;
const STEP_US: u64 = HOUR_US / 4;

/// No hour is taken to have less free than this part.
const LEAST_FREE: f64 = 0.01;

/// What a line is taken for before any was answered.
const BYTES_OF_TOKEN: f64 = 4.0;
const GUESSED_OUTPUT: f64 = 256.0;
const GUESSED_SECONDS: f64 = 5.0;

/// In how many hours half of today's difference from past weeks is gone: most likely, and at the least.
const FADES_H: f64 = 3.0;
const FADES_SOON_H: f64 = 1.0;

/// What a model takes each second, in the order of the ledger's rates; and requests at once. Infinite where nothing limits that.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Limits([f64; 5]);

impl Limits {
    const NONE: Self = Self([f64::INFINITY; 5]);

    /// Those of its pool, or of its targets or its replicas together where these are less.
    pub(crate) fn of_model(app: &App, model: &str) -> Self {
        let Some(found) = app.pools.find(model) else { return Self::NONE };
        let of = |pool: &str| app.board.limits(pool).map_or(Self::NONE, |limits| Self::of(&limits));
        let of_targets = found.pool.targets.iter().map(|target| target.own_pool.as_deref().map_or(Self::NONE, of));
        let together = of_targets.reduce(|sum, one| sum.with(one, |sum, one| sum + one)).unwrap_or(Self::NONE);
        let slots = found.pool.replicas.as_ref().map(|_| app.replicas.slots(&found.pool.label).max(1));
        let of_replicas = Self::of(&PoolLimits { concurrent: slots, ..PoolLimits::default() });
        of(&found.pool.label).with(together, f64::min).with(of_replicas, f64::min)
    }

    /// The tightest rates and requests in flight of a caller.
    pub(crate) fn of_caller(tenants: &[TenantLimits]) -> Self {
        let of = |&TenantLimits { tokens, requests, concurrent, .. }: &TenantLimits| {
            Self::of(&PoolLimits { tokens, requests, concurrent, ..PoolLimits::default() })
        };
        tenants.iter().map(of).fold(Self::NONE, |least, one| least.with(one, f64::min))
    }

    fn of(limits: &PoolLimits) -> Self {
        let each_second = |limit: Option<BucketLimit>| {
            limit.map_or(f64::INFINITY, |limit| limit.rate.units as f64 * SECOND_US as f64 / limit.rate.per_us as f64)
        };
        let [tokens, requests, input, output] = limits.rates().map(each_second);
        Self([tokens, requests, input, output, limits.concurrent.map_or(f64::INFINITY, |most| most as f64)])
    }

    fn with(self, other: Self, both: impl Fn(f64, f64) -> f64) -> Self {
        Self(std::array::from_fn(|kind| both(self.0[kind], other.0[kind])))
    }

    pub(crate) fn is_none(self) -> bool {
        self == Self::NONE
    }

    /// Lines that one node runs at once.
    pub(crate) fn lines_at_once(self, config: &config::Batches) -> u64 {
        if self.is_none() { config.max_concurrent_without_limits } else { config.max_concurrent }
    }
}

/// What a line takes on average.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LineSize {
    input: f64,
    output: f64,
    seconds: f64,
    is_guess: bool,
}

impl LineSize {
    pub(crate) fn of(batch: &Batch) -> Self {
        let (totals, terms) = (&batch.progress.totals, &batch.terms);
        let bytes =
            terms.bytes.saturating_sub(totals.bytes) as f64 / terms.lines.saturating_sub(totals.done()).max(1) as f64;
        let (answered, here) = (totals.answered as f64, totals.answered.saturating_sub(totals.served) as f64);
        if here == 0.0 {
            return Self {
                input: bytes / BYTES_OF_TOKEN,
                output: GUESSED_OUTPUT,
                seconds: GUESSED_SECONDS,
                is_guess: true,
            };
        }
        Self {
            input: bytes * totals.input_tokens as f64 / totals.answered_bytes.max(1) as f64,
            output: totals.output_tokens as f64 / answered,
            seconds: (totals.took_us as f64 / here / SECOND_US as f64).max(0.001),
            is_guess: false,
        }
    }
}

/// All that a forecast rests on.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Outlook<'a> {
    pub(crate) now: u64,
    /// Lines without a result.
    pub(crate) rest: u64,
    pub(crate) line: LineSize,
    /// Those of the model, and those of the batch's key, user and team.
    pub(crate) limits: Limits,
    pub(crate) of_caller: Limits,
    /// Lines that all nodes together run at once.
    pub(crate) at_once: u64,
    /// What people used in each past week, hour by hour from `first_hour` on; behind its end it begins anew.
    pub(crate) weeks: &'a [Vec<HourOfUse>],
    pub(crate) first_hour: u64,
    /// Lines each second lately.
    pub(crate) pace: Option<f64>,
}

impl Outlook<'_> {
    pub(crate) fn forecast(&self) -> Forecast {
        let nobody = [Vec::new()];
        let weeks = if self.weeks.is_empty() { &nobody[..] } else { self.weeks };
        // Without any past, nothing says that it will go otherwise than now.
        let fades = if self.weeks.is_empty() { f64::INFINITY } else { FADES_H };
        let mut likely: Vec<u64> = weeks.iter().map(|week| self.takes_us(week, fades)).collect();
        likely.sort_unstable();
        let likely = (likely[likely.len() / 2] + likely[(likely.len() - 1) / 2]) / 2;
        let soon = if self.limits.is_none() { f64::INFINITY } else { FADES_SOON_H };
        let all = weeks.iter().flat_map(|week| [soon, f64::INFINITY].map(|fades| self.takes_us(week, fades)));
        let (least, most) = all.fold((likely, likely), |(least, most), one| (least.min(one), most.max(one)));
        let spread = if self.line.is_guess { 2.0 } else { 1.2 };
        let at = |us: f64| self.now + (us as u64).min(HORIZON_US);
        // The last line has to be answered, too.
        let last = self.line.seconds * SECOND_US as f64;
        Forecast {
            earliest: at(least as f64 / spread),
            likely: at(likely as f64 + last),
            latest: at((most as f64 + last) * spread + 2.0 * SECOND_US as f64),
            weeks: self.weeks.len() as u64,
        }
    }

    /// How long the rest takes if people do as in one week.
    fn takes_us(&self, week: &[HourOfUse], fades_h: f64) -> u64 {
        let all = self.free(HourOfUse::default()).max(f64::MIN_POSITIVE);
        let free_at = |at: u64| {
            let hour = usize::try_from((at / HOUR_US).saturating_sub(self.first_hour)).unwrap_or(0);
            let used = hour.checked_rem(week.len()).map(|hour| week[hour]).unwrap_or_default();
            self.free(used).max(all * LEAST_FREE)
        };
        let pace = self.pace.filter(|_| !self.line.is_guess);
        let correction = pace.map_or(1.0, |pace| if pace > 0.0 { pace / free_at(self.now) } else { LEAST_FREE });
        let (mut rest, mut gone) = (self.rest as f64, 0);
        while gone < HORIZON_US {
            let (at, left) = (self.now + gone, 0.5_f64.powf(gone as f64 / HOUR_US as f64 / fades_h));
            let rate = (free_at(at) * correction.powf(left)).min(all) / SECOND_US as f64;
            let step = STEP_US - at % STEP_US;
            if rate * step as f64 >= rest {
                return gone + (rest / rate) as u64;
            }
            (rest, gone) = (rest - rate * step as f64, gone + step);
        }
        HORIZON_US
    }

    /// Lines each second that fit beside what people use in an hour.
    fn free(&self, used: HourOfUse) -> f64 {
        let LineSize { input, output, seconds, .. } = self.line;
        let [calls, read, written] =
            [used.calls, used.input_tokens, used.output_tokens].map(|sum| sum as f64 / 3_600.0);
        // The sums have no times: people's answers are taken to be written as fast as those of lines.
        let in_flight = seconds * if output >= 1.0 { written / output } else { calls };
        let each =
            [(read + written, input + output), (calls, 1.0), (read, input), (written, output), (in_flight, seconds)];
        let limits = self.limits.0.into_iter().zip(self.of_caller.0);
        let fitting = limits.zip(each).filter(|(_, (_, line))| *line > 0.0);
        let fitting = fitting.map(|((limit, own), (people, line))| (limit - people).clamp(0.0, own) / line);
        fitting.fold(self.at_once as f64 / seconds, f64::min)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// So many lines at ten requests a second, from midnight on.
    fn hours(rest: u64, weeks: &[Vec<HourOfUse>], pace: Option<f64>) -> [f64; 3] {
        let mut limits = Limits::NONE;
        limits.0[1] = 10.0;
        let line = LineSize { input: 10.0, output: 10.0, seconds: 1.0, is_guess: false };
        let end =
            Outlook { now: 0, rest, line, limits, of_caller: Limits::NONE, at_once: 100, weeks, first_hour: 0, pace }
                .forecast();
        [end.earliest, end.likely, end.latest].map(|at| (at as f64 / HOUR_US as f64 * 10.0).round() / 10.0)
    }

    /// People ask so often each second in the first two hours, and not at all then.
    fn busy(each_second: u64) -> Vec<HourOfUse> {
        (0..24)
            .map(|hour| HourOfUse { calls: if hour < 2 { each_second * 3_600 } else { 0 }, ..HourOfUse::default() })
            .collect()
    }

    #[test]
    fn lines_go_into_what_was_free_and_weeks_that_differ_make_the_range() {
        assert_eq!(hours(36_000, &[], None), [0.8, 1.0, 1.2]);
        assert_eq!(hours(36_000, &[busy(9)], None), [2.3, 2.8, 3.4]);
        assert_eq!(hours(36_000, &[busy(0), busy(5), busy(9)], None), [0.8, 2.0, 3.4]);
    }

    #[test]
    fn its_own_pace_corrects_it() {
        assert_eq!(hours(36_000, &[], Some(5.0))[1], 2.0);
        assert_eq!(hours(360, &[], Some(0.01))[1], 10.0, "also far below what the limit allows");
        let [_, quiet_today, _] = hours(36_000, &[busy(9)], Some(10.0));
        assert!((1.0..1.4).contains(&quiet_today), "{quiet_today}");
        let [earliest, likely, latest] = hours(36_000, &[busy(0)], Some(0.0));
        assert!(earliest < likely && (5.0..9.0).contains(&likely) && latest > 100.0, "{earliest} {likely} {latest}");
    }
}
