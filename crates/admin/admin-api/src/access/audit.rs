//! The endpoint that lists the audit log.

use crate::{Endpoint, NoBody, Tag};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

const TAG: Tag = Tag { name: "Audit log", description: "See who changed what, and when." };

/// `GET /audit`
pub const LIST: Endpoint<ListAuditQuery, NoBody, AuditLog> =
    Endpoint::new("get", "/audit", TAG, "list_audit_entries", "List audit log entries, newest first");

/// The pagination parameters for listing the audit log.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ListAuditQuery {
    /// The pagination cursor. Pass the `next` value of the previous page to get older entries.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(max = i64::MAX))]
    pub before: Option<u64>,
}

/// One page of the audit log.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct AuditLog {
    /// The entries, newest first.
    pub events: Vec<AuditEntry>,
    /// The `before` value for the next page, or `null` on the last page.
    pub next: Option<u64>,
}

/// A change in the audit log.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct AuditEntry {
    /// The entry's sequence number.
    pub id: u64,
    /// The time of the change, in RFC 3339 format.
    pub at: String,
    /// The user or credential that made the change.
    pub actor: String,
    /// The action, e.g. `key.create`.
    pub action: String,
    /// The type of the changed object, e.g. `key`, `user`, `team`, `price` or `quota`.
    pub target_kind: String,
    /// The ID of the changed object.
    pub target_id: String,
    /// The name of the changed object, or its type and ID, e.g. `key:ID`.
    pub target_name: String,
    /// The display name of the changed key, user or team. It is included only if `target_name` has the form `key:ID`
    /// instead of a name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// The values that were set, which depend on the action.
    pub detail: Value,
}
