//! Undoes an audited change by submitting its earlier values to the same route.

use crate::admin::url_segment;
use crate::layout;
use crate::view::View;
use admin_api::access::audit::AuditEntry;
use maud::{Markup, html};
use serde_json::Value;

/// Renders an Undo button for an audit log entry. Renders nothing if the change cannot be undone, e.g. because the
/// entry does not record the previous state.
pub(super) fn button(view: &View, event: &AuditEntry, guardrail_version: Option<u64>) -> Markup {
    let kind = &event.target_kind;
    let id = url_segment(&event.target_id);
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
                "post /firewall/undo",
                &[("version:json", &event.detail["version"].to_string())],
                "Undo",
            );
        }
        "time-rule" if was_created => return layout::button(view, &format!("delete /time-rules/{id}"), &[], "Undo"),
        _ if fields.is_empty() => return html! {},
        "key" | "user" | "team" => format!("patch /{kind}s/{id}"),
        "profile" | "pool" | "quota" | "price" | "time-rule" => format!("put /{kind}s/{id}"),
        _ => return html! {},
    };
    let fields: Vec<(&str, &str)> = fields.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
    layout::button(view, &call, &fields, "Undo")
}
