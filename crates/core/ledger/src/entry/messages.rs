//! The messages between nodes and the leader.

use super::{Amounts, Hold, LeaseId, ReplicaNeed, Report, Retry};
use crate::model::{ByRate, CallerAmounts, Dimension, Epoch, PoolId, Priority, Scope, Spend, Tenants, Windows};
use crate::time::{BootTime, Stamp};
use std::sync::Arc;

/// The description of a client request that the ledger needs to decide whether to admit it: its pool, priority, size
/// and limits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    /// The pool that the request uses.
    pub pool: PoolId,
    /// The request's priority.
    pub priority: Priority,
    /// The request's maximum input and output tokens, and their cost.
    pub spend: Spend,
    /// The request's size for fair queuing, based on its token counts. Serving a heavier request moves its tenant
    /// further back among the tenants with the same priority.
    pub weight: u64,
    /// The tenant that the request belongs to for fair queuing.
    pub tenant: Option<Scope>,
    /// The limits of the API key, user and team that sent the request.
    pub tenants: Tenants,
    /// The capacity that the request needs on an inference engine replica, or `None` if its pool has no replicas. Only
    /// the leader grants replica capacity.
    pub replica: Option<Arc<ReplicaNeed>>,
}

impl Request {
    /// Returns whether this is a batch request, which may only use capacity that other requests leave unused. See
    /// [`Priority::BATCH`].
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

/// A node's request to the leader for more of a pool's capacity in advance, from which the node can admit requests
/// locally.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaseRequest {
    /// The pool whose capacity the node requests.
    pub pool: PoolId,
    /// The tokens, requests and concurrency permits that the node needs in addition to the ones that it already holds.
    pub amounts: Amounts,
}

/// A node's request to reserve part of a caller's limits in advance (a slice), so that it can admit the caller's
/// requests locally.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CallerSliceRequest {
    /// The sequence number that the node assigned to the requested reservation. If the request is resent, it keeps this
    /// number.
    pub seq: u64,
    /// The amounts that the node wants to reserve. The leader may grant less, except that a request for token quota
    /// alone is granted in full or not at all.
    pub amounts: CallerAmounts,
    /// The limits of the API key, user and team that the capacity is reserved from.
    pub tenants: Tenants,
}

/// The leader's instruction for all nodes to return the unused capacity that they reserved in advance (their slices)
/// from certain tenants' limits. The leader sends a recall before it rejects a request under one of those limits,
/// because the returned capacity may be enough to admit the request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SliceRecall {
    /// The sequence number of this recall. Each new recall has a higher number, so that nodes handle it only once.
    pub number: u64,
    /// The tenants whose unused, pre-reserved capacity the nodes must return.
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
    /// The current day, month and quarter hour according to the node's wall clock, which determine when quotas reset.
    pub windows: Windows,
    /// The node's usage report.
    pub report: Report,
    /// The waiting requests that the leader might not have received yet.
    pub queued: Vec<QueuedRequest>,
    /// The node's requests for more pool capacity in advance, from which it admits requests locally.
    pub lease_requests: Vec<LeaseRequest>,
    /// The node's requests to reserve capacity in advance from callers' limits.
    pub slice_requests: Vec<CallerSliceRequest>,
    /// The number of the latest [`SliceRecall`] that the node has handled by returning its unused capacity.
    pub last_recall: u64,
    /// Whether the leader may delay this message to combine it with other nodes' messages in one log entry. Set if
    /// nothing on the node is waiting for the reply.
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
    /// The `number` and `sent_at` of the [`NodeMessage`] that this reply responds to, or `None` if the leader sent it
    /// unprompted.
    pub in_reply_to: Option<(u64, BootTime)>,
    /// For each pool in this reply, the capacity granted to the node and the state of the pool's queue.
    pub pools: Vec<PoolReply>,
    /// The leader's admission decisions, each paired with the sequence number of the request or reservation that it
    /// decides.
    pub decisions: Vec<(u64, LeaderDecision)>,
    /// The leader's current instruction to return unused capacity that was reserved from tenants' limits, if one is in
    /// progress.
    pub recall: SliceRecall,
}

/// The part of a leader's reply that concerns one pool: the capacity granted to the node and the state of the pool's
/// queue.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct PoolReply {
    /// The ID of the pool.
    pub pool: PoolId,
    /// The total capacity of this pool that has been granted to the node since its current lease started.
    pub granted: Amounts,
    /// Whether requests are waiting for this pool in the leader's queue. If so, the node must return its unused
    /// capacity and stop admitting the pool's requests locally.
    pub contended: bool,
    /// The pool's cluster-wide queued demand and available capacity.
    pub backlog: Backlog,
}

/// The queued demand and available capacity of a pool, used to estimate `Retry-After`.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct Backlog {
    /// The total tokens or requests that the queued requests need, indexed by rate limit and then by current priority,
    /// which rises as a request waits. Past usage that exceeded the limit must be repaid first, so it is counted under
    /// the highest priority.
    pub waiting: ByRate<Vec<u64>>,
    /// The tokens or requests that are currently available in each rate limit's bucket.
    pub levels: ByRate<u64>,
    /// The time in microseconds until the end of the backoff, the pause in requests that the provider asked for.
    pub backoff_us: u64,
}

/// The leader's decision on a request.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(clippy::large_enum_variant, reason = "a grant is the usual case, so a box would add an allocation")]
pub enum LeaderDecision {
    /// The request is admitted. The node may send it upstream only while its lease with the given `epoch` is valid.
    Granted {
        /// The sequence number of the node's lease under which the request was granted.
        epoch: Epoch,
        /// The capacity reserved for the request.
        hold: Hold,
        /// The request's position in the queue on arrival, starting at 1, or `None` if it did not wait.
        position: Option<u32>,
        /// Whether the request was granted ahead of higher-priority requests, because its long wait had raised its
        /// priority (aging).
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
