//! The database format for decision records. This module performs no I/O.
//!
//! A page packs the decisions for requests that arrived within the same ten seconds. Fields that several decisions
//! share are stored once, so each request adds only a few bytes.
//!
//! A page has a version byte, a list of callers, the request log section (`page_section.rs`), and a bincode-encoded [`Page`]
//! that refers to the callers by index. Version 1, which is still read, has only a [`Page`].

use super::decision::{CallerIds, DecisionDetails, DecisionParams, Head, RecordedError};
use super::limit::ReachedLimit;
use bincode::config::{self, Configuration, Limit, LittleEndian, Varint};
use bincode::{Decode, Encode};
use std::collections::HashMap;

/// The length of a time slot, in microseconds. The decision records of requests that arrive in the same slot are stored
/// together.
pub const SLOT_US: u64 = 10_000_000;
pub(super) const SLOT_MS: u64 = SLOT_US / 1_000;

/// The maximum number of decision records in one page, which is one blob in the database.
pub(super) const PAGE_MAX: usize = 1_024;

const VERSION_WITHOUT_LOG: u8 = 1;
pub(super) const VERSION: u8 = 2;

/// The bincode configuration for decisions in pages and in the journal. The limit caps the memory that corrupt data can
/// allocate.
pub(in crate::usage) const BINCODE_CONFIG: Configuration<LittleEndian, Varint, Limit<{ 16 << 20 }>> =
    config::standard().with_limit();

/// The decision records of all requests that arrived within one ten-second time slot, on any node. A decision record
/// explains why a request was served or rejected.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Slot {
    /// The slot number, in units of ten seconds since the Unix epoch.
    pub number: u64,
    /// The distinct sets of shared fields (caller, parameters, limit and error) among the slot's decisions. Each entry
    /// refers to one set by index.
    pub heads: Vec<Head>,
    /// The slot's decision records, one per attempt, sorted by request ID and then by attempt number.
    pub entries: Vec<Entry>,
}

/// The decision on one attempt of a request. The fields that it shares with similar decisions are stored only once, in
/// the `heads` list of its time slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The ID of the request.
    pub request: [u8; 16],
    /// The zero-based number of the attempt, or `FINAL_ATTEMPT` for the last record of a request that got no response
    /// from any provider.
    pub attempt: u8,
    /// The index of the fields that this entry shares with similar decisions, in the `heads` list of its time slot.
    pub head: usize,
    /// The node that made the decision.
    pub node: u64,
    /// The time at which the attempt started admission (the check against rate limits and quotas), in microseconds
    /// since the Unix epoch.
    pub at_us: u64,
    /// The attempt's size, wait time and outcome.
    pub details: DecisionDetails,
}

/// A batch of decision records from one time slot, stored as one database blob. `F` is [`DecisionDetails`] or a type
/// with the same encoding. `C` is [`CallerIds`] or an index into the page's callers.
#[derive(Encode, Decode)]
pub(super) struct Page<C, F> {
    /// The distinct 6-byte IDs of the gateway processes that generated this page's request IDs. To save space, each
    /// stored `Request` has an index into this list instead of the process ID.
    pub(super) processes: Vec<[u8; 6]>,
    pub(super) params: Vec<DecisionParams>,
    pub(super) records: Vec<DecisionGroup<C, F>>,
}

/// A group of decisions that have the same caller, parameters, limit and error. The shared fields are stored once, and
/// `requests` holds the per-request data.
#[derive(Encode, Decode)]
pub(super) struct DecisionGroup<C, F> {
    pub(super) caller: C,
    pub(super) params_index: usize,
    pub(super) limit: Option<Box<ReachedLimit>>,
    pub(super) rejection: Option<Box<RecordedError>>,
    pub(super) requests: Vec<Request<F>>,
}

/// The per-request part of a stored decision. The request ID is stored compactly as its arrival time (`ms_in_slot`),
/// `process` and `counter`.
#[derive(Encode, Decode)]
pub(super) struct Request<F> {
    pub(super) ms_in_slot: u64,
    pub(super) process: usize,
    pub(super) counter: u32,
    pub(super) attempt: u8,
    pub(super) after_us: i64,
    pub(super) details: F,
}

/// The parts of a stored page, of which the decisions and the request log are still encoded.
pub(super) enum PageSections<'a> {
    WithoutLog { decisions: &'a [u8] },
    WithLog { callers: Vec<CallerIds>, log: &'a [u8], decisions: &'a [u8] },
}

impl<'a> PageSections<'a> {
    /// Returns `None` if the page is corrupt or has an unknown version.
    pub(super) fn split(page: &'a [u8]) -> Option<Self> {
        match page.split_first()? {
            (&VERSION_WITHOUT_LOG, decisions) => Some(Self::WithoutLog { decisions }),
            (&VERSION, rest) => {
                let ((callers, log), length) = bincode::borrow_decode_from_slice(rest, BINCODE_CONFIG).ok()?;
                Some(Self::WithLog { callers, log, decisions: &rest[length..] })
            }
            _ => None,
        }
    }

    fn decisions(self) -> Option<Page<CallerIds, DecisionDetails>> {
        match self {
            Self::WithoutLog { decisions } => Some(bincode::decode_from_slice(decisions, BINCODE_CONFIG).ok()?.0),
            Self::WithLog { callers, decisions, .. } => {
                let page: Page<usize, _> = bincode::decode_from_slice(decisions, BINCODE_CONFIG).ok()?.0;
                page.map_callers(|index| callers.get(index).copied())
            }
        }
    }
}

impl<C, F> Page<C, F> {
    /// Replaces the caller of each group. Returns `None` if `convert` does.
    pub(super) fn map_callers<T>(self, mut convert: impl FnMut(C) -> Option<T>) -> Option<Page<T, F>> {
        let records = self.records.into_iter().map(|group| {
            let DecisionGroup { caller, params_index, limit, rejection, requests } = group;
            Some(DecisionGroup { caller: convert(caller)?, params_index, limit, rejection, requests })
        });
        Some(Page { processes: self.processes, params: self.params, records: records.collect::<Option<_>>()? })
    }
}

/// Appends the bincode encoding of `value` to `bytes`.
pub(super) fn encode_into(bytes: &mut Vec<u8>, value: impl Encode) {
    bincode::encode_into_std_write(value, bytes, BINCODE_CONFIG).expect("writing to memory cannot fail");
}

/// Rebuilds a request ID from its stored parts.
pub(super) fn request_id(slot: u64, ms_in_slot: u64, process: &[u8; 6], counter: u32) -> [u8; 16] {
    let ms = slot * SLOT_MS + ms_in_slot % SLOT_MS;
    let mut request = [0; 16];
    request[..6].copy_from_slice(&ms.to_be_bytes()[2..]);
    request[6..12].copy_from_slice(process);
    request[12..].copy_from_slice(&counter.to_be_bytes());
    request
}

/// Returns the number of the ten-second time slot in which a request arrived, based on the timestamp in its ID.
pub fn slot_for_request(request: &[u8; 16]) -> u64 {
    arrival_ms(request) / SLOT_MS
}

pub(super) fn arrival_ms(request: &[u8; 16]) -> u64 {
    request[..6].iter().fold(0, |ms, byte| ms << 8 | u64::from(*byte))
}

impl Slot {
    /// Decodes the stored pages of the time slot `number`, each given as `(ID of the node that wrote it, bytes)`.
    /// Duplicate entries for the same attempt are removed. Returns `None` if a page cannot be decoded.
    pub(super) fn from_pages<'a>(number: u64, pages: impl IntoIterator<Item = (u64, &'a [u8])>) -> Option<Self> {
        let mut slot = Self { number, ..Self::default() };
        let mut heads = HashMap::new();
        for (node, bytes) in pages {
            let page = PageSections::split(bytes)?.decisions()?;
            for DecisionGroup { caller: who, params_index: terms, limit, rejection: refusal, requests } in page.records
            {
                let next = heads.len();
                let head = Head { caller: who, params: page.params.get(terms)?.clone(), limit, rejection: refusal };
                let head = *heads.entry(head).or_insert(next);
                for Request { ms_in_slot, process, counter, attempt: call, after_us, details: facts } in requests {
                    let request = request_id(number, ms_in_slot, page.processes.get(process)?, counter);
                    let at_us = (arrival_ms(&request) * 1_000).wrapping_add_signed(after_us);
                    slot.entries.push(Entry { request, attempt: call, head, node, at_us, details: facts });
                }
            }
        }
        slot.heads.resize_with(heads.len(), Head::default);
        heads.into_iter().for_each(|(head, index)| slot.heads[index] = head);
        slot.entries.sort_by_cached_key(|entry| (u128::from_be_bytes(entry.request), entry.attempt));
        slot.entries.dedup_by_key(|entry| (entry.request, entry.attempt));
        Some(slot)
    }

    /// Returns the time at which the slot starts, in microseconds since the Unix epoch.
    pub fn start_us(&self) -> u64 {
        self.number * SLOT_US
    }

    /// Returns one slice per request, which holds the request's entries in attempt order.
    pub fn requests(&self) -> impl Iterator<Item = &[Entry]> {
        self.entries.chunk_by(|one, next| one.request == next.request)
    }

    /// Returns each entry of the slot together with the fields that it shares with similar decisions (caller,
    /// parameters, limit and error).
    pub fn decisions(&self) -> impl Iterator<Item = (&Head, &Entry)> {
        self.entries.iter().map(|entry| (&self.heads[entry.head], entry))
    }

    /// Returns the number of requests in this time slot that have the same caller, parameters, limit and error as
    /// `entry`.
    pub fn count_similar(&self, entry: &Entry) -> u64 {
        self.entries.iter().filter(|other| other.head == entry.head).map(|other| other.details.request_count()).sum()
    }
}

impl Entry {
    /// Returns the time at which the request arrived, in microseconds since the Unix epoch. It is taken from the
    /// request ID, which has millisecond precision.
    pub fn arrival_us(&self) -> u64 {
        arrival_ms(&self.request) * 1_000
    }

    /// Returns the time at which the attempt was admitted or rejected, in microseconds since the Unix epoch.
    pub fn decided_us(&self) -> u64 {
        self.at_us.saturating_add(self.details.wait.us)
    }
}
