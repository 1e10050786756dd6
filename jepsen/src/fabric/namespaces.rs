//! A private network for a run, built from network namespaces.
//!
//! The harness and each node have separate namespaces, which two bridges connect. One bridge is for peers, and the
//! other is for clients, the upstream and the stores. Partitions are nftables rules that drop packets.
//!
//! The namespaces are unnamed, and nothing is created outside them. The kernel therefore removes everything when the
//! last process exits for any reason, and concurrent runs cannot conflict.

use super::delay::Delay;
use crate::db::{AddressBlock, ProcessSpec};
use crate::history::Distance;
use anyhow::{Context, ensure};
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fmt::Write as _;
use std::io::Write as _;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;
use tokio::process::Child;
use tokio::sync::Mutex;

/// The environment variable that is set once the harness has re-executed itself in a private network namespace.
const IN_NAMESPACE_ENV: &str = "TOKLIGENCE_JEPSEN_INSIDE";
/// The name of the Linux bridge device that carries traffic between nodes.
pub(super) const PEER_BRIDGE: &str = "peers";
/// The name of the Linux bridge device that connects the nodes to the clients, the upstream and the data stores.
const CLIENT_BRIDGE: &str = "clients";
/// A shell command that succeeds only if this machine supports bridges, veth pairs and nftables. It is run in a
/// temporary network namespace.
const PROBE_COMMAND: &str =
    "ip link add b0 type bridge && ip link add v0 type veth peer name v1 && nft add table bridge t0";
const CERTIFICATES: &str = include_str!("../../config/cluster/certificates.sh");
/// The maximum number of polls while waiting for a process to enter its namespace.
const POLLS_MAX: u32 = 500;

/// Returns whether the harness runs in its private network namespace.
pub(crate) fn is_inside() -> bool {
    std::env::var_os(IN_NAMESPACE_ENV).is_some()
}

/// Re-executes the harness in a new network namespace, keeping the same process ID. Returns only if that fails, with a
/// message that gives the reason.
pub(crate) fn enter() -> String {
    if let Some(reason) = unsupported_reason() {
        return reason;
    }
    let program = match std::env::current_exe() {
        Ok(program) => program,
        Err(error) => return format!("cannot locate the current executable: {error}"),
    };
    let error = Command::new("unshare")
        .args(["--net", "--"])
        .arg(program)
        .args(std::env::args_os().skip(1))
        .env(IN_NAMESPACE_ENV, "1")
        .exec();
    format!("unshare cannot be run: {error}")
}

fn unsupported_reason() -> Option<String> {
    if !rustix::process::geteuid().is_root() {
        return Some("needs root".to_owned());
    }
    for (program, argument) in [("setpriv", "--version"), ("nsenter", "--version"), ("openssl", "version")] {
        let found = Command::new(program).arg(argument).stdout(Stdio::null()).stderr(Stdio::null()).status();
        if !found.is_ok_and(|status| status.success()) {
            return Some(format!("needs {program}"));
        }
    }
    match Command::new("unshare").args(["--net", "sh", "-c", PROBE_COMMAND]).stdout(Stdio::null()).output() {
        Ok(tried) if tried.status.success() => None,
        Ok(tried) => {
            let stderr = String::from_utf8_lossy(&tried.stderr);
            Some(format!(
                "cannot create a namespace with a bridge and nftables: {}",
                stderr.lines().next().unwrap_or("no reason given")
            ))
        }
        Err(error) => Some(format!("cannot run unshare: {error}")),
    }
}

/// A test run's private network, in which each node has its own Linux network namespace and bridges connect the
/// namespaces.
#[derive(Debug)]
pub(crate) struct Namespaces {
    /// The folder of the nodes' certificates.
    pub(super) certificates: PathBuf,
    dir: PathBuf,
    /// Maps each node ID to the idle `sleep` process that keeps the node's network namespace alive, together with that
    /// process's PID.
    keepers: BTreeMap<u64, (Child, u32)>,
    addresses: BTreeMap<u64, String>,
    delays: Mutex<Vec<Delay>>,
}

impl Namespaces {
    /// Creates the bridges and one namespace for each node.
    pub(super) async fn open(nodes: u64, addresses: &AddressBlock, dir: &Path) -> anyhow::Result<Self> {
        let certificates = dir.join("certificates");
        generate_certificates(&certificates, nodes)?;
        // An earlier run in this process may have left bridges in the namespace.
        for bridge in [PEER_BRIDGE, CLIENT_BRIDGE] {
            let _ = ip(&format!("link del {bridge}"));
            ip(&format!("link add {bridge} type bridge"))?;
            ip(&format!("link set {bridge} up"))?;
        }
        ip("link set lo up")?;
        for address in [addresses.upstream(), addresses.postgres(), addresses.redis()] {
            ip(&format!("address add {}/24 dev {CLIENT_BRIDGE}", address.ip()))?;
        }
        let mut network = Self {
            certificates,
            dir: dir.to_owned(),
            keepers: BTreeMap::new(),
            addresses: (1..=nodes).map(|node| (node, addresses.peer(node).ip().to_string())).collect(),
            delays: Mutex::new(Vec::new()),
        };
        for node in 1..=nodes {
            network.add(node, addresses).await?;
        }
        network.create_counters()?;
        Ok(network)
    }

    async fn add(&mut self, node: u64, addresses: &AddressBlock) -> anyhow::Result<()> {
        let launch = ProcessSpec {
            program: "unshare".into(),
            args: ["--net", "sleep", "infinity"].map(Into::into).into(),
            log: self.dir.join("namespaces.log"),
            ..ProcessSpec::default()
        };
        let keeper = launch.spawn()?;
        let id = keeper.id().context("the process that keeps a namespace alive has exited")?;
        let own_namespace = std::fs::read_link("/proc/self/ns/net")?;
        let mut polls = 0;
        while std::fs::read_link(format!("/proc/{id}/ns/net")).is_ok_and(|other| other == own_namespace) {
            ensure!(polls < POLLS_MAX, "no namespace for node {node}");
            polls += 1;
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        self.keepers.insert(node, (keeper, id));
        self.run_ip_on_node(node, "link set lo up")?;
        for (bridge, address) in [(PEER_BRIDGE, addresses.peer(node)), (CLIENT_BRIDGE, addresses.http(node))] {
            ip(&format!("link add {bridge}{node} type veth peer name {bridge} netns {id}"))?;
            ip(&format!("link set {bridge}{node} master {bridge} up"))?;
            self.run_ip_on_node(node, &format!("address add {}/24 dev {bridge}", address.ip()))?;
            self.run_ip_on_node(node, &format!("link set {bridge} up"))?;
        }
        Ok(())
    }

    /// Returns the command prefix that runs a program in a node's namespace.
    pub(super) fn command_prefix(&self, node: u64) -> Vec<OsString> {
        let keeper = self.keepers.get(&node);
        keeper.map_or_else(Vec::new, |(_, id)| vec!["nsenter".into(), format!("--net=/proc/{id}/ns/net").into()])
    }

    fn run_ip_on_node(&self, node: u64, words: &str) -> anyhow::Result<()> {
        let mut command: Vec<OsString> = self.command_prefix(node);
        command.push("ip".into());
        command.extend(words.split(' ').map(Into::into));
        run(Command::new(&command[0]).args(&command[1..]))
    }

    /// Drops packets from the nodes in `from` to the nodes in `to`.
    pub(super) fn cut(&self, from: &[u64], to: &[u64]) -> anyhow::Result<()> {
        let mut rules = String::new();
        for (a, from) in self.addresses.iter().filter(|(node, _)| from.contains(node)) {
            for (b, to) in self.addresses.iter().filter(|(node, _)| to.contains(node) && *node != a) {
                // Writing to a string cannot fail.
                let _ = writeln!(
                    rules,
                    "add rule bridge jepsen cuts ip saddr {from} ip daddr {to} counter name from{a}to{b} drop"
                );
            }
        }
        nft(&rules)
    }

    /// Delays every packet between a node and its peers by `ms` milliseconds in each direction.
    pub(super) async fn add_delay(&self, node: u64, ms: u64, jitter_ms: u64) -> anyhow::Result<()> {
        let delay = Delay::start(node, ms, jitter_ms, &self.dir).await?;
        self.delays.lock().await.push(delay);
        Ok(())
    }

    /// Removes all injected delays, and then adds delays so that every pair of nodes has the round-trip time and jitter
    /// in `distance`.
    pub(super) async fn raise_latency(&self, distance: Distance) -> anyhow::Result<()> {
        // Every link is repaired, even if one of them reports an error.
        let mut stopped = Ok(());
        for delay in self.delays.lock().await.drain(..) {
            stopped = stopped.and(delay.stop().await);
        }
        stopped?;
        for &node in self.addresses.keys().filter(|_| !distance.is_zero()) {
            // A round trip passes the delays of both nodes twice.
            self.add_delay(node, distance.round_trip_ms / 4, distance.jitter_ms / 4).await?;
        }
        Ok(())
    }

    /// Removes all partitions and delays.
    pub(super) async fn heal(&self) -> anyhow::Result<()> {
        nft("flush chain bridge jepsen cuts")?;
        self.raise_latency(Distance::default()).await
    }

    /// Returns the number of packets that have been dropped or delayed.
    pub(super) fn affected_count(&self) -> anyhow::Result<u64> {
        let listed = Command::new("nft").args(["list", "counters", "table", "bridge", "jepsen"]).output()?;
        ensure!(listed.status.success(), "nft lists no counters");
        let text = String::from_utf8_lossy(&listed.stdout).into_owned();
        let dropped = text
            .lines()
            .filter_map(|line| line.trim().strip_prefix("packets ")?.split(' ').next()?.parse::<u64>().ok());
        Ok(dropped.sum::<u64>() + super::delay::delayed_packets()?)
    }

    /// Creates a named nftables counter of dropped packets for each ordered pair of nodes. Named counters keep their
    /// values when the partition rules are removed.
    fn create_counters(&self) -> anyhow::Result<()> {
        let mut rules = "add table bridge jepsen\ndelete table bridge jepsen\nadd table bridge jepsen\n\
            add chain bridge jepsen cuts { type filter hook forward priority 0; }\n"
            .to_owned();
        for a in self.addresses.keys() {
            for b in self.addresses.keys().filter(|b| *b != a) {
                // Writing to a string cannot fail.
                let _ = writeln!(rules, "add counter bridge jepsen from{a}to{b}");
            }
        }
        nft(&rules)
    }
}

/// Generates TLS certificates in `dir` for `nodes` cluster members. Certificates that already exist are kept.
pub(super) fn generate_certificates(dir: &Path, nodes: u64) -> anyhow::Result<()> {
    run(Command::new("sh").args(["-c", CERTIFICATES, "certificates.sh"]).arg(dir).arg(nodes.to_string()))
}

/// Replaces a member's key and certificate, each atomically, and returns the new certificate.
pub(super) fn renew_certificate(dir: &Path, member: u64) -> anyhow::Result<String> {
    let fresh = dir.join("fresh");
    std::fs::create_dir_all(&fresh)?;
    for name in ["ca.pem", "ca.key"] {
        std::fs::copy(dir.join(name), fresh.join(name))?;
    }
    // The script skips certificates that already exist.
    for other in 1..member {
        std::fs::write(fresh.join(format!("node-{other}.pem")), "-")?;
    }
    generate_certificates(&fresh, member)?;
    let [key, certificate] = ["key", "pem"].map(|ending| format!("node-{member}.{ending}"));
    let text = std::fs::read_to_string(fresh.join(&certificate))?;
    for name in [key, certificate] {
        std::fs::rename(fresh.join(&name), dir.join(&name))?;
    }
    std::fs::remove_dir_all(fresh)?;
    Ok(text)
}

/// Runs `ip` with the given space-separated arguments.
pub(super) fn ip(words: &str) -> anyhow::Result<()> {
    run(Command::new("ip").args(words.split(' ')))
}

/// Applies the given nftables commands atomically.
fn nft(lines: &str) -> anyhow::Result<()> {
    let mut nft = Command::new("nft").args(["-f", "-"]).stdin(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
    if let Some(mut stdin) = nft.stdin.take() {
        stdin.write_all(lines.as_bytes())?;
    }
    let ended = nft.wait_with_output()?;
    ensure!(ended.status.success(), "nft: {}", String::from_utf8_lossy(&ended.stderr));
    Ok(())
}

fn run(command: &mut Command) -> anyhow::Result<()> {
    let ended = command.stdin(Stdio::null()).stdout(Stdio::null()).output()?;
    ensure!(ended.status.success(), "{command:?}: {}", String::from_utf8_lossy(&ended.stderr));
    Ok(())
}
