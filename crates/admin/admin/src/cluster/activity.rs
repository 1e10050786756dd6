//! Running, queued and recently rejected requests by API key, for one node or the whole cluster.

use crate::peers::{self, ActivityCall};
use admin_api::diagnostics::activity::{Activity, QueueActivity, RejectionActivity, RunningActivity};
use engine::App;
use futures_util::future::BoxFuture;
use ledger::model::KeyId;
use raft::Leader;
use std::cmp::Reverse;
use std::time::Duration;

/// The maximum time that another node can take to report its activity. The measured network round-trip time to that
/// node is added.
const PEER_TIMEOUT: Duration = Duration::from_millis(500);
/// The maximum number of rows in each list of the activity report: running, queued and rejected requests.
const ROWS_MAX: usize = 20;
/// The period for which the activity report counts rejected requests, in microseconds (five minutes).
const RECENT_WINDOW_US: u64 = 300_000_000;

/// Returns the API keys with the most running, queued and recently rejected requests on this node.
pub(crate) async fn collect_local(app: &App) -> Activity {
    let mut running = app.activity.running_calls.counts_descending();
    let mut waiting = app.admission.waiting_keys();
    running.truncate(ROWS_MAX);
    waiting.truncate(ROWS_MAX);
    let scope = |id: KeyId| id.scope();
    let ids = running.iter().map(|(_, id, _)| *id).chain(waiting.iter().map(|queue| queue.key));
    let names = app.identity.names(&ids.map(scope).collect::<Vec<_>>()).await;
    let name = |id| names.get(&scope(id)).cloned();
    let running = running.iter().map(|(model, id, requests)| RunningActivity {
        model: model.to_string(),
        key_id: hex::encode(id),
        key: name(*id),
        running: *requests,
    });
    let waiting = waiting.iter().map(|queue| QueueActivity {
        model: queue.pool.to_string(),
        key_id: hex::encode(queue.key),
        key: name(queue.key),
        waiting: queue.requests,
        longest_us: queue.longest_us,
    });
    let rejected = app.activity.rejected_requests.groups_since(base::clock::wall_us().saturating_sub(RECENT_WINDOW_US));
    let rejected = rejected.iter().take(ROWS_MAX).map(|(count, rejected)| RejectionActivity {
        key: rejected.key.as_ref().map(|(_, name)| name.to_string()),
        client: rejected.client.map(|address| address.to_string()),
        reason: rejected.reason.to_owned(),
        refused: *count,
    });
    Activity {
        running: running.collect(),
        waiting: waiting.collect(),
        refused: rejected.collect(),
        silent_nodes: Vec::new(),
    }
}

/// Returns the combined activity of all nodes.
pub(crate) fn collect_cluster<'a>(app: &'a App, leader: &'a Leader) -> BoxFuture<'a, Activity> {
    Box::pin(async move {
        let (mut all, others) = tokio::join!(collect_local(app), peers::query_all(leader, ActivityCall, PEER_TIMEOUT));
        for (node, activity) in others {
            match activity {
                Some(activity) => merge_activity(&mut all, activity),
                None => all.silent_nodes.push(node),
            }
        }
        keep_busiest(&mut all);
        all
    })
}

fn merge_activity(total: &mut Activity, other: Activity) {
    for row in other.running {
        match total.running.iter_mut().find(|known| known.model == row.model && known.key_id == row.key_id) {
            Some(known) => known.running += row.running,
            None => total.running.push(row),
        }
    }
    for row in other.waiting {
        match total.waiting.iter_mut().find(|known| known.model == row.model && known.key_id == row.key_id) {
            Some(known) => {
                known.waiting += row.waiting;
                known.longest_us = known.longest_us.max(row.longest_us);
            }
            None => total.waiting.push(row),
        }
    }
    for row in other.refused {
        // A client without an API key is identified only by its address.
        let is_same = |known: &&mut RejectionActivity| {
            known.key == row.key && known.reason == row.reason && (row.key.is_some() || known.client == row.client)
        };
        match total.refused.iter_mut().find(is_same) {
            Some(known) => known.refused += row.refused,
            None => total.refused.push(row),
        }
    }
}

fn keep_busiest(activity: &mut Activity) {
    activity.running.sort_by_key(|row| Reverse(row.running));
    activity.waiting.sort_by_key(|row| Reverse(row.waiting));
    activity.refused.sort_by_key(|row| Reverse(row.refused));
    activity.running.truncate(ROWS_MAX);
    activity.waiting.truncate(ROWS_MAX);
    activity.refused.truncate(ROWS_MAX);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_message_between_nodes_keeps_its_released_bytes() {
        let released = concat!(
            r#"{"running":[{"model":"m","key_id":"0a","key":"app","running":2}],"#,
            r#""waiting":[{"model":"m","key_id":"0b","key":null,"waiting":1,"longest_us":5}],"#,
            r#""refused":[{"key":null,"client":"10.0.0.1","reason":"invalid_api_key","refused":3}]}"#
        );
        let activity: Activity = serde_json::from_str(released).unwrap();
        assert_eq!(serde_json::to_string(&activity).unwrap(), released);
    }
}
