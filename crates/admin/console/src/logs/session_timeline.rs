//! The timeline of an agent session: its model calls and tool calls, in the order in which they started.

use super::labels::{error_message, failure, request_url, status_badge};
use super::timeline::{color, track};
use crate::formatting::{count, money, plural, time, took};
use crate::ui::{Tone, badge, icon};
use crate::view::View;
use admin_api::TimeRange;
use admin_api::diagnostics::request_logs::{self, ListLogsQuery, RequestLogEntry};
use icondata_lu::{LuBot, LuWrench};
use maud::{Markup, html};
use std::ops::Range;
use store::tool_limits::{MCP_ENDPOINT, MCP_PREFIX};

const PAGE_SIZE: u64 = 100;
const SEARCHED_S: u64 = 30 * 86_400;

/// Renders the latest calls of the session with the ID `id`, or the calls before the `after` cursor.
pub(super) async fn section(view: &View, id: &str) -> Markup {
    let query = ListLogsQuery {
        time: TimeRange { last_s: Some(SEARCHED_S), from: None, to: None },
        session: Some(id.to_owned()),
        limit: Some(PAGE_SIZE),
        after: view.owned_param("after"),
        ..Default::default()
    };
    let list = view.admin.fetch(request_logs::LIST.with_query(&query)).await;
    html! { section.log-panel.session-timeline {
        h2 { "Timeline" }
        @match &list {
            Ok(list) => {
                (render(&list.requests))
                div.actions {
                    @if let Some(next) = &list.next { a.button href=(view.url_with(&[("after", next)])) { "Older" } }
                    @if query.after.is_some() { a.button href=(view.url_with(&[("after", "")])) { "Newest" } }
                    a.button href={ "/console/logs?range=30d&session=" (id) } { "Search these requests" }
                }
            }
            Err(error) => (failure("The session's calls cannot be listed", error)),
        }
    } }
}

/// Renders `requests`, which are ordered newest first.
fn render(requests: &[RequestLogEntry]) -> Markup {
    let spans: Vec<Range<u64>> = requests.iter().map(span).collect();
    let Some(first_us) = spans.iter().map(|span| span.start).min() else {
        return html! { p.quiet { "No calls have been recorded yet. A call appears about a second after it ends." } };
    };
    let total_us = spans.iter().map(|span| span.end - first_us).fold(1, u64::max);
    let totals = |of_tools: bool, noun: &str| {
        let calls = || requests.iter().filter(|request| is_tool_call(request) == of_tools);
        let cost = calls().map(|call| call.cost_nano_usd).sum();
        format!("{} ({})", plural(calls().map(|call| call.count).sum(), noun), money(cost))
    };
    html! {
        p.quiet {
            "Showing " (totals(false, "model call")) " and " (totals(true, "tool call")) " over " (took(total_us)) "."
        }
        ol.timeline { @for (request, span) in requests.iter().zip(&spans).rev() {
            (step(request, span.start - first_us..span.end - first_us, total_us))
        } }
    }
}

fn is_tool_call(request: &RequestLogEntry) -> bool {
    request.endpoint_type.as_deref() == Some(MCP_ENDPOINT)
}

/// Returns the times at which a request started and ended, in microseconds since the Unix epoch.
fn span(request: &RequestLogEntry) -> Range<u64> {
    let start = request.at.parse::<jiff::Timestamp>().map(|at| at.as_microsecond().unsigned_abs()).unwrap_or(0);
    start..start.saturating_add(request.latency_us)
}

fn step(request: &RequestLogEntry, span: Range<u64>, total_us: u64) -> Markup {
    let name = request.model.as_deref().map_or("Unknown", |name| name.strip_prefix(MCP_PREFIX).unwrap_or(name));
    let (symbol, kind) = if is_tool_call(request) { (LuWrench, "Tool call") } else { (LuBot, "Model call") };
    html! { li data-request=(request.id) {
        div.step { (icon(symbol)) a href=(request_url(&request.id)) { (name) } }
        (track(total_us, &[(color(&request.outcome), span)]))
        span.number { (took(request.latency_us)) }
        p.facts {
            span { (kind) }
            span { (time(&request.at)) }
            @if request.input_tokens > 0 || request.output_tokens > 0 {
                span { (count(request.input_tokens)) " input, " (count(request.output_tokens)) " output tokens" }
            }
            @if request.cost_nano_usd > 0 { span { (money(request.cost_nano_usd)) } }
            @if let Some(miss) = &request.prompt_cache_miss {
                (badge(Tone::Warning, "Prompt cache miss"))
                span title=(miss.fix) {
                    (miss.label) @if miss.loss_nano_usd > 0 { ", " (money(miss.loss_nano_usd)) " lost" }
                }
            }
            @if request.outcome != "success" { (status_badge(&request.outcome, request.status)) }
            @if let Some(message) = error_message(request) { span { (message) } }
        }
    } }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn model_calls_and_tool_calls_share_one_axis_oldest_first() {
        let call = |second: u8, endpoint: &str, model: &str, cost_nano_usd| RequestLogEntry {
            at: format!("2026-12-29T08:00:0{second}Z"),
            outcome: "success".to_owned(),
            endpoint_type: Some(endpoint.to_owned()),
            model: Some(model.to_owned()),
            latency_us: 1_000_000,
            count: 1,
            cost_nano_usd,
            ..Default::default()
        };
        let calls = [call(3, "mcp", "mcp:github/search", 10_000_000), call(0, "chat", "claude", 250_000_000)];
        let html = render(&calls).into_string();
        assert!(html.contains("1 model call ($0.25) and 1 tool call ($0.01) over 4"), "{html}");
        let order = [">claude<", r#"x="0.0%" width="25.0%""#, ">github/search<", r#"x="75.0%" width="25.0%""#];
        let places = order.map(|text| html.find(text).expect(text));
        assert!(places.is_sorted(), "{html}");
    }
}
