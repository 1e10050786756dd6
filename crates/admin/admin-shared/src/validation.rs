//! Validates JSON against the schema of a request type, for the admin routes and for `gateway config check`.

use admin_api::{JsonObject, Row};
use parking_lot::Mutex;
use schemars::JsonSchema;
use schemars::generate::{SchemaGenerator, SchemaSettings};
use serde_json::Value;
use std::any::TypeId;
use std::collections::HashMap;
use std::sync::{Arc, LazyLock};
use store::identity::LIMIT_MAX;

/// A field that is missing, unknown or invalid.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("`{field}` {problem}")]
pub struct FieldError {
    /// The field's name.
    pub field: String,
    /// The rest of a sentence that starts with the field's name, e.g. `is required`.
    pub problem: String,
    /// The known field that an unknown field most resembles.
    pub nearest: Option<String>,
}

impl FieldError {
    pub(crate) fn new(field: &str, problem: &str) -> Self {
        Self { field: sanitize_name(field), problem: problem.to_owned(), nearest: None }
    }
}

/// Returns the schema of a request type, with all nested types inlined. Schemas are cached, because a bulk request
/// parses thousands of rows.
pub fn request_schema<T: JsonSchema + 'static>() -> Arc<Value> {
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
pub fn sanitize_name(field: &str) -> String {
    field.chars().filter(|c| !c.is_control()).take(64).collect()
}

/// Validates a JSON object against `schema` and normalizes it in place for serde, e.g. by converting numeric strings to
/// numbers.
pub fn check_object(schema: &Value, fields: &mut JsonObject) -> Result<(), FieldError> {
    let no_properties = JsonObject::new();
    let properties = schema["properties"].as_object().unwrap_or(&no_properties);
    fields.retain(|name, value| !value.is_null() || properties.get(name).is_none_or(is_nullable));
    // An invalid value is reported before a missing or unknown field, because it is the more specific mistake.
    for (name, value) in fields.iter_mut().filter(|(_, value)| !value.is_null()) {
        check_value(name, properties.get(name).unwrap_or(&schema["additionalProperties"]), value)?;
    }
    let mut required = schema["required"].as_array().into_iter().flatten().filter_map(Value::as_str);
    if let Some(missing) = required.find(|name| !fields.contains_key(*name)) {
        return Err(FieldError::new(missing, "is required"));
    }
    let is_map = schema.get("additionalProperties").is_some_and(|extra| extra != false);
    match fields.keys().find(|name| !is_map && !properties.contains_key(*name)) {
        Some(unknown) => Err(FieldError {
            nearest: gateway_config::nearest(&sanitize_name(unknown), properties.keys().map(String::as_str))
                .map(str::to_owned),
            ..FieldError::new(unknown, "is not a known field")
        }),
        None => Ok(()),
    }
}

fn check_value(field: &str, schema: &Value, value: &mut Value) -> Result<(), FieldError> {
    let schema = without_null(schema);
    let invalid = |problem: &str| Err(FieldError::new(field, problem));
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

fn check_array(field: &str, item_schema: &Value, value: &mut Value) -> Result<(), FieldError> {
    let (has_item_type, problem): (fn(&Value) -> bool, &str) = match type_name(item_schema) {
        "string" => (Value::is_string, "must be an array of strings"),
        "object" => (Value::is_object, "must be an array of objects"),
        _ => (|_| true, "must be an array"),
    };
    let items = value.as_array_mut().filter(|items| items.iter().all(has_item_type));
    let items = items.ok_or_else(|| FieldError::new(field, problem))?;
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
pub fn type_name(schema: &Value) -> &str {
    match &schema["type"] {
        Value::String(name) => name,
        Value::Array(names) if names.len() == 2 && names[1] == "null" => names[0].as_str().unwrap_or_default(),
        _ => "",
    }
}

/// Unwraps an optional JSON schema of the form `anyOf: [T, null]` and returns the schema of `T`. Any other schema is
/// returned unchanged.
fn without_null(schema: &Value) -> &Value {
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
fn choices(schema: &Value) -> Vec<&str> {
    let variants = schema["oneOf"].as_array().into_iter().flatten().map(|variant| &variant["const"]);
    schema["enum"].as_array().into_iter().flatten().chain(variants).filter_map(Value::as_str).collect()
}
