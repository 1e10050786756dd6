//! The Logs page: the outcome of each request, searchable by ID, key, model or time.

use crate::admin::url_segment;
use crate::explanation::render;
use crate::formatting::{count, money, or_dash, time, took};
use crate::layout::{Page, items, table};
use crate::view::View;
use admin_api::diagnostics::explanations::{self, ExplainRequestQuery};
use admin_api::diagnostics::rejections::{self, ListRejectionsQuery, RejectionList};
use admin_api::spend::usage::{self, ListUsageQuery, RequestUsage, UsageRecord};
use maud::{Markup, html};
use store::format::rfc3339;

const FILTERS: [(&str, &str, &str); 5] = [
    ("id", "Request ID", "req_…"),
    ("key", "Key", "name"),
    ("model", "Model", ""),
    ("from", "From", "2026-12-23T10:00"),
    ("to", "To", ""),
];

pub(crate) async fn page(view: &View) -> Page {
    if let Some(id) = view.param("id") {
        return detail_page(view, id).await;
    }
    let latest = usage::LIST.with_query(&ListUsageQuery { latest: true, limit: Some(50), ..Default::default() });
    let latest = view.forward_params(latest, |name| !matches!(name, "latest" | "limit"));
    let query =
        ListRejectionsQuery { key: view.owned_param("key"), limit: Some(10), all_nodes: true, ..Default::default() };
    let (records, rejections) =
        tokio::join!(view.admin.fetch_optional(latest), view.admin.fetch_optional(rejections::LIST.with_query(&query)));
    let live = html! {
        (table(&CALL_COLUMNS, records.is_some(), &record_rows(items(records.as_ref(), |list| &list.usage)), &html! {
            "No requests found. " a href="/console/playground" { "Send a request" } ". It appears here about a second after it completes."
        }))
        @if let Some(next) = records.as_ref().and_then(|list| list.next.as_ref()) { p { a href=(view.url_with(&[("after", next)])) { "Older" } } }
        h2 { "Recent rejections" }
        (rejections_table(rejections.as_ref()))
        @for node in rejections.iter().flat_map(|list| list.silent_nodes.iter().flatten()) { p.trouble { "Node " (node) " did not report its rejections." } }
    };
    let search = html! {
        form.row method="get" action="/console/logs" data-plain role="search" {
            @for (name, label, hint) in FILTERS {
                label { (label) input name=(name) placeholder=(hint) value=(view.param(name).unwrap_or_default()); }
            }
            button { "Search" }
        }
        p {
            a href="/console/logs/recommendations" { "Limit recommendations" } " · "
            a href="/console/logs/impact" { "Impact of a retry loop or a wrong limit" }
        }
    };
    // Pages of older entries do not refresh.
    Page::new("Logs", live).with_header(search).refresh_every(if view.param("after").is_some() { 0 } else { 3 })
}

const CALL_COLUMNS: [&str; 8] = ["Time", "Status", "Key", "Model", "Tokens", "Cost", "Latency", "ID"];

fn record_rows(records: &[UsageRecord]) -> Vec<Vec<Markup>> {
    let row = |record: &UsageRecord| {
        let status = &record.status;
        let id = &record.request_id;
        vec![
            time(&rfc3339(record.started_at)),
            html! { span class=(if status == "ok" { "good" } else { "bad" }) { (base::format::usage_status(status)) } @if status != "ok" { " " (record.http_status) } },
            html! { @if let Some(key) = record.key.value() { (key) } @else { "(deleted key)" } },
            html! { (record.model) },
            html! { (count(record.charged_tokens)) },
            html! { @if let Some(cost) = record.cost_nano_usd { (money(u64::try_from(cost).unwrap_or(0))) } @else { "unknown" } },
            html! { (took(record.latency_us)) @if record.queue_wait_us > 50_000 { span.small { " plus " (took(record.queue_wait_us)) " in the queue" } } },
            html! {
                a href=(format!("/console/logs/{}", url_segment(id))) {
                    code { "…" (id.get(id.len().saturating_sub(8)..).unwrap_or(id)) }
                }
            },
        ]
    };
    records.iter().map(row).collect()
}

fn rejections_table(list: Option<&RejectionList>) -> Markup {
    let rows: Vec<Vec<Markup>> = items(list, |list| &list.refusals)
        .iter()
        .map(|rejection| {
            vec![
                time(&rejection.at),
                html! { (rejection.status) },
                html! { (or_dash(rejection.key.as_ref().or(rejection.client.as_ref()))) },
                html! { (or_dash(rejection.model.as_ref())) },
                html! {
                    (rejection.message) " " a href=(format!("/console/logs/{}", url_segment(&rejection.id))) { "Why?" }
                },
            ]
        })
        .collect();
    table(&["Time", "Status", "Client", "Model", "Reason"], list.is_some(), &rows, &html! { "None." })
}

/// Returns a message that explains why a recorded cost may differ from the provider's bill. `incomplete` is the reason
/// code from the usage record, e.g. `estimated`.
fn cost_note(incomplete: &str) -> &str {
    match incomplete {
        "unpriced" => "Some or all of the usage has no price.",
        "estimated" => "Estimated, because the provider did not report the full usage.",
        "implausible" => "Capped, because the provider reported implausible usage.",
        other => other,
    }
}

/// Renders the details of one request.
pub(crate) async fn detail_page(view: &View, id: &str) -> Page {
    let query = ExplainRequestQuery { id: Some(id.to_owned()), ..Default::default() };
    let explanation = view.admin.call(explanations::EXPLAIN.with_query(&query)).await.ok();
    let query = ListRejectionsQuery { id: Some(id.to_owned()), all_nodes: true, ..Default::default() };
    let (usage, rejections) = tokio::join!(
        view.admin.fetch(usage::GET_REQUEST.request().at(id)),
        view.admin.fetch_optional(rejections::LIST.with_query(&query))
    );
    let (usage, problem) = match usage {
        Ok(usage) => (Some(usage), None),
        Err(error) if error.status.is_client_error() => (Some(RequestUsage::default()), None),
        Err(error) => (None, Some(error.message)),
    };
    let records = items(usage.as_ref(), |usage| &usage.calls);
    let was_rejected = rejections.as_ref().is_some_and(|list| !list.refusals.is_empty());
    let live = html! {
        @if let Some(explanation) = &explanation { (render(explanation)) } @else { p { code { (id) } } }
        @if let Some(problem) = problem { p.trouble { (problem) } }
        @if was_rejected && explanation.is_none() { p.verdict { "The gateway rejected this request." } (rejections_table(rejections.as_ref())) }
        @else if explanation.is_none() || !records.is_empty() {
            h2 { "Upstream requests" }
            (table(&CALL_COLUMNS, usage.is_some(), &record_rows(records), &html! {
                "None found. The request may still be running, or the ID is incomplete."
            }))
            @for record in records { (record_details(record)) }
        }
    };
    // A recorded decision never changes, so it needs no refresh.
    Page::new("Request details", live).refresh_every(if explanation.is_some() { 0 } else { 2 })
}

/// Renders the additional fields of a usage record that the table of upstream requests does not show, e.g. the
/// provider's request ID.
fn record_details(record: &UsageRecord) -> Markup {
    let input_tokens = record.prompt_tokens.to_string();
    let output_tokens = record.completion_tokens.to_string();
    let details = [
        ("provider", Some(record.provider.as_str())),
        ("provider request ID", record.provider_request_id.as_deref()),
        ("input tokens", Some(&input_tokens)),
        ("output tokens", Some(&output_tokens)),
        ("endpoint type", record.kind.as_deref()),
        ("other units", record.units.as_deref()),
        ("billing details", record.billing_details.as_deref()),
        ("tag", record.tag.as_deref()),
        ("session", record.session_id.as_deref()),
        ("guardrail matches", record.findings.as_deref()),
        ("cost", record.incomplete.as_deref().map(cost_note)),
    ];
    html! { dl { @for (label, value) in details { @if let Some(value) = value { dt { (label) } dd { (value) } } } } }
}
