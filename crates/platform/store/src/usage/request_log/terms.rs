//! The search terms of a page of the request log, and the SQL condition that finds them. This module performs no I/O.
//!
//! A term has seven bytes: a hash of the model (2), a hash of the key, user or team (4), and a result code (1). A
//! page's distinct terms are concatenated, and the database searches them for a byte sequence. The caller is in the
//! middle, so one term serves filters with and without a model and with and without a result.
//!
//! The search can select a page that has no matching entry, but it never misses a page. Terms are stored, so the hashes
//! and the codes must not change.

use super::decision::CallerIds;
use super::entry::{LogEntry, LogHead, Outcome};
use super::filter::{LogFilter, StatusFilter, is_gateway_error};
use crate::db::sql::Value;
use std::collections::BTreeMap;

/// The caller hash that every entry has, for filters without a key, user or team.
const ANY_CALLER: u32 = 0x9e37_79b9;

const SUCCESS: u8 = 1;
const ERROR: u8 = 2;
const GATEWAY_ERROR: u8 = 3;
const STATUS_OK: u16 = 200;
/// The number of buckets into which a summary's terms are split by their caller hash.
const BUCKETS: u32 = 32;

/// The terms of one page, or of one summary of many pages.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct PageTerms {
    /// The terms of all entries, with the result code `SUCCESS` or `ERROR`.
    pub(super) terms: Vec<u8>,
    /// The terms with the outcome and the status of each entry other than a success with status 200. They are separate
    /// so that searches by caller or model do not have to read them.
    pub(super) status_terms: Vec<u8>,
}

impl PageTerms {
    /// Collects the terms of `entries`, whose heads are in `heads`.
    pub(super) fn new(heads: &[LogHead], entries: &[&LogEntry]) -> Self {
        let mut codes: BTreeMap<usize, HeadCodes> = BTreeMap::new();
        let mut terms = Vec::new();
        let mut status_terms = Vec::new();
        for run in entries.chunk_by(|one, next| (one.head, one.caller) == (next.head, next.caller)) {
            let entry = run[0];
            let is_new_head = !codes.contains_key(&entry.head);
            let head = codes.entry(entry.head).or_insert_with(|| HeadCodes::new(&heads[entry.head]));
            for caller in caller_hashes(entry.caller).chain(is_new_head.then_some(ANY_CALLER)) {
                for model in &head.models {
                    let term = |code: &u8| u64::from(*model) << 40 | u64::from(caller) << 8 | u64::from(*code);
                    terms.push(term(&head.result));
                    status_terms.extend(head.statuses.iter().map(term));
                }
            }
        }
        Self { terms: concatenate(terms), status_terms: concatenate(status_terms) }
    }
}

/// The parts of a term that depend only on an entry's head.
struct HeadCodes {
    models: Vec<u16>,
    result: u8,
    statuses: Vec<u8>,
}

impl HeadCodes {
    fn new(head: &LogHead) -> Self {
        let mut models = vec![model_hash(head.model.as_deref().unwrap_or_default())];
        models.extend(head.pool.as_deref().filter(|_| head.pool != head.model).map(model_hash));
        let is_success = head.outcome == Outcome::Success;
        let mut statuses = Vec::new();
        if !is_success || head.status != STATUS_OK {
            statuses
                .extend([StatusFilter::Exact(head.status), StatusFilter::Class(head.status / 100)].map(status_code));
            statuses.push(outcome_code(head.outcome));
            statuses.extend(is_gateway_error(head).then_some(GATEWAY_ERROR));
        }
        Self { models, result: if is_success { SUCCESS } else { ERROR }, statuses }
    }
}

fn concatenate(mut terms: Vec<u64>) -> Vec<u8> {
    terms.sort_unstable();
    terms.dedup();
    let mut bytes = Vec::with_capacity(7 * terms.len());
    terms.iter().for_each(|term| bytes.extend_from_slice(&term.to_be_bytes()[1..]));
    bytes
}

/// Splits concatenated terms into the buckets of a summary, and removes the duplicates.
pub(super) fn split_by_bucket(terms: &[u8]) -> impl Iterator<Item = (u64, Vec<u8>)> {
    let mut buckets = vec![Vec::new(); BUCKETS as usize];
    for term in terms.as_chunks::<7>().0 {
        let term = term.iter().fold(0, |value, byte| value << 8 | u64::from(*byte));
        buckets[((term >> 8) as u32 % BUCKETS) as usize].push(term);
    }
    (0..).zip(buckets).filter(|(_, terms)| !terms.is_empty()).map(|(bucket, terms)| (bucket, concatenate(terms)))
}

fn model_hash(name: &str) -> u16 {
    crc32fast::hash(name.as_bytes()) as u16
}

fn caller_hashes(ids: CallerIds) -> impl Iterator<Item = u32> {
    const MULTIPLIER: u64 = 0x9e37_79b9_7f4a_7c15;
    ids.to_bytes().into_iter().flatten().map(|id| {
        let id = u128::from_be_bytes(id);
        let mixed = ((id >> 64) as u64).wrapping_mul(MULTIPLIER).rotate_left(32) ^ id as u64;
        (mixed.wrapping_mul(MULTIPLIER) >> 32) as u32
    })
}

fn outcome_code(outcome: Outcome) -> u8 {
    match outcome {
        Outcome::Success => SUCCESS,
        Outcome::Rejected => 4,
        Outcome::UpstreamError => 5,
        Outcome::Interrupted => 6,
        Outcome::Canceled => 7,
        Outcome::Lost => 8,
    }
}

/// Returns a code from 16 upward. The statuses 200 and 400 to 599 all have different codes.
fn status_code(status: StatusFilter) -> u8 {
    match status {
        StatusFilter::Class(class) => 16 + (class % 10) as u8,
        StatusFilter::Exact(status @ 400..600) => 32 + (status - 400) as u8,
        StatusFilter::Exact(status) => 232 + (status % 24) as u8,
    }
}

/// A SQL condition on `request_log_index`, with the values of its parameters.
pub(super) struct TermCondition {
    /// The text, which is empty or starts with `AND`. It is built only from constants.
    pub(super) text: String,
    pub(super) values: Vec<Value>,
}

impl TermCondition {
    /// Builds the condition that selects the pages that can have entries for `filter`. Its parameters follow the
    /// statement's first `parameters_before` parameters.
    pub(super) fn new(filter: &LogFilter, is_postgres: bool, parameters_before: usize) -> Self {
        Self::for_callers(filter, &caller_clauses(filter), is_postgres, parameters_before)
    }

    /// Like [`Self::new`], for `request_log_summaries`. Returns `None` if the filter has no indexed condition.
    pub(super) fn for_summaries(filter: &LogFilter, is_postgres: bool, parameters_before: usize) -> Option<Self> {
        // A row has only one bucket, so it can be tested for only one clause. The first is the most selective.
        let clauses = caller_clauses(filter);
        let callers = clauses.first()?;
        let mut buckets = String::from("-1");
        for number in 1..=callers.len() {
            buckets += &format!(", ${}", parameters_before + number);
        }
        let terms = Self::for_callers(filter, &clauses[..1], is_postgres, parameters_before + callers.len());
        let values = callers.iter().map(|caller| Value::from(u64::from(caller % BUCKETS))).chain(terms.values);
        Some(Self { text: format!(" AND bucket IN ({buckets}){}", terms.text), values: values.collect() })
    }

    fn for_callers(filter: &LogFilter, callers: &[Vec<u32>], is_postgres: bool, parameters_before: usize) -> Self {
        let model = filter.model.as_deref().map(model_hash);
        let results = result_clauses(filter);
        let mut condition = Self { text: String::new(), values: Vec::new() };
        for (callers, results) in callers.iter().flat_map(|callers| results.iter().map(move |all| (callers, all))) {
            let mut alternatives = String::from("1 = 0");
            for (caller, (column, code)) in callers.iter().flat_map(|id| results.iter().map(move |one| (id, one))) {
                let bytes = model.into_iter().flat_map(u16::to_be_bytes).chain(caller.to_be_bytes()).chain(*code);
                condition.values.push(Value::Bytes(Some(bytes.collect())));
                let number = parameters_before + condition.values.len();
                alternatives += &match is_postgres {
                    true => format!(" OR position(${number} IN {column}) > 0"),
                    false => format!(" OR instr({column}, ${number}) > 0"),
                };
            }
            condition.text += &format!(" AND ({alternatives})");
        }
        condition
    }
}

/// Returns the caller hashes to search for. In each inner list, one hash must be found. The outer list is empty if the
/// filter has no indexed condition.
fn caller_clauses(filter: &LogFilter) -> Vec<Vec<u32>> {
    // A clause with many alternatives is slower than reading the pages, so a parent team is not searched in the index.
    let only_team = filter.teams.iter().filter(|teams| teams.teams().len() == 1).find_map(|teams| teams.teams().next());
    let caller = CallerIds { team: filter.caller.team.or(only_team), ..filter.caller };
    let mut clauses: Vec<Vec<u32>> = caller_hashes(caller).map(|caller| vec![caller]).collect();
    clauses.extend(filter.visible.map(|ids| caller_hashes(ids).collect()));
    if clauses.is_empty() && (filter.model.is_some() || result_clauses(filter) != [[ANY_RESULT]]) {
        clauses.push(vec![ANY_CALLER]);
    }
    clauses
}

/// A column of terms, and the result code to find in it.
type ResultSearch = (&'static str, Option<u8>);

const ANY_RESULT: ResultSearch = ("terms", None);

/// Returns the searches for the filter's status and outcome. In each inner list, one search must succeed.
fn result_clauses(filter: &LogFilter) -> Vec<Vec<ResultSearch>> {
    let success = ("terms", Some(SUCCESS));
    let in_statuses = |code| ("status_terms", Some(code));
    let mut clauses = Vec::new();
    if let Some(status) = filter.status {
        let plain_success = status.matches(STATUS_OK).then_some(success);
        clauses.push(plain_success.into_iter().chain([in_statuses(status_code(status))]).collect());
    }
    clauses.extend(filter.outcome.map(|outcome| match outcome {
        Outcome::Success => vec![success],
        other => vec![in_statuses(outcome_code(other))],
    }));
    clauses.extend(filter.gateway_errors_only.then(|| vec![in_statuses(GATEWAY_ERROR)]));
    clauses.extend(filter.errors_only.then(|| vec![("terms", Some(ERROR))]));
    if clauses.is_empty() {
        clauses.push(vec![ANY_RESULT]);
    }
    clauses
}
