//! Ranks offers by a score that combines price, latency, availability, throughput and region.

use std::cmp::Ordering;

/// The properties of an offer that determine its rank.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Offer {
    /// The price in USD per million tokens.
    pub usd_per_million: f64,
    /// The 99th percentile of the time to first byte, in milliseconds.
    pub first_byte_p99_ms: f64,
    /// The fraction of requests that succeeded, from 0 to 1.
    pub availability: f64,
    /// The throughput in tokens per second.
    pub tokens_per_sec: f64,
    /// Whether the offer is in the buyer's region.
    pub is_in_region: bool,
}

impl Offer {
    /// Returns a score from 0 to 1, where higher is better.
    pub fn score(&self) -> f64 {
        let clamp_unit = |value: f64| if value.is_finite() { value.clamp(0.0, 1.0) } else { 0.0 };
        0.40 * clamp_unit(1.0 - self.usd_per_million / 30.0)
            + 0.30 * clamp_unit(1.0 - self.first_byte_p99_ms / 5_000.0)
            + 0.15 * clamp_unit(self.availability)
            + 0.10 * clamp_unit(self.tokens_per_sec / 50_000.0)
            + 0.05 * if self.is_in_region { 1.0 } else { 0.5 }
    }

    /// Compares two offers so that the offer with the higher score sorts first. Ties are broken by lower price, then by
    /// being in the buyer's region, and then by higher throughput.
    pub fn cmp_by_rank(&self, other: &Self) -> Ordering {
        // Round the scores so that floating-point errors do not break ties.
        let rounded = |offer: &Self| (offer.score() * 1e9).round();
        let by = |ours: f64, theirs: f64| ours.partial_cmp(&theirs).unwrap_or(Ordering::Equal);
        by(rounded(other), rounded(self))
            .then(by(self.usd_per_million, other.usd_per_million))
            .then(other.is_in_region.cmp(&self.is_in_region))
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
            is_in_region: false,
        }
    }

    fn first(offers: [&Offer; 2]) -> usize {
        usize::from(offers[0].cmp_by_rank(offers[1]) == Ordering::Greater)
    }

    #[test]
    fn p3_rout_001_the_cheapest_of_otherwise_equal_offers_is_chosen() {
        let cheaper = Offer { usd_per_million: 8.0, ..offer() };
        assert_eq!(first([&offer(), &cheaper]), 1);
        // Above $30, the price no longer affects the score, but it still breaks ties.
        let priced_at = |usd_per_million| Offer { usd_per_million, ..offer() };
        assert_eq!(first([&priced_at(50.0), &priced_at(40.0)]), 1);
    }

    #[test]
    fn p3_rout_002_score_weights_match_the_specification() {
        let all = Offer {
            usd_per_million: 0.0,
            first_byte_p99_ms: 0.0,
            availability: 1.0,
            tokens_per_sec: 5e4,
            is_in_region: true,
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
            without(|offer| offer.is_in_region = false),
        ];
        assert_eq!(lost, [400.0, 300.0, 150.0, 100.0, 25.0]);
    }

    #[test]
    fn p3_rout_003_the_same_region_wins_a_tie() {
        assert_eq!(first([&offer(), &Offer { is_in_region: true, ..offer() }]), 1);
        // The scores are equal, because the slower first byte cancels the bonus for the region.
        let near = Offer { is_in_region: true, first_byte_p99_ms: 2_500.0 + 0.025 / 0.30 * 5_000.0, ..offer() };
        assert_eq!(first([&offer(), &near]), 1);
    }

    #[test]
    fn p3_rout_004_under_equal_load_more_throughput_wins() {
        assert_eq!(first([&offer(), &Offer { tokens_per_sec: 40_000.0, ..offer() }]), 1);
        let fast = |tokens_per_sec| Offer { tokens_per_sec, ..offer() };
        assert_eq!(first([&fast(60_000.0), &fast(70_000.0)]), 1, "also beyond what the score counts");
    }

    #[test]
    fn fabricated_supplier_figures_earn_no_score() {
        let odd = Offer { usd_per_million: f64::NAN, availability: 7.0, tokens_per_sec: f64::INFINITY, ..offer() };
        assert!(odd.score() <= 0.5, "{}", odd.score());
    }
}
