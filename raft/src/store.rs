//! Stores the Raft log and votes in sled, following five rules that make acknowledged writes durable.
//!
//! sled's own `flush` ends with `sync_file_range`, which protects against a killed process but not against a power
//! loss. The store therefore follows these rules:
//!
//! - R1: Files left by a crash during an earlier open are removed before opening, and directory entries are made
//!   durable (`open.rs`).
//! - R2: sled uses the settings in `open.rs`. The segment size is fixed for the lifetime of the store.
//! - R3: An append or vote is acknowledged only after `apply_batch` (or `insert` for one record), `flush`, and
//!   `sync_data` on a separate file handle.
//! - R4: Entries are at most 64 KiB, because sled writes larger pages to files that are never synced.
//! - R5: One thread performs all syncs (`flusher.rs`). It completes writes in order, and deletes purged entries when it
//!   is idle.
//!
//! The store is not the state machine and contains no consensus logic. `log.rs` adapts it to openraft.

mod ack_mark;
pub(crate) mod flusher;
mod log;
pub(crate) mod open;
pub(crate) mod record;

use std::io;
use std::ops::{Range, RangeInclusive};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use self::ack_mark::{AckMark, Progress};
use self::flusher::{Flusher, FsyncStats, SyncCallback};
pub(crate) use self::open::OpenError;
use crate::fault::Fault;
use crate::types::{Entry, LogId, Vote};
use base::clock;

/// The maximum size of an entry's payload, in bytes.
pub const MAX_PAYLOAD_BYTES: usize = 64 * 1024;

/// The store for the Raft log and votes. Clones share the store.
#[derive(Debug, Clone)]
pub(crate) struct Store {
    inner: Arc<Inner>,
}

#[derive(Debug)]
struct Inner {
    db: sled::Db,
    dir: PathBuf,
    flusher: Flusher,
    ack_mark: Arc<AckMark>,
    fault: Fault,
    /// The index of the first log entry that has not been purged. Purged entries are deleted in the background, so
    /// entries below this index might still be on disk and must be hidden from readers.
    first_index: AtomicU64,
}

/// A weak handle to a store, used to detect when the last user has dropped the store.
#[derive(Debug)]
pub(crate) struct WeakStore(Weak<Inner>);

impl WeakStore {
    /// Returns the store if it is still open.
    pub(crate) fn store(&self) -> Option<Store> {
        self.0.upgrade().map(|inner| Store { inner })
    }

    /// Waits until the store is closed. Returns `false` on timeout.
    pub(crate) async fn wait_closed(&self, timeout: Duration) -> bool {
        let deadline = clock::boot() + timeout;
        while self.0.strong_count() > 0 {
            if clock::boot() > deadline {
                return false;
            }
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
        true
    }
}

impl Store {
    /// Opens or creates the store in a directory that no other process has open.
    pub(crate) fn open(dir: &Path, fault: Fault, stats: Arc<FsyncStats>) -> Result<Self, OpenError> {
        let (db, file) = open::open(dir)?;
        let purged = match db.get(record::PURGED).map_err(|error| OpenError::sled(dir, error))? {
            Some(bytes) => Some(record::decode_purged(&bytes).map_err(|error| OpenError::corrupt(dir, error))?),
            None => None,
        };
        let first = purged.map_or(0, |id: LogId| id.index + 1);
        let io = |source| OpenError::Io { path: dir.to_owned(), source };
        let mark = Arc::new(AckMark::open(dir, read_progress(&db).map_err(io)?).map_err(io)?);
        if let Some(missing) = mark.describe_missing() {
            return Err(OpenError::Corrupt {
                path: dir.to_owned(),
                reason: format!("the Raft log is truncated: {missing}"),
            });
        }
        let flusher = Flusher::spawn((db.clone(), file, mark.clone()), fault.clone(), stats, dir).map_err(io)?;
        let inner = Inner { db, dir: dir.to_owned(), flusher, ack_mark: mark, fault, first_index: first.into() };
        let store = Self { inner: Arc::new(inner) };
        if first > 0 {
            // A crash might have occurred after the purge watermark was saved but before all entries were deleted.
            store.inner.flusher.purge(first);
        }
        Ok(store)
    }

    /// Returns the store's UUID, or `None` if [`Self::save_uuid`] has never been called.
    pub(crate) fn uuid(&self) -> io::Result<Option<[u8; 16]>> {
        self.get(record::UUID)?.map(|bytes| record::decode_uuid(&bytes).map_err(io::Error::other)).transpose()
    }

    /// Saves the store's UUID durably.
    pub(crate) async fn save_uuid(&self, uuid: [u8; 16]) -> io::Result<()> {
        self.put(record::UUID, &record::encode_uuid(uuid))?;
        self.wait_synced().await
    }

    /// Returns `true` if the store has never been used: it has no vote and no log entries, and no entries have been
    /// purged.
    pub(crate) fn is_blank(&self) -> io::Result<bool> {
        Ok(self.vote()?.is_none() && self.log_bounds()? == (None, None))
    }

    /// Returns `(ID of the last purged entry, ID of the last entry)`. The first is `None` if nothing has been purged.
    /// If the log is empty, the second equals the first.
    pub(crate) fn log_bounds(&self) -> io::Result<(Option<LogId>, Option<LogId>)> {
        let purged = self.get(record::PURGED)?;
        let purged = purged.map(|bytes| record::decode_purged(&bytes).map_err(io::Error::other)).transpose()?;
        let last = self.inner.db.range(self.keys_from(0)).next_back().transpose().map_err(io::Error::from)?;
        let last = match last {
            Some((key, value)) => Some(record::decode_entry(&key, &value).map_err(io::Error::other)?.log_id),
            None => purged,
        };
        Ok((purged, last))
    }

    /// Returns the saved vote, if any.
    pub(crate) fn vote(&self) -> io::Result<Option<Vote>> {
        self.get(record::VOTE)?.map(|bytes| record::decode_vote(&bytes).map_err(io::Error::other)).transpose()
    }

    /// Saves a vote, and returns once it is durable.
    ///
    /// # Errors
    /// Returns a fatal error if the vote's term is lower than the term of the saved vote. Raft never lowers a term, and
    /// the next start would mistake the lower term for a lost vote.
    pub(crate) async fn save_vote(&self, vote: &Vote) -> io::Result<()> {
        let term = vote.leader_id.term;
        let saved_term = self.inner.ack_mark.log_progress().term;
        if term < saved_term {
            let reason = format!("term {term} is lower than the saved term {saved_term}");
            return Err(self.fatal_error("saving a vote", reason));
        }
        self.put(record::VOTE, &record::encode_vote(vote))?;
        self.inner.ack_mark.record_progress(Progress { term, ..Progress::default() });
        self.wait_synced().await
    }

    /// Reads the entries in `range` that have not been purged. Stops before their total size exceeds `budget_bytes`,
    /// but always includes the first entry, even if it is larger.
    pub(crate) fn entries(&self, range: Range<u64>, budget_bytes: usize) -> io::Result<Vec<Entry>> {
        let mut entries = Vec::new();
        let mut bytes = 0;
        let start = range.start.max(self.inner.first_index.load(Ordering::Acquire));
        if start >= range.end {
            return Ok(entries);
        }
        let keys = record::entry_key(start)..record::entry_key(range.end);
        for item in self.inner.db.range(keys) {
            let (key, value) = item.map_err(|error| self.fatal_error("reading the log", error))?;
            bytes += value.len();
            if bytes > budget_bytes && !entries.is_empty() {
                break;
            }
            entries
                .push(record::decode_entry(&key, &value).map_err(|error| self.fatal_error("reading the log", error))?);
        }
        Ok(entries)
    }

    /// Appends entries to the log. The entries are readable when this function returns, and the callback `done` is
    /// notified once they are durable.
    pub(crate) fn append(&self, entries: impl IntoIterator<Item = Entry>, done: SyncCallback) -> io::Result<()> {
        let mut records = Vec::new();
        let mut log = Progress::default();
        for entry in entries {
            let index = entry.log_id.index;
            log.entries = index + 1;
            let value = record::encode_entry(&entry);
            if value.len() > MAX_PAYLOAD_BYTES + record::OVERHEAD {
                let bytes = value.len();
                let limit = MAX_PAYLOAD_BYTES;
                return Err(self.fatal_error(
                    "appending",
                    format!("entry {index} is {bytes} bytes, which exceeds the limit of {limit}"),
                ));
            }
            records.push((record::entry_key(index), value));
        }
        // sled writes a batch in two parts and syncs each part separately. A single record needs only one write.
        if let [(key, value)] = &*records {
            self.put(key, value)?;
        } else {
            let mut batch = sled::Batch::default();
            records.into_iter().for_each(|(key, value)| batch.insert(&key, value));
            self.apply(batch)?;
        }
        self.inner.ack_mark.record_progress(log);
        self.inner.flusher.sync(done);
        Ok(())
    }

    /// Removes every entry after the index `last`, or all entries if `last` is `None`. Returns once the removal is
    /// durable.
    pub(crate) async fn truncate_after(&self, last: Option<u64>) -> io::Result<()> {
        let end = last.map_or(0, |last| last + 1);
        let mut batch = sled::Batch::default();
        for key in self.inner.db.range(self.keys_from(end)).keys() {
            batch.remove(key.map_err(|error| self.fatal_error("truncating the log", error))?);
        }
        jobs::blocking::in_place(|| self.inner.ack_mark.lower(end))
            .map_err(|error| self.fatal_error("truncating the log", error))?;
        self.apply(batch)?;
        self.wait_synced().await?;
        self.inner.ack_mark.finish_lowering();
        Ok(())
    }

    /// Purges all entries up to and including `upto`. The entries are hidden from readers immediately, and deleted from
    /// disk in the background.
    pub(crate) async fn purge(&self, upto: &LogId) -> io::Result<()> {
        self.put(record::PURGED, &record::encode_purged(upto))?;
        self.inner.ack_mark.record_progress(Progress { entries: upto.index + 1, ..Progress::default() });
        self.wait_synced().await?;
        self.inner.first_index.fetch_max(upto.index + 1, Ordering::AcqRel);
        self.inner.flusher.purge(upto.index + 1);
        Ok(())
    }

    /// Returns a handle for waiting until the store is closed. The handle does not keep the store open.
    pub(crate) fn downgrade(&self) -> WeakStore {
        WeakStore(Arc::downgrade(&self.inner))
    }

    /// Returns the store's directory.
    pub(crate) fn dir(&self) -> &Path {
        &self.inner.dir
    }

    /// Waits until everything written so far is durable.
    async fn wait_synced(&self) -> io::Result<()> {
        let (sender, receiver) = tokio::sync::oneshot::channel();
        self.inner.flusher.sync(SyncCallback::Waiter(sender));
        receiver.await.unwrap_or_else(|_| Err(io::Error::other("the Raft log store was closed")))
    }

    fn get(&self, key: &[u8]) -> io::Result<Option<sled::IVec>> {
        self.inner.db.get(key).map_err(|error| self.fatal_error("reading", error))
    }

    fn put(&self, key: &[u8], value: &[u8]) -> io::Result<()> {
        self.inner.fault.check()?;
        self.inner.db.insert(key, value).map(drop).map_err(|error| self.fatal_error("writing", error))
    }

    fn apply(&self, batch: sled::Batch) -> io::Result<()> {
        self.inner.fault.check()?;
        self.inner.db.apply_batch(batch).map_err(|error| self.fatal_error("writing", error))
    }

    /// Returns the range of database keys that covers all unpurged log entries from `index` onward.
    fn keys_from(&self, index: u64) -> RangeInclusive<[u8; 9]> {
        let first = self.inner.first_index.load(Ordering::Acquire);
        record::entry_key(index.max(first))..=record::entry_key(u64::MAX)
    }

    /// Records a disk error as fatal, which makes this node leave the cluster, and returns it as an I/O error. `doing`
    /// describes the failed action, e.g. `reading the log`. The error is fatal because continuing could lose
    /// acknowledged writes.
    fn fatal_error(&self, doing: &str, error: impl std::fmt::Display) -> io::Error {
        let dir = self.inner.dir.display();
        io::Error::other(self.inner.fault.raise(format!("{doing} in {dir} failed: {error}")))
    }
}

/// Reads from `db` the number of entries ever appended to the log (including purged entries) and the term of the saved
/// vote.
fn read_progress(db: &sled::Db) -> io::Result<Progress> {
    let last = db.range(record::entry_key(0)..=record::entry_key(u64::MAX)).next_back().transpose()?;
    let last = last.and_then(|(key, _)| record::parse_index(&key));
    let purged = db.get(record::PURGED)?.map(|bytes| record::decode_purged(&bytes).map_err(io::Error::other));
    let last = last.max(purged.transpose()?.map(|id| id.index));
    let vote = db.get(record::VOTE)?.map(|bytes| record::decode_vote(&bytes).map_err(io::Error::other)).transpose()?;
    Ok(Progress { entries: last.map_or(0, |last| last + 1), term: vote.map_or(0, |vote| vote.leader_id.term) })
}
