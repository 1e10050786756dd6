//! Explains the gateway's decision on a request. Administrators see this under Logs, and all users see their own
//! requests under My usage.

use crate::formatting::{count, money, text, time, took};
use crate::layout::{entries, table};
use maud::{Markup, html};
use serde_json::Value;
use store::identity::Dollars;

/// Renders the three-sentence summary of a decision, followed by its details.
pub(crate) fn render(story: &Value) -> Markup {
    let limit = &story["limit"];
    html! {
        @for (place, sentence) in entries(story, "sentences").enumerate() { p.verdict[place == 0] { (text(sentence)) } }
        dl {
            dt { "request" } dd { code { (text(&story["id"])) } }
            @for field in ["user", "team", "node"] { @if !story[field].is_null() { dt { (field) } dd { (text(&story[field])) } } }
            @if !limit.is_null() { dt { "limit" } dd { (text(&limit["of"])) ": " (text(&limit["in_words"])) } }
            @if let Some(equal) = story["equal_refusals"].as_u64().filter(|equal| *equal > 1) {
                dt { "identical rejections" } dd { (count(equal)) " within the same 10 s" }
            }
        }
        @if story["is_of_flood"] == true { p.quiet { "This request was one of many identical rejections. The details are from the first of them." } }
        h2 { "Attempts" } (attempts_table(story))
        @if entries(story, "held_by").next().is_some() {
            h2 { "Keys that used the limit" }
            p.quiet { @if story["held_since"].is_null() { "At the time of the request." } @else { "Since " (time(&story["held_since"])) "." } }
            (shares(story, "held_by"))
        }
        @if let Some(unknown) = story["holders_unknown"].as_u64().filter(|unknown| *unknown > 0) {
            p.quiet { (count(unknown)) " more requests that used the limit are still running and are not listed yet." }
        }
        @if entries(story, "went_first").next().is_some() { h2 { "Keys that were served while this request was queued" } (shares(story, "went_first")) }
    }
}

fn attempts_table(story: &Value) -> Markup {
    let amounts = |of: &Value| match (of["quota_tokens"].as_u64(), of["cost_nano_usd"].as_u64()) {
        (Some(tokens), Some(cost)) => html! { (count(tokens)) " tokens" @if cost > 0 { ", " (money(cost)) } },
        _ => html! { "–" },
    };
    let per_million = |one: &Value, field: &str| {
        format!("${}", Dollars(one["price"][field].as_u64().unwrap_or(0).saturating_mul(1_000)))
    };
    let row = |one: &Value| {
        vec![
            html! { (text(&one["model"])) @if !one["target"].is_null() && one["target"] != one["model"] { ", target " (text(&one["target"])) } },
            html! { span class=(if one["outcome"] == "served" { "good" } else { "bad" }) { (base::format::attempt_outcome(&text(&one["outcome"]))) } " " (text(&one["status"])) },
            html! { (took(one["wait_us"].as_u64().unwrap_or(0))) },
            amounts(&one["reserved"]),
            amounts(&one["charged"]),
            html! { @if one["price"].is_null() { "–" } @else { (per_million(one, "input_nano_usd_per_1k")) " input, " (per_million(one, "output_nano_usd_per_1k")) " output" } },
        ]
    };
    let rows: Vec<Vec<Markup>> = entries(story, "tries").map(row).collect();
    table(
        &["Model", "Result", "Queue time", "Reserved", "Charged", "Price per million tokens"],
        story,
        &rows,
        &html! {},
    )
}

fn shares(story: &Value, list: &str) -> Markup {
    let row = |one: &Value| {
        let of = ["user", "team"].into_iter().filter_map(|field| one[field].as_str()).collect::<Vec<_>>().join(", ");
        vec![
            html! { @if one["key"].is_null() { "all others" } @else { (text(&one["key"])) " " span.small { (of) } } },
            html! { (count(one["requests"].as_u64().unwrap_or(0))) },
            html! { (text(&one["in_words"])) " (" (text(&one["percent"])) "%)" },
        ]
    };
    table(
        &["Key", "Requests", "Share of the limit"],
        story,
        &entries(story, list).map(row).collect::<Vec<_>>(),
        &html! {},
    )
}

/// Renders the form that looks up the explanation of a request by ID or time.
pub(crate) fn search(page: &str, id: Option<&str>) -> Markup {
    html! {
        form.row method="get" action=(page) data-plain {
            label { "Request ID or time" input name="why" placeholder="req_… or yesterday at 14:10" value=[id]; }
            button { "Explain" }
        }
    }
}
