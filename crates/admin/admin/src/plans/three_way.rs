//! The three-way merge of an entry, which makes a change without overwriting local edits.
//!
//! Each function receives three versions of a value: the incoming one, the base that it is a change to, and the local
//! one. For an import, the base is the previous import. For a rollback, it is the result of the apply.

use super::entries::{Section, items};
use super::guardrails::COMMON_FIELDS;
use admin_api::JsonObject;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// The result of merging an entry.
#[derive(Debug, PartialEq)]
pub(super) struct Merge {
    pub(super) entry: Option<JsonObject>,
    /// The base for the next merge. A conflicting field keeps its base, so that it conflicts until it is resolved.
    pub(super) base: Option<JsonObject>,
    /// The paths of the fields that changed on both sides, and that keep their local value. An empty path is the whole
    /// entry.
    pub(super) conflicts: Vec<String>,
}

/// Merges a value as a whole. Returns `None` if it changed on both sides.
pub(super) fn settle<T: PartialEq>([incoming, base, local]: [T; 3]) -> Option<T> {
    if incoming == base || incoming == local { Some(local) } else { (base == local).then_some(incoming) }
}

/// Merges an entry of `section`, which is `None` for a model.
pub(super) fn merge(section: Option<Section>, versions: [Option<&JsonObject>; 3]) -> Merge {
    let [incoming, base, local] = versions;
    if let Some(settled) = settle(versions) {
        return Merge { entry: settled.cloned(), base: incoming.cloned(), conflicts: Vec::new() };
    }
    // In these sections, a missing entry is the same as an entry without settings.
    let can_be_empty = match section {
        Some(Section::Guardrails) => {
            versions.into_iter().flatten().flatten().all(|(field, _)| COMMON_FIELDS.contains(&field.as_str()))
        }
        Some(Section::ModelLimits | Section::Prices | Section::Reservations | Section::GuardrailSettings) => true,
        _ => false,
    };
    if !can_be_empty && versions.contains(&None) {
        return Merge { entry: local.cloned(), base: base.cloned(), conflicts: vec![String::new()] };
    }
    let empty = JsonObject::new();
    let mut conflicts = Vec::new();
    let fields = merge_fields(section, versions.map(|fields| fields.unwrap_or(&empty)), &mut conflicts);
    let next = next_base(incoming.unwrap_or(&empty), base.unwrap_or(&empty), &conflicts);
    Merge { entry: (!can_be_empty || !fields.is_empty()).then_some(fields), base: Some(next), conflicts }
}

/// Returns `incoming`, with the values of `base` in the fields that have `conflicts`.
pub(super) fn next_base(incoming: &JsonObject, base: &JsonObject, conflicts: &[String]) -> JsonObject {
    let mut next = incoming.clone();
    for field in conflicts.iter().filter_map(|path| path.split('.').next()) {
        next.remove(field);
        next.extend(base.get(field).map(|value| (field.to_owned(), value.clone())));
    }
    next
}

/// Returns the name of the group of settings that `field` belongs to. The settings of a group are valid only together,
/// so they are merged together or not at all.
fn group<'a>(section: Option<Section>, field: &'a str, versions: [&JsonObject; 3]) -> &'a str {
    let is_in_all = |field: &str| versions.iter().all(|fields| fields.contains_key(field));
    match (section, field.trim_start_matches("max_")) {
        (Some(Section::Prices), _) if field != "later" => "price",
        (Some(Section::Guardrails), _) if !COMMON_FIELDS.contains(&field) => "detector",
        (Some(Section::Schedules), "from" | "to") => "hours",
        (Some(Section::McpServers), "url" | "header_names" | "oauth" | "personal_token") => "address",
        (Some(Section::McpServers), "headers" | "client_secret") | (Some(Section::AlertDestinations), _) => "address",
        (Some(Section::Keys), "tier" | "priority" | "priority_ceiling") => "priority",
        (_, "rps" | "rpm" | "burst_requests") => "requests",
        (_, "tpm" | "tokens_per_sec" | "tokens_per_min" | "burst_tokens") => "tokens",
        // A provider API key must never be combined with another version's address.
        (None, "api_key" | "base_url" | "auth" | "region" | "project" | "resource" | "role" | "dialect") => "address",
        (None, "provider" | "replicas") => "address",
        (None, "upstream_model") if !is_in_all("base_url") => "address",
        (None, "targets") if !is_in_all("targets") => "address",
        _ => field,
    }
}

fn merge_fields(section: Option<Section>, versions: [&JsonObject; 3], conflicts: &mut Vec<String>) -> JsonObject {
    let mut groups = BTreeMap::<&str, [JsonObject; 3]>::new();
    for (at, fields) in versions.into_iter().enumerate() {
        for (field, value) in fields {
            groups.entry(group(section, field, versions)).or_default()[at].insert(field.clone(), value.clone());
        }
    }
    let mut result = JsonObject::new();
    for (name, parts) in &groups {
        let values = parts.each_ref().map(|part| part.get(*name));
        if let Some(settled) = settle(parts.each_ref()) {
            result.extend(settled.clone());
        } else if let Some(merged) = merge_collection(section, name, values, conflicts) {
            let is_empty = merged == json!([]) || merged == json!({});
            result.extend((!is_empty).then(|| ((*name).to_owned(), merged)));
        } else {
            let [incoming, base, local] = parts;
            let fields: BTreeSet<&String> = incoming.keys().chain(base.keys()).collect();
            let is_lost =
                |field: &&String| ![base, local].iter().any(|other| other.get(*field) == incoming.get(*field));
            conflicts.extend(fields.into_iter().filter(is_lost).cloned());
            result.extend(local.clone());
        }
    }
    result
}

/// Merges a setting item by item. Returns `None` if the items of the setting `field` are not independent.
fn merge_collection(
    section: Option<Section>,
    field: &str,
    versions: [Option<&Value>; 3],
    conflicts: &mut Vec<String>,
) -> Option<Value> {
    let identifiers: &[&str] = match field {
        "modes" | "allow_for" | "grants" | "tool_limits" => {
            let scopes = versions.into_iter().flatten().filter_map(Value::as_object).flat_map(JsonObject::keys);
            let merge = |scope: &String| {
                let values = versions.map(|scopes| scopes?.get(scope));
                conflicts.extend(settle(values).is_none().then(|| format!("{field}.{scope}")));
                Some((scope.clone(), settle(values).unwrap_or(values[2])?.clone()))
            };
            return Some(Value::Object(scopes.filter_map(merge).collect()));
        }
        "later" => &["from"],
        "teams" => &["team", "from"],
        "model_quotas" => &["models"],
        "set" => &["of"],
        "targets" => &["name"],
        "coding_agents" | "trusted_tools" => &[],
        _ => return None,
    };
    let identify = |item: &Value| match identifiers {
        [] => item.to_string(),
        fields => fields.iter().map(|field| item[*field].to_string()).collect(),
    };
    let lists = versions.map(items);
    let maps = lists.map(|list| list.iter().map(|item| (identify(item), item)).collect::<BTreeMap<_, _>>());
    if lists.iter().zip(&maps).any(|(list, map)| list.len() != map.len()) {
        return None;
    }
    let mut seen = BTreeSet::new();
    let ids = lists[2].iter().chain(lists[0]).map(identify).filter(|id| seen.insert(id.clone()));
    let merge = |id: String| {
        let versions = maps.each_ref().map(|map| map.get(&id).copied());
        let path = format!("{field}.{}", id.replace('"', ""));
        match (settle(versions), versions.map(|item| item?.as_object())) {
            (Some(settled), _) => settled.cloned(),
            (None, [Some(incoming), Some(base), Some(local)]) if field != "later" => {
                let mut inner = Vec::new();
                let merged = merge_fields(section, [incoming, base, local], &mut inner);
                conflicts.extend(inner.iter().map(|inner| format!("{path}.{inner}")));
                Some(merged.into())
            }
            (None, _) => {
                conflicts.push(path);
                versions[2].cloned()
            }
        }
    };
    Some(ids.filter_map(merge).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn undo(section: Option<Section>, versions: &[Value; 3]) -> Value {
        merge(section, versions.each_ref().map(Value::as_object)).entry.into()
    }

    #[test]
    fn a_conflict_keeps_the_local_value_and_is_reported_until_it_is_resolved() {
        let targets =
            |a: u64, b: u64| json!({ "targets": [{ "name": "a", "weight": a }, { "name": "b", "weight": b }] });
        for (incoming, base, local, expected, conflicts) in [
            (json!({ "tpm": 1 }), json!({ "tpm": 1 }), json!({ "tpm": 7 }), json!({ "tpm": 7 }), vec![]),
            (json!({ "tag": "b" }), json!({ "tpm": 1 }), json!({ "tpm": 1 }), json!({ "tag": "b" }), vec![]),
            (json!({ "tpm": 2 }), json!({ "tpm": 1 }), json!({ "tpm": 7 }), json!({ "tpm": 7 }), vec!["tpm"]),
            (json!({ "max_rpm": 2 }), json!({}), json!({ "max_rps": 7 }), json!({ "max_rps": 7 }), vec!["max_rpm"]),
            (json!({ "a": 2 }), json!({ "a": 1 }), json!(null), json!(null), vec![""]),
            (targets(2, 2), targets(1, 1), targets(7, 1), targets(7, 2), vec!["targets.a.weight"]),
        ] {
            let first = merge(None, [&incoming, &base, &local].map(Value::as_object));
            assert_eq!((json!(first.entry), json!(first.conflicts)), (expected, json!(conflicts)));
            assert_eq!(merge(None, [incoming.as_object(), first.base.as_ref(), first.entry.as_ref()]), first);
        }
    }

    #[test]
    fn a_later_key_is_never_combined_with_an_earlier_address() {
        let model = |url: &str, key: &str, rpm: u64| {
            let target = json!({ "name": "east", "base_url": url, "api_key": key, "max_rpm": rpm });
            json!({ "targets": [target] })
        };
        let versions = [model("http://a", "1", 10), model("http://b", "2", 20), model("http://b", "3", 20)];
        assert_eq!(undo(None, &versions), model("http://b", "3", 10));
    }

    #[test]
    fn a_later_key_is_never_combined_with_an_earlier_provider_or_replica() {
        for field in ["provider", "replicas"] {
            let model = |host: &str, key: &str| json!({ field: host, "api_key": key });
            assert_eq!(undo(None, &[model("a", "1"), model("b", "2"), model("b", "3")]), model("b", "3"));
        }
    }

    #[test]
    fn a_rate_in_another_unit_is_a_later_edit_of_the_same_limit() {
        let versions = [json!({ "rpm": 10 }), json!({ "tag": "x" }), json!({ "rps": 3, "tag": "x" })];
        assert_eq!(undo(Some(Section::Teams), &versions), json!({ "rps": 3 }));
    }

    #[test]
    fn the_items_of_a_list_are_undone_one_by_one() {
        let set = |names: &[&str]| json!({ "set": Value::from_iter(names.iter().map(|name| json!({ "of": name }))) });
        let versions = [set(&["a", "b"]), set(&["a", "c"]), set(&["a", "c", "d"])];
        assert_eq!(undo(Some(Section::Schedules), &versions), set(&["a", "d", "b"]));
    }
}
