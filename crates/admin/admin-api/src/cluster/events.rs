//! The endpoints for the cluster's event log and its earlier states.

use crate::limits::pools::ModelLimits;
use crate::models::circuits::CircuitBreaker;
use crate::{Endpoint, NoBody, Tag, is_false};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

const TAG: Tag =
    Tag { name: "Event log", description: "Follow changes to the cluster state, and view earlier states." };

/// The maximum number of entries in one response.
pub const PAGE_SIZE: usize = 500;

/// `GET /events`
pub const LIST: Endpoint<ListEventsQuery, NoBody, EventPage> =
    Endpoint::new("get", "/events", TAG, "list_events", "List or follow the cluster's event log").description(
        "A response contains at most 500 entries. To follow the log, pass each response's `next` as `from`, and set \
         `wait_ms`.",
    );

/// `GET /events/{index}`
pub const STATE_AT: Endpoint<PastClusterStateQuery, NoBody, PastClusterState> = Endpoint::new(
    "get",
    "/events/{index}",
    TAG,
    "get_past_cluster_state",
    "Get the cluster state at a log index or time",
)
.description(
    "The path parameter is a log index or a time, e.g. `1500` or `2026-12-23T09:00:00Z`. The request is rejected if \
     the responding node's log does not go back that far.",
);

/// The part of the event log to return.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ListEventsQuery {
    /// The log index of the first entry to return. If you omit it, the response starts with the most recent entries,
    /// and `last` specifies how many.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub from: Option<u64>,
    /// The number of recent entries to return if `from` is omitted. The default is 0.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(max = PAGE_SIZE))]
    pub last: Option<u64>,
    /// The maximum time to wait for an entry if there is none yet, in milliseconds. The default is 0.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(max = 30_000))]
    pub wait_ms: Option<u64>,
}

/// The options for reading an earlier cluster state.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct PastClusterStateQuery {
    /// Whether to return the quotas of all keys, users and teams instead of the first 1,000.
    #[serde(default, skip_serializing_if = "is_false")]
    pub all_quotas: bool,
    /// Whether to include the current name of each quota's owner. The names are omitted during a database outage.
    #[serde(default, skip_serializing_if = "is_false")]
    pub names: bool,
}

/// A page of the event log.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct EventPage {
    /// The entries, in log order.
    pub events: Vec<EventLogEntry>,
    /// The pagination cursor. Pass it as `from` in your next request, to any node, to continue reading the log.
    pub next: u64,
}

/// One entry of the event log.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct EventLogEntry {
    /// The entry's index, which is the same on every node.
    pub index: u64,
    /// The Raft election term in which the entry was added. The term increases with each leader election.
    pub term: u64,
    /// The estimated time at which the entry was added to the log. It is omitted for leader and membership changes,
    /// which have no timestamp.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub time: Option<String>,
    /// Whether the entry had no effect, because the cluster's leader changed after the entry was proposed and before it
    /// was added to the log.
    #[serde(skip_serializing_if = "is_false")]
    pub void: bool,
    /// The entry's operations, in order. Each is an object with its type in `op`, and other fields that depend on the
    /// type.
    pub ops: Vec<Value>,
}

/// The cluster state as it was at an earlier position (index) in the event log.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct PastClusterState {
    /// The index of the last event log entry that this state includes.
    pub index: u64,
    /// The hexadecimal checksum of the state, which is the same on every node.
    pub digest: String,
    /// The event log index of the snapshot from which this state was rebuilt. It has no value if the state was rebuilt
    /// by replaying the log from its first entry.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub snapshot_index: Option<u64>,
    /// The estimated time at which the cluster was in this state.
    pub time: String,
    /// The models, with their limits and usage.
    pub pools: Vec<ModelLimits>,
    /// The nodes and their states.
    pub nodes: Vec<PastNodeState>,
    /// The quotas and budgets of at most 1,000 keys, users and teams, unless you set `all_quotas`.
    pub quotas: Vec<PastQuotaState>,
    /// Whether the `quotas` list reached its maximum length, so that some quotas may be missing from it.
    pub more_quotas: bool,
    /// The circuit breakers that were open or had recorded failures.
    pub circuits: Vec<CircuitBreaker>,
    /// The number of revoked keys, users and teams.
    pub revoked: u64,
}

/// The state of a node at an index of the event log.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct PastNodeState {
    /// The node's ID.
    pub id: u64,
    /// An identifier for this run of the node's process: the event log index at which the process started. It changes
    /// when the node restarts.
    pub incarnation: u64,
    /// The generation number of the node's capacity reservations. It starts at 1 when the node's process starts, and
    /// increases each time the node's reserved capacity expires.
    pub epoch: u64,
    /// The node's state: `whole` (in normal service), `draining` (being taken out of service), `drained` (out of
    /// service) or `fenced` (declared failed, with its reserved capacity released).
    pub part: String,
}

/// The state of a quota or budget at an index of the event log.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct PastQuotaState {
    /// The key, user or team that has the quota, as `key:ID`, `user:ID` or `team:ID`.
    pub scope: String,
    /// The current name of the key, user, team or session. It is included only if you set `names`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// The name of the quota or budget, e.g. `tokens_per_day`. The name determines the unit of `limit`, `used` and
    /// `pending`: tokens, requests or nano-USD.
    pub quota: String,
    /// The limit of the quota or budget at that point in the event log.
    pub limit: u64,
    /// The amount of the quota or budget that had been used at that point in the event log.
    pub used: u64,
    /// The amount that was reserved for requests in flight.
    pub pending: u64,
}
