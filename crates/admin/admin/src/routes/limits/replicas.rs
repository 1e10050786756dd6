//! `/api/v1/admin/replicas` and `/api/v1/admin/guarantees`: the model replicas in the ledger, and the shares of a model
//! that are reserved for teams.

use crate::auth::principal::AdminPrincipal;
use crate::changes::{audit, authorize};
use crate::dependents;
use crate::error::AdminError;
use crate::input::fields::PathName;
use crate::input::handler::{Input, Outcome, Reply};
use crate::input::relative_time;
use crate::limits::quota_history::QUARTER_HOUR_US;
use crate::state::Admin;
use crate::tenants::find_tenant;
use admin_api::limits::replicas::{
    self, CapacityReservation, ModelReplicas, Replica, ReplicaList, ReserveCapacityRequest,
};
use axum::extract::State;
use base::clock::wall_us;
use ledger::entry::{Guarantee, Op, Outcome as LedgerOutcome, ReplicaChange};
use ledger::model::Scope;
use ledger::state::{GUARANTEES_MAX, ReplicaSet};
use std::sync::Arc;
use store::format::{self, rfc3339};

pub(crate) async fn list(State(admin): State<Admin>, _: Input) -> Outcome<ReplicaList> {
    Ok(Reply::ok(&ReplicaList { models: views(&admin).await }))
}

/// Returns the replicas and reservations of all models that have replicas.
pub(crate) async fn views(admin: &Admin) -> Vec<ModelReplicas> {
    let mut labels: Vec<_> =
        admin.app.pools.all().iter().filter(|pool| pool.replicas.is_some()).map(|pool| pool.label.clone()).collect();
    labels.sort();
    let mut models = Vec::new();
    for label in labels {
        models.push(view(admin, &label).await);
    }
    models
}

pub(crate) async fn show(State(admin): State<Admin>, PathName(model): PathName, _: Input) -> Outcome<ModelReplicas> {
    Ok(Reply::ok(&view(&admin, &replica_pool_name(&admin, &model)?).await))
}

/// Reserves a percentage of a self-hosted model's capacity for a team, either permanently or for a limited time. A
/// percentage of 0 cancels the reservation.
pub(crate) async fn reserve_capacity(
    admin: &Admin,
    principal: &AdminPrincipal,
    model: &str,
    request: ReserveCapacityRequest,
) -> Result<ModelReplicas, AdminError> {
    authorize(principal, &replicas::RESERVE.operation)?;
    let detail = serde_json::json!(request);
    let ReserveCapacityRequest { team, percent, from, until } = request;
    let now_us = wall_us();
    let from = relative_time::read_future(admin, from.as_deref(), "from", now_us)?;
    let until = relative_time::read_future(admin, until.as_deref(), "until", from.unwrap_or(now_us))?;
    let percent = percent.ok_or_else(|| {
        AdminError::invalid(
            "percent",
            "`percent` is required. Specify how much of the model's capacity to reserve for the team, as a percentage \
             from 1 to 100. To cancel the reservation, use 0.",
        )
    })?;
    let pool = replica_pool_name(admin, model)?;
    let (from_quarter, until_quarter) = match (from, until) {
        (None, None) => (0, u64::MAX),
        (Some(from), _) if percent == 0 => (from / QUARTER_HOUR_US, u64::MAX),
        (_, Some(until)) if until > from.unwrap_or(0).max(now_us) => {
            (from.unwrap_or(now_us) / QUARTER_HOUR_US, until.div_ceil(QUARTER_HOUR_US))
        }
        _ => {
            return Err(AdminError::invalid(
                "until",
                "The booking's end time (`until`) must be in the future and later \
             than its start time (`from`).",
            ));
        }
    };
    let team = self::find_team(admin, &pool, &team).await?;
    if percent > 0 {
        dependents::reject_deleted(admin, "team", team).await?;
    }
    let wanted = Guarantee { team, percent, from_quarter, until_quarter };
    match admin.capacity.propose(Op::Replicas { pool: pool.clone(), change: ReplicaChange::Guarantee(wanted) }).await? {
        Some(LedgerOutcome::Done) => {
            audit(admin, principal, "guarantee.set", "guarantee", model, detail).await;
            Ok(view(admin, &pool).await)
        }
        Some(LedgerOutcome::Short) => Err(guarantee_error(admin, &pool, &wanted)),
        _ => Err(AdminError::NotFoundWithMessage(format!(
            "The team has no matching share or booking for model \"{pool}\". Run `gateway model replica list` to see \
             all shares and bookings."
        ))),
    }
}

/// Returns the name of the pool that serves `model`. Fails if the model does not exist or is not configured with
/// replicas.
fn replica_pool_name(admin: &Admin, model: &str) -> Result<Arc<str>, AdminError> {
    let found = admin.app.pools.find(model).ok_or_else(|| AdminError::not_found("model", model))?;
    let none = || {
        AdminError::NotFoundWithMessage(format!(
            "Model \"{model}\" has no replicas. To enable replica discovery, set `replicas.find` in the model's \
             configuration."
        ))
    };
    found.pool.replicas.as_ref().map(|_| found.pool.label.clone()).ok_or_else(none)
}

/// Looks up a team by name or ID. The capacity reservations of `pool` are searched first, so that a deleted team that
/// still has a reservation can be found by its ID.
async fn find_team(admin: &Admin, pool: &str, name: &str) -> Result<Scope, AdminError> {
    let scope = format!("team:{}", name.strip_prefix("team:").unwrap_or(name));
    let (set, _) = read_replica_set(admin, pool, |set| set.guarantees.clone());
    match set.into_iter().flatten().find(|known| format::scope(known.team) == scope) {
        Some(known) => Ok(known.team),
        None => Ok(find_tenant(admin, &scope, None).await?.scope),
    }
}

/// Calls `read` with the replicas of the model `pool`, and returns `(result, current time)`. The result is `None` if
/// the model has no replica set. The time is the cluster's, in quarter hours since the Unix epoch.
fn read_replica_set<T>(admin: &Admin, pool: &str, read: impl FnOnce(&ReplicaSet) -> T) -> (Option<T>, u64) {
    admin.capacity.leader().with_state(|state| (state.replica_set(pool).map(read), state.windows().quarter))
}

fn guarantee_error(admin: &Admin, pool: &str, wanted: &Guarantee) -> AdminError {
    let (_, now) = read_replica_set(admin, pool, |_| ());
    let (free, quarter) = read_replica_set(admin, pool, |set| set.available_percent(wanted, now)).0.unwrap_or_default();
    let problem = match free < u64::from(wanted.percent) {
        true => format!(
            "Only {free}% of model \"{pool}\" is still unreserved at {}. Run `gateway model replica list` to see the \
             existing shares and bookings.",
            base::format::time(quarter * QUARTER_HOUR_US)
        ),
        false => format!(
            "Model \"{pool}\" already has the maximum of {GUARANTEES_MAX} shares and bookings. Cancel one first."
        ),
    };
    AdminError::Conflict { field: "percent".to_owned(), problem }
}

async fn view(admin: &Admin, pool: &str) -> ModelReplicas {
    let (known, quarter) = read_replica_set(admin, pool, |set| {
        let guarantees = set.guarantees.iter().map(|guarantee| (*guarantee, set.running_count(guarantee.team)));
        (replica_set_view(pool, set), guarantees.collect::<Vec<_>>())
    });
    let Some((mut model, guarantees)) = known else {
        return ModelReplicas {
            model: pool.to_owned(),
            ready: 0,
            wanted: 0,
            waiting: 0,
            problem: Some("replica discovery has not run yet".to_owned()),
            replicas: Vec::new(),
            guarantees: Vec::new(),
        };
    };
    for (guarantee, running) in guarantees.into_iter().filter(|(guarantee, _)| guarantee.until_quarter > quarter) {
        let scope = format::scope(guarantee.team);
        let time =
            |quarter: u64| (guarantee.from_quarter > 0).then(|| rfc3339(quarter.saturating_mul(QUARTER_HOUR_US)));
        let team = find_tenant(admin, &scope, None).await.map_or_else(|_| scope.clone(), |team| team.name);
        model.guarantees.push(CapacityReservation {
            team,
            percent: guarantee.percent,
            from: time(guarantee.from_quarter),
            until: time(guarantee.until_quarter),
            in_force: guarantee.is_active_in(quarter),
            running,
        });
    }
    model
}

/// Converts a pool's replica set to its admin API representation. `guarantees` is left empty for the caller to fill in,
/// because it needs team names from the database.
fn replica_set_view(pool: &str, set: &ReplicaSet) -> ModelReplicas {
    let replicas = set.rows.iter().map(|(id, row)| Replica {
        id: id.0.into(),
        address: row.address.to_string(),
        state: row.status.name().to_owned(),
        problem: row.problem.as_deref().map(str::to_owned),
        running: row.placement_count(),
        slots: row.slots,
        kv_held_tokens: row.kv_tokens_held(),
        kv_tokens: row.reading.kv_tokens.map(u64::from),
        engine_running: row.reading.running.map(u64::from),
        engine_waiting: row.reading.running.map(|_| row.reading.waiting.into()),
        ended: row.ended,
    });
    ModelReplicas {
        model: pool.to_owned(),
        ready: set.ready_replicas().count() as u64,
        wanted: set.wanted.into(),
        waiting: set.waiting,
        problem: set.problem.as_deref().map(str::to_owned),
        replicas: replicas.collect(),
        guarantees: Vec::new(),
    }
}
