//! Simulates a slow link without the kernel's netem. The node's packets pass through user space over two tap devices,
//! and a vde2 filter between the devices delays each packet.

use super::namespaces::{PEER_BRIDGE, ip};
use crate::db::{ProcessSpec, temporary_dir};
use anyhow::{bail, ensure};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;
use tokio::process::Child;

/// The name prefix of the tap device that connects a node's delayed network link to the bridge. The node's ID is
/// appended to form the device name, e.g. `far1`.
const FAR_DEVICE_PREFIX: &str = "far";
const POLLS_MAX: u32 = 500;

/// A simulated slow network link between one node and its peers, made of two helper processes that delay each packet.
#[derive(Debug)]
pub(super) struct Delay {
    node: u64,
    switch: Child,
    filter: Child,
}

/// Returns the reason why this machine cannot delay links, if any.
pub(super) fn unsupported_reason() -> Option<String> {
    let has = |program: &str| {
        Command::new(program).arg("--help").stdout(Stdio::null()).stderr(Stdio::null()).status().is_ok()
    };
    (!has("vde_switch") || !has("wirefilter")).then(|| "needs vde_switch and wirefilter".to_owned())
}

/// Returns the number of packets that have passed through the active slow links. Links that have been removed do not
/// count.
pub(super) fn delayed_packets() -> anyhow::Result<u64> {
    let devices = std::fs::read_to_string("/proc/self/net/dev")?;
    // The number of received packets is the second value after the device name.
    let packets = devices.lines().filter_map(|line| {
        let (name, numbers) = line.trim().split_once(':')?;
        name.strip_prefix(FAR_DEVICE_PREFIX)?;
        numbers.split_whitespace().nth(1)?.parse::<u64>().ok()
    });
    Ok(packets.sum())
}

impl Delay {
    /// Inserts a slow link between a node and the bridge that connects it to its peers. The link delays each packet by
    /// `ms` milliseconds, with a jitter of `jitter_ms`.
    pub(super) async fn start(node: u64, ms: u64, jitter_ms: u64, dir: &Path) -> anyhow::Result<Self> {
        // Socket paths must be short.
        let socket = temporary_dir().join(format!("slow{node}"));
        std::fs::create_dir_all(temporary_dir())?;
        // A killed switch leaves its socket behind. If the filter connects to that socket, it exits and cuts the link.
        if socket.exists() {
            std::fs::remove_dir_all(&socket)?;
        }
        let near = format!("near{node}");
        let far = format!("{FAR_DEVICE_PREFIX}{node}");
        ip(&format!("tuntap add dev {near} mode tap"))?;
        ip(&format!("tuntap add dev {far} mode tap"))?;
        let launch = |program: &str, args: &[&str]| ProcessSpec {
            program: program.into(),
            args: args.iter().map(Into::into).collect(),
            log: dir.join("namespaces.log"),
            // Both programs exit when their standard input closes.
            keeps_stdin: true,
            ..ProcessSpec::default()
        };
        let at = socket.display().to_string();
        let switch = launch("vde_switch", &["--hub", "--tap", &near, "--sock", &at]).spawn()?;
        let mut polls = 0;
        while !socket.join("ctl").exists() {
            ensure!(polls < POLLS_MAX, "vde_switch did not start");
            polls += 1;
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        let link_spec = format!("{at}:tap://{far}");
        let delay = format!("{ms}+{jitter_ms}");
        let filter = launch("wirefilter", &["-v", &link_spec, "-d", &delay]).spawn()?;
        ip(&format!("link add slow{node} type bridge"))?;
        for device in [&near, &format!("{PEER_BRIDGE}{node}")] {
            ip(&format!("link set {device} master slow{node} up"))?;
        }
        ip(&format!("link set {far} master {PEER_BRIDGE} up"))?;
        ip(&format!("link set slow{node} up"))?;
        Ok(Self { node, switch, filter })
    }

    /// Removes the slow link and reconnects the node directly to the bridge.
    ///
    /// # Errors
    /// Returns an error if a device cannot be changed. Also returns an error, after removing the link, if a helper
    /// process had exited early, because the node was then partitioned instead of delayed.
    pub(super) async fn stop(mut self) -> anyhow::Result<()> {
        let node = self.node;
        ip(&format!("link set {PEER_BRIDGE}{node} master {PEER_BRIDGE}"))?;
        let filter_status = self.filter.try_wait()?;
        let switch_status = self.switch.try_wait()?;
        self.filter.kill().await?;
        self.switch.kill().await?;
        for device in [format!("near{node}"), format!("{FAR_DEVICE_PREFIX}{node}"), format!("slow{node}")] {
            ip(&format!("link del {device}"))?;
        }
        for (program, status) in [("vde_switch", switch_status), ("wirefilter", filter_status)] {
            if let Some(status) = status {
                bail!("{program} exited early ({status}), which partitioned node {node}; see namespaces.log");
            }
        }
        Ok(())
    }
}
