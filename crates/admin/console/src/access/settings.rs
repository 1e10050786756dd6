//! The Settings tab of a key, user or team, which ends with the danger zone.

use super::cache;
use super::parts::{can_change, card, default_models, dialog_button, list_or, owner_link, parent_link, value_or};
use crate::admin::url_segment;
use crate::form_action::FormAction;
use crate::formatting::time;
use crate::layout::button;
use crate::shell::role_title;
use crate::tenant::Tenant;
use crate::ui::{DangerZone, Tone, badge, copy_button};
use crate::view::View;
use admin_api::access::users;
use admin_api::capture;
use ledger::model::TenantKind;
use maud::{Markup, html};

pub(super) async fn tab(view: &View, tenant: &Tenant, can_edit: bool) -> Markup {
    let (cache, capture) = tokio::join!(cache::section(view, tenant), capture_section(view, tenant));
    let edit = html! { @if can_edit { (dialog_button(view, "edit", &format!("Edit {}", tenant.kind().name()))) } };
    let mut rows = vec![
        ("Name", html! { (tenant.name()) }),
        ("ID", html! { code { (tenant.id()) } (copy_button(tenant.id(), "ID")) }),
    ];
    rows.extend(specific_rows(view, tenant));
    rows.push(("Created", time(tenant.created_at())));
    html! {
        (card("General", &edit, &rows))
        (cache)
        (capture)
        @if can_change(view, tenant) { (danger_zone(view, tenant)) }
    }
}

fn specific_rows(view: &View, tenant: &Tenant) -> Vec<(&'static str, Markup)> {
    let link = |kind, id: &Option<String>, name: &Option<String>| {
        value_or(owner_link(kind, id.as_deref(), name.as_deref()), "None")
    };
    match tenant {
        Tenant::Key(key) => vec![
            ("Team", link(TenantKind::Team, &key.team_id, &key.team)),
            ("User", link(TenantKind::User, &key.user_id, &key.user)),
            ("Allowed models", list_or(&key.models, default_models(key))),
            ("Scopes", list_or(&key.scopes, "All model endpoints")),
            ("Priority", html! { (key.priority) " (" (key.tier) " tier)" }),
            ("Allowed IP addresses", list_or(&key.allowed_ips, "Any")),
            ("End user header", value_or(key.people_by.as_ref(), "Not tracked")),
            ("Tag", value_or(key.tag.as_ref(), "None")),
            ("Expires", value_or(key.expires_at.as_deref().map(time), "Never")),
        ],
        Tenant::User(user) => vec![
            ("Email", value_or(user.email.as_ref(), "None")),
            ("Role", html! { (role_title(&user.role)) }),
            ("Team", link(TenantKind::Team, &user.team_id, &user.team)),
            ("Single sign-on", value_or(user.linked.then_some("Linked"), "Not linked")),
            ("Tag", value_or(user.tag.as_ref(), "None")),
        ],
        Tenant::Team(team) => vec![
            ("Parent team", value_or(parent_link(view, team), "None")),
            ("Allowed models", list_or(&team.member_models, "All")),
            ("Personal keys per member", html! { (team.member_keys) }),
            ("Key priority", value_or(team.member_priority, "Default")),
            ("Profile for new keys", value_or(team.member_profile.as_ref(), "None")),
            ("Allowed regions", list_or(&team.regions, "Any")),
            ("Allowed IP addresses", list_or(&team.allowed_ips, "Any")),
            ("Tag", value_or(team.tag.as_ref(), "None")),
        ],
    }
}

/// Renders whether the prompts and responses of a key or team are recorded, for the roles that can see that.
async fn capture_section(view: &View, tenant: &Tenant) -> Markup {
    if tenant.kind() == TenantKind::User || view.is_lead() {
        return html! {};
    }
    let Some(status) = view.admin.fetch_optional(capture::STATUS.request()).await else { return html! {} };
    let team = if let Tenant::Key(key) = tenant { key.team_id.as_ref().map(|id| format!("team:{id}")) } else { None };
    let mut scopes = [Some(tenant.scope()), team].into_iter().flatten();
    let policy = scopes.find_map(|scope| status.policies.iter().find(|policy| policy.subject.scope == scope));
    let Some(policy) = policy else {
        let url =
            format!("/console/logs?tab=capture&dialog=create&{}={}", tenant.kind().name(), url_segment(tenant.name()));
        let start = html! { @if can_change(view, tenant) { a.button href=(url) { "Capture content" } } };
        return card("Content capture", &start, &[("Status", badge(Tone::Neutral, "Off"))]);
    };
    let is_inherited = policy.subject.scope != tenant.scope();
    let rows = [
        ("Status", badge(Tone::Warning, if is_inherited { "On for the team" } else { "On" })),
        ("Sample", html! { (policy.sample_percent) "% of requests" }),
        ("Ends", value_or(policy.until.as_deref().map(time), "Never")),
    ];
    card("Content capture", &html! { a.button href="/console/logs?tab=capture" { "Manage capture" } }, &rows)
}

fn danger_zone(view: &View, tenant: &Tenant) -> DangerZone {
    let kind = tenant.kind().name();
    let action = |zone: DangerZone, verb: &str, effect: &str, call: FormAction, fields: &[(&str, &str)]| {
        zone.action(&format!("{verb} this {kind}"), effect, button(view, &call, fields, &format!("{verb} {kind}")))
    };
    let (verb, effect, suspended) = match tenant.is_suspended() {
        true => ("Resume", "Requests will be accepted again.", "false"),
        false => ("Suspend", "All requests will be rejected. You can undo this at any time.", "true"),
    };
    let fields = [("suspended:json", suspended)];
    let mut zone = action(DangerZone::default(), verb, effect, tenant.update_action(), &fields);
    let (verb, effect) = match tenant.kind() {
        TenantKind::Key => ("Revoke", "The key stops working permanently."),
        _ => ("Delete", "Its API keys will be revoked. This cannot be undone."),
    };
    if tenant.kind() != TenantKind::Team || view.is_root() {
        zone = action(zone, verb, effect, tenant.delete_action(), &[("_then", &format!("/console/{kind}s"))]);
    }
    if tenant.kind() == TenantKind::User && view.is_root() {
        let erase = button(view, &FormAction::at(&users::FORGET, tenant.id()), &[], "Erase user");
        let effect = "Deletes the user and erases their personal data. This cannot be undone.";
        zone = zone.action("Erase personal data", effect, erase);
    }
    zone
}
