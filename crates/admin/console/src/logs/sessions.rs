//! The Sessions tab: agent sessions with their usage, and buttons to stop, resume and extend them. A single session is
//! shown with its timeline.

use super::labels::{failure, missing, object_link};
use super::session_timeline;
use crate::filters::{Filter, FilterBar, Input};
use crate::form_action::FormAction;
use crate::formatting::{count, money, time};
use crate::layout::{Page, button};
use crate::ui::{Cell, Column, Dialog, EmptyState, Field, Table, Tone, badge};
use crate::view::View;
use admin_api::limits::sessions::{self, AgentSession, ListSessionsQuery, SessionList, SessionQuery, SessionQuota};
use icondata_lu::LuBot;
use maud::{Markup, Render, html};

const FILTERS: [Filter; 2] = [
    Filter::pinned("key", "API key", Input::Name("key")),
    Filter::pinned("session", "Session", Input::Text("Name or ID")),
];

const COLUMNS: [Column; 9] = [
    Column::text("Session").sortable("name"),
    Column::text("Status").sortable("status"),
    Column::text("API key").sortable("key"),
    Column::text("Spend").sortable("spend"),
    Column::text("Tokens").sortable("tokens"),
    Column::text("Tool calls").sortable("tool_calls"),
    Column::number("Running").sortable("running"),
    Column::text("Started").sortable("started"),
    Column::number("Actions"),
];

pub(super) async fn page(view: &View, tabs: &Markup) -> Page {
    let key = view.owned_param("key");
    let list = match view.param("session") {
        Some(name) => {
            let session = view.admin.fetch(sessions::GET.with_query(&SessionQuery { key }).at(name)).await;
            session.map(|session| SessionList { sessions: vec![session], next: None })
        }
        None => {
            let query = ListSessionsQuery { key, after: view.owned_param("after") };
            view.admin.fetch(sessions::LIST.with_query(&query)).await
        }
    };
    let sessions = list.as_ref().map_or(&[][..], |list| &list.sessions);
    let live = match &list {
        Ok(list) => {
            let description = "Set a session budget on an API key to track and limit each run of an agent.";
            let rows = sessions.iter().map(|session| row(view, session)).collect();
            let table = Table::new(view, "Sessions", &COLUMNS, Some(rows)).cursor(list.next.as_deref());
            table.empty(EmptyState::new(LuBot, "No agent sessions", description)).render()
        }
        Err(error) => failure("The sessions cannot be listed", error),
    };
    let timeline = match sessions {
        [session] if view.param("session").is_some() => session_timeline::section(view, &session.id).await,
        _ => html! {},
    };
    let names = sessions.iter().filter_map(|session| Some((session.id.as_str(), session.name.as_deref()?))).collect();
    let header = html! { (tabs) div.log-toolbar { (FilterBar::new(view, &FILTERS).names(names)) } };
    let dialog = sessions.iter().find(|it| view.is_dialog_open(&it.id)).map(|session| extend_dialog(view, session));
    Page::new("Logs", html! { (live) (timeline) }).with_header(header).with_dialog(dialog).refresh_every(5)
}

fn row(view: &View, session: &AgentSession) -> Vec<Cell> {
    let id = &session.id;
    let name = session.name.as_ref().unwrap_or(id);
    let (tone, status) = match session.state.as_str() {
        "open" => (Tone::Success, "Active"),
        "spent" => (Tone::Warning, "Exhausted"),
        "stopped" => (Tone::Neutral, "Stopped"),
        _ => (Tone::Neutral, "Expired"),
    };
    let key = session.key.value().zip(session.key_id.as_ref());
    let began_at = session.began_at.value();
    let running = session.in_flight.unwrap_or(0);
    let has_limit =
        session.budget_nano_usd.value().or(session.tokens.value()).or(session.tool_calls.as_ref()).is_some();
    let actions = html! { div.log-actions {
        @if has_limit && view.can_call(&FormAction::new(&sessions::EXTEND)) {
            a.button href=(view.url_with(&[("dialog", id)])) data-opens=(id) { "Extend" }
        }
        @if session.state == "stopped" { (button(view, &FormAction::at(&sessions::EXTEND, id), &[], "Resume")) }
        @else { (button(view, &FormAction::at(&sessions::STOP, id), &[], "Stop")) }
    } };
    vec![
        Cell::text(name).display(html! { a href={ "/console/logs?tab=sessions&session=" (id) } { (name) } }),
        Cell::text(status).display(badge(tone, status)),
        key.map_or(Cell::optional(None), |(name, id)| Cell::text(name).display(object_link(view, "key", id, name))),
        quota_cell(session.budget_nano_usd.value(), money),
        quota_cell(session.tokens.value(), count),
        quota_cell(session.tool_calls.as_ref(), count),
        Cell::number(running, &count(running)),
        Cell::optional(began_at.map(String::as_str)).display(began_at.map_or_else(missing, |at| time(at))),
        Cell::markup(actions),
    ]
}

fn quota_cell(quota: Option<&SessionQuota>, format: fn(u64) -> String) -> Cell {
    let Some(quota) = quota else { return Cell::optional(None) };
    Cell::number(quota.used, "").display(html! { div.progress-cell {
        span { (format(quota.used)) span.quiet { " of " (format(quota.limit)) } }
        progress value=(quota.used) max=(quota.limit.max(1)) aria-hidden="true" {}
    } })
}

fn extend_dialog<'a>(view: &'a View, session: &AgentSession) -> Dialog<'a> {
    let hint = |quota: &SessionQuota, format: fn(u64) -> String| {
        format!("{} of {} is left.", format(quota.left), format(quota.limit))
    };
    let fields = html! {
        @if let Some(budget) = session.budget_nano_usd.value() {
            (Field::input("Additional budget ($)", "budget_nano_usd:dollars").hint(&hint(budget, money)))
        }
        @if let Some(tokens) = session.tokens.value() {
            (Field::input("Additional tokens", "tokens:count").hint(&hint(tokens, count)))
        }
        @if let Some(calls) = &session.tool_calls {
            (Field::input("Additional tool calls", "tool_calls:count").hint(&hint(calls, count)))
        }
    };
    let title = format!("Extend {}", session.name.as_ref().unwrap_or(&session.id));
    Dialog::new(view, &title, &FormAction::at(&sessions::EXTEND, &session.id), fields)
        .description("Extending a stopped session also resumes it.")
        .submit_label("Extend session")
}
