//! Converts the amounts in a settings entry between nano-USD, which the API uses, and the dollars of a settings file.

use crate::validation::FieldError;
use admin_api::JsonObject;
use serde_json::Value;
use store::identity::{Dollars, LIMIT_MAX, parse_nano_usd};

/// Returns the name that the field `name` has in dollars, e.g. `input_usd_per_million` for `input_nano_usd_per_1k`.
pub fn dollar_name(name: &str) -> String {
    name.replace("nano_usd_per_1k", "usd_per_million").replace("nano_usd", "usd")
}

/// Returns the name that the field `name` has in nano-USD.
pub fn nano_name(name: &str) -> String {
    let nano = name.replace("usd_per_million", "usd_per_1k").replace("usd", "nano_usd");
    if dollar_name(&nano) == name && !name.contains("nano_usd") { nano } else { name.to_owned() }
}

/// Returns the factor between a field's amount and the nano-USD for the quantity that its dollar name states.
fn scale(nano_name: &str) -> u64 {
    if nano_name.ends_with("_per_1k") { 1_000 } else { 1 }
}

/// Converts all nano-USD amounts in `value` to dollars, without rounding.
pub fn to_dollars(value: &Value) -> Value {
    let convert = |(name, value): (&String, &Value)| {
        let nano = value.as_u64().filter(|_| name.contains("nano_usd")).and_then(|nano| nano.checked_mul(scale(name)));
        let Some(text) = nano.map(|nano| Dollars(nano).to_string()) else {
            return (name.clone(), rename_quotas(name, to_dollars(value), dollar_name));
        };
        // An amount stays text unless a number prints the same digits.
        let number = text.parse::<Value>().ok().filter(|number| text == format!("{number}"));
        (dollar_name(name), number.unwrap_or(text.into()))
    };
    match value {
        Value::Object(fields) => fields.iter().map(convert).collect(),
        Value::Array(items) => items.iter().map(to_dollars).collect(),
        other => other.clone(),
    }
}

/// Converts all dollar amounts in an entry, and in its lists of tables, to nano-USD.
pub fn to_nano(fields: &JsonObject) -> Result<JsonObject, FieldError> {
    let mut converted = JsonObject::new();
    for (name, value) in fields {
        let nano = nano_name(name);
        let mut value = rename_quotas(name, value.clone(), nano_name);
        if nano != *name {
            if fields.contains_key(&nano) {
                return Err(FieldError::new(name, &format!("and `{nano}` set the same amount. Remove one of them")));
            }
            value = parse_amount(name, &value, scale(&nano))?.into();
        }
        for table in value.as_array_mut().into_iter().flatten().filter_map(Value::as_object_mut) {
            *table = to_nano(table)?;
        }
        converted.insert(nano, value);
    }
    Ok(converted)
}

fn parse_amount(name: &str, value: &Value, scale: u64) -> Result<u64, FieldError> {
    // A float is displayed with the shortest digits that identify it, which are the digits that were written.
    let text = value.as_f64().map_or_else(|| value.as_str().unwrap_or_default().to_owned(), |float| float.to_string());
    let is_zero = text.contains('0') && text.replacen('.', "", 1).bytes().all(|digit| digit == b'0');
    let nano = if is_zero { Some(0) } else { parse_nano_usd(&text) };
    nano.filter(|nano| nano % scale == 0 && nano / scale <= LIMIT_MAX).map(|nano| nano / scale).ok_or_else(|| {
        let range = format!("from 0 to {}, with at most {} decimals", Dollars(LIMIT_MAX * scale), 9 - scale.ilog10());
        FieldError::new(name, &format!("must be an amount in US dollars {range}"))
    })
}

/// Renames the budgets that `value` lists, if it is the field `soft_quotas`.
fn rename_quotas(field: &str, mut value: Value, rename: fn(&str) -> String) -> Value {
    for item in value.as_array_mut().filter(|_| field == "soft_quotas").into_iter().flatten() {
        *item = item.as_str().map_or_else(|| item.clone(), |name| rename(name).into());
    }
    value
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn nano(entry: &Value) -> Result<Value, String> {
        to_nano(entry.as_object().unwrap()).map(Value::Object).map_err(|error| error.to_string())
    }

    #[test]
    fn amounts_at_any_depth_are_converted() {
        let stored = json!({
            "budget_nano_usd": 200_000_000_000_u64, "soft_quotas": ["budget_nano_usd", "tokens_per_day"], "rpm": 5,
            "later": [{ "input_nano_usd_per_1k": 2_500_000, "images": [{ "nano_usd": 1 }], "page_nano_usd": 0 }],
        });
        let shown = json!({
            "budget_usd": 200, "soft_quotas": ["budget_usd", "tokens_per_day"], "rpm": 5,
            "later": [{ "input_usd_per_million": 2.5, "images": [{ "usd": "0.000000001" }], "page_usd": 0 }],
        });
        assert_eq!(to_dollars(&stored), shown);
        assert_eq!([nano(&shown), nano(&stored)], [Ok(stored.clone()), Ok(stored)]);
    }

    #[test]
    fn no_amount_is_rounded() {
        for amount in (0..5_000).flat_map(|step| [step, step * 199_999_999_973, LIMIT_MAX - step]) {
            let stored = json!({ "budget_nano_usd": amount, "input_nano_usd_per_1k": amount });
            assert_eq!(nano(&to_dollars(&stored)), Ok(stored));
        }
    }

    #[test]
    fn inexact_and_repeated_amounts_are_rejected() {
        for amount in [json!(-1), json!(1e-10), json!(1_000_001), json!("$5"), json!(""), json!(true)] {
            assert!(nano(&json!({ "budget_usd": amount })).unwrap_err().contains("from 0 to 1000000,"), "{amount}");
        }
        assert!(nano(&json!({ "input_usd_per_million": 0.000_000_1 })).unwrap_err().contains("at most 6 decimals"));
        assert_eq!(nano_name("input_usd_per_1k"), "input_usd_per_1k", "an unknown unit stays an unknown field");
        assert!(nano(&json!({ "budget_usd": 1, "budget_nano_usd": 1 })).unwrap_err().contains("the same amount"));
    }
}
