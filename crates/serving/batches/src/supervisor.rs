//! Finds the unfinished batches that should run next, and runs a bounded number of workers for them on this node.

use crate::context::{BatchContext, now};
use crate::worker;
use jobs::{Job, Reporter};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use store::batches::{Batch, Id};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

/// The interval at which the database is polled for batches while this node is running no batches. Otherwise
/// `BUSY_POLL_INTERVAL` applies. A new batch triggers a poll immediately.
const IDLE_POLL_INTERVAL: Duration = Duration::from_secs(5);
const BUSY_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The maximum number of batches that run concurrently for one API key. `RUNNING_MAX` is the limit across all keys.
const RUNNING_PER_KEY: u64 = 8;
const RUNNING_MAX: usize = 64;

/// The maximum number of additional workers that finalize canceled or expired batches that were still queued. These
/// workers do not count toward `RUNNING_MAX`.
const ENDING_MAX: usize = 64;

/// The number of unfinished batches that one database poll checks for cancellation and expiry.
const PAGE_SIZE: u64 = 256;

/// Starts the task that finds open batches and runs a worker for each on this node. After `stop` is canceled, the task
/// completes once all workers have finished or handed back their claimed requests.
pub(crate) fn start(shared: &Arc<BatchContext>, stop: CancellationToken) -> JoinHandle<()> {
    let supervisor = Supervisor { shared: shared.clone(), stop, workers: HashMap::new(), cursor: None };
    let job = Job::new("batch-scheduler").needs_database();
    shared.app.jobs().supervise(job, supervisor, |supervisor, reporter| Box::pin(supervisor.run(reporter)))
}

struct Supervisor {
    shared: Arc<BatchContext>,
    stop: CancellationToken,
    workers: HashMap<Id, Worker>,
    /// The pagination cursor of the scan for canceled and expired batches. Each poll checks one page of open batches,
    /// starting after this ID.
    cursor: Option<Id>,
}

struct Worker {
    task: JoinHandle<()>,
    stopping: CancellationToken,
    /// Whether the worker only finalizes a canceled or expired batch. Such workers count toward [`ENDING_MAX`] instead
    /// of [`RUNNING_MAX`].
    is_ending: bool,
}

impl Supervisor {
    async fn run(&mut self, reporter: &Reporter) {
        let stop = self.stop.clone();
        let polling = async {
            loop {
                self.workers.retain(|_, worker| !worker.task.is_finished());
                if reporter.may_run() && self.shared.app.admission.upgrade_blocker().is_none() {
                    reporter.report(&self.poll().await);
                }
                let pause = if self.workers.is_empty() { IDLE_POLL_INTERVAL } else { BUSY_POLL_INTERVAL };
                let _ = tokio::time::timeout(pause, self.shared.chunks.batch_created.notified()).await;
            }
        };
        stop.run_until_cancelled(polling).await;
        for worker in std::mem::take(&mut self.workers).into_values() {
            // The job runner catches and reports a worker's panics.
            let _ = worker.task.await;
        }
    }

    async fn poll(&mut self) -> Result<(), sqlx::Error> {
        let next = self.shared.store.next_batches(RUNNING_PER_KEY, RUNNING_MAX as u64).await?;
        if next.is_empty() {
            return Ok(());
        }
        self.start_workers(next);
        let (page, cursor) = self.shared.store.open_batches(self.cursor.unwrap_or_default(), PAGE_SIZE).await?;
        self.cursor = cursor;
        let now = now();
        for batch in page {
            let is_over = batch.progress.ending.is_some() || now >= batch.params.expires_at;
            if is_over && !self.workers.contains_key(&batch.id) && self.count_workers(true) < ENDING_MAX {
                self.start_worker(batch, true);
            }
        }
        Ok(())
    }

    /// Starts a worker for each batch in `next`, which lists the batches that should be running now. If `RUNNING_MAX`
    /// workers are already running, makes room by stopping workers whose batches are not in `next`, newest batch first.
    fn start_workers(&mut self, next: Vec<Batch>) {
        let is_displaced = |id: &Id, worker: &Worker| !worker.is_ending && next.iter().all(|batch| batch.id != *id);
        let mut displaced: Vec<Id> =
            self.workers.iter().filter(|(id, worker)| is_displaced(id, worker)).map(|(id, _)| *id).collect();
        displaced.sort_unstable();
        for batch in next {
            if self.workers.contains_key(&batch.id) {
                continue;
            }
            if self.count_workers(false) < RUNNING_MAX {
                self.start_worker(batch, false);
            } else if let Some(id) = displaced.pop() {
                self.workers[&id].stopping.cancel();
            }
        }
    }

    fn count_workers(&self, is_ending: bool) -> usize {
        self.workers.values().filter(|worker| worker.is_ending == is_ending).count()
    }

    fn start_worker(&mut self, batch: Batch, is_ending: bool) {
        let id = batch.id;
        let stopping = self.stop.child_token();
        let job = Job::new("batch-worker").uses_database();
        let state = (self.shared.clone(), batch, stopping.clone());
        let task = self.shared.app.jobs().supervise(job, state, |(shared, batch, stopping), reporter| {
            Box::pin(worker::run(shared.clone(), batch.clone(), stopping.child_token(), reporter))
        });
        self.workers.insert(id, Worker { task, stopping, is_ending });
    }
}
