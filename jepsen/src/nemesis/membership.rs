//! Nemeses that change the cluster under load as an operator would, by transferring leadership and replacing members.

use super::{Case, Ground, Needs, Nemesis};
use crate::db::Node;
use crate::history::{MEMBER as MEMBER_NAME, REPLACE as REPLACE_NAME};
use anyhow::{Context, ensure};
use reqwest::Method;
use rustix::process::Signal;
use serde_json::{Value, json};
use std::time::Duration;

/// The number of retry rounds, which limits how long a member may take to catch up and be promoted.
const TRIES: u32 = 40;
/// The shutdown timeout, which covers draining and shipping usage records.
const DRAINED_WITHIN: Duration = Duration::from_secs(30);
const AGAIN: Duration = Duration::from_millis(500);

/// The nemesis that transfers leadership to another node.
pub(super) const TRANSFER: Nemesis = Nemesis {
    name: "transfer",
    about: "another voter is made leader",
    cannot: needs_three,
    needs: Needs::Nothing,
    strike: |case, _| {
        Box::pin(async move {
            let old = case.scene.db.leader().await.context("no leader is known")?;
            ask(case, old, Method::POST, "/cluster/leader", Some(&json!({}))).await?;
            let new = case.scene.db.leader().await.context("no leader is known")?;
            ensure!(new != old, "node {old} still leads");
            case.struck(&[old, new], format!("node {new} leads instead of {old}"));
            Ok(())
        })
    },
};

/// The nemesis that permanently removes a member and adds a new member in its place.
pub(super) const MEMBER: Nemesis = Nemesis {
    name: MEMBER_NAME,
    about: "a member is taken out, ends in good order, and comes back as a new one, with another id and an empty disk",
    cannot: needs_three,
    needs: Needs::Nothing,
    strike: |case, chance| {
        Box::pin(async move {
            let victim = case.victim(chance)?;
            take_out(case, &victim).await?;
            case.struck(&[victim.id], format!("member {} taken out", victim.member()));
            tokio::time::sleep(chance.millis(0, 3_000)).await;
            victim.signal(Signal::TERM).await?;
            victim.wait_exit(DRAINED_WITHIN).await.context("it did not drain")?;
            victim.lose_data()?;
            // The member was not drained first, so it still owns its shares of the pools.
            fence(case, victim.member()).await?;
            take_in(case, &victim).await
        })
    },
};

/// The nemesis that permanently destroys a node's disk and replaces the node.
pub(super) const REPLACE: Nemesis = Nemesis {
    name: REPLACE_NAME,
    about: "a node's disk is lost for good; the node is taken out, and one with a new id and an empty disk comes in",
    cannot: needs_three,
    needs: Needs::Nothing,
    strike: |case, chance| {
        Box::pin(async move {
            let victim = case.victim(chance)?;
            victim.kill().await?;
            victim.lose_data()?;
            case.struck(&[victim.id], format!("the disk of member {} is gone", victim.member()));
            fence(case, victim.member()).await?;
            take_out(case, &victim).await?;
            take_in(case, &victim).await
        })
    },
};

/// Releases the capacity of a member that is permanently gone. Otherwise, its shares of the pools would never be
/// returned.
pub(super) async fn fence(case: &Case<'_>, member: u64) -> anyhow::Result<()> {
    again(case, Method::POST, &format!("/cluster/members/{member}/fence"), Some(&json!({}))).await
}

/// Removes a member from the cluster.
pub(super) async fn take_out(case: &Case<'_>, node: &Node) -> anyhow::Result<()> {
    again(case, Method::DELETE, &format!("/cluster/members/{}", node.member()), None).await
}

/// Starts a node as a new member and promotes it to a voter.
pub(super) async fn take_in(case: &Case<'_>, node: &Node) -> anyhow::Result<()> {
    learn(case, node).await?;
    promote(case, node).await
}

/// Starts a node as a new learner. The node gets a new member ID, because IDs are never reused.
pub(super) async fn learn(case: &Case<'_>, node: &Node) -> anyhow::Result<()> {
    let id = node.member() + case.scene.db.nodes.len() as u64;
    case.scene.db.fabric.certify(id)?;
    node.become_member(id)?;
    node.begin().await?;
    let member = json!({"id": id, "addr": node.peer().to_string()});
    again(case, Method::POST, "/cluster/members", Some(&member)).await?;
    node.ready().await
}

/// Promotes a learner to a voter.
pub(super) async fn promote(case: &Case<'_>, node: &Node) -> anyhow::Result<()> {
    again(case, Method::POST, &format!("/cluster/members/{}/promote", node.member()), None).await
}

/// Returns a reason to skip the nemesis if the cluster has no other voter.
pub(super) fn needs_three(ground: &Ground) -> Option<String> {
    (ground.nodes < 3).then(|| "needs another voter".to_owned())
}

async fn ask(case: &Case<'_>, node: u64, method: Method, path: &str, body: Option<&Value>) -> anyhow::Result<()> {
    let node = case.scene.db.node(node)?;
    let (status, reply) = case.scene.db.admin().ask(node, method, path, body).await?;
    ensure!(status == 200, "{path}: {status} {reply}");
    Ok(())
}

/// Retries an admin request on all nodes until it succeeds or the attempts run out. Retries are needed because the
/// leader can change.
pub(super) async fn again(case: &Case<'_>, method: Method, path: &str, body: Option<&Value>) -> anyhow::Result<()> {
    let mut last = Ok(());
    for _ in 0..TRIES {
        for node in 1..=case.scene.db.nodes.len() as u64 {
            last = ask(case, node, method.clone(), path, body).await;
            if last.is_ok() {
                return Ok(());
            }
        }
        tokio::time::sleep(AGAIN).await;
    }
    last
}
