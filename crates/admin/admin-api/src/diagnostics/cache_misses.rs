//! The endpoint that reports the cost and the causes of prompt cache misses.

use crate::{Access, Endpoint, NoBody, TimeRange};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `GET /cache-misses`
pub const GET: Endpoint<CacheMissQuery, NoBody, CacheMissReport> = Endpoint::new(
    "get",
    "/cache-misses",
    super::TROUBLESHOOTING_TAG,
    "get_cache_misses",
    "Get the cost and the causes of prompt cache misses",
)
.access(Access::AdminLeadOrFinance)
.description("The default time range is the last 7 days. Team leads see only their own team's requests.");

/// The filters for the report. A request must match all filters that are set.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct CacheMissQuery {
    /// The name or ID of the API key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// The name, email address or ID of the user.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// The name or ID of the team, which includes its subteams.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub team: Option<String>,
    /// The model name, as in usage records.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub model: Option<String>,
    /// The time range of the requests, which is widened to whole quarter hours.
    #[serde(flatten)]
    pub time: TimeRange,
}

/// The spend that was lost because conversations missed their providers' prompt caches. Each list starts with its
/// largest amount.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct CacheMissReport {
    /// The start of the time range.
    pub from: String,
    /// The end of the time range.
    pub to: String,
    /// The number of conversation turns that were analyzed.
    pub turns: u64,
    /// The number of turns whose previous turn was not found. Their loss is unknown.
    pub unmatched_turns: u64,
    /// The number of turns that missed the cache.
    pub misses: u64,
    /// The total loss, in nano-USD.
    pub loss_nano_usd: u64,
    /// The part of the loss that the gateway caused, in nano-USD.
    pub gateway_loss_nano_usd: u64,
    /// The loss by cause.
    pub causes: Vec<CacheMissCause>,
    /// The 10 teams that lost most.
    pub teams: Vec<CacheMissGroup>,
    /// The 10 API keys that lost most.
    pub keys: Vec<CacheMissGroup>,
    /// The 10 client programs that lost most.
    pub clients: Vec<CacheMissGroup>,
    /// The 10 models that lost most.
    pub models: Vec<CacheMissGroup>,
    /// The effect of a one-hour cache lifetime on each model where it would have prevented a miss.
    pub lifetimes: Vec<CacheLifetimeAdvice>,
    /// Notes on what the report does not cover.
    pub notes: Vec<String>,
}

/// The prompt cache misses that have one cause.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct CacheMissCause {
    /// The cause: `expired`, `tools_changed`, `system_changed`, `history_changed`, `model_changed`, `target_changed`,
    /// `no_marks` or `unknown`.
    pub cause: String,
    /// Whether the gateway's routing, translation or settings caused the misses.
    pub by_gateway: bool,
    /// A short description of the cause.
    pub label: String,
    /// The way to prevent these misses.
    pub fix: String,
    /// The number of misses.
    pub misses: u64,
    /// The number of misses whose price is not known, so that their real loss can differ.
    pub unpriced_misses: u64,
    /// The number of repeated input tokens that were not read from the cache.
    pub tokens: u64,
    /// The cost of these tokens above the cost of reading them from the cache, in nano-USD.
    pub loss_nano_usd: u64,
}

/// The prompt cache misses of one team, API key, client program or model.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct CacheMissGroup {
    /// The current name, or `null` for requests without a team or without a `User-Agent` header.
    pub name: Option<String>,
    /// The loss in nano-USD.
    pub loss_nano_usd: u64,
    /// The loss by cause.
    pub causes: Vec<CacheMissCause>,
}

/// The result of replaying a model's turns, with their real pauses, against a one-hour cache lifetime.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct CacheLifetimeAdvice {
    /// The configured model.
    pub model: String,
    /// The saving after the higher price of cache writes, in nano-USD. It is negative if the change would cost more.
    pub saving_nano_usd: i64,
    /// A sentence that describes the result.
    pub sentence: String,
    /// The command that makes the change. It is `null` if the change would not pay, or if the report has a filter and
    /// therefore omits some of the model's requests.
    pub command: Option<String>,
}

impl CacheMissReport {
    /// Returns each list of groups with its column title.
    pub fn groups(&self) -> [(&'static str, &[CacheMissGroup]); 4] {
        [("Team", &self.teams), ("API key", &self.keys), ("Client", &self.clients), ("Model", &self.models)]
    }
}
