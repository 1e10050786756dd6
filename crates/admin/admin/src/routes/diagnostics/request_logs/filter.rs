//! Converts the query parameters of the request log endpoints to a filter.

use super::session_filter::find_session;
use crate::auth::viewer::Viewer;
use crate::error::AdminError;
use crate::input::relative_time;
use crate::routes::shared::callers::find_history;
use crate::state::Admin;
use admin_api::diagnostics::request_logs::ListLogsQuery;
use admin_api::{Dollars, TimeRange};
use serde_json::Value;
use store::identity::parse_nano_usd;
use store::usage::request_log::{CacheStatus, CallerIds, LogFilter, LogThresholds, Outcome, StatusFilter};

pub(super) async fn from_query(
    admin: &Admin,
    viewer: Viewer<'_>,
    query: ListLogsQuery,
) -> Result<LogFilter, AdminError> {
    let (from_us, to_us) = read_times(admin, &query.time)?;
    let invalid_status = || AdminError::invalid("status", "must be an HTTP status such as 429, or a class such as 5xx");
    let status =
        query.status.as_deref().map(|text| StatusFilter::parse(text).ok_or_else(invalid_status)).transpose()?;
    let caches = [CacheStatus::Hit, CacheStatus::Miss, CacheStatus::Bypass, CacheStatus::Replay];
    let callers = find_history(admin, viewer, [&query.key, &query.user, &query.team].map(Option::as_deref)).await?;
    let session = match &query.session {
        Some(name) => Some(find_session(admin, viewer, name, callers.key).await?),
        None => None,
    };
    Ok(LogFilter {
        visible: viewer.own_ids(),
        caller: CallerIds { key: callers.key, user: callers.user, team: None },
        teams: callers.teams,
        request: None,
        from_us,
        to_us,
        status,
        outcome: choose("outcome", query.outcome.as_deref(), &Outcome::ALL, Outcome::as_str)?,
        cache: choose("cache", query.cache.as_deref(), &caches, |cache| cache.as_str().unwrap_or_default())?,
        session,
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
