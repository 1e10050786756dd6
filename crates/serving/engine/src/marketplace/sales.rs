//! Tracks the responses that this node runs for buyers, so that the newest can be preempted when a local request lacks
//! capacity.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio_util::sync::CancellationToken;

/// The sold responses that are in progress. Clones share the same state.
#[derive(Clone, Debug, Default)]
pub(super) struct Sales(Arc<Inner>);

#[derive(Debug, Default)]
struct Inner {
    /// The running sales by sequence number. The newest sale has the highest number.
    running: Mutex<BTreeMap<u64, Sale>>,
    next: AtomicU64,
}

#[derive(Debug)]
struct Sale {
    pool: Arc<str>,
    ended: CancellationToken,
}

/// A guard that registers a response as running for a buyer until it is dropped.
#[derive(Debug)]
pub struct RunningSale {
    sales: Sales,
    number: u64,
    /// A token that is canceled when the sale is preempted.
    pub ended: CancellationToken,
}

impl Sales {
    fn running(&self) -> MutexGuard<'_, BTreeMap<u64, Sale>> {
        // Poisoning is harmless because each update is a single insertion or removal.
        self.0.running.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn begin(&self, pool: &Arc<str>) -> RunningSale {
        let number = self.0.next.fetch_add(1, Ordering::Relaxed);
        let ended = CancellationToken::new();
        let sale = Sale { pool: pool.clone(), ended: ended.clone() };
        self.running().insert(number, sale);
        RunningSale { sales: self.clone(), number, ended }
    }

    /// Preempts the newest sale in `pool`. Returns `false` if there is none.
    pub(super) fn end_youngest(&self, pool: &str) -> bool {
        let running = self.running();
        let youngest = running.values().rfind(|sale| *sale.pool == *pool && !sale.ended.is_cancelled());
        youngest.inspect(|sale| sale.ended.cancel()).is_some()
    }
}

impl Drop for RunningSale {
    fn drop(&mut self) {
        self.sales.running().remove(&self.number);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_sale_of_a_pool_is_preempted_first_and_each_only_once() {
        let sales = Sales::default();
        let [a, b] = ["a", "b"].map(Arc::from);
        let old = sales.begin(&a);
        let young = sales.begin(&a);
        let other = sales.begin(&b);
        assert!(sales.end_youngest("a") && young.ended.is_cancelled() && !old.ended.is_cancelled());
        assert!(sales.end_youngest("a") && old.ended.is_cancelled());
        assert!(!sales.end_youngest("a") && !other.ended.is_cancelled());
        drop((old, young, other));
        assert!(sales.running().is_empty());
    }
}
