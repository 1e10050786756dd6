//! Deletes expired files and batches, and restores the second copy of each chunk after a node is lost.

use crate::context::{BatchContext, WINDOW_US_MAX, now};
use base::clock::DAY_US;
use jobs::{Job, Outcome, Reporter};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use store::batches::Id;

const SWEEP_INTERVAL: Duration = Duration::from_secs(15);

/// The number of cleanup runs between full sweeps, which also delete expired batches and leftover files.
const FULL_SWEEP_ROUNDS: u64 = 240;

/// The maximum number of files in one database query.
const QUERY_FILES_MAX: usize = 512;

/// Starts the job that deletes expired batch files and batches.
pub(crate) fn start(shared: &Arc<BatchContext>) {
    let job = Job::new("batch-cleanup").needs_database();
    shared.app.jobs().supervise(job, shared.clone(), |shared, reporter| Box::pin(run(shared, reporter)));
}

async fn run(shared: &BatchContext, reporter: &Reporter) {
    // `before` has the peers that responded in the previous round. `repaired` has the peers among which every chunk has
    // a second copy.
    let mut before = BTreeSet::new();
    let mut repaired = BTreeSet::new();
    for round in 0_u64.. {
        let is_thorough = round % FULL_SWEEP_ROUNDS == 0;
        let mut is_purged = false;
        if reporter.may_run() {
            let purged = purge(shared, is_thorough).await;
            reporter.report(&purged);
            is_purged = purged.is_ok();
        }
        if is_purged && !shared.chunks.local_files().await.is_empty() {
            let present = shared.chunks.reachable_peers().await;
            // Wait until the set of peers is stable, because a node that only restarts is back by the next round.
            let is_due = present == before && !present.is_empty() && (present != repaired || is_thorough);
            if is_due && delete_orphaned_chunks(shared).await.is_ok() && shared.chunks.repair_copies().await {
                repaired.clone_from(&present);
            }
            if present != before {
                repaired.clear();
            }
            before = present;
        }
        let _ = tokio::time::timeout(SWEEP_INTERVAL, shared.sweep.notified()).await;
    }
}

async fn purge(shared: &BatchContext, is_thorough: bool) -> Outcome {
    loop {
        let ended = shared.store.files_to_purge(now()).await?;
        if ended.is_empty() {
            break;
        }
        for (file, bytes) in ended {
            shared.chunks.purge(file, bytes).await?;
            shared.store.mark_purged(file, now()).await?;
        }
    }
    if is_thorough {
        delete_orphaned_chunks(shared).await?;
        shared.store.delete_expired(now()).await?;
        shared.store.delete_purged_files(now().saturating_sub(file_lifetime_us(shared))).await?;
    }
    Ok(())
}

/// Deletes this node's leftover chunks: those of files that were deleted while the node was unreachable, and those of
/// files that are older than `file_lifetime_us`.
async fn delete_orphaned_chunks(shared: &BatchContext) -> Outcome {
    let here = shared.chunks.local_files().await;
    let mut gone: Vec<Id> =
        here.iter().copied().filter(|file| created_at_us(file) + file_lifetime_us(shared) < now()).collect();
    for files in here.chunks(QUERY_FILES_MAX) {
        gone.extend(shared.store.purged_among(files).await?);
    }
    for file in gone {
        shared.chunks.remove_local(file).await;
    }
    Ok(())
}

/// Returns the maximum time for which any file can be needed, in microseconds. It exceeds the retention period, because
/// a batch can start on the last day of its input file's retention and then run for a full completion window.
fn file_lifetime_us(shared: &BatchContext) -> u64 {
    shared.retention_us() + WINDOW_US_MAX + DAY_US
}

/// Returns the creation time of a file in microseconds since the Unix epoch. It is read from the file's ID, which
/// starts with that time in milliseconds.
fn created_at_us(file: &Id) -> u64 {
    file[..6].iter().fold(0, |millis, byte| millis << 8 | u64::from(*byte)) * 1_000
}
