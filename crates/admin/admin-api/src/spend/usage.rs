//! The endpoints that list and export usage records.

use super::USAGE_TAG;
use crate::{Access, Endpoint, NoBody, NoQuery, Page, Patch, Period};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `GET /usage`
pub const LIST: Endpoint<ListUsageQuery, NoBody, UsageRecordList> = Endpoint::new(
    "get",
    "/usage",
    USAGE_TAG,
    "list_usage",
    "List or export usage records",
)
.access(Access::AdminOrFinance)
.description(
    "There is one record for each attempt to send a request to a provider. With `format`, the response contains \
         all records of the period, as CSV or as a plain JSON array.",
)
.media_types(&["application/json", "text/csv"]);

/// `GET /usage/{request}`
pub const GET_REQUEST: Endpoint<NoQuery, NoBody, RequestUsage> =
    Endpoint::new("get", "/usage/{request}", USAGE_TAG, "get_request_usage", "Get the usage records for a request ID")
        .description("A request that is still running, or that the gateway rejected, has no usage records.");

/// The filters, pagination and format for listing usage records.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ListUsageQuery {
    /// The period to list.
    #[serde(flatten)]
    pub period: Period,
    /// The pagination cursor. Pass the `next` value of the previous page to get the following page.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub after: Option<String>,
    /// The maximum number of records per page, from 1 to 1,000. The default is 100. With `latest`, 0 means 1.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(max = 1_000))]
    pub limit: Option<u64>,
    /// The file format in which to export all matching records instead of one page: `csv` or `json`. It cannot be
    /// combined with `after`, `limit` or `latest`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub format: Option<String>,
    /// Whether to list the newest records first. If true, each record also includes the name of its API key.
    #[serde(default, skip_serializing_if = "crate::is_false")]
    pub latest: bool,
    /// The name, ID or prefix of the API key to filter by. You can use this filter only with `latest=true`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// The model to filter by. You can use this filter only with `latest=true`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub model: Option<String>,
}

/// One page of usage records.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct UsageRecordList {
    /// The records.
    pub usage: Vec<UsageRecord>,
    /// The `after` value for the next page, or `null` on the last page.
    pub next: Option<String>,
}

impl Page for UsageRecordList {
    type Item = UsageRecord;
    const ITEMS: &str = "usage";
}

/// The usage records of one request.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct RequestUsage {
    /// The record of each attempt.
    pub calls: Vec<UsageRecord>,
}

/// The usage of one attempt to send a request to a provider.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct UsageRecord {
    /// The request ID. If the request was retried, the later attempts have the suffixes `.1`, `.2` and so on.
    pub request_id: String,
    /// The attempt's outcome: `ok`, `refused` (upstream 4xx), `failed` (upstream 5xx), `cut` (interrupted) or `lost`
    /// (outcome unknown). A record with the status `correction` is not an attempt but an adjustment of earlier costs.
    pub status: String,
    /// The time at which the attempt started, in microseconds since the Unix epoch.
    pub started_at: u64,
    /// The day in `quotas.time_zone` whose budgets and reports contain the attempt, e.g. `2027-01-31`. Around midnight,
    /// it can differ from the day of `started_at`.
    pub date: String,
    /// The ID of the API key.
    pub key_id: String,
    /// The name of the API key, or `null` if it is unknown. When you list usage records, this field is included only
    /// with `latest=true`.
    #[serde(skip_serializing_if = "Patch::is_keep")]
    pub key: Patch<String>,
    /// The ID of the user.
    pub user_id: Option<String>,
    /// The ID of the team.
    pub team_id: Option<String>,
    /// The configured model or wildcard pattern that served the request.
    pub pool: String,
    /// The requested model.
    pub model: String,
    /// The name of the target (provider endpoint) that received the attempt.
    pub provider: String,
    /// The priority of the request, where 0 is the highest.
    pub priority: u8,
    /// The number of tokens that the gateway reserved against limits before it sent the attempt.
    pub reserved_tokens: u64,
    /// The number of input tokens.
    pub prompt_tokens: u64,
    /// The number of output tokens.
    pub completion_tokens: u64,
    /// The number of tokens that count toward limits and quotas.
    pub charged_tokens: u64,
    /// The cost in nano-USD, or `null` if the record was written by an older gateway version that did not track prices.
    /// The cost can be negative only if `status` is `correction`.
    pub cost_nano_usd: Option<i64>,
    /// The provider's HTTP status, or 0 if none was received.
    pub http_status: u16,
    /// Whether the response was streamed.
    pub streamed: bool,
    /// The duration of the attempt, in microseconds.
    pub latency_us: u64,
    /// The time spent in the queue, in microseconds.
    pub queue_wait_us: u64,
    /// The ID of the agent session that the request belongs to, or `null` if there is none.
    pub session_id: Option<String>,
    /// The reason why the recorded cost can differ from the provider's invoice: `unpriced` (some usage has no price),
    /// `estimated` (the gateway estimated the usage) or `implausible` (the provider reported implausibly high usage).
    /// It is `null` if none of these applies.
    pub incomplete: Option<String>,
    /// The guardrail matches as `RULE=MODE:COUNT` entries, e.g. `card=monitor:1 email=redact:2`.
    pub findings: Option<String>,
    /// The tag that labels this usage in reports, taken from the request or else from the default tag of its API key,
    /// user or team. It is `null` if there is no tag.
    pub tag: Option<String>,
    /// The request ID that the provider returned.
    pub provider_request_id: Option<String>,
    /// The endpoint type, e.g. `speech`, or `null` for chat and embeddings.
    pub kind: Option<String>,
    /// The usage in units other than tokens, e.g. `seconds=12.5`.
    pub units: Option<String>,
    /// The details that affect the price, e.g. `cached=1200 web_searches=2`.
    pub billing_details: Option<String>,
    /// The provider's name for the model that served the attempt. Null in the records of earlier releases.
    pub upstream_model: Option<String>,
    /// The cost that the provider reported, in nano-USD, or null if it reported none.
    pub reported_cost_nano_usd: Option<i64>,
}
