//! Watches Raft, publishes the current leader, and records a fault on this node if Raft stops.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use openraft::async_runtime::watch::WatchReceiver;
use openraft::vote::RaftLeaderId;
use openraft::{Raft, ServerState};
use tokio::sync::watch;

use crate::apply::Applier;
use crate::fault::Fault;
use crate::types::{NodeId, TypeConfig};

/// This node's view of the cluster's leadership.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Leadership {
    /// The latest term that this node has seen.
    pub term: u64,
    /// The leader in `term`, or `None` if this node knows of no leader.
    pub leader: Option<NodeId>,
    /// Whether this node is the leader.
    pub is_leader: bool,
}

/// Starts the task that tracks Raft's current term and leader, and returns a receiver for changes to them. The task
/// runs until Raft stops.
pub(super) fn start(
    jobs: &jobs::Jobs,
    raft: Raft<TypeConfig, Applier>,
    node: NodeId,
    fault: Fault,
    closing: Arc<AtomicBool>,
) -> watch::Receiver<Leadership> {
    let (sender, receiver) = watch::channel(Leadership::default());
    jobs.critical("raft-leadership", track_leadership(raft, node, fault, closing, sender));
    let leadership = receiver.clone();
    jobs.set_leader_check(move || leadership.borrow().is_leader);
    receiver
}

async fn track_leadership(
    raft: Raft<TypeConfig, Applier>,
    node: NodeId,
    fault: Fault,
    closing: Arc<AtomicBool>,
    sender: watch::Sender<Leadership>,
) {
    // The server metrics change with votes and leaders, and on a follower with each message from the leader.
    // `metrics()` changes several times per entry on every node.
    let mut server = raft.server_metrics();
    let mut faults = fault.watch();
    let mut has_stopped = false;
    loop {
        let leadership = {
            let now = server.borrow_watched();
            // This is the last vote that was saved to disk. A leader and its term are published only once the saved
            // vote is for that leader.
            let voted = &now.vote.leader_id;
            let leader = now.current_leader.filter(|leader| leader == voted.node_id());
            Leadership { term: voted.term, leader, is_leader: now.state == ServerState::Leader && leader == Some(node) }
        };
        let running = raft.metrics().borrow_watched().running_state.clone();
        let stop_reason = running.err().map(|error| error.to_string()).or_else(|| fault.reason());
        // If Raft panics, it stops without reporting an error. The node must not keep running without Raft.
        if let Some(reason) = stop_reason.or_else(|| has_stopped.then(|| "Raft stopped unexpectedly".to_owned())) {
            sender.send_replace(Leadership { term: leadership.term, ..Leadership::default() });
            if !closing.load(Ordering::Acquire) {
                fault.raise(reason);
                // A fault outside of Raft, such as a failed deletion, must also end this node's leadership.
                let _ = raft.shutdown().await;
            }
            return;
        }
        sender.send_if_modified(|current| std::mem::replace(current, leadership) != leadership);
        tokio::select! {
            changed = server.changed() => has_stopped = changed.is_err(),
            _ = faults.changed() => {}
        }
    }
}
