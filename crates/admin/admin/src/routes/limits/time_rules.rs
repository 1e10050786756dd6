//! `/api/v1/admin/time-rules`: schedules, which set limits for certain hours. Schedules are stored in the ledger.

use crate::auth::principal::{Action, AdminPrincipal};
use crate::error::AdminError;
use crate::input::fields::PathName;
use crate::input::handler::{BodyInput, Input, Outcome, Reply};
use crate::limits::time_rule_views::ManualLimits;
use crate::state::Admin;
use admin_api::limits::schedules::{Schedule, ScheduleList, SetScheduleRequest};
use axum::extract::State;
use ledger::model::{Scope, TimedKind};
use store::identity::LimitsChange;

pub(crate) async fn list(State(admin): State<Admin>, _: Input) -> Outcome<ScheduleList> {
    Ok(Reply::ok(&ScheduleList { time_rules: admin.time_rules.list().await }))
}

pub(crate) async fn show(State(admin): State<Admin>, PathName(rule): PathName, _: Input) -> Outcome<Schedule> {
    Ok(Reply::ok(&admin.time_rules.get(&rule).await?))
}

pub(crate) async fn set(
    State(admin): State<Admin>,
    PathName(rule): PathName,
    principal: AdminPrincipal,
    mut input: BodyInput<SetScheduleRequest>,
) -> Outcome<Schedule> {
    let edit = input.body().await?;
    let view = admin.time_rules.set(&rule, edit, &principal.actor.to_string()).await?;
    tracing::info!(rule = view.name, by = %principal.actor, "saved a schedule");
    Ok(Reply::ok(&view))
}

pub(crate) async fn remove(
    State(admin): State<Admin>,
    PathName(rule): PathName,
    principal: AdminPrincipal,
    _: Input,
) -> Outcome<Schedule> {
    let view = admin.time_rules.remove(&rule, &principal.actor.to_string()).await?;
    tracing::info!(rule = view.name, by = %principal.actor, "deleted a schedule");
    Ok(Reply::ok(&view))
}

/// Returns an error if the request sets `keep`, which protects limits from being changed by schedules, but the caller
/// is not allowed to override schedules.
pub(crate) fn check_keep(principal: &AdminPrincipal, keep: bool) -> Result<(), AdminError> {
    if keep { principal.authorize(Action::OverrideSchedule) } else { Ok(()) }
}

/// Prevents active schedules from overwriting the `limits` that were just set manually on `scope`. If `priority` is
/// true, the priority is protected too. Does nothing unless the caller is an admin.
///
/// The protection lasts until a schedule next starts or ends, or indefinitely if `keep` is true.
pub(crate) async fn pin_limits(
    admin: &Admin,
    scope: Scope,
    limits: &LimitsChange,
    priority: bool,
    keep: bool,
    principal: &AdminPrincipal,
) -> Result<(), AdminError> {
    if principal.authorize(Action::OverrideSchedule).is_err() {
        // A lead's limits apply outside the hours of an admin's schedule.
        return Ok(());
    }
    let kinds = limits.timed_kinds().into_iter().chain(priority.then_some(TimedKind::Priority)).collect();
    admin.time_rules.pin_limits(ManualLimits { scope, kinds, keep }, &principal.actor.to_string()).await
}
