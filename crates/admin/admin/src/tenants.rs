//! Finds the key, user or team that a request names.

use crate::auth::permissions;
use crate::auth::principal::{Action, AdminPrincipal};
use crate::error::AdminError;
use crate::state::Admin;
use ledger::model::{Priority, Scope, ScopeKind, TeamId, UserId};
use std::sync::Arc;
use store::error::StoreError;
use store::format;
use store::identity::{Key, KeyRef, Limits, ModelQuotas, Owner, OwnerRef, Owners};

/// A key, a user or a team with its limits.
pub(crate) struct Tenant {
    pub(crate) scope: Scope,
    pub(crate) name: String,
    pub(crate) limits: Limits,
    pub(crate) model_quotas: Vec<ModelQuotas>,
    pub(crate) version: u64,
    /// The ID of the team that this key, user or team belongs to, or `None` if it has no team.
    pub(crate) team: Option<TeamId>,
}

/// Looks up the key, user or team that `scope` names (`key:NAME`, `user:NAME` or `team:NAME`). If `changer` is given,
/// also checks that this caller is allowed to modify it.
pub(crate) async fn find_tenant(
    admin: &Admin,
    scope: &str,
    changer: Option<&AdminPrincipal>,
) -> Result<Tenant, AdminError> {
    let unknown = || {
        AdminError::invalid(
            "scope",
            "The name must have a type prefix. Use `key:NAME` for an API key, `user:NAME` \
             for a user or `team:NAME` for a team.",
        )
    };
    let (kind, name) = scope.split_once(':').ok_or_else(unknown)?;
    let kind = parse_scope_kind(kind).ok_or_else(unknown)?;
    let (id, name, limits, model_quotas, version, team) = match kind {
        ScopeKind::Key => {
            let key = admin.identity.key(&KeyRef::parse(name)?).await.map_err(AdminError::from_lookup(name))?;
            if let Some(principal) = changer {
                permissions::check_key_change(admin, principal, &key).await?;
            }
            (
                key.caller.key_id().0,
                key.caller.key_name.to_string(),
                key.limits,
                key.model_quotas.clone(),
                key.version,
                key.caller.team(),
            )
        }
        ScopeKind::User | ScopeKind::Team => {
            let owner =
                admin.identity.owner(kind, &OwnerRef::parse(name)).await.map_err(AdminError::from_lookup(name))?;
            if let Some(principal) = changer {
                permissions::check_owner_change(admin, principal, &owner).await?;
            }
            let team = owner.scope.team().or(owner.team);
            (owner.scope.id, owner.name.clone(), owner.settings.limits, owner.model_quotas, owner.version, team)
        }
        ScopeKind::Session => return Err(unknown()),
    };
    Ok(Tenant { scope: Scope { kind, id }, name, limits, model_quotas, version, team })
}

pub(crate) fn parse_scope_kind(name: &str) -> Option<ScopeKind> {
    [ScopeKind::Key, ScopeKind::User, ScopeKind::Team].into_iter().find(|&kind| format::kind(kind) == name)
}

/// Returns the ID of the user that `named` identifies, after checking that the caller is allowed to issue API keys for
/// that user.
pub(crate) async fn resolve_key_user(
    admin: &Admin,
    principal: &AdminPrincipal,
    named: &str,
) -> Result<UserId, AdminError> {
    let user = find_owner(admin, ScopeKind::User, named).await?;
    principal.authorize(Action::IssueKeyFor(&user)).map(|()| UserId(user.scope.id))
}

/// Returns the ID of the team whose name or ID is `named`.
pub(crate) async fn team_id(admin: &Admin, named: &str) -> Result<TeamId, AdminError> {
    find_owner(admin, ScopeKind::Team, named).await.map(|team| TeamId(team.scope.id))
}

/// Returns the team that an API key belongs to: `team` if it is set, and otherwise the team of `user`. Returns `None`
/// if there is no such team.
pub(crate) async fn effective_team(
    admin: &Admin,
    team: Option<TeamId>,
    user: Option<UserId>,
) -> Result<Option<Owner>, AdminError> {
    let owner = |kind, id| async move { admin.identity.owner(kind, &OwnerRef::Id(id)).await };
    let team = match (team, user) {
        (None, Some(user)) => owner(ScopeKind::User, user.0).await?.team,
        (team, _) => team,
    };
    match team {
        Some(team) => Ok(Some(owner(ScopeKind::Team, team.0).await?)),
        None => Ok(None),
    }
}

/// Returns `team`, followed by the teams above it.
pub(crate) async fn team_with_ancestors(admin: &Admin, team: Option<TeamId>) -> Result<Vec<Arc<Owner>>, AdminError> {
    let Some(team) = team else { return Ok(Vec::new()) };
    let own = admin.identity.owner(ScopeKind::Team, &OwnerRef::Id(team.0)).await?;
    Ok([own].into_iter().chain(admin.identity.ancestors(team).await?).map(Arc::new).collect())
}

/// Returns a member's key that has only the rules of `owners`.
pub(crate) fn member_key(admin: &Admin, owners: Owners) -> Key {
    Key::for_member(owners, Priority(admin.default_priority), base::clock::wall_us())
}

async fn find_owner(admin: &Admin, kind: ScopeKind, named: &str) -> Result<Owner, AdminError> {
    admin.identity.owner(kind, &OwnerRef::parse(named)).await.map_err(|error| match error {
        StoreError::NotFound(missing_kind) => AdminError::invalid(
            missing_kind,
            format!(
                "There is no {missing_kind} named \"{named}\". Check the name with `gateway {missing_kind} list`, or \
                 create the {missing_kind} with `gateway {missing_kind} create {}`.",
                store::format::shell_quote(named)
            ),
        ),
        error => error.into(),
    })
}
