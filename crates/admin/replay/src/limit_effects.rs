//! Tracks the effect of each limit in a run: its peak utilization, the days on which it delays or rejects requests, and
//! which keys wait behind which other keys.

use crate::arrivals::Arrival;
use crate::stream_limits::StreamLimits;
use ledger::model::{Dimension, LocalClock, PoolId, PoolLimits, QuotaKind, Scope, TenantLimits, Windows};
use std::collections::BTreeMap;
use store::usage::request_log::{ReachedLimit, ReachedLimitOwner, dimension_number};

const MINUTE_US: u64 = 60_000_000;
const RATES: [Dimension; 4] = [Dimension::Tokens, Dimension::Requests, Dimension::InputTokens, Dimension::OutputTokens];

/// The time that an API key must have been waiting before it counts as queued behind other requests, in microseconds.
/// Shorter waits are attributed to the latency of the Raft leader.
const WAIT_THRESHOLD_US: u64 = 50_000;
/// The average number of `waited_behind` counters that may be updated each time a request starts or finishes. There is
/// one counter per queued API key. If more keys are queued, only a sample of the starts and finishes is counted, to
/// keep the replay fast.
const KEYS_PER_REQUEST: u64 = 16;

/// Statistics on how each limit affected the requests in a replay, and on which API keys waited behind which others.
#[derive(Debug, Default)]
pub struct LimitEffects {
    /// The statistics of each limit that applied to at least one request.
    pub limits: Vec<LimitStats>,
    /// Measures which API keys delay each other. For each `(waiting key, other key)` pair, counts the other key's
    /// requests that started or finished while the waiting key was queued for the same model.
    pub waited_behind: BTreeMap<(Scope, Scope), u64>,
    limit_indexes: BTreeMap<(ReachedLimitOwner, u8), usize>,
    /// One `(API key, model's pool ID, indexes into limits)` entry for each combination of caller and model. The
    /// indexes identify the limits that apply to that combination.
    streams: Vec<(Scope, PoolId, Vec<usize>)>,
    /// The API keys that have queued requests, by the pool ID of the model. Each value is `(number of queued requests,
    /// time at which the key started waiting in microseconds)`.
    waiting: BTreeMap<PoolId, BTreeMap<Scope, (u64, u64)>>,
    contention_events: u64,
}

/// Statistics for one limit during a replay: its peak usage, and how many requests it delayed or rejected.
#[derive(Clone, Debug)]
pub struct LimitStats {
    /// The limit that these statistics describe: its owner, its type and its configured value, ignoring any schedule
    /// that overrides the value.
    pub limit: ReachedLimit,
    /// The highest usage during the replay, in the limit's unit. It is the number of concurrent requests for a
    /// concurrency limit, the usage in one minute for a rate limit, and the usage in one period for a quota.
    pub peak: u64,
    /// The number of requests that the limit rejected.
    pub rejected: u64,
    /// The number of requests that waited for the limit and were then served.
    pub waited: u64,
    /// The total time that served requests waited for this limit, in microseconds.
    pub wait_us: u64,
    /// The number of days on which the limit rejected or delayed a request.
    pub days_hit: u64,
    /// The number of days on which the limit applied to any request.
    pub days_used: u64,
    last_days: [u64; 2],
    clock: Option<LocalClock>,
    window: u64,
    window_usage: u64,
}

impl LimitStats {
    /// Returns the peak usage as a percentage of the limit.
    pub fn peak_percent(&self) -> u64 {
        let max = u128::from(self.limit.max);
        let per_us = u128::from(self.limit.per_us);
        let max = (max * u128::from(MINUTE_US)).checked_div(per_us).unwrap_or(max);
        u64::try_from((u128::from(self.peak) * 100).div_ceil(max.max(1))).unwrap_or(u64::MAX)
    }

    fn record_day(&mut self, day: u64, was_hit: bool) {
        self.days_used += u64::from(std::mem::replace(&mut self.last_days[0], day) != day);
        self.days_hit += u64::from(was_hit && std::mem::replace(&mut self.last_days[1], day) != day);
    }

    fn record_usage(&mut self, window: u64, amount: u64) {
        let before = if std::mem::replace(&mut self.window, window) == window { self.window_usage } else { 0 };
        self.window_usage = before.saturating_add(amount);
        self.peak = self.peak.max(self.window_usage);
    }

    fn quota_window(&self, kind: QuotaKind, windows: Windows) -> u64 {
        self.clock.map_or(windows, |clock| windows.with_offset(clock.ahead)).number_for(kind)
    }
}

impl LimitEffects {
    pub(crate) fn add_stream(&mut self, stream: &StreamLimits, pool: PoolId) {
        // A pool has the same types of limits as a tenant, except for quotas.
        let PoolLimits { tokens, requests, concurrent, input_tokens, output_tokens } = stream.pool_limits;
        let none = TenantLimits::unlimited(stream.key, 0);
        let of_pool = TenantLimits { requests, tokens, concurrent, input_tokens, output_tokens, ..none };
        let owners = stream.tenants.iter().map(|limits| (limits.scope.into(), limits));
        let mut indexes = Vec::new();
        for (owner, limits) in owners.chain([(ReachedLimitOwner::Pool(stream.pool.clone()), &of_pool)]) {
            let quotas = limits.quotas.iter().filter(|(_, limit)| !limit.soft).map(|(kind, _)| kind.dimension());
            for dimension in RATES.into_iter().chain([Dimension::Concurrent]).chain(quotas) {
                let mut limit = ReachedLimit::for_tenant(limits, dimension);
                limit.owner = owner.clone();
                if limit.max > 0 {
                    indexes.push(self.limit_index(limit, limits.clock));
                }
            }
        }
        for before in &stream.prior_usage {
            if let Some(index) =
                self.limit_indexes.get(&(before.limits.scope.into(), dimension_number(before.kind.dimension())))
            {
                self.limits[*index].record_usage(before.window, before.used);
            }
        }
        self.streams.push((stream.key, pool, indexes));
    }

    fn limit_index(&mut self, limit: ReachedLimit, clock: Option<LocalClock>) -> usize {
        *self.limit_indexes.entry((limit.owner.clone(), dimension_number(limit.dimension()))).or_insert_with(|| {
            self.limits.push(LimitStats {
                limit,
                peak: 0,
                rejected: 0,
                waited: 0,
                wait_us: 0,
                days_hit: 0,
                days_used: 0,
                last_days: [0; 2],
                clock,
                window: 0,
                window_usage: 0,
            });
            self.limits.len() - 1
        })
    }

    pub(crate) fn record_served(&mut self, arrival: &Arrival, now_us: u64, windows: Windows) {
        for index in &self.streams[arrival.stream].2 {
            let usage = &mut self.limits[*index];
            match usage.limit.dimension() {
                Dimension::Quota(_) if !arrival.is_in_period => {}
                Dimension::Concurrent => usage.record_usage(0, 1),
                Dimension::Quota(kind) => {
                    usage.record_usage(usage.quota_window(kind, windows), kind.units_for_request(arrival.used))
                }
                rate => {
                    usage.record_usage(now_us / MINUTE_US, arrival.used.rates(1)[usize::from(dimension_number(rate))])
                }
            }
            if arrival.is_in_period {
                usage.record_day(windows.day, false);
            }
        }
        self.record_contention(arrival.stream, now_us);
    }

    pub(crate) fn record_finished(&mut self, stream: usize, now_us: u64) {
        for index in &self.streams[stream].2 {
            let usage = &mut self.limits[*index];
            usage.window_usage -= u64::from(usage.limit.dimension() == Dimension::Concurrent);
        }
        self.record_contention(stream, now_us);
    }

    /// Records that a limit delayed a request by `wait_us`, or rejected it if `wait_us` is `None`.
    pub(crate) fn record_limit_hit(
        &mut self,
        (owner, dimension): (ReachedLimitOwner, Dimension),
        wait_us: Option<u64>,
        day: u64,
    ) {
        // A limit that only a schedule sets has not been registered yet.
        let index = self.limit_index(ReachedLimit::unknown(owner, dimension), None);
        let usage = &mut self.limits[index];
        match wait_us {
            Some(wait_us) => (usage.waited, usage.wait_us) = (usage.waited + 1, usage.wait_us.saturating_add(wait_us)),
            None => usage.rejected += 1,
        }
        usage.record_day(day, true);
    }

    pub(crate) fn start_waiting(&mut self, stream: usize, now_us: u64) {
        let (key, pool, _) = self.streams[stream];
        self.waiting.entry(pool).or_default().entry(key).or_insert((0, now_us)).0 += 1;
    }

    pub(crate) fn stop_waiting(&mut self, stream: usize) {
        let (key, pool, _) = self.streams[stream];
        let Some(keys) = self.waiting.get_mut(&pool) else { return };
        match keys.get_mut(&key) {
            Some((count, _)) if *count > 1 => *count -= 1,
            _ => drop(keys.remove(&key)),
        }
    }

    /// Updates `waited_behind` when a request starts or finishes. Every API key that is queued for the same model is
    /// counted as having waited behind the request's key. `stream` is the index of the request's (caller, model) pair.
    fn record_contention(&mut self, stream: usize, now_us: u64) {
        let (key, pool, _) = self.streams[stream];
        let Some(keys) = self.waiting.get(&pool).filter(|keys| !keys.is_empty()) else { return };
        let every = (keys.len() as u64).div_ceil(KEYS_PER_REQUEST);
        self.contention_events += 1;
        if self.contention_events.is_multiple_of(every) {
            for (waiter, _) in keys.iter().filter(|(_, (_, since_us))| now_us > since_us + WAIT_THRESHOLD_US) {
                *self.waited_behind.entry((*waiter, key)).or_default() += every;
            }
        }
    }
}
