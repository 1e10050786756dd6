//! From recorded decisions to requests that ask again, in the order of time; and what really became of them.

use crate::guess::{Asked, ByPrompt, Leeway, Usual};
use crate::rounds::Rounds;
use crate::tally::Tally;
use ledger::model::{Dimension, Priority, Spend};
use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;
use store::usage::decisions::{End, Entry, Head, SLOT_US, Size, Slot, Waited, Who};

/// So many calls of a stream say more of it than those of its whole model.
const CALLS_MIN: f64 = 10.0;

/// The requests of one caller for one model.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Stream {
    /// Whose they are.
    pub who: Who,
    /// The model, by the name that the client gave.
    pub model: Arc<str>,
    /// The label of its pool.
    pub pool: Arc<str>,
}

/// A request that asks for capacity.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Arrival {
    /// When, by the wall clock.
    pub at_us: u64,
    /// The place of its stream.
    pub stream: usize,
    /// Where it waits.
    pub node: u64,
    /// The priority that it chose itself, if it did.
    pub chosen_priority: Option<u8>,
    /// The priority that it had.
    pub priority: u8,
    /// How long it may wait.
    pub wait_us_max: u64,
    /// What it asks for.
    pub size: Size,
    /// What it is charged once it is served.
    pub used: Spend,
    /// For how long it then runs.
    pub took_us: u64,
    /// By how much both may be off, where it was never served.
    pub leeway: Option<Leeway>,
    /// Whether it is within the time that is asked about; those before only fill the queues of pools.
    pub is_inside: bool,
    /// Whether it is the first try of its request: later ones take capacity and money, and are no further requests. Nor are
    /// lines of batches.
    pub is_first: bool,
}

/// The arrivals of some time.
#[derive(Clone, Debug, Default)]
pub struct Batch {
    /// In their order.
    pub arrivals: Vec<Arrival>,
    /// How long a round of the leader took then.
    pub round_us: u64,
}

/// What really happened to the requests that ask again.
#[derive(Clone, Debug, Default)]
pub struct Recorded {
    /// Every stream, by its place.
    pub streams: Vec<Stream>,
    /// What became of each.
    pub tallies: Vec<Tally>,
    /// Requests that were not served, so that their answers are guessed.
    pub guessed: u64,
    /// Of these, those for a model of which no answer had been seen.
    pub guessed_blindly: u64,
    /// Requests that something else refused than a limit of a model, a key, a user or a team. They do not ask again.
    pub refused_otherwise: u64,
    /// Requests for a model without a price.
    pub unpriced: u64,
}

/// Reads slots of decisions, in their order.
#[derive(Debug)]
pub struct Arrivals {
    /// The time that is asked about.
    inside: Range<u64>,
    recorded: Recorded,
    places: HashMap<Stream, usize>,
    /// Of each stream: what is usual, and the place of what is usual in its pool.
    usual: Vec<(Usual, usize)>,
    pools: HashMap<Arc<str>, usize>,
    usual_of_pools: Vec<(Usual, ByPrompt)>,
    rounds: Rounds,
    /// Tries that ask after the slots that were read.
    later: Vec<Arrival>,
}

impl Arrivals {
    /// For the requests of a time, by the wall clock.
    pub fn new(inside: Range<u64>) -> Self {
        Self {
            inside,
            recorded: Recorded::default(),
            places: HashMap::new(),
            usual: Vec::new(),
            pools: HashMap::new(),
            usual_of_pools: Vec::new(),
            rounds: Rounds::default(),
            later: Vec::new(),
        }
    }

    /// The streams that were seen so far.
    pub fn streams(&self) -> &[Stream] {
        &self.recorded.streams
    }

    /// Reads the next slots. Without any it gives the rest.
    pub fn batch(&mut self, slots: &[Slot]) -> Batch {
        let mut arrivals = std::mem::take(&mut self.later);
        slots.iter().for_each(|slot| self.read(slot, &mut arrivals));
        arrivals.sort_by_cached_key(|arrival| arrival.at_us);
        let end_us = slots.last().map_or(u64::MAX, |slot| slot.begins_us() + SLOT_US);
        self.later = arrivals.split_off(arrivals.partition_point(|arrival| arrival.at_us < end_us));
        Batch { arrivals, round_us: self.rounds.usual_us() }
    }

    /// What really happened.
    pub fn end(self) -> Recorded {
        self.recorded
    }

    fn read(&mut self, slot: &Slot, arrivals: &mut Vec<Arrival>) {
        let streams: Vec<Option<usize>> = slot.heads.iter().map(|head| self.stream(head)).collect();
        for entry in &slot.entries {
            if let (Some(stream), Some(size), End::Called(called)) =
                (streams[entry.head], &entry.facts.size, &entry.facts.end)
            {
                let (usual, pool) = &mut self.usual[stream];
                let (of_pool, by_prompt) = &mut self.usual_of_pools[*pool];
                let price = slot.heads[entry.head].terms.price;
                let asked = Asked { size: *size, price, share: by_prompt.share(size) };
                usual.note(&asked, called);
                of_pool.note(&asked, called);
                by_prompt.note(size, usual.length(), called);
            }
        }
        let end_us = self.inside.end;
        for request in slot.requests() {
            let mut is_first = true;
            for entry in request.iter().filter(|entry| entry.at_us < end_us) {
                let head = &slot.heads[entry.head];
                // A line of a batch asks until it is served: its call takes capacity and money, and it is nobody's request.
                let is_line = head.terms.priority == Priority::GAPS.0;
                is_first &= !is_line;
                match (streams[entry.head], entry.facts.size) {
                    _ if is_line && !matches!(entry.facts.end, End::Called(_)) => {}
                    (Some(stream), Some(size)) if entry.facts.end != End::Unreached => {
                        self.ask((head, entry), (stream, size), is_first, arrivals);
                        is_first = false;
                    }
                    _ if is_first && head.refusal.is_some() && self.inside.contains(&entry.at_us) => {
                        self.recorded.refused_otherwise += entry.facts.count();
                    }
                    _ => {}
                }
            }
        }
    }

    /// The place of the stream of decisions that can be made again.
    fn stream(&mut self, head: &Head) -> Option<usize> {
        let limit = head.limit.as_deref();
        let is_replayed = limit.is_some_and(|limit| limit.scope().is_none_or(|of| head.who.owner_of(of).is_some()));
        if head.who.key.is_none() || head.refusal.is_some() && !is_replayed {
            return None;
        }
        let stream = Stream { who: head.who, model: head.terms.model.clone()?, pool: head.terms.pool.clone()? };
        if let Some(place) = self.places.get(&stream) {
            return Some(*place);
        }
        let (place, next_pool) = (self.usual.len(), self.pools.len());
        let pool = *self.pools.entry(stream.pool.clone()).or_insert(next_pool);
        self.usual_of_pools.resize_with(self.pools.len(), Default::default);
        self.usual.push((Usual::default(), pool));
        self.recorded.tallies.push(Tally::default());
        self.recorded.streams.push(stream.clone());
        self.places.insert(stream, place);
        Some(place)
    }

    fn ask(
        &mut self,
        (head, entry): (&Head, &Entry),
        (stream, size): (usize, Size),
        is_first: bool,
        arrivals: &mut Vec<Arrival>,
    ) {
        let (facts, terms, is_inside) = (&entry.facts, &head.terms, self.inside.contains(&entry.at_us));
        if facts.wait.for_what == Waited::Leader {
            self.rounds.waits_us.push(facts.wait.us);
        }
        let (own, pool) = &self.usual[stream];
        if let End::Called(called) = facts.end {
            let went_us = entry.at_us.saturating_add(facts.wait.us);
            self.rounds.ends.push((*pool, went_us.saturating_add(called.took_us)));
            if head.limit.as_ref().is_some_and(|limit| limit.dimension() == Dimension::Concurrent) {
                self.rounds.grants.push(((*pool, went_us), entry.at_us));
            }
        }
        let (of_pool, by_prompt) = &self.usual_of_pools[*pool];
        let usual = if own.knows(CALLS_MIN) { own } else { of_pool };
        let ((used, took_us), leeway) = match facts.end {
            End::Called(called) => ((called.charged.into(), called.took_us), None),
            _ => {
                let share = by_prompt.share(&size) * usual.without_chance(of_pool);
                let asked = Asked { size, price: terms.price, share };
                (usual.guess(&asked), Some(usual.leeway(&asked)))
            }
        };
        let arrival = Arrival {
            at_us: entry.at_us,
            stream,
            node: entry.node,
            chosen_priority: terms.chose_priority.then_some(terms.priority),
            priority: terms.priority,
            // A client that left would do so again.
            wait_us_max: if facts.end == End::Left { facts.wait.us } else { terms.wait_ms_max.saturating_mul(1_000) },
            size,
            used,
            took_us,
            leeway,
            is_inside,
            is_first,
        };
        arrivals.push(arrival);
        if let End::Refused(flood) = facts.end {
            let spread = |nth: u64| Arrival { at_us: entry.at_us + flood.more_within_us * nth / flood.more, ..arrival };
            arrivals.extend((1..=flood.more).map(spread));
        }
        if !is_inside {
            return;
        }
        let (recorded, count) = (&mut self.recorded, if is_first { facts.count() } else { 0 });
        recorded.unpriced += if terms.price.is_none() { count } else { 0 };
        let tally = &mut recorded.tallies[stream];
        if matches!(facts.end, End::Called(_)) {
            (0..count).for_each(|_| tally.serve(facts.queued_us()));
            tally.charge(used);
        } else {
            (0..count).for_each(|_| tally.refuse());
            recorded.guessed += count;
            recorded.guessed_blindly += if usual.knows(1.0) { 0 } else { count };
        }
    }
}
