//! Rejected requests, from the request log and from the memory of each node.
//!
//! Memory adds the rejections that are not in the database yet or were only counted, the client's IP address and the
//! full error message. It also works while the database is down.

use crate::doctor::findings::scope_argument;
use crate::format;
use crate::peers::{self, EraseRejectionsCall, RejectionsCall};
use admin_api::diagnostics::rejections::{Rejection, RejectionList};
use engine::App;
use engine::request::rejected_requests::RejectedRequest;
use futures_util::future::BoxFuture;
use ledger::model::{KeyId, Scope, UserId};
use raft::Leader;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::time::Duration;
use store::format::{parse_id, rfc3339};
use store::identity::ReportSize;
use store::usage::RequestId;
use store::usage::request_log::{CallerIds, LogFilter, LogSearch, LoggedRequest, ReachedLimit};

/// The maximum time that another node can take to respond. The measured network round-trip time to that node is added.
const PEER_TIMEOUT: Duration = Duration::from_secs(1);
/// The maximum time to wait for the request log, after which only the rejections in memory are returned.
const LOG_TIMEOUT: Duration = Duration::from_secs(2);

/// A filter for rejected requests. A field that is `None` matches every request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RejectionFilter {
    pub(crate) id: Option<String>,
    /// The API key to filter by, as its name or as any other identifier that the admin request used for it.
    pub(crate) key: Option<String>,
    /// The API key's ID, if known.
    pub(crate) key_id: Option<KeyId>,
    pub(crate) reason: Option<String>,
    pub(crate) most: usize,
}

impl RejectionFilter {
    fn matches(&self, request: &RejectedRequest) -> bool {
        // The name may have passed to another key, so it is compared only if the ID could not be looked up.
        let has_key = |key: &String| {
            request.key.as_ref().is_some_and(|(id, name)| self.key_id.map_or(**name == **key, |wanted| wanted == *id))
        };
        self.id.as_ref().is_none_or(|id| request.id.to_string() == *id)
            && self.key.as_ref().is_none_or(has_key)
            && self.reason.as_ref().is_none_or(|reason| request.reason == *reason)
    }
}

/// Returns the matching rejections in this node's memory, newest first.
pub(crate) async fn collect_local(app: &App, filter: &RejectionFilter) -> Vec<Rejection> {
    let requests = app.activity.rejected_requests.latest(filter.most, |request| filter.matches(request));
    let scope_for_key = |id: &KeyId| id.scope();
    let keys = requests.iter().filter_map(|request| request.key.as_ref().map(|(id, _)| scope_for_key(id)));
    let scopes: BTreeSet<Scope> = requests.iter().filter_map(|request| request.limit_owner).chain(keys).collect();
    let names = app.identity.names(&scopes.into_iter().collect::<Vec<_>>()).await;
    let rejections = requests.iter().map(|request| Rejection {
        at: rfc3339(request.at_us),
        client: request.client.map(|address| address.to_string()),
        id: request.id.to_string(),
        key: request
            .key
            .as_ref()
            .map(|(id, name)| names.get(&scope_for_key(id)).cloned().unwrap_or_else(|| name.to_string())),
        key_id: request.key.as_ref().map(|(id, _)| hex::encode(id)),
        limit_of: request.limit_owner.map(|scope| scope_argument(scope, names.get(&scope))),
        message: request.message.to_string(),
        model: request.model.as_deref().map(str::to_owned),
        node: None,
        reason: request.reason.to_owned(),
        status: request.status,
    });
    rejections.collect()
}

/// Removes a user's rejections from the memory of all nodes. Returns a note for each node that did not confirm.
pub(crate) async fn erase_user(app: &App, leader: &Leader, user: UserId) -> Vec<String> {
    app.activity.rejected_requests.erase_user(user);
    let note = |(node, _): (u64, Option<()>)| {
        format!(
            "Node {node} did not respond. If it is running, it can still show the user's recent \
             rejected requests from its memory. Restart the node, or run this command again."
        )
    };
    let nodes = peers::query_all(leader, EraseRejectionsCall { user }, PEER_TIMEOUT).await;
    nodes.into_iter().filter(|(_, response)| response.is_none()).map(note).collect()
}

/// Returns the matching rejections of this node or of all nodes, newest first.
pub(crate) fn collect<'a>(
    app: &'a App,
    leader: &'a Leader,
    filter: &'a RejectionFilter,
    all_nodes: bool,
) -> BoxFuture<'a, RejectionList> {
    Box::pin(async move {
        let this_node = leader.group().identity().node_id;
        let call = RejectionsCall { filter_json: serde_json::to_string(filter).unwrap_or_default() };
        let others = async { if all_nodes { peers::query_all(leader, call, PEER_TIMEOUT).await } else { Vec::new() } };
        let logged = tokio::time::timeout(LOG_TIMEOUT, search_log(app, filter, (!all_nodes).then_some(this_node)));
        let (local, others, logged) = tokio::join!(collect_local(app, filter), others, logged);
        let mut all = Vec::new();
        let mut silent_nodes = Vec::new();
        for (node, rejections) in others.into_iter().chain([(this_node, Some(local))]) {
            silent_nodes.extend(rejections.is_none().then_some(node));
            all.extend(rejections.into_iter().flatten().map(|rejection| Rejection { node: Some(node), ..rejection }));
        }
        let (logged, is_partial) = logged.ok().flatten().unwrap_or((Vec::new(), true));
        let in_memory: BTreeSet<String> = all.iter().map(|rejection| rejection.id.clone()).collect();
        all.extend(logged.into_iter().filter(|rejection| !in_memory.contains(&rejection.id)));
        all.sort_by_cached_key(|rejection| std::cmp::Reverse(rejection.at.parse::<jiff::Timestamp>().ok()));
        all.truncate(filter.most);
        all.iter_mut().filter(|_| !all_nodes).for_each(|rejection| rejection.node = None);
        RejectionList {
            is_partial: is_partial && all.len() < filter.most,
            refusals: all,
            silent_nodes: all_nodes.then_some(silent_nodes),
        }
    })
}

/// Returns the matching rejections in the request log, and whether older entries remain unsearched. Returns `None` if
/// the database is unavailable.
async fn search_log(app: &App, filter: &RejectionFilter, node: Option<u64>) -> Option<(Vec<Rejection>, bool)> {
    let request = filter.id.as_deref().and_then(|id| parse_id(id.strip_prefix("req_")?));
    let is_unknown = filter.id.is_some() && request.is_none() || filter.key.is_some() && filter.key_id.is_none();
    let conditions = LogFilter {
        gateway_errors_only: true,
        caller: CallerIds { key: filter.key_id, ..CallerIds::default() },
        error_code: filter.reason.clone(),
        request,
        node,
        ..LogFilter::default()
    };
    // A key can also be unknown because the database is down, which the search must report.
    let search = LogSearch::new(conditions, if is_unknown { 1 } else { filter.most });
    let result = app.identity.run_report(ReportSize::Page, async move |database| Ok(search.run(&database).await?));
    let result = result.await.ok()?;
    if is_unknown {
        return Some((Vec::new(), false));
    }
    let scopes = result.requests.iter().flat_map(|request| key_scope(request).into_iter().chain(limit_owner(request)));
    let names = app.identity.names(&Vec::from_iter(scopes.collect::<BTreeSet<_>>())).await;
    let rejection = |request: &LoggedRequest| {
        let LoggedRequest { head, entry } = request;
        let error = head.error.as_deref()?;
        let limit = head.limit.as_deref().filter(|limit| limit.scope().is_some());
        let limit = limit.map(|limit| format!(" ({})", format::describe_limit(limit, "").in_words));
        Some(Rejection {
            at: rfc3339(entry.arrival_us().saturating_add(entry.details.latency_us)),
            client: None,
            id: RequestId(entry.request).to_string(),
            key: key_scope(request).and_then(|scope| names.get(&scope).cloned()),
            key_id: entry.caller.key.map(hex::encode),
            limit_of: limit_owner(request).map(|scope| scope_argument(scope, names.get(&scope))),
            message: format!("{}{}", error.message, limit.unwrap_or_default()),
            model: head.pool.as_deref().map(str::to_owned),
            node: Some(entry.node),
            reason: error.code.to_string(),
            status: head.status,
        })
    };
    Some((result.requests.iter().filter_map(rejection).collect(), result.next.is_some()))
}

fn key_scope(request: &LoggedRequest) -> Option<Scope> {
    request.entry.caller.key.map(|id| id.scope())
}

fn limit_owner(request: &LoggedRequest) -> Option<Scope> {
    request.head.limit.as_deref().and_then(ReachedLimit::scope)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_message_between_nodes_keeps_its_released_bytes() {
        let released = concat!(
            r#"[{"at":"2026-12-21T08:00:00Z","client":"10.0.0.1","id":"req_1","key":"app","key_id":"0a","#,
            r#""limit_of":null,"message":"Slow down.","model":"m","reason":"rate_limit_exceeded","status":429}]"#
        );
        let rejections: Vec<Rejection> = serde_json::from_str(released).unwrap();
        assert_eq!(serde_json::to_string(&rejections).unwrap(), released);
    }
}
