//! The wire format of ledger entries and peer messages: protobuf in a versioned, checksummed envelope.
//!
//! The `ledger` crate defines the meaning of an entry, and the `raft` crate stores and replicates entries. See
//! `proto/ledger.proto` for the messages and the rules for evolving them.
//!
//! Every node must either decode an entry identically or stop, so unknown data is never skipped. [`decode`] rejects any
//! event type, field or enum value that this build does not recognize.

mod error;
mod leader_stream;
mod limits;
mod messages;
mod op;
pub mod otlp;
mod outcome;
mod redacted_debug;
mod replicas;
mod report;
pub mod scaler;
mod time_rules;

pub use error::DecodeError;
pub use messages::peer;

use messages::ledger as pb;
use prost::Message;

/// The format version that is written as the first byte of every encoded log entry.
const VERSION: u8 = 1;

/// The length in bytes of the header of an encoded log entry, which contains the format version and the CRC.
const HEADER_BYTES: usize = 5;

/// Encodes an entry in the log format. Equal entries produce equal bytes.
///
/// The layout is the version (1 byte, currently 1), the CRC-32 (ISO-HDLC) of all following bytes (4 bytes, little
/// endian), and the protobuf message `tokligence.ledger.v1.Entry`.
pub fn encode(entry: &ledger::entry::Entry) -> Vec<u8> {
    let message = pb::Entry::from(entry);
    let mut bytes = Vec::with_capacity(HEADER_BYTES + message.encoded_len());
    bytes.extend_from_slice(&[VERSION, 0, 0, 0, 0]);
    message.encode(&mut bytes).expect("a Vec has room for any message");
    let sum = crc32fast::hash(&bytes[HEADER_BYTES..]);
    bytes[1..HEADER_BYTES].copy_from_slice(&sum.to_le_bytes());
    bytes
}

/// Returns the number of bytes that `op` takes up in an encoded log entry, including its protobuf tag and length
/// prefix.
pub fn encoded_len(op: &ledger::entry::Op) -> usize {
    let length = pb::Op::from(op).encoded_len();
    1 + prost::length_delimiter_len(length) + length
}

/// Decodes an entry that was written by [`encode`].
///
/// # Errors
/// Returns an error if the entry is corrupt, is malformed, or contains anything that this build does not recognize. The
/// caller then leaves the Raft group.
pub fn decode(bytes: &[u8]) -> Result<ledger::entry::Entry, DecodeError> {
    let (&version, rest) = bytes.split_first().ok_or_else(|| malformed("no bytes"))?;
    if version != VERSION {
        return Err(DecodeError::Version(version));
    }
    let (sum, body) = rest.split_first_chunk().ok_or_else(|| malformed("its header is truncated"))?;
    if crc32fast::hash(body) != u32::from_le_bytes(*sum) {
        return Err(DecodeError::Checksum);
    }
    let message = pb::Entry::decode(body).map_err(|e| DecodeError::Malformed(e.to_string()))?;
    // Protobuf silently drops unknown fields. Our encoding is canonical, so a length mismatch reveals a dropped field.
    if message.encoded_len() != body.len() {
        return Err(DecodeError::UnknownEvent);
    }
    message.try_into()
}

fn malformed(reason: &str) -> DecodeError {
    DecodeError::Malformed(reason.to_owned())
}

/// Unwraps the protobuf field `name`, which proto3 treats as optional but which a valid log entry must contain. Returns
/// an error if the field is missing.
fn required<T>(message: Option<T>, name: &str) -> Result<T, DecodeError> {
    message.ok_or_else(|| DecodeError::Malformed(format!("{name} is missing")))
}
