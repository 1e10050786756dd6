//! `/api/v1/admin/usage/summary`: usage totals, grouped by dimensions from [`GroupBy::ALL`].

use super::usage::{CSV, Format, parse_format};
use super::usage_report::{COLUMNS, sum_cells};
use super::{focus_export, usage_report as report};
use crate::auth::principal::AdminPrincipal;
use crate::auth::viewer::Viewer;
use crate::error::AdminError;
use crate::input::handler::{Input, Outcome, Reply};
use crate::input::period::parse_period;
use crate::reports::to_store_error;
use crate::routes::shared::callers::find_callers;
use crate::state::Admin;
use admin_api::spend::usage_summary::{UsageFilter, UsageSummary, UsageSummaryQuery};
use axum::extract::State;
use axum::response::IntoResponse;
use base::csv::CsvWriter;
use http::header::CONTENT_TYPE;
use ledger::model::{KeyId, ScopeKind, TeamId, UserId};
use store::identity::{KeyRef, OwnerRef, ReportSize};
use store::usage::request_log::CallerIds;
use store::usage::{GroupBy, Period, ReportFilter, UsageSum, usage_report, usage_sums};

const XLSX: &str = "application/vnd.openxmlformats-officedocument.spreadsheetml.sheet";

pub(crate) async fn summarize(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    input: Input<UsageSummaryQuery>,
) -> Outcome<UsageSummary> {
    let UsageSummaryQuery { period: period_fields, by, format, filter } = input.query()?;
    let calendar = admin.quotas.calendar.clone();
    let period = parse_period(&period_fields, &calendar)?;
    let is_focus = format.as_deref() == Some("focus");
    let is_workbook = format.as_deref() == Some("xlsx");
    let unknown_format = |_| AdminError::invalid("format", "must be `csv`, `json`, `xlsx` or `focus`");
    let is_csv =
        is_focus || is_workbook || parse_format(format.as_deref()).map_err(unknown_format)? == Some(Format::Csv);
    let filter = resolve_filter(&admin, &principal, filter).await?;
    if is_focus {
        return Ok(file_reply(CSV, focus_export::export(&admin, filter, period).await?));
    }
    let by = parse_groupings(by.as_deref().unwrap_or_default())?;
    if let ([by], true) = (&by[..], filter == ReportFilter::default() && !is_workbook) {
        return summarize_by(&admin, *by, period, is_csv).await;
    }
    if by.contains(&GroupBy::Session) {
        return Err(AdminError::invalid(
            "by",
            "A report grouped by `session` does not support filters, additional groupings or the `xlsx` format. \
             Remove these options, or remove `session` from `by`.",
        ));
    }
    if (1..by.len()).any(|index| by[..index].contains(&by[index])) {
        return Err(AdminError::invalid("by", "must not list the same grouping twice"));
    }
    let groupings = by.clone();
    let rows = admin.identity.run_report(ReportSize::Aggregation, move |database| async move {
        usage_report(&database, &groupings, &filter, period, &calendar).await.map_err(to_store_error)
    });
    let rows = rows.await?;
    if is_workbook {
        return Ok(file_reply(XLSX, report::as_workbook(&by, &rows).await?));
    }
    if is_csv {
        return Ok(file_reply(CSV, report::as_csv(&by, &rows)));
    }
    let sums = if by.len() == 1 {
        let sums = rows.into_iter().map(|mut row| UsageSum {
            of: row.group.pop().unwrap_or_default(),
            name: row.names.pop().flatten(),
            ..row.sum
        });
        sums.map(report::single_group).collect()
    } else {
        report::as_json(&by, &rows)
    };
    let names: Vec<&str> = by.iter().map(|by| by.as_str()).collect();
    Ok(Reply::ok(&UsageSummary { by: names.join(","), sums }))
}

/// Responds with the usage totals for `period`, grouped by the single dimension `by` and without filters, as CSV or
/// JSON.
async fn summarize_by(admin: &Admin, by: GroupBy, period: Period, is_csv: bool) -> Outcome<UsageSummary> {
    let calendar = admin.quotas.calendar.clone();
    let sums = admin.identity.run_report(ReportSize::Aggregation, move |database| async move {
        usage_sums(&database, by, period, &calendar).await.map_err(to_store_error)
    });
    let sums = sums.await?;
    if is_csv {
        return Ok(file_reply(CSV, csv_totals(by, &sums)));
    }
    let sums = sums.into_iter().map(report::single_group).collect();
    Ok(Reply::ok(&UsageSummary { by: by.as_str().to_owned(), sums }))
}

fn parse_groupings(text: &str) -> Result<Vec<GroupBy>, AdminError> {
    let by: Option<Vec<GroupBy>> = text.split(',').map(|name| GroupBy::parse(name.trim())).collect();
    by.ok_or_else(|| {
        let names = GroupBy::ALL.map(GroupBy::as_str).join(", ");
        let problem = format!(
            "Set `by` (CLI: --by) to the fields by which to group the report, separated by commas, e.g. `team,day`. \
             The available fields are: {names}."
        );
        AdminError::invalid("by", problem)
    })
}

/// Converts the filter of a usage query to a `ReportFilter` by resolving its key, user and team names to IDs. A
/// team lead's filter is restricted to their team, and treats a name from another team like an unknown name.
pub(crate) async fn resolve_filter(
    admin: &Admin,
    principal: &AdminPrincipal,
    filter: UsageFilter,
) -> Result<ReportFilter, AdminError> {
    let UsageFilter { key, user, team, model, provider, tag, top } = filter;
    let viewer = Viewer::with_role(principal)?;
    let callers = match viewer.history() {
        Some(_) => find_callers(admin, viewer, [&key, &user, &team].map(Option::as_deref)).await?,
        None => CallerIds {
            key: key_id(admin, key).await?,
            user: owner_id(admin, ScopeKind::User, user).await?.map(UserId),
            team: owner_id(admin, ScopeKind::Team, team).await?.map(TeamId),
        },
    };
    let callers = viewer.filter(admin, callers).await?;
    Ok(ReportFilter { model, provider, tag, top: top.map(|top| top as usize), ..callers.into() })
}

async fn key_id(admin: &Admin, name: Option<String>) -> Result<Option<KeyId>, AdminError> {
    let Some(name) = name else { return Ok(None) };
    let key = admin.identity.key(&KeyRef::parse(&name)?).await;
    Ok(Some(key.map_err(AdminError::from_lookup(&name))?.caller.key_id()))
}

async fn owner_id(admin: &Admin, kind: ScopeKind, name: Option<String>) -> Result<Option<[u8; 16]>, AdminError> {
    let Some(name) = name else { return Ok(None) };
    let owner = admin.identity.owner(kind, &OwnerRef::parse(&name)).await;
    Ok(Some(owner.map_err(AdminError::from_lookup(&name))?.scope.id))
}

fn file_reply(content_type: &'static str, content: impl IntoResponse) -> Reply<UsageSummary> {
    Reply::raw(([(CONTENT_TYPE, content_type)], content).into_response())
}

fn csv_totals(by: GroupBy, sums: &[UsageSum]) -> String {
    let mut csv = CsvWriter::default();
    csv.write_row([by.as_str(), "name"].into_iter().chain(COLUMNS.split(',')));
    for sum in sums {
        csv.write_row([sum.of.clone(), sum.name.clone().unwrap_or_default()].into_iter().chain(sum_cells(sum)));
    }
    csv.finish()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::input::validation::request_schema;
    use admin_api::spend::usage::ListUsageQuery;
    use store::usage::{PAGE_MAX, REPORT_ROWS_MAX};

    #[test]
    fn the_documented_maximums_match_the_store() {
        assert_eq!(request_schema::<UsageSummaryQuery>()["properties"]["top"]["maximum"], REPORT_ROWS_MAX);
        assert_eq!(request_schema::<ListUsageQuery>()["properties"]["limit"]["maximum"], PAGE_MAX);
    }
}
