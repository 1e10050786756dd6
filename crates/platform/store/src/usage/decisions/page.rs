//! Decisions as the database keeps them: those of requests that came within the same ten seconds, packed. Equal ones are one record, with
//! a few bytes for each request. No IO lives here.
//!
//! Shape: one byte of the version, then [`Page`] as bincode writes it.

use super::limit::LimitMet;
use super::record::{Facts, Head, Refusal, Terms, Who};
use bincode::config::{self, Configuration, Limit, LittleEndian, Varint};
use bincode::{Decode, Encode};
use std::collections::HashMap;

/// The time whose requests stand together.
pub const SLOT_US: u64 = 10_000_000;
pub(super) const SLOT_MS: u64 = SLOT_US / 1_000;

/// Requests on one page at the most.
pub(super) const PAGE_MAX: usize = 1_024;

pub(super) const VERSION: u8 = 1;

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

/// `F` is [`Facts`], or what is written as they are.
#[derive(Encode, Decode)]
pub(super) struct Page<F> {
    /// The parts of ids that name a process.
    pub(super) processes: Vec<[u8; 6]>,
    pub(super) terms: Vec<Terms>,
    pub(super) records: Vec<Record<F>>,
}

/// Equal decisions.
#[derive(Encode, Decode)]
pub(super) struct Record<F> {
    pub(super) who: Who,
    pub(super) terms: usize,
    pub(super) limit: Option<Box<LimitMet>>,
    pub(super) refusal: Option<Box<Refusal>>,
    pub(super) requests: Vec<Request<F>>,
}

/// The id of a request in its three parts, and what is its own.
#[derive(Encode, Decode)]
pub(super) struct Request<F> {
    pub(super) ms_in_slot: u64,
    pub(super) process: usize,
    pub(super) counter: u32,
    pub(super) call: u8,
    pub(super) after_us: i64,
    pub(super) facts: F,
}

/// The slot in which a request came, by its id.
pub fn slot_of(request: &[u8; 16]) -> u64 {
    came_ms(request) / SLOT_MS
}

pub(super) fn came_ms(request: &[u8; 16]) -> u64 {
    request[..6].iter().fold(0, |ms, byte| ms << 8 | u64::from(*byte))
}

impl Slot {
    /// Puts pages together, each with the node that wrote it. What a journal has shipped twice is there once. None where a page cannot be read.
    pub(super) fn of_pages<'a>(number: u64, pages: impl IntoIterator<Item = (u64, &'a [u8])>) -> Option<Self> {
        let (mut slot, mut heads) = (Self { number, ..Self::default() }, HashMap::new());
        for (node, bytes) in pages {
            let page: Page<Facts> = bincode::decode_from_slice(bytes.strip_prefix(&[VERSION])?, FORM).ok()?.0;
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
