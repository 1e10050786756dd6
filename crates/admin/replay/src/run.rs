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
use store::usage::decisions::{ReachedLimit, ReachedLimitOwner};

/// The interval at which a request rechecks whether running requests have left enough of a quota.
const RECHECK_INTERVAL_US: u64 = 50_000;

/// The state of one replay.
#[derive(Debug)]
pub struct Run {
    group: SimulatedCluster,
    seats: Vec<EffectiveLimits>,
    far: FastPathQuotas,
    waiting: BTreeMap<WaitId, Box<PendingRequest>>,
    /// The number of waiting requests by node, pool and priority.
    depths: BTreeMap<(u64, PoolId, u8), usize>,
    /// The pending events, keyed by their time and a unique sequence number.
    timers: BTreeMap<(u64, u64), Timer>,
    next_timer: u64,
    tallies: Vec<Tally>,
    bindings: Option<LimitEffects>,
}

/// The results of a run.
#[derive(Debug)]
pub struct ReplayResult {
    /// The outcomes for each stream.
    pub tallies: Vec<Tally>,
    /// The effects of the limits, if the run tracked them.
    pub bindings: Option<LimitEffects>,
}

/// A party with its effective limits, cached for one version of the schedules and one count of tenants handed over to
/// the ledger.
#[derive(Debug)]
struct EffectiveLimits {
    party: StreamLimits,
    pool: PoolId,
    versions: Option<(u64, u64)>,
    tenants: Tenants,
    /// The indexes of the party's remaining tenants, which [`FastPathQuotas`] tracks.
    far: Rc<[usize]>,
    priority: Option<KeyPriority>,
}

/// A request that is waiting for a decision.
#[derive(Debug)]
struct PendingRequest {
    arrival: Arrival,
    /// The amount that the request currently tries to reserve.
    spend: Spend,
    priority: u8,
    /// Whether the request has waited for quota that other requests had reserved.
    was_held_up: bool,
    /// The tenants in [`FastPathQuotas`] that were omitted from the admission request.
    far: Option<Rc<[usize]>>,
    /// The key of the request's timeout in `timers`.
    timer: (u64, u64),
}

#[derive(Debug)]
struct Call {
    ticket: Ticket,
    used: Spend,
    stream: usize,
    /// The call's reservation in the quotas that are far from exhaustion.
    far: Option<(Rc<[usize]>, Spend)>,
}

#[derive(Debug)]
enum Timer {
    /// A call finishes.
    End(Box<Call>),
    /// A request reaches its maximum wait time.
    Timeout(WaitId),
    /// A request rechecks a quota.
    Look(Box<PendingRequest>, Scope, QuotaKind),
}

impl Run {
    /// Creates a run that starts at the wall-clock time `begins_us`. If `is_watched` is set, the run tracks the effects
    /// of each limit.
    pub fn new(setup: Setup, begins_us: u64, is_watched: bool) -> Self {
        Self {
            group: SimulatedCluster::new(setup, begins_us),
            seats: Vec::new(),
            far: FastPathQuotas::default(),
            waiting: BTreeMap::new(),
            depths: BTreeMap::new(),
            timers: BTreeMap::new(),
            next_timer: 0,
            tallies: Vec::new(),
            bindings: is_watched.then(LimitEffects::default),
        }
    }

    /// Registers the limits and priority of the next stream.
    pub fn add(&mut self, party: StreamLimits) {
        let pool = self.group.pool(&party.pool, party.pool_limits);
        party.tenants.iter().for_each(|own| self.group.register_tenant(own));
        let is_timed = |scope| self.group.state.time_rules().effective_limits(scope).is_some();
        for own in party.tenants.iter().filter(|own| self.group.setup.step_us > 0 && !is_timed(own.scope)) {
            self.far.add(own);
        }
        for before @ &PriorUsage { limits, kind, window, used } in &party.used_before {
            if limits.windows(self.group.state.windows()).get(kind) == window {
                self.far.add_prior_usage(before);
                let delta = i64::try_from(used).unwrap_or(i64::MAX);
                self.group.apply(vec![Op::AdjustQuota { limits, kind, delta, by: "".into() }]);
            }
        }
        self.bindings.iter_mut().for_each(|bindings| bindings.add(&party, pool));
        self.seats.push(EffectiveLimits {
            party,
            pool,
            versions: None,
            tenants: Tenants::default(),
            far: Rc::default(),
            priority: None,
        });
        self.tallies.push(Tally::default());
    }

    /// Replays the next batch of arrivals. The parties of their streams must already have been added.
    pub fn replay_batch(&mut self, batch: &Batch) {
        self.group.round_us = self.group.setup.guesses.round_us(batch.round_us);
        for arrival in &batch.arrivals {
            while self.step(arrival.at_us) {}
            self.group.now_us = self.group.now_us.max(arrival.at_us);
            let spend = arrival.size.reserved.into();
            self.request_admission(PendingRequest {
                arrival: *arrival,
                spend,
                priority: 0,
                was_held_up: false,
                far: None,
                timer: (0, 0),
            });
        }
    }

    /// Runs until every request has finished, and returns the results.
    pub fn finish(mut self) -> ReplayResult {
        while !self.timers.is_empty() && self.step(u64::MAX) {}
        ReplayResult { tallies: self.tallies, bindings: self.bindings }
    }

    /// Processes the next event. Returns `false` without doing anything if that event is later than `until_us`.
    fn step(&mut self, until_us: u64) -> bool {
        let of_group = self.group.next_us();
        let of_timer = self.timers.keys().next().map_or(u64::MAX, |timer| timer.0);
        if of_group.min(of_timer) > until_us {
            return false;
        }
        self.group.now_us = self.group.now_us.max(of_group.min(of_timer));
        if of_group < of_timer {
            self.group.step().into_iter().for_each(|(id, outcome)| self.handle_decision(id, outcome));
            return true;
        }
        match self.timers.pop_first().map(|(_, timer)| timer) {
            Some(Timer::End(call)) => {
                let Call { ticket, used, stream, far } = *call;
                far.into_iter().for_each(|(far, worst)| self.far.adjust_reserved(&far, worst, u64::saturating_sub));
                self.group.holder.settle(ticket, used);
                self.bindings.iter_mut().for_each(|bindings| bindings.record_finished(stream, self.group.now_us));
            }
            Some(Timer::Timeout(id)) => {
                self.group.holder.cancel_wait(id);
                self.stop_waiting(id).into_iter().for_each(|one| self.reject_for_pool(&one, None));
            }
            Some(Timer::Look(one, scope, kind)) => self.handle_shortfall(*one, scope, kind),
            None => {}
        }
        self.group.send();
        true
    }

    fn request_admission(&mut self, mut one: PendingRequest) {
        let arrival = &one.arrival;
        let last = self.group.setup.order.levels.saturating_sub(1);
        let seat = &mut self.seats[arrival.stream];
        seat.refresh(&self.group, &self.far);
        if arrival.is_inside && !seat.far.is_empty() {
            self.group.apply_if_any(self.far.hand_over_to_ledger(&seat.far, one.spend, self.group.state.windows()));
            seat.refresh(&self.group, &self.far);
        }
        one.far = (arrival.is_inside && !seat.far.is_empty()).then(|| seat.far.clone());
        one.priority = match Priority(arrival.priority) {
            Priority::BATCH => arrival.priority,
            _ => seat.priority.map_or(arrival.priority, |key| key.resolve(arrival.chosen_priority)).min(last),
        };
        let request = Request {
            pool: seat.pool,
            priority: Priority(one.priority),
            spend: one.spend,
            weight: arrival.size.prompt_tokens.saturating_add(one.spend.output_tokens.saturating_mul(2)),
            tenant: Some(seat.party.key),
            // Earlier requests skip tenant limits, because the caller's earlier usage is supplied separately.
            tenants: if arrival.is_inside { seat.tenants.clone() } else { Tenants::default() },
            replica: None,
        };
        let now = self.group.boot();
        match self.group.holder.admit(now, &request) {
            Decision::Go(ticket) => self.serve(&one, ticket, false),
            Decision::Wait(id) => self.wait(id, one, request.pool),
            Decision::Never { dimension, .. } => self.reject_for_pool(&one, Some(dimension)),
            Decision::NoPool => self.reject_for_pool(&one, None),
        }
        self.group.send();
    }

    fn wait(&mut self, id: WaitId, mut one: PendingRequest, pool: PoolId) {
        let depth = self.depths.entry((one.arrival.node, pool, one.priority)).or_default();
        if *depth >= self.group.setup.queue_depth + self.group.behind {
            self.group.holder.cancel_wait(id);
            return self.reject_for_pool(&one, None);
        }
        *depth += 1;
        one.far.iter().for_each(|far| self.far.adjust_reserved(far, one.spend, u64::saturating_add));
        one.timer = self.set_timer(one.arrival.at_us.saturating_add(one.arrival.wait_us_max), Timer::Timeout(id));
        self.bindings.iter_mut().for_each(|bindings| bindings.start_waiting(one.arrival.stream, self.group.now_us));
        self.waiting.insert(id, Box::new(one));
        self.group.waiting = self.waiting.len();
    }

    fn stop_waiting(&mut self, id: WaitId) -> Option<Box<PendingRequest>> {
        let one = self.waiting.remove(&id)?;
        self.group.waiting = self.waiting.len();
        self.timers.remove(&one.timer);
        one.far.iter().for_each(|far| self.far.adjust_reserved(far, one.spend, u64::saturating_sub));
        let place = (one.arrival.node, self.seats[one.arrival.stream].pool, one.priority);
        self.depths.entry(place).and_modify(|depth| *depth -= 1);
        self.bindings.iter_mut().for_each(|bindings| bindings.stop_waiting(one.arrival.stream));
        Some(one)
    }

    fn handle_decision(&mut self, id: WaitId, outcome: WaitOutcome) {
        let Some(one) = self.stop_waiting(id) else { return };
        match outcome {
            WaitOutcome::Granted { ticket, position, .. } => self.serve(&one, ticket, position.is_some()),
            WaitOutcome::Refused { scope, dimension: Dimension::Quota(kind), .. }
                if kind.unit() != QuotaUnit::Requests =>
            {
                self.handle_shortfall(*one, scope, kind);
            }
            WaitOutcome::Refused { scope, dimension, .. } => self.reject(&one, Some((scope.into(), dimension))),
        }
    }

    /// Handles a request whose worst-case usage does not fit in a quota. As in `api/src/quota_shortfall.rs`, the request
    /// reserves less, waits for running requests or is rejected.
    fn handle_shortfall(&mut self, mut one: PendingRequest, scope: Scope, kind: QuotaKind) {
        let size = one.arrival.size;
        let now_us = self.group.now_us;
        let limits = self.seats[one.arrival.stream].tenants.iter().find(|limits| limits.scope == scope);
        let room = limits.and_then(|limits| self.group.state.quota_headroom(limits, kind));
        let held = kind.units(one.spend);
        let needed = if kind.is_budget() { size.least_nano_usd } else { size.least_tokens };
        let is_late = now_us >= one.arrival.at_us.saturating_add(one.arrival.wait_us_max);
        let Some(room) = room.filter(|room| needed <= room.unused && !is_late) else {
            return self.reject(&one, Some((scope.into(), kind.dimension())));
        };
        let is_lower = needed < held && needed <= room.free();
        if is_lower || one.was_held_up && held <= room.free() {
            if is_lower && kind.is_budget() {
                one.spend.cost_nano_usd = needed;
            } else if is_lower {
                let tokens = one.spend.tokens.min(needed);
                let output_tokens = one.spend.output_tokens.min(tokens);
                one.spend = Spend { tokens, output_tokens, extra_tokens: needed - tokens, ..one.spend };
            }
            return self.request_admission(one);
        }
        self.set_timer(
            now_us + RECHECK_INTERVAL_US,
            Timer::Look(Box::new(PendingRequest { was_held_up: true, ..one }), scope, kind),
        );
    }

    fn serve(&mut self, one: &PendingRequest, ticket: Ticket, was_queued: bool) {
        let arrival = &one.arrival;
        let now_us = self.group.now_us;
        let wait_us = if was_queued || one.was_held_up { now_us.saturating_sub(arrival.at_us) } else { 0 };
        let (used, took_us) =
            self.group.setup.guesses.apply(arrival.used, arrival.took_us, arrival.leeway.unwrap_or_default());
        if arrival.is_inside {
            let tally = &mut self.tallies[arrival.stream];
            tally.charge(used);
            tally.guessed += u64::from(arrival.leeway.is_some());
            if arrival.is_first {
                tally.count_served(wait_us);
                let (permits, ..) = if was_queued {
                    self.group.holder.pool_holdings(self.seats[arrival.stream].pool)
                } else {
                    (0, 0, 0)
                };
                tally.met_permits += u64::from(permits > 0);
            }
        }
        let limit = if was_queued && arrival.is_inside { self.blocking_limit(one, None) } else { None };
        if let Some(bindings) = &mut self.bindings {
            let windows = self.group.state.windows();
            bindings.record_served(arrival, now_us, windows);
            limit.into_iter().for_each(|limit| bindings.record_limit_hit(limit, Some(wait_us), windows.day));
        }
        // Compensate for the leader learning of the call's end half a step late on average.
        let took_us = took_us.saturating_sub(self.group.step_us() / 2);
        if let Some(far) = &one.far {
            self.far.adjust_reserved(far, one.spend, u64::saturating_add);
            self.group.apply_if_any(self.far.charge(far, used, self.group.state.windows()));
        }
        let call = Call { ticket, used, stream: arrival.stream, far: one.far.clone().map(|far| (far, one.spend)) };
        self.set_timer(now_us.saturating_add(took_us), Timer::End(Box::new(call)));
    }

    fn reject_for_pool(&mut self, one: &PendingRequest, dimension: Option<Dimension>) {
        self.reject(one, self.blocking_limit(one, dimension));
    }

    fn reject(&mut self, one: &PendingRequest, limit: Option<(ReachedLimitOwner, Dimension)>) {
        if one.arrival.is_inside && one.arrival.is_first {
            let tally = &mut self.tallies[one.arrival.stream];
            tally.count_rejected();
            tally.met_permits += u64::from(matches!(limit, Some((_, Dimension::Concurrent))));
            if let (Some(bindings), Some(limit)) = (&mut self.bindings, limit) {
                bindings.record_limit_hit(limit, None, self.group.state.windows().day);
            }
        }
    }

    /// Returns the pool limit that is blocking a request, if the run tracks the effects of limits.
    fn blocking_limit(
        &self,
        one: &PendingRequest,
        dimension: Option<Dimension>,
    ) -> Option<(ReachedLimitOwner, Dimension)> {
        self.bindings.as_ref()?;
        let pool = self.group.state.pool(&self.seats[one.arrival.stream].party.pool, self.group.state.stamp())?;
        ReachedLimit::for_pool(&pool, dimension).map(|limit| (limit.of.clone(), limit.dimension()))
    }

    fn set_timer(&mut self, at_us: u64, timer: Timer) -> (u64, u64) {
        self.next_timer += 1;
        self.timers.insert((at_us, self.next_timer), timer);
        (at_us, self.next_timer)
    }
}

impl EffectiveLimits {
    /// Refreshes the effective limits and priority if the schedules have changed or tenants have been handed over to
    /// the ledger.
    fn refresh(&mut self, group: &SimulatedCluster, far: &FastPathQuotas) {
        let rules = group.state.time_rules();
        let versions = (rules.version(), far.handed_over);
        if self.versions.replace(versions) != Some(versions) {
            let in_force = self.party.tenants.iter().map(|own| rules.effective_limits(own.scope).unwrap_or(*own));
            let limited = in_force.filter(|limits| !limits.is_unlimited());
            self.far = limited.clone().filter_map(|limits| far.tenant_index(limits.scope)).collect();
            self.tenants = limited.filter(|limits| far.tenant_index(limits.scope).is_none()).collect();
            self.priority = self.party.priority.map(|priority| priority.with_rules(rules, self.party.key));
        }
    }
}
