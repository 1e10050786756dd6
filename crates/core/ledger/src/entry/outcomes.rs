//! The results of applying a log entry: an outcome for each operation, and the effects that nodes act on.

use super::{Amounts, LogPos, ReplicaId};
use crate::model::{
    CallerAmounts, CountedQuotas, Dimension, Epoch, Incarnation, LocalClock, PoolId, QuotaKind, QuotaWindow, Scope,
};
use crate::time::Stamp;

/// The result of applying a log entry.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct ApplyResult {
    /// The position of the entry in the log.
    pub position: LogPos,
    /// Whether the entry was ignored because the node that proposed it was no longer the leader when it was appended.
    pub is_void: bool,
    /// The outcome of each operation, in order.
    pub outcomes: Vec<Outcome>,
    /// The events that components outside the ledger need to handle.
    pub effects: Vec<Effect>,
}

/// An event that results from applying an entry and is handled outside the ledger. Only the leader acts on effects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// A quota's usage reached a threshold for the first time in its window.
    QuotaReached {
        /// The tenant that owns the quota.
        scope: Scope,
        /// The quota that reached the threshold.
        kind: QuotaKind,
        /// The number of the quota window, such as the day or month, in which the threshold was reached.
        window: u64,
        /// The threshold, as a percentage of the quota.
        percent: u8,
        /// The amount of the quota that has been used in the current window, in the quota's unit (tokens, requests or
        /// nano-USD).
        used: u64,
        /// The quota's limit, in the same unit as `used`.
        limit: u64,
    },
}

/// The result of applying one operation.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(clippy::large_enum_variant, reason = "a grant is the usual case, so a box would add an allocation")]
pub enum Outcome {
    /// The operation succeeded.
    Done,
    /// The operation succeeded for the pool with this ID.
    Pool(PoolId),
    /// The node's process was registered. The payload is the incarnation that identifies this run of the process.
    Up(Incarnation),
    /// The operation was ignored because it refers to a lease that has ended. Contains the sequence number of the
    /// node's current lease, or `None` if the process that held the old lease has ended too.
    Stale(Option<Epoch>),
    /// The reservation succeeded. The payload describes the capacity that was reserved.
    Reserved(Hold),
    /// The pool has insufficient capacity, and nothing was reserved.
    Short,
    /// A tenant's limit rejected the request, and nothing was reserved.
    Refused {
        /// The tenant that owns the limit.
        scope: Scope,
        /// The limit that rejected the request.
        dimension: Dimension,
        /// The earliest time at which a retry can succeed.
        retry: Retry,
    },
    /// The operation had no effect, because the object that it refers to is missing or has changed, or because the
    /// operation was already applied.
    Nothing,
}

/// The earliest time at which a retry of a rejected request can succeed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Retry {
    /// A retry can succeed at this ledger time.
    At(Stamp),
    /// A retry can succeed when the daily quota resets.
    NextDay,
    /// A retry can succeed when the monthly quota resets.
    NextMonth,
    /// A retry can succeed when the weekly quota resets.
    NextWeek,
    /// A retry can succeed at the start of the given quarter hour. The value is the number of 15-minute intervals since
    /// the Unix epoch.
    Quarter(u64),
    /// A retry can succeed when another of the tenant's requests completes and releases its capacity.
    OnRelease,
    /// The request is too large to ever fit within the limit. The value is the largest amount that the limit allows.
    Never(u64),
    /// The request can never succeed. Either its session was stopped, or a lifetime quota will not have enough left
    /// even after the running requests complete.
    Ended,
}

impl Retry {
    /// Returns the `Retry` for the moment when the quota `kind` resets, or `Ended` for a lifetime quota. `window` is
    /// the number of the quota's current hour, day, week or month. `clock` is the tenant's custom time zone, if it has
    /// one.
    pub fn at_window_reset(clock: Option<LocalClock>, kind: QuotaKind, window: u64) -> Self {
        match (kind.window(), clock) {
            (QuotaWindow::Total, _) => Self::Ended,
            (QuotaWindow::Hour, None) => {
                Self::Quarter(LocalClock { ahead: 0, since: 0 }.next_window_start(kind, window))
            }
            (_, Some(clock)) => Self::Quarter(clock.next_window_start(kind, window)),
            (QuotaWindow::Day, None) => Self::NextDay,
            (QuotaWindow::Week, None) => Self::NextWeek,
            (QuotaWindow::Month, None) => Self::NextMonth,
        }
    }
}

/// The result of a successful reservation: the pool capacity that was reserved, and what remains of the caller's
/// quotas.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct Hold {
    /// The pool capacity that was reserved. The node adds it to its own usage counters when it starts the request.
    pub amounts: Amounts,
    /// Whether capacity is also reserved from the limits of an API key, user or team. If so, the node must report when
    /// the reservation ends.
    pub holds_tenant_limits: bool,
    /// The tokens left in the caller's token quota, or `None` if it has none. If there are several token quotas, this
    /// is the lowest remainder.
    pub quota_left: Option<u64>,
    /// The amount left in the caller's budget in nano-USD, or `None` if it has none. If there are several budgets, this
    /// is the lowest remainder.
    pub budget_left: Option<u64>,
    /// The remaining amounts of the agent session's limits, as `[budget in nano-USD, tokens]`. An element is `None` if
    /// no such limit applies.
    pub session_left: [Option<u64>; 2],
    /// The 100 ms slot of ledger time in which the reservation was made. Any unused capacity is later reported as a
    /// refund for this slot.
    pub slot: u64,
    /// The quotas that the reservation counts toward.
    pub counted_quotas: CountedQuotas,
    /// The granted amounts if this reservation is a slice, and `None` if it is for a single request. A slice is
    /// capacity that a node reserves in advance from a caller's limits to cover many requests.
    pub slice: Option<CallerAmounts>,
    /// The inference engine replica that the request was assigned to, if any. If set, the node must report when the
    /// request ends.
    pub replica: Option<ReplicaId>,
}
