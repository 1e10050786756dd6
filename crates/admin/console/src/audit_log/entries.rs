//! The tab with all audit log entries, and the dialog that shows one entry.

use super::labels::{self, OBJECT_TYPES};
use super::{changes, undo};
use crate::filters::{self, Filter, FilterBar, Input};
use crate::formatting::time;
use crate::layout::Page;
use crate::navigation::scope_url;
use crate::ui::{Cell, Column, EmptyState, Table, code_block, icon};
use crate::view::View;
use admin_api::access::audit::{self, AuditEntry, ListAuditQuery};
use admin_api::guardrails::rules;
use icondata_lu::{LuHistory, LuSearchX, LuX};
use maud::{Markup, html};

const PAGE_SIZE: usize = 25;

const FILTERS: [Filter; 6] = [
    Filter::pinned("actor", "Actor", Input::Name("user")),
    Filter::pinned("target_kind", "Type", Input::Choice(OBJECT_TYPES)),
    Filter::pinned("target", "Object", Input::Text("Name or ID")),
    Filter::pinned("action", "Action", Input::Text("e.g. key.revoke")),
    Filter::pinned("from", "From", Input::Time),
    Filter::pinned("to", "To", Input::Time),
];

const COLUMNS: [Column; 6] = [
    Column::text("Action"),
    Column::text("Object"),
    Column::text("Changes"),
    Column::text("Actor"),
    Column::text("Time"),
    Column::number("Undo"),
];

pub(super) async fn page(view: &View, tabs: &Markup) -> Page {
    let query = ListAuditQuery { limit: Some(PAGE_SIZE as u64), names: true, ..Default::default() };
    let mut request =
        view.forward_params(audit::LIST.with_query(&query), |name| FILTERS.iter().any(|filter| filter.name == name));
    request.query.extend(view.owned_param("after").map(|after| ("before".to_owned(), after)));
    let (log, rules, selected) =
        tokio::join!(view.admin.fetch_optional(request), view.admin.fetch(rules::LIST.request()), selected_entry(view));
    let guardrail_version = rules.ok().map(|rules| rules.version);
    let rows = log.as_ref().map(|log| log.events.iter().map(|entry| row(view, entry, guardrail_version)).collect());
    let next = log.as_ref().and_then(|log| log.next).map(|next| next.to_string());
    let empty = match filters::active(view, &FILTERS).is_empty() {
        true => EmptyState::new(LuHistory, "No changes yet", "Changes to keys, models and limits appear here."),
        false => EmptyState::new(LuSearchX, "No matching changes", "Remove a filter to see more changes."),
    };
    let live = html! {
        @if next.is_some() && log.as_ref().is_some_and(|log| log.events.len() < PAGE_SIZE) {
            p.notice { "The search paused before it had covered the whole audit log. Select Next to continue." }
        }
        div.audit-table { (Table::new(view, "Changes", &COLUMNS, rows).cursor(next.as_deref()).empty(empty)) }
    };
    Page::new("Audit log", live)
        .with_header(html! { (tabs) div.log-toolbar { (FilterBar::new(view, &FILTERS)) } })
        .with_static(html! { @if let Some(entry) = &selected { (dialog(view, entry, guardrail_version)) } })
        .refresh_every(if view.param("after").is_some() { 0 } else { 3 })
}

/// Fetches the entry whose dialog the URL opens. It need not be on the current page.
async fn selected_entry(view: &View) -> Option<AuditEntry> {
    let id: u64 = view.param("entry").filter(|_| view.is_dialog_open("entry"))?.parse().ok()?;
    let query =
        ListAuditQuery { before: Some(id.saturating_add(1)), limit: Some(1), names: true, ..Default::default() };
    view.admin.fetch_optional(audit::LIST.with_query(&query)).await?.events.pop().filter(|entry| entry.id == id)
}

fn row(view: &View, entry: &AuditEntry, guardrail_version: Option<u64>) -> Vec<Cell> {
    let url = view.url_with(&[("dialog", "entry"), ("entry", &entry.id.to_string())]);
    vec![
        Cell::markup(html! { a href=(url) { (labels::action(&entry.action)) } }),
        Cell::markup(object(entry)),
        Cell::markup(changes::summary(&changes::in_entry(entry))),
        Cell::text(&entry.actor),
        Cell::markup(time(&entry.at)),
        Cell::markup(undo::button(view, entry, guardrail_version)),
    ]
}

/// Renders the name of the changed object, as a link if the object has a page.
fn object(entry: &AuditEntry) -> Markup {
    let name = entry.name.as_ref().unwrap_or(&entry.target_name);
    let id = &entry.target_id;
    let url = match (entry.target_kind.as_str(), entry.action.as_str()) {
        (kind @ ("key" | "user" | "team"), _) => Some(scope_url(&format!("{kind}:{id}"))),
        (_, "model.set" | "model.test" | "pool.set") if !id.contains('@') => Some(scope_url(&format!("model:{id}"))),
        (_, "capture.read") => Some(scope_url(&format!("log:{id}"))),
        _ => entry.name.is_some().then(|| scope_url(&entry.target_name)),
    };
    html! {
        @if name.is_empty() { span.missing { "–" } }
        @else if let Some(url) = url { a href=(url) { (name) } }
        @else { (name) }
    }
}

fn dialog(view: &View, entry: &AuditEntry, guardrail_version: Option<u64>) -> Markup {
    let back = view.url_with(&[("entry", "")]);
    html! { dialog.audit-entry open aria-labelledby="dialog-title" data-back=(back) {
        div.dialog-header {
            h2 #dialog-title { (labels::action(&entry.action)) }
            a.icon-button href=(back) data-close aria-label="Close" { (icon(LuX)) }
        }
        div.dialog-body {
            dl {
                dt { "Object" } dd { (object(entry)) }
                dt { "Actor" } dd { (entry.actor) }
                dt { "Time" } dd { (time(&entry.at)) }
                dt { "Action" } dd { code { (entry.action) } }
            }
            (changes::table(&changes::in_entry(entry)))
            details.disclosure {
                summary { "Entry as JSON" }
                (code_block(&format!("{:#}", serde_json::json!(entry)), "audit log entry"))
            }
        }
        div.dialog-footer { (undo::button(view, entry, guardrail_version)) a.button href=(back) data-close { "Done" } }
    } }
}
