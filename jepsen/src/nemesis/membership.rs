//! Nemeses that change the cluster under load as an operator would, by transferring leadership and replacing members.

use super::{Injection, Nemesis, Requirement, RunProperties};
use crate::db::Node;
use crate::history::{MEMBER as MEMBER_NAME, REPLACE as REPLACE_NAME};
use anyhow::{Context, ensure};
use reqwest::Method;
use rustix::process::Signal;
use serde_json::{Value, json};
use std::time::Duration;

/// The number of retry rounds, which limits how long a member may take to catch up and be promoted.
const ATTEMPTS_MAX: u32 = 40;
/// The shutdown timeout, which covers draining and shipping usage records.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(30);
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// The nemesis that transfers leadership to another node.
pub(super) const TRANSFER: Nemesis = Nemesis {
    name: "transfer",
    about: "another voter is made leader",
    cannot: needs_three_nodes,
    needs: Requirement::Nothing,
    strike: |case, _| {
        Box::pin(async move {
            let old = case.scene.db.leader().await.context("no leader is known")?;
            send_admin(case, old, Method::POST, "/cluster/leader", Some(&json!({}))).await?;
            let new = case.scene.db.leader().await.context("no leader is known")?;
            ensure!(new != old, "node {old} still leads");
            case.record_effect(&[old, new], format!("node {new} leads instead of {old}"));
            Ok(())
        })
    },
};

/// The nemesis that permanently removes a member and adds a new member in its place.
pub(super) const MEMBER: Nemesis = Nemesis {
    name: MEMBER_NAME,
    about: "a member is taken out, ends in good order, and comes back as a new one, with another id and an empty disk",
    cannot: needs_three_nodes,
    needs: Requirement::Nothing,
    strike: |case, chance| {
        Box::pin(async move {
            let victim = case.claim_victim(chance)?;
            remove_member(case, &victim).await?;
            case.record_effect(&[victim.id], format!("member {} taken out", victim.member()));
            tokio::time::sleep(chance.millis(0, 3_000)).await;
            victim.signal(Signal::TERM).await?;
            victim.wait_exit(SHUTDOWN_TIMEOUT).await.context("it did not drain")?;
            victim.lose_data()?;
            // The member was not drained first, so it still owns its shares of the pools.
            fence(case, victim.member()).await?;
            add_voter(case, &victim).await
        })
    },
};

/// The nemesis that permanently destroys a node's disk and replaces the node.
pub(super) const REPLACE: Nemesis = Nemesis {
    name: REPLACE_NAME,
    about: "a node's disk is lost for good; the node is taken out, and one with a new id and an empty disk comes in",
    cannot: needs_three_nodes,
    needs: Requirement::Nothing,
    strike: |case, chance| {
        Box::pin(async move {
            let victim = case.claim_victim(chance)?;
            victim.kill().await?;
            victim.lose_data()?;
            case.record_effect(&[victim.id], format!("the disk of member {} is gone", victim.member()));
            fence(case, victim.member()).await?;
            remove_member(case, &victim).await?;
            add_voter(case, &victim).await
        })
    },
};

/// Releases the capacity of a member that is permanently gone. Otherwise, its shares of the pools would never be
/// returned.
pub(super) async fn fence(case: &Injection<'_>, member: u64) -> anyhow::Result<()> {
    send_with_retry(case, Method::POST, &format!("/cluster/members/{member}/fence"), Some(&json!({}))).await
}

/// Removes a member from the cluster.
pub(super) async fn remove_member(case: &Injection<'_>, node: &Node) -> anyhow::Result<()> {
    send_with_retry(case, Method::DELETE, &format!("/cluster/members/{}", node.member()), None).await
}

/// Starts a node as a new member and promotes it to a voter.
pub(super) async fn add_voter(case: &Injection<'_>, node: &Node) -> anyhow::Result<()> {
    add_learner(case, node).await?;
    promote(case, node).await
}

/// Starts a node as a new learner. The node gets a new member ID, because IDs are never reused.
pub(super) async fn add_learner(case: &Injection<'_>, node: &Node) -> anyhow::Result<()> {
    let id = node.member() + case.scene.db.nodes.len() as u64;
    case.scene.db.fabric.issue_certificate(id)?;
    node.become_member(id)?;
    node.spawn().await?;
    let member = json!({"id": id, "addr": node.peer().to_string()});
    send_with_retry(case, Method::POST, "/cluster/members", Some(&member)).await?;
    node.wait_ready().await
}

/// Promotes a learner to a voter.
pub(super) async fn promote(case: &Injection<'_>, node: &Node) -> anyhow::Result<()> {
    send_with_retry(case, Method::POST, &format!("/cluster/members/{}/promote", node.member()), None).await
}

/// Returns a reason to skip the nemesis if the cluster has no other voter.
pub(super) fn needs_three_nodes(ground: &RunProperties) -> Option<String> {
    (ground.nodes < 3).then(|| "needs another voter".to_owned())
}

async fn send_admin(
    case: &Injection<'_>,
    node: u64,
    method: Method,
    path: &str,
    body: Option<&Value>,
) -> anyhow::Result<()> {
    let node = case.scene.db.node(node)?;
    let (status, reply) = case.scene.db.admin().request(node, method, path, body).await?;
    ensure!(status == 200, "{path}: {status} {reply}");
    Ok(())
}

/// Retries an admin request on all nodes until it succeeds or the attempts run out. Retries are needed because the
/// leader can change.
pub(super) async fn send_with_retry(
    case: &Injection<'_>,
    method: Method,
    path: &str,
    body: Option<&Value>,
) -> anyhow::Result<()> {
    let mut last = Ok(());
    for _ in 0..ATTEMPTS_MAX {
        for node in 1..=case.scene.db.nodes.len() as u64 {
            last = send_admin(case, node, method.clone(), path, body).await;
            if last.is_ok() {
                return Ok(());
            }
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
    last
}
