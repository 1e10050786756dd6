//! Formats prices for users, in dollars per million tokens.

use crate::output::{table, text_cell};
use admin_api::spend::prices::ModelPrice;
use base::format::{price_per_million, unit_price};
use gateway_config::prices::{OPTIONAL_PRICES, PriceUnit};

/// Formats a table of prices, followed by a row for each model without a price.
pub(super) fn render_list(prices: &[ModelPrice], without_price: &[String]) -> String {
    let rows = prices.iter().map(|price| {
        let [input, output, cached] = standard_prices(price);
        let source = match &price.as_of {
            Some(date) => format!("built-in ({date})"),
            None if price.imported == Some(true) => "catalog".to_owned(),
            None => text_cell(price.source.as_str()),
        };
        [
            text_cell(price.model.as_str()),
            input,
            output,
            cached,
            text_cell(price.from.as_deref()),
            source,
            extra_prices(price),
        ]
    });
    let unpriced =
        without_price.iter().map(|model| [model.as_str(), "-", "-", "-", "-", "no price", "-"].map(text_cell));
    table(&["MODEL", "INPUT/M", "OUTPUT/M", "CACHED/M", "FROM", "SOURCE", "OTHER PRICES"], rows.chain(unpriced))
}

/// Formats the `[input, output, cached input]` prices in dollars per million tokens. The cached input price is a dash
/// if it is not set, in which case the input price applies.
pub(super) fn standard_prices(price: &ModelPrice) -> [String; 3] {
    let cached = if price.cached_input_nano_usd_per_1k == 0 {
        "-".to_owned()
    } else {
        price_per_million(price.cached_input_nano_usd_per_1k)
    };
    [price_per_million(price.input_nano_usd_per_1k), price_per_million(price.output_nano_usd_per_1k), cached]
}

/// Formats all parts of a price other than the input, output and cached input prices, e.g. cache writes, tiered rates
/// and images.
pub(super) fn extra_prices(price: &ModelPrice) -> String {
    let mut parts = Vec::new();
    if price.free {
        parts.push("free".to_owned());
    }
    for (nano, label) in [
        (price.cache_write_nano_usd_per_1k, "cache write"),
        (price.cache_write_1h_nano_usd_per_1k, "1-hour cache write"),
    ] {
        if let Some(nano) = nano.filter(|nano| *nano > 0) {
            parts.push(format!("{label} {}", price_per_million(nano)));
        }
    }
    for rate in &price.rates {
        let class = (rate.class != "standard").then(|| rate.class.clone());
        let above = (rate.above_tokens > 0).then(|| format!("above {}", rate.above_tokens));
        let condition = class.into_iter().chain(above).collect::<Vec<_>>().join(" ");
        parts.push(format!(
            "{condition} {}/{}",
            price_per_million(rate.input_nano_usd_per_1k),
            price_per_million(rate.output_nano_usd_per_1k)
        ));
    }
    for field in &OPTIONAL_PRICES {
        let Some(value) = price.optional.get(field.name) else { continue };
        parts.push(match field.unit {
            PriceUnit::Tokens | PriceUnit::Characters => format!("{} {}/M", field.label, price_per_million(value)),
            PriceUnit::Each => format!("{} {}", field.label, unit_price(value)),
            PriceUnit::Percent => format!("{} {value}%", field.label),
        });
    }
    for image in &price.images {
        let options = format!("{} {}", image.quality, image.size);
        parts.push(format!("{} image {}", options.trim(), unit_price(image.nano_usd)));
    }
    if parts.is_empty() { "-".to_owned() } else { parts.join(", ") }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn prices_are_shown_per_million_tokens() {
        let price = json!({ "model": "gpt", "input_nano_usd_per_1k": 2_500_000, "source": "database" });
        let price = serde_json::from_value(price).unwrap();
        assert!(render_list(&[price], &[]).ends_with("gpt    $2.50    $0.00     -         -     database  -"));
        assert!(
            render_list(&[], &["gpt".to_owned()]).ends_with("gpt    -        -         -         -     no price  -")
        );
    }

    #[test]
    fn a_price_as_money_has_cents_and_is_not_rounded() {
        let amounts = [0, 75_000, 2_500_000, 1_200_000_000];
        assert_eq!(amounts.map(price_per_million), ["$0.00", "$0.075", "$2.50", "$1,200.00"]);
        assert_eq!([1, 2_500_000_000].map(unit_price), ["$0.000000001", "$2.50"]);
    }

    #[test]
    fn additional_price_components_are_shown() {
        let price = json!({
            "cache_write_nano_usd_per_1k": 125_000, "region_percent": 110, "web_search_nano_usd": 10_000_000,
            "rates": [{ "class": "batch", "above_tokens": 0, "input_nano_usd_per_1k": 50_000, "output_nano_usd_per_1k": 250_000 },
                { "class": "standard", "above_tokens": 100_000, "input_nano_usd_per_1k": 500_000, "output_nano_usd_per_1k": 1 }],
        });
        let expected =
            "cache write $0.125, batch $0.05/$0.25, above 100000 $0.50/$0.000001, in a region 110%, web search $0.01";
        assert_eq!(extra_prices(&serde_json::from_value(price).unwrap()), expected);
    }
}
