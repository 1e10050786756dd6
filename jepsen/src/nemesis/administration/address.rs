//! A nemesis that restarts a node with its data at a new address, and then registers that address with the cluster.

use super::super::membership::send_with_retry;
use super::super::{Nemesis, Requirement, RunProperties};
use super::{shut_down, wait_for_member};
use crate::fabric;
use reqwest::Method;
use serde_json::json;

/// The nemesis that moves a node's peer listener to another port.
pub(in crate::nemesis) const MOVE: Nemesis = Nemesis {
    name: "move",
    about: "a node ends, starts with its data at another address for peers, and the group is told",
    cannot: |ground: &RunProperties| match (ground.nodes, fabric::is_inside()) {
        (1, _) => Some("nobody looks for a node that is alone".to_owned()),
        (_, true) => None,
        (_, false) => Some("proxies know one address of each node".to_owned()),
    },
    needs: Requirement::Nothing,
    strike: |case, chance| {
        Box::pin(async move {
            let victim = case.claim_victim(chance)?;
            shut_down(&victim).await?;
            victim.change_address()?;
            victim.spawn().await?;
            let id = victim.member();
            let addr = victim.peer().to_string();
            send_with_retry(case, Method::POST, "/cluster/members", Some(&json!({"id": id, "addr": addr}))).await?;
            victim.wait_ready().await?;
            wait_for_member(case, id, |member, _| member["addr"] == addr).await?;
            case.record_effect(&[victim.id], format!("member {id} is at {addr}"));
            Ok(())
        })
    },
};
