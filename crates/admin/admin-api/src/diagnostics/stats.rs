//! The endpoints for statistics over time: traffic, errors, latency, spend, and usage against limits.

use super::limit_description::LimitDescription;
use crate::{Access, Endpoint, NoBody, Tag, TimeRange};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

const TAG: Tag = Tag {
    name: "Statistics",
    description: "See requests, errors, latency, spend and usage against limits over time, for all nodes.",
};

/// The longest interval between the points of a time series, in seconds.
const STEP_S_MAX: u64 = 366 * 86_400;

/// `GET /stats`
pub const GET: Endpoint<StatsQuery, NoBody, Stats> =
    Endpoint::new("get", "/stats", TAG, "get_stats", "Get request, latency and spend statistics")
        .access(Access::AdminLeadOrFinance)
        .description("The default time range is the last hour. Team leads see only their own team's requests.");

/// `GET /api/v1/me/stats`
pub const GET_OWN: Endpoint<StatsOptions, NoBody, Stats> =
    Endpoint::new("get", "/api/v1/me/stats", TAG, "get_own_stats", "Get statistics for the caller's requests")
        .access(Access::AnyKey)
        .description(
            "The statistics cover the calling API key. If the key can manage its user's keys, they cover all of the \
             user's requests.",
        );

/// `GET /stats/limits`
pub const GET_LIMITS: Endpoint<LimitStatsQuery, NoBody, LimitStats> =
    Endpoint::new("get", "/stats/limits", TAG, "get_limit_stats", "Get usage against each limit over time")
        .access(Access::AdminOrLead)
        .description("The default time range is the last hour. Team leads can query only their own team's limits.");

/// A label by which statistics are grouped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum StatsGrouping {
    /// The model name that the client requested.
    Model,
    /// The target that was called.
    Target,
    /// The team.
    Team,
    /// The user.
    User,
    /// The API key.
    Key,
    /// The tag of the request or of its API key.
    Tag,
}

/// The query parameters for the statistics of any caller.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct StatsQuery {
    /// Includes only the requests of the API key with this name or ID.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// Includes only the requests of the user with this name or ID.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// Includes only the requests of the team with this name or ID.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub team: Option<String>,
    /// The time range, the grouping and the other filters.
    #[serde(flatten)]
    pub options: StatsOptions,
}

/// The query parameters for statistics that do not select a caller.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct StatsOptions {
    /// The label by which to group the requests.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub by: Option<StatsGrouping>,
    /// The maximum number of groups. The default is 20.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 10_000))]
    pub top: Option<u64>,
    /// The interval between the points of a time series, in seconds. If it is omitted, the response has only totals.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 60, max = STEP_S_MAX))]
    pub step_s: Option<u64>,
    /// Includes only the requests for this model name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub model: Option<String>,
    /// Whether `model` and `by=model` refer to the configured model instead of the requested name. If true, requests
    /// for an alias, or for a name that matches a wildcard, count under the model that they resolved to.
    #[serde(default, skip_serializing_if = "crate::is_false")]
    pub resolve_models: bool,
    /// Includes only the requests that this target served.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub target: Option<String>,
    /// Includes only the requests with this tag.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tag: Option<String>,
    /// The time range of the requests.
    #[serde(flatten)]
    pub time: TimeRange,
}

/// Statistics for a time range.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Stats {
    /// The start of the time range, rounded down to the stored resolution.
    pub from: String,
    /// The exclusive end of the time range, rounded up to the stored resolution.
    pub to: String,
    /// The interval between points in seconds, rounded up to a multiple of the stored resolution.
    pub step_s: Option<u64>,
    /// The statistics of all matching requests.
    pub total: StatsFigures,
    /// The time series of all matching requests. It is empty unless `step_s` is set.
    pub points: Vec<StatsPoint>,
    /// The groups with the most requests, in descending order. The list is empty unless `by` is set.
    pub groups: Vec<StatsGroup>,
    /// The number of groups beyond `top`. Their requests are included in `total`.
    pub omitted_groups: u64,
    /// The 50 most frequent causes of rejections, in descending order.
    pub rejections: Vec<RejectionStats>,
    /// Remarks about missing data or adjusted parameters.
    pub notes: Vec<String>,
}

/// The statistics of the requests that share a label.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct StatsGroup {
    /// The name of the model, target, team, user, API key or tag. It is `null` for requests without that label.
    pub name: Option<String>,
    /// The ID of the team, user or API key.
    pub id: Option<String>,
    /// The group's statistics for the whole time range.
    pub total: StatsFigures,
    /// The group's time series. It is empty unless `step_s` is set.
    pub points: Vec<StatsPoint>,
}

/// The statistics of one interval.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct StatsPoint {
    /// The start of the interval.
    pub start: String,
    /// The statistics of the requests that arrived in the interval.
    #[serde(flatten)]
    pub figures: StatsFigures,
}

/// The statistics of a set of requests. A rate is `null` if there is nothing to compute it from.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct StatsFigures {
    /// The number of client requests. It is the sum of `succeeded`, `rejected`, `blocked`, `upstream_errors`,
    /// `interrupted`, `canceled` and `lost`.
    pub requests: u64,
    /// The number of requests with a complete, successful response.
    pub succeeded: u64,
    /// The number of requests that the gateway rejected before any provider received them.
    pub rejected: u64,
    /// The number of requests that the gateway ended after a provider had received them, e.g. because a guardrail
    /// blocked the response.
    pub blocked: u64,
    /// The number of requests that ended with a provider's error, a timeout or a failed connection.
    pub upstream_errors: u64,
    /// The part of `upstream_errors` that no provider received.
    pub unreachable: u64,
    /// The number of requests whose stream failed after it had started.
    pub interrupted: u64,
    /// The number of requests whose client disconnected.
    pub canceled: u64,
    /// The number of requests whose node exited before they completed.
    pub lost: u64,
    /// The sum of `upstream_errors`, `interrupted` and `lost`, as a fraction of the requests that were not rejected.
    pub error_rate: Option<f64>,
    /// The number of attempts at a target, including retries and fallbacks.
    pub attempts: u64,
    /// The number of attempts that ended with an upstream error or were interrupted.
    pub failed_attempts: u64,
    /// `failed_attempts` as a fraction of `attempts`. It includes the errors that retries hid from clients.
    pub attempt_error_rate: Option<f64>,
    /// The number of attempts after the first attempt of a request.
    pub retries: u64,
    /// The number of requests whose last attempt called a fallback model.
    pub fallbacks: u64,
    /// The time from a request's arrival to the end of its response, for successful requests.
    pub latency: Percentiles,
    /// The time to first token (TTFT), for successful streams.
    pub ttft: Percentiles,
    /// The time spent waiting for admission, for admitted requests.
    pub queue_time: Percentiles,
    /// The average speed of a successful response. For a stream, it is measured from the first token.
    pub output_tokens_per_s: Option<f64>,
    /// The output tokens of all requests together, per second of the time range.
    pub throughput_tokens_per_s: f64,
    /// The number of requests that the response cache served.
    pub cache_hits: u64,
    /// The number of cacheable requests that were not in the response cache.
    pub cache_misses: u64,
    /// `cache_hits` as a fraction of all cacheable requests.
    pub cache_hit_rate: Option<f64>,
    /// The number of usage records, which is `calls` in usage reports.
    pub usage_records: u64,
    /// The number of usage records with a 4xx or 5xx status, as in usage reports.
    pub provider_errors: u64,
    /// The number of input tokens, including `cached_tokens`.
    pub input_tokens: u64,
    /// The number of input tokens that were read from a provider's prompt cache.
    pub cached_tokens: u64,
    /// The number of output tokens.
    pub output_tokens: u64,
    /// The number of tokens that were charged against rate limits and quotas.
    pub charged_tokens: u64,
    /// The spend in nano-USD, including price corrections.
    pub cost_nano_usd: i64,
}

/// The percentiles of a duration, accurate to 2.5%. They are `null` if `count` is 0.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Percentiles {
    /// The number of measured requests.
    pub count: u64,
    /// The median, in microseconds.
    pub p50_us: Option<u64>,
    /// The 95th percentile, in microseconds.
    pub p95_us: Option<u64>,
    /// The 99th percentile, in microseconds.
    pub p99_us: Option<u64>,
}

/// The rejections that had the same cause.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct RejectionStats {
    /// The error code, e.g. `rate_limit_exceeded`.
    pub code: String,
    /// The limit that caused the rejections, with its value at that time. It is `null` for other causes. Only admins
    /// and auditors see the value of a model's limit.
    pub limit: Option<LimitDescription>,
    /// The number of rejected requests.
    pub requests: u64,
    /// The number of rejected requests in each point of the time series.
    pub points: Vec<u64>,
}

/// The query parameters for usage against limits.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct LimitStatsQuery {
    /// The owner of the limits: `key:NAME`, `user:NAME`, `team:NAME`, a model name or `MODEL@TARGET`.
    pub of: String,
    /// The interval between points, in seconds. The default gives at most 100 points.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 60, max = STEP_S_MAX))]
    pub step_s: Option<u64>,
    /// The time range.
    #[serde(flatten)]
    pub time: TimeRange,
}

/// The usage of each current limit of a key, user, team, model or target.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct LimitStats {
    /// The owner of the limits.
    pub of: String,
    /// The start of the time range, rounded down to the stored resolution.
    pub from: String,
    /// The exclusive end of the time range, rounded up to the stored resolution.
    pub to: String,
    /// The interval between points, in seconds.
    pub step_s: u64,
    /// The limits. The list is empty if the owner has no limits.
    pub limits: Vec<LimitUsage>,
    /// Remarks about missing data or adjusted parameters.
    pub notes: Vec<String>,
}

/// The usage of one limit over time.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct LimitUsage {
    /// The limit, with its current value.
    pub limit: LimitDescription,
    /// The models that a per-model quota applies to. The list is empty for other limits.
    pub models: Vec<String>,
    /// The highest value of `used` in `points`.
    pub peak: f64,
    /// The number of requests that the limit rejected.
    pub rejected: u64,
    /// The time series.
    pub points: Vec<LimitPoint>,
}

/// The usage of one limit in one interval.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct LimitPoint {
    /// The start of the interval.
    pub start: String,
    /// The usage, in the unit of the limit's `most`. For a rate limit or a concurrency limit, it is the average in the
    /// interval. For a budget or a quota, it is the amount used since the last reset.
    pub used: f64,
    /// The number of requests that the limit rejected in the interval.
    pub rejected: u64,
}
