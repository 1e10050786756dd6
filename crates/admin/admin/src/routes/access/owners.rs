//! The operations that users and teams have in common: creating, listing, looking up, updating and deleting them.

mod import;
pub(crate) mod invitations;
mod offboarding;
pub(crate) mod settings;
pub(crate) mod teams;
pub(crate) mod users;
mod view;

pub(crate) use import::import_users;
pub(crate) use offboarding::{erase, list_accounts, list_keys, unlink};

use super::listing::{ListRequest, Listing};
use super::{lead_changes, mcp_delegation};
use crate::auth::permissions;
use crate::auth::principal::{Action, AdminPrincipal};
use crate::dependents;
use crate::error::AdminError;
use crate::routes::limits::{quotas, time_rules};
use crate::routes::models::rule_tenants;
use crate::routes::shared::{fallback_access, new_quotas, unpriced};
use crate::state::Admin;
use admin_api::access::owners::ListOwnersQuery;
use admin_api::limits::quotas::QuotaStatus;
use base::clock::wall_us;
use ledger::model::{Credential, ScopeKind};
use store::identity::{IdempotentRequest, Owner, OwnerPatch, OwnerRef, OwnerSettings};
use store::role::Role;

/// Looks up a user or team by the name or ID from the request path.
async fn find(admin: &Admin, kind: ScopeKind, reference: &str) -> Result<Owner, AdminError> {
    admin.identity.owner(kind, &OwnerRef::parse(reference)).await.map_err(AdminError::from_lookup(reference))
}

/// Looks up a user or team by the name or ID from the request path. Fails if the caller is not allowed to view it.
async fn find_visible(
    admin: &Admin,
    principal: &AdminPrincipal,
    kind: ScopeKind,
    reference: &str,
) -> Result<Owner, AdminError> {
    let owner = find(admin, kind, reference).await?;
    principal.require_view_owner(&owner)?;
    Ok(owner)
}

/// Handles a retried create request. Returns the user or team that was already created with the same idempotency key,
/// or `None` if the request is new.
async fn find_created(
    admin: &Admin,
    principal: &AdminPrincipal,
    kind: ScopeKind,
    idempotency: Option<&IdempotentRequest>,
) -> Result<Option<Owner>, AdminError> {
    let Some(idempotency) = idempotency else { return Ok(None) };
    let Some(id) = admin.identity.find_idempotent_result(idempotency).await? else { return Ok(None) };
    find_visible(admin, principal, kind, &id).await.map(Some)
}

/// Builds a new user or team from the settings in `change`, without storing it. Fails if the caller is not allowed to
/// assign the requested team or role.
fn new_owner(
    principal: &AdminPrincipal,
    kind: ScopeKind,
    name: &str,
    change: &OwnerPatch,
) -> Result<OwnerSettings, AdminError> {
    let mut new = change.apply_to(OwnerSettings::named(kind, name), wall_us());
    if let Some(own_team) = principal.restricted_team()? {
        new.team = change.team.unwrap_or(Some(own_team));
        principal.require_view(new.team)?;
    }
    if new.role != Role::GatewayUser {
        principal.authorize(Action::GrantRole(new.role))?;
    }
    Ok(new)
}

/// Authorizes and builds a new user or team, for a route or a plan.
pub(crate) async fn authorize_creation(
    admin: &Admin,
    principal: &AdminPrincipal,
    (kind, name): (ScopeKind, &str),
    change: &OwnerPatch,
) -> Result<OwnerSettings, AdminError> {
    let new = new_owner(principal, kind, name, change)?;
    if kind == ScopeKind::User {
        mcp_delegation::check_profile(admin, principal, None, Some(&new.profile)).await?;
    }
    Ok(new)
}

/// Authorizes a change to a user or team, for a route or a plan.
pub(crate) async fn authorize_change(
    admin: &Admin,
    principal: &AdminPrincipal,
    current: &Owner,
    change: &OwnerPatch,
    keep: bool,
) -> Result<(), AdminError> {
    let ties = permissions::check_owner_change(admin, principal, current).await?;
    if let Some(team) = change.team {
        principal.require_view(team)?;
        principal.authorize(Action::MoveUser(current, team))?;
        lead_changes::check_user_move(admin, principal, current, team).await?;
    }
    if change.email.as_ref().is_some_and(|email| email.as_deref().map(str::to_lowercase) != current.email) {
        principal.authorize(Action::ChangeEmail(current, &ties))?;
        mcp_delegation::check_new_email(admin, principal, current).await?;
    }
    if let Some(role) = change.role.filter(|role| *role != current.role) {
        principal.authorize(Action::GrantRole(role))?;
    }
    if current.scope.kind == ScopeKind::User {
        mcp_delegation::check_profile(admin, principal, Some(&current.profile), change.profile.as_deref()).await?;
    }
    time_rules::check_keep(principal, keep)?;
    lead_changes::check_subteam(admin, principal, current, change)?;
    permissions::check_team_access(admin, principal, current, change).await
}

/// Returns one page of users or teams. If the request has the `used` query parameter, each comes with the status of its
/// most heavily used quota.
async fn list_page(
    admin: &Admin,
    principal: &AdminPrincipal,
    kind: ScopeKind,
    query: ListOwnersQuery,
) -> Result<Listing<(Owner, Option<QuotaStatus>)>, AdminError> {
    let used = query.used;
    let Listing { items, next, total } = ListRequest::new(admin, principal, kind, query, None).await?.owners().await?;
    let with_quota = |(owner, spend): (Owner, Option<i64>)| {
        let limits = used.then(|| owner.limits.to_tenant_limits(owner.scope, owner.version, wall_us()));
        let quota = limits.and_then(|limits| quotas::fullest_quota(admin, &limits, &owner.model_quotas));
        ((owner, quota), spend)
    };
    Ok(Listing { items: items.into_iter().map(with_quota).collect(), next, total })
}

/// Updates a user or team, and returns the updated record and any warnings. If `keep` is true, schedules will not
/// override the new limits.
async fn apply_change(
    admin: &Admin,
    principal: &AdminPrincipal,
    current: &Owner,
    change: &OwnerPatch,
    keep: bool,
) -> Result<(Owner, Vec<String>), AdminError> {
    authorize_change(admin, principal, current, change, keep).await?;
    let scope = current.scope;
    let mut notes = Vec::new();
    if change.name.as_ref().is_some_and(|name| *name != current.name) {
        notes = rule_tenants::pin_name(admin, principal, scope, &current.name).await?;
    }
    let updated = admin.identity.update_owner(scope.kind, &OwnerRef::Id(scope.id), change, &principal.actor).await?;
    time_rules::pin_limits(admin, scope, &change.limits, false, keep, principal).await?;
    if scope.kind == ScopeKind::Team && updated.name != current.name {
        notes.extend(admin.issuers.with_team_claims().map(|issuer| sso_rename_note(issuer, current)));
    }
    notes.extend(new_quotas::note((scope, &updated.name), &current.limits, &updated.limits));
    notes.extend(unpriced::note_for_owner(admin, scope).await);
    notes.extend(super::effective::stopped_keys_note(admin, current, &updated).await);
    let has_new_rules = updated.regions != current.regions || updated.parent != current.parent;
    if let Some(team) = scope.team().filter(|_| change.members.models.is_some() || has_new_rules) {
        notes.extend(fallback_access::notes_for_team(admin, team).await);
    }
    Ok((updated, notes))
}

/// Returns the note that an issuer's users stay in a renamed team.
fn sso_rename_note(issuer: &str, before: &Owner) -> String {
    format!(
        "If issuer \"{issuer}\" assigns users to \"{}\", they stay in this team, even if another team takes that name.",
        before.name
    )
}

/// Deletes a user or team, revokes its keys, and removes the settings that refer to it or to its keys. Returns the
/// deleted user or team, and a note about each removed setting.
pub(crate) async fn remove_owner(
    admin: &Admin,
    principal: &AdminPrincipal,
    kind: ScopeKind,
    reference: &str,
) -> Result<(Owner, Vec<String>), AdminError> {
    if kind == ScopeKind::Team {
        principal
            .require_root("Only a root_admin can delete a team, because this also revokes all of its API keys.")?;
    }
    let owner = find(admin, kind, reference).await?;
    permissions::check_owner_change(admin, principal, &owner).await?;
    principal.authorize(Action::RemoveUser(&owner))?;
    if let Some(team) = owner.scope.team() {
        admin.identity.check_no_subteams(team).await?;
    }
    admin.keys.revoke(vec![Credential::Scope(owner.scope)], None).await?;
    admin.identity.invalidate_outdated();
    admin.identity.remove_owner(&owner, &principal.actor).await?;
    let mut notes = rule_tenants::pin_deleted(admin, principal, owner.scope, &owner.name).await;
    notes.extend(dependents::remove(admin, principal, owner.scope).await);
    Ok((find_visible(admin, principal, kind, &hex::encode(owner.scope.id)).await?, notes))
}
