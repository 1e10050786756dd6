//! Moves CPU-heavy work on large bodies to blocking threads, so that it does not delay small requests.
//!
//! Concurrency is limited, and the largest bodies have a separate limit. A round trip to another thread costs about as
//! much as parsing 100 KB.

use crate::error::Error;
use bytes::Bytes;
use dialects::SMALL_BYTES_MAX;
use dialects::tokens::INLINE_BYTES_MAX;
use std::sync::LazyLock;
use std::thread::available_parallelism;
use tokio::sync::Semaphore;

/// The size in bytes of the largest body that is hashed or fully parsed directly on the async runtime. Larger bodies
/// are processed on a blocking thread.
const TREE_BYTES_MAX: usize = 256 << 10;

/// The size in bytes from which a body counts as huge. Huge bodies have a separate concurrency limit, so that they do
/// not delay smaller bodies.
const HUGE_BODY_BYTES_MIN: usize = 4 << 20;

/// The semaphores that limit how many bodies are processed on blocking threads concurrently. The first is for large
/// bodies and has one permit per CPU. The second is for huge bodies and has half as many.
static LANES: LazyLock<[Semaphore; 2]> = LazyLock::new(|| {
    let processors = available_parallelism().map_or(1, usize::from);
    [Semaphore::new(processors), Semaphore::new((processors / 2).max(1))]
});

/// Returns whether a body is too large to scan directly on the async runtime, so that it must be scanned on a blocking
/// thread.
pub fn is_large(body: &Bytes) -> bool {
    body.len() > SMALL_BYTES_MAX
}

/// Runs `work` on a body, inline if the body is small and on a blocking thread otherwise.
pub async fn off_reactor<T: Send + 'static>(
    body: &Bytes,
    work: impl FnOnce(&[u8]) -> T + Send + 'static,
) -> Result<T, Error> {
    if body.len() > TREE_BYTES_MAX { run_in_lane(body.len(), body, work).await } else { Ok(work(body)) }
}

/// Runs `work` on a body, inline if the body is small and on a blocking thread otherwise. Use it for work that only
/// scans the JSON or copies strings. Such work is several times faster than parsing, so the size threshold is higher
/// than in [`off_reactor`].
pub async fn scan_off_reactor<T: Send + 'static>(
    body: &Bytes,
    work: impl FnOnce(&[u8]) -> T + Send + 'static,
) -> Result<T, Error> {
    if is_large(body) { run_in_lane(body.len(), body, work).await } else { Ok(work(body)) }
}

/// Runs `work` on a body, inline if the body is small and on a blocking thread otherwise. Use it for work that
/// processes the text word by word, such as counting tokens or searching. Such work is many times slower than parsing,
/// so the size threshold is lower than in [`off_reactor`].
pub async fn analyze_off_reactor<T: Send + 'static>(
    body: &Bytes,
    work: impl FnOnce(&[u8]) -> T + Send + 'static,
) -> Result<T, Error> {
    if body.len() > INLINE_BYTES_MAX { run_in_lane(body.len(), body, work).await } else { Ok(work(body)) }
}

/// Waits until a worker thread is free to process a large body, without using the worker. Callers time this wait to
/// measure the current queueing delay.
pub(crate) async fn wait_for_worker() {
    drop(LANES[0].acquire().await);
}

/// Runs `work` on a blocking thread, in the lane for bodies of `bytes` bytes.
async fn run_in_lane<T: Send + 'static>(
    bytes: usize,
    body: &Bytes,
    work: impl FnOnce(&[u8]) -> T + Send + 'static,
) -> Result<T, Error> {
    let lane = &LANES[usize::from(bytes >= HUGE_BODY_BYTES_MIN)];
    let permit = lane.acquire().await.map_err(|_| Error::Internal)?;
    let body = body.clone();
    let done = jobs::blocking::try_run(move || {
        // The permit is held until the work finishes, even if the caller has stopped waiting.
        let _turn = permit;
        work(&body)
    });
    done.await.map_err(|_| Error::Internal)
}

/// Runs `work` that produces a body of about `bytes` bytes, inline if that is small and on a blocking thread otherwise.
pub async fn run_sized<T: Send + 'static>(bytes: usize, work: impl FnOnce() -> T + Send + 'static) -> Result<T, Error> {
    if bytes > TREE_BYTES_MAX { run_in_lane(bytes, &Bytes::new(), |_| work()).await } else { Ok(work()) }
}
