//! The public interface of the usage journal.

use super::codec::{Record, RecordRef};
use super::disk_space::DiskSpaceCheck;
use super::journal_recovery::{self, UnfinishedCall};
use super::position_file;
use super::position_table::JournalId;
use super::record::{CallId, IncompleteReason, Intent, RequestId, SettledAttempt, Status};
use super::request_log::{Decision, LogRecord};
use super::segment::{self, JournalError, Position, Reader};
use super::writer::Writer;
use ledger::model::{CountedQuotas, Epoch, Incarnation, KeyId, NodeId, Priority};
use parking_lot::Mutex;
use sha2::{Digest, Sha256};
use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::fs::{self, File, TryLockError};
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;
use tokio::sync::{broadcast, watch};

/// The capacity of the broadcast channel that reports attempts for which a provider returned impossibly high usage. If
/// subscribers fall further behind, the oldest reports are dropped.
const IMPLAUSIBLE_MAX: usize = 64;

/// The settings of the usage journal, the node's local on-disk log of upstream attempts.
#[derive(Clone, Debug)]
pub struct JournalOptions {
    /// The node that owns the journal.
    pub node: NodeId,
    /// The ID of the machine's current boot ([`base::clock::boot_id`]).
    pub boot_id: String,
    /// The file size, in bytes, at which the journal starts a new segment file.
    pub segment_bytes: u64,
    /// The number of bytes of journal data to keep after they have been written to the database. If the database is
    /// restored from an older dump, this data can be sent again.
    pub keep_bytes: u64,
    /// The maximum delay between writing a record and starting the `fsync` that makes it durable.
    pub sync_interval: Duration,
}

impl Default for JournalOptions {
    fn default() -> Self {
        Self {
            node: NodeId::default(),
            boot_id: base::clock::boot_id(),
            segment_bytes: 16 * 1024 * 1024,
            keep_bytes: 128 * 1024 * 1024,
            sync_interval: Duration::from_millis(25),
        }
    }
}

/// Whether the node's previous process ran before or after the machine's last reboot. A reboot can lose journal records
/// that were not yet synced to disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PreviousRun {
    /// Nothing is known about the previous process, because the journal is new or its disk was lost.
    Unknown,
    /// The previous process ran before the last reboot, so its last records may be missing.
    OtherBoot,
    /// The machine has not rebooted since the previous process ran, so all of its records are present.
    SameBoot,
}

/// The result of reading the usage journal at startup: whether the machine has rebooted, and which upstream attempts
/// the node's earlier processes left unfinished.
#[derive(Clone, Debug)]
pub struct RecoveredCalls {
    /// Whether the previous run was before or after the machine's last reboot.
    pub previous_run: PreviousRun,
    /// Whether the journal is known to contain every attempt of the node's earlier processes that crash recovery still
    /// has to settle. It is `false` if the machine has rebooted since any of those processes ran, because a reboot can
    /// lose records that were not synced to disk.
    pub is_complete: bool,
    /// The upstream attempts that started but have no recorded outcome. The caller must charge each attempt its full
    /// reservation and then pass it to [`Journal::write_off`].
    pub open: Vec<UnfinishedCall>,
}

/// A request log entry that is about to be written to the journal. Only clusters at level 7 may write one.
#[derive(Clone, Copy, Debug)]
pub struct LogWrite<'a> {
    record: &'a LogRecord,
    is_stored: bool,
}

impl<'a> LogWrite<'a> {
    /// Truncates `record` to the stored size. If `is_stored` is false, the entry counts only toward statistics.
    pub fn new(record: &'a mut LogRecord, is_stored: bool) -> Self {
        record.truncate();
        Self { record, is_stored }
    }

    fn as_record(self) -> RecordRef<'a> {
        RecordRef::Log { record: self.record, is_stored: self.is_stored }
    }
}

/// The node's local on-disk log of upstream attempts, from which usage records are written to the database. Clones
/// share the journal.
#[derive(Clone)]
pub struct Journal {
    inner: Arc<Inner>,
}

struct Inner {
    writer: Arc<Writer>,
    sync_thread: Option<JoinHandle<()>>,
    previous_run: PreviousRun,
    is_complete: bool,
    unfinished: Mutex<HashMap<CallId, (UnfinishedCall, u64)>>,
    id: JournalId,
    disk_space: DiskSpaceCheck,
    implausible: broadcast::Sender<(Intent, SettledAttempt)>,
    written_off: AtomicU64,
    /// The position up to which the database has the records, or `None` if the journal has no shipper.
    shipped: watch::Sender<Option<Position>>,
    /// The lock file, which stays locked while this process has the journal open.
    _lock_file: File,
}

impl Journal {
    /// Opens the journal in `dir`, creating it if necessary. A partially written record at the end, as left by a crash,
    /// is removed.
    pub fn open(dir: &Path, options: &JournalOptions) -> Result<Self, JournalError> {
        let failed = |source| JournalError::io(dir, source);
        fs::create_dir_all(dir).map_err(failed)?;
        let lock_file = File::create(dir.join("lock")).map_err(failed)?;
        lock_file.try_lock().map_err(|error| match error {
            TryLockError::WouldBlock => JournalError::Busy(dir.display().to_string()),
            TryLockError::Error(source) => failed(source),
        })?;
        let scan = journal_recovery::scan(dir, &options.boot_id, position_file::load(dir))?;
        if scan.segments.is_empty() {
            position_file::reset(dir).map_err(failed)?;
        }
        let id = JournalId::load_or_create(dir, options.node, scan.segments.is_empty()).map_err(failed)?;
        let previous_run = match scan.last_boot_id {
            None => PreviousRun::Unknown,
            Some(boot_id) if !boot_id.is_empty() && boot_id == options.boot_id => PreviousRun::SameBoot,
            Some(_) => PreviousRun::OtherBoot,
        };
        let mut old: BTreeMap<u64, u64> = scan.segments.iter().map(|&segment| (segment, 0)).collect();
        for (_, segment) in scan.open.values() {
            *old.entry(*segment).or_default() += 1;
        }
        let writer = Arc::new(Writer::new(dir, options, old)?);
        let thread_writer = Arc::clone(&writer);
        let sync_interval = options.sync_interval;
        let syncing = std::thread::Builder::new()
            .name("usage-sync".to_owned())
            .spawn(move || thread_writer.run_sync_loop(sync_interval))
            .map_err(failed)?;
        let is_complete = previous_run == PreviousRun::SameBoot && !scan.is_unsettled;
        let unfinished = Mutex::new(scan.open);
        let syncing = Some(syncing);
        let disk_space = DiskSpaceCheck::new(dir);
        let (implausible, _) = broadcast::channel(IMPLAUSIBLE_MAX);
        let written_off = AtomicU64::new(0);
        let inner = Inner {
            writer,
            sync_thread: syncing,
            previous_run,
            is_complete,
            unfinished,
            id,
            disk_space,
            implausible,
            written_off,
            shipped: watch::Sender::new(None),
            _lock_file: lock_file,
        };
        Ok(Self { inner: Arc::new(inner) })
    }

    /// Records an upstream attempt before it is sent, and returns the handle for recording its outcome. Blocks for one
    /// `write(2)` into the page cache.
    ///
    /// # Errors
    /// Returns an error if the write fails. The upstream must then not be called.
    pub fn record_intent(&self, intent: Intent) -> io::Result<OpenAttempt> {
        let segment = self.inner.writer.start_call(RecordRef::Intent(&intent))?;
        Ok(OpenAttempt { journal: self.clone(), intent, decision: None, segment, ended: false })
    }

    /// Records a decision, a request log entry or both, for a request that has no open attempt. Blocks for one
    /// `write(2)`.
    pub fn record_request(&self, mut decision: Option<Decision>, entry: Option<LogWrite<'_>>) -> io::Result<()> {
        decision.iter_mut().for_each(Decision::truncate_texts);
        self.inner.writer.write_records(&[decision.as_ref().map(RecordRef::Decision), entry.map(LogWrite::as_record)])
    }

    /// Subscribes to future attempts for which the provider reports implausibly high usage.
    pub fn subscribe_implausible(&self) -> broadcast::Receiver<(Intent, SettledAttempt)> {
        self.inner.implausible.subscribe()
    }

    /// Returns the upstream attempts that the node's earlier processes left without an outcome, and that have not been
    /// passed to `write_off` yet. Call this before the current process records its first attempt.
    pub fn recover(&self) -> RecoveredCalls {
        let mut open: Vec<UnfinishedCall> =
            self.inner.unfinished.lock().values().map(|(unfinished, _)| unfinished.clone()).collect();
        open.sort_by_key(|unfinished| unfinished.intent.call);
        RecoveredCalls { previous_run: self.inner.previous_run, is_complete: self.inner.is_complete, open }
    }

    /// Calls `visit` for each journal record of an attempt that was made by `incarnation`, an earlier process of this
    /// node. The second argument of `visit` is `None` for an attempt's start record, and the outcome for its end
    /// record.
    ///
    /// This function reads the whole journal. Older records may have been deleted, but at least the last minute of that
    /// process is present.
    pub fn for_each_call(
        &self,
        incarnation: Incarnation,
        mut visit: impl FnMut(&Intent, Option<&SettledAttempt>),
    ) -> Result<(), JournalError> {
        let end = self.inner.writer.end_position();
        for segment in segment::list(self.inner.writer.dir())? {
            let mut reader = Reader::open(self.inner.writer.dir(), Position { segment, offset: 0 })?;
            let limit = if segment == end.segment { end.offset } else { reader.length()? };
            while let Some((record, _)) = reader.next(limit)? {
                match record {
                    Record::Intent(intent) if intent.incarnation == incarnation => visit(&intent, None),
                    Record::Settled(intent, end) if intent.incarnation == incarnation => visit(&intent, Some(&end)),
                    _ => {}
                }
            }
        }
        Ok(())
    }

    /// Closes an attempt that an earlier process of this node left unfinished, and records `entry` for its request. The
    /// attempt is recorded with the status `lost` and is charged everything that it reserved. Call this after the
    /// ledger has charged the attempt. Repeated calls have no effect.
    ///
    /// # Errors
    /// Returns an error if the write fails. The next start then finds the attempt open again.
    pub fn write_off(&self, intent: &Intent, entry: Option<LogWrite<'_>>) -> io::Result<()> {
        let Some((_, segment)) = self.inner.unfinished.lock().get(&intent.call).cloned() else { return Ok(()) };
        let lost = unfinished_outcome(Status::Lost, intent, 0);
        self.inner
            .writer
            .end_call(&[Some(RecordRef::Settled(intent, &lost)), entry.map(LogWrite::as_record)], segment)?;
        self.inner.unfinished.lock().remove(&intent.call);
        Ok(())
    }

    /// Writes one usage record with the status `lost` for `tokens` that crash recovery charged but could not match to
    /// any attempt, because the journal lost records. `incarnation` identifies the node's earlier process, and `pool`
    /// is the model whose capacity was charged. Repeated calls yield a single usage record.
    pub fn write_off_remainder(&self, incarnation: Incarnation, pool: &str, tokens: u64) -> io::Result<()> {
        let intent = Intent {
            call: lost_call_id(incarnation, pool),
            incarnation,
            reservation: 0,
            epoch: Epoch::default(),
            spent: 0,
            served: None,
            pool: pool.into(),
            model: "".into(),
            target: "".into(),
            key_id: KeyId([0; 16]),
            user: None,
            team: None,
            session: None,
            tag: None,
            priority: Priority(0),
            tokens_reserved: tokens,
            cost_reserved_nano_usd: 0,
            counted: CountedQuotas::default(),
            started_wall_us: base::clock::wall_us(),
        };
        self.inner.written_off.fetch_add(tokens, Ordering::Relaxed);
        let lost = unfinished_outcome(Status::Lost, &intent, 0);
        self.inner.writer.write_records(&[Some(RecordRef::Settled(&intent, &lost))])
    }

    /// Returns the number of tokens that crash recovery charged at this startup without finding a matching attempt in
    /// the journal.
    pub fn written_off_tokens(&self) -> u64 {
        self.inner.written_off.load(Ordering::Relaxed)
    }

    /// Returns whether the journal is currently unwritable, in which case no attempt may be sent. The cause has been
    /// logged.
    pub fn has_failed(&self) -> bool {
        self.inner.writer.has_failed() || !self.inner.disk_space.has_space()
    }

    /// Returns `(free space, total size)` of the journal's disk in bytes, or `None` if they cannot be determined.
    pub fn disk_free_and_total(&self) -> Option<(u64, u64)> {
        let disk = rustix::fs::statvfs(self.inner.writer.dir()).ok()?;
        Some((disk.f_bavail.saturating_mul(disk.f_frsize), disk.f_blocks.saturating_mul(disk.f_frsize)))
    }

    /// Returns the number of journal bytes that have not been written to the database yet.
    pub fn unshipped_bytes(&self) -> u64 {
        let dir = self.inner.writer.dir();
        let end = self.inner.writer.end_position();
        let at = position_file::load(self.inner.writer.dir());
        if at.segment == end.segment {
            return end.offset.saturating_sub(at.offset);
        }
        let full_segments = (at.segment..end.segment).filter_map(|number| segment::path(dir, number).metadata().ok());
        (full_segments.map(|file| file.len()).sum::<u64>() + end.offset).saturating_sub(at.offset)
    }

    /// Makes all further writes fail, as after a failed sync. Tests use this to check how a node reacts.
    pub fn fail(&self) {
        self.inner.writer.fail();
    }

    pub(super) fn id(&self) -> JournalId {
        self.inner.id
    }

    /// Waits until the database has every record that the journal has now.
    pub async fn wait_until_shipped(&self) {
        let end = self.writer().end_position();
        // The wait cannot fail, because `self` has the sender.
        let _ = self.inner.shipped.subscribe().wait_for(|shipped| shipped.is_none_or(|at| at >= end)).await;
    }

    pub(super) fn set_shipped(&self, position: Position) {
        self.inner.shipped.send_replace(Some(position));
    }

    pub(super) fn writer(&self) -> &Writer {
        &self.inner.writer
    }
}

impl fmt::Debug for Journal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Journal").field("dir", &self.inner.writer.dir()).finish_non_exhaustive()
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.writer.stop();
        if let Some(syncing) = self.sync_thread.take()
            && syncing.join().is_err()
        {
            tracing::error!("the thread that syncs the usage journal panicked");
        }
    }
}

/// A handle for an upstream attempt whose start has been written to the journal but whose outcome has not. Dropping the
/// handle records the attempt as interrupted (`cut`) and charges everything that it reserved.
#[derive(Debug)]
#[must_use]
pub struct OpenAttempt {
    journal: Journal,
    intent: Intent,
    decision: Option<Box<Decision>>,
    segment: u64,
    ended: bool,
}

impl OpenAttempt {
    /// Returns the attempt's start record, which describes the request and what it reserved.
    pub fn intent(&self) -> &Intent {
        &self.intent
    }

    /// Attaches the `Decision` record, which explains how the request was admitted. The record is written to the
    /// journal in the same `write(2)` as the attempt's outcome.
    pub fn set_decision(&mut self, mut decision: Box<Decision>) {
        decision.truncate_texts();
        self.decision = Some(decision);
    }

    /// Records the outcome and actual usage of the attempt. Blocks for one `write(2)`. Call this before sending the
    /// last byte of the response.
    ///
    /// # Errors
    /// Returns an error if the write fails. The attempt is then charged its full reservation after a restart.
    pub fn settle(self, settled: &SettledAttempt) -> io::Result<()> {
        self.settle_request(settled, None)
    }

    /// Settles the attempt like [`Self::settle`]. If the attempt ends its request, `entry` is the request's log entry,
    /// which is part of the same `write(2)`.
    ///
    /// # Errors
    /// Returns an error if the write fails. The attempt is then charged its full reservation after a restart.
    pub fn settle_request(mut self, settled: &SettledAttempt, entry: Option<LogWrite<'_>>) -> io::Result<()> {
        if settled.incomplete == Some(IncompleteReason::Implausible) {
            // Sending fails if there are no subscribers, which is fine.
            let _ = self.journal.inner.implausible.send((self.intent.clone(), settled.clone()));
        }
        self.end(settled, entry)
    }

    /// Records that the attempt never reached the upstream, so that it produces no usage record.
    ///
    /// # Errors
    /// Returns an error if the write fails. The attempt is then charged its full reservation after a restart.
    pub fn void(mut self) -> io::Result<()> {
        self.ended = true;
        let decision = self.decision.as_deref().map(RecordRef::Decision);
        self.journal.inner.writer.end_call(&[Some(RecordRef::Void(self.intent.call)), decision], self.segment)
    }

    /// Leaves the attempt open, as a killed process would. Tests use this to check recovery.
    pub fn abandon(mut self) {
        self.ended = true;
    }

    fn end(&mut self, settled: &SettledAttempt, entry: Option<LogWrite<'_>>) -> io::Result<()> {
        self.ended = true;
        let decision = self.decision.as_deref().map(RecordRef::Decision);
        let records = [Some(RecordRef::Settled(&self.intent, settled)), decision, entry.map(LogWrite::as_record)];
        self.journal.inner.writer.end_call(&records, self.segment)
    }
}

impl Drop for OpenAttempt {
    fn drop(&mut self) {
        if self.ended {
            return;
        }
        let latency_us = base::clock::wall_us().saturating_sub(self.intent.started_wall_us);
        let cut = unfinished_outcome(Status::Cut, &self.intent, latency_us);
        if let Err(error) = self.end(&cut, None) {
            tracing::error!(request_id = %self.intent.call, %error, "failed to record the outcome of an upstream request");
        }
    }
}

/// Builds the outcome for an attempt whose actual usage is unknown. The attempt is charged the tokens and cost that it
/// reserved.
fn unfinished_outcome(status: Status, intent: &Intent, latency_us: u64) -> SettledAttempt {
    SettledAttempt {
        status,
        prompt_tokens: 0,
        completion_tokens: 0,
        charged_tokens: intent.tokens_reserved,
        cost_nano_usd: intent.cost_reserved_nano_usd,
        incomplete: Some(IncompleteReason::Estimated),
        http_status: 0,
        streamed: false,
        latency_us,
        wait_us: 0,
        guardrail_matches: None,
        provider_request_id: None,
        billing_details: None,
        reported_nano_usd: None,
    }
}

/// Derives an attempt ID for the `lost` usage record that crash recovery writes for a node's earlier process
/// (`incarnation`) and a model pool. The ID is deterministic, so writing the record twice yields one usage record. It
/// is unique because incarnations are never reused.
fn lost_call_id(incarnation: Incarnation, pool: &str) -> CallId {
    let digest = Sha256::new().chain_update(incarnation.0.to_le_bytes()).chain_update(pool).finalize();
    let mut id = [0u8; 16];
    id[..4].copy_from_slice(b"lost");
    id[4..].copy_from_slice(&digest[..12]);
    CallId::from(RequestId(id))
}
