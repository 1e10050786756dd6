//! The rules that apply to a key, user or team after inheritance.

use crate::Limits;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The effective rules of a key, user or team. For a user or team, they are the rules of a member's key that has no
/// rules of its own.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct EffectiveRules {
    /// Whether requests can be made now.
    pub can_make_requests: bool,
    /// The reason why no requests can be made, and what to do about it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// The configured models that all rules allow.
    pub models: Vec<String>,
    /// The regions in which requests must stay, or `null` for any region.
    pub regions: Option<Vec<String>>,
    /// The highest priority (lowest number) that a request can specify.
    pub priority_ceiling: u8,
    /// Every rule that applies, with its source. A request must satisfy all of them.
    pub rules: Vec<InheritedRule>,
    /// The limits of each level that has any. A request counts toward all of them.
    pub limits: Vec<InheritedLimits>,
    /// The names of a user's keys and sessions that will stop if the user moves to another department. A department is a
    /// team without a parent, together with its subteams.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub team_bound_keys: Vec<String>,
}

/// One rule with its source.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct InheritedRule {
    /// The type of rule: `models`, `regions`, `allowed_ips`, `priority_ceiling` or `guardrail:NAME`.
    pub rule: String,
    /// The allowed values, the priority, or the guardrail's mode.
    pub values: Vec<String>,
    /// The rule's source: `key:NAME`, `user:NAME`, `team:NAME`, `profile:NAME`, `model:NAME` or `cluster`.
    pub source: String,
}

/// The limits of one level.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct InheritedLimits {
    /// The level: `key:NAME`, `user:NAME` or `team:NAME`.
    pub source: String,
    /// The level's limits.
    pub limits: Limits,
}
