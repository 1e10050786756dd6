//! A node that is short of CPU sheds the key that floods it, charges nothing for that, and keeps serving everything else.

use crate::rig::{TEST_TIMEOUT, app, client_with, join_replies, sized_body, spawn_chat, wait_until};
use reqwest::Method;
use serde_json::{Value, json};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use support::{GatewayClient, Reply, Script};
use tokio::task::JoinSet;

/// The flood grows by this many connections at a time, until the node sheds it.
const FLOOD_STEP: usize = 200;
const FLOOD_MAX: usize = 4_000;
/// The number of requests that wait for the provider during the whole flood.
const HELD: u64 = 200;

#[derive(Default)]
struct Flood {
    is_over: AtomicBool,
    served: AtomicU64,
    shed: AtomicU64,
}

/// Sends requests that are expensive to translate, and retries at once.
async fn flood(client: GatewayClient, body: bytes::Bytes, counts: Arc<Flood>) {
    while !counts.is_over.load(Ordering::Relaxed) {
        let request = client.request(Method::POST, "/v1/messages").header("content-type", "application/json");
        let reply = client.send(request.body(body.clone())).await.unwrap();
        if reply.status == 200 {
            counts.served.fetch_add(1, Ordering::Relaxed);
            continue;
        }
        let error = &reply.json()["error"];
        assert_eq!((reply.status, reply.header("retry-after")), (529, "1"), "{error}");
        assert_eq!(error["type"], "overloaded_error", "Anthropic's dialect has its own status and type for a 503");
        counts.shed.fetch_add(1, Ordering::Relaxed);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_flood_is_shed_for_free_while_other_keys_and_the_control_plane_are_served() {
    let mut files = rustix::process::getrlimit(rustix::process::Resource::Nofile);
    files.current = files.maximum;
    rustix::process::setrlimit(rustix::process::Resource::Nofile, files).unwrap();
    let script = Script::default().on_model("slow", Reply { hold: Some("slow".into()), ..Reply::default() });
    let app =
        app().pool("m", |pool| pool).pool("slow", |pool| pool).script(script).counters_only().start().await.unwrap();
    let flooder = client_with(&app, json!({"name": "flood", "priority": 7})).await;
    let peer = client_with(&app, json!({"name": "peer", "priority": 7})).await;
    let urgent = client_with(&app, json!({"name": "urgent", "priority": 0})).await;
    let held: Vec<_> = (0..HELD).map(|_| spawn_chat(&flooder, sized_body("slow", "x", 40), &[])).collect();
    app.upstream.wait_in_flight(HELD).await;

    let turns = ["user", "assistant"].into_iter().cycle().take(401);
    let messages: Vec<Value> = turns.map(|role| json!({"role": role, "content": "hi"})).collect();
    let body = bytes::Bytes::from(json!({"model": "m", "max_tokens": 1, "messages": messages}).to_string());
    let counts = Arc::new(Flood::default());
    let mut connections = JoinSet::new();
    let mut others = 0;
    let deadline = tokio::time::Instant::now() + 3 * TEST_TIMEOUT;
    while counts.shed.load(Ordering::Relaxed) == 0 {
        assert!(tokio::time::Instant::now() < deadline, "{} connections were not shed", connections.len());
        for _ in 0..FLOOD_STEP.min(FLOOD_MAX - connections.len()) {
            connections.spawn(flood(flooder.clone(), body.clone(), counts.clone()));
        }
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
    for client in [&urgent, &peer].repeat(5) {
        assert_eq!(client.chat(&sized_body("m", "x", 40)).await.unwrap().status, 200);
        others += 1;
    }
    assert_eq!(peer.send(peer.request(Method::GET, "/health/ready")).await.unwrap().status, 200);
    let (_, doctor) = app.client.admin(Method::GET, "/doctor", None).await.unwrap();
    let finding = doctor["findings"].as_array().unwrap().iter().find(|finding| finding["kind"] == "overloaded");
    assert!(
        finding.is_some_and(|finding| finding["hits"].as_str().unwrap().contains("Key \"flood\" sent ")),
        "{doctor}"
    );
    counts.is_over.store(true, Ordering::Relaxed);
    connections.join_all().await;

    app.upstream.open_at("slow");
    assert!(join_replies(held).await.iter().all(|reply| reply.status == 200), "waiting for a provider is not overload");
    assert_eq!(flooder.chat(&sized_body("m", "x", 40)).await.unwrap().status, 200);
    let served = counts.served.load(Ordering::Relaxed) + HELD + others + 1;
    let shed = counts.shed.load(Ordering::Relaxed);
    assert_eq!(app.upstream.stats().requests, served, "no shed request reached the provider");
    let metrics = app.client.metrics().await.unwrap();
    assert_eq!(metrics.get("tokligence_overload_shed_total", &[("priority", "7")]), Some(shed as f64));
    assert_eq!(metrics.sum("tokligence_overload_shed_total", &[]), shed as f64);
    assert_eq!(metrics.get("tokligence_overload_waiting", &[]), Some(0.0));
    wait_until(async || {
        let (_, summary) = app.client.admin(Method::GET, "/usage/summary?by=key", None).await.unwrap();
        let rows = summary["sums"].as_array().unwrap_or_else(|| panic!("{summary}"));
        let total = |field: &str| rows.iter().map(|row| row[field].as_u64().unwrap()).sum::<u64>();
        [total("calls"), total("rejected")] == [served, shed]
    })
    .await;
    let entries = crate::request_entries::stored_entries(&app.gateway, served + shed).await;
    let shed_entries = entries.iter().filter(|(head, _)| head.status == 529);
    assert_eq!(shed_entries.map(|(_, entry)| entry.details.request_count()).sum::<u64>(), shed);
}

/// Reads a stream, and returns its chunks as the gateway framed them.
async fn read_chunks(client: &GatewayClient, words: usize) -> Vec<String> {
    let body =
        json!({"model": "m", "stream": true, "max_tokens": words, "messages": [{"role": "user", "content": "x"}]});
    let mut response = client.request(Method::POST, "/v1/chat/completions").json(&body).send().await.unwrap();
    let mut chunks = Vec::new();
    while let Some(chunk) = response.chunk().await.unwrap() {
        chunks.push(String::from_utf8(chunk.into()).unwrap());
    }
    chunks
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_busy_node_joins_chunks_without_changing_them_or_holding_the_first_token() {
    const WORDS: usize = 100;
    let reply = Reply::tokens(WORDS as u64).chunk_delay(Duration::from_millis(1));
    let app = app().pool("m", |pool| pool).script(reply).counters_only().start().await.unwrap();
    let choices = |chunks: &[String]| -> Vec<Value> {
        let parse =
            |event: &str| serde_json::from_str::<Value>(&event[6..]).map_or(event.into(), |it| it["choices"].clone());
        chunks.concat().split_terminator("\n\n").map(parse).collect()
    };
    let expected = choices(&read_chunks(&app.client, WORDS).await);
    let mut has_joined = false;
    for streams in [50, 100, 200, 400, 400] {
        for chunks in futures_util::future::join_all((0..streams).map(|_| read_chunks(&app.client, WORDS))).await {
            assert_eq!(choices(&chunks), expected);
            let mut words = chunks.iter().map(|chunk| chunk.matches("word").count()).filter(|count| *count > 0);
            assert_eq!(words.next(), Some(1));
            has_joined |= words.any(|count| count > 1);
        }
        if has_joined {
            return;
        }
    }
    panic!("no chunks were joined");
}
