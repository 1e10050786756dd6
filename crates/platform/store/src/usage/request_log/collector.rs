//! Encodes request log records for the journal, and collects them for one transaction. This module performs no I/O.
//!
//! The layout is `is_stored u8 | head length u16 | head | request ID, caller, tag and details | optional turn`. The
//! length lets the shipper recognize a head that it has already decoded.

use super::entry::{LogEntry, LogRecord, RequestLog};
use super::page::{BINCODE_CONFIG, encode_into};
use std::collections::HashMap;

/// Appends the journal form of `record` to `buffer`. If `is_stored` is false, the record will count toward statistics
/// but will not be written to a page.
pub(in crate::usage) fn encode_log_record(buffer: &mut Vec<u8>, record: &LogRecord, is_stored: bool) {
    buffer.extend_from_slice(&[is_stored.into(), 0, 0]);
    let start = buffer.len();
    encode_into(buffer, &record.head);
    // `LogRecord::truncate` keeps a head far below 64 KiB.
    let length = u16::try_from(buffer.len() - start).unwrap_or(u16::MAX);
    buffer[start - 2..start].copy_from_slice(&length.to_le_bytes());
    encode_into(buffer, (&record.request, &record.caller, &record.tag, &record.details));
    if let Some(turn) = &record.turn {
        encode_into(buffer, turn);
    }
}

/// A buffer that decodes request log records from the journal.
#[derive(Debug, Default)]
pub(in crate::usage) struct LogCollector {
    pub(in crate::usage) log: RequestLog,
    head_indexes: HashMap<Box<[u8]>, usize>,
    /// The encoded head of the last entry, which the next entry often repeats.
    latest_head: Vec<u8>,
}

impl LogCollector {
    /// Adds the record that `node` wrote as `bytes`.
    pub(in crate::usage) fn add(&mut self, node: u64, bytes: &[u8]) {
        match self.decode(node, bytes) {
            Some(entry) => self.log.entries.push(entry),
            // An unreadable entry must not block the usage records.
            None => tracing::error!("skipped an unreadable request log entry in the usage journal"),
        }
    }

    /// Removes the collected entries.
    pub(in crate::usage) fn clear(&mut self) {
        self.log.entries.clear();
        self.log.heads.clear();
        self.head_indexes.clear();
    }

    fn decode(&mut self, node: u64, bytes: &[u8]) -> Option<LogEntry> {
        let (&[is_stored, low, high], rest) = bytes.split_first_chunk()?;
        let (head, rest) = rest.split_at_checked(u16::from_le_bytes([low, high]).into())?;
        let ((request, caller, tag, details), length) = bincode::decode_from_slice(rest, BINCODE_CONFIG).ok()?;
        let turn = bincode::decode_from_slice(&rest[length..], BINCODE_CONFIG).ok().map(|(turn, _)| turn);
        let head = self.head_index(head)?;
        Some(LogEntry { request, node, caller, tag, head, details, is_stored: is_stored > 0, turn })
    }

    fn head_index(&mut self, encoded: &[u8]) -> Option<usize> {
        if let Some(latest) = self.log.entries.last().filter(|_| self.latest_head == encoded) {
            return Some(latest.head);
        }
        if let Some(&index) = self.head_indexes.get(encoded) {
            encoded.clone_into(&mut self.latest_head);
            return Some(index);
        }
        self.log.heads.push(bincode::decode_from_slice(encoded, BINCODE_CONFIG).ok()?.0);
        self.head_indexes.insert(encoded.into(), self.log.heads.len() - 1);
        encoded.clone_into(&mut self.latest_head);
        Some(self.log.heads.len() - 1)
    }
}
