//! A simulated inference engine that schedules like vLLM.
//!
//! It models slots, KV memory, a prefix cache, and chunked prefill interleaved with decoding. The newest request is
//! preempted when memory runs out.

use crate::trace::{SYSTEM_TOKENS, Turn};
use ledger::entry::EngineMetrics;
use std::collections::{BTreeMap, VecDeque};

/// The fixed duration of a step, in nanoseconds. Each prefilled token adds `READ_NS`, and each generated token adds
/// `WRITE_NS`.
///
/// These are the coefficients that the BLIS simulator (github.com/inference-sim/inference-sim) fitted to measurements
/// of vLLM with Llama 3.1 8B on two H100 GPUs (see its `defaults.yaml`).
const STEP_NS: u64 = 6_910_420;
const READ_NS: u64 = 17_670;
const WRITE_NS: u64 = 2_840;

/// The maximum number of prompt tokens that one step processes.
const CHUNK_TOKENS: u64 = 2_048;

/// The engine's prefill throughput.
pub(crate) const PROMPT_TOKENS_PER_SEC: u64 = 1_000_000_000 / READ_NS;

/// The capacity of an engine.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Size {
    pub(crate) slots: u32,
    pub(crate) kv_tokens: u32,
    /// Whether the engine reports its slot count to the gateway. The metrics of vLLM do not include it.
    pub(crate) says_slots: bool,
}

/// An event that a client observes for its request.
pub(crate) enum Event {
    /// The first token, with the number of prompt tokens that came from the cache.
    First {
        user: usize,
        cached: u64,
    },
    Last {
        user: usize,
    },
}

/// A prefix that several requests share.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Text {
    System(u64),
    Conversation(u64),
}

struct Job {
    user: usize,
    turn: Turn,
    written: u64,
    unread: u64,
    cached: Option<u64>,
    was_preempted: bool,
}

impl Job {
    /// Returns the job's KV memory in tokens, excluding the system prompt.
    fn own_tokens(&self) -> u64 {
        self.turn.prompt_tokens - SYSTEM_TOKENS + self.written
    }
}

pub(crate) struct Engine {
    size: Size,
    running: Vec<Job>,
    waiting: VecDeque<Job>,
    /// The cached prefixes that no running request is using, oldest first.
    cache: VecDeque<(Text, u64)>,
    /// The number of running requests that use each system prompt.
    systems: BTreeMap<u64, u64>,
    step_ends_us: u64,
    pub(crate) preempted: u64,
    /// The total number of output tokens generated.
    pub(crate) written: u64,
}

impl Engine {
    pub(crate) fn new(size: Size) -> Self {
        let (running, waiting, cache, systems) = Default::default();
        Self { size, running, waiting, cache, systems, step_ends_us: 0, preempted: 0, written: 0 }
    }

    /// Adds a request to the end of the queue, or ahead of all lower-priority requests if `by_priority` is set.
    pub(crate) fn send(&mut self, user: usize, turn: Turn, by_priority: bool) {
        let place = self.waiting.iter().position(|job| by_priority && job.turn.priority > turn.priority);
        let job = Job { user, turn, written: 0, unread: 0, cached: None, was_preempted: false };
        self.waiting.insert(place.unwrap_or(self.waiting.len()), job);
    }

    /// Aborts a request whose connection was closed.
    pub(crate) fn abort(&mut self, user: usize) {
        self.waiting.retain(|job| job.user != user);
        if let Some(at) = self.running.iter().position(|job| job.user == user) {
            self.stop(at);
        }
    }

    pub(crate) fn kv_used(&self) -> u64 {
        self.running.iter().map(Job::own_tokens).sum::<u64>() + self.systems.len() as u64 * SYSTEM_TOKENS
    }

    /// Returns the total number of requests on the engine, and the number that are queued.
    pub(crate) fn requests(&self) -> (u64, u64) {
        ((self.running.len() + self.waiting.len()) as u64, self.waiting.len() as u64)
    }

    /// Returns the number of a prompt's tokens that are currently cached.
    pub(crate) fn knows(&self, turn: &Turn) -> u64 {
        let cached = |text| self.cache.iter().find(|(known, _)| *known == text).map_or(0, |(_, tokens)| *tokens);
        match if self.systems.contains_key(&turn.system) { SYSTEM_TOKENS } else { cached(Text::System(turn.system)) } {
            SYSTEM_TOKENS => (SYSTEM_TOKENS + cached(Text::Conversation(turn.conversation))).min(turn.prompt_tokens),
            part => part,
        }
    }

    /// Returns the engine's metrics.
    pub(crate) fn reading(&self) -> EngineMetrics {
        EngineMetrics {
            slots: self.size.says_slots.then_some(self.size.slots),
            kv_tokens: Some(self.size.kv_tokens),
            running: Some(self.running.len() as u32),
            waiting: self.waiting.len() as u32,
            kv_used: Some(self.kv_used() as u32),
        }
    }

    /// Completes the current step if it has ended by `now_us`, and starts the next step.
    pub(crate) fn advance(&mut self, now_us: u64, events: &mut Vec<Event>) {
        if now_us < self.step_ends_us {
            return;
        }
        let was_idle = self.running.is_empty();
        self.write(events);
        self.make_room();
        let mut budget = CHUNK_TOKENS;
        let writing = self.running.iter().filter(|job| job.unread == 0).count() as u64;
        let mut at = 0;
        while budget > 0 && (at < self.running.len() || self.start_next()) {
            let read = self.running[at].unread.min(budget);
            self.running[at].unread -= read;
            (budget, at) = (budget - read, at + 1);
        }
        self.evict();
        if !self.running.is_empty() {
            let began_us = if was_idle { now_us } else { self.step_ends_us };
            self.step_ends_us = began_us + (STEP_NS + READ_NS * (CHUNK_TOKENS - budget) + WRITE_NS * writing) / 1_000;
        }
    }

    fn write(&mut self, events: &mut Vec<Event>) {
        for at in (0..self.running.len()).rev() {
            let job = &mut self.running[at];
            if job.unread > 0 {
                continue;
            }
            job.written += 1;
            self.written += 1;
            if job.written == 1 {
                events.push(Event::First { user: job.user, cached: job.cached.unwrap_or(0) });
            }
            if job.written >= job.turn.output_tokens {
                events.push(Event::Last { user: self.stop(at).user });
            }
        }
    }

    fn make_room(&mut self) {
        while self.kv_used() + self.running.len() as u64 > u64::from(self.size.kv_tokens) {
            let job = self.stop(self.running.len() - 1);
            self.preempted += u64::from(!job.was_preempted);
            self.waiting.push_front(Job { was_preempted: true, ..job });
        }
    }

    fn start_next(&mut self) -> bool {
        let Some(job) = self.waiting.front().filter(|_| self.running.len() < self.size.slots as usize) else {
            return false;
        };
        let has_system = self.systems.contains_key(&job.turn.system);
        let needed = job.own_tokens() + if has_system { 0 } else { SYSTEM_TOKENS };
        if self.kv_used() + self.running.len() as u64 + needed >= u64::from(self.size.kv_tokens) {
            return false;
        }
        let Some(mut job) = self.waiting.pop_front() else { return false };
        let of_system = if has_system { SYSTEM_TOKENS } else { self.take_cached(Text::System(job.turn.system)) };
        let own = self.take_cached(Text::Conversation(job.turn.conversation)).min(job.own_tokens());
        let cached = of_system + if of_system == SYSTEM_TOKENS { own } else { 0 };
        job.unread = (job.turn.prompt_tokens + job.written - cached).max(1);
        job.cached.get_or_insert(cached);
        *self.systems.entry(job.turn.system).or_default() += 1;
        self.running.push(job);
        true
    }

    /// Stops a running job. The tokens that it has processed stay in the cache.
    fn stop(&mut self, at: usize) -> Job {
        let job = self.running.remove(at);
        self.cache.push_back((Text::Conversation(job.turn.conversation), job.own_tokens().saturating_sub(job.unread)));
        let users = self.systems.entry(job.turn.system).or_insert(1);
        *users -= 1;
        if *users == 0 {
            self.systems.remove(&job.turn.system);
            self.cache.push_back((Text::System(job.turn.system), SYSTEM_TOKENS));
        }
        job
    }

    fn take_cached(&mut self, text: Text) -> u64 {
        let at = self.cache.iter().position(|(known, _)| *known == text);
        at.and_then(|at| self.cache.remove(at)).map_or(0, |(_, tokens)| tokens)
    }

    /// Evicts tokens from the ends of the oldest cached prefixes until the cache fits in memory.
    fn evict(&mut self) {
        let cached: u64 = self.cache.iter().map(|(_, tokens)| tokens).sum();
        let mut over = (self.kv_used() + cached).saturating_sub(u64::from(self.size.kv_tokens));
        while let Some((_, tokens)) = self.cache.front_mut().filter(|_| over > 0) {
            let gone = over.min(*tokens);
            (*tokens, over) = (*tokens - gone, over - gone);
            if *tokens == 0 {
                self.cache.pop_front();
            }
        }
    }
}
