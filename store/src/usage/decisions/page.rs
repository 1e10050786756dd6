//! Decisions as the database keeps them: those of requests that came within the same ten seconds, packed. Equal ones are one record, with
//! a few bytes for each request. No IO lives here.
//!
//! Shape: one byte of the version, then [`Page`] as bincode writes it.

use super::limit::LimitMet;
use super::record::{Decision, Facts, Head, Refusal, Terms, Who};
use bincode::config::{self, Configuration, Limit, LittleEndian, Varint};
use bincode::{Decode, Encode};
use std::collections::HashMap;
use std::hash::Hash;

/// The time whose requests stand together.
pub const SLOT_US: u64 = 10_000_000;
const SLOT_MS: u64 = SLOT_US / 1_000;

/// Requests on one page at the most.
pub(super) const PAGE_MAX: usize = 1_024;

const VERSION: u8 = 1;

/// How decisions are written, here and in the journal. What is damaged asks for no more memory than the limit.
pub(in crate::usage) const FORM: Configuration<LittleEndian, Varint, Limit<{ 16 << 20 }>> =
    config::standard().with_limit();

/// The decisions on all requests that came within one slot of time, at any node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Slot {
    /// Tens of seconds since the Unix epoch.
    pub number: u64,
    /// What entries have in common, each once.
    pub heads: Vec<Head>,
    /// By request, and within it by call.
    pub entries: Vec<Entry>,
}

/// One decision in a slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The id of the request.
    pub request: [u8; 16],
    /// Which of its calls it is.
    pub call: u8,
    /// The place of its head in the slot.
    pub head: usize,
    /// The node that decided.
    pub node: u64,
    /// When it asked for capacity, by the wall clock.
    pub at_us: u64,
    /// What is its own.
    pub facts: Facts,
}

#[derive(Default, Encode, Decode)]
struct Page {
    /// The parts of ids that name a process.
    processes: Vec<[u8; 6]>,
    terms: Vec<Terms>,
    records: Vec<Record>,
}

/// Equal decisions.
#[derive(Encode, Decode)]
struct Record {
    who: Who,
    terms: usize,
    limit: Option<Box<LimitMet>>,
    refusal: Option<Box<Refusal>>,
    requests: Vec<Request>,
}

/// The id of a request in its three parts, and what is its own.
#[derive(Encode, Decode)]
struct Request {
    ms_in_slot: u64,
    process: usize,
    counter: u32,
    call: u8,
    after_us: i64,
    facts: Facts,
}

/// The slot in which a request came, by its id.
pub fn slot_of(request: &[u8; 16]) -> u64 {
    came_ms(request) / SLOT_MS
}

fn came_ms(request: &[u8; 16]) -> u64 {
    request[..6].iter().fold(0, |ms, byte| ms << 8 | u64::from(*byte))
}

/// Packs decisions of one slot.
pub(super) fn pack(decisions: &[&Decision]) -> Vec<u8> {
    let mut page = Page::default();
    let (mut records, mut terms, mut processes) = (HashMap::new(), HashMap::new(), HashMap::new());
    let mut last: Option<(&Head, usize)> = None;
    for decision in decisions {
        let (head, id) = (&decision.head, &decision.request);
        // Comparing is quicker than hashing, and a busy key's requests follow each other.
        let known = last.filter(|(before, _)| *before == head).map(|(_, place)| place);
        let place = known.unwrap_or_else(|| {
            place_of(&mut records, &mut page.records, head, || Record {
                who: head.who,
                terms: place_of(&mut terms, &mut page.terms, &head.terms, || head.terms.clone()),
                limit: head.limit.clone(),
                refusal: head.refusal.clone(),
                requests: Vec::new(),
            })
        });
        last = Some((head, place));
        let process: [u8; 6] = std::array::from_fn(|at| id[6 + at]);
        let is_last = page.processes.last() == Some(&process);
        page.records[place].requests.push(Request {
            ms_in_slot: came_ms(id) % SLOT_MS,
            process: match is_last {
                true => page.processes.len() - 1,
                false => place_of(&mut processes, &mut page.processes, process, || process),
            },
            counter: u32::from_be_bytes(std::array::from_fn(|at| id[12 + at])),
            call: decision.call,
            after_us: decision.at_us.wrapping_sub(came_ms(id) * 1_000).cast_signed(),
            facts: decision.facts,
        });
    }
    let mut bytes = Vec::with_capacity(64 * decisions.len());
    bytes.push(VERSION);
    bincode::encode_into_std_write(&page, &mut bytes, FORM).expect("memory takes all that is written to it");
    bytes
}

/// Where something stands in a list, at whose end it is put when it is new.
fn place_of<K: Eq + Hash, V>(
    places: &mut HashMap<K, usize>,
    list: &mut Vec<V>,
    key: K,
    new: impl FnOnce() -> V,
) -> usize {
    *places.entry(key).or_insert_with(|| {
        list.push(new());
        list.len() - 1
    })
}

impl Slot {
    /// Puts pages together, each with the node that wrote it. What a journal has shipped twice is there once. None where a page cannot be read.
    pub(super) fn of_pages<'a>(number: u64, pages: impl IntoIterator<Item = (u64, &'a [u8])>) -> Option<Self> {
        let (mut slot, mut heads) = (Self { number, ..Self::default() }, HashMap::new());
        for (node, bytes) in pages {
            let page: Page = bincode::decode_from_slice(bytes.strip_prefix(&[VERSION])?, FORM).ok()?.0;
            for Record { who, terms, limit, refusal, requests } in page.records {
                let next = heads.len();
                let head = Head { who, terms: page.terms.get(terms)?.clone(), limit, refusal };
                let head = *heads.entry(head).or_insert(next);
                for Request { ms_in_slot, process, counter, call, after_us, facts } in requests {
                    let (ms, mut request) = (number * SLOT_MS + ms_in_slot % SLOT_MS, [0; 16]);
                    request[..6].copy_from_slice(&ms.to_be_bytes()[2..]);
                    request[6..12].copy_from_slice(page.processes.get(process)?);
                    request[12..].copy_from_slice(&counter.to_be_bytes());
                    let at_us = (ms * 1_000).wrapping_add_signed(after_us);
                    slot.entries.push(Entry { request, call, head, node, at_us, facts });
                }
            }
        }
        slot.heads.resize_with(heads.len(), Head::default);
        heads.into_iter().for_each(|(head, place)| slot.heads[place] = head);
        slot.entries.sort_by_cached_key(|entry| (u128::from_be_bytes(entry.request), entry.call));
        slot.entries.dedup_by_key(|entry| (entry.request, entry.call));
        Some(slot)
    }

    /// When it begins, by the wall clock.
    pub fn begins_us(&self) -> u64 {
        self.number * SLOT_US
    }

    /// Each request, with its entries in their order.
    pub fn requests(&self) -> impl Iterator<Item = &[Entry]> {
        self.entries.chunk_by(|one, next| one.request == next.request)
    }

    /// Each entry with its head.
    pub fn decisions(&self) -> impl Iterator<Item = (&Head, &Entry)> {
        self.entries.iter().map(|entry| (&self.heads[entry.head], entry))
    }

    /// How many requests the record of an entry stands for.
    pub fn count_like(&self, entry: &Entry) -> u64 {
        self.entries.iter().filter(|other| other.head == entry.head).map(|other| other.facts.count()).sum()
    }
}

impl Entry {
    /// When its request came, by the wall clock.
    pub fn came_us(&self) -> u64 {
        came_ms(&self.request) * 1_000
    }

    /// When it was decided.
    pub fn decided_us(&self) -> u64 {
        self.at_us.saturating_add(self.facts.wait.us)
    }
}
