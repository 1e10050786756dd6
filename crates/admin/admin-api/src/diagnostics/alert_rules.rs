//! The endpoints that manage alert rules.

use super::alert_destinations::AlertDeletion;
use super::alerts::TAG;
use crate::{Endpoint, NoBody, NoQuery, is_false};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `GET /alert-rules`
pub const LIST: Endpoint<NoQuery, NoBody, AlertRuleList> =
    Endpoint::new("get", "/alert-rules", TAG, "list_alert_rules", "List alert rules and their open model alerts");

/// `PUT /alert-rules/{rule}`
pub const SET: Endpoint<NoQuery, AlertRuleSettings, AlertRule> =
    Endpoint::new("put", "/alert-rules/{rule}", TAG, "set_alert_rule", "Create or replace an alert rule")
        .description("An omitted setting is reset to its default.");

/// `DELETE /alert-rules/{rule}`
pub const DELETE: Endpoint<NoQuery, NoBody, AlertDeletion> =
    Endpoint::new("delete", "/alert-rules/{rule}", TAG, "delete_alert_rule", "Delete an alert rule");

/// The events that an alert rule sends, and where it sends them.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct AlertRuleSettings {
    /// One or more of `quota_reached`, `finding`, `firewall_refused`, `usage_implausible`, `error_rate`, `latency` and
    /// `ttft`.
    #[serde(default)]
    pub events: Vec<String>,
    /// The names of one or more destinations.
    #[serde(default)]
    pub destinations: Vec<String>,
    /// The name or ID of a team. The rule then sends only the alerts about this team, its users and its API keys.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub team: Option<String>,
    /// For `quota_reached`, the percentages of a budget or quota at which to alert, from 1 to 200. The default is 80,
    /// 90 and 100.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub quota_percents: Vec<u32>,
    /// For `finding`, whether to send only critical issues.
    #[serde(default, skip_serializing_if = "is_false")]
    pub critical_only: bool,
    /// For `error_rate`, `latency` and `ttft`, the model names that clients request. A name can contain `*`. The
    /// default is all models. Each model is evaluated separately.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub models: Vec<String>,
    /// The threshold for `error_rate`, as a percentage of requests.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error_rate_percent: Option<f64>,
    /// The threshold for `latency`, in milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 3_600_000))]
    pub latency_ms: Option<u32>,
    /// The threshold for `ttft` (time to first token), in milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 3_600_000))]
    pub ttft_ms: Option<u32>,
    /// The percentile that `latency` and `ttft` compare with their threshold. The default is 95.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 99))]
    pub percentile: Option<u32>,
    /// The period over which a model is evaluated, in minutes. The default is 5.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 60))]
    pub window_minutes: Option<u32>,
    /// The minimum number of requests in that period for a model alert to start. The default is 20.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub min_requests: Option<u32>,
}

/// An alert rule.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct AlertRule {
    /// The rule's name.
    pub name: String,
    /// The rule's settings.
    #[serde(flatten)]
    pub settings: AlertRuleSettings,
    /// The rule's `error_rate`, `latency` and `ttft` alerts that have not been resolved.
    pub open_alerts: Vec<OpenModelAlert>,
    /// Warnings about the rule.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
}

/// An alert about a model that has not been resolved.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct OpenModelAlert {
    /// The model's name.
    pub model: String,
    /// `error_rate`, `latency` or `ttft`.
    pub event: String,
    /// The time at which the alert started, in RFC 3339 format.
    pub since: String,
    /// The destinations that have not received the alert yet.
    pub undelivered: Vec<String>,
}

/// All alert rules.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct AlertRuleList {
    /// The rules.
    pub rules: Vec<AlertRule>,
}
