//! Undoes a change to one entry without undoing the edits that were made after it.
//!
//! Each function receives three versions of a value: before the change, after the change, and now.

use super::entries::{Section, items};
use super::guardrails::COMMON_FIELDS;
use admin_api::JsonObject;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// Returns the value without the change, or `None` if the change and a later edit both affect it.
pub(super) fn settle<T: PartialEq>([before, applied, current]: [T; 3]) -> Option<T> {
    if before == applied || before == current { Some(current) } else { (applied == current).then_some(before) }
}

/// Returns an entry of `section` without the change. `section` is `None` for a model.
pub(super) fn undo_entry(section: Option<Section>, versions: [Option<&JsonObject>; 3]) -> Option<JsonObject> {
    if let Some(settled) = settle(versions) {
        return settled.cloned();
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
        return versions[2].cloned();
    }
    let empty = JsonObject::new();
    let fields = undo_fields(section, versions.map(|fields| fields.unwrap_or(&empty)));
    (!can_be_empty || !fields.is_empty()).then_some(fields)
}

/// Returns the name of the group of settings that `field` belongs to. The settings of a group are valid only together,
/// so they are restored together or not at all.
fn group<'a>(section: Option<Section>, field: &'a str, versions: [&JsonObject; 3]) -> &'a str {
    let is_in_all = |field: &str| versions.iter().all(|fields| fields.contains_key(field));
    match (section, field.trim_start_matches("max_")) {
        (Some(Section::Prices), _) if field != "later" => "price",
        (Some(Section::Guardrails), _) if !COMMON_FIELDS.contains(&field) => "detector",
        (Some(Section::Schedules), "from" | "to") => "hours",
        (Some(Section::McpServers), "url" | "header_names" | "oauth" | "personal_token") => "address",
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

fn undo_fields(section: Option<Section>, versions: [&JsonObject; 3]) -> JsonObject {
    let mut groups = BTreeMap::<&str, [JsonObject; 3]>::new();
    for (at, fields) in versions.into_iter().enumerate() {
        for (field, value) in fields {
            groups.entry(group(section, field, versions)).or_default()[at].insert(field.clone(), value.clone());
        }
    }
    let mut result = JsonObject::new();
    for (name, parts) in &groups {
        if let Some(settled) = settle(parts.each_ref()) {
            result.extend(settled.clone());
        } else if let Some(merged) = undo_collection(section, name, parts.each_ref().map(|part| part.get(*name))) {
            let is_empty = merged == json!([]) || merged == json!({});
            result.extend((!is_empty).then(|| ((*name).to_owned(), merged)));
        } else {
            result.extend(parts[2].clone());
        }
    }
    result
}

/// Undoes the change item by item. Returns `None` if the items of the setting `field` are not independent.
fn undo_collection(section: Option<Section>, field: &str, versions: [Option<&Value>; 3]) -> Option<Value> {
    let identifiers: &[&str] = match field {
        "modes" | "allow_for" | "grants" | "tool_limits" => {
            let scopes = versions.into_iter().flatten().filter_map(Value::as_object).flat_map(JsonObject::keys);
            let undo = |scope: &String| {
                let values = versions.map(|scopes| scopes?.get(scope));
                Some((scope.clone(), settle(values).unwrap_or(values[2])?.clone()))
            };
            return Some(Value::Object(scopes.filter_map(undo).collect()));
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
    let undo = |id: String| {
        let versions = maps.each_ref().map(|map| map.get(&id).copied());
        match (settle(versions), versions.map(|item| item?.as_object())) {
            (Some(settled), _) => settled.cloned(),
            (None, [Some(before), Some(applied), Some(current)]) if field != "later" => {
                Some(undo_fields(section, [before, applied, current]).into())
            }
            (None, _) => versions[2].cloned(),
        }
    };
    Some(ids.filter_map(undo).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn undo(section: Option<Section>, versions: &[Value; 3]) -> Value {
        undo_entry(section, versions.each_ref().map(Value::as_object)).into()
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
