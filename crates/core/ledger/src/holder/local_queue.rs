//! The requests that wait for a pool on this node, and how fast they are served. Where requests in flight are limited, nobody knows when
//! the next one ends, so the wait is estimated from how long those before it took.

use super::WaitId;
use crate::model::Priority;
use crate::time::Boot;
use std::collections::BTreeMap;

/// Served requests are counted over at least this time, and at least so many.
const COUNTED_US: u64 = 5_000_000;
const COUNTED: u64 = 8;

/// The waiting requests of one pool.
#[derive(Debug, Default)]
pub(super) struct LocalQueue {
    /// In the order in which they came, with their priorities.
    waits: BTreeMap<WaitId, u8>,
    /// How many wait, by priority.
    waiting: BTreeMap<u8, u64>,
    now: ServedCounts,
    before: ServedCounts,
    /// When the last one was served, or since when somebody waits.
    since: Boot,
}

/// Requests served within some time, in which somebody waited all along.
#[derive(Debug, Default)]
struct ServedCounts {
    by_priority: BTreeMap<u8, u64>,
    took_us: u64,
}

impl LocalQueue {
    pub(super) fn is_empty(&self) -> bool {
        self.waits.is_empty()
    }

    /// How many wait that do not fill gaps.
    pub(super) fn before_gaps(&self) -> u64 {
        self.ahead(Priority::GAPS.0 - 1)
    }

    /// Those who wait, in the order in which they came.
    pub(super) fn ids(&self) -> impl Iterator<Item = WaitId> {
        self.waits.keys().copied()
    }

    pub(super) fn join(&mut self, now: Boot, id: WaitId, priority: u8) {
        if self.waits.is_empty() {
            self.since = now;
        }
        self.waits.insert(id, priority);
        *self.waiting.entry(priority).or_default() += 1;
    }

    pub(super) fn leave(&mut self, id: WaitId) -> Option<u8> {
        let priority = self.waits.remove(&id)?;
        if let Some(waiting) = self.waiting.get_mut(&priority) {
            *waiting -= 1;
        }
        Some(priority)
    }

    /// A request leaves the queue because its turn has come.
    pub(super) fn leave_served(&mut self, now: Boot, id: WaitId) {
        let Some(priority) = self.leave(id) else { return };
        self.now.took_us += now.0.saturating_sub(self.since.0);
        self.since = now;
        *self.now.by_priority.entry(priority).or_default() += 1;
        if self.now.took_us >= COUNTED_US && self.now.by_priority.values().sum::<u64>() >= COUNTED {
            self.before = std::mem::take(&mut self.now);
        }
    }

    /// How many wait whose turn comes before that of a request of this priority which comes now.
    pub(super) fn ahead(&self, priority: u8) -> u64 {
        self.waiting.range(..=priority).map(|(_, waiting)| waiting).sum()
    }

    /// How long until a request of this priority is served, behind all whose turn comes first; none while nobody was served lately. One
    /// that `is_here` is counted among those who wait already.
    ///
    /// Units: microseconds.
    pub(super) fn wait_us(&self, now: Boot, priority: u8, is_here: bool) -> Option<u64> {
        let itself = u64::from(!is_here);
        let of_all = self.time_for_us(now, self.ahead(priority) + itself, self.served(0..=u8::MAX))?;
        // Where more urgent ones keep coming, those of its own priority are served more slowly than all together.
        let own = self.waiting.get(&priority).copied().filter(|&own| own > 0);
        let of_own = own.and_then(|own| self.time_for_us(now, own + itself, self.served(priority..=priority)));
        Some(of_all.max(of_own.unwrap_or(0)))
    }

    fn served(&self, priorities: std::ops::RangeInclusive<u8>) -> u64 {
        let of =
            |counts: &ServedCounts| counts.by_priority.range(priorities.clone()).map(|(_, served)| served).sum::<u64>();
        of(&self.before) + of(&self.now)
    }

    /// How long so many take, where `served` were in the time that is counted.
    fn time_for_us(&self, now: Boot, count: u64, served: u64) -> Option<u64> {
        if served == 0 {
            return None;
        }
        let took_us = u128::from(self.before.took_us + self.now.took_us);
        let quiet_us = if self.waits.is_empty() { 0 } else { now.0.saturating_sub(self.since.0) };
        // The next one may already take longer than those before it did.
        let next = (took_us + u128::from(quiet_us)) * u128::from(count) / u128::from(served + 1);
        let each = took_us * u128::from(count) / u128::from(served);
        Some(u64::try_from(each.max(next)).unwrap_or(u64::MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: u64 = 1_000_000;

    /// A queue in which one waits of each of these priorities: each second the next one of them comes through, and another comes.
    fn drained(priorities: &[u8], seconds: u64) -> (LocalQueue, Boot) {
        let mut queue = LocalQueue::default();
        let next = |number: usize| priorities[number % priorities.len()];
        let mut waits = (0..).zip(0..).map(|(id, number)| (WaitId(id), next(number)));
        let first: Vec<_> = waits.by_ref().take(priorities.len()).collect();
        first.iter().for_each(|&(id, priority)| queue.join(Boot(0), id, priority));
        for (second, (id, priority)) in (1..=seconds).zip(waits) {
            queue.leave_served(Boot(second * SECOND), WaitId(second - 1));
            queue.join(Boot(second * SECOND), id, priority);
        }
        (queue, Boot(seconds * SECOND))
    }

    #[test]
    fn a_wait_is_estimated_from_how_fast_requests_were_served_lately() {
        let (queue, now) = drained(&[5, 5, 5], 20);
        assert_eq!(queue.wait_us(now, 5, false), Some(4 * SECOND), "three wait, and one comes");
        assert_eq!(queue.wait_us(now, 5, true), Some(3 * SECOND));
        assert_eq!(queue.wait_us(now, 4, false), Some(SECOND), "who is more urgent comes next");
        // Nobody has come through for longer than usual.
        assert!(queue.wait_us(Boot(now.0 + 30 * SECOND), 5, false) > Some(10 * SECOND));
        assert_eq!(LocalQueue::default().wait_us(now, 5, false), None);
    }

    #[test]
    fn who_is_less_urgent_waits_for_those_who_keep_coming_before_it() {
        // Three of four that come through are more urgent.
        let (queue, now) = drained(&[1, 1, 1, 8], 40);
        assert_eq!(queue.wait_us(now, 8, false), Some(8 * SECOND), "one of its kind waits, and each takes 4 s");
    }

    #[test]
    fn a_pool_that_becomes_slower_is_soon_known_to_be() {
        let mut queue = LocalQueue::default();
        (0..1_030).for_each(|id| queue.join(Boot(0), WaitId(id), 5));
        (0..1_000).for_each(|id| queue.leave_served(Boot(id * 1_000), WaitId(id)));
        assert_eq!(queue.wait_us(Boot(999_000), 5, true), Some(29_970));
        (1..=20).for_each(|second| queue.leave_served(Boot(second * SECOND), WaitId(999 + second)));
        assert_eq!(queue.wait_us(Boot(20 * SECOND), 5, true), Some(10 * SECOND));
    }

    #[test]
    fn time_in_which_nobody_waits_does_not_count() {
        let mut queue = LocalQueue::default();
        for id in 0..10 {
            queue.join(Boot(id * 1_000 * SECOND), WaitId(id), 5);
            queue.leave_served(Boot(id * 1_000 * SECOND + SECOND), WaitId(id));
        }
        assert_eq!(queue.wait_us(Boot(u64::MAX), 5, false), Some(SECOND));
    }
}
