//! `/api/v1/admin/sessions`: lists agent sessions with their budget usage, and stops or extends them.
//!
//! A session is identified by its ID, or by its name together with `key`.

use crate::auth::principal::AdminPrincipal;
use crate::error::AdminError;
use crate::input::fields::PathName;
use crate::input::handler::{Input, Outcome, Reply};
use crate::state::Admin;
use admin_api::Patch;
use admin_api::limits::sessions::{
    AgentSession, ExtendSessionRequest, ListSessionsQuery, SessionList, SessionQuery, SessionQuota,
};
use axum::extract::State;
use base::clock::DAY_US;
use engine::admission::session_names::display_name;
use ledger::model::{KeyId, QuotaKind, QuotaWindow, Scope, ScopeKind};
use ledger::state::{QuotaView, SessionView};
use std::collections::HashMap;
use store::format::{parse_id, rfc3339};
use store::identity::KeyRef;

/// The number of sessions per page.
const PAGE_SIZE: usize = 500;

pub(crate) async fn list(State(admin): State<Admin>, input: Input<ListSessionsQuery>) -> Outcome<SessionList> {
    let ListSessionsQuery { key, after } = input.query()?;
    let key = find_key(&admin, key).await?;
    let unknown = || AdminError::invalid("after", "must be the `next` value from the previous page of results");
    let after = after.map(|after| parse_id(&after).map(session_scope).ok_or_else(unknown)).transpose()?;
    let page = admin.sessions.list(key, after, PAGE_SIZE);
    let next = if page.len() == PAGE_SIZE { page.last().map(|session| hex::encode(session.scope.id)) } else { None };
    let names = key_names(&admin, &page).await;
    let sessions = page.iter().map(|session| view(session, &names)).collect();
    Ok(Reply::ok(&SessionList { sessions, next }))
}

pub(crate) async fn show(
    State(admin): State<Admin>,
    PathName(name): PathName,
    input: Input<SessionQuery>,
) -> Outcome<AgentSession> {
    let scope = find(&admin, &name, input.query()?).await?;
    admin.sessions.get(scope).ok_or_else(|| AdminError::not_found("session", &name))?;
    session_reply(&admin, scope).await
}

pub(crate) async fn stop(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    PathName(name): PathName,
    input: Input<SessionQuery>,
) -> Outcome<AgentSession> {
    let scope = find(&admin, &name, input.query()?).await?;
    admin.sessions.stop(scope, &principal.actor.to_string()).await?;
    session_reply(&admin, scope).await
}

pub(crate) async fn extend(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    PathName(name): PathName,
    mut input: Input<SessionQuery, ExtendSessionRequest>,
) -> Outcome<AgentSession> {
    let added = input.body().await?;
    let scope = find(&admin, &name, input.query()?).await?;
    let session = admin.sessions.get(scope);
    if added.tool_calls.is_some() && session.as_ref().is_none_or(|session| session.tool_calls.is_none()) {
        return Err(AdminError::invalid(
            "tool_calls",
            "cannot be increased, because this session has not called a tool under a `session_tool_calls` limit",
        ));
    }
    if let Some(session) = session {
        check_extension(&session, &added)?;
    }
    admin.sessions.extend(scope, &added, &principal.actor.to_string()).await?;
    session_reply(&admin, scope).await
}

/// Rejects a request to add tokens or budget to an agent session if it would have no effect. This is the case if the
/// session has no such limit, or if the session is exhausted and the request adds nothing.
fn check_extension(session: &SessionView, added: &ExtendSessionRequest) -> Result<(), AdminError> {
    let ExtendSessionRequest { tokens, budget_nano_usd: cost, .. } = *added;
    for (field, kind, more) in
        [("tokens", QuotaWindow::Total.tokens(), tokens), ("budget_nano_usd", QuotaWindow::Total.budget(), cost)]
    {
        if more.is_some() && session.quotas.iter().all(|quota| quota.kind != kind) {
            return Err(AdminError::invalid(
                field,
                "cannot be increased, because this limit was not set when the session started. You can only increase \
                 a session's existing limits",
            ));
        }
    }
    if session.exhausted && tokens.or(cost).is_none() {
        return Err(AdminError::invalid(
            "budget_nano_usd",
            "This session has exhausted its budget. To resume it, add to its budget with `budget_nano_usd` (CLI: \
             --budget-usd), or add to its token limit with `tokens` (CLI: --tokens).",
        ));
    }
    Ok(())
}

/// Finds the agent session whose ID or name is `name`. If the query specifies a `key`, a search by name covers only
/// that API key's sessions.
async fn find(admin: &Admin, name: &str, SessionQuery { key }: SessionQuery) -> Result<Scope, AdminError> {
    if let Some(scope) = find_by_id(admin, name) {
        return Ok(scope);
    }
    select_one(name, &list_by_name(admin, name, find_key(admin, key).await?))
}

/// Returns the session with the ID `text`, if it exists. Agents also give their sessions names that look like IDs.
pub(crate) fn find_by_id(admin: &Admin, text: &str) -> Option<Scope> {
    parse_id(text).map(session_scope).filter(|scope| admin.sessions.get(*scope).is_some())
}

/// Returns the sessions with this name, of one API key or of all keys.
pub(crate) fn list_by_name(admin: &Admin, name: &str, key: Option<KeyId>) -> Vec<SessionView> {
    let mut after = None;
    let mut found = Vec::new();
    loop {
        let page = admin.sessions.list(key, after, PAGE_SIZE);
        let is_last = page.len() < PAGE_SIZE;
        after = page.last().map(|session| session.scope);
        found.extend(page.into_iter().filter(|session| display_name(session) == name));
        if is_last {
            return found;
        }
    }
}

/// Returns the only session in `found`. If there is none, `name` can be the ID of a session that has been dropped.
pub(crate) fn select_one(name: &str, found: &[SessionView]) -> Result<Scope, AdminError> {
    match found {
        [] => parse_id(name)
            .map(session_scope)
            .filter(|scope| !scope.is_tool_call_counter())
            .ok_or_else(|| AdminError::not_found("session", name)),
        [session] => Ok(session.scope),
        _ => Err(AdminError::invalid(
            "key",
            format!(
                "More than one API key has a session named \"{name}\". Set the `key` query parameter to the API \
                 key's name (CLI: --key)."
            ),
        )),
    }
}

/// Looks up the ID of the API key whose name or ID is `name`. Returns `None` if `name` is `None`, and an error if there
/// is no such key.
async fn find_key(admin: &Admin, name: Option<String>) -> Result<Option<KeyId>, AdminError> {
    let Some(name) = name else { return Ok(None) };
    let key = admin.identity.key(&KeyRef::parse(&name)?).await.map_err(AdminError::from_lookup(&name))?;
    Ok(Some(key.caller.key_id()))
}

async fn session_reply(admin: &Admin, scope: Scope) -> Outcome<AgentSession> {
    let Some(session) = admin.sessions.get(scope) else {
        // The name of a dropped session can be reused, and nothing else is known about that session.
        let id = hex::encode(scope.id);
        return Ok(Reply::ok(&AgentSession { id, state: "free".to_owned(), ..AgentSession::default() }));
    };
    let names = key_names(admin, std::slice::from_ref(&session)).await;
    Ok(Reply::ok(&view(&session, &names)))
}

async fn key_names(admin: &Admin, sessions: &[SessionView]) -> HashMap<Scope, String> {
    let mut keys: Vec<Scope> = sessions.iter().map(key_scope).collect();
    keys.sort_unstable();
    keys.dedup();
    admin.identity.names(&keys).await.into_iter().collect()
}

fn key_scope(session: &SessionView) -> Scope {
    session.key.scope()
}

fn session_scope(id: [u8; 16]) -> Scope {
    Scope { kind: ScopeKind::Session, id }
}

fn view(session: &SessionView, names: &HashMap<Scope, String>) -> AgentSession {
    let usage = |quota: &QuotaView| SessionQuota {
        limit: quota.limit.most,
        used: quota.used,
        held: quota.pending,
        left: quota.limit.most.saturating_sub(quota.used).saturating_sub(quota.pending),
    };
    let quota = |kind: QuotaKind| session.quotas.iter().find(|quota| quota.kind == kind).map(usage);
    let state = match (session.stopped, session.exhausted) {
        (true, _) => "stopped",
        (false, true) => "spent",
        (false, false) => "open",
    };
    AgentSession {
        id: hex::encode(session.scope.id),
        state: state.to_owned(),
        name: Some(display_name(session)),
        key_id: Some(hex::encode(session.key)),
        key: value_or_null(names.get(&key_scope(session)).cloned()),
        parent_id: value_or_null(session.parent.map(|parent| hex::encode(parent.id))),
        in_flight: Some(session.permits),
        concurrency: value_or_null(session.limits.concurrent),
        budget_nano_usd: value_or_null(quota(QuotaWindow::Total.budget())),
        tokens: value_or_null(quota(QuotaWindow::Total.tokens())),
        tool_calls: session.tool_calls.as_ref().map(usage),
        began_at: value_or_null((session.started_wall_us > 0).then(|| rfc3339(session.started_wall_us))),
        last_request_on: value_or_null(rfc3339(session.last_day.saturating_mul(DAY_US)).get(..10).map(str::to_owned)),
    }
}

fn value_or_null<T>(value: Option<T>) -> Patch<T> {
    value.map_or(Patch::Clear, Patch::Set)
}
