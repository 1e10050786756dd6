//! Formats keys, users, teams and their limits for display. The most useful fields come first, and amounts are in
//! dollars.

use super::output::{cell, pairs, text_cell};
use admin_api::Limits;
use base::format::{money, signed_money};
use serde_json::{Map, Value};
use store::identity::{LIMITS, quota_rows};
use store::priority_names;

/// The fields of a key, user or team that are displayed first, in this order. The remaining fields follow
/// alphabetically.
const LEADING_FIELDS: [&str; 11] =
    ["name", "id", "prefix", "email", "role", "user", "team", "parent", "tier", "priority", "priority_ceiling"];
/// The ID fields that are omitted when a key, user or team is displayed, because the corresponding name is shown
/// instead.
const HIDDEN_ID_FIELDS: [&str; 3] = ["user_id", "team_id", "parent_id"];

/// Formats all fields of a key, user or team, except unset limits. The key's secret is never shown.
pub(super) fn render_fields(shown: &Value) -> String {
    let empty = Map::new();
    let fields = shown.as_object().unwrap_or(&empty).iter();
    let fields = fields.filter(|(name, value)| {
        !["key", "notes"].contains(&name.as_str())
            && !HIDDEN_ID_FIELDS.contains(&name.as_str())
            && !is_unlimited(name, value)
    });
    let mut fields: Vec<_> = fields.collect();
    fields
        .sort_by_key(|(name, _)| LEADING_FIELDS.iter().position(|first| first == name).unwrap_or(LEADING_FIELDS.len()));
    let fields: Vec<_> = fields.into_iter().map(|(name, value)| (label(name), format_value(name, value))).collect();
    pairs(fields.iter().map(|(name, value)| (name.as_str(), value.clone())))
}

/// Returns the display label for the field `name`. It drops `nano_` from names such as `budget_nano_usd`, because the
/// amounts are displayed in dollars.
pub(super) fn label(name: &str) -> String {
    name.replace("nano_", "")
}

/// Returns whether a field is 0, which means "no limit". Priority fields are excluded, because 0 is a valid priority.
fn is_unlimited(name: &str, value: &Value) -> bool {
    value.as_u64() == Some(0) && !name.starts_with("priority")
}

/// Formats the value of the field `name` for display. Nano-USD amounts are shown in dollars, and priority numbers are
/// shown with their names, such as `high`.
pub(super) fn format_value(name: &str, value: &Value) -> String {
    match value.as_u64() {
        Some(priority) if name.starts_with("priority") => priority_names::display(priority),
        Some(nano) if name.ends_with("nano_usd") => money(nano),
        None if name.ends_with("nano_usd") && value.is_i64() => signed_money(value.as_i64().unwrap_or(0)),
        Some(number) if LIMITS.iter().any(|limit| limit.name == name) => base::format::count(number),
        _ => cell(value),
    }
}

/// Formats a scope such as `key:ID`, with the name in place of the ID if the name is known.
pub(super) fn scope_cell(scope: &str, name: Option<&str>) -> String {
    let scope = text_cell(scope);
    match (scope.split_once(':'), name) {
        (Some((kind, _)), Some(name)) => format!("{kind}:{name}"),
        _ => scope,
    }
}

/// Summarizes the limits of a key, user or team in one table cell. Burst limits are omitted, and appear only in the
/// output of the `show` commands.
pub(super) fn limits_cell(limits: &Limits) -> String {
    let rates = LIMITS.iter().filter(|row| row.quota().is_none() && !row.unit.is_empty());
    let format = |row: &store::identity::LimitRow| {
        let value = limits.get(row.name).filter(|value| *value > 0)?;
        Some(format!("{} {}", format_value(row.name, &value.into()), row.unit))
    };
    let set: Vec<String> = rates.chain(quota_rows()).filter_map(format).collect();
    if set.is_empty() { "-".to_owned() } else { set.join(", ") }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn key_fields_come_first_and_amounts_are_in_dollars() {
        let user = json!({ "budget_nano_usd": 1_500_000_000, "email": "a@b.c", "id": "0a", "name": "ann", "rps": 0,
            "team": "core", "team_id": "0b", "key": "tok_x" });
        assert_eq!(
            render_fields(&user),
            "name        ann\nid          0a\nemail       a@b.c\nteam        core\nbudget_usd  $1.50"
        );
    }

    #[test]
    fn a_priority_is_shown_with_its_first_name() {
        let key = json!({ "name": "app", "priority": 0, "priority_ceiling": 0, "rps": 0 });
        assert_eq!(
            render_fields(&key),
            "name              app\npriority          0 critical\npriority_ceiling  0 critical"
        );
    }

    #[test]
    fn limits_are_formatted_in_one_cell() {
        let limits = Limits { rps: 3, tokens_per_day: 1000, budget_nano_usd: 20_000_000_000, ..Limits::default() };
        assert_eq!(limits_cell(&limits), "3 req/s, 1,000 tokens/day, $20.00 per month");
        assert_eq!(limits_cell(&Limits::default()), "-");
    }

    #[test]
    fn a_scope_is_shown_by_name_if_known() {
        assert_eq!(scope_cell("key:0a", Some("app")), "key:app");
        assert_eq!(scope_cell("key:0a", None), "key:0a");
    }
}
