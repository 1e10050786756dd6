//! The tab with the versions of the models and aliases, each with its differences and a button to roll it back.

use super::changes;
use crate::form_action::FormAction;
use crate::formatting::time;
use crate::layout::Page;
use crate::ui::{Cell, Column, Dialog, EmptyState, Table};
use crate::view::View;
use admin_api::models::config::{self, ConfigChange, ConfigVersion};
use icondata_lu::LuHistory;
use maud::{Markup, html};

const COLUMNS: [Column; 5] = [
    Column::text("Version"),
    Column::text("Changes"),
    Column::text("Actor"),
    Column::text("Time"),
    Column::number("Actions"),
];

pub(super) async fn page(view: &View, tabs: Markup) -> Page {
    let history = view.admin.fetch_optional(config::HISTORY.request()).await;
    let versions = history.as_ref().map(|history| &history.history);
    let rows = versions.map(|versions| versions.iter().map(|version| row(view, version)).collect());
    let description = "Models and aliases that you change outside the configuration files appear here.";
    let table = Table::new(view, "Model versions", &COLUMNS, rows).empty(EmptyState::new(
        LuHistory,
        "No model versions yet",
        description,
    ));
    let dialog = versions.and_then(|versions| {
        let index = versions.iter().position(|version| view.is_dialog_open(&dialog_name(version)))?;
        Some(rollback_dialog(view, &versions[..=index]))
    });
    Page::new("Audit log", html! { div.audit-table { (table) } }).with_header(tabs).with_dialog(dialog).refresh_every(3)
}

fn dialog_name(version: &ConfigVersion) -> String {
    format!("rollback{}", version.version)
}

/// Returns the heading of a change, e.g. `gpt-5 added`.
fn heading(change: &ConfigChange) -> String {
    let name = change.model.as_ref().or(change.alias.as_ref()).map_or("", String::as_str);
    match (change.before.is_null(), change.after.is_null()) {
        (true, _) => format!("{name} added"),
        (_, true) => format!("{name} removed"),
        _ if change.other_key == Some(true) => format!("{name}: provider API key changed"),
        _ => format!("{name} changed"),
    }
}

fn row(view: &View, version: &ConfigVersion) -> Vec<Cell> {
    let name = dialog_name(version);
    vec![
        Cell::text(&format!("Version {}", version.version)),
        Cell::markup(html! { @for change in &version.changes {
            @let differences = changes::between(&change.before, &change.after);
            div { strong { (heading(change)) } @if !differences.is_empty() { (changes::summary(&differences)) } }
        } }),
        Cell::text(&version.by),
        Cell::markup(time(&version.at)),
        Cell::markup(html! { @if view.can_call(&FormAction::new(&config::ROLL_BACK)) {
            a.button href=(view.url_with(&[("dialog", &name)])) data-opens=(name) { "Roll back" }
        } }),
    ]
}

/// `undone` lists the versions that the rollback undoes, newest first.
fn rollback_dialog<'a>(view: &'a View, undone: &[ConfigVersion]) -> Dialog<'a> {
    let target = undone.last().map_or(0, |version| version.version.saturating_sub(1));
    let fields = html! {
        input type="hidden" name="to:count" value=(target);
        @for version in undone { @for change in &version.changes { div {
            strong { "Version " (version.version) ": " (heading(change)) }
            (changes::table(&changes::between(&change.before, &change.after)))
        } } }
    };
    Dialog::new(view, &format!("Roll back to version {target}?"), &FormAction::new(&config::ROLL_BACK), fields)
        .description("These changes will be undone.")
        .submit_label("Roll back models")
}
