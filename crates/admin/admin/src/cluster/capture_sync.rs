//! Cluster-wide operations of content capture: announcing a policy change, collecting each node's statistics, and
//! fetching content from the node that has it.

use crate::peers::{self, CaptureContentCall, CaptureCountsCall, ReloadCaptureCall};
use admin_api::capture::NodeCaptureStats;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use engine::App;
use engine::storage::capture::{CaptureCounts, REFRESH_INTERVAL};
use raft::Leader;
use std::time::Duration;
use store::capture::CaptureRecord;
use store::usage::RequestId;

/// The timeout for calls to other nodes that transfer content. Other calls use `SIGNAL_TIMEOUT`.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(8);
const SIGNAL_TIMEOUT: Duration = Duration::from_secs(2);

/// Makes all nodes reload the capture policies. Returns a note for each node that did not confirm.
pub(crate) async fn broadcast_change(app: &App, leader: &Leader) -> Vec<String> {
    let (local, mut nodes) =
        tokio::join!(app.capture.policies.reload(), peers::query_all(leader, ReloadCaptureCall, SIGNAL_TIMEOUT));
    nodes.push((leader.group().identity().node_id, Some(local.is_ok())));
    let note = |(node, _): (u64, _)| {
        format!(
            "Node {node} did not confirm the change. It will apply the change within {} seconds after it can reach \
             the database.",
            REFRESH_INTERVAL.as_secs()
        )
    };
    nodes.into_iter().filter(|(_, has_reloaded)| *has_reloaded != Some(true)).map(note).collect()
}

/// Returns the capture statistics of all nodes, ordered by node ID.
pub(crate) async fn node_stats(app: &App, leader: &Leader) -> Vec<NodeCaptureStats> {
    let mut nodes = peers::query_all(leader, CaptureCountsCall, SIGNAL_TIMEOUT).await;
    nodes.push((leader.group().identity().node_id, Some(app.capture.counts())));
    nodes.sort_by_key(|(node, _)| *node);
    let stats = |(node, counts): (u64, Option<CaptureCounts>)| {
        let reachable = counts.is_some();
        let CaptureCounts { stored, lost, bytes } = counts.unwrap_or_default();
        NodeCaptureStats { node, reachable, bytes, stored, lost }
    };
    nodes.into_iter().map(stats).collect()
}

/// Returns the encrypted content of a request, or a message that explains why it is unavailable.
pub(crate) async fn fetch(app: &App, leader: &Leader, record: &CaptureRecord) -> Result<Vec<u8>, String> {
    let node = record.node;
    let stored = if record.in_bucket {
        let stored = app.capture.storage.read_bucket(record.request).await;
        stored.map_err(|error| format!("The content could not be read from the bucket: {error}."))?
    } else if node == leader.group().identity().node_id {
        read_disk(app, record.request).await?
    } else {
        let call = CaptureContentCall { request: record.request.0 };
        let response = peers::query_nodes(leader, vec![node], call, TRANSFER_TIMEOUT).await.pop();
        let unreachable = || {
            format!("The content is on the disk of node {node}, which did not respond. Try again when it is running.")
        };
        let encoded = response.and_then(|(_, response)| response).ok_or_else(unreachable)??;
        encoded.and_then(|encoded| STANDARD.decode(encoded).ok())
    };
    let place = if record.in_bucket { "the bucket".to_owned() } else { format!("the disk of node {node}") };
    stored.ok_or_else(|| format!("The content no longer exists in {place}."))
}

/// Handles another node's request for content on this node's disk. The content stays encrypted.
pub(crate) async fn serve_content(app: &App, request: [u8; 16]) -> Result<Option<String>, String> {
    Ok(read_disk(app, RequestId(request)).await?.map(|stored| STANDARD.encode(stored)))
}

async fn read_disk(app: &App, request: RequestId) -> Result<Option<Vec<u8>>, String> {
    let stored = app.capture.storage.read_disk(request).await;
    stored.map_err(|error| format!("The content could not be read from the node's disk: {error}."))
}
