//! Tests what an operator sees on `/metrics`: queue depths and the utilization of limits.

use crate::rig::{
    GATEWAYD, app, join_replies, sized_body, spawn_chat, spawn_chat_at_priority, usage, wait_for_queued,
    wait_until_idle,
};
use std::time::Duration;
use support::{ChatReply, ClusterBuilder, Reply};

#[tokio::test]
async fn p1_obs_001_ten_queued_at_each_of_five_priorities_show_as_ten_each() {
    let app = app().pool("m", |pool| pool.concurrent(1)).set("scheduling.priority_levels", 5);
    let app = app.script(Reply::tokens(1).held()).start().await.unwrap();
    let mut pending = vec![spawn_chat(&app.client, sized_body("m", "held", 100), &[])];
    app.upstream.wait_in_flight(1).await;
    for i in 0..50 {
        pending.push(spawn_chat_at_priority(&app.client, i % 5, sized_body("m", &format!("{i}"), 100)));
    }
    wait_for_queued(&app.client, 50).await;
    let metrics = app.client.metrics().await.unwrap();
    for priority in 0..5 {
        let depth = metrics.get("tokligence_scheduling_queue_depth", &[("priority", &priority.to_string())]);
        assert_eq!(depth, Some(10.0), "priority {priority}");
    }
    app.upstream.open();
    assert!(join_replies(pending).await.iter().all(|reply| reply.status == 200));
    wait_until_idle(&app.client).await;
    let metrics = app.client.metrics().await.unwrap();
    assert_eq!(metrics.sum("tokligence_admissions_total", &[("path", "queued")]), 50.0);
    assert_eq!(metrics.sum("tokligence_scheduling_latency_seconds_count", &[]), 51.0);
}

#[tokio::test]
async fn p1_obs_002_the_benchmark_reads_percentiles_out_of_the_nodes_histogram() {
    let app = app().pool("m", |pool| pool).start().await.unwrap();
    let dir = tempfile::tempdir().unwrap();
    let mut files = Vec::new();
    for name in ["before", "after"] {
        let text = app.client.send(app.client.request(reqwest::Method::GET, "/metrics")).await.unwrap().body;
        std::fs::write(dir.path().join(name), text).unwrap();
        files.push(dir.path().join(name));
        for _ in 0..5 {
            assert_eq!(app.client.chat(&sized_body("m", "x", 50)).await.unwrap().status, 200);
        }
    }
    let script = repository::root().join("tests/bench/percentiles.awk");
    let output = std::process::Command::new("awk").arg("-f").arg(script).args(files).output().unwrap();
    let stdout = String::from_utf8(output.stdout).unwrap();
    assert!(output.status.success() && stdout.contains("having capacity, 5 requests"), "{stdout}");
    // This test does not judge the speed of the machine.
    let figures: Vec<f64> = stdout.lines().filter_map(|line| line.split_whitespace().nth(2)?.parse().ok()).collect();
    assert!(figures.len() == 3 && figures.is_sorted() && figures[0] > 0.0, "{stdout}");
}

#[tokio::test]
#[ignore = "long"]
async fn p1_obs_003_650_of_1000_in_use_read_as_650_and_0_65() {
    let app = app().pool("m", |pool| pool.concurrent(1_000)).script(Reply::tokens(1).held()).start().await.unwrap();
    let mut pending = Vec::new();
    // Send in batches. On a busy machine, opening all connections at once would take longer than an admission stays
    // valid.
    for so_far in (50..=650).step_by(50) {
        pending.extend((0..50).map(|i| spawn_chat(&app.client, sized_body("m", &format!("{i}"), 100), &[])));
        app.upstream.wait_in_flight(so_far).await;
    }
    let metrics = app.client.metrics().await.unwrap();
    assert_eq!(usage(&metrics, "concurrent", "m"), (650.0, 0.65));
    let labels = [("dimension", "concurrent"), ("model", "m")];
    assert_eq!(metrics.get("tokligence_capacity_limit", &labels), Some(1_000.0));
    app.upstream.open();
    assert!(join_replies(pending).await.iter().all(|reply| reply.status == 200));
    wait_until_idle(&app.client).await;
}

#[tokio::test]
async fn every_response_reports_its_request_id_node_and_binding_rate_limits() {
    let app = app().pool("m", |pool| pool.rps(50).burst_requests(40).tokens_per_sec(1_000).burst_tokens(3_000));
    let app = app.script(Reply::default()).start().await.unwrap();
    let rejected = app.client.chat(&sized_body("m", &"x".repeat(60_000), 60_100)).await.unwrap();
    let served = app.client.chat(&sized_body("m", "x", 1_000)).await.unwrap();
    let unknown = app.client.chat(&sized_body("nope", "x", 100)).await.unwrap();
    assert_eq!((served.status, rejected.status, unknown.status), (200, 400, 404));
    let ids: std::collections::HashSet<_> = [&served, &rejected, &unknown].map(|r| r.header("x-request-id")).into();
    assert!(ids.len() == 3 && ids.iter().all(|id| id.starts_with("req_")), "{ids:?}");
    for reply in [&served, &rejected, &unknown] {
        assert_eq!(reply.header("x-request-id"), reply.header("x-tokligence-request-id"));
        assert_eq!((reply.header("x-tokligence-node"), reply.header("x-tokligence-tier")), ("1", "standard"));
        assert!(!reply.header("x-tokligence-overhead-us").is_empty());
    }
    for reply in [&served, &rejected] {
        assert_eq!(rate(reply, "limit", "requests"), 40);
        assert_eq!(rate(reply, "limit", "tokens"), 3_000);
        assert!(rate(reply, "remaining", "requests") <= 40);
        assert!(rate(reply, "remaining", "tokens") <= 3_000);
        let reset = reply.header("x-ratelimit-reset-tokens");
        assert!(reset.ends_with('s') && reset.starts_with(|c: char| c.is_ascii_digit()), "{reset}");
    }
    // The first request's reservation is already deducted in its response headers, although some of it may have been
    // refilled at 1,000 tokens per second. A slice in transit to the node, at most half of the remainder, is briefly
    // not counted anywhere.
    assert!((1_000..2_500).contains(&rate(&served, "remaining", "tokens")), "{:?}", served.headers);
    assert_eq!(served.header("x-tokligence-provider"), "m");
    assert!(!served.header("x-tokligence-scheduled-timestamp").is_empty());
    assert_eq!(unknown.header("x-ratelimit-limit-tokens"), "");
}

fn rate(reply: &ChatReply, field: &str, unit: &str) -> u64 {
    reply.header(&format!("x-ratelimit-{field}-{unit}")).parse().unwrap()
}

/// Capacity that a node has leased but not spent counts as free, whichever node is queried.
#[tokio::test]
async fn every_node_shows_what_the_whole_cluster_uses() {
    let cluster = ClusterBuilder::new(GATEWAYD, 3).pool("m", |pool| {
        let pool = pool.concurrent(100).set("max_tokens_per_min", 60).set("burst_tokens", 4_000);
        pool.set("max_rpm", 6).set("burst_requests", 200).set("max_output_tokens_per_min", 12_000)
    });
    let cluster = cluster.script(Reply::tokens(50).held()).start().await.unwrap();
    let mut pending = Vec::new();
    for (node, requests) in [5, 2, 1].into_iter().enumerate() {
        pending.extend(
            (0..requests)
                .map(|i| spawn_chat(&cluster.clients[node], sized_body("m", &format!("{node} {i}"), 100), &[])),
        );
    }
    cluster.upstream.wait_in_flight(8).await;
    // The output token limit refills completely within four seconds, so record whether it was ever in use.
    let has_output = std::cell::Cell::new(false);
    let shown = async || {
        let mut all = Vec::new();
        for client in &cluster.clients {
            let metrics = client.metrics().await.unwrap();
            all.push(["tokens", "requests", "concurrent"].map(|dimension| usage(&metrics, dimension, "m").0));
            has_output.set(has_output.get() || usage(&metrics, "output_tokens", "m").0 > 0.0);
        }
        all
    };
    // Expect 800 tokens (within 5%), 8 requests and 8 in flight. The bucket refills at one token per second.
    let is_true = |[tokens, requests, concurrent]: &[f64; 3]| {
        (760.0..=801.0).contains(tokens) && *requests == 8.0 && *concurrent == 8.0
    };
    let mut last = shown().await;
    for _ in 0..20 {
        if last.iter().all(is_true) {
            break;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
        last = shown().await;
    }
    assert!(last.iter().all(is_true) && has_output.get(), "{last:?}");
    cluster.upstream.open();
    assert!(join_replies(pending).await.iter().all(|reply| reply.status == 200));
}
