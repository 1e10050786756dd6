//! Counts the parsed and translated forms of a request against the memory budget.
//!
//! A request reserves the memory for its parsed form while it is read, and is rejected if that memory is not available.
//! A queued request keeps only its raw bytes. Translating it later counts against the budget but is never rejected,
//! because queued requests that fill the budget would otherwise block each other. The budget can therefore be exceeded
//! by at most one translation per thread.

use crate::error::Error;
use crate::resources::blocking_work::scan_off_reactor;
use crate::resources::memory::{BodyMemory, MemoryReservation, SMALL_BODY_BYTES_MAX};
use bytes::Bytes;
use dialects::SegmentedBytes;
use dialects::json_limits::{self, Input};
use ledger::model::KeyId;

/// The number of copies of a request's text that are in memory while the request is translated to another API format:
/// the intermediate representation, the translated body, and the parts of that body that are retained.
const TRANSLATION_COPIES: usize = 3;

/// A record of how much memory a request's parsed JSON needs. It is kept so that the same amount can be counted against
/// the memory budget again when the request is translated to another API format. The default value represents a request
/// that is too small to count.
#[derive(Clone, Debug, Default)]
pub struct ParsingCost(Option<Box<ParsingAccount>>);

#[derive(Clone, Debug)]
struct ParsingAccount {
    memory: BodyMemory,
    key: KeyId,
    structure_bytes: usize,
}

/// A guard for the memory that is reserved to parse a request. Dropping the guard releases the reservation.
#[derive(Debug, Default)]
pub struct ParsingMemory {
    cost: ParsingCost,
    _reserved: Option<MemoryReservation>,
}

impl ParsingMemory {
    /// Releases the memory that was reserved for parsing, and returns a `ParsingCost` that records the amount. The
    /// amount is counted against the memory budget again when the request is translated to another API format.
    pub fn into_cost(self) -> ParsingCost {
        self.cost
    }
}

/// Checks the structure of a request against its limits, and reserves the memory for parsing it. Call this before
/// anything parses the body.
///
/// # Errors
/// Returns [`Error::Invalid`] with the limit that the request exceeds, or any error of [`BodyMemory::reserve`].
pub async fn reserve_for_parsing(
    memory: &BodyMemory,
    key: KeyId,
    input: Input,
    body: &Bytes,
) -> Result<ParsingMemory, Error> {
    if body.len() <= SMALL_BODY_BYTES_MAX {
        return Ok(ParsingMemory::default());
    }
    let structure_bytes = Box::pin(scan_off_reactor(body, move |body| json_limits::check(input, body))).await??;
    if structure_bytes > 0 {
        // The body is reserved already, so without this check a request that never fits would be told to retry.
        memory.check_fits(body.len() + structure_bytes)?;
    }
    let reserved = memory.reserve(key, structure_bytes)?;
    let cost = ParsingCost(Some(Box::new(ParsingAccount { memory: memory.clone(), key, structure_bytes })));
    Ok(ParsingMemory { cost, _reserved: reserved })
}

impl ParsingCost {
    /// Runs `translate`, which converts the request `body` to another API format. The memory that the conversion needs
    /// counts against the memory budget while it runs.
    pub fn during_translation<T>(&self, body: &[u8], translate: impl FnOnce() -> T) -> T {
        let _held = self.0.as_ref().map(|account| {
            account.memory.reserve_over_budget(account.key, account.structure_bytes + TRANSLATION_COPIES * body.len())
        });
        translate()
    }

    /// Counts the translated body `written` against the memory budget until it is sent or dropped. Bytes that it shares
    /// with the original `body` are not counted again.
    pub fn track_translated_body(&self, body: &[u8], written: &mut SegmentedBytes) {
        let Some(account) = &self.0 else { return };
        let bytes = written.unshared_len(body);
        if bytes > SMALL_BODY_BYTES_MAX {
            written.map_last(|piece| account.memory.reserve_over_budget(account.key, bytes).attach_to(piece));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn messages(count: usize) -> Bytes {
        format!(r#"{{"messages":[{}{{}}]}}"#, "{},".repeat(count - 1)).into()
    }

    #[tokio::test]
    async fn parsed_and_translated_forms_count_while_they_exist() {
        let memory = BodyMemory::new(64);
        let body = messages(30_000);
        let reserve =
            async |body: &Bytes| reserve_for_parsing(&memory, KeyId([1; 16]), Input::Conversation, body).await;
        let reserved = reserve(&body).await.unwrap();
        let cost = reserved.cost.clone();
        let parsed = memory.reserved_bytes();
        assert!(parsed > 20 << 20, "{parsed}");
        assert!(matches!(reserve(&body).await, Err(Error::NoMemory { is_key_limit: true, .. })));
        assert!(
            cost.during_translation(&body, || memory.reserved_bytes()) > 2 * parsed,
            "a translation is never rejected"
        );
        drop(reserved);
        assert!(matches!(reserve(&messages(50_000)).await, Err(Error::NeedsTooMuchMemory { .. })));

        let mut unchanged = SegmentedBytes::from(body.clone());
        let mut translated = SegmentedBytes::from(Bytes::from(vec![b' '; 100_000]));
        cost.track_translated_body(&body, &mut unchanged);
        cost.track_translated_body(&body, &mut translated);
        assert_eq!(memory.reserved_bytes(), 100_000);
        drop(translated);
        assert_eq!(memory.reserved_bytes(), 0);
    }
}
