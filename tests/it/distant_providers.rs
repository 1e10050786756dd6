//! Providers that take longer to open a connection, or to reject an API key, than an admission is valid.

use crate::command::command;
use crate::far_provider::{FarProvider, assert_all_succeed, start_requests};
use crate::rig::{
    app, client_with, join_replies, report, request_id_of, sized_body, spawn_chat, upstream_prompts, usage_rows,
    wait_for_queued, wait_until, wait_until_idle,
};
use crate::traces::spans;
use serde_json::json;
use std::process::Stdio;
use std::time::Duration;
use support::HttpVersion::{Http1, Http2};
use support::{Distance, HttpVersion, Reply, Rule, Script, WebhookReceiver};
use tokio::io::AsyncWriteExt;

/// A delay of three times the validity period of an admission.
pub(crate) const FAR: Duration = Duration::from_micros(3 * ledger::time::SEND_TIMEOUT_US);

const OVERSEAS: Distance = Distance::ms(150).jitter_ms(10);

/// Sends `count` requests to a new gateway, and checks that each is sent once and that connections are reused.
async fn check_load(version: HttpVersion, distance: Distance, has_proxy: bool, count: u32, interval: Duration) {
    let provider = FarProvider::start(version, distance, "").await;
    provider.upstream.set(Reply::tokens(2).head_delay(Duration::from_millis(500)));
    let (app, proxy) = match has_proxy {
        true => {
            let (app, proxy) = provider.gateway_with_proxy(distance).await;
            (app, Some(proxy))
        }
        false => (provider.gateway(|pool| pool).start().await.unwrap(), None),
    };
    let concurrent = assert_all_succeed(start_requests(&app.client, count, interval).await).await;
    let connections = provider.link.connections_opened();
    let summary = format!(
        "{version:?}, {:?}, proxy {has_proxy}, {count} requests {interval:?} apart: {concurrent} concurrent, {connections} connections",
        distance.round_trip
    );
    report(&summary);
    assert!(
        connections <= if version == Http1 { 2 * concurrent } else { 2 * concurrent.div_ceil(100) + 1 },
        "{summary}"
    );
    assert!(proxy.is_none_or(|proxy| proxy.connections_opened() >= connections), "{summary}");
    assert_eq!(provider.upstream.stats().requests, u64::from(count), "{summary}");
    let rows = usage_rows(&app.client, count as usize).await;
    assert!(rows.len() == count as usize && rows.iter().all(|row| row["status"] == "ok"), "{summary}");
}

/// `make distance` sets `ALL_DISTANCES` to run every combination.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn distant_providers_serve_steady_traffic_and_bursts() {
    if std::env::var_os("ALL_DISTANCES").is_none() {
        let steady = Duration::from_millis(100);
        tokio::join!(
            check_load(Http1, OVERSEAS, false, 20, steady),
            check_load(Http1, Distance::ms(400), true, 20, Duration::ZERO),
            check_load(Http2, Distance::ms(400), false, 20, Duration::ZERO),
            check_load(Http2, OVERSEAS, true, 20, steady),
        );
        return;
    }
    for distance in [OVERSEAS, Distance::ms(400).jitter_ms(20)] {
        for (version, has_proxy) in [(Http1, false), (Http1, true), (Http2, false), (Http2, true)] {
            for (count, interval_ms) in [(5, 1_000), (50, 100), (800, 5), (300, 0)] {
                check_load(version, distance, has_proxy, count, Duration::from_millis(interval_ms)).await;
            }
        }
    }
}

#[tokio::test]
async fn a_slow_connection_does_not_make_a_request_exceed_its_own_limits() {
    let provider = FarProvider::start(Http1, OVERSEAS, "keepalive_timeout 0;").await;
    let app = provider.gateway(|pool| pool.concurrent(2)).start().await.unwrap();
    let one_at_a_time = client_with(&app, json!({"name": "one", "concurrency": 1})).await;
    let one_per_minute = client_with(&app, json!({"name": "slow", "rpm": 1, "burst_requests": 1})).await;
    let small_burst = client_with(&app, json!({"name": "small", "tpm": 60, "burst_tokens": 10})).await;
    for client in [&one_at_a_time, &one_per_minute, &small_burst] {
        let request = assert_all_succeed(start_requests(client, 1, Duration::ZERO).await);
        tokio::time::timeout(crate::rig::TEST_TIMEOUT, request).await.unwrap();
    }
    assert_eq!((provider.upstream.stats().requests, provider.link.connections_opened()), (3, 3));
    // Both are admitted before they have connections.
    let burst_of_two = client_with(&app, json!({"name": "two", "rpm": 30, "burst_requests": 2})).await;
    assert_all_succeed(start_requests(&burst_of_two, 2, Duration::ZERO).await).await;
    assert_eq!(one_per_minute.chat(&sized_body("m", "x", 50)).await.unwrap().status, 429, "the limit still applies");
    wait_until_idle(&app.client).await;
}

/// Every request opens a connection, so its first admission expires. The limits refill by one request per minute.
#[tokio::test]
async fn an_admission_that_expires_costs_no_capacity() {
    const BURST: u32 = 4;
    let provider = FarProvider::start(Http1, OVERSEAS, "keepalive_timeout 0;").await;
    let limited_model = provider.gateway(|pool| pool.set("max_rpm", 1).set("burst_requests", BURST));
    let limited_model = limited_model.start().await.unwrap();
    let unlimited_model = provider.gateway(|pool| pool).start().await.unwrap();
    let limited_key = client_with(&unlimited_model, json!({"name": "k", "rpm": 1, "burst_requests": BURST})).await;
    for client in [&limited_model.client, &limited_key] {
        provider.upstream.clear();
        let burst = assert_all_succeed(start_requests(client, BURST, Duration::ZERO).await);
        tokio::time::timeout(crate::rig::TEST_TIMEOUT, burst).await.expect("no request waits for a refill");
        let excess = client.chat_with(&sized_body("m", "x", 50), &[("x-tokligence-timeout-ms", "500")]).await.unwrap();
        assert_eq!(excess.status, 429, "{}", excess.json());
        assert_eq!(provider.upstream.stats().requests, u64::from(BURST));
    }
}

#[tokio::test]
async fn a_connection_that_hangs_does_not_keep_a_rate_limit_from_refilling() {
    let provider = FarProvider::start(Http1, Distance::ms(60_000), "").await;
    let gateway = provider.gateway(|pool| pool).pool("near", |pool| pool).set("upstream.connect_timeout_ms", 120_000);
    let app = gateway.start().await.unwrap();
    let client = client_with(&app, json!({"name": "k", "tpm": 6_000, "burst_tokens": 100})).await;
    let hanging = spawn_chat(&client, sized_body("m", "x", 50), &[]);
    wait_until(async || provider.link.connections_opened() == 1).await;
    // This request does not fit in the bucket beside the first one's tokens.
    wait_until(async || client.chat(&sized_body("near", "x", 80)).await.unwrap().status == 200).await;
    assert!(!hanging.is_finished());
}

#[tokio::test]
async fn a_slow_connection_does_not_use_up_the_maximum_queue_time() {
    let provider = FarProvider::start(Http1, Distance::ms(1_000), "").await;
    let gateway = provider.gateway(|pool| pool.concurrent(1)).set("scheduling.queue_timeout_ms", 1_500);
    let app = gateway.start().await.unwrap();
    assert_all_succeed(start_requests(&app.client, 1, Duration::ZERO).await).await;
}

#[tokio::test]
async fn a_request_larger_than_the_burst_pays_for_its_tokens_once() {
    let provider = FarProvider::start(Http2, OVERSEAS, "").await;
    // A second admission would have to wait 50 s for the first one's tokens, longer than the test's client does.
    let app = provider.gateway(|pool| pool.tokens_per_sec(100).burst_tokens(100)).start().await.unwrap();
    let request = sized_body("m", &"x".repeat(5_000), 5_050);
    let reply = tokio::time::timeout(crate::rig::TEST_TIMEOUT, app.client.chat(&request)).await.unwrap().unwrap();
    assert_eq!(reply.status, 200, "{}", reply.json());
}

#[tokio::test]
#[ignore = "long"]
async fn queued_requests_of_many_keys_hold_no_connections() {
    let provider = FarProvider::start(Http1, OVERSEAS, "").await;
    let app = provider.gateway(|pool| pool.concurrent(4)).start().await.unwrap();
    let mut clients = Vec::new();
    for number in 0..20 {
        clients.push(client_with(&app, json!({"name": format!("key-{number}")})).await);
    }
    let requests = clients.iter().cycle().take(60).map(|client| spawn_chat(client, sized_body("m", "x", 50), &[]));
    assert_all_succeed(requests.collect()).await;
    assert!(provider.link.connections_opened() <= 8, "{} connections", provider.link.connections_opened());
    assert!(provider.upstream.stats().peak_in_flight <= 4);
}

#[tokio::test]
async fn a_request_that_waited_for_its_connection_keeps_its_place_in_the_queue() {
    // No connection is reused.
    let provider = FarProvider::start(Http1, OVERSEAS, "keepalive_timeout 0;").await;
    let upstream = &provider.upstream;
    upstream.set(Reply::tokens(2).held());
    let app = provider.gateway(|pool| pool.rps(100).concurrent(1)).start().await.unwrap();
    let mut pending = vec![spawn_chat(&app.client, sized_body("m", "0", 50), &[])];
    wait_until(async || upstream.stats().requests == 1).await;
    for number in 1..6 {
        pending.push(spawn_chat(&app.client, sized_body("m", &number.to_string(), 50), &[]));
        wait_for_queued(&app.client, number).await;
    }
    upstream.open();
    assert!(join_replies(pending).await.iter().all(|reply| reply.status == 200));
    assert_eq!(upstream_prompts(upstream), ["0", "1", "2", "3", "4", "5"]);
}

#[tokio::test]
async fn a_connection_outlives_the_client_that_caused_it_to_open() {
    let provider = FarProvider::start(Http1, Distance::ms(400), "").await;
    let app = provider.gateway(|pool| pool).start().await.unwrap();
    let abandoned = spawn_chat(&app.client, sized_body("m", "abandoned", 50), &[]);
    wait_until(async || provider.link.connections_opened() == 1).await;
    abandoned.abort();
    // No metric shows that the handshake has completed. A request that arrives earlier waits for the same connection.
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert_all_succeed(start_requests(&app.client, 1, Duration::ZERO).await).await;
    assert_eq!(provider.link.connections_opened(), 1);
}

#[tokio::test]
async fn the_connect_timeout_fails_a_request_without_charging_it() {
    let provider = FarProvider::start(Http1, Distance::ms(2_000), "").await;
    let app =
        provider.gateway(|pool| pool.concurrent(1)).set("upstream.connect_timeout_ms", 500).start().await.unwrap();
    let reply = app.client.chat(&sized_body("m", "x", 50)).await.unwrap();
    assert_eq!((reply.status, reply.error_code().as_str()), (502, "upstream_unreachable"));
    wait_until_idle(&app.client).await;
    assert_eq!(usage_rows(&app.client, 0).await.len(), 0);
}

#[tokio::test]
async fn no_proxy_exempts_a_host_from_the_configured_proxy() {
    let provider = FarProvider::start(Http2, Distance::default(), "").await;
    let unreachable_proxy = format!("http://{}", support::free_addresses(1).unwrap()[0]);
    for (no_proxy, status) in [("example.com", 502), ("example.com,127.0.0.0/8", 200)] {
        let gateway = provider.gateway(|pool| pool).set("upstream.proxy", unreachable_proxy.clone());
        let app = gateway.env("NO_PROXY", no_proxy).start().await.unwrap();
        assert_eq!(app.client.chat(&sized_body("m", "x", 50)).await.unwrap().status, status, "NO_PROXY={no_proxy}");
    }
}

#[tokio::test]
async fn the_previous_api_key_is_used_when_the_new_one_is_rejected_slowly() {
    let with = |key: &str, reply| {
        let header = Some(("authorization".to_owned(), format!("Bearer {key}")));
        Rule { header, ..Rule::match_all(reply) }
    };
    let rejecting = |key: &str| Script::default().rule(with(key, Reply::status(401).head_delay(FAR)));
    let collector = WebhookReceiver::start(&[]).await.unwrap();
    let app = app().pool("m", |pool| pool.set("api_key", "sk-old")).set("traces.endpoint", collector.url());
    let app = app.start().await.unwrap();
    let endpoint = app.gateway.base_url();
    let admin_key = app.gateway.admin_key().unwrap();
    let mut set = command(&["model", "target", "key", "set", "m", "--endpoint", &endpoint, "--admin-key", &admin_key]);
    let mut set = set.stdin(Stdio::piped()).stdout(Stdio::null()).spawn().unwrap();
    set.stdin.take().unwrap().write_all(b"sk-new\n").await.unwrap();
    assert!(set.wait().await.unwrap().success());

    // The second iteration tests the reverse case, in which the provider accepts only the new key.
    for rejected_key in ["sk-new", "sk-old"] {
        app.upstream.set(rejecting(rejected_key));
        app.upstream.clear();
        for _ in 0..3 {
            let reply = app.client.chat(&sized_body("m", "x", 50)).await.unwrap();
            assert_eq!(reply.status, 200, "{rejected_key}: {}", reply.json());
        }
        assert_eq!(app.upstream.stats().requests, 4, "{rejected_key} is tried once");
    }

    // Each slow rejection made an admission expire, which is not an attempt of its own.
    let rows = usage_rows(&app.client, 6).await;
    assert!(rows.iter().all(|row| row["request_id"] == request_id_of(row)), "{rows:?}");
    let spans_named = async |name: &str| spans(&collector, 0).await.iter().filter(|span| span["name"] == name).count();
    wait_until(async || spans_named("request m").await == 6).await;
    assert_eq!(spans_named("chat m").await, 6);
}
