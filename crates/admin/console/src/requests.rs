//! The Logs page: the outcome of each request, searchable by ID, key, model or time.

use crate::admin::url_segment;
use crate::explanation::render;
use crate::formatting::{count, money, text, time, took};
use crate::layout::{Page, entries, table};
use crate::view::View;
use http::Method;
use maud::{Markup, html};
use serde_json::Value;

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
    let usage = view.query_with(&[("latest", "true"), ("limit", "50")]);
    let of_key = view.param("key").map_or_else(String::new, |key| format!("&key={}", url_segment(key)));
    let usage_path = format!("/usage{usage}");
    let refusals_path = format!("/refusals?all_nodes=true&limit=10{of_key}");
    let (found, refused) = tokio::join!(view.admin.get(&usage_path), view.admin.get(&refusals_path));
    let live = html! {
        (table(&CALL_COLUMNS, &found, &calls(&found, "usage"), &html! {
            "No requests found. " a href="/console/playground" { "Send a request" } ". It appears here about a second after it completes."
        }))
        @if let Some(next) = found["next"].as_str() { p { a href=(view.url_with(&[("after", next)])) { "Older" } } }
        h2 { "Recent rejections" }
        (rejections_table(&refused))
        @for node in entries(&refused, "silent_nodes") { p.trouble { "Node " (text(node)) " did not report its rejections." } }
    };
    let search = html! {
        form.row method="get" action="/console/requests" data-plain role="search" {
            @for (name, label, hint) in FILTERS {
                label { (label) input name=(name) placeholder=(hint) value=(view.param(name).unwrap_or_default()); }
            }
            button { "Search" }
        }
        p { a href="/console/requests/batches" { "Batches" } " · " a href="/console/requests/advice" { "Limit recommendations" } " · " a href="/console/requests/damage" { "Impact of a retry loop or a wrong limit" } }
    };
    // Pages of older entries do not refresh.
    Page::new("Logs", live).with_header(search).refresh_every(if view.param("after").is_some() { 0 } else { 3 })
}

const CALL_COLUMNS: [&str; 8] = ["Time", "Status", "Key", "Model", "Tokens", "Cost", "Latency", "ID"];

fn calls(found: &Value, name: &str) -> Vec<Vec<Markup>> {
    let row = |call: &Value| {
        let of = |name: &str| call[name].as_u64().unwrap_or(0);
        let status = text(&call["status"]);
        let id = text(&call["request_id"]);
        vec![
            time(&call["started_at"]),
            html! { span class=(if status == "ok" { "good" } else { "bad" }) { (base::format::usage_status(&status)) } @if status != "ok" { " " (text(&call["http_status"])) } },
            html! { @if call["key"].is_string() { (text(&call["key"])) } @else { "(deleted key)" } },
            html! { (text(&call["model"])) },
            html! { (count(of("charged_tokens"))) },
            html! { @if call["cost_nano_usd"].is_null() { "unknown" } @else { (money(of("cost_nano_usd"))) } },
            html! { (took(of("latency_us"))) @if of("queue_wait_us") > 50_000 { span.small { " plus " (took(of("queue_wait_us"))) " in the queue" } } },
            html! { a href=(format!("/console/requests/{}", url_segment(&id))) { code { "…" (id.get(id.len().saturating_sub(8)..).unwrap_or(&id)) } } },
        ]
    };
    entries(found, name).map(row).collect()
}

fn rejections_table(found: &Value) -> Markup {
    let rows: Vec<Vec<Markup>> = entries(found, "refusals")
        .map(|one| {
            vec![
                time(&one["at"]),
                html! { (text(&one["status"])) },
                html! { @if one["key"].is_null() { (text(&one["client"])) } @else { (text(&one["key"])) } },
                html! { (text(&one["model"])) },
                html! { (text(&one["message"])) " " a href=(format!("/console/requests/{}", url_segment(&text(&one["id"])))) { "Why?" } },
            ]
        })
        .collect();
    table(&["Time", "Status", "Client", "Model", "Reason"], found, &rows, &html! { "None." })
}

/// Explains why the cost of a call can differ from the provider's bill.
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
    let refusals_path = format!("/refusals?all_nodes=true&id={}", url_segment(id));
    let calls_path = format!("/usage/{}", url_segment(id));
    let story_path = format!("/why?id={}", url_segment(id));
    let told = view.admin.call(Method::GET, &story_path, None).await.ok();
    let (made, refused) = tokio::join!(view.admin.fetch(&calls_path), view.admin.get(&refusals_path));
    let (found, trouble) = match made {
        Ok(found) => (found, None),
        Err(refused) if refused.status.is_client_error() => (serde_json::json!({ "calls": [] }), None),
        Err(refused) => (Value::Null, Some(refused.message)),
    };
    let was_refused = entries(&refused, "refusals").next().is_some();
    let live = html! {
        @if let Some(told) = &told { (render(told)) } @else { p { code { (id) } } }
        @if let Some(trouble) = trouble { p.trouble { (trouble) } }
        @if was_refused && told.is_none() { p.verdict { "The gateway rejected this request." } (rejections_table(&refused)) }
        @else if told.is_none() || entries(&found, "calls").next().is_some() {
            h2 { "Upstream requests" }
            (table(&CALL_COLUMNS, &found, &calls(&found, "calls"), &html! {
                "None found. The request may still be running, or the ID is incomplete."
            }))
            @for call in entries(&found, "calls") {
                dl { @for (name, field) in [("provider", "provider"), ("provider request ID", "provider_request_id"), ("input tokens", "prompt_tokens"),
                    ("output tokens", "completion_tokens"), ("endpoint type", "kind"), ("other units", "units"), ("billing details", "billing_details"), ("tag", "tag"), ("session", "session_id"), ("guardrail matches", "findings")] {
                    @if !call[field].is_null() { dt { (name) } dd { (text(&call[field])) } }
                }
                @if let Some(reason) = call["incomplete"].as_str() { dt { "cost" } dd { (cost_note(reason)) } } }
            }
        }
    };
    // A recorded decision never changes, so it needs no refresh.
    Page::new("Request details", live).refresh_every(if told.is_some() { 0 } else { 2 })
}
