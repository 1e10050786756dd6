//! Detects that the async runtime of the current thread is short of CPU.
//!
//! The measure is the share of time that the runtime spends in tasks. It includes the time for which the system does not
//! schedule the thread, so it also works in a container with a CPU limit.

use std::cell::Cell;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::time::Instant;

const SAMPLE_INTERVAL: Duration = Duration::from_millis(100);
/// The load at which a runtime becomes busy, in percent. It leaves a margin before load shedding starts.
const BUSY_PERCENT: u32 = 70;
/// The load below which a runtime stops being busy, in percent. It is lower because batching reduces the load.
const RECOVERED_PERCENT: u32 = 45;

#[derive(Clone, Copy)]
struct Sample {
    at: Instant,
    /// The average time that the runtime's threads have spent in tasks.
    work: Duration,
    is_busy: bool,
}

thread_local! {
    static LATEST: Cell<Option<Sample>> = const { Cell::new(None) };
}

pub(super) fn is_busy(now: Instant) -> bool {
    let latest = LATEST.get();
    if let Some(latest) = latest.filter(|latest| now - latest.at < SAMPLE_INTERVAL) {
        return latest.is_busy;
    }
    let metrics = Handle::current().metrics();
    let total: Duration = (0..metrics.num_workers()).map(|worker| metrics.worker_total_busy_duration(worker)).sum();
    let work = total / metrics.num_workers() as u32;
    let is_busy = latest.is_some_and(|latest| {
        let percent = if latest.is_busy { RECOVERED_PERCENT } else { BUSY_PERCENT };
        work.saturating_sub(latest.work) * 100 >= (now - latest.at) * percent
    });
    LATEST.set(Some(Sample { at: now, work, is_busy }));
    is_busy
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_runtime_is_busy_only_while_its_tasks_take_most_of_the_time() {
        let start = Instant::now();
        assert!(!is_busy(start));
        while start.elapsed() < SAMPLE_INTERVAL {}
        // The runtime publishes its metrics when it parks.
        tokio::time::sleep(Duration::from_millis(5)).await;
        assert!(is_busy(start + SAMPLE_INTERVAL));
        assert!(!is_busy(start + 2 * SAMPLE_INTERVAL));
    }
}
