//! Runs one replay of recorded requests. Each request arrives, waits and finishes as it would on a node, and the ledger
//! makes the decisions.

use crate::arrivals::{Arrival, Batch};
use crate::fast_path_quotas::FastPathQuotas;
use crate::limit_effects::LimitEffects;
use crate::simulated_cluster::{Setup, SimulatedCluster};
use crate::stream_limits::{KeyPriority, PriorUsage, StreamLimits};
use crate::tally::Tally;
use ledger::entry::{Op, Request};
use ledger::holder::{Decision, Ticket, WaitId, WaitOutcome};
use ledger::model::{Dimension, PoolId, Priority, QuotaKind, QuotaUnit, Scope, Spend, Tenants};
use std::collections::BTreeMap;
use std::rc::Rc;
use store::usage::request_log::{ReachedLimit, ReachedLimitOwner};

/// The interval at which a request that is blocked by other requests' quota reservations checks whether enough quota
/// has been released, in microseconds.
const RECHECK_INTERVAL_US: u64 = 50_000;

/// One replay of recorded requests through a simulated cluster, under one set of limits.
#[derive(Debug)]
pub struct Run {
    pub(crate) cluster: SimulatedCluster,
    streams: Vec<EffectiveLimits>,
    fast_path: FastPathQuotas,
    waiting: BTreeMap<WaitId, Box<PendingRequest>>,
    /// The number of queued requests for each `(node ID, model's pool ID, priority)`.
    depths: BTreeMap<(u64, PoolId, u8), usize>,
    /// The scheduled simulation events, keyed by `(due time in microseconds, sequence number)`. The sequence number
    /// keeps simultaneous events apart.
    timers: BTreeMap<(u64, u64), Timer>,
    next_timer: u64,
    tallies: Vec<Tally>,
    limit_effects: Option<LimitEffects>,
}

/// The results of replaying recorded requests under one set of limits.
#[derive(Debug)]
pub struct ReplayResult {
    /// The simulated outcomes for each stream (one caller's requests for one model), by stream index.
    pub tallies: Vec<Tally>,
    /// Statistics on how each limit affected requests. `None` unless the run was created with `tracks_effects`.
    pub limit_effects: Option<LimitEffects>,
}

/// The limits that apply to one caller's requests for one model in a replay. It contains the configured limits, and a
/// cached copy with the active schedules applied.
///
/// The copy is rebuilt when the schedules change, or when [`FastPathQuotas`] stops tracking a key, user or team.
#[derive(Debug)]
struct EffectiveLimits {
    base: StreamLimits,
    pool: PoolId,
    versions: Option<(u64, u64)>,
    tenants: Tenants,
    /// The indexes in [`FastPathQuotas`] of the caller's API key, user and team, for those whose quotas it tracks.
    /// Their limits are omitted from `tenants`, so that the simulated cluster does not check them too.
    fast_path_tenants: Rc<[usize]>,
    priority: Option<KeyPriority>,
}

/// A replayed request that is waiting to be admitted or rejected.
#[derive(Debug)]
struct PendingRequest {
    arrival: Arrival,
    /// The tokens and cost that the request is trying to reserve. The amount is lowered if the worst case does not fit
    /// in a quota.
    spend: Spend,
    priority: u8,
    /// Whether the request has waited for quota that other requests had reserved.
    waited_for_quota: bool,
    /// The indexes in [`FastPathQuotas`] of the request's API key, user and team, for those whose quotas it tracks. The
    /// simulated cluster does not check their limits when it admits the request.
    fast_path_tenants: Option<Rc<[usize]>>,
    /// The key in `Run::timers` of the event that rejects this request when its maximum wait time is reached.
    timer: (u64, u64),
}

#[derive(Debug)]
struct RunningRequest {
    ticket: Ticket,
    used: Spend,
    stream: usize,
    /// The quota that this request reserved in [`FastPathQuotas`], as `(indexes of the keys, users and teams, reserved
    /// amount)`, or `None` if it reserved nothing there. The reservation is released when the request finishes.
    fast_path_reservation: Option<(Rc<[usize]>, Spend)>,
}

#[derive(Debug)]
enum Timer {
    /// An admitted request finishes.
    End(Box<RunningRequest>),
    /// A request reaches its maximum wait time.
    Timeout(WaitId),
    /// A request that is waiting for quota checks again whether enough is available.
    RecheckQuota(Box<PendingRequest>, Scope, QuotaKind),
}

impl Run {
    /// Creates a replay that starts at the wall-clock time `start_us`. If `tracks_effects` is set, the replay also
    /// collects statistics on how many requests each limit delays or rejects.
    pub fn new(setup: Setup, start_us: u64, tracks_effects: bool) -> Self {
        Self {
            cluster: SimulatedCluster::new(setup, start_us),
            streams: Vec::new(),
            fast_path: FastPathQuotas::default(),
            waiting: BTreeMap::new(),
            depths: BTreeMap::new(),
            timers: BTreeMap::new(),
            next_timer: 0,
            tallies: Vec::new(),
            limit_effects: tracks_effects.then(LimitEffects::default),
        }
    }

    /// Registers the limits and priority of a stream (one caller's requests for one model). Streams must be added in
    /// index order.
    pub fn add_stream(&mut self, stream: StreamLimits) {
        let pool = self.cluster.ensure_pool(&stream.pool, stream.pool_limits);
        stream.tenants.iter().for_each(|tenant_limits| self.cluster.register_tenant(tenant_limits));
        let is_timed = |scope| self.cluster.state.time_rules().effective_limits(scope).is_some();
        for tenant_limits in stream
            .tenants
            .iter()
            .filter(|tenant_limits| self.cluster.setup.step_us > 0 && !is_timed(tenant_limits.scope))
        {
            self.fast_path.track_tenant(tenant_limits);
        }
        for before @ &PriorUsage { limits, kind, window, used } in &stream.prior_usage {
            if limits.windows(self.cluster.state.windows()).number_for(kind) == window {
                self.fast_path.add_prior_usage(before);
                let delta = i64::try_from(used).unwrap_or(i64::MAX);
                self.cluster.apply(vec![Op::AdjustQuota { limits, kind, delta, by: "".into() }]);
            }
        }
        self.limit_effects.iter_mut().for_each(|limit_effects| limit_effects.add_stream(&stream, pool));
        self.streams.push(EffectiveLimits {
            base: stream,
            pool,
            versions: None,
            tenants: Tenants::default(),
            fast_path_tenants: Rc::default(),
            priority: None,
        });
        self.tallies.push(Tally::default());
    }

    /// Replays the next batch of recorded requests. The limits for every (caller, model) pair in the batch must already
    /// have been registered with [`Self::add_stream`]. The rest of the batch is skipped once `is_abandoned` returns true.
    pub fn replay_batch(&mut self, batch: &Batch, is_abandoned: &dyn Fn() -> bool) {
        self.cluster.round_us = self.cluster.setup.estimate_bias.round_us(batch.round_us);
        for (index, arrival) in batch.arrivals.iter().enumerate().take_while(|_| !is_abandoned()) {
            while self.step(arrival.at_us) {}
            self.cluster.next_arrival_us = batch.arrivals.get(index + 1).map_or(0, |next| next.at_us);
            self.cluster.now_us = self.cluster.now_us.max(arrival.at_us);
            let spend = arrival.size.reserved.into();
            self.request_admission(PendingRequest {
                arrival: *arrival,
                spend,
                priority: 0,
                waited_for_quota: false,
                fast_path_tenants: None,
                timer: (0, 0),
            });
        }
    }

    /// Runs until every request has finished, and returns the results.
    pub fn finish(mut self) -> ReplayResult {
        while !self.timers.is_empty() && self.step(u64::MAX) {}
        ReplayResult { tallies: self.tallies, limit_effects: self.limit_effects }
    }

    /// Processes the next simulation event and returns `true`. Returns `false` without doing anything if that event is
    /// later than `until_us`.
    fn step(&mut self, until_us: u64) -> bool {
        let cluster_due = self.cluster.next_event_us();
        let timer_due = self.timers.keys().next().map_or(u64::MAX, |timer| timer.0);
        if cluster_due.min(timer_due) > until_us {
            return false;
        }
        self.cluster.now_us = self.cluster.now_us.max(cluster_due.min(timer_due));
        if cluster_due < timer_due {
            self.cluster.step().into_iter().for_each(|(id, outcome)| self.handle_decision(id, outcome));
            return true;
        }
        match self.timers.pop_first().map(|(_, timer)| timer) {
            Some(Timer::End(call)) => {
                let RunningRequest { ticket, used, stream, fast_path_reservation: fast_path } = *call;
                fast_path.into_iter().for_each(|(fast_path, max_usage)| {
                    self.fast_path.adjust_reserved(&fast_path, max_usage, u64::saturating_sub)
                });
                self.cluster.holder.settle(ticket, used);
                self.limit_effects
                    .iter_mut()
                    .for_each(|limit_effects| limit_effects.record_finished(stream, self.cluster.now_us));
            }
            Some(Timer::Timeout(id)) => {
                self.cluster.holder.cancel_wait(id);
                self.stop_waiting(id).into_iter().for_each(|pending| self.reject_for_pool(&pending, None));
            }
            Some(Timer::RecheckQuota(pending, scope, kind)) => self.handle_shortfall(*pending, scope, kind),
            None => {}
        }
        self.cluster.send_if_urgent();
        true
    }

    fn request_admission(&mut self, mut pending: PendingRequest) {
        let arrival = &pending.arrival;
        let last = self.cluster.setup.policy_config.levels.saturating_sub(1);
        let stream = &mut self.streams[arrival.stream];
        stream.refresh(&self.cluster, &self.fast_path);
        if arrival.is_in_period && !stream.fast_path_tenants.is_empty() {
            self.cluster.apply_if_any(self.fast_path.hand_over_to_ledger(
                &stream.fast_path_tenants,
                pending.spend,
                self.cluster.state.windows(),
            ));
            stream.refresh(&self.cluster, &self.fast_path);
        }
        pending.fast_path_tenants =
            (arrival.is_in_period && !stream.fast_path_tenants.is_empty()).then(|| stream.fast_path_tenants.clone());
        pending.priority = match Priority(arrival.priority) {
            Priority::BATCH => arrival.priority,
            _ => stream.priority.map_or(arrival.priority, |key| key.resolve(arrival.chosen_priority)).min(last),
        };
        let request = Request {
            pool: stream.pool,
            priority: Priority(pending.priority),
            spend: pending.spend,
            weight: arrival.size.prompt_tokens.saturating_add(pending.spend.output_tokens.saturating_mul(2)),
            tenant: Some(stream.base.key),
            // Earlier requests skip tenant limits, because the caller's earlier usage is supplied separately.
            tenants: if arrival.is_in_period { stream.tenants.clone() } else { Tenants::default() },
            replica: None,
        };
        let now = self.cluster.uptime();
        match self.cluster.holder.admit(now, &request) {
            Decision::Admit(ticket) => self.serve(&pending, ticket, false),
            Decision::Wait(id) => self.start_waiting(id, pending, request.pool),
            Decision::TooLarge { dimension, .. } => self.reject_for_pool(&pending, Some(dimension)),
            Decision::UnknownPool => self.reject_for_pool(&pending, None),
        }
        self.cluster.send_if_urgent();
    }

    fn start_waiting(&mut self, id: WaitId, mut pending: PendingRequest, pool: PoolId) {
        let depth = self.depths.entry((pending.arrival.node, pool, pending.priority)).or_default();
        if *depth >= self.cluster.setup.queue_depth + self.cluster.expected_departures {
            self.cluster.holder.cancel_wait(id);
            return self.reject_for_pool(&pending, None);
        }
        *depth += 1;
        pending
            .fast_path_tenants
            .iter()
            .for_each(|fast_path| self.fast_path.adjust_reserved(fast_path, pending.spend, u64::saturating_add));
        pending.timer =
            self.set_timer(pending.arrival.at_us.saturating_add(pending.arrival.wait_us_max), Timer::Timeout(id));
        self.limit_effects
            .iter_mut()
            .for_each(|limit_effects| limit_effects.start_waiting(pending.arrival.stream, self.cluster.now_us));
        self.waiting.insert(id, Box::new(pending));
        self.cluster.waiting = self.waiting.len();
    }

    fn stop_waiting(&mut self, id: WaitId) -> Option<Box<PendingRequest>> {
        let pending = self.waiting.remove(&id)?;
        self.cluster.waiting = self.waiting.len();
        self.timers.remove(&pending.timer);
        pending
            .fast_path_tenants
            .iter()
            .for_each(|fast_path| self.fast_path.adjust_reserved(fast_path, pending.spend, u64::saturating_sub));
        let depth_key = (pending.arrival.node, self.streams[pending.arrival.stream].pool, pending.priority);
        self.depths.entry(depth_key).and_modify(|depth| *depth -= 1);
        self.limit_effects.iter_mut().for_each(|limit_effects| limit_effects.stop_waiting(pending.arrival.stream));
        Some(pending)
    }

    fn handle_decision(&mut self, id: WaitId, outcome: WaitOutcome) {
        let Some(pending) = self.stop_waiting(id) else { return };
        match outcome {
            WaitOutcome::Granted { ticket, position, .. } => self.serve(&pending, ticket, position.is_some()),
            WaitOutcome::Rejected { scope, dimension: Dimension::Quota(kind), .. }
                if kind.unit() != QuotaUnit::Requests =>
            {
                self.handle_shortfall(*pending, scope, kind);
            }
            WaitOutcome::Rejected { scope, dimension, .. } => self.reject(&pending, Some((scope.into(), dimension))),
        }
    }

    /// Handles a request whose worst-case usage exceeds the remaining quota. The request retries with a smaller
    /// reservation, waits for running requests to release quota, or is rejected. This mirrors the production logic in
    /// `api/src/cost/quota_shortfall.rs`.
    fn handle_shortfall(&mut self, mut pending: PendingRequest, scope: Scope, kind: QuotaKind) {
        let size = pending.arrival.size;
        let now_us = self.cluster.now_us;
        let limits = self.streams[pending.arrival.stream].tenants.iter().find(|limits| limits.scope == scope);
        let headroom = limits.and_then(|limits| self.cluster.state.quota_headroom(limits, kind));
        let held = kind.units_for_request(pending.spend);
        let needed = if kind.is_budget() { size.min_nano_usd } else { size.min_tokens };
        let is_late = now_us >= pending.arrival.at_us.saturating_add(pending.arrival.wait_us_max);
        let Some(headroom) = headroom.filter(|headroom| needed <= headroom.unused && !is_late) else {
            return self.reject(&pending, Some((scope.into(), kind.dimension())));
        };
        let is_lower = needed < held && needed <= headroom.free();
        if is_lower || pending.waited_for_quota && held <= headroom.free() {
            if is_lower && kind.is_budget() {
                pending.spend.cost_nano_usd = needed;
            } else if is_lower {
                let tokens = pending.spend.tokens.min(needed);
                let output_tokens = pending.spend.output_tokens.min(tokens);
                pending.spend = Spend { tokens, output_tokens, extra_tokens: needed - tokens, ..pending.spend };
            }
            return self.request_admission(pending);
        }
        self.set_timer(
            now_us + RECHECK_INTERVAL_US,
            Timer::RecheckQuota(Box::new(PendingRequest { waited_for_quota: true, ..pending }), scope, kind),
        );
    }

    fn serve(&mut self, pending: &PendingRequest, ticket: Ticket, was_queued: bool) {
        let arrival = &pending.arrival;
        let now_us = self.cluster.now_us;
        let wait_us = if was_queued || pending.waited_for_quota { now_us.saturating_sub(arrival.at_us) } else { 0 };
        let (used, duration_us) = self.cluster.setup.estimate_bias.apply(
            arrival.used,
            arrival.duration_us,
            arrival.error_margin.unwrap_or_default(),
        );
        if arrival.is_in_period {
            let tally = &mut self.tallies[arrival.stream];
            tally.charge(used);
            tally.estimated += u64::from(arrival.error_margin.is_some());
            if arrival.is_first_attempt {
                tally.count_served(wait_us);
                let (permits, ..) = if was_queued {
                    self.cluster.holder.pool_holdings(self.streams[arrival.stream].pool)
                } else {
                    (0, 0, 0)
                };
                tally.concurrency_limited += u64::from(permits > 0);
            }
        }
        let limit = if was_queued && arrival.is_in_period { self.blocking_limit(pending, None) } else { None };
        if let Some(limit_effects) = &mut self.limit_effects {
            let windows = self.cluster.state.windows();
            limit_effects.record_served(arrival, now_us, windows);
            limit.into_iter().for_each(|limit| limit_effects.record_limit_hit(limit, Some(wait_us), windows.day));
        }
        // Compensate for the leader learning of the call's end half a step late on average.
        let duration_us = duration_us.saturating_sub(self.cluster.step_us() / 2);
        if let Some(fast_path) = &pending.fast_path_tenants {
            self.fast_path.adjust_reserved(fast_path, pending.spend, u64::saturating_add);
            self.cluster.apply_if_any(self.fast_path.charge(fast_path, used, self.cluster.state.windows()));
        }
        let call = RunningRequest {
            ticket,
            used,
            stream: arrival.stream,
            fast_path_reservation: pending.fast_path_tenants.clone().map(|fast_path| (fast_path, pending.spend)),
        };
        self.set_timer(now_us.saturating_add(duration_us), Timer::End(Box::new(call)));
    }

    fn reject_for_pool(&mut self, pending: &PendingRequest, dimension: Option<Dimension>) {
        self.reject(pending, self.blocking_limit(pending, dimension));
    }

    fn reject(&mut self, pending: &PendingRequest, limit: Option<(ReachedLimitOwner, Dimension)>) {
        if pending.arrival.is_in_period && pending.arrival.is_first_attempt {
            let tally = &mut self.tallies[pending.arrival.stream];
            tally.count_rejected();
            tally.concurrency_limited += u64::from(matches!(limit, Some((_, Dimension::Concurrent))));
            if let (Some(limit_effects), Some(limit)) = (&mut self.limit_effects, limit) {
                limit_effects.record_limit_hit(limit, None, self.cluster.state.windows().day);
            }
        }
    }

    /// Returns the owner and type of the model limit that is blocking `pending`. Returns `None` if there is none, or if
    /// the run does not track the effects of limits.
    fn blocking_limit(
        &self,
        pending: &PendingRequest,
        dimension: Option<Dimension>,
    ) -> Option<(ReachedLimitOwner, Dimension)> {
        self.limit_effects.as_ref()?;
        let pool =
            self.cluster.state.pool(&self.streams[pending.arrival.stream].base.pool, self.cluster.state.stamp())?;
        ReachedLimit::for_pool(&pool, dimension).map(|limit| (limit.owner.clone(), limit.dimension()))
    }

    fn set_timer(&mut self, at_us: u64, timer: Timer) -> (u64, u64) {
        self.next_timer += 1;
        self.timers.insert((at_us, self.next_timer), timer);
        (at_us, self.next_timer)
    }
}

impl EffectiveLimits {
    /// Recomputes the cached limits and priority if they are out of date. That happens when the schedules change, or
    /// when `fast_path` hands quota tracking for a key, user or team over to the cluster.
    fn refresh(&mut self, cluster: &SimulatedCluster, fast_path: &FastPathQuotas) {
        let rules = cluster.state.time_rules();
        let versions = (rules.version(), fast_path.handed_over);
        if self.versions.replace(versions) != Some(versions) {
            let effective = self.base.tenants.iter().map(|base| rules.effective_limits(base.scope).unwrap_or(*base));
            let limited = effective.filter(|limits| !limits.is_unlimited());
            self.fast_path_tenants =
                limited.clone().filter_map(|limits| fast_path.tenant_index(limits.scope)).collect();
            self.tenants = limited.filter(|limits| fast_path.tenant_index(limits.scope).is_none()).collect();
            self.priority = self.base.priority.map(|priority| priority.with_rules(rules, self.base.key));
        }
    }
}
