//! Keeps team leads and users from obtaining MCP grants that an admin gave to a profile, a user or another key.

use crate::auth::principal::{Action, AdminPrincipal};
use crate::error::AdminError;
use crate::state::Admin;
use ledger::model::ScopeKind;
use store::identity::{Key, KeyPatch, Owner, OwnerRef};
use store::mcp_subject::McpSubject;
use store::role::Role;
use tenants::fields::non_empty;

/// Checks the profiles and the owner in a change to the key `current`, which is `None` for a new key.
pub(crate) async fn check_key_change(
    admin: &Admin,
    principal: &AdminPrincipal,
    current: Option<&Key>,
    change: &KeyPatch,
) -> Result<(), AdminError> {
    let profile = current.and_then(|key| non_empty(&key.profile));
    check_profile(admin, principal, profile, change.profile.as_deref()).await?;
    let end_user_profile = current.and_then(|key| non_empty(&key.end_user_profile));
    check_profile(admin, principal, end_user_profile, change.end_user_profile.as_deref()).await?;
    match current.filter(|_| change.user.is_some() || change.team.is_some()) {
        Some(key) => check_reissue(admin, principal, key).await,
        None => Ok(()),
    }
}

/// Checks that `principal` can replace the profile `current` of a key or user with `new`.
pub(crate) async fn check_profile(
    admin: &Admin,
    principal: &AdminPrincipal,
    current: Option<&str>,
    new: Option<&str>,
) -> Result<(), AdminError> {
    // The store trims the name before it looks up the profile.
    match new.map(str::trim).filter(|new| Some(*new) != current) {
        Some(profile) if exceeds_team(admin, principal, profile).await? => {
            principal.authorize(Action::AssignMcpProfile(profile))
        }
        _ => Ok(()),
    }
}

/// Checks that `principal` can obtain the secret of `key` or give the key to another user.
pub(crate) async fn check_reissue(admin: &Admin, principal: &AdminPrincipal, key: &Key) -> Result<(), AdminError> {
    // The lead who issued a key has had its secret all along.
    let is_known_to_lead = key.delegation.creator == Some(Role::TeamLead) && key.delegation.is_secret_shared;
    if principal.role == Role::TeamLead && is_known_to_lead {
        return Ok(());
    }
    let mut is_granted = has_grant(admin, &McpSubject::Tenant(key.caller.key_id().scope()));
    for profile in [&key.profile, &key.end_user_profile] {
        is_granted |= exceeds_team(admin, principal, profile).await?;
    }
    if is_granted { principal.authorize(Action::ReissueMcpKey) } else { Ok(()) }
}

/// Checks that `principal` can choose who signs in as `user`.
pub(crate) async fn check_new_email(admin: &Admin, principal: &AdminPrincipal, user: &Owner) -> Result<(), AdminError> {
    let mut is_granted = has_grant(admin, &McpSubject::Tenant(user.scope));
    is_granted |= exceeds_team(admin, principal, &user.profile).await?;
    if is_granted { principal.authorize(Action::ReaddressMcpUser) } else { Ok(()) }
}

/// Returns whether `profile` has an MCP grant, and is not the profile that the principal's team gives to its members.
async fn exceeds_team(admin: &Admin, principal: &AdminPrincipal, profile: &str) -> Result<bool, AdminError> {
    if principal.role.is_admin() || !has_grant(admin, &McpSubject::Profile(profile.to_owned())) {
        return Ok(false);
    }
    let Some(team) = principal.caller.as_ref().and_then(|caller| caller.team()) else { return Ok(true) };
    Ok(admin.identity.owner(ScopeKind::Team, &OwnerRef::Id(team.0)).await?.members.profile != profile)
}

fn has_grant(admin: &Admin, subject: &McpSubject) -> bool {
    admin.settings.mcp.entries().values().any(|entry| entry.server.grants.tools(subject).is_some())
}
