//! Keeps recent admin API responses, so that pages can still show data during a database outage.

use axum::body::Bytes;
use lru::LruCache;
use parking_lot::Mutex;

/// The maximum number of cached responses.
const ENTRIES_MAX: usize = 100;
/// The maximum size of one entry. A larger response is not cached, because it would evict many others.
const ENTRY_BYTES_MAX: usize = 512 << 10;
/// The maximum size of all entries.
const TOTAL_BYTES_MAX: usize = 4 << 20;

/// Identifies a response. The key includes the credential, so that a user never sees another user's response.
#[derive(Debug, Eq, Hash, PartialEq)]
pub(crate) struct CacheKey {
    pub(crate) bearer: String,
    pub(crate) uri: String,
}

#[derive(Clone, Debug)]
pub(crate) struct CachedResponse {
    /// The time of the request, in microseconds since the Unix epoch.
    pub(crate) fetched_at_us: u64,
    pub(crate) body: Bytes,
}

/// The most recently used responses.
#[derive(Debug)]
pub(crate) struct FallbackCache(Mutex<LruCache<CacheKey, CachedResponse>>);

impl Default for FallbackCache {
    fn default() -> Self {
        Self(Mutex::new(LruCache::unbounded()))
    }
}

impl FallbackCache {
    /// Stores a response, and evicts the least recently used responses until the cache is within its limits.
    pub(crate) fn insert(&self, key: CacheKey, fetched_at_us: u64, body: &[u8]) {
        if entry_bytes(&key, body) > ENTRY_BYTES_MAX {
            return;
        }
        // The body is copied, because the serializer's buffer can be twice as large as its content.
        let response = CachedResponse { fetched_at_us, body: Bytes::copy_from_slice(body) };
        let mut entries = self.0.lock();
        entries.put(key, response);
        let mut total_bytes: usize = entries.iter().map(|(key, response)| entry_bytes(key, &response.body)).sum();
        while (entries.len() > ENTRIES_MAX || total_bytes > TOTAL_BYTES_MAX)
            && let Some((key, response)) = entries.pop_lru()
        {
            total_bytes -= entry_bytes(&key, &response.body);
        }
    }

    pub(crate) fn get(&self, key: &CacheKey) -> Option<CachedResponse> {
        self.0.lock().get(key).cloned()
    }
}

fn entry_bytes(key: &CacheKey, body: &[u8]) -> usize {
    key.bearer.len() + key.uri.len() + body.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(page: usize) -> CacheKey {
        CacheKey { bearer: "token".to_owned(), uri: format!("/keys?page={page}") }
    }

    /// Inserts a response of `bytes` for each page in order, and returns the pages that remain cached.
    fn cached_after(pages: impl IntoIterator<Item = usize>, bytes: usize) -> Vec<usize> {
        let cache = FallbackCache::default();
        for page in pages {
            cache.insert(key(page), 0, &vec![0; bytes]);
        }
        (0..200).filter(|&page| cache.get(&key(page)).is_some()).collect()
    }

    #[test]
    fn small_responses_are_limited_by_their_number() {
        assert_eq!(cached_after(0..150, 1_000), Vec::from_iter(50..150));
    }

    #[test]
    fn large_responses_are_limited_by_their_total_size() {
        assert_eq!(cached_after(0..100, 500_000), Vec::from_iter(92..100));
    }

    #[test]
    fn a_refreshed_response_counts_once() {
        assert_eq!(cached_after((0..8).chain([7; 20]), 500_000), Vec::from_iter(0..8));
    }

    #[test]
    fn an_oversized_response_is_not_cached() {
        assert!(cached_after(0..1, 600_000).is_empty());
    }

    #[test]
    fn a_response_is_returned_only_for_the_same_credential() {
        let cache = FallbackCache::default();
        cache.insert(key(1), 42, b"[]");
        let response = cache.get(&key(1)).unwrap();
        assert_eq!((response.fetched_at_us, &*response.body), (42, &b"[]"[..]));
        assert!(cache.get(&CacheKey { bearer: "other".to_owned(), ..key(1) }).is_none());
    }
}
