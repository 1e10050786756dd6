//! Reads the catalog in the npm package `@earendil-works/pi-ai` (MIT license), which has a file for each provider.

use super::{FileEntries, elements, per_million, provider_id};
use crate::catalog::{Entry, PriceSchedule};
use crate::prices::{Price, Rate, ServiceClass};
use model_types::models::{Efforts, ModelFacts};
use serde_json::Value;
use std::collections::BTreeMap;

const FILES: &str = "amazon-bedrock anthropic azure baseten cerebras deepseek fireworks google google-vertex groq \
    huggingface minimax mistral moonshotai nvidia openai openrouter together vercel-ai-gateway xai zai";

pub(super) fn urls() -> impl Iterator<Item = String> {
    let folder = "https://cdn.jsdelivr.net/npm/@earendil-works/pi-ai@latest/dist/providers/data";
    FILES.split(' ').map(move |file| format!("{folder}/{file}.json"))
}

pub(super) fn parse(file: &Value) -> FileEntries {
    let invalid = "the file does not list models by API, as pi-ai's files do";
    let mut entries = BTreeMap::new();
    for by_api in file.as_object().ok_or(invalid)?.values() {
        for model in by_api.as_object().ok_or(invalid)?.values().filter(|model| model["type"] == "chat") {
            let (provider, name) = model["provider"].as_str().zip(model["id"].as_str()).ok_or(invalid)?;
            let Some(id) = provider_id(provider) else { continue };
            let prices = PriceSchedule::fixed(Some(price(&model["cost"])?));
            entries.insert(format!("{id}/{name}"), Entry { prices, facts: facts(model), ..Entry::default() });
        }
    }
    Ok(entries)
}

fn price(cost: &Value) -> Result<Price, String> {
    let tokens = |cost: &Value| {
        let [input, output, read, write] =
            ["input", "output", "cacheRead", "cacheWrite"].map(|name| per_million(&cost[name]));
        Ok::<_, String>([input?, output?, read?, write?, 0])
    };
    let mut rates = Vec::new();
    for tier in elements(&cost["tiers"]) {
        let Some(above) = tier["inputTokensAbove"].as_u64() else { continue };
        rates.push(Rate::new(ServiceClass::Standard, above, tokens(tier)?));
    }
    Ok(Price::new(tokens(cost)?, rates.into()))
}

fn facts(model: &Value) -> ModelFacts {
    // A map without `high` lists only additions to levels that pi-ai itself emulates.
    let levels = model["thinkingLevelMap"].as_object().filter(|levels| levels.contains_key("high"));
    let efforts = levels.map(|levels| {
        let off = (levels.get("off") != Some(&Value::Null)).then_some("none");
        Efforts::from_words(levels.values().filter_map(Value::as_str).chain(off))
    });
    let has_no_effort = model["reasoning"] == false || model["compat"]["supportsReasoningEffort"] == false;
    ModelFacts {
        context: ModelFacts::limit(model["contextWindow"].as_u64()),
        output: ModelFacts::limit(model["maxTokens"].as_u64()),
        efforts: if has_no_effort { Some(Efforts::NONE) } else { efforts },
        sampling: model["compat"]["supportsTemperature"].as_bool(),
    }
}
