//! *Requests*: what became of each, found by its id, key, model or time.

use crate::admin::part;
use crate::frame::{Page, entries, table};
use crate::story::story;
use crate::view::View;
use crate::written::{count, money, text, time, took};
use http::Method;
use maud::{Markup, html};
use serde_json::Value;

const FILTERS: [(&str, &str, &str); 5] = [
    ("id", "Id of the request", "req_…"),
    ("key", "Key", "its name"),
    ("model", "Model", ""),
    ("from", "From", "2026-12-23T10:00"),
    ("to", "Until before", ""),
];

pub(crate) async fn page(view: &View) -> Page {
    if let Some(id) = view.asked("id") {
        return one(view, id).await;
    }
    let usage = view.query_with(&[("latest", "true"), ("limit", "50")]);
    let of_key = view.asked("key").map_or_else(String::new, |key| format!("&key={}", part(key)));
    let (usage_path, refusals_path) = (format!("/usage{usage}"), format!("/refusals?all_nodes=true&limit=10{of_key}"));
    let (found, refused) = tokio::join!(view.admin.get(&usage_path), view.admin.get(&refusals_path));
    let live = html! {
        (table(&CALLS, &found, &calls(&found, "usage"), &html! {
            "No call is known here. " a href="/console/playground" { "Make one" } " and look again; it is written within a second after its end."
        }))
        @if let Some(next) = found["next"].as_str() { p { a href=(view.with(&[("after", next)])) { "Earlier ones" } } }
        h2 { "Refused lately" }
        (refusals(&refused))
        @for node in entries(&refused, "silent_nodes") { p.trouble { "Node " (text(node)) " does not say whom it refused." } }
    };
    let search = html! {
        form.row method="get" action="/console/requests" data-plain role="search" {
            @for (name, label, hint) in FILTERS {
                label { (label) input name=(name) placeholder=(hint) value=(view.asked(name).unwrap_or_default()); }
            }
            button { "Find" }
        }
        p { a href="/console/requests/batches" { "Batches" } " · " a href="/console/requests/advice" { "Advice on limits" } " · " a href="/console/requests/damage" { "Damage after a loop or a wrong limit" } }
    };
    // Earlier pages stay as they are.
    Page::new("Requests", live).below(search).every(if view.asked("after").is_some() { 0 } else { 3 })
}

const CALLS: [&str; 8] = ["Began", "Result", "Key", "Model", "Tokens", "Cost", "Took", "Id"];

fn calls(found: &Value, name: &str) -> Vec<Vec<Markup>> {
    let row = |call: &Value| {
        let of = |name: &str| call[name].as_u64().unwrap_or(0);
        let (status, id) = (text(&call["status"]), text(&call["request_id"]));
        vec![
            time(&call["started_at"]),
            html! { span class=(if status == "ok" { "good" } else { "bad" }) { (status) } @if status != "ok" { " " (text(&call["http_status"])) } },
            html! { @if call["key"].is_string() { (text(&call["key"])) } @else { "one that is gone" } },
            html! { (text(&call["model"])) },
            html! { (count(of("charged_tokens"))) },
            html! { @if call["cost_nano_usd"].is_null() { "unknown" } @else { (money(of("cost_nano_usd"))) } },
            html! { (took(of("latency_us"))) @if of("queue_wait_us") > 50_000 { span.small { " after " (took(of("queue_wait_us"))) " of waiting" } } },
            html! { a href=(format!("/console/requests/{}", part(&id))) { code { "…" (id.get(id.len().saturating_sub(8)..).unwrap_or(&id)) } } },
        ]
    };
    entries(found, name).map(row).collect()
}

fn refusals(found: &Value) -> Markup {
    let rows: Vec<Vec<Markup>> = entries(found, "refusals")
        .map(|one| {
            vec![
                time(&one["at"]),
                html! { (text(&one["status"])) },
                html! { @if one["key"].is_null() { (text(&one["client"])) } @else { (text(&one["key"])) } },
                html! { (text(&one["model"])) },
                html! { (text(&one["message"])) " " a href=(format!("/console/requests/{}", part(&text(&one["id"])))) { "Why?" } },
            ]
        })
        .collect();
    table(&["At", "Status", "Who", "Model", "Why"], found, &rows, &html! { "None." })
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

/// What became of one request.
pub(crate) async fn one(view: &View, id: &str) -> Page {
    let refusals_path = format!("/refusals?all_nodes=true&id={}", part(id));
    let calls_path = format!("/usage/{}", part(id));
    let story_path = format!("/why?id={}", part(id));
    let told = view.admin.call(Method::GET, &story_path, None).await.ok();
    let (made, refused) = tokio::join!(view.admin.see(&calls_path), view.admin.get(&refusals_path));
    let (found, trouble) = match made {
        Ok(found) => (found, None),
        Err(refused) if refused.status.is_client_error() => (serde_json::json!({ "calls": [] }), None),
        Err(refused) => (Value::Null, Some(refused.message)),
    };
    let was_refused = entries(&refused, "refusals").next().is_some();
    let live = html! {
        @if let Some(told) = &told { (story(told)) } @else { p { code { (id) } } }
        @if let Some(trouble) = trouble { p.trouble { (trouble) } }
        @if was_refused && told.is_none() { p.verdict { "The gateway refused it." } (refusals(&refused)) }
        @else if told.is_none() || entries(&found, "calls").next().is_some() {
            h2 { "Calls that were made for it" }
            (table(&CALLS, &found, &calls(&found, "calls"), &html! {
                "None is known. It still runs, or the id is not whole."
            }))
            @for call in entries(&found, "calls") {
                dl { @for (name, field) in [("provider", "provider"), ("id there", "provider_request_id"), ("prompt tokens", "prompt_tokens"),
                    ("tokens of the answer", "completion_tokens"), ("kind", "kind"), ("used beside tokens", "units"), ("billing details", "billing_details"), ("tag", "tag"), ("session", "session_id"), ("firewall", "findings")] {
                    @if !call[field].is_null() { dt { (name) } dd { (text(&call[field])) } }
                }
                @if let Some(reason) = call["incomplete"].as_str() { dt { "cost" } dd { (cost_note(reason)) } } }
            }
        }
    };
    // What was decided does not change.
    Page::new("What became of a request", live).every(if told.is_some() { 0 } else { 2 })
}
