//! The links outside the cluster: from clients to nodes, and from nodes to the provider, PostgreSQL and Redis.
//!
//! A link's whole round-trip delay is applied to the responses. The connecting side cannot tell the difference, and the
//! upstream still records each request at the moment it leaves the gateway. The safety checkers therefore need no
//! allowance for network latency.

use super::proxy::{Direction, Latency, Link, Route};
use super::tls::Certificates;
use crate::db::{AddressBlock, Setup};
use crate::history::{Distance, Distances};
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use tokio_rustls::TlsAcceptor;

const PROVIDER_PORT: u16 = 9443;
const POSTGRES_PORT: u16 = 6432;
const REDIS_PORT: u16 = 6380;
/// The base port of the proxies between clients and nodes. The proxy for node N listens on `CLIENTS_PORT + N`.
const CLIENTS_PORT: u16 = 8440;

/// The simulated network links that leave the cluster: from clients to the nodes, and from the nodes to the provider,
/// PostgreSQL and Redis.
#[derive(Debug)]
pub(crate) struct ExternalLinks {
    pub(crate) certificates: Certificates,
    pub(crate) provider: ExternalLink,
    pub(crate) postgres: ExternalLink,
    pub(crate) redis: ExternalLink,
    /// The link through which test clients reach each node, ordered by node ID.
    clients: Vec<ExternalLink>,
    tls: bool,
}

/// One network link between the cluster and a client, the provider or a data store. Traffic goes through a proxy only
/// if the run needs to add delay or TLS to the link.
#[derive(Debug)]
pub(crate) struct ExternalLink {
    target: SocketAddr,
    responses: Arc<Direction>,
    proxy: Option<Link>,
}

impl ExternalLink {
    /// Returns the address to connect to.
    pub(crate) fn address(&self) -> SocketAddr {
        self.proxy.as_ref().map_or(self.target, |proxy| proxy.address)
    }
}

fn latency(distance: Distance) -> Latency {
    Latency { fixed_us: distance.round_trip_ms * 1_000, jitter_us: distance.jitter_ms * 1_000 }
}

impl ExternalLinks {
    /// Starts the proxies that the run needs.
    pub(crate) fn open(setup: &Setup, addresses: &AddressBlock, dir: &Path) -> anyhow::Result<Self> {
        let ip = addresses.upstream().ip();
        let certificates = Certificates::generate(dir, ip)?;
        let open = |port: u16, target: SocketAddr, distance: Distance, terminates_tls: bool| {
            let responses = Direction::new(latency(distance));
            let tls = terminates_tls.then(|| TlsAcceptor::from(certificates.server.clone()));
            let route = Route { target, outbound: Arc::default(), inbound: responses.clone(), tls };
            let is_needed = setup.tls || setup.with_proxies || !distance.is_zero();
            let proxy = is_needed.then(|| Link::open(SocketAddr::new(ip, port), route)).transpose()?;
            anyhow::Ok(ExternalLink { target, responses, proxy })
        };
        let distances = setup.distances;
        // A client's proxy always uses TLS. If the node is down, the handshake fails, so the client knows that nothing was sent.
        let client = |node| open(CLIENTS_PORT + u16::try_from(node)?, addresses.http(node), distances.clients, true);
        Ok(Self {
            provider: open(PROVIDER_PORT, addresses.upstream(), distances.provider, setup.tls)?,
            // PostgreSQL negotiates TLS inside its own protocol.
            postgres: open(POSTGRES_PORT, addresses.postgres(), distances.postgres, false)?,
            redis: open(REDIS_PORT, addresses.redis(), distances.redis, setup.tls)?,
            clients: (1..=setup.nodes).map(client).collect::<anyhow::Result<_>>()?,
            tls: setup.tls,
            certificates,
        })
    }

    /// Returns the URL origin (`https://HOST:PORT`) of the proxy through which clients must reach `node`. Returns
    /// `None` if clients can connect directly, because the link currently needs neither a delay nor TLS.
    pub(crate) fn client_origin(&self, node: u64) -> Option<String> {
        let link = self.clients.get(usize::try_from(node).ok()?.checked_sub(1)?)?;
        let is_far = link.responses.latency() != Latency::default();
        link.proxy.as_ref().filter(|_| self.tls || is_far).map(|proxy| format!("https://{}", proxy.address))
    }

    /// Raises the latency of each external link to at least its value in `distances`. Passing `Distances::default()`
    /// restores the run's baseline latencies.
    pub(crate) fn raise_latency(&self, distances: &Distances) {
        self.provider.responses.raise_latency(latency(distances.provider));
        self.postgres.responses.raise_latency(latency(distances.postgres));
        self.redis.responses.raise_latency(latency(distances.redis));
        self.clients.iter().for_each(|link| link.responses.raise_latency(latency(distances.clients)));
    }

    /// Returns how many chunks of data on the external links were delayed by more than the run's baseline latency,
    /// which shows whether a latency fault had any effect.
    pub(crate) fn delayed_chunks(&self) -> u64 {
        let links = [&self.provider, &self.postgres, &self.redis].into_iter().chain(&self.clients);
        links.map(|link| link.responses.affected_count()).sum()
    }
}
