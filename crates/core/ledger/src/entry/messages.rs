//! The messages between nodes and the leader.

use super::{Amounts, Hold, LeaseId, ReplicaNeed, Report, Retry};
use crate::model::{ByRate, CallerAmounts, Dimension, Epoch, PoolId, Priority, Scope, Spend, Tenants, Windows};
use crate::time::{Boot, Stamp};
use std::sync::Arc;

/// A request on its way to the ledger.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    /// Of which pool.
    pub pool: PoolId,
    /// How urgent.
    pub priority: Priority,
    /// Worst case, prompt and output, and what that costs.
    pub spend: Spend,
    /// What it weighs among tenants of one priority.
    pub weight: u64,
    /// Whose it is, for fairness.
    pub tenant: Option<Scope>,
    /// The limits of the caller.
    pub tenants: Tenants,
    /// What it needs of a replica, where its pool has replicas: only the leader gives room on them.
    pub replica: Option<Arc<ReplicaNeed>>,
}

impl Request {
    /// Whether it takes only what others leave: see [`Priority::GAPS`].
    pub(crate) fn fills_gaps(&self) -> bool {
        self.priority == Priority::GAPS
    }
}

/// A request that waits for the leader's decision.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QueuedRequest {
    /// Its number, given by its node.
    pub seq: u64,
    /// What it asks for.
    pub request: Request,
    /// How long it has waited.
    ///
    /// Units: microseconds.
    pub waited_us: u64,
}

/// Units of a pool that a node lacks in its slice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaseRequest {
    /// The pool.
    pub pool: PoolId,
    /// Units beyond those at hand.
    pub amounts: Amounts,
}

/// A slice of a caller's limits that a node requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CallerSliceRequest {
    /// Its number, given by its node; the same when it is requested again.
    pub seq: u64,
    /// What it is to hold. The leader may grant less, unless it is tokens of quotas only.
    pub amounts: CallerAmounts,
    /// The limits of the caller.
    pub tenants: Tenants,
}

/// Limits of which nodes are to give back what they do not use, before one of them refuses.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SliceRecall {
    /// Grows with every one.
    pub number: u64,
    /// Whose.
    pub scopes: Vec<Scope>,
}

/// A node's message to the leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Contact {
    /// Who.
    pub who: LeaseId,
    /// Number of this message.
    pub number: u64,
    /// When it was sent, by the node's clock; the answer carries it back.
    pub sent: Boot,
    /// The windows that its wall clock shows.
    pub windows: Windows,
    /// What the node did.
    pub report: Report,
    /// Requests that wait, and that the leader may not know.
    pub queued: Vec<QueuedRequest>,
    /// What its slices of pools lack.
    pub lease_requests: Vec<LeaseRequest>,
    /// Slices of quotas that it requests.
    pub slices: Vec<CallerSliceRequest>,
    /// The newest recall that it has followed.
    pub recalled: u64,
    /// Nobody waits for an answer: the leader may keep it for an entry with others.
    pub deferrable: bool,
}

/// The leader's message to a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reply {
    /// The leader's term.
    pub term: u64,
    /// Log index up to which the ledger was applied for it.
    pub index: u64,
    /// Ledger time.
    pub stamp: Stamp,
    /// To whom.
    pub who: LeaseId,
    /// Which message it answers: number and sending time; none when it answers no message.
    pub answers_to: Option<(u64, Boot)>,
    /// The node's pools.
    pub pools: Vec<PoolReply>,
    /// Decisions.
    pub decisions: Vec<(u64, LeaderDecision)>,
    /// The newest recall, if one is under way.
    pub recall: SliceRecall,
}

/// What a node holds of one pool.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct PoolReply {
    /// The pool.
    pub pool: PoolId,
    /// Units granted since the epoch began.
    pub granted: Amounts,
    /// Others wait: give back what is unspent, admit nothing from memory.
    pub contended: bool,
    /// What waits over the cluster and what there is.
    pub backlog: Backlog,
}

/// What waits at a pool, for the estimate of Retry-After.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct Backlog {
    /// Units of each rate that wait, by effective priority; debt counts as the most urgent.
    pub waiting: ByRate<Vec<u64>>,
    /// Units at hand.
    pub levels: ByRate<u64>,
    /// For how long the provider wants to be left alone.
    ///
    /// Units: microseconds.
    pub rest_us: u64,
}

/// The leader's decision on a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LeaderDecision {
    /// It may go, within the lease of this epoch.
    Granted {
        /// The epoch it was granted in.
        epoch: Epoch,
        /// What it holds.
        hold: Hold,
        /// Its place in the queue when it came, from 1; none when it did not wait.
        position: Option<u32>,
        /// It overtook its own priority by aging.
        aged: bool,
    },
    /// A tenant's limit refused it.
    Refused {
        /// Whose.
        scope: Scope,
        /// Which.
        dimension: Dimension,
        /// When it would do.
        retry: Retry,
        /// Microseconds until then, by ledger time.
        retry_us: u64,
    },
}
