//! The endpoints that search and follow the request log.

use super::cache_misses::CacheMissCause;
use super::limit_description::LimitDescription;
use crate::{Access, Dollars, Endpoint, NoBody, NoQuery, Page, Tag, TimeRange, is_false};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

const TAG: Tag = Tag {
    name: "Request logs",
    description: "Search and follow the log of client requests, with their attempts, errors, timing, tokens and cost.",
};

const LIST_DESCRIPTION: &str = "Returns the requests of all nodes, newest first. A search that takes too long returns \
                                fewer requests than `limit`, or none, and a `next` cursor. Continue until `next` is \
                                `null`.";
const TAIL_DESCRIPTION: &str = "Without `after`, returns the latest requests. With `after`, returns each request that \
                                was stored since that response exactly once, even if a node stored it late.";

/// `GET /logs`
pub const LIST: Endpoint<ListLogsQuery, NoBody, RequestLogList> =
    Endpoint::new("get", "/logs", TAG, "list_logs", "Search the request log")
        .access(Access::AdminOrLead)
        .description(LIST_DESCRIPTION);

/// `GET /logs/tail`
pub const TAIL: Endpoint<ListLogsQuery, NoBody, RequestLogTail> =
    Endpoint::new("get", "/logs/tail", TAG, "tail_logs", "Follow the request log")
        .access(Access::AdminOrLead)
        .description(TAIL_DESCRIPTION);

/// `GET /logs/{request}`
pub const GET: Endpoint<NoQuery, NoBody, RequestLogEntry> =
    Endpoint::new("get", "/logs/{request}", TAG, "get_log", "Show the log entry of a request")
        .access(Access::AdminOrLead);

/// `GET /api/v1/me/logs`
pub const LIST_OWN: Endpoint<ListLogsQuery, NoBody, RequestLogList> =
    Endpoint::new("get", "/api/v1/me/logs", TAG, "list_own_logs", "Search your own requests")
        .access(Access::AnyKey)
        .description(LIST_DESCRIPTION);

/// `GET /api/v1/me/logs/tail`
pub const TAIL_OWN: Endpoint<ListLogsQuery, NoBody, RequestLogTail> =
    Endpoint::new("get", "/api/v1/me/logs/tail", TAG, "tail_own_logs", "Follow your own requests")
        .access(Access::AnyKey)
        .description(TAIL_DESCRIPTION);

/// `GET /api/v1/me/logs/{request}`
pub const GET_OWN: Endpoint<NoQuery, NoBody, RequestLogEntry> =
    Endpoint::new("get", "/api/v1/me/logs/{request}", TAG, "get_own_log", "Show the log entry of one of your requests")
        .access(Access::AnyKey);

/// The filters for the request log. A request must match all filters that are set.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ListLogsQuery {
    /// The range in which the requests arrived.
    #[serde(flatten)]
    pub time: TimeRange,
    /// The HTTP status of the response, e.g. `429`, or a class of statuses, e.g. `5xx`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub status: Option<String>,
    /// The outcome of the request: `success`, `rejected`, `upstream_error`, `interrupted`, `canceled` or `lost`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub outcome: Option<String>,
    /// Whether to return only requests whose outcome is not `success`.
    #[serde(default, skip_serializing_if = "is_false")]
    pub errors: bool,
    /// The model name that the client requested, or the configured model that it resolved to.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub model: Option<String>,
    /// The name or ID of the API key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// The name, email address or ID of the user.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// The name or ID of the team.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub team: Option<String>,
    /// The error code of the request or of any attempt, e.g. `rate_limit_exceeded`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error_code: Option<String>,
    /// Text in the error message of the request or of any attempt. The comparison ignores case.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error_message: Option<String>,
    /// The target of any attempt.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub target: Option<String>,
    /// The reporting tag.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tag: Option<String>,
    /// The ID of an agent session, or the name of a session that has not expired.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub session: Option<String>,
    /// Text in the name of the client program, e.g. `claude-cli`. The comparison ignores case.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub client: Option<String>,
    /// The endpoint type, e.g. `chat` or `embeddings`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub endpoint_type: Option<String>,
    /// The response cache status: `hit`, `miss`, `bypass` or `replay`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cache: Option<String>,
    /// The ID of the node that served the request.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node: Option<u64>,
    /// The minimum latency, in microseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub min_latency_us: Option<u64>,
    /// The minimum time to first token, in microseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub min_ttft_us: Option<u64>,
    /// The minimum queue time, in microseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub min_queue_us: Option<u64>,
    /// The minimum number of input tokens.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub min_input_tokens: Option<u64>,
    /// The minimum number of output tokens.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub min_output_tokens: Option<u64>,
    /// The minimum number of cached input tokens.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub min_cached_tokens: Option<u64>,
    /// The minimum cost, in US dollars.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub min_cost_usd: Option<Dollars>,
    /// The minimum number of attempts. Use 2 to find requests that were retried or used a fallback.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub min_attempts: Option<u64>,
    /// The maximum number of requests to return, which defaults to 50. When you follow the log, it applies only to the
    /// first response.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(max = 1_000))]
    pub limit: Option<u64>,
    /// The `next` value of the previous response.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub after: Option<String>,
}

/// One page of the request log.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct RequestLogList {
    /// The requests, newest first.
    pub requests: Vec<RequestLogEntry>,
    /// The `after` value for the next page, or `null` if the search is complete.
    pub next: Option<String>,
}

impl Page for RequestLogList {
    type Item = RequestLogEntry;
    const ITEMS: &str = "requests";
}

/// The latest requests, or the requests that were stored since the previous response.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct RequestLogTail {
    /// The requests, oldest first.
    pub requests: Vec<RequestLogEntry>,
    /// The `after` value for the next call, which any node accepts.
    pub next: String,
    /// Whether more requests are already stored, so that you can call again without waiting.
    pub has_more: bool,
}

/// One client request. Its tokens and cost are the totals of its attempts.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct RequestLogEntry {
    /// The request ID, from the `x-request-id` response header.
    pub id: String,
    /// The time at which the request arrived.
    pub at: String,
    /// The ID of the node that served the request.
    pub node: u64,
    /// The HTTP status of the response. It is 499 if the client disconnected before the response started, and 0 if the
    /// request was lost.
    pub status: u16,
    /// The outcome of the request: `success`, `rejected`, `upstream_error`, `interrupted`, `canceled` or `lost`.
    pub outcome: String,
    /// The error that ended the request.
    pub error: Option<RequestLogError>,
    /// The limit that rejected or delayed the request. A model's limit is hidden from callers without a role.
    pub limit: Option<LimitDescription>,
    /// The number of requests that this entry represents. It is more than 1 for a flood of identical rejections.
    pub count: u64,
    /// The endpoint type, e.g. `chat`, or `null` for a route that calls no model.
    pub endpoint_type: Option<String>,
    /// The model name that the client requested.
    pub model: Option<String>,
    /// The configured model that `model` resolved to.
    pub configured_model: Option<String>,
    /// The names of the routing rules that applied, in order and separated by commas. It is omitted if no rule applied.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rule: Option<String>,
    /// The target of the last attempt.
    pub target: Option<String>,
    /// Whether the client requested a stream.
    pub stream: bool,
    /// Whether the request is a line of a batch.
    pub batch: bool,
    /// The response cache status: `hit`, `miss`, `bypass` or `replay`. It is `null` if caching does not apply.
    pub cache: Option<String>,
    /// Whether the request was selected for content capture.
    pub captured: bool,
    /// The ID of the API key, or `null` if the request had no valid key.
    pub key_id: Option<String>,
    /// The current name of the API key.
    pub key: Option<String>,
    /// The ID of the user.
    pub user_id: Option<String>,
    /// The current name of the user.
    pub user: Option<String>,
    /// The ID of the team that was billed.
    pub team_id: Option<String>,
    /// The current name of the team.
    pub team: Option<String>,
    /// The reporting tag.
    pub tag: Option<String>,
    /// The ID of the agent session.
    pub session_id: Option<String>,
    /// The name of the agent session, or `null` if the session has expired.
    pub session: Option<String>,
    /// The client program, from the `User-Agent` header.
    pub client: Option<String>,
    /// The time from the request's arrival to the end of its response, in microseconds.
    pub latency_us: u64,
    /// The time from the request's arrival to the first token of a stream, in microseconds.
    pub ttft_us: Option<u64>,
    /// The time that the request waited for admission, in microseconds.
    pub queue_us: u64,
    /// The number of input tokens, including cached tokens.
    pub input_tokens: u64,
    /// The number of output tokens.
    pub output_tokens: u64,
    /// The number of input tokens that were read from the provider's prompt cache.
    pub cached_tokens: u64,
    /// The cost in nano-USD, at the prices that applied to the request.
    pub cost_nano_usd: u64,
    /// Whether the tokens and the cost are an estimate, because a provider did not report an attempt's usage.
    pub estimated: bool,
    /// The prompt cache miss of this request. It appears a few seconds after the entry, and is omitted if there is none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub prompt_cache_miss: Option<CacheMissCause>,
    /// The attempts, oldest first.
    pub attempts: Vec<RequestLogAttempt>,
}

/// One attempt to serve a request from a target.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct RequestLogAttempt {
    /// The number of the attempt, starting at 1.
    pub number: u64,
    /// The model that was called.
    pub model: String,
    /// The target that was called.
    pub target: String,
    /// Whether the model is a fallback for the requested model.
    pub fallback: bool,
    /// The outcome of the attempt, with the same values as a request's `outcome`.
    pub outcome: String,
    /// The provider's HTTP status, or `null` if none was received.
    pub status: Option<u16>,
    /// The reason why the attempt failed.
    pub error: Option<RequestLogError>,
    /// The time from the request's arrival to the start of the attempt, in microseconds.
    pub start_us: u64,
    /// The duration of the attempt, in microseconds.
    pub duration_us: u64,
    /// The number of input tokens, including cached tokens.
    pub input_tokens: u64,
    /// The number of output tokens.
    pub output_tokens: u64,
    /// The number of input tokens that were read from the provider's prompt cache.
    pub cached_tokens: u64,
    /// The cost in nano-USD.
    pub cost_nano_usd: u64,
    /// The provider's ID for the attempt. It is included only when you retrieve a single request.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub provider_request_id: Option<String>,
}

/// The error of a request or an attempt.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct RequestLogError {
    /// The error code, or `null` if the provider returned none.
    pub code: Option<String>,
    /// The error message, without secrets and without text from the request.
    pub message: String,
    /// The origin of the code and the message: `provider` or `gateway`.
    pub source: String,
}
