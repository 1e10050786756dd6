//! Reports, exports and long lists: they read much, on connections of their own, and wait for each other there. So however many are
//! wanted at once, no key, no change and no usage row waits for them, and they are no outage.

use super::StoreError;
use crate::db::Lane;
use base::clock::boot_us;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// How many run at once: each has a connection.
const RUNNING_MAX: usize = Lane::Reports.connections() as usize;

/// How many of these may be sums over many rows, so that pages go on beside them.
const SUMS_MAX: usize = RUNNING_MAX - 1;

/// How many wait.
const WAITING_MAX: usize = 100;

/// How long one waits.
const WAIT_MAX: Duration = Duration::from_secs(30);

/// The longest pause that is asked for.
const AGAIN_MAX: Duration = Duration::from_secs(60);

/// What a report reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Size {
    /// All rows of a time.
    Sum,
    /// One page.
    Page,
    /// A page of what has begun already, which waits as long as it takes.
    NextPage,
}

/// Who reads, and who waits for that.
#[derive(Debug)]
pub(super) struct Reports {
    running: Arc<Semaphore>,
    sums: Arc<Semaphore>,
    waiting: AtomicUsize,
    wait_max: Duration,
    /// What a sum took lately.
    took_us: AtomicU64,
}

impl Default for Reports {
    fn default() -> Self {
        Self {
            running: Arc::new(Semaphore::new(RUNNING_MAX)),
            sums: Arc::new(Semaphore::new(SUMS_MAX)),
            waiting: AtomicUsize::new(0),
            wait_max: WAIT_MAX,
            took_us: AtomicU64::new(0),
        }
    }
}

/// The right to read, until it is dropped.
pub(super) struct Turn {
    reports: Arc<Reports>,
    size: Size,
    began_us: u64,
    _permits: (Option<OwnedSemaphorePermit>, OwnedSemaphorePermit),
}

/// One who waits.
struct Waits<'a>(&'a AtomicUsize);

impl Reports {
    /// Waits for a turn. Whoever leaves gives up the place.
    ///
    /// # Errors
    /// [`StoreError::Busy`] when too many wait already, or it takes too long.
    pub(super) async fn turn(self: &Arc<Self>, size: Size) -> Result<Turn, StoreError> {
        let before = self.waiting.fetch_add(1, Ordering::Relaxed);
        let _waits = Waits(&self.waiting);
        let turn = async {
            let sum = if size == Size::Sum { Some(permit(&self.sums).await) } else { None };
            let permits = (sum, permit(&self.running).await);
            Turn { reports: Arc::clone(self), size, began_us: boot_us(), _permits: permits }
        };
        if size == Size::NextPage {
            return Ok(turn.await);
        }
        if before >= WAITING_MAX {
            return Err(self.busy());
        }
        tokio::time::timeout(self.wait_max, turn).await.map_err(|_| self.busy())
    }

    /// Says when there may be room again, by what sums took lately.
    fn busy(&self) -> StoreError {
        let waiting = self.waiting.load(Ordering::Relaxed);
        let took = Duration::from_micros(self.took_us.load(Ordering::Relaxed));
        let all = took.saturating_mul(u32::try_from(waiting / SUMS_MAX + 1).unwrap_or(u32::MAX));
        let retry_after = all.clamp(Duration::from_secs(1), AGAIN_MAX);
        StoreError::Busy { running: RUNNING_MAX - self.running.available_permits(), waiting, retry_after }
    }
}

async fn permit(of: &Arc<Semaphore>) -> OwnedSemaphorePermit {
    Arc::clone(of).acquire_owned().await.expect("it is never closed")
}

impl Drop for Waits<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        if self.size == Size::Sum {
            let took_us = boot_us().saturating_sub(self.began_us);
            let before = self.reports.took_us.load(Ordering::Relaxed);
            self.reports.took_us.store((3 * before + took_us) / 4, Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;

    #[tokio::test]
    async fn sums_wait_for_each_other_pages_go_beside_them_and_too_many_are_told_when_to_come() {
        let reports = Arc::new(Reports { wait_max: Duration::from_secs(2), ..Reports::default() });
        let sums: Vec<_> = (0..SUMS_MAX).map(|_| reports.turn(Size::Sum).now_or_never().unwrap().unwrap()).collect();
        let page = reports.turn(Size::Page).now_or_never().unwrap().unwrap();
        let mut waiting: Vec<_> = (0..WAITING_MAX).map(|_| Box::pin(reports.turn(Size::Sum))).collect();
        for turn in &mut waiting {
            assert!(turn.as_mut().now_or_never().is_none());
        }
        let refused = reports.turn(Size::Sum).now_or_never().unwrap().err().unwrap();
        assert!(
            matches!(refused, StoreError::Busy { running: RUNNING_MAX, retry_after, .. } if retry_after.as_secs() >= 1)
        );
        // What has begun goes on, and who leaves gives the place to the next.
        let next = reports.turn(Size::NextPage);
        drop((page, waiting.remove(0)));
        drop(next.now_or_never().unwrap().unwrap());
        drop(sums);
        assert!(waiting.remove(0).await.is_ok());
        drop(waiting);
        assert_eq!(reports.waiting.load(Ordering::Relaxed), 0);
        let long: Vec<_> = (0..SUMS_MAX).map(|_| reports.turn(Size::Sum).now_or_never().unwrap().unwrap()).collect();
        assert!(matches!(reports.turn(Size::Sum).await, Err(StoreError::Busy { .. })));
        drop(long);
    }
}
