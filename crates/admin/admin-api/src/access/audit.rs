//! The endpoint that lists the audit log.

use crate::{Endpoint, NoBody, Tag, is_false};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;

const TAG: Tag = Tag { name: "Audit log", description: "See who changed what, and when." };

/// `GET /audit`
pub const LIST: Endpoint<ListAuditQuery, NoBody, AuditLog> =
    Endpoint::new("get", "/audit", TAG, "list_audit_entries", "List audit log entries, newest first").description(
        "A request with filters searches 100,000 entries at a time, so a page can be short or empty. Continue until \
         `next` is `null`.",
    );

/// The filters and pagination parameters for the audit log. An entry must match all filters that are set.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ListAuditQuery {
    /// The pagination cursor. Pass the `next` value of the previous page to get older entries.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(max = i64::MAX))]
    pub before: Option<u64>,
    /// The maximum number of entries to return, which defaults to 500.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 500))]
    pub limit: Option<u64>,
    /// Text in the name of the actor. The comparison ignores case.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub actor: Option<String>,
    /// The action, e.g. `key.create`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub action: Option<String>,
    /// The type of the changed object, e.g. `key`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub target_kind: Option<String>,
    /// Text in the name of the changed object. The full name or the ID of a key, user or team also finds the changes to
    /// its limits, and the changes under its earlier names.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub target: Option<String>,
    /// The start of the time range, e.g. `yesterday at 14:10`, `2h ago` or `2026-12-24T14:10:00Z`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,
    /// The exclusive end of the time range.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub to: Option<String>,
    /// Whether to include `names` in each entry.
    #[serde(default, skip_serializing_if = "is_false")]
    pub names: bool,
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
    /// The current names of the users and teams that `detail` refers to, by ID. They are included only on request.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub names: BTreeMap<String, String>,
}
