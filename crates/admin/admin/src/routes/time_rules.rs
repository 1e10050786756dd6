//! `/api/v1/admin/time-rules`: schedules, which set limits for certain hours. Schedules are stored in the ledger.

use super::Admin;
use super::fields::{Fields, PathName};
use super::principal::{Action, AdminPrincipal};
use crate::error::{AdminError, json};
use crate::limits::time_rule_views::{ManualLimits, TimeRuleEdit};
use axum::extract::{Request, State};
use axum::response::Response;
use http::StatusCode;
use ledger::model::{Scope, TimedKind};
use store::identity::LimitsChange;

pub(super) async fn list(State(admin): State<Admin>) -> Response {
    json(StatusCode::OK, &serde_json::json!({ "time_rules": admin.time_rules.list() }))
}

pub(super) async fn show(State(admin): State<Admin>, PathName(rule): PathName) -> Result<Response, AdminError> {
    let found = admin.time_rules.list().into_iter().find(|view| view.name == rule);
    Ok(json(StatusCode::OK, &found.ok_or_else(|| AdminError::not_found("schedule", &rule))?))
}

pub(super) async fn set(
    State(admin): State<Admin>,
    PathName(rule): PathName,
    who: AdminPrincipal,
    request: Request,
) -> Result<Response, AdminError> {
    let edit = edit(Fields::from_body(request.into_body()).await?)?;
    let view = admin.time_rules.set(&rule, edit, &who.actor.to_string()).await?;
    tracing::info!(rule = view.name, by = %who.actor, "saved a schedule");
    Ok(json(StatusCode::OK, &view))
}

/// Reads a change to a schedule from a request.
pub(super) fn edit(mut fields: Fields) -> Result<TimeRuleEdit, AdminError> {
    let edit = TimeRuleEdit {
        days: if fields.has("days") { Some(fields.texts("days")?) } else { None },
        from: fields.text("from")?,
        to: fields.text("to")?,
        time_zone: fields.text("time_zone")?,
        set: if fields.has("set") {
            Some(fields.objects("set")?.into_iter().map(Fields::into_members).collect())
        } else {
            None
        },
    };
    fields.finish()?;
    Ok(edit)
}

pub(super) async fn remove(
    State(admin): State<Admin>,
    PathName(rule): PathName,
    who: AdminPrincipal,
) -> Result<Response, AdminError> {
    let view = admin.time_rules.remove(&rule, &who.actor.to_string()).await?;
    tracing::info!(rule = view.name, by = %who.actor, "deleted a schedule");
    Ok(json(StatusCode::OK, &view))
}

/// Rejects `keep` from a caller who cannot override schedules.
pub(super) fn check_keep(who: &AdminPrincipal, keep: bool) -> Result<(), AdminError> {
    if keep { who.authorize(Action::OverrideSchedule) } else { Ok(()) }
}

/// Stops active schedules from overwriting limits that were set manually. This lasts until the next schedule
/// transition, or indefinitely with `keep`.
pub(super) async fn pin_limits(
    admin: &Admin,
    scope: Scope,
    limits: &LimitsChange,
    priority: bool,
    keep: bool,
    who: &AdminPrincipal,
) -> Result<(), AdminError> {
    if who.authorize(Action::OverrideSchedule).is_err() {
        // A lead's limits apply outside the hours of an admin's schedule.
        return Ok(());
    }
    let kinds = limits.timed_kinds().into_iter().chain(priority.then_some(TimedKind::Priority)).collect();
    admin.time_rules.pin_limits(ManualLimits { scope, kinds, keep }, &who.actor.to_string()).await
}
