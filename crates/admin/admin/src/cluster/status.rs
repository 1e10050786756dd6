//! Cluster status and membership changes for the admin API.

use crate::cluster::events::status_name;
use crate::error::AdminError;
use crate::limits::capacity::Capacity;
use admin_api::cluster::members::{ClusterNode, ClusterStatus};
use ledger::entry::{Op, Outcome};
use ledger::model::{Incarnation, NodeId};
use ledger::state::{Digest, NodeStatus};
use ledger::time::{LEASE_US, Stamp};
use raft::group::certificates::{ExpiryStatus, expiry_status};
use raft::group::clocks::SKEW_MAX_US;
use raft::group::{ChangeError, Member, MemberStatus, Role};
use raft::upgrade::FinalizeError;
use raft::{Leader, ProposeError};
use std::time::Duration;
use store::format::rfc3339;

/// The maximum number of attempts to fence a dead node, i.e. to release the capacity that it has leased. An attempt
/// fails if the leader's clock is behind this node's clock, so that the leader does not consider the lease expired yet.
const FENCE_ATTEMPTS_MAX: usize = 20;
const FENCE_RETRY_DELAY: Duration = Duration::from_millis(200);

/// A change to the cluster's membership or leadership.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ClusterChange {
    /// Adds a node as a learner, which receives the whole log but does not vote.
    Add {
        /// The ID of the new node.
        id: u64,
        /// The peer address of the new node.
        addr: String,
    },
    /// Promotes a learner to a voter.
    Promote(u64),
    /// Removes a member from the cluster.
    Remove(u64),
    /// Transfers leadership to the given voter, or to any other voter if `None`.
    Transfer(Option<u64>),
    /// Finalizes a rolling upgrade by enabling the features that all nodes support. This raises the cluster's feature
    /// level.
    Finalize,
    /// Starts or stops draining a node before maintenance. A draining node gives back the rate limit and concurrency
    /// capacity that the cluster has leased to it, and stops leasing capacity in advance of requests.
    Drain {
        /// The ID of the node.
        id: u64,
        /// Whether to start draining (`true`) or stop draining (`false`).
        is_draining: bool,
        /// The actor who requested the change.
        by: String,
    },
    /// Declares a node dead (fences it), which immediately releases the rate limit and concurrency capacity that was
    /// leased to that node.
    Fence {
        /// The ID of the dead node.
        id: u64,
        /// The actor who declared the node dead.
        by: String,
    },
}

impl Capacity {
    /// Returns whether this node has applied at least one Raft log entry. Until then, its copy of the replicated
    /// cluster state (the ledger) is empty and must not be read.
    pub(crate) fn has_ledger_state(&self) -> bool {
        self.leader.group().applied_index() > 0
    }

    /// Fails until this node has the ledger. Until then, the node lacks the cluster's revocations and encryption keys,
    /// and its database might not be the cluster's.
    pub(crate) fn require_ledger_state(&self) -> Result<(), AdminError> {
        self.has_ledger_state().then_some(()).ok_or(AdminError::CommitIndexUnknown)
    }

    /// Returns whether this node has the ledger, and its level is too low to serve requests.
    pub(crate) fn is_below_serving_level(&self) -> bool {
        self.has_ledger_state() && self.leader.with_state(|state| state.level() < ledger::SERVING_LEVEL)
    }

    /// Applies a change to the cluster and returns the resulting status.
    pub(crate) async fn change_cluster(&self, change: ClusterChange) -> Result<ClusterStatus, AdminError> {
        let group = self.leader.group();
        let changed = |index: Result<u64, ChangeError>| index.map(drop).map_err(to_admin_error);
        match change {
            ClusterChange::Finalize => self.leader.finalize().await.map(drop).map_err(finalize_error),
            ClusterChange::Drain { id, is_draining: on, by } => self.drain(id, on, &by).await,
            ClusterChange::Fence { id, by } => self.fence(id, &by).await,
            ClusterChange::Add { id, addr } => changed(group.add_learner(id, addr).await),
            ClusterChange::Promote(id) => changed(group.promote(id).await),
            ClusterChange::Remove(id) => {
                changed(group.remove_member(id).await).map_err(|error| reword_removal_error(id, error))
            }
            ClusterChange::Transfer(Some(id)) => changed(group.transfer_leader(id).await),
            ClusterChange::Transfer(None) => {
                let no_other_voter = || AdminError::Unavailable("another voter".to_owned());
                changed(group.transfer_leader(group.successor().await.ok_or_else(no_other_voter)?).await)
            }
        }?;
        Ok(self.query_status(false).await)
    }

    /// If `on` is true, starts draining node `id`, so that it gives back its leased capacity. Otherwise, returns the
    /// node to service. Draining fails if no other voting node is available to take over.
    async fn drain(&self, id: u64, on: bool, by: &str) -> Result<(), AdminError> {
        self.node_lease(id)?;
        let is_remaining_voter =
            |member: &Member| member.role == Role::Voter && member.id != id && !self.is_leaving(member.id);
        let has_remaining_voter = self
            .leader
            .group()
            .query_members()
            .await
            .iter()
            .any(|(member, status)| status.is_some() && is_remaining_voter(member));
        if on && !has_remaining_voter {
            return Err(conflict(format!(
                "Node {id} cannot be drained, because no other voting node is available to take over."
            )));
        }
        self.propose(Op::Drain { node: NodeId(id), on, by: by.into() }).await.map(drop)
    }

    /// Declares node `id` dead and releases the capacity that was leased to it, after waiting for the lease to expire.
    /// Fails if the node still responds.
    async fn fence(&self, id: u64, by: &str) -> Result<(), AdminError> {
        let (incarnation, expires_at) = self.node_lease(id)?;
        let is_responding = |(member, status): &(Member, Option<MemberStatus>)| member.id == id && status.is_some();
        if id == self.node.0 || self.leader.group().query_members().await.iter().any(is_responding) {
            return Err(conflict(format!(
                "Node {id} is still running. Stop the node before you fence it, because fencing \
                 releases the node's reserved capacity."
            )));
        }
        let wait = expires_at.0.saturating_sub(self.leader.ledger_time().0);
        tokio::time::sleep(Duration::from_micros(wait)).await;
        for _ in 0..FENCE_ATTEMPTS_MAX {
            let fenced = self.propose(Op::Fence { node: NodeId(id), incarnation, by: by.into() }).await?;
            let is_fenced = self.leader.with_state(|state| state.node_status(NodeId(id))) == Some(NodeStatus::Fenced);
            if fenced == Some(Outcome::Done) || is_fenced {
                return Ok(());
            }
            tokio::time::sleep(FENCE_RETRY_DELAY).await;
        }
        Err(conflict(format!("Node {id} cannot be fenced, because it has reconnected to the cluster.")))
    }

    /// Returns `(incarnation, lease expiry)` for node `id`. The incarnation identifies the node's current process, and
    /// the expiry is the time until which that process may use the capacity leased to it.
    fn node_lease(&self, id: u64) -> Result<(Incarnation, Stamp), AdminError> {
        let row = self.leader.with_state(|state| {
            let renewed_at = state.node(NodeId(id))?.renewed_at();
            Some((state.lease_id(NodeId(id))?.incarnation, Stamp(renewed_at.0 + LEASE_US)))
        });
        row.ok_or_else(|| {
            AdminError::NotFoundWithMessage(format!(
                "Node {id} was not found. Run `gateway cluster status` to see all nodes."
            ))
        })
    }

    fn is_leaving(&self, id: u64) -> bool {
        self.leader.with_state(|state| state.is_leaving(NodeId(id)))
    }

    /// Returns the warning codes for this node's certificate expiry and clock skew, e.g. `certificate_expires_soon`.
    pub(crate) fn own_warnings(&self) -> Vec<&'static str> {
        let group = self.leader.group();
        let clocks = group.clock_comparison();
        // If no majority agrees on the time, it is unknown which clock is wrong.
        let is_off = clocks.skewed_members().any(|(node, _)| node == self.node.0 || !clocks.is_agreed);
        let clock = is_off.then(|| clock_warning(clocks.is_agreed));
        let expires_at = group.certificates().iter().map(|ending| ending.expires_at).min();
        expires_at.and_then(certificate_warning).into_iter().chain(clock).collect()
    }

    /// Queries every cluster member and returns the cluster's status as this node sees it. With `thorough`, each member
    /// first checks its entire copy of the replicated state for corruption.
    pub(crate) async fn query_status(&self, thorough: bool) -> ClusterStatus {
        query_status(&self.leader, thorough).await
    }
}

/// Queries every cluster member and returns the cluster's status as this node sees it. With `thorough`, each member
/// first checks its entire copy of the replicated state for corruption.
pub(crate) async fn query_status(leader: &Leader, thorough: bool) -> ClusterStatus {
    let group = leader.group();
    let mut members = if thorough { group.verify_members().await } else { group.query_members().await };
    // A short stall of either node makes a query time out, so a member counts as unresponsive only after two queries.
    if !thorough && members.iter().any(|(_, status)| status.is_none()) {
        for (member, second) in group.query_members().await {
            if let Some((_, status @ None)) = members.iter_mut().find(|(known, _)| known.id == member.id) {
                *status = second;
            }
        }
    }
    let metrics = group.metrics();
    let statuses: Vec<&MemberStatus> = members.iter().filter_map(|(_, status)| status.as_ref()).collect();
    let mark = raft::divergence::common_digest_index(&statuses);
    let unresponsive = members.iter().filter(|(member, status)| member.role == Role::Voter && status.is_none());
    let unresponsive = unresponsive.map(|(member, _)| member.id).filter(|_| group.is_changing_voters()).collect();
    ClusterStatus {
        file_differences: Vec::new(),
        change_waits_for: unresponsive,
        upgrade_blocker: None,
        newest_version: None,
        node_id: group.identity().node_id,
        leader_id: metrics.leader,
        term: metrics.term,
        committed_index: metrics.committed.unwrap_or(0),
        applied_index: metrics.applied.unwrap_or(0),
        level: leader.with_state(ledger::state::State::level),
        nodes: members.into_iter().map(|(member, status)| node_view(leader, member, status, mark)).collect(),
    }
}

/// Builds the admin API view of one cluster member. `status` is `None` if the member did not respond. The view includes
/// the checksum of the member's replicated state at the Raft log index `mark`, or its latest checksum if `mark` is
/// `None`.
fn node_view(leader: &Leader, member: Member, status: Option<MemberStatus>, mark: Option<u64>) -> ClusterNode {
    let role = match member.role {
        Role::Voter => "voter",
        Role::Learner => "learner",
    };
    let part = leader.with_state(|state| state.node_status(NodeId(member.id)));
    let marks = status.as_ref().map(|status| &status.digests);
    let digest = marks.and_then(|marks| match mark {
        Some(mark) => marks.get_key_value(&mark),
        None => marks.last_key_value(),
    });
    let certificate_expiry = status.as_ref().and_then(|status| status.certificate_expires_at);
    let clock_ahead_us = status.as_ref().and_then(|status| status.clock_ahead_us);
    let clock = clock_ahead_us
        .filter(|ahead| ahead.unsigned_abs() > SKEW_MAX_US)
        .map(|_| clock_warning(leader.group().clock_comparison().is_agreed));
    let warnings = certificate_expiry.and_then(certificate_warning).into_iter().chain(clock);
    ClusterNode {
        certificate_ends: certificate_expiry.map(|seconds| rfc3339(seconds.saturating_mul(1_000_000))),
        clock_ahead_ms: clock_ahead_us.map(|ahead| ahead / 1_000),
        round_trip_ms: leader.group().round_trip(member.id).and_then(|time| time.as_millis().try_into().ok()),
        refused: leader.group().connection_rejection(member.id).filter(|_| status.is_none()),
        warnings: warnings.map(str::to_owned).collect(),
        part: part.filter(|part| *part != NodeStatus::Active).map(|part| status_name(part).to_owned()),
        digest: digest.map(|(_, digest)| Digest(*digest).to_string()),
        digest_index: digest.map(|(&index, _)| index),
        damaged: status.as_ref().is_some_and(|status| status.is_corrupt),
        id: member.id,
        addr: member.addr,
        role: role.to_owned(),
        alive: status.is_some(),
        matched_index: member.matched,
        applied_index: status.as_ref().and_then(|status| status.applied),
        level: status.as_ref().map(|status| status.level),
        version: status.map(|status| status.version),
    }
}

fn clock_warning(is_agreed: bool) -> &'static str {
    if is_agreed { "clock_off" } else { "clocks_differ" }
}

fn certificate_warning(expires_at: u64) -> Option<&'static str> {
    match expiry_status(expires_at) {
        ExpiryStatus::Expired => Some("certificate_expired"),
        ExpiryStatus::ExpiringSoon => Some("certificate_expires_soon"),
        ExpiryStatus::Valid => None,
    }
}

/// Replaces the Raft library's error for removing the only voting node with a message that explains the fix. Other
/// errors are returned unchanged.
fn reword_removal_error(id: u64, error: AdminError) -> AdminError {
    match error {
        AdminError::Conflict { problem, .. } if problem.contains("membership cannot be empty") => conflict(format!(
            "Node {id} cannot be removed, because it is the only voting node in the cluster. Add and promote another \
             node first."
        )),
        other => other,
    }
}

fn conflict(problem: String) -> AdminError {
    AdminError::Conflict { field: "member".to_owned(), problem }
}

fn finalize_error(error: FinalizeError) -> AdminError {
    match error {
        FinalizeError::Unresponsive(_) | FinalizeError::NoHigherLevel { .. } => {
            AdminError::Conflict { field: "level".to_owned(), problem: error.to_string() }
        }
        FinalizeError::ProposalFailed(ProposeError::Indeterminate) => {
            AdminError::Indeterminate("Run `gateway cluster upgrade status` before you try again.".to_owned())
        }
        FinalizeError::ProposalFailed(_) => AdminError::Unavailable("the ledger".to_owned()),
    }
}

fn to_admin_error(error: ChangeError) -> AdminError {
    match error {
        ChangeError::NoLeader => AdminError::Unavailable("the leader of the group".to_owned()),
        ChangeError::Rejected(problem) => AdminError::Conflict { field: "member".to_owned(), problem },
        ChangeError::Indeterminate(_) => {
            AdminError::Indeterminate("Run `gateway cluster status` before you try again.".to_owned())
        }
    }
}
