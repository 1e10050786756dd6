//! The endpoint that synchronizes users, teams and API keys with another system.

use super::keys::KeySettings;
use super::teams::TeamSettings;
use super::users::{TAG, UserSettings};
use crate::models::config::ConfigOutcome;
use crate::models::settings_document::SettingsDocument;
use crate::{Endpoint, NoQuery, Patch, Row};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// `PUT /people` synchronizes users, teams and API keys with a spreadsheet or another gateway.
pub const SYNC: Endpoint<NoQuery, SyncRequest, SyncResult> = Endpoint::new(
    "put",
    "/people",
    TAG,
    "sync_users",
    "Sync users, teams and API keys from a spreadsheet or another gateway",
)
.description(
    "If any row is invalid, nothing is changed. The status is still 200, so check `done`. For a row with an `id`, only \
     the fields that changed in the source since the last sync are applied. A sync appears in the configuration history, \
     and can be rolled back.",
);

/// The users, teams and API keys to synchronize.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct SyncRequest {
    /// The name of the gateway that the data comes from, e.g. `litellm`. Omit this field if the data comes from a
    /// spreadsheet.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,
    /// The teams to create or update.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub teams: Vec<Row<SyncTeam>>,
    /// The users to create or update.
    #[serde(default)]
    pub users: Vec<Row<SyncUser>>,
    /// The API keys to create or update, which requires the `root_admin` role. The list is ignored unless `from`
    /// specifies a source gateway.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub keys: Vec<Row<SyncKey>>,
    /// The source gateway's `models`, `aliases`, `prices` and `profiles`, with the fields of `settings` in
    /// `PUT /config/settings`. They require `from` and `merge`, and are part of the same plan as the rows.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<crate::JsonObject>")]
    pub settings: Option<SettingsDocument>,
    /// Whether to revoke the `missing_keys`. It requires the `root_admin` role.
    #[serde(default, skip_serializing_if = "crate::is_false")]
    pub revoke_missing: bool,
    /// Whether to suspend existing users who have the `gateway_user` role and are not listed in `users`. If `from` is
    /// set, only users imported from that gateway are suspended.
    #[serde(default)]
    pub suspend_missing: bool,
    /// Whether to merge each row that has an `id` with the changes made in this gateway since the last sync. A field that
    /// the row no longer has is removed. A field that changed on both sides keeps its value and is listed in
    /// `conflicts`. It requires the `root_admin` role.
    #[serde(default, skip_serializing_if = "crate::is_false")]
    pub merge: bool,
    /// Whether to only report what the sync would change, without applying the changes.
    #[serde(default)]
    pub dry_run: bool,
}

/// A team from the system that is being synchronized. It is matched to an existing team by its ID in that system, or
/// else by name.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct SyncTeam {
    /// The team's ID in the source gateway.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    /// The team's name, which is required for a new team.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// The team's settings. In a sync, `parent` can be any other row of `teams`, by its name or its ID in the source
    /// gateway.
    #[serde(flatten)]
    pub settings: TeamSettings,
}

/// A user from the system that is being synchronized. The user is matched to an existing user by their ID in that
/// system, then by email address, and then by name.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct SyncUser {
    /// The user's ID in the source gateway.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    /// The user's name, which is required for a new user.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// The user's settings. In a sync, the `team` setting also accepts the team's ID in the source gateway.
    #[serde(flatten)]
    pub settings: UserSettings,
}

/// An API key from the source gateway. It is matched to an existing key by the hash of its secret. In a merge, a key
/// that was rotated in this gateway is matched by its `id`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct SyncKey {
    /// The key's ID in the source gateway.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    /// The key's name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// The time at which the key expires, which can be in the past, or `null` for a key that never expires.
    #[serde(default, skip_serializing_if = "Patch::is_keep")]
    pub expires_at: Patch<String>,
    /// The hashes of the key's secrets.
    #[serde(flatten)]
    pub secrets: SyncKeySecrets,
    /// The key's settings. In a sync, the `user` and `team` settings also accept IDs from the source gateway.
    #[serde(flatten)]
    pub settings: KeySettings,
}

/// The hashes of an imported key's secrets.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct SyncKeySecrets {
    /// The SHA-256 hash of the key's current secret, as 64 hexadecimal digits. A key without this hash cannot be
    /// imported.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sha256: Option<String>,
    /// The masked form of the secret that the source gateway displays, e.g. `sk-...abcd`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub shown: Option<String>,
    /// The API key's previous secrets that are still valid during the grace period of a rotation.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub earlier: Vec<PreviousSecret>,
}

/// A previous secret of a rotated key. The entry is ignored unless it has both `sha256` and `until`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(extend("additionalProperties" = true))]
pub struct PreviousSecret {
    /// The SHA-256 hash of the secret, as 64 hexadecimal digits.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sha256: Option<String>,
    /// The time at which the secret expires.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub until: Option<String>,
}

/// The result of a sync. If `done` is false, the counts describe what would have changed.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct SyncResult {
    /// Whether the changes were applied. It is false in a dry run, and if any row was rejected.
    pub done: bool,
    /// The number of created users, teams and keys.
    pub made: u64,
    /// The number of updated users, teams and keys.
    pub changed: u64,
    /// The number of suspended users.
    pub suspended: u64,
    /// The number of unchanged or skipped rows.
    pub same: u64,
    /// The number of rejected rows.
    pub refused: u64,
    /// The API keys that an earlier sync imported but that the source gateway no longer has. Only `revoke_missing`
    /// revokes them.
    pub missing_keys: Vec<MissingKey>,
    /// The rows of a merge with fields that changed in both gateways. In `changes`, `was` is the value that was kept,
    /// and `now` is the source's value. The list is omitted if it is empty.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub conflicts: Vec<SyncStep>,
    /// The rows that were skipped because their user, team or API key has been deleted or revoked in this gateway.
    pub skipped: Vec<SyncStep>,
    /// The outcome for each user, team or API key that the sync changed or rejected.
    pub steps: Vec<SyncStep>,
    /// The changes to models and aliases, if the request has `settings`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub models: Option<ConfigOutcome>,
    /// The configuration version to roll back to in order to undo the sync. It is omitted if nothing was changed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub previous_version: Option<u64>,
    /// The warnings about settings that are kept or may be a mistake.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
}

/// An imported API key that is no longer in the source.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct MissingKey {
    /// The key's ID in this gateway.
    pub id: String,
    /// The key's name.
    pub name: String,
}

/// The outcome of a sync for one user, team or API key.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct SyncStep {
    /// The type of object: `user`, `team` or `key`, or `model`, `alias`, `price` or `profile` for `settings`.
    pub kind: String,
    /// The zero-based index of the row in the request's `users`, `teams` or `keys` list. It is `null` for a user who is
    /// suspended for being missing from the request.
    pub at: Option<usize>,
    /// The object's name.
    pub name: String,
    /// The action that the sync took for the user, team or key: `make` (create), `change` (update), `suspend`, `same`
    /// (no change) or `refuse` (reject).
    pub did: String,
    /// The changed fields.
    pub changes: Vec<SyncChange>,
    /// The reason why the row was rejected or skipped, or `null` for any other outcome.
    pub why: Option<String>,
}

/// A field that a sync changes.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct SyncChange {
    /// The field's name.
    pub field: String,
    /// The field's value before the sync.
    pub was: Value,
    /// The field's value after the sync.
    pub now: Value,
}
