//! Reads the prices of image, speech, transcription, rerank and OCR models, based on the catalog's `mode`.

use super::{Entry, Fields, NANO, PER_1K, media, read_scaled, read_token_entry};
use crate::prices::Price;

/// Reads the price of a catalog entry for a model that is not priced like chat, such as an image, speech or rerank
/// model, as given by `mode`. Returns `None` if the entry has no price that the gateway can charge.
///
/// Some models list both a token price and an estimated price by time. The token price then takes precedence.
pub(super) fn read_entry(mode: &str, fields: &Fields<'_>) -> Result<Option<Entry>, String> {
    let first = |names: &[&str], shift| {
        let all = names.iter().map(|name| read_scaled(fields, name, shift)).collect::<Result<Vec<_>, _>>()?;
        Ok::<_, String>(all.into_iter().flatten().find(|price| *price > 0))
    };
    let per_1k = |names: &[&str]| first(names, PER_1K);
    let mut by_tokens = match read_token_entry(fields)? {
        Some(entry) => entry.price,
        None => {
            let output_nano_usd_per_1k = per_1k(&["output_cost_per_token"])?.unwrap_or(0);
            media::with_media(Price { output_nano_usd_per_1k, ..Price::default() }, fields)?
        }
    };
    // The `media_` prices apply to audio and images that have no price of their own.
    by_tokens.media_input_nano_usd_per_1k = per_1k(&["input_cost_per_audio_token", "input_cost_per_image_token"])?;
    by_tokens.media_output_nano_usd_per_1k = per_1k(&["output_cost_per_audio_token", "output_cost_per_image_token"])?;
    if by_tokens.media_input_nano_usd_per_1k.is_some() {
        by_tokens.image_input_nano_usd_per_1k.get_or_insert(by_tokens.input_nano_usd_per_1k);
    }
    let writes = by_tokens.output_nano_usd_per_1k > 0 || by_tokens.media_output_nano_usd_per_1k.is_some();
    let none = Price::default();
    let price = match mode {
        "image_generation" | "image_edit" | "audio_speech" | "audio_transcription" | "realtime" if writes => by_tokens,
        "image_generation" | "image_edit" => {
            Price { image_nano_usd: first(&["output_cost_per_image", "input_cost_per_image"], NANO)?, ..none }
        }
        "audio_speech" => Price { characters_nano_usd_per_1k: per_1k(&["input_cost_per_character"])?, ..none },
        "audio_transcription" => {
            let per_1k_seconds = per_1k(&["input_cost_per_second", "output_cost_per_second"])?;
            Price { minute_nano_usd: per_1k_seconds.map(|price| price.saturating_mul(60).div_ceil(1_000)), ..none }
        }
        "rerank" => match first(&["input_cost_per_query"], NANO)? {
            Some(price) => Price { request_nano_usd: Some(price), ..none },
            None => by_tokens,
        },
        "ocr" => Price { page_nano_usd: first(&["ocr_cost_per_page"], NANO)?, ..none },
        "moderation" if fields.contains_key("input_cost_per_token") => by_tokens.mark_free_if_zero(),
        _ => none,
    };
    Ok(price.is_known().then(|| Entry { price, ..Entry::default() }))
}

#[cfg(test)]
mod tests {
    use super::super::Catalogue;
    use crate::prices::OPTIONAL_PRICES;
    use serde_json::{Value, json};

    #[test]
    fn each_mode_has_only_the_price_that_its_provider_bills() {
        let file = r#"{
          "whisper": {"mode": "audio_transcription", "input_cost_per_second": 0.0001, "output_cost_per_second": 0.0001},
          "tts": {"mode": "audio_speech", "input_cost_per_character": 1.5e-05},
          "voice": {"mode": "audio_speech", "input_cost_per_token": 6e-07, "output_cost_per_audio_token": 1.2e-05, "output_cost_per_second": 0.00025},
          "rank": {"mode": "rerank", "input_cost_per_query": 0.002, "input_cost_per_token": 0.0},
          "azure/hd/1024-x-1792/dall-e-3": {"mode": "image_generation", "input_cost_per_pixel": 6.539e-08},
          "azure/standard/1024-x-1024/dall-e-3": {"mode": "image_generation", "input_cost_per_image": 0.04},
          "video": {"mode": "video_generation", "output_cost_per_second": 0.1}}"#;
        let said = |name| {
            let Some(entry) = Catalogue::parse(file).unwrap().entry(name).unwrap() else { return Value::Null };
            OPTIONAL_PRICES.iter().filter_map(|field| Some((field.name, field.get(&entry.price)?))).collect()
        };
        assert_eq!(said("whisper"), json!({"minute_nano_usd": 6_000_000}));
        assert_eq!(said("tts"), json!({"characters_nano_usd_per_1k": 15_000_000}));
        assert_eq!(
            said("voice"),
            json!({"audio_output_nano_usd_per_1k": 12_000_000, "media_output_nano_usd_per_1k": 12_000_000})
        );
        assert_eq!(said("rank"), json!({"request_nano_usd": 2_000_000}));
        assert_eq!(said("video"), Value::Null);
        let drawn = Catalogue::parse(file).unwrap().entry("azure/dall-e-3").unwrap().unwrap().price;
        let expected = json!([{"size": "1024x1792", "quality": "hd", "nano_usd": 120_000_000},
            {"size": "1024x1024", "quality": "standard", "nano_usd": 40_000_000}]);
        assert_eq!((json!(drawn.images), drawn.image_nano_usd), (expected, Some(120_000_000)));
    }
}
