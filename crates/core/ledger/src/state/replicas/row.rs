//! One replica: what runs there, what that holds of its memory, and how its engine's own figures correct both.

use super::prefixes::Prefixes;
use super::{RequestKey, Usual};
use crate::entry::{Reading, ReplicaNeed, ReplicaTerms};
use crate::model::Scope;
use crate::time::Stamp;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Requests that an engine gets at first which does not say how many it takes.
const FIRST_SLOTS: u64 = 32;

/// So many requests may stand in an engine's own queue before it gets fewer.
const OWN_QUEUE: u64 = 2;

/// Nobody knows which request ends next. However many run, together they write one usual answer between two ends on average, and so many before one
/// end in e^5, about 150. Room for these is kept free; most such times find more, since no prompt fitted into the rest.
const LATE_ANSWERS: u64 = 5;

/// The assumed time from a grant until the engine has its request. It only refines the estimate of KV memory; nothing times out by it.
const ARRIVAL_US: u64 = 20_000;

/// No replica is further ahead of the others, so that one which is slower for good does not draw every new conversation.
const LEAD_TOKENS_MAX: u64 = 262_144;

/// Whether a replica gets requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReplicaStatus {
    /// It was found, and has passed no check yet.
    Starting,
    /// It gets requests.
    Ready,
    /// It has served, and did not pass its last check.
    Failing,
    /// It is not found any more, and finishes what it has.
    Leaving,
}

impl ReplicaStatus {
    /// As people and metrics have it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Starting => "starting",
            Self::Ready => "ready",
            Self::Failing => "failing",
            Self::Leaving => "leaving",
        }
    }
}

/// One replica.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaRow {
    /// Where it is, as `HOST:PORT`.
    pub address: Arc<str>,
    /// Whether it gets requests.
    pub status: ReplicaStatus,
    /// Why it did not pass its last check.
    pub problem: Option<Arc<str>>,
    /// What its engine said last.
    pub reading: Reading,
    /// Requests that it gets at once: its engine's slots, or fewer where these would stand in the engine's queue.
    pub slots: u64,
    /// Requests that have ended there.
    pub ended: u64,
    pub(crate) placements: BTreeMap<RequestKey, Placement>,
    /// New tokens that it got more than the replica with the fewest.
    pub(crate) lead: u64,
    pub(crate) prefixes: Prefixes,
    /// Of all placements together.
    held_tokens: u64,
    /// What its engine reports beyond the placements: of other clients, and of nodes that are gone.
    other_requests: u64,
    other_tokens: u64,
    /// Every slot was taken at some time since the last reading.
    was_full: bool,
}

/// One request on a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Placement {
    pub(crate) since: Stamp,
    pub(crate) team: Option<Scope>,
    /// KV memory that is kept for it: its reservation, until its engine has said what is used.
    pub(crate) held_tokens: u64,
    prompt_tokens: u64,
    /// Of these, what the replica had to read.
    new_tokens: u64,
    output_tokens: u64,
}

/// What a replica takes, and what is taken of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Room {
    pub(crate) slots: u64,
    pub(crate) kv_tokens: Option<u64>,
    pub(crate) placed: u64,
    /// With the requests of others.
    pub(crate) running: u64,
    pub(crate) held_tokens: u64,
}

impl Room {
    /// Whether one more request fits. A replica that holds nothing of ours takes any: whether that is too long its engine knows best, and
    /// the figures of some engines stand still until they have work again.
    pub(crate) fn takes(&self, tokens: u64) -> bool {
        self.placed == 0
            || self.running < self.slots && self.kv_tokens.is_none_or(|most| self.held_tokens + tokens <= most)
    }

    pub(crate) fn add(&mut self, tokens: u64) {
        (self.placed, self.running, self.held_tokens) = (self.placed + 1, self.running + 1, self.held_tokens + tokens);
    }

    pub(crate) fn remove(&mut self, tokens: u64) {
        (self.placed, self.running, self.held_tokens) = (self.placed - 1, self.running - 1, self.held_tokens - tokens);
    }

    /// How full it is, in thousandths, by whichever is scarcer.
    pub(crate) fn per_mille(&self) -> u64 {
        let of_memory = self.kv_tokens.map_or(0, |most| (self.held_tokens * 1_000).div_ceil(most.max(1)));
        (self.running * 1_000).div_ceil(self.slots.max(1)).max(of_memory)
    }
}

impl ReplicaRow {
    pub(super) fn new(address: Arc<str>) -> Self {
        Self {
            address,
            status: ReplicaStatus::Starting,
            problem: None,
            reading: Reading::default(),
            slots: 0,
            ended: 0,
            placements: BTreeMap::new(),
            lead: 0,
            prefixes: Prefixes::default(),
            held_tokens: 0,
            other_requests: 0,
            other_tokens: 0,
            was_full: false,
        }
    }

    /// Requests that the ledger has placed there.
    pub fn placed(&self) -> u64 {
        self.placements.len() as u64
    }

    /// KV memory that is taken or kept for running requests, in tokens.
    pub fn kv_held(&self) -> u64 {
        self.held_tokens + self.other_tokens
    }

    /// Whether a check would tell the ledger anything. Those of idle replicas stay out of the log.
    pub fn learns_from(&self, found: &Result<Reading, Arc<str>>) -> bool {
        !self.placements.is_empty()
            || match found {
                Ok(reading) => self.status != ReplicaStatus::Ready || self.reading != *reading,
                Err(problem) => self.problem.as_ref() != Some(problem),
            }
    }

    pub(crate) fn room(&self, terms: &ReplicaTerms) -> Room {
        Room {
            slots: self.slots,
            kv_tokens: self.reading.kv_tokens.map(|tokens| u64::from(tokens) * u64::from(terms.kv_percent) / 100),
            placed: self.placed(),
            running: self.placed() + self.other_requests,
            held_tokens: self.kv_held(),
        }
    }

    /// Tokens of a prompt that it probably has in its cache.
    pub(crate) fn cached(&self, need: &ReplicaNeed) -> u64 {
        self.prefixes.longest(&need.prefixes, self.reading.kv_tokens).min(need.prompt_tokens)
    }

    pub(super) fn place(&mut self, key: RequestKey, need: &ReplicaNeed, now: Stamp) {
        let held_tokens = need.tokens();
        let prompt_tokens = need.prompt_tokens.min(held_tokens);
        let (new_tokens, output_tokens) =
            (prompt_tokens.saturating_sub(self.cached(need)), held_tokens - prompt_tokens);
        let placement =
            Placement { since: now, team: need.team, held_tokens, prompt_tokens, new_tokens, output_tokens };
        self.placements.insert(key, placement);
        self.held_tokens += held_tokens;
        self.lead = (self.lead + new_tokens + output_tokens).min(LEAD_TOKENS_MAX);
        self.prefixes.note(&need.prefixes, new_tokens + output_tokens);
        self.was_full |= self.placed() + self.other_requests >= self.slots;
    }

    pub(super) fn release(&mut self, key: RequestKey) -> Option<Placement> {
        let placement = self.placements.remove(&key)?;
        self.held_tokens -= placement.held_tokens;
        self.ended += 1;
        Some(placement)
    }

    /// It cannot serve. What comes up at its address later has an empty cache, for all that is known.
    pub(super) fn fail(&mut self, problem: Arc<str>) {
        if self.status == ReplicaStatus::Ready {
            self.status = ReplicaStatus::Failing;
        }
        (self.problem, self.prefixes) = (Some(problem), Prefixes::default());
        (self.other_requests, self.other_tokens) = (0, 0);
    }

    /// Takes in what its engine said in a look that `began` before so many requests ended there.
    pub(super) fn hear(
        &mut self,
        reading: Reading,
        (began, ended_since): (Stamp, u64),
        terms: &ReplicaTerms,
        usual: Usual,
    ) {
        if matches!(self.status, ReplicaStatus::Starting | ReplicaStatus::Failing)
            || reading.slots != self.reading.slots
        {
            self.slots = reading.slots.map_or(FIRST_SLOTS, u64::from);
        }
        if self.status != ReplicaStatus::Leaving {
            self.status = ReplicaStatus::Ready;
        }
        (self.reading, self.problem) = (reading, None);
        let Some(running) = reading.running.map(u64::from) else { return };
        let waiting = u64::from(reading.waiting);
        self.other_requests = (running + waiting).saturating_sub(self.placed() + ended_since);
        // What stands in an engine's queue cannot be passed by anything urgent: it gets what it runs, and more when nothing waits.
        if waiting > OWN_QUEUE {
            self.slots = running + OWN_QUEUE;
        } else if waiting == 0 && self.was_full {
            self.slots += self.slots / 4 + 1;
        }
        self.slots = self.slots.min(reading.slots.map_or(u64::MAX, u64::from));
        self.was_full = self.placed() + self.other_requests >= self.slots;
        if let Some(used) = reading.kv_used {
            self.correct(u64::from(used), (running, began), terms, usual);
        }
    }

    /// Has the requests that the engine was running hold what it says they use, and what they will grow by. The others keep their
    /// reservations.
    fn correct(&mut self, used: u64, (running, began): (u64, Stamp), terms: &ReplicaTerms, usual: Usual) {
        let mut seen: Vec<&mut Placement> = self.placements.values_mut().collect();
        seen.sort_by_key(|placement| placement.since);
        // Engines take requests in the order in which they come, and memory for a prompt as they read it.
        seen.truncate(usize::try_from(running).unwrap_or(usize::MAX));
        seen.retain(|one| one.since.0.saturating_add(ARRIVAL_US) <= began.0);
        let unread = |one: &Placement| {
            let read = part(terms.prompt_tokens_per_sec, began.0 - one.since.0 - ARRIVAL_US, 1_000_000);
            one.new_tokens.saturating_sub(read)
        };
        let used = used + seen.iter().map(|one| unread(one)).sum::<u64>();
        let progress = |one: &Placement| {
            let written = usual.written_in(began.0 - one.since.0).min(u64::from(u32::MAX));
            (one.output_tokens.saturating_sub(written), one.prompt_tokens + written)
        };
        let mut lives: Vec<(u64, u64)> = seen.iter().map(|one| progress(one)).collect();
        let expected: u64 = lives.iter().map(|(left, size)| left + size).sum();
        let answers: u64 = seen.iter().map(|one| one.output_tokens).sum();
        let until_an_end = part(answers, LATE_ANSWERS, seen.len() as u64).min(answers / 4);
        let needed = used + growth(&mut lives, used).max(until_an_end);
        for one in seen {
            let (left, size) = progress(one);
            one.held_tokens = part(left + size, needed.min(expected), expected);
        }
        self.other_tokens = needed.saturating_sub(expected);
        self.held_tokens = self.placements.values().map(|one| one.held_tokens).sum();
    }
}

/// By how much running requests will use more than now, at the peak: all grow alike, and each frees its memory when it ends. Each is given as
/// the tokens that it has yet to write, and its size by our count; together they have `used`.
///
/// Source: the peak of Gong et al., "Past-Future Scheduler for LLM Serving under SLA Guarantees", ASPLOS 2025.
fn growth(lives: &mut [(u64, u64)], used: u64) -> u64 {
    lives.sort_unstable();
    let all: u64 = lives.iter().map(|(_, size)| size).sum();
    let (mut freed, mut peak) = (0, 0);
    for (ended, &(left, size)) in lives.iter().enumerate() {
        peak = peak.max((left * (lives.len() - ended) as u64).saturating_sub(freed));
        freed += part(size, used.min(all), all);
    }
    peak
}

/// So much of `units` as `some` is of `all`.
fn part(units: u64, some: u64, all: u64) -> u64 {
    u64::try_from(u128::from(units) * u128::from(some) / u128::from(all.max(1))).unwrap_or(u64::MAX)
}
