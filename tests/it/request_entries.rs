//! Tests that each client request yields exactly one stored request log entry, however it ends.

mod secrecy;

use crate::batches::{create, lines, wait_for_end};
use crate::command::cli_json;
use crate::endpoint_types::provider::Provider;
use crate::endpoint_types::{gateway_builder, post};
use crate::rig::{app, client_with, sized_body, spawn_chat, usage_rows, wait_for_queued, wait_until};
use serde_json::{Value, json};
use std::time::Duration;
use store::db::Database;
use store::usage::RequestId;
use store::usage::request_log::{CacheStatus, LogEntry, LogHead, Outcome, request_logs};
use support::upstream::{ReplyAction, Usage};
use support::{GatewayClient, GatewayProcess, Reply, Script, TestApp};

pub(crate) type StoredEntry = (LogHead, LogEntry);

async fn open_database(node: &GatewayProcess) -> Database {
    Database::open(&format!("sqlite:{}", node.data_dir().join("identity.db").display())).await.unwrap()
}

/// Waits until the node's entries stand for at least `count` requests, and returns them in the order of their arrival.
pub(crate) async fn stored_entries(node: &GatewayProcess, count: u64) -> Vec<StoredEntry> {
    let database = open_database(node).await;
    let load = async || -> Vec<StoredEntry> {
        let slots = request_logs(&database, 0..u64::MAX).await.unwrap();
        slots.iter().flat_map(|(_, log)| log.iter()).map(|(head, entry)| (head.clone(), entry.clone())).collect()
    };
    wait_until(async || load().await.iter().map(|(_, entry)| entry.details.request_count()).sum::<u64>() >= count)
        .await;
    load().await
}

/// Describes an entry as `OUTCOME STATUS [CODE]`, followed by the outcome of each attempt.
pub(crate) fn describe((head, entry): &StoredEntry) -> String {
    let code = head.error.as_ref().map(|error| format!(" {}", error.code)).unwrap_or_default();
    let attempts: Vec<&str> = head.attempts(&entry.details).map(|(attempt, _)| attempt.outcome.as_str()).collect();
    format!("{} {}{code} [{}]", head.outcome.as_str(), head.status, attempts.join(", "))
}

fn describe_all(entries: &[StoredEntry]) -> Vec<String> {
    entries.iter().map(describe).collect()
}

async fn send(client: &GatewayClient, model: &str, text: &str) -> u16 {
    client.chat(&sized_body(model, text, 100)).await.unwrap().status
}

#[tokio::test]
async fn an_entry_has_the_requests_labels_timing_usage_and_attempts() {
    let usage = json!({"prompt_tokens": 40, "completion_tokens": 3, "prompt_tokens_details": {"cached_tokens": 32}});
    let reply = Reply::tokens(3).usage(Usage::Raw(usage)).chunk_delay(Duration::from_millis(100));
    let script = Script::from(reply).on_model("m", Reply::status(503));
    let app = app().pool("m", |pool| pool.set("fallback", vec!["spare"])).pool("spare", |pool| pool).script(script);
    let app = app.set("prices.spare.input_nano_usd_per_1k", 1_000).set("prices.spare.output_nano_usd_per_1k", 5_000);
    let app = app.set("prices.m.input_nano_usd_per_1k", 1_000).set("prices.m.output_nano_usd_per_1k", 1_000);
    let app = app.start().await.unwrap();
    cli_json(&app.gateway, &["team", "create", "core"]).await;
    let client =
        client_with(&app, json!({"name": "agent", "team": "core", "tag": "default", "session_budget_usd": 1})).await;
    let headers = [("user-agent", "claude-cli/2.1.0 (external, cli)"), ("x-tokligence-session", "run-1")];
    let reply = client.open_stream(&sized_body("m", "x", 100), &headers).await.unwrap().finish().await;
    assert!(reply.is_done(), "{reply:?}");
    client.chat_with(&sized_body("spare", "x", 100), &[("x-tokligence-tag", "own")]).await.unwrap();

    let entries = stored_entries(&app.gateway, 2).await;
    assert_eq!(describe_all(&entries), ["success 200 [upstream_error, success]", "success 200 [success]"]);
    let (head, entry) = &entries[0];
    let details = &entry.details;
    assert_eq!(RequestId(entry.request).to_string(), reply.header("x-request-id"));
    assert_eq!((&*head.endpoint, &*head.client, head.is_stream), ("chat", "claude-cli/2.1.0", true));
    assert_eq!((head.model.as_deref(), head.pool.as_deref()), (Some("m"), Some("m")));
    assert_eq!((head.retries(), head.used_fallback(), head.earlier[0].status), (1, true, 503));
    assert!(head.earlier[0].error.as_ref().is_some_and(|error| error.is_from_provider), "{head:?}");
    assert!(entry.caller.key.is_some() && entry.caller.team.is_some() && details.session.is_some(), "{entry:?}");
    assert_eq!([entry.tag.as_deref(), entries[1].1.tag.as_deref()], [Some("default"), Some("own")]);
    // The role arrives at once, and each of the three tokens 100 ms later.
    let ttft_us = details.ttft_us.unwrap();
    assert!(ttft_us >= 100_000 && details.latency_us >= ttft_us.max(300_000), "{details:?}");
    assert_eq!(entries[1].1.details.ttft_us, None);
    let usage = details.usage();
    assert_eq!([usage.input_tokens, usage.output_tokens, usage.cached_tokens], [40, 3, 32]);
    let charged: u64 = usage_rows(&app.client, 3).await.iter().map(|row| row["cost_nano_usd"].as_u64().unwrap()).sum();
    assert!(usage.cost_nano_usd > 0);
    assert_eq!(usage.cost_nano_usd + entries[1].1.details.usage().cost_nano_usd, charged);
}

#[tokio::test]
async fn each_way_to_fail_yields_one_entry() {
    let in_stream = Reply { act: ReplyAction::ErrorAfter { chunks: 1 }, ..Reply::tokens(5) };
    let script = Script::from(Reply::tokens(5)).on_body("say400", Reply::status(400));
    let script = script.on_body("say401", Reply::status(401)).on_body("garbage", Reply::garbage_json());
    let script = script.on_body("cut", Reply::cut_after(2)).on_body("midway", in_stream);
    let script = script.on_body("leak", Reply::tokens(5).text("Write to ann@example.com today."));
    // A socket that is bound but does not listen refuses connections, and no other test can take its port.
    let closed = tokio::net::TcpSocket::new_v4().unwrap();
    closed.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let nowhere = format!("http://{}/v1", closed.local_addr().unwrap());
    let app = app().pool("m", |pool| pool).pool("down", |pool| pool.set("base_url", nowhere));
    let app = app.set("circuit.failures", 0).script(script).start().await.unwrap();
    let limited = client_with(&app, json!({"name": "limited", "tokens_per_day": 10})).await;
    cli_json(&app.gateway, &["guardrail", "set", "email", "enforce", "--unreadable", "pass"]).await;

    send(&app.client.with_key("tok_unknown"), "m", "x").await;
    send(&app.client, "missing", "x").await;
    let over_quota = send(&limited, "m", "x").await;
    for (model, text) in [("m", "say400"), ("m", "say401"), ("m", "garbage"), ("down", "x"), ("m", "leak")] {
        send(&app.client, model, text).await;
    }
    for text in ["cut", "midway", "leak"] {
        app.client.chat_stream(&sized_body("m", text, 100)).await.unwrap();
    }
    let entries = stored_entries(&app.gateway, 11).await;
    let outcomes: Vec<_> = entries.iter().map(|(head, _)| (head.outcome, head.status, head.last.is_some())).collect();
    let expected = [
        (Outcome::Rejected, 401, false),
        (Outcome::Rejected, 404, false),
        (Outcome::Rejected, over_quota, false),
        (Outcome::UpstreamError, 400, true),
        (Outcome::UpstreamError, 502, true),
        (Outcome::UpstreamError, 502, true),
        (Outcome::UpstreamError, 502, true),
        (Outcome::Rejected, 400, true),
        (Outcome::Interrupted, 200, true),
        (Outcome::Interrupted, 200, true),
        (Outcome::Rejected, 200, true),
    ];
    assert_eq!(outcomes, expected, "{:#?}", describe_all(&entries));
    let error = |at: usize| entries[at].0.error.as_deref().unwrap();
    assert_eq!(
        [0, 1, 4, 5, 6, 7, 8, 10].map(|at| error(at).code.as_str()).join(" "),
        "invalid_api_key model_not_found upstream_key_refused upstream_broken upstream_unreachable firewall_blocked \
         upstream_broken firewall_blocked"
    );
    assert_eq!([3, 8, 9].map(|at| error(at).is_from_provider), [true, false, true]);
    assert_eq!((entries[1].0.model.as_deref(), &entries[1].0.pool), (Some("missing"), &None));
    assert_eq!(entries[2].0.limit.as_ref().map(|limit| limit.max), Some(10));
    let last = |at: usize| entries[at].0.last.as_ref().unwrap();
    assert_eq!((last(4).status, last(4).was_sent, last(6).was_sent), (401, true, false));
}

#[tokio::test]
async fn disconnects_and_crashes_yield_one_entry_each() {
    let stalled = Reply { act: ReplyAction::HangAfter { chunks: 1 }, ..Reply::tokens(5) };
    let script = Script::from(Reply::hang()).on_body("stall", stalled);
    let mut app =
        app().pool("m", |pool| pool.concurrent(1)).pool("n", |pool| pool).script(script).start().await.unwrap();
    let running = spawn_chat(&app.client, sized_body("m", "x", 100), &[]);
    wait_until(async || app.upstream.stats().requests == 1).await;
    let queued = spawn_chat(&app.client, sized_body("m", "x", 100), &[]);
    wait_for_queued(&app.client, 1).await;
    queued.abort();
    stored_entries(&app.gateway, 1).await;
    running.abort();
    let mut stream = app.client.open_stream(&sized_body("n", "stall", 100), &[]).await.unwrap();
    stream.next().await.unwrap();
    drop(stream);
    stored_entries(&app.gateway, 3).await;
    let lost = spawn_chat(&app.client, sized_body("n", "x", 100), &[]);
    wait_until(async || app.upstream.stats().requests == 3).await;
    app.gateway.kill9().await.unwrap();
    lost.abort();
    app.restart().await.unwrap();

    let entries = stored_entries(&app.gateway, 4).await;
    let expected = ["canceled 499 [canceled]", "canceled 499 []", "canceled 200 [canceled]", "lost 0 [lost]"];
    assert_eq!(describe_all(&entries), expected);
    let (head, entry) = &entries[1];
    assert!(entry.details.queue_us > 0 && head.limit.as_ref().is_some_and(|limit| limit.max == 1), "{head:?}");
}

#[tokio::test]
async fn every_endpoint_type_cache_hit_and_replay_yields_one_entry() {
    let provider = Provider::start().await;
    let app = gateway_builder(&provider).start().await.unwrap();
    let requests = [
        ("/v1/completions", json!({"model": "tokens", "prompt": "a", "max_tokens": 1})),
        ("/v1/images/generations", json!({"model": "gpt-image", "prompt": "cat", "stream": true})),
        ("/v1/audio/speech", json!({"model": "voice", "input": "Hello", "voice": "alloy"})),
    ];
    for (path, body) in &requests {
        assert_eq!(post(&app.client, path, body).await.status, 200, "{path}");
    }
    let embedding = json!({"model": "tokens", "input": "a"});
    for _ in 0..2 {
        let request = app.client.request(reqwest::Method::POST, "/v1/embeddings").header("idempotency-key", "1");
        assert_eq!(app.client.send(request.json(&embedding)).await.unwrap().status, 200);
    }
    cli_json(&app.gateway, &["cache", "on", "key:test"]).await;
    for _ in 0..2 {
        assert_eq!(post(&app.client, "/v1/embeddings", &embedding).await.status, 200);
    }
    assert_eq!(post(&app.client, "/v1/nothing", &Value::Null).await.status, 404);

    let entries = stored_entries(&app.gateway, 8).await;
    let found: Vec<_> = entries.iter().map(|(head, _)| (&*head.endpoint, head.cache, head.status)).collect();
    let expected = [
        ("completions", CacheStatus::Off, 200),
        ("images", CacheStatus::Off, 200),
        ("speech", CacheStatus::Off, 200),
        ("embeddings", CacheStatus::Off, 200),
        ("embeddings", CacheStatus::Replay, 200),
        ("embeddings", CacheStatus::Miss, 200),
        ("embeddings", CacheStatus::Hit, 200),
        ("", CacheStatus::Off, 404),
    ];
    assert_eq!(found, expected);
    assert!(entries[..7].iter().all(|(head, _)| head.outcome == Outcome::Success), "{:?}", describe_all(&entries));
    assert_eq!([0, 1, 2].map(|at| entries[at].1.details.ttft_us.is_some()), [false, true, true]);
}

#[tokio::test]
async fn each_batch_line_yields_one_entry() {
    let script = Script::from(Reply::tokens(5)).on_body("l1", Reply::status(400)).on_body("l2", Reply::garbage_json());
    let app = app().pool("m", |pool| pool).script(script).start().await.unwrap();
    wait_for_end(&app.client, &create(&app.client, &lines(3)).await).await;
    let entries = stored_entries(&app.gateway, 3).await;
    let mut found: Vec<_> = entries.iter().map(|(head, _)| (head.status, head.is_batch, &*head.endpoint)).collect();
    found.sort_unstable();
    assert_eq!(found, [200, 400, 502].map(|status| (status, true, "chat")));
}

async fn flood_with_unknown_key(app: &TestApp, requests: u64) {
    let stranger = app.client.with_key("tok_unknown");
    let burst = async || {
        for _ in 0..requests / 8 {
            assert_eq!(send(&stranger, "m", "x").await, 401);
        }
    };
    futures_util::future::join_all((0..8).map(|_| burst())).await;
}

#[tokio::test]
async fn a_flood_of_rejections_is_counted_exactly() {
    let app = app().pool("m", |pool| pool).start().await.unwrap();
    let started = tokio::time::Instant::now();
    flood_with_unknown_key(&app, 800).await;
    // Each second has 100 individual entries and up to two counters.
    let entries_max = (started.elapsed().as_secs() + 2) * 102;
    let entries = stored_entries(&app.gateway, 800).await;
    assert_eq!(entries.iter().map(|(_, entry)| entry.details.request_count()).sum::<u64>(), 800);
    assert!(entries.len() as u64 <= entries_max, "{} entries", entries.len());
}
