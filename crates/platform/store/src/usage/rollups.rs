//! Computes the usage in a period from pre-aggregated totals: whole UTC years and months, then days, then quarter
//! hours.
//!
//! Totals are subtracted as well as added. For example, a month in Berlin is the UTC month plus one hour at its start
//! and minus one hour at its end.

use super::month::{date_from_day, day_from_date};
use super::period::{Period, QUARTERS_PER_DAY, period_condition};
use super::summary::TOTAL_COLUMNS;

/// The tables of pre-aggregated usage totals, from finest to coarsest. Each item is `(table name, time column, quarter
/// hours per unit of the time column)`.
const TABLES: [(&str, &str, u64); 4] = [
    ("usage_quarters", "quarter", 1),
    ("usage_days", "utc_day", QUARTERS_PER_DAY),
    ("usage_months", "first_day", QUARTERS_PER_DAY),
    ("usage_years", "first_day", QUARTERS_PER_DAY),
];

/// A SQL `HAVING` clause that omits groups without any usage. Empty groups occur because a period's usage is computed
/// by adding and subtracting stored totals, which can cancel out.
pub(super) const HAS_ANY: &str = "HAVING sum(calls) > 0 OR sum(cost_nano_usd) <> 0 OR sum(rejected + unreachable) > 0";

/// Returns a SQL query over the pre-aggregated totals tables. Summing its rows (`group_id` and [`TOTAL_COLUMNS`]) gives
/// the usage in `period`. Bind the period with [`Period::bind_quarters`].
pub(super) fn period_sql(period: Period) -> String {
    let [first, end] = period.interior_quarters();
    let sums = TOTAL_COLUMNS.join(", ");
    let inside = period_condition("quarter");
    let around =
        [format!("quarter >= $1 - $2 AND quarter < {first}"), format!("quarter >= {end} AND quarter < $4 + $5")];
    let around = around.map(|range| format!("SELECT group_id, {sums} FROM usage_quarters WHERE {range} AND {inside}"));
    let within = split_into_ranges(first, end).into_iter().map(|(table, from, to)| {
        let (table, column, unit) = TABLES[table];
        let sums = if from < to { sums.clone() } else { TOTAL_COLUMNS.map(|sum| format!("-{sum}")).join(", ") };
        format!(
            "SELECT group_id, {sums} FROM {table} WHERE {column} >= {} AND {column} < {}",
            from.min(to) / unit,
            from.max(to) / unit
        )
    });
    around.into_iter().chain(within).collect::<Vec<_>>().join(" UNION ALL ")
}

/// Splits the range of quarter-hour numbers `from..to` into ranges that can be read from the coarsest possible totals
/// tables. Each item is `(index into TABLES, start, end)`.
///
/// A coarse range can extend beyond `from..to`. The excess is returned as a range whose `start` is greater than its
/// `end`, and whose totals must be subtracted.
fn split_into_ranges(mut from: u64, mut to: u64) -> Vec<(usize, u64, u64)> {
    let mut steps = Vec::new();
    let mut table = 0;
    for nearest in [nearest_day, nearest_month, nearest_year] {
        let first = nearest(from);
        let end = nearest(to);
        if from.abs_diff(first) + to.abs_diff(end) >= to - from {
            break;
        }
        steps.extend([(table, from, first), (table, end, to)]);
        (from, to, table) = (first, end, table + 1);
    }
    steps.push((table, from, to));
    steps.retain(|(_, from, to)| from != to);
    steps
}

/// Rounds `quarter`, a time in quarter hours since the Unix epoch, to the nearest start of a UTC day.
pub(super) fn nearest_day(quarter: u64) -> u64 {
    (quarter + QUARTERS_PER_DAY / 2) / QUARTERS_PER_DAY * QUARTERS_PER_DAY
}

/// Rounds `quarter`, a time in quarter hours since the Unix epoch, to the nearest start of a UTC month, in the same
/// unit. A value beyond the end of the calendar is returned unchanged.
fn nearest_month(quarter: u64) -> u64 {
    date_from_day(quarter / QUARTERS_PER_DAY + 15)
        .and_then(|date| day_from_date(date.first_of_month()))
        .map_or(quarter, |day| day * QUARTERS_PER_DAY)
}

fn nearest_year(quarter: u64) -> u64 {
    date_from_day(quarter / QUARTERS_PER_DAY + 182)
        .and_then(|date| day_from_date(date.first_of_year()))
        .map_or(quarter, |day| day * QUARTERS_PER_DAY)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_berlin_month_is_the_utc_month_shifted_by_an_hour() {
        let [december, january] = [20_788, 20_819].map(|day| day * QUARTERS_PER_DAY);
        assert_eq!(
            split_into_ranges(december - 4, january - 4),
            [(0, december - 4, december), (0, january, january - 4), (2, december, january)]
        );
        assert_eq!(split_into_ranges(december + 46, december + 50), [(0, december + 46, december + 50)]);
        assert_eq!(split_into_ranges(december, december), []);
        let year = january - 365 * QUARTERS_PER_DAY;
        assert_eq!(split_into_ranges(year, december), [(2, january, december), (3, year, january)]);
    }
}
