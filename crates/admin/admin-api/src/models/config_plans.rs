//! The endpoints that export, apply and roll back all settings of a cluster.

use super::config::ConfigOutcome;
use super::settings_document::SettingsDocument;
use crate::{Access, Endpoint, JsonObject, NoBody, NoQuery, Tag, is_false};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

const TAG: Tag = Tag {
    name: "Configuration as code",
    description: "Export, apply and roll back all settings of the cluster as one document.",
};

/// `GET /config/settings`
pub const EXPORT: Endpoint<ExportSettingsQuery, NoBody, SettingsExport> =
    Endpoint::new("get", "/config/settings", TAG, "export_settings", "Export all settings, without secrets");

/// `POST /config/settings/diff`
pub const DIFF: Endpoint<NoQuery, DiffSettingsRequest, PlanOutcome> = Endpoint::new(
    "post",
    "/config/settings/diff",
    TAG,
    "diff_settings",
    "Compare a settings document with the cluster, without changing anything",
)
.access(Access::AdminOrAuditor);

/// `PUT /config/settings`
pub const APPLY: Endpoint<NoQuery, ApplySettingsRequest, PlanOutcome> = Endpoint::new(
    "put",
    "/config/settings",
    TAG,
    "apply_settings",
    "Apply a settings document",
)
.access(Access::RootAdmin)
.description(
    "The gateway stores the planned changes, and then either completes or undoes all of them, even if the client \
         disconnects or the node fails. Only one plan can run at a time.",
);

/// `POST /config/settings/rollback`
pub const ROLL_BACK: Endpoint<NoQuery, RollBackSettingsRequest, PlanOutcome> = Endpoint::new(
    "post",
    "/config/settings/rollback",
    TAG,
    "roll_back_settings",
    "Undo the applies and model changes since a version",
)
.access(Access::RootAdmin)
.description("A rollback never restores a revoked API key or a forgotten user.");

/// `GET /config/plans`
pub const LIST: Endpoint<NoQuery, NoBody, PlanList> =
    Endpoint::new("get", "/config/plans", TAG, "list_config_plans", "List the last 100 plans");

/// The options of an export.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ExportSettingsQuery {
    /// Whether to include all personal API keys, and all users who come from SSO or SCIM.
    #[serde(default, skip_serializing_if = "is_false")]
    pub people: bool,
}

/// A settings document to compare with the cluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct DiffSettingsRequest {
    /// The settings that the cluster should have.
    pub settings: SettingsDocument,
    /// Whether to include the deletions of an apply with `prune`.
    #[serde(default, skip_serializing_if = "is_false")]
    pub prune: bool,
}

/// All settings of a cluster, and what the export omits.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct SettingsExport {
    /// The configuration version, which increases with each apply and each change to a model or an alias.
    pub version: u64,
    /// The settings, with the same fields as `settings` in `PUT /config/settings`.
    #[schemars(with = "JsonObject")]
    pub settings: SettingsDocument,
    /// The models and targets whose provider API key is omitted, as `MODEL` or `MODEL@TARGET`.
    pub omitted_keys: Vec<String>,
    /// Descriptions of the secrets and the runtime state that an export never contains.
    pub not_included: Vec<String>,
}

/// A settings document to apply.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ApplySettingsRequest {
    /// The settings that the cluster should have.
    pub settings: SettingsDocument,
    /// Whether to delete the entries that the document's `owner` has applied before, and that the document omits.
    #[serde(default, skip_serializing_if = "is_false")]
    pub prune: bool,
    /// Whether `prune` can delete the models of a document that no longer has any.
    #[serde(default, skip_serializing_if = "is_false")]
    pub delete_all_models: bool,
    /// Whether to report the changes without applying them.
    #[serde(default, skip_serializing_if = "is_false")]
    pub dry_run: bool,
    /// The `digest` from a dry run of the same request. The request fails with status 412 if the plan has changed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub digest: Option<String>,
    /// The `reviewed_version` of a diff. The request fails with status 412 if the document, the configuration version
    /// or an object that the plan changes is no longer the same.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub if_version: Option<String>,
}

/// The version to return to.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RollBackSettingsRequest {
    /// The configuration version to restore. If omitted, only the most recent apply or sync is undone, and later edits are
    /// kept.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(max = u64::MAX))]
    pub to: Option<u64>,
    /// Whether to report the changes without applying them.
    #[serde(default, skip_serializing_if = "is_false")]
    pub dry_run: bool,
    /// The `digest` from a dry run of the same request. The request fails with status 412 if the plan has changed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub digest: Option<String>,
}

/// The changes that an apply or a rollback made, or would make.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct PlanOutcome {
    /// The version, and the changes to models and aliases.
    #[serde(flatten)]
    pub models: ConfigOutcome,
    /// The changes to all other settings, in the order in which they are made.
    pub settings: Vec<SettingChange>,
    /// The configuration version before the changes. Roll back to it to undo them.
    pub previous_version: u64,
    /// A digest of the objects that the plan changes, and of their current settings.
    pub digest: String,
    /// The value for `if_version` that applies exactly this plan.
    pub reviewed_version: String,
    /// The differences that the plan leaves: overridden limits, replaced credentials, and admins that no file manages.
    pub drift: Vec<String>,
    /// The API keys that the plan creates. Their secrets are never shown, so rotate each key to get a secret.
    pub created_keys: Vec<String>,
    /// The guardrails that cannot be created, because the document omits their word lists.
    pub missing_word_lists: Vec<String>,
    /// The warnings about settings that are skipped or may be a mistake.
    pub notes: Vec<String>,
}

/// A change to one entry of a settings document.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct SettingChange {
    /// The section, e.g. `teams`.
    pub section: String,
    /// The name of the entry.
    pub name: String,
    /// The entry before the change, or `null` if the change creates it.
    pub before: Option<JsonObject>,
    /// The entry after the change, or `null` if the change deletes it.
    pub after: Option<JsonObject>,
    /// The settings that change although their redacted values are equal, e.g. `words`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub changed_secrets: Vec<String>,
}

/// The recent applies, syncs, imports and rollbacks.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct PlanList {
    /// The plans, newest first.
    pub plans: Vec<PlanSummary>,
}

/// One apply, sync, import or rollback.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct PlanSummary {
    /// The type of the plan: `apply`, `sync` (a spreadsheet), `import` (another gateway) or `rollback`.
    pub kind: String,
    /// The status: `applying`, `finishing` or `undoing` while the plan runs, and then `applied` or `undone`.
    pub status: String,
    /// The time at which the plan started, in RFC 3339 format.
    pub at: String,
    /// The configuration version before the plan.
    pub previous_version: u64,
    /// The number of planned changes in each section, without models and aliases.
    pub changes: BTreeMap<String, u64>,
}
