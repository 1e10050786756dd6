//! Formats prices for users, in dollars per million tokens.

use crate::output::{table, text_cell};
use admin_api::spend::prices::ModelPrice;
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

/// Formats the input, output and cached input prices in dollars per million tokens. Cached tokens without a separate
/// price cost the same as other input tokens.
pub(super) fn standard_prices(price: &ModelPrice) -> [String; 3] {
    let cached = if price.cached_input_nano_usd_per_1k == 0 {
        "-".to_owned()
    } else {
        dollars(price.cached_input_nano_usd_per_1k)
    };
    [dollars(price.input_nano_usd_per_1k), dollars(price.output_nano_usd_per_1k), cached]
}

/// Formats nano-USD per thousand tokens as dollars per million tokens.
fn dollars(nano_per_1k: u64) -> String {
    format!("${}", decimal(nano_per_1k, 6))
}

/// Formats nano-USD per thousand tokens as money per million tokens, e.g. `$2.50`. Fractions of a cent are kept, because
/// a rounded unit price would be wrong.
pub(super) fn money_per_million(nano_per_1k: u64) -> String {
    let fraction = format!("{:06}", nano_per_1k % 1_000_000);
    format!("${}.{:0<2}", base::format::count(nano_per_1k / 1_000_000), fraction.trim_end_matches('0'))
}

/// Formats the parts of a price other than the three standard prices.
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
            parts.push(format!("{label} {}", dollars(nano)));
        }
    }
    for rate in &price.rates {
        let class = (rate.class != "standard").then(|| rate.class.clone());
        let above = (rate.above_tokens > 0).then(|| format!("above {}", rate.above_tokens));
        let condition = class.into_iter().chain(above).collect::<Vec<_>>().join(" ");
        parts.push(format!(
            "{condition} {}/{}",
            dollars(rate.input_nano_usd_per_1k),
            dollars(rate.output_nano_usd_per_1k)
        ));
    }
    for field in &OPTIONAL_PRICES {
        let Some(value) = price.optional.get(field.name) else { continue };
        parts.push(match field.unit {
            PriceUnit::Tokens | PriceUnit::Characters => format!("{} ${}/M", field.label, decimal(value, 6)),
            PriceUnit::Each => format!("{} ${}", field.label, decimal(value, 9)),
            PriceUnit::Percent => format!("{} {value}%", field.label),
        });
    }
    for image in &price.images {
        let options = format!("{} {}", image.quality, image.size);
        parts.push(format!("{} image ${}", options.trim(), decimal(image.nano_usd, 9)));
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
        let price = serde_json::from_value(price).unwrap();
        assert!(render_list(&[price], &[]).ends_with("gpt    $2.5     $0        -         -     database  -"));
        assert!(
            render_list(&[], &["gpt".to_owned()]).ends_with("gpt    -        -         -         -     no price  -")
        );
        assert_eq!(
            (decimal(1, 6), decimal(30_000_000, 6), decimal(0, 6)),
            ("0.000001".into(), "30".into(), "0".into())
        );
    }

    #[test]
    fn a_price_as_money_has_cents_and_is_not_rounded() {
        let amounts = [0, 75_000, 2_500_000, 1_200_000_000];
        assert_eq!(amounts.map(money_per_million), ["$0.00", "$0.075", "$2.50", "$1,200.00"]);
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
        assert_eq!(extra_prices(&serde_json::from_value(price).unwrap()), expected);
    }
}
