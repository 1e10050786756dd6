//! Generates a catalog from several sources, so that one source's mistake does not win.

use super::sources::Claims;
use super::{Catalog, Entry, PriceSchedule, Sources, provider_of};
use crate::presets::{Preset, Prices};
use crate::prices::{OPTIONAL_PRICES, Price, PriceUnit, Rate};
use jiff::civil::Date;
use model_types::models::ModelFacts;
use model_types::rules::BuiltInFiles;

/// Generates the catalog of `today`. Both the built-in copy and every update come from this function.
pub fn generate(sources: &Sources, today: Date) -> Catalog {
    let corrections = Catalog::default().with_text(BuiltInFiles::get().corrections);
    let mut catalog = Catalog { date: today.to_string(), source: sources.names().join(", "), ..Catalog::default() };
    let quorum = sources.names().len().saturating_sub(1);
    for (name, claims) in &sources.claims {
        let mut entry = Entry { facts: merge_facts(claims, quorum), ..Entry::default() };
        entry.retires = claims.values().filter_map(|claim| claim.retires).min();
        if Preset::find(provider_of(name)).is_none_or(|preset| preset.prices == Prices::BuiltIn) {
            entry.prices = merge_prices(claims, today).unwrap_or_default();
            entry.prices.0.iter_mut().for_each(|(_, price)| add_provider_fees(name, price));
        }
        if let Some(correction) = corrections.get(name) {
            entry.facts = correction.facts.or(entry.facts);
            entry.retires = correction.retires.or(entry.retires);
            if !correction.prices.0.is_empty() {
                entry.prices = correction.prices.clone();
            }
        }
        if entry != Entry::default() {
            catalog.insert(name, &entry);
        }
    }
    catalog
}

/// Merges the facts about one model. An output limit needs `quorum` sources.
fn merge_facts(claims: &Claims, quorum: usize) -> ModelFacts {
    // A limit that is too high causes an error, but one that is too low would silently shorten responses.
    let context = claims.values().filter_map(|claim| claim.facts.context).max();
    let outputs = claims.values().filter_map(|claim| claim.facts.output);
    let output = outputs.clone().max().filter(|_| outputs.count() >= quorum);
    // Sources repeat the context window for a model that has no separate output limit.
    let output = output.filter(|output| context.is_none_or(|context| *output <= context / 2));
    let limits = ModelFacts { context, output, ..ModelFacts::default() };
    let stated = claims.values().rev().fold(limits, |facts, claim| facts.or(claim.facts));
    ModelFacts { output, ..stated }
}

fn headline(price: &Price) -> (u64, u64) {
    (price.output_nano_usd_per_1k, price.input_nano_usd_per_1k)
}

/// Returns the price that most sources state, or else the highest.
fn merge_prices(claims: &Claims, today: Date) -> Option<PriceSchedule> {
    let stated: Vec<&Price> = claims.values().filter_map(|claim| claim.prices.on(today)).collect();
    let detailed = *stated.first()?;
    // The sources mean different things by the token prices of a model that does not generate text.
    if detailed.media_output_nano_usd_per_1k.is_some() || detailed.output_nano_usd_per_1k == 0 && stated.len() < 3 {
        return Some(PriceSchedule::fixed(Some(detailed.clone())));
    }
    // Only one source has dates. It can announce a rise, but a cut needs a majority.
    let steps = || claims.values().flat_map(|claim| claim.prices.0.windows(2));
    let rises = || steps().filter(|step| headline(&step[0].1) < headline(&step[1].1));
    let is_outdated = |price: &Price| {
        let is_current = |new: &Price| stated.iter().any(|price| headline(price) == headline(new));
        rises().any(|step| step[1].0 <= today && headline(&step[0].1) == headline(price) && is_current(&step[1].1))
    };
    let agreeing = |price: &Price| -> Vec<&Price> {
        stated.iter().copied().filter(|other| headline(other) == headline(price)).collect()
    };
    let winner =
        stated.iter().rev().max_by_key(|price| (!is_outdated(price), agreeing(price).len(), headline(price)))?;
    let mut tokens = [0; 5];
    for (part, chosen) in tokens.iter_mut().enumerate() {
        let votes: Vec<u64> = agreeing(winner).iter().map(|price| price.standard_rate().prices()[part]).collect();
        let support = |vote: &u64| (*vote > 0, votes.iter().filter(|other| *other == vote).count(), *vote);
        *chosen = votes.iter().copied().max_by_key(support)?;
    }
    let mut schedule = vec![(Date::MIN, rescaled(detailed, tokens))];
    for (day, later) in
        rises().map(|step| &step[1]).filter(|(day, later)| *day > today && headline(later) > headline(winner))
    {
        schedule.push((*day, rescaled(&schedule[0].1, later.standard_rate().prices())));
    }
    Some(PriceSchedule(schedule))
}

/// Returns `price` with the standard token prices in `tokens`. Its other token prices keep their proportions.
fn rescaled(price: &Price, tokens: [u64; 5]) -> Price {
    let before = price.standard_rate().prices();
    let scale = |value: u64, part: usize| {
        // A cache price that only one side has follows the input price.
        let part = if before[part] == 0 || tokens[part] == 0 { 0 } else { part };
        let scaled = (u128::from(value) * u128::from(tokens[part])).checked_div(before[part].into());
        scaled.and_then(|scaled| u64::try_from(scaled).ok()).unwrap_or(value)
    };
    let scale_rate = |rate: &Rate| std::array::from_fn(|part| scale(rate.prices()[part], part));
    let rates = price.rates.iter().map(|rate| Rate::new(rate.class, rate.above_tokens, scale_rate(rate)));
    let standard = std::array::from_fn(|part| if tokens[part] > 0 { tokens[part] } else { scale(before[part], part) });
    let mut result = Price { images: price.images.clone(), ..Price::new(standard, rates.collect()) };
    for field in &OPTIONAL_PRICES {
        let part = usize::from(field.name.contains("output"));
        let is_scaled = field.unit == PriceUnit::Tokens;
        field.set(&mut result, field.get(price).map(|value| if is_scaled { scale(value, part) } else { value }));
    }
    result
}

/// Sets the fees that are the same for all of a provider's text models, but that sources list for only some.
/// `tests/prices/differences.toml` names the providers' pages.
fn add_provider_fees(name: &str, price: &mut Price) {
    // The catalog has a price for each modality, so it omits the general media prices.
    price.media_input_nano_usd_per_1k = None;
    if price.media_output_nano_usd_per_1k.take().is_some() || price.output_nano_usd_per_1k == 0 {
        return;
    }
    match name.split_once('/').unwrap_or_default() {
        ("openai", model) => {
            // For other models, LiteLLM has the fee of the older tool `web_search_preview`.
            if !model.contains("search-preview") {
                price.web_search_nano_usd = Some(10_000_000);
            }
            price.file_search_nano_usd.get_or_insert(2_500_000);
        }
        ("anthropic", _) => {
            price.web_search_nano_usd.get_or_insert(10_000_000);
            price.region_percent.get_or_insert(110);
        }
        // Source: the notes of genai-prices 0.4.2 on the EU host. The US host is assumed to cost the same.
        ("mistral", _) => _ = price.region_percent.get_or_insert(110),
        ("gemini", _) => _ = price.file_search_nano_usd.get_or_insert(0),
        _ => {}
    }
}
