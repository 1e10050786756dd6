//! Clusters whose nodes are zones or regions apart, with mutual TLS and default settings.

mod benchmark;

use crate::rig::{GATEWAYD, TEST_TIMEOUT, join_replies, report, sized_body, spawn_chat};
use reqwest::Method;
use serde_json::{Value, json};
use std::time::Duration;
use support::{Cluster, ClusterBuilder, Distance, GatewayClient, Reply, TestCa, clock};

const REGIONS: Distance = Distance::ms(150).jitter_ms(5);

fn cluster_builder() -> ClusterBuilder {
    ClusterBuilder::new(GATEWAYD, 3).mutual_tls(TestCa::new().unwrap())
}

/// Creates a key and returns a client of each node for it.
async fn clients_with(cluster: &Cluster, key: Value) -> Vec<GatewayClient> {
    let key = cluster.clients[0].create_key(&key).await.unwrap();
    cluster.clients.iter().map(|client| client.with_key(&key)).collect()
}

/// Creates a key for which the leader decides on every request.
async fn clients_that_need_the_leader(cluster: &Cluster) -> Vec<GatewayClient> {
    clients_with(cluster, json!({"name": "counted", "requests_per_day": 1_000_000})).await
}

async fn cluster_status(client: &GatewayClient) -> Value {
    client.admin(Method::GET, "/cluster", None).await.unwrap().1
}

/// Waits until a node has measured at least this round trip to some other node.
async fn wait_for_round_trip(client: &GatewayClient, round_trip_ms: u64) {
    let is_far = |node: &Value| node["round_trip_ms"].as_u64() >= Some(round_trip_ms);
    crate::rig::wait_until(async || cluster_status(client).await["nodes"].as_array().unwrap().iter().any(is_far)).await;
}

/// Kills the leader and returns the time until both other nodes have served a request that needs a leader.
async fn fail_over(cluster: &mut Cluster, clients: &[GatewayClient]) -> Duration {
    let leader = cluster.leader().await.unwrap();
    cluster.nodes[leader - 1].kill9().await.unwrap();
    let killed_us = clock::boot_us();
    let others = (1..=3).filter(|&node| node != leader);
    let pending = others.map(|node| spawn_chat(&clients[node - 1], sized_body("m", "x", 60), &[])).collect();
    for reply in tokio::time::timeout(TEST_TIMEOUT, join_replies(pending)).await.unwrap() {
        assert_eq!(reply.status, 200, "{}", reply.json());
    }
    clock::elapsed_since(killed_us)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn three_regions_form_a_cluster_keep_their_leader_and_replace_it() {
    let mut cluster = cluster_builder().distance(REGIONS).pool("m", |pool| pool).start().await.unwrap();
    let clients = clients_that_need_the_leader(&cluster).await;
    let term = cluster_status(&clients[0]).await["term"].clone();
    // An idle log leaves only heartbeats to keep the leader, for longer than an election timeout.
    tokio::time::sleep(Duration::from_secs(3)).await;
    let pending = clients.iter().map(|client| spawn_chat(client, sized_body("m", "x", 60), &[])).collect();
    assert!(join_replies(pending).await.iter().all(|reply| reply.status == 200));
    let before = cluster_status(&clients[0]).await;
    assert_eq!(before["term"], term);
    assert!(before["nodes"].as_array().unwrap().iter().all(|node| node["alive"] == true), "{before}");
    report(&format!("failover at 150 ms took {:?}", fail_over(&mut cluster, &clients).await));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_far_node_votes_when_the_leader_dies() {
    let mut cluster = cluster_builder().node_distance(3, REGIONS).pool("m", |pool| pool).start().await.unwrap();
    let clients = clients_that_need_the_leader(&cluster).await;
    report(&format!("failover with one far node took {:?}", fail_over(&mut cluster, &clients).await));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn doctor_names_the_setting_for_a_node_that_is_too_far_away() {
    let cluster = cluster_builder().pool("m", |pool| pool).start().await.unwrap();
    let leader = cluster.leader().await.unwrap();
    cluster.set_node_distance(leader % 3 + 1, Distance::ms(210));
    let finding = crate::doctor::wait_for_first_issue(&cluster.nodes[leader - 1], "nodes_far_apart").await;
    assert!(finding["next"].as_str().unwrap().contains("cluster.election_ms_min = 750"), "{finding}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_concurrency_limit_rejects_excess_but_never_a_sequential_client() {
    // The far node's reports are overtaken by the next request at either other node.
    let cluster = cluster_builder().distance(Distance::ms(10)).node_distance(3, Distance::ms(60).jitter_ms(5));
    let cluster = cluster.pool("m", |pool| pool.concurrent(100)).start().await.unwrap();
    for (path, body) in [
        ("/teams", json!({"name": "core", "concurrency": 1})),
        ("/users", json!({"name": "ann", "concurrency": 1})),
        ("/users", json!({"name": "bob", "team": "core"})),
    ] {
        let (status, created) = cluster.clients[0].admin(Method::POST, path, Some(&body)).await.unwrap();
        assert_eq!(status, 201, "{created}");
    }
    let mut callers = Vec::new();
    for key in [
        json!({"name": "a", "concurrency": 1}),
        json!({"name": "b", "user": "ann"}),
        json!({"name": "c", "user": "bob"}),
    ] {
        callers.push(clients_with(&cluster, key).await);
    }
    let sequential = async |clients: &Vec<GatewayClient>| {
        for (number, node) in [3, 1, 3, 2, 1, 2, 3, 1, 3, 2, 3, 1].into_iter().enumerate() {
            let client = &clients[node - 1];
            let body = sized_body("m", "x", 60);
            let status = match number < 6 {
                true => client.chat(&body).await.unwrap().status,
                false => client.chat_stream(&body).await.unwrap().status,
            };
            assert_eq!(status, 200, "request {number}, at node {node}");
        }
    };
    futures_util::future::join_all(callers.iter().map(sequential)).await;

    cluster.upstream.set(Reply::tokens(1).held());
    let running = callers.iter().map(|clients| spawn_chat(&clients[2], sized_body("m", "x", 60), &[])).collect();
    cluster.upstream.wait_in_flight(3).await;
    let excess = callers.iter().flatten().map(|client| spawn_chat(client, sized_body("m", "x", 60), &[])).collect();
    assert!(join_replies(excess).await.iter().all(|reply| reply.status == 429));
    cluster.upstream.open();
    assert!(join_replies(running).await.iter().all(|reply| reply.status == 200));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_request_gets_the_capacity_of_its_model_and_its_target_from_a_distant_leader() {
    let upstream = support::Upstream::start().await;
    upstream.set(Reply::tokens(1).head_delay(Duration::from_millis(50)));
    let target = json!({"name": "only", "base_url": upstream.base_url(), "max_concurrent": 1});
    let targets = vec![toml::Value::try_from(target).unwrap()];
    let cluster = cluster_builder().distance(Distance::ms(50)).pool("m", |pool| pool.concurrent(1));
    let cluster = cluster.set("provider.local.m.targets", targets).start().await.unwrap();
    // The leader decides on both limits, because no node gets a slice of a single permit.
    let clients = clients_that_need_the_leader(&cluster).await;
    for client in &clients {
        wait_for_round_trip(client, 50).await;
    }
    let timeout = [("x-tokligence-timeout-ms", "15000".to_owned())];
    let pending =
        clients.iter().chain(&clients).map(|client| spawn_chat(client, sized_body("m", "x", 60), &timeout)).collect();
    for reply in join_replies(pending).await {
        assert_eq!(reply.status, 200, "{}", reply.json());
    }
    assert_eq!((upstream.stats().requests, upstream.stats().peak_in_flight), (6, 1));
}

/// Starts three distant nodes with the model `m`, whose only target has the limits in `target`.
async fn cluster_with_target(upstream: &support::Upstream, mut target: Value) -> Cluster {
    target["name"] = json!("only");
    target["base_url"] = json!(upstream.base_url());
    let targets = vec![toml::Value::try_from(target).unwrap()];
    let cluster = cluster_builder().distance(Distance::ms(30)).pool("m", |pool| pool);
    let cluster = cluster.set("provider.local.m.targets", targets).start().await.unwrap();
    for client in &cluster.clients {
        wait_for_round_trip(client, 30).await;
    }
    cluster
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_request_that_waits_for_a_target_with_a_burst_of_one_is_served() {
    let upstream = support::Upstream::start().await;
    upstream.set(Reply::tokens(1));
    let cluster = cluster_with_target(&upstream, json!({"max_rps": 1})).await;
    let clients = clients_that_need_the_leader(&cluster).await;
    let timeout = [("x-tokligence-timeout-ms", "15000".to_owned())];
    let started_us = clock::boot_us();
    let pending = clients.iter().map(|client| spawn_chat(client, sized_body("m", "x", 60), &timeout)).collect();
    for reply in join_replies(pending).await {
        assert_eq!(reply.status, 200, "{}", reply.json());
    }
    assert!(clock::elapsed_since(started_us) >= Duration::from_millis(1900), "the limit allows one request per second");
}

#[tokio::test(flavor = "multi_thread")]
async fn waiting_for_a_target_does_not_use_up_the_callers_rate_limit() {
    let upstream = support::Upstream::start().await;
    upstream.set(Reply::tokens(1).held());
    let cluster = cluster_with_target(&upstream, json!({"max_concurrent": 1})).await;
    let other = clients_that_need_the_leader(&cluster).await;
    let limited = clients_with(&cluster, json!({"name": "slow", "rpm": 1})).await;
    let running = spawn_chat(&other[0], sized_body("m", "x", 60), &[]);
    upstream.wait_in_flight(1).await;
    let timeout = [("x-tokligence-timeout-ms", "15000".to_owned())];
    let waiting = spawn_chat(&limited[1], sized_body("m", "x", 60), &timeout);
    // The leader grants the key's only request, and the node gives it back because the target is full.
    tokio::time::sleep(Duration::from_secs(1)).await;
    upstream.open();
    for reply in join_replies(vec![running, waiting]).await {
        assert_eq!(reply.status, 200, "{}", reply.json());
    }
    assert_eq!(limited[2].chat(&sized_body("m", "x", 60)).await.unwrap().status, 429);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn requests_spill_over_from_a_full_target_without_queuing_for_it() {
    let upstream = support::Upstream::start().await;
    upstream.set(Reply::tokens(1));
    let toml_value = |value: Value| toml::Value::try_from(value).unwrap();
    let targets = json!([
        {"name": "provisioned", "base_url": upstream.base_url(), "max_rpm": 1, "burst_requests": 2},
        {"name": "on-demand", "base_url": upstream.base_url()},
    ]);
    let cluster = cluster_builder().distance(Distance::ms(100)).set("provider.local.m.targets", toml_value(targets));
    let rules = json!([{"name": "fill", "prefer_targets": ["provisioned"]}]);
    let cluster = cluster.set("provider.local.m.rules", toml_value(rules)).start().await.unwrap();
    for client in &cluster.clients {
        wait_for_round_trip(client, 100).await;
    }
    let clients = clients_that_need_the_leader(&cluster).await;
    let body = sized_body("m", "x", 60);
    for client in &clients[..2] {
        assert_eq!(client.chat(&body).await.unwrap().header("x-tokligence-provider"), "provisioned");
    }
    for client in &clients {
        // A node skips the target once its copy of the ledger shows that both requests were sent. Queuing for the
        // target would take three round trips, and the other target's admission at least one more.
        crate::rig::wait_until(async || {
            let started_us = clock::boot_us();
            let reply = client.chat(&body).await.unwrap();
            assert_eq!(reply.header("x-tokligence-provider"), "on-demand");
            clock::elapsed_since(started_us) < Duration::from_millis(400)
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn doctor_does_not_mistake_a_distant_leader_for_a_full_model() {
    let cluster = cluster_builder().distance(REGIONS).pool("m", |pool| pool).start().await.unwrap();
    let follower = cluster.leader().await.unwrap() % 3;
    wait_for_round_trip(&cluster.clients[follower], 150).await;
    let client = clients_that_need_the_leader(&cluster).await.swap_remove(follower);
    let traffic = async {
        for _ in 0..10 {
            assert_eq!(client.chat(&sized_body("m", "x", 60)).await.unwrap().status, 200);
        }
    };
    let checks = async {
        loop {
            let (status, findings) = cluster.clients[follower].admin(Method::GET, "/doctor", None).await.unwrap();
            assert_eq!(status, 200, "{findings}");
            assert!(!findings.to_string().contains("capacity_full"), "{findings}");
        }
    };
    tokio::select! {
        () = traffic => {}
        () = checks => {}
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_session_that_starts_during_an_election_waits_for_the_new_leader() {
    let cluster = cluster_builder().distance(Distance::ms(30)).pool("m", |pool| pool).set("prices.m.free", true);
    let mut cluster = cluster.start().await.unwrap();
    let clients = clients_with(&cluster, json!({"name": "agents", "session_budget_usd": 5})).await;
    let leader = cluster.leader().await.unwrap();
    cluster.nodes[leader - 1].kill9().await.unwrap();
    let start_session = |node: usize| {
        spawn_chat(&clients[node - 1], sized_body("m", "x", 60), &[("x-tokligence-session", format!("run-{node}"))])
    };
    for reply in join_replies((1..=3).filter(|&node| node != leader).map(start_session).collect()).await {
        assert_eq!(reply.status, 200, "{}", reply.json());
    }
}
