//! Converts recorded decisions into requests to replay in time order, and tallies their actual outcomes.

use crate::rounds::RoundEstimator;
use crate::tally::Tally;
use crate::usage_estimate::{ErrorMargin, PromptSizeStats, RequestFeatures, UsageStats};
use ledger::model::{Dimension, Priority, Scope, ScopeKind, Spend};
use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;
use store::team_tree::TeamLinks;
use store::usage::request_log::{AttemptEnd, CallerIds, Entry, Head, RequestSize, SLOT_US, Slot, WaitCause};

/// The minimum number of served requests from one caller to one model that is needed to estimate that caller's usage
/// from its own history. With fewer requests, estimates use the statistics of all callers of the model.
const CALLS_MIN: f64 = 10.0;

/// The traffic of one caller to one model, not to be confused with a streaming response. A replay groups recorded
/// requests into such streams when it applies limits and reports results.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Stream {
    /// The caller that sent the requests.
    pub caller: CallerIds,
    /// The model name that the client requested.
    pub model: Arc<str>,
    /// The name of the model's capacity pool, which is the set of rate and concurrency limits that requests for the
    /// model count against.
    pub pool: Arc<str>,
    /// The time at which the caller's team was last moved before these requests, in microseconds since the Unix epoch,
    /// or 0. A move starts a new stream, because it changes which limits apply and who can see the requests.
    pub since_us: u64,
}

/// One recorded request attempt, with the arrival time, size and usage that are needed to replay it against different
/// limits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Arrival {
    /// The time at which the request arrived, in microseconds since the Unix epoch.
    pub at_us: u64,
    /// The index of the request's [`Stream`], which identifies its caller and model.
    pub stream: usize,
    /// The ID of the node that originally received the request, which determines the queue that the request waits in.
    pub node: u64,
    /// The priority that the client explicitly requested, or `None` if the request used its API key's default priority.
    pub chosen_priority: Option<u8>,
    /// The effective priority that the request had when it was recorded.
    pub priority: u8,
    /// The maximum time that the request can wait in the queue before it is rejected, in microseconds.
    pub wait_us_max: u64,
    /// The tokens and cost that the request must reserve to be admitted.
    pub size: RequestSize,
    /// The usage that is charged if the request is served.
    pub used: Spend,
    /// The time that the upstream request takes if the request is served, in microseconds.
    pub duration_us: u64,
    /// The uncertainty of `used` and `duration_us`, which are estimates if the request was not served in production.
    /// `None` if they are recorded values.
    pub error_margin: Option<ErrorMargin>,
    /// Whether the request arrived within the period that is being analyzed. Requests from before that period are
    /// replayed only to fill the queues to a realistic level, and are not counted in the results.
    pub is_in_period: bool,
    /// Whether this is the first attempt of a client request. Only first attempts count toward the number of requests
    /// in the results. Retries and requests from batch jobs still use capacity and budget.
    pub is_first_attempt: bool,
}

/// The recorded requests of one time span, ready to be replayed.
#[derive(Clone, Debug, Default)]
pub struct Batch {
    /// The arrivals in time order.
    pub arrivals: Vec<Arrival>,
    /// The estimated time, in microseconds, that the Raft leader took to decide and commit one group of admission
    /// requests while these arrivals were recorded.
    pub round_us: u64,
}

/// The outcomes that the requests had in production, for comparison with the results of a replay.
#[derive(Clone, Debug, Default)]
pub struct RecordedOutcomes {
    /// Every combination of caller and model that occurred. `Arrival::stream` is an index into this list.
    pub streams: Vec<Stream>,
    /// The recorded outcomes for each entry of `streams`, in the same order.
    pub tallies: Vec<Tally>,
    /// The number of requests that were not served in production, so their usage and duration have to be estimated.
    pub estimated: u64,
    /// The number of requests that were not served in production and whose usage had to be estimated without any data,
    /// because no earlier response from the same model had been recorded.
    pub estimated_without_samples: u64,
    /// The number of requests that were rejected for a reason other than a model, key, user or team limit. These
    /// requests are not replayed.
    pub other_rejections: u64,
    /// The number of requests for a model without a price.
    pub unpriced: u64,
}

/// A reader that converts the log of recorded admission decisions into time-ordered batches of [`Arrival`]s for a
/// replay. The log is read in consecutive time intervals.
#[derive(Debug)]
pub struct ArrivalReader {
    /// The period to analyze, in microseconds since the Unix epoch.
    period: Range<u64>,
    tree: Arc<TeamLinks>,
    recorded: RecordedOutcomes,
    stream_indexes: HashMap<Stream, usize>,
    /// The usage statistics of each combination of caller and model. Each entry is paired with the index in
    /// `pool_stats` of the statistics for all callers of that model.
    stream_stats: Vec<(UsageStats, usize)>,
    pool_indexes: HashMap<Arc<str>, usize>,
    pool_stats: Vec<(UsageStats, PromptSizeStats)>,
    rounds: RoundEstimator,
    /// Requests that have been read but whose arrival time is after the end of the current batch. They are included in
    /// a later batch.
    deferred: Vec<Arrival>,
}

impl ArrivalReader {
    /// Creates a reader for the requests in the given wall-clock period.
    pub fn new(period: Range<u64>, tree: Arc<TeamLinks>) -> Self {
        Self {
            period,
            tree,
            recorded: RecordedOutcomes::default(),
            stream_indexes: HashMap::new(),
            stream_stats: Vec::new(),
            pool_indexes: HashMap::new(),
            pool_stats: Vec::new(),
            rounds: RoundEstimator::default(),
            deferred: Vec::new(),
        }
    }

    /// Returns the combinations of caller and model that have been read so far, in the order of their stream indexes.
    pub fn streams(&self) -> &[Stream] {
        &self.recorded.streams
    }

    /// Converts the admission decisions in `slots`, which are the next consecutive intervals of the decision log, into
    /// a batch of arrivals in time order. After the last interval, call this with an empty slice to get the remaining
    /// arrivals.
    pub fn next_batch(&mut self, slots: &[Slot]) -> Batch {
        let mut arrivals = std::mem::take(&mut self.deferred);
        slots.iter().for_each(|slot| self.read_slot(slot, &mut arrivals));
        arrivals.sort_by_cached_key(|arrival| arrival.at_us);
        let end_us = slots.last().map_or(u64::MAX, |slot| slot.start_us() + SLOT_US);
        self.deferred = arrivals.split_off(arrivals.partition_point(|arrival| arrival.at_us < end_us));
        Batch { arrivals, round_us: self.rounds.estimate_us() }
    }

    /// Consumes the reader and returns the outcomes that the requests had in production.
    pub fn finish(self) -> RecordedOutcomes {
        self.recorded
    }

    fn read_slot(&mut self, slot: &Slot, arrivals: &mut Vec<Arrival>) {
        let streams: Vec<_> = slot.heads.iter().map(|head| self.head_streams(slot, head)).collect();
        let stream_of = |entry: &Entry| {
            let started = streams[entry.head].iter().rfind(|(since_us, _)| *since_us <= entry.arrival_us());
            started.map(|(_, stream)| *stream)
        };
        for entry in &slot.entries {
            if let (Some(stream), Some(size), AttemptEnd::Sent(called)) =
                (stream_of(entry), &entry.details.size, &entry.details.end)
            {
                let (stream_stats, pool) = &mut self.stream_stats[stream];
                let (pool_stats, by_prompt) = &mut self.pool_stats[*pool];
                let price = slot.heads[entry.head].params.price;
                let features = RequestFeatures { size: *size, price, output_fraction: by_prompt.output_fraction(size) };
                stream_stats.record(&features, called);
                pool_stats.record(&features, called);
                by_prompt.record(size, stream_stats.relative_length(), called);
            }
        }
        let end_us = self.period.end;
        for request in slot.requests() {
            let mut is_first = true;
            for entry in request.iter().filter(|entry| entry.at_us < end_us) {
                let head = &slot.heads[entry.head];
                // A batch line retries until it is served. Its upstream request uses capacity and budget, but does not
                // count as a client request.
                let is_batch_line = head.params.priority == Priority::BATCH.0;
                is_first &= !is_batch_line;
                match (stream_of(entry), entry.details.size) {
                    _ if is_batch_line && !matches!(entry.details.end, AttemptEnd::Sent(_)) => {}
                    (Some(stream), Some(size)) if entry.details.end != AttemptEnd::ConnectFailed => {
                        self.push_arrivals((head, entry), (stream, size), is_first, arrivals);
                        is_first = false;
                    }
                    _ if is_first && head.rejection.is_some() && self.period.contains(&entry.at_us) => {
                        self.recorded.other_rejections += entry.details.request_count();
                    }
                    _ => {}
                }
            }
        }
    }

    /// Returns the [`Stream::since_us`] and the index of each stream that the requests with `head` in `slot` can have.
    fn head_streams(&mut self, slot: &Slot, head: &Head) -> Vec<(u64, usize)> {
        let starts = self.tree.placements(head.caller.team, slot.start_us()..slot.start_us() + SLOT_US);
        starts.into_iter().filter_map(|since_us| Some((since_us, self.stream_index(head, since_us)?))).collect()
    }

    /// Returns the index in `streams` of the (caller, model) pair in `head`, a recorded request's metadata, and adds
    /// the pair if it is new. Returns `None` if the request cannot be replayed, e.g. because it had no API key or was
    /// rejected for a reason other than a model, key, user or team limit.
    fn stream_index(&mut self, head: &Head, since_us: u64) -> Option<usize> {
        let limit = head.limit.as_deref();
        let is_owned = |scope: Scope| head.caller.limit_owner(scope).is_some() || is_ancestor(head, scope);
        let is_replayed = limit.is_some_and(|limit| limit.scope().is_none_or(is_owned));
        // A preview cannot change the limits of an MCP server or tool, so their rejections stay rejections.
        let is_tool_call = head.params.pool.as_deref().is_some_and(store::tool_limits::is_mcp_name);
        let is_replayed = is_replayed && !(is_tool_call && limit.is_some_and(|limit| limit.scope().is_none()));
        if head.caller.key.is_none() || head.rejection.is_some() && !is_replayed {
            return None;
        }
        let stream = Stream {
            caller: head.caller,
            model: head.params.model.clone()?,
            pool: head.params.pool.clone()?,
            since_us,
        };
        if let Some(index) = self.stream_indexes.get(&stream) {
            return Some(*index);
        }
        let index = self.stream_stats.len();
        let next_pool = self.pool_indexes.len();
        let pool = *self.pool_indexes.entry(stream.pool.clone()).or_insert(next_pool);
        self.pool_stats.resize_with(self.pool_indexes.len(), Default::default);
        self.stream_stats.push((UsageStats::default(), pool));
        self.recorded.tallies.push(Tally::default());
        self.recorded.streams.push(stream.clone());
        self.stream_indexes.insert(stream, index);
        Some(index)
    }

    fn push_arrivals(
        &mut self,
        (head, entry): (&Head, &Entry),
        (stream, size): (usize, RequestSize),
        is_first: bool,
        arrivals: &mut Vec<Arrival>,
    ) {
        let facts = &entry.details;
        let terms = &head.params;
        let is_in_period = self.period.contains(&entry.at_us);
        if facts.wait.cause == WaitCause::Leader {
            self.rounds.waits_us.push(facts.wait.us);
        }
        let (stream_stats, pool) = &self.stream_stats[stream];
        if let AttemptEnd::Sent(called) = facts.end {
            let admitted_us = entry.at_us.saturating_add(facts.wait.us);
            self.rounds.ends.push((*pool, admitted_us.saturating_add(called.duration_us)));
            if head.limit.as_ref().is_some_and(|limit| limit.dimension() == Dimension::Concurrent) {
                self.rounds.grants.push(((*pool, admitted_us), entry.at_us));
            }
        }
        let (pool_stats, by_prompt) = &self.pool_stats[*pool];
        let stats = if stream_stats.has_samples(CALLS_MIN) { stream_stats } else { pool_stats };
        let ((used, duration_us), error_margin) = match facts.end {
            AttemptEnd::Sent(called) => ((called.charged.into(), called.duration_us), None),
            _ => {
                let output_fraction = by_prompt.output_fraction(&size) * stats.shrinkage_factor(pool_stats);
                let features = RequestFeatures { size, price: terms.price, output_fraction };
                (stats.estimate(&features), Some(stats.error_margin(&features)))
            }
        };
        let arrival = Arrival {
            at_us: entry.at_us,
            stream,
            node: entry.node,
            chosen_priority: terms.chose_priority.then_some(terms.priority),
            priority: terms.priority,
            // Assume that a client that disconnected would give up after the same wait again.
            wait_us_max: if facts.end == AttemptEnd::ClientDisconnected {
                facts.wait.us
            } else {
                terms.wait_ms_max.saturating_mul(1_000)
            },
            size,
            used,
            duration_us,
            error_margin,
            is_in_period,
            is_first_attempt: is_first,
        };
        arrivals.push(arrival);
        if let AttemptEnd::Rejected(flood) = facts.end {
            let spread =
                |nth: u64| Arrival { at_us: entry.at_us + flood.repeats_within_us * nth / flood.repeats, ..arrival };
            arrivals.extend((1..=flood.repeats).map(spread));
        }
        if !is_in_period {
            return;
        }
        let recorded = &mut self.recorded;
        let count = if is_first { facts.request_count() } else { 0 };
        recorded.unpriced += if terms.price.is_none() { count } else { 0 };
        let tally = &mut recorded.tallies[stream];
        if matches!(facts.end, AttemptEnd::Sent(_)) {
            (0..count).for_each(|_| tally.count_served(facts.queued_us()));
            tally.charge(used);
        } else {
            (0..count).for_each(|_| tally.count_rejected());
            recorded.estimated += count;
            recorded.estimated_without_samples += if stats.has_samples(1.0) { 0 } else { count };
        }
    }
}

/// Returns whether a limit that none of the caller's own tenants has belongs to a team above the caller's team. MCP
/// servers and the marketplace's free tier also have the kind of a team.
fn is_ancestor(head: &Head, limit: Scope) -> bool {
    let is_team = limit.kind == ScopeKind::Team && !limit.is_mcp() && !limit.id.starts_with(b"marketplace/");
    is_team && head.caller.team.is_some()
}
