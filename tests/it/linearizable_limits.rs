//! Tests pool limits as admin registers across three nodes: what a read returns, and the result of concurrent changes.

use crate::rig::{GATEWAYD, TEST_TIMEOUT};
use reqwest::Method;
use serde_json::json;
use support::{Cluster, ClusterBuilder};

async fn start_cluster() -> Cluster {
    ClusterBuilder::new(GATEWAYD, 3).pool("m", |pool| pool.concurrent(1)).start().await.unwrap()
}

/// Returns the concurrency limit that a node reports, or `None` if the node responds that it cannot determine the
/// limit.
async fn read_limit(cluster: &Cluster, node: usize, query: &str) -> Option<u64> {
    let path = format!("/pools/m{query}");
    let (status, pool) = cluster.clients[node - 1].admin(Method::GET, &path, None).await.unwrap();
    assert!(status == 200 || status == 503, "{status} {pool}");
    (status == 200).then(|| pool["limits"]["concurrent"].as_u64().unwrap())
}

/// A read must consult a majority first, because a partitioned leader does not know that it has been replaced.
#[tokio::test]
async fn a_partitioned_leader_never_returns_a_stale_limit() {
    let cluster = start_cluster().await;
    let old = cluster.leader().await.unwrap();
    let next = old % 3 + 1;
    cluster.isolate(old, true);
    let set = async {
        while cluster.clients[next - 1].set_pool("m", &json!({"concurrent": 2})).await.is_err() {
            tokio::time::sleep(std::time::Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(TEST_TIMEOUT, set).await.expect("the others find a leader");
    assert_eq!(read_limit(&cluster, old, "").await, None);
    assert_eq!(read_limit(&cluster, old, "?stale=true").await, Some(1));
    assert_eq!(read_limit(&cluster, next, "").await, Some(2));
    cluster.isolate(old, false);
    let seen = async {
        loop {
            match read_limit(&cluster, old, "").await {
                Some(limit) => return limit,
                None => tokio::time::sleep(std::time::Duration::from_millis(20)).await,
            }
        }
    };
    assert_eq!(tokio::time::timeout(TEST_TIMEOUT, seen).await.expect("it hears of the new leader"), 2);
}

/// If the node started, it would serve requests until the cluster detected it.
#[tokio::test]
async fn a_member_with_an_empty_disk_does_not_start() {
    let mut cluster = start_cluster().await;
    let victim = cluster.leader().await.unwrap() % 3;
    let node = &mut cluster.nodes[victim];
    node.kill9().await.unwrap();
    std::fs::remove_dir_all(node.data_dir()).unwrap();
    let rejected = node.restart().await.unwrap_err().to_string();
    assert!(rejected.contains("exit status: 2"), "{rejected}");
    assert!(
        node.log().contains("lost its data; remove it from the cluster and add it again with a new ID"),
        "{}",
        node.log()
    );
}

/// A node that lost its data must learn this from any reachable member.
///
/// Otherwise the first initial member would query the others in order, wait for a node that is permanently gone, and
/// serve without a cluster in the meantime. Running `replace` before `lost-disk` produces this case.
#[tokio::test]
async fn a_node_that_lost_its_data_learns_it_from_any_reachable_member() {
    let mut cluster = start_cluster().await;
    cluster.nodes[1].kill9().await.unwrap();
    let node = &mut cluster.nodes[0];
    node.kill9().await.unwrap();
    std::fs::remove_dir_all(node.data_dir()).unwrap();
    let rejected = node.restart().await.unwrap_err().to_string();
    assert!(rejected.contains("exit status: 2"), "{rejected}");
}

#[tokio::test]
async fn a_write_on_one_node_is_immediately_visible_on_all_others() {
    let cluster = start_cluster().await;
    for value in 2..20 {
        let writer = value as usize % 3;
        cluster.clients[writer].set_pool("m", &json!({"concurrent": value})).await.unwrap();
        for reader in 1..=3 {
            assert_eq!(
                read_limit(&cluster, reader, "").await,
                Some(value),
                "written at {}, read at {reader}",
                writer + 1
            );
        }
    }
}

#[tokio::test]
async fn concurrent_changes_to_different_pool_limits_are_both_kept() {
    let cluster = start_cluster().await;
    for value in 1..=10_u64 {
        let one = json!({"concurrent": value});
        let other = json!({"rps": 100 + value});
        let (one, other) =
            tokio::join!(cluster.clients[0].set_pool("m", &one), cluster.clients[1].set_pool("m", &other));
        one.unwrap();
        other.unwrap();
        let (_, pool) = cluster.clients[2].admin(Method::GET, "/pools/m", None).await.unwrap();
        assert_eq!((&pool["limits"]["concurrent"], &pool["limits"]["rps"]), (&json!(value), &json!(100 + value)));
    }
}

#[tokio::test]
async fn one_of_two_changes_to_the_same_version_is_rejected() {
    let cluster = start_cluster().await;
    let (_, pool) = cluster.clients[0].admin(Method::GET, "/pools/m", None).await.unwrap();
    let change = |value: u64| json!({"concurrent": value, "version": pool["version"]});
    let one = change(7);
    let other = change(8);
    let put = |node: usize, body| cluster.clients[node].admin(Method::PUT, "/pools/m", Some(body));
    let (one, other) = tokio::join!(put(0, &one), put(1, &other));
    let one = one.unwrap();
    let other = other.unwrap();
    let mut statuses = [one.0, other.0];
    statuses.sort_unstable();
    assert_eq!(statuses, [200, 412]);
    let won = if one.0 == 200 { 7 } else { 8 };
    assert_eq!(read_limit(&cluster, 3, "").await, Some(won));
}
