//! The optional time zone in which the quota days of a key, user or team start.

use crate::error::SettingsError;
use jiff::Timestamp;
use jiff::tz::TimeZone;
use ledger::model::LocalClock;
use serde::{Serialize, Serializer};
use std::collections::BTreeMap;
use std::sync::LazyLock;

/// The seconds in a quarter of an hour. In every time zone, days start on a quarter-hour boundary.
const QUARTER_S: i64 = 900;

/// All IANA time zone names, keyed by their lowercase form. The names are leaked as `&'static str`, so that `Limits`,
/// which contains a time zone name, stays cheap to copy.
static NAMES: LazyLock<BTreeMap<String, &'static str>> = LazyLock::new(|| {
    let names = jiff::tz::db().available().map(|name| &*name.as_str().to_owned().leak());
    names.map(|name| (name.to_lowercase(), name)).collect()
});

/// An optional IANA time zone name. If it is unset, the gateway-wide time zone applies.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ZoneName(Option<&'static str>);

impl ZoneName {
    /// Parses a time zone name, ignoring case. An empty string means no time zone.
    pub fn parse(name: &str) -> Result<Self, SettingsError> {
        let name = name.trim();
        if name.is_empty() {
            return Ok(Self::default());
        }
        let known = NAMES.get(&name.to_lowercase()).copied();
        let unknown_zone = || {
            SettingsError::invalid(
                "time_zone",
                format!("Unknown time zone \"{name}\". Use an IANA name, e.g. Europe/Berlin."),
            )
        };
        known.map(|name| Self(Some(name))).ok_or_else(unknown_zone)
    }

    /// Returns the IANA name of the time zone, or `None` if no time zone is set.
    pub fn name(self) -> Option<&'static str> {
        self.0
    }

    /// Returns whether no time zone is set.
    pub fn is_none(&self) -> bool {
        self.0.is_none()
    }

    /// Returns the time zone's UTC offset at the time `wall_us`, and the time at which that offset took effect. The
    /// offset is in quarter hours, and the time is in quarter hours since the Unix epoch. Returns `None` if no time
    /// zone is set.
    pub(crate) fn local_clock(self, wall_us: u64) -> Option<LocalClock> {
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
        ZoneName::parse(zone).unwrap().local_clock(u64::try_from(time.as_microsecond()).unwrap()).unwrap()
    }

    #[test]
    fn utc_offsets_follow_daylight_saving_time() {
        let summer = clock("europe/berlin", "2026-10-25T00:59:59Z");
        let winter = clock("Europe/Berlin", "2026-10-25T01:00:01Z");
        assert_eq!((summer.ahead, winter.ahead), (8, 4));
        assert!(winter.since > summer.since, "{winter:?}");
        assert_eq!(clock("America/St_Johns", "2026-01-01T00:00:00Z").ahead, -14);
        assert_eq!(clock("UTC", "2026-01-01T00:00:00Z"), LocalClock { ahead: 0, since: 0 });
    }

    #[test]
    fn only_valid_time_zone_names_are_accepted() {
        assert_eq!(ZoneName::parse(" ").unwrap().name(), None);
        assert_eq!(ZoneName::parse("asia/kolkata").unwrap().name(), Some("Asia/Kolkata"));
        assert!(ZoneName::parse("Mars/Olympus").unwrap_err().to_string().contains("Mars/Olympus"));
    }
}
