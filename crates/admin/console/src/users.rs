//! The Users and keys page: lists of keys, users and teams, with forms to create them.

use crate::admin::url_segment;
use crate::chart::gauge;
use crate::formatting::{amount, quota_title, rate_limits, text, time};
use crate::layout::{Page, entries, field, form, table};
use crate::overview::quota_amounts;
use crate::view::View;
use maud::{Markup, html};
use serde_json::Value;

/// The lists, each with its query parameter value, its title and the scope type of its rows.
const LISTS: [(&str, &str, &str); 3] =
    [("keys", "Keys", "key"), ("users", "Users", "user"), ("teams", "Teams", "team")];

pub(crate) async fn page(view: &View) -> Page {
    let shown = view.param("show").and_then(|name| LISTS.iter().find(|list| list.0 == name)).unwrap_or(&LISTS[0]);
    let (list, title, kind) = *shown;
    let asked = |name: &str| view.param(name).map(|value| format!("{name}={}", url_segment(value)));
    let query: Vec<String> = ["after", "find"].into_iter().filter_map(asked).collect();
    let mut found = view.admin.get(&format!("/{list}?used=true&{}", query.join("&"))).await;
    // The name filter does not match IDs or email addresses, so try a direct lookup.
    if let (Some(name), Some([])) = (view.param("find"), found[list].as_array().map(Vec::as_slice))
        && let Ok(one) = view.admin.fetch(&format!("/{list}/{}", url_segment(name))).await
    {
        found = serde_json::json!({ list: [one] });
    }
    let rows: Vec<Vec<Markup>> = entries(&found, list).map(|one| row(kind, one)).collect();
    let head: &[&str] = match kind {
        "key" => &["Name", "Owner", "Limits", "Last used", "Expires"],
        "user" => &["Name", "Email", "Team", "Role", "Limits"],
        _ => &["Name", "Limits", "Created"],
    };
    let empty = match view.param("find") {
        Some(name) => html! { "No name contains " (name) "." },
        None => html! { "No " (list) " yet. Create one below." },
    };
    let may_make = !(view.is_read_only() || view.is_lead() && kind == "team");
    let live = html! {
        div.tabs role="group" aria-label="Lists" { @for (other, title, _) in LISTS {
            a href=(format!("/console/people?show={other}")) aria-current=[(other == list).then_some("true")] { (title) }
        } }
        form.row method="get" action="/console/people" data-plain role="search" {
            input type="hidden" name="show" value=(list);
            label { "Filter by name or ID" input name="find" value=(view.param("find").unwrap_or_default()); }
            button { "Search" }
            @if may_make { a.button href="#new" { "New " (kind) } }
        }
        (table(head, &found, &rows, &empty))
        @if let Some(next) = found["next"].as_str() { p { a href=(view.url_with(&[("after", next)])) { "More " (title.to_lowercase()) } } }
    };
    Page::new("Users and keys", live).with_static(html! { @if may_make { (new(view, kind)) } }).refresh_every(0)
}

fn row(kind: &str, one: &Value) -> Vec<Markup> {
    let scope = format!("{kind}:{}", text(&one["id"]));
    let name = html! {
        a href=(format!("/console/people/{}", url_segment(&scope))) { (text(&one["name"])) }
        @if !one["suspended_at"].is_null() { " " span.badge.warn { "suspended" } }
    };
    let said = |field: &str| html! { (text(&one[field])) };
    match kind {
        "key" => {
            let end = if one["revoked_at"].is_null() {
                time(&one["expires_at"])
            } else {
                html! { "revoked" }
            };
            let owners: Vec<&str> = ["user", "team"].iter().filter_map(|field| one[field].as_str()).collect();
            vec![
                html! { (name) div { code.quiet { (text(&one["prefix"])) "…" } } },
                html! { @if owners.is_empty() { "–" } @else { (owners.join(", ")) } },
                limits(one),
                said("last_used_on"),
                end,
            ]
        }
        "user" => {
            let role = html! { (text(&one["role"]).replace('_', " ")) };
            vec![name, said("email"), said("team"), role, limits(one)]
        }
        _ => vec![name, limits(one), time(&one["created_at"])],
    }
}

/// Shows the most used quota and the rate limits of a key, user or team.
fn limits(one: &Value) -> Markup {
    let quota = &one["fullest_quota"];
    let rates = rate_limits(|name| one[name].as_u64());
    let (used, held, most) = quota_amounts(quota);
    let name = text(&quota["quota"]);
    html! {
        @if quota.is_null() && rates.is_none() { "–" }
        @if !quota.is_null() {
            (gauge(used, held, most))
            span.small { (amount(&name, used.saturating_add(held))) " of " (amount(&name, most)) ", " (quota_title(quota)) }
        }
        @if let Some(rates) = rates { div.small { (rates) } }
    }
}

fn new(view: &View, kind: &str) -> Markup {
    let limits = html! {
        (field("Tokens per day", "tokens_per_day:count", "no limit"))
        (field("Monthly budget ($)", "budget_nano_usd:dollars", "no limit"))
    };
    let (call, title, fields) = match kind {
        "key" => (
            "post /keys",
            "New key",
            html! {
                (field("Name", "name", "search-prod"))
                (field("Team", "team", "none"))
                (field("User", "user", "none"))
                (limits)
                (field("Allowed models (comma-separated)", "models:texts", "all"))
                (field("Expires after (days)", "expires_in_s:days", "never"))
            },
        ),
        "user" => (
            "post /users",
            "New user",
            html! {
                (field("Name", "name", "ann"))
                (field("Email", "email", "ann@example.com"))
                (field("Team", "team", "none"))
                (limits)
            },
        ),
        _ => ("post /teams", "New team", html! { (field("Name", "name", "search")) (limits) }),
    };
    html! { section #new { h2 { (title) } (form(view, call, &html! { div.fields { (fields) } button.main { "Create " (kind) } })) } }
}
