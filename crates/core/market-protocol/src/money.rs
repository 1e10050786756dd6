//! What an answer costs. All money is whole nano-dollars, so that books sum to zero.

use serde::{Deserialize, Serialize};

/// What a marketplace takes on top of a supplier's price that does not say, in percent.
pub const COMMISSION_PERCENT: u64 = 5;

/// What a supplier asks for, and the marketplace on top.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Price {
    /// A thousand tokens that the model reads, in nano-dollars.
    pub input_nano_usd_per_1k: u64,
    /// A thousand tokens that it writes, in nano-dollars.
    pub output_nano_usd_per_1k: u64,
    /// What the marketplace takes on top, in percent. Those of before do not say, and take five.
    #[serde(default = "usual_percent")]
    pub commission_percent: u64,
}

fn usual_percent() -> u64 {
    COMMISSION_PERCENT
}

impl Default for Price {
    fn default() -> Self {
        Self { input_nano_usd_per_1k: 0, output_nano_usd_per_1k: 0, commission_percent: COMMISSION_PERCENT }
    }
}

/// Tokens of one answer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tokens {
    /// What the model read.
    pub prompt: u64,
    /// What it wrote.
    pub completion: u64,
}

/// Who pays and gets what for an answer, in nano-dollars. The three sum to zero.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Shares {
    /// Of the buyer, below zero.
    pub buyer: i64,
    /// Of the supplier.
    pub supplier: i64,
    /// Of the marketplace.
    pub commission: i64,
}

impl Price {
    /// What these tokens cost, to the nearest nano-dollar.
    pub fn of(self, tokens: Tokens) -> u64 {
        let part = |tokens: u64, price: u64| u128::from(tokens) * u128::from(price);
        let thousandth = part(tokens.prompt, self.input_nano_usd_per_1k)
            .saturating_add(part(tokens.completion, self.output_nano_usd_per_1k));
        u64::try_from((thousandth.saturating_add(500)) / 1_000).unwrap_or(u64::MAX)
    }

    /// What the marketplace takes for a supplier's cost.
    pub fn commission(self, cost: u64) -> u64 {
        u64::try_from((u128::from(cost) * u128::from(self.commission_percent) + 50) / 100).unwrap_or(u64::MAX)
    }

    /// What a buyer pays in all for a supplier's cost.
    pub fn total(self, cost: u64) -> u64 {
        cost.saturating_add(self.commission(cost))
    }

    /// The highest cost that a buyer can pay with this much.
    pub fn cost_within(self, total_nano_usd: u64) -> u64 {
        let whole = u128::from(total_nano_usd) * 100 / u128::from(100 + self.commission_percent);
        let mut cost = u64::try_from(whole).unwrap_or(0);
        // Rounding may lie on either side.
        while self.total(cost) > total_nano_usd {
            cost -= 1;
        }
        while cost < u64::MAX && self.total(cost + 1) <= total_nano_usd {
            cost += 1;
        }
        cost
    }

    /// Who pays and gets what for an answer for which the supplier gets `cost`.
    pub fn shares(self, cost: u64) -> Shares {
        let whole = |amount: u64| i64::try_from(amount).unwrap_or(i64::MAX / 4);
        let (supplier, commission) = (whole(cost), whole(self.commission(cost)));
        Shares { buyer: -(supplier + commission), supplier, commission }
    }

    /// The dearer of the two, in dollars for a million tokens: what offers are compared by.
    pub fn usd_per_million(self) -> f64 {
        self.input_nano_usd_per_1k.max(self.output_nano_usd_per_1k) as f64 / 1e6
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn p3_bill_001_1500_tokens_at_8_dollars_a_million_cost_0_012_and_0_0006_on_top() {
        let price = Price { input_nano_usd_per_1k: 8_000_000, output_nano_usd_per_1k: 8_000_000, ..Price::default() };
        let cost = price.of(Tokens { prompt: 1_000, completion: 500 });
        assert_eq!((cost, price.commission(cost), price.total(cost)), (12_000_000, 600_000, 12_600_000));
    }

    #[test]
    fn p3_bill_002_of_100_dollars_the_buyer_pays_105_and_the_marketplace_gets_5() {
        const DOLLAR: i64 = 1_000_000_000;
        let shares = Price::default().shares(100 * DOLLAR.unsigned_abs());
        assert_eq!([shares.buyer, shares.supplier, shares.commission], [-105 * DOLLAR, 100 * DOLLAR, 5 * DOLLAR]);
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: proptest::test_runner::RngSeed::Fixed(27), ..ProptestConfig::default() })]

        #[test]
        fn shares_sum_to_zero_and_what_fits_a_budget_is_all_that_fits(cost in 0..1_u64 << 50, commission_percent in 0..101_u64) {
            let price = Price { commission_percent, ..Price::default() };
            let Shares { buyer, supplier, commission } = price.shares(cost);
            prop_assert_eq!(buyer + supplier + commission, 0);
            let most = price.cost_within(cost);
            prop_assert!(price.total(most) <= cost && price.total(most + 1) > cost);
        }
    }
}
