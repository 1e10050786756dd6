//! Work on large bodies, which takes longer than others should wait: on threads of its own, a few at a time, so that small requests
//! go on. The largest have a lane to themselves. Each way to another thread and back costs as much as to read 100 KB.

use crate::error::Error;
use bytes::Bytes;
use dialects::SMALL_BYTES_MAX;
use dialects::tokens::INLINE_BYTES_MAX;
use std::sync::LazyLock;
use std::thread::available_parallelism;
use tokio::sync::Semaphore;

/// Up to here a body is hashed, or made a tree of, in no time.
const TREE_BYTES_MAX: usize = 256 << 10;

/// From here on a body is one of the largest.
const LARGEST_MIN: usize = 4 << 20;

/// Work at a time: on large bodies as much as there are processors, on the largest half of that.
static LANES: LazyLock<[Semaphore; 2]> = LazyLock::new(|| {
    let processors = available_parallelism().map_or(1, usize::from);
    [Semaphore::new(processors), Semaphore::new((processors / 2).max(1))]
});

/// Whether a body is not passed through in no time.
pub fn is_large(body: &Bytes) -> bool {
    body.len() > SMALL_BYTES_MAX
}

/// Runs `work`, which reads a body, here on a small one, on another thread on a large one.
pub async fn off_reactor<T: Send + 'static>(
    body: &Bytes,
    work: impl FnOnce(&[u8]) -> T + Send + 'static,
) -> Result<T, Error> {
    if body.len() > TREE_BYTES_MAX { elsewhere(body, work).await } else { Ok(work(body)) }
}

/// The same for work that only passes through a body's JSON, or copies its texts, which is several times as quick.
pub async fn pass_off_reactor<T: Send + 'static>(
    body: &Bytes,
    work: impl FnOnce(&[u8]) -> T + Send + 'static,
) -> Result<T, Error> {
    if is_large(body) { elsewhere(body, work).await } else { Ok(work(body)) }
}

/// The same for work that goes through a body word by word, to count or to search, which takes many times as long.
pub async fn words_off_reactor<T: Send + 'static>(
    body: &Bytes,
    work: impl FnOnce(&[u8]) -> T + Send + 'static,
) -> Result<T, Error> {
    if body.len() > INLINE_BYTES_MAX { elsewhere(body, work).await } else { Ok(work(body)) }
}

async fn elsewhere<T: Send + 'static>(
    body: &Bytes,
    work: impl FnOnce(&[u8]) -> T + Send + 'static,
) -> Result<T, Error> {
    let lane = &LANES[usize::from(body.len() >= LARGEST_MIN)];
    let turn = lane.acquire().await.map_err(|_| Error::Internal)?;
    let body = body.clone();
    let done = tokio::task::spawn_blocking(move || {
        // It ends with the work, also where nobody waits for that any more.
        let _turn = turn;
        work(&body)
    });
    done.await.map_err(|_| Error::Internal)
}
