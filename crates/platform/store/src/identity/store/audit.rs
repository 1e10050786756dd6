//! The audit log. Each event is written in the same transaction as the change that it describes. No event contains a
//! secret.

use super::{Store, StoreError, commit};
use crate::audit_filter::AuditFilter;
use crate::db::DbTransaction;
use crate::db::sql::sql;
use crate::identity::key::parse_id;
use crate::identity::scopes::Role;
use base::clock::wall_us;
use ledger::model::{Scope, ScopeKind};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use std::fmt;

/// The number of events that one search examines at most, because the filters have no index.
const SEARCHED_EVENTS_MAX: u64 = 100_000;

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

    pub(super) fn role(&self) -> Option<Role> {
        self.role
    }

    pub(super) fn is_admin(&self) -> bool {
        self.role.is_some_and(Role::is_admin)
    }

    pub(super) fn is_team_lead(&self) -> bool {
        self.role == Some(Role::TeamLead)
    }

    /// Returns the role to record in the database for objects that this actor creates or changes. An actor without a
    /// role is recorded as `GatewayUser`.
    pub(super) fn stored_role(&self) -> Role {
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
pub(super) struct Target<'a> {
    pub(super) kind: &'static str,
    pub(super) id: &'a str,
    pub(super) name: &'a str,
}

/// Returns the audit event details `new` with an added `before` object, which holds the `old` values of the fields that
/// changed. Submitting `before` to the same admin route undoes the change.
pub(super) fn with_before(mut new: Value, old: &Value) -> Value {
    let other = |old: &Value, new: &Value| -> Map<String, Value> {
        let fields = old.as_object().into_iter().flatten().filter(|(name, previous)| new[*name] != **previous);
        fields.map(|(name, previous)| (name.clone(), previous.clone())).collect()
    };
    let mut before = other(old, &new);
    // Expiration is entered as a duration or a date, so the previous value cannot be submitted again with the same
    // meaning.
    before.remove("expires_at");
    if let Some(previous) = before.remove("suspended_at") {
        before.insert("suspended".to_owned(), (!previous.is_null()).into());
    }
    if before.remove("limits").is_some() {
        before.extend(other(&old["limits"], &new["limits"]));
    }
    if !before.is_empty() {
        new["before"] = before.into();
    }
    new
}

/// Writes an audit event in `tx`, the transaction that makes the change, so that both are committed together.
pub(super) async fn record_event(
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

async fn insert(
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

impl Store {
    /// Returns the sequence number of the last audit event, whether it concerns a key, a user, a team or anything else.
    pub(in crate::identity) async fn last_change_id(&self) -> Result<u64, StoreError> {
        let last = self.database.fetch_optional(sql("SELECT coalesce(max(id), 0) AS last FROM audit_events")).await?;
        last.map_or(Ok(0), |row| Ok(row.unsigned("last")?))
    }

    /// Writes an audit event for a change that was made outside the database.
    pub(in crate::identity) async fn record_audit(&self, event: &ExternalChange) -> Result<(), StoreError> {
        let mut tx = self.begin().await?;
        let target = Target { kind: event.target_kind, id: &event.target_name, name: &event.target_name };
        insert(&mut tx, &event.actor, &event.action, target, &event.detail).await?;
        commit(tx).await
    }

    /// Returns up to `limit` matching events with an ID below `before`, newest first, and the next `before` value.
    pub(in crate::identity) async fn audit_events(
        &self,
        filter: &AuditFilter,
        before: Option<u64>,
        limit: u64,
    ) -> Result<(Vec<AuditEvent>, Option<u64>), StoreError> {
        let mut end = before.unwrap_or(u64::MAX);
        let mut start = 0;
        if *filter != AuditFilter::default() {
            end = end.min(self.last_change_id().await? + 1);
            start = end.saturating_sub(SEARCHED_EVENTS_MAX);
        }
        // `replace` tests whether a text contains another, in both databases and without special characters.
        let query = sql("SELECT * FROM audit_events WHERE id >= $1 AND id < $2 AND at >= $3 AND at < $4 \
             AND action = coalesce($5, action) AND target_kind = coalesce($6, target_kind) \
             AND ($7 = '' OR replace(lower(actor), lower($7), '') <> lower(actor)) \
             AND ($8 = '' OR replace(lower(target_name), lower($8), '') <> lower(target_name) \
                  OR substr(target_id, length(target_id) - 31) IN ($9, $10, $11)) \
             ORDER BY id DESC LIMIT $12")
        .bind_all([start, end, filter.from_us.unwrap_or(0), filter.to_us.unwrap_or(u64::MAX)].map(Into::into))
        .bind_all([&filter.action, &filter.target_kind].map(|text| text.as_deref().into()))
        .bind_all([&filter.actor, &filter.target].map(|text| text.as_deref().unwrap_or_default().into()))
        .bind_all(filter.target_ids.map(|id| id.map(hex::encode).as_deref().into()))
        .bind(limit);
        let read = |row: &crate::db::sql::Row| -> Result<AuditEvent, StoreError> {
            Ok(AuditEvent {
                id: row.unsigned("id")?,
                at: row.unsigned("at")?,
                actor: row.text("actor")?,
                action: row.text("action")?,
                target_kind: row.text("target_kind")?,
                target_id: row.text("target_id")?,
                target_name: row.text("target_name")?,
                // Earlier releases stored URLs with their secrets.
                detail: gateway_config::redact::json(serde_json::from_str(&row.text("detail")?).unwrap_or_default()),
            })
        };
        let events = self.fetch_all(query).await?.iter().map(read).collect::<Result<Vec<_>, _>>()?;
        let last_of_full_page = events.last().filter(|_| events.len() as u64 == limit).map(|event| event.id);
        Ok((events, last_of_full_page.or((start > 1).then_some(start))))
    }
}
