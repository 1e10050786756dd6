//! Tests that every way to create a backup gives a complete one or fails, and that an old partial backup is recognized.

use super::{fresh_config, restore_with, start_restored};
use crate::browser::Browser;
use crate::command::{cli_json, gateway, output_text, run};
use crate::rig::{all_rows, app, client_with, sized_body, usage_rows, wait_until};
use reqwest::Method;
use serde_json::{Value, json};
use std::path::Path;
use support::{GatewayClient, PostgresServer, StorageFixture, TestApp};

const BUDGET_NANO_USD: u64 = 200_000_000;

async fn get(client: &GatewayClient, path: &str) -> Value {
    let (status, body) = client.admin(Method::GET, path, None).await.unwrap();
    assert_eq!(status, 200, "{path}: {body}");
    body
}

async fn chat(client: &GatewayClient) -> u16 {
    client.chat(&sized_body("own", "x", 30)).await.unwrap().status
}

/// Starts a node with an added model and a key with a budget, and returns a client for that key.
async fn start_with_budget(dir: &Path) -> (TestApp, GatewayClient) {
    let app = app().pool("m", |pool| pool).start().await.unwrap();
    let key_file = dir.join("provider-key").display().to_string();
    std::fs::write(&key_file, "sk-hunter2").unwrap();
    cli_json(&app.gateway, &["model", "add", "own", "--base-url", &app.upstream.base_url(), "--key-file", &key_file])
        .await;
    cli_json(&app.gateway, &["model", "price", "set", "own", "--input-price", "1000", "--output-price", "1000"]).await;
    let client = client_with(&app, json!({ "name": "app", "budget_nano_usd": BUDGET_NANO_USD })).await;
    (app, client)
}

async fn download(client: &GatewayClient, file: &Path) {
    let root = client.with_key(client.admin_key());
    let response = root.send(root.request(Method::GET, "/api/v1/admin/cluster/backup")).await.unwrap();
    assert_eq!(response.status, 200);
    std::fs::write(file, response.body).unwrap();
}

/// Returns the total cost in the usage records, in the report for this year, and in the key's budget.
async fn costs(client: &GatewayClient) -> [u64; 3] {
    let sum = |rows: &[Value]| rows.iter().map(|row| row["cost_nano_usd"].as_u64().unwrap()).sum();
    let report = get(client, "/usage/summary?by=key&from=2020-01-01").await;
    let used = get(client, "/quotas/key:app").await["quotas"][0]["used"].as_u64().unwrap();
    [sum(&all_rows(client).await), sum(report["sums"].as_array().unwrap()), used]
}

#[tokio::test]
#[ignore = "long"]
async fn a_backup_from_a_browser_restores_a_key_under_its_budget() {
    let dir = tempfile::tempdir().unwrap();
    let (mut app, client) = start_with_budget(dir.path()).await;
    assert_eq!([chat(&client).await, chat(&client).await], [200, 200]);
    let browser = Browser::start(false).await;
    browser.save_downloads_in(dir.path()).await;
    browser.open(&format!("{}/console/cluster", app.gateway.base_url())).await;
    browser.fill("Key", client.admin_key()).await;
    browser.press("Sign in").await;
    browser.wait_for_text("To restore a backup, you need the admin key from the time of the backup").await;
    browser.press("Download backup").await;
    let file = dir.path().join("gateway.backup");
    wait_until(async || file.exists()).await;
    browser.close().await;
    let [spent, ..] = costs(&client).await;
    app.gateway.kill9().await.unwrap();
    std::fs::remove_dir_all(app.gateway.data_dir()).unwrap();

    let (_node, client) = start_restored(&file, fresh_config(&app, dir.path()), client.key()).await;
    assert_eq!(costs(&client).await, [spent; 3]);
    assert_eq!(chat(&client).await, 200);
    assert_eq!(app.upstream.calls().last().unwrap().header("authorization"), Some("Bearer sk-hunter2"));
    wait_until(async || chat(&client).await == 429).await;
    wait_until(async || get(&client, "/usage/verify").await["agree"] == true).await;
    let [total, ..] = costs(&client).await;
    // One more request could have cost 30 tokens at $0.001.
    assert!(spent > 0 && (BUDGET_NANO_USD - 30_000_000..=BUDGET_NANO_USD).contains(&total), "{spent} {total}");
}

#[tokio::test]
async fn usage_and_the_audit_log_of_sqlite_are_restored_into_either_database() {
    let dir = tempfile::tempdir().unwrap();
    let (mut app, client) = start_with_budget(dir.path()).await;
    // The backup follows immediately, while the last record is only in the journal.
    assert_eq!([chat(&client).await, chat(&client).await], [200, 200]);
    let file = dir.path().join("backup");
    download(&client, &file).await;
    let records = usage_rows(&client, 2).await;
    let audit = get(&client, "/audit").await;
    let [spent, ..] = costs(&client).await;
    app.gateway.kill9().await.unwrap();

    let postgres = PostgresServer::start().unwrap();
    for database in [None, Some(postgres.create_database("gateway").unwrap())] {
        let dir = tempfile::tempdir().unwrap();
        let config = fresh_config(&app, dir.path());
        let config = database.into_iter().fold(config, |config, url| config.set("identity.database_url", url));
        let (node, client) = start_restored(&file, config, client.key()).await;
        assert_eq!((&all_rows(&client).await, &get(&client, "/audit").await), (&records, &audit));
        assert_eq!(costs(&client).await, [spent; 3]);
        assert_eq!(cli_json(&node, &["usage", "verify"]).await["agree"], true);

        // New rows continue after the restored IDs.
        let other = client.with_key(&client.create_key(&json!({ "name": "other" })).await.unwrap());
        assert_eq!(chat(&other).await, 200);
        usage_rows(&client, 3).await;
        assert_eq!(costs(&client).await, [spent / 2 * 3, spent / 2 * 3, spent]);
    }
}

#[tokio::test]
async fn a_lost_database_is_restored_without_losing_or_repeating_the_usage_that_the_node_resent() {
    let dir = tempfile::tempdir().unwrap();
    let (mut app, client) = start_with_budget(dir.path()).await;
    assert_eq!(chat(&client).await, 200);
    let file = dir.path().join("backup");
    download(&client, &file).await;
    assert_eq!(chat(&client).await, 200);
    usage_rows(&client, 2).await;
    let [spent, ..] = costs(&client).await;

    let database = format!("sqlite:{}", dir.path().join("empty.db").display());
    let config = app.gateway.config().unwrap().clone().set("identity.database_url", database);
    app.gateway.set_config(config.clone());
    app.restart().await.unwrap();
    usage_rows(&app.client, 2).await;
    let output = restore_with(&file, &config, &["--only-database"]).await;
    assert!(output_text(&output).contains("1 usage record"), "{}", output_text(&output));
    assert_eq!(costs(&app.client).await, [spent; 3]);
    assert_eq!(cli_json(&app.gateway, &["usage", "verify"]).await["agree"], true);
    let client = app.client.with_key(client.key());
    wait_until(async || chat(&client).await == 200).await;
}

#[tokio::test]
async fn no_backup_is_created_during_a_database_outage() {
    let dir = tempfile::tempdir().unwrap();
    let mut postgres = PostgresServer::start().unwrap();
    let app = app().set("identity.database_url", postgres.create_database("gateway").unwrap()).start().await.unwrap();
    postgres.kill().unwrap();
    let output = gateway(&app.gateway, &["cluster", "backup", dir.path().join("backup").to_str().unwrap()]).await;
    assert_eq!(output.status.code(), Some(3), "{}", output_text(&output));
    assert!(output_text(&output).contains("The database is unavailable"), "{}", output_text(&output));
    assert_eq!(dir.path().read_dir().unwrap().count(), 0);
    assert_eq!(app.client.admin(Method::GET, "/cluster/backup", None).await.unwrap().0, 503);
}

#[tokio::test]
async fn a_partial_backup_of_an_earlier_release_is_restored_and_called_partial() {
    let stored = StorageFixture::all().unwrap().into_iter().find(|stored| stored.path("partial.backup").exists());
    let [partial, whole] = ["partial.backup", "ledger.backup"].map(|name| stored.as_ref().unwrap().path(name));
    let dir = tempfile::tempdir().unwrap();
    let config = support::Config::one_node(&dir.path().join("data"), "adm_0123456789abcdef0123456789abcdef");
    let file = dir.path().join("backup");
    std::fs::copy(partial, &file).unwrap();
    for options in [&["--try"][..], &["--beside"]] {
        let output = restore_with(&file, &config, options).await;
        let text = output_text(&output);
        assert!(output.status.success() && !text.contains("is valid"), "{text}");
        for part in ["The backup is partial", "- users, teams, API keys", "- added models, provider API keys"] {
            assert!(text.contains(part), "{text}");
        }
    }
    let text = output_text(&run(&["cluster", "restore", whole.to_str().unwrap(), "--try"]).await);
    assert!(text.contains("The backup is valid") && !text.contains("partial"), "{text}");
}
