//! A nemesis that restarts a node with its data at a new address, and then registers that address with the cluster.

use super::super::membership::again;
use super::super::{Ground, Needs, Nemesis};
use super::{end, until_member};
use crate::fabric;
use reqwest::Method;
use serde_json::json;

/// The nemesis that moves a node's peer listener to another port.
pub(in crate::nemesis) const MOVE: Nemesis = Nemesis {
    name: "move",
    about: "a node ends, starts with its data at another address for peers, and the group is told",
    cannot: |ground: &Ground| match (ground.nodes, fabric::is_inside()) {
        (1, _) => Some("nobody looks for a node that is alone".to_owned()),
        (_, true) => None,
        (_, false) => Some("proxies know one address of each node".to_owned()),
    },
    needs: Needs::Nothing,
    strike: |case, chance| {
        Box::pin(async move {
            let victim = case.victim(chance)?;
            end(&victim).await?;
            victim.change_address()?;
            victim.begin().await?;
            let id = victim.member();
            let addr = victim.peer().to_string();
            again(case, Method::POST, "/cluster/members", Some(&json!({"id": id, "addr": addr}))).await?;
            victim.ready().await?;
            until_member(case, id, |member, _| member["addr"] == addr).await?;
            case.struck(&[victim.id], format!("member {id} is at {addr}"));
            Ok(())
        })
    },
};
