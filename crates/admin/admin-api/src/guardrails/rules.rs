//! The endpoint that lists guardrails, whose response the endpoints that change them also return.

use super::TAG;
use crate::{Endpoint, NoBody, NoQuery, Patch};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `GET /firewall`
pub const LIST: Endpoint<NoQuery, NoBody, GuardrailList> =
    Endpoint::new("get", "/firewall", TAG, "list_guardrails", "List guardrails and their status on each node")
        .description("The list includes built-in guardrails that have never been configured.");

/// A list of guardrails, with the global guardrail settings and each node's status in loading the configuration.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct GuardrailList {
    /// The version of the guardrail configuration, which starts at 0 and increases with every change.
    pub version: u64,
    /// The guardrails, ordered by name. In the response to a change, the list contains only the guardrails that the
    /// request specified.
    pub rules: Vec<Guardrail>,
    /// The keys, teams and models in coding agent mode, which keeps redaction from corrupting the files that a coding
    /// agent writes.
    pub coding_agents: Vec<GuardrailScope>,
    /// The policy for content that cannot be scanned, for guardrails without their own policy: `pass` (allow all of
    /// it), `refuse` (under `enforce`, also reject images and audio) or `null` (allow only images and audio).
    pub unreadable: Option<String>,
    /// The names of the tools that receive the original, unredacted values in their arguments when the model calls
    /// them. Other tools receive redaction placeholders.
    pub trusted_tools: Vec<String>,
    /// Whether each node has loaded the current guardrail configuration. The list is empty if guardrails have never
    /// been configured.
    pub nodes: Vec<GuardrailNode>,
    /// The IDs of the nodes that have not loaded the current version of the guardrail configuration.
    pub behind: Vec<u64>,
}

/// A rule that scans requests or responses.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Guardrail {
    /// The name of the guardrail.
    pub name: String,
    /// A description of what the guardrail detects.
    pub description: String,
    /// The guardrail's type: `built_in`, `pattern` (regular expression), `words` (word list), or one of the external
    /// services `guardrail` (generic guardrail API), `presidio`, `names` (`tokligence-names`), `prompt_shields`,
    /// `bedrock_guardrail` and `openai_moderation`.
    pub kind: String,
    /// The mode for the whole cluster, followed by the modes for individual models, teams and keys.
    pub modes: Vec<GuardrailMode>,
    /// The traffic that is scanned: `requests`, `answers` (responses) or `both`.
    pub looks_at: String,
    /// The guardrail's own policy for content that cannot be scanned: `pass` (allow all of it) or `refuse` (allow none
    /// of it). It is omitted if the shared setting applies.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unreadable: Option<String>,
    /// The keywords that must precede a match. If the list is not empty, a match counts only if one of these keywords
    /// appears shortly before the matched text.
    pub near: Vec<String>,
    /// The guardrail's allowlist, which contains the texts that never count as a match.
    pub allow: Vec<String>,
    /// The guardrail's additional allowlists for individual models, teams and API keys. Text on an allowlist never
    /// counts as a match in that scope.
    pub allow_for: Vec<GuardrailAllowlist>,
    /// The maximum length of a match in bytes, or `null` for an external guardrail.
    pub longest: Option<u64>,
    /// The regular expression to match. It is present only if `kind` is `pattern`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pattern: Option<String>,
    /// The number of entries in the guardrail's word list. It is present only if `kind` is `words`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub words: Option<u64>,
    /// The settings of the external service that scans the text, with secrets redacted. It is omitted for other types
    /// of guardrail.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub service: Option<GuardrailService>,
    /// The machine learning model that detects names in text, if `kind` is `names`. It is `null` if the
    /// `tokligence-names` service does not respond.
    #[serde(skip_serializing_if = "Patch::is_keep")]
    pub reads: Patch<NameDetectionModel>,
}

/// The requests that a guardrail setting applies to.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct GuardrailScope {
    /// The traffic that the setting applies to: `cluster` (all traffic), `model:NAME`, `team:ID` or `key:ID`.
    pub r#for: String,
    /// The name of the team or key. It is `null` if the team or key was deleted, or if the scope is the cluster or a
    /// model.
    pub name: Option<String>,
}

/// A guardrail's mode in one scope.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct GuardrailMode {
    /// The model, team or API key that the mode applies to, or the whole cluster.
    #[serde(flatten)]
    pub scope: GuardrailScope,
    /// The action to take when the guardrail matches: `disabled`, `monitor` (only count the match), `redact` or
    /// `enforce` (block).
    pub mode: String,
}

/// A guardrail's additional allowlist for one model, team or API key. Text on the list never counts as a match in that
/// scope.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct GuardrailAllowlist {
    /// The model, team or API key that the allowlist applies to.
    #[serde(flatten)]
    pub scope: GuardrailScope,
    /// The texts that never count as a match.
    pub allow: Vec<String>,
}

/// The settings of an external guardrail service.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct GuardrailService {
    /// The base URL of the service.
    pub url: String,
    /// The source of the service's API key as `env:NAME` or `file:PATH`, or an empty string if there is none.
    pub key: String,
    /// The timeout for one call, in milliseconds.
    pub deadline_ms: u64,
    /// Whether the gateway tells the external service which caller sent each request.
    pub send_identity: bool,
    /// The language of the text, for Presidio.
    pub language: String,
    /// The entity types to detect, or an empty list for all types.
    pub entities: Vec<String>,
    /// The minimum confidence, from 0 to 100, that the service must report for text to count as a match.
    pub score_percent_min: u8,
    /// The maximum number of characters that the `tokligence-names` service scans for one request, not counting text
    /// that the service has scanned before.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub new_characters_max: Option<u64>,
    /// The policy for a request that has more text to scan than `new_characters_max`: `pass` (allow) or `refuse`
    /// (reject).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub beyond: Option<String>,
    /// The ARN of a Bedrock guardrail.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub guardrail: String,
    /// The version of a Bedrock guardrail, which is a number or `DRAFT`.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub guardrail_version: String,
}

/// The model that the `tokligence-names` service runs.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct NameDetectionModel {
    /// The name or directory of the model.
    pub model: String,
    /// The scanning speed of the model in characters per second, which the service measured at startup.
    pub characters_per_second: u64,
    /// The time needed to scan 100 KB of text, in seconds.
    pub seconds_for_100_kb: u64,
}

/// The status of the guardrails on one node.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct GuardrailNode {
    /// The ID of the node.
    pub id: u64,
    /// Whether the node has loaded the current version of the guardrail configuration.
    pub has_rules: bool,
    /// The reason why the node has not loaded the current version of the guardrail configuration. It is omitted if
    /// `has_rules` is true.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub why: Option<String>,
}
