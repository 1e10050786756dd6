//! Budget periods end on time after the cluster's members change, and `doctor` reports a period that does not.

use crate::command::{cli_json, gateway, output_text};
use crate::disaster_recovery::{client_for, start_new_node};
use crate::rig::{GATEWAYD, sized_body, usage_row_for, wait_until};
use gateway_config::calendar::Calendar;
use serde_json::json;
use std::time::Duration;
use support::{Cluster, ClusterBuilder, GatewayBuilder, GatewayClient, GatewayProcess, WallClock};

const DAY: Duration = Duration::from_secs(86_400);

/// Returns a clock that shows noon UTC, so that only the test decides when a day ends, and its offset.
fn clock_at_noon() -> (WallClock, Duration) {
    let clock = WallClock::new().unwrap();
    let since_midnight = support::clock::wall_us() / 1_000_000 % DAY.as_secs();
    let ahead = DAY * 3 / 2 - Duration::from_secs(since_midnight);
    clock.set_ahead(ahead).unwrap();
    (clock, ahead)
}

/// Starts a cluster, and returns it with a key that has used its only request of the day.
async fn start_cluster(size: usize, clock: &WallClock) -> (Cluster, String) {
    let builder = ClusterBuilder::new(GATEWAYD, size).pool("m", |pool| pool);
    let builder = clock.env().iter().fold(builder, |builder, (name, value)| builder.env(name, value));
    let cluster = builder.start().await.unwrap();
    let key = cluster.clients[0].create_key(&json!({ "name": "app", "requests_per_day": 1 })).await.unwrap();
    let client = cluster.clients[0].with_key(&key);
    assert_eq!([chat_status(&client).await, chat_status(&client).await], [200, 429]);
    (cluster, key)
}

async fn use_clock(node: &mut GatewayProcess, clock: &WallClock) {
    clock.env().iter().for_each(|(name, value)| node.set_env(name, value));
    node.restart().await.unwrap();
}

async fn chat_status(client: &GatewayClient) -> u16 {
    client.chat(&sized_body("m", "x", 50)).await.unwrap().status
}

/// Runs a command that changes the members. It is rejected while a node is catching up or a leader is being elected.
async fn change_members(at: &GatewayProcess, args: &[&str]) {
    wait_until(async || gateway(at, &[&["cluster"], args].concat()).await.status.success()).await;
}

#[tokio::test]
#[ignore = "long"]
async fn a_day_ends_after_every_node_is_replaced() {
    let (clock, noon) = clock_at_noon();
    let (mut cluster, key) = start_cluster(3, &clock).await;
    let mut new = Vec::new();
    for old in 1..=3 {
        let id = old + 3;
        let (mut node, address) = start_new_node(&cluster, &cluster.nodes[old - 1], id as u64).await;
        use_clock(&mut node, &clock).await;
        change_members(&cluster.nodes[old - 1], &["add", &id.to_string(), &address]).await;
        change_members(&cluster.nodes[old - 1], &["promote", &id.to_string()]).await;
        wait_until(async || chat_status(&client_for(&node, &key)).await == 429).await;
        change_members(&node, &["drain", &old.to_string()]).await;
        change_members(&node, &["remove", &old.to_string(), "--yes"]).await;
        cluster.nodes[old - 1].kill9().await.unwrap();
        new.push(node);
    }
    let client = client_for(&new[0], &key);
    wait_until(async || chat_status(&client).await == 429).await;
    clock.set_ahead(noon + DAY).unwrap();
    wait_until(async || chat_status(&client).await == 200).await;
}

#[tokio::test]
async fn a_backup_that_is_restored_on_one_node_records_usage_on_the_current_day() {
    let (clock, noon) = clock_at_noon();
    let (mut cluster, key) = start_cluster(3, &clock).await;
    let path = |name: &str| cluster.dir().join(name).display().to_string();
    let [backup, data, file] = ["ledger.backup", "restored", "restored.toml"].map(path);
    let config = cluster.nodes[0].config().unwrap().clone().set("node.data_dir", data.as_str());
    let config = config.set("identity.database_url", format!("sqlite:{}", path("identity.db")));
    std::fs::write(&file, config.to_toml()).unwrap();
    cli_json(&cluster.nodes[0], &["cluster", "backup", &backup]).await;
    for node in &mut cluster.nodes {
        node.kill9().await.unwrap();
    }
    cli_json(&cluster.nodes[0], &["cluster", "restore", &backup, "--config", &file]).await;

    clock.set_ahead(noon + 40 * DAY).unwrap();
    let builder = GatewayBuilder::serve(GATEWAYD, &data, config);
    let node = clock.env().iter().fold(builder, |builder, (name, value)| builder.env(name, value));
    let node = node.start().await.unwrap();
    let client = client_for(&node, &key);
    wait_until(async || gateway(&node, &["cluster", "status"]).await.status.success()).await;
    let reply = client.chat(&sized_body("m", "x", 50)).await.unwrap();
    assert_eq!(reply.status, 200, "{reply:?}");
    usage_row_for(&client, reply.header("x-request-id")).await;
    let today = Calendar::utc().date(support::clock::wall_us() + (noon + 40 * DAY).as_secs() * 1_000_000).to_string();
    let days = cli_json(&node, &["usage", "export", "--by", "day", "--format", "json"]).await;
    assert!(days["sums"].as_array().unwrap().iter().any(|sum| sum["of"] == today.as_str()), "{today}: {days}");
}

#[tokio::test]
async fn one_clock_of_two_does_not_end_a_day_and_doctor_reports_the_overdue_period() {
    let (clock, noon) = clock_at_noon();
    let (mut cluster, key) = start_cluster(2, &clock).await;
    // The nodes agree on the time, but it is already tomorrow in the second node's time zone.
    let config = cluster.nodes[1].config().unwrap().clone().set("quotas.time_zone", "Pacific/Kiritimati");
    cluster.nodes[1].set_config(config);
    cluster.restart(2).await.unwrap();
    let found = crate::doctor::wait_for_first_issue(&cluster.nodes[1], "period_overdue").await;
    assert_eq!(found["severity"], "critical", "{found}");
    let client = cluster.clients[1].with_key(&key);
    assert_eq!(chat_status(&client).await, 429);

    clock.set_ahead(noon + DAY * 5 / 8).unwrap();
    wait_until(async || chat_status(&client).await == 200).await;
    let doctor = async || output_text(&gateway(&cluster.nodes[1], &["doctor", "--output", "json"]).await);
    wait_until(async || !doctor().await.contains("period_overdue")).await;
}
