//! Limits of pools as admin registers over three nodes: what a read shows and what changes at the same time leave.

use crate::rig::{GATEWAYD, PATIENCE};
use reqwest::Method;
use serde_json::json;
use support::{Cluster, ClusterBuilder};

async fn three() -> Cluster {
    ClusterBuilder::new(GATEWAYD, 3).pool("m", |pool| pool.concurrent(1)).start().await.unwrap()
}

/// The limit of concurrent requests, as a node's reply shows it; none when it says that it cannot know.
async fn read(cluster: &Cluster, node: usize, query: &str) -> Option<u64> {
    let path = format!("/pools/m{query}");
    let (status, pool) = cluster.clients[node - 1].admin(Method::GET, &path, None).await.unwrap();
    assert!(status == 200 || status == 503, "{status} {pool}");
    (status == 200).then(|| pool["limits"]["concurrent"].as_u64().unwrap())
}

/// A read asks a majority first: a leader that is cut off does not know that it leads no more.
#[tokio::test]
async fn a_leader_that_is_cut_off_shows_no_limit_that_was_replaced() {
    let cluster = three().await;
    let old = cluster.leader().await.unwrap();
    let next = old % 3 + 1;
    cluster.isolate(old, true);
    let set = async {
        while cluster.clients[next - 1].set_pool("m", &json!({"concurrent": 2})).await.is_err() {
            tokio::time::sleep(std::time::Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(PATIENCE, set).await.expect("the others find a leader");
    assert_eq!(read(&cluster, old, "").await, None);
    assert_eq!(read(&cluster, old, "?stale=true").await, Some(1));
    assert_eq!(read(&cluster, next, "").await, Some(2));
    cluster.isolate(old, false);
    let seen = async {
        loop {
            match read(&cluster, old, "").await {
                Some(limit) => return limit,
                None => tokio::time::sleep(std::time::Duration::from_millis(20)).await,
            }
        }
    };
    assert_eq!(tokio::time::timeout(PATIENCE, seen).await.expect("it hears of the new leader"), 2);
}

/// It would serve until the group hears of it.
#[tokio::test]
async fn a_member_with_an_empty_disk_does_not_start() {
    let mut cluster = three().await;
    let victim = cluster.leader().await.unwrap() % 3;
    let node = &mut cluster.nodes[victim];
    node.kill9().await.unwrap();
    std::fs::remove_dir_all(node.data_dir()).unwrap();
    let refused = node.restart().await.unwrap_err().to_string();
    assert!(refused.contains("exit status: 2"), "{refused}");
    assert!(node.log().contains("lost its data: remove it, add a new id"), "{}", node.log());
}

/// Found with `replace` before `lost-disk`: the first of the first members asked the others in order, waited for one that was
/// gone for good, and served without a group meanwhile.
#[tokio::test]
async fn who_lost_its_data_hears_so_from_whoever_is_there() {
    let mut cluster = three().await;
    cluster.nodes[1].kill9().await.unwrap();
    let node = &mut cluster.nodes[0];
    node.kill9().await.unwrap();
    std::fs::remove_dir_all(node.data_dir()).unwrap();
    let refused = node.restart().await.unwrap_err().to_string();
    assert!(refused.contains("exit status: 2"), "{refused}");
}

#[tokio::test]
async fn what_was_set_at_one_node_is_read_at_once_at_every_other() {
    let cluster = three().await;
    for value in 2..20 {
        let writer = value as usize % 3;
        cluster.clients[writer].set_pool("m", &json!({"concurrent": value})).await.unwrap();
        for reader in 1..=3 {
            assert_eq!(read(&cluster, reader, "").await, Some(value), "written at {}, read at {reader}", writer + 1);
        }
    }
}

#[tokio::test]
async fn two_nodes_that_change_different_limits_of_a_pool_at_once_lose_neither() {
    let cluster = three().await;
    for value in 1..=10_u64 {
        let (one, other) = (json!({"concurrent": value}), json!({"rps": 100 + value}));
        let (one, other) =
            tokio::join!(cluster.clients[0].set_pool("m", &one), cluster.clients[1].set_pool("m", &other));
        one.unwrap();
        other.unwrap();
        let (_, pool) = cluster.clients[2].admin(Method::GET, "/pools/m", None).await.unwrap();
        assert_eq!((&pool["limits"]["concurrent"], &pool["limits"]["rps"]), (&json!(value), &json!(100 + value)));
    }
}

#[tokio::test]
async fn of_two_changes_for_the_same_version_one_is_refused() {
    let cluster = three().await;
    let (_, pool) = cluster.clients[0].admin(Method::GET, "/pools/m", None).await.unwrap();
    let change = |value: u64| json!({"concurrent": value, "version": pool["version"]});
    let (one, other) = (change(7), change(8));
    let put = |node: usize, body| cluster.clients[node].admin(Method::PUT, "/pools/m", Some(body));
    let (one, other) = tokio::join!(put(0, &one), put(1, &other));
    let (one, other) = (one.unwrap(), other.unwrap());
    let mut statuses = [one.0, other.0];
    statuses.sort_unstable();
    assert_eq!(statuses, [200, 412]);
    let won = if one.0 == 200 { 7 } else { 8 };
    assert_eq!(read(&cluster, 3, "").await, Some(won));
}
