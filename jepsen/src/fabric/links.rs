//! In-process TCP proxies, one for each directed link between peers, which need no special privileges.
//!
//! Traffic from one node to another can be blocked independently of the reverse direction, on every connection between
//! the two nodes.

use super::proxy::{Direction, Latency, Link, Route};
use crate::db::AddressBlock;
use crate::history::Distance;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

/// The proxied links between the nodes of a cluster.
#[derive(Debug)]
pub(crate) struct Links {
    /// The folder of the nodes' certificates, if they use TLS.
    pub(super) certificates: Option<PathBuf>,
    /// The delay and partition state of each one-way path between two nodes, keyed by the sender's and the receiver's
    /// node IDs.
    directions: BTreeMap<(u64, u64), Arc<Direction>>,
    /// The proxies, keyed by the connecting node and the destination node.
    links: BTreeMap<(u64, u64), Link>,
}

/// Converts a link's round-trip time and jitter to the latency of one direction, which is half of each.
fn one_way(distance: Distance) -> Latency {
    Latency { fixed_us: distance.round_trip_ms * 500, jitter_us: distance.jitter_ms * 500 }
}

impl Links {
    /// Opens a proxy from every node to each of its peers.
    pub(super) fn open(
        nodes: u64,
        addresses: &AddressBlock,
        distance: Distance,
        certificates: Option<PathBuf>,
    ) -> anyhow::Result<Self> {
        let pairs = || (1..=nodes).flat_map(move |from| (1..=nodes).map(move |to| (from, to))).filter(|(a, b)| a != b);
        let directions: BTreeMap<_, _> = pairs().map(|pair| (pair, Direction::new(one_way(distance)))).collect();
        let mut links = BTreeMap::new();
        for (from, to) in pairs() {
            let there = directions[&(from, to)].clone();
            let back = directions[&(to, from)].clone();
            let route = Route { target: addresses.peer(to), outbound: there, inbound: back, tls: None };
            links.insert((from, to), Link::open(addresses.link(from, to), route)?);
        }
        Ok(Self { certificates, directions, links })
    }

    /// Returns the address of the proxy through which node `from` connects to node `to`, or `None` if there is no such
    /// link.
    pub(super) fn dial_address(&self, from: u64, to: u64) -> Option<SocketAddr> {
        self.links.get(&(from, to)).map(|link| link.address)
    }

    /// Blocks traffic from the nodes in `from` to the nodes in `to`.
    pub(super) fn cut(&self, from: &[u64], to: &[u64]) {
        for (pair, direction) in &self.directions {
            if from.contains(&pair.0) && to.contains(&pair.1) {
                direction.set_cut(true);
            }
        }
    }

    /// Delays all traffic between a node and its peers by `ms` milliseconds.
    pub(super) fn add_delay(&self, node: u64, ms: u64) {
        for (pair, direction) in &self.directions {
            if pair.0 == node || pair.1 == node {
                direction.add_delay(ms);
            }
        }
    }

    /// Raises the latency of every link between nodes to at least the round-trip time and jitter in `distance`.
    pub(super) fn raise_latency(&self, distance: Distance) {
        self.directions.values().for_each(|direction| direction.raise_latency(one_way(distance)));
    }

    /// Removes all partitions between nodes and restores the run's baseline latency.
    pub(super) fn heal(&self) {
        self.directions.values().for_each(|direction| direction.set_cut(false));
        self.raise_latency(Distance::default());
    }

    /// Returns the total number of data chunks and connections that injected faults have blocked or delayed on the
    /// links between nodes.
    pub(super) fn affected_count(&self) -> u64 {
        self.directions.values().map(|direction| direction.affected_count()).sum()
    }
}
