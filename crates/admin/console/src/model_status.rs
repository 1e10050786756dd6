//! How one model is doing: its limits in force, the circuits of its targets, and how long its requests wait.

use crate::admin::part;
use crate::frame::{button, entries, table};
use crate::now::waiting;
use crate::view::View;
use crate::written::{count, text, took};
use maud::{Markup, html};
use serde_json::Value;

/// The calls whose waits are looked at.
const LAST_CALLS: usize = 200;

const LIMITS: [(&str, &str); 7] = [
    ("concurrent", "requests at once"),
    ("rps", "requests a second"),
    ("rpm", "requests a minute"),
    ("tokens_per_sec", "tokens a second"),
    ("tokens_per_min", "tokens a minute"),
    ("input_tokens_per_min", "tokens of prompts a minute"),
    ("output_tokens_per_min", "tokens of answers a minute"),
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

pub(crate) async fn part_of_page(view: &View, name: &str, model: &Value) -> Markup {
    let pool_path = format!("/pools/{}?stale=true", part(name));
    let calls_path = format!("/usage?latest=true&limit={LAST_CALLS}&model={}", part(name));
    let (pool, circuits, activity, calls) = tokio::join!(
        view.admin.see(&pool_path),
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
            @if limits.is_empty() { "It has no limits of its own." } @else { "At most " (limits.join(", ")) "." }
            @if let Some(running) = pool["usage"]["in_flight"].as_u64() { " Running now: " (count(running)) "." }
        }
        (limit_sources(&pool))
        (targets(view, model, &circuits))
        h2 { "Waiting time" }
        p { (waits(&calls)) }
        (waiting(&activity, Some(name)))
    }
}

/// Renders each limit in effect with its source.
fn limit_sources(pool: &Value) -> Markup {
    let row = |(limit, label, units): &SourcedLimit| {
        let source = match pool["sources"][limit].as_str()? {
            "file" => "Config file".to_owned(),
            "model" => "Model settings".to_owned(),
            "override" => "Override (console, pool set or another node's file)".to_owned(),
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
                @if is_ill { span.badge.bad { "not called" } " " } @else if circuit.is_some() { span.badge.good { "is called" } " " }
                span.small { "circuit " (state) }
            },
            html! { @if is_ill { (button(view, &format!("put /circuits/{}", part(&name)), &[("state", "closed")], "Call it again now")) } },
        ]
    };
    let rows: Vec<Vec<Markup>> = entries(model, "targets").map(row).collect();
    table(&["Target", "State", ""], model, &rows, &html! { "It has no target." })
}

fn waits(calls: &Value) -> String {
    let mut waits: Vec<u64> = entries(calls, "usage").filter_map(|call| call["queue_wait_us"].as_u64()).collect();
    waits.sort_unstable();
    match waits.last() {
        None if calls.is_null() => "How long its calls waited is unknown for now.".to_owned(),
        None => "No call went to it lately.".to_owned(),
        Some(0) => format!("None of its last {} calls had to wait.", waits.len()),
        Some(longest) => {
            let half = took(waits[(waits.len() - 1) / 2]);
            format!("Of its last {} calls half waited {half} at most, the longest {}.", waits.len(), took(*longest))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn waits_are_told_by_their_middle_and_their_longest() {
        let of = |all: &[u64]| {
            waits(&json!({ "usage": all.iter().map(|us| json!({ "queue_wait_us": us })).collect::<Vec<_>>() }))
        };
        assert_eq!(of(&[2_500_000, 0, 40_000]), "Of its last 3 calls half waited 40 ms at most, the longest 2.5 s.");
        assert_eq!(of(&[0, 0]), "None of its last 2 calls had to wait.");
        assert_eq!(of(&[]), "No call went to it lately.");
        assert!(waits(&Value::Null).contains("unknown"));
    }
}
