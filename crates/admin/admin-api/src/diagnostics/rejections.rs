//! The endpoint that lists recently rejected requests.

use super::TROUBLESHOOTING_TAG as TAG;
use crate::{Endpoint, NoBody, Page, is_false};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `GET /refusals`
pub const LIST: Endpoint<ListRejectionsQuery, NoBody, RejectionList> = Endpoint::new(
    "get",
    "/refusals",
    TAG,
    "list_rejections",
    "List recently rejected requests on this node or on all nodes",
)
.description(
    "Reads the request log, and the last 10,000 rejections that each node keeps in memory. While the database is \
     unavailable, returns only the rejections in memory.",
);

/// The filters for rejected requests.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ListRejectionsQuery {
    /// The request ID, from the `x-request-id` response header.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    /// The name or ID of the API key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// The error code, e.g. `rate_limit_exceeded`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// The maximum number of rejections to return, which defaults to 50.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(max = 10_000))]
    pub limit: Option<u64>,
    /// Whether to include the rejections of all nodes instead of only the responding node.
    #[serde(default, skip_serializing_if = "is_false")]
    pub all_nodes: bool,
}

/// A list of rejected requests.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct RejectionList {
    /// The rejected requests, newest first.
    pub refusals: Vec<Rejection>,
    /// The IDs of the nodes that did not respond, if `all_nodes` is set.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub silent_nodes: Option<Vec<u64>>,
    /// Whether older rejections can be missing, because the database is unavailable or the search took too long.
    #[serde(skip_serializing_if = "is_false")]
    pub is_partial: bool,
}

// The list always has a single page.
impl Page for RejectionList {
    type Item = Rejection;
    const ITEMS: &str = "refusals";
}

// Nodes also send this type to each other. Its fields are in alphabetical order, like the released message.
/// A request that the gateway rejected.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Rejection {
    /// The time of the rejection.
    pub at: String,
    /// The client's IP address, or `null` if the node no longer has the rejection in memory.
    pub client: Option<String>,
    /// The request ID.
    pub id: String,
    /// The name of the API key, or `null` if the request had no valid key.
    pub key: Option<String>,
    /// The ID of the API key, or `null` if the request had no valid key.
    pub key_id: Option<String>,
    /// The key, user, team or session whose limit caused the rejection, e.g. `team:search`. It is `null` if the
    /// rejection had another cause.
    pub limit_of: Option<String>,
    /// The error message.
    pub message: String,
    /// The model that the request was for.
    pub model: Option<String>,
    /// The ID of the node that rejected the request, if `all_nodes` is set.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node: Option<u64>,
    /// The error code, e.g. `rate_limit_exceeded`.
    pub reason: String,
    /// The HTTP status of the response.
    pub status: u16,
}
