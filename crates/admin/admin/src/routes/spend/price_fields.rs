//! Converts prices between their API form and their stored form.

use crate::error::AdminError;
use admin_api::spend::price_parts::PriceRate;
use admin_api::spend::prices::{self as api, ImagePriceInput, ModelPrice, PriceInput};
use admin_shared::prices::price_input;
use gateway_config::prices::{ImagePrice, OPTIONAL_PRICES, Price, Rate, ServiceClass};
use store::format::rfc3339;

/// Validates the price in a request and converts it to its stored form. A price whose amounts are all 0 is marked as
/// free.
pub(crate) fn parse(input: PriceInput) -> Result<Price, AdminError> {
    let PriceInput {
        input_nano_usd_per_1k,
        output_nano_usd_per_1k,
        cached_input_nano_usd_per_1k,
        cache_write_nano_usd_per_1k,
        cache_write_1h_nano_usd_per_1k,
        optional,
        free,
        rates,
        images,
    } = input;
    let mut price = Price {
        input_nano_usd_per_1k: input_nano_usd_per_1k.unwrap_or(0),
        output_nano_usd_per_1k: output_nano_usd_per_1k.unwrap_or(0),
        cached_input_nano_usd_per_1k: cached_input_nano_usd_per_1k.unwrap_or(0),
        cache_write_nano_usd_per_1k: cache_write_nano_usd_per_1k.unwrap_or(0),
        cache_write_1h_nano_usd_per_1k: cache_write_1h_nano_usd_per_1k.unwrap_or(0),
        free,
        rates: rates.into_iter().map(parse_rate).collect::<Result<_, _>>()?,
        images: images.into_iter().map(parse_image).collect::<Result<_, _>>()?,
        ..Price::default()
    };
    for field in &OPTIONAL_PRICES {
        field.set(&mut price, optional.get(field.name));
    }
    if !free && !price.replaces_text_prices() {
        input_nano_usd_per_1k.ok_or_else(|| AdminError::invalid("input_nano_usd_per_1k", "is required"))?;
        output_nano_usd_per_1k.ok_or_else(|| AdminError::invalid("output_nano_usd_per_1k", "is required"))?;
    }
    Ok(price.mark_free_if_zero())
}

fn parse_image(ImagePriceInput { size, quality, nano_usd }: ImagePriceInput) -> Result<ImagePrice, AdminError> {
    let missing = || AdminError::invalid("images", "Every entry in `images` must have a `nano_usd` price.");
    Ok(ImagePrice {
        size: size.to_lowercase(),
        quality: quality.to_lowercase(),
        nano_usd: nano_usd.ok_or_else(missing)?,
    })
}

fn parse_rate(rate: PriceRate) -> Result<Rate, AdminError> {
    let PriceRate {
        class,
        above_tokens,
        input_nano_usd_per_1k,
        output_nano_usd_per_1k,
        cached_input_nano_usd_per_1k,
        cache_write_nano_usd_per_1k,
        cache_write_1h_nano_usd_per_1k,
    } = rate;
    let class = ServiceClass::ALL.into_iter().find(|known| known.name() == class).ok_or_else(|| {
        AdminError::invalid("class", format!("must be one of {}", ServiceClass::ALL.map(ServiceClass::name).join(", ")))
    })?;
    Ok(Rate {
        class,
        above_tokens,
        input_nano_usd_per_1k,
        output_nano_usd_per_1k,
        cached_input_nano_usd_per_1k,
        cache_write_nano_usd_per_1k,
        cache_write_1h_nano_usd_per_1k,
    })
}

/// Converts a model's price to its admin API representation. `from` is the time at which a price from the database
/// takes effect, or `None` for a price from the configuration.
pub(crate) fn view(model: &str, price: &Price, from: Option<u64>) -> ModelPrice {
    let PriceInput { cache_write_nano_usd_per_1k, cache_write_1h_nano_usd_per_1k, optional, free, rates, .. } =
        price_input(price);
    let images = price.images.iter().cloned();
    ModelPrice {
        model: model.to_owned(),
        source: if from.is_some() { "database" } else { "configuration" }.to_owned(),
        from: from.map(rfc3339),
        imported: None,
        as_of: None,
        host: None,
        input_nano_usd_per_1k: price.input_nano_usd_per_1k,
        output_nano_usd_per_1k: price.output_nano_usd_per_1k,
        cached_input_nano_usd_per_1k: price.cached_input_nano_usd_per_1k,
        cache_write_nano_usd_per_1k,
        cache_write_1h_nano_usd_per_1k,
        optional,
        free,
        rates,
        images: images
            .map(|ImagePrice { size, quality, nano_usd }| api::ImagePrice { size, quality, nano_usd })
            .collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use admin_api::spend::price_parts::OptionalPrices;
    use serde_json::json;

    #[test]
    fn the_api_has_exactly_the_stored_optional_prices() {
        assert_eq!(OptionalPrices::NAMES, OPTIONAL_PRICES.map(|field| field.name));
    }

    #[test]
    fn every_part_of_a_price_reaches_the_store_and_comes_back() {
        let price = Price::with_every_key();
        assert_eq!(parse(price_input(&price)).unwrap(), price);
        let mut expected = json!(price);
        assert_eq!(json!(price_input(&price)), expected);
        (expected["model"], expected["source"], expected["from"]) = (json!("m"), json!("configuration"), json!(null));
        assert_eq!(json!(view("m", &price, None)), expected);
    }
}
