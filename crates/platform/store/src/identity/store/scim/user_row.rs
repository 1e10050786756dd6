//! Reads and writes the fields of a gateway user that a directory controls.
//!
//! An admin's update validates the whole user. It would reject the deactivation of a user whose team was deleted.

use crate::audit::{self, Actor, Target};
use crate::db::DbTransaction;
use crate::db::sql::sql;
use crate::error::StoreError;
use crate::identity::store::{outbox, owners};
use crate::role::Role;
use base::clock::wall_us;
use ledger::model::{ScopeKind, UserId};
use serde_json::json;
use tenants::owner::Owner;

/// Locks and returns a user who has not been deleted.
pub(super) async fn lock(tx: &mut DbTransaction, user: UserId) -> Result<Owner, StoreError> {
    if tx.run(sql("UPDATE users SET name = name WHERE id = $1 AND disabled_at IS NULL").bind(user)).await? == 0 {
        return Err(StoreError::NotFound("user"));
    }
    owners::load(tx, ScopeKind::User, user.0).await
}

/// Stores and audits the differences between a locked user's `old` and `new` state.
pub(super) async fn save(tx: &mut DbTransaction, actor: &Actor, old: &Owner, new: &Owner) -> Result<(), StoreError> {
    if old == new {
        return Ok(());
    }
    let update = sql("UPDATE users SET email = $2, email_set_by = $3, suspended_at = $4, admin_settings = $5, \
                      updated_at = $6 WHERE id = $1")
    .bind(new.scope.id)
    .bind(new.email.as_deref())
    .bind(new.email_set_by.map(Role::as_str))
    .bind(new.suspended_at)
    .bind(new.admin_settings.encode().as_str())
    .bind(wall_us());
    tx.run(update).await?;
    outbox::increment_version(tx, new.scope).await?;
    let fields = |user: &Owner| {
        let team = user.team.map(hex::encode);
        json!({ "email": user.email, "role": user.role.as_str(), "team": team, "suspended_at": user.suspended_at })
    };
    let target = Target { kind: "user", id: &hex::encode(new.scope.id), name: &new.name };
    let detail = audit::with_before(fields(new), &fields(old));
    audit::record_event(tx, actor, "user.update", target, &detail).await
}
