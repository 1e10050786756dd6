//! `/api/v1/admin/logs` and `/api/v1/me/logs`: searches and follows the request log, limited to what the viewer may
//! see.

mod filter;
pub(crate) mod session_filter;
mod view;

use super::explain_request::{owner_phrase, parse_request_id};
use crate::auth::principal::AdminPrincipal;
use crate::auth::viewer::Viewer;
use crate::error::AdminError;
use crate::input::fields::PathName;
use crate::input::handler::{Input, Outcome, Reply};
use crate::state::Admin;
use admin_api::diagnostics::request_logs::{ListLogsQuery, RequestLogEntry, RequestLogList, RequestLogTail};
use axum::extract::State;
use base::format::plural;
use store::format::parse_id;
use store::identity::ReportSize;
use store::usage::request_log::{LogFilter, LogSearch, LogTail, SearchResult, TailCursor, tail_log};
use store::usage::{CallId, RequestId, request_attempts};

const LIMIT_DEFAULT: u64 = 50;

pub(crate) async fn list(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    input: Input<ListLogsQuery>,
) -> Outcome<RequestLogList> {
    list_for(&admin, Viewer::with_role(&principal)?, input.query()?).await
}

pub(crate) async fn list_own(
    State(admin): State<Admin>,
    mut principal: AdminPrincipal,
    input: Input<ListLogsQuery>,
) -> Outcome<RequestLogList> {
    list_for(&admin, Viewer::caller(&admin, &mut principal, &input.head.headers).await?, input.query()?).await
}

pub(crate) async fn tail(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    input: Input<ListLogsQuery>,
) -> Outcome<RequestLogTail> {
    tail_for(&admin, Viewer::with_role(&principal)?, input.query()?).await
}

pub(crate) async fn tail_own(
    State(admin): State<Admin>,
    mut principal: AdminPrincipal,
    input: Input<ListLogsQuery>,
) -> Outcome<RequestLogTail> {
    tail_for(&admin, Viewer::caller(&admin, &mut principal, &input.head.headers).await?, input.query()?).await
}

pub(crate) async fn show(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    PathName(id): PathName,
    _: Input,
) -> Outcome<RequestLogEntry> {
    show_for(&admin, Viewer::with_role(&principal)?, &id).await
}

pub(crate) async fn show_own(
    State(admin): State<Admin>,
    mut principal: AdminPrincipal,
    PathName(id): PathName,
    input: Input,
) -> Outcome<RequestLogEntry> {
    show_for(&admin, Viewer::caller(&admin, &mut principal, &input.head.headers).await?, &id).await
}

async fn list_for(admin: &Admin, viewer: Viewer<'_>, query: ListLogsQuery) -> Outcome<RequestLogList> {
    require_log(admin)?;
    if query.limit == Some(0) {
        return Err(AdminError::invalid("limit", "must be a whole number from 1 to 1000"));
    }
    let before = query.after.as_deref().map(|after| parse_id(after).ok_or_else(invalid_cursor)).transpose()?;
    let SearchResult { requests, next } =
        run(admin, LogSearch { before, ..new_search(admin, viewer, query).await? }).await?;
    let requests = view::entries(admin, viewer, &requests).await?;
    Ok(Reply::ok(&RequestLogList { requests, next: next.map(hex::encode) }))
}

async fn tail_for(admin: &Admin, viewer: Viewer<'_>, query: ListLogsQuery) -> Outcome<RequestLogTail> {
    require_log(admin)?;
    let cursor = query.after.as_deref().map(|after| TailCursor::parse(after).ok_or_else(invalid_cursor)).transpose()?;
    let search = new_search(admin, viewer, query).await?;
    let tail = admin.identity.run_report(ReportSize::Page, async move |database| {
        Ok(match cursor {
            Some(cursor) => tail_log(&database, &search.filter, cursor).await?,
            None => search.start_tail(&database).await?,
        })
    });
    let LogTail { requests, cursor, has_more } = tail.await?;
    let requests = view::entries(admin, viewer, &requests).await?;
    Ok(Reply::ok(&RequestLogTail { requests, next: cursor.to_string(), has_more }))
}

async fn show_for(admin: &Admin, viewer: Viewer<'_>, id: &str) -> Outcome<RequestLogEntry> {
    let request = RequestId(parse_request_id(id)?);
    require_log(admin)?;
    let filter = LogFilter {
        visible: viewer.own_ids(),
        teams: viewer.history().cloned(),
        request: Some(request.0),
        ..LogFilter::default()
    };
    let found = run(admin, LogSearch::new(filter, 1)).await?.requests;
    let Some(mut entry) = view::entries(admin, viewer, &found).await?.pop() else {
        return Err(AdminError::NotFoundWithMessage(format!(
            "Request {request} was not found{}. A request appears in the log about a second after it completes, and \
             is kept for up to {}. Requests in a flood of identical rejections are only counted.",
            owner_phrase(viewer),
            plural(admin.app.pools.served_config().served.usage.decisions_days, "day")
        )));
    };
    let load = async move |database| Ok(request_attempts(&database, &request.to_string()).await?);
    let records = admin.identity.run_report(ReportSize::Page, load).await?;
    for (attempt, (head, _)) in entry.attempts.iter_mut().zip(found[0].head.attempts(&found[0].entry.details)) {
        let id = CallId { request, attempt: head.number }.to_string();
        let record = records.iter().find(|record| record.request_id == id);
        attempt.provider_request_id = record.and_then(|record| record.provider_request_id.clone());
    }
    Ok(Reply::ok(&entry))
}

async fn new_search(admin: &Admin, viewer: Viewer<'_>, query: ListLogsQuery) -> Result<LogSearch, AdminError> {
    let limit = usize::try_from(query.limit.unwrap_or(LIMIT_DEFAULT)).unwrap_or(usize::MAX);
    Ok(LogSearch::new(filter::from_query(admin, viewer, query).await?, limit))
}

async fn run(admin: &Admin, search: LogSearch) -> Result<SearchResult, AdminError> {
    Ok(admin.identity.run_report(ReportSize::Page, async move |database| Ok(search.run(&database).await?)).await?)
}

/// Returns an error if the cluster does not write the request log, so that an empty result never hides that.
fn require_log(admin: &Admin) -> Result<(), AdminError> {
    if !admin.app.activity.decisions.is_enabled() {
        let problem = "The request log is turned off, because `usage.decisions_days` is 0. To turn it on, set it to \
                       14 in the configuration file of every node.";
        return Err(AdminError::Conflict { field: "usage.decisions_days".to_owned(), problem: problem.to_owned() });
    }
    admin.capacity.require_ledger_state()
}

fn invalid_cursor() -> AdminError {
    AdminError::invalid("after", "must be the `next` value from the previous response of this endpoint")
}
