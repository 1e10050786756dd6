//! Records the role that granted an API key's rights, and the restrictions that follow from that role, whenever the key
//! is created, updated or rotated.

use crate::auth::principal::{Action, AdminPrincipal};
use crate::error::AdminError;
use crate::state::Admin;
use ledger::model::{Priority, TeamId};
use store::identity::{Delegation, Key, KeyPatch, KeyRef, RouteGroup};
use store::role::Role;

/// Returns whether a change sets an API key's priority, tier or priority ceiling (the highest priority that its
/// requests can ask for).
pub(crate) fn sets_priority(change: &KeyPatch) -> bool {
    change.priority.is_some() || change.tier.is_some() || change.ceiling.is_some()
}

/// Returns the `Delegation` for a new API key, which records the role of the key's creator and the restrictions that
/// this role implies. Pass true for `inherits_priority` if the key should follow its team's priority for members
/// instead of having an explicit priority.
pub(crate) fn new_key_delegation(admin: &Admin, principal: &AdminPrincipal, inherits_priority: bool) -> Delegation {
    let default_priority = Priority(admin.default_priority);
    let fallback_priority = inherits_priority.then_some(default_priority);
    let delegation = Delegation { creator: Some(principal.role), fallback_priority, ..Delegation::default() };
    delegation.restricted_to(principal.role, default_priority)
}

/// Recomputes an API key's `Delegation` for an update by `principal`, and stores it in `change` if it differs. The
/// `Delegation` records the restrictions that apply to the key because of the role of the principal that granted its
/// models and priority.
pub(crate) fn update_delegation(
    admin: &Admin,
    principal: &AdminPrincipal,
    key: &Key,
    change: &mut KeyPatch,
) -> Result<(), AdminError> {
    let default_priority = Priority(admin.default_priority);
    let mut delegation = key.delegation;
    let is_admin = principal.role.is_admin();
    let changes_owner = change.user.is_some() || change.team.is_some();
    if change.models.is_some() {
        delegation.models_bounded = !is_admin;
    }
    if sets_priority(change) {
        // A value that the team limited until now must not come back with the new grant.
        let [priority, ceiling] = key.team_priorities();
        let priority = change.priority.or(change.tier.map(store::identity::Tier::priority)).unwrap_or(priority);
        change.priority = Some(priority);
        change.ceiling = change.ceiling.or(Some(ceiling.min(priority)));
        delegation.fallback_priority = (!is_admin).then_some(default_priority);
    }
    if is_admin {
        let confirms_rights = delegation.creator.is_none() && sets_priority(change);
        if changes_owner || confirms_rights {
            delegation.creator = Some(principal.role);
        }
        delegation.team_fixed &= change.team.is_none();
        if change.scopes.is_some_and(|scopes| scopes.allows(RouteGroup::Admin)) {
            delegation.role_limit = Some(principal.role).filter(|role| *role != Role::RootAdmin);
        }
    } else if changes_owner {
        principal.authorize(Action::ReissueKey(key, default_priority))?;
        delegation = delegation.restricted_to(principal.role, default_priority);
        change.team = Some(principal.restricted_to(change.team.flatten().or(key.caller.team()))?);
    }
    if delegation != key.delegation {
        change.delegation = Some(delegation);
        // The delegation was computed from this version.
        change.version = change.version.or(Some(key.version));
    }
    Ok(())
}

/// Lets `key` act as its user again if an admin or the user has received its new secret. Call this only after a
/// rotation that revoked all earlier secrets.
pub(crate) async fn mark_secret_private(admin: &Admin, principal: &AdminPrincipal, key: Key) -> Key {
    let user = principal.caller.as_ref().and_then(|caller| caller.mcp_user());
    let is_private = principal.role.is_admin() || user.is_some() && user == key.caller.user();
    if !key.delegation.is_secret_shared || !is_private {
        return key;
    }
    let delegation = Some(Delegation { is_secret_shared: false, ..key.delegation });
    let change = KeyPatch { delegation, version: Some(key.version), ..KeyPatch::default() };
    let updated = admin.identity.update_key(&KeyRef::Id(key.caller.key_id()), &change, &principal.actor).await;
    // The old secrets no longer work, so the response must deliver the new secret in any case.
    updated.unwrap_or_else(|error| {
        tracing::warn!(%error, "failed to give a rotated key the MCP access of its user; rotate the key again");
        key
    })
}

/// Before an API key is rotated, stores `delegation`, a stricter set of restrictions on the key, so that the recipient
/// of the new secret gains no extra rights. If `team` is set, the key is also assigned to that team. Does nothing if
/// the key already has this `delegation`.
pub(crate) async fn restrict_delegation(
    admin: &Admin,
    principal: &AdminPrincipal,
    key: &Key,
    delegation: Delegation,
    team: Option<TeamId>,
) -> Result<(), AdminError> {
    if delegation == key.delegation {
        return Ok(());
    }
    let change = KeyPatch {
        delegation: Some(delegation),
        team: team.map(Some),
        version: Some(key.version),
        ..KeyPatch::default()
    };
    admin.identity.update_key(&KeyRef::Id(key.caller.key_id()), &change, &principal.actor).await?;
    Ok(())
}
