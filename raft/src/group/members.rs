//! Queries and changes the cluster membership.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::BoxFuture;
use openraft::async_runtime::watch::WatchReceiver;
use proto::peer;
use proto::peer::change_request::Change;

use super::{Participant, clocks};
use crate::network::{self, ChangeResult};
use crate::types::NodeId;

/// The maximum number of attempts to send a membership change to the leader. Retries are needed while there is no
/// leader or leadership is moving to another node.
const ATTEMPTS_MAX: usize = 20;

/// The delay before a membership change is retried while there is no leader. All `ATTEMPTS_MAX` retries together take
/// longer than an election at any supported network latency.
const RETRY_DELAY: Duration = Duration::from_millis(200);

/// A member's role in the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// The member receives the log and can vote.
    Voter,
    /// The member receives the log but cannot vote.
    Learner,
}

/// A cluster member, according to this node's view of the membership.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// The member's node ID.
    pub id: NodeId,
    /// The member's peer address.
    pub addr: String,
    /// The member's role.
    pub role: Role,
    /// The index of the last log entry that the leader has replicated to the member. Only the leader tracks this index,
    /// so it is `None` if this node is not the leader.
    pub matched: Option<u64>,
}

/// The status that a member reports about itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberStatus {
    /// The latest term that the member has seen.
    pub term: u64,
    /// The current leader, if the member knows of one.
    pub leader: Option<NodeId>,
    /// The index of the last entry that the member has applied.
    pub applied: Option<u64>,
    /// The digests (hashes) of the member's replicated state, keyed by the log index at which they were calculated.
    pub digests: BTreeMap<u64, u128>,
    /// The version of the state encoding from which `digests` were computed. Digests with different versions cannot be
    /// compared.
    pub digest_format: u32,
    /// Whether the member's integrity check found that its state is corrupt. The check runs only for
    /// [`Participant::verify_members`], so the value is otherwise `false`.
    pub is_corrupt: bool,
    /// The version of the member's build.
    pub version: String,
    /// The highest cluster feature level that the member's build supports. A feature level is a version number that
    /// controls which Raft log formats may be written, so that new formats stay disabled during a rolling upgrade.
    pub level: u32,
    /// The earlier of the expiration times of the member's certificate and its CA certificate, in seconds since the
    /// Unix epoch. It is `None` if the member has no certificate.
    pub certificate_expires_at: Option<u64>,
    /// The offset of the member's wall clock, in microseconds, from the time that the majority agrees on, or from this
    /// node's clock if no majority agrees. Positive values mean that the clock is ahead. It is `None` if the member
    /// does not report its time.
    pub clock_ahead_us: Option<i64>,
}

impl From<peer::StatusResponse> for MemberStatus {
    fn from(response: peer::StatusResponse) -> Self {
        let now = peer::Mark { index: response.digest_at, digest: response.digest };
        let digests = response.marks.into_iter().chain([now]);
        let digests = digests.filter_map(|mark| Some((mark.index, u128::from_le_bytes(mark.digest.try_into().ok()?))));
        Self {
            term: response.term,
            leader: response.leader,
            applied: response.applied,
            digests: digests.collect(),
            digest_format: response.form,
            is_corrupt: response.damaged,
            version: response.version,
            level: response.level.max(1),
            certificate_expires_at: Some(response.certificate_ends).filter(|expires_at| *expires_at > 0),
            clock_ahead_us: None,
        }
    }
}

/// The timeout for a status query to a member, excluding network time. An allowance based on the measured round-trip
/// time is added for each query.
const SURVEY_TIMEOUT: Duration = Duration::from_millis(700);

/// The timeout for a status query that asks a member to verify its entire state before it responds. The timeout is long
/// because that verification takes time.
const INSPECT_TIMEOUT: Duration = Duration::from_secs(5);

/// An error from changing the cluster membership or transferring leadership. The variant tells the caller whether the
/// change may have taken effect.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ChangeError {
    /// The cluster has no leader.
    #[error("the cluster has no leader")]
    NoLeader,
    /// The change was rejected and has no effect. The value gives the reason.
    #[error("{0}")]
    Rejected(String),
    /// The change might or might not take effect.
    #[error("the outcome is unknown: {0}")]
    Indeterminate(String),
}

impl Participant {
    /// Returns the members, ordered by ID.
    pub fn members(&self) -> Vec<Member> {
        let metrics = self.inner.raft.metrics().borrow_watched().clone();
        let members = metrics.membership_config.membership();
        let voters: std::collections::BTreeSet<NodeId> = members.voter_ids().collect();
        let nodes = members.nodes().map(|(&id, node)| Member {
            id,
            addr: node.addr.clone(),
            role: if voters.contains(&id) { Role::Voter } else { Role::Learner },
            matched: metrics.replication.as_ref().and_then(|all| all.get(&id)?.as_ref().map(|id| id.index)),
        });
        nodes.collect()
    }

    /// Returns whether a change of voters is in progress. During the change, the cluster needs a majority of both the
    /// old and the new voters.
    pub fn is_changing_voters(&self) -> bool {
        self.inner.raft.metrics().borrow_watched().membership_config.membership().get_joint_config().len() > 1
    }

    /// Queries the status of every member. The status is `None` for members that do not respond.
    pub fn query_members(&self) -> BoxFuture<'_, Vec<(Member, Option<MemberStatus>)>> {
        Box::pin(async move { self.query_statuses(false).await })
    }

    /// Queries every member's status like [`Self::query_members`], but each member first verifies its entire state.
    pub fn verify_members(&self) -> BoxFuture<'_, Vec<(Member, Option<MemberStatus>)>> {
        Box::pin(async move { self.query_statuses(true).await })
    }

    async fn query_statuses(&self, thorough: bool) -> Vec<(Member, Option<MemberStatus>)> {
        let timeout = if thorough { INSPECT_TIMEOUT } else { SURVEY_TIMEOUT };
        let query = self.members().into_iter().map(|member| async move {
            let query = clocks::ClockProbe::now();
            let response = if member.id == self.identity().node_id {
                Some(self.inner.peer_service.local_status(thorough))
            } else {
                let query = network::request_status(self.dialer(), member.id, &member.addr, thorough);
                let timeout = self.dialer().round_trips().timeout(member.id, timeout);
                let response = tokio::time::timeout(timeout, query).await.ok();
                response.and_then(|response| self.dialer().handle_response(member.id, response))
            };
            let status = response.map(|response| {
                let clock_ahead_us = query.ahead_us(response.wall_us);
                MemberStatus { clock_ahead_us, ..MemberStatus::from(response) }
            });
            (member, status)
        });
        let mut members = futures_util::future::join_all(query).await;
        self.inner.clocks.compare(self.identity().node_id, &mut members);
        members
    }

    /// Returns whether the last digest comparison found that the members' replicated states differ, with no majority to
    /// show which state is correct.
    pub fn ledgers_differ(&self) -> bool {
        self.inner.ledgers_differ.load(Ordering::Relaxed)
    }

    pub(crate) fn set_ledgers_differ(&self, differ: bool) {
        self.inner.ledgers_differ.store(differ, Ordering::Relaxed);
    }

    /// Returns the peer address of the member `node`, or `None` if `node` is not a member.
    pub(crate) fn member_address(&self, node: NodeId) -> Option<String> {
        let metrics = self.inner.raft.metrics();
        let metrics = metrics.borrow_watched();
        Some(metrics.membership_config.membership().get_node(&node)?.addr.clone())
    }

    /// Adds a node as a learner, which receives the log but cannot vote. Returns the log index of the change.
    pub fn add_learner(&self, node: NodeId, addr: String) -> BoxFuture<'_, Result<u64, ChangeError>> {
        Box::pin(async move {
            self.request_change(Change::Learn(proto::peer::Member { id: node, addr, store_uuid: Vec::new() })).await
        })
    }

    /// Promotes a learner to a voter. Returns the log index of the change.
    pub fn promote(&self, node: NodeId) -> BoxFuture<'_, Result<u64, ChangeError>> {
        Box::pin(async move { self.request_change(Change::Promote(node)).await })
    }

    /// Removes a member from the cluster. Returns the log index of the change.
    pub fn remove_member(&self, node: NodeId) -> BoxFuture<'_, Result<u64, ChangeError>> {
        Box::pin(async move { self.request_change(Change::Remove(node)).await })
    }

    /// Transfers leadership to the voter `node`. Returns the last applied log index after the transfer.
    pub fn transfer_leader(&self, node: NodeId) -> BoxFuture<'_, Result<u64, ChangeError>> {
        Box::pin(async move { self.request_change(Change::TransferTo(node)).await })
    }

    /// Returns the best voter to succeed the current leader, or `None` if no other voter responds.
    ///
    /// Voters that are not being taken out of service, e.g. by a drain, are preferred. Among them, the voter that has
    /// applied the most log entries is chosen.
    pub fn successor(&self) -> BoxFuture<'_, Option<NodeId>> {
        Box::pin(async move {
            let leader = self.leadership().borrow().leader;
            let others = self.query_members().await.into_iter();
            let others = others.filter(|(member, _)| member.role == Role::Voter && Some(member.id) != leader);
            let stays = |id| self.inner.applier.with_machine(|machine| !machine.is_leaving(id));
            others
                .filter_map(|(member, status)| Some((stays(member.id), status?.applied, member.id)))
                .max()
                .map(|(.., id)| id)
        })
    }

    /// Transfers leadership to another voter if this node is the leader and a successor is available. Call this before
    /// shutdown, so that the cluster does not have to wait for an election.
    pub fn hand_over_leadership(&self) -> BoxFuture<'_, Result<(), ChangeError>> {
        Box::pin(async move {
            if !self.leadership().borrow().is_leader {
                return Ok(());
            }
            match self.successor().await {
                Some(node) => self.transfer_leader(node).await.map(drop),
                None => Ok(()),
            }
        })
    }

    /// Transfers leadership to another voter because an operator is draining this node. Does nothing if every other
    /// voter is unavailable or is also being drained.
    pub(crate) async fn step_down(&self) {
        let stays = |&node: &NodeId| self.inner.applier.with_machine(|machine| !machine.is_leaving(node));
        let Some(node) = self.successor().await.filter(stays) else { return };
        match self.transfer_leader(node).await {
            Ok(_) => tracing::info!(node, "transferred leadership because this node is draining"),
            Err(error) => {
                tracing::warn!(%error, node, "this node is draining, but the leadership transfer has not completed yet")
            }
        }
    }

    /// Sends a membership change or leadership transfer to the current leader, and retries if the leader is unknown or
    /// has changed. Returns the log index at which the change completed.
    async fn request_change(&self, change: Change) -> Result<u64, ChangeError> {
        for _ in 0..ATTEMPTS_MAX {
            let leadership = *self.leadership().borrow();
            let changed = match leadership.leader {
                _ if leadership.is_leader => self.inner.peer_service.apply_change(change.clone()).await,
                Some(leader) => match self.member_address(leader) {
                    Some(addr) => network::send_change(self.dialer(), leader, &addr, change.clone()).await,
                    None => ChangeResult::NotLeader(None),
                },
                None => ChangeResult::NotLeader(None),
            };
            match changed {
                ChangeResult::Done(index) => return Ok(index),
                ChangeResult::Rejected(reason) => return Err(ChangeError::Rejected(reason)),
                ChangeResult::Unknown(reason) => return Err(ChangeError::Indeterminate(reason)),
                ChangeResult::NotLeader(_) => tokio::time::sleep(RETRY_DELAY).await,
            }
        }
        Err(ChangeError::NoLeader)
    }
}
