//! `from` and `to` of a request, as people write them. A day is one of the quotas, and so is a time that names no zone of its own.

use super::fields::Fields;
use crate::error::AdminError;
use jiff::civil::{Date, DateTime, time};
use jiff::{Timestamp, ToSpan};
use store::calendar::Calendar;
use store::usage::{Bound, Period};

/// Reads the period that rows are asked of.
pub(super) fn period(fields: &mut Fields, calendar: &Calendar) -> Result<Period, AdminError> {
    let all = Period::default();
    let (from, to) = (bound(fields, "from", calendar)?, bound(fields, "to", calendar)?);
    let month = whole(fields, "month", calendar, "must be a month, as 2026-12")?;
    let through = whole(fields, "through", calendar, "must be a day that is the last one, as 2026-12-31, or a month")?;
    if month.is_some() && (from.is_some() || to.is_some() || through.is_some()) {
        return Err(AdminError::invalid("month", "is a whole one: not together with from, to or through"));
    }
    if to.is_some() && through.is_some() {
        return Err(AdminError::invalid(
            "through",
            "is the last day, and to the first that is left out: name one of them",
        ));
    }
    let begin = month.map(|(first, _)| first).or(from).unwrap_or(all.from);
    Ok(Period { from: begin, to: month.or(through).map(|(_, end)| end).or(to).unwrap_or(all.to) })
}

/// Reads a day or a month, from its first moment to the first behind it.
fn whole(
    fields: &mut Fields,
    field: &str,
    calendar: &Calendar,
    problem: &str,
) -> Result<Option<(Bound, Bound)>, AdminError> {
    let Some(text) = fields.text(field)? else { return Ok(None) };
    let text = text.trim();
    let month =
        Date::strptime("%Y-%m-%d", format!("{text}-01")).ok().map(|first| (first, first.checked_add(1.month())));
    let day = || Date::strptime("%Y-%m-%d", text).ok().filter(|_| field != "month").map(|day| (day, day.tomorrow()));
    let begins = |day: Date| {
        let wall_us = calendar.wall_us(day.to_datetime(time(0, 0, 0, 0)))?;
        Some(Bound { wall_us, day: Some(calendar.windows(wall_us).day) })
    };
    let found = month.or_else(day).and_then(|(first, end)| Some((begins(first)?, begins(end.ok()?)?)));
    found.map(Some).ok_or_else(|| AdminError::invalid(field, problem))
}

/// Reads one end of a period, if it is given.
pub(super) fn bound(fields: &mut Fields, field: &str, calendar: &Calendar) -> Result<Option<Bound>, AdminError> {
    let Some(text) = fields.text(field)? else { return Ok(None) };
    let problem = || AdminError::invalid(field, "must be like 2026-11-23 or 2026-11-23T10:00:00Z");
    moment(text.trim(), calendar).map(Some).ok_or_else(problem)
}

/// Reads a day or a time, if it is given, in microseconds of the wall clock. A day starts at midnight in the calendar's time zone.
pub(super) fn instant(fields: &mut Fields, field: &str, calendar: &Calendar) -> Result<Option<u64>, AdminError> {
    Ok(bound(fields, field, calendar)?.map(|bound| bound.wall_us))
}

/// Parses a day or a time for every admin route. Text without an offset is in the calendar's time zone.
pub(super) fn moment(text: &str, calendar: &Calendar) -> Option<Bound> {
    if let Ok(day) = Date::strptime("%Y-%m-%d", text) {
        let wall_us = calendar.wall_us(day.to_datetime(time(0, 0, 0, 0)))?;
        return Some(Bound { wall_us, day: Some(calendar.windows(wall_us).day) });
    }
    // In an address that was typed by hand a plus is a space.
    let zoned = text.rsplit_once(' ').map(|(time, zone)| format!("{time}+{zone}"));
    let texts = [Some(text), zoned.as_deref()];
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
    fn days_and_times_are_those_of_the_quotas_unless_they_name_a_zone() {
        let berlin = Calendar::of("Europe/Berlin").unwrap();
        let at = |text: &str| u64::try_from(text.parse::<Timestamp>().unwrap().as_microsecond()).unwrap();
        let midnight = Bound { wall_us: at("2026-11-22T23:00:00Z"), day: Some(20_780) };
        assert_eq!(moment("2026-11-23", &berlin), Some(midnight));
        let ten = at("2026-11-23T10:00:00Z");
        for (text, expected) in [
            ("2026-11-23T10:00:00Z", Some(ten)),
            ("2026-11-23T10:00:00+00:00", Some(ten)),
            ("2026-11-23T12:00:00+02:00", Some(ten)),
            ("2026-11-23T12:00:00 02:00", Some(ten)),
            ("2026-11-23T11:00:00", Some(ten)),
            ("2026-11-23 11:00", Some(ten)),
            ("yesterday", None),
            ("2026-13-01", None),
            ("1800-01-01", None),
        ] {
            assert_eq!(moment(text, &berlin), expected.map(Bound::at), "{text}");
        }
    }
}
