//! Lists, reads and exports captured requests. Content is returned only after its audit entry has been committed.

use crate::auth::principal::{Action, AdminPrincipal};
use crate::auth::viewer::Viewer;
use crate::capture_settings;
use crate::cluster::capture_sync;
use crate::error::AdminError;
use crate::input::fields::PathName;
use crate::input::handler::{Input, Outcome, Reply};
use crate::input::relative_time;
use crate::routes::shared::callers::find_history;
use crate::state::Admin;
use admin_api::capture::{CaptureContent, CaptureExport, CaptureList, CaptureQuery, CaptureSummary};
use axum::extract::State;
use dialects::json_limits::parse_tree;
use engine::storage::capture::Document;
use futures_util::{StreamExt, stream};
use ledger::model::{Scope, TeamId, UserId};
use serde_json::value::RawValue;
use serde_json::{Value, json};
use std::time::Duration;
use store::audit::ExternalChange;
use store::capture::{CaptureFilter, CaptureIndex, CaptureRecord, first_request_at, request_time_us};
use store::error::StoreError;
use store::format::{self, parse_id, rfc3339};
use store::identity::{Key, KeyRef};
use store::role::Role;
use store::team_history::CallerFilter;
use store::usage::RequestId;
use tokio::time::Instant;

const DEFAULT_PAGE_SIZE: u64 = 50;

/// The size of the content, and the time, after which a page of an export ends.
const PAGE_BYTES: usize = 8 << 20;
const PAGE_TIME: Duration = Duration::from_secs(5);

/// The number of requests whose content an export fetches concurrently.
const CONCURRENT_READS: usize = 4;

pub(crate) async fn list(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    input: Input<CaptureQuery>,
) -> Outcome<CaptureList> {
    let (records, has_more) = find_page(&admin, &principal, input.query()?).await?;
    let next = records.last().filter(|_| has_more).map(|record| record.request.to_string());
    Ok(Reply::ok(&CaptureList { requests: summarize(&admin, &records).await?, next }))
}

pub(crate) async fn show(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    PathName(request): PathName,
    _: Input,
) -> Outcome<CaptureContent> {
    // A development node shows single requests to its admin. An export always needs the permission.
    if !admin.is_development || principal.role != Role::RootAdmin {
        require_reader(&admin, &principal).await?;
    }
    let request = parse_request_id("request", &request)?;
    let next_request = RequestId(u128::from_be_bytes(request.0).saturating_add(1).to_be_bytes());
    let requests = request.max(admin.app.capture.first_retained())..next_request;
    // A request of another team is reported as not found, so that a team lead cannot probe for it.
    let teams = Viewer::with_role(&principal)?.history().cloned();
    let filter = CaptureFilter { requests, key: None, user: None, teams };
    let Some(record) = find_records(&admin, &filter, 1).await?.pop() else {
        return Err(AdminError::NotFoundWithMessage(format!(
            "No captured content was found for request {request}. Content is available about a second after a \
             request ends, if a capture policy selected it, and is kept for up to {} hours. Run `gateway capture list` \
             to see the captured requests.",
            admin.app.capture.config.retention_hours
        )));
    };
    let summary = summarize(&admin, std::slice::from_ref(&record)).await?.remove(0);
    let (content, _) = load(&admin, record.clone(), summary).await;
    if let Some(reason) = &content.unavailable {
        return Err(AdminError::Conflict { field: "request".to_owned(), problem: reason.clone() });
    }
    let owners: Vec<String> = owners(&record).into_iter().flatten().map(format::scope).collect();
    audit(&admin, principal, ("capture.read", request.to_string()), json!({ "owners": owners })).await?;
    Ok(Reply::ok(&content))
}

pub(crate) async fn export(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    input: Input<CaptureQuery>,
) -> Outcome<CaptureExport> {
    require_reader(&admin, &principal).await?;
    let (records, has_more) = find_page(&admin, &principal, input.query()?).await?;
    let found = records.len();
    let summaries = summarize(&admin, &records).await?;
    let loads = records.into_iter().zip(summaries).map(|(record, summary)| load(&admin, record, summary));
    let mut loads = stream::iter(loads.collect::<Vec<_>>()).buffered(CONCURRENT_READS);
    let deadline = Instant::now() + PAGE_TIME;
    let mut requests = Vec::new();
    let mut page_bytes = 0;
    while let Some((content, bytes)) = loads.next().await {
        requests.push(content);
        page_bytes += bytes;
        if page_bytes >= PAGE_BYTES || Instant::now() >= deadline {
            break;
        }
    }
    drop(loads);
    let read = requests.iter().filter(|content| content.unavailable.is_none());
    let read: Vec<&str> = read.map(|content| content.summary.request_id.as_str()).collect();
    if !read.is_empty() {
        let target = base::format::plural(read.len() as u64, "request");
        audit(&admin, principal, ("capture.export", target), json!({ "requests": read })).await?;
    }
    let last = requests.last().filter(|_| has_more || requests.len() < found);
    let next = last.map(|content| content.summary.request_id.clone());
    Ok(Reply::ok(&CaptureExport { requests, next }))
}

/// Checks that the caller's credential has the permission to read content.
///
/// A user's permission covers only SSO sessions and the invitations of root admins, because other admins can create API
/// keys and invitations for that user.
async fn require_reader(admin: &Admin, principal: &AdminPrincipal) -> Result<(), AdminError> {
    let mut is_granted = false;
    if let Some(caller) = &principal.caller {
        let readers = capture_settings::readers(admin).await?;
        let proves_user =
            |key: Key| key.is_sign_in() && (!key.is_invitation() || key.delegation.creator == Some(Role::RootAdmin));
        is_granted = readers.contains(&caller.key_id().scope())
            || caller.user().is_some_and(|user| readers.contains(&user.scope()))
                && proves_user(admin.identity.key(&KeyRef::Id(caller.key_id())).await?);
    }
    principal.authorize(Action::ReadCapturedContent { is_granted })
}

async fn audit(
    admin: &Admin,
    principal: AdminPrincipal,
    (action, target_name): (&str, String),
    detail: Value,
) -> Result<(), AdminError> {
    let actor = principal.actor;
    let event = ExternalChange { actor, action: action.to_owned(), target_kind: "request", target_name, detail };
    Ok(admin.identity.commit_audit(&event).await?)
}

/// Returns one page of the requests that the caller can see, and whether more follow.
async fn find_page(
    admin: &Admin,
    principal: &AdminPrincipal,
    query: CaptureQuery,
) -> Result<(Vec<CaptureRecord>, bool), AdminError> {
    let CaptureQuery { key, user, team, range, limit, after } = query;
    let from = relative_time::read_instant(admin, range.from.as_deref(), "from")?;
    let to = relative_time::read_instant(admin, range.to.as_deref(), "to")?;
    if from.is_some() && range.last_s.is_some() {
        return Err(AdminError::invalid("from", "cannot be combined with `last_s`"));
    }
    if from.zip(to).is_some_and(|(from, to)| from >= to) {
        return Err(AdminError::invalid("from", "must be earlier than `to`"));
    }
    let before_end = |seconds: u64| to.unwrap_or_else(base::clock::wall_us).saturating_sub(seconds * 1_000_000);
    let start = first_request_at(from.or(range.last_s.map(before_end)).unwrap_or(0));
    let mut end = first_request_at(to.unwrap_or(u64::MAX));
    if let Some(after) = after {
        end = end.min(parse_request_id("after", &after)?);
    }
    let names = [&key, &user, &team].map(Option::as_deref);
    let CallerFilter { key, user, teams } = find_history(admin, Viewer::with_role(principal)?, names).await?;
    let filter = CaptureFilter { requests: start.max(admin.app.capture.first_retained())..end, key, user, teams };
    let limit = limit.unwrap_or(DEFAULT_PAGE_SIZE);
    let mut records = find_records(admin, &filter, limit + 1).await?;
    let has_more = records.len() as u64 > limit;
    records.truncate(records.len() - usize::from(has_more));
    Ok((records, has_more))
}

async fn find_records(admin: &Admin, filter: &CaptureFilter, limit: u64) -> Result<Vec<CaptureRecord>, AdminError> {
    Ok(CaptureIndex::new(admin.identity.clone()).list(filter, limit).await.map_err(StoreError::from)?)
}

fn parse_request_id(field: &str, text: &str) -> Result<RequestId, AdminError> {
    let id = parse_id(text.trim().trim_start_matches("req_")).map(RequestId);
    id.ok_or_else(|| AdminError::invalid(field, "must be a request ID, which is `req_` and 32 hexadecimal digits"))
}

/// Returns the key, the user and the team of a request.
fn owners(record: &CaptureRecord) -> [Option<Scope>; 3] {
    [Some(record.key.scope()), record.user.map(UserId::scope), record.team.map(TeamId::scope)]
}

async fn summarize(admin: &Admin, records: &[CaptureRecord]) -> Result<Vec<CaptureSummary>, AdminError> {
    let scopes: Vec<Scope> = records.iter().flat_map(owners).flatten().collect();
    let names = admin.identity.try_names(&scopes).await?;
    let name = |scope: Scope| names.get(&scope).cloned().unwrap_or_else(|| hex::encode(scope.id));
    let summary = |record: &CaptureRecord| {
        let [key, user, team] = owners(record).map(|scope| scope.map(name));
        CaptureSummary {
            request_id: record.request.to_string(),
            time: rfc3339(request_time_us(record.request)),
            key: key.unwrap_or_default(),
            user,
            team,
            model: record.model.clone(),
            status: record.http_status,
            node: record.node,
        }
    };
    Ok(records.iter().map(summary).collect())
}

/// Returns the content of a request and its approximate size. A failure is described in the `unavailable` field.
async fn load(admin: &Admin, record: CaptureRecord, summary: CaptureSummary) -> (CaptureContent, usize) {
    let stored = capture_sync::fetch(&admin.app, admin.capacity.leader(), &record).await;
    jobs::blocking::run(move || {
        match stored.and_then(|stored| Document::decode(record.request, stored).map_err(|error| error.to_string())) {
            Ok(document) => to_content(summary, document),
            Err(reason) => (CaptureContent { summary, unavailable: Some(reason), ..CaptureContent::default() }, 0),
        }
    })
    .await
}

fn to_content(summary: CaptureSummary, document: Document) -> (CaptureContent, usize) {
    let (instructions, messages) = document.input_messages().unzip();
    let instructions = instructions.flatten();
    let stored = [&document.request, &document.response, &document.output_messages];
    let [request, response, output_messages] = stored.map(|json| json.as_deref().map(RawValue::get));
    let texts = [request, response, output_messages, instructions.as_deref(), messages.as_deref()];
    let bytes = texts.into_iter().flatten().map(str::len).sum();
    let [request, response, output_messages, system_instructions, mut input_messages] =
        texts.map(|json| json.map_or(Value::Null, |json| parse_tree(json).unwrap_or_else(|| json.into())));
    remove_media_sizes(&mut input_messages);
    let content = CaptureContent {
        summary,
        endpoint: document.endpoint,
        request,
        system_instructions,
        input_messages,
        output_messages,
        response,
        response_bytes: document.response_bytes,
        error: document.error,
        truncated: document.truncated,
        client_disconnected: document.client_disconnected,
        unavailable: None,
    };
    (content, bytes)
}

/// Removes the size from each media part, because it was measured after the media had been omitted. The stored request
/// has the real size.
fn remove_media_sizes(items: &mut Value) {
    for item in items.as_array_mut().into_iter().flatten().filter_map(Value::as_object_mut) {
        item.remove("base64_bytes");
        for field in ["parts", "response"] {
            item.get_mut(field).into_iter().for_each(remove_media_sizes);
        }
    }
}
