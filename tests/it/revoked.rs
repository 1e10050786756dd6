//! Tests that revoked keys are rejected.
//!
//! Every connected node rejects the key immediately, whatever the state of the stores. A partitioned node cannot learn
//! of the revocation, so it rejects the key when its lease expires.

use crate::rig::{GATEWAYD, TEST_TIMEOUT, TimerLagMonitor, report, wait_until};
use crate::stores::{Stores, new_key, send_chat, unknown_key_clients, wait_for_mode};
use reqwest::Method;
use serde_json::json;
use std::time::Duration;
use support::{ClusterBuilder, clock};

/// The time after a revocation beyond which every node must reject requests with the key.
const REVOKED_MAX: Duration = Duration::from_millis(100);
/// The duration of a lease, measured from the last message that renewed it.
const LEASE: Duration = Duration::from_millis(2_500);

#[tokio::test]
async fn a_key_is_revoked_with_every_store_down() {
    let mut stores = Stores::start();
    let app = stores.app().start().await.unwrap();
    let client = new_key(&app, "gone").await;
    assert_eq!(send_chat(&client).await.status, 200);
    stores.kill();
    // The first lookup detects that the stores are down.
    let stranger = &unknown_key_clients(&app.client, 1)[0];
    assert_eq!(send_chat(stranger).await.status, 503);
    let (status, body) = app.client.admin(Method::DELETE, "/keys/gone", None).await.unwrap();
    assert_eq!(status, 200, "{body}");
    assert_eq!(send_chat(&client).await.status, 401);
    stores.postgres.restart().unwrap();
    wait_until(async || {
        stores.postgres.sql("gateway", "SELECT count(*) FROM api_keys WHERE revoked_at IS NOT NULL").unwrap() == "1"
    })
    .await;
    assert_eq!(send_chat(&client).await.status, 401);
}

#[tokio::test]
async fn a_key_revoked_on_one_node_is_rejected_on_all_with_every_store_down() {
    let mut stores = Stores::start();
    let cluster = ClusterBuilder::new(GATEWAYD, 3).pool("m", |pool| pool);
    let cluster = cluster.set("identity.database_url", stores.postgres.url("gateway"));
    let cluster = cluster.set("identity.redis_url", stores.redis.url()).start().await.unwrap();
    let key = cluster.clients[0].create_key(&json!({ "name": "gone" })).await.unwrap();
    let clients: Vec<_> = cluster.clients.iter().map(|client| client.with_key(&key)).collect();
    for client in clients.iter().chain(&cluster.clients) {
        assert_eq!(send_chat(client).await.status, 200);
    }
    stores.kill();
    wait_for_mode(&cluster.clients[1], "identity_fail_closed", 1.0).await;
    let (status, body) = clients[1].admin(Method::DELETE, "/keys/gone", None).await.unwrap();
    assert_eq!(status, 200, "{body}");
    let load = TimerLagMonitor::start();
    let started_us = clock::boot_us();
    let served = clients.iter().map(|client| async move {
        let mut last = Duration::ZERO;
        loop {
            let sent = clock::elapsed_since(started_us);
            if send_chat(client).await.status == 401 {
                return last;
            }
            assert!(sent < TEST_TIMEOUT, "a revoked key is still served");
            last = sent;
        }
    });
    let last = futures_util::future::join_all(served).await.into_iter().max().unwrap();
    report(&format!(
        "the last request with a revoked key that some node served was sent {last:?} after the revocation"
    ));
    assert!(last < REVOKED_MAX + load.max_lag(), "{last:?}, timers {:?} late", load.max_lag());
    for client in &cluster.clients {
        assert_eq!(send_chat(client).await.status, 200, "the other key still works");
    }
}

#[tokio::test]
async fn a_partitioned_node_rejects_a_revoked_key_after_its_lease_even_without_limits() {
    let cluster = ClusterBuilder::new(GATEWAYD, 3).pool("m", |pool| pool);
    let cluster = cluster.set("cluster.degraded_after_ms", 300).start().await.unwrap();
    let cut = cluster.leader().await.unwrap() % 3;
    let key = cluster.clients[cut].create_key(&json!({ "name": "gone" })).await.unwrap();
    let client = cluster.clients[cut].with_key(&key);
    assert_eq!(send_chat(&client).await.status, 200);
    let load = TimerLagMonitor::start();
    let started_us = clock::boot_us();
    cluster.isolate(cut + 1, true);
    let (status, body) = cluster.clients[(cut + 1) % 3].admin(Method::DELETE, "/keys/gone", None).await.unwrap();
    assert_eq!(status, 200, "{body}");
    let mut last = Duration::ZERO;
    let rejected = loop {
        let sent = clock::elapsed_since(started_us);
        let reply = send_chat(&client).await;
        if reply.status != 200 {
            break reply;
        }
        last = sent;
    };
    report(&format!("the cut-off node served the revoked key for {last:?}, its lease is {LEASE:?}"));
    assert!(last < LEASE + load.max_lag(), "{last:?}, timers {:?} late", load.max_lag());
    assert_eq!((rejected.status, rejected.header("x-tokligence-degraded")), (503, "scheduling_fail_closed"));
    assert_eq!(send_chat(&cluster.clients[cut]).await.status, 503, "who can tell which keys are good");
    // The other nodes keep serving. They also reject a request if the leader's decision takes longer than the 300 ms,
    // which can happen on a busy machine.
    wait_until(async || send_chat(&cluster.clients[(cut + 1) % 3]).await.status == 200).await;
    cluster.isolate(cut + 1, false);
    // The node admits requests again only after it has learned which keys were revoked during the partition.
    wait_until(async || send_chat(&cluster.clients[cut]).await.status == 200).await;
    let back_us = clock::boot_us();
    while send_chat(&client).await.status != 401 {
        assert!(clock::elapsed_since(back_us) < REVOKED_MAX + load.max_lag(), "a revoked key is served again");
    }
}

#[tokio::test]
async fn a_removed_member_rejects_the_keys_it_revoked() {
    let mut stores = Stores::start();
    let cluster = ClusterBuilder::new(GATEWAYD, 3).pool("m", |pool| pool);
    let cluster = cluster.set("identity.database_url", stores.postgres.url("gateway")).start().await.unwrap();
    let out = cluster.leader().await.unwrap() % 3;
    let key = cluster.clients[out].create_key(&json!({ "name": "gone" })).await.unwrap();
    let client = cluster.clients[out].with_key(&key);
    assert_eq!(send_chat(&client).await.status, 200);
    stores.kill();
    wait_for_mode(&cluster.clients[out], "identity_fail_closed", 1.0).await;
    let member = format!("/cluster/members/{}", out + 1);
    let (status, body) = cluster.clients[(out + 1) % 3].admin(Method::DELETE, &member, None).await.unwrap();
    assert_eq!(status, 200, "{body}");
    // The other nodes revoke the key, and the removed node no longer receives their updates.
    let (status, body) = cluster.clients[out].admin(Method::DELETE, "/keys/gone", None).await.unwrap();
    assert_eq!(status, 200, "{body}");
    assert_eq!(send_chat(&client).await.status, 401);
}
