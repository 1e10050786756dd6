//! This node's view of ledger time, the cluster-wide monotonic clock that timestamps log entries.
//!
//! The clock's state is saved for the next process. The machine's boot clock keeps running across a process restart, so
//! the restart looks like a pause in ledger time. If the restarted node becomes the leader, limits lose no refill for
//! the downtime. After a machine reboot, ledger time is recovered only from the log.

use crate::disk;
use base::clock;
use jobs::{Job, Jobs, Reporter};
use ledger::time::{BootTime, ClockSnapshot, LedgerClock, Stamp};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::io;
use std::path::Path;
use std::sync::{Arc, Weak};
use std::time::Duration;

const FILE: &str = "clock";
const VERSION: u8 = 1;

/// The interval at which the ledger clock is saved to the local `clock` file if it has changed.
const SAVE_INTERVAL: Duration = Duration::from_secs(1);

/// The amount, in microseconds, by which the offset between ledger time and this node's boot clock must grow before the
/// `clock` file is rewritten. A change of Raft term always causes a rewrite.
const SAVE_THRESHOLD_US: i64 = 10_000;

/// This node's estimate of ledger time, the cluster-wide monotonic clock that timestamps log entries. The estimate is
/// derived from the entries that this node applies. Clones share the clock.
#[derive(Clone, Debug)]
pub(crate) struct LedgerTime(Arc<Mutex<LedgerClock>>);

/// The contents of the `clock` file: a version byte followed by this struct in bincode. An unreadable file is treated
/// as missing.
#[derive(Serialize, Deserialize)]
struct SavedClock {
    boot_id: String,
    at: BootTime,
    learned: ClockSnapshot,
}

impl LedgerTime {
    /// Creates a clock that has not observed any entries.
    pub(crate) fn new() -> Self {
        Self(Arc::new(Mutex::new(LedgerClock::new(Stamp(0), BootTime(clock::boot_us()), crate::rules()))))
    }

    /// Creates a clock that resumes from the state that the previous process saved in `data_dir`, and keeps saving its
    /// state there. Must be called within a Tokio runtime.
    pub(crate) fn open(data_dir: &Path, jobs: &Jobs) -> Self {
        let time = Self::new();
        let path = data_dir.join(FILE);
        let known = SavedClock::load(&path);
        if let Some(known) = known {
            time.with_clock(|clock| clock.restore(known));
        }
        // A full disk is reported separately. Without the file, the clock resumes from the log.
        let job = Job::new("clock-file").reported_elsewhere().survives_stop();
        let state = (Arc::downgrade(&time.0), path, known.unwrap_or_default());
        jobs.supervise(job, state, |(clock, path, last_saved), reporter| {
            Box::pin(persist(clock, path, last_saved, reporter))
        });
        time
    }

    /// Locks the ledger clock and calls `work` with it.
    pub(crate) fn with_clock<T>(&self, work: impl FnOnce(&mut LedgerClock) -> T) -> T {
        work(&mut self.0.lock())
    }
}

impl SavedClock {
    fn load(path: &Path) -> Option<ClockSnapshot> {
        let bytes = std::fs::read(path).ok()?;
        let body = bytes.strip_prefix(&[VERSION])?;
        let (saved, _): (Self, usize) = bincode::serde::decode_from_slice(body, bincode::config::standard()).ok()?;
        let is_of_this_boot = !saved.boot_id.is_empty() && saved.boot_id == clock::boot_id();
        (is_of_this_boot && saved.at.0 <= clock::boot_us()).then_some(saved.learned)
    }

    fn save(path: &Path, learned: ClockSnapshot) -> io::Result<()> {
        let saved = Self { boot_id: clock::boot_id(), at: BootTime(clock::boot_us()), learned };
        let bytes = bincode::serde::encode_to_vec(&saved, bincode::config::standard()).map_err(io::Error::other)?;
        disk::write_atomic(path, &[&[VERSION], &bytes])
    }
}

/// Saves the ledger clock to `path` whenever the term has changed or the clock's offset has grown by
/// `SAVE_THRESHOLD_US`. Runs until the clock is dropped.
async fn persist(clock: &Weak<Mutex<LedgerClock>>, path: &Path, last_saved: &mut ClockSnapshot, reporter: &Reporter) {
    loop {
        tokio::time::sleep(SAVE_INTERVAL).await;
        let Some(time) = clock.upgrade().map(LedgerTime) else { return };
        let learned = time.with_clock(|clock| clock.snapshot());
        if learned.term == last_saved.term && learned.offset_us - last_saved.offset_us < SAVE_THRESHOLD_US {
            reporter.success();
            continue;
        }
        let path = path.to_owned();
        let saved = jobs::blocking::run(move || SavedClock::save(&path, learned)).await;
        reporter.report(&saved);
        if saved.is_ok() {
            *last_saved = learned;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_next_process_resumes_the_clock_only_on_the_same_boot() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(FILE);
        assert_eq!(SavedClock::load(&path), None);
        let learned = ClockSnapshot { term: 7, offset_us: -5 };
        SavedClock::save(&path, learned).unwrap();
        assert_eq!(SavedClock::load(&path), Some(learned));

        let write = |kept: SavedClock| {
            let body = bincode::serde::encode_to_vec(kept, bincode::config::standard()).unwrap();
            std::fs::write(&path, [&[VERSION][..], &body].concat()).unwrap();
        };
        write(SavedClock { boot_id: "before".into(), at: BootTime(0), learned });
        assert_eq!(SavedClock::load(&path), None);
        write(SavedClock { boot_id: clock::boot_id(), at: BootTime(u64::MAX), learned });
        assert_eq!(SavedClock::load(&path), None, "this boot clock is another one");
        std::fs::write(&path, b"?").unwrap();
        assert_eq!(SavedClock::load(&path), None);
    }

    #[tokio::test]
    async fn the_clock_state_is_persisted() {
        let dir = tempfile::tempdir().unwrap();
        let time = LedgerTime::open(dir.path(), &Jobs::default());
        time.with_clock(|clock| clock.sync_with_leader(3, Stamp(900_000_000), BootTime(1_000)));
        while SavedClock::load(&dir.path().join(FILE)).is_none() {
            tokio::time::sleep(SAVE_INTERVAL).await;
        }
        let next = LedgerTime::open(dir.path(), &Jobs::default());
        assert_eq!(next.with_clock(|clock| clock.snapshot()), time.with_clock(|clock| clock.snapshot()));
    }
}
