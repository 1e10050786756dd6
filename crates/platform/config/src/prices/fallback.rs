//! The price that a hard budget charges for a hosted model without a price: the highest known price of the model's
//! family, or else a conservative rate.

use super::Price;
use super::bill::conservative;
use model_types::usage::Modality;
use std::collections::HashMap;

/// The words in a model name that describe a version instead of the family.
const VERSION_WORDS: [&str; 5] = ["latest", "preview", "exp", "default", "v"];

/// The most expensive known price of each model family.
#[derive(Debug, Default)]
pub struct FamilyPrices(HashMap<String, Price>);

impl FamilyPrices {
    /// Groups `(model name, price)` pairs by family.
    pub fn new<'a>(prices: impl Iterator<Item = (&'a str, &'a Price)>) -> Self {
        let mut highest: HashMap<String, &Price> = HashMap::new();
        let rank = |price: &Price| (price.output_nano_usd_per_1k, price.input_nano_usd_per_1k);
        for (name, price) in prices.filter(|(name, price)| !name.contains('*') && price.standard_rate().is_priced()) {
            let known = highest.entry(family(name)).or_insert(price);
            if rank(price) > rank(known) {
                *known = price;
            }
        }
        highest.remove("");
        Self(highest.into_iter().map(|(family, price)| (family, price.clone())).collect())
    }

    /// Returns the fallback price of the model that its provider calls `model`.
    pub fn price_for(&self, model: &str) -> Price {
        self.0.get(&family(model)).cloned().unwrap_or_else(|| {
            let input = conservative::input(Modality::Text);
            let output = conservative::output(Modality::Text);
            Price::new([input, output, input / 10, 0, 0], [].into())
        })
    }
}

/// Returns a model's name without its host's prefixes and its version, e.g. `claude-opus` for
/// `us.anthropic.claude-opus-4-1-v1:0`.
fn family(model: &str) -> String {
    let name = model.rsplit('/').next().unwrap_or(model).to_ascii_lowercase();
    let mut name = name.split('@').next().unwrap_or_default();
    while let Some((_, rest)) =
        name.split_once('.').filter(|(prefix, _)| !prefix.contains(|c: char| c.is_ascii_digit()))
    {
        name = rest;
    }
    let words = name.split(|c: char| !c.is_ascii_alphanumeric());
    let words = words.map(|word| word.trim_end_matches(|c: char| c.is_ascii_digit()));
    // A size such as `70b` stays, because it determines the price.
    words.filter(|word| !word.is_empty() && !VERSION_WORDS.contains(word)).collect::<Vec<_>>().join("-")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_version_costs_as_much_as_its_most_expensive_relative() {
        let price = |usd: u64| Price::new([usd * 1_000_000, usd * 5_000_000, 0, 0, 0], [].into());
        let known = [
            ("anthropic/claude-opus-4-1-20250805", price(15)),
            ("bedrock/us.anthropic.claude-opus-4-5-v1:0", price(5)),
            ("openai/gpt-5.4-mini", price(1)),
            ("llama-3.1-8b", price(2)),
            ("claude-haiku-*", price(3)),
            ("acme-1", Price::free()),
        ];
        let families = FamilyPrices::new(known.iter().map(|(name, price)| (*name, price)));
        for name in ["claude-opus-9-1", "eu.anthropic.claude-opus-9-v2:0", "anthropic/Claude-Opus-9.1@20270101"] {
            assert_eq!(families.price_for(name), price(15), "{name}");
        }
        assert_eq!(families.price_for("gpt-9.3-mini-preview"), price(1));
        let conservative = Price::new([30_000_000, 180_000_000, 3_000_000, 0, 0], [].into());
        for name in ["gpt-9.3-pro", "llama-4-405b", "claude-haiku-9", "acme-2", "7", ""] {
            assert_eq!(families.price_for(name), conservative, "{name}");
        }
    }
}
