//! The settings of a cluster member: its data directory, ID and timeouts.
//!
//! These settings are the part of the crate's configuration that consensus needs, plus timing values that tests
//! shorten.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use openraft::SnapshotPolicy;

use super::start::StartError;
use crate::config;
use crate::network::TlsFiles;
use crate::types::NodeId;

/// A callback that receives the duration of each disk operation on the Raft log, in microseconds.
#[derive(Clone)]
pub struct LatencyHook(pub Arc<dyn Fn(u64) + Send + Sync>);

impl std::fmt::Debug for LatencyHook {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("LatencyHook")
    }
}

/// The settings for connections to and from other members.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Peer {
    /// The address to listen on.
    pub listen: std::net::SocketAddr,
    /// The certificate files, or `None` for plaintext connections.
    pub tls: Option<TlsFiles>,
    /// Address overrides for members that this node cannot reach at their registered address.
    pub address_overrides: std::collections::BTreeMap<NodeId, String>,
}

/// The settings of a cluster member.
#[derive(Debug, Clone)]
pub struct Settings {
    /// The directory that contains the identity file, the log and the snapshots. It is created if it does not exist.
    pub data_dir: PathBuf,
    /// This node's ID, which must not change after the first start.
    pub node_id: NodeId,
    /// The peer connection settings, or `None` for a single-node cluster that no other node joins.
    pub peer: Option<Peer>,
    /// The `(node ID, peer address)` of each initial member of a new cluster, including this node. The list is empty if
    /// the node waits to be added to an existing cluster.
    pub members: Vec<(NodeId, String)>,
    /// The interval between the leader's heartbeats, in milliseconds. It must be the same on every node.
    pub heartbeat_ms: u64,
    /// The `(minimum, maximum)` time without a leader before a node starts an election, in milliseconds. The values
    /// must be the same on every node.
    pub election_ms: (u64, u64),
    /// The number of log entries between two snapshots.
    pub snapshot_every: u64,
    /// The number of entries that stay in the log after a snapshot covers them. They let a member that lags slightly
    /// behind catch up without a snapshot transfer.
    pub keep_entries: u64,
    /// The maximum time at startup, in milliseconds, for the cluster to elect a leader and for this node to apply its
    /// existing log.
    pub start_ms_max: u64,
    /// A callback that receives the time that each Raft log append or saved vote took to become durable, for a latency
    /// histogram.
    pub on_append: Option<LatencyHook>,
    /// A callback that receives the duration of each `fsync` of the Raft log, for a latency histogram.
    pub on_fsync: Option<LatencyHook>,
    /// The job runner that supervises this member's tasks.
    pub jobs: jobs::Jobs,
}

impl Settings {
    /// Creates the default settings for a data directory and a node ID.
    pub fn new(data_dir: impl Into<PathBuf>, node_id: NodeId) -> Self {
        Self {
            data_dir: data_dir.into(),
            node_id,
            peer: None,
            members: vec![(node_id, String::new())],
            heartbeat_ms: 100,
            election_ms: (400, 600),
            snapshot_every: 5_000,
            keep_entries: 1_000,
            start_ms_max: 30_000,
            on_append: None,
            on_fsync: None,
            jobs: jobs::Jobs::default(),
        }
    }

    /// Returns whether this node is responsible for creating the cluster on its first start. Only the initial member
    /// with the lowest node ID creates the cluster.
    pub(crate) fn is_bootstrap_node(&self) -> bool {
        self.members.iter().map(|&(id, _)| id).min() == Some(self.node_id)
    }

    /// Returns the longest round-trip time between members at which elections are reliable.
    ///
    /// The result is below the minimum election timeout, because a vote request times out after that time, and needs a
    /// margin for jitter and a disk sync.
    pub(crate) fn round_trip_max(&self) -> Duration {
        Duration::from_millis(self.election_ms.0 / 2)
    }

    /// Returns the timeout for a heartbeat response, in milliseconds: 1.25 times `round_trip_max`, but at least the
    /// heartbeat interval.
    ///
    /// openraft requires a value below the minimum election timeout.
    fn heartbeat_timeout_ms(&self) -> u64 {
        self.heartbeat_ms.max(self.election_ms.0 * 5 / 8)
    }

    /// Converts these settings into a validated openraft configuration.
    pub(crate) fn to_openraft(&self, cluster: &str) -> Result<Arc<openraft::Config>, StartError> {
        let (election_timeout_min, election_timeout_max) = self.election_ms;
        let config = openraft::Config {
            cluster_name: cluster.to_owned(),
            // `group::heartbeats` sends the heartbeats.
            enable_heartbeat: false,
            heartbeat_interval: self.heartbeat_timeout_ms(),
            election_timeout_min,
            election_timeout_max,
            // This timeout applies to every snapshot transfer, even a small one. The default of 200 ms is too short.
            install_snapshot_timeout: 30_000,
            snapshot_policy: SnapshotPolicy::LogsSinceLast(self.snapshot_every),
            max_in_snapshot_log_to_keep: self.keep_entries,
            // A leader that has lost its quorum sends probes instead of flooding its peers. The interval is at least
            // twice the maximum election timeout.
            quorum_loss_probe_interval: Some(2 * election_timeout_max),
            // Elections are enabled once startup is complete (`start.rs`).
            enable_elect: false,
            enable_pre_vote: Some(true),
            // The state machine is rebuilt from the snapshot and the log, and the commit index is not saved. A
            // restarted leader must therefore be elected again. Otherwise, it could serve a state that is older than
            // what it acknowledged.
            enable_leader_restore: Some(false),
            // Keep each batch of entries well below the maximum message size.
            max_payload_entries: 64,
            ..Default::default()
        };
        config.validate().map(Arc::new).map_err(|error| StartError::Config(error.to_string()))
    }
}

impl From<&config::Config> for Settings {
    fn from(config: &config::Config) -> Self {
        let cluster = &config.cluster;
        Self {
            peer: peer_settings(config),
            members: config.initial_members(),
            heartbeat_ms: cluster.heartbeat_ms,
            election_ms: (cluster.election_ms_min, cluster.election_ms_max),
            snapshot_every: cluster.snapshot_entries,
            // Keep the log back to the previous snapshot, plus a margin because the log grows while a snapshot is
            // taken.
            keep_entries: (cluster.snapshot_entries + cluster.snapshot_entries / 8).max(1_000),
            ..Self::new(&config.node.data_dir, config.node.id)
        }
    }
}

fn peer_settings(config: &config::Config) -> Option<Peer> {
    if !config.has_peers() {
        return None;
    }
    // `validate` has already checked the address.
    let listen = config.peer.listen.parse().ok()?;
    Some(Peer { listen, tls: config.tls_files(), address_overrides: config.address_overrides() })
}
