//! Converts recorded decisions into requests to replay in time order, and tallies their actual outcomes.

use crate::rounds::Rounds;
use crate::tally::Tally;
use crate::usage_estimate::{ErrorMargin, PromptSizeStats, RequestFeatures, UsageStats};
use ledger::model::{Dimension, Priority, Spend};
use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;
use store::usage::decisions::{AttemptEnd, CallerIds, Entry, Head, RequestSize, SLOT_US, Slot, WaitCause};

/// The number of calls from which a stream's own statistics are used instead of the statistics of the whole model.
const CALLS_MIN: f64 = 10.0;

/// The requests of one caller for one model.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Stream {
    /// The caller that sent the requests.
    pub caller: CallerIds,
    /// The model name that the client requested.
    pub model: Arc<str>,
    /// The label of the model's pool.
    pub pool: Arc<str>,
}

/// A request for capacity in a replay.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Arrival {
    /// The wall-clock time of arrival.
    pub at_us: u64,
    /// The index of the request's stream.
    pub stream: usize,
    /// The node on which the request is queued.
    pub node: u64,
    /// The priority that the request specified, if any.
    pub chosen_priority: Option<u8>,
    /// The priority that the request actually had.
    pub priority: u8,
    /// The maximum time that the request can wait.
    pub wait_us_max: u64,
    /// The capacity that the request needs.
    pub size: RequestSize,
    /// The usage that is charged if the request is served.
    pub used: Spend,
    /// The duration of the request if it is served.
    pub duration_us: u64,
    /// The uncertainty of `used` and `duration_us`, if they are estimates because the request was never served.
    pub error_margin: Option<ErrorMargin>,
    /// Whether the request is within the analyzed period. Earlier requests only fill the pools' queues.
    pub is_in_period: bool,
    /// Whether this is the first attempt of its request. Retries and batch lines use capacity and budget, but are not
    /// counted as requests.
    pub is_first_attempt: bool,
}

/// The arrivals during one span of time.
#[derive(Clone, Debug, Default)]
pub struct Batch {
    /// The arrivals in time order.
    pub arrivals: Vec<Arrival>,
    /// The duration of a leader round during this span.
    pub round_us: u64,
}

/// The actual outcomes of the replayed requests.
#[derive(Clone, Debug, Default)]
pub struct RecordedOutcomes {
    /// All streams, in index order.
    pub streams: Vec<Stream>,
    /// The outcomes for each stream.
    pub tallies: Vec<Tally>,
    /// The number of requests that were not served, and whose responses are therefore estimated.
    pub estimated: u64,
    /// The number of estimated requests for a model for which no response had been observed.
    pub estimated_without_samples: u64,
    /// The number of requests that were rejected for a reason other than a model, key, user or team limit. These
    /// requests are not replayed.
    pub other_rejections: u64,
    /// The number of requests for a model without a price.
    pub unpriced: u64,
}

/// A reader that converts consecutive slots of recorded decisions into arrivals.
#[derive(Debug)]
pub struct Arrivals {
    /// The analyzed period.
    period: Range<u64>,
    recorded: RecordedOutcomes,
    stream_indexes: HashMap<Stream, usize>,
    /// For each stream, its usage statistics and the index of its pool's statistics.
    stream_stats: Vec<(UsageStats, usize)>,
    pool_indexes: HashMap<Arc<str>, usize>,
    pool_stats: Vec<(UsageStats, PromptSizeStats)>,
    rounds: Rounds,
    /// The attempts that arrive after the slots that have been read so far.
    deferred: Vec<Arrival>,
}

impl Arrivals {
    /// Creates a reader for the requests in the given wall-clock period.
    pub fn new(period: Range<u64>) -> Self {
        Self {
            period,
            recorded: RecordedOutcomes::default(),
            stream_indexes: HashMap::new(),
            stream_stats: Vec::new(),
            pool_indexes: HashMap::new(),
            pool_stats: Vec::new(),
            rounds: Rounds::default(),
            deferred: Vec::new(),
        }
    }

    /// Returns the streams that have been seen so far.
    pub fn streams(&self) -> &[Stream] {
        &self.recorded.streams
    }

    /// Reads the next slots and returns their arrivals. If `slots` is empty, returns all remaining arrivals.
    pub fn batch(&mut self, slots: &[Slot]) -> Batch {
        let mut arrivals = std::mem::take(&mut self.deferred);
        slots.iter().for_each(|slot| self.read(slot, &mut arrivals));
        arrivals.sort_by_cached_key(|arrival| arrival.at_us);
        let end_us = slots.last().map_or(u64::MAX, |slot| slot.start_us() + SLOT_US);
        self.deferred = arrivals.split_off(arrivals.partition_point(|arrival| arrival.at_us < end_us));
        Batch { arrivals, round_us: self.rounds.estimate_us() }
    }

    /// Consumes the reader and returns the actual outcomes.
    pub fn finish(self) -> RecordedOutcomes {
        self.recorded
    }

    fn read(&mut self, slot: &Slot, arrivals: &mut Vec<Arrival>) {
        let streams: Vec<Option<usize>> = slot.heads.iter().map(|head| self.stream(head)).collect();
        for entry in &slot.entries {
            if let (Some(stream), Some(size), AttemptEnd::Sent(called)) =
                (streams[entry.head], &entry.details.size, &entry.details.end)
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
                match (streams[entry.head], entry.details.size) {
                    _ if is_batch_line && !matches!(entry.details.end, AttemptEnd::Sent(_)) => {}
                    (Some(stream), Some(size)) if entry.details.end != AttemptEnd::ConnectFailed => {
                        self.push_arrivals((head, entry), (stream, size), is_first, arrivals);
                        is_first = false;
                    }
                    _ if is_first && head.rejection.is_some() && self.period.contains(&entry.at_us) => {
                        self.recorded.other_rejections += entry.details.count();
                    }
                    _ => {}
                }
            }
        }
    }

    /// Returns the index of the stream for `head`, adding the stream if it is new. Returns `None` if the decisions
    /// cannot be replayed.
    fn stream(&mut self, head: &Head) -> Option<usize> {
        let limit = head.limit.as_deref();
        let is_replayed =
            limit.is_some_and(|limit| limit.scope().is_none_or(|scope| head.caller.limit_owner(scope).is_some()));
        if head.caller.key.is_none() || head.rejection.is_some() && !is_replayed {
            return None;
        }
        let stream = Stream { caller: head.caller, model: head.params.model.clone()?, pool: head.params.pool.clone()? };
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
        let count = if is_first { facts.count() } else { 0 };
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
