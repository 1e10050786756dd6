//! The record of one cluster's scheduled backups at one destination, and the rules that decide when a backup is due
//! and which files can be deleted. Time is passed as an argument, in microseconds since the Unix epoch.

use base::clock::MINUTE_US;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The maximum duration of one attempt.
pub(super) const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(600);
/// The age at which another node's attempt counts as abandoned. It is longer than [`ATTEMPT_TIMEOUT`].
const ABANDONED_AFTER_US: u64 = 11 * MINUTE_US;
/// A backup that is dated further than this in the future was created with a wrong clock, and does not postpone the
/// next backup.
const CLOCK_TOLERANCE_US: u64 = 5 * MINUTE_US;
/// The number of unfinished attempts that are tracked for cleanup, and of backups if all backups are kept.
const TRACKED_MAX: usize = 100;

/// The times at which backups are due.
#[derive(Clone, Copy, Debug)]
pub(super) struct Timetable {
    interval_us: u64,
    offset_us: u64,
    pub(super) grace_us: u64,
}

impl Timetable {
    pub(super) fn from_config(config: &gateway_config::Backups) -> Self {
        let interval_us = config.every_hours * 60 * MINUTE_US;
        let start_us = config.start_minute().expect("the configuration was validated") * MINUTE_US;
        Self { interval_us, offset_us: start_us % interval_us, grace_us: config.grace_minutes * MINUTE_US }
    }

    /// Returns the first scheduled time after `at_us`.
    fn next_after(self, at_us: u64) -> u64 {
        at_us + self.interval_us - (at_us + self.interval_us - self.offset_us) % self.interval_us
    }
}

/// A backup, or an attempt to create one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Entry {
    pub(super) name: String,
    pub(super) node: u64,
    pub(super) started_us: u64,
    pub(super) bytes: u64,
}

/// The stored record. Each file that a node may have written is in exactly one of its fields.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Catalog {
    /// The time at which a node first used this destination, which is when the first backup is due.
    enabled_us: u64,
    /// The number of attempts so far, which makes each name unique.
    attempts: u64,
    running: Option<Entry>,
    /// The complete backups, oldest first.
    pub(super) backups: Vec<Entry>,
    /// The failed and abandoned attempts since the last success.
    unfinished: Vec<Entry>,
    /// The files to delete. Only a successful backup adds to this list.
    pub(super) expired: Vec<Entry>,
    pub(super) last_error: Option<String>,
    /// The fingerprint of the newest backup's passphrase.
    passphrase_fingerprint: Option<String>,
}

impl Catalog {
    pub(super) fn new(now_us: u64) -> Self {
        Self { enabled_us: now_us, ..Self::default() }
    }

    /// Returns the scheduled time of the next backup. One backup makes up for any number of missed ones.
    pub(super) fn due_us(&self, timetable: Timetable, now_us: u64) -> u64 {
        let last = self.backups.iter().rfind(|backup| backup.started_us <= now_us + CLOCK_TOLERANCE_US);
        last.map_or(self.enabled_us.min(now_us), |backup| timetable.next_after(backup.started_us))
    }

    /// Starts an attempt on `node` and returns the name of its file, unless no backup is due or another node is
    /// creating it. A node runs one attempt at a time, so its own earlier attempt has ended.
    pub(super) fn start(&mut self, timetable: Timetable, cluster: &str, node: u64, now_us: u64) -> Option<String> {
        let is_active = |other: &Entry| other.node != node && other.started_us.abs_diff(now_us) < ABANDONED_AFTER_US;
        if now_us < self.due_us(timetable, now_us) || self.running.as_ref().is_some_and(is_active) {
            return None;
        }
        self.abandon();
        self.attempts += 1;
        let time = store::format::rfc3339(now_us - now_us % 1_000_000).replace(['-', ':'], "");
        let name = format!("gateway-{time}-{cluster:.8}-{}.backup", self.attempts);
        self.running = Some(Entry { name: name.clone(), node, started_us: now_us, bytes: 0 });
        Some(name)
    }

    /// Records that the attempt `name` wrote a backup, and expires all but the newest `keep` backups. Returns `false`
    /// if another attempt has replaced it.
    pub(super) fn complete(&mut self, name: &str, bytes: u64, keep: u64) -> bool {
        let Some(entry) = self.running.take_if(|running| running.name == name) else { return false };
        self.backups.push(Entry { bytes, ..entry });
        self.last_error = None;
        let listed = if keep == 0 { TRACKED_MAX } else { keep as usize };
        let older = self.backups.drain(..self.backups.len().saturating_sub(listed));
        let removable = older.chain(self.unfinished.drain(..));
        if keep > 0 {
            self.expired.extend(removable);
        }
        true
    }

    /// Records the fingerprint of the newest backup's passphrase. Returns whether the previous backup had another one.
    pub(super) fn replace_passphrase(&mut self, fingerprint: &str) -> bool {
        self.passphrase_fingerprint.replace(fingerprint.to_owned()).is_some_and(|previous| previous != fingerprint)
    }

    /// Records that the attempt `name` failed.
    pub(super) fn fail(&mut self, name: &str, error: &str) {
        if self.running.as_ref().is_some_and(|running| running.name == name) {
            self.abandon();
            self.last_error = Some(error.to_owned());
        }
    }

    fn abandon(&mut self) {
        self.unfinished.extend(self.running.take());
        self.unfinished.drain(..self.unfinished.len().saturating_sub(TRACKED_MAX));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::clock::HOUR_US;

    /// 2027-01-01 00:00 UTC.
    const MIDNIGHT_US: u64 = 1_798_761_600_000_000;

    fn timetable(every_hours: u64) -> Timetable {
        Timetable::from_config(&gateway_config::Backups { every_hours, ..Default::default() })
    }

    fn start(catalog: &mut Catalog, node: u64, minute: u64) -> Option<String> {
        catalog.start(timetable(24), "0123456789abcdef", node, MIDNIGHT_US + minute * MINUTE_US)
    }

    fn back_up(catalog: &mut Catalog, minute: u64, keep: u64) -> String {
        let name = start(catalog, 1, minute).unwrap();
        assert!(catalog.complete(&name, 1, keep));
        name
    }

    fn names(entries: &[Entry]) -> Vec<&String> {
        entries.iter().map(|entry| &entry.name).collect()
    }

    #[test]
    fn backups_are_due_at_fixed_times_and_missed_times_are_made_up_once() {
        let next = |every, hour| (timetable(every).next_after(MIDNIGHT_US + hour * HOUR_US) - MIDNIGHT_US) / HOUR_US;
        assert_eq!([next(24, 0), next(24, 2), next(6, 2), next(6, 21), next(1, 0)], [2, 26, 8, 26, 1]);
        let mut catalog = Catalog::new(MIDNIGHT_US);
        assert_eq!(back_up(&mut catalog, 0, 9), "gateway-20270101T000000Z-01234567-1.backup");
        assert_eq!(start(&mut catalog, 2, 119), None);
        back_up(&mut catalog, 120, 9);
        back_up(&mut catalog, 5 * 1_440, 9);
        assert_eq!(start(&mut catalog, 2, 5 * 1_440 + 1), None);
    }

    #[test]
    fn another_node_takes_over_only_an_abandoned_attempt() {
        let mut catalog = Catalog::new(MIDNIGHT_US);
        let before_restart = start(&mut catalog, 1, 0).unwrap();
        let abandoned = start(&mut catalog, 1, 0).unwrap();
        assert_eq!(start(&mut catalog, 2, 10), None);
        let name = start(&mut catalog, 2, 11).unwrap();
        catalog.fail(&abandoned, "late");
        assert!(!catalog.complete(&abandoned, 1, 1));
        assert_eq!(catalog.last_error, None);
        assert!(catalog.complete(&name, 1, 1));
        assert_eq!(names(&catalog.backups), [&name]);
        assert_eq!(names(&catalog.expired), [&before_restart, &abandoned]);
    }

    #[test]
    fn only_a_success_expires_files_and_keep_zero_expires_none() {
        for keep in [0, 1] {
            let mut catalog = Catalog::new(MIDNIGHT_US);
            let first = back_up(&mut catalog, 0, keep);
            let failed = start(&mut catalog, 1, 120).unwrap();
            catalog.fail(&failed, "disk full");
            assert_eq!((catalog.expired.len(), catalog.last_error.as_deref()), (0, Some("disk full")));
            let second = back_up(&mut catalog, 120, keep);
            let (kept, expired) =
                if keep == 0 { (vec![&first, &second], vec![]) } else { (vec![&second], vec![&first, &failed]) };
            assert_eq!((names(&catalog.backups), names(&catalog.expired)), (kept, expired));
            assert_eq!(catalog.last_error, None);
        }
    }

    #[test]
    fn a_backup_dated_in_the_future_does_not_postpone_the_next() {
        let mut catalog = Catalog::new(MIDNIGHT_US);
        back_up(&mut catalog, 365 * 1_440, 1);
        let name = back_up(&mut catalog, 0, 1);
        assert_eq!(names(&catalog.backups), [&name]);
        assert_eq!(start(&mut catalog, 1, 1), None);
    }
}
