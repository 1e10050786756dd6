//! The Limits tab of a key, user or team: its own and inherited limits, and its schedules.

use super::limit_names::{self, is_in_dollars, label};
use super::limit_table::{self, quota_row, rate_row};
use super::parts::{can_change, dialog_button, owner_link, section_heading};
use crate::admin::ConsoleError;
use crate::form_action::FormAction;
use crate::formatting::{quota_amount, rate_limits, text, time};
use crate::layout::button;
use crate::tenant;
use crate::tenant::Tenant;
use crate::ui::{Cell, Column, EmptyState, Table, Tone, badge};
use crate::view::View;
use admin_api::TimeRange;
use admin_api::diagnostics::stats::{self, LimitStats, LimitStatsQuery};
use admin_api::limits::quotas;
use admin_api::limits::schedules::{self, Schedule, ScheduledSettings};
use futures_util::future::join_all;
use icondata_lu::LuCalendarClock;
use ledger::model::TenantKind;
use maud::{Markup, html};

const SCHEDULE_COLUMNS: [Column; 5] = [
    Column::text("Name"),
    Column::text("Status"),
    Column::text("Hours"),
    Column::text("Limits"),
    Column::number("Actions"),
];

pub(super) async fn tab(view: &View, tenant: &Tenant, can_edit: bool) -> Markup {
    let holder = html! { "This " (tenant.kind().name()) };
    let ((mut rows, notes), inherited, schedules) =
        tokio::join!(rows(view, tenant, holder), inherited(view, tenant), schedule_section(view, tenant));
    let has_budget = limit_names::GROUPS[0].1.iter().any(|(name, _)| tenant.limits().get(name) > Some(0));
    let actions = html! { @if can_edit {
        @if has_budget { (dialog_button(view, "increase", "Increase budget")) }
        (dialog_button(view, "model-budget", "Set model budget"))
    } };
    let mut errors = Vec::new();
    for owner_rows in inherited {
        match owner_rows {
            Ok(owner_rows) => rows.extend(owner_rows),
            Err(message) => errors.push(message),
        }
    }
    html! {
        (section_heading("Budgets, quotas and rate limits", &actions))
        @for note in notes.iter().chain(&errors) { p.notice { (note) } }
        (limit_table::render(view, Some(rows).filter(|rows| !rows.is_empty() || errors.is_empty())))
        (schedules)
    }
}

/// Returns the rows of each user and team above `tenant`, or the reason why they cannot be shown.
async fn inherited(view: &View, tenant: &Tenant) -> Vec<Result<Vec<Vec<Cell>>, String>> {
    let (user_id, team_id) = match tenant {
        Tenant::Key(key) => (key.user_id.as_deref(), key.team_id.as_deref()),
        Tenant::User(user) => (None, user.team_id.as_deref()),
        Tenant::Team(team) => (None, team.parent_id.as_deref()),
    };
    let mut owners = Vec::new();
    if let Some(id) = user_id {
        let user = tenant::fetch(TenantKind::User, &view.admin, id).await;
        owners.push(inherited_rows(view, "user", user));
    }
    for (level, team) in tenant::fetch_with_ancestors(&view.admin, team_id).await.into_iter().enumerate() {
        let is_parent = level > 0 || tenant.kind() == TenantKind::Team;
        owners.push(inherited_rows(view, if is_parent { "parent team" } else { "team" }, team));
    }
    join_all(owners).await
}

async fn inherited_rows(
    view: &View,
    noun: &str,
    owner: Result<Tenant, ConsoleError>,
) -> Result<Vec<Vec<Cell>>, String> {
    let owner =
        owner.map_err(|error| format!("The {noun}'s limits also apply, but cannot be shown. {}", error.message))?;
    let kind = owner.kind();
    let title = if kind == TenantKind::Team { "Team" } else { "User" };
    let holder = html! { (title) " " (owner_link(kind, Some(owner.id()), Some(owner.name())).unwrap_or_default()) };
    Ok(rows(view, &owner, holder).await.0)
}

/// Returns a row for each limit that is set on `tenant` itself, and the API's warnings about those limits.
async fn rows(view: &View, tenant: &Tenant, holder: Markup) -> (Vec<Vec<Cell>>, Vec<String>) {
    let limits = tenant.limits();
    let peaks = async {
        rate_limits(|name| limits.get(name))?;
        let time = TimeRange { last_s: Some(3_600), ..TimeRange::default() };
        let query = LimitStatsQuery { of: tenant.scope(), step_s: Some(60), time };
        view.admin.fetch_optional(stats::GET_LIMITS.with_query(&query)).await
    };
    let (usage, peaks) = tokio::join!(view.admin.fetch_optional(quotas::GET.request().at(tenant.scope())), peaks);
    let usage = usage.unwrap_or_default();
    let holder = html! { (holder) @if let Some(profile) = tenant.profile() { div.small { "Profile: " (profile) } } };
    let own = limit_names::names().filter_map(|name| match usage.quotas.iter().find(|quota| quota.quota == name) {
        Some(quota) => Some(quota_row(&holder, quota)),
        None => {
            let limit = limits.get(name).filter(|limit| *limit > 0)?;
            Some(rate_row(&holder, name, limit, peaks.as_ref().and_then(|peaks| peak(peaks, name))))
        }
    });
    let rows = own.chain(usage.model_quotas.iter().map(|quota| quota_row(&holder, quota))).collect();
    (rows, usage.notes.unwrap_or_default())
}

/// Returns the highest usage of the rate limit `name`.
fn peak(stats: &LimitStats, name: &str) -> Option<u64> {
    let (counts, per_s) = match name {
        "rps" => ("requests", Some(1)),
        "rpm" => ("requests", Some(60)),
        "tpm" => ("tokens", Some(60)),
        "input_tpm" => ("input_tokens", Some(60)),
        "output_tpm" => ("output_tokens", Some(60)),
        _ => return None,
    };
    let usage = stats.limits.iter().find(|usage| usage.limit.counts == counts && usage.limit.per_s == per_s)?;
    Some(usage.peak.ceil() as u64)
}

/// Renders the schedules that change the limits of `tenant`. Team leads cannot read schedules.
async fn schedule_section(view: &View, tenant: &Tenant) -> Markup {
    if view.is_lead() {
        return html! {};
    }
    let list = view.admin.fetch_optional(schedules::LIST.request()).await;
    let rows = list.map(|list| list.time_rules.iter().filter_map(|rule| schedule_row(view, tenant, rule)).collect());
    let add = html! { @if can_change(view, tenant) { (dialog_button(view, "schedule", "Add schedule")) } };
    let empty = EmptyState::new(LuCalendarClock, "No schedules", "A schedule changes limits during certain hours.");
    html! {
        (section_heading("Schedules", &add))
        div.limit-table { (Table::new(view, "Schedules", &SCHEDULE_COLUMNS, rows).prefix("schedules_").empty(empty)) }
    }
}

fn schedule_row(view: &View, tenant: &Tenant, schedule: &Schedule) -> Option<Vec<Cell>> {
    let subjects = [tenant.scope(), format!("{}:{}", tenant.kind().name(), tenant.name())];
    let is_own = |entry: &&ScheduledSettings| entry.get("of").is_some_and(|of| subjects.iter().any(|own| of == own));
    let rule = &schedule.rule;
    let entries: Vec<&ScheduledSettings> = rule.set.iter().filter(is_own).collect();
    entries.first()?;
    let status = html! {
        @if schedule.in_force { (badge(Tone::Success, "Active")) } @else { (badge(Tone::Neutral, "Inactive")) }
        @if let Some(at) = &schedule.next_at {
            div.small { @if schedule.in_force { "Ends " } @else { "Starts " } (time(at)) }
        }
    };
    let hours = html! {
        (rule.from) " to " (rule.to) " " (rule.time_zone)
        div.small { @if rule.days.is_empty() { "Every day" } @else { (rule.days.join(", ")) } }
    };
    let limits = html! { @for (name, value) in entries.iter().copied().flatten().filter(|(name, _)| *name != "of") {
        div { (label(name)) ": " @match value.as_u64() {
            Some(0) if name != "priority" => "No limit",
            Some(number) if is_in_dollars(name) || !name.contains("usd") => (quota_amount(name, number)),
            _ => (text(value)),
        } }
    } };
    // Deleting a shared schedule here would also change the limits of its other subjects.
    let action = match entries.len() == rule.set.len() {
        true => button(view, &FormAction::at(&schedules::DELETE, &schedule.name), &[], "Delete schedule"),
        false => html! { span.quiet { "Shared" } },
    };
    Some([html! { (schedule.name) }, status, hours, limits, action].map(Cell::markup).into())
}
