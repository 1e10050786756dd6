//! Running, queued and recently rejected requests by API key, for one node or the whole cluster.

use crate::peers::{self, PeerCall};
use engine::App;
use futures_util::future::BoxFuture;
use ledger::model::{Scope, ScopeKind};
use raft::Leader;
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::time::Duration;

/// The maximum time that another node can take to report its activity. The exchange adds the measured round trip.
const PEER_TIMEOUT: Duration = Duration::from_millis(500);
/// The maximum number of rows in each list.
const ROWS_MAX: usize = 20;
/// The period for which rejections are reported: the last five minutes.
const RECENT_WINDOW_US: u64 = 300_000_000;

/// The API keys with the most running, queued and rejected requests, each list in descending order.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Activity {
    running: Vec<RunningRow>,
    waiting: Vec<QueuedRow>,
    refused: Vec<RejectedRow>,
    /// The nodes that were queried and did not respond.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    silent_nodes: Vec<u64>,
}

/// An API key and the model that it calls.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Caller {
    model: String,
    key_id: String,
    key: Option<String>,
}

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
struct RunningRow {
    #[serde(flatten)]
    caller: Caller,
    running: u64,
}

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
struct QueuedRow {
    #[serde(flatten)]
    caller: Caller,
    waiting: u64,
    /// The time that the oldest queued request has waited.
    longest_us: u64,
}

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
struct RejectedRow {
    key: Option<String>,
    client: Option<std::net::IpAddr>,
    reason: String,
    refused: u64,
}

/// Returns this node's activity.
pub(crate) async fn collect_local(app: &App) -> Activity {
    let mut running = app.running.busiest();
    let mut waiting = app.admission.waiting_keys();
    running.truncate(ROWS_MAX);
    waiting.truncate(ROWS_MAX);
    let scope = |id: [u8; 16]| Scope { kind: ScopeKind::Key, id };
    let ids = running.iter().map(|(_, id, _)| *id).chain(waiting.iter().map(|one| one.key));
    let names = app.identity.names(&ids.map(scope).collect::<Vec<_>>()).await;
    let caller = |model: &str, id| Caller {
        model: model.to_owned(),
        key_id: hex::encode(id),
        key: names.get(&scope(id)).cloned(),
    };
    let running = running.iter().map(|(model, id, calls)| RunningRow { caller: caller(model, *id), running: *calls });
    let waiting = waiting.iter().map(|one| QueuedRow {
        caller: caller(&one.pool, one.key),
        waiting: one.requests,
        longest_us: one.longest_us,
    });
    let refused = app.refused.groups_since(base::clock::wall_us().saturating_sub(RECENT_WINDOW_US));
    let refused = refused.iter().take(ROWS_MAX).map(|(count, refused)| RejectedRow {
        key: refused.key.as_ref().map(|(_, name)| name.to_string()),
        client: refused.client,
        reason: refused.reason.to_owned(),
        refused: *count,
    });
    Activity {
        running: running.collect(),
        waiting: waiting.collect(),
        refused: refused.collect(),
        silent_nodes: Vec::new(),
    }
}

/// Returns the combined activity of all nodes.
pub(crate) fn collect_cluster<'a>(app: &'a App, leader: &'a Leader) -> BoxFuture<'a, Activity> {
    Box::pin(async move {
        let (mut all, others) =
            tokio::join!(collect_local(app), peers::query_all::<Activity>(leader, PeerCall::Activity, PEER_TIMEOUT));
        for (node, said) in others {
            match said {
                Some(said) => all.add(said),
                None => all.silent_nodes.push(node),
            }
        }
        all.keep_largest();
        all
    })
}

impl Activity {
    fn add(&mut self, other: Self) {
        let is_same = |one: &Caller, other: &Caller| one.model == other.model && one.key_id == other.key_id;
        for more in other.running {
            match self.running.iter_mut().find(|known| is_same(&known.caller, &more.caller)) {
                Some(known) => known.running += more.running,
                None => self.running.push(more),
            }
        }
        for more in other.waiting {
            match self.waiting.iter_mut().find(|known| is_same(&known.caller, &more.caller)) {
                Some(known) => {
                    known.waiting += more.waiting;
                    known.longest_us = known.longest_us.max(more.longest_us);
                }
                None => self.waiting.push(more),
            }
        }
        for more in other.refused {
            // A client without an API key is identified only by its address.
            let is_same = |known: &&mut RejectedRow| {
                known.key == more.key
                    && known.reason == more.reason
                    && (more.key.is_some() || known.client == more.client)
            };
            match self.refused.iter_mut().find(is_same) {
                Some(known) => known.refused += more.refused,
                None => self.refused.push(more),
            }
        }
    }

    fn keep_largest(&mut self) {
        self.running.sort_by_key(|one| Reverse(one.running));
        self.waiting.sort_by_key(|one| Reverse(one.waiting));
        self.refused.sort_by_key(|one| Reverse(one.refused));
        self.running.truncate(ROWS_MAX);
        self.waiting.truncate(ROWS_MAX);
        self.refused.truncate(ROWS_MAX);
    }
}
