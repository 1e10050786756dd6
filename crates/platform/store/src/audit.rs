//! The audit log. Each event is written in the same transaction as the change that it describes. No event contains a
//! secret.

pub(crate) use tenants::change::with_before;

use crate::db::DbTransaction;
use crate::db::sql::sql;
use crate::error::StoreError;
use crate::format::parse_id;
use crate::role::Role;
use base::clock::wall_us;
use ledger::model::{Scope, ScopeKind};
use serde::{Deserialize, Serialize};
use std::fmt;

/// The user, admin key holder or node that makes a change, as recorded in the audit log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Actor {
    /// The name in the audit log.
    name: String,
    /// The role with which the actor makes the change. `None` for changes that the gateway makes itself.
    role: Option<Role>,
}

impl Actor {
    /// Returns the actor for changes that are made with the admin key from the configuration.
    pub fn root() -> Self {
        Self { name: "admin key".to_owned(), role: Some(Role::RootAdmin) }
    }

    /// Returns the actor for changes that the gateway node makes automatically.
    pub fn node() -> Self {
        Self { name: "node".to_owned(), role: None }
    }

    /// Returns an actor without a role, shown as `name (key_prefix)` in the audit log. It is used for automatic changes
    /// that are triggered by an API request or a sign-in.
    pub fn user(name: &str, key_prefix: &str) -> Self {
        Self { name: format!("{name} ({key_prefix})"), role: None }
    }

    /// Returns this actor with its role set to `role`.
    #[must_use]
    pub fn with_role(self, role: Role) -> Self {
        Self { role: Some(role), ..self }
    }

    pub(crate) fn role(&self) -> Option<Role> {
        self.role
    }

    pub(crate) fn is_admin(&self) -> bool {
        self.role.is_some_and(Role::is_admin)
    }

    pub(crate) fn is_team_lead(&self) -> bool {
        self.role == Some(Role::TeamLead)
    }

    /// Returns the role to record in the database for objects that this actor creates or changes. An actor without a
    /// role is recorded as `GatewayUser`.
    pub(crate) fn stored_role(&self) -> Role {
        self.role.unwrap_or(Role::GatewayUser)
    }
}

impl fmt::Display for Actor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }
}

/// An entry in the audit log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditEvent {
    /// The event's sequence number.
    pub id: u64,
    /// The time of the change, in wall-clock microseconds.
    pub at: u64,
    /// The name of the actor that made the change.
    pub actor: String,
    /// The action, e.g. `key.create`.
    pub action: String,
    /// The type of the changed object, e.g. `key`, `user`, `team`, `price`, `quota`, `pool` or `cluster`.
    pub target_kind: String,
    /// The ID of the changed object.
    pub target_id: String,
    /// The name of the changed object.
    pub target_name: String,
    /// The values that were set, as JSON.
    pub detail: serde_json::Value,
}

/// The object that an audit event is about, such as a key or a team.
pub(crate) struct Target<'a> {
    pub(crate) kind: &'static str,
    pub(crate) id: &'a str,
    pub(crate) name: &'a str,
}

/// Writes an audit event in `tx`, the transaction that makes the change, so that both are committed together.
pub(crate) async fn record_event(
    tx: &mut DbTransaction,
    actor: &Actor,
    action: &str,
    target: Target<'_>,
    detail: &serde_json::Value,
) -> Result<(), StoreError> {
    let id = target.id;
    // Never log the names of end users, because they could not be erased from logs later.
    let is_named = parse_id(id).is_some_and(|id| Scope { kind: ScopeKind::User, id }.is_end_user());
    let name = if is_named { "" } else { target.name };
    insert(tx, actor, action, target, detail).await?;
    tracing::info!(%actor, action, target_id = id, target_name = name, "changed");
    Ok(())
}

pub(crate) async fn insert(
    tx: &mut DbTransaction,
    actor: &Actor,
    action: &str,
    target: Target<'_>,
    detail: &serde_json::Value,
) -> Result<(), StoreError> {
    let insert = sql("INSERT INTO audit_events (at, actor, action, target_kind, target_id, target_name, detail) \
                      VALUES ($1, $2, $3, $4, $5, $6, $7)")
    .bind(wall_us())
    .bind(actor.name.as_str())
    .bind(action)
    .bind(target.kind)
    .bind(target.id)
    .bind(target.name)
    .bind(gateway_config::redact::json(detail.clone()).to_string().as_str());
    tx.run(insert).await?;
    Ok(())
}

/// An audit log entry for a change that was made to the ledger or the cluster rather than to the database.
#[derive(Clone, Debug)]
pub struct ExternalChange {
    /// The actor that made the change.
    pub actor: Actor,
    /// The action, e.g. `quota.set`.
    pub action: String,
    /// The type of the changed object.
    pub target_kind: &'static str,
    /// The name of the changed object.
    pub target_name: String,
    /// The details of the change.
    pub detail: serde_json::Value,
}
