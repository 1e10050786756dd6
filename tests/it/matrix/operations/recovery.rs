//! Restores from a scheduled backup, and the behavior of operations features while the database is down or lost.

use super::{COST, Site, received};
use crate::capture::content;
use crate::command::{output_text, run};
use crate::rig::{app, wait_until};
use reqwest::Method;
use serde_json::{Value, json};
use std::path::Path;
use support::{Config, GatewayClient, PostgresServer};

const PASSPHRASE: &str = "a passphrase for backups";

impl Site {
    /// Restarts the node with `config`, and points all clients at its new port.
    async fn restart_with(&mut self, config: Config) {
        self.app.gateway.set_config(config);
        self.app.restart().await.unwrap();
        for client in [&mut self.member, &mut self.reader] {
            *client = GatewayClient::new(&self.app.gateway.base_url(), client.key(), client.key());
        }
    }

    /// Waits until a backup has succeeded, and returns the name of the newest backup.
    async fn wait_for_backup(&self) -> String {
        self.wait_for("/cluster/backups", "current").await["backups"][0]["name"].as_str().unwrap().to_owned()
    }
}

fn text(path: &Path) -> &str {
    path.to_str().unwrap()
}

#[tokio::test]
async fn a_scheduled_backup_restores_settings_usage_and_the_audit_log() {
    let dir = tempfile::tempdir().unwrap();
    let mut site = Site::start().await;
    site.add_model(json!({ "region": "eu-west-1" })).await;
    site.send(Method::PUT, "/target-keys/own", json!({ "key": "sk-rotated", "untested": true })).await;
    site.block_word().await;
    site.send(Method::PATCH, "/teams/legal", json!({ "regions": ["eu"], "budget_nano_usd": 2 * COST })).await;
    let before = site.chat("own", "x", 200).await;
    content(&site.reader, &before).await;
    site.assert_totals(1, 0).await;
    site.send(Method::POST, "/users", json!({ "name": "quentin", "email": "quentin@example.com" })).await;
    site.send(Method::POST, "/users/quentin/forget", Value::Null).await;

    let audit = site.get("/audit?action=team.create").await["events"].take();
    assert_ne!(audit, json!([]));

    // The first backup starts as soon as backups are enabled.
    let config = site.app.gateway.config().unwrap().clone();
    site.restart_with(config.clone().set("backups.folder", text(dir.path())).set("backups.passphrase", PASSPHRASE))
        .await;
    let backup = dir.path().join(site.wait_for_backup().await);
    site.app.gateway.kill9().await.unwrap();
    std::fs::remove_dir_all(site.app.gateway.data_dir()).unwrap();
    let [config_file, passphrase_file] = ["node.toml", "passphrase"].map(|name| dir.path().join(name));
    std::fs::write(&config_file, config.to_toml()).unwrap();
    std::fs::write(&passphrase_file, PASSPHRASE).unwrap();
    let options = ["--config", text(&config_file), "--passphrase-file", text(&passphrase_file)];
    let output = run(&[&["cluster", "restore", text(&backup)], &options[..]].concat()).await;
    assert!(output.status.success(), "{}", output_text(&output));
    site.restart_with(config).await;

    site.assert_totals_after_restore(0, 0, 1).await;
    assert_eq!(site.get("/logs").await["requests"], json!([]));
    assert_eq!(site.captured().await, [""; 0]);
    assert_eq!(site.get("/audit?action=team.create").await["events"], audit);
    assert_eq!(site.app.client.admin(Method::GET, "/users/quentin", None).await.unwrap().0, 404);
    let remaining = async || site.metrics().await.get("tokligence_team_budget_remaining_usd", &[("team", "legal")]);
    wait_until(async || remaining().await == Some(0.25)).await;

    site.chat("m", "x", 403).await;
    site.chat("own", "bluebird", 400).await;
    let after = site.chat("own", "x", 200).await;
    assert_eq!(site.app.upstream.calls().last().unwrap().header("authorization"), Some("Bearer sk-rotated"));
    site.chat("own", "x", 429).await;
    site.assert_totals_after_restore(1, 3, 1).await;
    site.log_entry(&after).await;
    assert_eq!(content(&site.reader, &after).await["team"], "legal");
    received(&site.collector, &after).await;
    received(&site.alerts, "quota_reached").await;
}

#[tokio::test]
async fn requests_are_protected_during_a_database_outage_and_recorded_afterward() {
    let folder = tempfile::tempdir().unwrap();
    let mut database = PostgresServer::start().unwrap();
    let builder = app().set("identity.database_url", database.create_database("gateway").unwrap());
    let builder = builder.set("backups.folder", text(folder.path())).set("backups.passphrase", PASSPHRASE);
    let site = Site::start_with(builder).await;
    site.chat("m", "x", 200).await;
    site.assert_totals(1, 0).await;
    let backup = site.wait_for_backup().await;

    database.kill().unwrap();
    site.add_model(json!({})).await;
    site.block_word().await;
    let blocked = site.chat("own", "bluebird", 400).await;
    let served = site.chat("own", "x", 200).await;
    for path in
        ["/logs", &format!("/why?id={blocked}"), "/stats", "/usage/summary?by=team", "/audit", "/capture/requests"]
    {
        let (status, body) = site.app.client.admin(Method::GET, path, None).await.unwrap();
        assert!(status == 503 && body.to_string().contains("database"), "{path}: {status} {body}");
    }
    assert_eq!(site.get("/refusals").await["refusals"][0]["id"], blocked);
    assert_eq!(site.wait_for_backup().await, backup);
    assert_eq!(site.metrics().await.sum("tokligence_model_requests_total", &[("model", "own")]), 2.0);
    received(&site.collector, &served).await;

    database.restart().unwrap();
    site.wait_for(&format!("/why?id={blocked}"), "firewall_blocked").await;
    site.assert_totals(2, 1).await;
    site.log_entry(&served).await;
    assert_eq!(content(&site.reader, &served).await["model"], "own");
    site.wait_for("/audit?target_kind=model", "own").await;
    site.wait_for("/audit?target_kind=firewall", "project").await;
}

#[tokio::test]
async fn retention_keeps_the_backups_of_a_database_that_was_recreated_empty() {
    let folder = tempfile::tempdir().unwrap();
    let builder = app().set("backups.folder", text(folder.path())).set("backups.passphrase", PASSPHRASE);
    let mut app = builder.set("backups.keep", 1).start().await.unwrap();
    let newest = async |client: &GatewayClient| {
        let status = async || client.admin(Method::GET, "/cluster/backups", None).await.unwrap().1;
        wait_until(async || status().await["state"] == "current").await;
        let Value::Array(backups) = status().await["backups"].take() else { unreachable!() };
        assert_eq!(backups.len(), 1);
        backups[0]["name"].as_str().unwrap().to_owned()
    };
    let first = newest(&app.client).await;
    let content = std::fs::read(folder.path().join(&first)).unwrap();

    // The operator confirms that the empty database is intended, so it is backed up.
    app.gateway.kill9().await.unwrap();
    _ = std::fs::remove_file(app.gateway.data_dir().join("oldest-key"));
    let empty = format!("sqlite:{}", app.gateway.data_dir().with_extension("db").display());
    app.gateway.set_config(app.gateway.config().unwrap().clone().set("identity.database_url", empty));
    app.restart().await.unwrap();
    newest(&app.client).await;
    let backed_up_at = i64::try_from(base::clock::wall_us()).unwrap();
    let has_run = |job: &Value| {
        let time = job["last_success"].as_str().map(|time| time.parse::<jiff::Timestamp>().unwrap());
        job["name"] == "backup-retention" && time.is_some_and(|time| time.as_microsecond() > backed_up_at)
    };
    let jobs = async || app.client.admin(Method::GET, "/doctor", None).await.unwrap().1["jobs"].take();
    wait_until(async || jobs().await.as_array().unwrap().iter().any(has_run)).await;
    assert_eq!(std::fs::read(folder.path().join(&first)).unwrap(), content);
}
