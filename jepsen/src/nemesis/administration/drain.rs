//! A nemesis that drains a node for maintenance and then returns it to service.

use super::super::membership::{needs_three_nodes, send_with_retry};
use super::super::{Injection, Nemesis, Requirement};
use super::{shut_down, wait_for_member, wait_for_readiness};
use crate::db::Node;
use crate::rng::Rng;
use anyhow::Context;
use reqwest::Method;
use serde_json::{Value, json};

/// The nemesis that drains a node, sometimes restarts it, and returns it to service.
pub(in crate::nemesis) const DRAIN: Nemesis = Nemesis {
    name: "drain",
    about: "a node is drained, restarted every other time, and takes part again",
    cannot: needs_three_nodes,
    needs: Requirement::Nothing,
    strike: |case, chance| {
        Box::pin(async move {
            let victim = case.claim_victim(chance)?;
            let worked = match drain(case, &victim).await {
                Ok(()) => simulate_maintenance(case, chance, &victim).await,
                failed => failed,
            };
            // End the drain regardless of the outcome.
            send_with_retry(case, Method::DELETE, &path(&victim), None).await?;
            worked.and(wait_for_readiness(case, &victim, true).await)
        })
    },
};

fn path(node: &Node) -> String {
    format!("/cluster/members/{}/drain", node.member())
}

/// Drains a node. Once the node reports that it is not ready, clients use other nodes until the node is released.
pub(super) async fn drain(case: &Injection<'_>, node: &Node) -> anyhow::Result<()> {
    send_with_retry(case, Method::PUT, &path(node), Some(&json!({}))).await?;
    wait_for_readiness(case, node, false).await?;
    node.divert_clients();
    wait_until_drained(case, node).await
}

/// Waits until a node has released all its capacity and is not the leader.
async fn wait_until_drained(case: &Injection<'_>, node: &Node) -> anyhow::Result<()> {
    let id = node.member();
    let is_drained = |member: &Value, status: &Value| status["leader_id"] != id && member["part"] == "drained";
    wait_for_member(case, id, is_drained).await.context("it is to be drained")
}

async fn simulate_maintenance(case: &Injection<'_>, chance: &mut Rng, node: &Node) -> anyhow::Result<()> {
    case.record_effect(&[node.id], format!("member {} is drained", node.member()));
    tokio::time::sleep(chance.millis(0, 2_000)).await;
    if chance.one_in(2) {
        shut_down(node).await?;
        node.start().await?;
        wait_until_drained(case, node).await.context("after its restart")?;
        if case.scene.db.admin().is_ready(node).await {
            case.record_violation(format!("node {} is drained, and ready after its restart", node.id));
        }
    }
    Ok(())
}
