//! Reads LiteLLM's catalog (github.com/BerriAI/litellm, MIT license).

use super::{FileEntries, elements, provider_id};
use crate::catalog::{Entry, PriceSchedule};
use crate::price_catalogue::Catalogue;
use model_types::models::{Efforts, ModelFacts};
use serde_json::Value;
use std::collections::BTreeMap;

pub(super) const URL: &str =
    "https://raw.githubusercontent.com/BerriAI/litellm/main/model_prices_and_context_window.json";

pub(super) fn parse(text: &str) -> FileEntries {
    let catalog = Catalogue::parse(text).map_err(|error| error.to_string())?;
    let mut entries = BTreeMap::new();
    for key in catalog.names() {
        let provider = catalog.provider(key).unwrap_or_default();
        let Some(id) = provider_id(&provider) else { continue };
        let fields = catalog.tree(key);
        let entry = Entry {
            prices: PriceSchedule::fixed(catalog.entry(key)?.map(|entry| entry.price)),
            facts: if fields["mode"] == "chat" || fields["mode"] == "responses" {
                facts(&fields)
            } else {
                ModelFacts::default()
            },
            retires: fields["deprecation_date"].as_str().and_then(|day| day.parse().ok()),
            ..Entry::default()
        };
        // A model can appear both with and without its provider's prefix.
        let own = [id, &provider].into_iter().find_map(|prefix| key.strip_prefix(prefix)?.strip_prefix('/'));
        let known: &mut Entry = entries.entry(format!("{id}/{}", own.unwrap_or(key))).or_default();
        if known.prices.0.is_empty() || own.is_some() && !entry.prices.0.is_empty() {
            *known = entry;
        }
    }
    Ok(entries)
}

fn facts(fields: &Value) -> ModelFacts {
    let flag = |effort: &str| fields[format!("supports_{effort}_reasoning_effort")].as_bool();
    let listed = elements(&fields["reasoning_effort_levels"]);
    let efforts = if !listed.is_empty() {
        Some(Efforts::from_words(listed.iter().filter_map(Value::as_str)))
    } else {
        // The flags name only the exceptions, so they are complete only if they cover the lowest levels.
        let unusual = ["none", "minimal", "xhigh", "max"].into_iter().filter(|effort| flag(effort) == Some(true));
        let usual = ["low", "medium", "high"].into_iter().filter(|effort| flag(effort) != Some(false));
        flag("none").map(|_| Efforts::from_words(unusual.chain(usual)))
    };
    ModelFacts {
        context: ModelFacts::limit(fields["max_input_tokens"].as_u64()),
        output: ModelFacts::limit(fields["max_output_tokens"].as_u64()),
        efforts,
        sampling: fields["supports_sampling_params"].as_bool(),
    }
}
