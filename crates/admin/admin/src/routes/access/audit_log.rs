//! `/api/v1/admin/audit`: lists who changed what, newest first.

use crate::error::AdminError;
use crate::input::handler::{Input, Outcome, Reply};
use crate::input::relative_time;
use crate::state::Admin;
use admin_api::access::audit::{AuditEntry, AuditLog, ListAuditQuery};
use axum::extract::State;
use ledger::model::{Scope, ScopeKind};
use serde_json::Value;
use store::audit::AuditEvent;
use store::audit_log::AuditFilter;
use store::error::StoreError;
use store::format::{parse_id, rfc3339};
use store::identity::{KeyRef, OwnerRef, PAGE_SIZE};

pub(crate) async fn list(State(admin): State<Admin>, input: Input<ListAuditQuery>) -> Outcome<AuditLog> {
    let ListAuditQuery { before, limit, actor, action, target_kind, target, from, to, names: has_names } =
        input.query()?;
    let from_us = relative_time::read_instant(&admin, from.as_deref(), "from")?;
    let to_us = relative_time::read_instant(&admin, to.as_deref(), "to")?;
    if from_us.zip(to_us).is_some_and(|(from_us, to_us)| from_us >= to_us) {
        return Err(AdminError::invalid("from", "The start time must be before the end time."));
    }
    let target_ids = match &target {
        Some(name) => find_tenants(&admin, name).await?,
        None => [None; 3],
    };
    let filter = AuditFilter { actor, action, target_kind, target, target_ids, from_us, to_us };
    let (events, next) = admin.identity.audit_events(filter, before, limit.unwrap_or(PAGE_SIZE.into())).await?;
    let owners = |detail: &Value| if has_names { owners_in(detail) } else { Vec::new() };
    let scopes =
        events.iter().flat_map(|event| owners(&event.detail).into_iter().chain(scope_by_id(&event.target_name)));
    let scopes: Vec<_> = scopes.collect();
    let names = admin.identity.names(&scopes).await;
    let entry = |AuditEvent { id, at, actor, action, target_kind, target_id, target_name, detail }| {
        let name = scope_by_id(&target_name).and_then(|scope| names.get(&scope)).cloned();
        let named = |scope: Scope| Some((hex::encode(scope.id), names.get(&scope)?.clone()));
        let names = owners(&detail).into_iter().filter_map(named).collect();
        AuditEntry { id, at: rfc3339(at), actor, action, target_kind, target_id, target_name, name, detail, names }
    };
    Ok(Reply::ok(&AuditLog { events: events.into_iter().map(entry).collect(), next }))
}

/// Returns the users and teams that an entry's details specify, before and after the change.
fn owners_in(detail: &Value) -> Vec<Scope> {
    let fields = [("user", ScopeKind::User), ("team", ScopeKind::Team)];
    let owners =
        |values: &Value| fields.map(|(name, kind)| Some(Scope { kind, id: parse_id(values[name].as_str()?)? }));
    [detail, &detail["before"]].into_iter().flat_map(owners).flatten().collect()
}

/// Returns the IDs of the key, the user and the team that have this name or ID.
async fn find_tenants(admin: &Admin, name: &str) -> Result<[Option<[u8; 16]>; 3], StoreError> {
    if let Some(id) = parse_id(name) {
        return Ok([Some(id), None, None]);
    }
    let if_found = |result| match result {
        Ok(id) => Ok(Some(id)),
        Err(StoreError::NotFound(_) | StoreError::Invalid { .. } | StoreError::Conflict { .. }) => Ok(None),
        Err(error) => Err(error),
    };
    let key = match KeyRef::parse(name) {
        Ok(reference) => if_found(admin.identity.key(&reference).await.map(|key| key.caller.key_id().0))?,
        Err(_) => None,
    };
    let owner = OwnerRef::parse(name);
    let user = if_found(admin.identity.owner(ScopeKind::User, &owner).await.map(|user| user.scope.id))?;
    let team = if_found(admin.identity.owner(ScopeKind::Team, &owner).await.map(|team| team.scope.id))?;
    Ok([key, user, team])
}

/// Parses the target of an audit entry that has the form `key:ID`, `user:ID` or `team:ID`, as written for quota
/// changes. Returns `None` for any other target.
pub(crate) fn scope_by_id(target: &str) -> Option<Scope> {
    let (kind, id) = target.split_once(':')?;
    let kinds = [("key", ScopeKind::Key), ("user", ScopeKind::User), ("team", ScopeKind::Team)];
    let (_, kind) = kinds.into_iter().find(|(name, _)| *name == kind)?;
    Some(Scope { kind, id: hex::decode(id).ok()?.try_into().ok()? })
}
