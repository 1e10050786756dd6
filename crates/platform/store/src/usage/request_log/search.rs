//! Searches the request log from the newest entry backward, one page of results at a time.
//!
//! The database searches the terms in the summaries and then in the index, and only the pages that it selects are
//! decoded.

use super::entry::LogEntry;
use super::filter::LogFilter;
use super::page::{SLOT_MS, SLOT_US, slot_for_request};
use super::reader::{LogReader, LoggedRequest};
use super::summary;
use super::tail::{LogTail, TailCursor};
use crate::db::Database;
use crate::db::sql::sql;
use base::clock::boot_us;
use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;

/// The time after which a search that has not filled its page returns a cursor.
const SEARCH_TIME_MAX: Duration = Duration::from_millis(800);

/// The number of slots (six hours) whose index rows one statement searches.
const WINDOW_SLOTS: u64 = 2_160;
/// The maximum number of index rows that one statement returns.
const CANDIDATES_MAX: usize = 128;
/// The maximum number of slots whose pages one statement loads.
const BATCH_SLOTS_MAX: usize = 64;
/// The number of entries after which no further slot is added to a batch. A slot is never split.
const BATCH_ENTRIES_MAX: u64 = 4_096;

/// A request for one page of request log entries.
#[derive(Clone, Debug)]
pub struct LogSearch {
    /// The conditions that the entries must meet.
    pub filter: LogFilter,
    /// The [`SearchResult::next`] value of the previous page.
    pub before: Option<[u8; 16]>,
    /// If set, entries that were shipped after this position are omitted, because following the log will return them.
    pub shipped_through: Option<TailCursor>,
    /// The maximum number of entries.
    pub limit: usize,
    /// The time after which the search returns what it has found. It always searches at least one slot.
    pub time_max: Duration,
}

/// One page of request log entries.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SearchResult {
    /// The matching entries, newest first.
    pub requests: Vec<LoggedRequest>,
    /// The request ID below which nothing has been searched yet, or `None` if the search is complete.
    pub next: Option<[u8; 16]>,
}

impl LogSearch {
    /// Creates a search for the newest `limit` entries that match `filter`.
    pub fn new(filter: LogFilter, limit: usize) -> Self {
        Self { filter, before: None, shipped_through: None, limit, time_max: SEARCH_TIME_MAX }
    }

    /// Runs the search.
    pub async fn run(&self, database: &Database) -> Result<SearchResult, sqlx::Error> {
        let started_us = boot_us();
        let reader = LogReader { database, filter: &self.filter };
        let mut candidates = Candidates { unsearched: self.slots(), pending: VecDeque::new() };
        let mut requests = Vec::new();
        while requests.len() < self.limit {
            let slots = candidates.next_batch(&reader).await?;
            if !slots.is_empty() {
                requests.extend(self.load(&reader, slots, self.limit - requests.len()).await?.into_iter().rev());
            }
            let is_late = Duration::from_micros(boot_us().saturating_sub(started_us)) >= self.time_max;
            let end = candidates.end();
            if requests.len() < self.limit && (is_late || end.is_none()) {
                return Ok(SearchResult { requests, next: end.map(first_request_id) });
            }
        }
        Ok(SearchResult { next: requests.last().map(|last| last.entry.request), requests })
    }

    /// Runs the search, and returns its entries together with the position from which to follow the log. Following
    /// returns every matching entry that is not in the database yet, and none that already is.
    pub async fn start_tail(self, database: &Database) -> Result<LogTail, sqlx::Error> {
        let cursor = TailCursor::latest(database).await?;
        let mut requests = Self { shipped_through: Some(cursor.clone()), ..self }.run(database).await?.requests;
        requests.reverse();
        Ok(LogTail { requests, cursor, has_more: false })
    }

    /// Returns the slots that can contain matching entries.
    fn slots(&self) -> Range<u64> {
        let request_slot = self.filter.request.as_ref().map(slot_for_request);
        let start = request_slot.unwrap_or(0).max(self.filter.from_us.unwrap_or(0) / SLOT_US);
        let before = self.before.map(|id| slot_for_request(&u128::from_be_bytes(id).saturating_sub(1).to_be_bytes()));
        let to = self.filter.to_us.map(|to_us| to_us.saturating_sub(1) / SLOT_US);
        let last = [request_slot, before, to].into_iter().flatten().min();
        start..last.map_or(u64::MAX, |last| last + 1)
    }

    async fn load(
        &self,
        reader: &LogReader<'_>,
        mut slots: Vec<u64>,
        limit: usize,
    ) -> Result<Vec<LoggedRequest>, sqlx::Error> {
        // A list of constant length needs only one prepared statement.
        slots.resize(BATCH_SLOTS_MAX, slots[0]);
        let placeholders: Vec<String> = (1..=BATCH_SLOTS_MAX).map(|number| format!("${number}")).collect();
        let condition = format!("i.slot IN ({})", placeholders.join(", "));
        let before = self.before;
        let cursor = self.shipped_through.clone();
        let is_wanted = move |entry: &LogEntry, shipped| {
            before.is_none_or(|before| entry.request < before)
                && cursor.as_ref().is_none_or(|cursor| shipped <= cursor.shipped_through(entry.node))
        };
        reader.load((&condition, &slots), limit, is_wanted).await
    }
}

/// Returns the lowest request ID of a slot.
fn first_request_id(slot: u64) -> [u8; 16] {
    (u128::from(slot * SLOT_MS) << 80).to_be_bytes()
}

/// The slots that have a page with the filter's terms, from the newest to the oldest.
struct Candidates {
    /// The slots whose index rows have not been searched.
    unsearched: Range<u64>,
    /// The selected pages that have not been loaded, as `(slot, entries)`. They are all newer than `unsearched`.
    pending: VecDeque<(u64, u64)>,
}

impl Candidates {
    /// Returns the slot from which on everything has been returned, or `None` if nothing is left.
    fn end(&self) -> Option<u64> {
        let unsearched = (!self.unsearched.is_empty()).then_some(self.unsearched.end);
        self.pending.front().map(|(slot, _)| slot + 1).or(unsearched)
    }

    /// Returns the next slots to load. The list is empty if a window of the index has no candidates.
    async fn next_batch(&mut self, reader: &LogReader<'_>) -> Result<Vec<u64>, sqlx::Error> {
        if self.pending.is_empty() {
            self.search_window(reader).await?;
        }
        let mut slots: Vec<u64> = Vec::new();
        let mut total = 0;
        while let Some(&(slot, entries)) = self.pending.front() {
            if slots.last() != Some(&slot) {
                if slots.len() == BATCH_SLOTS_MAX || total >= BATCH_ENTRIES_MAX {
                    break;
                }
                slots.push(slot);
            }
            total += entries;
            self.pending.pop_front();
        }
        Ok(slots)
    }

    async fn search_window(&mut self, reader: &LogReader<'_>) -> Result<(), sqlx::Error> {
        let Range { start, end } = self.unsearched;
        let newest =
            sql("SELECT slot FROM request_log_index WHERE slot >= $1 AND slot < $2 ORDER BY slot DESC LIMIT 1");
        let Some(newest) = reader.database.fetch_optional(newest.bind(start).bind(end)).await? else {
            self.unsearched.end = start;
            return Ok(());
        };
        let end = newest.unsigned("slot")? + 1;
        let start = end.saturating_sub(WINDOW_SLOTS).max(start);
        let likely = summary::narrow(reader.database, reader.filter, start..end).await?;
        if likely.is_empty() {
            self.unsearched.end = start;
            return Ok(());
        }
        let select = "SELECT slot, entries FROM request_log_index WHERE slot >= $1 AND slot < $2";
        let order = format!("ORDER BY slot DESC LIMIT {CANDIDATES_MAX}");
        for row in reader.database.fetch_all(reader.statement(select, &[likely.start, likely.end], &order)).await? {
            self.pending.push_back((row.unsigned("slot")?, row.unsigned("entries")?));
        }
        // All selected pages of a slot are loaded, including those that the limit omitted here.
        let cut_at = self.pending.get(CANDIDATES_MAX - 1).map(|(slot, _)| *slot);
        self.unsearched.end = cut_at.unwrap_or(start);
        Ok(())
    }
}

#[cfg(test)]
mod tests;
