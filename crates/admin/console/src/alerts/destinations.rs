//! The Destinations tab of the Alerts page. The admin API never returns a destination's URL or key.

use super::{edit_buttons, is_open};
use crate::form_action::FormAction;
use crate::formatting::{or_dash, time, with_code_spans};
use crate::layout::{Page, button, items};
use crate::ui::{
    Cell, Choices, Column, Dialog, EmptyState, Field, Table, Tone, badge, dialog_link, icon, shown_when, unique_name,
};
use crate::view::View;
use admin_api::diagnostics::alert_destinations::{self, AlertDestination};
use admin_api::diagnostics::alerts;
use admin_api::diagnostics::alerts::AlertDelivery;
use icondata_core::IconData;
use icondata_lu::{LuFileCog, LuHash, LuPlus, LuSend, LuSiren, LuWebhook};
use maud::{Markup, html};

const COLUMNS: [Column; 5] = [
    Column::text("Name").sortable("name"),
    Column::text("Status").sortable("status"),
    Column::text("Rules"),
    Column::text("Last delivery").sortable("delivered"),
    Column::number("Actions"),
];

pub(super) async fn tab(view: &View) -> Page {
    let list = view.admin.fetch_optional(alert_destinations::LIST.request()).await;
    let all = items(list.as_ref(), |list| &list.destinations);
    let add = html! { @if view.is_root() { (dialog_link(view, "create", LuPlus, "Add destination")) } };
    let advice = if view.is_root() {
        "Add a Slack channel, a PagerDuty service or your own webhook."
    } else {
        "A root admin can add a Slack channel, a PagerDuty service or a webhook."
    };
    let selected = |action| all.iter().find(|destination| is_open(view, action, &destination.name));
    let dialog = selected("delete")
        .map(|destination| delete_dialog(view, destination))
        .or_else(|| selected("edit").map(|destination| edit_dialog(view, destination)))
        .or_else(|| view.is_dialog_open("create").then(|| add_dialog(view, all)));
    let rows = list.as_ref().map(|_| all.iter().map(|destination| row(view, destination)).collect());
    let columns = &COLUMNS[..COLUMNS.len() - usize::from(view.is_read_only())];
    let content = html! {
        (Table::new(view, "Alert destinations", columns, rows)
            .searchable("Search destinations")
            .empty(EmptyState::new(LuSend, "No destinations yet", advice)))
        @if !view.is_read_only() { div.callout {
            span.cell-icon { (icon(LuFileCog)) }
            div {
                strong { "Configuration file" }
                p { (with_code_spans("The URLs in `quotas.alert_url` and `quotas.heartbeat_url` are not listed.")) }
            }
            (button(view, &FormAction::new(&alerts::TEST), &[], "Test these URLs"))
        } }
    };
    Page::new("Alerts", content).with_actions(add).with_dialog(dialog.filter(|_| view.is_root())).refresh_every(0)
}

/// Returns the display name and the icon of a destination type.
pub(super) fn describe_type(kind: &str) -> (&str, &'static IconData) {
    match kind {
        "slack" => ("Slack", LuHash),
        "pagerduty" => ("PagerDuty", LuSiren),
        "webhook" => ("Webhook", LuWebhook),
        other => (other, LuSend),
    }
}

fn row(view: &View, destination: &AlertDestination) -> Vec<Cell> {
    let AlertDestination { name, error, last_delivered_at, rules, .. } = destination;
    let (kind, symbol) = describe_type(&destination.kind);
    let (tone, status) = match destination.status.as_str() {
        "ok" if last_delivered_at.is_none() => (Tone::Neutral, "Not tested"),
        "ok" => (Tone::Success, "Healthy"),
        "needs_secret" => (Tone::Warning, "Needs URL or key"),
        _ => (Tone::Danger, "Failing"),
    };
    let test = FormAction::at(&alert_destinations::TEST, name);
    vec![
        Cell::text(name).display(
            html! { div.cell-with-icon { span.cell-icon { (icon(symbol)) } div { (name) div.small { (kind) } } } },
        ),
        Cell::text(status)
            .display(html! { (badge(tone, status)) @if let Some(error) = error { div.small { (error) } } }),
        Cell::text(&rules.join(", ")).display(html! {
            @if !rules.is_empty() { (rules.join(", ")) }
            @else if view.is_read_only() { "None" }
            @else { a href="/console/alerts?tab=rules&dialog=create" { "Create a rule" } }
        }),
        last_delivered_at.as_deref().map_or_else(|| Cell::optional(None), |at| Cell::text(at).display(time(at))),
        Cell::markup(html! { div.cell-actions {
            (button(view, &test, &[], "Send test")) @if view.is_root() { (edit_buttons(view, name)) }
        } }),
    ]
}

/// Renders the type of a destination and its secrets. The route replaces all secrets together.
fn type_fields(kind: &str) -> Markup {
    let types = Choices::one("Type", "type")
        .option("slack", "Slack", "Posts to a channel through an incoming webhook. Also works with Mattermost.")
        .option("pagerduty", "PagerDuty", "Triggers and resolves incidents through the Events API v2.")
        .option("webhook", "Webhook", "Sends each alert as JSON in a POST request.");
    let regions = [("", "United States"), ("https://events.eu.pagerduty.com/v2/enqueue", "European Union")];
    html! {
        (types.selected([kind]))
        (shown_when("type", &["slack", "webhook"], &html! {
            (Field::secret("Webhook URL", "url").required().hint("The URL is stored encrypted and is never shown."))
        }))
        (shown_when("type", &["webhook"], &html! {
            (Field::secret("Signing secret", "signing_secret").placeholder("None")
                .hint("Signs each request, so that the receiver can verify it."))
        }))
        (shown_when("type", &["pagerduty"], &html! {
            (Field::secret("Integration key", "routing_key").required()
                .hint("The key is stored encrypted and is never shown."))
            label { "Service region" select name="url" {
                @for (url, region) in regions { option value=(url) { (region) } }
            } }
        }))
    }
}

fn add_dialog<'a>(view: &'a View, all: &[AlertDestination]) -> Dialog<'a> {
    let name = Field::input("Name", "_of").required().hint("Use letters, digits, hyphens and underscores.");
    let fields = html! {
        (unique_name(name, all.iter().map(|destination| destination.name.as_str())))
        (type_fields("slack"))
    };
    Dialog::new(view, "Add destination", &FormAction::new(&alert_destinations::SET), fields)
        .submit_label("Add destination")
}

fn edit_dialog<'a>(view: &'a View, destination: &AlertDestination) -> Dialog<'a> {
    let call = FormAction::at(&alert_destinations::SET, &destination.name);
    Dialog::new(view, &format!("Edit destination {}", destination.name), &call, type_fields(&destination.kind))
        .description("Saving replaces the stored URL and keys, so enter all of them again.")
}

fn delete_dialog<'a>(view: &'a View, destination: &AlertDestination) -> Dialog<'a> {
    let effect = html! { p {
        @if destination.rules.is_empty() { "The stored URL and keys will be deleted permanently." }
        @else { "First remove this destination from these rules: " (destination.rules.join(", ")) "." }
    } };
    let call = FormAction::at(&alert_destinations::DELETE, &destination.name);
    Dialog::new(view, &format!("Delete destination {}?", destination.name), &call, effect)
        .submit_label("Delete destination")
}

/// Renders the delivery of each test message, with a link to the page `back`.
pub(crate) fn test_result(deliveries: &[(&str, AlertDelivery)], back: &str) -> Markup {
    html! { div.door {
        h1 { "Test result" }
        dl { @for (subject, delivery) in deliveries {
            dt { (subject) }
            dd { @match delivery.state.as_str() {
                "taken" => (badge(Tone::Success, "Delivered")),
                "not_set" => (badge(Tone::Neutral, "Not configured")),
                _ => { (badge(Tone::Danger, "Failed")) p { (or_dash(delivery.cause.as_ref())) } }
            } }
        } }
        div.actions { a.button.primary href=(back) data-done { "Done" } }
    } }
}
