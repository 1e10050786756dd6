//! Placement of queued requests on replicas.
//!
//! The request is chosen first, by the teams' capacity guarantees and by priority. The replica is then chosen from the
//! replicas with free capacity, by its load and by the number of uncached prompt tokens that it would have to process.

use super::Config;
use super::grants::Forecast;
use super::queue::{Queue, Waiter};
use crate::entry::{ReplicaId, ReplicaNeed};
use crate::model::{PoolId, Scope};
use crate::state::{ReplicaCapacity, ReplicaRow, ReplicaSet, RequestKey, State};
use crate::time::BootTime;
use std::collections::{BTreeMap, BTreeSet};

/// The load penalty for each request that is running on a replica, expressed as an equivalent number of prompt tokens.
/// It is added to the uncached prompt tokens when choosing the cheapest replica.
const RUNNING_TOKENS: u64 = 64;

/// The maximum number of queued requests that the leader skips while planning one log entry. A request is skipped if it
/// is better off waiting for a busy replica that has its prompt cached.
const SKIPPED_MAX: usize = 128;

/// Chooses replicas for one model's queued requests, using a prediction of each replica's free capacity. The prediction
/// is only advisory, because the ledger checks every placement again.
pub(super) struct Placer<'a> {
    set: &'a ReplicaSet,
    replicas: BTreeMap<ReplicaId, Candidate<'a>>,
    teams: BTreeMap<Scope, TeamUsage>,
}

/// A ready replica that requests can be placed on.
struct Candidate<'a> {
    row: &'a ReplicaRow,
    capacity: ReplicaCapacity,
    lead: u64,
}

/// A team's guaranteed share and current usage.
#[derive(Default)]
struct TeamUsage {
    percent: u64,
    running: u64,
    held_tokens: u64,
}

/// The placement decision for the next request.
enum PlacementChoice {
    Place(ReplicaId),
    /// The request waits for the given busy replica, because that replica has its prompt cached. Other requests can be
    /// placed on other replicas in the meantime.
    WaitFor(ReplicaId),
    /// No replica has capacity for the request. The request and all requests behind it wait until enough capacity is
    /// free.
    Full,
}

impl<'a> Placer<'a> {
    /// Creates a `Placer` from the current load of the replicas of `pool`, treating the requests in `ended` as already
    /// complete. Returns `None` if the pool has no replicas.
    pub(super) fn new(state: &'a State, pool: PoolId, ended: &BTreeSet<RequestKey>) -> Option<Self> {
        let set = state.replicas.sets.get(&pool)?;
        let candidate = |row: &'a ReplicaRow| Candidate { row, capacity: row.capacity(&set.terms), lead: row.lead };
        let mut replicas: BTreeMap<_, _> = set.ready_replicas().map(|(id, row)| (id, candidate(row))).collect();
        for key in ended {
            let of_pool = state.replicas.placed.get(key).filter(|(placed_pool, _)| *placed_pool == pool);
            let Some(replica) = of_pool.and_then(|(_, id)| replicas.get_mut(id)) else { continue };
            replica
                .row
                .placements
                .get(key)
                .into_iter()
                .for_each(|placement| replica.capacity.remove(placement.held_tokens));
        }
        let guaranteed = set.guaranteed_percents(state.windows().quarter).into_iter();
        let teams = guaranteed.map(|(team, percent)| (team, TeamUsage { percent, ..TeamUsage::default() })).collect();
        let mut placer = Self { set, replicas, teams };
        if !placer.teams.is_empty() {
            let running =
                set.ready_replicas().flat_map(|(_, row)| &row.placements).filter(|(key, _)| !ended.contains(key));
            running.for_each(|(_, placement)| placer.add_team_usage(placement.team, placement.held_tokens));
        }
        Some(placer)
    }

    /// Removes up to `max_requests` requests that can start now from the queue, and returns each with the replica that
    /// was chosen for it.
    pub(super) fn place_requests(
        mut self,
        queue: &mut Queue,
        (now, config): (BootTime, &Config),
        forecast: &mut Forecast<'_>,
        max_requests: usize,
    ) -> Vec<(Waiter, ReplicaId)> {
        let mut served = Vec::new();
        let mut skipped = Vec::new();
        while served.len() < max_requests {
            let guaranteed = self.next_guaranteed_waiter(queue);
            let Some(next) = guaranteed.or_else(|| queue.head(config)) else { break };
            let Some(need) = next.request.replica.clone() else { break };
            let node = next.node;
            let seq = next.seq;
            let is_owed = guaranteed.is_some();
            match self.choose_replica(next, &need, now, is_owed || skipped.len() >= SKIPPED_MAX) {
                PlacementChoice::Full => break,
                PlacementChoice::Place(_) if forecast.should_defer(&next.request) => break,
                PlacementChoice::Place(_) if !forecast.try_take(next.request.pool, next.request.spend) => break,
                PlacementChoice::Place(id) => {
                    self.record_placement(id, &need);
                    self.add_team_usage(need.team, need.tokens());
                    let waiter = if is_owed { queue.remove(node, seq) } else { queue.pop(config) };
                    served.extend(waiter.map(|waiter| (waiter, id)));
                }
                // Keep the capacity that becomes free on that replica for this request.
                PlacementChoice::WaitFor(id) => {
                    self.record_placement(id, &need);
                    skipped.extend(queue.remove(node, seq));
                }
            }
        }
        for waiter in skipped {
            queue.push(Waiter { yielding_since: waiter.yielding_since.or(Some(now)), ..waiter });
        }
        served
    }

    /// Returns the next queued request of the team that is furthest below its guaranteed share of the replicas'
    /// capacity. Returns `None` if no team that is below its guarantee has a queued request.
    fn next_guaranteed_waiter<'q>(&self, queue: &'q Queue) -> Option<&'q Waiter> {
        if self.teams.is_empty() {
            return None;
        }
        let capacities = || self.replicas.values().map(|replica| replica.capacity);
        let slots: u64 = capacities().map(|capacity| capacity.slots).sum();
        let kv_tokens: Option<u64> = capacities().map(|capacity| capacity.kv_tokens).sum();
        let below = self.teams.iter().filter_map(|(&team, used)| {
            let memory_usage = kv_tokens.map_or(0, |total| used.held_tokens * 10_000 / total.max(1));
            let percent_of_part = (used.running * 10_000 / slots.max(1)).max(memory_usage) / used.percent.max(1);
            Some((percent_of_part, queue.first_of_team(team).filter(|_| percent_of_part < 100)?))
        });
        below.min_by_key(|(used, _)| *used).map(|(_, waiter)| waiter)
    }

    fn choose_replica(&self, waiter: &Waiter, need: &ReplicaNeed, now: BootTime, goes_first: bool) -> PlacementChoice {
        let has_others = self.replicas.keys().any(|id| !need.avoided.contains(id));
        let allowed = self.replicas.iter().filter(|(id, _)| !has_others || !need.avoided.contains(id));
        let mut free = None;
        let mut full = None;
        for (&id, replica) in allowed {
            let uncached = need.prompt_tokens - replica.row.cached_tokens(need);
            // Balance the replicas with conversations that are new to them, because those are the cheapest to move.
            let lead = if need.continues && uncached * 2 < need.prompt_tokens { 0 } else { replica.lead / 2 };
            let cost = (uncached.saturating_add(replica.capacity.running * RUNNING_TOKENS + lead), id, uncached);
            let best = if replica.capacity.can_admit(need.tokens()) { &mut free } else { &mut full };
            *best = Some(best.map_or(cost, |known: (u64, ReplicaId, u64)| known.min(cost)));
        }
        let Some((cost, id, uncached)) = free else { return PlacementChoice::Full };
        let Some((_, warm, warm_uncached)) = full.filter(|&(warm_cost, ..)| warm_cost < cost && !goes_first) else {
            return PlacementChoice::Place(id);
        };
        // Reprocessing a prompt also delays the replica's other requests. The lower this request's priority, the more
        // their delay counts.
        let others = self.replicas[&id].capacity.running * u64::from(waiter.request.priority.0.min(8)) / 8;
        let saved_us = self.set.terms.prefill_us(uncached.saturating_sub(warm_uncached)).saturating_mul(1 + others);
        let passed_us = waiter.yielding_since.map_or(0, |since| now.0.saturating_sub(since.0));
        let wait_us = passed_us.saturating_add(self.wait_us(self.replicas[&warm].capacity, need));
        if wait_us < saved_us.min(self.set.terms.wait_aim_us) {
            PlacementChoice::WaitFor(warm)
        } else {
            PlacementChoice::Place(id)
        }
    }

    /// Estimates the time in microseconds until a full replica has room for a request that needs `need`. Returns
    /// `u64::MAX` if the average request duration is not known yet.
    fn wait_us(&self, capacity: ReplicaCapacity, need: &ReplicaNeed) -> u64 {
        let running = capacity.running.max(1);
        let missing_tokens =
            capacity.kv_tokens.map_or(0, |kv_tokens| (capacity.held_tokens + need.tokens()).saturating_sub(kv_tokens));
        let completions = (running + 1)
            .saturating_sub(capacity.slots)
            .max(missing_tokens.div_ceil((capacity.held_tokens / running).max(1)));
        let concurrency = running.min(capacity.slots).max(1);
        self.set.averages().request_us().map_or(u64::MAX, |took_us| took_us.saturating_mul(completions) / concurrency)
    }

    fn record_placement(&mut self, id: ReplicaId, need: &ReplicaNeed) {
        let Some(replica) = self.replicas.get_mut(&id) else { return };
        replica.capacity.add(need.tokens());
        replica.lead += need.tokens().saturating_sub(replica.row.cached_tokens(need));
    }

    fn add_team_usage(&mut self, team: Option<Scope>, tokens: u64) {
        if let Some(used) = team.and_then(|team| self.teams.get_mut(&team)) {
            (used.running, used.held_tokens) = (used.running + 1, used.held_tokens + tokens);
        }
    }
}
