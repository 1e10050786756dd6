//! The user's latest requests and agent runs on the My usage page.

use super::parts::section_heading;
use crate::formatting::{count, money, time};
use crate::ui::{Cell, Column, EmptyState, Table, Tone, badge};
use crate::view::View;
use admin_api::diagnostics::request_logs::{self, ListLogsQuery, RequestLogEntry};
use icondata_lu::LuBot;
use maud::{Markup, html};

/// The number of requests from which the runs are computed.
const FETCHED: u64 = 200;
/// The number of requests and of runs that are shown.
const SHOWN: usize = 10;
const RUN_COLUMNS: [Column; 5] = [
    Column::text("Run"),
    Column::text("Client"),
    Column::text("Last request"),
    Column::number("Requests"),
    Column::number("Spend"),
];

/// Returns the user's latest requests, or `None` if the request log is turned off or unavailable.
pub(super) async fn fetch(view: &View) -> Option<Vec<RequestLogEntry>> {
    let query = ListLogsQuery { limit: Some(FETCHED), ..ListLogsQuery::default() };
    Some(view.admin.fetch(request_logs::LIST_OWN.with_query(&query)).await.ok()?.requests)
}

/// Tells the user whether the setup works.
pub(super) fn connection_status(requests: &[RequestLogEntry]) -> Markup {
    html! { p #connection role="status" { @match requests.first() {
        None => { (badge(Tone::Neutral, "Waiting")) " Your first request will appear here within a few seconds." },
        Some(last) => {
            (badge(Tone::Success, "Connected")) " Your latest request arrived at " (time(&last.at))
            @if let Some(client) = &last.client { " from " (client) } "."
        },
    } } }
}

/// Renders a labeled table of requests, with a function that returns the URL of a request.
pub(crate) type RequestTable = fn(&str, &[RequestLogEntry], fn(&str) -> String) -> Markup;

pub(super) fn sections(view: &View, requests: &[RequestLogEntry], request_table: RequestTable) -> Markup {
    let mut runs: Vec<Vec<&RequestLogEntry>> = Vec::new();
    for request in requests.iter().filter(|request| request.session_id.is_some()) {
        match runs.iter_mut().find(|run| run[0].session_id == request.session_id) {
            Some(run) => run.push(request),
            None => runs.push(vec![request]),
        }
    }
    let row = |run: &Vec<&RequestLogEntry>| {
        let latest = run[0];
        let spend: u64 = run.iter().map(|request| request.cost_nano_usd).sum();
        vec![
            Cell::optional(latest.session.as_deref().or(latest.session_id.as_deref())),
            Cell::optional(latest.client.as_deref()),
            Cell::markup(time(&latest.at)),
            Cell::number(run.len() as u64, &count(run.len() as u64)),
            Cell::number(spend, &money(spend)),
        ]
    };
    let empty = EmptyState::new(LuBot, "No agent runs", "Runs are tracked if you or your key has a session limit.");
    let table = Table::new(view, "Agent runs", &RUN_COLUMNS, Some(runs.iter().take(SHOWN).map(row).collect()));
    html! { @if !requests.is_empty() {
        (section_heading("Recent requests", &html! {}))
        (request_table("Recent requests", &requests[..requests.len().min(SHOWN)], |id| format!("/console/me?why={id}")))
        (section_heading("Agent runs", &html! { span.quiet { "In your last " (FETCHED) " requests" } }))
        div.limit-table { (table.prefix("runs_").empty(empty)) }
    } }
}
