//! Queues reports, exports and long lists, which read many rows on dedicated connections.
//!
//! However many reports are requested concurrently, they never delay key lookups, updates or usage records, and they do
//! not cause an outage.

use crate::db::Lane;
use crate::error::StoreError;
use base::clock::boot_us;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The maximum number of concurrent reports. Each report uses one connection.
const RUNNING_MAX: usize = Lane::Reports.connections() as usize;

/// The maximum number of aggregation reports that run concurrently. It leaves one connection free for reports that read
/// only one page of rows.
const AGGREGATIONS_MAX: usize = RUNNING_MAX - 1;

/// The maximum number of queued reports.
const WAITING_MAX: usize = 100;

/// The maximum time that a report waits in the queue.
const WAIT_MAX: Duration = Duration::from_secs(30);

/// The maximum retry delay that is suggested to a client.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(60);

/// The amount of data that a report reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReportSize {
    /// The report aggregates all rows in a time range.
    Aggregation,
    /// One page of rows.
    Page,
    /// A further page of a report that has already started. Unlike a new report, it waits in the queue without a
    /// timeout.
    NextPage,
}

/// A queue that limits how many reports query the database concurrently.
#[derive(Debug)]
pub(super) struct ReportQueue {
    running: Arc<Semaphore>,
    aggregations: Arc<Semaphore>,
    waiting: AtomicUsize,
    wait_max: Duration,
    /// The moving average of the duration of recent aggregation reports, in microseconds.
    average_duration_us: AtomicU64,
}

impl Default for ReportQueue {
    fn default() -> Self {
        Self {
            running: Arc::new(Semaphore::new(RUNNING_MAX)),
            aggregations: Arc::new(Semaphore::new(AGGREGATIONS_MAX)),
            waiting: AtomicUsize::new(0),
            wait_max: WAIT_MAX,
            average_duration_us: AtomicU64::new(0),
        }
    }
}

/// A permit to run a report, which is released on drop.
pub(super) struct ReportPermit {
    queue: Arc<ReportQueue>,
    size: ReportSize,
    started_us: u64,
    _permits: (Option<OwnedSemaphorePermit>, OwnedSemaphorePermit),
}

/// A guard that counts a report as waiting until it is dropped.
struct WaitGuard<'a>(&'a AtomicUsize);

impl ReportQueue {
    /// Waits for a permit to run a report. Dropping the future gives up the place in the queue.
    ///
    /// # Errors
    /// Returns [`StoreError::Busy`] if the queue is full or the wait times out.
    pub(super) async fn acquire(self: &Arc<Self>, size: ReportSize) -> Result<ReportPermit, StoreError> {
        let before = self.waiting.fetch_add(1, Ordering::Relaxed);
        let _waits = WaitGuard(&self.waiting);
        let acquiring = async {
            let sum = if size == ReportSize::Aggregation { Some(permit(&self.aggregations).await) } else { None };
            let permits = (sum, permit(&self.running).await);
            ReportPermit { queue: Arc::clone(self), size, started_us: boot_us(), _permits: permits }
        };
        if size == ReportSize::NextPage {
            return Ok(acquiring.await);
        }
        if before >= WAITING_MAX {
            return Err(self.busy_error());
        }
        tokio::time::timeout(self.wait_max, acquiring).await.map_err(|_| self.busy_error())
    }

    /// Returns a `Busy` error with a retry delay estimated from the duration of recent aggregations.
    fn busy_error(&self) -> StoreError {
        let waiting = self.waiting.load(Ordering::Relaxed);
        let took = Duration::from_micros(self.average_duration_us.load(Ordering::Relaxed));
        let all = took.saturating_mul(u32::try_from(waiting / AGGREGATIONS_MAX + 1).unwrap_or(u32::MAX));
        let retry_after = all.clamp(Duration::from_secs(1), RETRY_AFTER_MAX);
        StoreError::Busy { running: RUNNING_MAX - self.running.available_permits(), waiting, retry_after }
    }
}

async fn permit(semaphore: &Arc<Semaphore>) -> OwnedSemaphorePermit {
    Arc::clone(semaphore).acquire_owned().await.expect("it is never closed")
}

impl Drop for WaitGuard<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Drop for ReportPermit {
    fn drop(&mut self) {
        if self.size == ReportSize::Aggregation {
            let took_us = boot_us().saturating_sub(self.started_us);
            let before = self.queue.average_duration_us.load(Ordering::Relaxed);
            self.queue.average_duration_us.store((3 * before + took_us) / 4, Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;

    #[tokio::test]
    async fn reports_run_serially_pages_run_alongside_and_excess_gets_a_retry_time() {
        let reports = Arc::new(ReportQueue { wait_max: Duration::from_secs(2), ..ReportQueue::default() });
        let sums: Vec<_> = (0..AGGREGATIONS_MAX)
            .map(|_| reports.acquire(ReportSize::Aggregation).now_or_never().unwrap().unwrap())
            .collect();
        let page = reports.acquire(ReportSize::Page).now_or_never().unwrap().unwrap();
        let mut waiting: Vec<_> =
            (0..WAITING_MAX).map(|_| Box::pin(reports.acquire(ReportSize::Aggregation))).collect();
        for turn in &mut waiting {
            assert!(turn.as_mut().now_or_never().is_none());
        }
        let refused = reports.acquire(ReportSize::Aggregation).now_or_never().unwrap().err().unwrap();
        assert!(
            matches!(refused, StoreError::Busy { running: RUNNING_MAX, retry_after, .. } if retry_after.as_secs() >= 1)
        );
        // A report that has started can continue, and a canceled waiter passes its place to the next waiter.
        let next = reports.acquire(ReportSize::NextPage);
        drop((page, waiting.remove(0)));
        drop(next.now_or_never().unwrap().unwrap());
        drop(sums);
        assert!(waiting.remove(0).await.is_ok());
        drop(waiting);
        assert_eq!(reports.waiting.load(Ordering::Relaxed), 0);
        let long: Vec<_> = (0..AGGREGATIONS_MAX)
            .map(|_| reports.acquire(ReportSize::Aggregation).now_or_never().unwrap().unwrap())
            .collect();
        assert!(matches!(reports.acquire(ReportSize::Aggregation).await, Err(StoreError::Busy { .. })));
        drop(long);
    }
}
