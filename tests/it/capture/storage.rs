//! Tests where captured content is stored, what happens if that fails, and that deleted content is gone.

use super::bucket::{Bucket, Health};
use super::{SEAL_KEY, admin, capture_app, chat, content, files, first_text, start_capture, wait_for_count};
use crate::command::{cli_json, output_text, run};
use crate::rig::{GATEWAYD, client_with, wait_until};
use crate::stores::Stores;
use reqwest::Method;
use serde_json::{Value, json};
use std::time::Duration;
use support::client::chat_body;
use support::{ClusterBuilder, GatewayClient, GatewayProcess, Reply, Script, WallClock};

/// Returns the IDs of the requests that have a file on a node's disk.
fn on_disk(node: &GatewayProcess) -> Vec<String> {
    let files = files(&node.data_dir().join("captures"));
    let mut ids: Vec<_> = files.iter().map(|path| format!("req_{}", path.file_name().unwrap().display())).collect();
    ids.sort();
    ids
}

async fn read_status(reader: &GatewayClient, request: &str) -> u16 {
    reader.admin(Method::GET, &format!("/capture/requests/{request}"), None).await.unwrap().0
}

/// Returns `length` letters that hardly compress.
fn noise(length: usize) -> String {
    let states =
        std::iter::successors(Some(1_u64), |state| Some(state.wrapping_mul(6_364_136_223_846_793_005) ^ 1_442));
    states.take(length).map(|state| char::from(b'a' + u8::try_from((state >> 33) % 26).unwrap())).collect()
}

#[tokio::test]
async fn a_full_or_unwritable_disk_loses_content_but_no_request() {
    let (full, unwritable) =
        tokio::join!(capture_app().set("usage.low_disk_percent", 100).start(), capture_app().start());
    let unwritable = unwritable.unwrap();
    std::fs::write(unwritable.gateway.data_dir().join("captures"), "not a directory").unwrap();
    for (app, reason) in [(full.unwrap(), "disk_full"), (unwritable, "storage_error")] {
        let reader = start_capture(&app.client, "key:test").await;
        let id = chat(&app.client, "x").await;
        chat(&app.client, "x").await;
        wait_for_count(&app.client, "lost", &[("reason", reason)], 2).await;
        assert_eq!(read_status(&reader, &id).await, 404);
        let status = cli_json(&app.gateway, &["capture", "status"]).await;
        assert_eq!(json!([status["nodes"][0]["stored"], status["nodes"][0]["lost"]]), json!([0, { reason: 2 }]));
    }
}

#[tokio::test]
async fn a_missing_or_stalled_bucket_delays_no_request_and_every_loss_is_counted() {
    let bucket = Bucket::start(Health::Missing).await;
    let app = bucket.configure(capture_app()).set("capture.max_memory_mb", 1).start().await.unwrap();
    start_capture(&app.client, "key:test").await;
    chat(&app.client, "x").await;
    wait_for_count(&app.client, "lost", &[("reason", "storage_error")], 1).await;

    bucket.health.send_replace(Health::Stalled);
    chat(&app.client, "x").await;
    wait_until(async || bucket.health.receiver_count() > 0).await;
    // The writer is now waiting for the bucket, and the memory has room for about ten of these requests.
    let mut body = chat_body("m", "x", 20);
    body["padding"] = "x".repeat(100_000).into();
    for _ in 0..13 {
        assert_eq!(app.client.chat(&body).await.unwrap().status, 200);
    }
    wait_for_count(&app.client, "lost", &[("reason", "memory_full")], 3).await;
    bucket.health.send_replace(Health::Working);
    wait_for_count(&app.client, "stored", &[], 11).await;
    assert_eq!(bucket.requests().len(), 11);
}

#[tokio::test]
#[ignore = "long"]
async fn the_oldest_content_is_deleted_at_the_size_cap_and_the_rest_when_it_expires() {
    let clock = WallClock::new().unwrap();
    let app = capture_app().clock(&clock).set("capture.max_total_mb", 1).set("capture.retention_hours", 1);
    let app = app.start().await.unwrap();
    let reader = start_capture(&app.client, "key:test").await;
    // Each of these requests compresses to between a third and a half of the cap.
    let mut body = chat_body("m", "x", 20);
    body["padding"] = noise(620_000).into();
    let mut ids = Vec::new();
    for stored in 1..=3 {
        ids.push(app.client.chat(&body).await.unwrap().header("x-request-id").to_owned());
        wait_for_count(&app.client, "stored", &[], stored).await;
    }
    assert_eq!(on_disk(&app.gateway), ids[1..]);
    assert_eq!([read_status(&reader, &ids[0]).await, read_status(&reader, &ids[1]).await], [404, 200]);

    // A file that the index lacks, as after a restore of the database, expires too.
    let hour = files(&app.gateway.data_dir().join("captures"))[0].parent().unwrap().to_owned();
    std::fs::write(hour.join("unindexed"), "x").unwrap();
    clock.set_ahead(Duration::from_secs(7_200)).unwrap();
    assert_eq!(read_status(&reader, &ids[2]).await, 404);
    wait_until(async || on_disk(&app.gateway).is_empty()).await;
    wait_until(async || admin(&reader, Method::GET, "/capture", Value::Null).await["nodes"][0]["bytes"] == 0).await;
}

#[tokio::test]
async fn forgotten_and_expired_content_is_deleted_from_the_bucket_with_postgres() {
    let clock = WallClock::new().unwrap();
    let stores = Stores::start();
    let bucket = Bucket::start(Health::Working).await;
    let app = bucket.configure(stores.app().clock(&clock)).set("seal.key", SEAL_KEY);
    let script = Script::from(Reply::tokens(2)).on_body("waits", Reply::tokens(2).held());
    let app = app.set("capture.retention_hours", 1).script(script).start().await.unwrap();
    let webui = client_with(&app, json!({ "name": "webui", "people_by": "x-person" })).await;
    let reader = start_capture(&app.client, "key:webui").await;
    let send = async |person: &str, text: &str| {
        let reply = webui.chat_with(&chat_body("m", text, 20), &[("x-person", person)]).await.unwrap();
        reply.header("x-request-id").to_owned()
    };
    let ids = [send("zoe@example.com", "first").await, send("bob@example.com", "second").await];
    assert_eq!(first_text(&content(&reader, &ids[1]).await["input_messages"]), "second");
    assert_eq!((bucket.requests(), on_disk(&app.gateway)), (ids.to_vec(), Vec::new()));

    // A request that is still running during the erasure is not stored afterward.
    tokio::join!(send("zoe@example.com", "waits"), async {
        app.upstream.wait_in_flight(1).await;
        cli_json(&app.gateway, &["user", "forget", "zoe@example.com", "--yes"]).await;
        app.upstream.open();
    });
    assert_eq!([read_status(&reader, &ids[0]).await, read_status(&reader, &ids[1]).await], [404, 200]);
    wait_for_count(&app.client, "lost", &[("reason", "user_deleted")], 1).await;
    wait_until(async || bucket.requests() == ids[1..]).await;
    clock.set_ahead(Duration::from_secs(3_601)).unwrap();
    wait_until(async || bucket.requests().is_empty()).await;

    // PostgreSQL has its own trigger for this.
    cli_json(&app.gateway, &["key", "rotate", "review"]).await;
    assert_eq!(cli_json(&app.gateway, &["capture", "status"]).await["readers"], json!([]));
}

#[tokio::test]
#[ignore = "long"]
async fn any_node_reads_any_content_and_an_erasure_reaches_a_node_that_was_down() {
    let cluster = ClusterBuilder::new(GATEWAYD, 3).pool("m", |pool| pool).set("seal.key", SEAL_KEY);
    let mut cluster = cluster.start().await.unwrap();
    let leader = cluster.leader().await.unwrap() - 1;
    let stopped = (leader + 1) % 3;
    let root = cluster.clients[leader].clone();
    admin(&root, Method::POST, "/users", json!({ "name": "zoe" })).await;
    let key = root.create_key(&json!({ "name": "laptop", "user": "zoe" })).await.unwrap();
    let reader = start_capture(&root, "key:laptop").await;
    let mut ids = Vec::new();
    for (node, client) in cluster.clients.iter().enumerate() {
        ids.push(chat(&client.with_key(&key), &format!("through node {node}")).await);
    }
    for (node, id) in ids.iter().enumerate() {
        assert_eq!(first_text(&content(&reader, id).await["input_messages"]), format!("through node {node}"));
        assert_eq!(on_disk(&cluster.nodes[node]), ids[node..=node]);
    }

    cluster.nodes[stopped].kill9().await.unwrap();
    let export = run(&["capture", "export", "--endpoint", &root.url(""), "--admin-key", reader.admin_key()]).await;
    let text = output_text(&export);
    assert_eq!((export.status.code(), text.matches("\"request_id\"").count()), (Some(1), 3), "{text}");
    assert!(text.contains("lacks the content of 1 of 3 requests") && text.contains("did not respond"), "{text}");

    cli_json(&cluster.nodes[leader], &["user", "forget", "zoe", "--yes"]).await;
    assert_eq!(admin(&reader, Method::GET, "/capture/requests", Value::Null).await["requests"], json!([]));
    cluster.restart(stopped + 1).await.unwrap();
    wait_until(async || cluster.nodes.iter().all(|node| on_disk(node).is_empty())).await;
}

#[tokio::test]
#[ignore = "long"]
async fn the_leader_deletes_the_objects_of_a_node_that_stays_down() {
    let clock = WallClock::new().unwrap();
    let bucket = Bucket::start(Health::Working).await;
    let app = bucket.configure(capture_app().clock(&clock)).start().await.unwrap();
    admin(&app.client, Method::POST, "/users", json!({ "name": "zoe" })).await;
    let laptop = client_with(&app, json!({ "name": "laptop", "user": "zoe" })).await;
    let reader = start_capture(&app.client, "key:laptop").await;
    content(&reader, &chat(&laptop, "x").await).await;
    let url = format!("sqlite:{}", app.gateway.data_dir().join("identity.db").display());
    let database = store::db::Database::open(&url).await.unwrap();
    assert_eq!(database.run(store::db::sql::sql("UPDATE capture_records SET node = 2")).await.unwrap(), 1);
    cli_json(&app.gateway, &["user", "forget", "zoe", "--yes"]).await;
    clock.set_ahead(Duration::from_secs(601)).unwrap();
    wait_until(async || bucket.requests().is_empty()).await;
}
