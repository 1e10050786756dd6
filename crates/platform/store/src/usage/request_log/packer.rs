//! Packs encoded decision records from the journal into pages. This module performs no I/O.
//!
//! Packing runs for every request, so it avoids decoding. A record's head (the fields that similar decisions share) is
//! decoded only the first time that it appears, and each request's details are copied to the page as raw bytes.

use super::decision::{CallerIds, Decision, Head};
use super::entry::{LogEntry, LogHead, RequestLog};
use super::index::PageIndex;
use super::page::{
    BINCODE_CONFIG, DecisionGroup, PAGE_MAX, Page, Request, SLOT_MS, VERSION, arrival_ms, encode_into, slot_for_request,
};
use super::page_section::{self, ValueTable};
use bincode::Encode;
use bincode::enc::Encoder;
use bincode::enc::write::Writer;
use bincode::error::EncodeError;
use std::collections::{BTreeMap, HashMap};
use std::hash::Hash;
use std::sync::Arc;

/// The maximum number of decoded heads that the packer keeps cached between batches. A head is the first part of a
/// decision record, with the fields that similar decisions share.
const HEADS_MAX: usize = 4_096;
/// The length of the API key ID at the start of an encoded decision record: one `Option` tag byte and 16 ID bytes.
const KEY_BYTES: usize = 17;

/// A buffer that collects encoded decision records from the journal and packs them into pages, which are the blobs that
/// the database stores.
#[derive(Debug, Default)]
pub(in crate::usage) struct Packer {
    heads: Vec<(Arc<[u8]>, Head)>,
    head_indexes: HashMap<Arc<[u8]>, usize>,
    /// Maps an encoded API key ID to the index in `heads` of that key's most recent `Head`, the fields that similar
    /// decisions share. The key's next decision probably has the same `Head`, which then does not have to be decoded.
    latest: HashMap<[u8; KEY_BYTES], usize>,
    buffered: Vec<BufferedDecision>,
}

#[derive(Debug)]
struct BufferedDecision {
    head: usize,
    request: [u8; 16],
    attempt: u8,
    at_us: u64,
    /// The bincode-encoded `Decision`. Its `DecisionDetails` start at `details_offset`.
    bytes: Vec<u8>,
    details_offset: usize,
}

/// An encoded page of decision records that is ready to be stored, with the number of its time slot and the number of
/// decisions in it.
#[derive(Debug)]
pub(super) struct PackedPage {
    pub(super) slot: u64,
    pub(super) entries: usize,
    pub(super) bytes: Vec<u8>,
    pub(super) index: PageIndex,
}

/// Bytes that are already encoded and are written unchanged.
struct RawBytes<'a>(&'a [u8]);

impl Encode for RawBytes<'_> {
    fn encode<E: Encoder>(&self, encoder: &mut E) -> Result<(), EncodeError> {
        encoder.writer().write(self.0)
    }
}

impl Packer {
    /// Creates a packer and adds `decisions` to it.
    pub(super) fn from_decisions(decisions: impl IntoIterator<Item = Decision>) -> Self {
        let mut packer = Self::default();
        for decision in decisions {
            packer
                .add(bincode::encode_to_vec(decision, BINCODE_CONFIG).expect("memory takes all that is written to it"));
        }
        packer
    }

    /// Adds a bincode-encoded `Decision` to the buffer.
    pub(in crate::usage) fn add(&mut self, bytes: Vec<u8>) {
        let read = self.intern_head(&bytes).and_then(|head| {
            let length = self.heads[head].0.len();
            let (own, more) = bincode::decode_from_slice(&bytes[length..], BINCODE_CONFIG).ok()?;
            Some((head, own, length + more))
        });
        match read {
            Some((head, (request, call, at_us), details_offset)) => {
                self.buffered.push(BufferedDecision { head, request, attempt: call, at_us, bytes, details_offset });
            }
            // An unreadable decision must not block the usage records.
            None => tracing::error!("skipped an unreadable decision record in the usage journal"),
        }
    }

    /// Returns the number of collected decisions.
    pub(in crate::usage) fn count(&self) -> usize {
        self.buffered.len()
    }

    /// Removes the collected decisions.
    pub(in crate::usage) fn clear(&mut self) {
        self.buffered.clear();
        if self.heads.len() > HEADS_MAX {
            *self = Self::default();
        }
    }

    /// Encodes the collected decisions and the stored entries of `log` as pages, with at most `PAGE_MAX` of each. Each
    /// page covers one ten-second time slot, and the pages are in time order.
    pub(super) fn pages(&self, log: &RequestLog) -> Vec<PackedPage> {
        let mut by_slot: BTreeMap<u64, (Vec<&BufferedDecision>, Vec<&LogEntry>)> = BTreeMap::new();
        for decision in &self.buffered {
            by_slot.entry(slot_for_request(&decision.request)).or_default().0.push(decision);
        }
        for entry in log.entries.iter().filter(|entry| entry.is_stored) {
            by_slot.entry(slot_for_request(&entry.request)).or_default().1.push(entry);
        }
        let mut pages = Vec::new();
        for (slot, (decisions, entries)) in by_slot {
            for number in 0..decisions.len().max(entries.len()).div_ceil(PAGE_MAX) {
                let decisions = decisions.chunks(PAGE_MAX).nth(number).unwrap_or_default();
                let entries = entries.chunks(PAGE_MAX).nth(number).unwrap_or_default();
                let bytes = self.encode_page(decisions, &log.heads, entries);
                let index = PageIndex::new(&log.heads, entries);
                pages.push(PackedPage { slot, entries: decisions.len(), bytes, index });
            }
        }
        pages
    }

    /// Returns the index in `self.heads` of the `Head` (the fields that similar decisions share) at the start of the
    /// encoded decision `bytes`. A new head is decoded and added, and `None` is returned if it cannot be decoded.
    ///
    /// Known heads are matched by byte prefix, which is safe because no encoded head is a prefix of another.
    fn intern_head(&mut self, bytes: &[u8]) -> Option<usize> {
        let is_match = |index: &usize| bytes.starts_with(&self.heads[*index].0);
        let key: &[u8; KEY_BYTES] = bytes.first_chunk()?;
        let before = self.buffered.last().map(|last| last.head).filter(is_match);
        if let Some(index) = before.or_else(|| self.latest.get(key).copied().filter(is_match)) {
            return Some(index);
        }
        let (head, length): (Head, usize) = bincode::decode_from_slice(bytes, BINCODE_CONFIG).ok()?;
        let written = Arc::<[u8]>::from(&bytes[..length]);
        let has_key = head.caller.key.is_some();
        let index = intern(&mut self.head_indexes, &mut self.heads, written.clone(), || (written, head));
        if has_key {
            self.latest.insert(*key, index);
        }
        Some(index)
    }

    fn encode_page(&self, decisions: &[&BufferedDecision], heads: &[LogHead], entries: &[&LogEntry]) -> Vec<u8> {
        let page = self.group_decisions(decisions);
        let mut bytes = Vec::with_capacity(64 * (decisions.len() + entries.len()));
        let mut callers = ValueTable::new();
        let log = page_section::encode(heads, entries, &mut callers);
        let page = page.map_callers(|caller| Some(callers.index(&caller))).expect("every caller gets an index");
        encode_into(&mut bytes, (VERSION, callers.values, log, page));
        bytes
    }

    fn group_decisions<'a>(&self, decisions: &[&'a BufferedDecision]) -> Page<CallerIds, RawBytes<'a>> {
        let mut page = Page { processes: Vec::new(), params: Vec::new(), records: Vec::new() };
        let mut records = vec![None; self.heads.len()];
        let mut terms = HashMap::new();
        let mut processes = HashMap::new();
        for decision in decisions {
            let (_, head) = &self.heads[decision.head];
            let id = &decision.request;
            let index = *records[decision.head].get_or_insert_with(|| {
                page.records.push(DecisionGroup {
                    caller: head.caller,
                    params_index: intern(&mut terms, &mut page.params, &head.params, || head.params.clone()),
                    limit: head.limit.clone(),
                    rejection: head.rejection.clone(),
                    requests: Vec::new(),
                });
                page.records.len() - 1
            });
            let process: [u8; 6] = std::array::from_fn(|at| id[6 + at]);
            page.records[index].requests.push(Request {
                ms_in_slot: arrival_ms(id) % SLOT_MS,
                process: match page.processes.last() == Some(&process) {
                    true => page.processes.len() - 1,
                    false => intern(&mut processes, &mut page.processes, process, || process),
                },
                counter: u32::from_be_bytes(std::array::from_fn(|at| id[12 + at])),
                attempt: decision.attempt,
                after_us: decision.at_us.wrapping_sub(arrival_ms(id) * 1_000).cast_signed(),
                details: RawBytes(&decision.bytes[decision.details_offset..]),
            });
        }
        page
    }
}

/// Returns the index that `indexes` maps `key` to. If `key` is new, appends `new()` to `list` and records its index.
fn intern<K: Eq + Hash, V>(
    indexes: &mut HashMap<K, usize>,
    list: &mut Vec<V>,
    key: K,
    new: impl FnOnce() -> V,
) -> usize {
    *indexes.entry(key).or_insert_with(|| {
        list.push(new());
        list.len() - 1
    })
}
