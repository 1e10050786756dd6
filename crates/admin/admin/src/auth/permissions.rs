//! Loads the database records that an authorization check needs, such as a user's teams, and passes them to
//! [`AdminPrincipal::authorize`].

use super::principal::{Action, AdminPrincipal};
use crate::error::AdminError;
use crate::state::Admin;
use ledger::model::{ScopeKind, TeamId, UserId};
use store::identity::{Key, Owner, OwnerPatch, UserMemberships};
use store::role::Role;

const ADMINS_AFFECTED: &str = "This change could lock out an admin. Only a root_admin can suspend or move an admin's team or change an admin's allowed IPs.";

/// Checks that the caller is allowed to modify the user or team `owner`. If a team lead is modifying a user, returns
/// the user's `UserMemberships` for reuse in further checks. Otherwise, the returned value is empty.
pub(crate) async fn check_owner_change(
    admin: &Admin,
    principal: &AdminPrincipal,
    owner: &Owner,
) -> Result<UserMemberships, AdminError> {
    let ties = match principal.role == Role::TeamLead && owner.scope.kind == ScopeKind::User {
        true => admin.identity.user_memberships(UserId(owner.scope.id)).await?,
        false => UserMemberships::default(),
    };
    principal.authorize(Action::ChangeOwner(owner, &ties))?;
    Ok(ties)
}

/// Checks that the caller is allowed to modify `key` at all, regardless of which fields change.
pub(crate) async fn check_key_change(admin: &Admin, principal: &AdminPrincipal, key: &Key) -> Result<(), AdminError> {
    principal.authorize(Action::ChangeKey(&key.caller, key.user_role()))?;
    match key.caller.user().filter(|_| principal.role == Role::TeamLead && key.is_sign_in()) {
        Some(user) => principal.authorize(Action::ChangeSignInKey(&admin.identity.user_memberships(user).await?)),
        None => Ok(()),
    }
}

/// Requires the `root_admin` role for a change that could lock out an admin, i.e. a change to the parent, the suspension
/// or the allowed IPs of a team that contains an admin. Likewise, a team lead cannot lock out an auditor or finance user.
pub(crate) async fn check_team_access(
    admin: &Admin,
    principal: &AdminPrincipal,
    team: &Owner,
    change: &OwnerPatch,
) -> Result<(), AdminError> {
    if team.scope.kind != ScopeKind::Team || principal.role == Role::RootAdmin {
        return Ok(());
    }
    let mut changes_access = change.parent.is_some_and(|parent| parent != team.parent)
        || change.suspended.is_some_and(|suspended| suspended != team.suspended_at.is_some())
        || change.allowed_ips.as_ref().is_some_and(|list| *list != team.allowed_ips);
    if let Some(name) = &change.profile {
        let profile = admin.identity.profiles().await?.into_iter().find(|profile| profile.name == name.trim());
        changes_access |=
            profile.map(|profile| profile.settings.allowed_ips).unwrap_or_default() != team.profile_rules.allowed_ips;
    }
    let roles = if changes_access { admin.identity.team_roles(TeamId(team.scope.id)).await? } else { Vec::new() };
    if roles.iter().any(|role| role.is_admin()) {
        return principal.require_root(ADMINS_AFFECTED);
    }
    let has_reader = roles.iter().any(|role| matches!(role, Role::Auditor | Role::Finance));
    let setting = "the allowed IPs of a team in which a user has the auditor or finance role";
    principal.authorize(Action::ChangeAdminsSetting(has_reader.then_some(setting)))
}

/// Checks that the caller is allowed to change a profile's IP allow-list. Only a `root_admin` can do so if the profile
/// applies to an admin, because the change could lock that admin out.
pub(crate) async fn check_profile_access(
    admin: &Admin,
    principal: &AdminPrincipal,
    profile: &str,
) -> Result<(), AdminError> {
    if admin.identity.profile_has_admin(profile).await? { principal.require_root(ADMINS_AFFECTED) } else { Ok(()) }
}
