//! `/api/v1/admin/replicas` and `/api/v1/admin/guarantees`: the replicas of models as the ledger has them, and which parts of a model belong
//! to teams.

use super::fields::{Fields, PathName};
use super::quotas::find;
use super::{Admin, when};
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
use store::written::{self, moment};

const QUARTER_US: u64 = 900_000_000;

pub(super) async fn list(State(admin): State<Admin>) -> Response {
    let mut labels: Vec<_> =
        admin.app.pools.all().iter().filter(|pool| pool.replicas.is_some()).map(|pool| pool.label.clone()).collect();
    labels.sort();
    let mut models = Vec::new();
    for label in labels {
        models.push(shown(&admin, &label).await);
    }
    json(StatusCode::OK, &value!({ "models": models }))
}

pub(super) async fn show(State(admin): State<Admin>, PathName(model): PathName) -> Result<Response, AdminError> {
    Ok(json(StatusCode::OK, &shown(&admin, &label(&admin, &model)?).await))
}

/// Gives a team a share, or with times a booking; 0 percent ends either.
pub(super) async fn guarantee(
    State(admin): State<Admin>,
    PathName(model): PathName,
    request: Request,
) -> Result<Response, AdminError> {
    let mut fields = Fields::of_body(request.into_body()).await?;
    let (team, percent) = (fields.text("team")?, fields.whole("percent", 100)?);
    let now_us = wall_us();
    let from = when::coming(&admin, &mut fields, "from", now_us)?;
    let until = when::coming(&admin, &mut fields, "until", from.unwrap_or(now_us))?;
    fields.done()?;
    let team = team.ok_or_else(|| AdminError::invalid("team", "is missing"))?;
    let percent = percent.ok_or_else(|| AdminError::invalid("percent", "is missing: 1 to 100, or 0 to end it"))?;
    let pool = label(&admin, &model)?;
    admin.needs_upgrade("guarantees")?;
    let (from_quarter, until_quarter) = match (from, until) {
        (None, None) => (0, u64::MAX),
        (Some(from), _) if percent == 0 => (from / QUARTER_US, u64::MAX),
        (_, Some(until)) if until > from.unwrap_or(0).max(now_us) => {
            (from.unwrap_or(now_us) / QUARTER_US, until.div_ceil(QUARTER_US))
        }
        _ => return Err(AdminError::invalid("until", "must be a time after `from` that is yet to come")),
    };
    let team = self::team(&admin, &pool, &team).await?;
    let wanted = Guarantee { team, percent: u8::try_from(percent).unwrap_or(100), from_quarter, until_quarter };
    match admin.capacity.propose(Op::Replicas { pool: pool.clone(), change: ReplicaChange::Guarantee(wanted) }).await? {
        Some(Outcome::Done) => Ok(json(StatusCode::OK, &shown(&admin, &pool).await)),
        Some(Outcome::Short) => Err(not_kept(&admin, &pool, &wanted)),
        _ => Err(AdminError::NotFound("share or booking".to_owned())),
    }
}

/// The pool of a model that has replicas.
fn label(admin: &Admin, model: &str) -> Result<Arc<str>, AdminError> {
    let found = admin.app.pools.find(model).ok_or_else(|| AdminError::NotFound(format!("model `{model}`")))?;
    let none = || {
        AdminError::Unknown(format!("`{model}` has no replicas: `replicas.find` in its table says how they are found"))
    };
    found.pool.replicas.as_ref().map(|_| found.pool.label.clone()).ok_or_else(none)
}

/// A team by its name or id. One that was removed is known by the id in its guarantee.
async fn team(admin: &Admin, pool: &str, name: &str) -> Result<Scope, AdminError> {
    let scope = format!("team:{}", name.strip_prefix("team:").unwrap_or(name));
    let (set, _) = read(admin, pool, |set| set.guarantees.clone());
    match set.into_iter().flatten().find(|known| written::scope(known.team) == scope) {
        Some(known) => Ok(known.team),
        None => Ok(find(admin, &scope, None).await?.scope),
    }
}

/// Reads the replicas of a pool; gives the ledger's quarter of an hour, too.
fn read<T>(admin: &Admin, pool: &str, read: impl FnOnce(&ReplicaSet) -> T) -> (Option<T>, u64) {
    admin.capacity.leader().with_state(|state| (state.replicas_of(pool).map(read), state.windows().quarter))
}

fn not_kept(admin: &Admin, pool: &str, wanted: &Guarantee) -> AdminError {
    let (_, now) = read(admin, pool, |_| ());
    let (free, quarter) = read(admin, pool, |set| set.free_for(wanted, now)).0.unwrap_or_default();
    let problem = match free < u64::from(wanted.percent) {
        true => format!(
            "cannot be kept: at {} only {free} % of {pool} are not guaranteed yet; `gateway replica list` shows to whom the rest is",
            moment(quarter * QUARTER_US)
        ),
        false => format!("a model has {GUARANTEES_MAX} shares and bookings at the most"),
    };
    AdminError::Conflict { field: "percent".to_owned(), problem }
}

async fn shown(admin: &Admin, pool: &str) -> Value {
    let (known, quarter) = read(admin, pool, |set| {
        let replicas = set.rows.iter().map(|(id, row)| {
            value!({
                "id": id.0,
                "address": row.address,
                "state": row.status.name(),
                "problem": row.problem,
                "running": row.placed(),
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
        (model, set.guarantees.iter().map(|one| (*one, set.running_of(one.team))).collect::<Vec<_>>())
    });
    let (mut model, all) = known.unwrap_or_else(|| {
        let problem =
            admin.needs_upgrade("replicas").err().map_or("nobody has looked yet".to_owned(), |error| error.to_string());
        (
            value!({ "model": pool, "ready": 0, "wanted": 0, "waiting": 0, "problem": problem, "replicas": [] }),
            Vec::new(),
        )
    });
    let mut guarantees = Vec::new();
    for (one, running) in all.into_iter().filter(|(one, _)| one.until_quarter > quarter) {
        let scope = written::scope(one.team);
        let time = |quarter: u64| (one.from_quarter > 0).then(|| moment(quarter.saturating_mul(QUARTER_US)));
        guarantees.push(value!({
            "team": find(admin, &scope, None).await.map_or_else(|_| scope.clone(), |team| team.name),
            "percent": one.percent,
            "from": time(one.from_quarter),
            "until": time(one.until_quarter),
            "in_force": one.holds_in(quarter),
            "running": running,
        }));
    }
    model["guarantees"] = guarantees.into();
    model
}
