//! Checks an arrival curve: whether a limit with rate R and burst B held over *every* interval of a run.
//!
//! For events at `t_1 <= t_2 <= ..` with amounts `a_k` and a slack d, the limit holds if, for all i <= j,
//! `a_i + .. + a_j <= B + R (t_j - t_i + d)`. With `C_k = a_1 + .. + a_k`, this becomes
//! `(C_j - R t_j) - (C_{i-1} - R t_i) <= B + R d`. The first term depends only on j, and the second only on i.
//! One pass that tracks the smallest `C_{i-1} - R t_i` therefore finds the worst of all n (n + 1) / 2 intervals.
//! Any time interval that contains events i..=j is at least `t_j - t_i` long, so it cannot be worse.
//!
//! The arithmetic is exact. Both sides are multiplied by the rate's denominator and computed in 128 bits.

use std::time::Duration;

/// A limit to check events against.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Curve {
    /// The number of units that are refilled every `per_us`.
    pub units: u64,
    /// The refill period in microseconds.
    pub per_us: u64,
    /// The burst capacity in units.
    pub burst: u64,
    /// The slack d, which is the longest delay between admission and observation, in microseconds.
    pub slack_us: u64,
}

/// An event, as a pair of timestamp in microseconds and amount. All events must use the same clock.
pub type Event = (u64, u64);

/// The interval with the highest usage compared with its allowance.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WorstInterval {
    /// The time of the interval's first event.
    pub from_us: u64,
    /// The time of the interval's last event.
    pub to_us: u64,
    /// The total units in the interval, including the first and last events.
    pub amount: u128,
    /// The units above the allowance, rounded up. Zero or less means that the limit held in every interval.
    pub excess: i128,
}

impl Curve {
    /// Creates a limit of `units` per second with the given burst capacity.
    pub fn per_sec(units: u64, burst: u64) -> Self {
        Self { units, per_us: 1_000_000, burst, slack_us: 0 }
    }

    /// Creates a limit of `units` per minute with the given burst capacity.
    pub fn per_min(units: u64, burst: u64) -> Self {
        Self { units, per_us: 60_000_000, burst, slack_us: 0 }
    }

    /// Allows for a delay between admission and observation.
    #[must_use]
    pub fn slack(mut self, slack: Duration) -> Self {
        self.slack_us = u64::try_from(slack.as_micros()).unwrap_or(u64::MAX);
        self
    }

    /// Returns the worst interval, or `None` if there are no events. Takes O(n log n) time, or O(n) for sorted events.
    pub fn worst_interval(&self, events: &[Event]) -> Option<WorstInterval> {
        let mut events = events.to_vec();
        events.sort_by_key(|&(at, _)| at);
        let mut best: Option<(i128, WorstInterval)> = None;
        // The smallest C_{i-1} - R t_i so far, with its t_i and C_{i-1}.
        let mut floor: Option<(i128, u64, u128)> = None;
        let mut total: u128 = 0;
        for &(at, amount) in &events {
            let refilled = i128::from(at) * i128::from(self.units);
            let start = self.scale(total) - refilled;
            if floor.is_none_or(|(low, ..)| start < low) {
                floor = Some((start, at, total));
            }
            total += u128::from(amount);
            let Some((low, from_us, before)) = floor else { continue };
            let excess = self.scale(total) - refilled - low - self.allowance();
            if best.is_none_or(|(max_excess, _)| excess > max_excess) {
                let worst = WorstInterval { from_us, to_us: at, amount: total - before, excess: self.unscale(excess) };
                best = Some((excess, worst));
            }
        }
        best.map(|(_, worst)| worst)
    }

    /// Checks that the limit held over every interval.
    ///
    /// # Errors
    /// Returns an error if the limit was exceeded. The message describes the worst interval.
    pub fn check(&self, events: &[Event]) -> Result<(), String> {
        match self.worst_interval(events) {
            Some(worst) if worst.excess > 0 => Err(format!(
                "{} units in {} us (from {} to {}) are {} above burst {} + {}/{}us with a slack of {} us",
                worst.amount,
                worst.to_us - worst.from_us,
                worst.from_us,
                worst.to_us,
                worst.excess,
                self.burst,
                self.units,
                self.per_us,
                self.slack_us
            )),
            _ => Ok(()),
        }
    }

    /// Returns B + R d, multiplied by the rate's denominator.
    fn allowance(&self) -> i128 {
        i128::from(self.burst) * i128::from(self.per_us) + i128::from(self.units) * i128::from(self.slack_us)
    }

    fn scale(&self, amount: u128) -> i128 {
        i128::try_from(amount).unwrap_or(i128::MAX / 2).saturating_mul(i128::from(self.per_us))
    }

    fn unscale(&self, scaled: i128) -> i128 {
        -(-scaled).div_euclid(i128::from(self.per_us.max(1)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn naive(curve: &Curve, events: &[Event]) -> Option<i128> {
        let mut events = events.to_vec();
        events.sort_by_key(|&(at, _)| at);
        let mut worst = None;
        for i in 0..events.len() {
            for j in i..events.len() {
                let sum: i128 = events[i..=j].iter().map(|&(_, amount)| i128::from(amount)).sum();
                let span = i128::from(events[j].0 - events[i].0 + curve.slack_us);
                let excess =
                    (sum - i128::from(curve.burst)) * i128::from(curve.per_us) - i128::from(curve.units) * span;
                worst = worst.max(Some(excess));
            }
        }
        worst.map(|excess| curve.unscale(excess))
    }

    #[test]
    fn a_full_burst_is_allowed_and_one_more_unit_is_not() {
        let curve = Curve::per_sec(10, 100);
        assert_eq!(curve.check(&[(5, 60), (5, 40)]), Ok(()));
        let worst = curve.worst_interval(&[(5, 60), (5, 41)]).unwrap();
        assert_eq!((worst.excess, worst.amount, worst.from_us, worst.to_us), (1, 101, 5, 5));
    }

    #[test]
    fn a_violation_across_a_window_boundary_is_detected() {
        let curve = Curve::per_min(60, 60);
        let edge = [(59_000_000, 60), (61_000_000, 60)];
        assert_eq!(curve.worst_interval(&edge).unwrap().excess, 58);
        assert!(curve.check(&edge).unwrap_err().contains("58 above"));
        assert_eq!(curve.slack(Duration::from_secs(58)).check(&edge), Ok(()));
    }

    #[test]
    fn an_empty_run_breaks_no_limit() {
        assert_eq!(Curve::per_sec(1, 1).worst_interval(&[]), None);
    }

    proptest! {
        #[test]
        fn the_single_pass_check_matches_checking_every_interval(
            events in prop::collection::vec((0u64..2_000, 0u64..50), 0..40),
            units in 0u64..2_000, per_us in 1u64..1_000, burst in 0u64..200, slack_us in 0u64..100,
        ) {
            let curve = Curve { units, per_us, burst, slack_us };
            let worst = curve.worst_interval(&events);
            prop_assert_eq!(worst.map(|w| w.excess), naive(&curve, &events));
            if let Some(worst) = worst {
                let inside: u128 = events.iter()
                    .filter(|(at, _)| (worst.from_us..=worst.to_us).contains(at))
                    .map(|&(_, amount)| u128::from(amount)).sum();
                prop_assert!(worst.amount <= inside);
            }
        }
    }
}
