//! `/api/v1/admin/time-rules`: schedules, which set limits for certain hours. Schedules are stored in the ledger.

use crate::auth::principal::{Action, AdminPrincipal};
use crate::changes::{audit, authorize};
use crate::error::AdminError;
use crate::input::fields::PathName;
use crate::input::handler::{Input, Outcome, Reply};
use crate::limits::time_rule_views::ManualLimits;
use crate::state::Admin;
use admin_api::limits::schedules::{self, Schedule, ScheduleList, SetScheduleRequest};
use axum::extract::State;
use ledger::model::{Scope, TimedKind};
use serde_json::{Value, json};
use store::identity::LimitsChange;

pub(crate) async fn list(State(admin): State<Admin>, _: Input) -> Outcome<ScheduleList> {
    Ok(Reply::ok(&ScheduleList { time_rules: admin.time_rules.list().await }))
}

pub(crate) async fn show(State(admin): State<Admin>, PathName(rule): PathName, _: Input) -> Outcome<Schedule> {
    Ok(Reply::ok(&admin.time_rules.get(&rule).await?))
}

pub(crate) async fn set(
    admin: &Admin,
    principal: &AdminPrincipal,
    rule: &str,
    request: SetScheduleRequest,
) -> Result<Schedule, AdminError> {
    authorize(principal, &schedules::SET.operation)?;
    let mut detail = json!(request);
    detail["before"] = definition(admin, rule).await;
    let view = admin.time_rules.set(rule, request, &principal.actor.to_string()).await?;
    tracing::info!(rule = view.name, by = %principal.actor, "saved a schedule");
    audit(admin, principal, "time_rule.set", "time-rule", rule, detail).await;
    Ok(view)
}

pub(crate) async fn remove(admin: &Admin, principal: &AdminPrincipal, rule: &str) -> Result<Schedule, AdminError> {
    authorize(principal, &schedules::DELETE.operation)?;
    let detail = json!({ "before": definition(admin, rule).await });
    let view = admin.time_rules.remove(rule, &principal.actor.to_string()).await?;
    tracing::info!(rule = view.name, by = %principal.actor, "deleted a schedule");
    audit(admin, principal, "time_rule.remove", "time-rule", rule, detail).await;
    Ok(view)
}

/// Returns the definition of the schedule `name` for the audit log, or null if the schedule does not exist.
async fn definition(admin: &Admin, name: &str) -> Value {
    json!(admin.time_rules.get(name).await.ok().map(|view| view.rule))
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
