//! Another company's gateway, which the marketplace found: a target like others, that wants a pass instead of a key.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock};
use std::time::Duration;
use store::prices::Price;
use trade::money;

/// So many nodes may pay with one pass before it is spent unawares.
const SHARED_BY: u64 = 6;

/// Of so many calls the times are kept, between two reports.
const CALLS_MAX: usize = 10_000;

/// Who serves behind a target of the marketplace.
#[derive(Debug)]
pub struct Supplier {
    /// The supplier's account.
    pub(crate) id: Box<str>,
    /// Where its gateway is.
    pub(crate) endpoint: Box<str>,
    /// The model that it sells.
    pub model: Arc<str>,
    /// What it asks for.
    pub(crate) price: money::Price,
    pass: RwLock<Arc<HeldPass>>,
    /// What this node has paid there since it got the pass at hand, in nano-USD.
    pub(crate) spent: Arc<AtomicU64>,
    calls: Mutex<SupplierCalls>,
}

/// How calls to a supplier went since the last report.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct SupplierCalls {
    /// Times to the first byte of those that were answered, in milliseconds; the latest.
    first_bytes_ms: Vec<u64>,
    answered: u64,
    failed: u64,
}

impl SupplierCalls {
    /// The time within which so many in a hundred were answered.
    pub(crate) fn within_ms(&self, percent: usize) -> u64 {
        let mut sorted = self.first_bytes_ms.clone();
        sorted.sort_unstable();
        let at = (sorted.len() * percent).div_ceil(100).saturating_sub(1);
        sorted.get(at).copied().unwrap_or(0)
    }

    /// The part that was answered; none where nobody called.
    pub(crate) fn success_rate(&self) -> Option<f64> {
        let all = self.answered + self.failed;
        (all > 0).then(|| self.answered as f64 / all as f64)
    }
}

/// A pass of this gateway.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HeldPass {
    pub(crate) id: String,
    /// Until when it is good, in seconds since 1970.
    pub(crate) until_s: u64,
    /// What it paid for when it came, at least, in nano-USD.
    pub(crate) left: u64,
    /// As the supplier wants it.
    pub(crate) sealed: String,
    /// One that is good for longer, for when the marketplace is away.
    pub(crate) lasting: Option<String>,
}

impl Supplier {
    pub(crate) fn new([id, endpoint]: [&str; 2], model: Arc<str>, price: money::Price, pass: HeldPass) -> Self {
        Self {
            id: id.into(),
            endpoint: endpoint.into(),
            model,
            price,
            pass: RwLock::new(Arc::new(pass)),
            spent: Arc::default(),
            calls: Mutex::default(),
        }
    }

    pub(crate) fn pass(&self) -> Arc<HeldPass> {
        self.pass.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Whether its pass is to be renewed ahead of need: other nodes pay with it, too.
    pub(crate) fn is_short(&self) -> bool {
        self.spent.load(Ordering::Relaxed) > self.pass().left / SHARED_BY
    }

    pub(crate) fn renew(&self, pass: HeldPass) {
        self.spent.store(0, Ordering::Relaxed);
        *self.pass.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(pass);
    }

    /// A call was answered after a while, or was not.
    pub(crate) fn note_call(&self, answered_after: Option<Duration>) {
        let mut calls = self.calls();
        match answered_after {
            Some(time) => {
                calls.answered += 1;
                if calls.first_bytes_ms.len() < CALLS_MAX {
                    calls.first_bytes_ms.push(u64::try_from(time.as_millis()).unwrap_or(u64::MAX));
                }
            }
            None => calls.failed += 1,
        }
    }

    /// How calls went since this was last asked.
    pub(crate) fn take_calls(&self) -> SupplierCalls {
        std::mem::take(&mut *self.calls())
    }

    fn calls(&self) -> MutexGuard<'_, SupplierCalls> {
        // Counts are whole after each step.
        self.calls.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// What its tokens cost, the marketplace's part included.
    pub fn full_price(&self) -> Price {
        full_price(self.price)
    }
}

/// What a supplier's tokens cost their buyer, the marketplace's part included.
pub fn full_price(price: money::Price) -> Price {
    let with_commission = |nano_usd: u64| nano_usd.saturating_mul(100 + price.commission_percent).div_ceil(100);
    let price = Price {
        input_nano_usd_per_1k: with_commission(price.input_nano_usd_per_1k),
        output_nano_usd_per_1k: with_commission(price.output_nano_usd_per_1k),
        ..Price::default()
    };
    if price.is_known() { price } else { Price::free() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn calls_are_told_of_by_their_times_and_failures() {
        let mut calls = SupplierCalls { answered: 3, failed: 1, first_bytes_ms: vec![30, 10, 20] };
        assert_eq!((calls.within_ms(50), calls.within_ms(99), calls.success_rate()), (20, 30, Some(0.75)));
        calls = SupplierCalls::default();
        assert_eq!((calls.within_ms(99), calls.success_rate()), (0, None));
    }

    #[test]
    fn p3_bill_001_a_buyers_price_has_five_percent_on_top() {
        let price = money::Price {
            input_nano_usd_per_1k: 8_000_000,
            output_nano_usd_per_1k: 8_000_000,
            ..money::Price::default()
        };
        assert_eq!(full_price(price).spend(1_000, 500).cost_nano_usd, 12_600_000);
        assert!(full_price(money::Price::default()).is_free());
    }
}
