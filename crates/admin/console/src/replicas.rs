//! The replicas of a model, and the parts of it that belong to teams, on its page.

use crate::admin::part;
use crate::frame::{button, entries, field, form, table};
use crate::view::View;
use crate::written::{count, text, time};
use maud::{Markup, html};
use serde_json::Value;

/// What goes on by itself, and what people type into; nothing of a model without replicas.
pub(crate) async fn parts(view: &View, name: &str, model: &Value) -> (Markup, Markup) {
    if model["set"]["replicas"].is_null() {
        return (html! {}, html! {});
    }
    let set = view.admin.get(&format!("/replicas/{}", part(name))).await;
    let call = format!("put /guarantees/{}", part(name));
    let replicas: Vec<Vec<Markup>> = entries(&set, "replicas").map(replica).collect();
    let guarantee = |one: &Value| {
        let (team, from) = (text(&one["team"]), one["from"].as_str().unwrap_or_default());
        vec![
            html! { (team) },
            html! { (text(&one["percent"])) " %" },
            html! { @if from.is_empty() { "always" } @else { (time(&one["from"])) " to " (time(&one["until"])) } },
            html! { (text(&one["running"])) },
            button(view, &call, &[("team", &team), ("percent:count", "0"), ("from", from)], "End it"),
        ]
    };
    let guarantees: Vec<Vec<Markup>> = entries(&set, "guarantees").map(guarantee).collect();
    let live = html! {
        h2 { "Replicas" }
        @if !set.is_null() { p { (text(&set["ready"])) " ready, " (text(&set["wanted"])) " wanted. Waiting requests: " (text(&set["waiting"])) "." } }
        @if let Some(problem) = set["problem"].as_str() { p.trouble { "The list may be outdated: " (problem) } }
        (table(&["Address", "State", "Requests", "KV memory"], &set, &replicas, &html! { "None is there." }))
        h2 { "Shares and bookings" }
        (table(&["Team", "Part", "When", "Requests", ""], &set, &guarantees, &html! { "Nothing of it belongs to a team." }))
    };
    let still = html! {
        section { h2 { "Give a team a part" }
            (form(view, &call, &html! {
                div.fields {
                    (field("Team", "team", "its name"))
                    (field("Percent", "percent:count", "50"))
                    (field("From, for a booking", "from", "tuesday 22:00"))
                    (field("Until", "until", "06:00"))
                }
                button { "Guarantee it" }
                p.quiet { "Others use it while the team does not. It is refused unless it can be kept." }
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
