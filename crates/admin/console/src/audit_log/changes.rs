//! Compares the values before and after a change, field by field.

use crate::formatting::{quota_name, text};
use admin_api::Limits;
use admin_api::access::audit::AuditEntry;
use admin_shared::audit_format::format_number;
use maud::{Markup, html};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// The fields that describe the API call instead of the object.
const CALL_FIELDS: [&str; 4] = ["before", "version", "new", "over_file"];
/// The objects that only group fields, and whose names add nothing to a label.
const GROUPS: [&str; 3] = ["limits", "price", "set"];
/// The settings that every key has, which are listed last.
const ROUTINE_LABELS: [&str; 4] = ["Priority", "Priority ceiling", "Scopes", "Tier"];
/// The number of changes that fit into a table row.
const SUMMARY_MAX: usize = 3;

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Change {
    label: String,
    /// `None` if the earlier value was not recorded.
    before: Option<String>,
    after: String,
}

type Fields<'a> = BTreeMap<String, &'a Value>;

fn flatten<'a>(value: &'a Value, prefix: &str, fields: &mut Fields<'a>) {
    for (name, value) in value.as_object().into_iter().flatten() {
        match value {
            _ if prefix.is_empty() && CALL_FIELDS.contains(&name.as_str()) => {}
            Value::Object(_) if GROUPS.contains(&name.as_str()) => flatten(value, prefix, fields),
            Value::Object(_) => flatten(value, &format!("{prefix}{name} "), fields),
            _ => _ = fields.insert(format!("{prefix}{name}"), value),
        }
    }
}

fn fields(value: &Value) -> Fields<'_> {
    let mut fields = Fields::new();
    flatten(value, "", &mut fields);
    fields
}

fn is_unset(name: &str, value: &Value) -> bool {
    let is_limit = Limits::NAMES.contains(&name) || name == "concurrent" || name.contains("tokens_per_");
    // Without a price for cached input, the input price applies.
    let is_optional = is_limit || name == "cached_input_nano_usd_per_1k";
    value.is_null() || *value == "" || value.as_array().is_some_and(Vec::is_empty) || is_optional && *value == 0
}

/// Returns the label of a field and its formatted value.
fn describe(name: &str, value: &Value, detail: &Value) -> (String, String) {
    let (label, number) = format_number(name, value.as_i64().unwrap_or_default(), detail);
    let shown = match value {
        _ if is_unset(name, value) => "None".to_owned(),
        Value::Bool(is_set) => (if *is_set { "Yes" } else { "No" }).to_owned(),
        Value::Number(_) if value.is_i64() => number,
        Value::String(quota) if name == "quota" => quota_name(quota),
        Value::String(id) if id.len() == 32 && id.bytes().all(|byte| byte.is_ascii_hexdigit()) => {
            format!("ID {}…", &id[..8])
        }
        other => text(other),
    };
    let word = |word: &str| match word {
        "rpm" | "rps" | "tpm" | "url" | "id" | "api" | "ttl" => word.to_uppercase(),
        "ips" => "IPs".to_owned(),
        "dialect" => "API format".to_owned(),
        word => word.to_owned(),
    };
    let mut label = label.split(' ').map(word).collect::<Vec<_>>().join(" ");
    if let Some(first) = label.get_mut(..1) {
        first.make_ascii_uppercase();
    }
    (label, shown)
}

fn change(name: &str, before: Option<&Value>, after: &Value, detail: &Value) -> Option<Change> {
    let is_same = |before: &Value| before == after || is_unset(name, before) && is_unset(name, after);
    if is_same(before.unwrap_or(&Value::Null)) {
        return None;
    }
    let (label, after) = describe(name, after, detail);
    Some(Change { label, before: before.map(|before| describe(name, before, detail).1), after })
}

/// Returns the changes that an audit entry records.
pub(super) fn in_entry(entry: &AuditEntry) -> Vec<Change> {
    let mut detail = entry.detail.clone();
    for path in ["/user", "/team", "/before/user", "/before/team"] {
        if let Some(owner) = detail.pointer_mut(path)
            && let Some(name) = owner.as_str().and_then(|id| entry.names.get(id))
        {
            *owner = name.as_str().into();
        }
    }
    let detail = &detail;
    let before = fields(&detail["before"]);
    let mut after = fields(detail);
    let is_suspended = Value::Bool(!detail["suspended_at"].is_null());
    if before.contains_key("suspended") {
        after.remove("suspended_at");
        after.insert("suspended".to_owned(), &is_suspended);
    }
    // An update of a key, user or team records all current values, but only the earlier values that changed. It never
    // records the earlier expiration time.
    if !before.is_empty() && ["key", "user", "team"].contains(&entry.target_kind.as_str()) {
        after.retain(|name, _| before.contains_key(name) || name == "expires_at");
    }
    let mut changes: Vec<_> =
        after.iter().filter_map(|(name, value)| change(name, before.get(name).copied(), value, detail)).collect();
    changes.sort_by_key(|change| (change.before.is_none(), ROUTINE_LABELS.contains(&change.label.as_str())));
    changes
}

/// Returns the differences between two versions of a model's settings, or of the model that an alias points to.
pub(super) fn between(before: &Value, after: &Value) -> Vec<Change> {
    if before.is_string() || after.is_string() {
        return change("model", Some(before), after, &Value::Null).into_iter().collect();
    }
    let old = fields(before);
    let new = fields(after);
    let names: BTreeSet<&String> = old.keys().chain(new.keys()).collect();
    let compare = |name: &String| {
        let [old, new] = [&old, &new].map(|fields| fields.get(name).copied().unwrap_or(&Value::Null));
        change(name, Some(old).filter(|_| !before.is_null()), new, &Value::Null)
    };
    names.into_iter().filter_map(compare).collect()
}

/// Renders the first changes for a table cell.
pub(super) fn summary(changes: &[Change]) -> Markup {
    // A value whose earlier value is unknown may not have changed, so it is not shown next to certain changes.
    let certain = changes.iter().take_while(|change| change.before.is_some()).count();
    let shown = if certain > 0 { certain } else { changes.len() }.min(SUMMARY_MAX);
    html! { @if changes.is_empty() { span.missing { "–" } } @else { div.change-summary {
        @for change in &changes[..shown] { span {
            (change.label) " "
            @if let Some(before) = &change.before { del { (before) } " → " ins { (change.after) } }
            @else { b { (change.after) } }
        } }
        @if changes.len() > shown { span { "+" (changes.len() - shown) " more" } }
    } } }
}

/// Renders all changes as a table.
pub(super) fn table(changes: &[Change]) -> Markup {
    let has_before = changes.iter().any(|change| change.before.is_some());
    html! { @if !changes.is_empty() { div.wide { table.diff aria-label="Changed values" {
        thead { tr {
            th scope="col" { "Setting" }
            @if has_before { th scope="col" { "Before" } th scope="col" { "After" } }
            @else { th scope="col" { "Value" } }
        } }
        tbody { @for change in changes { tr {
            td { (change.label) }
            @match &change.before {
                Some(before) => { td { del { (before) } } td { ins { (change.after) } } }
                None => { @if has_before { td.missing { "Not recorded" } } td { (change.after) } }
            }
        } } }
    } } } }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn lines(changes: Vec<Change>) -> Vec<String> {
        changes
            .iter()
            .map(|it| format!("{}: {} > {}", it.label, it.before.as_deref().unwrap_or("?"), it.after))
            .collect()
    }

    #[test]
    fn an_update_shows_only_what_changed() {
        let detail = json!({
            "tier": "standard", "priority": 0, "suspended_at": 5,
            "limits": { "rpm": 0, "tpm": 9, "budget_nano_usd": 20_000_000_000_u64 },
            "before": { "rpm": 60, "budget_nano_usd": 0, "priority": 4, "suspended": false },
        });
        let entry = AuditEntry { target_kind: "key".to_owned(), detail, ..Default::default() };
        let expected = ["Budget per month: None > $20.00", "RPM: 60 > None", "Suspended: No > Yes", "Priority: 4 > 0"];
        assert_eq!(lines(in_entry(&entry)), expected);
    }

    #[test]
    fn versions_show_added_and_removed_settings() {
        let before = json!({ "base_url": "http://a", "max_rpm": 1_000, "dialect": "openai" });
        let after = json!({ "base_url": "http://b", "fallbacks": ["x", "y"], "dialect": "openai" });
        let expected = ["Base URL: http://a > http://b", "Fallbacks: None > x, y", "Max RPM: 1,000 > None"];
        assert_eq!(lines(between(&before, &after)), expected);
        assert_eq!(lines(between(&json!("a"), &json!("b"))), ["Model: a > b"]);
    }
}
