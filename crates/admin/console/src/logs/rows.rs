//! The table of requests. On a phone and beside the drawer, each row has several lines.

use super::labels::{error_message, missing, request_url, status_badge};
use crate::formatting::{count, money, time, took};
use admin_api::diagnostics::request_logs::RequestLogEntry;
use maud::{Markup, html};

pub(super) fn table(label: &str, requests: &[RequestLogEntry]) -> Markup {
    table_with_links(label, requests, request_url)
}

/// `link` returns the URL of a request's page.
pub(crate) fn table_with_links(label: &str, requests: &[RequestLogEntry], link: fn(&str) -> String) -> Markup {
    html! { div.wide { table.requests aria-label=(label) {
        thead { tr {
            @for title in ["Time", "Status", "Model", "API key", "Details"] { th scope="col" { (title) } }
            @for title in ["Tokens in / out", "Latency", "Cost"] { th.number scope="col" { (title) } }
        } }
        tbody { @for request in requests { (row(request, &link(&request.id))) } }
    } } }
}

fn row(request: &RequestLogEntry, url: &str) -> Markup {
    let text = |value: Option<&String>| value.map_or_else(missing, |value| html! { (value) });
    let has_usage = request.outcome == "success" || request.input_tokens > 0 || request.cost_nano_usd > 0;
    let usage = |formatted: String| text(Some(&formatted).filter(|_| has_usage));
    html! { tr data-request=(request.id) {
        td.when { a href=(url) { (time(&request.at)) } }
        td.status { (status_badge(&request.outcome, request.status)) }
        td.model { (text(request.model.as_ref())) }
        td.key {
            @if request.key.is_none() && request.key_id.is_some() { "(deleted key)" }
            @else { (text(request.key.as_ref())) }
            @if let Some(team) = &request.team { " " span.team { (team) } }
        }
        td.details {
            @for tag in tags(request) { span.request-tag { (tag) } " " }
            @if let Some(message) = error_message(request) { (message) }
            @else if request.outcome == "canceled" { "The client closed the connection." }
        }
        td.number { (usage(format!("{} / {}", count(request.input_tokens), count(request.output_tokens)))) }
        td.number.latency {
            (text(Some(&took(request.latency_us)).filter(|_| request.latency_us > 0)))
            @if let Some(ttft_us) = request.ttft_us { " " span.ttft { "TTFT " (took(ttft_us)) } }
        }
        td.number.cost title=[request.estimated.then_some("Estimated")] {
            @if request.estimated { "~" }
            (usage(money(request.cost_nano_usd)))
        }
    } }
}

/// Returns the labels for everything that is unusual about a request.
fn tags(request: &RequestLogEntry) -> Vec<String> {
    let attempts = request.attempts.len();
    let tags = [
        (request.count > 1, format!("{} requests", count(request.count))),
        (attempts > 1, format!("{attempts} attempts")),
        (request.attempts.last().is_some_and(|attempt| attempt.fallback), "Fallback".to_owned()),
        (request.queue_us > 50_000, format!("Queued {}", took(request.queue_us))),
        (request.cache.as_deref() == Some("hit"), "Cache hit".to_owned()),
        (request.rule.is_some(), format!("Rule {}", request.rule.as_deref().unwrap_or_default())),
        (request.batch, "Batch".to_owned()),
        (request.captured, "Captured".to_owned()),
    ];
    tags.into_iter().filter_map(|(applies, tag)| applies.then_some(tag)).collect()
}
