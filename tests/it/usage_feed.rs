//! Tests the usage feed against `gateway usage export`. `tests/real/usage_feed.py` adds a cluster and ClickHouse.

mod queue;

use crate::capture::bucket::{Bucket, Health, SECRET};
use crate::command::{cli_json, gateway};
use crate::rig::{app, client_with, sized_body, usage_rows, wait_until};
use crate::stores::{Stores, send_chat};
use base::clock::wall_us;
use gateway_config::calendar::Calendar;
use reqwest::Method;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;
use store::db::Database;
use store::db::sql::{Query, sql};
use store::usage::Month;
use store::usage::feed::FeedState;
use support::{TestApp, TestAppBuilder, WallClock, WebhookReceiver};

const DAY_US: u64 = 86_400_000_000;

/// The compressed content of files, by name.
type Files = BTreeMap<String, Vec<u8>>;
/// Usage records, by ID.
type Records = BTreeMap<String, Value>;

/// Returns a statement that inserts `count` records of $12.50, with only the columns of release 0.2.0.
fn insert_records(prefix: &str, count: u64, started_at: u64) -> Query {
    let insert = sql("WITH RECURSIVE numbers (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM numbers WHERE n < $2) \
         INSERT INTO usage_entries (request_id, status, incarnation, key_id, pool, model, provider, priority, \
         reserved_tokens, prompt_tokens, completion_tokens, charged_tokens, cost_nano_usd, http_status, streamed, \
         latency_us, queue_wait_us, billed, started_at) SELECT $1 || n, 'ok', 1, $3, 'm', 'm', 'm', 5, 0, 1000000, 0, \
         1000000, 12500000000, 200, 0, 0, 0, '', $4 FROM numbers");
    insert.bind(prefix).bind(count).bind([7_u8; 16]).bind(started_at)
}

async fn open(url: &str) -> Database {
    let database = Database::open(url).await.unwrap();
    database.prepare().await.unwrap();
    database
}

async fn open_sqlite(folder: &Path) -> Database {
    open(&format!("sqlite:{}", folder.join("identity.db").display())).await
}

fn with_folder(app: TestAppBuilder, folder: &Path) -> TestAppBuilder {
    app.set("usage_feed.folder", folder.to_str().unwrap()).set("usage_feed.interval_ms", 100)
}

fn read_folder(folder: &Path) -> Files {
    let names = std::fs::read_dir(folder).unwrap().map(|file| file.unwrap().file_name().into_string().unwrap());
    let complete = names.filter(|name| name.ends_with(".jsonl.gz"));
    complete.map(|name| (name.clone(), std::fs::read(folder.join(name)).unwrap())).collect()
}

/// Checks the totals in each file's name, and returns the latest revision of each record.
fn load(files: &Files) -> Records {
    let mut all = Vec::new();
    for (name, bytes) in files {
        let text = std::io::read_to_string(flate2::read::GzDecoder::new(&bytes[..])).unwrap();
        let rows: Vec<Value> = text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
        let cost: i64 = rows.iter().filter_map(|row| row["cost_nano_usd"].as_i64()).sum();
        assert!(name.ends_with(&format!("-{}.rows{}.cost{cost}.jsonl.gz", rows[0]["revision"], rows.len())), "{name}");
        all.extend(rows);
    }
    all.sort_by_key(|row| row["revision"].as_u64());
    for fields in all.iter_mut().filter_map(Value::as_object_mut) {
        assert_eq!(fields.remove("schema_version"), Some(json!(1)));
        fields.remove("revision");
    }
    by_id(all)
}

fn by_id(rows: Vec<Value>) -> Records {
    let mut records = Records::new();
    for row in rows {
        records.insert(row["request_id"].as_str().unwrap().to_owned(), row);
    }
    records
}

async fn export(app: &TestApp) -> Records {
    let output = gateway(&app.gateway, &["usage", "export", "--format", "json"]).await;
    // The command has no output while the database is unavailable.
    by_id(serde_json::from_slice(&output.stdout).unwrap_or_default())
}

/// Waits until the feed and the export have the same `count` records, and returns them.
async fn delivered(app: &TestApp, folder: &Path, count: usize) -> Records {
    wait_until(async || {
        let records = load(&read_folder(folder));
        records.len() == count && records == export(app).await
    })
    .await;
    load(&read_folder(folder))
}

async fn correct_price(app: &TestApp, usd: &str) {
    let prices = ["--input-price", usd, "--output-price", usd];
    cli_json(&app.gateway, &[&["model", "price", "set", "m", "--from", "2020-01-01"][..], &prices].concat()).await;
}

async fn feed_findings(app: &TestApp) -> Vec<String> {
    // This request makes the node compare clocks, so that it follows the test's clock immediately.
    app.client.admin(Method::GET, "/cluster", None).await.unwrap();
    let report = app.client.admin(Method::GET, "/doctor", None).await.unwrap().1;
    let kinds = report["findings"].as_array().unwrap().iter().filter_map(|finding| finding["kind"].as_str());
    kinds.filter(|kind| kind.starts_with("usage_feed")).map(str::to_owned).collect()
}

/// Restarts the node, and waits for the run of `job` at its start.
async fn restart_and_run(app: &mut TestApp, job: &str) {
    app.restart().await.unwrap();
    wait_until(async || {
        let report = app.client.admin(Method::GET, "/doctor", None).await.unwrap().1;
        report["jobs"].as_array().unwrap().iter().any(|it| it["name"] == job && it["last_success"].is_string())
    })
    .await;
}

#[tokio::test]
async fn the_feed_follows_fallback_refunds_corrections_and_erasures() {
    let dir = tempfile::tempdir().unwrap();
    let folder = dir.path();
    // Only a hosted model has a fallback price.
    let hosted = app().pool("m", |pool| pool.set("on_disconnect", "stops"));
    let app = with_folder(hosted, folder).start().await.unwrap();
    cli_json(&app.gateway, &["user", "create", "zoe"]).await;
    let client = client_with(&app, json!({ "name": "app", "user": "zoe", "budget_usd": 30 })).await;
    let reply = client.chat_with(&sized_body("m", "walrus", 30), &[("x-tokligence-tag", "zoe")]).await.unwrap();
    assert_eq!(reply.status, 200);
    let (id, first) = delivered(&app, folder, 1).await.pop_first().unwrap();
    assert!(first["tag"] == "zoe" && first["cost_nano_usd"].as_i64() > Some(0), "{first}");
    assert!(!first.to_string().contains("walrus"));
    let reference = std::fs::read_to_string(repository::root().join("docs/reference/usage-feed.md")).unwrap();
    for field in first.as_object().unwrap().keys() {
        assert!(reference.contains(&format!("`{field}`")), "the reference lacks the field {field}");
    }

    cli_json(&app.gateway, &["model", "price", "set", "m", "--input-price", "1", "--output-price", "1"]).await;
    wait_until(async || load(&read_folder(folder))[&id]["cost_nano_usd"] != first["cost_nano_usd"]).await;

    let calendar = Calendar::utc();
    let month = Month::from_wall_us(wall_us(), &calendar).unwrap().add_months(-2, &calendar).unwrap();
    let database = open_sqlite(app.gateway.data_dir()).await;
    database.run(insert_records("req_late", 2, month.period.from.wall_us)).await.unwrap();
    delivered(&app, folder, 3).await;
    cli_json(&app.gateway, &["usage", "close", &month.to_string(), "--yes"]).await;
    correct_price(&app, "10").await;
    let (_, correction) = delivered(&app, folder, 4).await.pop_first().unwrap();
    assert!(correction["status"] == "correction" && correction["cost_nano_usd"] == -5_000_000_000_i64, "{correction}");

    let erasure = cli_json(&app.gateway, &["user", "forget", "zoe", "--yes"]).await;
    assert!(erasure.to_string().contains("usage feed files"), "{erasure}");
    assert!(!delivered(&app, folder, 4).await[&id].to_string().contains("zoe"));
}

#[tokio::test]
async fn the_feed_equals_the_export_after_a_database_outage_and_a_restore() {
    let mut stores = Stores::start();
    let dir = tempfile::tempdir().unwrap();
    let folder = dir.path();
    let app = with_folder(stores.app(), folder).start().await.unwrap();
    assert_eq!(send_chat(&app.client).await.status, 200);
    delivered(&app, folder, 1).await;
    let dump = stores.postgres.dump("gateway").unwrap();

    stores.postgres.kill().unwrap();
    assert_eq!(send_chat(&app.client).await.status, 200);
    stores.postgres.restart().unwrap();
    let uncorrected = delivered(&app, folder, 2).await;
    correct_price(&app, "10").await;
    let corrected = delivered(&app, folder, 2).await;
    assert_ne!(corrected, uncorrected);

    stores.postgres.restore("gateway", &dump).unwrap();
    assert_eq!(send_chat(&app.client).await.status, 200);
    wait_until(async || export(&app).await.len() == 3).await;
    correct_price(&app, "20").await;
    assert!(delivered(&app, folder, 3).await.iter().all(|(id, record)| corrected.get(id) != Some(record)));
}

#[tokio::test]
async fn a_stalled_bucket_blocks_no_request_is_reported_and_loses_nothing_to_retention() {
    let bucket = Bucket::start(Health::Stalled).await;
    let clock = WallClock::new().unwrap();
    let builder = app()
        .clock(&clock)
        .pool("m", |pool| pool)
        .set("usage.retention_days", 2)
        .set("usage_feed.s3_url", bucket.url())
        .set("usage_feed.s3_access_key_id", "id")
        .set("usage_feed.s3_secret_access_key", SECRET)
        .set("usage_feed.interval_ms", 100);
    let mut app = builder.start().await.unwrap();
    let database = open_sqlite(app.gateway.data_dir()).await;
    assert_eq!(send_chat(&app.client).await.status, 200);
    usage_rows(&app.client, 1).await;
    wait_until(async || FeedState::load(&database).await.unwrap().is_some()).await;
    assert!(feed_findings(&app).await.is_empty());
    clock.set_ahead(Duration::from_secs(3_600)).unwrap();
    wait_until(async || feed_findings(&app).await == ["usage_feed_delayed"]).await;
    assert_eq!(send_chat(&app.client).await.status, 200);
    database.run(insert_records("req_expiring", 1, wall_us() - DAY_US)).await.unwrap();
    wait_until(async || feed_findings(&app).await.contains(&"usage_feed_retention".to_owned())).await;

    database.run(insert_records("req_expired", 1, wall_us() - 3 * DAY_US)).await.unwrap();
    database.run(insert_records("req_ancient", 1, wall_us() - 100 * DAY_US)).await.unwrap();
    usage_rows(&app.client, 5).await;
    restart_and_run(&mut app, "usage-retention").await;
    bucket.health.send_replace(Health::Working);
    wait_until(async || FeedState::load(&database).await.unwrap().unwrap().oldest_undelivered_us.is_none()).await;
    assert_eq!(load(&bucket.objects().into_iter().map(|(name, bytes)| (name, bytes.to_vec())).collect()).len(), 5);
    wait_until(async || feed_findings(&app).await.is_empty()).await;
    restart_and_run(&mut app, "usage-retention").await;
    assert_eq!(export(&app).await.len(), 3);

    app.gateway.set_config(app.gateway.config().unwrap().clone().set("usage_feed.s3_url", ""));
    restart_and_run(&mut app, "usage-feed-cleanup").await;
    assert!(FeedState::load(&database).await.unwrap().is_some());
    database.run(sql("UPDATE usage_feed SET attempted_at = $1").bind(wall_us() - 2 * DAY_US)).await.unwrap();
    restart_and_run(&mut app, "usage-feed-cleanup").await;
    assert!(FeedState::load(&database).await.unwrap().is_none());
}

#[tokio::test]
#[ignore = "long"]
async fn a_missing_folder_raises_alerts_with_the_cause() {
    let dir = tempfile::tempdir().unwrap();
    let hook = WebhookReceiver::start(&[]).await.unwrap();
    let clock = WallClock::new().unwrap();
    let builder = app().clock(&clock).pool("m", |pool| pool).set("quotas.alert_url", hook.url());
    let app = with_folder(builder, &dir.path().join("missing")).set("usage.retention_days", 2).start().await.unwrap();
    open_sqlite(app.gateway.data_dir()).await.run(insert_records("req_", 1, wall_us() - DAY_US)).await.unwrap();
    wait_until(async || app.gateway.log().contains("`usage_feed.folder`")).await;
    clock.set_ahead(Duration::from_secs(3_600)).unwrap();
    let is_sent = |text: &str| hook.calls().iter().any(|call| String::from_utf8_lossy(&call.body).contains(text));
    let wait = async {
        while !["usage_feed_delayed", "usage_feed_retention", "`usage_feed.folder`"].into_iter().all(is_sent) {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    // A warning must last for a minute before it becomes an alert.
    tokio::time::timeout(Duration::from_secs(180), wait).await.unwrap();
}
