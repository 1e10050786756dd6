//! Converts the query parameters of the request log endpoints to a filter, and resolves the names in them.

use crate::error::AdminError;
use crate::routes::explain_request::Viewer;
use crate::routes::{Admin, relative_time, sessions};
use admin_api::diagnostics::request_logs::ListLogsQuery;
use admin_api::limits::sessions::SessionQuery;
use admin_api::{Dollars, TimeRange};
use ledger::model::ScopeKind;
use serde_json::Value;
use store::identity::{KeyRef, OwnerRef, parse_id, parse_nano_usd};
use store::usage::decisions::{CacheStatus, CallerIds, LogFilter, LogThresholds, Outcome, StatusFilter};

pub(super) async fn from_query(admin: &Admin, viewer: Viewer, query: ListLogsQuery) -> Result<LogFilter, AdminError> {
    let (from_us, to_us) = read_times(admin, &query.time)?;
    let invalid_status = || AdminError::invalid("status", "must be an HTTP status such as 429, or a class such as 5xx");
    let status =
        query.status.as_deref().map(|text| StatusFilter::parse(text).ok_or_else(invalid_status)).transpose()?;
    let caches = [CacheStatus::Hit, CacheStatus::Miss, CacheStatus::Bypass, CacheStatus::Replay];
    let caller = CallerIds {
        key: find_key(admin, viewer, query.key.as_deref()).await?,
        user: find_owner(admin, viewer, ScopeKind::User, query.user.as_deref()).await?,
        team: find_owner(admin, viewer, ScopeKind::Team, query.team.as_deref()).await?,
    };
    Ok(LogFilter {
        visible: viewer.visible_ids(),
        caller,
        request: None,
        from_us,
        to_us,
        status,
        outcome: choose("outcome", query.outcome.as_deref(), &Outcome::ALL, Outcome::as_str)?,
        cache: choose("cache", query.cache.as_deref(), &caches, |cache| cache.as_str().unwrap_or_default())?,
        session: find_session(admin, viewer, query.session.as_deref(), caller.key).await?,
        min: LogThresholds {
            latency_us: query.min_latency_us.unwrap_or(0),
            ttft_us: query.min_ttft_us.unwrap_or(0),
            queue_us: query.min_queue_us.unwrap_or(0),
            input_tokens: query.min_input_tokens.unwrap_or(0),
            output_tokens: query.min_output_tokens.unwrap_or(0),
            cached_tokens: query.min_cached_tokens.unwrap_or(0),
            cost_nano_usd: query.min_cost_usd.as_ref().map_or(Ok(0), read_cost)?,
            attempts: query.min_attempts.unwrap_or(0),
        },
        errors_only: query.errors,
        gateway_errors_only: false,
        model: query.model,
        error_code: query.error_code,
        error_text: query.error_message,
        target: query.target,
        tag: query.tag,
        client: query.client,
        endpoint: query.endpoint_type,
        node: query.node,
    })
}

/// Returns the start and the end of `range`. An open end also includes the requests of nodes whose clock is ahead.
fn read_times(admin: &Admin, range: &TimeRange) -> Result<(Option<u64>, Option<u64>), AdminError> {
    let from_us = relative_time::read_instant(admin, range.from.as_deref(), "from")?;
    let to_us = relative_time::read_instant(admin, range.to.as_deref(), "to")?;
    if from_us.is_some() && range.last_s.is_some() {
        let problem = "Specify either a start time (`from`) or a duration (`last_s`), but not both.";
        return Err(AdminError::invalid("from", problem));
    }
    let from_us = from_us.or(range.last_s.map(|last_s| base::clock::wall_us().saturating_sub(last_s * 1_000_000)));
    if from_us.zip(to_us).is_some_and(|(from_us, to_us)| from_us >= to_us) {
        return Err(AdminError::invalid("from", "The start time must be before the end time."));
    }
    Ok((from_us, to_us))
}

fn read_cost(dollars: &Dollars) -> Result<u64, AdminError> {
    let text = match &dollars.0 {
        Value::String(text) => text.clone(),
        other => other.to_string(),
    };
    let nano_usd = parse_nano_usd(&text).or((text.parse() == Ok(0.0)).then_some(0));
    nano_usd.ok_or_else(|| AdminError::invalid("min_cost_usd", "must be an amount in US dollars, e.g. 5 or 0.25"))
}

/// Returns the value in `choices` whose name is `text`.
fn choose<T: Copy>(
    field: &str,
    text: Option<&str>,
    choices: &[T],
    name: fn(T) -> &'static str,
) -> Result<Option<T>, AdminError> {
    let Some(text) = text else { return Ok(None) };
    let names: Vec<&str> = choices.iter().copied().map(name).collect();
    let found = choices.iter().copied().find(|choice| name(*choice) == text);
    found.map(Some).ok_or_else(|| AdminError::invalid(field, format!("must be one of {}", names.join(", "))))
}

/// Resolves a key's name. An ID is not looked up, so it also finds the requests of a key that no longer exists.
async fn find_key(admin: &Admin, viewer: Viewer, name: Option<&str>) -> Result<Option<[u8; 16]>, AdminError> {
    let Some(name) = name else { return Ok(None) };
    let key = match KeyRef::parse(name)? {
        KeyRef::Id(id) => return Ok(Some(id)),
        reference => admin.identity.key(&reference).await.map_err(AdminError::from_lookup(name))?,
    };
    // A member must not learn which key names exist.
    if matches!(viewer, Viewer::Caller(_)) && !viewer.can_view(engine::decisions::caller_ids(&key.caller)) {
        return Err(AdminError::not_found("key", name));
    }
    Ok(Some(key.caller.key_id))
}

/// Resolves the name of a user or a team. An ID is not looked up, so it also finds the requests of a deleted team.
async fn find_owner(
    admin: &Admin,
    viewer: Viewer,
    kind: ScopeKind,
    name: Option<&str>,
) -> Result<Option<[u8; 16]>, AdminError> {
    let Some(name) = name else { return Ok(None) };
    let field = store::format::kind(kind);
    if matches!(viewer, Viewer::Caller(_)) {
        let problem = format!("Only team leads and admins can filter by {field}. Omit it to see your own requests.");
        return Err(AdminError::invalid(field, problem));
    }
    let id = match OwnerRef::parse(name) {
        OwnerRef::Id(id) => id,
        reference => admin.identity.owner(kind, &reference).await.map_err(AdminError::from_lookup(name))?.scope.id,
    };
    if kind == ScopeKind::Team && !viewer.can_view(CallerIds { team: Some(id), ..CallerIds::default() }) {
        return Err(AdminError::Forbidden("As a team lead, you can only see your own team's requests.".to_owned()));
    }
    Ok(Some(id))
}

/// Resolves a session's name, among the sessions of `key` if it is set.
async fn find_session(
    admin: &Admin,
    viewer: Viewer,
    name: Option<&str>,
    key: Option<[u8; 16]>,
) -> Result<Option<[u8; 16]>, AdminError> {
    let Some(name) = name else { return Ok(None) };
    let key = match viewer {
        // A member must not learn which session names other keys use.
        Viewer::Caller(own) if parse_id(name).is_none() && key.is_none() => own.key,
        _ => key,
    };
    Ok(Some(sessions::find(admin, name, SessionQuery { key: key.map(hex::encode) }).await?.id))
}
