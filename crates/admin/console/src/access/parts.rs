//! Small pieces of markup that several of the access pages use.

use crate::navigation::scope_url;
use crate::tenant::Tenant;
pub(super) use crate::ui::dialog_button;
use crate::ui::{Tone, badge};
use crate::view::View;
use admin_api::access::keys::ApiKey;
use admin_api::access::teams::Team;
use base::clock::wall_us;
use jiff::Timestamp;
use ledger::model::TenantKind;
use maud::{Markup, html};

/// Returns whether the user's role can change keys, users or teams of this kind.
pub(super) fn can_manage(view: &View, kind: TenantKind) -> bool {
    !(view.is_read_only() || view.is_lead() && kind == TenantKind::Team)
}

/// Returns whether the user can change this key, user or team.
pub(super) fn can_change(view: &View, tenant: &Tenant) -> bool {
    can_manage(view, tenant.kind()) && !tenant.is_removed()
}

/// Returns whether the user can edit the limits and rules of this key, user or team. Unlike [`can_change`], this
/// includes a team lead's subteams.
pub(super) async fn can_edit(view: &View, tenant: &Tenant) -> bool {
    can_change(view, tenant) || view.is_lead() && !tenant.is_removed() && tenant.has_visible_parent(&view.admin).await
}

pub(super) fn status_badge(tenant: &Tenant) -> Markup {
    let is_past = |at: &str| at.parse::<Timestamp>().is_ok_and(|at| at.as_microsecond() <= wall_us() as i64);
    match tenant {
        Tenant::Key(_) if tenant.is_removed() => badge(Tone::Neutral, "Revoked"),
        _ if tenant.is_removed() => badge(Tone::Neutral, "Deleted"),
        Tenant::Key(key) if key.expires_at.as_deref().is_some_and(is_past) => badge(Tone::Neutral, "Expired"),
        _ if tenant.is_suspended() => badge(Tone::Warning, "Suspended"),
        _ => badge(Tone::Success, "Active"),
    }
}

/// Describes the models that a key without its own list can use.
pub(super) fn default_models(key: &ApiKey) -> &'static str {
    if key.team_id.is_some() { "Same as team" } else { "All" }
}

/// Renders a link to the page of a user or team, if there is one.
pub(super) fn owner_link(kind: TenantKind, id: Option<&str>, name: Option<&str>) -> Option<Markup> {
    Some(html! { a href=(scope_url(&format!("{}:{}", kind.name(), id?))) { (name?) } })
}

/// Renders the parent of `team`, if it has one. A team lead gets no link, because the parent can be out of reach.
pub(super) fn parent_link(view: &View, team: &Team) -> Option<Markup> {
    if view.is_lead() {
        return team.parent.as_ref().map(|name| html! { (name) });
    }
    owner_link(TenantKind::Team, team.parent_id.as_deref(), team.parent.as_deref())
}

pub(super) fn section_heading(title: &str, actions: &Markup) -> Markup {
    html! { div.access-heading { h2 { (title) } div.actions { (actions) } } }
}

/// Renders a card with a list of labeled values.
pub(super) fn card(title: &str, actions: &Markup, rows: &[(&str, Markup)]) -> Markup {
    html! { div.access-card {
        (section_heading(title, actions))
        dl { @for (label, value) in rows { dt { (label) } dd { (value) } } }
    } }
}

/// Renders `value`, or the meaning of its absence.
pub(super) fn value_or(value: Option<impl maud::Render>, absence: &str) -> Markup {
    html! { @if let Some(value) = value { (value) } @else { span.quiet { (absence) } } }
}

pub(super) fn list_or(items: &[String], absence: &str) -> Markup {
    value_or((!items.is_empty()).then(|| items.join(", ")), absence)
}

/// Returns the day of an RFC 3339 time in the gateway's time zone, e.g. `2027-01-31`.
pub(super) fn date(view: &View, at: &str) -> String {
    let wall_us = at.parse::<Timestamp>().ok().and_then(|at| u64::try_from(at.as_microsecond()).ok());
    wall_us.map_or_else(|| at.to_owned(), |wall_us| view.calendar.date(wall_us).to_string())
}
