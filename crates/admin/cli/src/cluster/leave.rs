//! `gateway cluster drain` and `fence`: take a running node or a dead node out of service.

use super::{apply_change, show, status};
use crate::Context;
use crate::client::Call;
use crate::failure::Failure;
use admin::ClusterStatus;
use base::clock;
use std::time::Duration;

/// The interval between checks of whether a node has released all its capacity.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

pub(super) async fn drain(context: &Context, id: u64, undo: bool, wait: Duration) -> Result<(), Failure> {
    let name = id.to_string();
    let path = ["cluster", "members", &name, "drain"];
    if undo {
        return apply_change(context, Call::delete(&path)).await;
    }
    let mut now: ClusterStatus = context.client.json(Call::put(&path, &serde_json::json!({}))).await?;
    let until = clock::boot() + wait;
    while !is_drained(&now, id) && clock::boot() < until {
        tokio::time::sleep(POLL_INTERVAL).await;
        now = status(context).await?;
    }
    context.output.show(&now, show)?;
    if wait.is_zero() || is_drained(&now, id) {
        return Ok(());
    }
    Err(Failure::Unhealthy(format!(
        "Timed out waiting for node {id} to drain. It still has active requests or is the leader, and it will keep \
         draining. Run the command again to keep waiting."
    )))
}

/// Returns whether a node holds no capacity and is not the leader. A non-member holds no capacity.
fn is_drained(status: &ClusterStatus, id: u64) -> bool {
    let part = status.nodes.iter().find(|node| node.id == id).map(|node| node.part.as_deref());
    status.leader_id != Some(id) && part.is_none_or(|part| matches!(part, Some("drained" | "fenced")))
}

pub(super) async fn fence(context: &Context, id: u64) -> Result<(), Failure> {
    let name = id.to_string();
    let what = format!(
        "This immediately releases the capacity reserved by node {id}. Make sure that its process and its upstream \
         requests have stopped, and do not restart it until it can reach the other nodes"
    );
    context.confirm(&what, &name)?;
    apply_change(context, Call::post(&["cluster", "members", &name, "fence"], &serde_json::json!({}))).await
}
