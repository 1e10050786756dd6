//! Tracks the prompt prefixes that a pool has recently seen on this node. A prefix is worth caching at the provider
//! only from its second occurrence.

use lru::LruCache;
use parking_lot::Mutex;
use std::num::NonZeroUsize;
use std::time::Duration;
use tokio::time::Instant;

/// The time for which Anthropic keeps an unused cache entry (platform.claude.com, prompt caching).
const PROMPT_CACHE_TTL: Duration = Duration::from_secs(300);

/// The maximum number of distinct prefixes that are tracked.
const PREFIXES_MAX: NonZeroUsize = NonZeroUsize::new(1_024).unwrap();

/// An LRU cache that maps the hash of each recent prompt prefix to the time at which the prefix was last seen.
#[derive(Debug)]
pub(crate) struct PromptPrefixes(Mutex<LruCache<u64, Instant>>);

impl Default for PromptPrefixes {
    fn default() -> Self {
        // An unbounded cache allocates on demand. `check_and_record` enforces the size limit.
        Self(Mutex::new(LruCache::unbounded()))
    }
}

impl PromptPrefixes {
    fn check_and_record(&self, hash: u64, now: Instant) -> bool {
        let mut prefixes = self.0.lock();
        let last = prefixes.put(hash, now);
        if prefixes.len() > PREFIXES_MAX.get() {
            prefixes.pop_lru();
        }
        last.is_some_and(|last| now < last + PROMPT_CACHE_TTL)
    }
}

impl dialects::chat::RecentPrefixes for PromptPrefixes {
    fn check_and_record(&self, hash: u64) -> bool {
        self.check_and_record(hash, Instant::now())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prefix_is_remembered_for_five_minutes_after_its_last_use() {
        let beginnings = PromptPrefixes::default();
        let mut now = Instant::now();
        assert!(!beginnings.check_and_record(1, now));
        for _ in 0..3 {
            now += PROMPT_CACHE_TTL - Duration::from_secs(1);
            assert!(beginnings.check_and_record(1, now));
        }
        now += PROMPT_CACHE_TTL;
        assert!(!beginnings.check_and_record(1, now));
        for other in 2..=1 + PREFIXES_MAX.get() as u64 {
            assert!(!beginnings.check_and_record(other, now));
        }
        assert!(!beginnings.check_and_record(1, now), "there is room for so many");
    }
}
