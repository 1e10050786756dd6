//! Parses a request by validating it against the schema of its type, so that every error identifies its field and the
//! documented constraints are the enforced ones.

use crate::error::AdminError;
use admin_api::{JsonObject, Row};
use admin_shared::validation::check_object;
#[cfg(test)]
pub(crate) use admin_shared::validation::type_name;
pub(crate) use admin_shared::validation::{request_schema, sanitize_name};
use schemars::JsonSchema;
use serde::de::DeserializeOwned;

/// A type that a query string, a JSON body or one row of a bulk request can be validated against and parsed into.
pub(crate) trait RequestType: DeserializeOwned + JsonSchema + 'static {}

impl<T: DeserializeOwned + JsonSchema + 'static> RequestType for T {}

/// Validates the fields of a query string, a JSON body or a bulk request row against the schema of `T`, and
/// deserializes them.
///
/// Integers and booleans can be strings, as they are in queries and forms. `null` means that a field is omitted, unless
/// the field is a [`admin_api::Patch`].
pub(crate) fn parse<T: RequestType>(mut fields: JsonObject) -> Result<T, AdminError> {
    check_object(&request_schema::<T>(), &mut fields)
        .map_err(|error| AdminError::invalid(&error.field, error.problem))?;
    serde_json::from_value(fields.into())
        .map_err(|error| AdminError::invalid("body", format!("The request is not valid: {error}.")))
}

/// Parses one row of a bulk request.
pub(crate) fn parse_row<T: RequestType>(row: Row<T>) -> Result<T, AdminError> {
    parse(row.fields)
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
    use serde_json::{Value, json};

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
        let schema = json!({ "properties": { field: schema["properties"][field] } });
        let check =
            |number: u64| check_object(&schema, &mut JsonObject::from_iter([(field.to_owned(), number.into())]));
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
