//! The time zone in which the days of a key, a user or a team begin, where it has one of its own.

use super::store::StoreError;
use jiff::Timestamp;
use jiff::tz::TimeZone;
use ledger::model::LocalClock;
use serde::{Serialize, Serializer};
use std::collections::BTreeMap;
use std::sync::LazyLock;

/// Days of all time zones begin with a quarter of an hour.
const QUARTER_S: i64 = 900;

/// Every name, by itself in small letters. Limits are copied often, so a name is a reference that never ends.
static NAMES: LazyLock<BTreeMap<String, &'static str>> = LazyLock::new(|| {
    let names = jiff::tz::db().available().map(|name| &*name.as_str().to_owned().leak());
    names.map(|name| (name.to_lowercase(), name)).collect()
});

/// A time zone by its IANA name, or none: then the days of all count.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ZoneName(Option<&'static str>);

impl ZoneName {
    /// The time zone of that name, in letters of any case. Empty is none.
    ///
    /// # Errors
    /// [`StoreError::Invalid`] when there is none of that name.
    pub fn parse(name: &str) -> Result<Self, StoreError> {
        let name = name.trim();
        if name.is_empty() {
            return Ok(Self::default());
        }
        let known = NAMES.get(&name.to_lowercase()).copied();
        let wrong =
            || StoreError::invalid("time_zone", format!("there is no time zone {name}: write it as Europe/Berlin"));
        known.map(|name| Self(Some(name))).ok_or_else(wrong)
    }

    /// Its name.
    pub fn name(self) -> Option<&'static str> {
        self.0
    }

    /// Whether there is none.
    pub fn is_none(&self) -> bool {
        self.0.is_none()
    }

    /// What its clocks show at a moment.
    pub(super) fn clock(self, wall_us: u64) -> Option<LocalClock> {
        let zone = TimeZone::get(self.0?).ok()?;
        let now = i64::try_from(wall_us).ok().and_then(|us| Timestamp::from_microsecond(us).ok())?;
        let ahead = i64::from(zone.to_offset(now).seconds()).div_euclid(QUARTER_S);
        let since = zone.preceding(now).next().map_or(0, |change| change.timestamp().as_second() / QUARTER_S);
        Some(LocalClock { ahead: i16::try_from(ahead).ok()?, since: u64::try_from(since).unwrap_or(0) })
    }
}

impl Serialize for ZoneName {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.0.serialize(serializer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn clock(zone: &str, time: &str) -> LocalClock {
        let time: Timestamp = time.parse().unwrap();
        ZoneName::parse(zone).unwrap().clock(u64::try_from(time.as_microsecond()).unwrap()).unwrap()
    }

    #[test]
    fn clocks_are_ahead_by_what_holds_in_summer_or_winter() {
        let (summer, winter) =
            (clock("europe/berlin", "2026-10-25T00:59:59Z"), clock("Europe/Berlin", "2026-10-25T01:00:01Z"));
        assert_eq!((summer.ahead, winter.ahead), (8, 4));
        assert!(winter.since > summer.since, "{winter:?}");
        assert_eq!(clock("America/St_Johns", "2026-01-01T00:00:00Z").ahead, -14);
        assert_eq!(clock("UTC", "2026-01-01T00:00:00Z"), LocalClock { ahead: 0, since: 0 });
    }

    #[test]
    fn a_name_is_one_of_a_zone_or_none() {
        assert_eq!(ZoneName::parse(" ").unwrap().name(), None);
        assert_eq!(ZoneName::parse("asia/kolkata").unwrap().name(), Some("Asia/Kolkata"));
        assert!(ZoneName::parse("Mars/Olympus").unwrap_err().to_string().contains("Mars/Olympus"));
    }
}
