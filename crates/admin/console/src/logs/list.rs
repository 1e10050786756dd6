//! The Requests tab: the request log with its filters, histogram and live tail.

use super::labels::failure;
use super::search::{self, FILTERS, Period};
use super::{fallback, histogram, rows};
use crate::filters::{self, Filter, FilterBar};
use crate::formatting::plural;
use crate::layout::Page;
use crate::ui::{EmptyState, icon};
use crate::view::View;
use admin_api::diagnostics::request_logs::{RequestLogEntry, RequestLogList};
use http::StatusCode;
use icondata_lu::{
    LuChevronDown, LuChevronUp, LuDownload, LuMaximize2, LuPause, LuPlay, LuScrollText, LuSearch, LuSearchX, LuX,
};
use maud::{Markup, html};

const PAGE_SIZE: u64 = 50;
const REFRESH_S: u64 = 3;

pub(super) async fn page(view: &View, tabs: &Markup) -> Page {
    let period = Period::new(view);
    let mut filters = period.with_filters(&FILTERS);
    let is_usable = |filter: &Filter| match filter.name {
        "team" => search::sees_all(view),
        "user" => !search::sees_only_own(view),
        _ => true,
    };
    filters.retain(|filter| is_usable(filter) || view.param(filter.name).is_some());
    let (live, requests) = if view.param("source") == Some("usage") {
        (fallback::usage_records(view, &period, None).await, Vec::new())
    } else {
        search_log(view, &period, &filters).await
    };
    // Only the first page of a range that ends now can get new requests.
    let can_follow = view.param("after").is_none() && view.param("to").is_none();
    let is_paused = view.param("live") == Some("off");
    let header = html! {
        (tabs)
        div.log-toolbar { (id_search()) (FilterBar::new(view, &filters).names(names(&requests))) }
    };
    let actions = html! {
        @if can_follow { (live_toggle(view, is_paused)) }
        @if let Some(picker) = &period.picker { (picker) }
        @if view.param("source").is_none() { (export_menu(view)) }
    };
    let interval_s = if can_follow && !is_paused { REFRESH_S } else { 0 };
    Page::new("Logs", live).with_header(header).with_actions(actions).with_static(drawer()).refresh_every(interval_s)
}

/// Renders the frame that `assets/drawer.js` fills with a request's page.
fn drawer() -> Markup {
    html! { section #drawer aria-labelledby="drawer-title" tabindex="-1" hidden {
        div.drawer-header {
            h2 #drawer-title { "Request details" }
            @for (step, label, symbol) in [(-1, "Previous request", LuChevronUp), (1, "Next request", LuChevronDown)] {
                button.icon-button type="button" data-step=(step) aria-label=(label) title=(label) { (icon(symbol)) }
            }
            a.icon-button data-page href="/console/logs" aria-label="Open as a page" { (icon(LuMaximize2)) }
            button.icon-button type="button" data-close aria-label="Close request" { (icon(LuX)) }
        }
        div.drawer-content {}
    } }
}

async fn search_log(view: &View, period: &Period<'_>, filters: &[Filter]) -> (Markup, Vec<RequestLogEntry>) {
    let list = view.admin.fetch(search::request(view, view.owned_param("after"), PAGE_SIZE));
    let (list, histogram) = tokio::join!(list, histogram::render(view, period));
    // A notice at this point means that a cached response replaced a failed call.
    let is_outage = list.as_ref().map_or_else(|error| error.status.is_server_error(), |_| has_notices(view));
    let rejections = if is_outage {
        fallback::recent_rejections(view).await
    } else {
        html! {}
    };
    match list {
        Ok(list) => (html! { (rejections) (histogram) (results(view, &list, filters)) }, list.requests),
        // The log is turned off.
        Err(error) if error.status == StatusCode::CONFLICT && search::sees_all(view) => {
            let records = fallback::usage_records(view, period, Some(&error.message));
            let (records, rejections) = tokio::join!(records, fallback::recent_rejections(view));
            (html! { (records) (rejections) }, Vec::new())
        }
        Err(error) => (html! { (failure("The requests cannot be listed", &error)) (rejections) }, Vec::new()),
    }
}

fn has_notices(view: &View) -> bool {
    !view.admin.notices().is_empty()
}

/// Returns the `(ID, name)` pairs of the objects that all `requests` can share.
fn names(requests: &[RequestLogEntry]) -> Vec<(&str, &str)> {
    let Some(first) = requests.first() else { return Vec::new() };
    let pairs = [
        (&first.key_id, &first.key),
        (&first.user_id, &first.user),
        (&first.team_id, &first.team),
        (&first.session_id, &first.session),
    ];
    pairs.into_iter().filter_map(|(id, name)| id.as_deref().zip(name.as_deref())).collect()
}

fn results(view: &View, list: &RequestLogList, filters: &[Filter]) -> Markup {
    let shown = list.requests.len() as u64;
    let is_partial = list.next.is_some() && shown < PAGE_SIZE;
    html! { div.data-table {
        @if shown > 0 { (rows::table("Requests", &list.requests)) }
        @else if is_partial {
            (EmptyState::new(LuSearch, "No matches yet", "Add a model, key or shorter time range to search faster."))
        } @else { (empty_state(view, filters)) }
        @if shown > 0 || list.next.is_some() || view.param("after").is_some() { div.table-footer {
            span {
                (plural(shown, "request")) ". "
                @if is_partial { "The search paused before it had covered the whole time range." }
                @else if list.next.is_none() { "No older matches in this time range." }
            }
            @if view.param("after").is_some() { a.button href=(view.url_with(&[("after", "")])) { "Newest" } }
            @if let Some(next) = &list.next {
                a.button href=(view.url_with(&[("after", next)])) {
                    @if is_partial { "Continue search" } @else { "Older" }
                }
            }
        } }
    } }
}

fn empty_state(view: &View, filters: &[Filter]) -> EmptyState {
    let is_filtered = !filters::active(view, filters).is_empty();
    let actions = html! { div.actions {
        @if is_filtered { a.button href=(filters::cleared_url(view, filters)) { "Clear filters" } }
        @else if view.offers_page("playground") { a.button href="/console/playground" { "Send a request" } }
        @if view.param("from").is_none() && view.param("range") != Some("30d") {
            a.button href=(view.url_with(&[("range", "30d"), ("to", ""), ("after", "")])) { "Search last 30 days" }
        } @else if search::sees_all(view) {
            // Usage records are kept longer than the request log.
            a.button href=(view.url_with(&[("source", "usage"), ("after", "")])) { "Search usage records" }
        }
    } };
    let empty = match is_filtered {
        true => EmptyState::new(LuSearchX, "No matching requests", "Remove a filter or select a longer time range."),
        false => EmptyState::new(
            LuScrollText,
            "No requests in this time range",
            "A request appears here about a second after it completes.",
        ),
    };
    empty.action(actions)
}

fn id_search() -> Markup {
    html! { form.search method="get" action="/console/logs" role="search" aria-label="Requests" data-plain {
        (icon(LuSearch))
        input type="search" name="id" aria-label="Request ID" placeholder="Find by request ID" autocomplete="off";
    } }
}

/// Renders both states of the button, because the script pauses without reloading the page.
fn live_toggle(view: &View, is_paused: bool) -> Markup {
    html! {
        a.button #pause-tail href=(view.url_with(&[("live", "off")])) hidden[is_paused] aria-label="Live: pause" {
            i.pulse {} "Live" (icon(LuPause))
        }
        a.button #resume-tail href=(view.url_with(&[("live", "")])) hidden[!is_paused] aria-label="Paused: resume" {
            "Paused" (icon(LuPlay))
        }
    }
}

fn export_menu(view: &View) -> Markup {
    let query = view.query_with(&[("after", ""), ("live", ""), ("tab", "")]);
    html! { details.menu.log-export {
        summary.button { (icon(LuDownload)) "Export" }
        ul.popover.picks { @for (extension, title) in [("csv", "CSV"), ("jsonl", "JSON Lines")] {
            li { a href={ "/console/files/requests." (extension) (query) } { (title) } }
        } }
    } }
}
