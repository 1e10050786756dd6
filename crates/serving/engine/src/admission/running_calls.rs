//! Counts in-flight upstream requests by model and API key, to show which keys are using a model's capacity.

use ledger::model::KeyId;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;

type PoolAndKey = (Arc<str>, KeyId);

/// The number of in-flight requests for each pool and API key. Clones share the same counts.
#[derive(Clone, Debug, Default)]
pub struct RunningCalls(Arc<Mutex<BTreeMap<PoolAndKey, u64>>>);

impl RunningCalls {
    pub fn start(&self, pool: &Arc<str>, key: KeyId) {
        let mut calls = self.0.lock();
        *calls.entry((pool.clone(), key)).or_default() += 1;
    }

    pub fn end(&self, pool: &Arc<str>, key: KeyId) {
        let mut calls = self.0.lock();
        let place = (pool.clone(), key);
        let left = calls.get_mut(&place).map(|count| {
            *count -= 1;
            *count
        });
        if left == Some(0) {
            calls.remove(&place);
        }
    }

    /// Returns the pool, key ID and request count of each entry, highest count first.
    pub fn counts_descending(&self) -> Vec<(Arc<str>, KeyId, u64)> {
        let calls = self.0.lock();
        let mut calls: Vec<_> = calls.iter().map(|((pool, key), count)| (pool.clone(), *key, *count)).collect();
        calls.sort_by_key(|(.., count)| std::cmp::Reverse(*count));
        calls
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn calls_are_counted_while_they_run() {
        let calls = RunningCalls::default();
        let pool = Arc::from("m");
        for key in [1, 2, 2] {
            calls.start(&pool, KeyId([key; 16]));
        }
        assert_eq!(calls.counts_descending(), [(pool.clone(), KeyId([2; 16]), 2), (pool.clone(), KeyId([1; 16]), 1)]);
        calls.end(&pool, KeyId([1; 16]));
        assert_eq!(calls.counts_descending(), [(pool, KeyId([2; 16]), 2)]);
    }
}
