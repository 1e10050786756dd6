//! Tests nodes with a wrong wall clock and processes that were paused. Both conditions are detected and reported, and
//! neither affects key expiry.

use crate::command::{gateway, output_text};
use crate::rig::{GATEWAYD, app, sized_body, wait_until};
use reqwest::Method;
use serde_json::{Value, json};
use std::time::Duration;
use support::{Cluster, ClusterBuilder, GatewayClient, WallClock};

const DAY: Duration = Duration::from_secs(86_400);

/// Starts three nodes. The nodes listed in `nodes` use a clock that the test controls.
async fn start_cluster(clock: &WallClock, nodes: &[usize]) -> Cluster {
    let mut cluster = ClusterBuilder::new(GATEWAYD, 3).pool("m", |pool| pool.rps(1_000)).start().await.unwrap();
    for &node in nodes {
        clock.env().iter().for_each(|(name, value)| cluster.nodes[node - 1].set_env(name, value));
        cluster.restart(node).await.unwrap();
    }
    cluster.leader().await.unwrap();
    cluster
}

async fn chat_status(client: &GatewayClient) -> u16 {
    client.chat(&sized_body("m", "x", 50)).await.unwrap().status
}

async fn warnings(client: &GatewayClient) -> Value {
    let health = client.request(Method::GET, "/health").send().await.unwrap();
    health.json::<Value>().await.unwrap()["warnings"].clone()
}

#[tokio::test]
async fn a_node_whose_clock_is_two_days_ahead_rejects_no_valid_key_and_is_reported() {
    let clock = WallClock::new().unwrap();
    let mut cluster = start_cluster(&clock, &[3]).await;
    let key = json!({"name": "ends", "expires_in_s": DAY.as_secs()});
    let key = cluster.clients[0].create_key(&key).await.unwrap();
    let at_three = cluster.clients[2].with_key(&key);
    wait_until(async || chat_status(&at_three).await == 200).await;
    let ahead = |metrics: &support::Metrics| metrics.get("tokligence_clock_ahead_seconds", &[("node", "3")]);
    wait_until(async || ahead(&at_three.metrics().await.unwrap()).is_some()).await;
    clock.set_ahead(2 * DAY).unwrap();
    assert_ne!(chat_status(&at_three).await, 401, "nobody has looked at the clocks since");
    wait_until(async || warnings(&cluster.clients[2]).await == json!(["clock_off"])).await;
    wait_until(async || chat_status(&at_three).await == 200).await;
    assert_eq!(warnings(&cluster.clients[0]).await, json!([]));

    let is_told = |metrics: &support::Metrics| ahead(metrics).is_some_and(|ahead| (ahead - 172_800.0).abs() < 5.0);
    for (node, client) in cluster.nodes.iter().zip(&cluster.clients) {
        client.metrics_until(crate::rig::TEST_TIMEOUT, is_told).await.unwrap();
        wait_until(async || node.log().contains("the clock of node 3 is 17")).await;
        let shown = gateway(node, &["cluster", "status"]).await;
        assert_eq!(shown.status.code(), Some(3), "{}", output_text(&shown));
        assert!(output_text(&shown).contains("Node 3: its clock is 2 days ahead"), "{}", output_text(&shown));
        crate::doctor::wait_for_first_issue(node, "clock_off").await;
        assert_eq!(node.log().matches("the clock of node 3 is").count(), 1, "{}", node.log());
    }
    cluster.restart(3).await.unwrap();
    wait_until(async || chat_status(&cluster.clients[2].with_key(&key)).await == 200).await;
    clock.set_ahead(Duration::ZERO).unwrap();
    wait_until(async || gateway(&cluster.nodes[0], &["cluster", "status"]).await.status.code() == Some(0)).await;
}

#[tokio::test]
async fn a_node_that_starts_with_a_wrong_clock_uses_its_peers_time() {
    let clock = WallClock::new().unwrap();
    let mut cluster = start_cluster(&clock, &[1, 2]).await;
    let key = json!({"name": "ends", "expires_in_s": DAY.as_secs()});
    let key = cluster.clients[2].create_key(&key).await.unwrap();
    wait_until(async || chat_status(&cluster.clients[2].with_key(&key)).await == 200).await;
    // From the cluster's point of view, the third node's clock is now behind.
    clock.set_ahead(2 * DAY).unwrap();
    for node in [1, 2, 3] {
        cluster.restart(node).await.unwrap();
    }
    cluster.leader().await.unwrap();
    for client in &cluster.clients {
        wait_until(async || chat_status(&client.with_key(&key)).await == 401).await;
    }
    wait_until(async || warnings(&cluster.clients[2]).await == json!(["clock_off"])).await;
}

#[tokio::test]
async fn a_paused_process_reports_the_pause_duration() {
    let app = app().pool("m", |pool| pool).start().await.unwrap();
    app.gateway.pause().unwrap();
    // This is the pause that the process must report.
    tokio::time::sleep(Duration::from_secs(4)).await;
    app.gateway.resume().unwrap();
    wait_until(async || app.gateway.log().contains("this process stalled for")).await;
    let stalled = app.client.metrics().await.unwrap().sum("tokligence_stalled_seconds_total", &[]);
    assert!(stalled >= 3.0, "{stalled}");
    crate::doctor::wait_for_first_issue(&app.gateway, "stood_still").await;
}
