//! Tests which prices are selected for the served models, and what the selection reports.

use super::*;
use serde_json::{Value, json};

const FILE: &str = r#"{
  "gpt-6": { "input_cost_per_token": 1e-05, "output_cost_per_token": 5e-05 },
  "gpt-6-mini": { "input_cost_per_token": 1e-06, "output_cost_per_token": 5e-06, "input_cost_per_token_overnight": 1e-05 },
  "gpt-6-nano": { "input_cost_per_token": 5e-07, "output_cost_per_token": 5e-06, "input_cost_per_token_overnight": 1e-05 },
  "azure/gpt-6": { "input_cost_per_token": 1.1e-05, "output_cost_per_token": 5e-05 },
  "gemini-4": { "input_cost_per_token": 3e-06, "output_cost_per_token": 5e-06 },
  "gemini/gemini-4": { "input_cost_per_token": 2e-06, "output_cost_per_token": 5e-06 },
  "deepseek/deepseek-chat": { "input_cost_per_token": 4e-07, "output_cost_per_token": 5e-06 },
  "gpt-unknown": { "input_cost_per_token": 0, "output_cost_per_token": 0 }
}"#;

fn selected(served: Value) -> Selection {
    let served: Vec<ServedModel> = serde_json::from_value(served).unwrap();
    Selection::for_served(&Catalogue::parse(FILE).unwrap(), &served).unwrap()
}

fn served(model: &str, upstreams: &[(Option<&str>, &str)]) -> Value {
    let upstream = |(model, host): &(Option<&str>, &str)| json!({ "model": model, "host": host, "dialect": "openai" });
    json!({ "model": model, "upstreams": upstreams.iter().map(upstream).collect::<Vec<_>>() })
}

/// Returns the selected models with their input prices.
fn inputs(selection: &Selection) -> Vec<(&str, u64)> {
    selection.prices.iter().map(|(model, price)| (model.as_str(), price.input_nano_usd_per_1k / 1_000)).collect()
}

#[test]
fn a_served_model_gets_the_price_of_its_upstream_model() {
    let selection = selected(json!([
        served("gpt-6", &[(None, "api.openai.com")]),
        served("ours", &[(Some("gpt-6"), "east.openai.azure.com"), (Some("gpt-6"), "127.0.0.1")]),
        served("chat", &[(Some("deepseek-chat"), "api.deepseek.com")]),
        served("gemini-4", &[(None, "generativelanguage.googleapis.com")]),
        served("gpt-6-mini", &[(Some("our-deployment"), "west.openai.azure.com")]),
        served("llama", &[(None, "10.0.0.1")]),
        served("gpt-unknown", &[(None, "api.openai.com")]),
    ]));
    assert_eq!(
        inputs(&selection),
        [("chat", 400), ("gemini-4", 2_000), ("gpt-6", 10_000), ("gpt-6-mini", 1_000), ("ours", 11_000)]
    );
    assert_eq!(selection.not_found, ["llama".to_owned()].into());
    assert_eq!(selection.zero_priced, ["gpt-unknown".to_owned()].into());
}

#[test]
fn a_pattern_selects_all_matches_and_an_explicit_model_overrides_it() {
    let selection = selected(json!([
        served("gpt-6-mini", &[(Some("gpt-6"), "api.openai.com")]),
        served("gpt-*", &[(None, "api.openai.com")]),
        served("best-*", &[(Some("gemini-4"), "127.0.0.1")]),
    ]));
    assert_eq!(inputs(&selection), [("best-*", 3_000), ("gpt-6", 10_000), ("gpt-6-mini", 10_000), ("gpt-6-nano", 500)]);
    assert_eq!(selection.unsupported_fields, [("input_cost_per_token_overnight".to_owned(), 1)].into());
}

#[test]
fn all_models_keep_their_names() {
    let selection = Selection::for_all(&Catalogue::parse(FILE).unwrap()).unwrap();
    let names: Vec<&str> = selection.prices.keys().map(String::as_str).collect();
    let expected =
        ["azure/gpt-6", "deepseek/deepseek-chat", "gemini-4", "gemini/gemini-4", "gpt-6", "gpt-6-mini", "gpt-6-nano"];
    assert_eq!(names, expected);
}
