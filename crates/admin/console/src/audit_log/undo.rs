//! Undoes an audited change by submitting its earlier values to the same route.

use crate::form_action::FormAction;
use crate::layout;
use crate::tenant::update_action;
use crate::view::View;
use admin_api::access::audit::AuditEntry;
use admin_api::access::profiles;
use admin_api::guardrails::changes;
use admin_api::limits::{pools, quotas, schedules};
use admin_api::spend::prices;
use ledger::model::TenantKind;
use maud::{Markup, html};
use serde_json::Value;

/// Renders an Undo button for an audit log entry. Renders nothing if the change cannot be undone, e.g. because the
/// entry does not record the previous state.
pub(super) fn button(view: &View, event: &AuditEntry, guardrail_version: Option<u64>) -> Markup {
    let kind = &event.target_kind;
    let id = &event.target_id;
    let before = &event.detail["before"];
    let fields: Vec<(String, String)> = before
        .as_object()
        .into_iter()
        .flatten()
        // For keys, users and teams, null is a valid value to restore.
        .filter(|(_, value)| !value.is_null() || ["key", "user", "team"].contains(&kind.as_str()))
        .map(|(name, value)| (format!("{name}:json"), value.to_string()))
        .collect();
    let was_created = event.detail.get("before").is_some_and(Value::is_null);
    let call = match kind.as_str() {
        // Only the latest change to the guardrail rules can be undone.
        "firewall" if guardrail_version.is_some_and(|version| event.detail["version"] == version) => {
            return layout::button(
                view,
                &FormAction::new(&changes::UNDO),
                &[("version:json", &event.detail["version"].to_string())],
                "Undo",
            );
        }
        "time-rule" if was_created => {
            return layout::button(view, &FormAction::at(&schedules::DELETE, id), &[], "Undo");
        }
        _ if fields.is_empty() => return html! {},
        "profile" => FormAction::at(&profiles::SET, id),
        "pool" => FormAction::at(&pools::UPDATE, id),
        "quota" => FormAction::at(&quotas::SET, id),
        "price" => FormAction::at(&prices::SET, id),
        "time-rule" => FormAction::at(&schedules::SET, id),
        other => match TenantKind::parse(other) {
            Some(kind) => update_action(kind, id),
            None => return html! {},
        },
    };
    let fields: Vec<(&str, &str)> = fields.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
    layout::button(view, &call, &fields, "Undo")
}
