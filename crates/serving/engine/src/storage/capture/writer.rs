//! The job that stores queued recordings. It also runs this node's cleanup, so that a deletion never overtakes the
//! write of the same request.

use super::REFRESH_INTERVAL;
use super::cleanup::Cleanup;
use super::document::Document;
use super::queue::{Exchange, Loss, Queue};
use base::clock::wall_us;
use bytes::Bytes;
use futures_util::future::join_all;
use jobs::{Outcome, blocking};
use ledger::model::Scope;
use std::fmt::Display;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use store::capture::CaptureRecord;
use store::identity::Identity;
use store::usage::Journal;
use tokio::time::Instant;

/// The number of requests that are written concurrently.
const BATCH_SIZE: usize = 64;

/// The unit to which each request's size is rounded up. A file takes at least one block, and the rounding lets the size
/// cap also limit the number of files and rows.
const BLOCK_BYTES: u64 = 4_096;

/// The free space that capture always leaves on the disk. A node that cannot write its journal rejects requests.
const FREE_BYTES_MIN: u64 = 256 << 20;

/// The interval at which the used space is read from the index again.
const COUNT_INTERVAL: Duration = Duration::from_secs(600);

/// The time after which a run stops deleting, so that the queue does not fill up.
const CLEANUP_TIME_MAX: Duration = Duration::from_secs(1);

/// A request's row in the index, and its encrypted content.
type Entry = (CaptureRecord, Bytes);

pub(super) struct Writer {
    pub(super) identity: Identity,
    pub(super) queue: Arc<Queue>,
    pub(super) cleanup: Cleanup,
    pub(super) bytes_max: u64,
    /// The usage journal, which is on the same disk as the content.
    pub(super) journal: Journal,
    pub(super) low_disk_percent: u64,
    pub(super) next_cleanup: Instant,
    pub(super) next_count: Instant,
}

impl Writer {
    /// Stores the recordings that are queued now, and deletes what is due. Recordings stay queued while the database is
    /// down.
    pub(super) async fn run(&mut self) -> Outcome {
        let is_cleanup_due = Instant::now() >= self.next_cleanup;
        let mut outcome: Outcome = Ok(());
        if is_cleanup_due {
            self.next_cleanup = Instant::now() + REFRESH_INTERVAL;
            outcome = self.cleanup.storage.delete_hours(self.cleanup.expired_before_us()).await.map_err(Into::into);
        }
        if self.identity.database_is_down() {
            return outcome;
        }
        if Instant::now() >= self.next_count {
            self.cleanup.count_used().await?;
            self.next_count = Instant::now() + COUNT_INTERVAL;
        }
        for _ in 0..self.queue.len().div_ceil(BATCH_SIZE) {
            self.store(self.queue.take(BATCH_SIZE)).await;
        }
        if is_cleanup_due {
            outcome = self.clean_up().await.and(outcome);
        }
        if outcome.is_err() {
            // Retry in each run, so that the job keeps failing until the cause is fixed and `doctor` reports it.
            self.next_cleanup = Instant::now();
        }
        outcome
    }

    async fn clean_up(&mut self) -> Outcome {
        let deadline = Instant::now() + CLEANUP_TIME_MAX;
        while self.cleanup.delete_due().await? {
            if Instant::now() >= deadline {
                self.next_cleanup = Instant::now();
                return Ok(());
            }
        }
        self.cleanup.shrink_to(self.bytes_max).await
    }

    /// Stores a batch, and counts each of its requests as either stored or lost.
    async fn store(&self, batch: Vec<Exchange>) {
        let in_bucket = self.cleanup.storage.has_bucket();
        if !in_bucket && self.is_disk_full().await {
            return self.lose(Loss::DiskFull, batch.len(), &"the data directory's disk is almost full");
        }
        let node = self.cleanup.node;
        let encode_all = move || batch.into_iter().map(|exchange| encode(exchange, node, in_bucket)).collect();
        let encoded: Vec<Result<Entry, Loss>> = blocking::run(encode_all).await;
        let mut entries = Vec::new();
        let mut bytes = 0;
        for entry in encoded {
            match entry {
                Ok(entry) if bytes + entry.0.bytes <= self.bytes_max => {
                    bytes += entry.0.bytes;
                    entries.push(entry);
                }
                Ok(_) => self.lose(Loss::TooLarge, 1, &"the content exceeds `capture.max_total_mb`"),
                Err(Loss::NoEncryptionKey) => {
                    self.lose(Loss::NoEncryptionKey, 1, &"`seal.key` is not set, and the upgrade is not finalized")
                }
                Err(loss) => self.lose(loss, 1, &"the content is too large"),
            }
        }
        if entries.is_empty() {
            return;
        }
        if let Err(error) = self.cleanup.shrink_to(self.bytes_max - bytes).await {
            return self.lose(Loss::StorageError, entries.len(), &error);
        }
        let records: Vec<&CaptureRecord> = entries.iter().map(|(record, _)| record).collect();
        if let Err(error) = self.cleanup.index.insert(&records, wall_us()).await {
            return self.lose(Loss::DatabaseError, entries.len(), &error);
        }
        self.cleanup.used_bytes.fetch_add(bytes, Ordering::Relaxed);
        self.write(entries).await;
    }

    /// Writes the content of requests whose rows have been inserted.
    async fn write(&self, entries: Vec<Entry>) {
        // `user forget` deletes a user and then erases the user's rows. This check follows the insert, so either the
        // erasure finds the row or the check finds the deletion.
        let users = entries.iter().filter_map(|(record, _)| Some(record.user?.scope()));
        let users: Vec<Scope> = users.collect();
        let deleted = match self.identity.run_while_up(self.identity.database().deleted_tenants(&users)).await {
            Ok(deleted) => deleted,
            Err(error) => return self.lose(Loss::DatabaseError, entries.len(), &error),
        };
        let (of_deleted_users, entries): (Vec<Entry>, Vec<Entry>) = entries
            .into_iter()
            .partition(|(record, _)| deleted.iter().any(|user| Some(user.scope.id) == record.user.map(|id| id.0)));
        self.queue.count_lost(Loss::UserDeleted, of_deleted_users.len());
        let mut discarded: Vec<_> = of_deleted_users.iter().map(|(record, _)| record.request).collect();
        let mut stored = Vec::new();
        let mut failure = None;
        let writes =
            entries.iter().map(|(record, content)| self.cleanup.storage.write(record.request, content.clone()));
        let results = join_all(writes).await;
        for ((record, _), result) in entries.iter().zip(results) {
            match result {
                Ok(()) => stored.push(record.request),
                Err(error) => {
                    discarded.push(record.request);
                    failure = Some(error);
                }
            }
        }
        if let Some(error) = failure {
            self.lose(Loss::StorageError, entries.len() - stored.len(), &error);
        }
        match self.cleanup.index.mark_stored(&stored).await {
            Ok(()) => self.queue.count_stored(stored.len()),
            Err(error) => self.lose(Loss::DatabaseError, stored.len(), &error),
        }
        // If this fails, the rows stay unreadable and are deleted when they expire.
        let _ = self.cleanup.index.discard(&discarded).await;
    }

    async fn is_disk_full(&self) -> bool {
        let journal = self.journal.clone();
        let space = blocking::run(move || journal.disk_free_and_total()).await;
        space.is_some_and(|(free, total)| free < FREE_BYTES_MIN.max(total / 100 * self.low_disk_percent))
    }

    fn lose(&self, loss: Loss, requests: usize, cause: &dyn Display) {
        self.queue.count_lost(loss, requests);
        tracing::warn!(requests, reason = loss.as_str(), %cause, "failed to store captured content");
    }
}

fn encode(exchange: Exchange, node: u64, in_bucket: bool) -> Result<Entry, Loss> {
    let Exchange { request, key, user, team, http_status, .. } = exchange;
    let model = exchange.model.to_string();
    let content = Document::from_exchange(exchange)?.encode(request)?;
    let bytes = (content.len() as u64).next_multiple_of(BLOCK_BYTES);
    Ok((CaptureRecord { request, node, in_bucket, key, user, team, model, http_status, bytes }, content))
}
