//! Moves CPU-heavy work on large bodies to blocking threads, so that it does not delay small requests.
//!
//! Concurrency is limited, and the largest bodies have a separate lane. A round trip to another thread costs about as
//! much as parsing 100 KB.

use crate::error::Error;
use bytes::Bytes;
use dialects::SMALL_BYTES_MAX;
use dialects::tokens::INLINE_BYTES_MAX;
use std::sync::LazyLock;
use std::thread::available_parallelism;
use tokio::sync::Semaphore;

/// The largest body that is hashed or parsed into a tree inline.
const TREE_BYTES_MAX: usize = 256 << 10;

/// The minimum size of a body that uses the lane for the largest bodies.
const HUGE_BODY_BYTES_MIN: usize = 4 << 20;

/// The concurrency limits: one permit per CPU for large bodies, and half as many for the largest bodies.
static LANES: LazyLock<[Semaphore; 2]> = LazyLock::new(|| {
    let processors = available_parallelism().map_or(1, usize::from);
    [Semaphore::new(processors), Semaphore::new((processors / 2).max(1))]
});

/// Returns whether a body is too large to scan inline.
pub fn is_large(body: &Bytes) -> bool {
    body.len() > SMALL_BYTES_MAX
}

/// Runs `work` on a body, inline if the body is small and on a blocking thread otherwise.
pub async fn off_reactor<T: Send + 'static>(
    body: &Bytes,
    work: impl FnOnce(&[u8]) -> T + Send + 'static,
) -> Result<T, Error> {
    if body.len() > TREE_BYTES_MAX { run_blocking(body, work).await } else { Ok(work(body)) }
}

/// Runs `work` like [`off_reactor`], with a threshold for work that only scans a body's JSON or copies its strings.
/// Such work is several times faster.
pub async fn scan_off_reactor<T: Send + 'static>(
    body: &Bytes,
    work: impl FnOnce(&[u8]) -> T + Send + 'static,
) -> Result<T, Error> {
    if is_large(body) { run_blocking(body, work).await } else { Ok(work(body)) }
}

/// Runs `work` like [`off_reactor`], with a threshold for work that processes a body word by word, such as counting
/// tokens or searching. Such work is many times slower.
pub async fn analyze_off_reactor<T: Send + 'static>(
    body: &Bytes,
    work: impl FnOnce(&[u8]) -> T + Send + 'static,
) -> Result<T, Error> {
    if body.len() > INLINE_BYTES_MAX { run_blocking(body, work).await } else { Ok(work(body)) }
}

/// Waits for as long as a large body that arrives now would wait for a thread.
pub(crate) async fn wait_for_worker() {
    drop(LANES[0].acquire().await);
}

async fn run_blocking<T: Send + 'static>(
    body: &Bytes,
    work: impl FnOnce(&[u8]) -> T + Send + 'static,
) -> Result<T, Error> {
    let lane = &LANES[usize::from(body.len() >= HUGE_BODY_BYTES_MIN)];
    let permit = lane.acquire().await.map_err(|_| Error::Internal)?;
    let body = body.clone();
    let done = tokio::task::spawn_blocking(move || {
        // The permit is held until the work finishes, even if the caller has stopped waiting.
        let _turn = permit;
        work(&body)
    });
    done.await.map_err(|_| Error::Internal)
}
