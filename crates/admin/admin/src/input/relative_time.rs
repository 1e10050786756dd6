//! Parses times and time ranges in the informal forms used for recent events, such as `yesterday at 14:10`, `2h ago` or
//! the last seven days.

use super::period;
use crate::error::AdminError;
use crate::state::Admin;
use base::clock::wall_us;
use gateway_config::calendar::Calendar;
use jiff::civil::{Date, Time, Weekday};
use jiff::tz::TimeZone;
use jiff::{SignedDuration, Timestamp};
use std::ops::Range;

const DAY_S: u64 = 86_400;
const WEEKDAYS: [&str; 7] = ["monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday"];

/// Returns the time zone for times that do not specify one. This is the zone in which quotas reset.
pub(crate) fn default_zone(admin: &Admin) -> TimeZone {
    TimeZone::get(&admin.app.pools.served_config().served.quotas.time_zone).unwrap_or(TimeZone::UTC)
}

/// Parses the optional time in `field`, such as `14:10` or `2h ago`, and returns it in Unix microseconds.
pub(crate) fn read_instant(admin: &Admin, text: Option<&str>, field: &str) -> Result<Option<u64>, AdminError> {
    let Some(text) = text else { return Ok(None) };
    let invalid_time = || {
        AdminError::invalid(
            field,
            "The time is not in a recognized format. Use a format such as `14:10`, `yesterday at 14:10`, `2h ago` or `2026-12-24T14:10:00Z`.",
        )
    };
    parse_past(text, &default_zone(admin), &admin.quotas.calendar, wall_us()).map(Some).ok_or_else(invalid_time)
}

/// Parses the optional future time in `field`, and returns it in Unix microseconds. A weekday or a time of day means
/// its first occurrence after `after_us`.
pub(crate) fn read_future(
    admin: &Admin,
    text: Option<&str>,
    field: &str,
    after_us: u64,
) -> Result<Option<u64>, AdminError> {
    let Some(text) = text else { return Ok(None) };
    let invalid_time = || {
        AdminError::invalid(
            field,
            "The time is not in a recognized format. Use a format such as `22:00`, `tuesday 22:00`, `tomorrow 6am` or `2026-12-29T22:00:00Z`.",
        )
    };
    parse_future(text, &default_zone(admin), &admin.quotas.calendar, (wall_us(), after_us))
        .map(Some)
        .ok_or_else(invalid_time)
}

fn parse_future(text: &str, zone: &TimeZone, calendar: &Calendar, (now_us, after_us): (u64, u64)) -> Option<u64> {
    let shown =
        |us: u64| Some(Timestamp::from_microsecond(i64::try_from(us).ok()?).ok()?.to_zoned(zone.clone()).datetime());
    let today = shown(now_us)?.date();
    let after = shown(after_us)?;
    let normalized = text.trim().to_lowercase();
    let words: Vec<&str> = normalized.split([' ', ',']).filter(|word| !["", "at", "on"].contains(word)).collect();
    let first = *words.first()?;
    let weekday = (0..).zip(WEEKDAYS).find(|(_, name)| first.len() >= 3 && name.starts_with(first));
    let time = |words: &[&str]| if words.is_empty() { Some(Time::midnight()) } else { time_of_day(&words.concat()) };
    let next = |time: Time, fits: &dyn Fn(Date) -> bool| {
        let days = std::iter::successors(Some(after.date()), |day| day.tomorrow().ok());
        days.take(8).filter(|day| fits(*day)).map(|day| day.to_datetime(time)).find(|at| *at > after)
    };
    let at = match (weekday, time(&words)) {
        (Some((number, _)), _) => next(time(&words[1..])?, &|day| day.weekday().to_monday_zero_offset() == number)?,
        (None, Some(time)) => next(time, &|_| true)?,
        _ if first == "tomorrow" => today.tomorrow().ok()?.to_datetime(time(&words[1..])?),
        _ => return parse_past(text, zone, calendar, now_us),
    };
    calendar.wall_us(at)
}

/// Parses a time range and returns it in Unix microseconds. The range is given either as the last `last_s` seconds or
/// as `from` and `to`. If neither is given, it defaults to the last `days` days, or fails if `days` is `None`.
pub(crate) fn read_range(
    admin: &Admin,
    range: &admin_api::TimeRange,
    days: Option<u64>,
) -> Result<Range<u64>, AdminError> {
    if !admin.app.activity.decisions.is_enabled() {
        let problem = "Request history is turned off, because `usage.decisions_days` is 0. To turn it on, set it to \
            14 in the configuration file of every node."
            .to_owned();
        return Err(AdminError::Conflict { field: "usage.decisions_days".to_owned(), problem });
    }
    admin.capacity.require_ledger_state()?;
    parse_range(admin, range, days)
}

/// Parses a time range like [`read_range`], for data that does not depend on the request history.
pub(crate) fn parse_range(
    admin: &Admin,
    range: &admin_api::TimeRange,
    days: Option<u64>,
) -> Result<Range<u64>, AdminError> {
    let last_s = range.last_s;
    let from = read_instant(admin, range.from.as_deref(), "from")?;
    let to = read_instant(admin, range.to.as_deref(), "to")?;
    let to = to.unwrap_or(u64::MAX).min(wall_us());
    let from = match (from, last_s, days) {
        (Some(_), Some(_), _) => {
            return Err(AdminError::invalid(
                "from",
                "Specify either a start time (`from`) or a duration (`last_s`), but not both.",
            ));
        }
        (Some(from), ..) => from,
        (_, Some(last_s), _) => to.saturating_sub(last_s * 1_000_000),
        (_, _, Some(days)) => to.saturating_sub(days * DAY_S * 1_000_000),
        _ => {
            return Err(AdminError::invalid(
                "from",
                "A time range is required. Set `from` to a start time, or `last_s` to a duration in seconds \
                 (CLI: --since).",
            ));
        }
    };
    Some(from..to)
        .filter(|time| !time.is_empty())
        .ok_or_else(|| AdminError::invalid("from", "The start time must be in the past, and before the end time."))
}

fn parse_past(text: &str, zone: &TimeZone, calendar: &Calendar, now_us: u64) -> Option<u64> {
    let normalized = text.trim().to_lowercase();
    if normalized == "now" {
        return Some(now_us);
    }
    if let Some(ago) = normalized.strip_suffix(" ago") {
        let ago = ago.parse::<jiff::Span>().ok()?.to_duration(jiff::SpanRelativeTo::days_are_24_hours()).ok()?;
        return now_us.checked_sub(u64::try_from(ago.as_micros()).ok()?);
    }
    let now = Timestamp::from_microsecond(i64::try_from(now_us).ok()?).ok()?.to_zoned(zone.clone());
    let mut words = normalized.split([' ', ',']).filter(|word| !["", "at", "on", "last"].contains(word)).peekable();
    let day = words.peek().and_then(|word| parse_day_word(word, now.date()));
    let rest: String = words.skip(usize::from(day.is_some())).collect();
    let shown = match (day, if rest.is_empty() { day.map(|_| Time::midnight()) } else { time_of_day(&rest) }) {
        (Some(day), Some(time)) => day.to_datetime(time),
        // A time without a day means its most recent occurrence.
        (None, Some(time)) if time.duration_since(now.time()) > SignedDuration::from_mins(1) => {
            now.date().yesterday().ok()?.to_datetime(time)
        }
        (None, Some(time)) => now.date().to_datetime(time),
        (_, None) => return period::parse_bound(text.trim(), calendar).map(|bound| bound.wall_us),
    };
    calendar.wall_us(shown)
}

fn parse_day_word(word: &str, today: Date) -> Option<Date> {
    let weekday = (0..).zip(WEEKDAYS).find(|(_, name)| word.len() >= 3 && name.starts_with(word));
    match (word, weekday) {
        ("today", _) => Some(today),
        ("yesterday", _) => today.yesterday().ok(),
        (_, Some((number, _))) => {
            today.tomorrow().ok()?.nth_weekday(-1, Weekday::from_monday_zero_offset(number).ok()?).ok()
        }
        _ => Date::strptime("%Y-%m-%d", word).ok(),
    }
}

/// Parses a time of day, such as `14:10`, `14:10:03`, `2:10pm` or `2pm`.
fn time_of_day(text: &str) -> Option<Time> {
    let half = [("am", 0), ("pm", 12)].into_iter().find_map(|(word, hours)| Some((text.strip_suffix(word)?, hours)));
    let numbers =
        half.map_or(text, |(rest, _)| rest).split(':').map(|number| number.parse::<u8>().ok()?.try_into().ok());
    let (hour, minute, second) = match numbers.collect::<Option<Vec<i8>>>()?[..] {
        [hour] if half.is_some() => (hour, 0, 0),
        [hour, minute] => (hour, minute, 0),
        [hour, minute, second] => (hour, minute, second),
        _ => return None,
    };
    let hour = half.map_or(Some(hour), |(_, hours)| (1..=12).contains(&hour).then(|| hour % 12 + hours))?;
    Time::new(hour, minute, second, 0).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_future_time_resolves_to_the_next_match() {
        let us = |text: &str| u64::try_from(text.parse::<Timestamp>().unwrap().as_microsecond()).unwrap();
        let saturday = us("2026-12-26T12:00:00Z");
        let tuesday = us("2026-12-29T22:00:00Z");
        for (text, after_us, expected) in [
            ("Tuesday 22:00", saturday, Some("2026-12-29T22:00:00Z")),
            ("sat at 9am", saturday, Some("2027-01-02T09:00:00Z")),
            ("06:00", tuesday, Some("2026-12-30T06:00:00Z")),
            ("tomorrow 6am", tuesday, Some("2026-12-27T06:00:00Z")),
            ("2027-01-05 22:00", saturday, Some("2027-01-05T22:00:00Z")),
            ("2026-12-29T22:00:00Z", saturday, Some("2026-12-29T22:00:00Z")),
            ("tuesday night", saturday, None),
        ] {
            assert_eq!(
                parse_future(text, &TimeZone::UTC, &Calendar::utc(), (saturday, after_us)),
                expected.map(us),
                "{text}"
            );
        }
    }

    #[test]
    fn informal_times_are_parsed() {
        let us = |time: &str| {
            u64::try_from(format!("2026-12-{time}Z").parse::<Timestamp>().unwrap().as_microsecond()).unwrap()
        };
        let zone = TimeZone::get("Europe/Berlin").unwrap();
        let calendar = Calendar::for_zone("Europe/Berlin").unwrap();
        // The current time is 10:00 on a Friday in Berlin.
        let now = us("25T09:00:00");
        for (text, expected) in [
            ("yesterday at 14:10", Some("24T13:10:00")),
            (" Yesterday, 2:10 PM", Some("24T13:10:00")),
            ("14:10", Some("24T13:10:00")),
            ("9:30:05", Some("25T08:30:05")),
            ("today 12am", Some("24T23:00:00")),
            ("last monday at 8am", Some("21T07:00:00")),
            ("fri 9:00", Some("25T08:00:00")),
            ("yesterday", Some("23T23:00:00")),
            ("2026-12-20 14:10", Some("20T13:10:00")),
            ("2026-12-20T14:10:00Z", Some("20T14:10:00")),
            ("2026-12-20 14:10:00+02:00", Some("20T12:10:00")),
            ("2h ago", Some("25T07:00:00")),
            ("1 day ago", Some("24T09:00:00")),
            ("now", Some("25T09:00:00")),
            ("14", None),
            ("25:00", None),
            ("13pm", None),
            ("12/11/2026", None),
            ("", None),
        ] {
            assert_eq!(parse_past(text, &zone, &calendar, now), expected.map(us), "{text}");
        }
    }
}
