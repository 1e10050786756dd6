//! Past quota windows and their usage, computed from usage totals. The ledger tracks only the open windows.

use gateway_config::calendar::Calendar;
use ledger::model::{LocalClock, QuotaKind, QuotaUnit};
use std::ops::Range;
use store::db::Database;
use store::error::StoreError;
use store::usage::{Bound, GroupBy, Period, ReportFilter, ReportRow, SummaryError, UsageSum, usage_report};

pub(crate) const QUARTER_HOUR_US: u64 = 900_000_000;
/// An upper bound on the length of a quota period, in quarter hours (32 days). It limits the search for a period's
/// start. Lifetime quotas are longer and are handled separately.
const WINDOW_QUARTERS_MAX: u64 = 32 * 96;

/// Returns the sequence number of the quota period (window) that contains the time `wall_us`, in Unix microseconds.
/// `clock` is the time zone offset of the quota's owner, if the owner has its own time zone.
pub(crate) fn window_at(calendar: &Calendar, clock: Option<LocalClock>, kind: QuotaKind, wall_us: u64) -> u64 {
    let windows = calendar.windows(wall_us);
    clock.map_or(windows, |clock| windows.with_offset(clock.ahead)).number_for(kind)
}

/// Returns the start of the quota period (window) that contains the time `wall_us`. Both times are in Unix
/// microseconds. Returns 0 for a lifetime quota.
pub(crate) fn window_start_us(calendar: &Calendar, clock: Option<LocalClock>, kind: QuotaKind, wall_us: u64) -> u64 {
    if kind.is_lifetime() {
        return 0;
    }
    let window = window_at(calendar, clock, kind, wall_us);
    let mut before = (wall_us / QUARTER_HOUR_US).saturating_sub(WINDOW_QUARTERS_MAX);
    let mut within = wall_us / QUARTER_HOUR_US;
    while within - before > 1 {
        let middle = before.midpoint(within);
        if window_at(calendar, clock, kind, middle * QUARTER_HOUR_US) == window {
            within = middle
        } else {
            before = middle
        }
    }
    within * QUARTER_HOUR_US
}

/// Returns the figure in `sum` that counts against a quota of type `kind`: the charged tokens, the cost in nano-USD, or
/// the number of requests.
pub(crate) fn quota_amount(kind: QuotaKind, sum: &UsageSum) -> u64 {
    match kind.unit() {
        QuotaUnit::Tokens => sum.charged_tokens,
        QuotaUnit::Money => u64::try_from(sum.cost_nano_usd).unwrap_or(0),
        QuotaUnit::Requests => sum.calls,
    }
}

/// Returns the recorded usage totals for the range `time`, grouped by `by` and filtered by `only`. If the individual
/// usage records have already been deleted, only quarter-hour totals remain, so the range is rounded to quarter hours.
pub(crate) async fn totals_between(
    database: &Database,
    by: &[GroupBy],
    only: &ReportFilter,
    time: Range<u64>,
    calendar: &Calendar,
) -> Result<Vec<ReportRow>, StoreError> {
    let read_totals = |step_us: u64| {
        let [from, to] =
            [time.start, time.end].map(|at| Bound::at(if at == u64::MAX { at } else { at / step_us * step_us }));
        usage_report(database, by, only, Period { from, to }, calendar)
    };
    let rows = match read_totals(1).await {
        Err(SummaryError::RecordsDeleted) => read_totals(QUARTER_HOUR_US).await,
        rows => rows,
    };
    let rows = rows.map(|rows| rows.into_iter().filter(|row| row.sum.has_usage()).collect());
    rows.map_err(|error| match error {
        SummaryError::Database(error) => error.into(),
        other => StoreError::Invalid { field: "from or to", problem: other.to_string() },
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use ledger::model::QuotaWindow::{Day, Hour, Month, Total, Week};

    #[test]
    fn a_window_starts_in_its_tenants_time_zone() {
        let us = |time: &str| u64::try_from(time.parse::<jiff::Timestamp>().unwrap().as_microsecond()).unwrap();
        let berlin = Calendar::for_zone("Europe/Berlin").unwrap();
        let now = us("2026-12-24T13:10:00Z");
        let starts = [Hour, Day, Week, Month, Total].map(|window| window_start_us(&berlin, None, window.budget(), now));
        let expected = ["12-24T13", "12-23T23", "12-20T23", "11-30T23"].map(|at| us(&format!("2026-{at}:00:00Z")));
        assert_eq!((&starts[..4], starts[4]), (&expected[..], 0));
        let kathmandu = Some(LocalClock { ahead: 23, since: 0 });
        assert_eq!(window_start_us(&berlin, kathmandu, Day.tokens(), now), us("2026-12-23T18:15:00Z"));
    }
}
