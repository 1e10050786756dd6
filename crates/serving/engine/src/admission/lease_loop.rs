//! The background loop that renews this node's capacity lease with the leader, and applies changes of the pools' limits
//! and of this node's shares of them.

use super::clock_now;
use super::shares::Shares;
use super::waiting::SharedAdmission;
use ledger::model::DegradedMode;
use ledger::state::NodeStatus;
use raft::Replica;
use std::sync::Arc;

/// The time after the end of a quota period within which the ledger must start the next one, in microseconds. It covers
/// a leader election and the differences between synchronized clocks.
const ROLLOVER_GRACE_US: u64 = 60_000_000;

impl SharedAdmission {
    /// Runs the background loop that renews this node's capacity lease with the leader and applies changes to pool
    /// limits. It runs until the node stops or is declared dead by an operator.
    pub(super) async fn run(self: Arc<Self>, mut shares: Shares) {
        let Some(leader) = self.leader() else { return };
        let mut changes = leader.group().with_machine(Replica::changes);
        let mut reconnected = leader.watch_reconnects();
        let mut modes = None;
        let paced = leader.group().jobs().critical("lease-messages", self.clone().send_delayed_messages());
        loop {
            tokio::select! {
                _ = tokio::time::timeout(self.sleep_duration(), changes.changed()) => {}
                // A new leader has no record of the requests queued here. Resend them without waiting for the previous
                // leader's reply.
                Ok(()) = reconnected.changed() => self.with_state(|state| state.holder.resend_unanswered()),
            }
            self.reload_pools();
            shares.refresh(&self).await;
            if self.is_fenced() {
                break;
            }
            self.update_quota_windows();
            self.return_unused_share();
            log_degraded_mode_change(&mut modes, self.degraded_modes());
            let applied = self.applied_index();
            let mut state = self.lock();
            state.holder.set_round_trip(self.round_trip().and_then(|time| u64::try_from(time.as_micros()).ok()));
            let outcomes = state.holder.set_applied(clock_now(), applied);
            self.wake(&mut state, outcomes);
            self.serve_degraded(&mut state);
            self.send_leader_message(&mut state);
            self.send_urgent(&mut state);
        }
        paced.abort();
    }

    /// Returns the name of the longest quota period that has ended by the cluster's clock but is still open in the
    /// ledger.
    pub fn overdue_period(&self) -> Option<&'static str> {
        let open = self.leader()?.with_state(ledger::state::State::windows);
        let due = self.calendar.windows(base::clock::cluster_wall_us().saturating_sub(ROLLOVER_GRACE_US));
        let periods =
            [("month", open.month, due.month), ("day", open.day, due.day), ("quarter hour", open.quarter, due.quarter)];
        // The ledger has the number 0 for a period that it does not track yet.
        periods.into_iter().find(|&(_, open, due)| (1..due).contains(&open)).map(|(name, ..)| name)
    }

    /// Donates the surplus of this node's fixed share of each `fair_share` pool to the capacity that all nodes can use.
    fn return_unused_share(&self) {
        let Some(leader) = self.leader() else { return };
        let now = leader.ledger_time();
        let shared = leader.with_state(|state| state.shared_pools(now));
        if !shared.is_empty() {
            let mut state = self.lock();
            shared.into_iter().for_each(|(pool, is_short)| state.holder.donate_overflow(clock_now(), pool, is_short));
        }
    }

    /// Returns whether an operator has fenced this process, which declares it dead and gives its reserved capacity to
    /// other nodes. If so, also makes this node leave the cluster.
    fn is_fenced(&self) -> bool {
        let (Some(leader), lease_id) = (self.leader(), self.lock().holder.lease_id()) else { return false };
        let now = leader.with_state(|state| (state.node_status(lease_id.node), state.lease_id(lease_id.node)));
        let is_fenced = matches!(now, (Some(NodeStatus::Fenced), Some(now)) if now.incarnation == lease_id.incarnation);
        if is_fenced {
            leader
                .group()
                .leave("this process was fenced, and its reserved capacity was given to other nodes. Restart it");
        }
        is_fenced
    }
}

/// Logs when the node enters or leaves degraded mode, in which it cannot reach a majority of the cluster. `before` and
/// `now` are the pools' degraded modes at the last and the current check, or `None` outside degraded mode.
fn log_degraded_mode_change(before: &mut Option<Vec<DegradedMode>>, now: Option<Vec<DegradedMode>>) {
    match (before.as_ref(), &now) {
        (None, Some(modes)) if modes.contains(&DegradedMode::FailOpen) => {
            tracing::error!(
                "cannot reach a majority of the cluster; models in fail_open mode are being served WITHOUT LIMITS"
            );
        }
        (None, Some(_)) => tracing::error!("cannot reach a majority of the cluster; running in degraded mode"),
        (Some(_), None) => tracing::info!("reconnected to a majority of the cluster; leaving degraded mode"),
        (None, None) | (Some(_), Some(_)) => {}
    }
    *before = now;
}
