//! Carries ended calls, and what was decided of requests, from the journal to the database, each once, however often either of them fails.
//!
//! A database that comes back from an older dump gets again what it lacks, as far as the journal reaches; what that has
//! no more is noted as a gap.

use super::codec::Record;
use super::decisions::{self, LooseSlots, Packer};
use super::journal::Journal;
use super::position;
use super::record::{Intent, Settled};
use super::rows;
use super::segment::{self, JournalError, Position, Reader};
use super::shipped;
use super::tags::TagLimit;
use crate::db::Database;
use base::clock::boot_us;
use jobs::{Job, Jobs, Schedule, blocking};
use std::time::Duration;

/// Rows of one transaction at the most.
const BATCH_MAX: usize = 4_096;
/// How long rows gather: a transaction costs more than its rows do.
const IDLE: Duration = Duration::from_millis(500);
const BACKOFF_MAX: Duration = Duration::from_secs(2);
/// How often the database is asked where it stands.
const LOOK_US: u64 = 2_000_000;

/// Why rows are not shipped now. They stay in the journal.
#[derive(Debug, thiserror::Error)]
pub enum ShipError {
    /// The database does not take them.
    #[error("the database does not take usage rows: {0}")]
    Database(#[from] sqlx::Error),
    /// The journal cannot be read.
    #[error(transparent)]
    Journal(#[from] JournalError),
    /// The database is not where it was: it was replaced by another one. The next try begins where it stands.
    #[error("the database has gone back")]
    WentBack,
}

/// Ships a journal's rows. One for each journal, started once what earlier lives left behind is written off.
pub struct Shipper {
    journal: Journal,
    database: Database,
    /// Everything before this is in the database, or lost.
    at: Position,
    /// Where the database stands, as it said when it was asked: nowhere, if it does not know the journal.
    in_database: Option<Position>,
    /// When it was asked last; none after a failure.
    looked_us: Option<u64>,
    /// Stands at `at`; none when it has to be opened first.
    reader: Option<Reader>,
    batch: Vec<(Intent, Settled)>,
    decisions: Packer,
    loose: LooseSlots,
    tags: TagLimit,
}

impl Shipper {
    /// Goes on where the last one came to.
    pub fn new(journal: Journal, database: Database) -> Self {
        let at = position::load(journal.writer().dir());
        let batch = Vec::new();
        let (decisions, loose, tags) = (Packer::default(), LooseSlots::default(), TagLimit::default());
        Self { journal, database, at, in_database: None, looked_us: None, reader: None, batch, decisions, loose, tags }
    }

    /// Starts the job that ships the journal, with a final run at shutdown.
    pub fn start(self, jobs: &Jobs) {
        let schedule = Schedule::every(IDLE).retry(2 * IDLE, BACKOFF_MAX).with_final_run();
        jobs.schedule(Job::new("usage-records").uses_database(), schedule, self, |shipper| {
            Box::pin(async move {
                shipper.ship().await.map_err(|error| format!("{error}. The records stay in the journal"))?;
                Ok(())
            })
        });
    }

    /// Ships all that the journal holds now; says how many ends of calls that were.
    ///
    /// # Errors
    /// See [`ShipError`]; it can be tried again at any time.
    pub async fn ship(&mut self) -> Result<usize, ShipError> {
        let now = boot_us();
        if self.looked_us.is_none_or(|looked| now.saturating_sub(looked) > LOOK_US) {
            self.look().await?;
            self.looked_us = Some(now);
        }
        let shipped = self.ship_on().await;
        if shipped.is_err() {
            self.looked_us = None;
        } else {
            self.loose.merge(&self.database, self.journal.id().node, now).await;
        }
        shipped
    }

    /// Asks the database where it stands, and goes back there.
    async fn look(&mut self) -> Result<(), ShipError> {
        let shipped = shipped::load(&self.database, self.journal.id()).await?;
        let stands = shipped.map(|shipped| shipped.at);
        let (is_first, end) = (self.looked_us.is_none() && self.in_database.is_none(), self.journal.writer().end());
        if stands != self.in_database || is_first {
            let at = stands.unwrap_or_default();
            if at < self.at && self.in_database.is_some() {
                tracing::warn!("the database is older than it was; usage rows are shipped again");
            }
            // A journal that was itself replaced by an older one has nothing for a database that is further.
            (self.at, self.in_database, self.reader) = (at.min(end), stands, None);
        }
        let dir = self.journal.writer().dir().to_owned();
        let first = blocking::run(move || segment::list(&dir)).await?.first().copied().unwrap_or_default();
        if first > self.at.segment.max(1) {
            self.skip(first, shipped.map_or(0, |shipped| shipped.wall_us)).await?;
        }
        Ok(())
    }

    /// Goes on with the first segment there is, and notes that what was before it is lost.
    async fn skip(&mut self, first: u64, from_wall_us: u64) -> Result<(), ShipError> {
        let at = Position { segment: first, offset: 0 };
        let to_wall_us = blocking::in_place(|| self.first_call_from(at))?.unwrap_or_else(base::clock::wall_us);
        tracing::error!(from_wall_us, to_wall_us, "usage rows of this time are lost: no journal reaches back to it");
        let mut change = self.database.begin().await?;
        shipped::note_gap(&mut change, self.journal.id(), from_wall_us, to_wall_us).await?;
        if !shipped::advance(&mut change, self.journal.id(), self.in_database, at).await? {
            return Err(ShipError::WentBack);
        }
        change.commit().await?;
        (self.at, self.in_database, self.reader) = (at, Some(at), None);
        Ok(())
    }

    /// Returns the start time of the first call in a segment.
    fn first_call_from(&self, at: Position) -> Result<Option<u64>, JournalError> {
        let mut reader = Reader::open(self.journal.writer().dir(), at)?;
        let limit = reader.length()?;
        while let Some((record, _)) = reader.next(limit)? {
            if let Record::Settled(intent, _) | Record::Intent(intent) = record {
                return Ok(Some(intent.started_wall_us));
            }
        }
        Ok(None)
    }

    async fn ship_on(&mut self) -> Result<usize, ShipError> {
        let (from, end) = (self.at, self.journal.writer().end());
        let mut shipped = 0;
        while self.at < end {
            // Taken out, so that after a failure, or when this future is dropped, reading begins at `at` again.
            let (next, reader) = blocking::in_place(|| self.read(end))?;
            if !self.batch.is_empty() || self.decisions.count() > 0 {
                let mut change = match self.batch.is_empty() {
                    true => self.database.begin().await?,
                    false => rows::begin_with(&self.database, &mut self.batch).await?,
                };
                let added = decisions::add_decisions(&mut change, self.journal.id().node, &self.decisions).await?;
                if !shipped::advance(&mut change, self.journal.id(), self.in_database, next).await? {
                    return Err(ShipError::WentBack);
                }
                change.commit().await?;
                self.loose.note(added, boot_us());
                self.in_database = Some(next);
                #[cfg(feature = "sabotage")]
                self.repeat().await?;
            }
            shipped += self.batch.len();
            (self.at, self.reader) = (next, reader);
        }
        if self.at != from {
            blocking::in_place(|| self.acknowledge());
        }
        Ok(shipped)
    }

    /// Reads a batch; says where it ends, and what goes on reading there.
    fn read(&mut self, end: Position) -> Result<(Position, Option<Reader>), JournalError> {
        self.batch.clear();
        self.decisions.clear();
        let mut reader = match self.reader.take() {
            Some(reader) => reader,
            None => self.open()?,
        };
        let limit = if self.at.segment == end.segment { end.offset } else { reader.length()? };
        while self.batch.len().max(self.decisions.count()) < BATCH_MAX {
            match reader.next(limit)? {
                Some((Record::Settled(mut intent, settled), _)) => {
                    self.tags.hold(&mut intent);
                    self.batch.push((intent, settled));
                }
                Some((Record::Decision(decision), _)) => self.decisions.add(decision),
                Some(_) => {}
                None if self.at.segment == end.segment => break,
                None => return Ok((Position { segment: self.at.segment + 1, offset: 0 }, None)),
            }
        }
        Ok((Position { offset: reader.offset(), ..self.at }, Some(reader)))
    }

    /// Opens the segment of the position, or the first there is behind it.
    fn open(&mut self) -> Result<Reader, JournalError> {
        let dir = self.journal.writer().dir();
        let there = segment::list(dir)?.into_iter().find(|&segment| segment >= self.at.segment);
        if let Some(segment) = there.filter(|&segment| segment > self.at.segment) {
            self.at = Position { segment, offset: 0 };
        }
        Reader::open(dir, self.at)
    }

    /// What a projection that does not know its rows by their ids would do.
    #[cfg(feature = "sabotage")]
    async fn repeat(&self) -> Result<(), ShipError> {
        if !base::faults::are_on("repeat-rows") {
            return Ok(());
        }
        let again = |(intent, settled): &(Intent, Settled)| {
            let call = super::record::CallId { call: intent.call.call + 100, ..intent.call };
            (Intent { call, ..intent.clone() }, settled.clone())
        };
        let mut again: Vec<_> = self.batch.iter().map(again).collect();
        let change = rows::begin_with(&self.database, &mut again).await?;
        Ok(change.commit().await?)
    }

    fn acknowledge(&self) {
        let writer = self.journal.writer();
        if let Err(error) = position::save(writer.dir(), self.at) {
            tracing::warn!(%error, "cannot note how far usage rows are shipped");
        }
        if let Err(error) = writer.trim(self.at) {
            tracing::warn!(%error, "cannot remove a shipped segment of the usage journal");
        }
    }
}
