//! `/api/v1/admin/usage/corrections` and `/usage/closed`: previews and history of backdated price changes, and closed
//! months, which can no longer change. The leader processes the corrections.

use crate::error::AdminError;
use crate::input::handler::{BodyInput, Input, Outcome, Reply};
use crate::state::Admin;
use admin_api::spend::corrections::{
    BudgetExhaustion, CloseMonthRequest, ClosedMonths, MonthCorrection, PriceCorrection, PriceCorrectionList,
    PriceCorrectionPreview,
};
use axum::extract::State;
use base::clock::wall_us;
use engine::routing::price_lookup::price_names;
use store::corrections::{self, Budgets, Changes, Corrector, PriceHistory};
use store::db::sql::sql;
use store::error::StoreError;
use store::format::{self, rfc3339};
use store::identity::{ReportSize, quota_name};
use store::price_names::PriceNames;
use store::prices::StoredPrice;
use store::usage::{CLOSED_AFTER_US, Month, close_month, last_closed_month};

pub(crate) async fn load_price_history(admin: &Admin) -> Result<PriceHistory, StoreError> {
    Ok(PriceHistory::new(&admin.identity.prices().await?, admin.prices.configured_prices().clone()))
}

/// Returns the names under which the price of a request for `model` is currently looked up.
pub(crate) fn current_names(admin: &Admin, model: &str) -> Option<PriceNames<String>> {
    let found = admin.app.pools.find(model)?;
    Some(price_names(model, &found, found.pool.first_target()))
}

/// Returns warnings about requests that the backdated price `new` will not reprice, either because a later price
/// applies to them or because only their totals are still stored.
pub(crate) async fn repricing_warnings(
    admin: &Admin,
    history: &PriceHistory,
    new: &StoredPrice,
) -> Result<Vec<String>, StoreError> {
    let next = history.next_change_after(&new.model, new.valid_from).map(rfc3339);
    let next = next.map(|at| {
        format!(
            "This price applies only until {at}, when a later one takes effect. To replace that one too, repeat the \
             request with {at} as `from` (CLI: --from)."
        )
    });
    let first_row = sql("SELECT at FROM (SELECT min(started_at) AS at FROM usage_entries) AS r \
                         WHERE EXISTS (SELECT 1 FROM usage_quarters WHERE quarter >= $1 / 900000000 AND quarter < at / 900000000 AND calls > 0)");
    let first_row =
        admin.identity.run_while_up(admin.identity.database().fetch_optional(first_row.bind(new.valid_from))).await?;
    let first_row = first_row.map(|row| row.unsigned("at")).transpose()?.map(rfc3339);
    Ok(next
        .into_iter()
        .chain(first_row.map(|at| {
            format!("Requests before {at} will not be repriced, because only their totals are still stored.")
        }))
        .collect())
}

/// Previews a backdated price without applying it. Returns how each month's recorded cost would change, and which
/// budgets would become exhausted.
pub(crate) async fn preview(
    admin: &Admin,
    prices: PriceHistory,
    new: StoredPrice,
) -> Result<PriceCorrectionPreview, StoreError> {
    let task_admin = admin.clone();
    let changes = admin.identity.run_report(ReportSize::Aggregation, move |_| async move {
        let resolve = |model: &str| current_names(&task_admin, model);
        Corrector { identity: &task_admin.identity, calendar: &task_admin.quotas.calendar, prices, resolve: &resolve }
            .preview(&new)
            .await
    });
    let changes = changes.await?;
    let mut budgets = Budgets::new(&admin.identity);
    let mut ended_budgets = Vec::new();
    for (budget, delta) in &changes.budgets {
        let Some(limits) = budgets.limits(budget).await? else { continue };
        let Some(limit) = limits.quotas.get(budget.kind).filter(|limit| !limit.soft) else { continue };
        let known = admin.quotas.usage(budget.scope).into_iter().find(|used| used.kind == budget.kind);
        let now = known.unwrap_or_else(|| admin.quotas.empty_usage(&limits, budget.kind));
        let used_after = now.used.saturating_add_signed(*delta);
        if now.window == budget.window && now.used < limit.most && used_after >= limit.most {
            let name = admin.identity.names(&[budget.scope]).await.remove(&budget.scope);
            ended_budgets.push(BudgetExhaustion {
                scope: format::scope(budget.owner),
                name,
                quota: quota_name(budget.kind).to_owned(),
                limit: limit.most,
                used: now.used,
                used_after,
            });
        }
    }
    Ok(PriceCorrectionPreview { months: month_corrections(&changes), ended_budgets })
}

fn month_corrections(changes: &Changes) -> Vec<MonthCorrection> {
    let months = changes.months.iter().map(|((month, booked_in), change)| MonthCorrection {
        month: month.clone(),
        booked_in: booked_in.clone(),
        calls: change.calls,
        estimated: change.estimated,
        before_nano_usd: change.before_nano_usd,
        after_nano_usd: change.after_nano_usd,
    });
    months.collect()
}

pub(crate) async fn list(State(admin): State<Admin>, _: Input) -> Outcome<PriceCorrectionList> {
    let found = admin.identity.run_report(ReportSize::Page, |database| async move {
        Ok((corrections::list(&database).await?, last_closed_month(&database).await?))
    });
    let (corrections, closed) = found.await?;
    let corrections = corrections.into_iter().map(|(correction, changes)| PriceCorrection {
        id: correction.id,
        at: rfc3339(correction.id),
        by: correction.actor,
        model: correction.model,
        from: rfc3339(correction.valid_from),
        done: correction.passes > 0,
        has_come_to: (correction.passes == 0).then(|| rfc3339(correction.cursor.started_at)),
        months: month_corrections(&changes),
    });
    Ok(Reply::ok(&PriceCorrectionList { corrections: corrections.collect(), closed_through: closed.month }))
}

pub(crate) async fn close(
    State(admin): State<Admin>,
    mut input: BodyInput<CloseMonthRequest>,
) -> Outcome<ClosedMonths> {
    let CloseMonthRequest { month } = input.body().await?;
    let month = Month::parse(&month, &admin.quotas.calendar);
    let month = month.ok_or_else(|| AdminError::invalid("month", "must be in YYYY-MM format, e.g. 2026-11"))?;
    close_through(&admin, month).await?;
    let closed =
        admin.identity.run_while_up(last_closed_month(admin.identity.database())).await.map_err(StoreError::from)?;
    Ok(Reply::ok(&ClosedMonths { closed_through: closed.month }))
}

pub(crate) async fn close_through(admin: &Admin, month: Month) -> Result<(), AdminError> {
    let from = month.period.to.wall_us + CLOSED_AFTER_US;
    if wall_us() < from {
        return Err(AdminError::invalid(
            "month",
            format!("Cannot close {month} until {}, one hour after the month ends.", base::format::time(from)),
        ));
    }
    Ok(admin.identity.run_while_up(close_month(admin.identity.database(), month)).await.map_err(StoreError::from)?)
}
