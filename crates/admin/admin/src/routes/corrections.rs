//! `/api/v1/admin/usage/corrections` and `/usage/closed`: previews and history of backdated price changes, and closed
//! months, which can no longer change. The leader processes the corrections.

use super::Admin;
use super::fields::Fields;
use crate::error::{AdminError, json};
use axum::extract::{Request, State};
use axum::response::Response;
use base::clock::wall_us;
use http::StatusCode;
use jobs::{Job, Schedule};
use ledger::entry::Op;
use raft::ProposeError;
use serde_json::{Value, json as value};
use std::time::Duration;
use store::corrections::{self, BudgetWindow, Budgets, Changes, Correction, Corrector, PriceHistory, PriceNames};
use store::db::sql::sql;
use store::format::{self, rfc3339};
use store::identity::{ReportSize, StoreError, StoredPrice, quota_name};
use store::usage::{CLOSED_AFTER_US, Month, close_month, last_closed_month};

const POLL_INTERVAL: Duration = Duration::from_secs(1);

pub(super) async fn history(admin: &Admin) -> Result<PriceHistory, StoreError> {
    Ok(PriceHistory::new(&admin.identity.prices().await?, admin.prices.configured_prices().clone()))
}

/// Returns the model that an alias currently resolves to, and the provider's name for that model.
fn other_names(admin: &Admin, model: &str) -> PriceNames {
    let Some(found) = admin.app.pools.find(model) else { return PriceNames::unknown(model) };
    PriceNames {
        behind: found.model.to_string(),
        there: engine::price_lookup::upstream_name(&found).to_string(),
        by_target: found.pool.targets.iter().any(|target| target.location.is_known()),
    }
}

/// Returns notes about the requests since the price's start time that the price does not apply to.
pub(super) async fn notes(admin: &Admin, history: &PriceHistory, new: &StoredPrice) -> Result<Vec<String>, StoreError> {
    let next = history.next_after(&new.model, new.valid_from).map(rfc3339);
    let next = next.map(|at| {
        format!(
            "This price applies only until the next price takes effect at {at}. To replace that price too, repeat the \
             command with `--from {at}`."
        )
    });
    let first_row = sql("SELECT at FROM (SELECT min(started_at) AS at FROM usage_entries) AS r \
                         WHERE EXISTS (SELECT 1 FROM usage_quarters WHERE quarter >= $1 / 900000000 AND quarter < at / 900000000 AND calls > 0)");
    let first_row =
        admin.identity.while_up(admin.identity.database().fetch_optional(first_row.bind(new.valid_from))).await?;
    let first_row = first_row.map(|row| row.unsigned("at")).transpose()?.map(rfc3339);
    Ok(next
        .into_iter()
        .chain(first_row.map(|at| {
            format!("Requests before {at} will not be repriced, because only their totals are still stored.")
        }))
        .collect())
}

/// Returns the changes that a price would make, and the budgets that it would exhaust.
pub(super) async fn preview(admin: &Admin, prices: PriceHistory, new: StoredPrice) -> Result<Value, StoreError> {
    let own = admin.clone();
    let changes = admin.identity.report(ReportSize::Sum, move |_| async move {
        let other_names = |model: &str| other_names(&own, model);
        Corrector { identity: &own.identity, calendar: &own.quotas.calendar, prices, other_names: &other_names }
            .preview(&new)
            .await
    });
    let changes = changes.await?;
    let mut budgets = Budgets::new(&admin.identity);
    let mut ended = Vec::new();
    for (of, delta) in &changes.budgets {
        let Some(limits) = budgets.limits(of).await? else { continue };
        let Some(limit) = limits.quotas.get(of.kind).filter(|limit| !limit.soft) else { continue };
        let known = admin.quotas.usage(of.scope).into_iter().find(|used| used.kind == of.kind);
        let now = known.unwrap_or_else(|| admin.quotas.empty_usage(&limits, of.kind));
        let after = now.used.saturating_add_signed(*delta);
        if now.window == of.window && now.used < limit.most && after >= limit.most {
            let name = admin.identity.names(&[of.scope]).await.remove(&of.scope);
            ended.push(value!({
                "scope": format::scope(of.owner), "name": name, "quota": quota_name(of.kind), "limit": limit.most, "used": now.used, "used_after": after,
            }));
        }
    }
    Ok(value!({ "months": months(&changes), "ended_budgets": ended }))
}

fn months(changes: &Changes) -> Vec<Value> {
    let shown = changes.months.iter().map(|((month, booked_in), change)| {
        let mut shown = value!(change);
        (shown["month"], shown["booked_in"]) = (month.as_str().into(), booked_in.as_str().into());
        shown
    });
    shown.collect()
}

pub(super) async fn list(State(admin): State<Admin>) -> Result<Response, AdminError> {
    let found = admin.identity.report(ReportSize::Page, |database| async move {
        Ok((corrections::list(&database).await?, last_closed_month(&database).await?))
    });
    let (all, closed) = found.await?;
    let shown = all.iter().map(|(one, changes)| {
        value!({
            "id": one.id, "at": rfc3339(one.id), "by": one.actor, "model": one.model, "from": rfc3339(one.valid_from), "done": one.passes > 0,
            "has_come_to": (one.passes == 0).then(|| rfc3339(one.place.started_at)), "months": months(changes),
        })
    });
    Ok(json(StatusCode::OK, &value!({ "corrections": shown.collect::<Vec<_>>(), "closed_through": closed.month })))
}

pub(super) async fn close(State(admin): State<Admin>, request: Request) -> Result<Response, AdminError> {
    let mut fields = Fields::from_body(request.into_body()).await?;
    let month = fields.text("month")?.and_then(|month| Month::parse(&month, &admin.quotas.calendar));
    fields.finish()?;
    let month = month.ok_or_else(|| AdminError::invalid("month", "must be a month, e.g. 2026-11"))?;
    close_through(&admin, month).await?;
    let closed =
        admin.identity.while_up(last_closed_month(admin.identity.database())).await.map_err(StoreError::from)?;
    Ok(json(StatusCode::OK, &value!({ "closed_through": closed.month })))
}

pub(super) async fn close_through(admin: &Admin, month: Month) -> Result<(), AdminError> {
    admin.require_upgrade("month closing")?;
    let from = month.period.to.wall_us + CLOSED_AFTER_US;
    if wall_us() < from {
        return Err(AdminError::invalid(
            "month",
            format!("The month {month} cannot be closed until {}, one hour after it ends.", base::format::time(from)),
        ));
    }
    Ok(admin.identity.while_up(close_month(admin.identity.database(), month)).await.map_err(StoreError::from)?)
}

/// Starts the job with which the leader reprices recorded usage and updates the budgets in the ledger.
pub(super) fn start(admin: &Admin) {
    let job = Job::new("price-corrections").leader_only().needs_database();
    admin
        .app
        .jobs()
        .schedule(job, Schedule::every(POLL_INTERVAL), admin.clone(), |admin| Box::pin(reprice_usage(admin)));
}

async fn reprice_usage(admin: &Admin) -> jobs::Outcome {
    let identity = &admin.identity;
    let database = admin.identity.database();
    if let Some(due) = identity.while_up(Correction::next_due(database, wall_us())).await? {
        let other_names = |model: &str| other_names(admin, model);
        let corrector = Corrector {
            identity,
            calendar: &admin.quotas.calendar,
            prices: history(admin).await?,
            other_names: &other_names,
        };
        identity.while_up(async { Ok(corrector.run(due).await) }).await??;
    }
    loop {
        let taken = identity.while_up(corrections::take_budget_changes(database)).await?;
        if taken.is_empty() {
            return Ok(());
        }
        if !propose_corrections(admin, &taken).await {
            while corrections::return_budget_changes(database, &taken).await.is_err() {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
            return Err("the cluster did not accept the corrected budgets".into());
        }
    }
}

/// Proposes budget corrections to the ledger. Returns `false` only if it is certain that none of them was applied.
async fn propose_corrections(admin: &Admin, taken: &[(BudgetWindow, i64)]) -> bool {
    let mut budgets = Budgets::new(&admin.identity);
    let mut ops = Vec::new();
    for (of, delta) in taken {
        let Ok(limits) = budgets.limits(of).await else { return false };
        ops.extend(limits.map(|limits| Op::RepriceQuota { limits, kind: of.kind, window: of.window, delta: *delta }));
    }
    match admin.capacity.leader().propose(ops).await {
        Ok(_) => true,
        Err(ProposeError::Indeterminate) => {
            tracing::error!(
                "a price correction may not have been applied to some budgets; run `gateway usage verify` to list them"
            );
            true
        }
        Err(_) => false,
    }
}
