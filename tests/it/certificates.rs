//! Tests the expiry of node certificates: advance warnings, renewal while the cluster is serving, and recovery after
//! all certificates have expired.

use crate::command::{cli_json, gateway, output_text};
use crate::rig::{GATEWAYD, TEST_TIMEOUT, sized_body, wait_until};
use reqwest::Method;
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use support::{CertificateFiles, Cluster, ClusterBuilder, GatewayClient, TestCa, clock};

const MONTH: Duration = Duration::from_secs(31 * 86_400);

async fn start_cluster() -> Cluster {
    let builder = ClusterBuilder::new(GATEWAYD, 3).pool("m", |pool| pool.rps(10_000));
    // On a busy machine, requests should wait. Only a node that is really isolated should reject them.
    let builder = builder.set("cluster.degraded_after_ms", 15_000);
    builder.mutual_tls(TestCa::new().unwrap()).start().await.unwrap()
}

/// Returns the directory from which a node reads its TLS files.
fn tls_dir(cluster: &Cluster, node: usize) -> PathBuf {
    cluster.dir().join(format!("tls{node}"))
}

/// Activates certificates that expire after `within` on every node.
async fn expire_all_within(cluster: &Cluster, within: Duration) {
    for node in 1..=3 {
        cluster.ca().unwrap().write_expiring(&tls_dir(cluster, node), node, within).unwrap();
    }
    for client in &cluster.clients {
        wait_until(async || expires_within(client, MONTH).await).await;
    }
}

/// Returns the expiry of a node's certificate, as reported by the node's metrics.
async fn certificate_expiry(client: &GatewayClient) -> Duration {
    let metrics = client.metrics().await.unwrap();
    Duration::from_secs(metrics.get("tokligence_certificate_expires_seconds", &[("file", "cert")]).unwrap() as u64)
}

async fn expires_within(client: &GatewayClient, within: Duration) -> bool {
    certificate_expiry(client).await < Duration::from_micros(clock::wall_us()) + within
}

async fn warnings(client: &GatewayClient) -> Value {
    let health = client.request(Method::GET, "/health").send().await.unwrap();
    health.json::<Value>().await.unwrap()["warnings"].clone()
}

/// Creates the certificate issuer's directory, which contains the CA key, and returns its path.
fn create_issuer_dir(cluster: &Cluster) -> PathBuf {
    let dir = cluster.dir().join("kept");
    std::fs::create_dir_all(&dir).unwrap();
    std::fs::write(dir.join("ca.key"), cluster.ca().unwrap().key()).unwrap();
    std::fs::copy(tls_dir(cluster, 1).join("ca.pem"), dir.join("ca.pem")).unwrap();
    for node in 1..=3 {
        std::fs::copy(tls_dir(cluster, node).join("cert.pem"), dir.join(format!("node-{node}.pem"))).unwrap();
    }
    dir
}

/// Runs `config/cluster/certificates.sh renew`.
fn renew(dir: &Path, nodes: &[&str]) {
    let script = repository::root().join("config/cluster/certificates.sh");
    let output = Command::new("sh").arg(script).arg("renew").arg(dir).args(nodes).output().unwrap();
    assert!(output.status.success(), "{}", output_text(&output));
}

/// Copies a node's certificate and key to the node's TLS directory.
fn copy(cluster: &Cluster, dir: &Path, node: usize) {
    let files = CertificateFiles::in_dir(&tls_dir(cluster, node));
    std::fs::copy(dir.join(format!("node-{node}.pem")), files.cert).unwrap();
    std::fs::copy(dir.join(format!("node-{node}.key")), files.key).unwrap();
    std::fs::copy(dir.join("ca.pem"), files.ca).unwrap();
}

fn check_config(cluster: &Cluster, node: usize) -> Output {
    let file = cluster.nodes[node - 1].data_dir().with_extension("toml");
    Command::new(GATEWAYD).args(["config", "check", "--config"]).arg(file).output().unwrap()
}

async fn all_nodes_respond(cluster: &Cluster) -> bool {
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
    fn start(cluster: &Cluster) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let served = Arc::new(AtomicU64::new(0));
        let tasks = cluster.clients.iter().cloned().map(|client| {
            let stop = stop.clone();
            let served = served.clone();
            tokio::spawn(async move {
                while !stop.load(Ordering::Relaxed) {
                    let reply = client.chat(&sized_body("m", "x", 50)).await.unwrap();
                    assert_eq!(reply.status, 200, "{}", reply.json());
                    served.fetch_add(1, Ordering::Relaxed);
                    tokio::time::sleep(Duration::from_millis(10)).await;
                }
            })
        });
        Self { tasks: tasks.collect(), stop, served }
    }

    /// Stops the load, asserts that every request was served, and returns the number of requests.
    async fn finish(self) -> u64 {
        self.stop.store(true, Ordering::Relaxed);
        for task in self.tasks {
            task.await.unwrap();
        }
        self.served.load(Ordering::Relaxed)
    }
}

#[tokio::test]
#[ignore = "long"]
async fn certificates_are_renewed_one_node_at_a_time_while_all_requests_are_served() {
    let cluster = start_cluster().await;
    assert_eq!(warnings(&cluster.clients[0]).await, serde_json::json!([]));
    let load = Load::start(&cluster);
    expire_all_within(&cluster, Duration::from_secs(15)).await;
    let ended = certificate_expiry(&cluster.clients[2]).await;
    assert_eq!(warnings(&cluster.clients[0]).await.as_array().unwrap().len(), 1);
    assert!(cluster.nodes[0].log().contains("tls1/cert.pem: the certificate expire"), "{}", cluster.nodes[0].log());

    let dir = create_issuer_dir(&cluster);
    for node in 1..=3 {
        let client = &cluster.clients[node - 1];
        renew(&dir, &[&node.to_string()]);
        let files = CertificateFiles::in_dir(&tls_dir(&cluster, node));
        if node == 1 {
            // The private key arrives later than the certificate, after more than three checks of the files.
            std::fs::copy(dir.join("node-1.pem"), &files.cert).unwrap();
            let rejections = || cluster.nodes[0].log().matches("the new certificates are invalid").count();
            wait_until(async || rejections() > 0).await;
            // Check that the error is not logged again.
            tokio::time::sleep(Duration::from_millis(1_500)).await;
            assert_eq!(rejections(), 1, "{}", cluster.nodes[0].log());
            assert!(expires_within(client, MONTH).await, "the previous certificate is still in use");
        }
        copy(&cluster, &dir, node);
        wait_until(async || !expires_within(client, MONTH).await).await;
    }
    assert_eq!(warnings(&cluster.clients[0]).await, serde_json::json!([]));

    // Wait until the previous certificates have expired. Every status query opens a new connection.
    wait_until(async || Duration::from_micros(clock::wall_us()) > ended + Duration::from_secs(1)).await;
    wait_until(async || all_nodes_respond(&cluster).await).await;
    let leader = cluster.leader().await.unwrap();
    cli_json(&cluster.nodes[leader - 1], &["cluster", "transfer-leader"]).await;
    cluster.leader().await.unwrap();
    assert!(load.finish().await > 100);
}

#[tokio::test]
async fn one_command_recovers_a_cluster_whose_certificates_have_all_expired() {
    let cluster = start_cluster().await;
    expire_all_within(&cluster, Duration::from_secs(5)).await;
    let soon = check_config(&cluster, 1);
    if soon.status.success() {
        assert!(
            output_text(&soon).contains("warning") && output_text(&soon).contains("tls1/cert.pem"),
            "{}",
            output_text(&soon)
        );
    }
    let ended = certificate_expiry(&cluster.clients[2]).await;
    wait_until(async || Duration::from_micros(clock::wall_us()) > ended + Duration::from_secs(1)).await;
    // Established connections survive the expiry, so break them.
    (1..=3).for_each(|node| cluster.isolate(node, true));
    let is_lost = async |at: usize| gateway(&cluster.nodes[at], &["cluster", "status"]).await.status.code() == Some(5);
    wait_until(async || is_lost(0).await && is_lost(1).await && is_lost(2).await).await;
    (1..=3).for_each(|node| cluster.isolate(node, false));
    let reports_expiry = |log: &str| {
        log.contains("failed to connect to node 2")
            && log.contains("the certificate in the peer's `peer.cert` expired on 2")
    };
    wait_until(async || reports_expiry(&cluster.nodes[0].log())).await;
    assert!(is_lost(0).await, "the nodes do not trust each other");
    let status = output_text(&gateway(&cluster.nodes[0], &["cluster", "status"]).await);
    assert!(status.contains("Node 2: the certificate in the peer's `peer.cert` expired on"), "{status}");
    crate::doctor::wait_for_first_issue(&cluster.nodes[0], "certificate_expired").await;
    let over = check_config(&cluster, 1);
    assert_eq!(over.status.code(), Some(2), "{}", output_text(&over));
    assert!(output_text(&over).contains("tls1/cert.pem: the certificate expired on"), "{}", output_text(&over));

    let dir = create_issuer_dir(&cluster);
    renew(&dir, &[]);
    (1..=3).for_each(|node| copy(&cluster, &dir, node));
    let started_us = clock::boot_us();
    wait_until(async || all_nodes_respond(&cluster).await).await;
    assert!(clock::elapsed_since(started_us) < TEST_TIMEOUT);
    for client in &cluster.clients {
        wait_until(async || client.chat(&sized_body("m", "x", 50)).await.unwrap().status == 200).await;
    }
    assert_eq!(check_config(&cluster, 1).status.code(), Some(0), "{}", output_text(&check_config(&cluster, 1)));
}
