//! The messages between nodes and the leader.

use super::{Amounts, Hold, LeaseId, ReplicaNeed, Report, Retry};
use crate::model::{ByRate, CallerAmounts, Dimension, Epoch, PoolId, Priority, Scope, Spend, Tenants, Windows};
use crate::time::{BootTime, Stamp};
use std::sync::Arc;

/// A request for admission by the ledger.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    /// The pool that the request uses.
    pub pool: PoolId,
    /// The request's priority.
    pub priority: Priority,
    /// The request's maximum input and output tokens, and their cost.
    pub spend: Spend,
    /// The request's weight for fair queuing among tenants with the same priority.
    pub weight: u64,
    /// The tenant that the request belongs to for fair queuing.
    pub tenant: Option<Scope>,
    /// The caller's limits.
    pub tenants: Tenants,
    /// The capacity that the request needs on a replica, if its pool has replicas. Only the leader grants replica
    /// capacity.
    pub replica: Option<Arc<ReplicaNeed>>,
}

impl Request {
    /// Returns whether the request uses only capacity that other requests leave unused. See [`Priority::BATCH`].
    pub(crate) fn is_batch(&self) -> bool {
        self.priority == Priority::BATCH
    }
}

/// A request that is waiting for the leader's decision.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QueuedRequest {
    /// The request's sequence number, assigned by its node.
    pub seq: u64,
    /// The request to admit.
    pub request: Request,
    /// The time that the request has waited so far.
    ///
    /// Units: microseconds.
    pub waited_us: u64,
}

/// A node's request for more units in its slice of a pool.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaseRequest {
    /// The pool to lease units from.
    pub pool: PoolId,
    /// The units that the node needs in addition to those that it already has.
    pub amounts: Amounts,
}

/// A node's request for a slice of a caller's limits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CallerSliceRequest {
    /// The slice's sequence number, assigned by the node. A repeated request uses the same number.
    pub seq: u64,
    /// The requested size. The leader can grant less, unless the slice contains only quota tokens.
    pub amounts: CallerAmounts,
    /// The caller's limits.
    pub tenants: Tenants,
}

/// An instruction for nodes to return their unused slices of some tenants' limits, before those limits reject a
/// request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SliceRecall {
    /// The recall number, which increases with every recall.
    pub number: u64,
    /// The tenants whose slices are recalled.
    pub scopes: Vec<Scope>,
}

/// A message from a node to the leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeMessage {
    /// The sender's lease.
    pub lease_id: LeaseId,
    /// The sequence number of this message.
    pub number: u64,
    /// The time at which the message was sent, on the node's clock. The reply echoes this value.
    pub sent_at: BootTime,
    /// The current quota windows according to the node's wall clock.
    pub windows: Windows,
    /// The node's usage report.
    pub report: Report,
    /// The waiting requests that the leader might not have received yet.
    pub queued: Vec<QueuedRequest>,
    /// The node's requests for more units in its pool slices.
    pub lease_requests: Vec<LeaseRequest>,
    /// The node's requests for slices of callers' limits.
    pub slice_requests: Vec<CallerSliceRequest>,
    /// The number of the latest recall that the node has handled.
    pub last_recall: u64,
    /// Whether nothing is waiting for the reply, so that the leader can batch this message with others in one entry.
    pub deferrable: bool,
}

/// A message from the leader to a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reply {
    /// The leader's term.
    pub term: u64,
    /// The log index up to which the ledger had been applied when the reply was created.
    pub index: u64,
    /// The ledger time of the reply.
    pub stamp: Stamp,
    /// The recipient's lease.
    pub lease_id: LeaseId,
    /// The number and send time of the contact that this message replies to, or `None` if the message is unsolicited.
    pub in_reply_to: Option<(u64, BootTime)>,
    /// The state of the node's pools.
    pub pools: Vec<PoolReply>,
    /// The leader's decisions, each with the sequence number that it applies to.
    pub decisions: Vec<(u64, LeaderDecision)>,
    /// The latest recall, if a recall is in progress.
    pub recall: SliceRecall,
}

/// The state of a node's slice of one pool.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct PoolReply {
    /// The ID of the pool.
    pub pool: PoolId,
    /// The total units granted to the node since the start of the epoch.
    pub granted: Amounts,
    /// Whether requests are queued for the pool. If so, the node must return unspent units and stop admitting locally.
    pub contended: bool,
    /// The pool's cluster-wide queued demand and available capacity.
    pub backlog: Backlog,
}

/// The queued demand and available capacity of a pool, used to estimate `Retry-After`.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct Backlog {
    /// The queued units of each rate limit, by effective priority. Debt counts toward the highest priority.
    pub waiting: ByRate<Vec<u64>>,
    /// The available units of each rate limit.
    pub levels: ByRate<u64>,
    /// The remaining duration of the provider's backoff.
    ///
    /// Units: microseconds.
    pub backoff_us: u64,
}

/// The leader's decision on a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LeaderDecision {
    /// The request can be sent while the lease with this epoch is valid.
    Granted {
        /// The epoch in which the request was granted.
        epoch: Epoch,
        /// The capacity reserved for the request.
        hold: Hold,
        /// The request's position in the queue on arrival, starting at 1, or `None` if it did not wait.
        position: Option<u32>,
        /// Whether aging raised the request above its original priority.
        aged: bool,
    },
    /// A tenant's limit rejected the request.
    Rejected {
        /// The tenant that owns the limit.
        scope: Scope,
        /// The limit that rejected the request.
        dimension: Dimension,
        /// The earliest time at which a retry can succeed.
        retry: Retry,
        /// The delay until `retry`, in microseconds of ledger time.
        retry_us: u64,
    },
}
