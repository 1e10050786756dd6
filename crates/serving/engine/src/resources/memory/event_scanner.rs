//! Splits an upstream's stream into events, and reserves memory for each large event before it is parsed.
//!
//! A stream is relayed without an async function, so its events do not wait for memory.

use super::budget::SMALL_BODY_BYTES_MAX;
use super::response::{ResponseMemory, parsing_bytes};
use crate::error::ResponseError;
use bytes::Bytes;
use dialects::chat::EventAction;
use dialects::json_limits::Input;
use dialects::sse::{EventInspector, EventTooLarge, Scanner};

/// A [`Scanner`] whose buffer and events count against the memory budget.
#[derive(Debug)]
pub struct EventScanner {
    scanner: Scanner,
    memory: ResponseMemory,
    /// The number of bytes that the stream's reader keeps from earlier events, which count too.
    pub retained_bytes: usize,
    /// The memory that is reserved for processing the largest event of the last chunk, in bytes.
    parsing_bytes: usize,
}

impl EventScanner {
    /// Creates a scanner that rejects events longer than `event_bytes_max`.
    pub fn new(event_bytes_max: usize, memory: ResponseMemory) -> Self {
        Self { scanner: Scanner::new(event_bytes_max), memory, retained_bytes: 0, parsing_bytes: 0 }
    }

    /// Works like [`Scanner::push`]. The memory for the chunk's events stays reserved until [`Self::finish_chunk`].
    ///
    /// # Errors
    /// Returns an error if an event exceeds a limit or does not fit in memory. `inspector` does not see that event.
    pub fn push(&mut self, chunk: Bytes, inspector: &mut impl EventInspector) -> Result<Bytes, ResponseError> {
        let unparsed_bytes = self.scanner.buffered_bytes() + chunk.len();
        self.memory.try_resize(self.retained_bytes + unparsed_bytes)?;
        if unparsed_bytes <= SMALL_BODY_BYTES_MAX {
            return self.scanner.push(chunk, inspector).map_err(|EventTooLarge| ResponseError::EventTooLarge);
        }
        self.scan(inspector, |scanner, inspector| scanner.push(chunk, inspector))
    }

    /// Works like [`Scanner::finish`].
    pub fn finish(&mut self, inspector: &mut impl EventInspector) -> Result<Bytes, ResponseError> {
        self.scan(inspector, |scanner, inspector| Ok(scanner.finish(inspector)))
    }

    /// Releases the memory for processing the last chunk's events, except for what their `output` needs.
    pub fn finish_chunk(&mut self, output: Bytes) -> Bytes {
        if self.parsing_bytes == 0 {
            return output;
        }
        self.parsing_bytes = 0;
        self.memory.attach_to(output)
    }

    fn scan(
        &mut self,
        inner: &mut dyn EventInspector,
        scan: impl FnOnce(&mut Scanner, &mut ReservingInspector<'_>) -> Result<Bytes, EventTooLarge>,
    ) -> Result<Bytes, ResponseError> {
        let retained_bytes = self.retained_bytes;
        let mut inspector =
            ReservingInspector { inner, memory: &mut self.memory, retained_bytes, parsing_bytes: 0, outcome: Ok(()) };
        let passed = scan(&mut self.scanner, &mut inspector);
        self.parsing_bytes = inspector.parsing_bytes;
        inspector.outcome.and(passed.map_err(|EventTooLarge| ResponseError::EventTooLarge))
    }
}

/// Passes each event to `inner` once its memory is reserved, and stops at the first event that does not fit.
struct ReservingInspector<'a> {
    inner: &'a mut dyn EventInspector,
    memory: &'a mut ResponseMemory,
    retained_bytes: usize,
    parsing_bytes: usize,
    outcome: Result<(), ResponseError>,
}

impl ReservingInspector<'_> {
    fn reserve(&mut self, data: &[u8]) -> Result<(), ResponseError> {
        self.parsing_bytes = self.parsing_bytes.max(parsing_bytes(Input::Response, data)?);
        self.memory.try_resize(self.retained_bytes + self.parsing_bytes)
    }
}

impl EventInspector for ReservingInspector<'_> {
    fn inspect(&mut self, data: &[u8]) -> EventAction {
        if data.len() > SMALL_BODY_BYTES_MAX {
            self.outcome = self.reserve(data);
        }
        if self.outcome.is_ok() { self.inner.inspect(data) } else { EventAction::Discard }
    }

    fn is_done(&self) -> bool {
        self.outcome.is_err() || self.inner.is_done()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::resources::memory::BodyMemory;
    use ledger::model::KeyId;

    /// Records the reserved memory at the time when each event is inspected.
    struct ReservationLog(BodyMemory, Vec<u64>);

    impl EventInspector for ReservationLog {
        fn inspect(&mut self, _: &[u8]) -> EventAction {
            self.1.push(self.0.reserved_bytes() >> 20);
            EventAction::Forward
        }

        fn is_done(&self) -> bool {
            false
        }
    }

    fn rows(count: usize) -> Bytes {
        format!("data: [{}{{}}]", "{},".repeat(count)).into()
    }

    #[test]
    fn an_event_is_reserved_while_it_arrives_and_before_it_is_inspected() {
        let budget = BodyMemory::new(64);
        let mut scanner = EventScanner::new(usize::MAX, budget.for_response(KeyId([1; 16])));
        let mut seen = ReservationLog(budget.clone(), Vec::new());
        scanner.push(rows(30_000), &mut seen).unwrap();
        assert_eq!(budget.reserved_bytes(), 128 << 10);
        let passed = scanner.push("\n\n".into(), &mut seen).unwrap();
        drop(scanner.finish_chunk(passed));
        assert_eq!(budget.reserved_bytes(), 0);

        scanner.push(rows(50_000), &mut seen).unwrap();
        assert!(matches!(scanner.finish(&mut seen), Err(ResponseError::NeedsTooMuchMemory { .. })));
        scanner.push(rows(2_000_000), &mut seen).unwrap();
        assert_eq!(scanner.push("\n\ndata: 1\n\n".into(), &mut seen), Err(ResponseError::TooManyValues));
        assert_eq!(seen.1, [22]);
    }
}
