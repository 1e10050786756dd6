//! Controls one gateway process: starting, killing, pausing, resuming, and restarting on the same data.

use super::clocks::Clocks;
use super::config::node_config_text;
use super::disk::Disk;
use super::process::{ProcessSpec, signal};
use super::{AddressBlock, READY_TIMEOUT, Setup};
use crate::clock;
use crate::fabric::{ExternalLinks, Fabric};
use crate::history::Pool;
use anyhow::{Context, bail};
use rustix::process::Signal;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use std::sync::atomic::{AtomicBool, AtomicU16, AtomicU64, Ordering};
use std::time::Duration;
use tokio::process::Child;
use tokio::sync::Mutex;

/// The error for a gateway process that exited before it became ready.
#[derive(Debug)]
pub(crate) struct EarlyExit {
    node: u64,
    status: ExitStatus,
    log: String,
}

impl std::fmt::Display for EarlyExit {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { node, status, log } = self;
        write!(f, "node {node} exited with {status} before it was ready:\n{log}")
    }
}

impl std::error::Error for EarlyExit {}

/// A gateway node and its process, if it is running.
#[derive(Debug)]
pub(crate) struct Node {
    /// The node's ID in the harness, starting at 1. Unlike the member ID in the cluster, it never changes during a run.
    pub(crate) id: u64,
    /// The address at which clients reach the node.
    pub(crate) http: SocketAddr,
    /// The node's data directory.
    pub(crate) data: PathBuf,
    /// The node's simulated disk, if the run has disk faults.
    pub(crate) disk: Option<Disk>,
    /// The node's simulated clocks, if the run uses them.
    pub(crate) clocks: Option<Clocks>,
    /// The node's original address for node-to-node traffic, and the port that it currently uses for that traffic. The
    /// port differs from the original after `change_address`.
    peer: (SocketAddr, AtomicU16),
    launch: ProcessSpec,
    /// The node's member ID in the cluster, which changes when the node is replaced.
    member: AtomicU64,
    /// The path of the `gatewayd` binary that the node runs at its next start.
    program: parking_lot::Mutex<PathBuf>,
    child: Mutex<Option<Child>>,
    /// Whether a nemesis (fault injector) has reserved this node, so that no other fault is applied to it at the same
    /// time.
    claimed: AtomicBool,
    /// Whether test clients currently avoid this node and send their requests to other nodes instead.
    diverted: AtomicBool,
}

impl Node {
    /// Writes the node's configuration file without starting the node.
    pub(super) fn new(
        setup: &Setup,
        dir: &Path,
        id: u64,
        (addresses, fabric): (&AddressBlock, &Fabric),
        external: &ExternalLinks,
        pools: &[Pool],
        shim: Option<&Path>,
    ) -> anyhow::Result<Self> {
        let file = dir.join(format!("n{id}.toml"));
        let text = node_config_text(setup, dir, id, (addresses, fabric), external, pools);
        std::fs::write(&file, text).with_context(|| format!("cannot write {}", file.display()))?;
        let data = dir.join(format!("n{id}"));
        let disk = shim.map(|shim| Disk::new(shim, &data)).transpose()?;
        let mut env = Vec::new();
        env.extend(setup.sabotage.as_ref().map(|name| ("GATEWAYD_SABOTAGE".to_owned(), name.clone())));
        if setup.tls {
            env.push(("SSL_CERT_FILE".to_owned(), external.certificates.ca_file.display().to_string()));
        }
        let clocks = if setup.with_clocks { Some(Clocks::new(&data, id)?) } else { None };
        env.extend(clocks.as_ref().map(Clocks::env));
        let launch = ProcessSpec {
            wrapper: fabric.command_prefix(id),
            program: setup.initial_gatewayd().to_owned(),
            args: vec!["serve".into(), "--config".into(), file.into()],
            env,
            log: dir.join(format!("n{id}.log")),
            keeps_stdin: false,
        };
        let http = addresses.http(id);
        let peer = addresses.peer(id);
        let program = parking_lot::Mutex::new(launch.program.clone());
        Ok(Self {
            id,
            http,
            data,
            disk,
            clocks,
            peer: (peer, AtomicU16::new(peer.port())),
            launch,
            member: AtomicU64::new(id),
            program,
            child: Mutex::new(None),
            claimed: AtomicBool::new(false),
            diverted: AtomicBool::new(false),
        })
    }

    /// Returns the node's simulated disk.
    ///
    /// # Errors
    /// Returns an error if the run has no simulated disks.
    pub(crate) fn disk(&self) -> anyhow::Result<&Disk> {
        self.disk.as_ref().context("this run has no simulated disks")
    }

    /// Returns the node's member ID in the cluster.
    pub(crate) fn member_id(&self) -> u64 {
        self.member.load(Ordering::Relaxed)
    }

    /// Deletes all of the node's data. The node must not be running.
    pub(crate) fn lose_data(&self) -> anyhow::Result<()> {
        std::fs::remove_dir_all(&self.data)?;
        self.disk.as_ref().map_or(Ok(()), Disk::discard_undo_logs)
    }

    /// Configures the node to join a running cluster under a new member ID at its next start.
    pub(crate) fn configure_join(&self, id: u64) -> anyhow::Result<()> {
        let file = self.config_path();
        let old = self.member.swap(id, Ordering::Relaxed);
        let text = std::fs::read_to_string(&file)?;
        let line = |line: &str| match line {
            line if line == format!("id = {old}") => format!("id = {id}\n"),
            line if line.starts_with("initial_members = ") => "join = true\n".to_owned(),
            line => format!("{}\n", line.replace(&format!("/node-{old}."), &format!("/node-{id}."))),
        };
        Ok(std::fs::write(&file, text.lines().map(line).collect::<String>())?)
    }

    /// Returns the path of the node's configuration file.
    pub(crate) fn config_path(&self) -> PathBuf {
        self.data.with_extension("toml")
    }

    /// Returns the address at which peers reach the node.
    pub(crate) fn peer(&self) -> SocketAddr {
        SocketAddr::new(self.peer.0.ip(), self.peer.1.load(Ordering::Relaxed))
    }

    /// Changes the port on which the node listens for peers, with effect from its next start. Successive calls
    /// alternate between the original port and that port plus one.
    pub(crate) fn change_address(&self) -> anyhow::Result<()> {
        let file = self.config_path();
        let old = self.peer();
        let first = self.peer.0.port();
        self.peer.1.store(if old.port() == first { first + 1 } else { first }, Ordering::Relaxed);
        let old = format!("listen = \"{old}\"");
        let new = format!("listen = \"{}\"", self.peer());
        let text = std::fs::read_to_string(&file)?;
        anyhow::ensure!(text.contains(&old), "{} has no {old}", file.display());
        Ok(std::fs::write(&file, text.replace(&old, &new))?)
    }

    /// Returns the path of the `gatewayd` binary that the node runs at its next start.
    pub(crate) fn program(&self) -> PathBuf {
        self.program.lock().clone()
    }

    /// Sets the gateway build for the node's future starts.
    pub(crate) fn set_program(&self, program: &Path) {
        program.clone_into(&mut self.program.lock());
    }

    /// Reserves the node for one injected fault. Returns `false` if the node is already reserved for another fault.
    pub(crate) fn try_claim(&self) -> bool {
        !self.claimed.swap(true, Ordering::AcqRel)
    }

    /// Releases the reservation that `try_claim` made, and lets test clients use the node again.
    pub(crate) fn release(&self) {
        self.diverted.store(false, Ordering::Relaxed);
        self.claimed.store(false, Ordering::Release);
    }

    /// Makes test clients send their requests to other nodes until `release` is called. This simulates a load balancer
    /// that stops routing to a node that is not ready.
    pub(crate) fn divert_clients(&self) {
        self.diverted.store(true, Ordering::Relaxed);
    }

    /// Returns whether clients are directed to other nodes.
    pub(crate) fn is_diverted(&self) -> bool {
        self.diverted.load(Ordering::Relaxed)
    }

    /// Starts the node and waits until it is ready.
    ///
    /// # Errors
    /// Returns an error if the node exits or is not ready in time. The error includes the end of the node's log.
    pub(crate) async fn start(&self) -> anyhow::Result<()> {
        self.spawn().await?;
        self.wait_ready().await
    }

    /// Starts the node without waiting for it to be ready.
    pub(crate) async fn spawn(&self) -> anyhow::Result<()> {
        self.spawn_with_env(&[]).await
    }

    /// Starts the node with extra environment variables, without waiting for it to be ready.
    pub(crate) async fn spawn_with_env(&self, env: &[(&str, String)]) -> anyhow::Result<()> {
        let mut child = self.child.lock().await;
        // A file from an earlier start would wrongly indicate that the node is ready.
        let _ = std::fs::remove_file(self.ready_file());
        let mut launch = ProcessSpec { program: self.program(), ..self.launch.clone() };
        launch.env.extend(self.disk.as_ref().map(Disk::env).unwrap_or_default());
        launch.env.extend(env.iter().map(|(name, value)| ((*name).to_owned(), value.clone())));
        *child = Some(launch.spawn()?);
        Ok(())
    }

    /// Waits until the node is ready.
    ///
    /// # Errors
    /// Returns an error if the node exits or is not ready in time, as for [`Node::start`].
    pub(crate) async fn wait_ready(&self) -> anyhow::Result<()> {
        let started_us = clock::boot_us();
        loop {
            if self.ready_file().exists() {
                return Ok(());
            }
            if let Some(status) = self.exit_status().await? {
                return Err(EarlyExit { node: self.id, status, log: self.log_tail() }.into());
            }
            if clock::elapsed_since(started_us) > READY_TIMEOUT {
                bail!("node {} was not ready within {READY_TIMEOUT:?}:\n{}", self.id, self.log_tail());
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }

    /// Starts the node if it is not running, and waits until it is ready.
    ///
    /// # Errors
    /// Returns an error if the node exits or is not ready in time, as for [`Node::start`].
    pub(crate) async fn ensure_running(&self) -> anyhow::Result<()> {
        if self.exit_status().await?.is_some() || self.child.lock().await.is_none() {
            return self.start().await;
        }
        self.wait_ready().await
    }

    /// Kills the node with SIGKILL and waits until it has exited.
    pub(crate) async fn kill(&self) -> anyhow::Result<()> {
        let mut guard = self.child.lock().await;
        let child = guard.as_mut().with_context(|| format!("node {} is not running", self.id))?;
        anyhow::ensure!(child.try_wait()?.is_none(), "node {} had already exited", self.id);
        child.kill().await?;
        *guard = None;
        Ok(())
    }

    /// Sends a signal to the node.
    pub(crate) async fn signal(&self, number: Signal) -> anyhow::Result<()> {
        let child = self.child.lock().await;
        signal(child.as_ref().with_context(|| format!("node {} is not running", self.id))?, number)
    }

    /// Waits until the node exits on its own.
    ///
    /// # Errors
    /// Returns an error if the node is not running or does not exit in time.
    pub(crate) async fn wait_exit(&self, timeout: Duration) -> anyhow::Result<ExitStatus> {
        let mut guard = self.child.lock().await;
        let child = guard.as_mut().with_context(|| format!("node {} is not running", self.id))?;
        let ended = tokio::time::timeout(timeout, child.wait()).await;
        let status = ended.with_context(|| format!("node {} did not exit within {timeout:?}", self.id))??;
        *guard = None;
        Ok(status)
    }

    /// Resumes the node if it is paused.
    pub(crate) async fn resume(&self) {
        if let Some(child) = self.child.lock().await.as_ref() {
            // A child that has just exited needs no signal.
            let _ = signal(child, Signal::CONT);
        }
    }

    /// Returns the state letter of the node's process, as defined in `proc(5)`, e.g. `T` for a paused process. Returns
    /// `None` if the node is not running.
    pub(crate) async fn process_state(&self) -> Option<char> {
        let pid = self.pid().await?;
        let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
        stat.rsplit_once(") ")?.1.chars().next()
    }

    /// Returns the node's process ID, or `None` if the node is not running.
    pub(crate) async fn pid(&self) -> Option<u32> {
        self.child.lock().await.as_ref().and_then(Child::id)
    }

    /// Kills the node at the end of the run.
    pub(super) async fn teardown(&self) {
        if let Some(mut child) = self.child.lock().await.take() {
            // The process may have exited already.
            let _ = child.kill().await;
        }
    }

    async fn exit_status(&self) -> anyhow::Result<Option<ExitStatus>> {
        match self.child.lock().await.as_mut() {
            Some(child) => Ok(child.try_wait()?),
            None => Ok(None),
        }
    }

    fn ready_file(&self) -> PathBuf {
        self.data.join("ready.json")
    }

    /// Returns the current contents of the node's log.
    pub(crate) fn log(&self) -> String {
        String::from_utf8_lossy(&std::fs::read(&self.launch.log).unwrap_or_default()).into_owned()
    }

    fn log_tail(&self) -> String {
        let log = self.log();
        let lines: Vec<&str> = log.lines().collect();
        lines[lines.len().saturating_sub(20)..].join("\n")
    }
}
