//! *People and keys*: who there is, and how somebody new gets in.

use crate::admin::part;
use crate::chart::level;
use crate::frame::{Page, entries, field, form, table};
use crate::now::taken;
use crate::view::View;
use crate::written::{amount, quota_title, text, time};
use maud::{Markup, html};
use serde_json::Value;

/// The lists, by the parameter that chooses one, with the name of a row's scope.
const LISTS: [(&str, &str, &str); 3] =
    [("keys", "Keys", "key"), ("users", "People", "user"), ("teams", "Teams", "team")];

pub(crate) async fn page(view: &View) -> Page {
    let shown = view.asked("show").and_then(|name| LISTS.iter().find(|list| list.0 == name)).unwrap_or(&LISTS[0]);
    let (list, title, kind) = *shown;
    let asked = |name: &str| view.asked(name).map(|value| format!("{name}={}", part(value)));
    let query: Vec<String> = ["after", "find"].into_iter().filter_map(asked).collect();
    let mut found = view.admin.get(&format!("/{list}?used=true&{}", query.join("&"))).await;
    // An id or an address is no part of a name.
    if let (Some(name), Some([])) = (view.asked("find"), found[list].as_array().map(Vec::as_slice))
        && let Ok(one) = view.admin.see(&format!("/{list}/{}", part(name))).await
    {
        found = serde_json::json!({ list: [one] });
    }
    let rows: Vec<Vec<Markup>> = entries(&found, list).map(|one| row(kind, one)).collect();
    let head: &[&str] = match kind {
        "key" => &["Name", "Whose", "Nearest limit", "Last used", "Ends"],
        "user" => &["Name", "Mail", "Team", "Role", "Nearest limit"],
        _ => &["Name", "Nearest limit", "Made"],
    };
    let empty = match view.asked("find") {
        Some(name) => html! { "No name here has " (name) " in it." },
        None => html! { "There is none yet. Make the first one below." },
    };
    let may_make = !(view.only_looks() || view.is_lead() && kind == "team");
    let live = html! {
        div.tabs role="group" aria-label="What is listed" { @for (other, title, _) in LISTS {
            a href=(format!("/console/people?show={other}")) aria-current=[(other == list).then_some("true")] { (title) }
        } }
        form.row method="get" action="/console/people" data-plain role="search" {
            input type="hidden" name="show" value=(list);
            label { "Part of a name, or an id" input name="find" value=(view.asked("find").unwrap_or_default()); }
            button { "Find" }
            @if may_make { a.button href="#new" { "New " (if kind == "user" { "person" } else { kind }) } }
        }
        (table(head, &found, &rows, &empty))
        @if let Some(next) = found["next"].as_str() { p { a href=(view.with(&[("after", next)])) { "More " (title.to_lowercase()) } } }
    };
    Page::new("People and keys", live).with(html! { @if may_make { (new(view, kind)) } }).every(0)
}

fn row(kind: &str, one: &Value) -> Vec<Markup> {
    let scope = format!("{kind}:{}", text(&one["id"]));
    let name = html! {
        a href=(format!("/console/people/{}", part(&scope))) { (text(&one["name"])) }
        @if !one["suspended_at"].is_null() { " " span.badge.warn { "suspended" } }
    };
    let said = |field: &str| html! { (text(&one[field])) };
    match kind {
        "key" => {
            let end = if one["revoked_at"].is_null() {
                time(&one["expires_at"])
            } else {
                html! { "ended" }
            };
            let owners: Vec<&str> = ["user", "team"].iter().filter_map(|field| one[field].as_str()).collect();
            vec![
                html! { (name) div { code.quiet { (text(&one["prefix"])) "…" } } },
                html! { @if owners.is_empty() { "–" } @else { (owners.join(", ")) } },
                nearest(&one["fullest_quota"]),
                said("last_used_on"),
                end,
            ]
        }
        "user" => {
            let role = html! { (text(&one["role"]).replace('_', " ")) };
            vec![name, said("email"), said("team"), role, nearest(&one["fullest_quota"])]
        }
        _ => vec![name, nearest(&one["fullest_quota"]), time(&one["created_at"])],
    }
}

/// The quota of which least is left.
fn nearest(quota: &Value) -> Markup {
    let ((used, held, most), name) = (taken(quota), text(&quota["quota"]));
    html! { @if quota.is_null() { "–" } @else {
        (level(used, held, most))
        span.small { (amount(&name, used.saturating_add(held))) " of " (amount(&name, most)) ", " (quota_title(quota)) }
    } }
}

fn new(view: &View, kind: &str) -> Markup {
    let limits = html! {
        (field("Tokens a day", "tokens_per_day:count", "no limit"))
        (field("Dollars a month", "budget_nano_usd:dollars", "no limit"))
    };
    let (call, title, fields) = match kind {
        "key" => (
            "post /keys",
            "New key",
            html! {
                (field("Name", "name", "search-prod"))
                (field("Team", "team", "nobody's"))
                (field("Person", "user", "nobody's"))
                (limits)
                (field("Models, with commas", "models:texts", "all"))
                (field("Ends after days", "expires_in_s:days", "never"))
            },
        ),
        "user" => (
            "post /users",
            "New person",
            html! {
                (field("Name", "name", "ann"))
                (field("Mail", "email", "ann@example.com"))
                (field("Team", "team", "none"))
                (limits)
            },
        ),
        _ => ("post /teams", "New team", html! { (field("Name", "name", "search")) (limits) }),
    };
    html! { section #new { h2 { (title) } (form(view, call, &html! { div.fields { (fields) } button.main { "Make it" } })) } }
}
