//! The weekly hours of schedules, evaluated against wall-clock time in a time zone.

use jiff::civil::{Date, Time};
use jiff::tz::{AmbiguousOffset, TimeZone};
use jiff::{Timestamp, ToSpan};

/// The weekly times during which a schedule is active: the weekdays on which it starts, and its start and end times.
#[derive(Clone, Debug)]
pub struct Hours {
    /// Whether the schedule starts on each weekday, with Monday first.
    days: [bool; 7],
    from: Time,
    to: Time,
    zone: TimeZone,
}

/// A validation error for a schedule's days and times, as `(name of the invalid field, message)`.
pub type HoursError = (&'static str, String);

const DAYS: [&str; 7] = ["monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday"];

impl Hours {
    /// Parses a schedule's days and times in the time zone `zone`. Days are written as `mon` or `mon-fri`, and an empty
    /// list means every day.
    ///
    /// `from` and `to` are written as `22:00`. If `to` is not later than `from`, it falls on the next day.
    pub fn parse(days: &[String], from: &str, to: &str, zone: &str) -> Result<Self, HoursError> {
        let zone = TimeZone::get(zone).map_err(|_| {
            ("time_zone", format!("unknown time zone \"{zone}\"; use an IANA name, e.g. Europe/Berlin"))
        })?;
        let mut on = [days.is_empty(); 7];
        for text in days {
            let (first, last) = text.split_once('-').unwrap_or((text, text));
            let (Some(first), Some(last)) = (parse_weekday(first), parse_weekday(last)) else {
                return Err((
                    "days",
                    format!("`{text}` is not a day of the week; use a day or a range, e.g. `mon` or `mon-fri`"),
                ));
            };
            (0..=(last + 7 - first) % 7).for_each(|step| on[(first + step) % 7] = true);
        }
        let to = if to == "24:00" { "00:00" } else { to };
        Ok(Self { days: on, from: parse_time("from", from)?, to: parse_time("to", to)?, zone })
    }

    /// Returns whether the schedule is active at `wall_us`, a time in microseconds since the Unix epoch.
    pub fn contains(&self, wall_us: u64) -> bool {
        self.intervals_around(wall_us).any(|(begin, end)| (begin..end).contains(&wall_us))
    }

    /// Returns the next time after `wall_us` at which the schedule starts or ends, in microseconds since the Unix
    /// epoch. The flag is `true` for a start and `false` for an end. Returns `None` if no change is upcoming, e.g.
    /// because the schedule is always active.
    pub fn next_boundary(&self, wall_us: u64) -> Option<(u64, bool)> {
        let edges = self.intervals_around(wall_us).flat_map(|(begin, end)| [begin, end]).filter(|edge| *edge > wall_us);
        // Nothing changes if one interval ends exactly when the next starts.
        let changes = |edge: &u64| self.contains(*edge) != self.contains(*edge - 1);
        edges.filter(changes).min().map(|edge| (edge, self.contains(edge)))
    }

    /// Returns the schedule's active periods that start between one day before `wall_us` and eight days after it, as
    /// `(start, end)` in microseconds since the Unix epoch.
    fn intervals_around(&self, wall_us: u64) -> impl Iterator<Item = (u64, u64)> + '_ {
        let at = i64::try_from(wall_us).ok().and_then(|us| Timestamp::from_microsecond(us).ok()).unwrap_or_default();
        let today = at.to_zoned(self.zone.clone()).date();
        (-1..=8).filter_map(move |days| {
            let date = today.checked_add(days.days()).ok()?;
            if !self.days[usize::try_from(date.weekday().to_monday_zero_offset()).ok()?] {
                return None;
            }
            let last = if self.to > self.from { date } else { date.tomorrow().ok()? };
            Some((self.resolve_local_time(date, self.from)?, self.resolve_local_time(last, self.to)?))
        })
    }

    /// Converts a local date and time to microseconds since the Unix epoch. If a daylight saving change repeats the
    /// time, returns the first occurrence. If the change skips the time, returns the instant of the change.
    fn resolve_local_time(&self, date: Date, time: Time) -> Option<u64> {
        let ambiguous = self.zone.to_ambiguous_timestamp(date.to_datetime(time));
        let is_skipped = matches!(ambiguous.offset(), AmbiguousOffset::Gap { .. });
        let first = ambiguous.earlier().ok()?;
        let at = if is_skipped { self.zone.following(first).next()?.timestamp() } else { first };
        u64::try_from(at.as_microsecond()).ok()
    }
}

/// Parses a weekday name, or a prefix of at least three letters, into an index in which Monday is 0.
fn parse_weekday(name: &str) -> Option<usize> {
    let name = name.trim().to_ascii_lowercase();
    DAYS.iter().position(|day| name.len() >= 3 && day.starts_with(&name))
}

fn parse_time(part: &'static str, text: &str) -> Result<Time, HoursError> {
    let invalid = || (part, format!("`{text}` is not a valid time; use the format HH:MM, e.g. 06:30"));
    let (hour, minute) = text.split_once(':').ok_or_else(invalid)?;
    let number = |digits: &str| digits.parse::<i8>().ok().filter(|_| digits.bytes().all(|byte| byte.is_ascii_digit()));
    let (Some(hour), Some(minute)) = (number(hour), number(minute).filter(|_| minute.len() == 2)) else {
        return Err(invalid());
    };
    Time::new(hour, minute, 0, 0).map_err(|_| invalid())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn us(time: &str) -> u64 {
        let time: Timestamp = time.parse().unwrap();
        u64::try_from(time.as_microsecond()).unwrap()
    }

    fn hours(days: &[&str], from: &str, to: &str, zone: &str) -> Hours {
        Hours::parse(&days.iter().map(|&day| day.to_owned()).collect::<Vec<_>>(), from, to, zone).unwrap()
    }

    /// Returns the transitions after `from`, each with whether it starts the hours.
    fn edges(hours: &Hours, from: &str, count: usize) -> Vec<(String, bool)> {
        let next = |&(at, _): &(u64, bool)| hours.next_boundary(at);
        let edges = std::iter::successors(hours.next_boundary(us(from)), next).take(count);
        let shown = |at: u64| Timestamp::from_microsecond(i64::try_from(at).unwrap()).unwrap().to_string();
        edges.map(|(at, begins)| (shown(at), begins)).collect()
    }

    fn check(hours: &Hours, from: &str, expected: &[(&str, bool)]) {
        let expected: Vec<_> = expected.iter().map(|&(at, begins)| (at.to_owned(), begins)).collect();
        assert_eq!(edges(hours, from, expected.len()), expected);
    }

    #[test]
    fn an_overnight_range_ends_the_next_day_and_belongs_to_its_start_day() {
        let night = hours(&["mon-thu", "Sunday"], "22:00", "06:00", "UTC");
        // Thursday, 24 December 2026.
        check(
            &night,
            "2026-12-24T12:00:00Z",
            &[("2026-12-24T22:00:00Z", true), ("2026-12-25T06:00:00Z", false), ("2026-12-27T22:00:00Z", true)],
        );
        assert!(night.contains(us("2026-12-25T05:59:59Z")) && !night.contains(us("2026-12-25T06:00:00Z")));
        assert!(!night.contains(us("2026-12-25T23:00:00Z")), "nothing begins on a Friday");
    }

    #[test]
    fn hours_follow_both_dst_changes_in_berlin_and_new_york() {
        let work = |zone| hours(&[], "08:00", "18:00", zone);
        let berlin = work("Europe/Berlin");
        check(&berlin, "2026-03-28T00:00:00Z", &[("2026-03-28T07:00:00Z", true), ("2026-03-28T17:00:00Z", false)]);
        check(&berlin, "2026-03-29T00:00:00Z", &[("2026-03-29T06:00:00Z", true), ("2026-03-29T16:00:00Z", false)]);
        check(&berlin, "2026-10-24T18:00:00Z", &[("2026-10-25T07:00:00Z", true), ("2026-10-25T17:00:00Z", false)]);
        let york = work("America/New_York");
        check(&york, "2026-03-07T23:30:00Z", &[("2026-03-08T12:00:00Z", true), ("2026-03-08T22:00:00Z", false)]);
        check(&york, "2026-11-01T00:00:00Z", &[("2026-11-01T13:00:00Z", true), ("2026-11-01T23:00:00Z", false)]);
    }

    #[test]
    fn a_skipped_hour_starts_at_the_jump_and_a_repeated_hour_counts_once() {
        // In Berlin, the hour from 02:00 to 03:00 is skipped on March 29 and occurs twice on October 25.
        let early = hours(&[], "00:30", "02:30", "Europe/Berlin");
        let late = hours(&[], "02:30", "04:00", "Europe/Berlin");
        let spring = "2026-03-28T23:00:00Z";
        check(&early, spring, &[("2026-03-28T23:30:00Z", true), ("2026-03-29T01:00:00Z", false)]);
        check(&late, spring, &[("2026-03-29T01:00:00Z", true), ("2026-03-29T02:00:00Z", false)]);
        let autumn = "2026-10-24T22:00:00Z";
        check(&early, autumn, &[("2026-10-24T22:30:00Z", true), ("2026-10-25T00:30:00Z", false)]);
        check(&late, autumn, &[("2026-10-25T00:30:00Z", true), ("2026-10-25T03:00:00Z", false)]);
        let skipped = hours(&[], "02:10", "02:50", "Europe/Berlin");
        check(&skipped, spring, &[("2026-03-30T00:10:00Z", true)]);
        let night = hours(&[], "22:00", "06:00", "America/New_York");
        let lasts = |from: &str| {
            let edges = edges(&night, from, 2);
            (us(&edges[1].0) - us(&edges[0].0)) / 3_600_000_000
        };
        assert_eq!((lasts("2026-03-07T12:00:00Z"), lasts("2026-10-31T12:00:00Z")), (7, 9));
    }

    #[test]
    fn consecutive_whole_days_have_no_transition() {
        let weekend = hours(&["sat-sun"], "00:00", "24:00", "Europe/Berlin");
        check(&weekend, "2026-12-24T12:00:00Z", &[("2026-12-25T23:00:00Z", true), ("2026-12-27T23:00:00Z", false)]);
        let always = hours(&[], "08:00", "08:00", "UTC");
        assert!(always.contains(us("2026-12-24T07:59:00Z")));
        assert_eq!(always.next_boundary(us("2026-12-24T12:00:00Z")), None);
    }

    #[test]
    fn invalid_hours_are_reported() {
        let wrong = |days: &str, from: &str, to: &str, zone: &str| {
            Hours::parse(&[days.to_owned()], from, to, zone).map(|_| ()).unwrap_err().0
        };
        assert_eq!(wrong("mo", "08:00", "09:00", "UTC"), "days");
        assert_eq!(wrong("mon", "8", "09:00", "UTC"), "from");
        assert_eq!(wrong("mon", "08:00", "25:00", "UTC"), "to");
        assert_eq!(wrong("mon", "08:00", "+9:00", "UTC"), "to");
        assert_eq!(wrong("mon", "08:00", "09:00", "Mars/Olympus"), "time_zone");
    }
}
