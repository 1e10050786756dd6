//! What runs here for buyers, so that the youngest can end when one of our own finds no place.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio_util::sync::CancellationToken;

/// Answers that are sold and have not ended. Clones share them.
#[derive(Clone, Debug, Default)]
pub(super) struct Sales(Arc<Inner>);

#[derive(Debug, Default)]
struct Inner {
    /// By their numbers; the youngest has the highest.
    running: Mutex<BTreeMap<u64, Sale>>,
    next: AtomicU64,
}

#[derive(Debug)]
struct Sale {
    pool: Arc<str>,
    ended: CancellationToken,
}

/// An answer that runs for a buyer, until this is dropped.
#[derive(Debug)]
pub struct RunningSale {
    sales: Sales,
    number: u64,
    /// Cancelled when its capacity is taken back.
    pub ended: CancellationToken,
}

impl Sales {
    fn running(&self) -> MutexGuard<'_, BTreeMap<u64, Sale>> {
        // Each change is one insertion or removal.
        self.0.running.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn begin(&self, pool: &Arc<str>) -> RunningSale {
        let (number, ended) = (self.0.next.fetch_add(1, Ordering::Relaxed), CancellationToken::new());
        let sale = Sale { pool: pool.clone(), ended: ended.clone() };
        self.running().insert(number, sale);
        RunningSale { sales: self.clone(), number, ended }
    }

    /// Ends the youngest that uses a pool; false where there is none.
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
    fn the_youngest_of_a_pool_ends_first_and_each_once() {
        let sales = Sales::default();
        let [a, b] = ["a", "b"].map(Arc::from);
        let old = sales.begin(&a);
        let (young, other) = (sales.begin(&a), sales.begin(&b));
        assert!(sales.end_youngest("a") && young.ended.is_cancelled() && !old.ended.is_cancelled());
        assert!(sales.end_youngest("a") && old.ended.is_cancelled());
        assert!(!sales.end_youngest("a") && !other.ended.is_cancelled());
        drop((old, young, other));
        assert!(sales.running().is_empty());
    }
}
