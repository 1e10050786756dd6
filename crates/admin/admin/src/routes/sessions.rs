//! `/api/v1/admin/sessions`: lists agent sessions with their budget usage, and stops or extends them.
//!
//! A session is identified by its ID, or by its name together with `key`.

use super::Admin;
use super::fields::{Fields, PathName};
use super::principal::AdminPrincipal;
use crate::error::{AdminError, json};
use axum::extract::{Request, State};
use axum::response::Response;
use engine::session_names::display_name;
use http::{StatusCode, Uri};
use ledger::model::{QuotaKind, QuotaWindow, Scope, ScopeKind};
use ledger::state::SessionView;
use serde_json::{Value, json as value};
use std::collections::HashMap;
use store::format::rfc3339;
use store::identity::{KeyRef, parse_id};

/// The number of sessions per page.
const PAGE_SIZE: usize = 500;

const DAY_US: u64 = 86_400_000_000;

pub(super) async fn list(State(admin): State<Admin>, request: Request) -> Result<Response, AdminError> {
    let mut fields = Fields::from_query(request.uri())?;
    let key = fields.text("key")?;
    let after = fields.text("after")?;
    fields.finish()?;
    let key = match key {
        Some(key) => {
            Some(admin.identity.key(&KeyRef::parse(&key)?).await.map_err(AdminError::with_name(&key))?.caller.key_id)
        }
        None => None,
    };
    let unknown = || AdminError::invalid("after", "must be a session ID");
    let after = after.map(|after| parse_id(&after).map(scope).ok_or_else(unknown)).transpose()?;
    let page = admin.sessions.list(key, after, PAGE_SIZE);
    let next = if page.len() == PAGE_SIZE { page.last().map(|session| hex::encode(session.scope.id)) } else { None };
    let names = names(&admin, &page).await;
    let sessions: Vec<Value> = page.iter().map(|session| to_json(session, &names)).collect();
    Ok(json(StatusCode::OK, &value!({ "sessions": sessions, "next": next })))
}

pub(super) async fn show(
    State(admin): State<Admin>,
    PathName(which): PathName,
    request: Request,
) -> Result<Response, AdminError> {
    let scope = find(&admin, &which, request.uri()).await?;
    admin.sessions.get(scope).ok_or_else(|| AdminError::not_found("session", &which))?;
    respond(&admin, scope).await
}

pub(super) async fn stop(
    State(admin): State<Admin>,
    who: AdminPrincipal,
    PathName(which): PathName,
    request: Request,
) -> Result<Response, AdminError> {
    let scope = find(&admin, &which, request.uri()).await?;
    admin.sessions.stop(scope, &who.actor.to_string()).await?;
    respond(&admin, scope).await
}

pub(super) async fn extend(
    State(admin): State<Admin>,
    who: AdminPrincipal,
    PathName(which): PathName,
    request: Request,
) -> Result<Response, AdminError> {
    let (head, body) = request.into_parts();
    let mut fields = Fields::from_body(body).await?;
    let tokens = fields.limit("tokens")?;
    let cost = fields.limit("budget_nano_usd")?;
    fields.finish()?;
    let scope = find(&admin, &which, &head.uri).await?;
    if let Some(session) = admin.sessions.get(scope) {
        check_extension(&session, tokens, cost)?;
    }
    admin.sessions.extend(scope, tokens.unwrap_or(0), cost.unwrap_or(0), &who.actor.to_string()).await?;
    respond(&admin, scope).await
}

/// Rejects an extension that would have no effect on the session.
fn check_extension(session: &SessionView, tokens: Option<u64>, cost: Option<u64>) -> Result<(), AdminError> {
    for (field, kind, more) in
        [("tokens", QuotaWindow::Total.tokens(), tokens), ("budget_nano_usd", QuotaWindow::Total.budget(), cost)]
    {
        if more.is_some() && session.quotas.iter().all(|quota| quota.kind != kind) {
            return Err(AdminError::invalid(
                field,
                "cannot be increased, because this session does not have that limit",
            ));
        }
    }
    if session.spent && tokens.or(cost).is_none() {
        return Err(AdminError::invalid(
            "budget_nano_usd",
            "This session has exhausted its budget. To resume it, specify an additional budget (`budget_nano_usd`) or \
             more `tokens`.",
        ));
    }
    Ok(())
}

/// Finds a session by ID or name. If the query has a `key`, only that key's sessions are searched by name.
async fn find(admin: &Admin, which: &str, uri: &Uri) -> Result<Scope, AdminError> {
    let mut fields = Fields::from_query(uri)?;
    let key = fields.text("key")?;
    fields.finish()?;
    // Agents also give their sessions names that look like IDs.
    let of_id = parse_id(which).map(scope);
    if let Some(scope) = of_id.filter(|scope| admin.sessions.get(*scope).is_some()) {
        return Ok(scope);
    }
    let key = match key {
        Some(key) => {
            Some(admin.identity.key(&KeyRef::parse(&key)?).await.map_err(AdminError::with_name(&key))?.caller.key_id)
        }
        None => None,
    };
    let mut after = None;
    let mut found = Vec::new();
    loop {
        let page = admin.sessions.list(key, after, PAGE_SIZE);
        found.extend(page.iter().filter(|session| display_name(session) == which).map(|session| session.scope));
        after = page.last().map(|session| session.scope);
        if page.len() < PAGE_SIZE {
            break;
        }
    }
    match found[..] {
        [] => of_id.ok_or_else(|| AdminError::not_found("session", which)),
        [scope] => Ok(scope),
        _ => Err(AdminError::invalid(
            "key",
            format!("More than one API key has a session named \"{which}\". Specify the key with `--key`."),
        )),
    }
}

async fn respond(admin: &Admin, scope: Scope) -> Result<Response, AdminError> {
    let Some(session) = admin.sessions.get(scope) else {
        // The name of a dropped session can be reused, and nothing else is known about that session.
        return Ok(json(StatusCode::OK, &value!({ "id": hex::encode(scope.id), "state": "free" })));
    };
    let names = names(admin, std::slice::from_ref(&session)).await;
    Ok(json(StatusCode::OK, &to_json(&session, &names)))
}

async fn names(admin: &Admin, sessions: &[SessionView]) -> HashMap<Scope, String> {
    let mut keys: Vec<Scope> = sessions.iter().map(key_scope).collect();
    keys.sort_unstable();
    keys.dedup();
    admin.identity.names(&keys).await.into_iter().collect()
}

fn key_scope(session: &SessionView) -> Scope {
    Scope { kind: ScopeKind::Key, id: session.key }
}

fn scope(id: [u8; 16]) -> Scope {
    Scope { kind: ScopeKind::Session, id }
}

fn to_json(session: &SessionView, names: &HashMap<Scope, String>) -> Value {
    let quota = |kind: QuotaKind| session.quotas.iter().find(|quota| quota.kind == kind);
    let of = |kind: QuotaKind| {
        quota(kind).map(|quota| {
            let left = quota.limit.most.saturating_sub(quota.used).saturating_sub(quota.pending);
            value!({ "limit": quota.limit.most, "used": quota.used, "held": quota.pending, "left": left })
        })
    };
    let state = match (session.stopped, session.spent) {
        (true, _) => "stopped",
        (false, true) => "spent",
        (false, false) => "open",
    };
    value!({
        "id": hex::encode(session.scope.id), "name": display_name(session), "key_id": hex::encode(session.key),
        "key": names.get(&key_scope(session)), "parent_id": session.parent.map(|parent| hex::encode(parent.id)),
        "state": state, "in_flight": session.permits, "concurrency": session.limits.concurrent,
        "budget_nano_usd": of(QuotaWindow::Total.budget()), "tokens": of(QuotaWindow::Total.tokens()),
        "began_at": (session.begun_wall_us > 0).then(|| rfc3339(session.begun_wall_us)),
        "last_request_on": rfc3339(session.last_day.saturating_mul(DAY_US)).get(..10),
    })
}
