//! Converts Raft messages to and from protobuf.

use std::collections::{BTreeMap, BTreeSet};

use openraft::EntryPayload;
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, TransferLeaderError, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::vote::RaftLeaderId;
use proto::peer;
use tonic::Status;

use crate::types::{Entry, LogId, Membership, Node, Payload, SnapshotMeta, StoredMembership, TypeConfig, Vote, log_id};

fn missing(field: &str) -> Status {
    Status::invalid_argument(format!("{field} is missing"))
}

pub(super) fn encode_vote(vote: &Vote) -> peer::RaftVote {
    peer::RaftVote { term: vote.leader_id.term(), node: *vote.leader_id.node_id(), committed: vote.committed }
}

pub(super) fn decode_vote(vote: Option<peer::RaftVote>) -> Result<Vote, Status> {
    let stored = vote.ok_or_else(|| missing("the vote"))?;
    let mut vote = Vote::new(stored.term, stored.node);
    vote.committed = stored.committed;
    Ok(vote)
}

pub(super) fn encode_id(id: &LogId) -> peer::LogId {
    peer::LogId { term: id.leader_id.term, index: id.index }
}

pub(super) fn decode_id(id: peer::LogId) -> LogId {
    log_id(id.term, id.index)
}

fn encode_membership(members: &Membership) -> peer::Membership {
    let configs = members.get_joint_config().iter();
    let nodes = members.nodes().map(|(&id, node)| peer::Member {
        id,
        addr: node.addr.clone(),
        store_uuid: node.store_uuid.to_vec(),
    });
    peer::Membership {
        configs: configs.map(|voters| peer::Config { voters: voters.iter().copied().collect() }).collect(),
        nodes: nodes.collect(),
    }
}

pub(super) fn decode_member(member: peer::Member) -> Result<(u64, Node), Status> {
    let store_uuid = member.store_uuid.try_into().map_err(|_| missing("a member's store UUID"))?;
    Ok((member.id, Node { addr: member.addr, store_uuid }))
}

fn decode_membership(members: peer::Membership) -> Result<Membership, Status> {
    let configs = members.configs.into_iter().map(|config| config.voters.into_iter().collect::<BTreeSet<_>>());
    let nodes = members.nodes.into_iter().map(decode_member).collect::<Result<BTreeMap<_, _>, _>>()?;
    Membership::new(configs.collect(), nodes).map_err(|error| Status::invalid_argument(error.to_string()))
}

fn encode_entry(entry: &Entry) -> peer::RaftEntry {
    let payload = match &entry.payload {
        EntryPayload::Blank => None,
        EntryPayload::Normal(Payload(bytes)) => Some(peer::raft_entry::Payload::Normal(bytes.clone())),
        EntryPayload::Membership(members) => Some(peer::raft_entry::Payload::Membership(encode_membership(members))),
    };
    peer::RaftEntry { id: Some(encode_id(&entry.log_id)), payload }
}

fn decode_entry(entry: peer::RaftEntry) -> Result<Entry, Status> {
    let payload = match entry.payload {
        None => EntryPayload::Blank,
        Some(peer::raft_entry::Payload::Normal(bytes)) => EntryPayload::Normal(Payload(bytes)),
        Some(peer::raft_entry::Payload::Membership(members)) => EntryPayload::Membership(decode_membership(members)?),
    };
    Ok(Entry { log_id: decode_id(entry.id.ok_or_else(|| missing("the ID of an entry"))?), payload })
}

pub(super) fn encode_append(request: &AppendEntriesRequest<TypeConfig>) -> peer::AppendRequest {
    peer::AppendRequest {
        vote: Some(encode_vote(&request.vote)),
        prev: request.prev_log_id.as_ref().map(encode_id),
        entries: request.entries.iter().map(encode_entry).collect(),
        commit: request.leader_commit.as_ref().map(encode_id),
    }
}

pub(super) fn decode_append(request: peer::AppendRequest) -> Result<AppendEntriesRequest<TypeConfig>, Status> {
    Ok(AppendEntriesRequest {
        vote: decode_vote(request.vote)?,
        prev_log_id: request.prev.map(decode_id),
        entries: request.entries.into_iter().map(decode_entry).collect::<Result<_, _>>()?,
        leader_commit: request.commit.map(decode_id),
    })
}

pub(super) fn encode_append_response(result: &AppendResult<TypeConfig>) -> peer::AppendResponse {
    use peer::append_response::Result as Wire;
    let result = match result {
        Ok(last) => Wire::Stored(peer::Stored { last: last.as_ref().map(encode_id) }),
        // The message has no field for the hint, so the leader finds the matching entry by binary search.
        Err(AppendError::Conflict { log_id, hint: _ }) => Wire::Conflict(encode_id(log_id)),
        Err(AppendError::HigherVote(vote)) => Wire::Higher(encode_vote(vote)),
    };
    peer::AppendResponse { result: Some(result) }
}

pub(super) fn decode_append_response(response: peer::AppendResponse) -> Result<AppendResult<TypeConfig>, Status> {
    use peer::append_response::Result as Wire;
    Ok(match response.result.ok_or_else(|| missing("the result of the append request"))? {
        Wire::Stored(stored) => Ok(stored.last.map(decode_id)),
        Wire::Conflict(id) => Err(AppendError::Conflict { log_id: decode_id(id), hint: None }),
        Wire::Higher(vote) => Err(AppendError::HigherVote(decode_vote(Some(vote))?)),
    })
}

pub(super) fn encode_vote_request(request: &VoteRequest<TypeConfig>) -> peer::VoteRequest {
    peer::VoteRequest {
        vote: Some(encode_vote(&request.vote)),
        last: request.last_log_id.as_ref().map(encode_id),
        transfer: request.leadership_transfer_from.is_some(),
    }
}

/// Decodes a vote request for a node whose own vote is `own_vote`.
///
/// A leadership transfer overrides only the lease of the leader that requested it, but the message does not identify
/// that leader. The target of a transfer always campaigns in the term after that leader's, and a term has at most one
/// leader. A transfer therefore comes from this node's leader exactly if its term follows the term of `own_vote`.
pub(super) fn decode_vote_request(
    request: peer::VoteRequest,
    own_vote: &Vote,
) -> Result<VoteRequest<TypeConfig>, Status> {
    let mut decoded = VoteRequest::<TypeConfig>::new(decode_vote(request.vote)?, request.last.map(decode_id));
    let is_next_term = own_vote.leader_id.term.checked_add(1) == Some(decoded.vote.leader_id.term);
    decoded.leadership_transfer_from = (request.transfer && own_vote.committed && is_next_term).then_some(*own_vote);
    Ok(decoded)
}

pub(super) fn encode_vote_response(response: &VoteResponse<TypeConfig>) -> peer::VoteResponse {
    peer::VoteResponse {
        vote: Some(encode_vote(&response.vote)),
        granted: response.vote_granted,
        last: response.last_log_id.as_ref().map(encode_id),
    }
}

pub(super) fn decode_vote_response(response: peer::VoteResponse) -> Result<VoteResponse<TypeConfig>, Status> {
    Ok(VoteResponse::new(decode_vote(response.vote)?, response.last.map(decode_id), response.granted))
}

pub(super) fn encode_snapshot_head(vote: &Vote, meta: &SnapshotMeta, bytes: usize) -> peer::SnapshotHead {
    peer::SnapshotHead {
        vote: Some(encode_vote(vote)),
        last: meta.last_log_id.as_ref().map(encode_id),
        membership_at: meta.last_membership.log_id().as_ref().map(encode_id),
        membership: Some(encode_membership(meta.last_membership.membership())),
        bytes: bytes as u64,
    }
}

pub(super) fn decode_snapshot_head(head: peer::SnapshotHead) -> Result<(Vote, SnapshotMeta), Status> {
    let members = decode_membership(head.membership.ok_or_else(|| missing("the membership"))?)?;
    let meta = SnapshotMeta {
        last_log_id: head.last.map(decode_id),
        last_membership: StoredMembership::new(head.membership_at.map(decode_id), members),
    };
    Ok((decode_vote(head.vote)?, meta))
}

pub(super) fn encode_transfer(request: &TransferLeaderRequest<TypeConfig>) -> peer::TransferRequest {
    peer::TransferRequest {
        from: Some(encode_vote(request.from_leader())),
        to: *request.to_node_id(),
        last: request.last_log_id().map(encode_id),
    }
}

pub(super) fn decode_transfer(request: peer::TransferRequest) -> Result<TransferLeaderRequest<TypeConfig>, Status> {
    Ok(TransferLeaderRequest::new(decode_vote(request.from)?, request.to, request.last.map(decode_id)))
}

pub(super) fn encode_transfer_response(response: &TransferLeaderResponse<TypeConfig>) -> peer::TransferResponse {
    match response {
        Ok(()) => peer::TransferResponse::default(),
        Err(TransferLeaderError::VoteChanged { expected, actual }) => peer::TransferResponse {
            vote_expected: Some(encode_vote(expected)),
            vote_actual: Some(encode_vote(actual)),
            log: None,
        },
        Err(TransferLeaderError::LogNotFlushed { expected, actual }) => {
            let expected = expected.as_ref().map(encode_id);
            let actual = actual.as_ref().map(encode_id);
            peer::TransferResponse { log: Some(peer::LogPosition { expected, actual }), ..Default::default() }
        }
    }
}

pub(super) fn decode_transfer_response(
    response: peer::TransferResponse,
) -> Result<TransferLeaderResponse<TypeConfig>, Status> {
    if let Some(log) = response.log {
        let expected = log.expected.map(decode_id);
        let actual = log.actual.map(decode_id);
        return Ok(Err(TransferLeaderError::LogNotFlushed { expected, actual }));
    }
    if response.vote_expected.is_none() {
        return Ok(Ok(()));
    }
    let expected = decode_vote(response.vote_expected)?;
    let actual = decode_vote(response.vote_actual)?;
    Ok(Err(TransferLeaderError::VoteChanged { expected, actual }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_transfer_overrides_only_the_lease_of_the_leader_that_requested_it() {
        let leader = Vote::new_committed(4, 1);
        let election = VoteRequest::<TypeConfig>::new(Vote::new(5, 2), Some(log_id(4, 9)));
        let transfer = VoteRequest { leadership_transfer_from: Some(leader), ..election.clone() };
        let receive = |request: &VoteRequest<TypeConfig>, own_vote: Vote| {
            decode_vote_request(encode_vote_request(request), &own_vote).expect("the request is valid")
        };
        assert_eq!(receive(&transfer, leader), transfer);
        assert_eq!(receive(&election, leader), election);
        assert_eq!(receive(&transfer, Vote::new_committed(5, 3)), election, "a later leader");
        assert_eq!(receive(&transfer, Vote::new_committed(3, 1)), election, "an earlier leader");
        assert_eq!(receive(&transfer, Vote::new(4, 3)), election, "no leader");
    }
}
