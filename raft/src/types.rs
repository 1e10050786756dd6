//! The type parameters for openraft, and aliases for the resulting types.
//!
//! These types are never written to disk or sent over the network. The crate defines its own formats for that
//! (`store/record.rs`, `snapshot.rs`), so that an openraft upgrade cannot change them unnoticed.

use std::fmt;

use openraft::impls::leader_id_std::LeaderId;
use openraft::vote::RaftLeaderId;
use serde::{Deserialize, Serialize};

use crate::state_machine::ApplyResult;

/// The ID of a node in its cluster. The ID of a removed node is never reused.
pub type NodeId = u64;

/// The payload of an entry, as encoded by the proposer.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Payload(pub(crate) Vec<u8>);

impl fmt::Debug for Payload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "payload of {} bytes", self.0.len())
    }
}

impl fmt::Display for Payload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// The result of applying a log entry, which openraft returns to the proposer. It is empty for openraft's internal
/// entries.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Reply {
    /// The state machine's result. It never leaves this process, so it is not serialized.
    #[serde(skip)]
    pub(crate) applied: Option<ApplyResult>,
}

/// A member's address and store identity.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Node {
    /// The `HOST:PORT` on which the member listens for other nodes. It is empty in a single-node cluster.
    pub addr: String,
    /// The UUID of the member's store, which prevents a node that has lost its disk from being mistaken for the
    /// original member.
    pub store_uuid: [u8; 16],
}

/// The openraft type configuration for this crate.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct TypeConfig;

impl openraft::RaftTypeConfig for TypeConfig {
    type D = Payload;
    type R = Reply;
    type NodeId = NodeId;
    type Node = Node;
    type Term = u64;
    // Each term has at most one leader, so the term alone identifies an entry's proposer.
    type LeaderId = LeaderId<u64, NodeId>;
    type Vote = openraft::Vote<Self::LeaderId>;
    type Membership = Membership;
    type MembershipEdit = openraft::ChangeMembers<NodeId, Node>;
    type Payload = openraft::EntryPayload<Payload, Membership>;
    type Entry = Entry;
    type AsyncRuntime = openraft::impls::TokioRuntime;
    type Responder<T>
        = openraft::impls::ProgressResponder<Self, T>
    where
        T: Send + 'static;
    type Batch<T>
        = openraft::impls::InlineBatch<T>
    where
        T: Send + 'static;
    type ErrorSource = openraft::impls::BoxedErrorSource;
}

/// The leader ID that openraft stores in a log entry's ID. In this configuration, it consists of only the leader's
/// term.
pub(crate) type CommittedLeaderId = <LeaderId<u64, NodeId> as RaftLeaderId>::Committed;
/// The ID of an entry, which consists of its term and index.
pub(crate) type LogId = openraft::LogId<CommittedLeaderId>;
/// A log entry in memory.
pub(crate) type Entry = openraft::Entry<CommittedLeaderId, openraft::EntryPayload<Payload, Membership>>;
/// A Raft vote (a term and the node that was voted for) as openraft represents it in memory. `store/record.rs` defines
/// the on-disk form.
pub(crate) type Vote = openraft::Vote<LeaderId<u64, NodeId>>;
/// The cluster membership.
pub(crate) type Membership = openraft::Membership<NodeId, Node>;
/// The cluster membership, with the ID of the entry that set it.
pub(crate) type StoredMembership = openraft::StoredMembership<CommittedLeaderId, Membership>;
/// The log position and membership that a snapshot covers.
pub(crate) type SnapshotMeta = openraft::SnapshotMeta<CommittedLeaderId, Membership>;
/// A snapshot in memory.
pub(crate) type Snapshot = openraft::Snapshot<CommittedLeaderId, Membership, Vec<u8>>;

/// Creates an entry ID from a term and an index.
pub(crate) fn log_id(term: u64, index: u64) -> LogId {
    LogId { leader_id: term.into(), index }
}
