//! Formats the names and values of settings for display.

use base::format::{count, money};
use serde_json::Value;

/// The placeholder that is displayed in place of a missing value.
pub const DASH: &str = "–";

/// Formats a quota amount as money if the quota's name indicates a budget, and as a count otherwise.
pub fn quota_amount(quota: &str, number: u64) -> String {
    if quota.contains("nano_usd") { money(number) } else { count(number) }
}

/// Returns a quota's display name, e.g. `requests per day` for `requests_per_day`. Budget names omit their unit.
pub fn quota_name(quota: &str) -> String {
    let name = match quota {
        "budget_nano_usd" => "budget per month".to_owned(),
        other => other.replace("_nano_usd", ""),
    };
    let name = name.replace('_', " ");
    ["hour", "day", "week", "total"].iter().fold(name, |name, window| {
        name.replace(&format!("budget {window}"), &format!("budget per {window}")).replace("per total", "total")
    })
}

/// Joins a list with commas, with a dash for an empty list.
pub fn list_or_dash(items: &[String]) -> String {
    if items.is_empty() { DASH.to_owned() } else { items.join(", ") }
}

/// Formats free-form JSON as text, with a dash for a missing value.
pub fn text(value: &Value) -> String {
    match value {
        Value::Null => DASH.to_owned(),
        Value::String(text) => text.clone(),
        Value::Array(items) => list_or_dash(&items.iter().map(text).collect::<Vec<_>>()),
        other => other.to_string(),
    }
}
