//! The endpoints for the batches of all API keys.

use crate::{Endpoint, NoBody, NoQuery, Page, Tag};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

const TAG: Tag = Tag {
    name: "Batches",
    description: "View and cancel the batches of all API keys. A batch's requests and responses are visible only to \
                  its owner.",
};

/// `GET /batches`
pub const LIST: Endpoint<ListBatchesQuery, NoBody, BatchList> =
    Endpoint::new("get", "/batches", TAG, "list_batches", "List batches for all API keys, newest first");

/// `GET /batches/{batch}`
pub const GET: Endpoint<NoQuery, NoBody, BatchSummary> =
    Endpoint::new("get", "/batches/{batch}", TAG, "get_batch", "Get the status of a batch");

/// `DELETE /batches/{batch}`
pub const CANCEL: Endpoint<NoQuery, NoBody, BatchSummary> =
    Endpoint::new("delete", "/batches/{batch}", TAG, "cancel_batch", "Cancel a batch")
        .description("The gateway stops sending the batch's requests, and keeps the responses that are complete.");

/// The pagination parameters for listing batches.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ListBatchesQuery {
    /// The pagination cursor. Pass the `next` value of the previous page to get the following page.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub after: Option<String>,
}

/// A page of batches.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct BatchList {
    /// The batches of this page, newest first.
    pub batches: Vec<BatchSummary>,
    /// The `after` value for the next page, or `null` on the last page.
    pub next: Option<String>,
}

impl Page for BatchList {
    type Item = BatchSummary;
    const ITEMS: &str = "batches";
}

/// The status of a batch, with the field names of OpenAI's batch object where they exist.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct BatchSummary {
    /// The batch's ID.
    pub id: String,
    /// The name of the API key that runs the batch, or `null` if it is unknown.
    pub key: Option<String>,
    /// The model that the first request in the batch specifies.
    pub model: String,
    /// The status: `in_progress`, `finalizing`, `completed`, `cancelling`, `cancelled`, `expired` or `failed`.
    pub status: String,
    /// The progress of the batch's requests.
    pub request_counts: BatchRequestCounts,
    /// The time at which the batch was created.
    pub created_at: String,
    /// The time at which the batch expires. Requests that have not completed by then are not run.
    pub expires_at: String,
    /// The time at which the results became available, or `null` if they are not available yet.
    pub ended_at: Option<String>,
    /// The fields that this gateway adds to OpenAI's batch object, such as the batch's cost and predicted completion
    /// time.
    pub tokligence: BatchDetails,
}

/// The progress of a batch's requests.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct BatchRequestCounts {
    /// The number of requests in the batch.
    pub total: u64,
    /// The number of requests that succeeded.
    pub completed: u64,
    /// The number of requests that failed.
    pub failed: u64,
}

/// The gateway-specific details of a batch, such as its cost and completion forecast, which providers' batch objects do
/// not have.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct BatchDetails {
    /// The cost so far, in nano-USD.
    pub cost_nano_usd: u64,
    /// The estimated total cost of the batch in nano-USD, or `null` until enough requests have completed for an
    /// estimate.
    pub estimate_nano_usd: Option<u64>,
    /// The maximum cost that the client allowed for the batch, in nano-USD, or `null` if the client set no budget.
    pub budget_nano_usd: Option<u64>,
    /// The reason why the batch is paused, or `null` if it is not paused.
    pub paused: Option<String>,
    /// The predicted completion time, or `null` if there is no forecast.
    pub forecast: Option<BatchForecast>,
    /// The progress of the requests that the gateway forwarded to the provider's own batch API, or `null` if the batch
    /// does not use that API.
    pub provider_service: Option<BatchProviderService>,
    /// The ID of the agent session that tracks the batch's usage, or `null` if there is none.
    pub session_id: Option<String>,
}

/// The predicted completion time of a batch.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct BatchForecast {
    /// The best-case completion time.
    pub earliest: String,
    /// The most likely completion time.
    pub likely: String,
    /// The worst-case completion time.
    pub latest: String,
    /// Whether the batch is likely to complete before it expires.
    pub is_in_time: bool,
    /// The number of weeks of past traffic on which the forecast is based.
    pub past_weeks: u64,
}

/// The progress of a batch whose requests the gateway forwards to a provider's own batch API.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct BatchProviderService {
    /// The target whose batch API receives the requests.
    pub target: String,
    /// The number of requests that the provider's batch API has completed.
    pub answered: u64,
    /// The reason why the gateway stopped sending this batch's requests to the provider's batch API, or `null` if it
    /// has not stopped.
    pub ended: Option<String>,
}
