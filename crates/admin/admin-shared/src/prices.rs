//! Converts a stored price to its admin API form.

use admin_api::spend::price_parts::{OptionalPrices, PriceRate};
use admin_api::spend::prices::{ImagePriceInput, PriceInput};
use gateway_config::prices::{ImagePrice, OPTIONAL_PRICES, Price, Rate};

/// Converts a stored price to the admin API request fields that would set the same price.
pub fn price_input(price: &Price) -> PriceInput {
    let optional = |name: &str| OPTIONAL_PRICES.iter().find(|field| field.name == name)?.get(price);
    let image = |ImagePrice { size, quality, nano_usd }| ImagePriceInput { size, quality, nano_usd: Some(nano_usd) };
    PriceInput {
        input_nano_usd_per_1k: Some(price.input_nano_usd_per_1k),
        output_nano_usd_per_1k: Some(price.output_nano_usd_per_1k),
        cached_input_nano_usd_per_1k: Some(price.cached_input_nano_usd_per_1k),
        cache_write_nano_usd_per_1k: Some(price.cache_write_nano_usd_per_1k).filter(|nano| *nano > 0),
        cache_write_1h_nano_usd_per_1k: Some(price.cache_write_1h_nano_usd_per_1k).filter(|nano| *nano > 0),
        optional: OptionalPrices::from_fn(optional),
        free: price.free,
        rates: price.rates.iter().map(view_rate).collect(),
        images: price.images.iter().cloned().map(image).collect(),
    }
}

fn view_rate(rate: &Rate) -> PriceRate {
    let &Rate {
        class,
        above_tokens,
        input_nano_usd_per_1k,
        output_nano_usd_per_1k,
        cached_input_nano_usd_per_1k,
        cache_write_nano_usd_per_1k,
        cache_write_1h_nano_usd_per_1k,
    } = rate;
    PriceRate {
        class: class.name().to_owned(),
        above_tokens,
        input_nano_usd_per_1k,
        output_nano_usd_per_1k,
        cached_input_nano_usd_per_1k,
        cache_write_nano_usd_per_1k,
        cache_write_1h_nano_usd_per_1k,
    }
}
