//! How much of a pool a node should hold, from what it used in the last seconds.
//!
//! A slice should last through a failover and one renewal at the present load and two standard deviations more, so that
//! neither a jerk of the load nor a late reply makes the node ask the leader for single requests.

use crate::entry::Amounts;
use crate::time::RENEW_US;

/// For how long a slice should last: a failover and one renewal. A size, not a timeout: when a distant failover takes longer,
/// requests wait for the new leader.
const SLICE_US: u64 = 1_500_000;

/// Intervals of one renewal that are remembered.
const SAMPLES: usize = 16;

/// What a node uses of a pool, and the slice that this calls for.
#[derive(Debug, Default)]
pub(super) struct Demand {
    /// What the last intervals used, in a ring.
    samples: [Sample; SAMPLES],
    next: usize,
    known: usize,
    now: Sample,
    /// What the load of the last intervals calls for.
    load: Amounts,
    /// What misses have called for, fading.
    missed: Amounts,
    /// The slice that the node should hold.
    slice: Amounts,
    /// Tokens of the largest request of the last intervals, as each rate counts them.
    largest: Amounts,
}

/// What one interval used.
#[derive(Clone, Copy, Debug, Default)]
struct Sample {
    /// Of permits, the most that were in use at once.
    used: Amounts,
    /// Tokens of the largest request.
    largest: Amounts,
}

impl Demand {
    /// The slice that the node should hold; of permits, those in use are part of it.
    pub(super) fn slice(&self) -> Amounts {
        self.slice
    }

    /// Tokens of the largest request of the last intervals.
    pub(super) fn largest(&self) -> u64 {
        self.largest.tokens.max(self.now.largest.tokens)
    }

    /// A request was admitted, and so many run now.
    pub(super) fn spend(&mut self, cost: Amounts, in_use: u64) {
        let permits = self.now.used.permits.max(in_use);
        self.now.used = Amounts { permits, ..self.now.used.with(cost, u64::saturating_add) };
        self.now.largest = largest_of(self.now.largest, Amounts { requests: 0, permits: 0, ..cost });
    }

    /// Requests of this `cost` together do not fit the slice. Whatever was lacking is to be twice of what the load calls for. A load that
    /// has just begun calls for what it has used so far, so that a slice catches up with it in a few messages.
    pub(super) fn miss(&mut self, cost: Amounts, lacked: Amounts, most: Amounts) {
        let load = largest_of(self.load, self.now.used);
        let grown = load.with(cost, |load, cost| load.saturating_mul(2).max(cost.saturating_mul(4)));
        let missed = grown.with(most, u64::min).with(lacked, |grown, lacked| if lacked == 0 { 0 } else { grown });
        self.missed = largest_of(self.missed, missed);
        self.slice = largest_of(self.slice, self.missed);
    }

    /// The slice runs low. A load that has just begun calls for twice of what it has used so far; says whether that makes the slice
    /// larger.
    pub(super) fn grow(&mut self, most: Amounts) -> bool {
        let missed = self.now.used.with(most, |used, most| used.saturating_mul(2).min(most));
        self.missed = largest_of(self.missed, missed);
        let slice = largest_of(self.slice, missed);
        std::mem::replace(&mut self.slice, slice) != slice
    }

    /// Begins anew after a while in which nothing was used, of which so many intervals are known.
    pub(super) fn begin(&mut self, known: usize) {
        *self = Self { known, ..Self::default() };
    }

    /// Whether nothing is known but that nothing was used: it may begin anew.
    pub(super) fn is_over(&self) -> bool {
        let is_nothing = |sample: &Sample| sample.used == Amounts::default() && sample.largest == Amounts::default();
        self.slice == Amounts::default()
            && self.missed == Amounts::default()
            && is_nothing(&self.now)
            && self.samples().all(is_nothing)
    }

    /// An interval is over.
    pub(super) fn tick(&mut self, elapsed_us: u64, in_use: u64) {
        let intervals = intervals_in(elapsed_us);
        if intervals > SAMPLES {
            // Nothing is known of a load that begins anew.
            self.known = 0;
        } else {
            (1..intervals).for_each(|_| self.push(Sample::default()));
        }
        let is_idle = self.now.used == Amounts::default();
        self.push(self.now);
        self.now = Sample { used: Amounts { permits: in_use, ..Amounts::default() }, largest: Amounts::default() };
        self.missed = self.missed.map(|units| units - units.div_ceil(if is_idle { 2 } else { 8 }));
        let most = self.samples().map(|sample| sample.used.permits).max().unwrap_or(0);
        self.largest = self.samples().map(|sample| sample.largest).fold(Amounts::default(), largest_of);
        let lasts = std::array::from_fn(|kind| self.lasts(kind));
        self.load =
            largest_of(Amounts::new(lasts, if most == 0 { 0 } else { most + 2 * most.isqrt() + 1 }), self.largest);
        self.slice = largest_of(self.load, self.missed);
    }

    fn push(&mut self, sample: Sample) {
        self.samples[self.next] = sample;
        self.next = (self.next + 1) % SAMPLES;
        self.known = (self.known + 1).min(SAMPLES);
    }

    fn samples(&self) -> impl Iterator<Item = &Sample> {
        (1..=self.known).map(|back| &self.samples[(self.next + SAMPLES - back) % SAMPLES])
    }

    /// Units of a rate that last for a slice's time: the mean use in it, and two standard deviations.
    fn lasts(&self, kind: usize) -> u64 {
        let known = self.known.max(1) as u128;
        let units = |sample: &Sample| u128::from(sample.used.rates()[kind]);
        let (sum, squares) = self.samples().map(units).fold((0u128, 0u128), |sums, used| {
            (sums.0.saturating_add(used), sums.1.saturating_add(used.saturating_mul(used)))
        });
        let (slice, renew) = (u128::from(SLICE_US), u128::from(RENEW_US));
        let variance = squares.saturating_mul(known).saturating_sub(sum.saturating_mul(sum));
        let deviation = (variance.saturating_mul(slice) / renew).isqrt();
        let lasts = (sum.saturating_mul(slice) / renew).saturating_add(2 * deviation).div_ceil(known);
        u64::try_from(lasts).unwrap_or(u64::MAX)
    }
}

fn intervals_in(elapsed_us: u64) -> usize {
    usize::try_from((elapsed_us + RENEW_US / 2) / RENEW_US).unwrap_or(usize::MAX).max(1)
}

/// How many intervals are known of a pool that was ticked all along, after another tick.
pub(super) fn known_after(known: usize, elapsed_us: u64) -> usize {
    let intervals = intervals_in(elapsed_us);
    if intervals > SAMPLES { 1 } else { (known + intervals).min(SAMPLES) }
}

fn largest_of(a: Amounts, b: Amounts) -> Amounts {
    a.with(b, u64::max)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after(used: &[u64]) -> Amounts {
        let mut demand = Demand::default();
        for &requests in used {
            (0..requests)
                .for_each(|_| demand.spend(Amounts { tokens: 100, requests: 1, permits: 1, ..Amounts::default() }, 3));
            demand.tick(RENEW_US, 0);
        }
        demand.slice()
    }

    #[test]
    fn a_steady_load_wants_what_it_uses_in_a_failover_and_a_renewal() {
        assert_eq!(after(&[20; 40]), Amounts { tokens: 15_000, requests: 150, permits: 6, ..Amounts::default() });
    }

    #[test]
    fn a_load_that_comes_in_jerks_wants_more_than_its_mean() {
        let jerks: Vec<u64> = (0..40).map(|interval| if interval % 4 == 0 { 80 } else { 0 }).collect();
        assert!(after(&jerks).requests > 300, "{:?}", after(&jerks));
    }

    #[test]
    fn a_load_that_begins_calls_for_twice_of_what_it_has_used() {
        let mut demand = Demand::default();
        let cost = Amounts { tokens: 100, requests: 1, permits: 1, ..Amounts::default() };
        (1..=60).for_each(|in_use| demand.spend(cost, in_use));
        let most = Amounts { tokens: 10_000, requests: 1_000, permits: 100, ..Amounts::default() };
        demand.miss(cost, Amounts { permits: 0, ..cost }, most);
        assert_eq!(demand.slice(), Amounts { tokens: 10_000, requests: 120, permits: 0, ..Amounts::default() });
    }

    #[test]
    fn a_pool_that_is_left_alone_once_its_load_is_over_begins_as_one_that_is_not() {
        let cost = Amounts { tokens: 100, requests: 1, permits: 1, ..Amounts::default() };
        let (mut ticked, mut known) = (Demand::default(), 0);
        let mut tick = |demand: &mut Demand, elapsed_us| {
            demand.tick(elapsed_us, 0);
            known = known_after(known, elapsed_us);
            known
        };
        ticked.spend(cost, 1);
        assert!((0..SAMPLES).all(|_| !ticked.is_over() && tick(&mut ticked, RENEW_US) <= SAMPLES));
        tick(&mut ticked, RENEW_US);
        assert!(ticked.is_over());
        for elapsed_us in [RENEW_US, 100 * RENEW_US, RENEW_US, 3 * RENEW_US] {
            let known = tick(&mut ticked, elapsed_us);
            let mut left_alone = Demand::default();
            left_alone.begin(known);
            let after = |mut demand: Demand| {
                demand.spend(cost, 1);
                demand.tick(RENEW_US, 0);
                demand.slice()
            };
            let same = Demand { samples: ticked.samples, next: ticked.next, known: ticked.known, ..Demand::default() };
            assert_eq!(after(left_alone), after(same));
        }
    }

    #[test]
    fn a_load_that_is_over_wants_nothing_soon() {
        let over: Vec<u64> = (0..60).map(|interval| if interval < 20 { 50 } else { 0 }).collect();
        assert_eq!(after(&over), Amounts::default());
    }
}
