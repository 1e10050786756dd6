//! SQL expressions for quota days and months, so that the database returns one row per day or month instead of one per
//! quarter hour.

use super::period::{Period, QUARTER_US, QUARTERS_PER_DAY};
use crate::db::Database;
use crate::db::sql::sql;
use crate::format::format_day;
use gateway_config::calendar::Calendar;

/// The UTC offsets and month boundaries of the quota time zone, for the time range that has usage data. Usage is stored
/// per quarter hour, and this data is used to build SQL expressions that group it by local day or month.
pub(super) struct LocalDays {
    /// The time zone's UTC offsets in chronological order, each as `(first quarter hour in which it applies, offset in
    /// quarter hours)`.
    utc_offsets: Vec<(u64, i64)>,
    /// The first day of each month in the range, in days since the Unix epoch.
    pub(super) months: Vec<u64>,
}

impl LocalDays {
    pub(super) async fn load(database: &Database, period: Period, calendar: &Calendar) -> Result<Self, sqlx::Error> {
        let span = sql("SELECT coalesce((SELECT min(quarter) FROM usage_quarters), 0) AS first, \
                    coalesce((SELECT max(quarter) FROM usage_quarters), 0) AS last");
        let span = database.fetch_optional(span).await?;
        let [first, last] = match span {
            Some(row) => [row.unsigned("first")?, row.unsigned("last")?],
            None => [0, 0],
        };
        // Limit the range to the requested period, plus one day on each side.
        let [from, to] = [period.earliest_us(), period.end_us()].map(|us| us / QUARTER_US);
        let last = last.min(to.saturating_add(QUARTERS_PER_DAY));
        let first = first.max(from.saturating_sub(QUARTERS_PER_DAY)).min(last);
        let ahead_at = |quarter: u64| calendar.utc_offset_quarters(quarter * QUARTER_US);
        let mut ahead = vec![(first, ahead_at(first))];
        let mut before = first;
        while before < last {
            let next = (before + QUARTERS_PER_DAY).min(last);
            let earlier_offset = ahead_at(before);
            let later_offset = ahead_at(next);
            if earlier_offset != later_offset {
                let mut low = before;
                let mut high = next;
                while high - low > 1 {
                    let middle = low.midpoint(high);
                    if ahead_at(middle) == earlier_offset { low = middle } else { high = middle }
                }
                ahead.push((high, later_offset));
            }
            before = next;
        }
        // A quota day can differ from the UTC day by one.
        let first = (first / QUARTERS_PER_DAY).saturating_sub(2);
        let last = last / QUARTERS_PER_DAY + 2;
        let month = |day: u64| format_day(day).get(..7).map(str::to_owned);
        let months = (first..=last).filter(|&day| day == first || month(day) != month(day - 1)).collect();
        Ok(Self { utc_offsets: ahead, months })
    }

    /// Returns a SQL expression for the day of a usage row in the quota time zone, in days since the Unix epoch. The
    /// expression uses the row's `day` column, which is set if the row counted against a quota. Otherwise it derives
    /// the day from `at`, a SQL expression for the row's time in quarter hours since the Unix epoch.
    pub(super) fn day_sql(&self, at: &str) -> String {
        format!("CASE WHEN day > 0 THEN day ELSE {} END", self.start_day_sql(at))
    }

    /// Returns a SQL expression for the day in the quota time zone that contains the quarter hour `at`.
    pub(super) fn start_day_sql(&self, at: &str) -> String {
        let mut ahead = self.utc_offsets.iter().rev();
        let last = ahead.next().map_or(0, |(_, ahead)| *ahead);
        // List the latest offset first, because `CASE` uses the first matching condition.
        let mut cases = String::new();
        let mut later_offset = last;
        for (index, (_, earlier_offset)) in self.utc_offsets.iter().enumerate().rev().skip(1) {
            let from = self.utc_offsets[index + 1].0;
            cases.push_str(&format!("WHEN {at} >= {from} THEN {later_offset} "));
            later_offset = *earlier_offset;
        }
        let ahead = if cases.is_empty() { last.to_string() } else { format!("CASE {cases}ELSE {later_offset} END") };
        format!("({at} + {ahead}) / {QUARTERS_PER_DAY}")
    }

    /// Returns a SQL expression that maps the day number in the column `d` to the day number of the first day of its
    /// month.
    pub(super) fn month_sql(&self) -> String {
        let cases: String = self.months.iter().rev().map(|first| format!("WHEN d >= {first} THEN {first} ")).collect();
        format!("CASE {cases}ELSE d END")
    }
}
