//! The table of a model's errors by code.
//!
//! The statistics count rejections by code, but not upstream errors. Those come from the latest request log entries.

use super::controls::heading;
use crate::admin::url_segment;
use crate::formatting::count;
use crate::traffic::{api_range, with_range};
use crate::ui::{Cell, Column, Table, TimeRange, Tone, badge};
use crate::view::View;
use admin_api::diagnostics::request_logs::{self, ListLogsQuery, RequestLogEntry};
use admin_api::diagnostics::stats::Stats;
use admin_api::models::definitions::ModelSummary;
use maud::{Markup, html};
use std::cmp::Reverse;
use std::collections::{BTreeMap, HashSet};

const COLUMNS: [Column; 4] =
    [Column::text("Error"), Column::text("Type"), Column::text("Details"), Column::number("Count")];
/// The number of failed requests, and of retried requests, that are read from the request log.
const SAMPLE_SIZE: u64 = 200;

#[derive(Debug, PartialEq, Eq)]
struct ErrorRow {
    title: String,
    is_rejection: bool,
    details: String,
    count: u64,
    /// The query parameter that selects these errors in Logs.
    filter: String,
}

/// Renders nothing if there were no errors.
pub(super) async fn section(view: &View, model: &ModelSummary, range: &TimeRange<'_>, stats: &Stats) -> Markup {
    let total = &stats.total;
    let all = ListLogsQuery {
        time: api_range(view, range),
        model: Some(model.name.clone()),
        limit: Some(SAMPLE_SIZE),
        ..ListLogsQuery::default()
    };
    let search = async |is_needed: bool, query: ListLogsQuery| match is_needed {
        true => view.admin.fetch_optional(request_logs::LIST.with_query(&query)).await,
        false => None,
    };
    let lists: [_; 3] = tokio::join!(
        search(total.upstream_errors > 0, ListLogsQuery { outcome: Some("upstream_error".to_owned()), ..all.clone() }),
        search(total.interrupted > 0, ListLogsQuery { outcome: Some("interrupted".to_owned()), ..all.clone() }),
        search(total.retries + total.fallbacks > 0, ListLogsQuery { min_attempts: Some(2), ..all.clone() }),
    )
    .into();
    let mut errors = upstream_errors(lists.iter().flatten().flat_map(|list| &list.requests));
    errors.extend(rejections(stats));
    if errors.is_empty() {
        return html! {};
    }
    errors.sort_by_key(|error| Reverse(error.count));
    let logs = with_range(view, range, &format!("/console/logs?model={}", url_segment(&model.name)));
    let row = |error: &ErrorRow| {
        let kind =
            if error.is_rejection { badge(Tone::Warning, "Rejected") } else { badge(Tone::Danger, "Upstream error") };
        vec![
            Cell::markup(html! { a href={ (logs) "&" (error.filter) } { (error.title) } }),
            Cell::markup(kind),
            Cell::optional(Some(error.details.as_str()).filter(|details| !details.is_empty())),
            Cell::number(error.count, &count(error.count)),
        ]
    };
    let description = match lists.iter().flatten().any(|list| list.next.is_some()) {
        true => "Upstream errors are counted from the most recent failed and retried requests only.",
        false => "Upstream errors include attempts that a retry or fallback hid from the client.",
    };
    html! {
        (heading("Errors by code", description, &html! {}))
        (Table::new(view, "Errors by code", &COLUMNS, Some(errors.iter().map(row).collect())).prefix("errors_"))
    }
}

/// Counts the failed attempts by status and code, except for attempts at fallback models.
fn upstream_errors<'a>(requests: impl Iterator<Item = &'a RequestLogEntry>) -> Vec<ErrorRow> {
    let mut seen = HashSet::new();
    let attempts = requests.filter(|request| seen.insert(&request.id)).flat_map(|request| &request.attempts);
    let mut rows = BTreeMap::new();
    for attempt in attempts.filter(|attempt| !attempt.fallback && attempt.outcome != "canceled") {
        let Some(error) = &attempt.error else { continue };
        let status = attempt.status.filter(|status| *status >= 400);
        // This code replaces a missing provider code, so it does not tell errors apart.
        let code = error.code.as_deref().filter(|code| *code != "upstream_error");
        let row = rows.entry((status, code)).or_insert_with(|| ErrorRow {
            title: match (status, code) {
                (Some(status), Some(code)) => format!("{status} {code}"),
                (Some(status), None) => format!("HTTP {status}"),
                (None, code) => code.unwrap_or("No code").to_owned(),
            },
            is_rejection: false,
            details: error.message.clone(),
            count: 0,
            filter: match code {
                Some(code) => format!("error_code={}", url_segment(code)),
                None => format!("error_message={}", url_segment(&error.message.chars().take(60).collect::<String>())),
            },
        });
        row.count += 1;
    }
    rows.into_values().collect()
}

/// Counts the rejections by code. The details are the limit that rejected the most requests.
fn rejections(stats: &Stats) -> Vec<ErrorRow> {
    let mut rows = BTreeMap::new();
    for cause in &stats.rejections {
        let row = rows.entry(&cause.code).or_insert_with(|| ErrorRow {
            title: cause.code.clone(),
            is_rejection: true,
            details: cause
                .limit
                .as_ref()
                .map(|limit| format!("Most often: {} ({})", limit.in_words, limit.of.replacen(':', " ", 1)))
                .unwrap_or_default(),
            count: 0,
            filter: format!("error_code={}", url_segment(&cause.code)),
        });
        row.count += cause.requests;
    }
    rows.into_values().collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn each_failed_attempt_at_the_model_itself_counts_once() {
        let error = json!({ "code": "busy" });
        let attempt = |status: u16, fallback: bool| json!({ "status": status, "fallback": fallback, "error": error });
        let attempts = [attempt(503, false), attempt(503, false), attempt(429, false), attempt(500, true), json!({})];
        let request: RequestLogEntry = serde_json::from_value(json!({ "id": "a", "attempts": attempts })).unwrap();
        let rows = upstream_errors([&request, &request].into_iter());
        let counts: Vec<_> = rows.iter().map(|row| (row.title.as_str(), row.count)).collect();
        assert_eq!(counts, [("429 busy", 1), ("503 busy", 2)]);
    }
}
