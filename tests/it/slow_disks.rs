//! Nearby nodes whose disks are so slow that an admission expires before the leader has decided on a second one.

use crate::rig::{GATEWAYD, join_replies, sized_body, spawn_chat};
use serde_json::{Value, json};
use std::time::Duration;
use support::{ClusterBuilder, Reply, Upstream, preload};

const SHIM: &str = include_str!("../support/shim/slow_sync.c");

/// Starts nodes with slow disks, sends `count` concurrent requests, and returns the sorted names of the targets that
/// served them. The leader must decide on every request, because the API key has a quota.
async fn serving_targets(nodes: usize, model: Value, count: usize) -> Vec<String> {
    let dir = tempfile::tempdir().unwrap();
    let cluster = ClusterBuilder::new(GATEWAYD, nodes)
        .env("LD_PRELOAD", &preload::compile(dir.path(), SHIM).unwrap())
        .env("SLOW_SYNC_MS", "110")
        .set("cluster.heartbeat_ms", 250)
        .set("cluster.election_ms_min", 750)
        .set("cluster.election_ms_max", 949)
        .set("provider.local.m", toml::Value::try_from(model).unwrap());
    let cluster = cluster.start().await.unwrap();
    let key = cluster.clients[0].create_key(&json!({"name": "counted", "requests_per_day": 1_000_000})).await.unwrap();
    let timeout = [("x-tokligence-timeout-ms", "20000".to_owned())];
    let clients = cluster.clients.iter().cycle().take(count);
    let pending = clients.map(|client| spawn_chat(&client.with_key(&key), sized_body("m", "x", 60), &timeout));
    let mut targets = Vec::new();
    for reply in join_replies(pending.collect()).await {
        assert_eq!(reply.status, 200, "{}", reply.json());
        targets.push(reply.header("x-tokligence-provider").to_owned());
    }
    targets.sort();
    targets
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn requests_take_turns_at_a_target_with_its_own_limit() {
    for nodes in [1, 3] {
        let upstream = Upstream::start().await;
        upstream.set(Reply::tokens(1).head_delay(Duration::from_millis(200)));
        let model = json!({"targets": [{"name": "only", "base_url": upstream.base_url(), "max_concurrent": 1}]});
        assert_eq!(serving_targets(nodes, model, 3).await, ["only"; 3]);
        assert_eq!((upstream.stats().requests, upstream.stats().peak_in_flight), (3, 1));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_preferred_target_is_filled_before_requests_spill_over() {
    let upstream = Upstream::start().await;
    upstream.set(Reply::tokens(1));
    let model = json!({
        "targets": [
            {"name": "provisioned", "base_url": upstream.base_url(), "max_rpm": 1, "burst_requests": 1},
            {"name": "on-demand", "base_url": upstream.base_url()},
        ],
        "rules": [{"name": "fill", "prefer_targets": ["provisioned"]}],
    });
    assert_eq!(serving_targets(3, model, 3).await, ["on-demand", "on-demand", "provisioned"]);
}
