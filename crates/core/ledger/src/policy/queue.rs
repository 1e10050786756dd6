//! The queue of one pool over the whole cluster: by priority, fair by tenant within one, then first come.
//!
//! Fairness is start-time fair queuing over what requests weigh. Source: Goyal, Vin, Cheng, "Start-time fair queueing",
//! SIGCOMM 1996. It orders as deficit round robin does, without a quantum to choose. Its *virtual time* counts weight served, not
//! seconds: each tenant has a start on it, the smallest start is served next, and serving moves that start on by the request's weight.
//! Where priorities share, they are ordered among each other in the same way.

use super::{Config, Discipline};
use crate::entry::Request;
use crate::model::{ByRate, NodeId, Scope};
use crate::time::Boot;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

/// Scales weights, so that shares of small requests stay exact enough.
const SCALE: u64 = 1_000;

/// The interval at which waiting requests are checked for aging. Local to the leader.
const AGING_EVERY_US: u64 = 50_000;

/// The class at which aging ends.
const OLDEST: usize = 1;

/// A request in the queue.
#[derive(Clone, Debug)]
pub(super) struct Waiter {
    pub(super) node: NodeId,
    /// Its number, given by its node.
    pub(super) seq: u64,
    pub(super) request: Request,
    pub(super) since: Boot,
    /// Since when the leader knows of it.
    pub(super) known_since: Boot,
    /// Its priority with aging.
    pub(super) class: usize,
    /// Its place when it came, from 1; none while that is not known.
    pub(super) position: Option<u32>,
    /// Since when it lets others pass, for the replica that knows its prompt.
    pub(super) passed_since: Option<Boot>,
}

impl Waiter {
    fn place(&self) -> QueuePosition {
        (self.since, self.node, self.seq)
    }

    fn team(&self) -> Option<Scope> {
        self.request.replica.as_ref()?.team
    }
}

type QueuePosition = (Boot, NodeId, u64);

/// Everything that waits at one pool.
#[derive(Debug)]
pub(super) struct Queue {
    classes: Vec<PriorityClass>,
    /// By node and number. In boxes, so that the tree moves little.
    waiters: BTreeMap<(NodeId, u64), Box<Waiter>>,
    /// Requests for replicas, by their teams and then in their order.
    of_teams: BTreeSet<(Scope, usize, QueuePosition)>,
    /// Among priorities.
    virtual_now: u64,
    /// When its requests were last checked for aging.
    aged: Boot,
}

#[derive(Debug, Default)]
struct PriorityClass {
    tenants: BTreeMap<Option<Scope>, TenantQueue>,
    /// Tenants of whom somebody waits, by whose turn it is: by their starts, and then by who came first.
    order: BTreeSet<(u64, QueuePosition)>,
    /// The others, by their starts. Each stays until that is past, so that it cannot come back with a fresh one.
    resting: BTreeSet<(u64, Option<Scope>)>,
    length: usize,
    /// The priorities that its requests have by themselves, a bit each; also of those that have left since it was empty.
    owns: u64,
    /// What all who wait take of each rate.
    waiting: ByRate<u64>,
    /// Among its tenants.
    virtual_now: u64,
    /// Where the next request of this priority starts among priorities.
    finish: u64,
}

#[derive(Debug)]
struct TenantQueue {
    /// Its requests, with the priorities that they have by themselves.
    waiters: BTreeMap<QueuePosition, u8>,
    /// Where the tenant's next request starts. Never before the class's `virtual_now` while somebody waits.
    start: u64,
}

impl Queue {
    pub(super) fn new(levels: u8) -> Self {
        // The last one is that of requests which fill gaps.
        let classes = (0..=levels.max(1)).map(|_| PriorityClass::default()).collect();
        Self { classes, waiters: BTreeMap::new(), of_teams: BTreeSet::new(), virtual_now: 0, aged: Boot(0) }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.waiters.is_empty()
    }

    pub(super) fn get(&self, node: NodeId, seq: u64) -> Option<&Waiter> {
        self.waiters.get(&(node, seq)).map(Box::as_ref)
    }

    /// Notes on a request that has just come which place it has, counted from 1.
    pub(super) fn note_position(&mut self, node: NodeId, seq: u64) {
        let Some(waiter) = self.waiters.get_mut(&(node, seq)) else { return };
        let position: usize = self.classes.iter().take(waiter.class + 1).map(|class| class.length).sum();
        waiter.position = Some(u32::try_from(position).unwrap_or(u32::MAX));
    }

    pub(super) fn push(&mut self, mut waiter: Waiter) {
        waiter.class = waiter.class.min(self.classes.len() - 1);
        self.remove(waiter.node, waiter.seq);
        self.of_teams.extend(waiter.team().map(|team| (team, waiter.class, waiter.place())));
        self.classes[waiter.class].add(&waiter);
        self.waiters.insert((waiter.node, waiter.seq), Box::new(waiter));
    }

    pub(super) fn remove(&mut self, node: NodeId, seq: u64) -> Option<Waiter> {
        self.take(node, seq, None)
    }

    /// Takes a request out; its tenant is charged `served` for it.
    fn take(&mut self, node: NodeId, seq: u64, served: Option<u64>) -> Option<Waiter> {
        let waiter = *self.waiters.remove(&(node, seq))?;
        self.classes[waiter.class].take(&waiter, served);
        if let Some(team) = waiter.team() {
            self.of_teams.remove(&(team, waiter.class, waiter.place()));
        }
        Some(waiter)
    }

    /// Moves a request to a more urgent class, in which it keeps its place by the time at which it came.
    fn promote(&mut self, node: NodeId, seq: u64, class: usize) {
        let Some(waiter) = self.waiters.get_mut(&(node, seq)).filter(|waiter| class < waiter.class) else { return };
        self.classes[waiter.class].take(waiter, None);
        if let Some(team) = waiter.team() {
            self.of_teams.remove(&(team, waiter.class, waiter.place()));
            self.of_teams.insert((team, class, waiter.place()));
        }
        waiter.class = class;
        self.classes[class].add(waiter);
    }

    /// The most urgent request of a team that waits for a replica.
    pub(super) fn first_of_team(&self, team: Scope) -> Option<&Waiter> {
        let &(of, _, (_, node, seq)) = self.of_teams.range((team, 0, QueuePosition::default())..).next()?;
        self.get(node, seq).filter(|_| of == team)
    }

    /// The request that is next, by the discipline.
    pub(super) fn head(&self, config: &Config) -> Option<&Waiter> {
        let &(_, (_, node, seq)) = self.classes[self.next_class(config)?].order.first()?;
        self.get(node, seq)
    }

    /// Takes the next request out and charges its tenant and its priority for it.
    pub(super) fn pop(&mut self, config: &Config) -> Option<Waiter> {
        let head = self.head(config)?;
        let (node, seq, index) = (head.node, head.seq, head.class);
        let weight = head.request.weight.max(1).saturating_mul(SCALE);
        let class = &mut self.classes[index];

        // The priority's next request starts behind this one by its weight over its share. Under `Hybrid` the most urgent is served first
        // in any case: it takes no share from the others, and moves nothing among them.
        if (config.discipline != Discipline::Hybrid || index > 0) && index < usize::from(config.levels.max(1)) {
            let start = self.virtual_now.max(class.finish);
            self.virtual_now = start;
            class.finish = start.saturating_add(weight / config.share(index));
        }
        self.take(node, seq, Some(weight))
    }

    /// Whether a request more urgent by itself than `priority` waits.
    pub(super) fn has_more_urgent(&self, priority: u8) -> bool {
        self.classes
            .iter()
            .take(usize::from(priority))
            .filter(|class| class.length > 0 && class.owns.trailing_zeros() < u32::from(priority))
            .flat_map(|class| class.tenants.values())
            .any(|queue| queue.waiters.values().next().is_some_and(|&own| own < priority))
    }

    /// Since when the leader knows of a request that is more urgent than `class` and waits: of the one, among the first of
    /// each tenant, that it has known longest.
    pub(super) fn more_urgent_since(&self, class: usize) -> Option<Boot> {
        let waiting = self.classes.iter().take(class).filter(|class| class.length > 0);
        let tenants = waiting.flat_map(|class| class.tenants.values());
        let firsts = tenants.filter_map(|queue| queue.first().and_then(|(_, node, seq)| self.get(node, seq)));
        firsts.map(|waiter| waiter.known_since).min()
    }

    /// What waits, of each rate by class.
    pub(super) fn waiting(&self) -> ByRate<Vec<u64>> {
        std::array::from_fn(|kind| self.levels().iter().map(|class| class.waiting[kind]).collect())
    }

    /// The classes of all who do not fill gaps.
    fn levels(&self) -> &[PriorityClass] {
        &self.classes[..self.classes.len() - 1]
    }

    /// Lets waiting requests age: by one priority for each quantum, never into the first.
    pub(super) fn age(&mut self, now: Boot, config: &Config) {
        if config.aging_us == 0 || now.0 < self.aged.0 + AGING_EVERY_US {
            return;
        }
        self.aged = now;
        // All are checked, not only the first of each tenant: one behind it may have come later and be due sooner, being more urgent by
        // itself. Nobody ages out of the two most urgent priorities.
        let mut overdue = Vec::new();
        // By own priority, the most urgent one that a request of it has come to; and for each tenant its first such request.
        let mut reached: BTreeMap<u8, usize> = BTreeMap::new();
        let mut firsts: Vec<(Option<Scope>, u8, usize, QueuePosition)> = Vec::new();
        for (class, waiting) in self.classes.iter().enumerate().filter(|(_, waiting)| waiting.length > 0) {
            // Priorities of which a request has aged as far as any does.
            let mut at_end = 0;
            for (tenant, queue) in &waiting.tenants {
                // Priorities of which one was seen, and of which one was not due: nor is any behind it, then.
                let (mut seen, mut settled) = (0, 0);
                for (&(since, node, seq), &own) in &queue.waiters {
                    let aged = config.aged(own, now.0.saturating_sub(since.0));
                    let bit = own_bit(own);
                    if aged < class {
                        overdue.push((node, seq, aged));
                    } else if own < 63 {
                        settled |= bit;
                        at_end |= if aged <= OLDEST { bit } else { 0 };
                    }
                    // Of those with one priority of their own, the first has waited longest.
                    if seen & bit == 0 {
                        seen |= bit;
                        let most = reached.entry(own).or_insert(aged);
                        *most = aged.min(*most);
                        firsts.extend((class > OLDEST).then_some((*tenant, own, aged.min(class), (since, node, seq))));
                    }
                    if settled == waiting.owns {
                        break;
                    }
                }
                // Most of a long queue stands here, and has nothing more to tell.
                if class <= OLDEST && at_end == waiting.owns {
                    break;
                }
            }
        }
        // Tenants of one priority take turns, however long the requests of one of them have waited for each other: the first one of each
        // other tenant goes along with those that have aged.
        firsts.sort_unstable();
        firsts.dedup_by_key(|(tenant, own, ..)| (*tenant, *own));
        for (tenant, own, class, (_, node, seq)) in firsts {
            let along = reached.get(&own).copied().unwrap_or(class);
            if along < class && !self.classes[OLDEST].has(tenant, own) {
                overdue.push((node, seq, along));
            }
        }
        for (node, seq, class) in overdue {
            self.promote(node, seq, class);
        }
    }

    fn next_class(&self, config: &Config) -> Option<usize> {
        let mut waiting = self.levels().iter().enumerate().filter(|(_, class)| class.length > 0);
        let Some((first, _)) = waiting.clone().next() else { return (!self.is_empty()).then(|| self.levels().len()) };
        let strict = match config.discipline {
            Discipline::Strict => true,
            Discipline::WeightedFair => false,
            Discipline::Hybrid => first == 0,
        };
        if strict {
            return Some(first);
        }
        let start = |class: &PriorityClass| self.virtual_now.max(class.finish);
        let mut best = waiting.next()?;
        for (index, class) in waiting {
            if start(class) < start(best.1) {
                best = (index, class);
            }
        }
        Some(best.0)
    }
}

fn own_bit(priority: u8) -> u64 {
    1 << priority.min(63)
}

impl PriorityClass {
    fn count(&mut self, waiter: &Waiter, work: fn(u64, u64) -> u64) {
        let units = waiter.request.spend.rates(1);
        self.waiting.iter_mut().zip(units).for_each(|(known, units)| *known = work(*known, units));
    }

    /// Whether a request of a tenant waits here that has this priority by itself.
    fn has(&self, tenant: Option<Scope>, own: u8) -> bool {
        self.tenants.get(&tenant).is_some_and(|queue| queue.waiters.values().any(|&known| known == own))
    }

    fn add(&mut self, waiter: &Waiter) {
        let (tenant, own, place) = (waiter.request.tenant, waiter.request.priority.0, waiter.place());
        self.owns = own_bit(own) | if self.length == 0 { 0 } else { self.owns };
        self.length += 1;
        self.count(waiter, u64::saturating_add);
        // Who comes back saves nothing up from the time in which it did not wait.
        let queue =
            self.tenants.entry(tenant).or_insert(TenantQueue { waiters: BTreeMap::new(), start: self.virtual_now });
        let first = queue.first();
        queue.waiters.insert(place, own);
        match first {
            Some(first) if first < place => return,
            Some(first) => _ = self.order.remove(&(queue.start, first)),
            None if queue.start > self.virtual_now => _ = self.resting.remove(&(queue.start, tenant)),
            None => {}
        }
        self.order.insert((queue.start, place));
    }

    /// Takes a request out. One that is `served` with a weight moves its tenant's start on by that, so that tenants with less behind them
    /// come first.
    fn take(&mut self, waiter: &Waiter, served: Option<u64>) {
        let (tenant, place) = (waiter.request.tenant, waiter.place());
        self.length -= 1;
        self.count(waiter, u64::saturating_sub);
        let Entry::Occupied(mut entry) = self.tenants.entry(tenant) else { return };
        let queue = entry.get_mut();
        let was_first = queue.first() == Some(place);
        queue.waiters.remove(&place);
        if !was_first {
            return;
        }
        self.order.remove(&(queue.start, place));
        if let Some(weight) = served {
            (self.virtual_now, queue.start) = (queue.start, queue.start.saturating_add(weight));
        }
        match queue.first() {
            Some(next) => _ = self.order.insert((queue.start, next)),
            None if queue.start > self.virtual_now => _ = self.resting.insert((queue.start, tenant)),
            None => _ = entry.remove(),
        }
        self.forget_past();
    }

    /// Drops the queues in which nobody waits and that a new one would equal.
    fn forget_past(&mut self) {
        while let Some(&(_, tenant)) = self.resting.first().filter(|(start, _)| *start <= self.virtual_now) {
            self.resting.pop_first();
            self.tenants.remove(&tenant);
        }
    }
}

impl TenantQueue {
    fn first(&self) -> Option<QueuePosition> {
        self.waiters.first_key_value().map(|(&place, _)| place)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{PoolId, Priority, ScopeKind, Spend};

    fn waiter(seq: u64, tenant: u8) -> Waiter {
        let tenant = Some(Scope { kind: ScopeKind::Key, id: [tenant; 16] });
        let (spend, priority) = (Spend::tokens(100), Priority(0));
        let request =
            Request { pool: PoolId(0), priority, spend, weight: 100, tenant, tenants: [].into(), replica: None };
        Waiter {
            node: NodeId(0),
            seq,
            request,
            since: Boot(seq),
            known_since: Boot(seq),
            class: 0,
            position: None,
            passed_since: None,
        }
    }

    #[test]
    fn who_was_served_is_forgotten_once_others_had_as_much() {
        let config = Config { discipline: Discipline::Strict, levels: 1, aging_us: 0 };
        let mut queue = Queue::new(1);
        (0..3).for_each(|seq| queue.push(waiter(seq, 0)));
        (3..10).for_each(|seq| queue.push(waiter(seq, u8::try_from(seq).unwrap())));
        let mut serve = || queue.pop(&config).map(|served| (served.seq, queue.classes[0].tenants.len()));
        let served: Vec<_> = std::iter::from_fn(&mut serve).collect();
        // One of each tenant first; the second one of the first tenant finds that all others had as much.
        let first = [(0, 8), (3, 8), (4, 8), (5, 8), (6, 8), (7, 8), (8, 8), (9, 8)];
        assert_eq!(served, [&first[..], &[(1, 1), (2, 1)]].concat());
        assert_eq!(queue.waiting(), [const { vec![] }; 4].map(|_: Vec<u64>| vec![0]));
    }
}
