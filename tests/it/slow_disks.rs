//! Nearby nodes that stall, e.g. with disks so slow that an admission expires before the leader has decided on another.

use crate::mcp::setup::{McpClient, add_server, grant};
use crate::rig::{GATEWAYD, join_replies, sized_body, spawn_chat, usage_row_for};
use futures_util::future::join_all;
use serde_json::{Value, json};
use std::path::Path;
use std::time::Duration;
use support::mcp::Generation;
use support::{ClusterBuilder, Reply, ReplyAction, Upstream, preload};

const SHIM: &str = include_str!("../support/shim/slow_sync.c");

fn slow_cluster(dir: &Path, nodes: usize) -> ClusterBuilder {
    ClusterBuilder::new(GATEWAYD, nodes)
        .env("LD_PRELOAD", &preload::compile(dir, SHIM).unwrap())
        .env("SLOW_SYNC_MS", "110")
        .set("cluster.heartbeat_ms", 250)
        .set("cluster.election_ms_min", 750)
        .set("cluster.election_ms_max", 949)
}

/// Starts nodes with slow disks, sends `count` concurrent requests, and returns the sorted names of the targets that
/// served them. The leader must decide on every request, because the API key has a quota.
async fn serving_targets(nodes: usize, model: Value, count: usize) -> Vec<String> {
    let dir = tempfile::tempdir().unwrap();
    let cluster = slow_cluster(dir.path(), nodes).set("provider.local.m", toml::Value::try_from(model).unwrap());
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

/// Slow disks lengthen the time between the full charge of a restarted node's reservations and their correction.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn tool_calls_wait_for_the_budget_that_a_restarted_node_refunds() {
    let dir = tempfile::tempdir().unwrap();
    let builder = slow_cluster(dir.path(), 3)
        .pool("m", |pool| pool.set("on_disconnect", "self_hosted"))
        .script(Reply { act: ReplyAction::HangAfter { chunks: 1 }, ..Reply::tokens(5) })
        .set("prices.m.input_nano_usd_per_1k", 0)
        .set("prices.m.output_nano_usd_per_1k", 100_000_000_000_i64)
        .set("upstream.cancel_grace_ms", 60_000);
    let mut cluster = builder.start().await.unwrap();
    let leader = cluster.leader().await.unwrap();
    let key = cluster.clients[0].create_key(&json!({"name": "agent", "budget_usd": 100})).await.unwrap();
    let client = cluster.clients[leader - 1].with_key(&key);
    let _server = add_server(&client, "paid", Generation::Modern, json!({"limits": {"price_usd": "10"}})).await;
    grant(&client, "paid", "key:agent", &[]).await;

    // The canceled stream costs little, but its reservation of almost $100 stays open for the grace period.
    let follower = cluster.clients[leader % 3].with_key(&key);
    let mut stream = follower.open_stream(&sized_body("m", "x", 990), &[]).await.unwrap();
    stream.next().await.unwrap().unwrap();
    let id = stream.headers()["x-request-id"].to_str().unwrap().to_owned();
    drop(stream);
    usage_row_for(&follower, &id).await;
    cluster.nodes[leader % 3].kill9().await.unwrap();

    let agent = McpClient::modern(&client, "/mcp").with_header("x-tokligence-timeout-ms", "30000");
    let calls = (0..8).map(async |number| {
        tokio::time::sleep(Duration::from_millis(70) * number).await;
        agent.call("paid__echo", json!({})).await
    });
    let (replies, restarted) = tokio::join!(join_all(calls), cluster.restart(leader % 3 + 1));
    restarted.unwrap();
    assert!(replies.iter().all(|reply| !reply.is_error()), "{replies:?}");
}

#[tokio::test]
#[ignore = "long"]
async fn a_new_cluster_names_a_member_that_accepts_a_request_and_hangs() {
    let hanging = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let free = support::free_addresses(2).unwrap();
    let addresses = [free[0], hanging.local_addr().unwrap(), free[1]];
    let members: Vec<String> = (1..).zip(addresses).map(|(id, address)| format!("{id}={address}")).collect();
    tokio::spawn(axum::serve(hanging, axum::Router::new().fallback(std::future::pending::<()>)).into_future());
    let dir = tempfile::tempdir().unwrap();
    let config = support::Config::one_node(dir.path(), &"a".repeat(40))
        .set("identity.database_url", format!("sqlite:{}", dir.path().join("identity.db").display()))
        .set("peer.listen", free[0].to_string())
        .set("cluster.initial_members", members);
    let node = support::GatewayBuilder::serve(GATEWAYD, dir.path(), config).start().await.unwrap();
    let reason = format!("node 2 at {}: the node did not save the cluster ID", addresses[1]);
    crate::rig::wait_until(async || node.log().contains(&reason)).await;
}

#[tokio::test]
#[ignore = "long"]
async fn the_cluster_status_shows_a_node_that_stalls_briefly_as_alive() {
    let cluster = ClusterBuilder::new(GATEWAYD, 3).start().await.unwrap();
    let leader = cluster.leader().await.unwrap();
    let follower = &cluster.nodes[leader % 3];
    follower.pause().unwrap();
    // One status query waits for 700 ms.
    let resume = async {
        tokio::time::sleep(Duration::from_millis(900)).await;
        follower.resume().unwrap();
    };
    let (response, ()) =
        tokio::join!(cluster.clients[leader - 1].admin(reqwest::Method::GET, "/cluster", None), resume);
    let (_, status) = response.unwrap();
    assert_eq!(status["nodes"][leader % 3]["alive"], true, "{status}");
}
