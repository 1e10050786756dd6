//! Tests cluster-wide circuit breakers (P1-CB-001, P1-CB-002, INT-002).
//!
//! Failures on all nodes count toward opening a breaker, and a single probe tests the target. Other requests are routed
//! elsewhere or rejected immediately. The tests rely on the upstream's own request count.

use crate::command::GATEWAY;
use crate::rig::{GATEWAYD, Pending, TEST_TIMEOUT, app, join_replies, spawn_chat, wait_until_idle};
use reqwest::Method;
use serde_json::{Value as Json, json};
use support::client::chat_body;
use support::{Cluster, ClusterBuilder, GatewayClient, Reply, Upstream};
use toml::Value;

const CLOSED: f64 = 0.0;
const OPEN: f64 = 1.0;
const HALF_OPEN: f64 = 2.0;

fn hello() -> Json {
    chat_body("m", "hello", 50)
}

/// Starts three nodes whose circuit breakers allow a probe after `open_ms` milliseconds.
async fn start_cluster(open_ms: i64) -> Cluster {
    let cluster = ClusterBuilder::new(GATEWAYD, 3).pool("m", |pool| pool.concurrent(20));
    let cluster = cluster.set("circuit.failures", 3).set("circuit.open_ms", open_ms);
    cluster.start().await.unwrap()
}

/// Waits until a node reports `state` for the circuit breaker of `target`.
async fn wait_for_state(client: &GatewayClient, target: &str, state: f64) {
    let labels = [("provider", target)];
    let condition =
        |metrics: &support::Metrics| metrics.get("tokligence_circuit_breaker_state", &labels) == Some(state);
    client.metrics_until(TEST_TIMEOUT, condition).await.unwrap();
}

async fn wait_for_state_on_all(cluster: &Cluster, state: f64) {
    for client in &cluster.clients {
        wait_for_state(client, "m", state).await;
    }
}

/// Causes one upstream failure on each node.
async fn fail_once_on_each(cluster: &Cluster) {
    cluster.upstream.set(Reply::status(500));
    for client in &cluster.clients {
        assert_eq!(client.chat(&hello()).await.unwrap().status, 500);
    }
    // A short open period can end before a busy machine reads the metrics.
    let has_opened = |metrics: &support::Metrics| {
        matches!(metrics.get("tokligence_circuit_breaker_state", &[("provider", "m")]), Some(OPEN | HALF_OPEN))
    };
    for client in &cluster.clients {
        client.metrics_until(TEST_TIMEOUT, has_opened).await.unwrap();
    }
}

/// Sends sequential requests to every node until the upstream has received `calls` requests, and returns the pending
/// probe. No other request may reach the upstream.
async fn until_probed(cluster: &Cluster, calls: u64) -> Pending {
    tokio::time::timeout(TEST_TIMEOUT, send_until_probe(cluster, calls)).await.expect("a probe goes out")
}

async fn send_until_probe(cluster: &Cluster, calls: u64) -> Pending {
    loop {
        for client in &cluster.clients {
            let mut pending = spawn_chat(client, hello(), &[]);
            tokio::select! {
                biased;
                _ = cluster.upstream.wait_arrived(calls) => return pending,
                reply = &mut pending => assert_eq!(reply.unwrap().error_code(), "circuit_open"),
            }
        }
    }
}

#[tokio::test]
async fn p1_cb_001_three_failures_on_three_nodes_open_the_circuit_on_every_node() {
    // This circuit breaker stays open for the whole test.
    let cluster = start_cluster(600_000).await;
    fail_once_on_each(&cluster).await;
    wait_for_state_on_all(&cluster, OPEN).await;
    let calls = cluster.upstream.stats().requests;
    assert_eq!(calls, 3);
    for client in &cluster.clients {
        for _ in 0..5 {
            let reply = client.chat(&hello()).await.unwrap();
            assert_eq!((reply.status, reply.error_code().as_str()), (503, "circuit_open"));
            let seconds: u64 = reply.header("retry-after").parse().unwrap();
            assert!((1..=600).contains(&seconds), "{seconds}");
        }
        wait_until_idle(client).await;
    }
    assert_eq!(cluster.upstream.stats().requests, calls, "an open circuit was called");
}

#[tokio::test]
async fn p1_cb_002_one_cluster_wide_probe_closes_or_reopens_the_circuit() {
    let cluster = start_cluster(1_000).await;
    fail_once_on_each(&cluster).await;
    // The first probe fails, so the circuit breaker reopens for the same duration.
    let failed = until_probed(&cluster, 4).await;
    assert_eq!(failed.await.unwrap().status, 500);
    wait_for_state_on_all(&cluster, OPEN).await;

    cluster.upstream.set(Reply::tokens(1).held());
    let probe = until_probed(&cluster, 5).await;
    wait_for_state_on_all(&cluster, HALF_OPEN).await;
    let meanwhile: Vec<_> =
        cluster.clients.iter().flat_map(|client| (0..10).map(|_| spawn_chat(client, hello(), &[]))).collect();
    for reply in join_replies(meanwhile).await {
        assert_eq!((reply.status, reply.error_code().as_str()), (503, "circuit_open"));
    }
    assert_eq!(cluster.upstream.stats().requests, 5, "a second probe is out");
    cluster.upstream.open();
    assert_eq!(probe.await.unwrap().status, 200);
    wait_for_state_on_all(&cluster, CLOSED).await;
    for client in &cluster.clients {
        assert_eq!(client.chat(&hello()).await.unwrap().status, 200);
        wait_until_idle(client).await;
    }
}

#[tokio::test]
async fn a_probe_ends_when_its_process_exits() {
    let mut cluster = start_cluster(300).await;
    fail_once_on_each(&cluster).await;
    cluster.upstream.set(Reply::hang());
    let probe = until_probed(&cluster, 4).await;
    wait_for_state_on_all(&cluster, HALF_OPEN).await;
    let (status, circuit) = cluster.clients[0].admin(Method::GET, "/circuits/m", None).await.unwrap();
    assert_eq!((status, &circuit["state"]), (200, &json!("half_open")), "{circuit}");
    let node = usize::try_from(circuit["probe_node"].as_u64().unwrap()).unwrap();
    // Pause the node first, so that it cannot report that its client disconnected.
    cluster.nodes[node - 1].pause().unwrap();
    probe.abort();
    cluster.nodes[node - 1].kill9().await.unwrap();
    cluster.upstream.set(Reply::tokens(1));
    cluster.restart(node).await.unwrap();
    let again = until_probed(&cluster, 5).await;
    assert_eq!(again.await.unwrap().status, 200);
    wait_for_state_on_all(&cluster, CLOSED).await;
}

#[tokio::test]
async fn a_probe_whose_client_disconnects_allows_another_probe() {
    let cluster = start_cluster(300).await;
    fail_once_on_each(&cluster).await;
    cluster.upstream.set(Reply::hang());
    let gone = until_probed(&cluster, 4).await;
    wait_for_state_on_all(&cluster, HALF_OPEN).await;
    gone.abort();
    cluster.upstream.wait_until("an early close", |stats| stats.closed_early == 1).await;
    cluster.upstream.set(Reply::tokens(1));
    let again = until_probed(&cluster, 5).await;
    assert_eq!(again.await.unwrap().status, 200);
    wait_for_state_on_all(&cluster, CLOSED).await;
}

#[tokio::test]
async fn int_002_when_a_provider_fails_its_requests_go_to_the_fallback() {
    let b = Upstream::start().await;
    b.set(Reply::tokens(1));
    let b_url = b.base_url();
    let app = app()
        .script(Reply::status(503))
        .pool("A", |pool| pool.concurrent(4).set("fallback", vec![Value::from("B")]))
        .pool("B", move |pool| pool.concurrent(4).set("base_url", b_url))
        .set("circuit.failures", 3)
        .set("circuit.open_ms", 600_000);
    let app = app.start().await.unwrap();
    for _ in 0..3 {
        let reply = app.client.chat(&chat_body("A", "hello", 50)).await.unwrap();
        assert_eq!((reply.status, reply.header("x-tokligence-provider")), (200, "B"));
    }
    wait_for_state(&app.client, "A", OPEN).await;
    for _ in 0..5 {
        let reply = app.client.chat(&chat_body("A", "hello", 50)).await.unwrap();
        assert_eq!((reply.status, reply.header("x-tokligence-provider")), (200, "B"));
    }
    assert_eq!((app.upstream.stats().requests, b.stats().requests), (3, 8));
    wait_until_idle(&app.client).await;
}

/// Guards against a deadlock in which the second request waits for a lock that it already holds, which blocks the whole
/// node.
#[tokio::test]
async fn concurrent_requests_for_one_probe_all_get_responses() {
    let app = app().pool("m", |pool| pool.concurrent(20)).set("circuit.failures", 1).set("circuit.open_ms", 50);
    let app = app.start().await.unwrap();
    app.upstream.set(Reply::status(500));
    let probed = async {
        while app.upstream.stats().requests < 10 {
            let pending = (0..20).map(|_| spawn_chat(&app.client, hello(), &[])).collect();
            assert!(join_replies(pending).await.iter().all(|reply| [500, 503].contains(&reply.status)));
        }
    };
    tokio::time::timeout(TEST_TIMEOUT, probed).await.unwrap();
}

#[tokio::test]
async fn a_response_or_rejection_between_failures_keeps_the_circuit_closed() {
    let app = app().pool("m", |pool| pool.concurrent(4)).set("circuit.failures", 3);
    // After a 429, requests would wait longer than this timeout.
    let app = app.set("scheduling.queue_timeout_ms", 200).start().await.unwrap();
    for status in [500, 500, 400, 503, 502, 422, 504, 529, 429] {
        app.upstream.set(Reply::status(status));
        assert_eq!(app.client.chat(&hello()).await.unwrap().status, status);
        // Send the next request only after the ledger has recorded this outcome.
        let failed = status >= 500;
        let known = async || app.client.admin(Method::GET, "/circuits/m", None).await.unwrap().1;
        let recorded = async {
            while (known().await["failures"] != 0) != failed {
                tokio::task::yield_now().await;
            }
        };
        tokio::time::timeout(TEST_TIMEOUT, recorded).await.unwrap();
    }
    assert_eq!(app.upstream.stats().requests, 9);
    wait_for_state(&app.client, "m", CLOSED).await;
}

pub(crate) async fn gateway(client: &GatewayClient, line: &str) -> (i32, String) {
    let mut command = tokio::process::Command::new(GATEWAY);
    command.args(["--endpoint", &client.url(""), "--admin-key", client.admin_key()]).args(line.split(' '));
    let output = command.env_remove("TOKLIGENCE_ENDPOINT").env_remove("TOKLIGENCE_ADMIN_KEY").output().await.unwrap();
    let text = [output.stdout, output.stderr].concat();
    (output.status.code().unwrap(), String::from_utf8(text).unwrap())
}

#[tokio::test]
async fn an_operator_opens_and_closes_a_circuit_manually() {
    let app = app().pool("m", |pool| pool.concurrent(4)).script(Reply::tokens(1)).start().await.unwrap();
    let (code, shown) = gateway(&app.client, "model circuit open m").await;
    assert!(code == 0 && shown.contains("open (manual)"), "{code}: {shown}");
    let rejected = app.client.chat(&hello()).await.unwrap();
    assert_eq!((rejected.status, rejected.error_code().as_str()), (503, "circuit_open"));
    let (code, shown) = gateway(&app.client, "model circuit list --output json").await;
    let listed: Json = serde_json::from_str(&shown).unwrap();
    assert_eq!((code, &listed["circuits"][0]["state"]), (0, &json!("open")), "{shown}");
    assert_eq!(gateway(&app.client, "model circuit close m").await.0, 0);
    assert_eq!(app.client.chat(&hello()).await.unwrap().status, 200);
    assert_eq!(app.upstream.stats().requests, 1);
    let (code, output) = gateway(&app.client, "model circuit show nobody").await;
    assert!(code == 1 && output.contains("not found"), "{code}: {output}");
}
