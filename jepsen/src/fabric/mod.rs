//! The network between the nodes.
//!
//! As root, each node has a network namespace, a bridge connects the namespaces, and nftables drops packets. Without
//! root, the harness runs one TCP proxy for each directed link between peers. Links that leave the cluster are in
//! `external`.

mod delay;
mod external;
mod links;
mod namespaces;
mod proxy;
mod tls;

pub(crate) use external::ExternalLinks;
pub(crate) use namespaces::{enter, is_inside};
pub(crate) use tls::Certificates;

use crate::db::{AddressBlock, Setup};
use crate::history::Distance;
use anyhow::Context;
use links::Links;
use namespaces::Namespaces;
use std::ffi::OsString;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

/// The requested way to simulate the network between nodes: Linux network namespaces or TCP proxies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum FabricKind {
    /// Use namespaces if this machine supports them, and proxies otherwise.
    Auto,
    /// Give each node a Linux network namespace (requires root). Fails if namespaces are unavailable.
    Namespaces,
    /// Route traffic between nodes through TCP proxies, which needs no privileges.
    Proxies,
}

/// The simulated network between the nodes of a test cluster. It can partition the nodes and delay their traffic.
#[derive(Debug)]
pub(crate) enum Fabric {
    /// A network in which each connection between two nodes goes through an in-process TCP proxy. It needs no special
    /// privileges.
    Proxies(Links),
    /// A network in which each node has its own Linux network namespace, and nftables rules drop packets. It requires
    /// root.
    Namespaces(Namespaces),
}

impl Fabric {
    /// Creates the network between the nodes. It uses network namespaces if the harness itself runs in a private
    /// namespace, and TCP proxies otherwise.
    pub(crate) async fn open(setup: &Setup, addresses: &AddressBlock, dir: &Path) -> anyhow::Result<Self> {
        if is_inside() {
            return Ok(Self::Namespaces(Namespaces::open(setup.nodes, addresses, dir).await?));
        }
        let certificates = (setup.tls && setup.nodes > 1).then(|| dir.join("certificates"));
        if let Some(dir) = &certificates {
            namespaces::generate_certificates(dir, setup.nodes)?;
        }
        Ok(Self::Proxies(Links::open(setup.nodes, addresses, setup.distances.nodes, certificates)?))
    }

    /// Returns the address of the proxy through which node `from` must connect to node `to`, or `None` if nodes connect
    /// directly.
    pub(crate) fn dial_address(&self, from: u64, to: u64) -> Option<SocketAddr> {
        match self {
            Self::Proxies(links) => links.dial_address(from, to),
            Self::Namespaces(_) => None,
        }
    }

    /// Returns the command prefix that runs a program in a node's network.
    pub(crate) fn command_prefix(&self, node: u64) -> Vec<OsString> {
        match self {
            Self::Proxies(_) => Vec::new(),
            Self::Namespaces(namespaces) => namespaces.command_prefix(node),
        }
    }

    /// Generates a certificate for a new member if peers use TLS.
    pub(crate) fn issue_certificate(&self, member: u64) -> anyhow::Result<()> {
        self.certificates().map_or(Ok(()), |dir| namespaces::generate_certificates(&dir, member))
    }

    /// Replaces a member's certificate and returns the new certificate.
    pub(crate) fn renew_certificate(&self, member: u64) -> anyhow::Result<String> {
        let dir = self.certificates().context("peers do not use certificates in this run")?;
        namespaces::renew_certificate(&dir, member)
    }

    /// Returns the folder of the nodes' certificates, if peers use TLS.
    pub(crate) fn certificates(&self) -> Option<PathBuf> {
        match self {
            Self::Proxies(links) => links.certificates.clone(),
            Self::Namespaces(namespaces) => Some(namespaces.certificates.clone()),
        }
    }

    /// Blocks traffic from the nodes in `from` to the nodes in `to`.
    pub(crate) fn cut(&self, from: &[u64], to: &[u64]) -> anyhow::Result<()> {
        match self {
            Self::Proxies(links) => links.cut(from, to),
            Self::Namespaces(namespaces) => namespaces.cut(from, to)?,
        }
        Ok(())
    }

    /// Delays all traffic between a node and its peers by `ms` milliseconds.
    ///
    /// # Errors
    /// Returns an error if this machine cannot add network delay.
    pub(crate) async fn add_delay(&self, node: u64, ms: u64) -> anyhow::Result<()> {
        match self {
            Self::Proxies(links) => links.add_delay(node, ms),
            Self::Namespaces(namespaces) => namespaces.add_delay(node, ms, ms / 2).await?,
        }
        Ok(())
    }

    /// Raises the latency between all nodes to at least the round-trip time and jitter in `distance`. Passing
    /// `Distance::default()` restores the run's baseline latency.
    ///
    /// # Errors
    /// Returns an error if this machine cannot add network delay.
    pub(crate) async fn raise_latency(&self, distance: Distance) -> anyhow::Result<()> {
        match self {
            Self::Proxies(links) => links.raise_latency(distance),
            Self::Namespaces(namespaces) => namespaces.raise_latency(distance).await?,
        }
        Ok(())
    }

    /// Returns the reason why this machine cannot delay links, if any.
    pub(crate) fn delay_skip_reason() -> Option<String> {
        if is_inside() { delay::unsupported_reason() } else { None }
    }

    /// Removes all partitions and injected delays.
    pub(crate) async fn heal(&self) -> anyhow::Result<()> {
        match self {
            Self::Proxies(links) => links.heal(),
            Self::Namespaces(namespaces) => namespaces.heal().await?,
        }
        Ok(())
    }

    /// Returns the total number of packets, chunks or connections that faults have blocked or delayed on all links.
    /// Nemeses use it to confirm that a network fault actually affected traffic.
    pub(crate) fn affected_count(&self) -> anyhow::Result<u64> {
        match self {
            Self::Proxies(links) => Ok(links.affected_count()),
            Self::Namespaces(namespaces) => namespaces.affected_count(),
        }
    }
}
