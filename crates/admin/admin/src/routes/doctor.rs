//! `/api/v1/admin/doctor`, `/refusals` and `/activity`: active problems, the users they affect, and the commands to run
//! next.

use super::Admin;
use super::fields::Fields;
use crate::cluster::activity;
use crate::doctor::cluster_findings;
use crate::doctor::findings::{KeyedFinding, merge};
use crate::doctor::monitor::local_findings;
use crate::doctor::rejections::{self, RejectionFilter};
use crate::error::{AdminError, json};
use crate::peers::{self, PeerCall};
use axum::extract::{Request, State};
use axum::response::Response;
use http::StatusCode;
use serde_json::json as value;
use std::time::Duration;
use store::identity::KeyRef;

/// The maximum time that the other nodes can take to report their status: 13 round trips at the largest supported distance (150 ms), where a
/// new connection needs four.
const PEER_TIMEOUT: Duration = Duration::from_secs(2);
const REJECTIONS_MAX: u64 = 10_000;

/// Returns the findings of all nodes. Every node is queried, because only a node that called a provider knows why it
/// failed, and only a node with queued requests knows that a model is at capacity.
pub(super) async fn findings(State(admin): State<Admin>) -> Result<Response, AdminError> {
    let own = local_findings(&admin.app).await;
    let leader = admin.capacity.leader();
    let (access, prices, others, cluster) = tokio::join!(
        super::access_findings::findings(&admin),
        super::unpriced::findings(&admin),
        peers::query_all::<Vec<KeyedFinding>>(leader, PeerCall::Findings, PEER_TIMEOUT),
        cluster_findings::collect(leader)
    );
    let mut found = merge(own, others.into_iter().filter_map(|(_, found)| found).flatten().collect());
    found.extend(cluster.into_iter().chain(access).chain(prices));
    found.sort_by(|a, b| a.rank().cmp(&b.rank()));
    let jobs = crate::doctor::job_findings::list(&admin.app);
    Ok(json(StatusCode::OK, &value!({ "node_id": leader.group().identity().node_id, "findings": found, "jobs": jobs })))
}

pub(super) async fn list_rejections(State(admin): State<Admin>, request: Request) -> Result<Response, AdminError> {
    let mut fields = Fields::from_query(request.uri())?;
    let id = fields.text("id")?;
    let key = fields.text("key")?;
    let reason = fields.text("reason")?;
    let most = fields.unsigned("limit", REJECTIONS_MAX)?.unwrap_or(50);
    let all_nodes = fields.flag("all_nodes")?;
    fields.finish()?;
    // Ignore lookup errors, so that a key can still be matched by name while the database is down.
    let key_id = match &key {
        Some(key) => admin.identity.key(&KeyRef::parse(key)?).await.ok().map(|key| key.caller.key_id),
        None => None,
    };
    let wanted = RejectionFilter { id, key, key_id, reason, most: usize::try_from(most).unwrap_or(usize::MAX) };
    let shown = if all_nodes {
        let (found, silent) = rejections::collect_cluster(&admin.app, admin.capacity.leader(), &wanted).await;
        value!({ "refusals": found, "silent_nodes": silent })
    } else {
        value!({ "refusals": rejections::collect_local(&admin.app, &wanted).await })
    };
    Ok(json(StatusCode::OK, &shown))
}

/// Returns the keys with the most rejections, and the keys that are using the models' capacity.
pub(super) async fn activity(State(admin): State<Admin>, request: Request) -> Result<Response, AdminError> {
    let found = match Fields::from_query(request.uri())?.flag("all_nodes")? {
        true => activity::collect_cluster(&admin.app, admin.capacity.leader()).await,
        false => activity::collect_local(&admin.app).await,
    };
    Ok(json(StatusCode::OK, &found))
}
