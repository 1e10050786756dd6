//! The days and months of the quotas in SQL, so that a database gives a row for each of them, and not one for each quarter of an hour.

use super::period::{Period, QUARTER_US};
use crate::calendar::Calendar;
use crate::db::Database;
use crate::db::sql::sql;

const OF_DAY: u64 = 96;

/// How quarters of an hour become days and months of the quotas, as far as there are any.
pub(super) struct Days {
    /// From a quarter on, a zone's clocks are so many quarters ahead of UTC.
    ahead: Vec<(u64, i64)>,
    /// The first days of months.
    pub(super) months: Vec<u64>,
}

impl Days {
    pub(super) async fn of(database: &Database, period: Period, calendar: &Calendar) -> Result<Self, sqlx::Error> {
        let span = sql("SELECT coalesce((SELECT min(quarter) FROM usage_quarters), 0) AS first, \
                    coalesce((SELECT max(quarter) FROM usage_quarters), 0) AS last");
        let span = database.first(span).await?;
        let [first, last] = match span {
            Some(row) => [row.whole("first")?, row.whole("last")?],
            None => [0, 0],
        };
        // No more than is asked for, and a day beside it.
        let [from, to] = [period.earliest_us(), period.end_us()].map(|us| us / QUARTER_US);
        let last = last.min(to.saturating_add(OF_DAY));
        let first = first.max(from.saturating_sub(OF_DAY)).min(last);
        let ahead_at = |quarter: u64| calendar.quarters_ahead(quarter * QUARTER_US);
        let mut ahead = vec![(first, ahead_at(first))];
        let mut before = first;
        while before < last {
            let next = (before + OF_DAY).min(last);
            let (was, is) = (ahead_at(before), ahead_at(next));
            if was != is {
                let (mut low, mut high) = (before, next);
                while high - low > 1 {
                    let middle = low.midpoint(high);
                    if ahead_at(middle) == was { low = middle } else { high = middle }
                }
                ahead.push((high, is));
            }
            before = next;
        }
        // A day of the quotas may be one beside that of UTC.
        let (first, last) = ((first / OF_DAY).saturating_sub(2), last / OF_DAY + 2);
        let month = |day: u64| date(day).get(..7).map(str::to_owned);
        let months = (first..=last).filter(|&day| day == first || month(day) != month(day - 1)).collect();
        Ok(Self { ahead, months })
    }

    /// The day of what has a `day` or, where the ledger did not count it, began in a quarter of an hour.
    pub(super) fn day(&self, at: &str) -> String {
        let mut ahead = self.ahead.iter().rev();
        let last = ahead.next().map_or(0, |(_, ahead)| *ahead);
        // The latest first: the first condition that holds counts.
        let mut cases = String::new();
        let mut is = last;
        for (place, (_, was)) in self.ahead.iter().enumerate().rev().skip(1) {
            let from = self.ahead[place + 1].0;
            cases.push_str(&format!("WHEN {at} >= {from} THEN {is} "));
            is = *was;
        }
        let ahead = if cases.is_empty() { last.to_string() } else { format!("CASE {cases}ELSE {is} END") };
        format!("CASE WHEN day > 0 THEN day ELSE ({at} + {ahead}) / {OF_DAY} END")
    }

    /// The first day of the month of `d`.
    pub(super) fn month(&self) -> String {
        let cases: String = self.months.iter().rev().map(|first| format!("WHEN d >= {first} THEN {first} ")).collect();
        format!("CASE {cases}ELSE d END")
    }
}

/// A day as people write it.
pub(super) fn date(days: u64) -> String {
    let at = i64::try_from(days).ok().and_then(|days| time::OffsetDateTime::from_unix_timestamp(days * 86_400).ok());
    at.map(|at| at.date().to_string()).unwrap_or_default()
}
