//! Log entries and the messages between nodes and the leader. These types are plain data, and the `state`, `holder` and
//! `policy` modules implement their behavior.

mod amounts;
mod messages;
mod replicas;
mod report_split;
mod session;

pub use messages::{
    Backlog, CallerSliceRequest, LeaderDecision, LeaseRequest, NodeMessage, PoolReply, QueuedRequest, Reply, Request,
    SliceRecall,
};

pub use amounts::{Amounts, PoolReport, RateReport, Refund};
pub use replicas::{
    EngineMetrics, Guarantee, Prefix, ReplicaChange, ReplicaCheck, ReplicaId, ReplicaNeed, ReplicaSettings,
};
pub use session::SessionStart;

use crate::model::{
    ByRate, CallerAmounts, CircuitLimits, CountedQuotas, Credential, DegradedMode, Dimension, Epoch, FirewallRules,
    Incarnation, LocalClock, ModelList, NodeId, PoolId, PoolLimits, QuotaKind, QuotaWindow, Scope, Spend, TenantLimits,
    Tenants, TimeRuleChange,
};
use crate::time::Stamp;
use std::sync::Arc;

/// The position of an entry in the Raft log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Default, serde::Serialize, serde::Deserialize)]
pub struct LogPos {
    /// The term in which the entry was appended.
    pub term: u64,
    /// The index of the entry.
    pub index: u64,
}

/// An entry of the Raft log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The term in which the proposer was the leader. An entry that is appended in another term is void.
    pub proposer_term: u64,
    /// The ledger time of the entry.
    pub stamp: Stamp,
    /// The operations to apply, in order.
    pub ops: Vec<Op>,
}

/// An operation on the ledger.
///
/// The human-readable format is an object whose `op` field contains the operation's name in snake case.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
#[serde(tag = "op", rename_all = "snake_case")]
pub enum Op {
    /// Sets a pool's limits. Creates the pool if no pool has this name.
    SetPool {
        /// The name of the pool.
        name: Arc<str>,
        /// The new limits of the pool.
        limits: PoolLimits,
        /// The maximum request duration in microseconds. The permits of a lost node are released after this time.
        request_us_max: u64,
    },
    /// Sets a pool's limits like `SetPool`, unless the limits have been set again since the caller read them.
    ChangePool {
        /// The name of the pool.
        name: Arc<str>,
        /// The pool version that the caller read, or 0 if the pool did not exist.
        version: u64,
        /// The new limits of the pool.
        limits: PoolLimits,
        /// The maximum request duration in microseconds, as in `SetPool`.
        request_us_max: u64,
    },
    /// Removes a pool.
    RemovePool {
        /// The name of the pool.
        name: Arc<str>,
    },
    /// Registers a newly started process as the node's current incarnation.
    NodeUp {
        /// The node that started.
        node: NodeId,
        /// The machine's boot ID, which distinguishes a process restart from a machine reboot.
        boot_id: Arc<str>,
        /// The node's start count, which prevents a delayed or duplicate message from creating another incarnation.
        life: u64,
    },
    /// Applies a node's usage report and renews its lease.
    Contact {
        /// The lease of the reporting node.
        who: LeaseId,
        /// The node's usage report.
        report: Report,
    },
    /// Ends the lease of an unresponsive node.
    Expire {
        /// The lease to end.
        who: LeaseId,
    },
    /// Releases the permits of lost incarnations whose deadline has passed.
    FreeLost,
    /// Leases a slice of a pool to a node, so that the node can admit requests locally.
    Grant {
        /// The lease that receives the slice.
        who: LeaseId,
        /// The pool that provides the slice.
        pool: PoolId,
        /// The size of the slice.
        amounts: Amounts,
    },
    /// Atomically reserves capacity for one request across all of its limits.
    Reserve {
        /// The lease of the node that serves the request.
        who: LeaseId,
        /// The request's sequence number, assigned by its node.
        seq: u64,
        /// The pool to reserve capacity from.
        pool: PoolId,
        /// The request's maximum usage. The cost counts toward budgets.
        spend: Spend,
        /// The caller's limits.
        tenants: Tenants,
    },
    /// Reserves capacity like `Reserve`, and places the request on a replica of the pool. Requires cluster level 6.
    Place {
        /// The lease of the node that serves the request.
        who: LeaseId,
        /// The request's sequence number, assigned by its node.
        seq: u64,
        /// The pool to reserve capacity from.
        pool: PoolId,
        /// The request's maximum usage, as in `Reserve`.
        spend: Spend,
        /// The caller's limits.
        tenants: Tenants,
        /// The replica to place the request on.
        replica: ReplicaId,
        /// The capacity that the request needs on the replica.
        need: Arc<ReplicaNeed>,
    },
    /// Updates the recorded state of a pool's replicas. Requires cluster level 6.
    Replicas {
        /// The name of the pool.
        pool: Arc<str>,
        /// The change to apply.
        #[serde(flatten)]
        change: ReplicaChange,
    },
    /// Reserves a slice of a caller's limits, from which a node admits many requests locally.
    Lend {
        /// The lease that receives the slice.
        who: LeaseId,
        /// The reservation's sequence number, assigned by the node.
        seq: u64,
        /// The maximum combined usage of the slice's requests.
        #[serde(flatten)]
        amounts: CallerAmounts,
        /// The caller's limits.
        tenants: Tenants,
    },
    /// Lowers the charge for a lost reservation. A charge can be corrected only once, while its window is open.
    Correct {
        /// The node that held the reservation.
        node: NodeId,
        /// The incarnation that held the reservation.
        incarnation: Incarnation,
        /// The reservation's sequence number.
        seq: u64,
        /// The request's actual usage.
        used: Spend,
    },
    /// Starts the next day for quotas.
    RollDay {
        /// Days since 1970-01-01 in the quota time zone. Must be the current day plus one, unless no day is set yet.
        day: u64,
    },
    /// Removes rows that are equivalent to a newly created row.
    Checkpoint,
    /// Revokes a key or all of a tenant's keys, regardless of the contents of any key store.
    Revoke {
        /// The credential to reject from now on.
        credential: Credential,
        /// The last day to keep the revocation, which is a year after the key expires or `u64::MAX`.
        ///
        /// Units: days since 1970-01-01, as in `RollDay`.
        until_day: u64,
    },
    /// Starts the next month for quotas.
    RollMonth {
        /// Months since January 1970 in the quota time zone. Must be the current month plus one, unless none is set.
        month: u64,
    },
    /// Starts a new quarter hour. Hourly quotas and the days of tenants with a custom time zone use quarter hours.
    RollQuarter {
        /// Quarter hours since the Unix epoch. Must be later than the current quarter hour.
        quarter: u64,
    },
    /// Manually adjusts a tenant's quota usage in the current window.
    AdjustQuota {
        /// The tenant and its limits.
        limits: TenantLimits,
        /// The quota to adjust.
        kind: QuotaKind,
        /// The amount to add to the usage. The resulting usage is clamped at zero.
        delta: i64,
        /// The actor who made the change, for auditing.
        by: Arc<str>,
    },
    /// Corrects a tenant's usage in an open window after its requests were repriced. Requires cluster level 6.
    RepriceQuota {
        /// The tenant and its limits.
        limits: TenantLimits,
        /// The quota to correct.
        kind: QuotaKind,
        /// The window in which the requests were counted.
        window: u64,
        /// The change in the cost of the requests, which is negative if they cost less.
        delta: i64,
    },
    /// Sets a tenant's limits. These limits also apply to reservations that carry an older version.
    SetTenant {
        /// The tenant's new limits.
        limits: TenantLimits,
    },
    /// Enables the features of a cluster level. From then on, every build in the cluster must support that level.
    Finalize {
        /// The new cluster level. The cluster never returns to a lower level.
        level: u32,
    },
    /// Sets how nodes serve a pool when they cannot reach a majority.
    SetMode {
        /// The name of the pool.
        pool: Arc<str>,
        /// The mode to use without a majority.
        mode: DegradedMode,
        /// The percentage of the pool that is divided into shares in `fair_share` mode. The rest is the common part.
        share_percent: u8,
        /// The nodes that own the shares, which are the voters in order.
        owners: Vec<NodeId>,
    },
    /// Reports the results of upstream requests to a target. Nodes report every failure, and a response after failures.
    #[serde(rename = "outcome")]
    ReportCalls {
        /// The name of the target.
        target: Arc<str>,
        /// Whether the target responded before the failures in `failures`. A rejection also counts as a response.
        answered: bool,
        /// The number of consecutive failures, counting only failures that the target caused.
        failures: u32,
        /// The probe ID if the request was a probe. A probe with neither a response nor a failure was never sent.
        probe: Option<ProbeId>,
        /// The settings for opening the circuit and probing the target.
        limits: CircuitLimits,
    },
    /// Allows a node to probe a target whose circuit is open.
    ProbeGrant {
        /// The ID of the probe, which includes its node.
        id: ProbeId,
        /// The name of the target.
        target: Arc<str>,
        /// The maximum duration of the probe, from the grant to the end of the upstream request.
        ///
        /// Units: microseconds of ledger time.
        probe_us_max: u64,
    },
    /// Manually opens or closes a circuit. A manually opened circuit stays open until it is closed manually.
    SetCircuit {
        /// The name of the target.
        target: Arc<str>,
        /// `true` to open the circuit, or `false` to close it.
        open: bool,
        /// The actor who made the change, for auditing.
        by: Arc<str>,
    },
    /// Claims an idempotency key for a request, unless another request owns the key.
    Claim {
        /// The hash of the tenant and the idempotency key.
        key: [u8; 16],
        /// The node that serves the request.
        node: NodeId,
        /// The request ID.
        request: [u8; 16],
        /// The hash of the request's content.
        asked: [u8; 16],
        /// The duration of the claim.
        ///
        /// Units: microseconds of ledger time.
        ttl_us: u64,
    },
    /// Releases the idempotency key of a request that produced no result to keep.
    Release {
        /// The hash of the tenant and the idempotency key.
        key: [u8; 16],
        /// The ID of the request that owns the key.
        request: [u8; 16],
    },
    /// Starts or stops draining a node. A draining node returns its capacity and receives no new slices or shares.
    Drain {
        /// The node to drain.
        node: NodeId,
        /// `true` to start draining, or `false` to stop.
        on: bool,
        /// The actor who made the change, for auditing.
        by: Arc<str>,
    },
    /// Immediately releases a node's capacity after an operator has confirmed that its process is dead.
    Fence {
        /// The node to fence.
        node: NodeId,
        /// The incarnation that is dead.
        incarnation: Incarnation,
        /// The actor who made the change, for auditing.
        by: Arc<str>,
    },
    /// Starts a session for an API key.
    BeginSession {
        /// The session's scope and the per-session limits of its key.
        limits: TenantLimits,
        /// The session's other attributes.
        start: SessionStart,
    },
    /// Stops a session or allows it to continue.
    ChangeSession {
        /// The scope of the session.
        scope: Scope,
        /// `true` to stop the session, or `false` to allow it to continue.
        stop: bool,
        /// The additional tokens that the session can use.
        tokens: u64,
        /// The additional budget that the session can spend, in nano-USD.
        cost_nano_usd: u64,
        /// The actor who made the change, for auditing.
        by: Arc<str>,
    },
    /// Records that a request was rejected outright because too little of a quota remained.
    Exhausted {
        /// The tenant that owns the quota.
        scope: Scope,
        /// The exhausted quota.
        kind: QuotaKind,
    },
    /// Activates new guardrail rules, which a majority of the nodes have stored on disk.
    SetFirewall {
        /// The new rules. Their version number must be the current number plus one.
        #[serde(flatten)]
        rules: FirewallRules,
        /// The actor who made the change, for auditing.
        by: Arc<str>,
    },
    /// Activates a new model list, which a majority of the nodes have stored on disk.
    SetModels {
        /// The new model list. Its version number must be the current number plus one.
        #[serde(flatten)]
        models: ModelList,
        /// The actor who made the change, for auditing.
        by: Arc<str>,
    },
    /// Records the limits that a provider reported, which apply to all nodes together.
    HearProvider {
        /// The name of the pool. The pool is created if it does not exist.
        pool: Arc<str>,
        /// The maximum request duration as in `SetPool`. Used only if the pool is created.
        request_us_max: u64,
        /// The provider's report.
        #[serde(flatten)]
        report: ProviderReport,
    },
    /// Changes the schedules, or reports which schedules are active according to a node's wall clock.
    TimeRules {
        /// The change to apply.
        #[serde(flatten)]
        change: TimeRuleChange,
        /// The actor who made the change, for auditing. Empty if a node made the change automatically.
        by: Arc<str>,
    },
}

/// The rate limit information that a provider reported.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize)]
pub struct ProviderReport {
    /// The provider's rate limits. Omitted limits keep their last known values.
    pub limits: PoolLimits,
    /// The remaining capacity of each rate limit, if the provider reported it.
    #[serde(serialize_with = "amounts::serialize_remaining")]
    pub left: ByRate<Option<u64>>,
    /// The backoff in microseconds, if the provider rejected a request and asked for a backoff.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rest_us: Option<u64>,
}

/// The ID of a lease, which consists of a node, an incarnation and an epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Default, serde::Serialize)]
pub struct LeaseId {
    /// The node that holds the lease.
    pub node: NodeId,
    /// The incarnation of the node's process.
    pub incarnation: Incarnation,
    /// The sequence number of the lease.
    pub epoch: Epoch,
}

/// The ID of a probe. The node assigns the ID, so it can report the probe's end even if the grant was lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Default, serde::Serialize, serde::Deserialize)]
pub struct ProbeId {
    /// The node that sends the probe.
    pub node: NodeId,
    /// The incarnation of the node's process.
    pub incarnation: Incarnation,
    /// The sequence number that the process assigned to the probe.
    pub number: u64,
}

/// A node's usage report. Reports are cumulative, so they can safely be lost, duplicated or reordered.
#[derive(Clone, Debug, PartialEq, Eq, Default, serde::Serialize)]
pub struct Report {
    /// The node's counters for each pool.
    pub pools: Vec<PoolReport>,
    /// The sequence numbers of the reservations whose units are now included in the `pools` counters.
    pub absorbed: Vec<u64>,
    /// The reservations that have ended.
    pub ends: Vec<ReservationEnd>,
    /// The low-water mark. Every reservation with a lower sequence number has ended.
    pub low: u64,
    /// The pool shares that the node has written to disk, as pairs of pool ID and share version.
    pub shares: Vec<(PoolId, u64)>,
    /// The slices of callers' limits that the node has reduced.
    pub lowered: Vec<SliceReduction>,
}

/// The new maximum size of a slice of a caller's limits, after its node has returned the rest. The rate and quota
/// amounts are final, so the slice admits no further requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize)]
pub struct SliceReduction {
    /// The sequence number of the slice's reservation.
    pub seq: u64,
    /// The amount of each limit that the slice keeps.
    #[serde(flatten)]
    pub amounts: CallerAmounts,
    /// The tokens that the slice's requests have used so far in excess of what they and the slice reserved.
    #[serde(skip_serializing_if = "is_zero")]
    pub overrun: u64,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes fields so")]
fn is_zero(units: &u64) -> bool {
    *units == 0
}

/// The final usage of a reservation that has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize)]
pub struct ReservationEnd {
    /// The reservation's sequence number.
    pub seq: u64,
    /// The actual usage, or `None` if the reservation was void.
    pub used: Option<Spend>,
    /// The number of requests that were sent, if the reservation is a slice.
    #[serde(skip_serializing_if = "is_zero")]
    pub requests: u64,
}

/// The result of applying a log entry.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct ApplyResult {
    /// The position of the entry in the log.
    pub position: LogPos,
    /// Whether the entry was ignored because its proposer's term had ended.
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
        /// The window in which the threshold was reached.
        window: u64,
        /// The threshold, as a percentage of the quota.
        percent: u8,
        /// The usage in the window.
        used: u64,
        /// The quota's limit.
        limit: u64,
    },
}

/// The result of applying one operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The operation succeeded.
    Done,
    /// The operation succeeded for the pool with this ID.
    Pool(PoolId),
    /// The process is registered with this incarnation.
    Up(Incarnation),
    /// The specified lease is not current. Contains the current epoch if the incarnation is still alive.
    Stale(Option<Epoch>),
    /// A reservation was made with this hold.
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
    /// The operation had no effect because its target is missing or has changed, or because it was already applied.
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
    /// A retry can succeed when this quarter hour starts, counted from the Unix epoch.
    Quarter(u64),
    /// A retry can succeed when another of the tenant's requests completes.
    OnRelease,
    /// The request can never succeed under this limit, which allows at most this amount.
    Never(u64),
    /// The request can never succeed, because the session was stopped or because too little of a lifetime quota remains
    /// even after running requests complete.
    Ended,
}

impl Retry {
    /// Returns the time at which a quota resets, given its current `window`.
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

/// The pool units that a reservation took, and whether the reservation holds tenant limits until it ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct Hold {
    /// The units that the node adds to its counters when it starts the request.
    pub amounts: Amounts,
    /// Whether the reservation holds tenant limits, in which case the node must report its end.
    pub holds_tenant_limits: bool,
    /// The lowest remaining amount among the token quotas.
    pub quota_left: Option<u64>,
    /// The lowest remaining amount among the budgets, in nano-USD.
    pub budget_left: Option<u64>,
    /// The session's remaining budget in nano-USD, followed by its remaining tokens.
    pub session_left: [Option<u64>; 2],
    /// The slot of ledger time in which the reservation was made. Refunds are calculated from this slot.
    pub slot: u64,
    /// The quotas that the reservation counts toward.
    pub counted_quotas: CountedQuotas,
    /// The reserved amounts, if the reservation is a slice of all of a caller's limits.
    pub slice: Option<CallerAmounts>,
    /// The replica that the request was placed on, if any. The node must report the end of a placed request.
    pub replica: Option<ReplicaId>,
}
