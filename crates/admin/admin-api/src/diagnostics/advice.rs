//! The endpoint that evaluates the current limits against recorded requests.

use super::ANALYSIS_TAG as TAG;
use super::cache_misses::CacheMissReport;
use super::limit_description::LimitDescription;
use crate::{Endpoint, NoBody, TimeRange};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `GET /advice`
pub const GET: Endpoint<AdviceQuery, NoBody, Advice> = Endpoint::new(
    "get",
    "/advice",
    TAG,
    "get_limit_advice",
    "Get recommendations for limits that are never reached or often reached",
)
.description("The gateway replays the recorded requests with the current limits. The default is the last 7 days.");

/// The query parameters that select which recorded requests are replayed to evaluate the current limits.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct AdviceQuery {
    /// The maximum number of requests to replay, starting from the most recent.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(max = u64::MAX))]
    pub requests_max: Option<u64>,
    /// The time range of the requests.
    #[serde(flatten)]
    pub time: TimeRange,
}

/// An evaluation of the current limits, based on a replay of recorded requests. Each list has at most 25 entries.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Advice {
    /// The start of the time range that was replayed.
    pub from: String,
    /// The end of the time range that was replayed.
    pub to: String,
    /// Notes on the assumptions and uncertainties of the replay that this advice is based on.
    pub notes: Vec<String>,
    /// The number of requests that were replayed.
    pub requests: u64,
    /// The limits that were reached on at least 80% of the days with usage, most rejections first.
    pub binds_daily: Vec<LimitAdvice>,
    /// The limits that were reached on fewer than 80% of the days with usage, but at least once. The limits with the
    /// most rejections come first.
    pub binds_sometimes: Vec<LimitAdvice>,
    /// The limits that were never reached, least used first.
    pub never_binds: Vec<LimitAdvice>,
    /// The API keys whose requests were queued, starting with the longest total queue time.
    pub waits_behind: Vec<QueueAdvice>,
    /// The recommended changes to limits, each with its simulated effect.
    pub would_save: Vec<Recommendation>,
    /// The cost and the causes of prompt cache misses. It is omitted if no conversation was analyzed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cache_misses: Option<CacheMissReport>,
}

/// The statistics of one limit in the replay: its peak usage, and the requests that it rejected or delayed.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct LimitAdvice {
    /// A sentence that describes the limit's effect on requests.
    pub sentence: String,
    /// The limit that these statistics describe.
    pub limit: LimitDescription,
    /// The number of days on which the limit applied to a request.
    pub days_used: u64,
    /// The number of days on which the limit was reached.
    pub days_bound: u64,
    /// The number of requests that the limit rejected.
    pub refused: u64,
    /// The number of requests that the limit delayed.
    pub waited: u64,
    /// The total time by which the limit delayed requests, in milliseconds.
    pub wait_total_ms: u64,
    /// The peak usage, as a percentage of the limit.
    pub peak_percent: u64,
}

/// The time that one API key spent in queues.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct QueueAdvice {
    /// A sentence that describes how long the API key's requests were queued.
    pub sentence: String,
    /// The name of the API key.
    pub key: String,
    /// The number of requests that were queued.
    pub waited: u64,
    /// The total queue time, in milliseconds.
    pub wait_total_ms: u64,
    /// The API keys, up to three, whose requests were served most often while this key's requests were queued.
    pub behind: Vec<QueueShare>,
}

/// One API key's share of the requests that were served while another key's requests were waiting in the queue.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct QueueShare {
    /// The name of the API key.
    pub key: String,
    /// The API key's percentage of all requests that were served while the delayed key's requests were queued.
    pub percent: u64,
}

/// The simulated effect of more capacity for a model, or of a higher tier for a key.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Recommendation {
    /// A sentence that describes the recommended change and its effect.
    pub sentence: String,
    /// The model that would get more capacity, or `null` if the recommendation is for an API key.
    pub model: Option<String>,
    /// The ID of the API key that would get a higher service tier (priority), or `null` if the recommendation is for a
    /// model.
    pub key_id: Option<String>,
    /// The CLI command that applies the change, if there is one.
    pub command: Option<String>,
    /// The simulated outcome for the requests of the recommendation's model or API key under the current limits.
    pub today: RecommendationOutcome,
    /// The simulated outcome for the requests of the recommendation's model or API key if you apply the recommended
    /// change.
    pub changed: RecommendationOutcome,
    /// The simulated outcome under the current limits for the requests that do not belong to the recommendation's model
    /// or API key.
    pub others_today: RecommendationOutcome,
    /// The simulated outcome after the recommended change for the requests that do not belong to the recommendation's
    /// model or API key.
    pub others_changed: RecommendationOutcome,
}

/// The simulated outcome of a set of requests.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct RecommendationOutcome {
    /// The number of rejected requests.
    pub refused: u64,
    /// The total queue time, in milliseconds.
    pub wait_total_ms: u64,
    /// The total cost, in nano-USD.
    pub cost_nano_usd: u64,
}
