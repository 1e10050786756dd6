//! The lists of API keys, users and teams. The admin API searches, sorts and pages them.

use super::limit_names::quota_label;
use super::parts::{can_manage, date, default_models, dialog_button, owner_link, parent_link, status_badge};
use super::{dialogs, invitations};
use crate::chart::gauge;
use crate::formatting::{cost, count, money, quota_amount, rate_limits};
use crate::layout::Page;
use crate::navigation::scope_url;
use crate::shell::role_title;
use crate::tenant;
use crate::tenant::{Tenant, TenantList};
use crate::ui::{Cell, Column, EmptyState, Table, dialog_link};
use crate::view::View;
use admin_api::access::keys::{ApiKey, ListKeysQuery};
use admin_api::access::users::User;
use icondata_lu::{LuKeyRound, LuPlus, LuUser, LuUserPlus, LuUsers};
use ledger::model::TenantKind;
use maud::{Markup, html};

const NAME: Column = Column::text("Name").sortable("name");
const STATUS: Column = Column::text("Status").sortable("status");
const TEAM: Column = Column::text("Team").sortable("team");
const SPEND: Column = Column::number("Monthly spend / budget").sortable("spend");
const RATES: Column = Column::number("RPM / TPM").sortable("rpm");
const MODELS: Column = Column::text("Models");
const CREATED: Column = Column::text("Created").sortable("created");
const LAST_USED: Column = Column::text("Last used").sortable("last_used");
const EXPIRES: Column = Column::text("Expires").sortable("expires");
const KEY_COLUMNS: &[Column] = &[NAME, STATUS, TEAM, SPEND, RATES, MODELS, LAST_USED, EXPIRES];
const USER_COLUMNS: &[Column] = &[NAME, STATUS, TEAM, Column::text("Role").sortable("role"), SPEND, RATES, CREATED];
const TEAM_COLUMNS: &[Column] = &[NAME, STATUS, SPEND, RATES, MODELS, CREATED];
const NESTED_TEAM_COLUMNS: &[Column] = &[NAME, STATUS, Column::text("Parent"), SPEND, RATES, MODELS, CREATED];

pub(crate) async fn page(view: &View, kind: TenantKind) -> Page {
    let (title, description) = match kind {
        TenantKind::Key => ("API keys", "Applications authenticate with API keys."),
        TenantKind::User => ("Users", "A user's limits apply to all of the user's keys."),
        TenantKind::Team => ("Teams", "A team's keys and members share its budget and limits."),
    };
    let can_create = can_manage(view, kind);
    let dialog = async {
        match can_create {
            true if view.is_dialog_open("create") => Some(dialogs::create(view, kind, None).await),
            true if view.is_dialog_open("invite") => Some(invitations::dialog(view, None).await),
            _ => None,
        }
    };
    let (table, dialog) = tokio::join!(table(view, kind, None), dialog);
    let scim = if kind == TenantKind::User {
        super::scim_status::notice(view).await
    } else {
        html! {}
    };
    Page::new(title, html! { (scim) (table) @if kind == TenantKind::User { (invitations::pending(view).await) } })
        .with_description(description)
        .with_actions(html! {
            @if can_create && kind == TenantKind::User {
                (dialog_button(view, "create", "Create user")) (dialog_link(view, "invite", LuUserPlus, "Invite users"))
            } @else if can_create { (create_link(view, kind, "create")) }
        })
        .with_dialog(dialog)
        .refresh_every(0)
}

fn create_link(view: &View, kind: TenantKind, dialog: &str) -> Markup {
    dialog_link(view, dialog, LuPlus, &format!("Create {}", kind.name()))
}

/// Renders one page of all keys, users or teams, or of those that belong to `owner`.
pub(super) async fn table(view: &View, kind: TenantKind, owner: Option<&Tenant>) -> Markup {
    let owner_id = |kind| owner.filter(|owner| owner.kind() == kind).map(|owner| owner.id().to_owned());
    let (offset, limit) = Table::requested_rows(view);
    let query = ListKeysQuery {
        after: Some(offset.to_string()),
        limit: Some(limit),
        find: view.owned_param("find"),
        sort: Some(view.param("sort").unwrap_or("-created").to_owned()),
        team: owner_id(TenantKind::Team),
        user: owner_id(TenantKind::User),
        revoked: view.param("revoked").is_some(),
        used: true,
        spend: true,
    };
    let mut found = tenant::list_with(kind, &view.admin, query).await;
    // The name filter does not match IDs, key prefixes or email addresses, so try a direct lookup.
    if let Some(name) = view.param("find").filter(|_| owner.is_none())
        && found.as_ref().is_some_and(|found| found.total == Some(0))
        && let Ok(tenant) = tenant::fetch(kind, &view.admin, name).await
    {
        found = Some(TenantList { tenants: vec![tenant], total: Some(1) });
    }
    // The team filter also matches the team itself. Dropping it from one of several pages would shift the others.
    if let Some((found, owner)) = found.as_mut().zip(owner.filter(|owner| owner.kind() == kind))
        && found.total == Some(found.tenants.len() as u64)
    {
        found.tenants.retain(|team| team.id() != owner.id());
        found.total = Some(found.tenants.len() as u64);
    }
    let has_parents = found.iter().flat_map(|found| &found.tenants).any(|team| team.parent_id().is_some());
    let team_columns = if has_parents { NESTED_TEAM_COLUMNS } else { TEAM_COLUMNS };
    let (label, columns, icon, hint) = match kind {
        TenantKind::Key => ("API keys", KEY_COLUMNS, LuKeyRound, "Create a key for each application."),
        TenantKind::User => ("Users", USER_COLUMNS, LuUser, "Create a user to give someone a role and their own keys."),
        TenantKind::Team => ("Teams", team_columns, LuUsers, "Create a team to share a budget between keys."),
    };
    let title = format!("No {}s yet", kind.name());
    let empty = match (can_manage(view, kind), owner) {
        (true, None) => EmptyState::new(icon, &title, hint).action(create_link(view, kind, "create")),
        (_, Some(Tenant::Team(_))) if kind == TenantKind::Team => {
            EmptyState::new(icon, "No subteams", "Teams that have this team as their parent will appear here.")
        }
        _ => EmptyState::new(icon, &title, &format!("New {}s will appear here.", kind.name())),
    };
    let rows = found.as_ref().map(|found| found.tenants.iter().map(|tenant| row(view, tenant, has_parents)).collect());
    let table = Table::new(view, label, columns, rows)
        .searchable(if owner.is_some() { "Search by name" } else { "Search by name or ID" })
        .total(found.as_ref().and_then(|found| found.total).unwrap_or(0))
        .empty(empty);
    let filter = |title: &str, value: &str| {
        let is_current = value.is_empty() == view.param("revoked").is_none();
        let url = view.url_with(&[("revoked", value), ("page", "")]);
        html! { a href=(url) aria-current=[is_current.then_some("true")] { (title) } }
    };
    html! { div.access-list {
        @if kind == TenantKind::Key {
            div.segments role="group" aria-label="Keys to show" {
                (filter("Current", "")) (filter("Include revoked", "true"))
            }
        }
        (table)
    } }
}

fn row(view: &View, tenant: &Tenant, has_parents: bool) -> Vec<Cell> {
    let name = |detail: Option<Markup>| {
        Cell::markup(html! {
            a href=(scope_url(&tenant.scope())) { (tenant.name()) }
            @if let Some(detail) = detail { div.small { (detail) } }
        })
    };
    let status = Cell::markup(status_badge(tenant));
    let spend = spend_cell(tenant);
    let rates = rates_cell(tenant);
    let created = Cell::text(&date(view, tenant.created_at()));
    match tenant {
        Tenant::Key(key) => vec![
            name(Some(html! { code { (key.prefix) "…" } })),
            status,
            key_owner_cell(key),
            spend,
            rates,
            models_cell(&key.models, default_models(key)),
            Cell::optional(key.last_used_on.as_deref()),
            Cell::optional(key.expires_at.as_ref().map(|at| date(view, at)).as_deref()),
        ],
        Tenant::User(user) => {
            let User { email, team, team_id, role, .. } = &**user;
            let team = owner_link(TenantKind::Team, team_id.as_deref(), team.as_deref());
            let team = team.map_or_else(|| Cell::optional(None), Cell::markup);
            let email = email.as_ref().map(|email| html! { (email) });
            vec![name(email), status, team, Cell::text(role_title(role)), spend, rates, created]
        }
        Tenant::Team(team) => {
            let parent =
                has_parents.then(|| parent_link(view, team).map_or_else(|| Cell::optional(None), Cell::markup));
            let rest = [spend, rates, models_cell(&team.member_models, "All"), created];
            [name(None), status].into_iter().chain(parent).chain(rest).collect()
        }
    }
}

fn key_owner_cell(key: &ApiKey) -> Cell {
    let team = owner_link(TenantKind::Team, key.team_id.as_deref(), key.team.as_deref());
    if team.is_none() && key.user.is_none() {
        return Cell::optional(None);
    }
    Cell::markup(html! { (team.unwrap_or_default()) @if let Some(user) = &key.user { div.small { (user) } } })
}

/// Shows the month's spend and budget, and a gauge of the budget or quota that is closest to its limit.
fn spend_cell(tenant: &Tenant) -> Cell {
    let fullest = tenant.fullest_quota();
    let monthly = fullest.filter(|quota| quota.quota == "budget_nano_usd" && quota.models.is_none());
    let budget = monthly.map_or(tenant.limits().budget_nano_usd, |quota| quota.limit);
    Cell::markup(html! { div.spend-cell {
        div {
            @if let Some(spend) = tenant.month_spend() { (cost(spend)) } @else { "–" }
            @if budget > 0 { span.quiet { " / " (money(budget)) } }
        }
        @if let Some(quota) = fullest {
            (gauge(quota.used, quota.pending, quota.limit))
            @if monthly.is_none() { div.small {
                (quota_label(quota)) ": " (quota_amount(&quota.quota, quota.used.saturating_add(quota.pending)))
                " / " (quota_amount(&quota.quota, quota.limit))
            } }
        }
    } })
}

fn rates_cell(tenant: &Tenant) -> Cell {
    let limits = tenant.limits();
    let has_main = limits.rpm > 0 || limits.tpm > 0;
    let others = rate_limits(|name| limits.get(name).filter(|_| !["rpm", "tpm"].contains(&name)));
    if !has_main && others.is_none() {
        return Cell::optional(None);
    }
    let show = |limit: u64| if limit > 0 { count(limit) } else { "–".to_owned() };
    Cell::markup(html! {
        @if has_main { (show(limits.rpm)) " / " (show(limits.tpm)) }
        @if let Some(others) = others { div.small.other-rates { (others) } }
    })
}

fn models_cell(models: &[String], default: &str) -> Cell {
    Cell::markup(html! { @match models {
        [] => span.quiet { (default) },
        [first, others @ ..] => span title=(models.join(", ")) {
            (first) @if !others.is_empty() { span.quiet { " +" (others.len()) } }
        },
    } })
}
