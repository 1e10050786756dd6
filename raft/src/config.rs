//! Cluster configuration: the node's ID, data directory, peers and timeouts.
//!
//! This module defines only plain values and their defaults. The `config_loader` crate reads the files and the
//! environment.

use base::Problem;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;

use crate::network::TlsFiles;

/// The duration of a node's lease, in milliseconds. The lease is the time-limited permission from the leader to admit
/// requests. The value is not configurable, because the ledger's calculations require the same value on every node.
const LEASE_MS: u64 = 2_500;

/// The time, in milliseconds, that a lease renewal is assumed to take: one round trip of up to 300 ms to reach the
/// leader, and another to commit. The value is not a timeout. Configuration validation uses it to check that a leader
/// election plus a renewal can finish before leases expire.
const CONTACT_AND_COMMIT_MS: u64 = 600;

/// The cluster-related part of the gateway configuration: the `[node]`, `[peer]` and `[cluster]` sections.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Config {
    /// The node's identity and storage settings.
    pub node: Node,
    /// The settings for connections between nodes.
    pub peer: Peer,
    /// The cluster's initial members and timeouts.
    pub cluster: Cluster,
}

/// The `[node]` section: the node's identity and storage settings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Node {
    /// The node's ID in the cluster, starting at 1. The ID of a removed node is never reused.
    pub id: u64,
    /// The directory that contains the Raft log, the snapshots, the usage journal and the embedded database.
    pub data_dir: PathBuf,
    /// Where models can be changed: only in the configuration file, or also with admin commands that apply to the whole
    /// cluster.
    pub models: ModelSource,
}

/// The setting that determines whether models can be changed only in the configuration file, or also for the whole
/// cluster with admin commands.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ModelSource {
    /// Models can be changed in each node's configuration file, or for all nodes with a command.
    #[default]
    Cluster,
    /// Models can be changed only in each node's configuration file.
    File,
}

impl Default for Node {
    fn default() -> Self {
        Self { id: 1, data_dir: PathBuf::from("data/n1"), models: ModelSource::Cluster }
    }
}

/// The `[peer]` section: settings for connections between nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Peer {
    /// The address on which this node listens for gRPC connections from other nodes. A single-node cluster does not
    /// open this listener.
    pub listen: String,
    /// Address overrides (`ID=HOST:PORT`) for members that this node cannot reach at their registered address, e.g.
    /// because they are behind NAT or a proxy.
    pub via: Vec<String>,
    /// The TLS mode, which determines whether nodes authenticate each other.
    pub tls: Tls,
    /// The PEM file that contains this node's certificate. The name in the certificate identifies the node by its ID.
    pub cert: String,
    /// The PEM file that contains this node's private key.
    pub key: String,
    /// The PEM file that contains the cluster's CA certificate.
    pub ca: String,
}

impl Default for Peer {
    fn default() -> Self {
        Self {
            listen: "127.0.0.1:7081".into(),
            via: Vec::new(),
            tls: Tls::Off,
            cert: String::new(),
            key: String::new(),
            ca: String::new(),
        }
    }
}

/// The TLS mode, which determines whether traffic between nodes is authenticated and encrypted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Tls {
    /// Traffic is sent in plaintext. This mode is allowed only on a loopback address.
    #[default]
    Off,
    /// Both sides present a certificate that is signed by the cluster's CA.
    Mutual,
}

/// The `[cluster]` section: the initial members of a new cluster, and timeouts that are the same on every node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Cluster {
    /// The members with which a new cluster starts, each as `ID=HOST:PORT`. An empty list means that this node is the
    /// only member. The list is ignored once the cluster has been created and the Raft log records its membership.
    pub initial_members: Vec<String>,
    /// Whether this node waits to be added to a running cluster (`gateway cluster add`). If true, `initial_members`
    /// must be empty.
    pub join: bool,
    /// The interval between the leader's heartbeats, in milliseconds.
    pub heartbeat_ms: u64,
    /// The minimum time without hearing from a leader before a node starts an election, in milliseconds.
    pub election_ms_min: u64,
    /// The maximum time without hearing from a leader before a node starts an election, in milliseconds.
    pub election_ms_max: u64,
    /// The time, in milliseconds, for which a node that has lost contact with the leader keeps queueing requests after
    /// its lease (its permission to admit requests) has expired. The node then switches to each model's degraded mode,
    /// which can, for example, reject requests.
    pub degraded_after_ms: u64,
    /// The number of log entries between two snapshots.
    pub snapshot_entries: u64,
}

impl Default for Cluster {
    fn default() -> Self {
        Self {
            initial_members: Vec::new(),
            join: false,
            heartbeat_ms: 100,
            election_ms_min: 400,
            election_ms_max: 600,
            degraded_after_ms: 5_000,
            snapshot_entries: 20_000,
        }
    }
}

/// An initial member of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// The member's node ID.
    pub id: u64,
    /// The member's peer address, as `HOST:PORT`.
    pub address: String,
}

impl Config {
    /// Returns the configured initial members, or only this node if none are configured.
    ///
    /// # Errors
    /// Returns an error for each entry that does not have the format `ID=HOST:PORT`.
    pub fn members(&self) -> Result<Vec<Member>, Vec<Problem>> {
        if self.cluster.initial_members.is_empty() {
            return Ok(vec![Member { id: self.node.id, address: self.peer.listen.clone() }]);
        }
        let mut members = Vec::new();
        let mut problems = Vec::new();
        for text in &self.cluster.initial_members {
            match parse_member(text) {
                Some(member) => members.push(member),
                None => problems.push(Problem::new(
                    "cluster.initial_members",
                    format!("`{text}` must have the format ID=HOST:PORT, e.g. 1=10.0.0.1:7081"),
                )),
            }
        }
        if problems.is_empty() { Ok(members) } else { Err(problems) }
    }

    /// Returns whether this node needs a listener for connections from other nodes, which is the case if `cluster.join`
    /// or `cluster.initial_members` is set.
    pub(crate) fn has_peers(&self) -> bool {
        self.cluster.join || !self.cluster.initial_members.is_empty()
    }

    /// Returns the `(node ID, peer address)` of each initial member of a new cluster. The list is empty if this node
    /// joins an existing cluster.
    pub(crate) fn initial_members(&self) -> Vec<(u64, String)> {
        if self.cluster.join {
            return Vec::new();
        }
        // `validate` has already reported any malformed entries.
        let members = self.members().unwrap_or_default();
        members.into_iter().map(|member| (member.id, member.address)).collect()
    }

    /// Returns the certificate files if this node has peers and uses mutual TLS.
    pub fn tls_files(&self) -> Option<TlsFiles> {
        let file = |name: &String| name.into();
        let Peer { cert, key, ca, .. } = &self.peer;
        let has_any = self.has_peers() && self.peer.tls == Tls::Mutual;
        has_any.then(|| TlsFiles { cert: file(cert), key: file(key), ca: file(ca) })
    }

    /// Returns the address overrides from `peer.via`, keyed by node ID.
    pub(crate) fn address_overrides(&self) -> BTreeMap<u64, String> {
        // `validate` has already reported any malformed entries.
        let members = self.peer.via.iter().filter_map(|text| parse_member(text));
        members.map(|member| (member.id, member.address)).collect()
    }

    /// Validates the configuration and returns all problems.
    pub fn validate(&self) -> Vec<Problem> {
        let mut problems = Vec::new();
        if self.node.id == 0 {
            problems.push(Problem::new("node.id", "must be 1 or greater"));
        }
        if self.node.data_dir.as_os_str().is_empty() {
            problems.push(Problem::new("node.data_dir", "must be a directory path"));
        }
        self.validate_peer(&mut problems);
        self.validate_members(&mut problems);
        self.cluster.validate_timings(&mut problems);
        problems
    }

    fn validate_peer(&self, problems: &mut Vec<Problem>) {
        for text in self.peer.via.iter().filter(|text| parse_member(text).is_none()) {
            problems.push(Problem::new(
                "peer.via",
                format!("`{text}` must have the format ID=HOST:PORT, e.g. 2=10.0.0.2:7081"),
            ));
        }
        let address = self.peer.listen.parse::<SocketAddr>();
        if let Err(cause) = &address {
            let listen = &self.peer.listen;
            problems
                .push(Problem::new("peer.listen", format!("`{listen}` is not a valid IP address and port: {cause}")));
        }
        match self.peer.tls {
            Tls::Off => {
                if address.is_ok_and(|address| !address.ip().is_loopback()) {
                    problems
                        .push(Problem::new("peer.tls", "can be \"off\" only if `peer.listen` is a loopback address"));
                }
            }
            Tls::Mutual => {
                for (name, value) in [("cert", &self.peer.cert), ("key", &self.peer.key), ("ca", &self.peer.ca)] {
                    if value.is_empty() {
                        problems.push(Problem::new(
                            format!("peer.{name}"),
                            "must be the path of a PEM file when `peer.tls` is enabled",
                        ));
                    }
                }
            }
        }
    }

    fn validate_members(&self, problems: &mut Vec<Problem>) {
        let members = match self.members() {
            Ok(members) => members,
            Err(found) => return problems.extend(found),
        };
        let key = "cluster.initial_members";
        if self.cluster.join && !self.cluster.initial_members.is_empty() {
            problems.push(Problem::new(key, "must be empty when `cluster.join` is true"));
        }
        if !members.iter().any(|member| member.id == self.node.id) {
            problems.push(Problem::new(key, format!("must include this node (ID {})", self.node.id)));
        }
        for (at, member) in members.iter().enumerate() {
            if members[..at].iter().any(|other| other.id == member.id) {
                problems.push(Problem::new(key, format!("lists node {} twice", member.id)));
            }
            if members[..at].iter().any(|other| other.address == member.address) {
                problems.push(Problem::new(key, format!("lists the address {} twice", member.address)));
            }
        }
    }
}

impl Cluster {
    fn validate_timings(&self, problems: &mut Vec<Problem>) {
        let must_be_positive = [
            ("heartbeat_ms", self.heartbeat_ms),
            ("election_ms_min", self.election_ms_min),
            ("snapshot_entries", self.snapshot_entries),
        ];
        for (name, value) in must_be_positive {
            if value == 0 {
                problems.push(Problem::new(format!("cluster.{name}"), "must be greater than 0"));
            }
        }
        if self.election_ms_max <= self.election_ms_min {
            problems.push(Problem::new("cluster.election_ms_max", "must be greater than `election_ms_min`"));
        }
        if self.election_ms_min < self.heartbeat_ms.saturating_mul(2) {
            problems.push(Problem::new("cluster.election_ms_min", "must be at least twice `heartbeat_ms`"));
        }
        // A lease must outlast a leader election. Otherwise, all leases would expire in every failover.
        let election_ms_limit = (LEASE_MS - CONTACT_AND_COMMIT_MS) / 2;
        if self.election_ms_max >= election_ms_limit {
            let message = format!(
                "must be less than {election_ms_limit}, so that a leader election finishes before reserved capacity expires \
                 ({LEASE_MS} ms)"
            );
            problems.push(Problem::new("cluster.election_ms_max", message));
        }
    }
}

fn parse_member(text: &str) -> Option<Member> {
    let (id, address) = text.split_once('=')?;
    let (host, port) = address.rsplit_once(':')?;
    let id = id.trim().parse().ok().filter(|id| *id > 0)?;
    let port: u16 = port.trim().parse().ok()?;
    (!host.trim().is_empty()).then(|| Member { id, address: format!("{}:{port}", host.trim()) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_defaults_are_valid() {
        assert_eq!(Config::default().validate(), []);
    }

    #[test]
    fn all_problems_are_reported_together() {
        let mut config = Config::default();
        config.node.id = 0;
        config.peer.listen = "0.0.0.0:7081".into();
        config.cluster.initial_members = vec!["1=a:1".into(), "1=a:1".into()];
        config.cluster.election_ms_max = 1_000;
        let keys: Vec<_> = config.validate().into_iter().map(|problem| problem.key).collect();
        let members = "cluster.initial_members";
        assert_eq!(keys, ["node.id", "peer.tls", members, members, members, "cluster.election_ms_max"]);
    }

    #[test]
    fn an_invalid_member_address_is_reported() {
        let mut config = Config::default();
        config.cluster.initial_members = vec!["1:127.0.0.1".into()];
        assert!(config.validate()[0].message.contains("`1:127.0.0.1` must have the format ID=HOST:PORT"));
    }
}
