//! *Me*: what I used and what is left, which models I may ask and at which price, and my own keys.

use crate::admin::part;
use crate::frame::{Page, button, entries, field, form, table};
use crate::outcomes;
use crate::scope_page::levels;
use crate::story;
use crate::view::View;
use crate::written::{cost, count, text, time};
use http::Method;
use maud::{Markup, html};
use serde_json::{Value, json};

pub(crate) async fn page(view: &View) -> Page {
    if let Some(asked) = view.asked("why") {
        return why(view, asked).await;
    }
    let me = view.admin.get("/me").await;
    let makes_keys = me["makes_keys"] == true;
    let keys = if makes_keys { view.admin.get("/me/keys").await } else { Value::Null };
    let said = |name: &str| me[name].as_str().map(str::to_owned);
    let live = html! {
        p.quiet { @if let Some(user) = said("user") { (user) }
            @if let Some(team) = said("team") { ". The team " strong { (team) } " pays for what you ask." } }
        @if me["admin"] == true { p { "With the admin key nothing limits you." } }
        @for (of, title) in [("key", "This key"), ("user", "You, with all your keys"), ("team", "The whole team")] {
            @let limits: Vec<Value> = entries(&me, "limits").filter(|limit| limit["whose"]["of"] == of && limit["quota"].is_string()).cloned().collect();
            @if !limits.is_empty() { h2 { (title) } (levels(&json!({ "quotas": limits }))) }
        }
        @if me["admin"] != true { h2 { "Used this month" } (used(&me["used"])) }
        @if makes_keys { h2 { "Your keys" } (own_keys(view, &keys)) }
        h2 { "Models that you may ask" } (models(&me))
    };
    Page::new("Me", live).with(html! { section { h2 { "Why was a request refused, or slow?" } (story::search("/console/me", None)) } (teams(view, &me)) @if makes_keys { (new_key(view, &keys)) } }).every(10)
}

/// The story of a request of one's own; a lead sees those of the team by their ids.
async fn why(view: &View, asked: &str) -> Page {
    let path = match asked.contains("req_") {
        true if view.is_lead() => format!("/why?id={}", part(asked)),
        true => format!("/me/why?id={}", part(asked)),
        false => format!("/me/why?at={}", part(asked)),
    };
    let live = match view.admin.call(Method::GET, &path, None).await {
        Ok(told) => story::story(&told),
        Err(refused) => html! { p.trouble { (refused.message) } },
    };
    Page::new("What became of a request", live).below(story::search("/console/me", Some(asked))).every(0)
}

fn used(used: &Value) -> Markup {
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
    table(&outcomes::head(&["Model", "Cost", "Tokens", "Calls"]), used, &rows, &html! { "Nothing yet." })
}

fn own_keys(view: &View, keys: &Value) -> Markup {
    let rows: Vec<Vec<Markup>> = entries(keys, "keys").map(|key| {
        let address = format!("/me/keys/{}", text(&key["id"]));
        vec![
            html! { (text(&key["name"])) @if !key["suspended_at"].is_null() { " " span.badge.warn { "suspended" } } },
            html! { code { (text(&key["prefix"])) "…" } },
            time(&key["created_at"]),
            time(&key["expires_at"]),
            html! { div.row { (button(view, &format!("post {address}/rotate"), &[], "Renew")) (button(view, &format!("delete {address}"), &[], "End it")) } },
        ]
    }).collect();
    table(&["Name", "Begins with", "Made", "Ends", ""], keys, &rows, &html! { "You have none yet." })
}

fn new_key(view: &View, keys: &Value) -> Markup {
    let (had, most) = (entries(keys, "keys").count() as u64, keys["most"].as_u64().unwrap_or(0));
    html! { section { h2 { "New key" }
        @if most == 0 { p.quiet { "Keys are made by whoever leads your team." } }
        @else if had >= most { p.quiet { "You have as many as your team lets each member have: end one first." } }
        @else { (form(view, "post /me/keys", &html! { div.fields {
            (field("Name", "name", "my-editor"))
            (field("Models, with commas", "models:texts", "all that the team has"))
            (field("Ends after days", "expires_in_s:days", "never"))
        } button.main { "Make it" } })) }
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
    table(&["Model", "A million tokens in", "Out"], me, &rows, &html! { "None yet." })
}

/// Who is in several teams says which one pays.
fn teams(view: &View, me: &Value) -> Markup {
    let all: Vec<String> = entries(me, "teams").map(text).collect();
    html! { @if all.len() > 1 && me["makes_keys"] == true {
        section { h2 { "Who pays" } (form(view, "post /me/team", &html! { div.row {
            label { "Team" select name="team" { @for team in &all { option selected[me["team"] == **team] { (team) } } } }
            button { "Choose" }
        } })) }
    } }
}
