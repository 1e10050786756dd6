//! Which target of a pool a conversation was last served by, on this node. It goes on there while that may be called: the provider has its
//! beginning in a cache, and some take the thoughts that they sealed at the same account only (platform.claude.com, preserved thinking).

use lru::LruCache;
use std::num::NonZeroUsize;
use std::sync::{Mutex, PoisonError};

/// Conversations that are remembered.
const MOST: NonZeroUsize = NonZeroUsize::new(16_384).unwrap();

/// The targets, by number, of conversations.
#[derive(Debug)]
pub(crate) struct StickyTargets(Mutex<LruCache<u64, usize>>);

impl Default for StickyTargets {
    fn default() -> Self {
        // Room is made as it is needed.
        Self(Mutex::new(LruCache::unbounded()))
    }
}

impl StickyTargets {
    pub(crate) fn of(&self, conversation: u64) -> Option<usize> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).get(&conversation).copied()
    }

    pub(crate) fn note(&self, conversation: u64, target: usize) {
        let mut sticky_targets = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        sticky_targets.put(conversation, target);
        if sticky_targets.len() > MOST.get() {
            sticky_targets.pop_lru();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_ones_are_remembered() {
        let sticky_targets = StickyTargets::default();
        for conversation in 0..=MOST.get() as u64 {
            sticky_targets.note(conversation, 1);
        }
        sticky_targets.note(7, 2);
        assert_eq!((sticky_targets.of(0), sticky_targets.of(1), sticky_targets.of(7)), (None, Some(1), Some(2)));
    }
}
