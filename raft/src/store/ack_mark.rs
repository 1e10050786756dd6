//! What was acknowledged, written a second time: the last entry and the term of the vote, in a small file beside sled's.
//!
//! sled takes a log whose end does not add up for one that a crash has torn, and goes on without that end. After a crash
//! this is right, since nothing of it was acknowledged. After a flipped bit it forgets promises, and the group would
//! break: its leader counts on what this node has confirmed. So the mark is written after each sync. It is not synced
//! itself, but for the one case in which the log gets shorter on purpose: it may be behind the log, never ahead of it.
//! A log that ends before its mark is damaged.
//!
//! How far the log goes now, durable or not, is kept here as well, so that no sync has to look for it in sled.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};

const NAME: &str = "acknowledged";
/// The number of entries up to the last, the term, and the CRC-32 of both.
const BYTES: usize = 20;

/// How far something goes: one more than the index of the last entry, and the term of the vote.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Progress {
    pub(super) entries: u64,
    pub(super) term: u64,
}

/// The mark of one store.
#[derive(Debug)]
pub(crate) struct Mark {
    file: File,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    /// How far the log goes.
    log: Progress,
    written: Progress,
    /// While the log is cut, no sync of what was there before may raise the mark again.
    entries_max: u64,
}

impl Mark {
    /// Opens or makes the mark in the directory of a log that goes so far. One that cannot be read says nothing.
    pub(super) fn open(dir: &Path, log: Progress) -> io::Result<Self> {
        let file = OpenOptions::new().read(true).write(true).create(true).truncate(false).open(dir.join(NAME))?;
        let mut bytes = [0; BYTES];
        let written = file.read_exact_at(&mut bytes, 0).ok().and_then(|()| decode(&bytes)).unwrap_or_default();
        Ok(Self { file, state: Mutex::new(State { log, written, entries_max: u64::MAX }) })
    }

    /// What the log lacks of what was acknowledged.
    pub(super) fn missing(&self) -> Option<String> {
        let State { log, written, .. } = *self.state();
        if log.entries < written.entries {
            let (last, marked) = (log.entries, written.entries);
            return Some(format!("it has entries up to {last}, and up to {marked} were acknowledged"));
        }
        (log.term < written.term)
            .then(|| format!("its vote is of term {}, and one of term {} was acknowledged", log.term, written.term))
    }

    /// How far the log goes.
    pub(super) fn log(&self) -> Progress {
        self.state().log
    }

    /// The log goes further, or its vote is a newer one; for who has just written that.
    pub(super) fn grown(&self, log: Progress) {
        let mut state = self.state();
        state.log = Progress { entries: state.log.entries.max(log.entries), term: state.log.term.max(log.term) };
    }

    /// So much is durable.
    pub(super) fn raise(&self, durable: Progress) {
        let mut state = self.state();
        let reached = Progress { entries: durable.entries.min(state.entries_max), ..durable };
        // A mark that stays behind costs nothing but its use.
        if reached != state.written && self.file.write_all_at(&encode(reached), 0).is_ok() {
            state.written = reached;
        }
    }

    /// The log is about to be cut to so many entries; durable when this returns.
    pub(super) fn lower(&self, entries: u64) -> io::Result<()> {
        let mut state = self.state();
        state.entries_max = entries;
        state.log.entries = state.log.entries.min(entries);
        let lower = Progress { entries: state.written.entries.min(entries), ..state.written };
        self.file.write_all_at(&encode(lower), 0)?;
        state.written = lower;
        self.file.sync_data()
    }

    /// The log was cut, durably.
    pub(super) fn lowered(&self) {
        self.state().entries_max = u64::MAX;
    }

    fn state(&self) -> MutexGuard<'_, State> {
        // Numbers stay right when a thread panics beside them.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn encode(Progress { entries, term }: Progress) -> [u8; BYTES] {
    let mut bytes = [0; BYTES];
    bytes[..8].copy_from_slice(&entries.to_le_bytes());
    bytes[8..16].copy_from_slice(&term.to_le_bytes());
    let crc = crc32fast::hash(&bytes[..16]);
    bytes[16..].copy_from_slice(&crc.to_le_bytes());
    bytes
}

fn decode(bytes: &[u8; BYTES]) -> Option<Progress> {
    let (body, crc) = bytes.split_last_chunk::<4>()?;
    let (entries, term) = (body.first_chunk::<8>()?, body.last_chunk::<8>()?);
    let reached = Progress { entries: u64::from_le_bytes(*entries), term: u64::from_le_bytes(*term) };
    (crc32fast::hash(body) == u32::from_le_bytes(*crc)).then_some(reached)
}
