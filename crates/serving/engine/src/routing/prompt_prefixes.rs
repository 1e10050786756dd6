//! How the prompts of a pool began lately, on this node: of those that begin alike, the first is not worth keeping in a provider's cache, and
//! the second is.

use lru::LruCache;
use std::num::NonZeroUsize;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// How long Anthropic keeps what nobody reads (platform.claude.com, prompt caching).
const LATELY: Duration = Duration::from_secs(300);

/// Programs that are told apart.
const MOST: NonZeroUsize = NonZeroUsize::new(1_024).unwrap();

/// When each beginning was last there.
#[derive(Debug)]
pub(crate) struct PromptPrefixes(Mutex<LruCache<u64, Instant>>);

impl Default for PromptPrefixes {
    fn default() -> Self {
        // Room is made as it is needed.
        Self(Mutex::new(LruCache::unbounded()))
    }
}

impl PromptPrefixes {
    fn was_there_at(&self, hash: u64, now: Instant) -> bool {
        let mut beginnings = self.0.lock().unwrap_or_else(PoisonError::into_inner);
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
    fn a_beginning_is_known_for_five_minutes_from_when_it_was_last_there() {
        let (beginnings, mut now) = (PromptPrefixes::default(), Instant::now());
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
