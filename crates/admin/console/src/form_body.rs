//! Converts a form's fields into the JSON body of an admin API request.
//!
//! Each field becomes a member of the request body, and `a.b` is member `b` of `a`. Empty fields are omitted. A suffix
//! after a colon gives the field's type: `count`, `dollars`, `days`, `texts` (separated by commas), `items` (one field
//! per item), `flag`, `per_million` (dollars per million tokens) or `json` (a value that the page generated).
//!
//! The types `counts` (separated by commas), `lines` (one text per line) and `decimal` are also available.
//!
//! The type `list` is like `items`, but the order matters, so the array is always sent, even if it is empty.
//!
//! `a[].b` is member `b` of the only item of the array `a`.
//!
//! In an edit form, `_was.NAME` contains the stored value of the field `NAME`. An unchanged field is then omitted. An
//! emptied field is sent as 0 if it is a limit, and as `null` otherwise.

use crate::admin::ConsoleError;
use crate::form::Fields;
use crate::formatting::parse_count;
use admin_api::Limits;
use serde_json::{Map, Value};
use std::collections::{BTreeMap, BTreeSet};
use store::identity::parse_nano_usd;

/// The maximum combined size of the form fields that contain JSON, in bytes. The limit is low because parsed JSON can
/// take about a hundred times as much memory as its text.
const JSON_BYTES_MAX: usize = 64 << 10;

/// The names of a model's limits that keys, users and teams do not have.
const MODEL_LIMITS: [&str; 5] =
    ["tokens_per_sec", "tokens_per_min", "input_tokens_per_min", "output_tokens_per_min", "concurrent"];

/// The non-empty values of one field.
#[derive(Debug, Default)]
struct FieldValues<'a> {
    submitted: Vec<&'a str>,
    stored: BTreeSet<&'a str>,
}

/// Returns the submitted values of each field that differs from its stored values.
fn changed_fields(fields: &Fields) -> impl Iterator<Item = (&str, Vec<&str>)> {
    let mut by_name = BTreeMap::<&str, FieldValues<'_>>::new();
    for (name, value) in fields.iter().filter(|(_, value)| !value.trim().is_empty()) {
        if let Some(name) = name.strip_prefix("_was.") {
            by_name.entry(name).or_default().stored.insert(value.trim());
        } else if !name.starts_with('_') {
            by_name.entry(name).or_default().submitted.push(value.trim());
        }
    }
    let is_changed = |values: &FieldValues<'_>| values.stored != values.submitted.iter().copied().collect();
    by_name.into_iter().filter(move |(_, values)| is_changed(values)).map(|(name, values)| (name, values.submitted))
}

pub(crate) fn to_request_body(fields: &Fields) -> Result<Map<String, Value>, ConsoleError> {
    let field_value = |name: &str| fields.iter().find(|field| field.0 == name).map(|field| field.1.trim());
    let json_fields = fields.iter().filter(|(name, _)| name.ends_with(":json"));
    if json_fields.map(|(_, value)| value.len()).sum::<usize>() > JSON_BYTES_MAX {
        return Err(ConsoleError::invalid(
            "The form contains more than 64 KiB of JSON. Use the CLI or the admin API for this change.".to_owned(),
        ));
    }
    let parse = |name: &str, kind: &str, value: &str| {
        parse_field(name, kind, value)
            .map_err(|message| ConsoleError { field: Some(name.to_owned()), ..ConsoleError::invalid(message) })
    };
    let mut body = Map::new();
    if let (Some(name), Some(value)) = (field_value("_name"), field_value("_value")) {
        let kind = if name.contains("nano_usd") { "dollars" } else { "count" };
        body.insert(name.to_owned(), parse(name, kind, value)?);
    }
    let lists: BTreeSet<&str> = fields.iter().map(|field| &*field.0).filter(|name| name.ends_with(":list")).collect();
    // A list's items replace the empty list.
    for (name, values) in lists.into_iter().map(|name| (name, Vec::new())).chain(changed_fields(fields)) {
        let (name, kind) = name.split_once(':').unwrap_or((name, ""));
        let value = match values.last() {
            _ if kind == "list" => values.into(),
            None if MODEL_LIMITS.contains(&name) => 0.into(),
            None if Limits::NAMES.contains(&name) => 0.into(),
            None => Value::Null,
            Some(_) if kind == "items" => values.into(),
            Some(value) => parse(name, kind, value)?,
        };
        let conflict = |table: &str| {
            ConsoleError::invalid(format!("The form sets both `{table}` and a field inside it. Send only one of them."))
        };
        match name.split_once('.') {
            None if body.get(name).is_some_and(Value::is_object) => return Err(conflict(name)),
            None => drop(body.insert(name.to_owned(), value)),
            Some((table, name)) => {
                let members = body.entry(table).or_insert_with(|| Map::new().into()).as_object_mut();
                members.ok_or_else(|| conflict(table))?.insert(name.to_owned(), value);
            }
        }
    }
    let to_member = |(name, value): (String, Value)| match name.strip_suffix("[]") {
        Some(array) => (array.to_owned(), Value::from([value])),
        None => (name, value),
    };
    Ok(body.into_iter().map(to_member).collect())
}

fn parse_field(name: &str, kind: &str, value: &str) -> Result<Value, String> {
    const DAY_S: u64 = 86_400;
    let number = || {
        parse_count(value).ok_or_else(|| {
            format!("`{value}` is not a whole number. Check the value of \"{}\".", name.replace('_', " "))
        })
    };
    Ok(match kind {
        "count" => number()?.into(),
        "days" => number()?.saturating_mul(DAY_S).into(),
        "dollars" => parse_dollars(value)?.into(),
        // Prices are stored per 1,000 tokens.
        "per_million" => match parse_dollars(value)? {
            nano if nano % 1_000 == 0 => (nano / 1_000).into(),
            _ => return Err(format!("The price `{value}` has more than six decimal places. Round it and try again.")),
        },
        "json" => serde_json::from_str(value).map_err(|error| format!("{name}: {error}"))?,
        "flag" => true.into(),
        "counts" => value.split(',').map(|item| parse_field(name, "count", item.trim())).collect::<Result<_, _>>()?,
        "lines" => value.lines().map(str::trim).filter(|line| !line.is_empty()).collect(),
        "decimal" => (value.parse().ok().and_then(serde_json::Number::from_f64))
            .ok_or_else(|| format!("`{value}` is not a number. Enter a number, e.g. 5 or 0.5."))?
            .into(),
        "texts" => value.split(',').map(str::trim).filter(|text| !text.is_empty()).collect::<Vec<_>>().into(),
        _ => value.into(),
    })
}

/// Parses a dollar amount, which can be 0, into nano-USD.
fn parse_dollars(value: &str) -> Result<u64, String> {
    let amount = value.trim_start_matches('$').trim();
    let is_zero = parse_count(&amount.replacen('.', "", 1)) == Some(0);
    let nano = if is_zero { Some(0) } else { parse_nano_usd(amount) };
    nano.ok_or_else(|| format!("`{value}` is not a dollar amount. Enter a number, e.g. 25 or 0.5."))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn parse_body(fields: &[(&str, &str)]) -> Result<Map<String, Value>, String> {
        to_request_body(&fields.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect())
            .map_err(|error| error.message)
    }

    #[test]
    fn a_price_can_be_zero_and_is_never_truncated() {
        let price = |value| parse_body(&[("input:per_million", value)]).map(|body| body["input"].clone());
        for (value, expected) in [("0", 0), ("$0.00", 0), ("0.000001", 1), ("2.5000000", 2_500_000)] {
            assert_eq!(price(value), Ok(json!(expected)), "{value}");
        }
        for value in ["0.0000005", "1.2345678"] {
            assert!(price(value).unwrap_err().contains("more than six decimal places"), "{value}");
        }
        for value in [".", "$", "0.0.0", "-0"] {
            assert!(price(value).unwrap_err().contains("is not a dollar amount"), "{value}");
        }
        assert_eq!(parse_body(&[("page:dollars", "0.00")]).unwrap()["page"], 0);
    }

    #[test]
    fn fields_become_the_body_of_a_call() {
        let parsed = parse_body(&[
            ("_call", "post /keys"),
            ("name", " a b "),
            ("team", ""),
            ("tokens_per_day:count", "200 000"),
            ("budget_nano_usd:dollars", "$2.50"),
            ("set.base_url", "http://a/v1"),
            ("models:texts", "a, b"),
            ("expires_in_s:days", "2"),
            ("new:flag", "on"),
        ]);
        let expected = json!({
            "name": "a b", "tokens_per_day": 200_000, "budget_nano_usd": 2_500_000_000_u64,
            "set": { "base_url": "http://a/v1" },
            "models": ["a", "b"], "expires_in_s": 172_800, "new": true,
        });
        assert_eq!(Value::from(parsed.unwrap()), expected);
        assert_eq!(Value::from(parse_body(&[("_name", "rpm"), ("_value", "0")]).unwrap()), json!({ "rpm": 0 }));
        assert!(
            parse_body(&[("_name", "rpm"), ("_value", "1,5")]).unwrap_err().contains("`1,5` is not a whole number")
        );
        assert!(
            parse_body(&[("_name", "budget_nano_usd"), ("_value", "2,50")]).unwrap_err().contains("e.g. 25 or 0.5")
        );
    }

    #[test]
    fn an_edit_form_sends_only_changes_and_can_remove_values() {
        let parsed = parse_body(&[
            ("name", "same"),
            ("_was.name", "same"),
            ("tpm:count", "20"),
            ("_was.tpm:count", ""),
            ("rpm:count", " "),
            ("_was.rpm:count", "60"),
            ("_was.tag", "old"),
            ("models:items", "a,b"),
            ("models:items", "c"),
            ("_was.models:items", "c"),
            ("scopes:items", "x"),
            ("scopes:items", "y"),
            ("_was.scopes:items", "y"),
            ("_was.scopes:items", "x"),
        ]);
        assert_eq!(Value::from(parsed.unwrap()), json!({ "tpm": 20, "rpm": 0, "tag": null, "models": ["a,b", "c"] }));
    }

    #[test]
    fn a_list_keeps_its_order_and_can_be_emptied() {
        let parsed = parse_body(&[("set.a:list", "z"), ("set.a:list", ""), ("set.a:list", "y"), ("set.b:list", "")]);
        assert_eq!(Value::from(parsed.unwrap()), json!({ "set": { "a": ["z", "y"], "b": [] } }));
    }

    #[test]
    fn an_invalid_value_names_its_field() {
        let error = to_request_body(&vec![("set.max_rpm:count".to_owned(), "many".to_owned())]).unwrap_err();
        assert_eq!(error.field.as_deref(), Some("set.max_rpm"));
    }
}
