//! Maps wall-clock time to the daily and monthly quota windows of the configured time zone, and computes when the next
//! window starts.
//!
//! The ledger, which holds the cluster's limit counters, identifies windows only by number. This module is the only
//! place that converts between those numbers and the calendar.

pub mod hours;

use jiff::civil::{Date, DateTime, Weekday};
use jiff::tz::TimeZone;
use jiff::{Timestamp, ToSpan, Zoned};
use ledger::entry::Retry;
use ledger::model::Windows;
use std::time::Duration;

const QUARTER_US: u64 = 900_000_000;

/// The calendar of one time zone, which determines when daily, weekly and monthly quotas reset.
#[derive(Clone, Debug)]
pub struct Calendar {
    zone: TimeZone,
}

/// The error for an unknown time zone name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("unknown time zone \"{0}\"; use an IANA name, e.g. Europe/Berlin")]
pub struct TimeZoneError(String);

impl Calendar {
    /// Returns the calendar for an IANA time zone name.
    pub fn for_zone(name: &str) -> Result<Self, TimeZoneError> {
        let zone = TimeZone::get(name).map_err(|_| TimeZoneError(name.to_owned()))?;
        Ok(Self { zone })
    }

    /// Returns the UTC calendar.
    pub fn utc() -> Self {
        Self { zone: TimeZone::UTC }
    }

    /// Returns the quota windows (day, month and quarter hour) that contain `wall_us`, a time in microseconds since the
    /// Unix epoch.
    pub fn windows(&self, wall_us: u64) -> Windows {
        let date = self.zoned_time(wall_us).date();
        let epoch = Date::constant(1970, 1, 1);
        let days = date.since(epoch).map_or(0, |span| span.get_days());
        let months = (i32::from(date.year()) - 1970) * 12 + i32::from(date.month()) - 1;
        let quarter = wall_us / QUARTER_US;
        Windows { day: u64::try_from(days).unwrap_or(0), month: u64::try_from(months).unwrap_or(0), quarter }
    }

    /// Returns the time from `wall_us` (microseconds since the Unix epoch) until the quota reset that `retry` refers
    /// to. Returns `None` if `retry` does not refer to a quota reset.
    pub fn time_until_reset(&self, retry: Retry, wall_us: u64) -> Option<Duration> {
        let now = self.zoned_time(wall_us);
        let first = match retry {
            Retry::NextDay => now.date().tomorrow().ok()?,
            Retry::NextMonth => now.date().first_of_month().checked_add(1.month()).ok()?,
            Retry::NextWeek => now.date().nth_weekday(1, Weekday::Monday).ok()?,
            Retry::Quarter(quarter) => {
                return Some(Duration::from_micros((quarter * QUARTER_US).saturating_sub(wall_us)));
            }
            Retry::At(_) | Retry::OnRelease | Retry::Never(_) | Retry::Ended => return None,
        };
        let start = first.to_zoned(self.zone.clone()).ok()?;
        Duration::try_from(start.timestamp().duration_since(now.timestamp())).ok()
    }

    /// Returns the local date in this time zone at `wall_us`, a time in microseconds since the Unix epoch.
    pub fn date(&self, wall_us: u64) -> Date {
        self.zoned_time(wall_us).date()
    }

    /// Returns the IANA name of the time zone.
    pub fn name(&self) -> &str {
        self.zone.iana_name().unwrap_or("UTC")
    }

    /// Converts a local date and time in this time zone to microseconds since the Unix epoch. Returns `None` if the
    /// time is before 1970 or out of range.
    pub fn wall_us(&self, shown: DateTime) -> Option<u64> {
        let at = shown.to_zoned(self.zone.clone()).ok()?;
        u64::try_from(at.timestamp().as_microsecond()).ok()
    }

    /// Returns the time zone's offset from UTC in quarter hours at `wall_us`, a time in microseconds since the Unix
    /// epoch.
    pub fn utc_offset_quarters(&self, wall_us: u64) -> i64 {
        i64::from(self.zoned_time(wall_us).offset().seconds()).div_euclid(900)
    }

    /// Returns the midnight that ends the given date in this time zone, in microseconds since the Unix epoch. Returns
    /// `None` if the date does not exist.
    pub fn end_of_day(&self, year: i32, month: u8, day: u8) -> Option<u64> {
        let date = Date::new(i16::try_from(year).ok()?, i8::try_from(month).ok()?, i8::try_from(day).ok()?).ok()?;
        self.wall_us(date.tomorrow().ok()?.at(0, 0, 0, 0))
    }

    fn zoned_time(&self, wall_us: u64) -> Zoned {
        let at = i64::try_from(wall_us).ok().and_then(|us| Timestamp::from_microsecond(us).ok());
        at.unwrap_or_default().to_zoned(self.zone.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn us(time: &str) -> u64 {
        let time: Timestamp = time.parse().unwrap();
        u64::try_from(time.as_microsecond()).unwrap()
    }

    #[test]
    fn days_and_months_start_at_midnight_in_their_zone() {
        let utc = Calendar::utc();
        assert_eq!(utc.windows(0), Windows::default());
        let shown = |day, month, quarter| Windows { day, month, quarter };
        assert_eq!(utc.windows(us("2026-10-31T23:59:59.999999Z")), shown(20_757, 681, 20_758 * 96 - 1));
        assert_eq!(utc.windows(us("2026-11-01T00:00:00Z")), shown(20_758, 682, 20_758 * 96));
        let berlin = Calendar::for_zone("Europe/Berlin").unwrap();
        assert_eq!(berlin.windows(us("2026-10-31T22:59:59Z")), shown(20_757, 681, 20_758 * 96 - 5));
        assert_eq!(berlin.windows(us("2026-10-31T23:00:00Z")), shown(20_758, 682, 20_758 * 96 - 4));
    }

    #[test]
    fn the_wait_for_the_next_window_counts_elapsed_hours() {
        let berlin = Calendar::for_zone("Europe/Berlin").unwrap();
        // Daylight saving time ends on this day, so it has 25 hours.
        let midnight = us("2026-10-24T22:00:00Z");
        assert_eq!(berlin.time_until_reset(Retry::NextDay, midnight), Some(Duration::from_secs(25 * 3_600)));
        assert_eq!(
            berlin.time_until_reset(Retry::NextMonth, us("2026-12-31T22:59:00Z")),
            Some(Duration::from_secs(60))
        );
        assert_eq!(berlin.time_until_reset(Retry::OnRelease, midnight), None);
        // This day is a Sunday, so the clock change also delays the start of the next week by an hour.
        assert_eq!(berlin.time_until_reset(Retry::NextWeek, midnight), Some(Duration::from_secs(25 * 3_600)));
        assert_eq!(
            berlin.time_until_reset(Retry::Quarter(midnight / 900_000_000 + 2), midnight),
            Some(Duration::from_secs(1_800))
        );
    }

    #[test]
    fn a_day_ends_at_midnight_in_its_zone() {
        let berlin = Calendar::for_zone("Europe/Berlin").unwrap();
        assert_eq!(berlin.end_of_day(2027, 1, 31), Some(us("2027-01-31T23:00:00Z")));
        assert_eq!(Calendar::utc().end_of_day(2027, 2, 29), None);
    }

    #[test]
    fn an_unknown_time_zone_is_reported() {
        assert_eq!(
            Calendar::for_zone("Mars/Olympus").unwrap_err().to_string(),
            "unknown time zone \"Mars/Olympus\"; use an IANA name, e.g. Europe/Berlin"
        );
    }
}
