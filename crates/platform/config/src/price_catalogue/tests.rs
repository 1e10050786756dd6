//! Tests the parsing of catalog entries as published in December 2026, and of invalid files.

use super::*;

const FILE: &str = r#"{
  "sample_spec": { "input_cost_per_token": 0.0, "mode": "one of: chat, embedding", "output_cost_per_token": 0.0 },
  "claude-haiku-5-5": {
    "cache_creation_input_token_cost": 1.25e-07, "cache_creation_input_token_cost_above_1hr": 2e-07,
    "cache_creation_input_token_cost_above_100k_tokens": 6.25e-07,
    "cache_creation_input_token_cost_above_1hr_above_100k_tokens": 1e-06,
    "cache_creation_input_token_cost_batches": 6.25e-08,
    "cache_read_input_token_cost": 1e-08, "cache_read_input_token_cost_above_100k_tokens": 5e-08,
    "cache_read_input_token_cost_batches": 5e-09,
    "input_cost_per_token": 1e-07, "input_cost_per_token_above_100k_tokens": 5e-07, "input_cost_per_token_batches": 5e-08,
    "output_cost_per_token": 5e-07, "output_cost_per_token_above_100k_tokens": 2.5e-06, "output_cost_per_token_batches": 2.5e-07,
    "litellm_provider": "anthropic", "mode": "chat", "provider_specific_entry": { "us": 1.1 },
    "search_context_cost_per_query": { "search_context_size_high": 0.01, "search_context_size_low": 0.01, "search_context_size_medium": 0.01 }
  },
  "gpt-6": {
    "input_cost_per_token": 1e-05, "output_cost_per_token": 5e-05, "cache_read_input_token_cost": 1e-06,
    "input_cost_per_token_flex": 5e-06, "output_cost_per_token_flex": 2.5e-05,
    "input_cost_per_token_ultrafast": 6e-05, "input_cost_per_audio_token": 0.0, "output_cost_per_reasoning_token": 5e-05,
    "fedramp_uplift_multiplier": 1.1, "regional_processing_uplift_multiplier_eu": 1.1, "provider_specific_entry": { "fast": 2 },
    "litellm_provider": "openai", "mode": "chat"
  },
  "openai/container": { "code_interpreter_cost_per_session": 0.03, "litellm_provider": "openai", "mode": "chat" },
  "qwen": { "mode": "chat", "tiered_pricing": [
    { "input_cost_per_token": 5e-08, "output_cost_per_token": 4e-07, "range": [0, 256000.0] },
    { "input_cost_per_token": 2.5e-07, "output_cost_per_token": 2e-06, "range": [256000.0, 1000000.0] }] },
  "gpt-latest": { "alias_of": "gpt-6" },
  "painter": { "input_cost_per_token": 5e-06, "mode": "image_generation" },
  "broken": { "input_cost_per_token": "cheap", "mode": "chat" }
}"#;

fn price(name: &str) -> Price {
    Catalogue::parse(FILE).unwrap().entry(name).unwrap().unwrap().price
}

#[test]
fn every_part_of_a_price_is_read_exactly() {
    let rates = [
        Rate::new(ServiceClass::Standard, 100_000, [500_000, 2_500_000, 50_000, 625_000, 1_000_000]),
        Rate::new(ServiceClass::Batch, 0, [50_000, 250_000, 5_000, 62_500, 0]),
    ];
    let expected = Price {
        region_percent: Some(110),
        web_search_nano_usd: Some(10_000_000),
        ..Price::new([100_000, 500_000, 10_000, 125_000, 200_000], rates.into())
    };
    assert_eq!(price("claude-haiku-5-5"), expected);
}

#[test]
fn rates_omitted_by_a_service_tier_default_to_the_standard_rates() {
    let gpt = price("gpt-6");
    let rates = [
        // Fast mode is a multiplier on all prices.
        Rate::new(ServiceClass::Priority, 0, [20_000_000, 100_000_000, 2_000_000, 0, 0]),
        Rate::new(ServiceClass::Flex, 0, [5_000_000, 25_000_000, 1_000_000, 0, 0]),
        Rate::new(ServiceClass::Ultrafast, 0, [60_000_000, 50_000_000, 1_000_000, 0, 0]),
    ];
    assert_eq!(*gpt.rates, rates);
    assert_eq!(
        (gpt.code_run_nano_usd, gpt.region_percent, gpt.web_search_nano_usd),
        (Some(30_000_000), Some(110), None)
    );
    assert_eq!(price("gpt-latest"), gpt);
    let unknown = Catalogue::parse(FILE).unwrap().entry("gpt-6").unwrap().unwrap().unknown;
    assert_eq!(unknown.into_iter().collect::<Vec<_>>(), ["fedramp_uplift_multiplier"]);
}

#[test]
fn price_tiers_can_be_given_as_a_list() {
    let qwen = price("qwen");
    assert_eq!((qwen.input_nano_usd_per_1k, qwen.output_nano_usd_per_1k), (50_000, 400_000));
    assert_eq!(*qwen.rates, [Rate::new(ServiceClass::Standard, 256_000, [250_000, 2_000_000, 0, 0, 0])]);
}

#[test]
fn entries_without_token_prices_are_skipped_and_invalid_ones_are_reported() {
    let catalogue = Catalogue::parse(FILE).unwrap();
    for name in ["sample_spec", "openai/container", "painter", "nobody"] {
        assert_eq!(catalogue.entry(name), Ok(None), "{name}");
    }
    assert_eq!(
        catalogue.entry("broken"),
        Err("`broken`: input_cost_per_token: \"cheap\" is not a valid price".to_owned())
    );
}

#[test]
fn a_file_that_is_not_a_catalog_is_rejected_with_a_reason() {
    for (text, said) in [
        ("  \n", "is empty"),
        ("<!DOCTYPE html>", "is not valid JSON"),
        (&FILE[..500], "is not valid JSON"),
        ("[1, 2]", "must be a JSON object"),
        (r#"{ "name": "package", "version": "1" }"#, "contains no model"),
    ] {
        let problem = Catalogue::parse(text).err().unwrap().to_string();
        assert!(problem.contains(said) && problem.contains(NAME), "{problem}");
    }
}
