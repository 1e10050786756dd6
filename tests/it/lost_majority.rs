//! Tests a leader whose followers are all down. It remains the leader, but it cannot commit anything.

use crate::rig::{GATEWAYD, TEST_TIMEOUT, sized_body, wait_until};
use reqwest::Method;
use serde_json::json;
use support::{ClusterBuilder, Distance};

/// Sends each kind of request that changes the ledger to a leader without a majority, and then restores the majority.
async fn check_leader_without_a_majority(builder: ClusterBuilder) {
    let mut cluster = builder.pool("m", |pool| pool).set("prices.m.free", true).start().await.unwrap();
    let key = cluster.clients[0].create_key(&json!({"name": "agents", "session_budget_usd": 5})).await.unwrap();
    let leader = cluster.leader().await.unwrap();
    let client = cluster.clients[leader - 1].with_key(&key);
    let body = sized_body("m", "x", 60);
    assert_eq!(client.chat(&body).await.unwrap().status, 200);
    let followers: Vec<usize> = (1..=3).filter(|&node| node != leader).collect();
    for node in &followers {
        cluster.nodes[node - 1].kill9().await.unwrap();
    }

    let idempotent = async || client.chat_with(&body, &[("idempotency-key", "once")]).await.unwrap().status;
    let new_session = async || client.chat_with(&body, &[("x-tokligence-session", "run")]).await.unwrap().status;
    let undrain = async || client.admin(Method::DELETE, "/cluster/members/1/drain", None).await.unwrap().0;
    let requests = async { tokio::join!(idempotent(), new_session(), undrain()) };
    let statuses = tokio::time::timeout(TEST_TIMEOUT, requests).await.expect("every request gets a response");
    assert_eq!(statuses, (503, 503, 504));
    assert_eq!(cluster.upstream.stats().requests, 1);

    // The claim of the rejected request may be committed now. It must not block the retry.
    cluster.restart(followers[0]).await.unwrap();
    wait_until(async || idempotent().await == 200).await;
    assert_eq!(new_session().await, 200);
    assert_eq!(cluster.upstream.stats().requests, 3);
}

#[tokio::test]
async fn a_leader_without_a_majority_responds_to_every_request() {
    check_leader_without_a_majority(ClusterBuilder::new(GATEWAYD, 3)).await;
}

/// A distant leader keeps several log entries in flight, so its loop waits in a different place.
#[tokio::test]
#[ignore = "long"]
async fn a_distant_leader_without_a_majority_responds_to_every_request() {
    check_leader_without_a_majority(ClusterBuilder::new(GATEWAYD, 3).distance(Distance::ms(150))).await;
}
