//! Limits the memory used by the bodies of queued and running requests, in total and per API key.
//!
//! A key can hold at most as much memory as remains free. A busy key therefore leaves memory for other keys, and a
//! single key can use at most half. The responses to a key have a separate share under the same rule, so that its
//! queued requests leave memory for the responses that it has already paid for.

use crate::error::Error;
use bytes::Bytes;
use ledger::model::KeyId;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The size in bytes up to which a request body needs no memory reservation. Thousands of such small bodies use less
/// memory than a few large ones, so they are served even when the memory budget is exhausted.
pub(crate) const SMALL_BODY_BYTES_MAX: usize = 16 << 10;

/// By default, bodies can use `1 / MEMORY_DIVISOR` of the node's memory.
///
/// The rest is needed for the overflow slot, for translations that exceed the budget, and for the node's other data.
const MEMORY_DIVISOR: u64 = 4;

/// The size in bytes up to which a WebSocket read buffer's memory reservation is released after each message. A larger
/// reservation is kept, because the buffer itself never shrinks.
const UNCOUNTED_BUFFER_MAX: u64 = 1 << 20;

/// The holder of one share of the budget.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Share {
    Requests(KeyId),
    Responses(KeyId),
}

/// The length of the intervals over which the rate of freed memory is measured, in microseconds. The rate is used to
/// estimate `Retry-After`.
const MEASURE_INTERVAL_US: u64 = 5_000_000;

/// The minimum and maximum `Retry-After` delay.
const RETRY_AFTER_RANGE: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(30)];

/// The memory budget for requests and responses.
#[derive(Clone, Debug)]
pub struct BodyMemory(Arc<MemoryState>);

#[derive(Debug)]
struct MemoryState {
    limit_bytes: u64,
    usage: Mutex<MemoryUse>,
    /// The overflow slot, which lets one response at a time proceed outside the budget. Without it, responses that have
    /// filled the budget with their first bytes would wait for each other forever.
    overflow: Arc<Semaphore>,
}

#[derive(Debug, Default)]
struct MemoryUse {
    total: u64,
    by_share: HashMap<Share, u64>,
    freed: FreedBytes,
}

impl MemoryState {
    fn share_bytes_max(&self) -> usize {
        usize::try_from(self.limit_bytes / 2).unwrap_or(usize::MAX)
    }
}

/// The number of reserved bytes that were freed in the current and the previous measurement interval. It is used to
/// estimate when memory will be available again.
#[derive(Debug, Default)]
struct FreedBytes {
    interval: u64,
    current: u64,
    previous: u64,
}

impl FreedBytes {
    fn add(&mut self, bytes: u64, now_us: u64) {
        let span = now_us / MEASURE_INTERVAL_US;
        if span != self.interval {
            self.previous = if span == self.interval + 1 { self.current } else { 0 };
            (self.interval, self.current) = (span, 0);
        }
        self.current += bytes;
    }

    /// Estimates the time until `bytes` have been freed at the recent rate.
    fn time_to_free(&mut self, bytes: u64, now_us: u64) -> Duration {
        self.add(0, now_us);
        let freed = self.previous + self.current;
        let us = MEASURE_INTERVAL_US + now_us % MEASURE_INTERVAL_US;
        let us = u128::from(bytes) * u128::from(us) / u128::from(freed.max(1));
        Duration::from_micros(u64::try_from(us).unwrap_or(u64::MAX)).clamp(RETRY_AFTER_RANGE[0], RETRY_AFTER_RANGE[1])
    }
}

/// A memory reservation for a body, which is released on drop.
#[derive(Debug)]
pub struct MemoryReservation {
    budget: Arc<MemoryState>,
    share: Share,
    bytes: u64,
}

/// A memory reservation that grows with a read buffer, such as the buffer for a WebSocket message or a line of a batch
/// file.
#[derive(Debug)]
pub struct BufferReservation {
    reservation: MemoryReservation,
    bytes: usize,
}

impl BufferReservation {
    /// Records that `bytes` more bytes have arrived in the buffer.
    ///
    /// # Errors
    /// Returns [`Error::NoMemory`] with a retry delay if there is not enough memory.
    pub fn add(&mut self, bytes: usize) -> Result<(), Error> {
        self.fill_to(self.bytes + bytes)
    }

    /// Records that the buffer now contains `bytes`. The reservation only grows.
    pub fn fill_to(&mut self, bytes: usize) -> Result<(), Error> {
        self.bytes = bytes;
        let missing = bytes.saturating_sub(self.reservation.bytes as usize);
        if bytes > SMALL_BODY_BYTES_MAX && missing > 0 { self.reservation.grow(missing) } else { Ok(()) }
    }

    /// Resets the byte count for the next message on the socket. The reservation is released unless it exceeds
    /// `UNCOUNTED_BUFFER_MAX`. A socket's read buffer never shrinks, so a large one stays reserved until the socket
    /// closes.
    pub fn reset_for_next_message(&mut self) {
        self.bytes = 0;
        if (1..=UNCOUNTED_BUFFER_MAX).contains(&self.reservation.bytes) {
            self.reservation.shrink_to(0);
        }
    }
}

impl BodyMemory {
    /// Creates an empty memory reservation for a read buffer. The reservation counts toward the API key `key`.
    pub fn buffer_reservation(&self, key: KeyId) -> BufferReservation {
        BufferReservation { reservation: self.empty_reservation(Share::Requests(key)), bytes: 0 }
    }

    /// Works like [`Self::buffer_reservation`], for a buffer that receives a provider's messages.
    pub fn response_buffer_reservation(&self, key: KeyId) -> BufferReservation {
        BufferReservation { reservation: self.response_reservation(key), bytes: 0 }
    }

    /// Creates an empty reservation for a response to the API key `key`.
    pub(super) fn response_reservation(&self, key: KeyId) -> MemoryReservation {
        self.empty_reservation(Share::Responses(key))
    }

    fn empty_reservation(&self, share: Share) -> MemoryReservation {
        MemoryReservation { budget: self.0.clone(), share, bytes: 0 }
    }

    /// Creates a budget of `limit_mb` MiB. If `limit_mb` is 0, the budget is a fraction of the memory that the process
    /// can use.
    pub(crate) fn new(limit_mb: u64) -> Self {
        let limit = match limit_mb {
            0 => base::os::memory_limit_bytes().map_or(u64::MAX, |memory| memory / MEMORY_DIVISOR),
            limit_mb => limit_mb << 20,
        };
        let overflow = Arc::new(Semaphore::new(1));
        Self(Arc::new(MemoryState { limit_bytes: limit, usage: Mutex::default(), overflow }))
    }

    /// Returns the size in bytes of the largest body that can ever be reserved. This is half of the memory budget,
    /// which is the most that one API key can use.
    pub(crate) fn body_bytes_max(&self) -> usize {
        self.0.share_bytes_max()
    }

    /// Returns the number of reserved bytes.
    pub fn reserved_bytes(&self) -> u64 {
        self.0.usage.lock().total
    }

    /// Reserves memory for a body of an API key.
    ///
    /// # Errors
    /// Returns [`Error::NoMemory`] with a retry delay if there is not enough memory.
    pub(crate) fn acquire(&self, key: KeyId, bytes: usize) -> Result<MemoryReservation, Error> {
        let mut reservation = self.empty_reservation(Share::Requests(key));
        reservation.grow(bytes)?;
        Ok(reservation)
    }

    /// Reserves `bytes` of memory for the API key `key`. Returns `None` if `bytes` is at most `SMALL_BODY_BYTES_MAX`,
    /// because such small amounts need no reservation.
    ///
    /// # Errors
    /// Returns [`Error::NeedsTooMuchMemory`] if the amount can never fit, and [`Error::NoMemory`] if it does not fit
    /// now.
    pub fn reserve(&self, key: KeyId, bytes: usize) -> Result<Option<MemoryReservation>, Error> {
        if bytes <= SMALL_BODY_BYTES_MAX {
            return Ok(None);
        }
        self.check_fits(bytes)?;
        self.acquire(key, bytes).map(Some)
    }

    pub(crate) fn check_fits(&self, needed: usize) -> Result<(), Error> {
        let limit = self.body_bytes_max();
        if needed > limit { Err(Error::NeedsTooMuchMemory { needed, limit }) } else { Ok(()) }
    }

    /// Reserves `bytes` for `key` even if that exceeds the memory budget, for memory that has to be used anyway. While
    /// the budget is exceeded, new reservations are rejected.
    pub(crate) fn reserve_over_budget(&self, key: KeyId, bytes: usize) -> MemoryReservation {
        let bytes = bytes as u64;
        let mut usage = self.0.usage.lock();
        usage.total += bytes;
        let share = Share::Requests(key);
        *usage.by_share.entry(share).or_default() += bytes;
        MemoryReservation { budget: self.0.clone(), share, bytes }
    }

    /// Reserves memory for a body that was assembled from other bodies. The reservation lasts as long as any reference
    /// to the bytes.
    pub fn track_body(&self, key: KeyId, body: Vec<u8>) -> Result<Bytes, Error> {
        if body.len() <= SMALL_BODY_BYTES_MAX {
            return Ok(body.into());
        }
        Ok(self.acquire(key, body.len())?.attach_to(body))
    }
}

impl MemoryReservation {
    /// Increases the reservation by `bytes`.
    pub(crate) fn grow(&mut self, bytes: usize) -> Result<(), Error> {
        let more = bytes as u64;
        let limit = self.budget.limit_bytes;
        let mut usage = self.budget.usage.lock();
        let key_bytes = usage.by_share.get(&self.share).copied().unwrap_or(0).saturating_add(more);
        let all = usage.total.saturating_add(more);
        let is_key_limit = all <= limit;
        let missing = all.saturating_sub(limit).max(key_bytes.saturating_sub(limit.saturating_sub(all)));
        if missing > 0 {
            let retry_after = usage.freed.time_to_free(missing, base::clock::boot_us());
            return Err(Error::NoMemory { is_key_limit, retry_after });
        }
        (usage.total, self.bytes) = (all, self.bytes + more);
        usage.by_share.insert(self.share, key_bytes);
        Ok(())
    }

    /// Changes the reservation to `bytes`. Returns `false`, and changes nothing, if there is not enough memory.
    pub(super) fn resize(&mut self, bytes: usize) -> bool {
        self.shrink_to(bytes as u64);
        let missing = bytes - self.bytes as usize;
        missing == 0 || self.grow(missing).is_ok()
    }

    fn shrink_to(&mut self, bytes: u64) {
        let freed = self.bytes.saturating_sub(bytes);
        if freed == 0 {
            return;
        }
        self.bytes = bytes;
        let mut usage = self.budget.usage.lock();
        usage.total -= freed;
        if let Some(share_bytes) = usage.by_share.get_mut(&self.share) {
            *share_bytes -= freed;
            if *share_bytes == 0 {
                usage.by_share.remove(&self.share);
            }
        }
        usage.freed.add(freed, base::clock::boot_us());
    }

    /// Returns the size in bytes that this reservation can never exceed.
    pub(super) fn bytes_max(&self) -> usize {
        self.budget.share_bytes_max()
    }

    /// Returns an empty reservation in the same share of the budget.
    pub(super) fn sibling(&self) -> Self {
        Self { budget: self.budget.clone(), share: self.share, bytes: 0 }
    }

    /// Takes the budget's overflow slot, unless another response has it.
    pub(super) fn try_overflow(&self) -> Option<OwnedSemaphorePermit> {
        self.budget.overflow.clone().try_acquire_owned().ok()
    }

    /// Wraps `bytes` so that this reservation lasts as long as any reference to them.
    pub fn attach_to(self, bytes: impl AsRef<[u8]> + Send + 'static) -> Bytes {
        Bytes::from_owner(OwnedBytes { bytes, _reservation: self })
    }
}

impl Drop for MemoryReservation {
    fn drop(&mut self) {
        self.shrink_to(0);
    }
}

/// Bytes that keep a reservation alive.
pub(super) struct OwnedBytes<T, R> {
    pub(super) bytes: T,
    pub(super) _reservation: R,
}

impl<T: AsRef<[u8]>, R> AsRef<[u8]> for OwnedBytes<T, R> {
    fn as_ref(&self) -> &[u8] {
        self.bytes.as_ref()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MB: usize = 1 << 20;

    #[test]
    fn a_key_holds_at_most_the_free_memory_and_other_keys_continue() {
        let room = BodyMemory::new(8);
        let one = [1; 16];
        let other = [2; 16];
        let mut held: Vec<MemoryReservation> = (0..4).map(|_| room.acquire(KeyId(one), MB).unwrap()).collect();
        assert!(matches!(room.acquire(KeyId(one), MB), Err(Error::NoMemory { is_key_limit: true, .. })));
        held.push(room.acquire(KeyId(other), 2 * MB).unwrap());
        assert!(matches!(room.acquire(KeyId(other), MB), Err(Error::NoMemory { is_key_limit: true, .. })));
        assert!(matches!(room.acquire(KeyId([3; 16]), 3 * MB), Err(Error::NoMemory { is_key_limit: false, .. })));
        drop(held);
        assert_eq!((room.reserved_bytes(), room.0.usage.lock().by_share.len()), (0, 0));
        assert!(room.acquire(KeyId(one), room.body_bytes_max()).is_ok());
    }

    #[test]
    fn a_body_stays_reserved_while_any_slice_of_it_is_alive() {
        let room = BodyMemory::new(8);
        let body = room.track_body(KeyId([1; 16]), vec![0; MB]).unwrap();
        let piece = body.slice(5..9);
        drop(body);
        assert_eq!(room.reserved_bytes(), MB as u64);
        drop(piece);
        assert_eq!(room.reserved_bytes(), 0);
    }

    #[test]
    fn a_large_read_buffer_stays_reserved_and_is_reused() {
        let room = BodyMemory::new(8);
        let mut buffer = room.buffer_reservation(KeyId([1; 16]));
        for (message, kept) in [(MB, 0), (3 * MB, 3 * MB), (10, 3 * MB), (3 * MB, 3 * MB)] {
            buffer.add(message).unwrap();
            buffer.reset_for_next_message();
            assert_eq!(room.reserved_bytes(), kept as u64);
        }
        drop(buffer);
        assert_eq!(room.reserved_bytes(), 0);
    }

    #[test]
    fn the_wait_estimate_follows_the_recent_release_rate() {
        let mut freed = FreedBytes::default();
        assert_eq!(freed.time_to_free(1_000, 7 * MEASURE_INTERVAL_US), RETRY_AFTER_RANGE[1], "nothing moves");
        for second in 0..10 {
            freed.add(1_000, 7 * MEASURE_INTERVAL_US + second * 1_000_000);
        }
        assert_eq!(freed.time_to_free(4_000, 9 * MEASURE_INTERVAL_US - 1), Duration::from_micros(3_999_999));
        assert_eq!(freed.time_to_free(10, 9 * MEASURE_INTERVAL_US - 1), RETRY_AFTER_RANGE[0]);
    }
}
