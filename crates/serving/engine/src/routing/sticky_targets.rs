//! Remembers which target of a pool last served each conversation on this node.
//!
//! A conversation stays on that target while the target is available. The provider has the conversation's prefix
//! cached, and some providers accept signed reasoning blocks only from the same account (platform.claude.com, preserved
//! thinking).

use lru::LruCache;
use parking_lot::Mutex;
use std::num::NonZeroUsize;

/// The maximum number of conversations that are remembered.
const CONVERSATIONS_MAX: NonZeroUsize = NonZeroUsize::new(16_384).unwrap();

/// The index of the target that last served each conversation.
#[derive(Debug)]
pub(crate) struct StickyTargets(Mutex<LruCache<u64, usize>>);

impl Default for StickyTargets {
    fn default() -> Self {
        // An unbounded cache allocates on demand. `record` enforces the size limit.
        Self(Mutex::new(LruCache::unbounded()))
    }
}

impl StickyTargets {
    pub(crate) fn get(&self, conversation: u64) -> Option<usize> {
        self.0.lock().get(&conversation).copied()
    }

    pub(crate) fn record(&self, conversation: u64, target: usize) {
        let mut sticky_targets = self.0.lock();
        sticky_targets.put(conversation, target);
        if sticky_targets.len() > CONVERSATIONS_MAX.get() {
            sticky_targets.pop_lru();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_most_recent_conversations_are_remembered() {
        let sticky_targets = StickyTargets::default();
        for conversation in 0..=CONVERSATIONS_MAX.get() as u64 {
            sticky_targets.record(conversation, 1);
        }
        sticky_targets.record(7, 2);
        assert_eq!((sticky_targets.get(0), sticky_targets.get(1), sticky_targets.get(7)), (None, Some(1), Some(2)));
    }
}
