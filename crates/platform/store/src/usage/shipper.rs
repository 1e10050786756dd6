//! Ships completed attempts, decisions and request log entries from the journal to the database exactly once,
//! regardless of failures on either side.
//!
//! A database restored from an older dump receives its missing records again, as far back as the journal reaches.
//! Anything older is recorded as a gap.

use super::codec::Record;
use super::journal::Journal;
use super::position_file;
use super::position_table;
use super::record::{Intent, SettledAttempt};
use super::request_log::{self, LogCollector, Packer, RequestLog, UnmergedSlots};
use super::rows;
use super::segment::{self, JournalError, Position, Reader};
use super::tags::TagLimit;
use crate::db::{Database, DbTransaction};
use base::clock::boot_us;
use jobs::{Job, Jobs, Schedule, blocking};
use std::collections::BTreeSet;
use std::time::Duration;

/// The maximum number of records in one transaction.
const BATCH_MAX: usize = 4_096;
/// The interval at which journal records are written to the database. Records are batched for this long because the
/// overhead of a transaction is larger than the cost of its rows.
const SHIP_INTERVAL: Duration = Duration::from_millis(500);
/// The number of distinct API keys in a batch from which the next run is skipped. Each transaction updates the totals
/// and statistics of every key in its batch, so half as many transactions halve that work.
const MANY_KEYS: usize = 256;
const BACKOFF_MAX: Duration = Duration::from_secs(2);
/// The interval in microseconds at which the journal position that is stored in the database is read again. This
/// detects a database that was restored from an older dump.
const CHECK_INTERVAL_US: u64 = 2_000_000;

/// An error that prevents usage records from being copied from the journal to the database. The records remain in the
/// journal.
#[derive(Debug, thiserror::Error)]
pub enum ShipError {
    /// The database write failed.
    #[error("failed to write usage records to the database: {0}")]
    Database(#[from] sqlx::Error),
    /// The journal cannot be read.
    #[error(transparent)]
    Journal(#[from] JournalError),
    /// The journal position stored in the database is not the expected one, because the database was replaced or
    /// restored. The next run resumes from the stored position.
    #[error("the database was rolled back to an earlier state")]
    PositionChanged,
}

/// The background job that copies ("ships") usage records from the node's journal to the database. Each journal has one
/// shipper, which starts after crash recovery has closed the unfinished attempts of earlier runs.
pub struct Shipper {
    journal: Journal,
    database: Database,
    /// The shipper's current position in the journal. Every earlier record has either been written to the database or
    /// been permanently lost.
    position: Position,
    /// The journal position that the database stored when it was last read or written, or `None` if the database has no
    /// position for this journal.
    in_database: Option<Position>,
    /// The time in microseconds at which the journal position in the database was last checked. `None` forces a check,
    /// e.g. after a failure.
    checked_us: Option<u64>,
    /// The journal reader, positioned at `position`. It is `None` if no reader is open yet.
    reader: Option<Reader>,
    batch: Vec<(Intent, SettledAttempt)>,
    decisions: Packer,
    requests: LogCollector,
    unmerged: UnmergedSlots,
    tags: TagLimit,
    /// Whether the next scheduled run is skipped. See [`MANY_KEYS`].
    skips_next_run: bool,
}

impl Shipper {
    /// Creates a `Shipper` that copies records from `journal` to `database`, starting at the position saved on disk.
    pub fn new(journal: Journal, database: Database) -> Self {
        let at = position_file::load(journal.writer().dir());
        journal.set_shipped(at);
        let batch = Vec::new();
        let decisions = Packer::default();
        let unmerged = UnmergedSlots::default();
        let tags = TagLimit::default();
        Self {
            journal,
            database,
            position: at,
            in_database: None,
            checked_us: None,
            reader: None,
            batch,
            decisions,
            requests: LogCollector::default(),
            unmerged,
            tags,
            skips_next_run: false,
        }
    }

    /// Starts the job that copies the journal's records to the database, with a final run at shutdown.
    pub fn start(self, jobs: &Jobs) {
        let schedule = Schedule::every(SHIP_INTERVAL).retry(2 * SHIP_INTERVAL, BACKOFF_MAX).with_final_run();
        let runner = jobs.clone();
        jobs.schedule(Job::new("usage-records").uses_database(), schedule, self, move |shipper| {
            let is_final = runner.is_stopping();
            Box::pin(async move {
                shipper
                    .ship_if_due(is_final)
                    .await
                    .map_err(|error| format!("{error}; the records remain in the journal"))?;
                Ok(())
            })
        });
    }

    /// Performs one scheduled run, and returns the number of completed attempts that were copied. The final run is
    /// never skipped.
    pub(super) async fn ship_if_due(&mut self, is_final: bool) -> Result<usize, ShipError> {
        if std::mem::take(&mut self.skips_next_run) && !is_final {
            return Ok(0);
        }
        let shipped = self.ship().await?;
        // If the records did not fit into one batch, waiting would not save a transaction.
        self.skips_next_run = (MANY_KEYS..BATCH_MAX).contains(&shipped) && self.has_many_keys();
        Ok(shipped)
    }

    /// Returns whether the latest batch has records of at least [`MANY_KEYS`] API keys.
    fn has_many_keys(&self) -> bool {
        let mut keys = BTreeSet::new();
        self.batch.iter().any(|(intent, _)| keys.insert(intent.key_id) && keys.len() == MANY_KEYS)
    }

    /// Copies all pending journal records to the database, and returns the number of completed attempts that were
    /// copied.
    ///
    /// # Errors
    /// See [`ShipError`]. It is always safe to retry.
    pub async fn ship(&mut self) -> Result<usize, ShipError> {
        let now = boot_us();
        if self.checked_us.is_none_or(|checked| now.saturating_sub(checked) > CHECK_INTERVAL_US) {
            self.sync_position().await?;
            self.checked_us = Some(now);
        }
        let shipped = self.ship_pending().await;
        if shipped.is_err() {
            self.checked_us = None;
        } else {
            self.journal.set_shipped(self.position);
            self.unmerged.merge(&self.database, self.journal.id().node, now).await;
        }
        shipped
    }

    /// Compares the shipper's journal position with the one stored in the database. If they differ unexpectedly, e.g.
    /// after a restore from an older dump, the shipper resumes from the stored position. If the journal no longer
    /// contains that position, the lost period is recorded as a gap in the usage data.
    async fn sync_position(&mut self) -> Result<(), ShipError> {
        let shipped = position_table::load(&self.database, self.journal.id()).await?;
        let stored_position = shipped.map(|shipped| shipped.position);
        let is_first = self.checked_us.is_none() && self.in_database.is_none();
        let end = self.journal.writer().end_position();
        if stored_position != self.in_database || is_first {
            let at = stored_position.unwrap_or_default();
            if at < self.position && self.in_database.is_some() {
                tracing::warn!("the database was rolled back to an earlier state; resending usage records");
            }
            // If the journal itself was replaced by an older copy, the database can be ahead of its end.
            (self.position, self.in_database, self.reader) = (at.min(end), stored_position, None);
        }
        let dir = self.journal.writer().dir().to_owned();
        let first = blocking::run(move || segment::list(&dir)).await?.first().copied().unwrap_or_default();
        if first > self.position.segment.max(1) {
            self.skip_lost_segments(first, shipped.map_or(0, |shipped| shipped.wall_us)).await?;
        }
        Ok(())
    }

    /// Advances the position to `first`, the oldest journal segment that still exists. The records in the deleted
    /// segments are lost, so the period since `from_wall_us` is recorded as a gap in the usage data.
    async fn skip_lost_segments(&mut self, first: u64, from_wall_us: u64) -> Result<(), ShipError> {
        let at = Position { segment: first, offset: 0 };
        let to_wall_us = blocking::in_place(|| self.first_attempt_time(at))?.unwrap_or_else(base::clock::wall_us);
        tracing::error!(
            from_wall_us,
            to_wall_us,
            "usage records for this period are lost because the journal no longer contains them"
        );
        let mut tx = self.database.begin().await?;
        position_table::record_gap(&mut tx, self.journal.id(), from_wall_us, to_wall_us).await?;
        if !position_table::advance(&mut tx, self.journal.id(), self.in_database, at).await? {
            return Err(ShipError::PositionChanged);
        }
        tx.commit().await?;
        (self.position, self.in_database, self.reader) = (at, Some(at), None);
        Ok(())
    }

    /// Returns the start time of the first attempt that the journal segment records from position `at` onward, in
    /// microseconds since the Unix epoch. Returns `None` if there is no such attempt.
    fn first_attempt_time(&self, at: Position) -> Result<Option<u64>, JournalError> {
        let mut reader = Reader::open(self.journal.writer().dir(), at)?;
        let limit = reader.length()?;
        while let Some((record, _)) = reader.next(limit)? {
            if let Record::Settled(intent, _) | Record::Intent(intent) = record {
                return Ok(Some(intent.started_wall_us));
            }
        }
        Ok(None)
    }

    async fn ship_pending(&mut self) -> Result<usize, ShipError> {
        let from = self.position;
        let end = self.journal.writer().end_position();
        let mut shipped = 0;
        while self.position < end {
            // The reader is moved out of `self`, so that reading restarts from `position` after a failure or
            // cancellation.
            let (next, reader) = blocking::in_place(|| self.read(end))?;
            self.limit_request_tags();
            if !self.batch.is_empty() || self.decisions.count() > 0 || !self.requests.log.entries.is_empty() {
                let entries = &mut self.requests.log.entries;
                let (mut tx, duplicates) = rows::insert_batch(&self.database, &mut self.batch, entries).await?;
                let node = self.journal.id().node;
                let added = request_log::add_decisions(&mut tx, node, &self.decisions, &self.requests.log).await?;
                self.write_derived(&mut tx, &duplicates).await?;
                if !position_table::advance(&mut tx, self.journal.id(), self.in_database, next).await? {
                    return Err(ShipError::PositionChanged);
                }
                tx.commit().await?;
                self.unmerged.record(added, boot_us());
                self.in_database = Some(next);
                #[cfg(feature = "sabotage")]
                self.inject_duplicates().await?;
            }
            shipped += self.batch.len();
            (self.position, self.reader) = (next, reader);
        }
        if self.position != from {
            blocking::in_place(|| self.save_position_and_trim());
        }
        Ok(shipped)
    }

    /// Writes the data that is derived from the current batch. `tx` also advances the journal position, so each record
    /// is counted exactly once.
    async fn write_derived(&mut self, tx: &mut DbTransaction, duplicates: &rows::Duplicates) -> sqlx::Result<()> {
        super::stats::add_batch(tx, &self.batch, duplicates, &self.requests.log).await?;
        Ok(())
    }

    /// Applies the daily limit on distinct tags to the request log entries of the current batch.
    fn limit_request_tags(&mut self) {
        let RequestLog { heads, entries } = &mut self.requests.log;
        for entry in entries.iter_mut().filter(|entry| entry.tag.is_some()) {
            let was_sent = heads[entry.head].attempts(&entry.details).any(|(attempt, _)| attempt.was_sent);
            self.tags.enforce_for_request(entry, was_sent);
        }
    }

    /// Reads the next batch of journal records, up to `end`, into the shipper's buffers. Returns the
    /// position after the batch and a reader to continue with, which is `None` at the end of a segment.
    fn read(&mut self, end: Position) -> Result<(Position, Option<Reader>), JournalError> {
        self.batch.clear();
        self.decisions.clear();
        self.requests.clear();
        let mut reader = match self.reader.take() {
            Some(reader) => reader,
            None => self.open()?,
        };
        let limit = if self.position.segment == end.segment { end.offset } else { reader.length()? };
        while self.batch.len().max(self.decisions.count()).max(self.requests.log.entries.len()) < BATCH_MAX {
            match reader.next(limit)? {
                Some((Record::Settled(mut intent, settled), _)) => {
                    self.tags.enforce(&mut intent);
                    self.batch.push((intent, settled));
                }
                Some((Record::Decision(decision), _)) => self.decisions.add(decision),
                Some((Record::Log(record), _)) => self.requests.add(self.journal.id().node, &record),
                Some(_) => {}
                None if self.position.segment == end.segment => break,
                None => return Ok((Position { segment: self.position.segment + 1, offset: 0 }, None)),
            }
        }
        Ok((Position { offset: reader.offset(), ..self.position }, Some(reader)))
    }

    /// Opens the segment at the current position, or the next segment that exists.
    fn open(&mut self) -> Result<Reader, JournalError> {
        let dir = self.journal.writer().dir();
        let next_segment = segment::list(dir)?.into_iter().find(|&segment| segment >= self.position.segment);
        if let Some(segment) = next_segment.filter(|&segment| segment > self.position.segment) {
            self.position = Position { segment, offset: 0 };
        }
        Reader::open(dir, self.position)
    }

    /// Inserts a duplicate of each usage record in the batch if the `repeat-rows` fault is enabled. Fault-injection
    /// tests use this to simulate a shipper that does not deduplicate by ID.
    #[cfg(feature = "sabotage")]
    async fn inject_duplicates(&self) -> Result<(), ShipError> {
        if !base::faults::is_enabled("repeat-rows") {
            return Ok(());
        }
        let duplicate = |(intent, settled): &(Intent, SettledAttempt)| {
            let call = super::record::CallId { attempt: intent.call.attempt + 100, ..intent.call };
            (Intent { call, ..intent.clone() }, settled.clone())
        };
        let mut duplicate: Vec<_> = self.batch.iter().map(duplicate).collect();
        let (tx, _) = rows::begin_and_insert(&self.database, &mut duplicate).await?;
        Ok(tx.commit().await?)
    }

    fn save_position_and_trim(&self) {
        let writer = self.journal.writer();
        if let Err(error) = position_file::save(writer.dir(), self.position) {
            tracing::warn!(%error, "failed to save the usage journal position");
        }
        if let Err(error) = writer.trim(self.position) {
            tracing::warn!(%error, "failed to delete a usage journal segment that is already in the database");
        }
    }
}
