//! Runs the commands of the cluster guides in `docs/operations` while clients keep sending requests.

use crate::command::{GATEWAY, output_text};
use crate::rig::{GATEWAYD, TEST_TIMEOUT, sized_body};
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::Output;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use support::{Cluster, ClusterBuilder, GatewayClient, TestCa};
use tokio::task::JoinHandle;

/// The number of times that a client tries another node before it gives up.
const TRIES: usize = 6;

/// A simulated operator's machine, which maps the addresses in the guides to the test cluster's addresses.
struct Workstation {
    dir: tempfile::TempDir,
    /// Each address in the guides, paired with the test address that replaces it.
    addresses: Vec<(String, String)>,
    clients: Arc<Mutex<Vec<GatewayClient>>>,
}

impl Workstation {
    /// Starts a three-node cluster and sets up its operator's machine.
    async fn start_cluster() -> (Cluster, Self) {
        let builder = ClusterBuilder::new(GATEWAYD, 3).pool("m", |pool| pool.rps(10_000));
        let cluster = builder.mutual_tls(TestCa::new().unwrap()).start().await.unwrap();
        let dir = tempfile::tempdir().unwrap();
        let at = |name: &str| dir.path().join(name);
        let repository = repository::root();
        std::os::unix::fs::symlink(repository.canonicalize().unwrap().join("config"), at("config")).unwrap();
        std::fs::create_dir(at("certs")).unwrap();
        std::fs::write(at("certs/ca.key"), cluster.ca().unwrap().key()).unwrap();
        for node in 1..=3 {
            for (from, to) in [("cert.pem", format!("node-{node}.pem")), ("key.pem", format!("node-{node}.key"))] {
                std::fs::copy(cluster.dir().join(format!("tls{node}")).join(from), at("certs").join(to)).unwrap();
            }
        }
        std::fs::copy(cluster.dir().join("tls1/ca.pem"), at("certs/ca.pem")).unwrap();
        std::fs::copy(cluster.nodes[0].data_dir().with_extension("toml"), at("n1.toml")).unwrap();
        std::fs::write(at("admin-key"), cluster.nodes[0].admin_key().unwrap()).unwrap();
        let free = support::free_addresses(6).unwrap();
        let mut places = Vec::new();
        for node in 1..=6 {
            let (client, peer) = match cluster.nodes.get(node - 1) {
                Some(known) => (known.address().to_owned(), cluster.peer(node).to_string()),
                None => (free[2 * (node - 4)].to_string(), free[2 * (node - 4) + 1].to_string()),
            };
            places.push((format!("10.0.0.{node}:8081"), client));
            places.push((format!("10.0.0.{node}:7081"), peer));
        }
        let workstation = Self { dir, addresses: places, clients: Arc::new(Mutex::new(cluster.clients.clone())) };
        // A manually started node keeps running in the background, and a copy to another machine goes to that node's
        // local folder.
        workstation.write_script("gateway", &format!("exec {GATEWAY} \"$@\""));
        let serve = format!(
            "{GATEWAYD} \"$@\" > \"$3.log\" 2>&1 &\necho $! >> pids\n\
             for i in $(seq 200); do grep -q 'serving.*address' \"$3.log\" && exit 0; sleep 0.1; done\ncat \"$3.log\" >&2; exit 1"
        );
        workstation.write_script("gatewayd", &serve);
        let copy = "to=${2#10.0.0.}\ncp \"$1\" \"$CLUSTER/tls${to%%:*}/${2##*/}\"";
        workstation.write_script("scp", copy);
        (cluster, workstation)
    }

    fn write_script(&self, name: &str, script: &str) {
        let path = self.dir.path().join("bin").join(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(&path, format!("#!/bin/sh\n{script}\n")).unwrap();
        std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o755)).unwrap();
    }

    /// Returns a client for the node at `place`, an address in the guides.
    fn client(&self, place: &str) -> GatewayClient {
        let known = self.clients.lock().unwrap()[0].clone();
        let (_, address) = self.addresses.iter().find(|(named, _)| named == place).unwrap();
        GatewayClient::new(&format!("http://{address}"), known.key(), known.admin_key())
    }

    /// Runs the commands of a guide that lie between the two marker strings in `part`.
    async fn run_guide(&self, cluster: &Cluster, page: &str, part: std::ops::Range<&str>) -> Output {
        let text = read_guide(page);
        let begin = text.find(part.start).unwrap();
        let end = if part.end.is_empty() { text.len() } else { text.find(part.end).unwrap() };
        let blocks = text[begin..end].split("```sh\n").skip(1).map(|block| block.split("```").next().unwrap());
        // Variables that were exported earlier in the guide still apply.
        let exports = text[..begin].lines().filter(|line| line.starts_with("export ")).map(|line| format!("{line}\n"));
        let mut script = exports.chain(blocks.map(str::to_owned)).collect::<String>();
        for (named, here) in &self.addresses {
            script = script.replace(named, here);
        }
        let path = format!("{}:{}", self.dir.path().join("bin").display(), std::env::var("PATH").unwrap());
        let mut shell = tokio::process::Command::new("sh");
        shell.args(["-exc", &script]).current_dir(self.dir.path()).env("PATH", path).env("CLUSTER", cluster.dir());
        let output = tokio::time::timeout(TEST_TIMEOUT * 6, shell.output()).await.unwrap().unwrap();
        assert!(output.status.success(), "{page}: {}", output_text(&output));
        output
    }
}

impl Drop for Workstation {
    fn drop(&mut self) {
        let pids = std::fs::read_to_string(self.dir.path().join("pids")).unwrap_or_default();
        for pid in pids.lines() {
            let _ = std::process::Command::new("kill").args(["-9", pid]).status();
        }
    }
}

/// Returns the number of voters that are up, according to the last table in the output.
fn voters(output: &Output) -> usize {
    let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
    let last = stdout.rsplit("NODE ").next().unwrap_or_default();
    last.lines()
        .filter(|line| [" voter ", " leader "].iter().any(|role| line.contains(role)) && line.contains(" up "))
        .count()
}

fn read_guide(name: &str) -> String {
    let page = repository::root().join("docs/operations").join(name).with_extension("md");
    std::fs::read_to_string(page).unwrap()
}

/// Clients that keep sending requests. A client that gets no response tries another node.
struct Load {
    stop: Arc<AtomicBool>,
    served: Arc<AtomicU64>,
    tasks: Vec<JoinHandle<()>>,
}

impl Load {
    fn start(workstation: &Workstation) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let served = Arc::new(AtomicU64::new(0));
        let tasks = (0..3).map(|task| {
            let stop = stop.clone();
            let served = served.clone();
            let clients = workstation.clients.clone();
            tokio::spawn(async move {
                for turn in task.. {
                    if stop.load(Ordering::Relaxed) {
                        return;
                    }
                    let mut last = String::new();
                    for attempt in 0..=TRIES {
                        assert!(attempt < TRIES, "no node serves it: {last}");
                        let client = {
                            let clients = clients.lock().unwrap();
                            clients[(turn + attempt) % clients.len()].clone()
                        };
                        match client.chat(&sized_body("m", "x", 40)).await {
                            Ok(reply) if reply.status == 200 => break,
                            Ok(reply) => last = reply.json().to_string(),
                            Err(error) => last = error.to_string(),
                        }
                        tokio::time::sleep(Duration::from_millis(200 * attempt as u64)).await;
                    }
                    served.fetch_add(1, Ordering::Relaxed);
                    tokio::time::sleep(Duration::from_millis(20)).await;
                }
            })
        });
        let tasks = tasks.collect();
        Self { stop, served, tasks }
    }

    /// Stops the clients and asserts that all of their requests were served.
    async fn finish(self) {
        self.stop.store(true, Ordering::Relaxed);
        for task in self.tasks {
            task.await.unwrap();
        }
        assert!(self.served.load(Ordering::Relaxed) > 20);
    }
}

#[tokio::test]
#[ignore = "long"]
async fn a_node_is_added_and_another_removed_by_following_the_guide() {
    let (cluster, workstation) = Workstation::start_cluster().await;
    let load = Load::start(&workstation);
    let output = workstation.run_guide(&cluster, "add-remove-nodes", "## Add a node".."## Remove a node").await;
    assert_eq!(voters(&output), 4, "{}", output_text(&output));
    let new = workstation.client("10.0.0.4:8081");
    assert_eq!(new.chat(&sized_body("m", "x", 40)).await.unwrap().status, 200, "it has the models of the others");
    workstation.clients.lock().unwrap().push(new);
    let output = workstation.run_guide(&cluster, "add-remove-nodes", "## Remove a node".."## Drain a node").await;
    assert!(output.status.success());
    load.finish().await;
}

#[tokio::test]
#[ignore = "long"]
async fn a_dead_machine_is_replaced_by_following_the_guide() {
    let (mut cluster, workstation) = Workstation::start_cluster().await;
    let load = Load::start(&workstation);
    cluster.nodes[2].kill9().await.unwrap();
    std::fs::remove_dir_all(cluster.nodes[2].data_dir()).unwrap();
    let output = workstation.run_guide(&cluster, "replace-a-node", "# Replace a node".."## Fencing").await;
    assert_eq!(voters(&output), 3, "{}", output_text(&output));
    assert_eq!(workstation.client("10.0.0.5:8081").chat(&sized_body("m", "x", 40)).await.unwrap().status, 200);
    load.finish().await;
}

#[tokio::test]
async fn certificates_are_renewed_by_following_the_guide() {
    let (cluster, workstation) = Workstation::start_cluster().await;
    let load = Load::start(&workstation);
    workstation.run_guide(&cluster, "certificates", "## Renew certificates".."## Expiration warnings").await;
    let read_file = |file: PathBuf| std::fs::read(file).unwrap();
    for node in 1..=3 {
        let there = read_file(cluster.dir().join(format!("tls{node}/cert.pem")));
        assert_eq!(there, read_file(workstation.dir.path().join(format!("certs/node-{node}.pem"))));
    }
    load.finish().await;
}

#[tokio::test]
#[ignore = "long"]
async fn a_cluster_is_restored_elsewhere_by_following_the_guide() {
    let (mut cluster, workstation) = Workstation::start_cluster().await;
    let load = Load::start(&workstation);
    workstation.run_guide(&cluster, "backup-and-restore", "## Create a backup".."## Restore a cluster").await;
    load.finish().await;
    for node in &mut cluster.nodes {
        node.kill9().await.unwrap();
    }
    // The restore requires the old nodes' peer ports to be closed, and `kill9` has waited for each process to exit.
    let output = workstation
        .run_guide(&cluster, "backup-and-restore", "## Restore a cluster".."## What a backup contains")
        .await;
    assert_eq!(voters(&output), 1, "{}", output_text(&output));
    assert_eq!(workstation.client("10.0.0.6:8081").chat(&sized_body("m", "x", 40)).await.unwrap().status, 200);
}
