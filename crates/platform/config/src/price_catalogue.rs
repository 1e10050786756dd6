//! Parses LiteLLM's price catalog, `model_prices_and_context_window.json` from <https://github.com/BerriAI/litellm>.
//!
//! The catalog is a JSON object with one object per model. The fields have names such as
//! `cache_read_input_token_cost_above_200k_tokens_batches`.

pub(crate) mod decimal;
mod media;
mod modes;
mod selection;

pub use selection::{Selection, ServedModel};

use crate::prices::{Price, Rate, ServiceClass};
use decimal::parse_scaled;
use serde_json::value::RawValue;
use std::collections::{BTreeMap, BTreeSet};

/// The file name of LiteLLM's price catalog. Error messages suggest it when the user provides a different file.
const NAME: &str = "model_prices_and_context_window.json";
/// The values of the catalog's `mode` field for models that are priced by text tokens. `modes.rs` handles media, rerank
/// and OCR models, and models with any other mode are skipped.
const MODES: [&str; 4] = ["chat", "completion", "responses", "embedding"];
/// The power of ten that converts USD per token to nano-USD per thousand tokens.
const PER_1K: i32 = 12;
const NANO: i32 = 9;

type Fields<'a> = BTreeMap<String, &'a RawValue>;

/// A price catalog whose model entries are parsed on demand.
pub struct Catalogue<'a> {
    models: Fields<'a>,
    /// For each image model, the catalog entries that give its price for one specific size and quality.
    image_variants: BTreeMap<String, Vec<media::Variant>>,
}

/// The reason that a price catalog could not be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CatalogueError {
    /// The file is not a price catalog.
    #[error("{0}")]
    InvalidFile(String),
    /// A field in a model's catalog entry cannot be parsed.
    #[error("{0}")]
    InvalidEntry(String),
}

/// The parsed catalog entry of one model.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Entry {
    pub(crate) price: Price,
    /// The names of the price fields that the gateway does not support.
    pub(crate) unknown: BTreeSet<String>,
}

/// The token price that a catalog field sets: input, output, cache read, cache write or long-lived cache write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum TokenPriceKind {
    Input,
    Output,
    Cached,
    Write,
    WriteLong,
}

/// The input, output, cache read, cache write and long-lived cache write prices for tokens, in that order. A price is
/// `None` if the catalog omits it.
type TokenPrices = [Option<u64>; 5];

impl<'a> Catalogue<'a> {
    /// Parses the list of models in a catalog file.
    pub fn parse(text: &'a str) -> Result<Self, CatalogueError> {
        if text.trim().is_empty() {
            return Err(CatalogueError::InvalidFile(format!("the file is empty; use LiteLLM's `{NAME}` file")));
        }
        let models = serde_json::from_str(text).map_err(|error| match error.classify() {
            serde_json::error::Category::Data => {
                format!("the file is not a price catalog; it must be a JSON object keyed by model name, like LiteLLM's `{NAME}`")
            }
            _ => format!("the file is not valid JSON ({error}); use LiteLLM's complete `{NAME}` file"),
        });
        let models: Fields<'_> = models.map_err(CatalogueError::InvalidFile)?;
        if !models.values().any(|model| model.get().contains("cost_per_token")) {
            return Err(CatalogueError::InvalidFile(format!(
                "the file contains no model with an `input_cost_per_token`; use LiteLLM's `{NAME}` file"
            )));
        }
        Ok(Self { image_variants: media::variants(models.keys()), models })
    }

    /// Returns the names of all models, including image models that appear only with a size and quality.
    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        let only_variants = self.image_variants.keys().filter(|name| !self.models.contains_key(*name));
        self.models.keys().chain(only_variants).map(String::as_str)
    }

    /// Returns the provider that the catalog lists for the model `name`. Returns `None` if the entry is missing or
    /// specifies no provider, or if `name` is the key of an entry for one image size rather than a model.
    pub(crate) fn provider(&self, name: &str) -> Option<String> {
        let variant = self.image_variants.get(name).map(|variants| variants[0].key.as_str());
        let fields = parse_fields(self.models.get(name).or_else(|| self.models.get(variant?))?)?;
        read_text(&fields, "litellm_provider").filter(|_| media::Variant::parse(name).is_none())
    }

    /// Returns all fields of the model `name`, or `null` if it has none or implausibly many.
    pub(crate) fn tree(&self, name: &str) -> serde_json::Value {
        // A parsed value can take hundreds of times its size.
        const ENTRY_BYTES_MAX: usize = 100_000;
        let entry = self.models.get(name).filter(|model| model.get().len() <= ENTRY_BYTES_MAX);
        entry.and_then(|model| serde_json::from_str(model.get()).ok()).unwrap_or_default()
    }

    /// Returns the parsed catalog entry of the model `name`, or `None` if the catalog has no price for it that the
    /// gateway can use.
    pub(crate) fn entry(&self, name: &str) -> Result<Option<Entry>, String> {
        let entry = self.direct_entry(name)?;
        let is_by_tokens = entry.as_ref().is_some_and(|entry| entry.price.has_token_price());
        // For a model that is billed by tokens, the prices by size are only estimates.
        let Some(variants) = self.image_variants.get(name).filter(|_| !is_by_tokens) else { return Ok(entry) };
        let by_size = media::price_by_size(variants, &self.models).map_err(|problem| format!("`{name}`: {problem}"))?;
        Ok(by_size.map(|price| Entry { price, unknown: BTreeSet::new() }).or(entry))
    }

    fn direct_entry(&self, name: &str) -> Result<Option<Entry>, String> {
        let Some(mut fields) = self.models.get(name).and_then(|model| parse_fields(model)) else { return Ok(None) };
        if let Some(model) = read_text(&fields, "alias_of").and_then(|other| self.models.get(&other)) {
            fields = parse_fields(model).unwrap_or_default();
        }
        if let Some(mode) = read_text(&fields, "mode").filter(|mode| !MODES.contains(&mode.as_str())) {
            return modes::read_entry(&mode, &fields).map_err(|problem| format!("`{name}`: {problem}"));
        }
        let mut entry = read_token_entry(&fields).map_err(|problem| format!("`{name}`: {problem}"))?;
        if let Some(entry) = &mut entry {
            let provider = read_text(&fields, "litellm_provider").unwrap_or_default();
            let container = self.models.get(&format!("{provider}/container")).and_then(|model| parse_fields(model));
            let fee =
                container.and_then(|fields| read_scaled(&fields, "code_interpreter_cost_per_session", NANO).ok()?);
            entry.price.code_run_nano_usd = entry.price.code_run_nano_usd.or(fee);
        }
        Ok(entry)
    }
}

fn read_token_entry(fields: &Fields<'_>) -> Result<Option<Entry>, String> {
    let mut rates: BTreeMap<(ServiceClass, u64), TokenPrices> = BTreeMap::new();
    let mut unknown = BTreeSet::new();
    for (name, value) in fields {
        match parse_rate_field(name) {
            Some((key, part)) => rates.entry(key).or_default()[part as usize] = read_scaled(fields, name, PER_1K)?,
            None if is_price(name) && !is_read_elsewhere(name) && !is_redundant(fields, name, value) => {
                unknown.insert(name.clone());
            }
            None => {}
        }
    }
    let more = fields.get("provider_specific_entry").and_then(|more| parse_fields(more)).unwrap_or_default();
    add_tiered_rates(fields, &mut rates)?;
    if let Some(percent) = read_scaled(&more, "fast", 2)? {
        add_fast_rates(percent, &mut rates);
    }
    let Some(standard) = rates.remove(&(ServiceClass::Standard, 0)) else { return Ok(None) };
    if standard[TokenPriceKind::Input as usize].is_none() {
        return Ok(None);
    }
    let steps = rates.clone();
    let rates = rates.into_iter().filter(|(_, parts)| parts[TokenPriceKind::Input as usize].is_some());
    let rates = rates.map(|((class, above), parts)| {
        // An omitted price defaults to the standard tier's price for the same prompt length.
        let step = steps.get(&(ServiceClass::Standard, above)).copied().unwrap_or_default();
        let usual = std::array::from_fn(|part| step[part].or(standard[part]));
        Rate::new(class, above, fill_missing_prices(parts, usual))
    });
    let price = Price {
        region_percent: read_region_percent(fields, &more)?,
        web_search_nano_usd: search_price(fields)?,
        file_search_nano_usd: read_scaled(fields, "file_search_cost_per_1k_calls", NANO - 3)?,
        code_run_nano_usd: read_scaled(fields, "code_interpreter_cost_per_session", NANO)?,
        maps_search_nano_usd: read_scaled(fields, "google_maps_grounding_cost_per_query", NANO)?,
        ..Price::new(fill_missing_prices(standard, standard), rates.collect())
    };
    Ok(Some(Entry { price: media::with_media(price, fields)?, unknown }))
}

/// Fills in the prices that `parts` omits, and returns `[input, output, cache read, cache write, long-lived cache
/// write]`. The first three default to the prices in `usual`. An omitted cache write price becomes 0, which selects the
/// provider's usual percentage of the input price.
fn fill_missing_prices(parts: TokenPrices, usual: TokenPrices) -> [u64; 5] {
    let [input, output, cached, write, write_long] = parts;
    let input = input.or(usual[0]).unwrap_or(0);
    let cached = cached.or(usual[2].map(|usual| usual.min(input)));
    // A cached price of 0 means the regular input price, so free cached tokens get the smallest possible price instead:
    // a millionth of a dollar per million tokens.
    let cached = cached.map_or(0, |cached| if input > 0 { cached.max(1) } else { cached });
    [input, output.or(usual[1]).unwrap_or(0), cached, write.unwrap_or(0), write_long.unwrap_or(0)]
}

/// Parses the name of a catalog price field into `((service tier, prompt length threshold), price component)`. Returns
/// `None` if the field is not a supported token price.
fn parse_rate_field(name: &str) -> Option<((ServiceClass, u64), TokenPriceKind)> {
    const BASES: [(&str, TokenPriceKind); 5] = [
        ("input_cost_per_token_cache_hit", TokenPriceKind::Cached),
        ("input_cost_per_token", TokenPriceKind::Input),
        ("output_cost_per_token", TokenPriceKind::Output),
        ("cache_read_input_token_cost", TokenPriceKind::Cached),
        ("cache_creation_input_token_cost", TokenPriceKind::Write),
    ];
    let (mut rest, mut part) = BASES.into_iter().find_map(|(base, part)| Some((name.strip_prefix(base)?, part)))?;
    if part == TokenPriceKind::Write
        && let Some(long) = ["_above_1hr", "_above_12hr"].into_iter().find_map(|long| rest.strip_prefix(long))
    {
        (rest, part) = (long, TokenPriceKind::WriteLong);
    }
    let mut above = 0;
    if let Some((thousands, behind)) = rest.strip_prefix("_above_").and_then(|rest| rest.split_once("k_tokens")) {
        (above, rest) = (thousands.parse::<u64>().ok()?.checked_mul(1_000)?, behind);
    }
    let class = match rest {
        "" => ServiceClass::Standard,
        "_priority" => ServiceClass::Priority,
        "_flex" => ServiceClass::Flex,
        "_batches" => ServiceClass::Batch,
        "_ultrafast" => ServiceClass::Ultrafast,
        _ => return None,
    };
    Some(((class, above), part))
}

/// Adds the rates for Claude's fast mode to `rates`, under the priority tier. Each is the standard rate scaled by
/// `percent`, the multiplier that the catalog specifies.
fn add_fast_rates(percent: u64, rates: &mut BTreeMap<(ServiceClass, u64), TokenPrices>) {
    let usual: Vec<_> = rates.iter().filter(|((class, _), _)| *class == ServiceClass::Standard).collect();
    let times = |part: u64| u64::try_from(u128::from(part) * u128::from(percent) / 100).unwrap_or(u64::MAX);
    let expensive: Vec<_> = usual
        .into_iter()
        .map(|((_, above), parts)| ((ServiceClass::Priority, *above), parts.map(|part| part.map(times))))
        .collect();
    for (key, parts) in expensive {
        rates.entry(key).or_insert(parts);
    }
}

/// Adds the rates from the `tiered_pricing` list, in which each entry covers a range of prompt lengths.
fn add_tiered_rates(fields: &Fields<'_>, rates: &mut BTreeMap<(ServiceClass, u64), TokenPrices>) -> Result<(), String> {
    let tiers = fields.get("tiered_pricing").and_then(|list| serde_json::from_str::<Vec<&RawValue>>(list.get()).ok());
    for tier in tiers.unwrap_or_default().into_iter().filter_map(parse_fields) {
        let range = tier.get("range").and_then(|range| serde_json::from_str::<Vec<&RawValue>>(range.get()).ok());
        let Some(above) = range.and_then(|range| parse_scaled(range.first()?.get(), 0)) else { continue };
        for name in tier.keys() {
            if let Some(((class, 0), part)) = parse_rate_field(name) {
                rates.entry((class, above)).or_default()[part as usize] = read_scaled(&tier, name, PER_1K)?;
            }
        }
    }
    Ok(())
}

/// Returns the price of a request that must be processed in one region, as a percentage of the regular price. Returns
/// the highest value if the entry lists several, and `None` if it lists none.
fn read_region_percent(fields: &Fields<'_>, more: &Fields<'_>) -> Result<Option<u64>, String> {
    let own = [
        "regional_processing_uplift_multiplier_eu",
        "regional_processing_uplift_multiplier_us",
        "regional_endpoint_uplift_multiplier",
    ];
    let own = own.map(|name| read_scaled(fields, name, 2));
    let all = own.into_iter().chain([read_scaled(more, "us", 2)]).collect::<Result<Vec<_>, _>>()?;
    Ok(all.into_iter().flatten().max())
}

/// Returns the price of one web search in nano-USD, or `None` if the entry has none. The catalog lists a price per
/// search context size, and the medium size is preferred.
fn search_price(fields: &Fields<'_>) -> Result<Option<u64>, String> {
    let sizes = fields.get("search_context_cost_per_query").and_then(|sizes| parse_fields(sizes)).unwrap_or_default();
    let names = ["search_context_size_medium", "search_context_size_high", "search_context_size_low"];
    names.into_iter().find(|name| sizes.contains_key(*name)).map_or(Ok(None), |name| read_scaled(&sizes, name, NANO))
}

/// Returns whether the name of a catalog field suggests that it contains a price, e.g. because it includes `cost`.
fn is_price(name: &str) -> bool {
    ["cost", "price", "pricing", "uplift"].iter().any(|word| name.contains(word))
}

fn is_read_elsewhere(name: &str) -> bool {
    name.starts_with("regional_")
        || media::is_supported_field(name)
        || [
            "search_context_cost_per_query",
            "tiered_pricing",
            "google_maps_grounding_cost_per_query",
            "code_interpreter_cost_per_session",
            "file_search_cost_per_1k_calls",
        ]
        .contains(&name)
}

/// Returns whether a price field has no effect, because it is 0 or equals the regular output price.
fn is_redundant(fields: &Fields<'_>, name: &str, value: &RawValue) -> bool {
    let is_usual = name == "output_cost_per_reasoning_token"
        && fields
            .get("output_cost_per_token")
            .is_some_and(|usual| parse_scaled(usual.get(), PER_1K) == parse_scaled(value.get(), PER_1K));
    is_usual || value.get() == "null" || parse_scaled(value.get(), 2 * PER_1K) == Some(0)
}

fn parse_fields(object: &RawValue) -> Option<Fields<'_>> {
    serde_json::from_str(object.get()).ok()
}

fn read_text(fields: &Fields<'_>, name: &str) -> Option<String> {
    serde_json::from_str(fields.get(name)?.get()).ok()
}

/// Reads the field `name` as a decimal number, which can be quoted, and multiplies it by ten to the power of `shift`.
/// Returns `Ok(None)` if the field is missing or null.
fn read_scaled(fields: &Fields<'_>, name: &str, shift: i32) -> Result<Option<u64>, String> {
    let Some(value) = fields.get(name).map(|value| value.get()).filter(|value| *value != "null") else {
        return Ok(None);
    };
    let bare = value.trim_matches('"').trim();
    parse_scaled(bare, shift).map(Some).ok_or_else(|| format!("{name}: {value} is not a valid price"))
}

#[cfg(test)]
mod tests;
