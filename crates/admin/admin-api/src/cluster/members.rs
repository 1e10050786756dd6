//! The endpoints for the cluster's status, membership, upgrades and backups.

use crate::{Access, Endpoint, NoBody, NoQuery, Tag, is_false};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub(super) const TAG: Tag =
    Tag { name: "Cluster", description: "Check the cluster's nodes, change its membership, and download backups." };

/// `GET /cluster`
pub const STATUS: Endpoint<ClusterStatusQuery, NoBody, ClusterStatus> =
    Endpoint::new("get", "/cluster", TAG, "get_cluster_status", "Get the cluster status")
        .description("The response is the view of the node that receives this request. It does not require a leader.");

/// `GET /cluster/backup`
pub const BACKUP: Endpoint<ClusterBackupQuery, NoBody, NoBody> = Endpoint::new(
    "get",
    "/cluster/backup",
    TAG,
    "download_cluster_backup",
    "Download a backup",
)
.access(Access::RootAdmin)
.description(
    "Any node can create a backup, with or without a leader. The request fails if the database is unavailable. The file \
     is encrypted with the secret that `required_key` in the backup status describes.",
)
.media_types(&["application/octet-stream"]);

/// `POST /cluster/members`
pub const ADD: Endpoint<NoQuery, AddClusterMemberRequest, ClusterStatus> = Endpoint::new(
    "post",
    "/cluster/members",
    TAG,
    "add_cluster_member",
    "Add a node to the cluster as a non-voting member",
)
.access(Access::RootAdmin)
.description("Start the node with `cluster.join = true` first.");

/// `DELETE /cluster/members/{id}`
pub const REMOVE: Endpoint<NoQuery, NoBody, ClusterStatus> =
    Endpoint::new("delete", "/cluster/members/{id}", TAG, "remove_cluster_member", "Remove a node from the cluster")
        .access(Access::RootAdmin)
        .description("The node's ID cannot be reused.");

/// `POST /cluster/members/{id}/promote`
pub const PROMOTE: Endpoint<NoQuery, NoBody, ClusterStatus> = Endpoint::new(
    "post",
    "/cluster/members/{id}/promote",
    TAG,
    "promote_cluster_member",
    "Promote a non-voting member to a voter",
)
.access(Access::RootAdmin);

/// `PUT /cluster/members/{id}/drain`
pub const DRAIN: Endpoint<NoQuery, NoBody, ClusterStatus> =
    Endpoint::new("put", "/cluster/members/{id}/drain", TAG, "drain_cluster_member", "Drain a node before maintenance")
        .access(Access::RootAdmin)
        .description(
            "The response does not wait for draining to complete. Poll the cluster status until the node's `part` is \
             `drained` and another node is the leader.",
        );

/// `DELETE /cluster/members/{id}/drain`
pub const UNDRAIN: Endpoint<NoQuery, NoBody, ClusterStatus> = Endpoint::new(
    "delete",
    "/cluster/members/{id}/drain",
    TAG,
    "undrain_cluster_member",
    "Return a drained node to service",
)
.access(Access::RootAdmin);

/// `POST /cluster/members/{id}/fence` immediately releases the capacity that a failed node has reserved.
pub const FENCE: Endpoint<NoQuery, NoBody, ClusterStatus> = Endpoint::new(
    "post",
    "/cluster/members/{id}/fence",
    TAG,
    "fence_cluster_member",
    "Immediately release the capacity reserved by a failed node",
)
.access(Access::RootAdmin)
.description("The request is rejected if the node still responds.");

/// `POST /cluster/upgrade`
pub const FINALIZE_UPGRADE: Endpoint<NoQuery, NoBody, ClusterStatus> = Endpoint::new(
    "post",
    "/cluster/upgrade",
    TAG,
    "finalize_cluster_upgrade",
    "Finalize an upgrade and enable the new version's features",
)
.access(Access::RootAdmin)
.description("This cannot be undone. Afterward, nodes that run an older version cannot join the cluster.");

/// `POST /cluster/leader`
pub const TRANSFER_LEADER: Endpoint<NoQuery, TransferLeaderRequest, ClusterStatus> =
    Endpoint::new("post", "/cluster/leader", TAG, "transfer_cluster_leader", "Transfer leadership to another voter")
        .access(Access::RootAdmin);

/// The options for the cluster status.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ClusterStatusQuery {
    /// Whether every node first checks its entire copy of the cluster state for corruption.
    #[serde(default, skip_serializing_if = "is_false")]
    pub thorough: bool,
}

/// The options for a backup.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ClusterBackupQuery {
    /// Ignored, because every backup is complete. Releases up to 0.3.0 return a partial backup without this option.
    #[serde(default, skip_serializing_if = "is_false")]
    pub whole: bool,
}

/// A node to add to the cluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct AddClusterMemberRequest {
    /// The ID of the new node (required). It must be at least 1 and must never have been used in this cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub id: Option<u64>,
    /// The address at which other nodes connect to the new node (required), e.g. `10.0.0.4:7081`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub addr: Option<String>,
}

/// A request to make another node the cluster's leader.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct TransferLeaderRequest {
    /// The ID of the node that should become the leader. If you omit it, the cluster chooses another voting node.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<u64>,
}

/// The status of the cluster, as one node sees it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ClusterStatus {
    /// The ID of the responding node.
    pub node_id: u64,
    /// The ID of the leader, or `null` if the responding node knows of no leader.
    pub leader_id: Option<u64>,
    /// The Raft election term, a counter that increases with each leader election.
    pub term: u64,
    /// The index of the latest event log entry that the responding node knows to be committed, i.e. stored on a
    /// majority of the voting nodes.
    pub committed_index: u64,
    /// The index of the latest event log entry that the responding node has applied to its copy of the cluster state.
    pub applied_index: u64,
    /// The cluster's feature level, a number that determines which features are enabled. It increases when you finalize
    /// an upgrade.
    pub level: u32,
    /// The reason that the responding node cannot serve requests after an upgrade from a release before 0.3.0, e.g. a
    /// member that is not responding. It is omitted if there is no such reason.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub upgrade_blocker: Option<String>,
    /// The IDs of the unresponsive voting nodes that block a pending membership change. At least one of them must
    /// respond for the change to complete.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub change_waits_for: Vec<u64>,
    /// The latest released gateway version, if the responding node has received it from the telemetry server.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub newest_version: Option<String>,
    /// One message for each difference between the models that the nodes' configuration files define.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub file_differences: Vec<String>,
    /// The members of the cluster.
    pub nodes: Vec<ClusterNode>,
}

impl ClusterStatus {
    /// Returns whether the node that reported this status can reach more than half of the voting nodes.
    pub fn reaches_majority(&self) -> bool {
        let voters = || self.nodes.iter().filter(|node| node.role != "learner");
        2 * voters().filter(|node| node.alive).count() > voters().count()
    }
}

/// The status of a cluster member.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ClusterNode {
    /// The node's ID.
    pub id: u64,
    /// The address at which other nodes connect to the node.
    pub addr: String,
    /// The node's role: `voter`, or `learner` for a non-voting member.
    pub role: String,
    /// Whether the node is reachable from the responding node.
    pub alive: bool,
    /// The index up to which this node's event log matches the leader's log. It is available only if the leader is the
    /// node that responds to your request.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub matched_index: Option<u64>,
    /// The index of the latest event log entry that the node has applied to its copy of the cluster state. It is
    /// omitted if the node does not respond.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub applied_index: Option<u64>,
    /// The node's state: `draining` (being taken out of service), `drained` (out of service) or `fenced` (declared
    /// failed, with its reserved capacity released). It has no value while the node is in normal service.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub part: Option<String>,
    /// The hexadecimal checksum of the node's copy of the cluster state at `digest_index`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub digest: Option<String>,
    /// Whether the node's copy of the cluster state is corrupt. Corruption is detected only if you request the status
    /// with `thorough=true`.
    #[serde(skip_serializing_if = "is_false")]
    pub damaged: bool,
    /// The event log index at which the node's `digest` checksum was computed. Where possible, all nodes report the
    /// same index, so that you can compare their checksums.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub digest_index: Option<u64>,
    /// The gateway version that the node runs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// The highest feature level that the node's gateway version supports. The feature level is a number that
    /// determines which features are enabled.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub level: Option<u32>,
    /// The time at which the node's TLS certificate for connections to other nodes expires, or its CA certificate if
    /// that expires earlier.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub certificate_ends: Option<String>,
    /// The difference between the node's clock and the time on which a majority of the nodes agree, in milliseconds. It
    /// is positive if the node's clock is ahead. If no majority agrees, the difference is measured from the responding
    /// node's clock.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub clock_ahead_ms: Option<i64>,
    /// The round-trip time from the responding node, in milliseconds, if it has been measured.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub round_trip_ms: Option<u64>,
    /// The certificate problem that prevents the responding node from connecting to this node. It is omitted if there
    /// is no such problem.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub refused: Option<String>,
    /// The warnings about the node: `certificate_expired`, `certificate_expires_soon`, `clock_off` (its clock differs
    /// from the majority) or `clocks_differ` (no majority of the clocks agree).
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}
