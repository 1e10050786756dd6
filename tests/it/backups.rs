//! Tests that a backup contains everything needed to restore a cluster, and that a backup can be verified without
//! touching a cluster.

mod contents;
mod keys;
mod scheduled;

use crate::command::{GATEWAY, cli_json, gateway, output_text, run};
use crate::console::ConsoleClient;
use crate::console_pages::assert_all_complete;
use crate::rig::{GATEWAYD, TEST_TIMEOUT, app, sized_body, wait_until};
use reqwest::Method;
use serde_json::{Value, json};
use std::path::Path;
use std::process::Output;
use support::client::chat_body;
use support::{ChatReply, Config, GatewayBuilder, GatewayClient, GatewayProcess, TestApp};

const CARD: &str = "my card is 4111 1111 1111 1111";

fn remaining(reply: &ChatReply) -> i64 {
    reply.header("x-tokligence-quota-remaining").parse().unwrap()
}

async fn restore(args: &[&str]) -> Output {
    // No cluster endpoint is passed to the command.
    let mut command = tokio::process::Command::new(GATEWAY);
    command.args(["--output", "json", "cluster", "restore"]).args(args).output().await.unwrap()
}

/// Returns the configuration of `app` with an empty data directory and database in `dir`.
fn fresh_config(app: &TestApp, dir: &Path) -> Config {
    let config = app.gateway.config().unwrap().clone().set("node.data_dir", dir.join("data").to_str().unwrap());
    config.set("identity.database_url", format!("sqlite:{}", dir.join("identity.db").display()))
}

/// Restores `backup` with `config`, which is written next to it.
async fn restore_with(backup: &Path, config: &Config, options: &[&str]) -> Output {
    let file = backup.with_file_name("restored.toml");
    std::fs::write(&file, config.to_toml()).unwrap();
    run(&[&["cluster", "restore", backup.to_str().unwrap(), "--config", file.to_str().unwrap()], options].concat())
        .await
}

/// Restores `backup` and starts the node. Returns it with a client for the API key `key`.
async fn start_restored(backup: &Path, config: Config, key: &str) -> (GatewayProcess, GatewayClient) {
    let output = restore_with(backup, &config, &["--beside"]).await;
    assert!(output_text(&output).starts_with("Restored to the database"), "{}", output_text(&output));
    let data = config.get("node.data_dir").unwrap().as_str().unwrap().to_owned();
    let node = GatewayBuilder::serve(GATEWAYD, data, config).start().await.unwrap();
    let client = GatewayClient::new(&node.base_url(), key, &node.admin_key().unwrap());
    wait_until(async || client.admin(Method::GET, "/quotas", None).await.unwrap().0 == 200).await;
    (node, client)
}

/// Starts a node with a key, a price and a guardrail rule, and backs the node up.
async fn start_and_back_up(dir: &Path) -> (TestApp, GatewayClient, String) {
    let app = app().pool("m", |pool| pool).start().await.unwrap();
    let key = app.client.create_key(&json!({ "name": "app", "tokens_per_day": 1_000 })).await.unwrap();
    cli_json(&app.gateway, &["guardrail", "set", "card", "enforce", "--unreadable", "pass"]).await;
    cli_json(&app.gateway, &["model", "price", "set", "m", "--free"]).await;
    let client = app.client.with_key(&key);
    let first = client.chat(&sized_body("m", "x", 30)).await.unwrap();
    assert_eq!(first.status, 200);
    let file = dir.join("whole.backup").to_str().unwrap().to_owned();
    let taken = cli_json(&app.gateway, &["cluster", "backup", &file]).await;
    assert_eq!((&taken["holds"], &taken["lacks"]), (&json!(["firewall.json", "rows.jsonl"]), &json!([])));
    (app, client, file)
}

#[tokio::test]
async fn a_cluster_is_restored_from_its_backup_alone_with_keys_prices_and_rules() {
    let dir = tempfile::tempdir().unwrap();
    let (mut app, client, file) = start_and_back_up(dir.path()).await;
    let last = client.chat(&sized_body("m", "x", 30)).await.unwrap();
    let left = remaining(&last);
    let used = last.json()["usage"]["total_tokens"].as_i64().unwrap();
    app.gateway.kill9().await.unwrap();
    let data = dir.path().join("restored");
    let database = format!("sqlite:{}", dir.path().join("identity.db").display());
    let config = app.gateway.config().unwrap().clone().set("node.data_dir", data.to_str().unwrap());
    let config = config.set("identity.database_url", database);
    let at = dir.path().join("restored.toml");
    std::fs::write(&at, config.to_toml()).unwrap();
    let args = [file.as_str(), "--config", at.to_str().unwrap()];
    let output = restore(&args).await;
    assert_eq!(output.status.code(), Some(0), "{}", output_text(&output));
    let restored: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!((&restored["database"]["rows"]["prices"], &restored["node_id"]), (&json!(1), &json!(1)));
    let node = GatewayBuilder::serve(GATEWAYD, &data, config).start().await.unwrap();
    let client = GatewayClient::new(&node.base_url(), client.key(), &node.admin_key().unwrap());
    wait_until(async || client.chat(&sized_body("m", "x", 30)).await.unwrap().status == 200).await;
    // Usage from before the backup is restored. The request made after the backup is not counted.
    assert_eq!(remaining(&client.chat(&sized_body("m", "x", 30)).await.unwrap()), left - used);
    let rejected = client.chat(&chat_body("m", CARD, 20)).await.unwrap();
    assert_eq!(rejected.error_code(), "firewall_blocked", "{}", rejected.json());
    let prices = client.admin(Method::GET, "/prices", None).await.unwrap().1;
    assert_eq!(prices["prices"][0]["model"], "m", "{prices}");
    let (_, console) = ConsoleClient::new(&node, &node.admin_key().unwrap()).await;
    assert_all_complete(&console).await;
    // Restoring again into a database that already contains keys keeps those keys.
    let again = restore(&[&args[..], &["--only-database"]].concat()).await;
    assert!(
        output_text(&again).contains("already contains api_keys. The existing data was kept"),
        "{}",
        output_text(&again)
    );
}

#[tokio::test]
async fn one_command_verifies_a_backup_without_side_effects() {
    let dir = tempfile::tempdir().unwrap();
    let (app, client, file) = start_and_back_up(dir.path()).await;
    let before = app.client.admin(Method::GET, "/cluster", None).await.unwrap().1["cluster_id"].clone();
    let trial = cli_json(&app.gateway, &["cluster", "restore", &file, "--try"]).await;
    assert!(trial["untested_key"].as_str().unwrap().contains("admin key"), "{trial}");
    assert_eq!((&trial["rows"]["api_keys"], &trial["firewall_rules"]), (&json!(2), &json!(1)), "{trial}");
    assert_eq!((&trial["firewall_in_force"], &trial["models"]), (&json!(true), &json!(1)), "{trial}");
    assert_eq!(app.client.admin(Method::GET, "/cluster", None).await.unwrap().1["cluster_id"], before);
    tokio::time::timeout(TEST_TIMEOUT, client.chat(&sized_body("m", "x", 30))).await.unwrap().unwrap();
    let unscheduled = gateway(&app.gateway, &["cluster", "backup-status"]).await;
    assert_eq!(unscheduled.status.code(), Some(3));
    assert!(output_text(&unscheduled).contains("Backups are not scheduled."));
    // A truncated backup is rejected with an explanation.
    let bytes = std::fs::read(&file).unwrap();
    std::fs::write(&file, &bytes[..bytes.len() - 9]).unwrap();
    let rejected = gateway(&app.gateway, &["cluster", "restore", &file, "--try"]).await;
    assert_eq!(rejected.status.code(), Some(1), "{}", output_text(&rejected));
    assert!(output_text(&rejected).contains("truncated or corrupt"), "{}", output_text(&rejected));
}
