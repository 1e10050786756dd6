//! A latency histogram for metrics that are written without a registry.

use super::text::Family;
use std::sync::atomic::{AtomicU64, Ordering};

/// The upper bound of each bucket, in microseconds and as its `le` label. The last bucket has no bound.
const BUCKETS: [(u64, &str); 16] = [
    (50_000, "0.05"),
    (100_000, "0.1"),
    (250_000, "0.25"),
    (500_000, "0.5"),
    (750_000, "0.75"),
    (1_000_000, "1"),
    (1_500_000, "1.5"),
    (2_500_000, "2.5"),
    (5_000_000, "5"),
    (10_000_000, "10"),
    (20_000_000, "20"),
    (30_000_000, "30"),
    (60_000_000, "60"),
    (120_000_000, "120"),
    (300_000_000, "300"),
    (u64::MAX, "+Inf"),
];

/// The distribution of a duration for one model.
#[derive(Debug, Default)]
pub(super) struct LatencyHistogram {
    /// The number of durations in each bucket, excluding those in lower buckets.
    counts: [AtomicU64; BUCKETS.len()],
    sum_us: AtomicU64,
}

impl LatencyHistogram {
    pub(super) fn observe(&self, duration_us: u64) {
        let bucket = BUCKETS.partition_point(|&(bound_us, _)| bound_us < duration_us);
        self.counts[bucket].fetch_add(1, Ordering::Relaxed);
        self.sum_us.fetch_add(duration_us, Ordering::Relaxed);
    }

    /// Writes the cumulative buckets, the sum and the count.
    pub(super) fn write(&self, family: &mut Family<'_>, labels: &[(&str, &str); 1]) {
        let mut count = 0;
        for ((_, bound), in_bucket) in BUCKETS.iter().zip(&self.counts) {
            count += in_bucket.load(Ordering::Relaxed);
            family.write_part("_bucket", &[labels[0], ("le", bound)], count);
        }
        family.write_part("_sum", labels, self.sum_us.load(Ordering::Relaxed) as f64 / 1e6);
        family.write_part("_count", labels, count);
    }
}
