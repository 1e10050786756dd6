//! `/api/v1/admin/usage/trend`: one figure over time for the largest groups.

use super::usage_summary::resolve_filter;
use crate::auth::principal::AdminPrincipal;
use crate::error::AdminError;
use crate::input::handler::{Input, Outcome, Reply};
use crate::input::period::parse_period;
use crate::state::Admin;
use admin_api::spend::usage_trend::{SERIES_DEFAULT, SERIES_MAX, UsageSeries, UsageTrend, UsageTrendQuery};
use axum::extract::State;
use store::identity::ReportSize;
use store::usage::{GroupBy, TrendError, TrendMetric, TrendQuery, TrendSeries};

pub(crate) async fn show(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    input: Input<UsageTrendQuery>,
) -> Outcome<UsageTrend> {
    let UsageTrendQuery { period, by, metric, step, mut filter } = input.query()?;
    let calendar = admin.quotas.calendar.clone();
    let period = parse_period(&period, &calendar)?;
    let by = by.as_deref().map_or(Some(GroupBy::Team), GroupBy::parse).ok_or(TrendError::Grouping);
    let mut query = by.and_then(|by| TrendQuery::new(by, period)).map_err(|error| {
        AdminError::invalid(if error == TrendError::Grouping { "by" } else { "from" }, error.to_string())
    })?;
    query.metric = match metric.as_deref() {
        None | Some("cost_nano_usd") => TrendMetric::Cost,
        Some("calls") => TrendMetric::Calls,
        Some("charged_tokens") => TrendMetric::Tokens,
        Some(_) => return Err(AdminError::invalid("metric", "must be `cost_nano_usd`, `calls` or `charged_tokens`")),
    };
    query.is_monthly = match step.as_deref() {
        None | Some("day") => false,
        Some("month") => true,
        Some(_) => return Err(AdminError::invalid("step", "must be `day` or `month`")),
    };
    if *filter.top.get_or_insert(SERIES_DEFAULT) > SERIES_MAX {
        return Err(AdminError::invalid("top", format!("must be at most {SERIES_MAX}")));
    }
    query.filter = resolve_filter(&admin, &principal, filter).await?;
    let series = admin
        .identity
        .run_report(ReportSize::Aggregation, move |database| async move { Ok(query.run(&database, &calendar).await?) });
    let series = series.await?.into_iter().map(|TrendSeries { of, name, values }| UsageSeries { of, name, values });
    Ok(Reply::ok(&UsageTrend { series: series.collect() }))
}
