//! `/api/v1/admin/usage`: usage records, in pages or as a single CSV or JSON stream.

use crate::error::AdminError;
use crate::input::handler::{Input, Outcome, Reply};
use crate::input::period::parse_period;
use crate::state::Admin;
use admin_api::Patch;
use admin_api::spend::usage::{ListUsageQuery, RequestUsage, UsageRecord, UsageRecordList};
use axum::body::Body;
use axum::extract::{Path, State};
use axum::response::{IntoResponse, Response};
use base::csv::CsvWriter;
use futures_util::StreamExt;
use gateway_config::calendar::Calendar;
use http::header::CONTENT_TYPE;
use ledger::model::{Scope, ScopeKind};
use store::db::Database;
use store::error::StoreError;
use store::format::rfc3339;
use store::identity::{Identity, KeyRef, ReportSize};
use store::usage::{
    LatestQuery, PAGE_MAX, UsageCursor, UsageQuery, UsageRow, latest_usage, request_attempts, usage_cursor, usage_page,
};

const PAGE_DEFAULT: u32 = 100;
/// The `Content-Type` of a CSV response.
pub(super) const CSV: &str = "text/csv; charset=utf-8";
const CSV_HEADER: &str = "request_id,status,started_at,key_id,user_id,team_id,pool,model,provider,priority,reserved_tokens,\
                    prompt_tokens,completion_tokens,charged_tokens,cost_nano_usd,http_status,streamed,latency_us,\
                    queue_wait_us,session_id,incomplete,findings,tag,provider_request_id,kind,units";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Format {
    Csv,
    Json,
}

pub(crate) async fn list(State(admin): State<Admin>, input: Input<ListUsageQuery>) -> Outcome<UsageRecordList> {
    let ListUsageQuery { period: period_fields, after, limit, format, latest, key, model } =
        input.query().map_err(|error| match error {
            // The schema's range starts at 0, because `latest=true` accepts 0 and treats it as 1.
            AdminError::Invalid { field, problem } if field == "limit" && problem.contains("whole number") => {
                page_size_error()
            }
            other => other,
        })?;
    let period = parse_period(&period_fields, &admin.quotas.calendar)?;
    let mut query = UsageQuery { period, after: None, limit: PAGE_DEFAULT };
    let format = parse_format(format.as_deref())?;
    if latest && format.is_none() {
        let key_id = match key {
            Some(key) => Some(
                admin.identity.key(&KeyRef::parse(&key)?).await.map_err(AdminError::from_lookup(&key))?.caller.key_id(),
            ),
            None => None,
        };
        let limit = limit.and_then(|limit| u32::try_from(limit).ok()).unwrap_or(PAGE_DEFAULT).max(1);
        return latest_rows(&admin, LatestQuery { period, key_id, model, before: None, limit }, after).await;
    }
    if latest || key.is_some() || model.is_some() {
        return Err(AdminError::invalid(
            "latest",
            "You can filter by `key` or `model` only when you list the most recent requests. Set `latest=true` and \
             omit `format`.",
        ));
    }
    if let Some(format) = format {
        if limit.is_some() || after.is_some() {
            return Err(AdminError::invalid(
                "format",
                "cannot be combined with `limit` or `after`, because `format` exports all records without pagination",
            ));
        }
        query.limit = PAGE_MAX;
        return export(&admin, query, format).await.map(Reply::raw);
    }
    query.limit = match limit {
        Some(0) => return Err(page_size_error()),
        Some(limit) => u32::try_from(limit).unwrap_or(PAGE_MAX),
        None => PAGE_DEFAULT,
    };
    let limit = query.limit as usize;
    let page = admin.identity.run_report(ReportSize::Page, move |database| async move {
        if let Some(after) = after {
            query.after = Some(find_cursor(&database, &after).await?);
        }
        Ok(usage_page(&database, &query).await?)
    });
    let rows = page.await?;
    let next = if rows.len() == limit { rows.last().map(|row| row.request_id.clone()) } else { None };
    let usage = rows.into_iter().map(|row| record_view(row, Patch::Keep, &admin.quotas.calendar)).collect();
    Ok(Reply::ok(&UsageRecordList { usage, next }))
}

fn page_size_error() -> AdminError {
    let problem = format!("must be a whole number from 1 to {PAGE_MAX}. It is the number of records per page");
    AdminError::invalid("limit", problem)
}

/// Returns a page of the latest usage records, each with the name of its key.
async fn latest_rows(admin: &Admin, mut query: LatestQuery, after: Option<String>) -> Outcome<UsageRecordList> {
    let page = admin.identity.run_report(ReportSize::Page, move |database| async move {
        if let Some(after) = after {
            query.before = Some(find_cursor(&database, &after).await?);
        }
        Ok(latest_usage(&database, &query).await?)
    });
    let (rows, next) = page.await?;
    let usage = with_key_names(admin, rows).await;
    Ok(Reply::ok(&UsageRecordList { usage, next: next.map(|cursor| cursor.request_id) }))
}

async fn find_cursor(database: &Database, id: &str) -> Result<UsageCursor, StoreError> {
    let unknown = || StoreError::Invalid {
        field: "after",
        problem: "`after` must be the `next` value from the previous page of \
             results."
            .to_owned(),
    };
    usage_cursor(database, id).await?.ok_or_else(unknown)
}

/// Handles `GET /api/v1/admin/usage/{request}`. Returns the usage record of every attempt of the request with that ID.
pub(crate) async fn list_attempts(
    State(admin): State<Admin>,
    Path(id): Path<String>,
    _: Input,
) -> Outcome<RequestUsage> {
    let missing = format!("No usage records were found for request {id}. Run `gateway logs` to see recent requests.");
    let found = admin
        .identity
        .run_report(ReportSize::Page, move |database| async move { Ok(request_attempts(&database, &id).await?) });
    let rows = found.await?;
    if rows.is_empty() {
        return Err(AdminError::NotFoundWithMessage(missing));
    }
    Ok(Reply::ok(&RequestUsage { calls: with_key_names(&admin, rows).await }))
}

async fn with_key_names(admin: &Admin, rows: Vec<UsageRow>) -> Vec<UsageRecord> {
    let key_scope = |row: &UsageRow| {
        let id = hex::decode(&row.key_id).ok()?.try_into().ok()?;
        Some(Scope { kind: ScopeKind::Key, id })
    };
    let names = admin.identity.names(&rows.iter().filter_map(key_scope).collect::<Vec<_>>()).await;
    let records = rows.into_iter().map(|row| {
        let name = key_scope(&row).and_then(|scope| names.get(&scope).cloned());
        record_view(row, name.map_or(Patch::Clear, Patch::Set), &admin.quotas.calendar)
    });
    records.collect()
}

/// Returns the API form of a stored record. `key` is the name of its API key.
fn record_view(row: UsageRow, key: Patch<String>, calendar: &Calendar) -> UsageRecord {
    let date = row.date(calendar);
    let UsageRow {
        request_id,
        status,
        started_at,
        key_id,
        user_id,
        team_id,
        pool,
        model,
        provider,
        priority,
        reserved_tokens,
        prompt_tokens,
        completion_tokens,
        charged_tokens,
        cost_nano_usd,
        http_status,
        streamed,
        latency_us,
        queue_wait_us,
        session_id,
        incomplete,
        findings,
        tag,
        provider_request_id,
        kind,
        units,
        billing_details,
        upstream_model,
        reported_cost_nano_usd,
        counted_day: _,
    } = row;
    UsageRecord {
        request_id,
        status,
        started_at,
        date,
        key_id,
        key,
        user_id,
        team_id,
        pool,
        model,
        provider,
        priority,
        reserved_tokens,
        prompt_tokens,
        completion_tokens,
        charged_tokens,
        cost_nano_usd,
        http_status,
        streamed,
        latency_us,
        queue_wait_us,
        session_id,
        incomplete,
        findings,
        tag,
        provider_request_id,
        kind,
        units,
        billing_details,
        upstream_model,
        reported_cost_nano_usd,
    }
}

pub(crate) fn parse_format(name: Option<&str>) -> Result<Option<Format>, AdminError> {
    match name {
        None => Ok(None),
        Some("csv") => Ok(Some(Format::Csv)),
        Some("json") => Ok(Some(Format::Json)),
        Some(_) => Err(AdminError::invalid("format", "must be `csv` or `json`")),
    }
}

/// Streams all usage records that match `query` as a CSV or JSON response.
///
/// The first page is read before the response starts, so that a rejection is returned as an error response. If the
/// database fails later, the response is interrupted, so an incomplete export never looks complete.
async fn export(admin: &Admin, mut query: UsageQuery, format: Format) -> Result<Response, AdminError> {
    let identity = admin.identity.clone();
    let calendar = admin.quotas.calendar.clone();
    let content_type = match format {
        Format::Csv => CSV,
        Format::Json => "application/json",
    };
    let first = fetch_page(&identity, ReportSize::Page, &query).await?;
    let is_last = advance_cursor(&mut query, &first);
    let text = encode_page(first, format, true, is_last, &calendar);
    let rest = (!is_last).then_some(query);
    let rest = futures_util::stream::try_unfold(rest, move |rest| {
        let identity = identity.clone();
        let calendar = calendar.clone();
        async move {
            let Some(mut query) = rest else { return Ok(None) };
            let rows = fetch_page(&identity, ReportSize::NextPage, &query).await?;
            let is_last = advance_cursor(&mut query, &rows);
            let text = encode_page(rows, format, false, is_last, &calendar);
            Ok::<_, StoreError>(Some((text, (!is_last).then_some(query))))
        }
    });
    let all = futures_util::stream::once(async { Ok::<_, StoreError>(text) }).chain(rest);
    Ok(([(CONTENT_TYPE, content_type)], Body::from_stream(all)).into_response())
}

async fn fetch_page(identity: &Identity, size: ReportSize, query: &UsageQuery) -> Result<Vec<UsageRow>, StoreError> {
    let query = query.clone();
    identity.run_report(size, move |database| async move { Ok(usage_page(&database, &query).await?) }).await
}

/// Moves the cursor of `query` past `rows`, and returns whether `rows` is the last page.
fn advance_cursor(query: &mut UsageQuery, rows: &[UsageRow]) -> bool {
    query.after = rows.last().map(Into::into).or(query.after.take());
    rows.len() < query.limit as usize
}

fn encode_page(rows: Vec<UsageRow>, format: Format, is_first: bool, is_last: bool, calendar: &Calendar) -> String {
    match format {
        Format::Csv => csv_page(&rows, is_first),
        Format::Json => json_page(rows, is_first, is_last, calendar),
    }
}

fn json_page(rows: Vec<UsageRow>, is_first: bool, is_last: bool, calendar: &Calendar) -> String {
    let mut text = String::from(if is_first { "[" } else { "" });
    for (index, row) in rows.into_iter().enumerate() {
        text.push_str(if is_first && index == 0 { "\n" } else { ",\n" });
        text.push_str(&serde_json::to_string(&record_view(row, Patch::Keep, calendar)).unwrap_or_default());
    }
    text.push_str(if is_last { "\n]\n" } else { "" });
    text
}

fn csv_page(rows: &[UsageRow], is_first: bool) -> String {
    let mut csv = CsvWriter::default();
    if is_first {
        csv.write_row(CSV_HEADER.split(','));
    }
    for row in rows {
        let cost = row.cost_nano_usd.map(|cost| cost.to_string()).unwrap_or_default();
        csv.write_row([
            row.request_id.as_str(),
            &row.status,
            &rfc3339(row.started_at),
            &row.key_id,
            row.user_id.as_deref().unwrap_or(""),
            row.team_id.as_deref().unwrap_or(""),
            &row.pool,
            &row.model,
            &row.provider,
            &row.priority.to_string(),
            &row.reserved_tokens.to_string(),
            &row.prompt_tokens.to_string(),
            &row.completion_tokens.to_string(),
            &row.charged_tokens.to_string(),
            &cost,
            &row.http_status.to_string(),
            &row.streamed.to_string(),
            &row.latency_us.to_string(),
            &row.queue_wait_us.to_string(),
            row.session_id.as_deref().unwrap_or(""),
            row.incomplete.as_deref().unwrap_or(""),
            row.findings.as_deref().unwrap_or(""),
            row.tag.as_deref().unwrap_or(""),
            row.provider_request_id.as_deref().unwrap_or(""),
            row.kind.as_deref().unwrap_or(""),
            row.units.as_deref().unwrap_or(""),
        ]);
    }
    csv.finish()
}
