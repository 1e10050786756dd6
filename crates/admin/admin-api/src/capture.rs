//! The endpoints for content capture: which requests are recorded, who can read them, and their content.

use crate::{Access, Endpoint, NoBody, NoQuery, Page, Tag, TimeRange};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;

const TAG: Tag = Tag {
    name: "Content capture",
    description: "Record the prompts and responses of selected keys and teams, and read or export them.",
};

const READ_RULE: &str = "In addition to a role, the caller needs the permission to read captured content. The read is \
                         recorded in the audit log.";

/// `GET /capture`
pub const STATUS: Endpoint<NoQuery, NoBody, CaptureStatus> = Endpoint::new(
    "get",
    "/capture",
    TAG,
    "get_capture_status",
    "Show the capture policies, readers, storage and losses",
);

/// `PUT /capture/policies/{scope}`
pub const SET_POLICY: Endpoint<NoQuery, SetCapturePolicyRequest, CapturePolicy> =
    Endpoint::new("put", "/capture/policies/{scope}", TAG, "set_capture_policy", "Start recording a key or team")
        .description("The `scope` parameter is `key:NAME` or `team:NAME`. Any existing policy is replaced.");

/// `DELETE /capture/policies/{scope}`
pub const DELETE_POLICY: Endpoint<NoQuery, NoBody, CaptureSubject> =
    Endpoint::new("delete", "/capture/policies/{scope}", TAG, "delete_capture_policy", "Stop recording a key or team")
        .description("Content that has been captured is kept until it expires.");

/// `PUT /capture/readers/{scope}`
pub const GRANT: Endpoint<NoQuery, NoBody, CaptureSubject> =
    Endpoint::new("put", "/capture/readers/{scope}", TAG, "grant_capture_access", "Permit reading captured content")
        .access(Access::RootAdmin)
        .description(
            "The `scope` parameter is `key:NAME` for an API key, or `user:NAME` for a user's SSO sessions. The \
             permission is revoked if the key is rotated or reassigned, or if the user's email address changes.",
        );

/// `DELETE /capture/readers/{scope}`
pub const REVOKE: Endpoint<NoQuery, NoBody, CaptureSubject> = Endpoint::new(
    "delete",
    "/capture/readers/{scope}",
    TAG,
    "revoke_capture_access",
    "Revoke the permission to read captured content",
)
.access(Access::RootAdmin);

/// `GET /capture/requests`
pub const LIST: Endpoint<CaptureQuery, NoBody, CaptureList> =
    Endpoint::new("get", "/capture/requests", TAG, "list_captures", "List captured requests without their content")
        .access(Access::AdminOrLead);

/// `GET /capture/requests/{request}`
pub const GET: Endpoint<NoQuery, NoBody, CaptureContent> =
    Endpoint::new("get", "/capture/requests/{request}", TAG, "get_capture", "Read a captured request and its response")
        .access(Access::AdminOrLead)
        .description(READ_RULE);

/// `GET /capture/export`
pub const EXPORT: Endpoint<CaptureQuery, NoBody, CaptureExport> = Endpoint::new(
    "get",
    "/capture/export",
    TAG,
    "export_captures",
    "Read a page of captured requests with their content",
)
.access(Access::AdminOrLead)
.description(READ_RULE);

/// The settings of a capture policy.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct SetCapturePolicyRequest {
    /// The percentage of requests to record. The default is 100.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 100))]
    pub sample_percent: Option<u8>,
    /// The number of seconds after which recording stops. It cannot be combined with `until`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 3_660 * 86_400))]
    pub duration_s: Option<u64>,
    /// The time at which recording stops, e.g. `tomorrow 6am` or `2026-12-29T22:00:00Z`. Without `until` and
    /// `duration_s`, recording continues until the policy is deleted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub until: Option<String>,
}

/// A key, user or team in the capture settings.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct CaptureSubject {
    /// The key, user or team, as `key:ID`, `user:ID` or `team:ID`.
    pub scope: String,
    /// The name of the key, user or team.
    pub name: String,
    /// Warnings about a change that succeeded.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
}

/// The recording of one key's or team's requests.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct CapturePolicy {
    /// The key or team whose requests are recorded.
    #[serde(flatten)]
    pub subject: CaptureSubject,
    /// The percentage of requests that are recorded.
    pub sample_percent: u8,
    /// The time at which recording stops, in RFC 3339 format, or `null` if it has no end time.
    pub until: Option<String>,
    /// The number of hours for which the content is kept.
    pub retention_hours: u64,
}

/// The state of content capture in the cluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct CaptureStatus {
    /// The policies that are in effect.
    pub policies: Vec<CapturePolicy>,
    /// The keys and users that have permission to read captured content.
    pub readers: Vec<CaptureSubject>,
    /// The place where new content is stored: `disk` or `bucket`.
    pub storage: String,
    /// The number of hours for which content is kept.
    pub retention_hours: u64,
    /// The maximum size of the content that each node stores, in MiB.
    pub max_total_mb: u64,
    /// The statistics of each node.
    pub nodes: Vec<NodeCaptureStats>,
}

/// The capture statistics of one node.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct NodeCaptureStats {
    /// The node's ID.
    pub node: u64,
    /// Whether the node responded. If it did not, the other fields are empty.
    pub reachable: bool,
    /// The size of the content that the node has stored and not yet deleted, in bytes.
    pub bytes: u64,
    /// The number of requests that the node has stored since it started.
    pub stored: u64,
    /// The number of selected requests that the node could not store since it started, by reason.
    pub lost: BTreeMap<String, u64>,
}

/// The filters for captured requests.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct CaptureQuery {
    /// The name or ID of the API key that sent the requests.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// The name or ID of the user who sent the requests.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// The name or ID of the team that was billed for the requests.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub team: Option<String>,
    /// The time range. The default is the whole retention period.
    #[serde(flatten)]
    pub range: TimeRange,
    /// The maximum number of requests in the page. The default is 50. A page with content can end earlier.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 500))]
    pub limit: Option<u64>,
    /// The `next` value of the previous page.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub after: Option<String>,
}

/// A page of captured requests without their content.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct CaptureList {
    /// The requests, newest first.
    pub requests: Vec<CaptureSummary>,
    /// The `after` value for the next page, or `null` if this is the last page.
    pub next: Option<String>,
}

impl Page for CaptureList {
    type Item = CaptureSummary;
    const ITEMS: &str = "requests";
}

/// A page of captured requests with their content.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct CaptureExport {
    /// The requests, newest first.
    pub requests: Vec<CaptureContent>,
    /// The `after` value for the next page, or `null` if this is the last page.
    pub next: Option<String>,
}

/// The metadata of a captured request.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct CaptureSummary {
    /// The request ID, as in the `x-request-id` response header.
    pub request_id: String,
    /// The time at which the request arrived, in RFC 3339 format.
    pub time: String,
    /// The name of the API key.
    pub key: String,
    /// The name of the user, if the request had one.
    pub user: Option<String>,
    /// The name of the team, if the request had one.
    pub team: Option<String>,
    /// The model of the last attempt.
    pub model: String,
    /// The HTTP status of the response, or `null` if the client disconnected before the response started.
    pub status: Option<u16>,
    /// The node that served the request.
    pub node: u64,
}

/// A captured request and its response. Values that guardrails redacted appear as placeholders, and media appears as
/// its size.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct CaptureContent {
    /// The request's metadata.
    #[serde(flatten)]
    pub summary: CaptureSummary,
    /// The API format or endpoint type, e.g. `chat_completions`, `responses`, `messages`, `generate_content` or
    /// `embeddings`.
    pub endpoint: String,
    /// The request body in the client's API format, or `null` if it was too large. A body with more than 100,000 JSON
    /// values is returned as a string that contains the JSON.
    pub request: Value,
    /// The system prompt as OpenTelemetry message parts, if it is separate from the messages.
    pub system_instructions: Value,
    /// The request's conversation as OpenTelemetry messages, or `null` for other endpoint types.
    pub input_messages: Value,
    /// The model's response as OpenTelemetry messages, or `null` for errors and other endpoint types.
    pub output_messages: Value,
    /// The response body. It is `null` for audio, embeddings and streams that were assembled into `output_messages`.
    /// Any other stream is an array of its events.
    pub response: Value,
    /// The size of the response that the client received, in bytes.
    pub response_bytes: u64,
    /// The gateway's own error message, if the request ended with one. A provider's error is in `response`.
    pub error: Option<String>,
    /// Whether the request body or the end of the response is missing because of a size limit.
    pub truncated: bool,
    /// Whether the client disconnected before the end of the response.
    pub client_disconnected: bool,
    /// The reason that the content could not be read. It appears only in an export, in place of the content.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unavailable: Option<String>,
}
