//! The endpoints that export, replace and roll back all models and aliases as one document.

use crate::{Access, Endpoint, JsonObject, NoBody, NoQuery, Tag, is_false};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;

const TAG: Tag = Tag {
    name: "Configuration",
    description: "Export, replace and roll back all models and aliases that were created through the admin API.",
};

/// `GET /config`
pub const EXPORT: Endpoint<ExportConfigQuery, NoBody, ConfigExport> = Endpoint::new(
    "get",
    "/config",
    TAG,
    "export_config",
    "Export the models and aliases that were created through the admin API, without secrets",
)
.description("Without `omitted_keys`, the response is a valid body for `PUT /config`.");

/// `GET /config/history`
pub const HISTORY: Endpoint<NoQuery, NoBody, ConfigHistory> = Endpoint::new(
    "get",
    "/config/history",
    TAG,
    "list_config_versions",
    "List changes to models and aliases, newest first",
)
.description("The history contains at most 100 versions.");

/// `PUT /config`
pub const APPLY: Endpoint<NoQuery, ApplyConfigRequest, ConfigOutcome> = Endpoint::new(
    "put",
    "/config",
    TAG,
    "apply_config",
    "Replace all models and aliases that were created through the admin API in one transaction",
)
.access(Access::RootAdmin)
.description(
    "Models and aliases that the request omits are deleted. An omitted provider API key keeps its value if the \
     `base_url` is unchanged.",
);

/// `POST /config/rollback`
pub const ROLL_BACK: Endpoint<NoQuery, RollBackConfigRequest, ConfigOutcome> = Endpoint::new(
    "post",
    "/config/rollback",
    TAG,
    "roll_back_config",
    "Roll back models and aliases to an earlier version",
)
.access(Access::RootAdmin)
.description("The rollback creates a new version with the contents of the earlier version.");

/// The options for an export.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ExportConfigQuery {
    /// Whether the response should list the models and targets whose provider API key is omitted from the export. A key
    /// that is given as a `secret:NAME` reference is exported as that reference and is not listed.
    #[serde(default, skip_serializing_if = "is_false")]
    pub omitted_keys: bool,
}

/// The complete set of models and aliases to store.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ApplyConfigRequest {
    /// The settings of each model, by model name. The settings have the same names as in a `[provider.local.NAME]`
    /// table of the configuration file. Add `"over_file": true` to a model's settings to override a model in the file.
    #[serde(default, skip_serializing_if = "JsonObject::is_empty")]
    pub models: JsonObject,
    /// The aliases, as a map from each alias to the name of the model that it points to.
    #[serde(default, skip_serializing_if = "JsonObject::is_empty")]
    pub aliases: JsonObject,
    /// Whether to report the changes without applying them.
    #[serde(default, skip_serializing_if = "is_false")]
    pub dry_run: bool,
    /// The `version` of the models and aliases that you last read. If you set it, the request fails with status 412 if
    /// they have changed since that version.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<u64>,
}

/// A request to roll the models and aliases back to an earlier version.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RollBackConfigRequest {
    /// The number of the earlier version to restore (required).
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(max = u64::MAX))]
    pub to: Option<u64>,
    /// Whether to report the changes without applying them.
    #[serde(default, skip_serializing_if = "is_false")]
    pub dry_run: bool,
}

/// The models and aliases that were created through the admin API.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ConfigExport {
    /// The version, which increases with each change to a model or an alias.
    pub version: u64,
    /// The settings of each model, by model name. The settings have the same names as in a `[provider.local.NAME]`
    /// table of the configuration file. Provider API keys are omitted, and credentials in URLs are redacted.
    pub models: BTreeMap<String, JsonObject>,
    /// The aliases, as a map from each alias to the name of the model that it points to.
    pub aliases: BTreeMap<String, String>,
    /// The models and targets whose provider API key is omitted from the export, as `MODEL` or `MODEL@TARGET`. The list
    /// is present only if you set the `omitted_keys` query parameter.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub omitted_keys: Option<Vec<String>>,
}

/// The recent changes to models and aliases.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ConfigHistory {
    /// The versions, newest first.
    pub history: Vec<ConfigVersion>,
}

/// One version of the models and aliases.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ConfigVersion {
    /// The version number.
    pub version: u64,
    /// The time at which the version was created, in RFC 3339 format.
    pub at: String,
    /// The administrator who created the version.
    pub by: String,
    /// The differences from the previous version.
    pub changes: Vec<ConfigChange>,
}

/// The result of replacing or rolling back the models and aliases.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ConfigOutcome {
    /// The version that is now in effect.
    pub version: u64,
    /// Whether the changes were only reported and not applied.
    pub dry_run: bool,
    /// The changes to models, followed by the changes to aliases.
    pub changes: Vec<ConfigChange>,
    /// The warnings about settings that still refer to a deleted model, target or alias.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
}

/// A change to one model or one alias.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ConfigChange {
    /// The name of the model, if a model changed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub model: Option<String>,
    /// The name of the alias, if an alias changed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub alias: Option<String>,
    /// The value before the change: a model's settings, or the name of the model that an alias pointed to. It is `null`
    /// if the model or alias was created.
    #[schemars(extend("type" = ["object", "string", "null"]))]
    pub before: Value,
    /// The value after the change: a model's settings, or the name of the model that an alias points to. It is `null`
    /// if the model or alias was deleted.
    #[schemars(extend("type" = ["object", "string", "null"]))]
    pub after: Value,
    /// Whether the change affects only a secret of the model, such as its provider API key, and is therefore not
    /// visible in `before` and `after`. It is omitted for an alias.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub other_key: Option<bool>,
}
