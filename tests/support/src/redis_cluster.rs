//! Runs a real, password-protected Redis Cluster on loopback for one test. It has three masters with one replica each.

use crate::ports::free_port;
use crate::process::wait_until;
use anyhow::{Context, bail};
use std::net::{TcpListener, TcpStream};
use std::process::{Child, Command, Stdio};

const PASSWORD: &str = "p/w#1";
const MASTERS: usize = 3;
/// The offset from a server's client port to its cluster bus port.
const BUS_PORT_OFFSET: u16 = 10_000;

/// A cluster of Redis servers.
#[derive(Debug)]
pub struct RedisCluster {
    dir: tempfile::TempDir,
    ports: Vec<u16>,
    children: Vec<Option<Child>>,
}

impl RedisCluster {
    /// Starts the cluster and waits until any master can fail over. `make services` installs Redis.
    ///
    /// # Errors
    /// Returns an error if Redis is not installed or the cluster does not form.
    pub fn start() -> anyhow::Result<Self> {
        let mut cluster = Self { dir: tempfile::tempdir()?, ports: Vec::new(), children: Vec::new() };
        while cluster.ports.len() < 2 * MASTERS {
            let port = free_port()?;
            // The cluster bus port must also be valid and free.
            let is_whole =
                port.checked_add(BUS_PORT_OFFSET).is_some_and(|bus| TcpListener::bind(("127.0.0.1", bus)).is_ok());
            if is_whole && !cluster.ports.contains(&port) {
                cluster.ports.push(port);
            }
        }
        cluster.children.resize_with(cluster.ports.len(), || None);
        for at in 0..cluster.ports.len() {
            cluster.launch(at)?;
        }
        let places: Vec<String> = cluster.ports.iter().map(|port| format!("127.0.0.1:{port}")).collect();
        let mut create = vec!["--cluster", "create"];
        create.extend(places.iter().map(String::as_str));
        create.extend(["--cluster-replicas", "1", "--cluster-yes"]);
        cluster.run_command(0, &create)?;
        let all = 0..cluster.ports.len();
        wait_until("the Redis cluster", || all.clone().all(|at| cluster.is_ready(at)))?;
        Ok(cluster)
    }

    /// Returns a connection URL that lists all servers.
    pub fn url(&self) -> String {
        let places: Vec<String> = self.ports.iter().map(|port| format!("127.0.0.1:{port}")).collect();
        format!("redis://:{PASSWORD}@{}", places.join(","))
    }

    /// Returns a connection URL that lists only one server, with no indication that it is part of a cluster.
    pub fn server_url(&self, server: usize) -> String {
        format!("redis://:{PASSWORD}@127.0.0.1:{}", self.ports[server])
    }

    /// Returns the index and key count of each current master.
    pub fn masters(&self) -> anyhow::Result<Vec<(usize, u64)>> {
        let mut masters = Vec::new();
        for at in (0..self.ports.len()).filter(|at| self.children[*at].is_some()) {
            if self.run_command(at, &["role"])?.starts_with("master") {
                masters.push((at, self.run_command(at, &["dbsize"])?.trim().parse()?));
            }
        }
        Ok(masters)
    }

    /// Fails over from `master` to its replica. The old master becomes a replica and redirects clients.
    ///
    /// # Errors
    /// Returns an error if the failover does not complete.
    pub fn fail_over(&self, master: usize) -> anyhow::Result<()> {
        let id = self.run_command(master, &["cluster", "myid"])?;
        let of_it = |at: &usize| {
            let nodes = self.run_command(*at, &["cluster", "nodes"]).unwrap_or_default();
            nodes.lines().any(|line| line.contains("myself,slave") && line.contains(id.trim()))
        };
        let replica = (0..self.ports.len()).find(of_it).context("the server has no replica")?;
        self.run_command(replica, &["cluster", "failover"])?;
        let leads = |at: usize| self.run_command(at, &["role"]).is_ok_and(|role| role.starts_with("master"));
        wait_until("the replica", || leads(replica) && !leads(master))
    }

    /// Kills a server.
    pub fn kill(&mut self, server: usize) -> anyhow::Result<()> {
        let mut child = self.children[server].take().context("this server is not running")?;
        child.kill()?;
        child.wait()?;
        Ok(())
    }

    /// Starts or restarts a server.
    pub fn launch(&mut self, server: usize) -> anyhow::Result<()> {
        let port = self.ports[server];
        let dir = self.dir.path().join(server.to_string());
        std::fs::create_dir_all(&dir)?;
        let mut command = Command::new("redis-server");
        command.args(["--save", "", "--appendonly", "no", "--bind", "127.0.0.1", "--port"]).arg(port.to_string());
        command.args(["--cluster-enabled", "yes", "--cluster-node-timeout", "1500"]);
        command.args(["--repl-diskless-sync-delay", "0"]);
        command.args(["--requirepass", PASSWORD, "--masterauth", PASSWORD, "--dir"]).arg(dir);
        command.stdin(Stdio::null()).stdout(Stdio::null());
        self.children[server] = Some(command.spawn().context("no Redis server is installed: run `make services`")?);
        wait_until("Redis", || TcpStream::connect(("127.0.0.1", port)).is_ok())
    }

    /// Returns whether a server can take part in a failover.
    ///
    /// `cluster_state:ok` is not enough: a replica that has not finished its first synchronization never replaces a
    /// dead master, and a master votes only for a server that it knows to be a replica.
    fn is_ready(&self, server: usize) -> bool {
        let output = |words: &[&str]| self.run_command(server, words).unwrap_or_default();
        let replication = output(&["info", "replication"]);
        (replication.contains("role:master") || replication.contains("master_link_status:up"))
            && output(&["cluster", "info"]).contains("cluster_state:ok")
            && output(&["cluster", "nodes"]).lines().filter(|line| line.contains("slave")).count() == MASTERS
    }

    fn run_command(&self, server: usize, words: &[&str]) -> anyhow::Result<String> {
        let mut command = Command::new("redis-cli");
        command.args(["-a", PASSWORD, "--no-auth-warning", "-p", &self.ports[server].to_string()]).args(words);
        let output = command.output().context("redis-cli is not installed: run `make services`")?;
        let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
        if !output.status.success() {
            bail!("redis-cli {words:?}: {stdout}{}", String::from_utf8_lossy(&output.stderr));
        }
        Ok(stdout)
    }
}

impl Drop for RedisCluster {
    fn drop(&mut self) {
        for mut child in self.children.iter_mut().filter_map(Option::take) {
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}
