//! Raises the cluster to the lowest feature level at which a node serves requests.

use super::waiting::SharedAdmission;
use ledger::SERVING_LEVEL;
use ledger::entry::Op;
use ledger::model::Windows;
use ledger::state::State;
use raft::Leader;
use raft::upgrade::UpgradeBlocker;
use std::time::Duration;

const RETRY_DELAY: Duration = Duration::from_millis(200);

/// Waits until the cluster is at [`SERVING_LEVEL`] or higher. While members prevent that, the node is unready.
///
/// # Errors
/// Returns the reason that this node left the cluster while it waited.
pub(super) async fn reach(shared: &SharedAdmission, leader: &Leader) -> Result<(), String> {
    let is_below = || leader.with_state(State::level) < SERVING_LEVEL;
    while is_below() {
        if let Some(reason) = leader.group().watch_fatal_error().borrow().clone() {
            return Err(reason);
        }
        let is_current = leader.catch_up().await;
        // Without a leader, a low level can mean that the node has not applied its log yet.
        if !is_below() || leader.group().leadership().borrow().leader.is_none() {
            continue;
        }
        // The first node that serves opens the first quota windows.
        let is_new = is_current && leader.with_state(State::windows) == Windows::default();
        match leader.automatic_level(is_new).await {
            Ok(level) if is_current && leader.propose(vec![Op::Finalize { level }]).await.is_ok() => {
                if !is_new {
                    tracing::info!(level, "raised the feature level; releases before 0.3.0 can no longer join");
                }
                continue;
            }
            // A leader of an early release cannot confirm that this node is current.
            Err(blocker) if is_current || matches!(blocker, UpgradeBlocker::OldMember(_)) => {
                let reason = blocker.to_string();
                if shared.upgrade_blocker().as_deref() != Some(&reason) {
                    tracing::warn!("{reason}");
                    shared.set_upgrade_blocker(Some(reason));
                }
            }
            _ => {}
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
    shared.set_upgrade_blocker(None);
    Ok(())
}
