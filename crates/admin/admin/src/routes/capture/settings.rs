//! Manages which keys and teams are recorded, and who can read the recordings.

use crate::auth::principal::AdminPrincipal;
use crate::capture_settings::{active_policies, query, readers};
use crate::changes::{audit, authorize};
use crate::cluster::capture_sync;
use crate::dependents;
use crate::error::AdminError;
use crate::input::handler::{Input, Outcome, Reply};
use crate::input::relative_time;
use crate::state::Admin;
use crate::tenants::find_tenant;
use admin_api::capture::{self, CapturePolicy, CaptureStatus, CaptureSubject, SetCapturePolicyRequest};
use axum::extract::State;
use base::clock::cluster_wall_us;
use gateway_config::encryption;
use ledger::model::{KeyId, Scope, ScopeKind};
use serde_json::json;
use std::collections::BTreeSet;
use store::capture::CapturePolicy as StoredPolicy;
use store::format::{self, rfc3339};
use store::identity::{Caller, KeyRef, ListPage, OwnerRef, PAGE_SIZE, RouteGroup};
use store::role::Role;

pub(crate) async fn status(State(admin): State<Admin>, _: Input) -> Outcome<CaptureStatus> {
    let policies = active_policies(&admin).await?;
    let readers = readers(&admin).await?;
    let names = admin.identity.try_names(&readers).await?;
    let reader = |scope: &Scope| subject(*scope, names.get(scope).cloned().unwrap_or_default());
    let capture = &admin.app.capture;
    Ok(Reply::ok(&CaptureStatus {
        policies: describe_all(&admin, &policies).await?,
        readers: readers.iter().map(reader).collect(),
        storage: if capture.storage.has_bucket() { "bucket" } else { "disk" }.to_owned(),
        retention_hours: capture.config.retention_hours,
        max_total_mb: capture.config.max_total_mb,
        nodes: capture_sync::node_stats(&admin.app, admin.capacity.leader()).await,
    }))
}

pub(crate) async fn set_policy(
    admin: &Admin,
    principal: &AdminPrincipal,
    target: &str,
    request: SetCapturePolicyRequest,
) -> Result<CapturePolicy, AdminError> {
    authorize(principal, &capture::SET_POLICY.operation)?;
    let detail = json!(request);
    let SetCapturePolicyRequest { sample_percent, duration_s, until } = request;
    admin.capacity.require_ledger_state()?;
    let (scope, name) = find(admin, target, ScopeKind::Team).await?;
    dependents::reject_deleted(admin, "scope", scope).await?;
    let now_us = cluster_wall_us();
    let until = match (relative_time::read_future(admin, until.as_deref(), "until", now_us)?, duration_s) {
        (Some(_), Some(_)) => return Err(AdminError::invalid("until", "cannot be combined with `duration_s`")),
        (Some(until), None) if until <= now_us => return Err(AdminError::invalid("until", "must be in the future")),
        (until, duration_s) => until.or(duration_s.map(|seconds| now_us + seconds * 1_000_000)),
    };
    if !encryption::is_enabled() {
        let problem = "Content capture requires encryption. Upgrade all nodes and run `gateway cluster upgrade finalize`, \
                       or set `seal.key` on every node.";
        return Err(AdminError::Conflict { field: "seal.key".to_owned(), problem: problem.to_owned() });
    }
    let policy = StoredPolicy { scope, sample_percent: sample_percent.unwrap_or(100), until };
    query(admin, admin.identity.database().set_capture_policy(policy)).await?;
    audit(admin, principal, "capture.on", "capture", target, detail).await;
    let mut view = describe(admin, &policy, name);
    view.subject.notes = capture_sync::broadcast_change(&admin.app, admin.capacity.leader()).await;
    Ok(view)
}

pub(crate) async fn delete_policy(
    admin: &Admin,
    principal: &AdminPrincipal,
    target: &str,
) -> Result<CaptureSubject, AdminError> {
    authorize(principal, &capture::DELETE_POLICY.operation)?;
    let (scope, name) = find(admin, target, ScopeKind::Team).await?;
    if !query(admin, admin.identity.database().delete_capture_policy(scope)).await? {
        return Err(AdminError::NotFoundWithMessage(format!(
            "\"{name}\" has no capture policy. Run `gateway capture status` to see all policies."
        )));
    }
    audit(admin, principal, "capture.off", "capture", target, json!({})).await;
    let mut notes = capture_sync::broadcast_change(&admin.app, admin.capacity.leader()).await;
    if scope.kind == ScopeKind::Key
        && let Some(team) = admin.identity.key(&KeyRef::Id(KeyId(scope.id))).await?.caller.team()
        && admin.app.capture.policies.active(team.scope()).is_some()
    {
        notes.push("This key's requests are still recorded, because its team has a capture policy.".to_owned());
    }
    Ok(CaptureSubject { notes, ..subject(scope, name) })
}

pub(crate) async fn grant(
    admin: &Admin,
    principal: &AdminPrincipal,
    target: &str,
) -> Result<CaptureSubject, AdminError> {
    authorize(principal, &capture::GRANT.operation)?;
    let (scope, name) = find(admin, target, ScopeKind::User).await?;
    dependents::reject_deleted(admin, "scope", scope).await?;
    let mut notes = Vec::new();
    let role = if scope.kind == ScopeKind::Key {
        let key = admin.identity.key(&KeyRef::Id(KeyId(scope.id))).await?;
        if key.is_sign_in() {
            let problem = "This key represents SSO sessions or tokens. Grant the permission to `user:NAME` instead.";
            return Err(AdminError::invalid("scope", problem));
        }
        key.user_role().filter(|_| key.caller.scopes.allows(RouteGroup::Admin))
    } else {
        notes.push("The permission applies to the user's SSO sessions. For an API key, use `key:NAME`.".to_owned());
        Some(admin.identity.owner(ScopeKind::User, &OwnerRef::Id(scope.id)).await?.role)
    };
    if matches!(role, None | Some(Role::GatewayUser | Role::Finance)) {
        notes.push(format!(
            "\"{name}\" cannot read content yet. A reader also needs the role root_admin, gateway_admin, auditor or \
             team_lead, and an API key needs the scope `admin`."
        ));
    }
    query(admin, admin.identity.database().add_capture_reader(scope)).await?;
    audit(admin, principal, "capture.grant", "capture", target, json!({})).await;
    Ok(CaptureSubject { notes, ..subject(scope, name) })
}

pub(crate) async fn revoke(
    admin: &Admin,
    principal: &AdminPrincipal,
    target: &str,
) -> Result<CaptureSubject, AdminError> {
    authorize(principal, &capture::REVOKE.operation)?;
    let (scope, name) = find(admin, target, ScopeKind::User).await?;
    if !query(admin, admin.identity.database().delete_capture_reader(scope)).await? {
        return Err(AdminError::NotFoundWithMessage(format!(
            "\"{name}\" has no permission to read captured content. Run `gateway capture status` to see all readers."
        )));
    }
    audit(admin, principal, "capture.revoke", "capture", target, json!({})).await;
    Ok(subject(scope, name))
}

/// Returns the policies that a caller must be notified of: the policies of its key and of all teams that it or its user
/// can bill. If the caller can manage its user's keys, the policies of those keys and their teams are included.
pub(crate) async fn notices(admin: &Admin, caller: &Caller) -> Result<Vec<CapturePolicy>, AdminError> {
    let policies = &admin.app.capture.policies;
    if !policies.has_any() {
        return Ok(Vec::new());
    }
    let mut scopes: BTreeSet<Scope> = caller.owners.scopes().collect();
    if let Some(user) = caller.user() {
        scopes.extend(admin.identity.user_teams(user).await?.into_iter().map(|(team, _)| team.scope()));
    }
    let mut page = caller.user().map(|user| ListPage { user: Some(user), ..ListPage::default() });
    while let Some(current) = page.take().filter(|_| caller.scopes.allows(RouteGroup::SelfService)) {
        let keys = admin.identity.list_keys(false, current.clone()).await?;
        scopes.extend(keys.iter().flat_map(|key| key.caller.owners.scopes()));
        let after = keys.last().map(|key| key.caller.key_id().0);
        page = (keys.len() == PAGE_SIZE as usize).then_some(ListPage { after, ..current });
    }
    let mut active: Vec<_> = scopes.into_iter().filter_map(|scope| policies.active(scope)).collect();
    active.sort_by_key(|policy| policy.scope.id);
    describe_all(admin, &active).await
}

/// Looks up `scope`, which must be an API key or of the kind `other_kind`.
async fn find(admin: &Admin, scope: &str, other_kind: ScopeKind) -> Result<(Scope, String), AdminError> {
    let other = format::kind(other_kind);
    if !scope.split_once(':').is_some_and(|(kind, _)| kind == "key" || kind == other) {
        let problem = format!("Specify an API key or a {other}, as `key:NAME` or `{other}:NAME`.");
        return Err(AdminError::invalid("scope", problem));
    }
    let tenant = find_tenant(admin, scope, None).await?;
    Ok((tenant.scope, tenant.name))
}

fn subject(scope: Scope, name: String) -> CaptureSubject {
    CaptureSubject { scope: format::scope(scope), name, notes: Vec::new() }
}

async fn describe_all(admin: &Admin, policies: &[StoredPolicy]) -> Result<Vec<CapturePolicy>, AdminError> {
    let names = admin.identity.try_names(&policies.iter().map(|policy| policy.scope).collect::<Vec<_>>()).await?;
    let name = |policy: &StoredPolicy| names.get(&policy.scope).cloned().unwrap_or_default();
    Ok(policies.iter().map(|policy| describe(admin, policy, name(policy))).collect())
}

fn describe(admin: &Admin, policy: &StoredPolicy, name: String) -> CapturePolicy {
    CapturePolicy {
        subject: subject(policy.scope, name),
        sample_percent: policy.sample_percent,
        until: policy.until.map(rfc3339),
        retention_hours: admin.app.capture.config.retention_hours,
    }
}
