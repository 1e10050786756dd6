//! The sections of a model's page that show its replicas and the capacity reserved for teams.

use crate::admin::url_segment;
use crate::formatting::{count, text, time};
use crate::layout::{button, entries, field, form, table};
use crate::view::View;
use maud::{Markup, html};
use serde_json::Value;

/// Renders the live part and the form. Both are empty for a model without replicas.
pub(crate) async fn parts(view: &View, name: &str, model: &Value) -> (Markup, Markup) {
    if model["set"]["replicas"].is_null() {
        return (html! {}, html! {});
    }
    let set = view.admin.get(&format!("/replicas/{}", url_segment(name))).await;
    let call = format!("put /guarantees/{}", url_segment(name));
    let replicas: Vec<Vec<Markup>> = entries(&set, "replicas").map(replica).collect();
    let guarantee = |one: &Value| {
        let team = text(&one["team"]);
        let from = one["from"].as_str().unwrap_or_default();
        vec![
            html! { (team) },
            html! { (text(&one["percent"])) "%" },
            html! { @if from.is_empty() { "always" } @else { (time(&one["from"])) " to " (time(&one["until"])) } },
            html! { (text(&one["running"])) },
            button(view, &call, &[("team", &team), ("percent:count", "0"), ("from", from)], "Cancel reservation"),
        ]
    };
    let guarantees: Vec<Vec<Markup>> = entries(&set, "guarantees").map(guarantee).collect();
    let live = html! {
        h2 { "Replicas" }
        @if !set.is_null() { p { (text(&set["ready"])) " ready, " (text(&set["wanted"])) " desired. Queued requests: " (text(&set["waiting"])) "." } }
        @if let Some(problem) = set["problem"].as_str() { p.trouble { "The list may be outdated: " (problem) } }
        (table(&["Address", "Status", "Requests", "KV memory"], &set, &replicas, &html! { "No replicas found." }))
        h2 { "Reserved capacity" }
        (table(&["Team", "Share", "Period", "Requests", ""], &set, &guarantees, &html! { "No capacity is reserved for a team." }))
    };
    let still = html! {
        section { h2 { "Reserve capacity for a team" }
            (form(view, &call, &html! {
                div.fields {
                    (field("Team", "team", "team name"))
                    (field("Percent", "percent:count", "50"))
                    (field("From (optional)", "from", "tuesday 22:00"))
                    (field("Until", "until", "06:00"))
                }
                button { "Reserve capacity" }
                p.quiet { "Other teams can use the capacity while it is idle. A reservation that cannot be guaranteed is rejected." }
            }))
        }
    };
    (live, still)
}

fn replica(one: &Value) -> Vec<Markup> {
    let of = |used: &str, all: &str| {
        html! { (count(one[used].as_u64().unwrap_or(0))) @if let Some(all) = one[all].as_u64() { " of " (count(all)) } }
    };
    let state = html! {
        span.badge.good[one["state"] == "ready"].bad[one["state"] == "failing"] { (text(&one["state"])) }
        @if let Some(problem) = one["problem"].as_str() { " " span.small { (problem) } }
    };
    vec![
        html! { (text(&one["address"])) },
        state,
        of("running", "slots"),
        html! { (of("kv_held_tokens", "kv_tokens")) " tokens" },
    ]
}
