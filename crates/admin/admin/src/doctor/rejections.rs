//! Recently rejected requests. Each node keeps its own rejections in memory.

use crate::doctor::findings::scope_argument;
use crate::peers::{self, PeerCall};
use engine::App;
use engine::rejected_requests::RejectedRequest;
use futures_util::future::BoxFuture;
use ledger::model::Scope;
use raft::Leader;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::time::Duration;
use store::format::rfc3339;

/// The maximum time that another node can take to respond. The exchange adds the measured round trip.
const PEER_TIMEOUT: Duration = Duration::from_secs(1);

/// A filter for rejected requests. A field that is `None` matches every request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RejectionFilter {
    pub(crate) id: Option<String>,
    /// The API key's name, or whichever identifier the caller gave for the key.
    pub(crate) key: Option<String>,
    /// The API key's ID, if known.
    pub(crate) key_id: Option<[u8; 16]>,
    pub(crate) reason: Option<String>,
    pub(crate) most: usize,
}

impl RejectionFilter {
    fn matches(&self, refused: &RejectedRequest) -> bool {
        let of_key =
            |key: &String| refused.key.as_ref().is_some_and(|(id, name)| Some(*id) == self.key_id || **name == **key);
        self.id.as_ref().is_none_or(|id| refused.id.to_string() == *id)
            && self.key.as_ref().is_none_or(of_key)
            && self.reason.as_ref().is_none_or(|reason| refused.reason == *reason)
    }
}

/// Returns this node's matching rejections, newest first.
pub(crate) async fn collect_local(app: &App, wanted: &RejectionFilter) -> Vec<Value> {
    let found = app.refused.latest(wanted.most, |refused| wanted.matches(refused));
    let scopes: BTreeSet<Scope> = found.iter().filter_map(|refused| refused.limit_of).collect();
    let names = app.identity.names(&scopes.into_iter().collect::<Vec<_>>()).await;
    let shown = found.iter().map(|refused| {
        let limit_of = refused.limit_of.map(|scope| scope_argument(scope, names.get(&scope)));
        json!({
            "at": rfc3339(refused.at_us), "id": refused.id.to_string(), "status": refused.status, "reason": refused.reason,
            "key_id": refused.key.as_ref().map(|(id, _)| hex::encode(id)), "key": refused.key.as_ref().map(|(_, name)| &**name),
            "client": refused.client, "model": refused.model.as_deref(), "limit_of": limit_of, "message": &*refused.message,
        })
    });
    shown.collect()
}

/// Returns the matching rejections of all nodes, newest first and each with its node ID. Also returns the nodes that
/// did not respond.
pub(crate) fn collect_cluster<'a>(
    app: &'a App,
    leader: &'a Leader,
    wanted: &'a RejectionFilter,
) -> BoxFuture<'a, (Vec<Value>, Vec<u64>)> {
    Box::pin(async move {
        let call = PeerCall::Rejections { filter_json: serde_json::to_string(wanted).unwrap_or_default() };
        let own = (leader.group().identity().node_id, Some(collect_local(app, wanted).await));
        let mut all = Vec::new();
        let mut silent = Vec::new();
        for (node, refusals) in
            peers::query_all::<Vec<Value>>(leader, call, PEER_TIMEOUT).await.into_iter().chain([own])
        {
            let Some(refusals) = refusals else {
                silent.push(node);
                continue;
            };
            all.extend(refusals.into_iter().map(|mut one| {
                one["node"] = node.into();
                one
            }));
        }
        all.sort_by(|a, b| b["at"].as_str().cmp(&a["at"].as_str()));
        all.truncate(wanted.most);
        (all, silent)
    })
}
