//! Calculates the cost of a response. All amounts are integer nanodollars, so that accounting entries sum to exactly
//! zero.

use serde::{Deserialize, Serialize};

/// The default commission that a marketplace adds to a supplier's price, in percent.
pub const COMMISSION_PERCENT: u64 = 5;

/// A supplier's price and the marketplace's commission.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Price {
    /// The price of 1,000 input tokens, in nanodollars.
    pub input_nano_usd_per_1k: u64,
    /// The price of 1,000 output tokens, in nanodollars.
    pub output_nano_usd_per_1k: u64,
    /// The commission that the marketplace adds, in percent.
    pub commission_percent: u64,
}

impl Default for Price {
    fn default() -> Self {
        Self { input_nano_usd_per_1k: 0, output_nano_usd_per_1k: 0, commission_percent: COMMISSION_PERCENT }
    }
}

/// The token counts of one request and its response.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tokens {
    /// The number of input tokens.
    pub prompt: u64,
    /// The number of output tokens.
    pub completion: u64,
}

/// The balance changes that result from one response, in nanodollars. The three amounts sum to zero.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BalanceChanges {
    /// The buyer's payment, as a negative amount.
    pub buyer: i64,
    /// The amount that the supplier receives.
    pub supplier: i64,
    /// The amount that the marketplace receives.
    pub commission: i64,
}

impl Price {
    /// Returns the amount that the supplier charges for `tokens`, excluding the commission, rounded to the nearest
    /// nanodollar.
    pub fn cost(self, tokens: Tokens) -> u64 {
        let part = |tokens: u64, price: u64| u128::from(tokens) * u128::from(price);
        let thousandth = part(tokens.prompt, self.input_nano_usd_per_1k)
            .saturating_add(part(tokens.completion, self.output_nano_usd_per_1k));
        u64::try_from((thousandth.saturating_add(500)) / 1_000).unwrap_or(u64::MAX)
    }

    /// Returns the marketplace's commission on the supplier's charge `cost`. Both amounts are in nanodollars.
    pub fn commission(self, cost: u64) -> u64 {
        u64::try_from((u128::from(cost) * u128::from(self.commission_percent) + 50) / 100).unwrap_or(u64::MAX)
    }

    /// Returns the total that a buyer pays, which is the supplier's charge `cost` plus the commission, in nanodollars.
    pub fn with_commission(self, cost: u64) -> u64 {
        cost.saturating_add(self.commission(cost))
    }

    /// Returns the highest amount that a supplier can charge so that the amount plus the commission does not exceed
    /// `total_nano_usd`.
    pub fn max_cost_for_total(self, total_nano_usd: u64) -> u64 {
        let whole = u128::from(total_nano_usd) * 100 / u128::from(100 + self.commission_percent);
        let mut cost = u64::try_from(whole).unwrap_or(0);
        // Correct for rounding, which can go in either direction.
        while self.with_commission(cost) > total_nano_usd {
            cost -= 1;
        }
        while cost < u64::MAX && self.with_commission(cost + 1) <= total_nano_usd {
            cost += 1;
        }
        cost
    }

    /// Returns the balance changes for a response for which the supplier receives `cost`.
    pub fn balance_changes(self, cost: u64) -> BalanceChanges {
        let to_signed = |amount: u64| i64::try_from(amount).unwrap_or(i64::MAX / 4);
        let supplier = to_signed(cost);
        let commission = to_signed(self.commission(cost));
        BalanceChanges { buyer: -(supplier + commission), supplier, commission }
    }

    /// Returns the higher of the input and output prices, in USD per million tokens. Offers are compared by this price.
    pub fn usd_per_million(self) -> f64 {
        self.input_nano_usd_per_1k.max(self.output_nano_usd_per_1k) as f64 / 1e6
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn p3_bill_001_1500_tokens_at_8_usd_per_million_cost_0_012_plus_0_0006() {
        let price = Price { input_nano_usd_per_1k: 8_000_000, output_nano_usd_per_1k: 8_000_000, ..Price::default() };
        let cost = price.cost(Tokens { prompt: 1_000, completion: 500 });
        assert_eq!((cost, price.commission(cost), price.with_commission(cost)), (12_000_000, 600_000, 12_600_000));
    }

    #[test]
    fn p3_bill_002_a_100_usd_cost_charges_the_buyer_105_with_5_commission() {
        const DOLLAR: i64 = 1_000_000_000;
        let shares = Price::default().balance_changes(100 * DOLLAR.unsigned_abs());
        assert_eq!([shares.buyer, shares.supplier, shares.commission], [-105 * DOLLAR, 100 * DOLLAR, 5 * DOLLAR]);
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: proptest::test_runner::RngSeed::Fixed(27), ..ProptestConfig::default() })]

        #[test]
        fn shares_sum_to_zero_and_the_cost_within_a_budget_is_maximal(cost in 0..1_u64 << 50, commission_percent in 0..101_u64) {
            let price = Price { commission_percent, ..Price::default() };
            let BalanceChanges { buyer, supplier, commission } = price.balance_changes(cost);
            prop_assert_eq!(buyer + supplier + commission, 0);
            let most = price.max_cost_for_total(cost);
            prop_assert!(price.with_commission(most) <= cost && price.with_commission(most + 1) > cost);
        }
    }
}
