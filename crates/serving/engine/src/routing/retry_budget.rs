//! How many retries a pool may make.

use std::sync::atomic::{AtomicU64, Ordering};

/// Retries that a pool may save up.
const SAVED_MAX: u64 = 10;

/// How many retries a pool may make: a part of its requests, and some saved up, so that a failing upstream does not get
/// several times the load. This node's own.
#[derive(Debug)]
pub(crate) struct RetryBudget {
    /// Units: hundredths of a retry.
    saved: AtomicU64,
    percent: u64,
}

impl RetryBudget {
    pub(crate) fn new(percent: u32) -> Self {
        let saved = if percent == 0 { 0 } else { SAVED_MAX * 100 };
        Self { saved: AtomicU64::new(saved), percent: u64::from(percent) }
    }

    pub(crate) fn request(&self) {
        let more = |saved: u64| (saved < SAVED_MAX * 100).then(|| (saved + self.percent).min(SAVED_MAX * 100));
        // Full is fine.
        let _ = self.saved.fetch_update(Ordering::Relaxed, Ordering::Relaxed, more);
    }

    pub(crate) fn take(&self) -> bool {
        self.saved.fetch_update(Ordering::Relaxed, Ordering::Relaxed, |saved| saved.checked_sub(100)).is_ok()
    }
}
