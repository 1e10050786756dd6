//! Reads a catalog's prices for audio, image and video tokens, and for images by size and quality.

use super::{Fields, NANO, PER_1K, parse_fields, read_scaled, read_text};
use crate::prices::{ImagePrice, Price};
use model_types::usage::{ImageOption, ImageOptions};
use std::collections::BTreeMap;

type PriceField = fn(&mut Price) -> &mut Option<u64>;

/// Maps each catalog field for audio, image or video tokens to the `Price` field that stores it.
const FIELDS: [(&str, PriceField); 8] = [
    ("input_cost_per_audio_token", |price| &mut price.audio_input_nano_usd_per_1k),
    ("output_cost_per_audio_token", |price| &mut price.audio_output_nano_usd_per_1k),
    ("cache_read_input_audio_token_cost", |price| &mut price.cached_audio_input_nano_usd_per_1k),
    ("input_cost_per_image_token", |price| &mut price.image_input_nano_usd_per_1k),
    ("output_cost_per_image_token", |price| &mut price.image_output_nano_usd_per_1k),
    ("cache_read_input_image_token_cost", |price| &mut price.cached_image_input_nano_usd_per_1k),
    ("input_cost_per_video_token", |price| &mut price.video_input_nano_usd_per_1k),
    ("output_cost_per_video_token", |price| &mut price.video_output_nano_usd_per_1k),
];

/// Returns whether the catalog field `name` is an audio, image or video token price that the gateway supports. Service
/// tier variants, e.g. with the suffix `_batches`, count as supported because the gateway derives them from the text
/// prices.
pub(super) fn is_supported_field(name: &str) -> bool {
    FIELDS.iter().any(|(field, _)| name.starts_with(field))
}

/// Returns `price` with the audio, image and video token prices from the catalog entry `fields` added.
pub(super) fn with_media(mut price: Price, fields: &Fields<'_>) -> Result<Price, String> {
    for (name, field) in FIELDS {
        *field(&mut price) = read_scaled(fields, name, PER_1K)?.filter(|price| *price > 0);
    }
    // Google lists a separate audio price only for models where it differs from the text price (ai.google.dev, pricing).
    let provider = read_text(fields, "litellm_provider").unwrap_or_default();
    if ["gemini", "vertex_ai", "vertex_ai-language-models"].contains(&provider.as_str())
        && price.input_nano_usd_per_1k > 0
    {
        price.audio_input_nano_usd_per_1k.get_or_insert(price.input_nano_usd_per_1k);
    }
    Ok(price)
}

/// A catalog entry that prices one size and quality of an image model, such as `azure/hd/1024-x-1792/dall-e-3`.
#[derive(Debug)]
pub(super) struct Variant {
    pub(super) key: String,
    quality: String,
    size: (u16, u16),
}

impl Variant {
    /// Splits a catalog key such as `azure/hd/1024-x-1792/dall-e-3` into the model name (`azure/dall-e-3`) and its size
    /// and quality. Returns `None` if the key contains no image size.
    pub(super) fn parse(key: &str) -> Option<(String, Self)> {
        let mut parts: Vec<_> = key.split('/').collect();
        let index = parts.iter().position(|part| part.contains("-x-"))?;
        let ImageOption::Known(size) = ImageOptions::parse(Some(&parts.remove(index).replace("-x-", "x")), None).size
        else {
            return None;
        };
        let quality = index.checked_sub(1).filter(|before| ImageOptions::QUALITIES.contains(&parts[*before]));
        let quality = quality.map(|before| parts.remove(before)).unwrap_or_default().to_owned();
        Some((parts.join("/"), Self { key: key.to_owned(), quality, size }))
    }
}

/// Finds the catalog keys that price a specific image size and quality, and groups them by model name.
pub(super) fn variants<'a>(keys: impl Iterator<Item = &'a String>) -> BTreeMap<String, Vec<Variant>> {
    let mut all = BTreeMap::<_, Vec<_>>::new();
    for (model, variant) in keys.filter_map(|key| Variant::parse(key)) {
        all.entry(model).or_default().push(variant);
    }
    all
}

/// Builds an image model's price from its catalog entries for specific sizes and qualities. Any size or quality that is
/// not listed costs the highest listed price. Returns `None` if the entries give no valid price.
pub(super) fn price_by_size(variants: &[Variant], models: &Fields<'_>) -> Result<Option<Price>, String> {
    let mut images = Vec::new();
    for Variant { key, quality, size: (width, height) } in variants {
        let fields = models.get(key).and_then(|model| parse_fields(model)).unwrap_or_default();
        let pixels = u128::from(*width) * u128::from(*height);
        // A price per pixel is a rounded quotient, so the product is rounded to a hundredth of a cent.
        let of_pixels =
            |atto_usd: u64| (u128::from(atto_usd) * pixels + 50_000_000_000_000) / 100_000_000_000_000 * 100_000;
        let of_pixels =
            read_scaled(&fields, "input_cost_per_pixel", 2 * NANO)?.and_then(|price| of_pixels(price).try_into().ok());
        let per_image = read_scaled(&fields, "output_cost_per_image", NANO)?.max(read_scaled(
            &fields,
            "input_cost_per_image",
            NANO,
        )?);
        if let Some(nano_usd) = per_image.or(of_pixels).filter(|price| *price > 0) {
            images.push(ImagePrice { size: format!("{width}x{height}"), quality: quality.clone(), nano_usd });
        }
    }
    let image_nano_usd = images.iter().map(|image| image.nano_usd).max();
    let price = Price { image_nano_usd, images: images.into(), ..Price::default() };
    Ok(Some(price).filter(|price| price.is_known() && price.problem().is_none()))
}
