//! A key, a person or a team: what it has used of each limit, and that limit where it can be changed.

use crate::admin::{Refused, part};
use crate::chart::level;
use crate::frame::{Page, button, entries, field, form};
use crate::now::taken;
use crate::question::{LISTS, used_lately};
use crate::view::View;
use crate::written::{amount, quota_name, quota_title, text, time};
use maud::{Markup, html};
use serde_json::Value;
use store::identity::{Dollars, LIMITS, Role};

pub(crate) async fn page(view: &View, scope: &str) -> Result<Page, Refused> {
    let found = scope.split_once(':').and_then(|(kind, which)| {
        LISTS.iter().find(|list| list.0 == kind).map(|(kind, list, _)| (*kind, *list, which))
    });
    let (kind, list, which) = found.ok_or_else(|| Refused::not_found("There is no such key, person or team."))?;
    let one = view.admin.see(&format!("/{list}/{}", part(which))).await?;
    let id = text(&one["id"]);
    let address = format!("/{list}/{id}");
    let quotas_path = format!("/quotas/{kind}:{id}");
    let (quotas, lately, profiles) =
        tokio::join!(view.admin.get(&quotas_path), used_lately(&view.admin, kind, &id), view.admin.get("/profiles"));
    let is_over = !one["revoked_at"].is_null() || !one["removed_at"].is_null();
    let is_out = !one["suspended_at"].is_null();
    let live = html! {
        p.quiet { (said_of(kind, &one)) }
        p { (text(&lately.map_or(Value::Null, Value::from))) " calls in the last hour. "
            @if kind == "key" && view.offers("requests") { a href=(format!("/console/requests?key={id}")) { "See them" } } }
        @if is_over { p.trouble { "It has ended, for ever: make a new one." } }
        @else if is_out { p.trouble { "It is suspended: all its requests are refused." } }
        h2 { "Limits" }
        (levels(&quotas))
        @for note in entries(&quotas, "notes") { p.trouble { (text(note)) } }
    };
    let is_fixed = is_over || view.only_looks() || view.is_lead() && kind == "team";
    let cache = crate::cache::section(view, kind, &id).await;
    let still = html! { @if !is_fixed {
        section { h2 { "Change a limit" } (changes(view, &address, &one)) (profile(view, &address, &one, &profiles))
            @if entries(&quotas, "quotas").any(|quota| text(&quota["quota"]).contains("nano_usd")) { (extra(view, kind, &id)) }
            (for_models(view, kind, &id))
        }
        (settings(view, kind, &address, &one, &profiles))
        (cache)
        section { h2 { "End or renew" } div.row {
            @if kind == "key" {
                (button(view, &format!("post {address}/rotate"), &[], "Renew its secret"))
                p.quiet { "The present secret stays good for a day." }
            }
            (button(view, &format!("patch {address}"), &[("suspended:json", if is_out { "false" } else { "true" })],
                if is_out { "Let it in again" } else { "Suspend it" }))
            (button(view, &format!("delete {address}"), &[("_then", "/console/people")], "End it for ever"))
            @if kind == "user" && view.is_root() { (button(view, &format!("post {address}/forget"), &[], "End and forget")) }
        } }
    } };
    // It sums up the last hour each time.
    Ok(Page::new(&text(&one["name"]), live).with(still).every(10))
}

fn said_of(kind: &str, one: &Value) -> Markup {
    let owned = ["team", "user", "email"].into_iter().filter(|field| one[*field].is_string());
    html! {
        @match kind { "key" => { "A key, " code { (text(&one["prefix"])) "…" } }, "user" => "A person", _ => "A team" }
        @if one["profile"].is_string() { ", limits of the profile " (text(&one["profile"])) }
        @for field in owned { ", " (if field == "user" { "person" } else { field }) " " (text(&one[field])) }
        ", made " (time(&one["created_at"]))
        @if one["expires_at"].is_string() { ", ends " (time(&one["expires_at"])) }
    }
}

/// Bars of what is used, held and left.
pub(crate) fn levels(quotas: &Value) -> Markup {
    let all: Vec<&Value> = entries(quotas, "quotas").chain(entries(quotas, "model_quotas")).collect();
    html! {
        @if quotas.is_null() { p.quiet { "What is used is unknown for now." } }
        @else if all.is_empty() { p.quiet { "No limit by the hour, day, week or month: set one below." } }
        ul.levels { @for quota in all {
            @let name = text(&quota["quota"]);
            @let (used, held, most) = taken(quota);
            li {
                strong { (quota_title(quota)) }
                (level(used, held, most))
                span { (amount(&name, used)) " used, " (amount(&name, held)) " held by running requests, "
                    (amount(&name, most.saturating_sub(used).saturating_sub(held))) " left of " (amount(&name, most)) }
                span.small { "begins anew " (time(&quota["resets_at"])) }
                @if quota["spent_at_this_pace"].is_string() { span.small.warn { "at this pace it is spent by " (time(&quota["spent_at_this_pace"])) } }
                @if quota["extra"].is_object() {
                    span.small { (amount(&name, quota["extra"]["amount"].as_u64().unwrap_or(0))) " of it until " (time(&quota["extra"]["until"])) }
                }
            }
        } }
    }
}

/// Every limit that is set has its field; the others are chosen from a list.
fn changes(view: &View, address: &str, one: &Value) -> Markup {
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
                button { "Change" }
            } }))
        }
        (form(view, &call, &html! { div.row {
            label { "Another limit" select name="_name" { @for row in LISTED { option value=(row) { (limit_name(row)) } } } }
            label { "At most" input name="_value" inputmode="decimal" placeholder="0 is no limit" required; }
            button { "Set" }
        } }))
    }
}

/// More money for a while.
fn extra(view: &View, kind: &str, id: &str) -> Markup {
    form(
        view,
        &format!("put /quotas/{kind}:{id}/extra"),
        &html! { div.row {
            label { "Dollars more" input name="amount:dollars" inputmode="decimal" placeholder="50" required; }
            label { "Until" input name="until" placeholder="monday, or 2026-12-28" required; }
            button { "Give it for a while" }
        } },
    )
}

/// A budget for one model, or for a group of them.
fn for_models(view: &View, kind: &str, id: &str) -> Markup {
    form(
        view,
        &format!("put /quotas/{kind}:{id}"),
        &html! { div.row {
            label { "For these models alone" input name="models:texts" placeholder="claude-opus-*, gpt-5" required; }
            label { "Dollars a month" input name="budget_nano_usd:dollars" inputmode="decimal" placeholder="0 is no limit" required; }
            button { "Limit them" }
        } },
    )
}

/// What only a key, a person or a team has: people behind it, a role, what its members get.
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
            "People behind this key",
            html! {
                label { "Named by a header, or by user" input name="people_by" value=[one["people_by"].as_str()] placeholder="X-OpenWebUI-User-Email"; }
                (choice("Each gets the profile", "people_profile"))
            },
        ),
        "user" if !view.is_lead() => (
            "Role",
            html! { label { "May do what a" select name="role" {
                @for role in Role::ALL.map(Role::as_str) { option value=(role) selected[one["role"] == role] { (role.replace('_', " ")) " may" } }
            } } },
        ),
        "team" => (
            "Keys of its members",
            html! {
                (choice("Get the profile", "member_profile"))
                (field("May ask the models", "member_models:texts", &text(&one["member_models"])))
                (field("Have the priority", "member_priority:count", &text(&one["member_priority"])))
                (field("Each may make", "member_keys:count", &text(&one["member_keys"])))
                (field("Stay in the regions", "regions:texts", &text(&one["regions"])))
            },
        ),
        _ => return html! {},
    };
    let call = format!("patch {address}");
    html! { section { h2 { (title) } (form(view, &call, &html! { div.row { (fields) button { "Save" } } }))
        @if !one["regions"][0].is_null() { (button(view, &call, &[("regions:json", "[]")], "Let it go to any region")) }
    } }
}

/// The profiles to choose from, where there are any.
fn profile(view: &View, address: &str, one: &Value, profiles: &Value) -> Markup {
    let names: Vec<&Value> = entries(profiles, "profiles").map(|profile| &profile["name"]).collect();
    html! { @if !names.is_empty() {
        (form(view, &format!("patch {address}"), &html! { div.row {
            label { "Limits of a profile" select name="profile:json" {
                option value="null" { "none" }
                @for name in names { option value=(name) selected[one["profile"] == *name] { (text(name)) } }
            } }
            button { "Take them" }
        } }))
    } }
}

/// The limits that most people set; the command line has them all.
const LISTED: [&str; 10] = [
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
        "concurrency" => "requests at once".to_owned(),
        other if other.contains("nano_usd") => format!("{}, in dollars", quota_name(other)),
        other => quota_name(other),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limits_of_the_list_are_known() {
        assert!(LISTED.iter().all(|name| LIMITS.iter().any(|row| row.name == *name)));
    }
}
