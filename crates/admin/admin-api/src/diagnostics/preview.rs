//! The endpoint that replays recorded requests under changed limits.

use super::ANALYSIS_TAG as TAG;
use crate::{Access, Endpoint, JsonObject, NoQuery, TimeRange};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `POST /preview`
pub const RUN: Endpoint<NoQuery, PreviewRequest, Preview> = Endpoint::new(
    "post",
    "/preview",
    TAG,
    "preview_limit_changes",
    "Preview how limit changes would have affected past requests",
)
.access(Access::AdminOrLead)
.description(
    "The gateway replays the recorded requests with the current limits and with the changed limits, and applies \
     nothing. The default time range is the last 7 days.",
);

/// A request to preview limit changes by replaying recorded traffic. It specifies the changes and the traffic to
/// replay.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct PreviewRequest {
    /// The limit changes to preview. Specify between 1 and 100.
    #[serde(default)]
    pub changes: Vec<PreviewChange>,
    /// The maximum number of requests to replay, starting from the most recent.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(max = u64::MAX))]
    pub requests_max: Option<u64>,
    /// The time range of the requests.
    #[serde(flatten)]
    pub time: TimeRange,
}

/// One limit change to preview, in the form of the admin API request that would apply the change.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct PreviewChange {
    /// The HTTP method, e.g. `PATCH`.
    pub method: String,
    /// The path relative to `/api/v1/admin`, e.g. `/keys/batch`.
    pub path: String,
    /// The JSON body of the admin API request that would apply the change.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub body: Option<JsonObject>,
}

/// The predicted effect of changes to limits.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Preview {
    /// The start of the time range that was replayed.
    pub from: String,
    /// The end of the time range that was replayed.
    pub to: String,
    /// The result in a few sentences.
    pub summary: String,
    /// Notes on the assumptions and uncertainties of the replay that this preview is based on.
    pub notes: Vec<String>,
    /// Whether a replay under the current limits reproduces the recorded outcome for every API key. If so, the
    /// simulation is considered reliable.
    pub is_confirmed: bool,
    /// Whether the prediction is precise for every API key. A prediction is precise if the uncertainty in rejections is
    /// at most 2% of the requests, and the uncertainty in the median queue time is at most 10%.
    pub is_close: bool,
    /// The number of replayed requests that the proposed changes could affect, because a changed limit may apply to
    /// them.
    pub requests_touched: u64,
    /// The result for all keys combined.
    pub all: PreviewComparison,
    /// The results for up to 500 keys, most affected first.
    pub keys: Vec<KeyPreview>,
    /// The number of additional API keys that were omitted because `keys` is limited to 500 entries.
    pub more_keys: u64,
}

/// The predicted effect on one API key.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct KeyPreview {
    /// The ID of the API key.
    pub key_id: String,
    /// The name of the API key, or its ID if it no longer exists.
    pub key: String,
    /// The API key's recorded outcome, compared with its simulated outcomes under the current and the changed limits.
    #[serde(flatten)]
    pub comparison: PreviewComparison,
}

/// A comparison of what happened to a set of recorded requests with two simulations: one under the current limits and
/// one under the changed limits.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct PreviewComparison {
    /// The number of recorded requests.
    pub requests: u64,
    /// The number of additional requests that the changed limits would reject, compared with the current limits.
    pub more_refused: u64,
    /// The number by which the changed limits would reduce rejected requests, compared with the current limits.
    pub served_after_all: u64,
    /// The outcome that the requests actually had, according to the gateway's records.
    pub happened: PreviewOutcome,
    /// The outcome of the replay with the current limits.
    pub today: PreviewOutcome,
    /// The outcome of the replay with the changed limits.
    pub changed: PreviewOutcome,
    /// The uncertainty of the simulated outcome in `changed`, as the lowest and highest expected values.
    pub range: PreviewRange,
    /// Whether the replay with the current limits (`today`) matches the recorded outcome (`happened`). They match if
    /// the rejection counts differ by at most 2% of the requests, and the median queue times by at most 10%.
    pub is_confirmed: bool,
    /// Whether the prediction in `changed` is precise according to `range`. It is precise if the uncertainty in
    /// rejections is at most 2% of the requests, and the uncertainty in the median queue time is at most 10%.
    pub is_close: bool,
}

/// The outcome of a set of requests under one set of limits.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct PreviewOutcome {
    /// The number of requests that a limit rejected, plus the requests whose client disconnected while they were
    /// queued.
    pub refused: u64,
    /// The number of requests that were served after waiting in the queue.
    pub waited: u64,
    /// The median queue time of the served requests, in milliseconds.
    pub wait_median_ms: u64,
    /// The 95th percentile of the queue time, in milliseconds.
    pub wait_p95_ms: u64,
    /// The total queue time, in milliseconds.
    pub wait_total_ms: u64,
    /// The number of tokens charged.
    pub tokens: u64,
    /// The total cost, in nano-USD.
    pub cost_nano_usd: u64,
}

/// The uncertainty of a preview: the lowest and highest expected number of rejections and median queue time under the
/// changed limits.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct PreviewRange {
    /// The lowest and highest expected number of rejected requests, as `[min, max]`.
    pub refused: [u64; 2],
    /// The lowest and highest expected median queue time in milliseconds, as `[min, max]`.
    pub wait_median_ms: [u64; 2],
}
