//! The endpoint that reports the usage of the largest groups over time.

use super::USAGE_TAG;
use super::usage_summary::UsageFilter;
use crate::{Access, Endpoint, NoBody, Period};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The number of series in a trend if the request has no `top`.
pub const SERIES_DEFAULT: u64 = 7;
/// The maximum number of series in a trend.
pub const SERIES_MAX: u64 = 20;

/// `GET /usage/trend`
pub const GET: Endpoint<UsageTrendQuery, NoBody, UsageTrend> = Endpoint::new(
    "get",
    "/usage/trend",
    USAGE_TAG,
    "get_usage_trend",
    "Get the daily or monthly usage of the largest keys, users, teams, models, providers or tags",
)
.access(Access::AdminLeadOrFinance)
.description(
    "Use this endpoint for charts. It returns one figure of `GET /usage/summary`, and is several times faster than a \
     summary by day and group. `top` sets the number of series: 7 by default, and at most 20. The period must start \
     and end on a quarter hour. A team lead gets only the usage of their own team.",
);

/// The period, grouping and filters of a usage trend.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct UsageTrendQuery {
    /// The period to report.
    #[serde(flatten)]
    pub period: Period,
    /// The field that defines a series: `key`, `user`, `team` (the default), `model`, `provider` or `tag`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub by: Option<String>,
    /// The figure to report and to rank by: `cost_nano_usd` (the default), `calls` or `charged_tokens`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub metric: Option<String>,
    /// The length of time that one value covers: `day` (the default) or `month`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub step: Option<String>,
    /// The filters that select which usage the trend includes.
    #[serde(flatten)]
    pub filter: UsageFilter,
}

/// The usage of the largest groups over time.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct UsageTrend {
    /// One series per group, starting with the highest total. Groups whose total is zero are omitted.
    pub series: Vec<UsageSeries>,
}

/// The usage of one group over time.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct UsageSeries {
    /// The ID of the key, user or team, or the name of the model, provider or tag. It is empty for usage that has none.
    pub of: String,
    /// The name of the key, user or team, or `null` for other groups.
    pub name: Option<String>,
    /// The value of each day or month, e.g. `2026-11-23` or `2026-11`. Values of zero are omitted.
    pub values: BTreeMap<String, i64>,
}
