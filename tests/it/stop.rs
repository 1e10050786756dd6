//! Tests stopping `gatewayd`: the first signal lets running requests finish, and the second does not.

use crate::rig::{app, join_replies, report, sized_body, spawn_chat, wait_for_queued};
use serde_json::Value;
use std::time::Duration;
use support::client::chat_body;
use support::{ChatReply, GatewayBuilder, GatewayClient, GatewayProcess, Reply, Upstream};
use tokio::task::JoinHandle;

const TEST_TIMEOUT: Duration = Duration::from_secs(20);

/// A gateway with a request in flight that its upstream holds back.
struct BusyGateway {
    upstream: Upstream,
    gateway: GatewayProcess,
    request: JoinHandle<anyhow::Result<ChatReply>>,
    _dir: tempfile::TempDir,
}

async fn start_busy_gateway() -> BusyGateway {
    let upstream = Upstream::start().await;
    upstream.set(Reply::tokens(4).held());
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("gateway.toml");
    std::fs::write(&file, format!("[provider.local.held]\nbase_url = \"{}\"\n", upstream.base_url())).unwrap();
    let builder = GatewayBuilder::dev(crate::rig::GATEWAYD).arg("--config").arg(file);
    let gateway = builder.start().await.unwrap();
    let client = GatewayClient::new(&gateway.base_url(), &gateway.key().unwrap(), "");
    let request = tokio::spawn(async move { client.chat(&chat_body("held", "hello", 8)).await });
    upstream.wait_arrived(1).await;
    BusyGateway { upstream, gateway, request, _dir: dir }
}

/// Sends SIGTERM and waits until the node reports that it accepts no more requests.
async fn start_shutdown(gateway: &GatewayProcess) {
    gateway.sigterm().unwrap();
    let gone = async {
        while gateway.data_dir().join("ready.json").exists() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(TEST_TIMEOUT, gone).await.unwrap();
}

#[tokio::test]
async fn a_stopping_node_finishes_running_requests() {
    let BusyGateway { upstream, mut gateway, request, _dir } = start_busy_gateway().await;
    start_shutdown(&gateway).await;
    upstream.open();
    let reply = request.await.unwrap().unwrap();
    assert_eq!(reply.status, 200);
    assert_ne!(reply.json(), Value::Null);
    assert_eq!(gateway.wait_exit(TEST_TIMEOUT).await.unwrap().code(), Some(0));
}

#[tokio::test]
async fn a_second_signal_stops_immediately() {
    let BusyGateway { upstream: _upstream, mut gateway, request, _dir } = start_busy_gateway().await;
    start_shutdown(&gateway).await;
    gateway.sigterm().unwrap();
    assert_eq!(gateway.wait_exit(TEST_TIMEOUT).await.unwrap().code(), Some(1));
    assert!(request.await.unwrap().is_err());
}

#[tokio::test]
async fn a_stopping_node_responds_to_queued_requests() {
    let app = app().pool("m", |pool| pool.concurrent(1)).script(Reply::tokens(1).held()).start().await.unwrap();
    let pending: Vec<_> = (0..3).map(|i| spawn_chat(&app.client, sized_body("m", &format!("{i}"), 100), &[])).collect();
    wait_for_queued(&app.client, 2).await;
    let mut gateway = app.gateway;
    start_shutdown(&gateway).await;
    app.upstream.open();
    assert!(join_replies(pending).await.iter().all(|reply| reply.status == 200));
    assert_eq!(gateway.wait_exit(TEST_TIMEOUT).await.unwrap().code(), Some(0));
}

/// Sends requests over a keep-alive connection until one fails. Returns whether the gateway had accepted the failed
/// request.
async fn send_until_failure(client: GatewayClient) -> bool {
    loop {
        if let Err(error) = client.chat(&chat_body("loopback", "hello", 8)).await {
            let is_connect_error = |cause: &reqwest::Error| cause.is_connect();
            return !error.chain().any(|cause| cause.downcast_ref().is_some_and(is_connect_error));
        }
    }
}

#[tokio::test]
#[ignore = "long"]
async fn a_node_stopping_under_load_responds_on_every_accepted_connection() {
    const CALLERS: usize = 32;
    // The default notice. Without one, a caller that pauses for 50 ms reuses a connection that the node is closing.
    let gateway = GatewayBuilder::dev(crate::rig::GATEWAYD).env("TOKLIGENCE_HTTP__DRAIN_NOTICE_MS", "1000");
    let mut gateway = gateway.start().await.unwrap();
    let key = gateway.key().unwrap();
    let client = || GatewayClient::new(&gateway.base_url(), &key, "");
    let callers: Vec<_> = (0..CALLERS).map(|_| tokio::spawn(send_until_failure(client()))).collect();
    let is_loaded = |metrics: &support::Metrics| metrics.sum("tokligence_requests_total", &[]) >= (10 * CALLERS) as f64;
    client().metrics_until(TEST_TIMEOUT, is_loaded).await.unwrap();
    gateway.sigterm().unwrap();
    assert_eq!(gateway.wait_exit(TEST_TIMEOUT).await.unwrap().code(), Some(0));
    let mut broken = 0;
    for caller in callers {
        broken += usize::from(caller.await.unwrap());
    }
    report(&format!("{broken} of {CALLERS} requests were interrupted by a shutdown under load"));
    // The kernel resets connections that arrive just as the listener closes.
    assert!(broken <= CALLERS / 8, "{broken}");
}
