//! The endpoints that explain why a request was served, delayed or rejected.

use super::TROUBLESHOOTING_TAG as TAG;
use crate::{Access, Endpoint, NoBody, Patch};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `GET /why` explains why a request was served, delayed or rejected.
pub const EXPLAIN: Endpoint<ExplainRequestQuery, NoBody, RequestExplanation> =
    Endpoint::new("get", "/why", TAG, "explain_request", "Explain why a request was served, delayed or rejected")
        .access(Access::AdminOrLead)
        .description(
            "Specify either `id`, or `key` with an optional `at`. A search by time selects the nearest rejection, or \
             else the longest wait, or else the nearest request. Team leads see only the names in their own team.",
        );

/// `GET /api/v1/me/why` explains why one of the caller's own requests was served, delayed or rejected.
pub const EXPLAIN_OWN: Endpoint<ExplainRequestQuery, NoBody, RequestExplanation> =
    Endpoint::new("get", "/api/v1/me/why", TAG, "explain_own_request", "Explain one of the caller's requests")
        .access(Access::AnyKey)
        .description("Specify either `id` or `at`. The response contains no names of other callers.");

/// The request to explain.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ExplainRequestQuery {
    /// The request ID, from the `x-request-id` response header.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    /// The name or ID of the API key whose requests are searched. The `/api/v1/me/why` endpoint does not accept this
    /// parameter.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// The approximate time of the request to explain, e.g. `yesterday at 14:10`. The default is the current time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub at: Option<String>,
}

/// An explanation of why one request was served, delayed or rejected.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct RequestExplanation {
    /// The request ID.
    pub id: String,
    /// The time at which the request arrived.
    pub at: String,
    /// The ID of the node that received the request.
    pub node: u64,
    /// The explanation in three sentences: what happened to the request, why, and what the caller can do next.
    pub sentences: Vec<String>,
    /// The outcome of the last attempt: `served`, `refused` (rejected), `failed` (upstream error), `cut` (interrupted),
    /// `unreached` (provider unreachable) or `left` (client disconnected).
    pub outcome: String,
    /// The ID of the API key, or `null` if the request had no valid key.
    pub key_id: Option<String>,
    /// The name of the API key, or `(deleted)` if the key no longer exists.
    pub key: Option<String>,
    /// The name of the user who sent the request, or `null` if the request has no known user.
    pub user: Option<String>,
    /// The name of the team that the request belongs to, or `null` if the request has no known team.
    pub team: Option<String>,
    /// The model that the client requested.
    pub model: Option<String>,
    /// The total time in the queue, in microseconds.
    pub wait_us: u64,
    /// The number of requests, including this one, that were rejected in the same way within the same 10-second
    /// interval. It is `null` if the request was not rejected.
    pub equal_refusals: Option<u64>,
    /// Whether this explanation is based on an earlier, identical rejection, because the gateway was rejecting too many
    /// requests to record each one.
    pub is_of_flood: bool,
    /// The attempts to serve the request, in chronological order.
    pub tries: Vec<AttemptExplanation>,
    /// The limit that rejected or delayed the request, if there was one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub limit: Option<LimitExplanation>,
    /// The callers that were using the capacity of the limit in `limit`, largest share first. Only admins and team
    /// leads see this field.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub held_by: Option<Vec<LimitShare>>,
    /// The callers that were served while the request was queued. Only admins and team leads see this field.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub went_first: Option<Vec<LimitShare>>,
    /// The start of the period over which the callers' usage in `held_by` is measured. It is `null` for a concurrency
    /// limit or a lifetime quota.
    #[serde(skip_serializing_if = "Patch::is_keep")]
    pub held_since: Patch<String>,
    /// Whether `held_by` and `went_first` are incomplete because there were too many requests to analyze. If so, they
    /// cover only the requests closest in time to the explained request.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub is_partial: Option<bool>,
    /// The number of concurrent requests that counted toward the limit but are missing from `held_by`. Their callers
    /// are unknown, because a caller is recorded only when its request completes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub holders_unknown: Option<u64>,
    /// A summary of the caller's requests shortly before and after the time that you searched for. It is present only
    /// if you searched by time instead of by request ID.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub around: Option<NearbyTraffic>,
}

/// The limit that rejected or delayed a request. If the limit belongs to a model, callers without an admin role see
/// only the `of` and `in_words` fields.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct LimitExplanation {
    /// The owner of the limit: a model name, or a key, user or team such as `team:search`.
    pub of: Option<String>,
    /// The limit as text, e.g. `2,000,000 tokens per minute`.
    pub in_words: String,
    /// The quantity that the limit counts: `requests`, `tokens`, `input_tokens`, `output_tokens`, `concurrent`
    /// (concurrent requests), or the name of a quota, e.g. `tokens_per_day`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub counts: Option<String>,
    /// The maximum that the limit allows, in requests, tokens or nano-USD depending on `counts`. It is `null` if the
    /// maximum is unknown.
    #[serde(skip_serializing_if = "Patch::is_keep")]
    pub most: Patch<u64>,
    /// The period of a rate limit in seconds, or `null` for other limits.
    #[serde(skip_serializing_if = "Patch::is_keep")]
    pub per_s: Patch<u64>,
    /// Whether the limit was reported by the provider instead of being configured in the gateway.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub is_providers: Option<bool>,
    /// The amount of the quota or budget that was already used, in the same unit as `most`. It is present only if a
    /// quota or budget rejected the request.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub used: Option<u64>,
    /// The amount of the quota or budget that was reserved for running requests, in the same unit as `most`. It is
    /// present only if a quota or budget rejected the request.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub held: Option<u64>,
}

/// One attempt to serve a request.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct AttemptExplanation {
    /// The time at which the attempt asked for capacity under the gateway's limits.
    pub at: String,
    /// The outcome: `served`, `refused` (rejected), `failed` (upstream error), `cut` (interrupted), `unreached`
    /// (provider unreachable) or `left` (client disconnected).
    pub outcome: String,
    /// The model that the client requested.
    pub model: Option<String>,
    /// The model whose limits applied, after resolving aliases and fallbacks.
    pub pool: Option<String>,
    /// The target (provider endpoint) that the attempt was sent to, or `null` if there was none.
    pub target: Option<String>,
    /// The time in the queue, in microseconds.
    pub wait_us: u64,
    /// The attempt's position in the queue when it arrived, starting at 1, or `null` if it was not queued.
    pub queue_position: Option<u32>,
    /// The price that applied, or `null` if the model had no price.
    pub price: Option<AttemptPrice>,
    /// The attempt's priority, from 0 (highest) to 9 (lowest). It is present only if the attempt reached the limit
    /// check.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub priority: Option<u8>,
    /// The longest time that the attempt was allowed to wait in the queue, in milliseconds. It is present only if the
    /// attempt reached the limit check.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub wait_ms_max: Option<u64>,
    /// The number of input tokens according to the gateway's own count. It is present only if the attempt reached the
    /// limit check.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub counted_prompt_tokens: Option<u64>,
    /// The tokens and cost that the attempt needed to reserve. It is present only if the attempt reached the limit
    /// check.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reserved: Option<AttemptAmounts>,
    /// The HTTP status that the gateway or the provider returned. It is 0 if the provider was called but returned no
    /// status.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub status: Option<u16>,
    /// The duration of the upstream request, in microseconds. It is omitted if no provider was called.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub took_us: Option<u64>,
    /// The tokens and cost that were charged for the attempt. It is omitted if no provider was called.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub charged: Option<AttemptAmounts>,
    /// The number of input tokens that the provider reported.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub prompt_tokens: Option<u64>,
    /// The number of output tokens.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub completion_tokens: Option<u64>,
    /// The error code, if the gateway returned an error.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// The summary of the error, if the gateway returned one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
}

/// The price of the tokens in an attempt.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct AttemptPrice {
    /// The price of 1,000 input tokens, in nano-USD.
    pub input_nano_usd_per_1k: u64,
    /// The price of 1,000 output tokens, in nano-USD.
    pub output_nano_usd_per_1k: u64,
}

/// The amounts that an attempt reserved or was charged.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct AttemptAmounts {
    /// The number of tokens that count toward rate limits.
    pub tokens: u64,
    /// The number of tokens that count toward quotas.
    pub quota_tokens: u64,
    /// The cost, in nano-USD.
    pub cost_nano_usd: u64,
}

/// The amount of a limit's capacity that one caller used, and its percentage of the total.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct LimitShare {
    /// The name of the API key, or `null` in the entry that combines all keys that are not listed individually.
    pub key: Option<String>,
    /// The name of the user.
    pub user: Option<String>,
    /// The name of the team.
    pub team: Option<String>,
    /// The number of the caller's requests that count toward this share.
    pub requests: u64,
    /// The amount used, in the unit of the limit.
    pub amount: u64,
    /// The amount as text, e.g. `2,000 tokens`.
    pub in_words: String,
    /// The caller's `amount` as a percentage of the total amount of all entries in the list.
    pub percent: u64,
}

/// A caller's requests around a point in time.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct NearbyTraffic {
    /// The number of seconds before and after the specified time in which requests are counted.
    pub within_s: u64,
    /// The number of requests.
    pub requests: u64,
    /// The number of rejected requests.
    pub refused: u64,
    /// The number of requests that were queued.
    pub waited: u64,
}
