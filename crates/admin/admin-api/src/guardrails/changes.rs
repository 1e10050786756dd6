//! The endpoints that change guardrails and their shared settings.

use super::TAG;
use super::rules::GuardrailList;
use crate::{Endpoint, NoBody, NoQuery, Patch};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `PUT /firewall/rules/{rule}`
pub const SET: Endpoint<NoQuery, SetGuardrailRequest, GuardrailList> = Endpoint::new(
    "put",
    "/firewall/rules/{rule}",
    TAG,
    "set_guardrail",
    "Create or update a guardrail (omitted fields stay unchanged)",
)
.description(
    "The name `all` sets the mode of every guardrail. Only a `root_admin` can configure an external guardrail.",
);

/// `DELETE /firewall/rules/{rule}`
pub const DELETE: Endpoint<NoQuery, NoBody, GuardrailList> = Endpoint::new(
    "delete",
    "/firewall/rules/{rule}",
    TAG,
    "delete_guardrail",
    "Delete a custom guardrail, or reset a built-in one",
)
.description("The name `all` deletes all custom guardrails, and resets the built-in ones and the shared settings.");

/// `PUT /firewall/settings`
pub const UPDATE_SETTINGS: Endpoint<NoQuery, UpdateGuardrailSettingsRequest, GuardrailList> = Endpoint::new(
    "put",
    "/firewall/settings",
    TAG,
    "update_guardrail_settings",
    "Update the settings that apply to all guardrails",
);

/// `POST /firewall/undo`
pub const UNDO: Endpoint<NoQuery, UndoGuardrailChangeRequest, GuardrailList> =
    Endpoint::new("post", "/firewall/undo", TAG, "undo_guardrail_change", "Undo the last guardrail change")
        .description("A second undo applies the change again.");

/// A change to one guardrail.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct SetGuardrailRequest {
    /// The version of the guardrail configuration that you last read. If you set it, the request fails if the
    /// configuration has changed since that version.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<u64>,
    /// The traffic to which the `mode` and `allow` settings in this request apply: `cluster` (all traffic, the
    /// default), `team:NAME`, `key:NAME` or `model:NAME`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub r#for: Option<String>,
    /// The changes to the guardrail's settings, such as its mode and pattern.
    #[serde(flatten)]
    pub rule: GuardrailUpdate,
}

/// Changes to a guardrail's settings. Omitted settings keep their values.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct GuardrailUpdate {
    /// The action to take when the guardrail matches: `disabled`, `monitor` (only count the match, the default for a
    /// new guardrail), `redact` or `enforce` (block). The strictest mode of all scopes applies, except that
    /// `disabled` cancels the modes of wider scopes. `null` removes the scope's mode.
    #[serde(default, skip_serializing_if = "Patch::is_keep")]
    pub mode: Patch<String>,
    /// The regular expression to match.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pattern: Option<String>,
    /// The maximum length of a match of `pattern`, in bytes.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 4_096))]
    pub longest: Option<u64>,
    /// The words or phrases to match, regardless of case.
    #[serde(default, skip_serializing_if = "Patch::is_keep")]
    pub words: Patch<Vec<String>>,
    /// The keywords that must precede a match. A match counts only if one of these keywords appears shortly before the
    /// matched text. Set this to `null` to remove the requirement.
    #[serde(default, skip_serializing_if = "Patch::is_keep")]
    pub near: Patch<Vec<String>>,
    /// The allowlist of texts that never count as a match. Each entry can start or end with a `*` wildcard. Set this to
    /// `null` to clear the list.
    #[serde(default, skip_serializing_if = "Patch::is_keep")]
    pub allow: Patch<Vec<String>>,
    /// The traffic to scan: `requests` (the default for an external guardrail), `answers` (responses) or `both`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub looks_at: Option<String>,
    /// The guardrail's policy for content that cannot be scanned, in all scopes: `pass` (allow all of it), `refuse`
    /// (allow none of it) or `default` (use the shared setting). Without any policy, images and audio pass, and a
    /// document is replaced with a notice under `redact` and rejected under `enforce`. Until an upgrade from 0.3.0 is
    /// finalized, this field changes the shared setting.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unreadable: Option<String>,
    /// The settings of an external guardrail.
    #[serde(flatten)]
    pub service: GuardrailServiceUpdate,
}

/// Changes to the settings of an external guardrail service. Omitted settings keep their values.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct GuardrailServiceUpdate {
    /// The URL of a service that implements the generic guardrail API from `LiteLLM`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub guardrail: Option<String>,
    /// The URL of a Presidio analyzer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub presidio: Option<String>,
    /// The URL of a `tokligence-names` service, which detects names in text with a small model.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub names: Option<String>,
    /// The endpoint URL of an Azure Content Safety resource, for Prompt Shields.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub prompt_shields: Option<String>,
    /// The ARN of an Amazon Bedrock guardrail.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bedrock_guardrail: Option<String>,
    /// The base URL of the OpenAI moderation API.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub openai_moderation: Option<String>,
    /// The custom URL of the service, e.g. a private Bedrock endpoint.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub service_url: Option<String>,
    /// The source of the service's API key on each node, as `env:NAME` or `file:PATH`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub service_key: Option<String>,
    /// The timeout for one call to the service, from 10 to 60,000 milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 10, max = 60_000))]
    pub deadline_ms: Option<u64>,
    /// Whether to tell the external guardrail service which caller sent each request.
    #[serde(default, skip_serializing_if = "Patch::is_keep")]
    pub send_identity: Patch<bool>,
    /// The language of the text that Presidio analyzes, e.g. `en`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub language: Option<String>,
    /// The entity types that a Presidio or `tokligence-names` service detects, e.g. `PERSON`, or `null` for all types.
    #[serde(default, skip_serializing_if = "Patch::is_keep")]
    pub entities: Patch<Vec<String>>,
    /// The minimum confidence, from 0 to 100, that a Presidio or `tokligence-names` service must report for text to
    /// count as a match. The default is 50.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(max = 100))]
    pub score_percent_min: Option<u64>,
    /// The maximum number of characters that the `tokligence-names` service scans for one request, not counting text
    /// that the service has scanned before. The default is 150,000.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(max = 10_000_000))]
    pub new_characters_max: Option<u64>,
    /// The policy for a request that has more text to scan than `new_characters_max`: `pass` (allow) or `refuse`
    /// (reject, the default).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub beyond: Option<String>,
    /// The version of the Bedrock guardrail, which is a number or `DRAFT` (the default).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub guardrail_version: Option<String>,
}

/// A change to the settings that apply to all guardrails.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct UpdateGuardrailSettingsRequest {
    /// The version of the guardrail configuration that you last read. If you set it, the request fails if the
    /// configuration has changed since that version.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<u64>,
    /// The policy for content that cannot be scanned, for guardrails without their own policy: `pass` (allow all of
    /// it), `refuse` (under `enforce`, also reject images and audio) or `default` (allow only images and audio).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unreadable: Option<String>,
    /// The names of the tools that receive the original, unredacted values in their arguments when the model calls
    /// them. Other tools receive redaction placeholders. The list replaces the existing list.
    #[serde(default, skip_serializing_if = "Patch::is_keep")]
    pub trusted_tools: Patch<Vec<String>>,
    /// The key, team or model for which to enable coding agent mode, as `key:NAME`, `team:NAME` or `model:NAME`. This
    /// mode keeps redaction from corrupting the files that a coding agent writes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub coding_agent: Option<String>,
    /// The key, team or model for which to disable coding agent mode, as `key:NAME`, `team:NAME` or `model:NAME`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub no_coding_agent: Option<String>,
}

/// A request to undo the last guardrail change.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct UndoGuardrailChangeRequest {
    /// The version of the guardrail configuration that you last read. If you set it, the request fails if the
    /// configuration has changed since that version.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<u64>,
}
