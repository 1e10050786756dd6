//! The request log section of a page. This module performs no I/O.

use super::decision::CallerIds;
use super::entry::{LogDetails, LogEntry, LogHead, RequestLog};
use super::page::{BINCODE_CONFIG, PageSections, SLOT_MS, arrival_ms, encode_into, request_id};
use bincode::{Decode, Encode};
use std::collections::HashMap;
use std::hash::Hash;
use std::sync::Arc;

/// The request log entries of one page. `H` and `D` are [`LogHead`] and [`LogDetails`], or references to them.
#[derive(Encode, Decode)]
struct LogSection<H, D> {
    processes: Vec<[u8; 6]>,
    tags: Vec<Option<Arc<str>>>,
    heads: Vec<H>,
    entries: Vec<StoredEntry<D>>,
}

/// An entry whose shared fields are indexes into the lists of its page.
#[derive(Encode, Decode)]
struct StoredEntry<D> {
    ms_in_slot: u64,
    process: usize,
    counter: u32,
    caller: usize,
    tag: usize,
    head: usize,
    details: D,
}

/// A list of distinct values, in the order of their first use.
#[derive(Debug)]
pub(super) struct ValueTable<T> {
    pub(super) values: Vec<T>,
    indexes: HashMap<T, usize>,
    latest: usize,
}

impl<T: Clone + Eq + Hash> ValueTable<T> {
    pub(super) fn new() -> Self {
        Self { values: Vec::new(), indexes: HashMap::new(), latest: 0 }
    }

    /// Returns the index of `value`, which is added if it is new.
    pub(super) fn index(&mut self, value: &T) -> usize {
        if self.values.get(self.latest) != Some(value) {
            self.latest = *self.indexes.entry(value.clone()).or_insert_with(|| {
                self.values.push(value.clone());
                self.values.len() - 1
            });
        }
        self.latest
    }
}

/// Encodes `entries`, whose heads are in `heads`, and adds their callers to the page's table `callers`.
pub(super) fn encode(heads: &[LogHead], entries: &[&LogEntry], callers: &mut ValueTable<CallerIds>) -> Vec<u8> {
    let mut processes = ValueTable::new();
    let mut tags = ValueTable::new();
    let mut used_heads = ValueTable::new();
    let stored = entries.iter().map(|&entry| StoredEntry {
        ms_in_slot: arrival_ms(&entry.request) % SLOT_MS,
        process: processes.index(&std::array::from_fn(|at| entry.request[6 + at])),
        counter: u32::from_be_bytes(std::array::from_fn(|at| entry.request[12 + at])),
        caller: callers.index(&entry.caller),
        tag: tags.index(&entry.tag),
        head: used_heads.index(&entry.head),
        details: &entry.details,
    });
    let stored = stored.collect();
    let heads = used_heads.values.iter().map(|index| &heads[*index]).collect();
    let mut bytes = Vec::with_capacity(48 * entries.len());
    encode_into(&mut bytes, LogSection { processes: processes.values, tags: tags.values, heads, entries: stored });
    bytes
}

impl RequestLog {
    /// Decodes the entries in the stored pages of the time slot `slot`, each given as `(ID of the node that wrote it,
    /// bytes)`. The entries are sorted by request ID, without duplicates. Returns `None` if a page cannot be decoded.
    pub fn from_pages<'a>(slot: u64, pages: impl IntoIterator<Item = (u64, &'a [u8])>) -> Option<Self> {
        let mut heads = ValueTable::new();
        let mut entries = Vec::new();
        for (node, bytes) in pages {
            let PageSections::WithLog { callers, log, .. } = PageSections::split(bytes)? else { continue };
            let section: LogSection<LogHead, LogDetails> = bincode::decode_from_slice(log, BINCODE_CONFIG).ok()?.0;
            let head_indexes: Vec<usize> = section.heads.iter().map(|head| heads.index(head)).collect();
            entries.reserve(section.entries.len());
            for StoredEntry { ms_in_slot, process, counter, caller, tag, head, details } in section.entries {
                entries.push(LogEntry {
                    request: request_id(slot, ms_in_slot, section.processes.get(process)?, counter),
                    node,
                    caller: *callers.get(caller)?,
                    tag: section.tags.get(tag)?.clone(),
                    head: *head_indexes.get(head)?,
                    details,
                    is_stored: true,
                    turn: None,
                });
            }
        }
        entries.sort_by_cached_key(|entry| u128::from_be_bytes(entry.request));
        entries.dedup_by_key(|entry| entry.request);
        Some(Self { heads: heads.values, entries })
    }
}
