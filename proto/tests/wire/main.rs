//! Wire format tests: entries round-trip, invalid bytes are rejected, and entries from past releases still decode.

mod arbitrary;
mod envelope;
mod golden;
