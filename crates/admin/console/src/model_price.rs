//! The price on a model's page, and the forms that set it.

use crate::admin::url_segment;
use crate::formatting::text;
use crate::layout::{entries, field, form, required_field};
use crate::view::View;
use gateway_config::prices::{OPTIONAL_PRICES, OptionalPrice, PriceUnit};
use maud::{Markup, html};
use serde_json::Value;
use store::identity::Dollars;

/// Returns the form's input type for a price, the factor to nano-USD, and what the price is for.
fn describe(price: &OptionalPrice) -> Option<(&'static str, u64, String)> {
    match price.unit {
        PriceUnit::Tokens => Some(("per_million", 1_000, format!("million {} tokens", price.label))),
        PriceUnit::Characters => Some(("per_million", 1_000, "million characters".to_owned())),
        PriceUnit::Each => Some(("dollars", 1, price.label.to_owned())),
        PriceUnit::Percent => None,
    }
}

/// Shows the price in effect and where it comes from.
pub(crate) fn current(prices: &Value, name: &str) -> Markup {
    let of_model = |model: &str| model == name || model.strip_prefix(name).is_some_and(|rest| rest.starts_with('@'));
    let builtin =
        entries(prices, "prices").filter(|price| price["source"] == "builtin" && of_model(&text(&price["model"])));
    let of_source = |source: &str| {
        entries(prices, "prices").filter(|price| price["model"] == name && price["source"] == source).last()
    };
    let found: Vec<_> =
        of_source("database").or_else(|| of_source("configuration")).into_iter().chain(builtin).collect();
    let per_million = |nano_usd: &Value| Dollars(nano_usd.as_u64().unwrap_or(0).saturating_mul(1_000));
    html! {
        @if prices.is_null() { p.quiet { "Prices are unavailable right now." } }
        @else if entries(prices, "without_price").any(|model| model == name) {
            p.trouble { "This model has no price. Its requests cost $0, so budgets do not limit them." }
        } @else if found.is_empty() { p.quiet { "The price depends on the upstream model or the target. Run `gateway model price list` to see it." } }
        @for price in found {
            p {
                "$" (per_million(&price["input_nano_usd_per_1k"])) " per million input tokens, $"
                (per_million(&price["output_nano_usd_per_1k"])) " per million output tokens."
                @if price["source"] == "builtin" { " Built-in list price at " (text(&price["host"])) ", as of " (text(&price["as_of"])) "." }
            }
            @for field in &OPTIONAL_PRICES { @if let Some((nano_usd, (_, factor, what))) = price[field.name].as_u64().zip(describe(field)) {
                p { "$" (Dollars(nano_usd.saturating_mul(factor))) " per " (what) "." }
            } }
            @for image in entries(price, "images") {
                p { "$" (Dollars(image["nano_usd"].as_u64().unwrap_or(0))) " per image: " (text(&image["quality"])) " " (text(&image["size"])) "." }
            }
        }
    }
}

/// Renders the forms that replace a model's price.
pub(crate) fn forms(view: &View, name: &str) -> Markup {
    let call = format!("put /prices/{}", url_segment(name));
    html! {
        section { h2 { "Price" } (form(view, &call, &html! {
            div.fields {
                (required_field("Dollars per million input tokens", "input_nano_usd_per_1k:per_million", "3"))
                (required_field("Dollars per million output tokens", "output_nano_usd_per_1k:per_million", "15"))
                (field("Start date, which can be in the past", "from", "now"))
            }
            button { "Save price" }
        })) }
        section { h2 { "Price with media, tools or other units" } (form(view, &call, &html! {
            div.fields {
                (field("Dollars per million text input tokens", "input_nano_usd_per_1k:per_million", "none"))
                (field("Dollars per million text output tokens", "output_nano_usd_per_1k:per_million", "none"))
                @for price in &OPTIONAL_PRICES { @if let Some((input, _, what)) = describe(price) {
                    (field(&format!("Dollars per {what}"), &format!("{}:{input}", price.name), "none"))
                } }
            }
            button { "Save prices" }
        })) }
    }
}
