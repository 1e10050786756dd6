//! The page of a key, user or team: its usage of each limit, and forms to change the limits.

use crate::admin::{ConsoleError, url_segment};
use crate::chart::gauge;
use crate::confirmation::{LISTS, recent_requests};
use crate::formatting::{amount, quota_name, quota_title, rate_limits, text, time};
use crate::layout::{Page, button, entries, field, form};
use crate::overview::quota_amounts;
use crate::view::View;
use maud::{Markup, html};
use serde_json::Value;
use store::identity::{Dollars, LIMITS, Role};

pub(crate) async fn page(view: &View, scope: &str) -> Result<Page, ConsoleError> {
    let found = scope.split_once(':').and_then(|(kind, which)| {
        LISTS.iter().find(|list| list.0 == kind).map(|(kind, list, _)| (*kind, *list, which))
    });
    let (kind, list, which) = found.ok_or_else(|| ConsoleError::not_found("There is no such key, user or team."))?;
    let one = view.admin.fetch(&format!("/{list}/{}", url_segment(which))).await?;
    let id = text(&one["id"]);
    let address = format!("/{list}/{id}");
    let quotas_path = format!("/quotas/{kind}:{id}");
    let (quotas, lately, profiles) = tokio::join!(
        view.admin.get(&quotas_path),
        recent_requests(&view.admin, kind, &id),
        view.admin.get("/profiles")
    );
    let is_over = !one["revoked_at"].is_null() || !one["removed_at"].is_null();
    let is_out = !one["suspended_at"].is_null();
    let live = html! {
        p.quiet { (scope_summary(kind, &one)) }
        p { (text(&lately.map_or(Value::Null, Value::from))) " requests in the last hour. "
            @if kind == "key" && view.offers_page("requests") { a href=(format!("/console/requests?key={id}")) { "View logs" } } }
        @if is_over { p.trouble { "This " (kind) " was permanently " (if kind == "key" { "revoked" } else { "deleted" }) "." } }
        @else if is_out { p.trouble { "This " (kind) " is suspended. All of its requests are rejected." } }
        h2 { "Limits" }
        @if let Some(rates) = rate_limits(|name| one[name].as_u64()) { p { "Rate limits: " (rates) } }
        (quota_gauges(&quotas))
        @for note in entries(&quotas, "notes") { p.trouble { (text(note)) } }
    };
    let is_fixed = is_over || view.is_read_only() || view.is_lead() && kind == "team";
    let cache = crate::cache::section(view, kind, &id).await;
    let still = html! { @if !is_fixed {
        section { h2 { "Change a limit" } (limit_forms(view, &address, &one)) (profile(view, &address, &one, &profiles))
            @if entries(&quotas, "quotas").any(|quota| text(&quota["quota"]).contains("nano_usd")) { (increase_form(view, kind, &id)) }
            (model_budget_form(view, kind, &id))
        }
        (settings(view, kind, &address, &one, &profiles))
        (cache)
        section { h2 { "Manage access" } div.row {
            @if kind == "key" {
                (button(view, &format!("post {address}/rotate"), &[], "Rotate key"))
                p.quiet { "The current secret keeps working for one day." }
            }
            (button(view, &format!("patch {address}"), &[("suspended:json", if is_out { "false" } else { "true" })],
                &format!("{} {kind}", if is_out { "Resume" } else { "Suspend" })))
            (button(view, &format!("delete {address}"), &[("_then", "/console/people")], &format!("{} {kind}", if kind == "key" { "Revoke" } else { "Delete" })))
            @if kind == "user" && view.is_root() { (button(view, &format!("post {address}/forget"), &[], "Delete user and erase personal data")) }
        } }
    } };
    // Refresh less often, because each refresh aggregates the last hour's usage.
    Ok(Page::new(&text(&one["name"]), live).with_static(still).refresh_every(10))
}

fn scope_summary(kind: &str, one: &Value) -> Markup {
    let owned = ["team", "user", "email"].into_iter().filter(|field| one[*field].is_string());
    html! {
        @match kind { "key" => { "API key " code { (text(&one["prefix"])) "…" } }, "user" => "User", _ => "Team" }
        @if one["profile"].is_string() { ", profile " (text(&one["profile"])) }
        @for field in owned { ", " (field) " " (text(&one[field])) }
        ", created " (time(&one["created_at"]))
        @if one["expires_at"].is_string() { ", expires " (time(&one["expires_at"])) }
    }
}

/// Renders gauges of the used, reserved and remaining amounts of each quota.
pub(crate) fn quota_gauges(quotas: &Value) -> Markup {
    let all: Vec<&Value> = entries(quotas, "quotas").chain(entries(quotas, "model_quotas")).collect();
    html! {
        @if quotas.is_null() { p.quiet { "Usage is unavailable right now." } }
        @else if all.is_empty() { p.quiet { "No budgets or quotas are set." } }
        ul.levels { @for quota in all {
            @let name = text(&quota["quota"]);
            @let (used, held, most) = quota_amounts(quota);
            li {
                strong { (quota_title(quota)) }
                (gauge(used, held, most))
                span { (amount(&name, used)) " used, " (amount(&name, held)) " reserved by running requests, "
                    (amount(&name, most.saturating_sub(used).saturating_sub(held))) " left of " (amount(&name, most)) }
                span.small { "resets " (time(&quota["resets_at"])) }
                @if quota["spent_at_this_pace"].is_string() { span.small.warn { "at the current rate, exhausted by " (time(&quota["spent_at_this_pace"])) } }
                @if quota["extra"].is_object() {
                    span.small { (amount(&name, quota["extra"]["amount"].as_u64().unwrap_or(0))) " of the limit is temporary, until " (time(&quota["extra"]["until"])) }
                }
            }
        } }
    }
}

/// Renders a form for each limit that is set, and a form that adds a limit from a list.
fn limit_forms(view: &View, address: &str, one: &Value) -> Markup {
    let set = LIMITS.iter().filter_map(|row| Some((row.name, one[row.name].as_u64().filter(|limit| *limit > 0)?)));
    let call = format!("patch {address}");
    let typed = |name: &str, limit: u64| {
        if name.contains("nano_usd") { Dollars(limit).to_string() } else { limit.to_string() }
    };
    html! {
        @for (name, limit) in set {
            (form(view, &call, &html! { div.row {
                input type="hidden" name="_name" value=(name);
                label { (limit_name(name)) input name="_value" inputmode="decimal" value=(typed(name, limit)); }
                button { "Save limit" }
            } }))
        }
        (form(view, &call, &html! { div.row {
            label { "New limit" select name="_name" { @for row in COMMON_LIMITS { option value=(row) { (limit_name(row)) } } } }
            label { "Value" input name="_value" inputmode="decimal" placeholder="0 for no limit" required; }
            button { "Add limit" }
        } }))
    }
}

/// Renders the form for a temporary budget increase.
fn increase_form(view: &View, kind: &str, id: &str) -> Markup {
    form(
        view,
        &format!("put /quotas/{kind}:{id}/extra"),
        &html! { div.row {
            label { "Temporary increase ($)" input name="amount:dollars" inputmode="decimal" placeholder="50" required; }
            label { "Until" input name="until" placeholder="monday, or 2026-12-28" required; }
            button { "Increase budget" }
        } },
    )
}

/// Renders the form that sets a budget for one model or a group of models.
fn model_budget_form(view: &View, kind: &str, id: &str) -> Markup {
    form(
        view,
        &format!("put /quotas/{kind}:{id}"),
        &html! { div.row {
            label { "Budget for specific models" input name="models:texts" placeholder="claude-opus-*, gpt-5" required; }
            label { "Monthly budget ($)" input name="budget_nano_usd:dollars" inputmode="decimal" placeholder="0 for no limit" required; }
            button { "Set model budget" }
        } },
    )
}

/// Renders the settings that are specific to the scope type: a key's end users, a user's role or a team's member
/// settings.
fn settings(view: &View, kind: &str, address: &str, one: &Value, profiles: &Value) -> Markup {
    let choice = |label: &str, name: &str| {
        html! { label { (label) select name=(format!("{name}:json")) {
            option value="null" { "none" }
            @for profile in entries(profiles, "profiles") {
                option value=(profile["name"]) selected[one[name] == profile["name"]] { (text(&profile["name"])) }
            }
        } } }
    };
    let (title, fields) = match kind {
        "key" if one["user"].is_null() => (
            "End users of this key",
            html! {
                label { "Identified by a header, or by the user field" input name="people_by" value=[one["people_by"].as_str()] placeholder="X-OpenWebUI-User-Email"; }
                (choice("Profile for each end user", "people_profile"))
            },
        ),
        "user" if !view.is_lead() => (
            "Role",
            html! { label { "Role" select name="role" {
                @for role in Role::ALL.map(Role::as_str) { option value=(role) selected[one["role"] == role] { (role.replace('_', " ")) } }
            } } },
        ),
        "team" => (
            "Member keys",
            html! {
                (choice("Profile", "member_profile"))
                (field("Allowed models", "member_models:texts", &text(&one["member_models"])))
                (field("Priority", "member_priority:count", &text(&one["member_priority"])))
                (field("Keys per member", "member_keys:count", &text(&one["member_keys"])))
                (field("Allowed regions", "regions:texts", &text(&one["regions"])))
            },
        ),
        _ => return html! {},
    };
    let call = format!("patch {address}");
    html! { section { h2 { (title) } (form(view, &call, &html! { div.row { (fields) button { "Save" } } }))
        @if !one["regions"][0].is_null() { (button(view, &call, &[("regions:json", "[]")], "Allow all regions")) }
    } }
}

/// Renders the form for choosing a limit profile, if any profiles exist.
fn profile(view: &View, address: &str, one: &Value, profiles: &Value) -> Markup {
    let names: Vec<&Value> = entries(profiles, "profiles").map(|profile| &profile["name"]).collect();
    html! { @if !names.is_empty() {
        (form(view, &format!("patch {address}"), &html! { div.row {
            label { "Limit profile" select name="profile:json" {
                option value="null" { "none" }
                @for name in names { option value=(name) selected[one["profile"] == *name] { (text(name)) } }
            } }
            button { "Apply profile" }
        } }))
    } }
}

/// The most commonly used limits. The CLI supports all limits.
const COMMON_LIMITS: [&str; 10] = [
    "tokens_per_day",
    "budget_nano_usd",
    "budget_day_nano_usd",
    "tokens_per_month",
    "requests_per_day",
    "rpm",
    "tpm",
    "concurrency",
    "session_budget_nano_usd",
    "budget_total_nano_usd",
];

fn limit_name(name: &str) -> String {
    match name {
        "rpm" => "requests per minute".to_owned(),
        "rps" => "requests per second".to_owned(),
        "tpm" => "tokens per minute".to_owned(),
        "concurrency" => "concurrent requests".to_owned(),
        other if other.contains("nano_usd") => format!("{}, in dollars", quota_name(other)),
        other => quota_name(other),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_listed_limit_is_known() {
        assert!(COMMON_LIMITS.iter().all(|name| LIMITS.iter().any(|row| row.name == *name)));
    }
}
