//! Feature level gating, which ensures that a cluster writes nothing that one of its builds cannot read.
//!
//! Each build supports a feature level, and the ledger stores the level that the cluster has finalized. A rolling
//! upgrade replaces the builds one at a time without changing the cluster's level. Once all members support a higher
//! level, the operator finalizes the upgrade and the cluster starts using that level. From then on, a build with a
//! lower level cannot join, and stops with a clear error message if it reads the log.
//!
//! Nodes serve only at [`SERVING_LEVEL`] or higher, so a cluster below that level raises itself.

use futures_util::future::BoxFuture;
use ledger::SERVING_LEVEL;
use ledger::entry::Op;
use ledger::state::State;

use crate::leader::{Leader, ProposeError};

/// The reason why an upgrade could not be finalized. Finalizing raises the cluster's feature level, which enables the
/// newer Raft log formats.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FinalizeError {
    /// The member with this ID did not respond, so the highest feature level that it supports is unknown.
    #[error("Node {0} is not responding. Start or remove it before you finalize the upgrade.")]
    Unresponsive(u64),
    /// The cluster's feature level cannot be raised, because at least one member runs a build that supports no higher
    /// level.
    #[error(
        "There is nothing to finalize. The cluster is already at feature level {level}, the highest level that node \
         {node} supports."
    )]
    NoHigherLevel {
        /// The cluster's current feature level.
        level: u32,
        /// The ID of a member whose build supports no higher feature level.
        node: u64,
    },
    /// The change was not committed, or its outcome is unknown.
    #[error(transparent)]
    ProposalFailed(ProposeError),
}

/// The reason why a cluster cannot be raised to [`SERVING_LEVEL`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UpgradeBlocker {
    /// The member with this ID runs a build that could not read the log afterward.
    #[error("Node {0} runs a release before 0.3.0, so this node cannot serve requests. Upgrade node {0}.")]
    OldMember(u64),
    /// The member with this ID did not respond, so its release is unknown.
    #[error(
        "Node {0} is not responding, and the upgrade cannot continue without it. Upgrade and start node {0}, or run \
         `gateway cluster remove {0}`."
    )]
    Unresponsive(u64),
}

/// Returns whether `op` can be proposed below [`SERVING_LEVEL`]. Every release can read these operations, and they are
/// all that it takes to reach that level.
pub(crate) fn is_upgrade_step(op: &Op) -> bool {
    matches!(op, Op::Finalize { .. } | Op::Drain { .. } | Op::Fence { .. })
}

impl Leader {
    /// Returns the level to which a cluster below [`SERVING_LEVEL`] can raise itself.
    ///
    /// A new cluster has no data to roll back. It therefore does not wait for absent members, and gets the highest level
    /// that the others support.
    pub fn automatic_level(&self, is_new: bool) -> BoxFuture<'_, Result<u32, UpgradeBlocker>> {
        Box::pin(async move {
            let mut level = if is_new { ledger::LEVEL } else { SERVING_LEVEL };
            for (member, status) in self.group().query_members().await {
                match status {
                    Some(status) if status.level < SERVING_LEVEL => return Err(UpgradeBlocker::OldMember(member.id)),
                    Some(status) => level = level.min(status.level),
                    None if is_new => {}
                    None => return Err(UpgradeBlocker::Unresponsive(member.id)),
                }
            }
            Ok(level)
        })
    }

    /// Finalizes a rolling upgrade by raising the cluster's feature level, which enables newer Raft log formats.
    /// Returns the new level, which is the highest that all members support.
    pub fn finalize(&self) -> BoxFuture<'_, Result<u32, FinalizeError>> {
        Box::pin(async move {
            let mut lowest: Option<(u32, u64)> = None;
            for (member, status) in self.group().query_members().await {
                let level = status.ok_or(FinalizeError::Unresponsive(member.id))?.level;
                lowest = Some(lowest.map_or((level, member.id), |lowest| lowest.min((level, member.id))));
            }
            let now = self.with_state(State::level);
            let (level, node) = lowest.unwrap_or((now, 0));
            if level <= now {
                return Err(FinalizeError::NoHigherLevel { level: now, node });
            }
            self.propose(vec![Op::Finalize { level }]).await.map_err(FinalizeError::ProposalFailed)?;
            Ok(level)
        })
    }
}
