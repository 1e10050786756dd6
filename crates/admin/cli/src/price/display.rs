//! Formats prices for users, in dollars per million tokens.

use crate::output::{cell, table};
use gateway_config::prices::{OPTIONAL_PRICES, PriceUnit};
use serde_json::Value;

/// The API field names of the three prices that every model has.
const STANDARD_FIELDS: [&str; 3] = ["input_nano_usd_per_1k", "output_nano_usd_per_1k", "cached_input_nano_usd_per_1k"];

/// Formats a table of prices.
pub(super) fn render_list(prices: &[Value]) -> String {
    let rows = prices.iter().map(|price| {
        let [input, output, cached] = standard_prices(price);
        let source = if price["imported"] == true { "catalog".to_owned() } else { cell(&price["source"]) };
        let source = if price["source"].is_null() { "no price".to_owned() } else { source };
        let source = price["as_of"].as_str().map_or(source, |date| format!("built-in ({date})"));
        [cell(&price["model"]), input, output, cached, cell(&price["from"]), source, extra_prices(price)]
    });
    table(&["MODEL", "INPUT/M", "OUTPUT/M", "CACHED/M", "FROM", "SOURCE", "OTHER PRICES"], rows)
}

/// Formats the input, output and cached input prices in dollars per million tokens. Cached tokens without a separate
/// price cost the same as other input tokens.
pub(super) fn standard_prices(price: &Value) -> [String; 3] {
    let [input, output, cached] = STANDARD_FIELDS.map(|field| dollars(&price[field]));
    [input, output, if cached == "$0" { "-".to_owned() } else { cached }]
}

/// Formats nano-USD per thousand tokens as dollars per million tokens.
fn dollars(nano_per_1k: &Value) -> String {
    nano_per_1k.as_u64().map_or_else(|| "-".to_owned(), |nano| format!("${}", decimal(nano, 6)))
}

/// Formats the parts of a price other than the three standard prices.
pub(super) fn extra_prices(price: &Value) -> String {
    let mut parts = Vec::new();
    if price["free"] == true {
        parts.push("free".to_owned());
    }
    for (field, what) in
        [("cache_write_nano_usd_per_1k", "cache write"), ("cache_write_1h_nano_usd_per_1k", "1-hour cache write")]
    {
        if price[field].as_u64().is_some_and(|nano| nano > 0) {
            parts.push(format!("{what} {}", dollars(&price[field])));
        }
    }
    for rate in price["rates"].as_array().into_iter().flatten() {
        let class = rate["class"].as_str().filter(|class| *class != "standard");
        let above = rate["above_tokens"].as_u64().filter(|above| *above > 0).map(|above| format!("above {above}"));
        let when = class.map(str::to_owned).into_iter().chain(above).collect::<Vec<_>>().join(" ");
        parts.push(format!("{when} {}/{}", dollars(&rate[STANDARD_FIELDS[0]]), dollars(&rate[STANDARD_FIELDS[1]])));
    }
    for field in &OPTIONAL_PRICES {
        let Some(value) = price[field.name].as_u64() else { continue };
        parts.push(match field.unit {
            PriceUnit::Tokens | PriceUnit::Characters => format!("{} ${}/M", field.label, decimal(value, 6)),
            PriceUnit::Each => format!("{} ${}", field.label, decimal(value, 9)),
            PriceUnit::Percent => format!("{} {value}%", field.label),
        });
    }
    for image in price["images"].as_array().into_iter().flatten() {
        let options = ["quality", "size"].map(|name| image[name].as_str().unwrap_or_default()).join(" ");
        parts.push(format!("{} image ${}", options.trim(), decimal(image["nano_usd"].as_u64().unwrap_or(0), 9)));
    }
    if parts.is_empty() { "-".to_owned() } else { parts.join(", ") }
}

/// Formats a fixed-point number with `decimals` decimal places, without trailing zeros.
fn decimal(number: u64, decimals: usize) -> String {
    let digits = format!("{number:0>width$}", width = decimals + 1);
    let (whole, part) = digits.split_at(digits.len() - decimals);
    match part.trim_end_matches('0') {
        "" => whole.to_owned(),
        part => format!("{whole}.{part}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn prices_are_shown_per_million_tokens() {
        let price = json!({ "model": "gpt", "input_nano_usd_per_1k": 2_500_000, "source": "database" });
        assert!(render_list(&[price]).ends_with("gpt    $2.5     -         -         -     database  -"));
        let none = json!({ "model": "gpt", "from": null, "source": null });
        assert!(render_list(&[none]).ends_with("gpt    -        -         -         -     no price  -"));
        assert_eq!(
            (decimal(1, 6), decimal(30_000_000, 6), decimal(0, 6)),
            ("0.000001".into(), "30".into(), "0".into())
        );
    }

    #[test]
    fn additional_price_components_are_shown() {
        let price = json!({
            "cache_write_nano_usd_per_1k": 125_000, "region_percent": 110, "web_search_nano_usd": 10_000_000,
            "rates": [{ "class": "batch", "above_tokens": 0, "input_nano_usd_per_1k": 50_000, "output_nano_usd_per_1k": 250_000 },
                { "class": "standard", "above_tokens": 100_000, "input_nano_usd_per_1k": 500_000, "output_nano_usd_per_1k": 1 }],
        });
        let expected =
            "cache write $0.125, batch $0.05/$0.25, above 100000 $0.5/$0.000001, in a region 110%, web search $0.01";
        assert_eq!(extra_prices(&price), expected);
    }
}
