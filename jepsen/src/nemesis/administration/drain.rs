//! A nemesis that drains a node for maintenance and then returns it to service.

use super::super::membership::{again, needs_three};
use super::super::{Case, Needs, Nemesis};
use super::{end, until_member, until_ready};
use crate::db::Node;
use crate::rng::Chance;
use anyhow::Context;
use reqwest::Method;
use serde_json::{Value, json};

/// The nemesis that drains a node, sometimes restarts it, and returns it to service.
pub(in crate::nemesis) const DRAIN: Nemesis = Nemesis {
    name: "drain",
    about: "a node is drained, restarted every other time, and takes part again",
    cannot: needs_three,
    needs: Needs::Nothing,
    strike: |case, chance| {
        Box::pin(async move {
            let victim = case.victim(chance)?;
            let worked = match drain(case, &victim).await {
                Ok(()) => work_on(case, chance, &victim).await,
                failed => failed,
            };
            // End the drain regardless of the outcome.
            again(case, Method::DELETE, &path(&victim), None).await?;
            worked.and(until_ready(case, &victim, true).await)
        })
    },
};

fn path(node: &Node) -> String {
    format!("/cluster/members/{}/drain", node.member())
}

/// Drains a node. Once the node reports that it is not ready, clients use other nodes until the node is released.
pub(super) async fn drain(case: &Case<'_>, node: &Node) -> anyhow::Result<()> {
    again(case, Method::PUT, &path(node), Some(&json!({}))).await?;
    until_ready(case, node, false).await?;
    node.avoid();
    drained(case, node).await
}

/// Waits until a node has released all its capacity and is not the leader.
async fn drained(case: &Case<'_>, node: &Node) -> anyhow::Result<()> {
    let id = node.member();
    let is_drained = |member: &Value, status: &Value| status["leader_id"] != id && member["part"] == "drained";
    until_member(case, id, is_drained).await.context("it is to be drained")
}

async fn work_on(case: &Case<'_>, chance: &mut Chance, node: &Node) -> anyhow::Result<()> {
    case.struck(&[node.id], format!("member {} is drained", node.member()));
    tokio::time::sleep(chance.millis(0, 2_000)).await;
    if chance.one_in(2) {
        end(node).await?;
        node.start().await?;
        drained(case, node).await.context("after its restart")?;
        if case.scene.db.admin().is_ready(node).await {
            case.broken(format!("node {} is drained, and ready after its restart", node.id));
        }
    }
    Ok(())
}
