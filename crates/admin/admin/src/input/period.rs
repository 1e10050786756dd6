//! Parses the `from` and `to` of a request in human-friendly formats. Days, and times without a zone, are in the time
//! zone of the quotas.

use crate::error::AdminError;
use gateway_config::calendar::Calendar;
use jiff::civil::{Date, DateTime, time};
use jiff::{Timestamp, ToSpan};
use store::usage::{Bound, Period};

/// Parses the `from`, `to`, `through` and `month` query parameters into the time period that a report covers.
pub(crate) fn parse_period(fields: &admin_api::Period, calendar: &Calendar) -> Result<Period, AdminError> {
    let all = Period::default();
    let from = parse_bound_field(fields.from.as_deref(), "from", calendar)?;
    let to = parse_bound_field(fields.to.as_deref(), "to", calendar)?;
    let month = calendar_range(fields.month.as_deref(), "month", calendar, "must be in YYYY-MM format, e.g. 2026-12")?;
    let through = calendar_range(
        fields.through.as_deref(),
        "through",
        calendar,
        "must be the last day or month to include, e.g. 2026-12-31 or 2026-12",
    )?;
    if month.is_some() && (from.is_some() || to.is_some() || through.is_some()) {
        return Err(AdminError::invalid("month", "cannot be combined with `from`, `to` or `through`"));
    }
    if to.is_some() && through.is_some() {
        return Err(AdminError::invalid(
            "through",
            "Specify either `through` (the last day to include) or `to` (the first day to exclude), but not both.",
        ));
    }
    let begin = month.map(|(first, _)| first).or(from).unwrap_or(all.from);
    Ok(Period { from: begin, to: month.or(through).map(|(_, end)| end).or(to).unwrap_or(all.to) })
}

/// Parses a day (`2026-12-31`) or a month (`2026-12`), and returns its inclusive start and exclusive end. `problem` is
/// the error message for invalid text.
fn calendar_range(
    text: Option<&str>,
    field: &str,
    calendar: &Calendar,
    problem: &str,
) -> Result<Option<(Bound, Bound)>, AdminError> {
    let Some(text) = text else { return Ok(None) };
    let text = text.trim();
    let month =
        Date::strptime("%Y-%m-%d", format!("{text}-01")).ok().map(|first| (first, first.checked_add(1.month())));
    let day = || Date::strptime("%Y-%m-%d", text).ok().filter(|_| field != "month").map(|day| (day, day.tomorrow()));
    let day_start = |day: Date| {
        let wall_us = calendar.wall_us(day.to_datetime(time(0, 0, 0, 0)))?;
        Some(Bound { wall_us, day: Some(calendar.windows(wall_us).day) })
    };
    let found = month.or_else(day).and_then(|(first, end)| Some((day_start(first)?, day_start(end.ok()?)?)));
    found.map(Some).ok_or_else(|| AdminError::invalid(field, problem))
}

/// Parses the optional date or time in `field` as the start or end of a period.
pub(crate) fn parse_bound_field(
    text: Option<&str>,
    field: &str,
    calendar: &Calendar,
) -> Result<Option<Bound>, AdminError> {
    let Some(text) = text else { return Ok(None) };
    let problem = || {
        let format = "Use a date such as 2026-11-23, or a time such as 2026-11-23T10:00:00Z.";
        AdminError::invalid(field, format!("The `{field}` value is not a valid date or time. {format}"))
    };
    parse_bound(text.trim(), calendar).map(Some).ok_or_else(problem)
}

/// Parses the optional date or time in `field`, and returns it in Unix microseconds. A date means midnight in the
/// calendar's time zone.
pub(crate) fn parse_instant(text: Option<&str>, field: &str, calendar: &Calendar) -> Result<Option<u64>, AdminError> {
    Ok(parse_bound_field(text, field, calendar)?.map(|bound| bound.wall_us))
}

/// Parses a date or a timestamp in any of the formats that the admin API accepts. Text without a UTC offset is
/// interpreted in the calendar's time zone.
pub(crate) fn parse_bound(text: &str, calendar: &Calendar) -> Option<Bound> {
    if let Ok(day) = Date::strptime("%Y-%m-%d", text) {
        let wall_us = calendar.wall_us(day.to_datetime(time(0, 0, 0, 0)))?;
        return Some(Bound { wall_us, day: Some(calendar.windows(wall_us).day) });
    }
    // An unescaped plus sign in a hand-typed URL is decoded as a space.
    let zoned = text.rsplit_once(' ').map(|(time, zone)| format!("{time}+{zone}"));
    // The CLI prints times in this format.
    let in_utc = text.strip_suffix(" UTC").map(|time| format!("{time}Z"));
    let texts = [Some(text), zoned.as_deref(), in_utc.as_deref()];
    let zoned = texts.into_iter().flatten().find_map(|text| text.parse::<Timestamp>().ok());
    let wall_us = match zoned {
        Some(at) => u64::try_from(at.as_microsecond()).ok(),
        None => text.parse::<DateTime>().ok().and_then(|shown| calendar.wall_us(shown)),
    };
    wall_us.map(Bound::at)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_and_times_default_to_the_quota_time_zone() {
        let berlin = Calendar::for_zone("Europe/Berlin").unwrap();
        let at = |text: &str| u64::try_from(text.parse::<Timestamp>().unwrap().as_microsecond()).unwrap();
        let midnight = Bound { wall_us: at("2026-11-22T23:00:00Z"), day: Some(20_780) };
        assert_eq!(parse_bound("2026-11-23", &berlin), Some(midnight));
        let ten = at("2026-11-23T10:00:00Z");
        for (text, expected) in [
            ("2026-11-23T10:00:00Z", Some(ten)),
            ("2026-11-23T10:00:00+00:00", Some(ten)),
            ("2026-11-23T12:00:00+02:00", Some(ten)),
            ("2026-11-23T12:00:00 02:00", Some(ten)),
            ("2026-11-23T11:00:00", Some(ten)),
            ("2026-11-23 11:00", Some(ten)),
            ("2026-11-23 10:00:00 UTC", Some(ten)),
            ("yesterday", None),
            ("2026-13-01", None),
            ("1800-01-01", None),
        ] {
            assert_eq!(parse_bound(text, &berlin), expected.map(Bound::at), "{text}");
        }
    }
}
