//! Time ranges for usage queries.
//!
//! Days start at midnight in the quota time zone. An attempt belongs to the day whose quotas it counted against, even
//! if it started just on the other side of midnight.

use crate::db::sql::Query;
use gateway_config::calendar::Calendar;

/// A quarter hour in microseconds. Days in every time zone start on a quarter hour.
pub(super) const QUARTER_US: u64 = 900_000_000;
pub(super) const QUARTERS_PER_DAY: u64 = base::clock::DAY_US / QUARTER_US;

/// The maximum time before or after midnight, in microseconds, within which an attempt may have been counted against
/// the quotas of the adjacent day.
///
/// This can happen because the cluster starts a new day only when a majority of the nodes' clocks have passed midnight.
/// The value is exactly one quarter hour, so that the quarter-hour totals agree with the individual records.
const SLACK_US: u64 = QUARTER_US;

/// A time range that selects usage records by the start time of their attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Period {
    /// The inclusive start.
    pub from: Bound,
    /// The exclusive end.
    pub to: Bound,
}

/// The start or end of a period.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bound {
    /// The wall-clock time, in microseconds since the Unix epoch.
    pub wall_us: u64,
    /// If the bound is midnight in the quota time zone, the day that starts at that time, in days since 1970-01-01.
    pub day: Option<u64>,
}

impl Bound {
    /// Creates a bound at the exact time `wall_us`, in microseconds since the Unix epoch. Records are then selected
    /// only by their start time, and not by the quota day in which they were counted.
    pub fn at(wall_us: u64) -> Self {
        Self { wall_us, day: None }
    }

    fn slack_us(self) -> u64 {
        if self.day.is_some() { SLACK_US } else { 0 }
    }

    fn quarter(self) -> u64 {
        self.wall_us / QUARTER_US
    }

    /// Returns whether the bound is not on a quarter-hour boundary. An unbounded end (`u64::MAX`) counts as aligned.
    fn is_unaligned(self) -> bool {
        !self.wall_us.is_multiple_of(QUARTER_US) && self.wall_us != u64::MAX
    }
}

impl Default for Period {
    /// Returns the period that covers all time.
    fn default() -> Self {
        Self { from: Bound::at(0), to: Bound::at(u64::MAX) }
    }
}

/// Returns a SQL condition that tests whether a usage row is in a period. `at` is the SQL expression for the row's
/// start time. If the row started close to a period bound that is at midnight, the condition uses the day that the row
/// was counted in (the `day` column) instead.
///
/// [`Period::bind`] or [`Period::bind_quarters`] must bind `$1` to `$6`. To use an index, the statement must also
/// restrict the time to at least `$1 - $2` and less than `$4 + $5`.
pub(super) fn period_condition(at: &str) -> String {
    format!(
        "({at} >= $1 + $2 OR CASE WHEN day > 0 THEN day >= $3 ELSE {at} >= $1 END) \
         AND ({at} < $4 - $5 OR CASE WHEN day > 0 THEN day < $6 ELSE {at} < $4 END)"
    )
}

/// Returns the day whose period contains a record, by the rule of [`period_condition`].
pub(super) fn report_day(started_at: u64, counted_day: u64, calendar: &Calendar) -> u64 {
    let day = |wall_us| calendar.windows(wall_us).day;
    if counted_day == 0 {
        return day(started_at);
    }
    counted_day.max(day(started_at.saturating_sub(SLACK_US))).min(day(started_at.saturating_add(SLACK_US)))
}

impl Period {
    /// Returns the earliest start time that an attempt in this period can have, in microseconds since the Unix epoch.
    /// If the period's start is defined by a quota day, the result is `SLACK_US` before that day's midnight, because
    /// such an attempt may have been counted in the new day.
    pub(super) fn earliest_us(self) -> u64 {
        self.from.wall_us.saturating_sub(self.from.slack_us())
    }

    /// Returns the exclusive upper bound on the start time of an attempt in this period, in microseconds since the Unix
    /// epoch. If the period's end is defined by a quota day, the result is `SLACK_US` after that midnight, because such
    /// an attempt may have been counted in the old day.
    pub(super) fn end_us(self) -> u64 {
        self.to.wall_us.saturating_add(self.to.slack_us())
    }

    pub(super) fn bind(self, query: Query) -> Query {
        self.bind_in(1, query)
    }

    /// Binds the period's bounds as the next six parameters of `query`, in units of quarter hours. The period must be
    /// aligned to quarter hours.
    pub(super) fn bind_quarters(self, query: Query) -> Query {
        self.bind_in(QUARTER_US, query)
    }

    fn bind_in(self, unit_us: u64, query: Query) -> Query {
        [self.from, self.to].into_iter().fold(query, |query, bound| {
            query.bind(bound.wall_us / unit_us).bind(bound.slack_us() / unit_us).bind(bound.day.unwrap_or(0))
        })
    }

    /// Returns the quarter hours that the period covers only in part, numbered from the Unix epoch. There is at most
    /// one at each end.
    pub(super) fn partial_quarters(self) -> Vec<u64> {
        let mut partial: Vec<_> =
            [self.from, self.to].iter().filter(|bound| bound.is_unaligned()).map(|b| b.quarter()).collect();
        partial.dedup();
        partial
    }

    /// Returns the quarter hours that this period covers only in part (at most one at each end), each widened to a full
    /// 15-minute period. Reports need them because rejected and other unsent requests are only counted per quarter
    /// hour.
    pub(super) fn partial_periods(self) -> Vec<Self> {
        let quarters = self.partial_quarters().into_iter().filter(|_| self.from.wall_us < self.to.wall_us);
        quarters.map(|at| Self { from: Bound::at(at * QUARTER_US), to: Bound::at((at + 1) * QUARTER_US) }).collect()
    }

    /// Returns this period with its start rounded up and its end rounded down to quarter-hour boundaries.
    pub(super) fn whole_quarters(self) -> Self {
        let after = Bound::at((self.from.quarter() + 1) * QUARTER_US);
        let before = Bound::at(self.to.quarter() * QUARTER_US);
        Self {
            from: if self.from.is_unaligned() { after } else { self.from },
            to: if self.to.is_unaligned() { before } else { self.to },
        }
    }

    /// Returns the `[start, end)` range of the quarter hours whose usage belongs entirely to this period, numbered from
    /// the Unix epoch. If a bound is at midnight, the quarter hour next to it is excluded, because its attempts may
    /// have been counted in the adjacent day.
    pub(super) fn interior_quarters(self) -> [u64; 2] {
        let first = (self.from.quarter() + self.from.slack_us() / QUARTER_US).min(self.end_us() / QUARTER_US);
        [first, self.to.quarter().saturating_sub(self.to.slack_us() / QUARTER_US).max(first)]
    }

    /// Returns whether each bound is either a day boundary or unbounded.
    pub(super) fn is_day_aligned(self) -> bool {
        [self.from, self.to].iter().all(|bound| bound.day.is_some() || matches!(bound.wall_us, 0 | u64::MAX))
    }

    /// Splits the period at each of the ascending `times` that is inside it.
    pub(super) fn split_at(self, times: impl IntoIterator<Item = u64>) -> Vec<Self> {
        let inside = times.into_iter().filter(|at| self.from.wall_us < *at && *at < self.to.wall_us).map(Bound::at);
        let bounds: Vec<Bound> = [self.from].into_iter().chain(inside).chain([self.to]).collect();
        bounds.windows(2).map(|pair| Self { from: pair[0], to: pair[1] }).collect()
    }

    /// Returns the intersection with another period, or `None` if it is empty.
    pub(super) fn intersect(self, other: Self) -> Option<Self> {
        let from = if self.from.wall_us > other.from.wall_us { self.from } else { other.from };
        let to = if self.to.wall_us < other.to.wall_us { self.to } else { other.to };
        (from.wall_us < to.wall_us).then_some(Self { from, to })
    }
}
