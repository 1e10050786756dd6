//! Converts request log entries to their API form, with the current names of their keys, users, teams and sessions.

use crate::auth::viewer::Viewer;
use crate::doctor::findings::scope_argument;
use crate::error::AdminError;
use crate::format::describe_limit;
use crate::routes::diagnostics::cache_misses::describe;
use crate::state::Admin;
use admin_api::diagnostics::limit_description::LimitDescription;
use admin_api::diagnostics::request_logs::{RequestLogAttempt, RequestLogEntry, RequestLogError};
use engine::admission::session_names::display_name;
use ledger::model::{KeyId, Scope, ScopeKind, TeamId, UserId};
use std::collections::{BTreeMap, BTreeSet};
use store::format::rfc3339;
use store::identity::ReportSize;
use store::usage::request_log::{
    AttemptDetails, AttemptHead, LogError, LoggedRequest, ReachedLimit, ReachedLimitOwner, cache_misses,
};
use store::usage::{CallId, RequestId, estimated_attempts};

type Names = BTreeMap<Scope, String>;

pub(super) async fn entries(
    admin: &Admin,
    viewer: Viewer<'_>,
    requests: &[LoggedRequest],
) -> Result<Vec<RequestLogEntry>, AdminError> {
    let mut scopes = BTreeSet::new();
    for LoggedRequest { head, entry } in requests {
        scopes.extend(entry.caller.scopes().chain(head.limit.as_deref().and_then(ReachedLimit::scope)));
        scopes.extend(entry.details.session.map(|id| Scope { kind: ScopeKind::Session, id }));
    }
    let (sessions, owners): (Vec<Scope>, Vec<Scope>) =
        scopes.iter().partition(|scope| scope.kind == ScopeKind::Session);
    let mut names = admin.identity.try_names(&owners).await?;
    names.extend(sessions.into_iter().filter_map(|scope| Some((scope, display_name(&admin.sessions.get(scope)?)))));
    let ids: Vec<_> = requests.iter().flat_map(charged_attempts).collect();
    let request_ids = requests.iter().map(|request| request.entry.request).collect();
    let load = async move |database| {
        Ok((estimated_attempts(&database, &ids).await?, cache_misses(&database, request_ids).await?))
    };
    let (estimated, misses) = admin.identity.run_report(ReportSize::Page, load).await?;
    let view = |request: &LoggedRequest| RequestLogEntry {
        prompt_cache_miss: misses.get(&request.entry.request).map(describe),
        estimated: charged_attempts(request).any(|id| estimated.contains(&id)),
        ..entry(request, viewer, &names)
    };
    Ok(requests.iter().map(view).collect())
}

/// Returns the IDs of a request's usage records.
fn charged_attempts(LoggedRequest { head, entry }: &LoggedRequest) -> impl Iterator<Item = String> {
    let sent = head.attempts(&entry.details).filter(|(attempt, _)| attempt.was_sent);
    sent.map(|(attempt, _)| CallId { request: RequestId(entry.request), attempt: attempt.number }.to_string())
}

fn entry(LoggedRequest { head, entry }: &LoggedRequest, viewer: Viewer<'_>, names: &Names) -> RequestLogEntry {
    let name = |scope: Option<Scope>| names.get(&scope?).cloned();
    let details = &entry.details;
    let usage = details.usage();
    RequestLogEntry {
        id: RequestId(entry.request).to_string(),
        at: rfc3339(entry.arrival_us()),
        node: entry.node,
        status: head.status,
        outcome: head.outcome.as_str().to_owned(),
        error: head.error.as_deref().map(error),
        limit: head.limit.as_deref().and_then(|reached| limit(reached, viewer, names)),
        count: details.request_count(),
        endpoint_type: head.endpoint.non_empty().map(str::to_owned),
        model: head.model.as_deref().map(str::to_owned),
        configured_model: head.pool.as_deref().map(str::to_owned),
        rule: head.rule.as_deref().map(str::to_owned),
        target: head.target().map(ToString::to_string),
        stream: head.is_stream,
        batch: head.is_batch,
        cache: head.cache.as_str().map(str::to_owned),
        captured: details.is_captured,
        key_id: entry.caller.key.map(hex::encode),
        key: name(entry.caller.key.map(KeyId::scope)),
        user_id: entry.caller.user.map(hex::encode),
        user: name(entry.caller.user.map(UserId::scope)),
        team_id: entry.caller.team.map(hex::encode),
        team: name(entry.caller.team.map(TeamId::scope)),
        tag: entry.tag.as_deref().map(str::to_owned),
        session_id: details.session.map(hex::encode),
        session: name(details.session.map(|id| Scope { kind: ScopeKind::Session, id })),
        client: head.client.non_empty().map(str::to_owned),
        latency_us: details.latency_us,
        ttft_us: details.ttft_us,
        queue_us: details.queue_us,
        input_tokens: usage.input_tokens,
        output_tokens: usage.output_tokens,
        cached_tokens: usage.cached_tokens,
        cost_nano_usd: usage.cost_nano_usd,
        estimated: false,
        prompt_cache_miss: None,
        attempts: (1..).zip(head.attempts(details)).map(attempt).collect(),
    }
}

/// Describes a limit. A model's limits are hidden from callers without a role, as in `gateway why`.
fn limit(reached: &ReachedLimit, viewer: Viewer<'_>, names: &Names) -> Option<LimitDescription> {
    let owner = match &reached.owner {
        ReachedLimitOwner::Pool(_) if matches!(viewer, Viewer::Caller(..)) => return None,
        ReachedLimitOwner::Pool(label) => label.to_string(),
        ReachedLimitOwner::Tenant(..) => reached.scope().map(|scope| scope_argument(scope, names.get(&scope)))?,
    };
    Some(describe_limit(reached, &owner))
}

fn attempt((number, (head, details)): (u64, (&AttemptHead, &AttemptDetails))) -> RequestLogAttempt {
    RequestLogAttempt {
        number,
        model: head.model.to_string(),
        target: head.target.to_string(),
        fallback: head.is_fallback,
        outcome: head.outcome.as_str().to_owned(),
        status: Some(head.status).filter(|status| *status > 0),
        error: head.error.as_deref().map(error),
        start_us: details.start_us,
        duration_us: details.duration_us,
        input_tokens: details.usage.input_tokens,
        output_tokens: details.usage.output_tokens,
        cached_tokens: details.usage.cached_tokens,
        cost_nano_usd: details.usage.cost_nano_usd,
        provider_request_id: None,
    }
}

fn error(error: &LogError) -> RequestLogError {
    RequestLogError {
        code: error.code.non_empty().map(str::to_owned),
        message: error.message.to_string(),
        source: if error.is_from_provider { "provider" } else { "gateway" }.to_owned(),
    }
}
