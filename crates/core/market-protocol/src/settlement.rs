//! What is paid for an answer that both sides report.

use crate::money::{Price, Tokens};
use crate::signed::{BadSignature, PublicKey, SigningKey};

/// By how much the numbers of the two sides may differ.
const ALIKE_PERCENT: u64 = 2;

/// What becomes of an answer that both sides have reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Settlement {
    /// The supplier gets this much, in nano-dollars; the commission comes on top.
    Paid(u64),
    /// The same, of an answer that was broken off, where each side has seen another part of it.
    Cut(u64),
    /// The numbers are too far apart: nobody pays, and both have it on record.
    Frozen,
}

/// The lower of two numbers, as far as the pass still pays. They may differ by two percent, and by any part where a side says that the
/// answer was cut: what was on its way then, only the supplier has counted.
pub fn settle(price: Price, [buyer, supplier]: [Tokens; 2], is_cut: bool, left_nano_usd: u64) -> Settlement {
    let [ours, theirs] = [price.of(buyer), price.of(supplier)];
    let (lower, higher) = (ours.min(theirs), ours.max(theirs));
    let is_alike = u128::from(higher - lower) * 100 <= u128::from(higher) * u128::from(ALIKE_PERCENT);
    let cost = if price.total(lower) <= left_nano_usd { lower } else { price.cost_within(left_nano_usd) };
    match (is_alike, is_cut) {
        (true, _) => Settlement::Paid(cost),
        (false, true) => Settlement::Cut(cost),
        (false, false) => Settlement::Frozen,
    }
}

/// What a buyer's gateway signs once it has an answer. Without it a supplier is not paid.
pub fn sign_receipt(buyer: &SigningKey, request: &str, pass: &str, tokens: Tokens) -> String {
    let [prompt, completion] = [tokens.prompt, tokens.completion].map(|tokens| tokens.to_string());
    buyer.sign("receipt", &[request, pass, &prompt, &completion])
}

/// Checks a receipt.
///
/// # Errors
/// When this buyer did not sign it, or signed other numbers.
pub fn check_receipt(
    buyer: &PublicKey,
    request: &str,
    pass: &str,
    tokens: Tokens,
    signature: &str,
) -> Result<(), BadSignature> {
    let [prompt, completion] = [tokens.prompt, tokens.completion].map(|tokens| tokens.to_string());
    buyer.check("receipt", &[request, pass, &prompt, &completion], signature)
}

#[cfg(test)]
mod tests {
    use super::*;

    const PRICE: Price =
        Price { input_nano_usd_per_1k: 1_000_000, output_nano_usd_per_1k: 1_000_000, commission_percent: 5 };

    fn tokens(prompt: u64) -> Tokens {
        Tokens { prompt, completion: 0 }
    }

    #[test]
    fn the_lower_number_is_paid_where_both_are_alike_and_nothing_where_they_are_not() {
        let settled = |buyer, supplier| settle(PRICE, [tokens(buyer), tokens(supplier)], false, u64::MAX);
        assert_eq!(settled(1_000, 1_000), Settlement::Paid(1_000_000));
        assert_eq!(settled(980, 1_000), Settlement::Paid(980_000));
        assert_eq!(settled(1_000, 980), Settlement::Paid(980_000));
        assert_eq!(settled(979, 1_000), Settlement::Frozen);
        assert_eq!(settled(0, 1_000), Settlement::Frozen);
        assert_eq!(settled(0, 0), Settlement::Paid(0));
    }

    #[test]
    fn of_an_answer_that_was_cut_the_lower_number_is_paid_however_far_they_are_apart() {
        let settled = |buyer, supplier| settle(PRICE, [tokens(buyer), tokens(supplier)], true, u64::MAX);
        assert_eq!(settled(990, 1_000), Settlement::Paid(990_000));
        assert_eq!(settled(500, 1_000), Settlement::Cut(500_000));
        assert_eq!(settled(1_000, 500), Settlement::Cut(500_000));
    }

    #[test]
    fn no_more_is_paid_than_the_pass_holds() {
        let paid = settle(PRICE, [tokens(1_000); 2], false, 525_000);
        assert_eq!(paid, Settlement::Paid(500_000));
    }

    #[test]
    fn a_receipt_is_for_one_request_and_its_numbers() {
        let buyer = SigningKey::of(&[3; 32]);
        let receipt = sign_receipt(&buyer, "r", "p", tokens(5));
        assert_eq!(check_receipt(&buyer.public(), "r", "p", tokens(5), &receipt), Ok(()));
        assert_eq!(check_receipt(&buyer.public(), "r", "p", tokens(6), &receipt), Err(BadSignature));
        assert_eq!(check_receipt(&buyer.public(), "r2", "p", tokens(5), &receipt), Err(BadSignature));
    }
}
