//! A queue that serves higher priorities first, and gives the keys of one priority equal shares of work.

use ledger::model::{KeyId, Priority};
use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, HashMap, VecDeque};

/// A group of requests that have the same priority and API key. The overload queue gives an equal share of the work to
/// each class of the same priority.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Class {
    pub priority: Priority,
    /// The API key's ID, or `None` for all requests without a valid key.
    pub key: Option<KeyId>,
}

impl Class {
    /// The class of requests without a valid key, which is served last.
    pub const ANONYMOUS: Self = Self { priority: Priority(u8::MAX), key: None };
}

/// A queued item.
pub(super) struct QueuedItem<T> {
    pub(super) class: Class,
    pub(super) cost: u64,
    pub(super) since_us: u64,
    pub(super) item: T,
}

/// The sort key that determines which class of requests is served next: the priority, the virtual finish time of the
/// class's next item, and a sequence number that breaks ties.
type SchedulePosition = (Priority, u64, u64);

/// A priority queue that shares work fairly between classes of requests. Within a priority, it serves the class whose
/// next item has the earliest virtual finish time, as in weighted fair queuing.
pub(super) struct FairQueue<T> {
    /// The queued items by class. No list is empty.
    items: HashMap<Class, VecDeque<QueuedItem<T>>>,
    /// The classes of requests (one per priority and API key) in the order in which they will be served. Every class
    /// that has queued items appears exactly once.
    turns: BTreeMap<SchedulePosition, Class>,
    sequence: u64,
    len: usize,
}

impl<T> FairQueue<T> {
    pub(super) fn new() -> Self {
        Self { items: HashMap::new(), turns: BTreeMap::new(), sequence: 0, len: 0 }
    }

    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub(super) fn push(&mut self, queued: QueuedItem<T>) {
        self.len += 1;
        let QueuedItem { class, cost, .. } = queued;
        match self.items.entry(class) {
            Entry::Occupied(mut items) => items.get_mut().push_back(queued),
            Entry::Vacant(items) => {
                items.insert(VecDeque::from([queued]));
                let first = self.turns.range((class.priority, 0, 0)..).next().map(|(position, _)| *position);
                let now = first.filter(|(priority, ..)| *priority == class.priority).map_or(0, |(_, time, _)| time);
                self.schedule(class, now + cost);
            }
        }
    }

    pub(super) fn pop(&mut self) -> Option<QueuedItem<T>> {
        self.pop_in_order(|_| false)
    }

    /// Removes and returns an item from the class that is next to be served. Takes that class's newest item if
    /// `newest_first` returns `true` for the class, and its oldest item otherwise.
    pub(super) fn pop_in_order(&mut self, newest_first: impl FnOnce(Class) -> bool) -> Option<QueuedItem<T>> {
        let (position, class) = self.turns.first_key_value()?;
        self.pop_at(*position, newest_first(*class))
    }

    pub(super) fn contains(&self, class: Class) -> bool {
        self.items.contains_key(&class)
    }

    /// Finds the next class of requests (one per priority and API key) that has at most `backlog_max` queued items, and
    /// removes and returns its oldest item. Only classes with the highest priority in the queue are considered.
    pub(super) fn pop_small_backlog(&mut self, backlog_max: usize) -> Option<QueuedItem<T>> {
        let (highest, ..) = *self.turns.first_key_value()?.0;
        let mut turns = self.turns.iter().take_while(|((priority, ..), _)| *priority == highest);
        let (position, _) = turns.find(|(_, class)| self.items[*class].len() <= backlog_max)?;
        self.pop_at(*position, false)
    }

    fn pop_at(&mut self, position: SchedulePosition, newest: bool) -> Option<QueuedItem<T>> {
        let class = self.turns.remove(&position)?;
        let items = self.items.get_mut(&class)?;
        let queued = if newest { items.pop_back() } else { items.pop_front() }?;
        self.len -= 1;
        // The next item from the back is not known yet, so the class pays for the one that it took.
        match items.front().map(|next| if newest { queued.cost } else { next.cost }) {
            Some(cost) => self.schedule(class, position.1 + cost),
            None => _ = self.items.remove(&class),
        }
        Some(queued)
    }

    /// Removes and returns the items that were queued before the time `cutoff_us`.
    pub(super) fn take_queued_before(&mut self, cutoff_us: u64) -> Vec<QueuedItem<T>> {
        let mut taken = Vec::new();
        self.items.retain(|_, items| {
            while let Some(old) = items.pop_front_if(|queued| queued.since_us < cutoff_us) {
                taken.push(old);
            }
            !items.is_empty()
        });
        self.turns.retain(|_, class| self.items.contains_key(class));
        self.len -= taken.len();
        taken
    }

    fn schedule(&mut self, class: Class, time: u64) {
        self.sequence += 1;
        self.turns.insert((class.priority, time, self.sequence), class);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn push(queue: &mut FairQueue<u8>, priority: u8, key: u8, cost: u64) {
        let class = Class { priority: Priority(priority), key: Some(KeyId([key; 16])) };
        queue.push(QueuedItem { class, cost, since_us: key.into(), item: key });
    }

    fn served(queue: &mut FairQueue<u8>, count: usize) -> Vec<u8> {
        (0..count).map(|_| queue.pop().unwrap().item).collect()
    }

    #[test]
    fn a_higher_priority_goes_first_and_keys_of_one_priority_alternate() {
        let mut queue = FairQueue::new();
        (0..100).for_each(|_| push(&mut queue, 5, 1, 1));
        (0..2).for_each(|_| push(&mut queue, 5, 2, 1));
        (0..2).for_each(|_| push(&mut queue, 0, 3, 1));
        assert_eq!(served(&mut queue, 8), [3, 3, 1, 2, 1, 2, 1, 1]);
        assert_eq!(queue.len(), 96);
    }

    #[test]
    fn keys_share_work_rather_than_requests() {
        let mut queue = FairQueue::new();
        (0..100).for_each(|_| push(&mut queue, 5, 1, 1));
        (0..100).for_each(|_| push(&mut queue, 5, 2, 9));
        assert_eq!(served(&mut queue, 101).into_iter().filter(|key| *key == 2).count(), 10);
    }

    #[test]
    fn keys_that_send_one_request_at_a_time_do_not_starve_a_key_with_a_backlog() {
        let mut queue = FairQueue::new();
        (0..100).for_each(|_| push(&mut queue, 5, 9, 1));
        (1..=3).for_each(|key| push(&mut queue, 5, key, 1));
        let mut counts = [0; 10];
        for _ in 0..100 {
            let key = queue.pop().unwrap().item;
            counts[usize::from(key)] += 1;
            push(&mut queue, 5, key, 1);
        }
        assert!([1, 2, 3, 9].iter().all(|key| (18..=36).contains(&counts[*key])), "{counts:?}");
    }

    #[test]
    fn old_items_are_removed_with_their_turns() {
        let mut queue = FairQueue::new();
        (1..=4).for_each(|key| push(&mut queue, 5, key, 1));
        assert_eq!(queue.take_queued_before(3).len(), 2);
        assert_eq!(served(&mut queue, 2), [3, 4]);
        assert!(queue.is_empty() && queue.pop().is_none());
    }
}
