//! The property test: random settings survive export and apply, backup and restore, and apply and rollback.

use super::generator::{SECRET_WORD, populate};
use super::observed_state::{assert_equal, read};
use super::{apply, export, run_on_file, send};
use crate::command::{cli_json, output_text, run};
use crate::market::start_market;
use crate::rig::{GATEWAYD, app};
use reqwest::Method;
use serde_json::{Value, json};
use support::{GatewayBuilder, GatewayClient, MarketplaceProcess, TestApp};

/// The environment variable from which external guardrails read their API key.
const KEY_VARIABLE: &str = "GUARDRAIL_KEY";

/// Starts a node with a marketplace account and the model `m`.
async fn start(market: &MarketplaceProcess, account: &str) -> TestApp {
    let [_, key] = market.create_account(account, 1.0).await.unwrap();
    let app = app()
        .pool("m", |pool| pool.rps(50).concurrent(9))
        .env(KEY_VARIABLE, "k")
        .set("provider.marketplace.base_url", format!("http://{}", market.address()))
        .set("provider.marketplace.api_key", key);
    app.start().await.unwrap()
}

/// Returns an export in which the omitted word list has been filled in.
async fn export_with_words(app: &TestApp) -> String {
    let file = export(&app.gateway).await;
    assert!(!file.contains(SECRET_WORD), "{file}");
    file.replace("\"***\"", &format!("\"{SECRET_WORD}\""))
}

/// Adds `suspended = false` to the entries of a file, because an omission lifts no suspension.
fn with_resumptions(file: &str) -> String {
    let mut document: toml::Table = file.parse().unwrap();
    for section in ["teams", "users", "keys"] {
        for (_, entry) in document[section].as_table_mut().unwrap() {
            entry.as_table_mut().unwrap().entry("suspended").or_insert(false.into());
        }
    }
    document.to_string()
}

/// Lifts the suspensions that a rollback has kept, and that the `expected` state lacks.
async fn resume_others(client: &GatewayClient, expected: &Value) {
    for (label, tenant) in read(client).await.as_object().unwrap() {
        if tenant["suspended_at"] == true && expected[label]["suspended_at"] == false {
            send(client, Method::PATCH, &format!("/{}", label.replacen(' ', "s/", 1)), json!({ "suspended": false }))
                .await;
        }
    }
}

async fn check_seed(seed: u64) {
    let market = start_market().await;
    let (mut first, second, copy) =
        tokio::join!(start(&market, "first"), start(&market, "second"), start(&market, "copy"));
    let url = first.upstream.base_url();
    // The second cluster has the same objects with other settings, and one more object of each type.
    tokio::join!(populate(&first.client, &url, seed, 3), populate(&second.client, &url, !seed, 4));
    let expected = read(&first.client).await;

    let (code, preview) = run_on_file(&copy.gateway, &["diff"], &export(&first.gateway).await).await;
    assert!(code == 3 && preview.contains("omitted its word list"), "seed {seed}: {preview}");
    let file = export_with_words(&first).await;
    let output = apply(&copy.gateway, &[], &file).await;
    assert!(output.contains("need a secret: key0, key1, key2."), "seed {seed}: {output}");
    assert_equal(&copy.client, &expected, &format!("seed {seed}, apply to an empty cluster")).await;

    apply(&copy.gateway, &["--prune"], &with_resumptions(&export_with_words(&second).await)).await;
    assert_equal(&copy.client, &read(&second.client).await, &format!("seed {seed}, apply over other settings")).await;
    cli_json(&copy.gateway, &["config", "rollback"]).await;
    resume_others(&copy.client, &expected).await;
    assert_equal(&copy.client, &expected, &format!("seed {seed}, rollback")).await;
    let (code, differences) = run_on_file(&copy.gateway, &["diff", "--prune"], &file).await;
    assert_eq!(code, 0, "seed {seed}: {differences}");

    let dir = tempfile::tempdir().unwrap();
    let [backup, data, database, config_file] =
        ["backup", "data", "identity.db", "node.toml"].map(|name| dir.path().join(name).display().to_string());
    cli_json(&first.gateway, &["cluster", "backup", &backup]).await;
    first.gateway.kill9().await.unwrap();
    let config = first.gateway.config().unwrap().clone().set("node.data_dir", data.as_str());
    let config = config.set("identity.database_url", format!("sqlite:{database}"));
    std::fs::write(&config_file, config.to_toml()).unwrap();
    let output = run(&["cluster", "restore", &backup, "--config", &config_file]).await;
    assert!(output.status.success(), "{}", output_text(&output));
    let restored = GatewayBuilder::serve(GATEWAYD, &data, config).env(KEY_VARIABLE, "k").start().await.unwrap();
    let client = GatewayClient::new(&restored.base_url(), "", &restored.admin_key().unwrap());
    assert_equal(&client, &expected, &format!("seed {seed}, restore")).await;
    let (code, differences) = run_on_file(&restored, &["diff", "--prune"], &file).await;
    assert_eq!(code, 0, "seed {seed}: {differences}");
}

/// Set `CONFIG_SEEDS` to a comma-separated list to run other seeds.
#[tokio::test]
async fn random_settings_survive_apply_rollback_and_restore() {
    for seed in std::env::var("CONFIG_SEEDS").as_deref().unwrap_or("1").split(',') {
        Box::pin(check_seed(seed.parse().unwrap())).await;
    }
}
