//! Decides which invitations are valid, and deletes the others so that undoing a change does not revive a link.

use crate::db::DbTransaction;
use crate::db::sql::dynamic_sql;
use crate::error::StoreError;
use crate::team_tree::with_subteams_sql;
use base::clock::HOUR_US;
use ledger::model::{KeyId, Scope, ScopeKind};

/// The time within which an invitation must be accepted.
pub(super) const LINK_US: u64 = 7 * 24 * HOUR_US;

/// Joins each invitation `i` with its user `u` and its inviter `v`.
pub(super) const INVITATIONS: &str =
    "invitations AS i JOIN users AS u ON u.id = i.user_id LEFT JOIN users AS v ON v.id = i.inviter_id";

/// The condition on [`INVITATIONS`] under which a link can be accepted, apart from its expiry. A link is void once the
/// role of the user or of the inviter has changed. A lead's link is also void once the user is outside the lead's teams,
/// or has a credential that the lead could not have created.
pub(super) const IS_VALID: &str = "u.disabled_at IS NULL AND u.role = i.role \
    AND (i.inviter_id IS NULL OR v.disabled_at IS NULL AND v.suspended_at IS NULL AND v.role = i.inviter_role) \
    AND (i.inviter_role <> 'team_lead' OR u.sign_in IS NULL AND (v.team_id = u.team_id \
    OR v.team_id IN (SELECT ancestor_id FROM team_ancestors WHERE team_id = u.team_id AND ended_at IS NULL)) \
    AND NOT EXISTS (SELECT 1 FROM api_keys WHERE user_id = u.id AND coalesce(creator_role, '') <> 'team_lead'))";

/// Deletes the invitations that a change of the user or team `changed` has made void.
pub(super) async fn delete_void(tx: &mut DbTransaction, changed: Scope) -> Result<(), StoreError> {
    let affected = match changed.kind {
        ScopeKind::User => "(i.user_id = $1 OR i.inviter_id = $1)".to_owned(),
        ScopeKind::Team => format!("u.team_id IN ({})", with_subteams_sql("$1")),
        ScopeKind::Key | ScopeKind::Session => return Ok(()),
    };
    let void = format!("SELECT i.user_id FROM {INVITATIONS} WHERE {affected} AND ({IS_VALID}) IS NOT TRUE");
    tx.run(dynamic_sql(format!("DELETE FROM invitations WHERE user_id IN ({void})")).bind(changed.id)).await?;
    Ok(())
}

/// Deletes the invitations that the revoked `key` could have created. An invitation stores only the key's user.
pub(super) async fn delete_from_key(tx: &mut DbTransaction, key: KeyId) -> Result<(), StoreError> {
    let of_key = "FROM api_keys WHERE id = $1 AND scopes LIKE '%admin%'";
    let delete = format!(
        "DELETE FROM invitations WHERE inviter_id = (SELECT user_id {of_key}) \
         AND expires_at - $2 >= (SELECT created_at {of_key})"
    );
    tx.run(dynamic_sql(delete).bind(key).bind(LINK_US)).await?;
    Ok(())
}
