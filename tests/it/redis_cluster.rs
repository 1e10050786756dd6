//! Tests a real Redis Cluster as the key cache: keys spread over all servers, servers that swap roles, and a server
//! that crashes.

use crate::rig::{app, sized_body, wait_until};
use support::{GatewayClient, RedisCluster, TestApp};

const KEYS: usize = 24;

/// Returns the number of key lookups that hit in Redis and in the database.
async fn lookup_hits(client: &GatewayClient) -> (f64, f64) {
    let metrics = client.metrics().await.unwrap();
    let hits = |layer| metrics.get("tokligence_token_lookup_total", &[("layer", layer), ("result", "hit")]).unwrap();
    (hits("redis"), hits("sql"))
}

/// Sends one request with each key, and returns whether Redis had all the keys.
///
/// The node caches only one key in memory, so it has to look up each key.
async fn all_are_cached(app: &TestApp, keys: &[String]) -> bool {
    let before = lookup_hits(&app.client).await;
    for key in keys {
        let reply = app.client.with_key(key).chat(&sized_body("m", "x", 30)).await.unwrap();
        assert_eq!(reply.status, 200, "{}", reply.json());
    }
    let after = lookup_hits(&app.client).await;
    (after.0 - before.0, after.1 - before.1) == (keys.len() as f64, 0.0)
}

async fn start_with_keys(url: String) -> (TestApp, Vec<String>) {
    let app = app().pool("m", |pool| pool).set("identity.redis_url", url).set("identity.cached_keys", 1);
    let app = app.start().await.unwrap();
    let mut keys = Vec::new();
    for n in 0..KEYS {
        keys.push(app.client.create_key(&serde_json::json!({ "name": format!("app {n}") })).await.unwrap());
    }
    (app, keys)
}

#[tokio::test]
#[ignore = "long"]
async fn keys_are_cached_on_all_cluster_servers_across_failovers_and_crashes() {
    let mut cluster = RedisCluster::start().unwrap();
    let (app, keys) = start_with_keys(cluster.url()).await;
    wait_until(async || all_are_cached(&app, &keys).await).await;
    let masters = cluster.masters().unwrap();
    assert!(masters.len() == 3 && masters.iter().all(|(_, keys)| *keys > 0), "{masters:?}");

    // The server that has a third of the keys now redirects to another server.
    cluster.fail_over(masters[0].0).unwrap();
    wait_until(async || all_are_cached(&app, &keys).await).await;

    // A master crashes, and its replica takes over after a while. Until then, lookups go to the database.
    let before: Vec<usize> = cluster.masters().unwrap().iter().map(|(at, _)| *at).collect();
    cluster.kill(before[1]).unwrap();
    assert!(!all_are_cached(&app, &keys).await);
    wait_until(async || all_are_cached(&app, &keys).await).await;

    // The successor crashes too, so a third of the keys are unavailable until it restarts.
    let masters = cluster.masters().unwrap();
    let successor = masters.iter().map(|(at, _)| *at).find(|at| !before.contains(at)).unwrap();
    cluster.kill(successor).unwrap();
    assert!(!all_are_cached(&app, &keys).await);
    assert!(app.gateway.log().contains("a key store is unavailable"));
    cluster.launch(successor).unwrap();
    wait_until(async || all_are_cached(&app, &keys).await).await;
}

#[tokio::test]
async fn cluster_servers_are_discovered_from_one_seed() {
    let cluster = RedisCluster::start().unwrap();
    let (app, keys) = start_with_keys(cluster.server_url(4)).await;
    wait_until(async || all_are_cached(&app, &keys).await).await;
    assert!(cluster.masters().unwrap().iter().all(|(_, keys)| *keys > 0));
}
