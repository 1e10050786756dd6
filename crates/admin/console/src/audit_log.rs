//! The Audit log page: the history of changes, with buttons to undo them.

use crate::admin::url_segment;
use crate::audit_format::describe_change;
use crate::formatting::{or_dash, time};
use crate::layout::{Page, button, items, table};
use crate::view::View;
use admin_api::access::audit::{self, AuditEntry, AuditLog};
use admin_api::guardrails::rules;
use admin_api::models::config::{self, ConfigHistory};
use maud::{Markup, html};
use serde_json::Value;

pub(crate) async fn page(view: &View) -> Page {
    let (history, rules, audit) = tokio::join!(
        view.admin.fetch_optional(config::HISTORY.request()),
        view.admin.fetch_optional(rules::LIST.request()),
        view.admin.fetch_optional(view.forward_params(audit::LIST.request(), |name| name == "before"))
    );
    let live = html! {
        h2 { "Models and aliases" } (versions_table(view, history.as_ref()))
        h2 { "All changes" } (events_table(view, audit.as_ref(), rules.map(|rules| rules.version)))
    };
    Page::new("Audit log", live)
        .with_description("Who changed what, and when.")
        .with_actions(html! { a.button href="/console/audit/limits" { "Limit history" } })
        .refresh_every(if view.param("before").is_some() { 0 } else { 3 })
}

fn versions_table(view: &View, history: Option<&ConfigHistory>) -> Markup {
    let rows: Vec<Vec<Markup>> = items(history, |history| &history.history)
        .iter()
        .map(|version| {
            let touched: Vec<String> = version
                .changes
                .iter()
                .map(|change| {
                    let name = or_dash(change.model.as_ref().or(change.alias.as_ref()));
                    let action = if change.before.is_null() {
                        "added"
                    } else if change.after.is_null() {
                        "removed"
                    } else {
                        "changed"
                    };
                    format!("{name} {action}")
                })
                .collect();
            let before = version.version.saturating_sub(1).to_string();
            vec![
                time(&version.at),
                html! { (version.by) },
                html! { (touched.join(", ")) },
                html! { (button(view, "post /config/rollback", &[("to:count", &before)], "Roll back")) },
            ]
        })
        .collect();
    table(
        &["Time", "Actor", "Change", ""],
        history.is_some(),
        &rows,
        &html! {
            "No changes have been made outside the configuration files. " a href="/console/models" { "Add a model" }
        },
    )
}

fn events_table(view: &View, audit: Option<&AuditLog>, guardrail_version: Option<u64>) -> Markup {
    let rows: Vec<Vec<Markup>> = items(audit, |audit| &audit.events).iter().map(|event| vec![
        time(&event.at),
        html! { (event.actor) },
        html! { (event.action.replace(['.', '_'], " ")) " " strong { (event.name.as_ref().unwrap_or(&event.target_name)) } },
        html! { span.small { (describe_change(&event.detail)) } },
        undo_button(view, event, guardrail_version),
    ]).collect();
    html! {
        (table(&["Time", "Actor", "Action", "Details", ""], audit.is_some(), &rows, &html! { "No changes yet." }))
        @if let Some(next) = audit.and_then(|audit| audit.next) { p { a href=(view.url_with(&[("before", &next.to_string())])) { "Older" } } }
    }
}

/// Renders an Undo button for an audit log entry. Renders nothing if the change cannot be undone, e.g. because the
/// entry does not record the previous state.
fn undo_button(view: &View, event: &AuditEntry, guardrail_version: Option<u64>) -> Markup {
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
            return button(
                view,
                "post /firewall/undo",
                &[("version:json", &event.detail["version"].to_string())],
                "Undo",
            );
        }
        "time-rule" if was_created => return button(view, &format!("delete /time-rules/{id}"), &[], "Undo"),
        _ if fields.is_empty() => return html! {},
        "key" | "user" | "team" => format!("patch /{kind}s/{id}"),
        "profile" | "pool" | "quota" | "price" | "time-rule" => format!("put /{kind}s/{id}"),
        _ => return html! {},
    };
    let fields: Vec<(&str, &str)> = fields.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
    button(view, &call, &fields, "Undo")
}
