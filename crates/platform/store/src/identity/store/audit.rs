//! Who changed what: one row in the transaction of the change itself. No row holds a secret.

use super::{PAGE, Store, StoreError, commit};
use crate::db::Change;
use crate::db::sql::sql;
use crate::identity::key::parse_id;
use crate::identity::scopes::Role;
use base::clock::wall_us;
use ledger::model::{Scope, ScopeKind};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use std::fmt;

/// The author of a change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Actor {
    /// The name in the audit log.
    name: String,
    /// The role that the actor uses. The gateway's own changes have none.
    role: Option<Role>,
}

impl Actor {
    /// The holder of the configured admin key.
    pub fn root() -> Self {
        Self { name: "admin key".to_owned(), role: Some(Role::RootAdmin) }
    }

    /// The node itself.
    pub fn node() -> Self {
        Self { name: "node".to_owned(), role: None }
    }

    /// Returns an actor for a change that the gateway makes because of a key's request or a sign-in.
    pub fn user(name: &str, key_prefix: &str) -> Self {
        Self { name: format!("{name} ({key_prefix})"), role: None }
    }

    /// Returns the actor with the role that it uses.
    #[must_use]
    pub fn with_role(self, role: Role) -> Self {
        Self { role: Some(role), ..self }
    }

    pub(super) fn role(&self) -> Option<Role> {
        self.role
    }

    pub(super) fn is_admin(&self) -> bool {
        self.role.is_some_and(Role::is_admin)
    }

    pub(super) fn is_lead(&self) -> bool {
        self.role == Some(Role::TeamLead)
    }

    /// Returns the role that is stored as the origin of the actor's changes.
    pub(super) fn stored_role(&self) -> Role {
        self.role.unwrap_or(Role::GatewayUser)
    }
}

impl fmt::Display for Actor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }
}

/// A change that was made.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditEvent {
    /// Its number, in the order of changes.
    pub id: u64,
    /// When, in microseconds of the wall clock.
    pub at: u64,
    /// Who.
    pub actor: String,
    /// What was done, as `key.create`.
    pub action: String,
    /// `key`, `user`, `team`, `price`, `quota`, `pool`, `cluster` and so on.
    pub target_kind: String,
    /// Its id.
    pub target_id: String,
    /// Its name.
    pub target_name: String,
    /// What was set, as JSON.
    pub detail: serde_json::Value,
}

/// What a change was made to.
pub(super) struct Target<'a> {
    pub(super) kind: &'static str,
    pub(super) id: &'a str,
    pub(super) name: &'a str,
}

/// A change with its way back: what the same route takes to undo it, the fields that are another now.
pub(super) fn with_before(mut new: Value, old: &Value) -> Value {
    let other = |old: &Value, new: &Value| -> Map<String, Value> {
        let fields = old.as_object().into_iter().flatten().filter(|(name, was)| new[*name] != **was);
        fields.map(|(name, was)| (name.clone(), was.clone())).collect()
    };
    let mut before = other(old, &new);
    // Days are typed as spans or dates, and are no more what they were.
    before.remove("expires_at");
    if let Some(was) = before.remove("suspended_at") {
        before.insert("suspended".to_owned(), (!was.is_null()).into());
    }
    if before.remove("limits").is_some() {
        before.extend(other(&old["limits"], &new["limits"]));
    }
    if !before.is_empty() {
        new["before"] = before.into();
    }
    new
}

/// Notes a change beside it.
pub(super) async fn note(
    change: &mut Change,
    actor: &Actor,
    action: &str,
    target: Target<'_>,
    detail: &serde_json::Value,
) -> Result<(), StoreError> {
    let id = target.id;
    // People behind a key stand in no log by their names: nobody could take them out again.
    let is_named = parse_id(id).is_some_and(|id| Scope { kind: ScopeKind::User, id }.is_named_person());
    let name = if is_named { "" } else { target.name };
    insert(change, actor, action, target, detail).await?;
    tracing::info!(%actor, action, target_id = id, target_name = name, "changed");
    Ok(())
}

async fn insert(
    change: &mut Change,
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
    .bind(crate::redact::json(detail.clone()).to_string().as_str());
    change.run(insert).await?;
    Ok(())
}

/// A change that was made elsewhere than in the database: in the ledger, or in the group.
#[derive(Clone, Debug)]
pub struct OutsideChange {
    /// Who did it.
    pub actor: Actor,
    /// What was done: `quota.set`.
    pub action: String,
    /// What kind of thing it was done to.
    pub target_kind: &'static str,
    /// The name of that.
    pub target_name: String,
    /// What changed.
    pub detail: serde_json::Value,
}

impl Store {
    /// The number of the last change of a key, a user or a team, or of anything else that is noted here.
    pub(in crate::identity) async fn last_change(&self) -> Result<u64, StoreError> {
        let last = self.database.first(sql("SELECT coalesce(max(id), 0) AS last FROM audit_events")).await?;
        last.map_or(Ok(0), |row| Ok(row.whole("last")?))
    }

    /// Notes a change that was made elsewhere.
    pub(in crate::identity) async fn note(&self, event: &OutsideChange) -> Result<(), StoreError> {
        let mut change = self.begin().await?;
        let target = Target { kind: event.target_kind, id: &event.target_name, name: &event.target_name };
        insert(&mut change, &event.actor, &event.action, target, &event.detail).await?;
        commit(change).await
    }

    /// One page of changes, the latest first, those before `before` only.
    pub(in crate::identity) async fn audit(&self, before: Option<u64>) -> Result<Vec<AuditEvent>, StoreError> {
        let query = sql("SELECT * FROM audit_events WHERE id < $1 ORDER BY id DESC LIMIT $2")
            .bind(before.unwrap_or(u64::MAX))
            .bind(u64::from(PAGE));
        let read = |row: &crate::db::sql::Row| -> Result<AuditEvent, StoreError> {
            Ok(AuditEvent {
                id: row.whole("id")?,
                at: row.whole("at")?,
                actor: row.text("actor")?,
                action: row.text("action")?,
                target_kind: row.text("target_kind")?,
                target_id: row.text("target_id")?,
                target_name: row.text("target_name")?,
                // Earlier releases stored URLs with their secrets.
                detail: crate::redact::json(serde_json::from_str(&row.text("detail")?).unwrap_or_default()),
            })
        };
        self.all(query).await?.iter().map(read).collect()
    }
}
