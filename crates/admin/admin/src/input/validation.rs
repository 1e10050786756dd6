//! Parses a request by validating it against the schema of its type, so that every error identifies its field and the
//! documented constraints are the enforced ones.

use crate::error::AdminError;
use admin_api::{JsonObject, Row};
use parking_lot::Mutex;
use schemars::JsonSchema;
use schemars::generate::{SchemaGenerator, SchemaSettings};
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::any::TypeId;
use std::collections::HashMap;
use std::sync::{Arc, LazyLock};
use store::identity::LIMIT_MAX;

/// A type that a query string, a JSON body or one row of a bulk request can be validated against and parsed into.
pub(crate) trait RequestType: DeserializeOwned + JsonSchema + 'static {}

impl<T: DeserializeOwned + JsonSchema + 'static> RequestType for T {}

/// Validates the fields of a query string, a JSON body or a bulk request row against the schema of `T`, and
/// deserializes them.
///
/// Integers and booleans can be strings, as they are in queries and forms. `null` means that a field is omitted, unless
/// the field is a [`admin_api::Patch`].
pub(crate) fn parse<T: RequestType>(mut fields: JsonObject) -> Result<T, AdminError> {
    check_object(&request_schema::<T>(), &mut fields)?;
    serde_json::from_value(fields.into())
        .map_err(|error| AdminError::invalid("body", format!("The request is not valid: {error}.")))
}

/// Parses one row of a bulk request.
pub(crate) fn parse_row<T: RequestType>(row: Row<T>) -> Result<T, AdminError> {
    parse(row.fields)
}

/// Returns the schema of a request type, with all nested types inlined. Schemas are cached, because a bulk request
/// parses thousands of rows.
pub(crate) fn request_schema<T: RequestType>() -> Arc<Value> {
    cached_schema(TypeId::of::<T>(), |generator| T::json_schema(generator).to_value())
}

fn cached_schema(id: TypeId, generate: fn(&mut SchemaGenerator) -> Value) -> Arc<Value> {
    static SCHEMAS: LazyLock<Mutex<HashMap<TypeId, Arc<Value>>>> = LazyLock::new(Mutex::default);
    let mut schemas = SCHEMAS.lock();
    let schema = schemas.entry(id).or_insert_with(|| {
        let settings = SchemaSettings::draft2020_12().with(|settings| settings.inline_subschemas = true);
        Arc::new(generate(&mut settings.for_deserialize().into_generator()))
    });
    schema.clone()
}

/// Sanitizes and truncates a field name so that it is safe to include in an error message.
pub(crate) fn sanitize_name(field: &str) -> String {
    field.chars().filter(|c| !c.is_control()).take(64).collect()
}

/// Validates a JSON object against `schema` and normalizes it in place for serde, e.g. by converting numeric strings to
/// numbers.
fn check_object(schema: &Value, fields: &mut JsonObject) -> Result<(), AdminError> {
    let no_properties = JsonObject::new();
    let properties = schema["properties"].as_object().unwrap_or(&no_properties);
    fields.retain(|name, value| !value.is_null() || properties.get(name).is_none_or(is_nullable));
    // An invalid value is reported before a missing or unknown field, because it is the more specific mistake.
    for (name, value) in fields.iter_mut().filter(|(_, value)| !value.is_null()) {
        check_value(name, properties.get(name).unwrap_or(&schema["additionalProperties"]), value)?;
    }
    let mut required = schema["required"].as_array().into_iter().flatten().filter_map(Value::as_str);
    if let Some(missing) = required.find(|name| !fields.contains_key(*name)) {
        return Err(AdminError::invalid(missing, "is required"));
    }
    let is_map = schema.get("additionalProperties").is_some_and(|extra| extra != false);
    match fields.keys().find(|name| !is_map && !properties.contains_key(*name)) {
        Some(unknown) => Err(AdminError::invalid(&sanitize_name(unknown), "is not a known field")),
        None => Ok(()),
    }
}

fn check_value(field: &str, schema: &Value, value: &mut Value) -> Result<(), AdminError> {
    let schema = without_null(schema);
    let invalid = |problem: &str| Err(AdminError::invalid(&sanitize_name(field), problem));
    let choices = choices(schema);
    match (if choices.is_empty() { type_name(schema) } else { "string" }, &mut *value) {
        ("string", Value::String(text)) if !choices.is_empty() && !choices.contains(&text.as_str()) => {
            invalid(&format!("must be one of {}", choices.join(", ")))
        }
        ("string", Value::String(_)) | ("boolean", Value::Bool(_)) | ("number", Value::Number(_)) => Ok(()),
        ("string", _) => invalid("must be a string"),
        ("number", _) => invalid("must be a number"),
        ("boolean", Value::String(text)) if text == "true" || text == "false" => {
            *value = (text == "true").into();
            Ok(())
        }
        ("boolean", _) => invalid("must be true or false"),
        ("integer", _) => check_integer(schema, value).or_else(|problem| invalid(&(problem + range_hint(field)))),
        ("object", Value::Object(_)) if schema.get(Row::<()>::SCHEMA_KEYWORD).is_some() => Ok(()),
        ("object", Value::Object(fields)) => check_object(schema, fields),
        ("object", _) => invalid("must be an object"),
        ("array", _) => check_array(field, &schema["items"], value),
        // The schema allows several types, so the handler checks the value.
        _ => Ok(()),
    }
}

fn check_array(field: &str, item_schema: &Value, value: &mut Value) -> Result<(), AdminError> {
    let (has_item_type, problem): (fn(&Value) -> bool, &str) = match type_name(item_schema) {
        "string" => (Value::is_string, "must be an array of strings"),
        "object" => (Value::is_object, "must be an array of objects"),
        _ => (|_| true, "must be an array"),
    };
    let items = value.as_array_mut().filter(|items| items.iter().all(has_item_type));
    let items = items.ok_or_else(|| AdminError::invalid(&sanitize_name(field), problem))?;
    items.iter_mut().try_for_each(|item| check_value(field, item_schema, item))
}

/// Checks that `value` is an integer within the schema's bounds, converting it from a string if necessary. Without
/// explicit bounds, its magnitude can be at most [`LIMIT_MAX`].
fn check_integer(schema: &Value, value: &mut Value) -> Result<(), String> {
    let bound = |keyword: &str| schema[keyword].as_number().and_then(serde_json::Number::as_i128);
    let type_max = i128::from(if schema["format"] == "uint32" { u32::MAX.into() } else { LIMIT_MAX });
    let min = bound("minimum").unwrap_or(-type_max);
    let max = bound("maximum").unwrap_or(type_max);
    if let Value::String(text) = value
        && min >= 0
        && text.bytes().all(|byte| byte.is_ascii_digit())
        && let Ok(number) = text.parse::<u64>()
    {
        *value = number.into();
    }
    match value.as_number().and_then(serde_json::Number::as_i128) {
        Some(number) if (min..=max).contains(&number) => Ok(()),
        _ => Err(format!("must be a whole number from {min} to {max}")),
    }
}

/// Returns a hint that explains what the number in `field` means, to append to an out-of-range error. The hint is empty
/// for fields whose names are self-explanatory.
fn range_hint(field: &str) -> &'static str {
    match field {
        "priority" | "priority_ceiling" | "member_priority" => ", where 0 is the highest priority",
        "score_percent_min" => ". It is the minimum confidence of a guardrail match, in percent",
        "longest" => ". It is the maximum length of a match of `pattern`, in bytes",
        "near" => ". It is the percentage of a quota that must be used for the quota to be listed",
        _ => "",
    }
}

/// Returns the name of a JSON schema's type, ignoring `null`. Returns an empty string unless there is exactly one such
/// type.
pub(crate) fn type_name(schema: &Value) -> &str {
    match &schema["type"] {
        Value::String(name) => name,
        Value::Array(names) if names.len() == 2 && names[1] == "null" => names[0].as_str().unwrap_or_default(),
        _ => "",
    }
}

/// Unwraps an optional JSON schema of the form `anyOf: [T, null]` and returns the schema of `T`. Any other schema is
/// returned unchanged.
pub(crate) fn without_null(schema: &Value) -> &Value {
    match schema["anyOf"].as_array().map(Vec::as_slice) {
        Some([inner, null]) if null["type"] == "null" => inner,
        _ => schema,
    }
}

fn is_nullable(schema: &Value) -> bool {
    let lists_null = schema["type"].as_array().is_some_and(|names| names.iter().any(|name| name == "null"));
    let allows_any_value = ["type", "anyOf", "oneOf"].iter().all(|keyword| schema.get(keyword).is_none());
    lists_null || allows_any_value || without_null(schema) != schema
}

/// Returns the allowed string values if the JSON `schema` describes an enumeration, and an empty list otherwise.
pub(crate) fn choices(schema: &Value) -> Vec<&str> {
    let variants = schema["oneOf"].as_array().into_iter().flatten().map(|variant| &variant["const"]);
    schema["enum"].as_array().into_iter().flatten().chain(variants).filter_map(Value::as_str).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use admin_api::access::keys::KeySettings;
    use admin_api::access::me::CreatePersonalKeyRequest;
    use admin_api::cluster::marketplace::PublishMarketplaceModelRequest;
    use admin_api::cluster::members::AddClusterMemberRequest;
    use admin_api::guardrails::changes::{GuardrailServiceUpdate, GuardrailUpdate};
    use admin_api::{Patch, TimeRange};
    use serde::Deserialize;
    use serde_json::json;

    #[derive(Debug, PartialEq, Deserialize, JsonSchema)]
    #[serde(rename_all = "lowercase")]
    enum Mode {
        /// On.
        On,
        /// Off.
        Off,
    }

    #[derive(Debug, Default, PartialEq, Deserialize, JsonSchema)]
    struct Limits {
        rpm: Option<u64>,
    }

    #[derive(Debug, Default, PartialEq, Deserialize, JsonSchema)]
    struct Sample {
        name: String,
        #[schemars(range(max = 9))]
        priority: Option<u8>,
        delta: Option<i64>,
        mode: Option<Mode>,
        #[serde(default)]
        keep: bool,
        #[serde(default)]
        team: Patch<String>,
        #[serde(default)]
        models: Vec<String>,
        #[serde(default)]
        nested: Vec<Limits>,
        #[serde(default)]
        rows: Vec<Row<Limits>>,
        table: Option<JsonObject>,
        #[serde(flatten)]
        limits: Limits,
    }

    fn parse_sample(mut json: Value) -> Result<Sample, AdminError> {
        json.as_object_mut().unwrap().entry("name").or_insert_with(|| "a".into());
        parse(json.as_object().unwrap().clone())
    }

    #[test]
    fn strings_are_accepted_for_integers_and_booleans() {
        let sample = parse_sample(json!({ "priority": "9", "keep": "true", "rpm": "60", "mode": "off" })).unwrap();
        assert_eq!((sample.priority, sample.keep, sample.limits.rpm), (Some(9), true, Some(60)));
        assert_eq!(sample.mode, Some(Mode::Off));
    }

    #[test]
    fn null_clears_a_patch_and_omits_other_fields() {
        let sample = parse_sample(json!({ "team": null, "keep": null, "models": null, "rpm": null, "mode": null }));
        assert_eq!(sample.unwrap(), Sample { name: "a".to_owned(), team: Patch::Clear, ..Sample::default() });
        assert_eq!(parse_sample(json!({})).unwrap().team, Patch::Keep);
    }

    #[test]
    fn rows_and_tables_are_left_to_the_handler() {
        let mut sample = parse_sample(json!({ "rows": [{ "rpm": -1 }], "table": { "any": null } })).unwrap();
        assert_eq!(Value::from(sample.table), json!({ "any": null }));
        assert!(parse_row(sample.rows.remove(0)).unwrap_err().to_string().starts_with("`rpm` must be"));
    }

    fn assert_minimum<T: RequestType>(field: &str, min: u64) {
        let schema = request_schema::<T>();
        let check = |number: u64| check_value(field, &schema["properties"][field], &mut Value::from(number));
        assert!(check(min).is_ok(), "{field}");
        let message = check(min - 1).unwrap_err().to_string();
        assert!(message.starts_with(&format!("`{field}` must be a whole number from {min} to ")), "{message}");
    }

    #[test]
    fn a_range_starts_at_the_smallest_accepted_value() {
        assert_minimum::<KeySettings>("expires_in_s", 1);
        assert_minimum::<CreatePersonalKeyRequest>("expires_in_s", 1);
        assert_minimum::<PublishMarketplaceModelRequest>("share_percent", 1);
        assert_minimum::<AddClusterMemberRequest>("id", 1);
        assert_minimum::<GuardrailUpdate>("longest", 1);
        assert_minimum::<GuardrailServiceUpdate>("deadline_ms", 10);
        assert_minimum::<TimeRange>("last_s", 1);
    }

    #[test]
    fn each_error_names_its_field() {
        for (json, message) in [
            (json!({ "name": null }), "`name` is required."),
            (json!({ "name": 1 }), "`name` must be a string."),
            (
                json!({ "priority": 10 }),
                "`priority` must be a whole number from 0 to 9, where 0 is the highest priority.",
            ),
            (json!({ "rpm": 0.5 }), "`rpm` must be a whole number from 0 to 1000000000000000."),
            (json!({ "delta": "1" }), "`delta` must be a whole number from -1000000000000000 to 1000000000000000."),
            (json!({ "mode": "auto" }), "`mode` must be one of on, off."),
            (json!({ "keep": 1 }), "`keep` must be true or false."),
            (json!({ "models": ["a", 1] }), "`models` must be an array of strings."),
            (json!({ "rows": {} }), "`rows` must be an array of objects."),
            (json!({ "table": [] }), "`table` must be an object."),
            (json!({ "nested": [{ "rps": 1 }] }), "`rps` is not a known field."),
            (json!({ "oth\u{1b}er": null }), "`other` is not a known field."),
        ] {
            assert_eq!(parse_sample(json).unwrap_err().to_string(), message);
        }
    }
}
