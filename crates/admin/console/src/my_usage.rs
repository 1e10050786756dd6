//! The My usage page: the user's usage and remaining limits, available models and their prices, and the user's own
//! keys.

use crate::admin::url_segment;
use crate::explanation;
use crate::formatting::{cost, count, rate_limits, text, time};
use crate::layout::{Page, button, entries, field, form, table};
use crate::outcomes;
use crate::scope_page::quota_gauges;
use crate::view::View;
use http::Method;
use maud::{Markup, html};
use serde_json::{Value, json};

pub(crate) async fn page(view: &View) -> Page {
    if let Some(asked) = view.param("why") {
        return explanation_page(view, asked).await;
    }
    let me = view.admin.get("/me").await;
    let makes_keys = me["makes_keys"] == true;
    let keys = if makes_keys { view.admin.get("/me/keys").await } else { Value::Null };
    let said = |name: &str| me[name].as_str().map(str::to_owned);
    let live = html! {
        p.quiet { @if let Some(user) = said("user") { "Signed in as " (user) ". " }
            @if let Some(team) = said("team") { "Your requests are charged to team " strong { (team) } "." } }
        @if me["admin"] == true { p { "The admin key has no limits." } }
        @for (of, title) in [("key", "This key"), ("user", "All your keys combined"), ("team", "Your team")] {
            @let limits: Vec<&Value> = entries(&me, "limits").filter(|limit| limit["whose"]["of"] == of).collect();
            @let quotas: Vec<&Value> = limits.iter().copied().filter(|limit| limit["quota"].is_string()).collect();
            @let rates = rate_limits(|name| limits.iter().find(|limit| limit["limit_of"] == name)?["limit"].as_u64());
            @if !limits.is_empty() { h2 { (title) } }
            @if let Some(rates) = rates { p { "Rate limits: " (rates) } }
            @if !quotas.is_empty() { (quota_gauges(&json!({ "quotas": quotas }))) }
        }
        @if me["admin"] != true { h2 { "Usage this month" } (usage_summary(&me["used"])) }
        @if makes_keys { h2 { "Your keys" } (own_keys(view, &keys)) }
        h2 { "Available models" } (models(&me))
    };
    Page::new("My usage", live).with_static(html! { section { h2 { "Explain a rejected or slow request" } (explanation::search("/console/me", None)) } (teams(view, &me)) @if makes_keys { (new_key(view, &keys)) } }).refresh_every(10)
}

/// Explains one of the user's own requests. A team lead can also look up the team's requests by ID.
async fn explanation_page(view: &View, asked: &str) -> Page {
    let path = match asked.contains("req_") {
        true if view.is_lead() => format!("/why?id={}", url_segment(asked)),
        true => format!("/me/why?id={}", url_segment(asked)),
        false => format!("/me/why?at={}", url_segment(asked)),
    };
    let live = match view.admin.call(Method::GET, &path, None).await {
        Ok(told) => explanation::render(&told),
        Err(refused) => html! { p.trouble { (refused.message) } },
    };
    Page::new("Request details", live).with_header(explanation::search("/console/me", Some(asked))).refresh_every(0)
}

fn usage_summary(used: &Value) -> Markup {
    let rows: Vec<Vec<Markup>> = entries(used, "models")
        .map(|one| {
            let cells = vec![
                html! { (one["model"].as_str().filter(|name| !name.is_empty()).unwrap_or("(none)")) },
                html! { (cost(one["cost_nano_usd"].as_i64().unwrap_or(0))) },
                html! { (count(one["charged_tokens"].as_u64().unwrap_or(0))) },
                html! { (count(one["calls"].as_u64().unwrap_or(0))) },
            ];
            outcomes::row(cells, one)
        })
        .collect();
    table(&outcomes::head(&["Model", "Cost", "Tokens", "Requests"]), used, &rows, &html! { "Nothing yet." })
}

fn own_keys(view: &View, keys: &Value) -> Markup {
    let rows: Vec<Vec<Markup>> = entries(keys, "keys").map(|key| {
        let address = format!("/me/keys/{}", text(&key["id"]));
        vec![
            html! { (text(&key["name"])) @if !key["suspended_at"].is_null() { " " span.badge.warn { "suspended" } } },
            html! { code { (text(&key["prefix"])) "…" } },
            time(&key["created_at"]),
            time(&key["expires_at"]),
            html! { div.row { (button(view, &format!("post {address}/rotate"), &[], "Rotate key")) (button(view, &format!("delete {address}"), &[], "Revoke key")) } },
        ]
    }).collect();
    table(&["Name", "Prefix", "Created", "Expires", ""], keys, &rows, &html! { "You have no keys yet." })
}

fn new_key(view: &View, keys: &Value) -> Markup {
    let had = entries(keys, "keys").count() as u64;
    let most = keys["most"].as_u64().unwrap_or(0);
    html! { section { h2 { "New key" }
        @if most == 0 { p.quiet { "Ask your team lead to create a key for you." } }
        @else if had >= most { p.quiet { "You have the maximum number of keys that your team allows. Revoke one first." } }
        @else { (form(view, "post /me/keys", &html! { div.fields {
            (field("Name", "name", "my-editor"))
            (field("Allowed models (comma-separated)", "models:texts", "all of the team's models"))
            (field("Expires after (days)", "expires_in_s:days", "never"))
        } button.main { "Create key" } })) }
    } }
}

fn models(me: &Value) -> Markup {
    let price = |model: &Value, name: &str| {
        model[name].as_str().map_or_else(|| "unknown".to_owned(), |price| format!("${price}"))
    };
    let rows: Vec<Vec<Markup>> = entries(me, "models")
        .map(|model| {
            vec![
                html! { (text(&model["name"])) },
                html! { (price(model, "input_usd_per_million")) },
                html! { (price(model, "output_usd_per_million")) },
            ]
        })
        .collect();
    table(
        &["Model", "Input price per million tokens", "Output price per million tokens"],
        me,
        &rows,
        &html! { "None yet." },
    )
}

/// Renders the form with which a member of several teams chooses the team that pays.
fn teams(view: &View, me: &Value) -> Markup {
    let all: Vec<String> = entries(me, "teams").map(text).collect();
    html! { @if all.len() > 1 && me["makes_keys"] == true {
        section { h2 { "Billing team" } (form(view, "post /me/team", &html! { div.row {
            label { "Team" select name="team" { @for team in &all { option selected[me["team"] == **team] { (team) } } } }
            button { "Save" }
        } })) }
    } }
}
