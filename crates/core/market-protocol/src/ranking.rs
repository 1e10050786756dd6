//! Which offer is best: a score of price, latency, availability, throughput and region.

use std::cmp::Ordering;

/// What is compared of an offer.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Offer {
    /// Dollars for a million tokens.
    pub usd_per_million: f64,
    /// What 99 of 100 requests got their first byte within, in milliseconds.
    pub first_byte_p99_ms: f64,
    /// The part of requests that were answered, 0 to 1.
    pub availability: f64,
    /// Tokens a second.
    pub tokens_per_sec: f64,
    /// Whether it is in the buyer's region.
    pub is_near: bool,
}

impl Offer {
    /// 0 to 1; the highest is the best.
    pub fn score(&self) -> f64 {
        let part = |of: f64| if of.is_finite() { of.clamp(0.0, 1.0) } else { 0.0 };
        0.40 * part(1.0 - self.usd_per_million / 30.0)
            + 0.30 * part(1.0 - self.first_byte_p99_ms / 5_000.0)
            + 0.15 * part(self.availability)
            + 0.10 * part(self.tokens_per_sec / 50_000.0)
            + 0.05 * if self.is_near { 1.0 } else { 0.5 }
    }

    /// The better one first. Of equal scores the cheaper is, then the nearer, then the one with more throughput.
    pub fn better_first(&self, other: &Self) -> Ordering {
        // Scores that differ by less are equal: sums of floats have no last digit.
        let rounded = |offer: &Self| (offer.score() * 1e9).round();
        let by = |ours: f64, theirs: f64| ours.partial_cmp(&theirs).unwrap_or(Ordering::Equal);
        by(rounded(other), rounded(self))
            .then(by(self.usd_per_million, other.usd_per_million))
            .then(other.is_near.cmp(&self.is_near))
            .then(by(other.tokens_per_sec, self.tokens_per_sec))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn offer() -> Offer {
        Offer {
            usd_per_million: 15.0,
            first_byte_p99_ms: 2_500.0,
            availability: 0.9,
            tokens_per_sec: 25_000.0,
            is_near: false,
        }
    }

    fn first(offers: [&Offer; 2]) -> usize {
        usize::from(offers[0].better_first(offers[1]) == Ordering::Greater)
    }

    #[test]
    fn p3_rout_001_of_equal_offers_the_cheapest_is_chosen() {
        let cheaper = Offer { usd_per_million: 8.0, ..offer() };
        assert_eq!(first([&offer(), &cheaper]), 1);
        // Beyond 30 dollars the price counts nothing in the score, and decides all the same.
        let dear = |usd_per_million| Offer { usd_per_million, ..offer() };
        assert_eq!(first([&dear(50.0), &dear(40.0)]), 1);
    }

    #[test]
    fn p3_rout_002_weights_are_those_that_are_promised() {
        let all = Offer {
            usd_per_million: 0.0,
            first_byte_p99_ms: 0.0,
            availability: 1.0,
            tokens_per_sec: 5e4,
            is_near: true,
        };
        let without = |change: fn(&mut Offer)| {
            let mut offer = all.clone();
            change(&mut offer);
            ((all.score() - offer.score()) * 1_000.0).round()
        };
        assert!((all.score() - 1.0).abs() < 1e-9);
        let lost = [
            without(|offer| offer.usd_per_million = 30.0),
            without(|offer| offer.first_byte_p99_ms = 5_000.0),
            without(|offer| offer.availability = 0.0),
            without(|offer| offer.tokens_per_sec = 0.0),
            without(|offer| offer.is_near = false),
        ];
        assert_eq!(lost, [400.0, 300.0, 150.0, 100.0, 25.0]);
    }

    #[test]
    fn p3_rout_003_the_same_region_wins_a_tie() {
        assert_eq!(first([&offer(), &Offer { is_near: true, ..offer() }]), 1);
        // A tie of scores: what nearness adds, a slower first byte takes away.
        let near = Offer { is_near: true, first_byte_p99_ms: 2_500.0 + 0.025 / 0.30 * 5_000.0, ..offer() };
        assert_eq!(first([&offer(), &near]), 1);
    }

    #[test]
    fn p3_rout_004_under_equal_load_more_throughput_wins() {
        assert_eq!(first([&offer(), &Offer { tokens_per_sec: 40_000.0, ..offer() }]), 1);
        let fast = |tokens_per_sec| Offer { tokens_per_sec, ..offer() };
        assert_eq!(first([&fast(60_000.0), &fast(70_000.0)]), 1, "also beyond what the score counts");
    }

    #[test]
    fn what_a_supplier_makes_up_is_worth_nothing() {
        let odd = Offer { usd_per_million: f64::NAN, availability: 7.0, tokens_per_sec: f64::INFINITY, ..offer() };
        assert!(odd.score() <= 0.5, "{}", odd.score());
    }
}
