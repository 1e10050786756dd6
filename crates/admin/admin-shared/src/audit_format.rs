//! Formats the changes in the audit log as readable text, for the console and the CLI.

use crate::value_format::{quota_amount, quota_name, text};
use base::format::{price_per_million, unit_price};
use gateway_config::prices::{OPTIONAL_PRICES, PriceUnit};
use serde_json::Value;
use store::format::rfc3339;

/// Describes the `detail` of an audit event, omitting the fields that the change did not set.
pub fn describe_change(detail: &Value) -> String {
    describe_fields(detail, &detail["before"])
}

fn describe_fields(detail: &Value, before: &Value) -> String {
    let mut parts = Vec::new();
    for (name, value) in detail.as_object().into_iter().flatten() {
        match value {
            Value::Object(_) if name == "before" => {}
            Value::Object(_) => parts.push(describe_fields(value, before)),
            Value::Null => {}
            Value::Number(number) => {
                let now = number.as_i64().unwrap_or(i64::MAX);
                let (label, shown) = format_number(name, now, detail);
                let was = before[name].as_i64().filter(|was| ![0, now].contains(was));
                match (now, was.map(|was| format_number(name, was, detail).1)) {
                    (0, None) => {}
                    (0, Some(was)) => parts.push(format!("{label} none (was {was})")),
                    (_, Some(was)) => parts.push(format!("{label} {shown} (was {was})")),
                    (_, None) => parts.push(format!("{label} {shown}")),
                }
            }
            Value::String(quota) if name == "quota" => parts.push(quota_name(quota)),
            Value::Array(all) if all.is_empty() => {}
            // An ID means nothing to a reader.
            Value::String(id) if id.len() == 32 && id.bytes().all(|byte| byte.is_ascii_hexdigit()) => {
                parts.push(format!("{} set", quota_name(name)));
            }
            other => parts.push(format!("{} {}", quota_name(name), text(other))),
        }
    }
    parts.retain(|one| !one.is_empty());
    parts.join(", ")
}

/// Formats the numeric field `name` of an audit event as `(label, formatted value)`. `signed` is the field's value,
/// which is shown as a time, price, dollar amount or count, depending on the field's name.
pub fn format_number(name: &str, signed: i64, detail: &Value) -> (String, String) {
    let sign = if signed < 0 { "-" } else { "" };
    let number = signed.unsigned_abs();
    if ["until", "_at", "from"].iter().any(|end| name.ends_with(end)) {
        let minute: String = rfc3339(number).replace('T', " ").chars().take(16).collect();
        return (quota_name(name), format!("{minute} UTC"));
    }
    let is_unit_price = OPTIONAL_PRICES.iter().any(|price| price.name == name && matches!(price.unit, PriceUnit::Each));
    match name.strip_suffix("_per_1k") {
        Some(part) => (quota_name(part), format!("{} per million", price_per_million(number))),
        None if is_unit_price => (quota_name(name), unit_price(number)),
        None if name == "delta" => {
            ("by".to_owned(), format!("{sign}{}", quota_amount(&text(&detail["quota"]), number)))
        }
        None => (quota_name(name), format!("{sign}{}", quota_amount(name, number))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn prices_are_not_rounded_to_cents() {
        let detail = json!({ "input_nano_usd_per_1k": 75_000, "web_search_nano_usd": 25_000_000 });
        assert_eq!(describe_change(&detail), "input $0.075 per million, web search $0.025");
    }

    #[test]
    fn a_change_description_omits_unchanged_fields() {
        let detail =
            json!({ "limits": { "rpm": 0, "tokens_per_day": 5 }, "team": null, "models": [], "tier": "standard" });
        assert_eq!(describe_change(&detail), "tokens per day 5, tier standard");
        assert_eq!(
            describe_change(&json!({ "delta": -2_500_000_000_i64, "quota": "budget_nano_usd" })),
            "by -$2.50, budget per month"
        );
        let detail = json!({
            "before": { "budget_nano_usd": 5_000_000_000_u64, "rpm": 60 },
            "limits": { "budget_nano_usd": 20_000_000_000_u64, "rpm": 0, "rps": 0 },
        });
        assert_eq!(describe_change(&detail), "budget per month $20.00 (was $5.00), rpm none (was 60)");
    }
}
