//! The endpoints that support a migration from another gateway: its spend, its usage history and the import baseline.

use super::USAGE_TAG;
use crate::{Access, Endpoint, JsonObject, NoBody, NoQuery, Row};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `PUT /spent-elsewhere` counts spend from another gateway toward budgets.
pub const RECORD_SPEND: Endpoint<NoQuery, RecordExternalSpendRequest, ExternalSpendResult> = Endpoint::new(
    "put",
    "/spent-elsewhere",
    USAGE_TAG,
    "record_external_spend",
    "Count spend from another gateway toward budgets",
)
.access(Access::RootAdmin)
.description(
    "Each amount is a running total, so repeating a request does not count it twice. Rows are applied in order, \
         up to the first invalid row.",
);

/// `PUT /used-elsewhere` imports usage history from another gateway into reports.
pub const IMPORT_USAGE: Endpoint<NoQuery, ImportUsageRequest, UsageImport> = Endpoint::new(
    "put",
    "/used-elsewhere",
    USAGE_TAG,
    "import_usage",
    "Import usage history from another gateway into reports",
)
.access(Access::RootAdmin)
.description("The rows replace all usage that was previously imported from the same gateway.");

/// `GET /import-baselines/{source}`
pub const GET_BASELINE: Endpoint<NoQuery, NoBody, ImportBaseline> = Endpoint::new(
    "get",
    "/import-baselines/{source}",
    USAGE_TAG,
    "get_import_baseline",
    "Get the settings that were last imported from another gateway",
)
.access(Access::RootAdmin)
.description(
    "`gateway import` compares the baseline with both gateways, so that it keeps the changes made in this one.",
);

/// `PUT /import-baselines/{source}`
pub const SET_BASELINE: Endpoint<NoQuery, SetImportBaselineRequest, ImportBaseline> = Endpoint::new(
    "put",
    "/import-baselines/{source}",
    USAGE_TAG,
    "set_import_baseline",
    "Store the settings that were imported from another gateway",
)
.access(Access::RootAdmin);

/// The new baseline of an import.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct SetImportBaselineRequest {
    /// The imported models, aliases, prices and limit profiles, without secrets. The importer defines the format.
    pub settings: JsonObject,
}

/// The settings that were last imported from another gateway.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ImportBaseline {
    /// The imported models, aliases, prices and limit profiles, without secrets. It is empty before the first import.
    pub settings: JsonObject,
    /// The time zone in which this gateway resets budgets by default, which is `quotas.time_zone`.
    pub time_zone: String,
}

/// A request to count spend from another gateway toward budgets in this gateway.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RecordExternalSpendRequest {
    /// The amounts spent at the other gateway, with one row for each budget.
    #[serde(default)]
    pub rows: Vec<Row<ExternalSpend>>,
}

/// The amount that was spent at another gateway and should count toward one budget in this gateway.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ExternalSpend {
    /// The key, user or team that has the budget, as `TYPE:NAME` or `TYPE:ID`, e.g. `team:research`.
    pub scope: String,
    /// The name of the budget, e.g. `budget_nano_usd`.
    pub quota: String,
    /// A label for the budget period at the other gateway. If you send the same label as last time, `nano_usd` updates
    /// that period's total. A different label starts a new period.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub period: Option<String>,
    /// The total spend in the period so far, in nano-USD.
    pub nano_usd: u64,
}

/// The result of counting spend from another gateway.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ExternalSpendResult {
    /// The number of rows that changed a budget's spend.
    pub counted: u64,
    /// The keys, users and teams whose rows were skipped because they do not have the budget specified in `quota`.
    pub without_quota: Vec<String>,
}

/// The usage history of another gateway.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ImportUsageRequest {
    /// The name of the other gateway, e.g. `litellm`.
    pub from: String,
    /// The usage by day, API key and model.
    #[serde(default)]
    pub rows: Vec<ExternalUsage>,
}

/// The usage of one model by one API key on one day at another gateway.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ExternalUsage {
    /// The date, e.g. `2026-11-23`.
    pub day: String,
    /// The SHA-256 hash of the API key's secret, in hexadecimal. If no key in this gateway has this hash, the usage is
    /// imported without a user or team.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sha256: Option<String>,
    /// The requested model.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub model: Option<String>,
    /// The number of requests, including failed requests.
    #[serde(default)]
    pub calls: u64,
    /// The number of failed requests.
    #[serde(default)]
    pub failed: u64,
    /// The number of input tokens.
    #[serde(default)]
    pub input_tokens: u64,
    /// The number of output tokens.
    #[serde(default)]
    pub output_tokens: u64,
    /// The cost, in nano-USD.
    #[serde(default)]
    pub cost_nano_usd: u64,
}

/// The result of importing usage history.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct UsageImport {
    /// The number of imported rows, each of which contains one day's usage for one API key and model.
    pub days: u64,
}
