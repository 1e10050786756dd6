//! The record of an admitted request, which the request keeps until it is settled or released.

use crate::entry::{Amounts, ReplicaId};
use crate::model::{CountedQuotas, Epoch, PoolId, Spend};
use crate::time::BootTime;

/// Permission to send one request upstream. A ticket must be passed exactly once to either `LeaseHolder::settle` or
/// `LeaseHolder::release`.
#[derive(Debug, PartialEq, Eq)]
pub struct Ticket {
    pub(super) pool: PoolId,
    pub(super) epoch: Epoch,
    pub(super) amounts: Amounts,
    pub(super) slot: u64,
    /// The running total of the pool's tokens that this node had spent under its lease when it issued the ticket,
    /// including this request's tokens.
    pub(super) tokens_spent: u64,
    /// The time at which the ticket was issued.
    pub(super) issued_at: BootTime,
    /// The sequence number of the reservation that covers this request against its caller's limits, if any. It is
    /// either the request's own reservation or one shared by many requests (a caller slice).
    pub(super) seq: Option<u64>,
    /// The request's maximum usage.
    pub(super) max_usage: Spend,
    pub(super) remaining_quota: RemainingQuota,
    pub(super) source: TicketSource,
    pub(super) send_by: BootTime,
    pub(super) replica: Option<ReplicaId>,
    pub(super) is_batch: bool,
    /// Whether the request has not released its caller's concurrency permit yet.
    pub(super) has_caller_permit: bool,
    /// Whether the leader granted so much of a burst size that a similar request needs the bucket to refill first.
    pub(super) blocks_refill: bool,
}

/// The node's view of a caller's remaining quotas after a request was admitted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RemainingQuota {
    /// The lowest number of tokens that remain in any of the caller's token quotas, or `None` if the caller has no
    /// token quota.
    pub tokens: Option<u64>,
    /// The lowest amount that remains in any of the caller's budgets, in nano-USD, or `None` if the caller has no
    /// budget.
    pub budget: Option<u64>,
    /// The remaining amounts of the agent session's limits, as `[budget in nano-USD, tokens]`. An element is `None` if
    /// no such limit applies.
    pub session: [Option<u64>; 2],
    /// The quotas that the request counts toward.
    pub counted: CountedQuotas,
}

/// The source of a ticket's capacity.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TicketSource {
    /// The capacity was granted by the leader under the node's lease, either in advance or for this request alone.
    Lease,
    /// The capacity comes from the node's slice, and is not reported as spent until the ticket is confirmed.
    ProvisionalSlice,
    /// The capacity is the leader's grant `seq`, which is not reported as started until the ticket is confirmed.
    ProvisionalGrant { seq: u64 },
    /// The node's fixed share of the pool in `fair_share` mode, which it can use without the leader.
    Share,
    /// The capacity comes from the given version of the node's share, and stays leased until the ticket is confirmed.
    ProvisionalShare { version: u64 },
    /// The request took no capacity, because the node is cut off from the cluster and the pool is in `fail_open` mode.
    Unlimited,
}

impl Ticket {
    /// Returns the sequence number of the reservation that covers this request against its caller's limits, if there is
    /// one.
    pub fn reservation(&self) -> Option<u64> {
        self.seq
    }

    /// Returns the replica that the request was placed on, if any.
    pub fn replica(&self) -> Option<ReplicaId> {
        self.replica
    }

    /// Returns the caller's remaining quotas.
    pub fn remaining_quota(&self) -> RemainingQuota {
        self.remaining_quota
    }

    /// Returns the sequence number of the node's lease under which the ticket was issued.
    pub fn epoch(&self) -> Epoch {
        self.epoch
    }

    /// Returns the running total of the pool's tokens that the node had spent under its lease when it issued this
    /// ticket. The total includes this request's tokens, but not the tokens of other provisional tickets. It is written
    /// to the usage journal, so that if the node is lost, the ledger can tell how much of its capacity was never spent.
    pub fn tokens_spent(&self) -> u64 {
        self.tokens_spent
    }

    /// Returns whether the ticket was issued without a lease or the leader, either from the node's fixed share of the
    /// pool or without limits in `fail_open` mode.
    pub fn is_without_lease(&self) -> bool {
        matches!(self.source, TicketSource::Share | TicketSource::ProvisionalShare { .. } | TicketSource::Unlimited)
    }

    /// Returns whether the ticket still has to be confirmed before its request can be sent.
    pub fn is_provisional(&self) -> bool {
        matches!(
            self.source,
            TicketSource::ProvisionalSlice
                | TicketSource::ProvisionalGrant { .. }
                | TicketSource::ProvisionalShare { .. }
        )
    }

    /// Returns whether the time in which the request could be sent has passed.
    pub fn is_expired(&self, now: BootTime) -> bool {
        now >= self.send_by
    }
}
