//! Requests that were refused lately, as every node remembers its own.

use crate::findings::named;
use crate::peers;
use engine::App;
use engine::refused_requests::RefusedRequest;
use futures_util::future::BoxFuture;
use ledger::model::Scope;
use raft::Leader;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::time::Duration;
use store::written::moment;

/// What nodes ask each other for; behind it stands which ones are wanted.
pub(crate) const ASKED: &str = "refusals/";
/// The maximum time that another node can take to respond. The exchange adds the measured round trip.
const ANSWER_WITHIN: Duration = Duration::from_secs(1);

/// Which ones are wanted; what is none leaves it open.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Wanted {
    pub(crate) id: Option<String>,
    /// The key's name, or whatever it was called by.
    pub(crate) key: Option<String>,
    /// Its id, as far as that is known.
    pub(crate) key_id: Option<[u8; 16]>,
    pub(crate) reason: Option<String>,
    pub(crate) most: usize,
}

impl Wanted {
    fn is(&self, refused: &RefusedRequest) -> bool {
        let of_key =
            |key: &String| refused.key.as_ref().is_some_and(|(id, name)| Some(*id) == self.key_id || **name == **key);
        self.id.as_ref().is_none_or(|id| refused.id.to_string() == *id)
            && self.key.as_ref().is_none_or(of_key)
            && self.reason.as_ref().is_none_or(|reason| refused.reason == *reason)
    }
}

/// Those of this node, the latest first.
pub(crate) async fn here(app: &App, wanted: &Wanted) -> Vec<Value> {
    let found = app.refused.latest(wanted.most, |refused| wanted.is(refused));
    let scopes: BTreeSet<Scope> = found.iter().filter_map(|refused| refused.limit_of).collect();
    let names = app.identity.names(&scopes.into_iter().collect::<Vec<_>>()).await;
    let shown = found.iter().map(|refused| {
        let limit_of = refused.limit_of.map(|scope| named(scope, names.get(&scope)));
        json!({
            "at": moment(refused.at_us), "id": refused.id.to_string(), "status": refused.status, "reason": refused.reason,
            "key_id": refused.key.as_ref().map(|(id, _)| hex::encode(id)), "key": refused.key.as_ref().map(|(_, name)| &**name),
            "client": refused.client, "model": refused.model.as_deref(), "limit_of": limit_of, "message": &*refused.message,
        })
    });
    shown.collect()
}

/// Answers another node.
pub(crate) async fn answer(app: &App, name: &str) -> raft::SettingsMessage {
    let wanted = name.strip_prefix(ASKED).and_then(|wanted| serde_json::from_str(wanted).ok());
    match wanted {
        Some(wanted) => peers::answer(name, &here(app, &wanted).await),
        None => raft::SettingsMessage::default(),
    }
}

/// Those of all nodes, each with its node, the latest first; and the nodes that did not say.
pub(crate) fn everywhere<'a>(
    app: &'a App,
    leader: &'a Leader,
    wanted: &'a Wanted,
) -> BoxFuture<'a, (Vec<Value>, Vec<u64>)> {
    Box::pin(async move {
        let question = format!("{ASKED}{}", serde_json::to_string(wanted).unwrap_or_default());
        let own = (leader.group().identity().node_id, Some(here(app, wanted).await));
        let (mut all, mut silent) = (Vec::new(), Vec::new());
        for (node, refusals) in
            peers::ask::<Vec<Value>>(leader, &question, ANSWER_WITHIN).await.into_iter().chain([own])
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
