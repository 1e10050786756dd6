//! The endpoints that rotate provider API keys.

use crate::{Access, Endpoint, NoBody, NoQuery, Tag, is_false};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::fmt;

const TAG: Tag = Tag {
    name: "Provider API keys",
    description: "Rotate the API keys of targets (provider endpoints) without a restart. No response contains a key.",
};

/// `GET /target-keys`
pub const LIST: Endpoint<NoQuery, NoBody, TargetKeyList> = Endpoint::new(
    "get",
    "/target-keys",
    TAG,
    "list_target_keys",
    "List provider API key overrides and their status on each node",
);

/// `PUT /target-keys/{target}`
pub const SET: Endpoint<NoQuery, SetTargetKeyRequest, TargetKeyOutcome> = Endpoint::new(
    "put",
    "/target-keys/{*target}",
    TAG,
    "set_target_key",
    "Replace a target's provider API key on all nodes",
)
.access(Access::RootAdmin)
.description(
    "Use `MODEL@TARGET` if several targets have the same name. The gateway first tests the new key. For one hour, it \
     uses the previous key if the provider rejects the new key.",
);

/// `DELETE /target-keys/{target}`
pub const UNSET: Endpoint<TargetKeyOptions, NoBody, TargetKeyOutcome> = Endpoint::new(
    "delete",
    "/target-keys/{*target}",
    TAG,
    "unset_target_key",
    "Revert to the provider API key in the configuration file",
)
.access(Access::RootAdmin);

/// The options for changing a provider API key.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct TargetKeyOptions {
    /// Whether to change the provider API key only for the target in the request path. By default, the key also changes
    /// for all other targets that use the same key at the same provider.
    #[serde(default, skip_serializing_if = "is_false")]
    pub only: bool,
    /// Whether to skip testing the key with the provider.
    #[serde(default, skip_serializing_if = "is_false")]
    pub untested: bool,
}

/// A new provider API key.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct SetTargetKeyRequest {
    /// The new provider API key (required).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// The options for the change.
    #[serde(flatten)]
    pub options: TargetKeyOptions,
}

/// Formats the request without the provider API key, so that the key cannot appear in logs.
impl fmt::Debug for SetTargetKeyRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SetTargetKeyRequest").field("options", &self.options).finish_non_exhaustive()
    }
}

/// The targets whose provider API key was replaced through the admin API.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct TargetKeyList {
    /// The targets, sorted by model and name.
    pub target_keys: Vec<TargetKey>,
}

/// The result of changing a provider API key.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct TargetKeyOutcome {
    /// Whether the provider accepted the key in a test.
    pub tested: bool,
    /// The reason why the key was not tested with the provider. It is omitted if the key was tested.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub untested_because: Option<String>,
    /// The targets that now use the key.
    pub target_keys: Vec<TargetKey>,
}

/// The status of a provider API key that was changed through the admin API.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct TargetKey {
    /// The model that the target belongs to.
    pub pool: String,
    /// The name of the target.
    pub target: String,
    /// The origin of the key that is in use: `command` if it was set through the admin API, or `configuration` if the
    /// target was reverted to the key in the configuration file.
    pub source: String,
    /// The time of the change, in RFC 3339 format.
    pub set_at: String,
    /// The administrator who made the change.
    pub by: String,
    /// The time until which the gateway falls back to the previous provider API key if the provider rejects the new
    /// key, in RFC 3339 format.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fallback_until: Option<String>,
    /// The status of the key on each node.
    pub nodes: Vec<TargetKeyNode>,
}

/// The status of a provider API key on one node.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct TargetKeyNode {
    /// The ID of the node.
    pub id: u64,
    /// Whether the node is using the new provider API key for its requests to the target.
    pub has_it: bool,
    /// The reason why the node is not using the new provider API key. It is omitted if `has_it` is true.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub why: Option<String>,
}
