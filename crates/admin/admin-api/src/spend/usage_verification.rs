//! The endpoint that checks usage records against quota counters.

use super::USAGE_TAG;
use crate::{Access, Endpoint, NoBody, NoQuery};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `GET /usage/verify`
pub const VERIFY: Endpoint<NoQuery, NoBody, UsageVerification> = Endpoint::new(
    "get",
    "/usage/verify",
    USAGE_TAG,
    "verify_usage",
    "Check usage records against the cluster's quota counters",
)
.access(Access::AdminOrFinance)
.description("Temporary differences are normal while requests are running or their records are being stored.");

/// The result of checking the stored usage records against the cluster's budget and quota counters.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct UsageVerification {
    /// Whether the check passed, meaning that the usage records match all quota counters and `gaps` is empty.
    pub agree: bool,
    /// The number of quota periods, such as one team's current day or month, for which the usage records were compared
    /// with the counter.
    pub windows: u64,
    /// The quota periods in which the records and the counter differ.
    pub differences: Vec<UsageDifference>,
    /// The time ranges in which records might be missing.
    pub gaps: Vec<UsageGap>,
}

/// A quota period in which the usage records and the counter differ. Amounts are in the quota's unit.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct UsageDifference {
    /// The key, user or team that has the quota, as `key:ID`, `user:ID` or `team:ID`.
    pub scope: String,
    /// The name of the key, user or team.
    pub name: Option<String>,
    /// The name of the quota, e.g. `tokens_per_day`.
    pub quota: String,
    /// The sequence number of the quota period: the number of hours, days, weeks or months since January 1970,
    /// depending on the quota.
    pub window: u64,
    /// The usage of completed requests according to the cluster's quota counter, or `null` if the period has no
    /// counter.
    pub ledger: Option<u64>,
    /// The amount reserved for running requests.
    pub pending: u64,
    /// The usage in the period according to the stored usage records.
    pub rows: u64,
}

/// A time range in which a node's usage records might be missing.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct UsageGap {
    /// The node ID.
    pub node: u64,
    /// The start of the range.
    pub from: String,
    /// The end of the range.
    pub to: String,
}
