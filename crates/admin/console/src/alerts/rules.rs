//! The Rules tab of the Alerts page.

use super::{edit_buttons, is_open, rule_dialog};
use crate::form_action::FormAction;
use crate::formatting::took;
use crate::layout::{Page, items};
use crate::ui::{Cell, Column, Dialog, EmptyState, Table, Tone, badge, dialog_link};
use crate::view::View;
use admin_api::diagnostics::alert_destinations;
use admin_api::diagnostics::alert_rules::{self, AlertRule, AlertRuleSettings};
use icondata_lu::{LuBell, LuPlus};
use maud::html;

const COLUMNS: [Column; 6] = [
    Column::text("Name").sortable("name"),
    Column::text("Status").sortable("status"),
    Column::text("Events"),
    Column::text("Scope").sortable("scope"),
    Column::text("Destinations").sortable("destinations"),
    Column::number("Actions"),
];

pub(super) async fn tab(view: &View) -> Page {
    let (list, destinations) = tokio::join!(
        view.admin.fetch_optional(alert_rules::LIST.request()),
        view.admin.fetch_optional(alert_destinations::LIST.request()),
    );
    let rules = items(list.as_ref(), |list| &list.rules);
    let destinations = items(destinations.as_ref(), |list| &list.destinations);
    let can_create = !view.is_read_only() && !destinations.is_empty();
    let create = html! { @if can_create { (dialog_link(view, "create", LuPlus, "Create rule")) } };
    let empty = if destinations.is_empty() {
        EmptyState::new(LuBell, "No alert rules yet", "A rule sends events to a destination. Add a destination first.")
            .action(html! { a.button href="/console/alerts?tab=destinations" { "View destinations" } })
    } else {
        EmptyState::new(LuBell, "No alert rules yet", "Create a rule to choose events and their destinations.")
    };
    let selected = |action| rules.iter().find(|rule| is_open(view, action, &rule.name));
    let dialog = if let Some(rule) = selected("delete") {
        Some(delete_dialog(view, rule))
    } else if selected("edit").is_some() || can_create && view.is_dialog_open("create") {
        Some(rule_dialog::build(view, selected("edit"), rules, destinations).await)
    } else {
        None
    };
    let rows = list.as_ref().map(|_| rules.iter().map(|rule| row(view, rule)).collect());
    let columns = &COLUMNS[..COLUMNS.len() - usize::from(view.is_read_only())];
    let table = Table::new(view, "Alert rules", columns, rows).searchable("Search rules").empty(empty);
    Page::new("Alerts", html! { (table) }).with_actions(create).with_dialog(dialog).refresh_every(0)
}

fn row(view: &View, rule: &AlertRule) -> Vec<Cell> {
    let settings = &rule.settings;
    let (tone, status) =
        if rule.open_alerts.is_empty() { (Tone::Success, "Enabled") } else { (Tone::Danger, "Firing") };
    let scope = match &settings.team {
        Some(team) => format!("Team {team}"),
        None if settings.models.is_empty() => "Entire gateway".to_owned(),
        None => format!("Models {}", settings.models.join(", ")),
    };
    vec![
        Cell::text(&rule.name).display(html! { (rule.name) @for note in &rule.notes { div.small.warn { (note) } } }),
        Cell::text(status).display(badge(tone, status)),
        Cell::markup(html! { @for event in &settings.events { div { (describe_event(settings, event)) } } }),
        Cell::text(&scope),
        Cell::text(&settings.destinations.join(", ")),
        Cell::markup(html! { div.cell-actions { (edit_buttons(view, &rule.name)) } }),
    ]
}

/// Describes one of a rule's events with its threshold, e.g. `Error rate above 5%`.
pub(super) fn describe_event(rule: &AlertRuleSettings, event: &str) -> String {
    let slower_than = |measure: &str, limit_ms: Option<u32>| {
        let limit = took(u64::from(limit_ms.unwrap_or_default()) * 1_000);
        format!("p{} {measure} above {limit}", rule.percentile.unwrap_or(95))
    };
    match event {
        "quota_reached" => {
            let percents = if rule.quota_percents.is_empty() { &[80, 90, 100] } else { &rule.quota_percents[..] };
            let percents: Vec<String> = percents.iter().map(|percent| format!("{percent}%")).collect();
            format!("Budget or quota at {}", percents.join(", "))
        }
        "finding" if rule.critical_only => "Critical gateway issues".to_owned(),
        "finding" => "Gateway issues".to_owned(),
        "firewall_refused" => "Guardrail blocks".to_owned(),
        "usage_implausible" => "Implausible usage".to_owned(),
        "error_rate" => format!("Error rate above {}%", rule.error_rate_percent.unwrap_or_default()),
        "latency" => slower_than("latency", rule.latency_ms),
        "ttft" => slower_than("TTFT", rule.ttft_ms),
        other => other.to_owned(),
    }
}

fn delete_dialog<'a>(view: &'a View, rule: &AlertRule) -> Dialog<'a> {
    let effect = html! { p { "This rule will no longer send alerts to " (rule.settings.destinations.join(", ")) "." } };
    let call = FormAction::at(&alert_rules::DELETE, &rule.name);
    Dialog::new(view, &format!("Delete rule {}?", rule.name), &call, effect).submit_label("Delete rule")
}
