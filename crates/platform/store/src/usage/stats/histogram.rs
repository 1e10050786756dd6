//! A histogram of durations that can be merged without losing accuracy.
//!
//! Each doubling of the duration has 16 buckets of equal ratio. A percentile is the middle of its bucket, which is
//! within 2.5% of every value in the bucket. The bucket boundaries are part of the stored format.

use super::varint;

const BUCKETS_PER_DOUBLING: usize = 16;
/// The lower bounds of the buckets between 256 and 512, followed by 512.
const BOUNDS: [u64; BUCKETS_PER_DOUBLING + 1] =
    [256, 267, 279, 292, 304, 318, 332, 347, 362, 378, 395, 412, 431, 450, 470, 490, 512];
/// The number of doublings that have buckets. Longer durations than 2^40 microseconds (12 days) share the last bucket.
const DOUBLINGS: usize = 40;

/// The distribution of a set of durations.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Histogram {
    /// The number of durations that are exactly zero.
    zeros: u64,
    /// The number of the bucket at the start of `counts`.
    first: usize,
    /// The counts from the lowest to the highest bucket that is not empty.
    counts: Vec<u64>,
}

impl Histogram {
    /// Returns the number of recorded durations.
    pub fn count(&self) -> u64 {
        self.zeros + self.counts.iter().sum::<u64>()
    }

    /// Returns the smallest duration that `percent` percent of the durations do not exceed, in microseconds. Returns
    /// `None` if the histogram is empty.
    pub fn percentile_us(&self, percent: u64) -> Option<u64> {
        let rank = self.count().saturating_mul(percent).div_ceil(100).max(1);
        let mut seen = self.zeros;
        if seen >= rank {
            return Some(0);
        }
        let index = self.counts.iter().position(|count| {
            seen += count;
            seen >= rank
        });
        index.map(|index| middle_us(self.first + index))
    }

    pub(super) fn clear(&mut self) {
        self.zeros = 0;
        self.first = 0;
        self.counts.clear();
    }

    pub(super) fn record(&mut self, us: u64) {
        if us == 0 {
            self.zeros += 1;
        } else {
            self.buckets(bucket(us), 1)[0] += 1;
        }
    }

    pub(super) fn add(&mut self, other: &Self) {
        self.zeros += other.zeros;
        if !other.counts.is_empty() {
            let sums = self.buckets(other.first, other.counts.len());
            sums.iter_mut().zip(&other.counts).for_each(|(sum, count)| *sum += count);
        }
    }

    /// Appends the number of zeros, the range of buckets, and the gap and the count of each bucket that is not empty.
    pub(super) fn encode(&self, bytes: &mut Vec<u8>) {
        varint::write(bytes, self.zeros);
        varint::write(bytes, self.counts.len() as u64);
        if self.counts.is_empty() {
            return;
        }
        varint::write(bytes, self.first as u64);
        let mut gap = 0;
        for &count in &self.counts {
            if count == 0 {
                gap += 1;
                continue;
            }
            // Gaps are rare in large histograms, so a bucket without one takes a single value.
            varint::write(bytes, count << 1 | u64::from(gap > 0));
            if gap > 0 {
                varint::write(bytes, std::mem::take(&mut gap));
            }
        }
    }

    /// Adds the encoded histogram at the start of `bytes`, and removes it. Returns `None` if it is malformed.
    pub(super) fn add_encoded(&mut self, bytes: &mut &[u8]) -> Option<()> {
        self.zeros += varint::read(bytes)?;
        let length = varint::read_size(bytes)?;
        if length == 0 {
            return Some(());
        }
        let first = varint::read_size(bytes)?;
        if first.checked_add(length)? > DOUBLINGS * BUCKETS_PER_DOUBLING {
            return None;
        }
        let sums = self.buckets(first, length);
        let mut index = 0;
        while index < length {
            let value = varint::read(bytes)?;
            if value & 1 == 1 {
                index = index.checked_add(varint::read_size(bytes)?)?;
            }
            *sums.get_mut(index)? += value >> 1;
            index += 1;
        }
        Some(())
    }

    /// Returns the counts of `length` buckets from the bucket `first`, and creates the missing ones.
    fn buckets(&mut self, first: usize, length: usize) -> &mut [u64] {
        if self.counts.is_empty() {
            self.first = first;
        } else if first < self.first {
            self.counts.splice(..0, std::iter::repeat_n(0, self.first - first));
            self.first = first;
        }
        let start = first - self.first;
        if self.counts.len() < start + length {
            self.counts.resize(start + length, 0);
        }
        &mut self.counts[start..start + length]
    }
}

/// Returns the number of the bucket of a duration that is not zero.
fn bucket(us: u64) -> usize {
    let us = us.min((1 << DOUBLINGS) - 1);
    let doublings = us.ilog2();
    let scaled = (us << 8) >> doublings;
    doublings as usize * BUCKETS_PER_DOUBLING + BOUNDS.partition_point(|bound| *bound <= scaled) - 1
}

fn middle_us(bucket: usize) -> u64 {
    let index = bucket % BUCKETS_PER_DOUBLING;
    (((BOUNDS[index] + BOUNDS[index + 1]) << (bucket / BUCKETS_PER_DOUBLING)) + 256) >> 9
}

#[cfg(test)]
mod tests {
    use super::*;

    fn histogram(values: impl IntoIterator<Item = u64>) -> Histogram {
        let mut histogram = Histogram::default();
        values.into_iter().for_each(|us| histogram.record(us));
        histogram
    }

    #[test]
    fn every_duration_is_reported_within_two_and_a_half_percent() {
        let durations = std::iter::successors(Some(100_u64), |us| Some(us + us / 997 + 1));
        for us in durations.take_while(|us| *us < 1 << DOUBLINGS) {
            let reported = histogram([us]).percentile_us(50).unwrap();
            assert!(reported.abs_diff(us) * 40 <= us + 20, "{us} is reported as {reported}");
        }
        assert_eq!([0, 1, 2, 3].map(|us| histogram([us]).percentile_us(99).unwrap()), [0, 1, 2, 3]);
        assert_eq!(histogram([u64::MAX]), histogram([(1 << DOUBLINGS) - 1]));
    }

    #[test]
    fn a_percentile_is_the_nearest_rank() {
        let values = [vec![0; 50], vec![10; 45], vec![20; 4], vec![3]].concat();
        assert_eq!(
            [50, 51, 52, 96, 97].map(|at| histogram(values.clone()).percentile_us(at).unwrap()),
            [0, 3, 10, 10, 20]
        );
        assert_eq!(Histogram::default().percentile_us(50), None);
    }

    #[test]
    fn merging_and_encoding_lose_nothing() {
        let parts = [vec![900, 900, 5_000_000], vec![], vec![0, 7, 901, 950], vec![u64::MAX]];
        let mut merged = Histogram::default();
        let mut decoded = Histogram::default();
        for part in parts.clone().map(histogram) {
            merged.add(&part);
            let mut bytes = Vec::new();
            part.encode(&mut bytes);
            assert!(Histogram::default().add_encoded(&mut &bytes[..bytes.len() - 1]).is_none());
            decoded.add_encoded(&mut &bytes[..]).unwrap();
        }
        assert_eq!([merged, decoded], [(); 2].map(|()| histogram(parts.concat())));
    }
}
