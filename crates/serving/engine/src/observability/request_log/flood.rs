//! Limits the log entries that a flood of rejections or replays can write. Entries beyond the limits are only counted.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::Arc;
use store::usage::request_log::{CacheStatus, CallerIds, LogHead, LogRecord, ReachedLimit, ShortText};

/// The maximum number of identical rejections per second that are recorded individually in the journal. Further
/// rejections are only counted.
///
/// Rejections without a known API key use `ANONYMOUS_REJECTIONS_MAX` instead. `TOTAL_REJECTIONS_MAX` limits all kinds
/// of rejections combined.
const IDENTICAL_REJECTIONS_MAX: u64 = 1_000;
const ANONYMOUS_REJECTIONS_MAX: u64 = 100;
const TOTAL_REJECTIONS_MAX: u64 = 3_000;
/// The number of counters beyond which further requests are no longer told apart by model name and tag. Clients choose
/// both, so they could otherwise create any number of counters.
const LABELED_COUNTERS_MAX: usize = 256;

/// Returns whether a rejection is recorded individually, given the number of `identical` rejections and the `total`
/// number of rejections that were recorded in this second.
///
/// The first rejection of each group is always recorded, so one caller's flood cannot hide another caller's occasional
/// rejections. Further shed requests are never recorded, because the node has no CPU to spare.
pub(crate) fn is_within_limits(caller: CallerIds, is_shed: bool, identical: u64, total: u64) -> bool {
    let maximum = if caller.key.is_some() { IDENTICAL_REJECTIONS_MAX } else { ANONYMOUS_REJECTIONS_MAX };
    identical == 0 || !is_shed && identical < maximum && total < TOTAL_REJECTIONS_MAX
}

/// The fields that identical entries share. None of them is free-form client input.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Group {
    caller: CallerIds,
    status: u16,
    code: ShortText,
    endpoint: ShortText,
    cache: CacheStatus,
    pool: Option<Arc<str>>,
    limit: Option<Box<ReachedLimit>>,
}

/// A request's model name and tag.
type Labels = (Option<Arc<str>>, Option<Arc<str>>);

/// The entries without attempts in the current second.
#[derive(Debug, Default)]
pub(crate) struct EntryWindow {
    second: u64,
    total: u64,
    written: HashMap<Group, u64>,
    /// The first entry of each group that was not written, with the number of its repetitions.
    counted: HashMap<(Group, Labels), LogRecord>,
}

impl EntryWindow {
    /// Returns `record` if it should be written. Otherwise, counts it and returns `None`. An entry with an attempt is
    /// always written.
    pub(crate) fn keep_or_count(&mut self, second: u64, mut record: LogRecord, is_shed: bool) -> Option<LogRecord> {
        if record.head.last.is_some() {
            return Some(record);
        }
        if self.second != second {
            (self.second, self.total) = (second, 0);
            self.written.clear();
        }
        let group = Group::new(record.caller, &record.head);
        let written = self.written.entry(group.clone()).or_default();
        if is_within_limits(record.caller, is_shed, *written, self.total) {
            (*written, self.total) = (*written + 1, self.total + 1);
            return Some(record);
        }
        // An unknown model name, and the tag of an unknown caller, would not appear in any statistics.
        record.head.model.take_if(|_| record.head.pool.is_none());
        record.tag.take_if(|_| record.caller.key.is_none());
        let mut key = (group, (record.head.model.clone(), record.tag.clone()));
        if self.counted.len() >= LABELED_COUNTERS_MAX && !self.counted.contains_key(&key) {
            key.1 = (record.head.pool.clone(), None);
            (record.head.model, record.tag) = key.1.clone();
        }
        match self.counted.entry(key) {
            Entry::Occupied(first) => add_repetition(first.into_mut(), &record),
            Entry::Vacant(free) => drop(free.insert(record)),
        }
        None
    }

    pub(crate) fn has_counts(&self) -> bool {
        !self.counted.is_empty()
    }

    /// Removes the counted entries and returns them.
    pub(crate) fn take_counts(&mut self) -> impl Iterator<Item = LogRecord> + use<> {
        std::mem::take(&mut self.counted).into_values()
    }
}

impl Group {
    fn new(caller: CallerIds, head: &LogHead) -> Self {
        Self {
            caller,
            status: head.status,
            code: head.error.as_ref().map(|error| error.code).unwrap_or_default(),
            endpoint: head.endpoint,
            cache: head.cache,
            pool: head.pool.clone(),
            limit: head.limit.clone(),
        }
    }
}

/// Counts `next` in `first`, which keeps its session and its client program only if they apply to both.
fn add_repetition(first: &mut LogRecord, next: &LogRecord) {
    first.details.repeats += 1;
    first.details.session.take_if(|session| Some(*session) != next.details.session);
    if first.head.client != next.head.client {
        first.head.client = ShortText::default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ledger::model::KeyId;
    use store::usage::request_log::AttemptHead;

    fn rejected(key: u8, tag: usize) -> LogRecord {
        let caller = CallerIds { key: Some(KeyId([key; 16])), ..CallerIds::default() };
        LogRecord { caller, tag: Some(tag.to_string().into()), ..LogRecord::default() }
    }

    #[test]
    fn a_flood_with_arbitrary_tags_is_counted_exactly_in_bounded_space() {
        let mut window = EntryWindow::default();
        let written = (0..9_000).filter_map(|tag| window.keep_or_count(1, rejected(1, tag), false)).count();
        assert_eq!(written as u64, IDENTICAL_REJECTIONS_MAX);
        let mut with_attempt = rejected(1, 0);
        with_attempt.head.last = Some(AttemptHead::default());
        assert!(window.keep_or_count(1, with_attempt, false).is_some());
        assert!(window.keep_or_count(1, rejected(2, 0), false).is_some());
        let counts: Vec<u64> = window.take_counts().map(|record| record.details.request_count()).collect();
        assert_eq!((counts.len(), counts.iter().sum::<u64>()), (LABELED_COUNTERS_MAX + 1, 8_000));
    }

    #[test]
    fn only_the_first_shed_request_of_a_second_is_written() {
        let mut window = EntryWindow::default();
        let mut written = |second| (0..50).filter_map(|_| window.keep_or_count(second, rejected(1, 0), true)).count();
        assert_eq!([written(1), written(2)], [1, 1]);
        let counted: Vec<_> = window.take_counts().map(|record| (record.details.request_count(), record.tag)).collect();
        assert_eq!(counted, [(98, Some("0".into()))]);
    }
}
