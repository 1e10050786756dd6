//! Which waiting request goes to which replica (decision 0045). The request is chosen first, by guarantees and priority; then the replica,
//! among those with room, by what each would have to read and how busy it is.

use super::Config;
use super::grants::Forecast;
use super::queue::{Queue, Waiter};
use crate::entry::{ReplicaId, ReplicaNeed};
use crate::model::{PoolId, Scope};
use crate::state::{ReplicaRow, ReplicaSet, RequestKey, Room, State};
use crate::time::Boot;
use std::collections::{BTreeMap, BTreeSet};

/// What each request that runs on a replica counts against it, in tokens of a prompt to be read.
const RUNNING_TOKENS: u64 = 64;

/// Requests that may let others pass in one round, while they wait for the replica that knows them.
const PASSED_MAX: usize = 128;

/// The replicas of one model as a round will leave them. It never decides alone: the ledger checks again.
pub(super) struct Placer<'a> {
    set: &'a ReplicaSet,
    replicas: BTreeMap<ReplicaId, Candidate<'a>>,
    teams: BTreeMap<Scope, TeamUse>,
}

/// A replica that is ready.
struct Candidate<'a> {
    row: &'a ReplicaRow,
    room: Room,
    lead: u64,
}

/// What belongs to a team, and what it uses.
#[derive(Default)]
struct TeamUse {
    percent: u64,
    running: u64,
    held_tokens: u64,
}

/// What becomes of the request whose turn it is.
enum Choice {
    Go(ReplicaId),
    /// It waits for this replica, and others may go elsewhere meanwhile.
    WaitFor(ReplicaId),
    /// No replica has room: it saves up, and whoever is behind it waits.
    Full,
}

impl<'a> Placer<'a> {
    /// Of a pool, once these requests have ended.
    pub(super) fn new(state: &'a State, pool: PoolId, ended: &BTreeSet<RequestKey>) -> Option<Self> {
        let set = state.replicas.sets.get(&pool)?;
        let candidate = |row: &'a ReplicaRow| Candidate { row, room: row.room(&set.terms), lead: row.lead };
        let mut replicas: BTreeMap<_, _> = set.ready().map(|(id, row)| (id, candidate(row))).collect();
        for key in ended {
            let of_pool = state.replicas.placed.get(key).filter(|(of, _)| *of == pool);
            let Some(replica) = of_pool.and_then(|(_, id)| replicas.get_mut(id)) else { continue };
            replica.row.placements.get(key).into_iter().for_each(|one| replica.room.remove(one.held_tokens));
        }
        let guaranteed = set.guaranteed(state.windows().quarter).into_iter();
        let teams = guaranteed.map(|(team, percent)| (team, TeamUse { percent, ..TeamUse::default() })).collect();
        let mut placer = Self { set, replicas, teams };
        if !placer.teams.is_empty() {
            let running = set.ready().flat_map(|(_, row)| &row.placements).filter(|(key, _)| !ended.contains(key));
            running.for_each(|(_, one)| placer.count(one.team, one.held_tokens));
        }
        Some(placer)
    }

    /// Takes the requests out of a queue that go in this round, at most so many, each with its replica.
    pub(super) fn serve(
        mut self,
        queue: &mut Queue,
        (now, config): (Boot, &Config),
        forecast: &mut Forecast<'_>,
        most: usize,
    ) -> Vec<(Waiter, ReplicaId)> {
        let (mut served, mut passed) = (Vec::new(), Vec::new());
        while served.len() < most {
            let owed = self.owed(queue);
            let Some(next) = owed.or_else(|| queue.head(config)) else { break };
            let Some(need) = next.request.replica.clone() else { break };
            let (node, seq, is_owed) = (next.node, next.seq, owed.is_some());
            match self.choose(next, &need, now, is_owed || passed.len() >= PASSED_MAX) {
                Choice::Full => break,
                Choice::Go(_) if forecast.holds_back(&next.request) => break,
                Choice::Go(_) if !forecast.take(next.request.pool, next.request.spend) => break,
                Choice::Go(id) => {
                    self.take(id, &need);
                    self.count(need.team, need.tokens());
                    let waiter = if is_owed { queue.remove(node, seq) } else { queue.pop(config) };
                    served.extend(waiter.map(|waiter| (waiter, id)));
                }
                // What becomes free there is kept for it.
                Choice::WaitFor(id) => {
                    self.take(id, &need);
                    passed.extend(queue.remove(node, seq));
                }
            }
        }
        for waiter in passed {
            queue.push(Waiter { passed_since: waiter.passed_since.or(Some(now)), ..waiter });
        }
        served
    }

    /// The next request of the team that is furthest below what belongs to it, if any such team waits.
    fn owed<'q>(&self, queue: &'q Queue) -> Option<&'q Waiter> {
        if self.teams.is_empty() {
            return None;
        }
        let rooms = || self.replicas.values().map(|replica| replica.room);
        let slots: u64 = rooms().map(|room| room.slots).sum();
        let kv_tokens: Option<u64> = rooms().map(|room| room.kv_tokens).sum();
        let below = self.teams.iter().filter_map(|(&team, used)| {
            let of_memory = kv_tokens.map_or(0, |all| used.held_tokens * 10_000 / all.max(1));
            let percent_of_part = (used.running * 10_000 / slots.max(1)).max(of_memory) / used.percent.max(1);
            Some((percent_of_part, queue.first_of_team(team).filter(|_| percent_of_part < 100)?))
        });
        below.min_by_key(|(used, _)| *used).map(|(_, waiter)| waiter)
    }

    fn choose(&self, waiter: &Waiter, need: &ReplicaNeed, now: Boot, goes_first: bool) -> Choice {
        let has_others = self.replicas.keys().any(|id| !need.avoided.contains(id));
        let allowed = self.replicas.iter().filter(|(id, _)| !has_others || !need.avoided.contains(id));
        let (mut free, mut full) = (None, None);
        for (&id, replica) in allowed {
            let to_read = need.prompt_tokens - replica.row.cached(need);
            // Conversations that are new to a replica even them out, since moving these costs least.
            let lead = if need.continues && to_read * 2 < need.prompt_tokens { 0 } else { replica.lead / 2 };
            let cost = (to_read.saturating_add(replica.room.running * RUNNING_TOKENS + lead), id, to_read);
            let best = if replica.room.takes(need.tokens()) { &mut free } else { &mut full };
            *best = Some(best.map_or(cost, |known: (u64, ReplicaId, u64)| known.min(cost)));
        }
        let Some((cost, id, to_read)) = free else { return Choice::Full };
        let Some((_, warm, to_read_there)) = full.filter(|&(there, ..)| there < cost && !goes_first) else {
            return Choice::Go(id);
        };
        // Reading a prompt again holds up all who run beside it, too. The less urgent a request is, the more their time counts.
        let others = self.replicas[&id].room.running * u64::from(waiter.request.priority.0.min(8)) / 8;
        let saved_us = self.set.terms.reading_us(to_read.saturating_sub(to_read_there)).saturating_mul(1 + others);
        let passed_us = waiter.passed_since.map_or(0, |since| now.0.saturating_sub(since.0));
        let wait_us = passed_us.saturating_add(self.wait_us(self.replicas[&warm].room, need));
        if wait_us < saved_us.min(self.set.terms.wait_aim_us) { Choice::WaitFor(warm) } else { Choice::Go(id) }
    }

    /// How long until enough requests have ended at a full replica.
    fn wait_us(&self, room: Room, need: &ReplicaNeed) -> u64 {
        let running = room.running.max(1);
        let short = room.kv_tokens.map_or(0, |most| (room.held_tokens + need.tokens()).saturating_sub(most));
        let ends = (running + 1).saturating_sub(room.slots).max(short.div_ceil((room.held_tokens / running).max(1)));
        let at_once = running.min(room.slots).max(1);
        self.set.usual().request_us().map_or(u64::MAX, |took_us| took_us.saturating_mul(ends) / at_once)
    }

    fn take(&mut self, id: ReplicaId, need: &ReplicaNeed) {
        let Some(replica) = self.replicas.get_mut(&id) else { return };
        replica.room.add(need.tokens());
        replica.lead += need.tokens().saturating_sub(replica.row.cached(need));
    }

    fn count(&mut self, team: Option<Scope>, tokens: u64) {
        if let Some(used) = team.and_then(|team| self.teams.get_mut(&team)) {
            (used.running, used.held_tokens) = (used.running + 1, used.held_tokens + tokens);
        }
    }
}
