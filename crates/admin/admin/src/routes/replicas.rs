//! `/api/v1/admin/replicas` and `/api/v1/admin/guarantees`: the model replicas in the ledger, and the shares of a model
//! that are reserved for teams.

use super::fields::{Fields, PathName};
use super::quotas::find;
use super::{Admin, relative_time};
use crate::error::{AdminError, json};
use axum::extract::{Request, State};
use axum::response::Response;
use base::clock::wall_us;
use http::StatusCode;
use ledger::entry::{Guarantee, Op, Outcome, ReplicaChange};
use ledger::model::Scope;
use ledger::state::{GUARANTEES_MAX, ReplicaSet};
use serde_json::{Value, json as value};
use std::sync::Arc;
use store::format::{self, rfc3339};

const QUARTER_HOUR_US: u64 = 900_000_000;

pub(super) async fn list(State(admin): State<Admin>) -> Response {
    let mut labels: Vec<_> =
        admin.app.pools.all().iter().filter(|pool| pool.replicas.is_some()).map(|pool| pool.label.clone()).collect();
    labels.sort();
    let mut models = Vec::new();
    for label in labels {
        models.push(to_json(&admin, &label).await);
    }
    json(StatusCode::OK, &value!({ "models": models }))
}

pub(super) async fn show(State(admin): State<Admin>, PathName(model): PathName) -> Result<Response, AdminError> {
    Ok(json(StatusCode::OK, &to_json(&admin, &label(&admin, &model)?).await))
}

/// Gives a team a share of a model, or a booking if times are given. A percentage of 0 cancels the share or booking.
pub(super) async fn guarantee(
    State(admin): State<Admin>,
    PathName(model): PathName,
    request: Request,
) -> Result<Response, AdminError> {
    let mut fields = Fields::from_body(request.into_body()).await?;
    let team = fields.text("team")?;
    let percent = fields.unsigned("percent", 100)?;
    let now_us = wall_us();
    let from = relative_time::read_future(&admin, fields.text("from")?.as_deref(), "from", now_us)?;
    let until = relative_time::read_future(&admin, fields.text("until")?.as_deref(), "until", from.unwrap_or(now_us))?;
    fields.finish()?;
    let team = team.ok_or_else(|| AdminError::invalid("team", "is required"))?;
    let percent = percent.ok_or_else(|| {
        AdminError::invalid("percent", "Specify a percentage from 1 to 100, or 0 to cancel the share or booking.")
    })?;
    let pool = label(&admin, &model)?;
    admin.require_upgrade("capacity shares and bookings")?;
    let (from_quarter, until_quarter) = match (from, until) {
        (None, None) => (0, u64::MAX),
        (Some(from), _) if percent == 0 => (from / QUARTER_HOUR_US, u64::MAX),
        (_, Some(until)) if until > from.unwrap_or(0).max(now_us) => {
            (from.unwrap_or(now_us) / QUARTER_HOUR_US, until.div_ceil(QUARTER_HOUR_US))
        }
        _ => return Err(AdminError::invalid("until", "The booking must end in the future, and after it starts.")),
    };
    let team = self::team(&admin, &pool, &team).await?;
    let wanted = Guarantee { team, percent: u8::try_from(percent).unwrap_or(100), from_quarter, until_quarter };
    match admin.capacity.propose(Op::Replicas { pool: pool.clone(), change: ReplicaChange::Guarantee(wanted) }).await? {
        Some(Outcome::Done) => Ok(json(StatusCode::OK, &to_json(&admin, &pool).await)),
        Some(Outcome::Short) => Err(guarantee_error(&admin, &pool, &wanted)),
        _ => Err(AdminError::Unknown(format!(
            "The team has no matching share or booking for model \"{pool}\". Run `gateway model replica list` to see \
             all shares and bookings."
        ))),
    }
}

/// Returns the pool label of a model that has replicas.
fn label(admin: &Admin, model: &str) -> Result<Arc<str>, AdminError> {
    let found = admin.app.pools.find(model).ok_or_else(|| AdminError::not_found("model", model))?;
    let none = || {
        AdminError::Unknown(format!(
            "Model \"{model}\" has no replicas. To enable replica discovery, set `replicas.find` in the model's \
             configuration."
        ))
    };
    found.pool.replicas.as_ref().map(|_| found.pool.label.clone()).ok_or_else(none)
}

/// Looks up a team by name or ID. A deleted team is found by the ID in its guarantee.
async fn team(admin: &Admin, pool: &str, name: &str) -> Result<Scope, AdminError> {
    let scope = format!("team:{}", name.strip_prefix("team:").unwrap_or(name));
    let (set, _) = read(admin, pool, |set| set.guarantees.clone());
    match set.into_iter().flatten().find(|known| format::scope(known.team) == scope) {
        Some(known) => Ok(known.team),
        None => Ok(find(admin, &scope, None).await?.scope),
    }
}

/// Reads a pool's replicas. Also returns the ledger's current quarter hour.
fn read<T>(admin: &Admin, pool: &str, read: impl FnOnce(&ReplicaSet) -> T) -> (Option<T>, u64) {
    admin.capacity.leader().with_state(|state| (state.replica_set(pool).map(read), state.windows().quarter))
}

fn guarantee_error(admin: &Admin, pool: &str, wanted: &Guarantee) -> AdminError {
    let (_, now) = read(admin, pool, |_| ());
    let (free, quarter) = read(admin, pool, |set| set.available_percent(wanted, now)).0.unwrap_or_default();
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

async fn to_json(admin: &Admin, pool: &str) -> Value {
    let (known, quarter) = read(admin, pool, |set| {
        let replicas = set.rows.iter().map(|(id, row)| {
            value!({
                "id": id.0,
                "address": row.address,
                "state": row.status.name(),
                "problem": row.problem,
                "running": row.placement_count(),
                "slots": row.slots,
                "kv_held_tokens": row.kv_held(),
                "kv_tokens": row.reading.kv_tokens,
                "engine_running": row.reading.running,
                "engine_waiting": row.reading.running.map(|_| row.reading.waiting),
                "ended": row.ended,
            })
        });
        let model = value!({
            "model": pool,
            "ready": set.ready().count(),
            "wanted": set.wanted,
            "waiting": set.waiting,
            "problem": set.problem,
            "replicas": replicas.collect::<Vec<_>>(),
        });
        (model, set.guarantees.iter().map(|one| (*one, set.running_count(one.team))).collect::<Vec<_>>())
    });
    let (mut model, all) = known.unwrap_or_else(|| {
        let problem = admin
            .require_upgrade("replicas")
            .err()
            .map_or("replica discovery has not run yet".to_owned(), |error| error.to_string());
        (
            value!({ "model": pool, "ready": 0, "wanted": 0, "waiting": 0, "problem": problem, "replicas": [] }),
            Vec::new(),
        )
    });
    let mut guarantees = Vec::new();
    for (one, running) in all.into_iter().filter(|(one, _)| one.until_quarter > quarter) {
        let scope = format::scope(one.team);
        let time = |quarter: u64| (one.from_quarter > 0).then(|| rfc3339(quarter.saturating_mul(QUARTER_HOUR_US)));
        guarantees.push(value!({
            "team": find(admin, &scope, None).await.map_or_else(|_| scope.clone(), |team| team.name),
            "percent": one.percent,
            "from": time(one.from_quarter),
            "until": time(one.until_quarter),
            "in_force": one.is_active_in(quarter),
            "running": running,
        }));
    }
    model["guarantees"] = guarantees.into();
    model
}
