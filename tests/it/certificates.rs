//! Tests the expiry of node certificates: advance warnings, renewal while the cluster is serving, and recovery after
//! all certificates have expired.

use crate::command::{done, gateway, said};
use crate::rig::{GATEWAYD, PATIENCE, sized, until};
use reqwest::Method;
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use support::{CertificateFiles, Cluster, ClusterBuilder, GatewayClient, TestCa, clock};

const MONTH: Duration = Duration::from_secs(31 * 86_400);

async fn three() -> Cluster {
    let builder = ClusterBuilder::new(GATEWAYD, 3).pool("m", |pool| pool.rps(10_000));
    // On a busy machine, requests should wait. Only a node that is really isolated should reject them.
    let builder = builder.set("cluster.degraded_after_ms", 15_000);
    builder.mutual_tls(TestCa::new().unwrap()).start().await.unwrap()
}

/// Returns the directory from which a node reads its TLS files.
fn files_of(cluster: &Cluster, node: usize) -> PathBuf {
    cluster.dir().join(format!("tls{node}"))
}

/// Activates certificates that expire after `within` on every node.
async fn let_all_end(cluster: &Cluster, within: Duration) {
    for node in 1..=3 {
        cluster.authority().unwrap().write_expiring(&files_of(cluster, node), node, within).unwrap();
    }
    for client in &cluster.clients {
        until(async || ends_within(client, MONTH).await).await;
    }
}

/// Returns the expiry of a node's certificate, as reported by the node's metrics.
async fn end(client: &GatewayClient) -> Duration {
    let metrics = client.metrics().await.unwrap();
    Duration::from_secs(metrics.get("tokligence_certificate_expires_seconds", &[("file", "cert")]).unwrap() as u64)
}

async fn ends_within(client: &GatewayClient, within: Duration) -> bool {
    end(client).await < Duration::from_micros(clock::wall_us()) + within
}

async fn warnings(client: &GatewayClient) -> Value {
    let health = client.request(Method::GET, "/health").send().await.unwrap();
    health.json::<Value>().await.unwrap()["warnings"].clone()
}

/// Creates the certificate issuer's directory, which contains the CA key, and returns its path.
fn kept(cluster: &Cluster) -> PathBuf {
    let dir = cluster.dir().join("kept");
    std::fs::create_dir_all(&dir).unwrap();
    std::fs::write(dir.join("ca.key"), cluster.authority().unwrap().key()).unwrap();
    std::fs::copy(files_of(cluster, 1).join("ca.pem"), dir.join("ca.pem")).unwrap();
    for node in 1..=3 {
        std::fs::copy(files_of(cluster, node).join("cert.pem"), dir.join(format!("node-{node}.pem"))).unwrap();
    }
    dir
}

/// Runs `config/cluster/certificates.sh renew`.
fn renew(dir: &Path, nodes: &[&str]) {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../config/cluster/certificates.sh");
    let output = Command::new("sh").arg(script).arg("renew").arg(dir).args(nodes).output().unwrap();
    assert!(output.status.success(), "{}", said(&output));
}

/// Copies a node's certificate and key to the node's TLS directory.
fn copy(cluster: &Cluster, dir: &Path, node: usize) {
    let files = CertificateFiles::in_dir(&files_of(cluster, node));
    std::fs::copy(dir.join(format!("node-{node}.pem")), files.cert).unwrap();
    std::fs::copy(dir.join(format!("node-{node}.key")), files.key).unwrap();
    std::fs::copy(dir.join("ca.pem"), files.ca).unwrap();
}

fn checked(cluster: &Cluster, node: usize) -> Output {
    let file = cluster.nodes[node - 1].data_dir().with_extension("toml");
    Command::new(GATEWAYD).args(["config", "check", "--config"]).arg(file).output().unwrap()
}

async fn all_answer(cluster: &Cluster) -> bool {
    for node in &cluster.nodes {
        if gateway(node, &["cluster", "status"]).await.status.code() != Some(0) {
            return false;
        }
    }
    true
}

/// A load generator that sends sequential requests to every node for as long as it exists.
struct Load {
    stop: Arc<AtomicBool>,
    served: Arc<AtomicU64>,
    tasks: Vec<tokio::task::JoinHandle<()>>,
}

impl Load {
    fn begin(cluster: &Cluster) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let served = Arc::new(AtomicU64::new(0));
        let tasks = cluster.clients.iter().cloned().map(|client| {
            let stop = stop.clone();
            let served = served.clone();
            tokio::spawn(async move {
                while !stop.load(Ordering::Relaxed) {
                    let reply = client.chat(&sized("m", "x", 50)).await.unwrap();
                    assert_eq!(reply.status, 200, "{}", reply.json());
                    served.fetch_add(1, Ordering::Relaxed);
                    tokio::time::sleep(Duration::from_millis(10)).await;
                }
            })
        });
        Self { tasks: tasks.collect(), stop, served }
    }

    /// Stops the load, asserts that every request was served, and returns the number of requests.
    async fn end(self) -> u64 {
        self.stop.store(true, Ordering::Relaxed);
        for task in self.tasks {
            task.await.unwrap();
        }
        self.served.load(Ordering::Relaxed)
    }
}

#[tokio::test]
async fn certificates_are_renewed_one_node_at_a_time_while_all_requests_are_served() {
    let cluster = three().await;
    assert_eq!(warnings(&cluster.clients[0]).await, serde_json::json!([]));
    let load = Load::begin(&cluster);
    let_all_end(&cluster, Duration::from_secs(15)).await;
    let ended = end(&cluster.clients[2]).await;
    assert_eq!(warnings(&cluster.clients[0]).await.as_array().unwrap().len(), 1);
    assert!(cluster.nodes[0].log().contains("tls1/cert.pem: the certificate expire"), "{}", cluster.nodes[0].log());

    let dir = kept(&cluster);
    for node in 1..=3 {
        let client = &cluster.clients[node - 1];
        renew(&dir, &[&node.to_string()]);
        let files = CertificateFiles::in_dir(&files_of(&cluster, node));
        if node == 1 {
            // The private key arrives later than the certificate, after more than three checks of the files.
            std::fs::copy(dir.join("node-1.pem"), &files.cert).unwrap();
            let rejections = || cluster.nodes[0].log().matches("the new certificates are invalid").count();
            until(async || rejections() > 0).await;
            // Check that the error is not logged again.
            tokio::time::sleep(Duration::from_millis(1_500)).await;
            assert_eq!(rejections(), 1, "{}", cluster.nodes[0].log());
            assert!(ends_within(client, MONTH).await, "the previous certificate is still in use");
        }
        copy(&cluster, &dir, node);
        until(async || !ends_within(client, MONTH).await).await;
    }
    assert_eq!(warnings(&cluster.clients[0]).await, serde_json::json!([]));

    // Wait until the previous certificates have expired. Every status query opens a new connection.
    until(async || Duration::from_micros(clock::wall_us()) > ended + Duration::from_secs(1)).await;
    until(async || all_answer(&cluster).await).await;
    let leader = cluster.leader().await.unwrap();
    done(&cluster.nodes[leader - 1], &["cluster", "transfer-leader"]).await;
    cluster.leader().await.unwrap();
    assert!(load.end().await > 100);
}

#[tokio::test]
async fn one_command_recovers_a_cluster_whose_certificates_have_all_expired() {
    let cluster = three().await;
    let_all_end(&cluster, Duration::from_secs(5)).await;
    let soon = checked(&cluster, 1);
    if soon.status.success() {
        assert!(said(&soon).contains("warning") && said(&soon).contains("tls1/cert.pem"), "{}", said(&soon));
    }
    let ended = end(&cluster.clients[2]).await;
    until(async || Duration::from_micros(clock::wall_us()) > ended + Duration::from_secs(1)).await;
    // Established connections survive the expiry, so break them.
    (1..=3).for_each(|node| cluster.isolate(node, true));
    let is_lost = async |at: usize| gateway(&cluster.nodes[at], &["cluster", "status"]).await.status.code() == Some(5);
    until(async || is_lost(0).await && is_lost(1).await && is_lost(2).await).await;
    (1..=3).for_each(|node| cluster.isolate(node, false));
    let reports_expiry = |log: &str| {
        log.contains("failed to connect to node 2")
            && log.contains("the certificate in the peer's `peer.cert` expired on 2")
    };
    until(async || reports_expiry(&cluster.nodes[0].log())).await;
    assert!(is_lost(0).await, "the nodes do not trust each other");
    let status = said(&gateway(&cluster.nodes[0], &["cluster", "status"]).await);
    assert!(status.contains("Node 2: the certificate in the peer's `peer.cert` expired on"), "{status}");
    crate::doctor::says_first(&cluster.nodes[0], "certificate_expired").await;
    let over = checked(&cluster, 1);
    assert_eq!(over.status.code(), Some(2), "{}", said(&over));
    assert!(said(&over).contains("tls1/cert.pem: the certificate expired on"), "{}", said(&over));

    let dir = kept(&cluster);
    renew(&dir, &[]);
    (1..=3).for_each(|node| copy(&cluster, &dir, node));
    let started_us = clock::boot_us();
    until(async || all_answer(&cluster).await).await;
    assert!(clock::elapsed_since(started_us) < PATIENCE);
    for client in &cluster.clients {
        until(async || client.chat(&sized("m", "x", 50)).await.unwrap().status == 200).await;
    }
    assert_eq!(checked(&cluster, 1).status.code(), Some(0), "{}", said(&checked(&cluster, 1)));
}
