//! The page of a key, user or team: its usage of each limit, and forms to change the limits.

use crate::admin::ConsoleError;
use crate::chart::gauge;
use crate::confirmation::recent_requests;
use crate::formatting::{
    list_or_dash, or_dash, quota_amount, quota_name, quota_title, rate_limits, time, time_or_dash,
};
use crate::layout::{Page, button, field, form, items};
use crate::tenant::{Tenant, TenantKind};
use crate::tenant_dialog;
use crate::ui::{DangerZone, dialog_link};
use crate::view::View;
use admin_api::Limits;
use admin_api::access::profiles::{self, LimitProfile};
use admin_api::limits::quotas::{self, QuotaStatus};
use icondata_lu::LuPencil;
use maud::{Markup, html};
use serde_json::json;
use store::identity::{Dollars, LIMITS, Role};

pub(crate) async fn page(view: &View, kind: TenantKind, name: &str) -> Result<Page, ConsoleError> {
    let tenant = kind.fetch(&view.admin, name).await?;
    let kind = kind.name();
    let id = tenant.id();
    let address = format!("/{kind}s/{id}");
    let (quotas, requests, profiles) = tokio::join!(
        view.admin.fetch_optional(quotas::GET.request().at(tenant.scope())),
        recent_requests(&view.admin, kind, id),
        view.admin.fetch_optional(profiles::LIST.request())
    );
    let profiles = profiles.unwrap_or_default().profiles;
    let has_budget = items(quotas.as_ref(), |scope| &scope.quotas).iter().any(|quota| quota.quota.contains("nano_usd"));
    let is_removed = tenant.is_removed();
    let live = html! {
        p.quiet { (scope_summary(&tenant)) }
        p { (or_dash(requests)) " requests in the last hour. "
            @if kind == "key" && view.offers_page("logs") {
                a href=(format!("/console/logs?key={id}")) { "View logs" } }
            }
        @if is_removed { p.trouble { "This " (kind) " was permanently " (if kind == "key" { "revoked" } else { "deleted" }) "." } }
        @else if tenant.is_suspended() {
            p.trouble { "This " (kind) " is suspended. All of its requests are rejected." }
        }
        h2 { "Limits" }
        @if let Some(rates) = rate_limits(|name| tenant.limits().get(name)) { p { "Rate limits: " (rates) } }
        @if let Some(scope) = &quotas {
            (quota_gauges(&[&scope.quotas[..], &scope.model_quotas].concat(), "No budgets or quotas are set."))
            @for note in scope.notes.iter().flatten() { p.trouble { (note) } }
        } @else { (quota_gauges(&[], "Usage is unavailable right now.")) }
    };
    let is_fixed = is_removed || view.is_read_only() || view.is_lead() && kind == "team";
    let cache = crate::cache::section(view, kind, id).await;
    let static_part = html! { @if !is_fixed {
        section { h2 { "Change a limit" } (limit_forms(view, &address, tenant.limits())) (profile_form(view, &address, &tenant, &profiles))
            @if has_budget { (increase_form(view, kind, id)) }
            (model_budget_form(view, kind, id))
        }
        (settings_form(view, &address, &tenant, &profiles))
        (cache)
        (danger_zone(view, &address, &tenant))
    } };
    let is_editing = !is_fixed && view.is_dialog_open("edit");
    let dialog = if is_editing { Some(tenant_dialog::edit(view, &tenant).await) } else { None };
    let actions = html! { @if !is_fixed { (dialog_link(view, "edit", LuPencil, &format!("Edit {kind}"))) } };
    // Refresh less often, because each refresh aggregates the last hour's usage.
    Ok(Page::new(tenant.name(), live)
        .with_actions(actions)
        .with_dialog(dialog)
        .with_static(static_part)
        .refresh_every(10))
}

fn danger_zone(view: &View, address: &str, tenant: &Tenant) -> DangerZone {
    let kind = tenant.kind().name();
    let action = |zone: DangerZone, verb: &str, effect: &str, call: String, fields: &[(&str, &str)]| {
        zone.action(&format!("{verb} this {kind}"), effect, button(view, &call, fields, &format!("{verb} {kind}")))
    };
    let mut zone = DangerZone::default();
    if kind == "key" {
        let effect = "Generates a new secret. The current secret keeps working for one day.";
        zone = action(zone, "Rotate", effect, format!("post {address}/rotate"), &[]);
    }
    let (verb, effect, suspended) = match tenant.is_suspended() {
        true => ("Resume", "Requests will be accepted again.", "false"),
        false => ("Suspend", "All requests will be rejected. You can undo this at any time.", "true"),
    };
    zone = action(zone, verb, effect, format!("patch {address}"), &[("suspended:json", suspended)]);
    let verb = if kind == "key" { "Revoke" } else { "Delete" };
    let list = format!("/console/{kind}s");
    zone = action(zone, verb, "This cannot be undone.", format!("delete {address}"), &[("_then", &list)]);
    if kind == "user" && view.is_root() {
        let erase = button(view, &format!("post {address}/forget"), &[], "Delete user and erase personal data");
        zone = zone.action("Erase personal data", "Usage totals are kept. This cannot be undone.", erase);
    }
    zone
}

fn scope_summary(tenant: &Tenant) -> Markup {
    let (title, user, email, expires_at) = match tenant {
        Tenant::Key(key) => {
            (html! { "API key " code { (key.prefix) "…" } }, key.user.as_deref(), None, key.expires_at.as_deref())
        }
        Tenant::User(user) => (html! { "User" }, None, user.email.as_deref(), None),
        Tenant::Team(_) => (html! { "Team" }, None, None, None),
    };
    let details = [("profile", tenant.profile()), ("team", tenant.team()), ("user", user), ("email", email)];
    html! {
        (title)
        @for (label, value) in details { @if let Some(value) = value { ", " (label) " " (value) } }
        ", created " (time(tenant.created_at()))
        @if let Some(expires_at) = expires_at { ", expires " (time(expires_at)) }
    }
}

/// Renders gauges of the used, reserved and remaining amounts of each quota, or `empty` if there are no quotas.
pub(crate) fn quota_gauges(quotas: &[QuotaStatus], empty: &str) -> Markup {
    html! {
        @if quotas.is_empty() { p.quiet { (empty) } }
        ul.levels { @for quota in quotas {
            @let name = &quota.quota;
            @let left = quota.limit.saturating_sub(quota.used).saturating_sub(quota.pending);
            li {
                strong { (quota_title(quota)) }
                (gauge(quota.used, quota.pending, quota.limit))
                span { (quota_amount(name, quota.used)) " used, " (quota_amount(name, quota.pending)) " reserved by running requests, "
                    (quota_amount(name, left)) " left of " (quota_amount(name, quota.limit)) }
                span.small { "resets " (time_or_dash(quota.resets_at.as_ref())) }
                @if let Some(at) = &quota.spent_at_this_pace { span.small.warn { "at the current rate, exhausted by " (time(at)) } }
                @if let Some(extra) = &quota.extra {
                    span.small { (quota_amount(name, extra.amount)) " of the limit is temporary, until " (time(&extra.until)) }
                }
            }
        } }
    }
}

/// Renders a form to edit each limit that is set, and a form to add a new limit. `address` is the admin API path of the
/// key, user or team.
fn limit_forms(view: &View, address: &str, limits: &Limits) -> Markup {
    let set = LIMITS.iter().filter_map(|row| Some((row.name, limits.get(row.name).filter(|limit| *limit > 0)?)));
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

/// Renders the settings form for an API key (how end users are identified), a user (their role) or a team (the defaults
/// for its members' keys).
fn settings_form(view: &View, address: &str, tenant: &Tenant, profiles: &[LimitProfile]) -> Markup {
    let (title, fields) = match tenant {
        Tenant::Key(key) if key.user.is_none() => (
            "End users of this key",
            html! {
                label { "Header that identifies the end user (or \"user\" for the request body field)"
                    input name="people_by" value=[&key.people_by] placeholder="X-OpenWebUI-User-Email"; }
                (profile_choice("Profile for each end user", "people_profile", key.people_profile.as_deref(), profiles))
            },
        ),
        Tenant::User(user) if !view.is_lead() => (
            "Role",
            html! { label { "Role" select name="role" {
                @for role in Role::ALL.map(Role::as_str) { option value=(role) selected[user.role == role] { (role.replace('_', " ")) } }
            } } },
        ),
        Tenant::Team(team) => (
            "Member keys",
            html! {
                (profile_choice("Profile", "member_profile", team.member_profile.as_deref(), profiles))
                (field("Allowed models", "member_models:texts", &list_or_dash(&team.member_models)))
                (field("Priority", "member_priority:count", &or_dash(team.member_priority)))
                (field("Keys per member", "member_keys:count", &team.member_keys.to_string()))
                (field("Allowed regions", "regions:texts", &list_or_dash(&team.regions)))
            },
        ),
        _ => return html! {},
    };
    let call = format!("patch {address}");
    let has_regions = matches!(tenant, Tenant::Team(team) if !team.regions.is_empty());
    html! { section { h2 { (title) } (form(view, &call, &html! { div.row { (fields) button { "Save" } } }))
        @if has_regions { (button(view, &call, &[("regions:json", "[]")], "Allow all regions")) }
    } }
}

/// Renders the form for choosing the limit profile of a key, user or team, whose admin API path is `address`. Renders
/// nothing if no profiles exist.
fn profile_form(view: &View, address: &str, tenant: &Tenant, profiles: &[LimitProfile]) -> Markup {
    html! { @if !profiles.is_empty() {
        (form(view, &format!("patch {address}"), &html! { div.row {
            (profile_choice("Limit profile", "profile", tenant.profile(), profiles))
            button { "Apply profile" }
        } }))
    } }
}

/// Renders a drop-down list of limit profiles. The option values are JSON, so that the "none" option can send `null` to
/// remove the profile.
fn profile_choice(label: &str, name: &str, current: Option<&str>, profiles: &[LimitProfile]) -> Markup {
    html! { label { (label) select name=(format!("{name}:json")) {
        option value="null" { "none" }
        @for profile in profiles {
            option value=(json!(profile.name)) selected[current == Some(&profile.name)] { (profile.name) }
        }
    } } }
}

/// The limits that the console's "New limit" drop-down offers. Less common limits can be set with the CLI.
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
