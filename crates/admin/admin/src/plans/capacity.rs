//! The entries of model limit overrides, replica reservations and schedules.

use super::author::{Author, ignore_missing};
use super::entries::{Section, Settings, Step, compact, items, to_object};
use crate::error::AdminError;
use crate::input::period::parse_instant;
use crate::input::validation::{parse, request_schema};
use crate::limits::model_limits::FileDeclarations;
use crate::limits::quota_history::QUARTER_HOUR_US;
use crate::routes::limits::{replicas, time_rules};
use crate::state::Admin;
use admin_api::limits::pools::ModelLimitValues;
use admin_api::limits::replicas::{CapacityReservation, ReserveCapacityRequest};
use admin_api::limits::schedules::{ScheduleDefinition, SetScheduleRequest};
use admin_api::models::settings_document::ReservationsEntry;
use admin_api::{JsonObject, Patch};
use base::clock::wall_us;
use ledger::entry::{Guarantee, Op, ReplicaChange};
use ledger::model::TimedSubject;
use serde_json::{Value, json};
use store::format::rfc3339;

pub(super) fn file_declarations(admin: &Admin) -> FileDeclarations {
    let configured = admin.app.pools.served_config();
    FileDeclarations::new(&configured.file, &configured.added)
}

pub(super) async fn read(admin: &Admin, settings: &mut Settings) -> Result<(), AdminError> {
    admin.capacity.require_ledger_state()?;
    for (pool, limits) in file_declarations(admin).overrides(admin.settings.models.limit_writer()) {
        settings.set(Section::ModelLimits, &pool, Some(limits));
    }
    for model in replicas::views(admin).await {
        let request = |CapacityReservation { team, percent, from, until, in_force: _, running: _ }| {
            ReserveCapacityRequest { team, percent: Some(percent), from, until }
        };
        let entry = ReservationsEntry { teams: model.guarantees.into_iter().map(request).collect() };
        settings.set(Section::Reservations, &model.model, Some(compact(&entry)));
    }
    settings.add_models(&admin.app.pools.served_config().served);
    // A schedule can outlive its model.
    admin.capacity.leader().with_state(|state| {
        for (subject, _) in state.time_rules().rules().iter().flat_map(|rule| &rule.sets) {
            if let TimedSubject::Pool(label) = subject {
                settings.ambiguous_models.extend(label.contains(':').then(|| label.to_string()));
            }
        }
    });
    for schedule in admin.time_rules.list().await {
        let ScheduleDefinition { days, from, to, time_zone, set } = schedule.rule;
        let entry = SetScheduleRequest {
            days: Patch::Set(days),
            from: Some(from),
            to: Some(to),
            time_zone: Some(time_zone),
            set: Patch::Set(set),
        };
        settings.set(Section::Schedules, &schedule.name, Some(compact(&entry)));
    }
    Ok(())
}

/// Accepts the names that limits have in a model's settings, e.g. `max_rpm` for `rpm`.
pub(super) fn rename_model_limits(fields: JsonObject) -> Result<JsonObject, AdminError> {
    let schema = request_schema::<ModelLimitValues>();
    let mut renamed = JsonObject::new();
    for (field, value) in fields {
        let name = field.strip_prefix("max_").filter(|name| schema["properties"].get(name).is_some()).unwrap_or(&field);
        if renamed.insert(name.to_owned(), value).is_some() {
            let problem = format!("`max_{name}` and `{name}` are the same limit. Remove one of them.");
            return Err(AdminError::invalid(name, problem));
        }
    }
    Ok(renamed)
}

/// Validates the reservations of a model and converts them to normal form. Bookings that have ended are dropped.
pub(super) fn normalize_reservations(admin: &Admin, fields: JsonObject) -> Result<JsonObject, AdminError> {
    let mut teams = Vec::new();
    for ReserveCapacityRequest { team, percent, from, until } in parse::<ReservationsEntry>(fields)?.teams {
        let percent = percent.ok_or_else(|| AdminError::invalid("percent", "is required"))?;
        let from = parse_instant(from.as_deref(), "from", admin.calendar())?;
        let until = parse_instant(until.as_deref(), "until", admin.calendar())?;
        if from.is_some() != until.is_some() {
            return Err(AdminError::invalid("from", "A booking needs both `from` and `until`."));
        }
        let from = from.map(|from| from / QUARTER_HOUR_US * QUARTER_HOUR_US);
        let until = until.map(|until| until.next_multiple_of(QUARTER_HOUR_US));
        if percent > 0 && until.is_none_or(|until| until > wall_us()) {
            let [from, until] = [from, until].map(|time| time.map(rfc3339));
            teams.push(ReserveCapacityRequest { team, percent: Some(percent), from, until });
        }
    }
    Ok(compact(&ReservationsEntry { teams }))
}

/// Validates the fields of a schedule and converts them to normal form.
pub(super) fn normalize_schedule(admin: &Admin, fields: JsonObject) -> Result<JsonObject, AdminError> {
    let mut fields = compact(&parse::<SetScheduleRequest>(fields)?);
    fields
        .entry("time_zone")
        .or_insert_with(|| admin.app.pools.served_config().served.quotas.time_zone.as_str().into());
    Ok(fields)
}

pub(super) async fn write_model_limits(
    author: &Author,
    declared: &FileDeclarations,
    step: &Step,
) -> Result<(), AdminError> {
    declared.write(author.admin.settings.models.limit_writer(), &step.name, step.after.as_ref()).await?;
    author.audit("config.limits", "pool", &step.name, json!({ "override": step.after, "previous": step.before })).await;
    Ok(())
}

pub(super) async fn write_reservations(author: &Author, step: &Step) -> Result<(), AdminError> {
    let Author { admin, principal } = author;
    let old = items(step.old("teams"));
    let new = items(step.updated("teams"));
    if new.is_empty() && admin.app.pools.find(&step.name).is_none_or(|found| found.pool.replicas.is_none()) {
        return cancel_orphaned_reservations(author, step).await;
    }
    // Canceling first keeps the total at or below 100%.
    for reservation in old.iter().filter(|reservation| !new.contains(reservation)) {
        let body = json!({ "team": reservation["team"], "from": reservation["from"], "percent": 0 });
        ignore_missing(replicas::reserve_capacity(admin, principal, &step.name, parse(to_object(&body))?).await)?;
    }
    for reservation in new.iter().filter(|reservation| !old.contains(reservation)) {
        replicas::reserve_capacity(admin, principal, &step.name, parse(to_object(reservation))?).await?;
    }
    Ok(())
}

/// Cancels the reservations of a model that no longer has replicas. They would otherwise return with the model.
async fn cancel_orphaned_reservations(author: &Author, step: &Step) -> Result<(), AdminError> {
    let capacity = &author.admin.capacity;
    let orphans = capacity.leader().with_state(|state| state.replica_set(&step.name).map(|set| set.guarantees.clone()));
    for orphan in orphans.into_iter().flatten() {
        let change = ReplicaChange::Guarantee(Guarantee { percent: 0, ..orphan });
        capacity.propose(Op::Replicas { pool: step.name.as_str().into(), change }).await?;
    }
    author.audit("guarantee.set", "guarantee", &step.name, json!({ "percent": 0, "before": step.before })).await;
    Ok(())
}

pub(super) async fn write_schedule(author: &Author, step: &Step) -> Result<(), AdminError> {
    let Author { admin, principal } = author;
    let Some(mut body) = step.after.clone() else {
        return ignore_missing(time_rules::remove(admin, principal, &step.name).await);
    };
    for list in ["days", "set"] {
        body.entry(list).or_insert(Value::Null);
    }
    time_rules::set(admin, principal, &step.name, parse(body)?).await.map(drop)
}
