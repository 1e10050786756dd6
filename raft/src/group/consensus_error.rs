//! The error that a failed proposal returns.

use crate::types::NodeId;

/// An error from proposing a Raft log entry. Each variant tells the caller whether the entry may have been written and
/// how to proceed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ConsensusError {
    /// This node is not the leader, and nothing was written. The caller should send the proposal to the leader.
    #[error("this node is not the leader")]
    NotLeader {
        /// The current leader, if known.
        leader: Option<NodeId>,
    },
    /// The outcome of the proposal is unknown: the entry may already be committed or may be committed later. Only
    /// reading the log can tell.
    #[error("the outcome of the proposal is unknown")]
    Indeterminate,
    /// This node has shut down or left the cluster for the given reason. The entry was not written, and later proposals
    /// will fail too.
    #[error("this node has left the Raft group: {0}")]
    Stopped(String),
    /// The entry is too large, and nothing was written. The caller should propose smaller entries.
    #[error("the log entry is {bytes} bytes, which exceeds the limit of {limit}")]
    TooLarge {
        /// The size of the entry, in bytes.
        bytes: usize,
        /// The maximum size of an entry, in bytes.
        limit: usize,
    },
}
