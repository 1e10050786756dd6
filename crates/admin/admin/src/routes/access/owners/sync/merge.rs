//! The three-way merge of an imported user, team or key: the row of the last import, the row of this import, and the
//! object's current settings.

use admin_api::JsonObject;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// Limits that are only valid together. A local change to one of them protects the others too.
const LIMIT_GROUPS: [&[&str]; 2] = [&["rps", "rpm", "burst_requests"], &["tpm", "burst_tokens"]];

/// The result of a merge.
#[derive(Debug, Default)]
pub(super) struct Merge {
    /// The fields to write, as the request specifies them.
    pub(super) fields: JsonObject,
    /// The current and the new value of each field in `fields`.
    pub(super) changes: BTreeMap<String, [Value; 2]>,
    /// The current and the imported value of each field that changed on both sides, and that keeps its current value.
    pub(super) conflicts: BTreeMap<String, [Value; 2]>,
    /// The row to compare the next import with. A conflicting field keeps its earlier value, so that the conflict is
    /// reported until it is resolved.
    pub(super) baseline: JsonObject,
}

/// Merges the changes between `baseline` and `row` into an object. `current` returns the current value of a field, and
/// `normalize` converts an imported value to the same form.
pub(super) fn merge_row(
    baseline: &JsonObject,
    row: &JsonObject,
    current: impl Fn(&str) -> Value,
    normalize: impl Fn(&str, &Value) -> Value,
) -> Merge {
    let value = |row: &JsonObject, field: &str| row.get(field).map_or(Value::Null, |value| normalize(field, value));
    let is_changed_here = |field: &str| !is_same(&value(baseline, field), &current(field));
    let is_changed_there = |field: &str| !is_same(&value(baseline, field), &value(row, field));
    // The current limits include the profile's limits, so they show no local change when the profile is replaced.
    let replaces_profile = is_changed_there("profile") && !is_changed_here("profile");
    let mut merge = Merge { baseline: row.clone(), ..Merge::default() };
    let names: BTreeSet<&String> = baseline.keys().chain(row.keys()).collect();
    for field in names.into_iter().filter(|field| is_changed_there(field)) {
        let requested = row.get(field).cloned().unwrap_or_else(|| unset_value(&baseline[field]));
        let values = [current(field), normalize(field, &requested)];
        let follows_profile = replaces_profile && requested.is_number();
        if is_same(&values[0], &values[1]) && !follows_profile {
            // A suspension that was made in this gateway must outlast the source's.
            if field == "suspended" {
                merge.baseline.remove(field);
            }
            continue;
        }
        let group = LIMIT_GROUPS.into_iter().find(|group| group.contains(&field.as_str()));
        let is_conflict = |field: &str| is_changed_here(field) && !is_same(&value(row, field), &current(field));
        if !follows_profile && group.unwrap_or(&[field.as_str()]).iter().any(|field| is_conflict(field)) {
            merge.baseline.remove(field);
            merge.baseline.extend(baseline.get(field).map(|earlier| (field.clone(), earlier.clone())));
            merge.conflicts.insert(field.clone(), values);
        } else {
            merge.fields.insert(field.clone(), requested);
            merge.changes.insert(field.clone(), values);
        }
    }
    merge
}

/// Returns whether two values are equal, counting all forms of "not set" as equal.
pub(super) fn is_same(one: &Value, other: &Value) -> bool {
    let is_unset = |value: &Value| *value == unset_value(value) || value == "";
    one == other || is_unset(one) && is_unset(other)
}

/// Returns the value that removes a setting of the same type as `example`.
fn unset_value(example: &Value) -> Value {
    match example {
        Value::Bool(_) => false.into(),
        Value::Number(_) => 0.into(),
        Value::Array(_) => Value::Array(Vec::new()),
        _ => Value::Null,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_local_suspension_outlasts_a_block_in_the_source() {
        let merge = |baseline: &JsonObject, row: Value| {
            merge_row(baseline, row.as_object().unwrap(), |_| true.into(), |_, value| value.clone())
        };
        let blocked = merge(&JsonObject::new(), json!({ "suspended": true }));
        assert_eq!(merge(&blocked.baseline, json!({})).fields, JsonObject::new());
    }

    #[test]
    fn only_changes_that_conflict_with_no_local_change_are_applied() {
        for (baseline, row, current, fields, conflicts) in [
            (json!({ "tpm": 1 }), json!({ "tpm": 1 }), json!({ "tpm": 7 }), json!({}), vec![]),
            (json!({ "tpm": 1 }), json!({ "tpm": 2 }), json!({ "tpm": 1 }), json!({ "tpm": 2 }), vec![]),
            (json!({ "tpm": 1 }), json!({ "tpm": 2 }), json!({ "tpm": 7 }), json!({}), vec!["tpm"]),
            (json!({ "tag": "a" }), json!({}), json!({ "tag": "a" }), json!({ "tag": null }), vec![]),
            (json!({}), json!({ "rpm": 2 }), json!({ "rps": 7, "rpm": 0 }), json!({}), vec!["rpm"]),
            (
                json!({ "profile": "p" }),
                json!({ "tpm": 2 }),
                json!({ "profile": "p", "tpm": 2 }),
                json!({ "profile": null, "tpm": 2 }),
                vec![],
            ),
        ] {
            let object = |value: &Value| value.as_object().unwrap().clone();
            let merge =
                merge_row(&object(&baseline), &object(&row), |field| current[field].clone(), |_, value| value.clone());
            assert_eq!(Value::Object(merge.fields), fields, "{baseline} {row} {current}");
            assert_eq!(merge.conflicts.keys().collect::<Vec<_>>(), conflicts);
            assert_eq!(Value::Object(merge.baseline), if conflicts.is_empty() { row } else { baseline });
        }
    }
}
