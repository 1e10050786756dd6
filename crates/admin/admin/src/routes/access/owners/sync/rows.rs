//! Compares an imported row with the current settings of its user, team or key.

use super::merge::{Merge, is_same, merge_row};
use crate::input::period::parse_instant;
use crate::routes::shared::limit_fields::parse_dollars;
use admin_api::{Dollars, JsonObject};
use gateway_config::calendar::Calendar;
use serde_json::Value;
use store::format::rfc3339;
use store::identity::Source;

/// A user, team or key from the import request. Its fields stay as JSON so that they can be compared with the current
/// values, and only the fields that differ are validated.
pub(super) struct SourceRow {
    /// The row's identity in the gateway that it is imported from, in the form `SOURCE:ID`. `None` for a spreadsheet
    /// row or a row without an ID.
    pub(super) origin: Option<String>,
    pub(super) fields: JsonObject,
}

impl SourceRow {
    /// Builds a row from the JSON fields of an input row. The `id` field becomes the row's `origin`, and dollar amounts
    /// are converted to nano-USD.
    pub(super) fn new(source_name: &str, mut fields: JsonObject) -> Self {
        let id = fields.remove("id").and_then(|id| id.as_str().map(str::to_owned)).filter(|_| !source_name.is_empty());
        Self { origin: id.map(|id| format!("{source_name}:{id}")), fields: in_nano_usd(fields) }
    }

    /// Finds the fields that have changed in the source since the last import and that differ from the `current`
    /// values.
    pub(super) fn differences(&self, source: Option<&Source>, current: &Value, calendar: &Calendar) -> Merge {
        let previous = last_import(source);
        let mut merge = Merge { baseline: self.fields.clone(), ..Merge::default() };
        for (field, value) in self.fields.iter().filter(|(field, value)| previous.get(*field) != Some(*value)) {
            let values = [current_value(current, field), normalize(field, value, calendar)];
            if !is_same(&values[0], &values[1]) {
                merge.fields.insert(field.clone(), value.clone());
                merge.changes.insert(field.clone(), values);
            }
        }
        merge
    }

    /// Merges this row into an object that was imported from `source` before. `local_id` converts the source's ID in
    /// the field `parent`, `team` or `user` to the ID in this gateway.
    pub(super) fn merge(
        &self,
        source: &Source,
        current: &Value,
        calendar: &Calendar,
        local_id: impl Fn(&str, &str) -> Option<String>,
    ) -> Merge {
        let current = |field: &str| match field {
            "parent" | "team" | "user" => current[format!("{field}_id")].clone(),
            _ => current_value(current, field),
        };
        let normalize = |field: &str, value: &Value| {
            let id = value.as_str().and_then(|id| local_id(field, id));
            id.map_or_else(|| normalize(field, value, calendar), Value::from)
        };
        merge_row(&last_import(Some(source)), &self.fields, current, normalize)
    }
}

fn last_import(source: Option<&Source>) -> JsonObject {
    in_nano_usd(source.and_then(|source| serde_json::from_str(&source.imported_json).ok()).unwrap_or_default())
}

fn in_nano_usd(mut fields: JsonObject) -> JsonObject {
    let dollars: Vec<String> =
        fields.keys().filter(|name| name.ends_with("_usd") && !name.ends_with("_nano_usd")).cloned().collect();
    for name in dollars {
        if let Ok(nano) = parse_dollars(&name, &Dollars(fields[&name].clone())) {
            fields.remove(&name);
            fields.insert(name.replace("_usd", "_nano_usd"), nano.into());
        }
    }
    fields
}

fn current_value(current: &Value, field: &str) -> Value {
    if field == "suspended" { Value::Bool(!current["suspended_at"].is_null()) } else { current[field].clone() }
}

/// Converts an imported value to the form in which the admin API returns it.
fn normalize(field: &str, value: &Value, calendar: &Calendar) -> Value {
    match (field, value) {
        ("email", Value::String(email)) => email.to_lowercase().into(),
        ("expires_at", Value::String(text)) => {
            parse_instant(Some(text), field, calendar).ok().flatten().map(rfc3339).into()
        }
        _ => value.clone(),
    }
}
