//! Tracks the responses that this node runs for buyers, so that the newest can be preempted when a local request lacks
//! capacity.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio_util::sync::CancellationToken;

/// The responses that this node is currently generating for marketplace buyers. Clones share the same state.
#[derive(Clone, Debug, Default)]
pub(super) struct Sales(Arc<Inner>);

#[derive(Debug, Default)]
struct Inner {
    /// The responses that are being generated for marketplace buyers, keyed by sequence number. The newest response has
    /// the highest number.
    running: Mutex<BTreeMap<u64, Sale>>,
    next: AtomicU64,
}

#[derive(Debug)]
struct Sale {
    pool: Arc<str>,
    preempted: CancellationToken,
}

/// A guard that registers a response as running for a buyer until it is dropped.
#[derive(Debug)]
pub struct RunningSale {
    sales: Sales,
    number: u64,
    /// A token that is canceled when this gateway stops the buyer's response to reclaim the capacity for its own
    /// requests.
    pub preempted: CancellationToken,
}

impl Sales {
    pub(super) fn start(&self, pool: &Arc<str>) -> RunningSale {
        let number = self.0.next.fetch_add(1, Ordering::Relaxed);
        let preempted = CancellationToken::new();
        let sale = Sale { pool: pool.clone(), preempted: preempted.clone() };
        self.0.running.lock().insert(number, sale);
        RunningSale { sales: self.clone(), number, preempted }
    }

    /// Cancels the newest response that is running for a marketplace buyer in `pool`, to free its capacity. Returns
    /// `false` if there is none.
    pub(super) fn preempt_newest(&self, pool: &str) -> bool {
        let running = self.0.running.lock();
        let newest = running.values().rfind(|sale| *sale.pool == *pool && !sale.preempted.is_cancelled());
        newest.inspect(|sale| sale.preempted.cancel()).is_some()
    }
}

impl Drop for RunningSale {
    fn drop(&mut self) {
        self.sales.0.running.lock().remove(&self.number);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_sale_of_a_pool_is_preempted_first_and_each_only_once() {
        let sales = Sales::default();
        let [a, b] = ["a", "b"].map(Arc::from);
        let old = sales.start(&a);
        let young = sales.start(&a);
        let other = sales.start(&b);
        assert!(sales.preempt_newest("a") && young.preempted.is_cancelled() && !old.preempted.is_cancelled());
        assert!(sales.preempt_newest("a") && old.preempted.is_cancelled());
        assert!(!sales.preempt_newest("a") && !other.preempted.is_cancelled());
        drop((old, young, other));
        assert!(sales.0.running.lock().is_empty());
    }
}
