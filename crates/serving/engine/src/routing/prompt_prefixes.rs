//! Tracks the prompt prefixes that a pool has recently seen on this node. A prefix is worth caching at the provider
//! only from its second occurrence.

use lru::LruCache;
use parking_lot::Mutex;
use std::num::NonZeroUsize;
use std::time::Duration;
use tokio::time::Instant;

/// The time for which Anthropic keeps an unused cache entry (platform.claude.com, prompt caching).
const LATELY: Duration = Duration::from_secs(300);

/// The maximum number of distinct prefixes that are tracked.
const MOST: NonZeroUsize = NonZeroUsize::new(1_024).unwrap();

/// The time at which each prefix was last seen, by hash.
#[derive(Debug)]
pub(crate) struct PromptPrefixes(Mutex<LruCache<u64, Instant>>);

impl Default for PromptPrefixes {
    fn default() -> Self {
        // An unbounded cache allocates on demand. `was_there_at` enforces the size limit.
        Self(Mutex::new(LruCache::unbounded()))
    }
}

impl PromptPrefixes {
    fn was_there_at(&self, hash: u64, now: Instant) -> bool {
        let mut beginnings = self.0.lock();
        let last = beginnings.put(hash, now);
        if beginnings.len() > MOST.get() {
            beginnings.pop_lru();
        }
        last.is_some_and(|last| now < last + LATELY)
    }
}

impl dialects::chat::Beginnings for PromptPrefixes {
    fn was_there(&self, hash: u64) -> bool {
        self.was_there_at(hash, Instant::now())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prefix_is_remembered_for_five_minutes_after_its_last_use() {
        let beginnings = PromptPrefixes::default();
        let mut now = Instant::now();
        assert!(!beginnings.was_there_at(1, now));
        for _ in 0..3 {
            now += LATELY - Duration::from_secs(1);
            assert!(beginnings.was_there_at(1, now));
        }
        now += LATELY;
        assert!(!beginnings.was_there_at(1, now));
        for other in 2..=1 + MOST.get() as u64 {
            assert!(!beginnings.was_there_at(other, now));
        }
        assert!(!beginnings.was_there_at(1, now), "there is room for so many");
    }
}
