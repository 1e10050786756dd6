//! The endpoint that reports usage totals.

use super::USAGE_TAG;
use crate::{Access, Endpoint, NoBody, Patch, Period};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `GET /usage/summary`
pub const GET: Endpoint<UsageSummaryQuery, NoBody, UsageSummary> = Endpoint::new(
    "get",
    "/usage/summary",
    USAGE_TAG,
    "summarize_usage",
    "Summarize usage by key, user, team, model, provider, tag, session, day or month",
)
.access(Access::AdminLeadOrFinance)
.description("A team lead gets only the usage of their own team.")
.media_types(&["application/json", "text/csv", "application/vnd.openxmlformats-officedocument.spreadsheetml.sheet"]);

/// The period, groupings and filters of a usage report.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct UsageSummaryQuery {
    /// The period to report.
    #[serde(flatten)]
    pub period: Period,
    /// The fields to group the report by, separated by commas: `key`, `user`, `team`, `model`, `provider`, `tag`,
    /// `session`, `day` or `month`. This parameter is required unless `format` is `focus`. You cannot combine `session`
    /// with other fields or with filters.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub by: Option<String>,
    /// The format: `json` (the default), `csv`, `xlsx`, or `focus` for a CSV file in the FinOps FOCUS 1.2 format.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub format: Option<String>,
    /// The filters that select which usage the report includes.
    #[serde(flatten)]
    pub filter: UsageFilter,
}

/// The filters of a usage report.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct UsageFilter {
    /// The name, ID or prefix of the API key to filter by.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// The name, ID or email address of the user to filter by.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// The name or ID of the team to filter by.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub team: Option<String>,
    /// The requested model to filter by.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub model: Option<String>,
    /// The name of the target (provider endpoint) to filter by.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub provider: Option<String>,
    /// The tag to filter by.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tag: Option<String>,
    /// The maximum number of groups to return. Only the first groups in the report's order are included.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(max = 300_000))]
    pub top: Option<u64>,
}

/// A usage report.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct UsageSummary {
    /// The fields by which the report is grouped, separated by commas, e.g. `team,day`.
    pub by: String,
    /// The totals of each group.
    pub sums: Vec<UsageGroup>,
}

/// One row of a usage report, with the totals of one group.
///
/// If the report is grouped by a single field, `of` and `name` identify the group. If it is grouped by several fields,
/// the fields of the same names, such as `team` and `day`, identify the group. Such a field is an empty string for
/// requests that have no value for it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct UsageGroup {
    /// The value that identifies the group: an ID, a name, a day or a month. It is present only if the report has
    /// exactly one grouping.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub of: Option<String>,
    /// The name of the key, user or team whose ID is in `of`, or `null` if the report is grouped by another field. It
    /// is present only if the report has exactly one grouping.
    #[serde(skip_serializing_if = "Patch::is_keep")]
    pub name: Patch<String>,
    /// The name of the API key, or its ID if the name is unknown.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// The ID of the API key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key_id: Option<String>,
    /// The name of the user, or their ID if the name is unknown.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// The ID of the user.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub user_id: Option<String>,
    /// The name of the team, or its ID if the name is unknown.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub team: Option<String>,
    /// The ID of the team.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub team_id: Option<String>,
    /// The requested model.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub model: Option<String>,
    /// The target (provider endpoint) that received the group's requests.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub provider: Option<String>,
    /// The tag of the requests or of their API key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tag: Option<String>,
    /// The day, e.g. `2026-11-23`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub day: Option<String>,
    /// The month, e.g. `2026-11`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub month: Option<String>,
    /// The group's totals.
    #[serde(flatten)]
    pub totals: UsageTotals,
}

/// The total usage of a group of requests.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct UsageTotals {
    /// The number of attempts to send a request to a provider.
    pub calls: u64,
    /// The number of successful attempts.
    pub ok: u64,
    /// The number of attempts whose response was interrupted.
    pub cut: u64,
    /// The number of attempts with an unknown outcome.
    pub lost: u64,
    /// The number of input tokens.
    pub prompt_tokens: u64,
    /// The number of output tokens.
    pub completion_tokens: u64,
    /// The number of tokens that count toward limits and quotas.
    pub charged_tokens: u64,
    /// The total cost, in nano-USD. It can be negative if the group includes price corrections for an earlier month
    /// whose report was already closed.
    pub cost_nano_usd: i64,
    /// The number of attempts whose recorded cost can differ from the provider's invoice, e.g. because their usage was
    /// estimated or has no price.
    pub incomplete: u64,
    /// The number of attempts for which the provider returned a 4xx or 5xx status.
    pub provider_errors: u64,
    /// The number of attempts that were interrupted (`cut`) or have an unknown outcome (`lost`).
    pub interrupted: u64,
    /// The number of requests that the gateway itself rejected. They are not counted in `calls`.
    pub rejected: u64,
    /// The number of requests for which the gateway could not connect to a provider. They are not counted in `calls`.
    pub unreachable: u64,
}
