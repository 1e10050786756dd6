//! Tests idempotency keys across three nodes, using the upstream's request count.
//!
//! Only one request is executed and charged per idempotency key, whichever node its retries reach.

use crate::rig::{GATEWAYD, TEST_TIMEOUT, spawn_chat, usage_rows, wait_until};
use reqwest::Method;
use serde_json::{Value, json};
use std::time::Duration;
use support::client::chat_body;
use support::{ChatReply, Cluster, ClusterBuilder, GatewayClient, Reply, StreamReply};

const KEY: &str = "idempotency-key";

async fn start_cluster() -> Cluster {
    let cluster = ClusterBuilder::new(GATEWAYD, 3).pool("m", |pool| pool.concurrent(20));
    cluster.set("upstream.first_byte_timeout_ms", 2_000).script(Reply::tokens(5)).start().await.unwrap()
}

fn hello() -> Value {
    chat_body("m", "hello", 50)
}

async fn send_chat(client: &GatewayClient, key: &str, body: &Value) -> ChatReply {
    client.chat_with(body, &[(KEY, key)]).await.unwrap()
}

fn status_and_code(reply: &ChatReply) -> (u16, String) {
    (reply.status, reply.error_code())
}

fn event_data(reply: &StreamReply) -> Vec<&str> {
    reply.events.iter().map(|event| event.data.as_str()).collect()
}

fn conflict() -> (u16, String) {
    (409, "idempotency_outcome_unknown".to_owned())
}

#[tokio::test]
async fn a_retry_on_any_node_gets_the_first_response_and_is_charged_once() {
    let cluster = start_cluster().await;
    let first = send_chat(&cluster.clients[0], "a", &hello()).await;
    assert_eq!((first.status, first.header("x-tokligence-replay-of")), (200, ""));
    for client in &cluster.clients {
        let again = send_chat(client, "a", &hello()).await;
        assert_eq!((again.status, &again.body), (200, &first.body));
        assert_eq!(again.header("x-tokligence-replay-of"), first.header("x-request-id"));
        assert_ne!(again.header("x-request-id"), first.header("x-request-id"));
        assert_eq!(again.header("content-type"), first.header("content-type"));
    }
    assert_eq!(cluster.upstream.stats().requests, 1);
    // A stream is replayed exactly, event by event.
    let streams =
        async |client: &GatewayClient| client.open_stream(&hello(), &[(KEY, "b")]).await.unwrap().finish().await;
    let first = streams(&cluster.clients[1]).await;
    assert!(first.is_done() && first.events.len() > 3, "{:?}", first.events);
    for client in &cluster.clients {
        let again = streams(client).await;
        assert_eq!(event_data(&again), event_data(&first));
        assert_eq!(again.header("content-type"), first.header("content-type"));
    }
    assert_eq!(cluster.upstream.stats().requests, 2);
    // Idempotency keys are scoped to the caller, so the same value from another caller is a different key.
    let other = cluster.clients[2].create_key(&json!({"name": "other"})).await.unwrap();
    assert_eq!(
        send_chat(&cluster.clients[2].with_key(&other), "a", &hello()).await.header("x-tokligence-replay-of"),
        ""
    );
    assert_eq!(usage_rows(&cluster.clients[0], 3).await.len(), 3);
}

#[tokio::test]
async fn a_different_request_with_the_same_key_is_rejected_in_the_client_dialect() {
    let cluster = start_cluster().await;
    assert_eq!(send_chat(&cluster.clients[0], "a", &hello()).await.status, 200);
    let other = send_chat(&cluster.clients[1], "a", &chat_body("m", "something else", 50)).await;
    assert_eq!(status_and_code(&other), (400, "idempotency_key_reused".to_owned()));
    assert_eq!(other.json()["error"]["param"], "Idempotency-Key");
    let request = cluster.clients[2].request(Method::POST, "/v1/messages").header(KEY, "a").json(&hello());
    let other = cluster.clients[2].send(request).await.unwrap();
    assert_eq!((other.status, &other.json()["error"]["type"]), (400, &json!("invalid_request_error")));
    let empty = send_chat(&cluster.clients[1], "", &hello()).await;
    assert_eq!((empty.status, &empty.json()["error"]["param"]), (400, &json!("Idempotency-Key")));
    assert_eq!(cluster.upstream.stats().requests, 1);
}

#[tokio::test]
async fn retries_wait_for_the_running_request_even_after_its_client_disconnects() {
    let cluster = start_cluster().await;
    cluster.upstream.set(Reply::tokens(5).held());
    let headers = [(KEY, "a".to_owned())];
    let first = spawn_chat(&cluster.clients[0], hello(), &headers);
    cluster.upstream.wait_arrived(1).await;
    first.abort();
    let retries: Vec<_> = cluster.clients.iter().map(|client| spawn_chat(client, hello(), &headers)).collect();
    // No retry gets a response or reaches the upstream while the first request is running.
    tokio::time::sleep(Duration::from_millis(300)).await;
    assert!(retries.iter().all(|retry| !retry.is_finished()));
    cluster.upstream.open();
    let mut bodies = Vec::new();
    for retry in retries {
        let reply = retry.await.unwrap();
        assert_eq!(reply.status, 200);
        bodies.push(reply.body);
    }
    assert!(bodies.iter().all(|body| *body == bodies[0]));
    assert_eq!(cluster.upstream.stats().requests, 1);

    // A stream is read to its end even if its client disconnects partway through.
    cluster.upstream.set(Reply::tokens(10).chunk_delay(Duration::from_millis(50)));
    let mut left = cluster.clients[1].open_stream(&hello(), &[(KEY, "b")]).await.unwrap();
    assert!(left.next().await.unwrap().is_some());
    drop(left);
    let again = cluster.clients[2].open_stream(&hello(), &[(KEY, "b")]).await.unwrap().finish().await;
    assert!(again.is_done(), "{:?}", again.events);
    assert_eq!(cluster.upstream.stats().requests, 2);
    let rows = usage_rows(&cluster.clients[0], 2).await;
    assert!(rows.iter().all(|row| row["status"] == "ok"), "{rows:?}");
}

#[tokio::test]
#[ignore = "long"]
async fn a_free_failure_releases_the_key_and_a_charged_failure_is_replayed() {
    let cluster = start_cluster().await;
    for failure in [Reply::status(500), Reply::rate_limited(1), Reply::status(400)] {
        let status = cluster.upstream.stats().requests;
        cluster.upstream.set(failure.header("retry-after-ms", "0"));
        let key = format!("free {status}");
        assert!(send_chat(&cluster.clients[0], &key, &hello()).await.status >= 400);
        cluster.upstream.set(Reply::tokens(5));
        wait_until(async || send_chat(&cluster.clients[1], &key, &hello()).await.status == 200).await;
    }
    let before = cluster.upstream.stats().requests;
    // The outcome at the upstream is unknown, so the request is charged in full.
    cluster.upstream.set(Reply::hang());
    let late = send_chat(&cluster.clients[0], "late", &hello()).await;
    assert_eq!(status_and_code(&late), (504, "upstream_timeout".to_owned()));
    cluster.upstream.set(Reply::tokens(5));
    let again = send_chat(&cluster.clients[1], "late", &hello()).await;
    assert_eq!((status_and_code(&again), &again.body), (status_and_code(&late), &late.body));
    assert_eq!(again.header("x-should-retry"), "false");
    assert_eq!(cluster.upstream.stats().requests, before + 1);
}

#[tokio::test]
#[ignore = "long"]
async fn a_response_survives_a_node_restart_and_is_unknown_while_the_node_is_down() {
    let mut cluster = start_cluster().await;
    let whole = send_chat(&cluster.clients[0], "whole", &hello()).await;
    assert_eq!(whole.status, 200);
    cluster.upstream.set(Reply::tokens(5).held());
    let cut = spawn_chat(&cluster.clients[0], hello(), &[(KEY, "cut".to_owned())]);
    cluster.upstream.wait_arrived(2).await;
    let waits = spawn_chat(&cluster.clients[1], hello(), &[(KEY, "cut".to_owned())]);
    // No metric shows that the retry is waiting for the first request. A retry that arrives later has the same result.
    tokio::time::sleep(Duration::from_millis(100)).await;
    cluster.nodes[0].kill9().await.unwrap();
    assert!(cut.await.is_err(), "its client saw the connection break");
    assert_eq!(status_and_code(&waits.await.unwrap()), conflict());
    cluster.upstream.set(Reply::tokens(5));
    // Wait for the remaining nodes to elect a leader, if necessary.
    wait_until(async || send_chat(&cluster.clients[1], "new", &hello()).await.status == 200).await;
    for key in ["whole", "cut"] {
        assert_eq!(status_and_code(&send_chat(&cluster.clients[2], key, &hello()).await), conflict());
    }
    let request = cluster.clients[2].request(Method::POST, "/v1/messages").header(KEY, "cut").json(&hello());
    assert_eq!(cluster.clients[2].send(request).await.unwrap().status, 400, "another path is another request");
    tokio::time::timeout(TEST_TIMEOUT, cluster.restart(1)).await.unwrap().unwrap();
    wait_until(async || send_chat(&cluster.clients[2], "whole", &hello()).await.status == 200).await;
    let again = send_chat(&cluster.clients[2], "whole", &hello()).await;
    assert_eq!(again.body, whole.body);
    assert_eq!(status_and_code(&send_chat(&cluster.clients[2], "cut", &hello()).await), conflict());
    assert_eq!(cluster.upstream.stats().requests, 3, "whole, cut and new, each once");
}
