//! The Content capture tab: which keys and teams are recorded, the recorded requests, and who can read them.

use super::labels::{missing, object_link, request_url};
use crate::form_action::FormAction;
use crate::formatting::{count, or_dash, plural, time};
use crate::layout::{Page, button};
use crate::suggestions::list_names;
use crate::ui::{Cell, Column, Dialog, EmptyState, Field, Table, dialog_link};
use crate::view::View;
use admin_api::capture::{
    self, CaptureList, CapturePolicy, CaptureQuery, CaptureStatus, CaptureSubject, CaptureSummary,
};
use icondata_lu::{LuCircleDot, LuLock, LuScrollText};
use maud::{Markup, Render, html};

const DURATIONS: [(&str, &str); 5] =
    [("900", "15 minutes"), ("3600", "1 hour"), ("86400", "24 hours"), ("604800", "7 days"), ("", "Until stopped")];

pub(super) async fn page(view: &View, tabs: Markup) -> Page {
    let query = CaptureQuery { limit: Some(25), after: view.owned_param("after"), ..Default::default() };
    let (status, requests, dialog) = tokio::join!(
        view.admin.fetch_optional(capture::STATUS.request()),
        view.admin.fetch_optional(capture::LIST.with_query(&query)),
        dialog(view)
    );
    let live = html! {
        @if let Some(status) = &status { (losses(status)) }
        div.log-section {
            h2 { "Active captures" }
            @if let Some(status) = &status {
                p.quiet { "Content is encrypted and kept for up to " (retention(status.retention_hours)) "." }
            }
            (policies(view, status.as_ref()))
        }
        div.log-section {
            h2 { "Readers" }
            @if view.is_root() {
                a.button href=(view.url_with(&[("dialog", "grant")])) data-opens="grant" { "Grant access" }
            }
            p.quiet { "Reading content requires this permission in addition to a role. Every read is audited." }
            (readers(view, status.as_ref()))
        }
        div.log-section { h2 { "Captured requests" } (captured_requests(view, requests.as_ref())) }
    };
    let can_start = view.can_call(&FormAction::new(&capture::SET_POLICY));
    let actions = html! { @if can_start { (dialog_link(view, "create", LuCircleDot, "Start capture")) } };
    Page::new("Logs", live).with_header(tabs).with_actions(actions).with_dialog(dialog).refresh_every(5)
}

fn retention(hours: u64) -> String {
    if hours.is_multiple_of(24) { plural(hours / 24, "day") } else { plural(hours, "hour") }
}

fn type_label(kind: &str) -> &'static str {
    match kind {
        "key" => "API key",
        "team" => "Team",
        _ => "User",
    }
}

fn losses(status: &CaptureStatus) -> Markup {
    html! { @for node in &status.nodes {
        @if !node.reachable { p.trouble { "Node " (node.node) " did not report its capture statistics." } }
        @for (reason, lost) in node.lost.iter().filter(|(_, lost)| **lost > 0) {
            p.notice { "Node " (node.node) " could not store " (plural(*lost, "request")) " (" code { (reason) } ")." }
        }
    } }
}

/// Returns the cells for the name and the type of a key, user or team.
fn subject_cells(view: &View, subject: &CaptureSubject) -> Vec<Cell> {
    let (kind, id) = subject.scope.split_once(':').unwrap_or_default();
    vec![Cell::text(&subject.name).display(object_link(view, kind, id, &subject.name)), Cell::text(type_label(kind))]
}

fn policies(view: &View, status: Option<&CaptureStatus>) -> Markup {
    const COLUMNS: [Column; 5] = [
        Column::text("Name"),
        Column::text("Type"),
        Column::number("Sample"),
        Column::text("Ends"),
        Column::number("Actions"),
    ];
    let row = |policy: &CapturePolicy| {
        let scope = &policy.subject.scope;
        let mut cells = subject_cells(view, &policy.subject);
        cells.extend([
            Cell::number(policy.sample_percent, &format!("{}%", policy.sample_percent)),
            Cell::markup(policy.until.as_deref().map_or_else(|| html! { "When stopped" }, time)),
            Cell::markup(html! { div.log-actions {
                a.button href={ "/console/logs?" (scope.replacen(':', "=", 1)) } { "View logs" }
                (button(view, &FormAction::at(&capture::DELETE_POLICY, scope), &[], "Stop capture"))
            } }),
        ]);
        cells
    };
    let rows = status.map(|status| status.policies.iter().map(row).collect());
    let description = "Start a capture to record the prompts and responses of an API key or a team.";
    let empty = EmptyState::new(LuCircleDot, "Content capture is off", description);
    Table::new(view, "Active captures", &COLUMNS, rows).prefix("captures_").empty(empty).render()
}

fn readers(view: &View, status: Option<&CaptureStatus>) -> Markup {
    const COLUMNS: [Column; 3] = [Column::text("Name"), Column::text("Type"), Column::number("Actions")];
    let row = |reader: &CaptureSubject| {
        let revoke = button(view, &FormAction::at(&capture::REVOKE, &reader.scope), &[], "Revoke access");
        let mut cells = subject_cells(view, reader);
        cells.push(Cell::markup(if view.is_root() { revoke } else { missing() }));
        cells
    };
    let rows = status.map(|status| status.readers.iter().map(row).collect());
    let empty = EmptyState::new(LuLock, "No readers", "A root admin can grant access to an API key or a user.");
    Table::new(view, "Readers", &COLUMNS, rows).prefix("readers_").empty(empty).render()
}

fn captured_requests(view: &View, list: Option<&CaptureList>) -> Markup {
    const COLUMNS: [Column; 5] = [
        Column::text("Time"),
        Column::text("Model"),
        Column::text("API key"),
        Column::text("Team"),
        Column::number("Status"),
    ];
    let row = |request: &CaptureSummary| {
        vec![
            Cell::markup(html! { a href=(request_url(&request.request_id)) { (time(&request.time)) } }),
            Cell::text(&request.model),
            Cell::text(&request.key),
            Cell::optional(request.team.as_deref()),
            Cell::text(&or_dash(request.status.map(|status| count(status.into())))),
        ]
    };
    let rows = list.map(|list| list.requests.iter().map(row).collect());
    let empty =
        EmptyState::new(LuScrollText, "No captured requests", "Requests appear here while a capture is active.");
    let next = list.and_then(|list| list.next.as_deref());
    Table::new(view, "Captured requests", &COLUMNS, rows).cursor(next).empty(empty).render()
}

async fn dialog(view: &View) -> Option<Dialog<'_>> {
    if view.is_dialog_open("create") {
        let (kind, subject) = subject_fields(view, "create", "team").await;
        let fields = html! {
            (subject)
            div.field-row {
                (Field::select("Duration", "duration_s:count", &DURATIONS).initial("3600"))
                (Field::input("Sample (% of requests)", "sample_percent:count").initial("100"))
            }
        };
        let dialog = Dialog::new(view, "Start capture", &FormAction::for_kind(&capture::SET_POLICY, kind), fields);
        let description = "Records prompts and responses after redaction. Users can see that they are being recorded.";
        return Some(dialog.description(description).submit_label("Start capture"));
    }
    if !view.is_dialog_open("grant") || !view.is_root() {
        return None;
    }
    let (kind, fields) = subject_fields(view, "grant", "user").await;
    let description = match kind {
        "key" => "The key needs the admin scope, and its user must be an admin, an auditor or a team lead.",
        _ => "Applies to the user's SSO sessions. The user must be an admin, an auditor or a team lead.",
    };
    let dialog = Dialog::new(view, "Grant access to content", &FormAction::for_kind(&capture::GRANT, kind), fields);
    Some(dialog.description(description).submit_label("Grant access"))
}

/// Renders the choice between an API key and an object of the type `other`, and a picker for its name. Also returns the
/// selected type.
async fn subject_fields(view: &View, dialog: &str, other: &'static str) -> (&'static str, Markup) {
    let selected = view.param("type").or(view.param(other).map(|_| other));
    let kind = if selected == Some(other) { other } else { "key" };
    let names = list_names(&view.admin, kind, "").await.unwrap_or_default();
    let fields = html! {
        div { div.segments role="group" aria-label="Type" { @for option in ["key", other] {
            a href=(view.url_with(&[("dialog", dialog), ("type", option)]))
                aria-current=[(option == kind).then_some("true")] { (type_label(option)) }
        } } }
        (Field::picker(type_label(kind), "_of", names).initial(view.param(kind).unwrap_or_default()).required())
    };
    (kind, fields)
}
