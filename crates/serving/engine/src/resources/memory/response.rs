//! Counts what upstreams return against the memory budget, while it arrives and before anything parses it.
//!
//! A response has usually been paid for, so it waits for memory instead of being rejected like a request.

use super::budget::{BodyMemory, MemoryReservation, OwnedBytes, SMALL_BODY_BYTES_MAX};
use crate::error::ResponseError;
use crate::resources::blocking_work::scan_off_reactor;
use bytes::Bytes;
use dialects::json_limits::{self, Input};
use http_body_util::BodyExt;
use ledger::model::KeyId;
use std::sync::OnceLock;
use std::time::Duration;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;

/// The number of copies of a response's text while it is processed: the body, the parsed form, the text that guardrails
/// scan, and the output.
const PARSING_COPIES: usize = 4;

/// The increment in which memory is reserved, so that most chunks of a response need no lock.
const STEP_BYTES: usize = 64 << 10;

/// The maximum time for which a response waits for memory.
const WAIT_MAX: Duration = Duration::from_secs(30);
const RETRY_INTERVAL: Duration = Duration::from_millis(10);

/// The budget of the node that this process runs. Like the memory itself, it is shared by the whole process, because
/// clients such as those of identity providers exist before the node does.
static NODE_BUDGET: OnceLock<BodyMemory> = OnceLock::new();

/// The memory that one response has reserved. Dropping it releases the reservation.
#[derive(Debug)]
pub struct ResponseMemory {
    reservation: MemoryReservation,
    /// The budget's overflow slot, which replaces the reservation while the budget is full.
    overflow: Option<OwnedSemaphorePermit>,
    /// The reserved size, in the budget or in the overflow slot.
    bytes: usize,
}

impl BodyMemory {
    /// Creates an empty reservation for a response to the API key `key`.
    pub fn for_response(&self, key: KeyId) -> ResponseMemory {
        ResponseMemory { reservation: self.response_reservation(key), overflow: None, bytes: 0 }
    }

    /// Makes this the budget that [`ResponseMemory::for_gateway`] uses.
    pub(crate) fn install(&self) {
        NODE_BUDGET.get_or_init(|| self.clone());
    }
}

impl ResponseMemory {
    /// Creates an empty reservation for a response to one of the gateway's own requests. These responses have their
    /// own share of the budget, so that they can proceed while an API key's share is full.
    pub fn for_gateway() -> Self {
        NODE_BUDGET.get().cloned().unwrap_or_else(|| BodyMemory::new(0)).for_response(KeyId::default())
    }

    /// Returns an empty reservation for another response to the same API key.
    pub fn sibling(&self) -> Self {
        Self { reservation: self.reservation.sibling(), overflow: None, bytes: 0 }
    }

    /// Makes a separate reservation of exactly `bytes`, for a buffer that the response can do without. Returns `None` if
    /// the budget is full.
    pub fn reserve_optional(&self, bytes: usize) -> Option<MemoryReservation> {
        let mut reservation = self.reservation.sibling();
        reservation.resize(bytes).then_some(reservation)
    }

    /// Changes the reservation to `bytes` without waiting.
    ///
    /// # Errors
    /// Returns [`ResponseError::NeedsTooMuchMemory`] if the amount can never fit, and [`ResponseError::NoMemory`] if it
    /// does not fit now.
    pub fn try_resize(&mut self, bytes: usize) -> Result<(), ResponseError> {
        let bytes = if bytes <= SMALL_BODY_BYTES_MAX { 0 } else { bytes.next_multiple_of(STEP_BYTES) };
        if bytes == self.bytes {
            return Ok(());
        }
        let limit = self.reservation.bytes_max();
        if bytes > limit {
            return Err(ResponseError::NeedsTooMuchMemory { needed: bytes, limit });
        }
        if self.reservation.resize(bytes) {
            self.overflow = None;
        } else if self.overflow.is_none() {
            self.overflow = Some(self.reservation.try_overflow().ok_or(ResponseError::NoMemory)?);
            self.reservation.resize(0);
        }
        self.bytes = bytes;
        Ok(())
    }

    /// Changes the reservation to `bytes`, and waits for memory until `deadline` at the latest.
    pub async fn resize(&mut self, bytes: usize, deadline: Option<Instant>) -> Result<(), ResponseError> {
        let mut waiting_since = None;
        loop {
            let outcome = self.try_resize(bytes);
            if outcome != Err(ResponseError::NoMemory) {
                return outcome;
            }
            let now = Instant::now();
            if now >= *waiting_since.get_or_insert(now) + WAIT_MAX || deadline.is_some_and(|deadline| now >= deadline) {
                return outcome;
            }
            Box::pin(tokio::time::sleep(RETRY_INTERVAL)).await;
        }
    }

    /// Counts the values in the complete response `body`, and reserves the memory for processing it. Call this before
    /// anything parses the body.
    ///
    /// # Errors
    /// Returns [`ResponseError::TooManyValues`], or any error of [`Self::resize`].
    pub async fn reserve_for_parsing(
        &mut self,
        input: Input,
        body: &Bytes,
        deadline: Option<Instant>,
    ) -> Result<(), ResponseError> {
        if body.len() <= SMALL_BODY_BYTES_MAX {
            return self.try_resize(0);
        }
        let needed = Box::pin(scan_off_reactor(body, move |body| parsing_bytes(input, body))).await;
        self.resize(needed.map_err(|_| ResponseError::Interrupted)??, deadline).await
    }

    /// Moves the reservation to `output`, the result of processing the response, and reduces it to that size. It then
    /// lasts until the client has received the output.
    pub fn attach_to(&mut self, output: Bytes) -> Bytes {
        if self.bytes == 0 {
            return output;
        }
        // If the output has outgrown the reservation and no memory is free, it keeps what it has.
        _ = self.try_resize(output.len());
        self.take().keep_with(output)
    }

    fn take(&mut self) -> Self {
        let empty = self.sibling();
        std::mem::replace(self, empty)
    }

    fn keep_with(self, bytes: Bytes) -> Bytes {
        if self.bytes == 0 { bytes } else { Bytes::from_owner(OwnedBytes { bytes, _reservation: self }) }
    }

    /// Reads a body of at most `bytes_max` bytes, and reserves the memory for parsing it. The reservation lasts as long
    /// as the returned bytes.
    ///
    /// # Errors
    /// Returns an error if the body is interrupted, exceeds a limit or does not fit in memory.
    pub async fn read(
        mut self,
        mut body: reqwest::Body,
        bytes_max: usize,
        input: Input,
    ) -> Result<Bytes, ResponseError> {
        let mut all = Vec::new();
        while let Some(frame) = body.frame().await {
            let Ok(data) = frame.map_err(|_| ResponseError::Interrupted)?.into_data() else { continue };
            if all.len() + data.len() > bytes_max {
                return Err(ResponseError::TooLarge);
            }
            self.resize(all.len() + data.len(), None).await?;
            all.extend_from_slice(&data);
        }
        let all = Bytes::from(all);
        self.reserve_for_parsing(input, &all, None).await?;
        Ok(self.keep_with(all))
    }
}

/// Reads a service's response to one of the gateway's own requests, as [`ResponseMemory::read`] does. The reservation
/// is large enough to parse the response into a tree.
pub fn read_document(
    body: impl Into<reqwest::Body>,
    bytes_max: usize,
) -> futures_util::future::BoxFuture<'static, Result<Bytes, ResponseError>> {
    Box::pin(ResponseMemory::for_gateway().read(body.into(), bytes_max, Input::Admin))
}

/// Returns the memory in bytes that processing the response or event `text` needs.
pub(super) fn parsing_bytes(input: Input, text: &[u8]) -> Result<usize, ResponseError> {
    let structure_bytes = json_limits::check(input, text).map_err(|_| ResponseError::TooManyValues)?;
    Ok(PARSING_COPIES * text.len() + structure_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MB: usize = 1 << 20;
    const KEY: KeyId = KeyId([1; 16]);

    #[test]
    fn a_keys_queued_requests_leave_memory_for_its_responses() {
        let budget = BodyMemory::new(8);
        let _queued = budget.reserve(KEY, 4 * MB).unwrap();
        let mut response = budget.for_response(KEY);
        response.try_resize(2 * MB).unwrap();
        assert!(response.overflow.is_none());
        assert!(budget.reserve(KeyId([2; 16]), MB).is_ok(), "another key is still served");
    }

    #[tokio::test]
    async fn responses_that_fill_the_budget_proceed_one_at_a_time() {
        let budget = BodyMemory::new(8);
        let [mut first, mut second, mut third] = [(); 3].map(|()| budget.for_response(KEY));
        first.try_resize(2 * MB).unwrap();
        second.try_resize(2 * MB).unwrap();
        first.try_resize(4 * MB).unwrap();
        assert_eq!(budget.reserved_bytes(), 2 * MB as u64, "the first response is in the overflow slot");
        assert_eq!(third.resize(3 * MB, Some(Instant::now())).await, Err(ResponseError::NoMemory));
        assert!(matches!(third.resize(5 * MB, None).await, Err(ResponseError::NeedsTooMuchMemory { .. })));
        let (waited, ()) = tokio::join!(biased; third.resize(3 * MB, None), async { drop(first) });
        assert_eq!(waited, Ok(()));
        drop((second, third));
        assert_eq!(budget.reserved_bytes(), 0);
    }

    #[tokio::test]
    async fn the_parsed_form_is_reserved_and_then_only_the_output() {
        let budget = BodyMemory::new(64);
        let rows = |count| Bytes::from(format!("[{}{{}}]", "{},".repeat(count)));
        let mut memory = budget.for_response(KEY);
        let mut reserve = async |count| memory.reserve_for_parsing(Input::Response, &rows(count), None).await;
        assert_eq!(reserve(2_000_000).await, Err(ResponseError::TooManyValues));
        assert!(matches!(reserve(50_000).await, Err(ResponseError::NeedsTooMuchMemory { .. })));
        assert_eq!(reserve(30_000).await, Ok(()));
        assert!(budget.reserved_bytes() > 20 * MB as u64);
        let output = memory.attach_to(vec![b' '; MB].into());
        drop(memory);
        assert_eq!(budget.reserved_bytes(), MB as u64);
        drop(output);
        assert_eq!(budget.reserved_bytes(), 0);
    }
}
