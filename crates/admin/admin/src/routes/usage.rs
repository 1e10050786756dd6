//! `/api/v1/admin/usage`: usage records, in pages or as a single CSV or JSON stream.

use super::Admin;
use super::fields::Fields;
use super::period::period;
use super::principal::AdminPrincipal;
use super::usage_report::{self as report, COLUMNS, sum_cells, to_store_error};
use crate::error::{AdminError, json};
use crate::reports::csv_writer::{Cell, CsvWriter};
use axum::body::Body;
use axum::extract::{Path, Request, State};
use axum::response::{IntoResponse, Response};
use futures_util::StreamExt;
use http::StatusCode;
use http::header::CONTENT_TYPE;
use ledger::model::{Scope, ScopeKind};
use serde_json::{Value, json as value};
use store::db::Database;
use store::format::{rfc3339, scope as scope_written};
use store::identity::{Identity, KeyRef, ReportSize, StoreError, quota_name};
use store::usage::{
    Difference, Gap, GroupBy, LatestQuery, PAGE_MAX, Period, ReportFilter, UsageCursor, UsageQuery, UsageRow, UsageSum,
    compare, gaps, latest_usage, request_attempts, usage_cursor, usage_page, usage_report, usage_sums,
};

const PAGE_DEFAULT: u32 = 100;
const CSV: &str = "text/csv; charset=utf-8";
const XLSX: &str = "application/vnd.openxmlformats-officedocument.spreadsheetml.sheet";
const CSV_HEADER: &str = "request_id,status,started_at,key_id,user_id,team_id,pool,model,provider,priority,reserved_tokens,\
                    prompt_tokens,completion_tokens,charged_tokens,cost_nano_usd,http_status,streamed,latency_us,\
                    queue_wait_us,session_id,incomplete,findings,tag,provider_request_id,kind,units";

#[derive(Clone, Copy, PartialEq, Eq)]
enum Format {
    Csv,
    Json,
}

pub(super) async fn rows(State(admin): State<Admin>, request: Request) -> Result<Response, AdminError> {
    let mut fields = Fields::from_query(request.uri())?;
    let period = period(&fields.period()?, &admin.quotas.calendar)?;
    let mut query = UsageQuery { period, after: None, limit: PAGE_DEFAULT };
    let after = fields.text("after")?;
    let limit = fields.unsigned("limit", PAGE_MAX.into())?;
    let format = format(&mut fields)?;
    let latest = fields.flag("latest")?;
    let key = fields.text("key")?;
    let model = fields.text("model")?;
    fields.finish()?;
    if latest && format.is_none() {
        let key_id = match key {
            Some(key) => Some(
                admin.identity.key(&KeyRef::parse(&key)?).await.map_err(AdminError::with_name(&key))?.caller.key_id,
            ),
            None => None,
        };
        let limit = limit.and_then(|limit| u32::try_from(limit).ok()).unwrap_or(PAGE_DEFAULT).max(1);
        return latest_rows(&admin, LatestQuery { period, key_id, model, before: None, limit }, after).await;
    }
    if latest || key.is_some() || model.is_some() {
        return Err(AdminError::invalid(
            "latest",
            "The `key` and `model` filters require `latest=true`, which cannot be combined with `format`.",
        ));
    }
    if let Some(format) = format {
        if limit.is_some() || after.is_some() {
            return Err(AdminError::invalid(
                "format",
                "cannot be combined with `limit` or `after`, because an export includes all records",
            ));
        }
        query.limit = PAGE_MAX;
        return export(admin.identity, query, format).await;
    }
    query.limit = match limit {
        Some(0) => return Err(AdminError::invalid("limit", "must be at least 1")),
        Some(limit) => u32::try_from(limit).unwrap_or(PAGE_MAX),
        None => PAGE_DEFAULT,
    };
    let limit = query.limit as usize;
    let page = admin.identity.report(ReportSize::Page, move |database| async move {
        if let Some(after) = after {
            query.after = Some(find_cursor(&database, &after).await?);
        }
        Ok(usage_page(&database, &query).await?)
    });
    let rows = page.await?;
    let next = if rows.len() == limit { rows.last().map(|row| row.request_id.clone()) } else { None };
    Ok(json(StatusCode::OK, &serde_json::json!({ "usage": rows, "next": next })))
}

/// Returns a page of the latest usage records, each with the name of its key.
async fn latest_rows(admin: &Admin, mut query: LatestQuery, after: Option<String>) -> Result<Response, AdminError> {
    let page = admin.identity.report(ReportSize::Page, move |database| async move {
        if let Some(after) = after {
            query.before = Some(find_cursor(&database, &after).await?);
        }
        Ok(latest_usage(&database, &query).await?)
    });
    let (rows, next) = page.await?;
    let shown = with_key_names(admin, &rows).await;
    Ok(json(StatusCode::OK, &value!({ "usage": shown, "next": next.map(|place| place.request_id) })))
}

async fn find_cursor(database: &Database, id: &str) -> Result<UsageCursor, StoreError> {
    let unknown =
        || StoreError::Invalid { field: "after", problem: "`after` must be the ID of a usage record.".to_owned() };
    usage_cursor(database, id).await?.ok_or_else(unknown)
}

/// `/api/v1/admin/usage/{request}`: returns every attempt for a request, identified by the request ID in its response.
pub(super) async fn list_attempts(State(admin): State<Admin>, Path(id): Path<String>) -> Result<Response, AdminError> {
    let missing =
        format!("No usage records were found for request {id}. Run `gateway usage list` to see recent requests.");
    let found = admin
        .identity
        .report(ReportSize::Page, move |database| async move { Ok(request_attempts(&database, &id).await?) });
    let rows = found.await?;
    if rows.is_empty() {
        return Err(AdminError::Unknown(missing));
    }
    Ok(json(StatusCode::OK, &value!({ "calls": with_key_names(&admin, &rows).await })))
}

async fn with_key_names(admin: &Admin, rows: &[UsageRow]) -> Vec<Value> {
    let of_key = |row: &UsageRow| {
        let id = hex::decode(&row.key_id).ok()?.try_into().ok()?;
        Some(Scope { kind: ScopeKind::Key, id })
    };
    let names = admin.identity.names(&rows.iter().filter_map(of_key).collect::<Vec<_>>()).await;
    let shown = rows.iter().map(|row| {
        let mut shown = value!(row);
        shown["key"] = of_key(row).and_then(|scope| names.get(&scope).cloned()).into();
        shown
    });
    shown.collect()
}

/// `/api/v1/admin/usage/summary`: returns usage totals, grouped by dimensions from [`GroupBy::ALL`].
pub(super) async fn summary(
    State(admin): State<Admin>,
    who: AdminPrincipal,
    request: Request,
) -> Result<Response, AdminError> {
    let mut fields = Fields::from_query(request.uri())?;
    let calendar = admin.quotas.calendar.clone();
    let period = period(&fields.period()?, &calendar)?;
    let asked = fields.text("by")?;
    let format = fields.text("format")?;
    let is_focus = format.as_deref() == Some("focus");
    let is_workbook = format.as_deref() == Some("xlsx");
    let format = if is_focus || is_workbook { Some(Format::Csv) } else { parse_format(format.as_deref())? };
    let mut only = report::read_filter(&admin, &mut fields).await?;
    if let Some(own) = who.team()? {
        who.require_view(only.team.or(Some(own)))?;
        only.team = Some(own);
    }
    fields.finish()?;
    if is_focus {
        return Ok(([(CONTENT_TYPE, CSV)], super::focus_export::export(&admin, only, period).await?).into_response());
    }
    let names = GroupBy::ALL.map(GroupBy::as_str).join(", ");
    let wrong = || AdminError::invalid("by", format!("must be one of {names}, or a comma-separated list of them"));
    let by: Option<Vec<GroupBy>> =
        asked.as_deref().map(|by| by.split(',').map(|by| GroupBy::parse(by.trim())).collect()).unwrap_or_default();
    let by = by.ok_or_else(wrong)?;
    if let ([by], true) = (&by[..], only == ReportFilter::default() && !is_workbook) {
        return summary_by(&admin, *by, period, format).await;
    }
    if by.contains(&GroupBy::Session) {
        return Err(AdminError::invalid(
            "by",
            "A report by session cannot be combined with other groupings or with filters.",
        ));
    }
    if (1..by.len()).any(|place| by[..place].contains(&by[place])) {
        return Err(AdminError::invalid("by", "must not list the same grouping twice"));
    }
    let things = by.clone();
    let rows = admin.identity.report(ReportSize::Sum, move |database| async move {
        usage_report(&database, &things, &only, period, &calendar).await.map_err(to_store_error)
    });
    let rows = rows.await?;
    if is_workbook {
        return Ok(([(CONTENT_TYPE, XLSX)], report::as_workbook(&by, &rows).await?).into_response());
    }
    if let ([_], Some(Format::Json) | None) = (&by[..], format) {
        let sums = rows.into_iter().map(|mut row| UsageSum {
            of: row.of.pop().unwrap_or_default(),
            name: row.names.pop().flatten(),
            ..row.sum
        });
        let sums: Vec<UsageSum> = sums.collect();
        return Ok(json(StatusCode::OK, &value!({ "by": by[0].as_str(), "sums": sums })));
    }
    match format {
        Some(Format::Csv) => Ok(([(CONTENT_TYPE, CSV)], report::as_csv(&by, &rows)).into_response()),
        Some(Format::Json) | None => {
            let names: Vec<&str> = by.iter().map(|by| by.as_str()).collect();
            Ok(json(StatusCode::OK, &value!({ "by": names.join(","), "sums": report::as_json(&by, &rows) })))
        }
    }
}

async fn summary_by(
    admin: &Admin,
    by: GroupBy,
    period: Period,
    format: Option<Format>,
) -> Result<Response, AdminError> {
    let calendar = admin.quotas.calendar.clone();
    let sums = admin.identity.report(ReportSize::Sum, move |database| async move {
        usage_sums(&database, by, period, &calendar).await.map_err(to_store_error)
    });
    let sums = sums.await?;
    match format {
        Some(Format::Csv) => Ok(([(CONTENT_TYPE, CSV)], csv_totals(by, &sums)).into_response()),
        Some(Format::Json) | None => Ok(json(StatusCode::OK, &value!({ "by": by.as_str(), "sums": sums }))),
    }
}

/// `/api/v1/admin/usage/verify`: compares usage records with the ledger, and lists every difference and gap.
///
/// Temporary differences are expected while requests are running or records are in transit.
pub(super) async fn verify(State(admin): State<Admin>) -> Result<Response, AdminError> {
    let quotas = admin.quotas.clone();
    let found = admin.identity.report(ReportSize::Sum, move |database| async move {
        let compared = compare(&database, quotas.windows(), || quotas.totals()).await?;
        Ok((compared, gaps(&database).await?))
    });
    let (compared, gaps) = found.await?;
    let scopes: Vec<_> = compared.differences.iter().map(|difference| difference.scope).collect();
    let names = admin.identity.names(&scopes).await;
    let shown_difference = |difference: &Difference| {
        let mut shown = difference_json(difference);
        shown["name"] = names.get(&difference.scope).cloned().into();
        shown
    };
    let differences: Vec<Value> = compared.differences.iter().map(shown_difference).collect();
    let shown = |gap: &Gap| {
        let from = rfc3339(gap.from_wall_us);
        let to = rfc3339(gap.to_wall_us);
        value!({ "node": gap.node, "from": from, "to": to })
    };
    let gaps: Vec<Value> = gaps.iter().map(shown).collect();
    let agree = differences.is_empty() && gaps.is_empty();
    let body = value!({ "agree": agree, "windows": compared.windows, "differences": differences, "gaps": gaps });
    Ok(json(StatusCode::OK, &body))
}

fn difference_json(difference: &Difference) -> Value {
    let Difference { scope, kind, window, ledger, pending, rows } = difference;
    value!({
        "scope": scope_written(*scope), "quota": quota_name(*kind), "window": window, "ledger": ledger,
        "pending": pending, "rows": rows,
    })
}

fn csv_totals(by: GroupBy, sums: &[UsageSum]) -> String {
    let mut csv = CsvWriter::new(Some(&format!("{},name,{COLUMNS}", by.as_str())));
    for sum in sums {
        let labels = [Cell::Text(&sum.of), Cell::Text(sum.name.as_deref().unwrap_or(""))];
        csv.write_row(labels.into_iter().chain(sum_cells(sum)));
    }
    csv.finish()
}

fn format(fields: &mut Fields) -> Result<Option<Format>, AdminError> {
    parse_format(fields.text("format")?.as_deref())
}

fn parse_format(name: Option<&str>) -> Result<Option<Format>, AdminError> {
    match name {
        None => Ok(None),
        Some("csv") => Ok(Some(Format::Csv)),
        Some("json") => Ok(Some(Format::Json)),
        Some(_) => Err(AdminError::invalid("format", "must be `csv` or `json`")),
    }
}

/// Streams all usage records.
///
/// The first page is read before the response starts, so that a rejection is returned as an error response. If the
/// database fails later, the response is interrupted, so an incomplete export never looks complete.
async fn export(identity: Identity, mut query: UsageQuery, format: Format) -> Result<Response, AdminError> {
    let content_type = match format {
        Format::Csv => CSV,
        Format::Json => "application/json",
    };
    let first = page(&identity, ReportSize::Page, &query).await?;
    let text = encode_page(&first, format, true, advance_cursor(&mut query, &first));
    let rest = (first.len() == query.limit as usize).then_some(query);
    let rest = futures_util::stream::try_unfold(rest, move |rest| {
        let identity = identity.clone();
        async move {
            let Some(mut query) = rest else { return Ok(None) };
            let rows = page(&identity, ReportSize::NextPage, &query).await?;
            let is_last = advance_cursor(&mut query, &rows);
            Ok::<_, StoreError>(Some((encode_page(&rows, format, false, is_last), (!is_last).then_some(query))))
        }
    });
    let all = futures_util::stream::once(async { Ok::<_, StoreError>(text) }).chain(rest);
    Ok(([(CONTENT_TYPE, content_type)], Body::from_stream(all)).into_response())
}

async fn page(identity: &Identity, size: ReportSize, query: &UsageQuery) -> Result<Vec<UsageRow>, StoreError> {
    let query = query.clone();
    identity.report(size, move |database| async move { Ok(usage_page(&database, &query).await?) }).await
}

/// Advances the query past these records, and returns whether they are the last page.
fn advance_cursor(query: &mut UsageQuery, rows: &[UsageRow]) -> bool {
    query.after = rows.last().map(Into::into).or(query.after.take());
    rows.len() < query.limit as usize
}

fn encode_page(rows: &[UsageRow], format: Format, is_first: bool, is_last: bool) -> String {
    match format {
        Format::Csv => csv_page(rows, is_first),
        Format::Json => json_page(rows, is_first, is_last),
    }
}

fn json_page(rows: &[UsageRow], is_first: bool, is_last: bool) -> String {
    let mut text = String::from(if is_first { "[" } else { "" });
    for (place, row) in rows.iter().enumerate() {
        text.push_str(if is_first && place == 0 { "\n" } else { ",\n" });
        text.push_str(&serde_json::to_string(row).unwrap_or_default());
    }
    text.push_str(if is_last { "\n]\n" } else { "" });
    text
}

fn csv_page(rows: &[UsageRow], is_first: bool) -> String {
    let mut csv = CsvWriter::new(is_first.then_some(CSV_HEADER));
    for row in rows {
        let cost = row.cost_nano_usd.map(|cost| cost.to_string()).unwrap_or_default();
        csv.write_row([
            Cell::Plain(&row.request_id),
            Cell::Plain(&row.status),
            Cell::Plain(&rfc3339(row.started_at)),
            Cell::Plain(&row.key_id),
            Cell::Plain(row.user_id.as_deref().unwrap_or("")),
            Cell::Plain(row.team_id.as_deref().unwrap_or("")),
            Cell::Text(&row.pool),
            Cell::Text(&row.model),
            Cell::Text(&row.provider),
            Cell::Scalar(&row.priority),
            Cell::Scalar(&row.reserved_tokens),
            Cell::Scalar(&row.prompt_tokens),
            Cell::Scalar(&row.completion_tokens),
            Cell::Scalar(&row.charged_tokens),
            Cell::Plain(&cost),
            Cell::Scalar(&row.http_status),
            Cell::Scalar(&row.streamed),
            Cell::Scalar(&row.latency_us),
            Cell::Scalar(&row.queue_wait_us),
            Cell::Plain(row.session_id.as_deref().unwrap_or("")),
            Cell::Plain(row.incomplete.as_deref().unwrap_or("")),
            Cell::Text(row.findings.as_deref().unwrap_or("")),
            Cell::Text(row.tag.as_deref().unwrap_or("")),
            Cell::Text(row.provider_request_id.as_deref().unwrap_or("")),
            Cell::Plain(row.kind.as_deref().unwrap_or("")),
            Cell::Plain(row.units.as_deref().unwrap_or("")),
        ]);
    }
    csv.finish()
}
