//! The API keys, Users and Teams pages, which list these objects and create them in a dialog.

use crate::chart::gauge;
use crate::formatting::{quota_amount, quota_title, rate_limits, time};
use crate::layout::Page;
use crate::navigation::scope_url;
use crate::shell::role_title;
use crate::tenant::{Tenant, TenantKind, TenantList};
use crate::tenant_dialog;
use crate::ui::{Cell, Column, EmptyState, Table, Tone, badge, dialog_link};
use crate::view::View;
use admin_api::access::owners::ListOwnersQuery;
use base::clock::wall_us;
use icondata_lu::{LuKeyRound, LuPlus, LuUser, LuUsers};
use jiff::Timestamp;
use maud::{Markup, html};

const NAME: Column = Column::text("Name").sortable("name");
const STATUS: Column = Column::text("Status").sortable("status");
const LIMITS: Column = Column::text("Limits");
const KEY_COLUMNS: &[Column] = &[
    NAME,
    STATUS,
    Column::text("Owner").sortable("owner"),
    LIMITS,
    Column::text("Last used").sortable("used"),
    Column::text("Expires").sortable("expires"),
];
const USER_COLUMNS: &[Column] =
    &[NAME, STATUS, Column::text("Team").sortable("team"), Column::text("Role").sortable("role"), LIMITS];
const TEAM_COLUMNS: &[Column] = &[NAME, STATUS, LIMITS, Column::text("Created").sortable("created")];

pub(crate) async fn page(view: &View, kind: TenantKind) -> Page {
    let query = ListOwnersQuery { after: view.owned_param("after"), find: view.owned_param("find"), used: true };
    let mut found = kind.list(&view.admin, &query).await;
    // The name filter does not match IDs or email addresses, so try a direct lookup.
    if let Some(name) = view.param("find")
        && found.as_ref().is_some_and(|found| found.tenants.is_empty())
        && let Ok(tenant) = kind.fetch(&view.admin, name).await
    {
        found = Some(TenantList { tenants: vec![tenant], next: None });
    }
    let (title, columns, icon, description) = match kind {
        TenantKind::Key => ("API keys", KEY_COLUMNS, LuKeyRound, "Applications authenticate with API keys."),
        TenantKind::User => ("Users", USER_COLUMNS, LuUser, "A user's limits apply to all of the user's keys."),
        TenantKind::Team => ("Teams", TEAM_COLUMNS, LuUsers, "A team's keys and members share its budget and limits."),
    };
    let name = kind.name();
    let can_create = !(view.is_read_only() || view.is_lead() && kind == TenantKind::Team);
    let create = html! { @if can_create { (dialog_link(view, "create", LuPlus, &format!("Create {name}"))) } };
    let empty = EmptyState::new(icon, &format!("No {name}s yet"), &format!("New {name}s will appear here."));
    let rows = found.as_ref().map(|found| found.tenants.iter().map(row).collect());
    let is_creating = can_create && view.is_dialog_open("create");
    let dialog = if is_creating { Some(tenant_dialog::create(view, kind).await) } else { None };
    let table = Table::new(view, title, columns, rows)
        .searchable("Search by name or ID")
        .cursor(found.as_ref().and_then(|found| found.next.as_deref()))
        .empty(empty.action(create.clone()));
    Page::new(title, html! { (table) })
        .with_description(description)
        .with_actions(create)
        .with_dialog(dialog)
        .refresh_every(0)
}

fn row(tenant: &Tenant) -> Vec<Cell> {
    let name = |detail: Markup| {
        Cell::text(tenant.name()).display(html! { a href=(scope_url(&tenant.scope())) { (tenant.name()) } (detail) })
    };
    let time_cell = |at: &str| Cell::text(at).display(time(at));
    let limits = Cell::markup(limits_cell(tenant));
    match tenant {
        Tenant::Key(key) => {
            let owners: Vec<&str> = key.user.iter().chain(&key.team).map(String::as_str).collect();
            vec![
                name(html! { div.small { code { (key.prefix) "…" } } }),
                status_cell(tenant),
                Cell::optional(Some(owners.join(", ").as_str()).filter(|owners| !owners.is_empty())),
                limits,
                Cell::optional(key.last_used_on.as_deref()),
                key.expires_at.as_deref().map_or_else(|| Cell::optional(None), time_cell),
            ]
        }
        Tenant::User(user) => vec![
            name(html! { @if let Some(email) = &user.email { div.small { (email) } } }),
            status_cell(tenant),
            Cell::optional(user.team.as_deref()),
            Cell::text(role_title(&user.role)),
            limits,
        ],
        Tenant::Team(team) => vec![name(html! {}), status_cell(tenant), limits, time_cell(&team.created_at)],
    }
}

fn status_cell(tenant: &Tenant) -> Cell {
    let is_past = |at: &str| at.parse::<Timestamp>().is_ok_and(|at| at.as_microsecond() <= wall_us() as i64);
    let (tone, status) = match tenant {
        Tenant::Key(_) if tenant.is_removed() => (Tone::Neutral, "Revoked"),
        _ if tenant.is_removed() => (Tone::Neutral, "Deleted"),
        Tenant::Key(key) if key.expires_at.as_deref().is_some_and(is_past) => (Tone::Neutral, "Expired"),
        _ if tenant.is_suspended() => (Tone::Warning, "Suspended"),
        _ => (Tone::Success, "Active"),
    };
    Cell::text(status).display(badge(tone, status))
}

/// Renders the Limits table cell of a key, user or team: a gauge for the quota that is closest to exhaustion, followed
/// by the rate limits.
fn limits_cell(tenant: &Tenant) -> Markup {
    let rates = rate_limits(|name| tenant.limits().get(name));
    html! {
        @if let Some(quota) = tenant.fullest_quota() {
            (gauge(quota.used, quota.pending, quota.limit))
            span.small { (quota_amount(&quota.quota, quota.used.saturating_add(quota.pending))) " of " (quota_amount(&quota.quota, quota.limit)) ", " (quota_title(quota)) }
        } @else if rates.is_none() { span.missing { "–" } }
        @if let Some(rates) = rates { div.small { (rates) } }
    }
}
