//! A test cluster of gateways in front of one scripted upstream. The links between the nodes can be cut.

use crate::certificates::TestCa;
use crate::client::GatewayClient;
use crate::config::{Config, Pool};
use crate::gateway::{GatewayBuilder, GatewayProcess};
use crate::link::{Distance, Link};
use crate::ports::free_addresses;
use crate::testapp::ADMIN_KEY;
use crate::upstream::{Options, Script, Upstream};
use anyhow::Context;
use serde_json::{Value as Json, json};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;
use toml::Value;

/// The timeout for electing a leader.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(30);

/// A builder for a [`Cluster`].
#[derive(Debug)]
pub struct ClusterBuilder {
    binary: PathBuf,
    size: usize,
    script: Script,
    settings: Vec<(String, Value)>,
    env: Vec<(String, String)>,
    pools: Vec<(String, ConfigurePool)>,
    counters_only: bool,
    ca: Option<TestCa>,
    distance: Distance,
    node_distances: BTreeMap<usize, Distance>,
}

/// A function that sets a pool's limits.
type ConfigurePool = fn(Pool) -> Pool;

/// A running cluster of nodes 1 to N, with a client for each node and a shared upstream.
#[derive(Debug)]
pub struct Cluster {
    /// The upstream that serves every pool.
    pub upstream: Upstream,
    /// The nodes in ID order, starting with node 1.
    pub nodes: Vec<GatewayProcess>,
    /// A client for each node. All clients use the same API key.
    pub clients: Vec<GatewayClient>,
    peers: Vec<SocketAddr>,
    links: BTreeMap<(usize, usize), Link>,
    ca: Option<TestCa>,
    dir: tempfile::TempDir,
}

impl ClusterBuilder {
    /// Creates a builder for `size` nodes. Pass `env!("CARGO_BIN_EXE_gatewayd")` as `binary`.
    pub fn new(binary: impl Into<PathBuf>, size: usize) -> Self {
        Self {
            binary: binary.into(),
            size,
            script: Script::default(),
            settings: Vec::new(),
            env: Vec::new(),
            pools: Vec::new(),
            counters_only: false,
            ca: None,
            distance: Distance::default(),
            node_distances: BTreeMap::new(),
        }
    }

    /// Sets the network latency between all nodes.
    #[must_use]
    pub fn distance(mut self, distance: Distance) -> Self {
        self.distance = distance;
        self
    }

    /// Sets the network latency between one node and all others. Between two such nodes, the higher latency applies.
    #[must_use]
    pub fn node_distance(mut self, node: usize, distance: Distance) -> Self {
        self.node_distances.insert(node, distance);
        self
    }

    /// Enables mutual TLS between the nodes, with certificates signed by `ca`.
    #[must_use]
    pub fn mutual_tls(mut self, ca: TestCa) -> Self {
        self.ca = Some(ca);
        self
    }

    /// Adds a pool that is served by the scripted upstream.
    #[must_use]
    pub fn pool(mut self, model: &str, change: ConfigurePool) -> Self {
        self.pools.push((model.to_owned(), change));
        self
    }

    /// Sets a configuration key on every node.
    #[must_use]
    pub fn set(mut self, path: &str, value: impl Into<Value>) -> Self {
        self.settings.push((path.to_owned(), value.into()));
        self
    }

    /// Sets an environment variable on every node.
    #[must_use]
    pub fn env(mut self, name: &str, value: &str) -> Self {
        self.env.push((name.to_owned(), value.to_owned()));
        self
    }

    /// Sets the upstream's initial script.
    #[must_use]
    pub fn script(mut self, script: impl Into<Script>) -> Self {
        self.script = script.into();
        self
    }

    /// Makes the upstream record only counters.
    #[must_use]
    pub fn counters_only(mut self) -> Self {
        self.counters_only = true;
        self
    }

    /// Starts the upstream and the nodes, waits for a leader, and creates an API key.
    ///
    /// # Errors
    /// Returns an error if any component fails to start.
    pub async fn start(self) -> anyhow::Result<Cluster> {
        let dir = tempfile::tempdir()?;
        let options = Options { listen: None, counters_only: self.counters_only, script: self.script.clone() };
        let upstream = Upstream::start_with(options).await?;
        let peers = free_addresses(self.size)?;
        let mut links = BTreeMap::new();
        for from in 1..=self.size {
            for to in (1..=self.size).filter(|&to| to != from) {
                let of_nodes = [from, to].into_iter().filter_map(|node| self.node_distances.get(&node).copied());
                let distance = of_nodes.max_by_key(|distance| distance.round_trip).unwrap_or(self.distance);
                links.insert((from, to), Link::with_distance(distance, peers[to - 1]).await?);
            }
        }
        let mut starts = Vec::new();
        for id in 1..=self.size {
            let config = self.config(id, dir.path(), &peers, &links, &upstream)?;
            crate::sqlite_template::create_database(&self.binary, &config).await?;
            let node = GatewayBuilder::serve(&self.binary, dir.path().join(format!("n{id}")), config);
            starts.push(self.env.iter().fold(node, |node, (name, value)| node.env(name, value)).start());
        }
        let nodes = futures_util::future::try_join_all(starts).await?;
        let admins = nodes.iter().map(|node| GatewayClient::new(&node.base_url(), "", ADMIN_KEY));
        let clients = admins.collect();
        let mut cluster = Cluster { clients, upstream, nodes, peers, links, ca: self.ca, dir };
        cluster.leader().await?;
        let key = cluster.clients[0].create_key(&json!({"name": "test", "priority_ceiling": 0})).await?;
        cluster.clients.iter_mut().for_each(|client| *client = client.with_key(&key));
        Ok(cluster)
    }

    fn config(
        &self,
        id: usize,
        dir: &Path,
        peers: &[SocketAddr],
        links: &BTreeMap<(usize, usize), Link>,
        upstream: &Upstream,
    ) -> anyhow::Result<Config> {
        let text = |(at, address): (usize, &SocketAddr)| Value::from(format!("{}={address}", at + 1));
        let members: Vec<Value> = peers.iter().enumerate().map(text).collect();
        let via = links.iter().filter(|((from, _), _)| *from == id);
        let via: Vec<Value> = via.map(|((_, to), link)| Value::from(format!("{to}={}", link.address()))).collect();
        let data = dir.join(format!("n{id}"));
        let mut config = Config::one_node(&data, ADMIN_KEY)
            .set("node.id", id as i64)
            .set("peer.listen", peers[id - 1].to_string())
            .set("peer.via", via)
            .set("cluster.initial_members", members)
            // All nodes share one SQLite file in place of Postgres.
            .set("identity.database_url", format!("sqlite:{}", dir.join("identity.db").display()));
        for (model, change) in &self.pools {
            config = config.pool(change(Pool::new(model, &upstream.base_url())));
        }
        for (path, value) in &self.settings {
            config = config.set(path, value.clone());
        }
        match &self.ca {
            Some(ca) => Ok(config.certificates(&ca.write(&dir.join(format!("tls{id}")), id)?)),
            None => Ok(config),
        }
    }
}

impl Cluster {
    /// Returns the address on which a node listens for its peers.
    pub fn peer(&self, node: usize) -> SocketAddr {
        self.peers[node - 1]
    }

    /// Returns the CA that signed the node certificates, if mutual TLS is enabled.
    pub fn ca(&self) -> Option<&TestCa> {
        self.ca.as_ref()
    }

    /// Returns a temporary directory that lives as long as the cluster.
    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// Waits until all running nodes agree on a running leader, and returns the leader's ID.
    ///
    /// # Errors
    /// Returns an error if the nodes do not agree before the timeout.
    pub async fn leader(&self) -> anyhow::Result<usize> {
        let agreed = async {
            loop {
                let mut seen = Vec::new();
                for (node, client) in self.nodes.iter().zip(&self.clients) {
                    if node.pid().is_some() {
                        seen.push(status(client).await.and_then(|status| status["leader_id"].as_u64()));
                    }
                }
                if let Some(Some(leader)) = seen.first()
                    && seen.iter().all(|other| *other == Some(*leader))
                    && self.nodes[*leader as usize - 1].pid().is_some()
                {
                    return *leader as usize;
                }
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        tokio::time::timeout(ELECTION_TIMEOUT, agreed).await.with_context(|| {
            let logs: Vec<String> = self.nodes.iter().map(GatewayProcess::log).collect();
            format!("the nodes did not agree on a leader in time. Their logs are:\n{}", logs.join("\n---\n"))
        })
    }

    /// Changes the network latency between a running node and all others.
    pub fn set_node_distance(&self, node: usize, distance: Distance) {
        let touching = self.links.iter().filter(|((from, to), _)| *from == node || *to == node);
        touching.for_each(|(_, link)| link.set_distance(distance));
    }

    /// Cuts or restores all links to and from a node.
    pub fn isolate(&self, node: usize, cut: bool) {
        let touching = self.links.iter().filter(|((from, to), _)| *from == node || *to == node);
        touching.for_each(|(_, link)| link.set_cut(cut));
    }

    /// Cuts or restores a node's outgoing links. Other nodes can still connect to the node.
    pub fn cut_outgoing(&self, node: usize, cut: bool) {
        self.links.iter().filter(|((from, _), _)| *from == node).for_each(|(_, link)| link.set_cut(cut));
    }

    /// Restarts a node with its existing data and points its client at the new port.
    pub async fn restart(&mut self, node: usize) -> anyhow::Result<()> {
        self.nodes[node - 1].restart().await?;
        self.refresh_clients();
        Ok(())
    }

    /// Points every client at the current port of its node.
    pub fn refresh_clients(&mut self) {
        for (node, client) in self.nodes.iter().zip(&mut self.clients) {
            *client = GatewayClient::new(&node.base_url(), client.key(), ADMIN_KEY);
        }
    }
}

async fn status(client: &GatewayClient) -> Option<Json> {
    let request = client.admin(reqwest::Method::GET, "/cluster", None);
    let (status, body) = tokio::time::timeout(Duration::from_secs(4), request).await.ok()?.ok()?;
    (status == 200).then_some(body)
}
