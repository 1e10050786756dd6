//! Ends a change of voters that its caller no longer waits for, or whose leader was lost in the middle. Half done it needs a majority of the
//! voters before it and of those after it, so that one more death could stop the group.

use std::time::Duration;

use openraft::ChangeMembers;
use openraft::async_runtime::watch::WatchReceiver;

use super::Participant;
use base::clock;

/// The interval at which the leader checks its own membership. Local; no network is involved.
const EVERY: Duration = Duration::from_millis(500);

/// Whoever began it takes the second step within so long after the first. Both happen on the leader, and the time counts from the
/// first step's commit, so distance cannot affect it.
const AFTER: Duration = Duration::from_secs(2);

/// How long the second step may take before it is tried again.
const WITHIN: Duration = Duration::from_secs(10);

/// Looks for as long as the node takes part; only a leader acts.
pub(super) async fn finish(group: Participant, reporter: &jobs::Reporter) {
    let mut seen = None;
    while !group.has_ended() {
        tokio::time::sleep(EVERY).await;
        let now = group.inner.raft.metrics().borrow_watched().clone();
        let (at, change) = (now.membership_config.log_id(), now.membership_config.membership());
        let is_half_done = change.get_joint_config().len() > 1 && now.last_applied >= *at;
        if !is_half_done || now.current_leader != Some(group.identity().node_id) {
            if reporter.may_run() {
                reporter.success();
            }
            seen = None;
            continue;
        }
        let since = seen.filter(|(index, _)| Some(*index) == at.map(|at| at.index));
        let (_, since) = *seen.insert(since.unwrap_or_else(|| (at.map_or(0, |at| at.index), clock::boot())));
        let Some(voters) = change.get_joint_config().last().filter(|_| clock::boot().saturating_sub(since) >= AFTER)
        else {
            continue;
        };
        tracing::info!(?voters, "a change of voters was left half done; this node ends it");
        // Only a removal takes a vote away, and whoever loses it leaves the group.
        let ended = group.inner.raft.change_membership(ChangeMembers::ReplaceAllVoters(voters.clone()), false);
        match tokio::time::timeout(WITHIN, ended).await {
            Ok(Ok(_)) => reporter.success(),
            Ok(Err(error)) => {
                tracing::debug!(%error, "the change of voters has not completed yet");
                reporter.failure(&error);
            }
            Err(timeout) => reporter.failure(&timeout),
        }
    }
}
