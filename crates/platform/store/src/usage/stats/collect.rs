//! Adds usage records, request log entries and price corrections to the statistics' inbox, in the transaction that
//! stores them.
//!
//! Tokens and cost come from the usage records, with the same labels, times and caps as in the usage totals. Outcomes
//! and durations come from the request log.

use super::measures::{Measures, RejectionCause};
use super::page::{Labels, PageWriter, Route, Source, tag_hash};
use super::table;
use crate::db::DbTransaction;
use crate::db::sql::sql_with_list;
use crate::usage::record::{CallId, Intent, RequestId, SettledAttempt, Status};
use crate::usage::request_log::{
    CacheStatus, CallerIds, LogDetails, LogEntry, LogHead, Outcome, ReachedLimit, RequestLog,
};
use crate::usage::rows::Duplicates;
use crate::usage::summary::{COST_MAX, TOKENS_MAX};
use base::clock::MINUTE_US;
use ledger::model::{Scope, ScopeKind};
use std::collections::{BTreeMap, BTreeSet, HashMap};

/// The labels of a cell, borrowed from the records.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct CellKey<'a> {
    minute: u64,
    caller: CallerIds,
    tag: &'a str,
    route: Route<&'a str>,
}

/// The cells of one page of the inbox.
#[derive(Default)]
struct Collector<'a> {
    cells: Vec<(CellKey<'a>, Measures)>,
    indexes: HashMap<CellKey<'a>, usize>,
    /// The index of the cell that was used last. Comparing its labels is cheaper than hashing them.
    latest: usize,
}

/// Adds the usage records and the request log entries that the shipper writes in `tx`. The records in `duplicates`, and
/// the requests that ended with them, have been counted before.
pub(in crate::usage) async fn add_batch(
    tx: &mut DbTransaction,
    attempts: &[(Intent, SettledAttempt)],
    duplicates: &Duplicates,
    log: &RequestLog,
) -> Result<(), sqlx::Error> {
    let mut collector = Collector::default();
    for (_, (intent, settled)) in attempts.iter().enumerate().filter(|(index, _)| !duplicates.contains_key(index)) {
        collector.add_usage(intent, settled);
    }
    let counted: BTreeSet<CallId> = duplicates.values().copied().collect();
    for (head, entry) in log.iter().filter(|(head, _)| !head.endpoint.is_empty()) {
        let last = head.last.as_ref().map(|last| CallId { request: RequestId(entry.request), attempt: last.number });
        if last.is_none_or(|last| !counted.contains(&last)) {
            collector.add_request(head, entry);
        }
    }
    collector.write(tx).await
}

/// Adds the effect of a price correction. `changes` maps the ID of each usage record to its change in nano-USD.
pub(crate) async fn add_cost_changes(tx: &mut DbTransaction, changes: BTreeMap<&str, i64>) -> Result<(), sqlx::Error> {
    if changes.is_empty() {
        return Ok(());
    }
    let text = "SELECT request_id, started_at, key_id, user_id, team_id, tag, model, pool, provider FROM usage_entries \
                WHERE request_id IN ({})";
    let start_us = table::start_us(tx).await?;
    let mut records = Vec::new();
    for row in tx.fetch_all(sql_with_list(text, changes.keys().copied())).await? {
        let caller = CallerIds {
            key: row.optional_id("key_id")?,
            user: row.optional_id("user_id")?,
            team: row.optional_id("team_id")?,
        };
        let route = [row.text("model")?, row.text("pool")?, row.text("provider")?];
        let change = changes.get(row.text("request_id")?.as_str()).copied().unwrap_or(0);
        records.push((row.unsigned("started_at")?, caller, row.optional_text("tag")?, route, change));
    }
    let mut collector = Collector::default();
    for (started_us, caller, tag, route, change) in &records {
        // The original cost of an earlier record is not in the statistics either.
        if *started_us >= start_us && *change != 0 {
            let tag = tag.as_deref().unwrap_or_default();
            let route = route.each_ref().map(String::as_str);
            collector.cell(CellKey { minute: started_us / MINUTE_US, caller: *caller, tag, route }).cost_nano_usd +=
                change;
        }
    }
    collector.write(tx).await
}

impl<'a> Collector<'a> {
    fn cell(&mut self, key: CellKey<'a>) -> &mut Measures {
        if self.cells.get(self.latest).is_none_or(|(latest, _)| *latest != key) {
            self.latest = *self.indexes.entry(key).or_insert_with(|| {
                self.cells.push((key, Measures::default()));
                self.cells.len() - 1
            });
        }
        &mut self.cells[self.latest].1
    }

    fn add_usage(&mut self, intent: &'a Intent, settled: &SettledAttempt) {
        let cell = self.cell(CellKey {
            minute: intent.started_wall_us / MINUTE_US,
            caller: CallerIds { key: Some(intent.key_id), user: intent.user, team: intent.team },
            tag: intent.tag.as_deref().unwrap_or_default(),
            route: [&*intent.model, &*intent.pool, &*intent.target],
        });
        cell.cost_nano_usd += settled.cost_nano_usd.min(COST_MAX).cast_signed();
        let counts = &mut cell.counts;
        counts.usage_records += 1;
        counts.provider_errors += u64::from(settled.status == Status::Ok && settled.http_status >= 400);
        counts.input_tokens += settled.prompt_tokens.min(TOKENS_MAX);
        counts.output_tokens += settled.completion_tokens.min(TOKENS_MAX);
        counts.charged_tokens += settled.charged_tokens.min(TOKENS_MAX);
        counts.busy_us = counts.busy_us.saturating_add(settled.latency_us);
    }

    /// Counts a request under the model that it requested and its last target, and each attempt under the model and
    /// the target that it called.
    fn add_request(&mut self, head: &'a LogHead, entry: &'a LogEntry) {
        let pool = head.pool.as_deref().unwrap_or_default();
        // A model name that did not resolve is arbitrary client input.
        let model = head.model.as_deref().filter(|_| head.pool.is_some()).unwrap_or_default();
        let key = CellKey {
            minute: entry.arrival_us() / MINUTE_US,
            caller: entry.caller,
            tag: entry.tag.as_deref().unwrap_or_default(),
            route: [model, pool, head.target().map_or("", |target| &**target)],
        };
        let mut was_sent = false;
        for (attempt, details) in head.attempts(&entry.details) {
            let is_elsewhere = attempt.is_fallback || head.rule.is_some() && *attempt.model != *model;
            let route = [&*attempt.model, if is_elsewhere { "" } else { pool }, &*attempt.target];
            let counts = &mut self.cell(CellKey { route, ..key }).counts;
            counts.attempts += 1;
            counts.failed_attempts +=
                u64::from(matches!(attempt.outcome, Outcome::UpstreamError | Outcome::Interrupted));
            counts.cached_tokens += details.usage.cached_tokens.min(TOKENS_MAX);
            was_sent |= attempt.was_sent;
        }
        let cell = self.cell(key);
        count_outcome(cell, head, entry.details.request_count(), was_sent);
        // A line of a batch waits for spare capacity, so its durations do not describe the model.
        if !head.is_batch {
            record_durations(cell, head, &entry.details);
        }
    }

    async fn write(&self, tx: &mut DbTransaction) -> Result<(), sqlx::Error> {
        if self.cells.is_empty() {
            return Ok(());
        }
        table::add_to_inbox(tx, &self.encode()).await
    }

    fn encode(&self) -> Vec<u8> {
        let mut hashes = HashMap::new();
        let mut page = PageWriter::with_capacity(self.cells.len());
        for (key, measures) in &self.cells {
            let tag = *hashes.entry(key.tag).or_insert_with(|| tag_hash(key.tag));
            let source = Source { caller: key.caller, tag };
            page.add(&Labels { minute: key.minute, source, route: key.route }, measures);
        }
        page.finish()
    }
}

fn count_outcome(cell: &mut Measures, head: &LogHead, requests: u64, was_sent: bool) {
    let counts = &mut cell.counts;
    let outcome = match head.outcome {
        Outcome::Success => &mut counts.succeeded,
        Outcome::Rejected if was_sent => &mut counts.blocked,
        Outcome::Rejected => &mut counts.rejected,
        Outcome::UpstreamError => &mut counts.upstream_errors,
        Outcome::Interrupted => &mut counts.interrupted,
        Outcome::Canceled => &mut counts.canceled,
        Outcome::Lost => &mut counts.lost,
    };
    *outcome += requests;
    counts.unreachable += if head.outcome == Outcome::UpstreamError && !was_sent { requests } else { 0 };
    if head.outcome == Outcome::UpstreamError && matches!(head.status, 400 | 413 | 422) {
        counts.invalid_requests += requests;
    }
    counts.retries += head.retries();
    counts.fallbacks += u64::from(head.used_fallback());
    counts.cache_hits += u64::from(head.cache == CacheStatus::Hit);
    counts.cache_misses += u64::from(head.cache == CacheStatus::Miss);
    if head.outcome == Outcome::Rejected {
        let code = head.error.as_ref().map_or("", |error| &*error.code).to_owned();
        cell.add_rejections(RejectionCause { code, limit: head.limit.as_deref().map(shared_limit) }, requests);
    }
}

fn record_durations(cell: &mut Measures, head: &LogHead, details: &LogDetails) {
    if head.last.is_some() {
        cell.queue_time.record(details.queue_us);
    }
    if head.outcome != Outcome::Success {
        return;
    }
    cell.latency.record(details.latency_us);
    if let Some(ttft_us) = details.ttft_us {
        cell.ttft.record(ttft_us);
    }
    let tokens = details.last.usage.output_tokens.min(TOKENS_MAX);
    if tokens > 0 && !matches!(head.cache, CacheStatus::Hit | CacheStatus::Replay) {
        let us = details.ttft_us.map_or(details.last.duration_us, |ttft_us| details.latency_us.saturating_sub(ttft_us));
        cell.counts.generated_tokens += tokens;
        cell.counts.generation_us = cell.counts.generation_us.saturating_add(us);
    }
}

/// Removes the ID from the limit of a session or an end user, because clients can create any number of them.
fn shared_limit(limit: &ReachedLimit) -> ReachedLimit {
    let mut shared = limit.clone();
    match limit.scope() {
        Some(Scope { kind: ScopeKind::Session, .. }) => {
            shared.owner = Scope { kind: ScopeKind::Session, id: [0; 16] }.into()
        }
        Some(scope) if scope.is_end_user() => shared.owner = Scope::end_user([0; 10]).into(),
        _ => {}
    }
    shared
}
