//! The membership RPCs: adopting the cluster ID, changing the membership, and reporting a node's status.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{ChangeMembershipError, ClientWriteError, RaftError};
use openraft::{ChangeMembers, EntryPayload, Precondition};
use proto::peer;
use proto::peer::change_request::Change;
use proto::peer::members_client::MembersClient;
use tonic::{Request, Response, Status};

use super::dialer::{Dialer, Lane};
use super::peer_credentials::PeerCredentials;
use super::quorum_check::VoterChange;
use super::server::PeerService;
use crate::identity;
use crate::state_machine::Machine;
use crate::types::{Membership, Node, NodeId, TypeConfig};

/// The timeout for one step of a membership change.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(20);
/// The maximum wait for a completed change to appear in the member list.
const METRICS_TIMEOUT: Duration = Duration::from_secs(1);
/// The time that a node has to save a cluster ID. A node whose disk hangs still keeps its connections alive.
const ADOPT_TIMEOUT: Duration = Duration::from_secs(10);
/// The timeout for a ping. It is far longer than any supported round trip, so high latency cannot make a ping fail.
const PING_TIMEOUT: Duration = Duration::from_secs(10);

/// Asks a joining node to save `cluster` as its cluster ID. Returns the UUID of that node's Raft store and the highest
/// feature level that its build supports.
pub(crate) async fn assign_cluster_id(
    dialer: &Dialer,
    node: NodeId,
    addr: &str,
    cluster: [u8; 16],
) -> Result<([u8; 16], u32), Status> {
    let mut client = MembersClient::new(dialer.connect(node, addr).await?);
    let request = peer::AdoptRequest { cluster_id: cluster.to_vec(), node_id: node };
    let request =
        dialer.credentials.add_replaced_header(dialer.credentials.add_headers(Request::new(request), node, None));
    let response = tokio::time::timeout(ADOPT_TIMEOUT, client.adopt(request)).await;
    let timed_out = |_| Status::deadline_exceeded("the node did not save the cluster ID in time; check its disk");
    let response = response.map_err(timed_out)??.into_inner();
    let store_uuid =
        response.store_uuid.try_into().map_err(|_| Status::internal("the store UUID must be 16 bytes long"))?;
    Ok((store_uuid, response.level.max(1)))
}

/// Pings `node` on the persistent channel for the purpose `lane`. The ping is a status request, because every gateway
/// release supports that RPC.
pub(crate) async fn ping(dialer: &Dialer, node: NodeId, addr: &str, lane: Lane) -> Result<(), Status> {
    let mut client = MembersClient::new(dialer.persistent_channel(node, addr, lane)?);
    let request = dialer.credentials.add_headers(Request::new(peer::StatusRequest { thorough: false }), node, None);
    let response = tokio::time::timeout(PING_TIMEOUT, client.status(request)).await;
    response.map_err(|_| Status::deadline_exceeded(format!("node {node} did not respond")))?.map(drop)
}

/// Requests a member's status. Opens a new connection each time, so that the TLS handshake detects a certificate that
/// is no longer accepted. If `thorough` is true, the member first verifies its entire state.
pub(crate) async fn request_status(
    dialer: &Dialer,
    node: NodeId,
    addr: &str,
    thorough: bool,
) -> Result<peer::StatusResponse, Status> {
    let mut client = MembersClient::new(dialer.connect(node, addr).await?);
    let request = dialer.credentials.add_headers(Request::new(peer::StatusRequest { thorough }), node, None);
    Ok(client.status(request).await?.into_inner())
}

impl PeerService {
    /// Returns this node's status. If `thorough` is true, the entire state is verified first.
    pub(crate) fn local_status(&self, thorough: bool) -> peer::StatusResponse {
        let ((digest_at, digest), digests, digest_format, damaged) = self.applier.with_machine(|machine| {
            (machine.digest(), machine.recent_digests(), machine.digest_format(), thorough && !machine.is_intact())
        });
        let mark = |(index, digest): (u64, u128)| peer::Mark { index, digest: digest.to_le_bytes().to_vec() };
        let metrics = self.raft.metrics().borrow_watched().clone();
        peer::StatusResponse {
            term: metrics.current_term,
            leader: metrics.current_leader,
            last: metrics.last_log_index,
            committed: metrics.local_committed.map(|id| id.index),
            applied: metrics.last_applied.map(|id| id.index),
            digest: digest.to_le_bytes().to_vec(),
            digest_at,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            level: self.applier.with_machine(Machine::levels).0,
            marks: digests.into_iter().map(mark).collect(),
            form: digest_format,
            damaged,
            wall_us: base::clock::wall_us(),
            certificate_ends: self.dialer.certificate_expiry().unwrap_or(0),
            process: self.credentials.process_id().to_vec(),
        }
    }
}

/// The result of a membership change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ChangeResult {
    /// The change is in effect from the given log index.
    Done(u64),
    /// The request did not reach the leader. The value is the current leader, if known.
    NotLeader(Option<NodeId>),
    /// The change was rejected.
    Rejected(String),
    /// The change might or might not take effect.
    Unknown(String),
}

/// Sends a membership change request to the leader.
pub(crate) async fn send_change(dialer: &Dialer, leader: NodeId, addr: &str, change: Change) -> ChangeResult {
    let channel = match dialer.connect(leader, addr).await {
        Ok(channel) => channel,
        Err(_) => return ChangeResult::NotLeader(None),
    };
    let request = peer::ChangeRequest { change: Some(change) };
    let request = dialer.credentials.add_headers(Request::new(request), leader, None);
    match tokio::time::timeout(CHANGE_TIMEOUT, MembersClient::new(channel).change(request)).await {
        Ok(Ok(response)) => ChangeResult::Done(response.into_inner().index),
        Ok(Err(status)) if status.code() == tonic::Code::FailedPrecondition => ChangeResult::NotLeader(None),
        Ok(Err(status)) if status.code() == tonic::Code::InvalidArgument => {
            ChangeResult::Rejected(status.message().to_owned())
        }
        Ok(Err(status)) => ChangeResult::Unknown(status.message().to_owned()),
        Err(_) => ChangeResult::Unknown("the request to the leader timed out".to_owned()),
    }
}

impl PeerService {
    /// Performs a membership change on this node, which must be the leader.
    pub(crate) async fn apply_change(&self, change: Change) -> ChangeResult {
        match tokio::time::timeout(CHANGE_TIMEOUT, self.try_change(change)).await {
            Ok(ChangeResult::Done(index)) => {
                // The member list comes from openraft's metrics, which can lag behind its response. The change has
                // succeeded even if this wait fails.
                let wait = self.raft.wait(Some(METRICS_TIMEOUT));
                let _ = wait.applied_index_at_least(Some(index), "the change is in the metrics").await;
                ChangeResult::Done(index)
            }
            Ok(changed) => changed,
            Err(_) => ChangeResult::Unknown("timed out waiting for the change to take effect".to_owned()),
        }
    }

    async fn try_change(&self, change: Change) -> ChangeResult {
        // A newly elected leader might not know yet that the previous change is in effect. If this wait times out, the
        // attempt below reports the error.
        let is_settled = |now: &openraft::RaftMetrics<TypeConfig>| now.last_applied >= *now.membership_config.log_id();
        let _ = self.raft.wait(Some(CHANGE_TIMEOUT / 4)).metrics(is_settled, "the last change is in effect").await;
        let voters = match change {
            Change::Promote(node) => Some(VoterChange::Add(node)),
            Change::Demote(node) | Change::Remove(node) if self.is_voter(node) => Some(VoterChange::Remove(node)),
            Change::Learn(_) | Change::TransferTo(_) | Change::Demote(_) | Change::Remove(_) => None,
        };
        if let Some(voters) = voters
            && let Some(reason) = self.check_quorum(voters).await
        {
            return ChangeResult::Rejected(reason);
        }
        match change {
            Change::Learn(member) => self.add_learner(member).await,
            Change::TransferTo(node) => self.transfer_to(node).await,
            Change::Promote(node) => self.change_voters(VoterChange::Add(node), false).await,
            Change::Demote(node) => self.change_voters(VoterChange::Remove(node), true).await,
            Change::Remove(node) => self.remove(node).await,
        }
    }

    /// Adds or removes a voter in two steps, with joint consensus in between. If `keep_as_learner` is false, a removed
    /// voter is no longer a member.
    ///
    /// openraft would use a single step, which it does not replicate to a voter that is being removed. If the change
    /// then stalled, that voter could help elect a leader that discards the change.
    async fn change_voters(&self, change: VoterChange, keep_as_learner: bool) -> ChangeResult {
        let current = self.raft.metrics().borrow_watched().membership_config.clone();
        let configs = current.membership().get_joint_config();
        let mut voters = configs.last().cloned().unwrap_or_default();
        let is_changed = match change {
            VoterChange::Add(node) => voters.insert(node),
            VoterChange::Remove(node) => voters.remove(&node),
        };
        let mut unchanged = Precondition::LastMembershipLogId { last_membership_log_id: *current.log_id() };
        if is_changed && let [old_voters] = configs.as_slice() {
            let nodes: BTreeMap<_, _> = current.membership().nodes().map(|(&id, node)| (id, node.clone())).collect();
            let joint = match Membership::new(vec![old_voters.clone(), voters.clone()], nodes) {
                Ok(joint) => joint,
                Err(error) => return ChangeResult::Rejected(error.to_string()),
            };
            unchanged = match self.raft.append_membership(joint, EntryPayload::Blank, [unchanged]).await {
                Ok(written) => Precondition::LastMembershipLogId { last_membership_log_id: Some(written.log_id) },
                failed => return to_change_result(failed),
            };
        }
        let voters = ChangeMembers::ReplaceAllVoters(voters);
        to_change_result(self.raft.change_membership_if(voters, keep_as_learner, [unchanged]).await)
    }

    /// Returns whether a node is a member, according to this node's view of the membership.
    pub(super) fn is_member(&self, node: NodeId) -> bool {
        self.raft.metrics().borrow_watched().membership_config.membership().get_node(&node).is_some()
    }

    fn is_voter(&self, node: NodeId) -> bool {
        self.raft.metrics().borrow_watched().membership_config.membership().voter_ids().any(|voter| voter == node)
    }

    async fn add_learner(&self, member: peer::Member) -> ChangeResult {
        let Some(cluster) = self.credentials.cluster().get() else {
            return ChangeResult::Rejected(
                "The cluster has not been formed yet. Start all initial members and try again.".to_owned(),
            );
        };
        let metrics = self.raft.metrics().borrow_watched().clone();
        if metrics.current_leader != Some(self.credentials.node()) {
            return ChangeResult::NotLeader(metrics.current_leader);
        }
        let known = metrics.membership_config.membership().get_node(&member.id).cloned();
        if known.is_none() && self.applier.with_machine(|machine| machine.is_known_node(member.id)) {
            return ChangeResult::Rejected(format!(
                "Node ID {} has been used before and cannot be reused. Give the node a new ID.",
                member.id
            ));
        }
        let (store_uuid, level) = match assign_cluster_id(&self.dialer, member.id, &member.addr, cluster).await {
            Ok(adopted) => adopted,
            Err(status) => return ChangeResult::Rejected(format!("{}: {}", member.addr, status.message())),
        };
        if known.as_ref().is_some_and(|known| known.store_uuid != store_uuid) {
            return ChangeResult::Rejected(format!(
                "Node {} is already a member, but with a different data directory. Add this node with a new ID.",
                member.id
            ));
        }
        let (_, group) = self.applier.with_machine(Machine::levels);
        if level < group {
            return ChangeResult::Rejected(format!(
                "Node {} runs a release that supports feature level {level}, but the cluster is at level {group}. \
                 Upgrade the node first.",
                member.id
            ));
        }
        let node = Node { addr: member.addr, store_uuid };
        if known.is_none_or(|known| known.addr == node.addr) {
            return to_change_result(self.raft.add_learner(member.id, node, false).await);
        }
        // The store UUID matches, so this is the same node at a new address.
        let addr = node.addr.clone();
        let moved = ChangeMembers::SetNodes(BTreeMap::from([(member.id, node)]));
        let moved = to_change_result(self.raft.change_membership(moved, true).await);
        if matches!(moved, ChangeResult::Done(_)) {
            self.dialer.record_address(member.id, &addr);
        }
        moved
    }

    async fn remove(&self, node: NodeId) -> ChangeResult {
        let membership = self.raft.metrics().borrow_watched().membership_config.membership().clone();
        if membership.get_node(&node).is_none() {
            return ChangeResult::Rejected(format!(
                "Node {node} is not a member of the cluster. Run `gateway cluster status` to list the members."
            ));
        }
        if self.is_voter(node) {
            return self.change_voters(VoterChange::Remove(node), false).await;
        }
        to_change_result(self.raft.change_membership(ChangeMembers::RemoveNodes(BTreeSet::from([node])), false).await)
    }

    async fn transfer_to(&self, node: NodeId) -> ChangeResult {
        let metrics = self.raft.metrics().borrow_watched().clone();
        if metrics.current_leader != Some(self.credentials.node()) {
            return ChangeResult::NotLeader(metrics.current_leader);
        }
        if !self.is_voter(node) {
            return ChangeResult::Rejected(format!("Node {node} is not a voter, so it cannot become the leader."));
        }
        if let Err(error) = self.raft.trigger().transfer_leader(node).await {
            return ChangeResult::Unknown(error.to_string());
        }
        let taken =
            self.raft.wait(Some(CHANGE_TIMEOUT / 4)).current_leader(node, "the leadership is transferred").await;
        match taken {
            Ok(metrics) => ChangeResult::Done(metrics.last_applied.map_or(0, |id| id.index)),
            Err(error) => ChangeResult::Unknown(error.to_string()),
        }
    }
}

fn to_change_result(
    written: Result<
        openraft::raft::ClientWriteResponse<TypeConfig>,
        RaftError<TypeConfig, ClientWriteError<TypeConfig>>,
    >,
) -> ChangeResult {
    match written {
        Ok(response) => ChangeResult::Done(response.log_id.index),
        Err(RaftError::APIError(ClientWriteError::ForwardToLeader(forward))) => {
            ChangeResult::NotLeader(forward.leader_id)
        }
        Err(RaftError::APIError(
            ClientWriteError::ChangeMembershipError(ChangeMembershipError::InProgress(_))
            | ClientWriteError::PreconditionFailed(_),
        )) => ChangeResult::Rejected(
            "Another membership change is still in progress. Run `gateway cluster status` to see which node it is \
             waiting for."
                .into(),
        ),
        // A new leader cannot change the membership until it has committed an entry. The caller retries.
        Err(RaftError::APIError(ClientWriteError::ChangeMembershipError(
            ChangeMembershipError::UncommittedLeaderLog(_),
        ))) => ChangeResult::NotLeader(None),
        Err(RaftError::APIError(error)) => ChangeResult::Rejected(error.to_string()),
        Err(error) => ChangeResult::Unknown(error.to_string()),
    }
}

#[tonic::async_trait]
impl peer::members_server::Members for PeerService {
    async fn adopt(&self, request: Request<peer::AdoptRequest>) -> Result<Response<peer::AdoptResponse>, Status> {
        let from = self.credentials.check_before_join(&request)?;
        let replaced = PeerCredentials::parse_replaced_header(&request);
        let request = request.into_inner();
        let cluster: [u8; 16] = request
            .cluster_id
            .try_into()
            .map_err(|_| Status::invalid_argument("the cluster ID must be 16 bytes long"))?;
        match self.credentials.cluster().get() {
            Some(ours) if ours != cluster => {
                let ours = hex::encode(ours);
                let own_id = self.credentials.node();
                let reason = format!(
                    "node {own_id} already belongs to cluster {ours}; node {from} lost its data, so remove it and add \
                     it again with a new ID"
                );
                return Err(self.credentials.reject(&reason));
            }
            Some(_) => {}
            None => {
                let identity = identity::Identity {
                    cluster_id: cluster,
                    node_id: self.credentials.node(),
                    store_uuid: self.credentials.store_uuid(),
                };
                let path = self.data_dir.join(identity::FILE);
                let known = self.credentials.replaced_clusters().add(&self.data_dir, &replaced.all());
                let written = known.and_then(|()| jobs::blocking::in_place(|| identity.write(&path)));
                written.map_err(|error| Status::internal(error.to_string()))?;
                self.credentials.cluster().set(cluster);
            }
        }
        let (level, _) = self.applier.with_machine(Machine::levels);
        Ok(Response::new(peer::AdoptResponse { store_uuid: self.credentials.store_uuid().to_vec(), level }))
    }

    async fn change(&self, request: Request<peer::ChangeRequest>) -> Result<Response<peer::ChangeResponse>, Status> {
        self.credentials.check(&request)?;
        let change = request
            .into_inner()
            .change
            .ok_or_else(|| Status::invalid_argument("the request contains no membership change"))?;
        match self.apply_change(change).await {
            ChangeResult::Done(index) => Ok(Response::new(peer::ChangeResponse { index })),
            ChangeResult::NotLeader(_) => Err(Status::failed_precondition("this node is not the leader")),
            ChangeResult::Rejected(reason) => Err(Status::invalid_argument(reason)),
            ChangeResult::Unknown(reason) => Err(Status::unknown(reason)),
        }
    }

    async fn status(&self, request: Request<peer::StatusRequest>) -> Result<Response<peer::StatusResponse>, Status> {
        self.credentials.check(&request)?;
        Ok(Response::new(self.local_status(request.into_inner().thorough)))
    }

    async fn exchange(&self, request: Request<peer::Settings>) -> Result<Response<peer::Settings>, Status> {
        self.handle_exchange(request).await
    }
}

/// Asks all initial members to save `cluster` as their cluster ID. If all of them succeed, returns each member's
/// address and store UUID by node ID.
///
/// The remaining members are asked even if one is unreachable, because any of them might report that this node already
/// belonged to another cluster.
pub(crate) async fn assign_cluster_id_to_all(
    dialer: &Dialer,
    members: &[(NodeId, String)],
    cluster: [u8; 16],
) -> Result<BTreeMap<NodeId, Node>, Status> {
    let mut nodes = BTreeMap::new();
    let mut absent = None;
    for (id, addr) in members {
        let adopted = match *id == dialer.credentials.node() {
            true => Ok(dialer.credentials.store_uuid()),
            false => assign_cluster_id(dialer, *id, addr, cluster).await.map(|(store_uuid, _)| store_uuid),
        };
        match adopted {
            Ok(store_uuid) => drop(nodes.insert(*id, Node { addr: addr.clone(), store_uuid })),
            Err(status) if status.code() == tonic::Code::FailedPrecondition => return Err(status),
            Err(status) => {
                let with_context = || Status::new(status.code(), format!("node {id} at {addr}: {}", status.message()));
                absent = absent.or_else(|| Some(with_context()));
            }
        }
    }
    absent.map_or(Ok(nodes), Err)
}
