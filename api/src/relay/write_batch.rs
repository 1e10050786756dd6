//! Joins a stream's chunks on a busy core, because a write to the client is the most expensive part of a chunk.

use bytes::Bytes;
use engine::resources::memory::{MemoryReservation, ResponseMemory};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::time::{Instant, Sleep, sleep_until};

/// The longest time that a chunk is held. Timers round up, and the documented limit is 50 ms.
const DELAY_MAX: Duration = Duration::from_millis(48);
const BYTES_MAX: usize = 4 << 10;

/// The chunks of one stream that wait to be written together.
pub(super) struct WriteBatch {
    held: Vec<u8>,
    /// The timer for the oldest chunk, if any are held.
    due: Option<Pin<Box<Sleep>>>,
    last_chunk_at: Option<Instant>,
    memory: ResponseMemory,
    /// The memory for a full batch. It lasts from one batch to the next, because all cores share the budget's lock.
    reservation: Option<MemoryReservation>,
}

impl WriteBatch {
    pub(super) fn new(memory: ResponseMemory) -> Self {
        Self { held: Vec::new(), due: None, last_chunk_at: None, memory, reservation: None }
    }

    /// Adds a chunk that arrived at `now`, and returns the bytes to write, if any.
    pub(super) fn push(&mut self, chunk: Bytes, now: Instant, can_wait: bool) -> Option<Bytes> {
        let previous = self.last_chunk_at.replace(now);
        if !can_wait {
            self.reservation = None;
        } else if self.held.len() + chunk.len() <= BYTES_MAX {
            let deadline = self.due.as_ref().map_or(now + DELAY_MAX, |due| due.deadline());
            // Waiting saves a write only if the next chunk arrives in time.
            if previous.is_some_and(|previous| now + (now - previous) < deadline) && self.reserve() {
                self.held.reserve_exact((2 * chunk.len()).min(BYTES_MAX - self.held.len()));
                self.held.extend_from_slice(&chunk);
                self.due.get_or_insert_with(|| Box::pin(sleep_until(deadline)));
                return None;
            }
        }
        if self.due.is_none() {
            return Some(chunk);
        }
        self.held.extend_from_slice(&chunk);
        self.take()
    }

    /// Returns whether `chunk` is too large to be copied into a batch. Its own reservation would not cover the copy.
    pub(super) fn must_flush_before(&self, chunk: &[u8]) -> bool {
        !self.is_empty() && chunk.len() > BYTES_MAX
    }

    /// Returns the held chunks once the oldest has waited for [`DELAY_MAX`].
    pub(super) fn poll_due(&mut self, cx: &mut Context<'_>) -> Poll<Option<Bytes>> {
        let Some(due) = &mut self.due else { return Poll::Pending };
        ready!(due.as_mut().poll(cx));
        Poll::Ready(self.take())
    }

    /// Returns the held chunks, if there are any.
    pub(super) fn take(&mut self) -> Option<Bytes> {
        self.due.take().map(|_| std::mem::take(&mut self.held).into())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.due.is_none()
    }

    fn reserve(&mut self) -> bool {
        if self.reservation.is_none() {
            self.reservation = self.memory.reserve_optional(BYTES_MAX);
        }
        self.reservation.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the writes for the letters of `text`, which arrive `gap_ms` apart. A capital letter cannot wait.
    fn writes(batch: &mut WriteBatch, text: &str, gap_ms: u64) -> Vec<Bytes> {
        let start = Instant::now();
        let push = |(index, letter): (u64, u8)| {
            batch.push(vec![letter].into(), start + Duration::from_millis(index * gap_ms), letter.is_ascii_lowercase())
        };
        (0..).zip(text.bytes()).filter_map(push).collect()
    }

    #[tokio::test]
    async fn chunks_are_joined_only_if_the_next_one_is_expected_in_time_and_memory_is_free() {
        let batch = || WriteBatch::new(ResponseMemory::for_gateway());
        assert_eq!(writes(&mut batch(), "AbcdefG", 30), ["A", "bc", "de", "fG"]);
        assert_eq!(writes(&mut batch(), "AbcdefG", 10), ["A", "bcdef", "G"]);
        assert_eq!(writes(&mut batch(), "Abc", 60), ["A", "b", "c"]);
        assert_eq!(writes(&mut batch(), "ABC", 1), ["A", "B", "C"]);
        assert_eq!(writes(&mut batch(), &"a".repeat(2 * BYTES_MAX), 0)[1].len(), BYTES_MAX + 1);

        let mut stalled = batch();
        assert_eq!(writes(&mut stalled, "Abc", 1), ["A"]);
        assert_eq!(std::future::poll_fn(|cx| stalled.poll_due(cx)).await.unwrap(), "bc");

        let memory = ResponseMemory::for_gateway();
        let all = |bits: u32| std::iter::repeat_n(1 << bits, 2).filter_map(|bytes| memory.reserve_optional(bytes));
        let _taken: Vec<_> = (10..44).rev().flat_map(all).collect();
        assert_eq!(writes(&mut WriteBatch::new(memory), "Abc", 1), ["A", "b", "c"]);
    }
}
