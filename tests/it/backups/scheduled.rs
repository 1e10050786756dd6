//! Tests scheduled backups: the schedule, retention, status, the alert about a missed backup, and the restore.

use super::restore;
use crate::capture::bucket::{Bucket, Health};
use crate::command::{cli_json, gateway, output_text};
use crate::console::ConsoleClient;
use crate::rig::{GATEWAYD, app, sized_body, wait_until};
use reqwest::Method;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::Duration;
use support::{ClusterBuilder, GatewayBuilder, GatewayClient, TestApp, WallClock, WebhookReceiver};

const PASSPHRASE: &str = "a passphrase for backups";
const S3_SECRET: &str = "a secret for the bucket";
const HOUR: Duration = Duration::from_secs(3_600);
const LAST_SUCCESS: &str = "tokligence_backup_last_success_timestamp_seconds";
const DEADLINE: &str = "tokligence_backup_deadline_timestamp_seconds";

/// Returns a daily backup time that is about 12 hours away, so that only the test's clock makes a backup due.
fn distant_start_time() -> String {
    format!("{:02}:00", (base::clock::wall_us() / 3_600_000_000 + 12) % 24)
}

async fn status(client: &GatewayClient) -> Value {
    // This request makes the node compare clocks, so that it follows the test's clock immediately.
    client.admin(Method::GET, "/cluster", None).await.unwrap();
    client.admin(Method::GET, "/cluster/backups", None).await.unwrap().1
}

async fn wait_for_state(client: &GatewayClient, state: &str) -> Value {
    wait_until(async || status(client).await["state"] == state).await;
    status(client).await
}

async fn missed_finding(client: &GatewayClient) -> Option<Value> {
    let report = client.admin(Method::GET, "/doctor", None).await.unwrap().1;
    report["findings"].as_array().unwrap().iter().find(|finding| finding["kind"] == "backup_missed").cloned()
}

/// Waits for the alert about a missed backup in `state`. Alerts are delayed by up to a minute, so only
/// `make backup-alerts` waits for them.
async fn expect_alert(hook: &WebhookReceiver, state: &str) {
    if std::env::var_os("BACKUP_ALERTS").is_none() {
        return;
    }
    let is_expected = |alert: Value| alert["kind"] == "backup_missed" && alert["state"] == state;
    let wait = async {
        while !hook.calls().iter().any(|call| is_expected(serde_json::from_slice(&call.body).unwrap())) {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(90), wait).await.expect(state);
}

#[tokio::test]
async fn a_missed_backup_is_reported_made_up_and_restored_from_the_bucket() {
    let dir = tempfile::tempdir().unwrap();
    let passphrase = dir.path().join("passphrase");
    std::fs::write(&passphrase, format!("\u{feff}{PASSPHRASE}\r\n")).unwrap();
    let bucket = Bucket::start(Health::Missing).await;
    let hook = WebhookReceiver::start(&[]).await.unwrap();
    let clock = WallClock::new().unwrap();
    let builder = app().clock(&clock);
    let builder = builder
        .pool("m", |pool| pool)
        .set("quotas.alert_url", hook.url())
        .set("backups.s3_url", bucket.url())
        .set("backups.s3_access_key_id", "id")
        .set("backups.s3_secret_access_key", S3_SECRET)
        .set("backups.passphrase", format!("file:{}", passphrase.display()))
        .set("backups.start_time", distant_start_time())
        .set("backups.keep", 1);
    let app = builder.start().await.unwrap();
    let failing = wait_for_state(&app.client, "failing").await;
    bucket.health.send_replace(Health::Stalled);
    let error = failing["last_error"].as_str().unwrap();
    assert!(error.contains("the bucket does not exist. Check `backups.s3_url`"), "{error}");
    assert_eq!(missed_finding(&app.client).await, None);

    clock.set_ahead(HOUR).unwrap();
    wait_for_state(&app.client, "missed").await;
    let finding = missed_finding(&app.client).await.unwrap();
    assert!(finding["what"].as_str().unwrap().ends_with("is missing. Last success: never"), "{finding}");
    assert_eq!(app.client.metrics().await.unwrap().get(LAST_SUCCESS, &[("destination", "s3")]), Some(0.0));
    let output = gateway(&app.gateway, &["cluster", "backup-status"]).await;
    assert_eq!((output.status.code(), output_text(&output).contains(error)), (Some(3), true));
    expect_alert(&hook, "began").await;

    bucket.health.send_replace(Health::Working);
    let first = wait_for_state(&app.client, "current").await["backups"][0]["name"].clone();
    assert_eq!(missed_finding(&app.client).await, None);
    expect_alert(&hook, "over").await;

    let key = app.client.create_key(&json!({ "name": "created-after-the-first-backup" })).await.unwrap();
    clock.set_ahead(24 * HOUR).unwrap();
    wait_until(async || status(&app.client).await["backups"][0]["name"] != first && bucket.objects().len() == 1).await;
    let current = cli_json(&app.gateway, &["cluster", "backup-status"]).await;
    let name = current["backups"][0]["name"].as_str().unwrap();
    let object = bucket.objects()[&format!("/bucket/{name}")].clone();
    assert_eq!((&current["backups"][0]["bytes"], &current["last_error"]), (&json!(object.len()), &Value::Null));
    assert!(!String::from_utf8_lossy(&object).contains("created-after"));
    let (_, console) = ConsoleClient::new(&app.gateway, &app.gateway.admin_key().unwrap()).await;
    assert!(console.get("/console/cluster").await.1.contains(name));
    let shown = format!("{failing} {current} {}", app.gateway.log());
    assert!(shown.contains("a background job failed") && !shown.contains(PASSPHRASE) && !shown.contains(S3_SECRET));

    std::fs::write(dir.path().join("downloaded"), object).unwrap();
    restore_and_serve(app, dir.path(), &key).await;
    // The restored cluster has its own backups, and does not delete the backup that it came from.
    assert!(bucket.objects().len() == 2 && bucket.objects().contains_key(&format!("/bucket/{name}")));
}

/// Replaces `app` with a cluster that is restored from the file `downloaded`, and waits for its first backup.
async fn restore_and_serve(mut app: TestApp, dir: &Path, key: &str) {
    app.gateway.kill9().await.unwrap();
    let path = |name: &str| dir.join(name).to_str().unwrap().to_owned();
    let config = app.gateway.config().unwrap().clone().set("node.data_dir", path("data"));
    let config = config.set("identity.database_url", format!("sqlite:{}", path("identity.db")));
    std::fs::write(path("restored.toml"), config.to_toml()).unwrap();
    let args = [&*path("downloaded"), "--config", &*path("restored.toml"), "--passphrase-file", &*path("passphrase")];
    let output = restore(&args).await;
    assert_eq!(output.status.code(), Some(0), "{}", output_text(&output));
    let node = GatewayBuilder::serve(GATEWAYD, path("data"), config).start().await.unwrap();
    let client = GatewayClient::new(&node.base_url(), key, &node.admin_key().unwrap());
    wait_until(async || client.chat(&sized_body("m", "x", 30)).await.unwrap().status == 200).await;
    wait_for_state(&client, "current").await;
}

fn file_names(folder: &Path) -> BTreeSet<String> {
    std::fs::read_dir(folder).unwrap().map(|file| file.unwrap().file_name().into_string().unwrap()).collect()
}

/// Returns the name of the newest backup, and the number of its attempt.
fn newest(status: &Value) -> (String, u64) {
    let name = status["backups"][0]["name"].as_str().unwrap();
    (name.to_owned(), name.trim_end_matches(".backup").rsplit('-').next().unwrap().parse().unwrap())
}

#[tokio::test]
#[ignore = "long"]
async fn one_node_creates_each_backup_across_leader_changes_and_all_nodes_report_it() {
    let dir = tempfile::tempdir().unwrap();
    let folder = dir.path().join("backups");
    let clock = WallClock::new().unwrap();
    let builder = ClusterBuilder::new(GATEWAYD, 3)
        .set("backups.folder", folder.to_str().unwrap())
        .set("backups.passphrase", PASSPHRASE)
        .set("backups.start_time", distant_start_time())
        .set("backups.keep", 1);
    let builder = clock.env().iter().fold(builder, |builder, (name, value)| builder.env(name, value));
    let mut cluster = builder.start().await.unwrap();
    let failing = wait_for_state(&cluster.clients[cluster.leader().await.unwrap() % 3], "failing").await;
    assert!(failing["last_error"].as_str().unwrap().contains("`backups.folder` exists on every node"), "{failing}");
    std::fs::create_dir(&folder).unwrap();
    let foreign = ["gateway-20200101T020000Z-00000000-1.backup", "manual.backup"].map(str::to_owned);
    for name in &foreign {
        std::fs::write(folder.join(name), "not from this schedule").unwrap();
    }
    let (first, attempts) = newest(&wait_for_state(&cluster.clients[0], "current").await);
    assert_eq!(std::fs::metadata(folder.join(&first)).unwrap().permissions().mode() & 0o777, 0o600);

    let stopped = cluster.leader().await.unwrap();
    cluster.nodes[stopped - 1].kill9().await.unwrap();
    let leader = cluster.leader().await.unwrap();
    clock.set_ahead(5 * 24 * HOUR).unwrap();
    wait_until(async || newest(&status(&cluster.clients[leader - 1]).await).0 != first).await;
    let current = status(&cluster.clients[leader - 1]).await;
    let (second, all_attempts) = newest(&current);
    assert_eq!((all_attempts, &current["backups"][0]["node"]), (attempts + 1, &json!(leader)));
    let expected: BTreeSet<String> = foreign.into_iter().chain([second]).collect();
    wait_until(async || file_names(&folder) == expected).await;

    cluster.restart(stopped).await.unwrap();
    let seconds = |field: &str| current[field].as_str().unwrap().parse::<jiff::Timestamp>().unwrap().as_second() as f64;
    for client in &cluster.clients {
        assert_eq!(wait_for_state(client, "current").await, current);
        let metrics = client.metrics().await.unwrap();
        let times = [LAST_SUCCESS, DEADLINE].map(|name| metrics.get(name, &[("destination", "folder")]));
        assert_eq!(times, [Some(seconds("last_success_at")), Some(seconds("next_at") + 1_800.0)]);
    }
    assert_eq!(file_names(&folder), expected);
}

#[tokio::test]
async fn a_lost_database_is_not_backed_up_but_a_cluster_whose_users_were_deleted_is() {
    let folder = tempfile::tempdir().unwrap();
    let dir = tempfile::tempdir().unwrap();
    let database = |name: &str| format!("sqlite:{}", dir.path().join(name).display());
    let clock = WallClock::new().unwrap();
    let builder = app().clock(&clock);
    let builder = builder
        .pool("m", |pool| pool)
        .set("identity.database_url", database("original.db"))
        .set("backups.folder", folder.path().to_str().unwrap())
        .set("backups.passphrase", PASSPHRASE)
        .set("backups.start_time", distant_start_time());
    let mut app = builder.start().await.unwrap();
    let user = json!({ "name": "ada", "tokens_per_day": 1_000 });
    assert_eq!(app.client.admin(Method::POST, "/users", Some(&user)).await.unwrap().0, 201);
    let key = app.client.create_key(&json!({ "name": "app", "user": "ada", "tokens_per_day": 1_000 })).await.unwrap();
    assert_eq!(app.client.with_key(&key).chat(&sized_body("m", "x", 30)).await.unwrap().status, 200);
    let (first, _) = newest(&wait_for_state(&app.client, "current").await);
    assert!(!app.gateway.log().contains("passphrase has changed"));

    let config = app.gateway.config().unwrap().clone();
    let client = restart_with(&mut app, config.clone().set("identity.database_url", database("empty.db"))).await;
    let error = wait_for_state(&client, "failing").await["last_error"].to_string();
    assert!(error.contains("is missing 1 key, 1 user") && error.contains("--only-database"), "{error}");
    assert_eq!(file_names(folder.path()), BTreeSet::from([first.clone()]));

    let client = restart_with(&mut app, config.set("backups.passphrase", "another passphrase for backups")).await;
    let (code, response) = client.admin(Method::DELETE, "/users/ada", None).await.unwrap();
    assert!(code < 300, "{response}");
    clock.set_ahead(24 * HOUR).unwrap();
    wait_until(async || newest(&status(&client).await).0 != first).await;
    wait_until(async || app.gateway.log().contains("passphrase has changed since the previous backup")).await;
}

#[tokio::test]
async fn an_emptied_database_is_reported_and_not_backed_up_even_without_quotas() {
    let dir = tempfile::tempdir().unwrap();
    let path = |name: &str| dir.path().join(name).display().to_string();
    let builder = app().pool("m", |pool| pool).set("identity.database_url", format!("sqlite:{}", path("original.db")));
    let mut app = builder.start().await.unwrap();
    let is_rejected = async |app: &TestApp, name| {
        let output = gateway(&app.gateway, &["cluster", "backup", &path(name)]).await;
        assert_eq!(output.status.success(), Path::new(&path(name)).exists());
        output_text(&output).contains("so a backup would be incomplete")
    };
    let is_reported = async |app: &TestApp| {
        output_text(&gateway(&app.gateway, &["doctor"]).await).contains("missing API keys that it had earlier")
    };
    assert!(!is_rejected(&app, "good").await);
    let config = app.gateway.config().unwrap().clone();
    restart_with(&mut app, config.clone().set("identity.database_url", format!("sqlite:{}", path("empty.db")))).await;
    wait_until(async || is_reported(&app).await).await;
    assert!(is_rejected(&app, "empty").await);
    restart_with(&mut app, config).await;
    assert!(!is_rejected(&app, "again").await && !is_reported(&app).await);
}

async fn restart_with(app: &mut TestApp, config: support::Config) -> GatewayClient {
    app.gateway.kill9().await.unwrap();
    app.gateway.set_config(config);
    app.gateway.restart().await.unwrap();
    GatewayClient::new(&app.gateway.base_url(), "", &app.gateway.admin_key().unwrap())
}
