//! The status of one model: its limits in effect, its targets' circuit breakers and its queue times.

use crate::admin::url_segment;
use crate::formatting::{count, plural, text, took};
use crate::layout::{button, entries, table};
use crate::overview::queued_keys;
use crate::view::View;
use maud::{Markup, html};
use serde_json::Value;

/// The number of recent calls that the queue times are computed from.
const LAST_CALLS: usize = 200;

const LIMITS: [(&str, &str); 7] = [
    ("concurrent", "concurrent"),
    ("rps", "requests per second"),
    ("rpm", "RPM"),
    ("tokens_per_sec", "tokens per second"),
    ("tokens_per_min", "TPM"),
    ("input_tokens_per_min", "input TPM"),
    ("output_tokens_per_min", "output TPM"),
];

/// A limit's name in `sources`, its label, and its fields with their units.
type SourcedLimit = (&'static str, &'static str, &'static [(&'static str, &'static str)]);

const SOURCED_LIMITS: [SourcedLimit; 5] = [
    ("requests", "Requests", &[("rps", " per second"), ("rpm", " per minute")]),
    ("tokens", "Tokens", &[("tokens_per_sec", " per second"), ("tokens_per_min", " per minute")]),
    ("input_tokens", "Input tokens", &[("input_tokens_per_min", " per minute")]),
    ("output_tokens", "Output tokens", &[("output_tokens_per_min", " per minute")]),
    ("concurrent", "Concurrent requests", &[("concurrent", "")]),
];

pub(crate) async fn section(view: &View, name: &str, model: &Value) -> Markup {
    let pool_path = format!("/pools/{}?stale=true", url_segment(name));
    let calls_path = format!("/usage?latest=true&limit={LAST_CALLS}&model={}", url_segment(name));
    let (pool, circuits, activity, calls) = tokio::join!(
        view.admin.fetch(&pool_path),
        view.admin.get("/circuits"),
        view.admin.get("/activity?all_nodes=true"),
        view.admin.get(&calls_path),
    );
    let pool = pool.unwrap_or_default();
    let limits = LIMITS.iter().filter_map(|(field, said)| {
        pool["limits"][field].as_u64().filter(|most| *most > 0).map(|most| format!("{} {said}", count(most)))
    });
    let limits: Vec<String> = limits.collect();
    html! {
        p {
            @if limits.is_empty() { "This model has no limits." } @else { "Limits: " (limits.join(", ")) "." }
            @if let Some(running) = pool["usage"]["in_flight"].as_u64() { " Running now: " (count(running)) "." }
        }
        (limit_sources(&pool))
        (targets(view, model, &circuits))
        h2 { "Queue time" }
        p { (queue_time_summary(&calls)) }
        (queued_keys(&activity, Some(name)))
    }
}

/// Renders each limit in effect with its source.
fn limit_sources(pool: &Value) -> Markup {
    let row = |(limit, label, units): &SourcedLimit| {
        let source = match pool["sources"][limit].as_str()? {
            "file" => "Config file".to_owned(),
            "model" => "Model settings".to_owned(),
            "override" => "Override (console, CLI or another node's file)".to_owned(),
            _ => text(&pool["set_by"][limit]),
        };
        let value =
            units.iter().find_map(|(field, unit)| Some(format!("{}{unit}", count(pool["limits"][field].as_u64()?))));
        let value = value.unwrap_or_else(|| "Unlimited".to_owned());
        Some(vec![html! { (label) }, html! { (value) }, html! { (source) }])
    };
    let rows: Vec<Vec<Markup>> = SOURCED_LIMITS.iter().filter_map(row).collect();
    html! { @if !rows.is_empty() { (table(&["Limit", "In effect", "Source"], pool, &rows, &html! {})) } }
}

fn targets(view: &View, model: &Value, circuits: &Value) -> Markup {
    let row = |target: &Value| {
        let name = text(&target["name"]);
        let circuit = entries(circuits, "circuits").find(|circuit| circuit["target"] == target["name"]);
        let state = circuit.map_or_else(|| "unknown".to_owned(), |circuit| text(&circuit["state"]));
        let is_ill = circuit.is_some() && state != "closed";
        vec![
            html! { (name) },
            html! {
                @if is_ill { span.badge.bad { "Unavailable" } " " } @else if circuit.is_some() { span.badge.good { "Healthy" } " " }
                span.small { "circuit breaker " (state.replace('_', "-")) }
            },
            html! { @if is_ill { (button(view, &format!("put /circuits/{}", url_segment(&name)), &[("state", "closed")], "Reset circuit breaker")) } },
        ]
    };
    let rows: Vec<Vec<Markup>> = entries(model, "targets").map(row).collect();
    table(&["Target", "Status", ""], model, &rows, &html! { "This model has no targets." })
}

fn queue_time_summary(calls: &Value) -> String {
    let mut waits: Vec<u64> = entries(calls, "usage").filter_map(|call| call["queue_wait_us"].as_u64()).collect();
    waits.sort_unstable();
    match waits.last() {
        None if calls.is_null() => "Queue times are unavailable right now.".to_owned(),
        None => "No recent requests.".to_owned(),
        Some(0) => format!("No queueing in the last {}.", plural(waits.len() as u64, "request")),
        Some(longest) => {
            let half = took(waits[(waits.len() - 1) / 2]);
            format!("Last {}: p50 {half}, max {}", plural(waits.len() as u64, "request"), took(*longest))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn waits_are_reported_as_median_and_maximum() {
        let of = |all: &[u64]| {
            queue_time_summary(
                &json!({ "usage": all.iter().map(|us| json!({ "queue_wait_us": us })).collect::<Vec<_>>() }),
            )
        };
        assert_eq!(of(&[2_500_000, 0, 40_000]), "Last 3 requests: p50 40 ms, max 2.5 s");
        assert_eq!(of(&[0, 0]), "No queueing in the last 2 requests.");
        assert_eq!(of(&[]), "No recent requests.");
        assert!(queue_time_summary(&Value::Null).contains("unavailable"));
    }
}
