//! Tests that the benchmark programs report what happened, especially when a gateway is slow or fails.

#![expect(clippy::unwrap_used, reason = "a test that cannot continue stops where it is")]

use hyper::Version;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;
use support::{Reply, Script, TestCa, Upstream};
use tokio::process::Command;

/// Runs the load generator with the space-separated `options`, and returns its summary.
async fn load(address: SocketAddr, stream: bool, options: &str) -> Value {
    let dir = tempfile::tempdir().unwrap();
    let messages = json!([{"role": "user", "content": "@@@@@@@@@@@@"}]);
    let body = json!({"model": "m", "max_tokens": 20, "stream": stream, "messages": messages});
    std::fs::write(dir.path().join("body"), body.to_string()).unwrap();
    std::fs::write(dir.path().join("keys"), "a\nb\n").unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_bench-load"));
    command.current_dir(&dir).arg(address.to_string()).args(["--body", "body", "--keys", "keys"]);
    let output = command.args(options.split(' ')).output().await.unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    serde_json::from_slice(&output.stdout).unwrap()
}

#[tokio::test]
async fn a_stall_delays_every_request_that_was_scheduled_during_it() {
    let upstream = Upstream::start().await;
    upstream.set(Script::default().first(1, Reply::default().head_delay(Duration::from_millis(300))));
    let summary = load(upstream.addr(), false, "--connections 1 --rate 100 --seconds 0.2").await;
    assert_eq!((&summary["ok"], &summary["failed"]), (&json!(20), &json!(0)), "{summary}");
    assert!(summary["p50_ms"].as_f64().unwrap() >= 190.0, "{summary}");
    let calls = upstream.calls();
    assert_eq!(calls.iter().map(|call| &call.body).collect::<BTreeSet<_>>().len(), 20, "every prompt is new");
    assert_eq!(calls.iter().filter(|call| call.header("authorization") == Some("Bearer b")).count(), 10);
}

#[tokio::test]
async fn rejected_and_incomplete_responses_fail_and_count_as_infinitely_slow() {
    let upstream = Upstream::start().await;
    let script = Script::from(Reply { split_bytes: Some(3), ..Reply::default() })
        .first(1, Reply::status(503))
        .first(1, Reply::tokens(19))
        .first(1, Reply::cut_after(5))
        .first(1, Reply { no_done: true, ..Reply::default() });
    upstream.set(script);
    let summary = load(upstream.addr(), true, "--connections 1 --rate 10 --seconds 0.9").await;
    assert_eq!((&summary["ok"], &summary["failed"]), (&json!(5), &json!(4)), "{summary}");
    assert!(summary["first_error"].as_str().unwrap().starts_with("HTTP 503"), "{summary}");
    assert!(summary["p50_ms"].is_number() && summary["p99_ms"].is_null(), "{summary}");
}

#[tokio::test]
async fn chunks_that_never_arrive_count_as_late() {
    let upstream = Upstream::start().await;
    upstream.set(Reply::hang());
    let summary = load(upstream.addr(), true, "--connections 1 --seconds 9 --token-interval-ms 100").await;
    assert_eq!((&summary["ok"], &summary["is_saturated"]), (&json!(0), &json!(true)), "{summary}");
    assert!(summary["history"][2]["p99_ms"].as_f64().unwrap() > 150.0, "{summary}");
}

#[tokio::test]
async fn a_gateway_that_keeps_up_after_one_failure_is_not_saturated() {
    let upstream = Upstream::start().await;
    // The provider is a hundred times as fast as announced, so that a busy machine does not make its chunks late.
    upstream.set(Script::from(Reply { chunk_delay_ms: 100, ..Reply::default() }).first(1, Reply::status(503)));
    let summary = load(upstream.addr(), true, "--connections 2 --seconds 3 --token-interval-ms 10000").await;
    assert!(summary["ok"] != 0 && summary["failed"] == 0 && summary["is_saturated"] == false, "{summary}");
    let failures = summary["history"].as_array().unwrap().iter().map(|second| second["failed"].as_u64().unwrap());
    assert_eq!(failures.sum::<u64>(), 1, "{summary}");
}

#[tokio::test]
async fn the_bare_proxy_forwards_requests_over_tls() {
    assert_eq!(forward_over_tls(Version::HTTP_2).await, (20, 20));
    assert_eq!(forward_over_tls(Version::HTTP_11).await, (20, 0));
}

/// Returns the number of requests that reached the provider, in total and with HTTP/2.
async fn forward_over_tls(version: Version) -> (u64, u64) {
    let dir = tempfile::tempdir().unwrap();
    let files = TestCa::new().unwrap().write_for(dir.path(), "127.0.0.1").unwrap();
    let mut upstream = Upstream::start().await;
    let tls = upstream.listen_tls(&files, version).await.unwrap();
    let address_file = dir.path().join("address");
    let mut command = Command::new(env!("CARGO_BIN_EXE_bare-proxy"));
    command.arg(tls.to_string()).arg("--ca-file").arg(&files.ca).arg("--address-file").arg(&address_file);
    command.args((version == Version::HTTP_11).then_some("--http1"));
    let mut proxy = command.kill_on_drop(true).spawn().unwrap();
    let address = loop {
        if let Ok(address) = std::fs::read_to_string(&address_file).unwrap_or_default().parse() {
            break address;
        }
        assert_eq!(proxy.try_wait().unwrap(), None, "the proxy exited");
        tokio::time::sleep(Duration::from_millis(10)).await;
    };
    for stream in [false, true] {
        let summary = load(address, stream, "--connections 2 --rate 100 --seconds 0.1").await;
        assert_eq!((&summary["ok"], &summary["failed"]), (&json!(10), &json!(0)), "{summary}");
    }
    let stats = upstream.stats();
    (stats.requests, stats.http2_requests)
}
