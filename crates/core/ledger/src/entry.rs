//! Log entries and the messages between nodes and the leader. These types are plain data, and the `state`, `holder` and
//! `policy` modules implement their behavior.

mod amounts;
mod messages;
mod outcomes;
mod replicas;
mod report_split;
mod session;

pub use messages::{
    Backlog, CallerSliceRequest, LeaderDecision, LeaseRequest, NodeMessage, PoolReply, QueuedRequest, Reply, Request,
    SliceRecall,
};

pub use amounts::{Amounts, PoolReport, RateReport, Refund};
pub use outcomes::{ApplyResult, Effect, Hold, Outcome, Retry};
pub use replicas::{
    EngineMetrics, Guarantee, Prefix, ReplicaChange, ReplicaCheck, ReplicaId, ReplicaNeed, ReplicaSettings,
};
pub use session::SessionStart;

use crate::model::{
    ByRate, CallerAmounts, CircuitLimits, Credential, DatabaseMark, DegradedMode, Epoch, FirewallRules, Incarnation,
    ModelList, NodeId, PoolId, PoolLimits, QuotaKind, Scope, Spend, TenantLimits, Tenants, TimeRuleChange,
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
    /// The Raft term of the leader that proposed this entry. If the entry is appended in a different term, the proposer
    /// has lost its leadership in between, so the entry's operations are ignored.
    pub proposer_term: u64,
    /// The entry's timestamp in ledger time, the cluster's shared clock, which never goes backward.
    pub stamp: Stamp,
    /// The operations to apply, in order.
    pub ops: Vec<Op>,
}

/// A command for the ledger, the replicated state machine that tracks limits and usage.
///
/// The human-readable format is an object whose `op` field contains the operation's name in snake case.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
#[serde(tag = "op", rename_all = "snake_case")]
pub enum Op {
    /// Sets the token, request and concurrency limits of a pool (the capacity of one model). Creates the pool if no
    /// pool has this name.
    SetPool {
        /// The name of the pool.
        name: Arc<str>,
        /// The new limits of the pool.
        limits: PoolLimits,
        /// The maximum duration of a request, in microseconds. If a node is lost, its concurrency permits are released
        /// after this time, when its requests must have ended.
        request_us_max: u64,
    },
    /// Sets a pool's limits like `SetPool`, but only if the pool's version still equals `version`. This prevents
    /// overwriting a concurrent change.
    ChangePool {
        /// The name of the pool.
        name: Arc<str>,
        /// The pool version that the caller read, or 0 if the pool did not exist.
        version: u64,
        /// The new limits of the pool.
        limits: PoolLimits,
        /// The maximum duration of a request, in microseconds. If a node is lost, its concurrency permits are released
        /// after this time.
        request_us_max: u64,
    },
    /// Removes a pool.
    RemovePool {
        /// The name of the pool.
        name: Arc<str>,
    },
    /// Registers a newly started gateway process for a node and assigns it a new incarnation, which identifies this run
    /// of the process.
    NodeUp {
        /// The node that started.
        node: NodeId,
        /// The machine's boot ID, which distinguishes a process restart from a machine reboot.
        boot_id: Arc<str>,
        /// The number of times that the node's process has started. The ledger uses this count to recognize a delayed
        /// or duplicate `NodeUp`, which must not register the process again.
        life: u64,
    },
    /// Records a node's periodic message to the leader. Applies the node's usage report and renews its lease, which is
    /// its time-limited permission to admit requests locally.
    Contact {
        /// The lease (time-limited permission to admit requests locally) of the node that sent the report.
        who: LeaseId,
        /// The node's usage report.
        report: Report,
    },
    /// Ends the lease of an unresponsive node. The rate limit capacity that the node still held counts as spent,
    /// because the node may have used it without reporting.
    Expire {
        /// The lease to end.
        who: LeaseId,
    },
    /// Releases the concurrency permits of node processes that crashed or became unreachable. Permits are released only
    /// after the maximum request duration has passed, so the requests that used them must have ended.
    FreeLost,
    /// Gives a node part of a pool's capacity in advance (a slice), so that the node can admit requests without
    /// contacting the leader.
    Grant {
        /// The lease of the node that receives the capacity.
        who: LeaseId,
        /// The pool whose capacity is granted.
        pool: PoolId,
        /// The tokens, requests and concurrency permits that are granted.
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
        /// The maximum tokens and cost that the request can use. The cost counts toward budgets.
        spend: Spend,
        /// The limits of the API key, user and team that sent the request.
        tenants: Tenants,
    },
    /// Reserves capacity for one request like `Reserve`, and also assigns the request to one of the inference engine
    /// replicas that serve the model. Can be used only once the cluster's feature level is at least 6.
    Place {
        /// The lease of the node that serves the request.
        who: LeaseId,
        /// The request's sequence number, assigned by its node.
        seq: u64,
        /// The pool to reserve capacity from.
        pool: PoolId,
        /// The maximum tokens and cost that the request can use.
        spend: Spend,
        /// The limits of the API key, user and team that sent the request.
        tenants: Tenants,
        /// The replica to place the request on.
        replica: ReplicaId,
        /// The capacity that the request needs on the replica.
        need: Arc<ReplicaNeed>,
    },
    /// Updates the recorded state of the inference replicas that serve a pool. Requires cluster feature level 6.
    Replicas {
        /// The name of the pool.
        pool: Arc<str>,
        /// The change to apply.
        #[serde(flatten)]
        change: ReplicaChange,
    },
    /// Reserves part of a caller's rate limits and quotas for one node in advance (a slice), so that the node can admit
    /// many of the caller's requests without contacting the leader.
    Lend {
        /// The lease of the node that receives the reserved capacity.
        who: LeaseId,
        /// The reservation's sequence number, assigned by the node.
        seq: u64,
        /// The reserved amounts, which are the most that all requests admitted from this reservation can use together.
        #[serde(flatten)]
        amounts: CallerAmounts,
        /// The limits of the API key, user and team that the capacity is reserved from.
        tenants: Tenants,
    },
    /// Refunds an overcharge. When a node's process is lost, its reservations are charged in full, and this operation
    /// lowers one such charge to the actual usage. A charge can be corrected only once, during its quota window or the
    /// following window. For a lifetime quota, the deadline is `LIFETIME_CORRECTION_DAYS` days.
    Correct {
        /// The node that held the reservation.
        node: NodeId,
        /// The run of the node's process that held the reservation.
        incarnation: Incarnation,
        /// The reservation's sequence number.
        seq: u64,
        /// The request's actual usage.
        used: Spend,
    },
    /// Advances the ledger's current day, which resets daily quotas.
    RollDay {
        /// Days since 1970-01-01 in the quota time zone. Must be the current day plus one, unless no day is set yet.
        day: u64,
    },
    /// Garbage-collects the ledger state. Removes records that no longer carry information, such as idle tenants and
    /// expired revocations.
    Checkpoint,
    /// Revokes an API key or all of a tenant's API keys. The revocation applies even if a key store still lists the
    /// keys as valid.
    Revoke {
        /// The credential to reject from now on.
        credential: Credential,
        /// The last day on which the ledger keeps this revocation, in days since 1970-01-01. The value is one year
        /// after the key expires, or `u64::MAX` to keep the revocation permanently.
        until_day: u64,
    },
    /// Advances the ledger's current month, which resets monthly quotas.
    RollMonth {
        /// Months since January 1970 in the quota time zone. Must be the current month plus one, unless none is set.
        month: u64,
    },
    /// Advances the ledger's current quarter hour. Hourly quotas, and the quotas of tenants with a custom time zone,
    /// reset on quarter-hour boundaries.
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
        /// The amount to add to the usage, in the quota's unit (tokens, requests or nano-USD). It can be negative, but
        /// the resulting usage is never below zero.
        delta: i64,
        /// The actor who made the change, for auditing.
        by: Arc<str>,
    },
    /// Corrects a tenant's recorded usage in a quota window that has not ended yet, after the cost of its requests was
    /// recalculated. Requires cluster feature level 6.
    RepriceQuota {
        /// The tenant and its limits.
        limits: TenantLimits,
        /// The quota to correct.
        kind: QuotaKind,
        /// The number of the quota window, such as the day or month, in which the requests were counted.
        window: u64,
        /// The change in the cost of the requests in nano-USD, which is negative if they now cost less.
        delta: i64,
    },
    /// Stores new limits for a tenant (an API key, user or team). Each reservation carries a copy of its tenants'
    /// limits, and the stored limits take precedence over a copy with an older version.
    SetTenant {
        /// The tenant's new limits.
        limits: TenantLimits,
    },
    /// Raises the cluster's feature level, which enables the features of that level. From then on, every node must run
    /// a build that supports the level.
    Finalize {
        /// The new feature level of the cluster. The level can never be lowered again.
        level: u32,
    },
    /// Sets how a pool's requests are handled on nodes that cannot reach a majority of the cluster (the degraded mode).
    SetMode {
        /// The name of the pool.
        pool: Arc<str>,
        /// The mode that applies to the pool's requests on a node that cannot reach a majority of the cluster.
        mode: DegradedMode,
        /// The percentage of the pool's capacity that is split into fixed per-node shares in `fair_share` mode. The
        /// rest stays available to all nodes through the leader.
        share_percent: u8,
        /// The nodes that each get a fixed share of the pool in `fair_share` mode. The list contains the cluster's Raft
        /// voters, in order.
        owners: Vec<NodeId>,
    },
    /// Reports the results of upstream requests, which update the target's circuit breaker. Nodes report every failure,
    /// but report a successful response only if it follows failures.
    #[serde(rename = "outcome")]
    ReportCalls {
        /// The name of the target.
        target: Arc<str>,
        /// Whether the target responded to an earlier request, before the `failures` in this report occurred. Any
        /// response, even a rejection, resets the target's count of consecutive failures.
        answered: bool,
        /// The number of consecutive failures, counting only failures that the target caused.
        failures: u32,
        /// The probe ID, if the reported request was a trial request to a target whose circuit breaker is open. If
        /// `answered` is `false` and `failures` is 0, the probe was never sent.
        probe: Option<ProbeId>,
        /// The settings that determine when the circuit breaker opens, and when it allows a trial request (probe).
        limits: CircuitLimits,
    },
    /// Allows a node to send one trial request (a probe) to a target whose circuit breaker is open.
    ProbeGrant {
        /// The ID of the trial request (probe), which also identifies the node that sends it.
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
        /// The hash of the request's content, used to detect that an idempotency key is reused for a different request.
        asked: [u8; 16],
        /// The time for which the request owns the idempotency key before the claim expires.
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
    /// Starts or stops draining a node. A draining node returns the capacity that it holds and is given no more
    /// capacity in advance.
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
        /// The node whose process the operator confirmed to be dead.
        node: NodeId,
        /// The run of the node's process that the operator confirmed to be dead.
        incarnation: Incarnation,
        /// The actor who made the change, for auditing.
        by: Arc<str>,
    },
    /// Starts an agent session, which has its own token limit and budget, under an API key.
    BeginSession {
        /// The scope that identifies the session, with the per-session limits that its API key defines.
        limits: TenantLimits,
        /// The details of the new session, such as its name, its parent session and the limits that the client
        /// requested.
        start: SessionStart,
    },
    /// Stops an agent session, or lets it continue with additional tokens and budget.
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
    /// Records that a tenant's quota is exhausted, meaning that a request was rejected immediately because too little
    /// of the quota remained.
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
    /// Records the rate limits that a provider reported for a pool. The limits apply to the combined traffic of all
    /// nodes.
    HearProvider {
        /// The name of the pool. The pool is created if it does not exist.
        pool: Arc<str>,
        /// The maximum duration of a request, in microseconds. Used only if this operation creates the pool.
        request_us_max: u64,
        /// The provider's report.
        #[serde(flatten)]
        report: ProviderReport,
    },
    /// Changes the scheduled (time-based) limits, or reports which of them are currently active according to a node's
    /// wall clock.
    TimeRules {
        /// The change to apply.
        #[serde(flatten)]
        change: TimeRuleChange,
        /// The actor who made the change, for auditing. Empty if a node made the change automatically.
        by: Arc<str>,
    },
    /// Records how far the database has advanced. Requires cluster feature level 9.
    MarkDatabase {
        /// The new mark.
        #[serde(flatten)]
        mark: DatabaseMark,
    },
    /// Records whether a key, user or team is suspended, unless the ledger has a newer version of it. Requires cluster
    /// feature level 9.
    SetSuspension {
        /// The key, user or team.
        scope: Scope,
        /// The tenant's version in the database.
        version: u64,
        /// The key store's encoding of who set the suspension, or `None` if this version is not suspended.
        sources: Option<u32>,
    },
}

/// The rate limit information that a provider reported.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize)]
pub struct ProviderReport {
    /// The provider's rate limits. Omitted limits keep their last known values.
    pub limits: PoolLimits,
    /// The tokens or requests that remain under each of the provider's rate limits. An element is `None` if the
    /// provider did not report it.
    #[serde(serialize_with = "amounts::serialize_remaining")]
    pub left: ByRate<Option<u64>>,
    /// The time for which no requests may be sent to the provider, in microseconds. `None` unless the provider rejected
    /// a request and asked the gateway to back off.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rest_us: Option<u64>,
}

/// Identifies a lease, which is a node's time-limited permission to admit requests without contacting the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Default, serde::Serialize)]
pub struct LeaseId {
    /// The node that holds the lease.
    pub node: NodeId,
    /// The number that identifies the current run of the node's process. It changes with every restart.
    pub incarnation: Incarnation,
    /// The sequence number of the lease, which distinguishes it from the node's earlier and later leases.
    pub epoch: Epoch,
}

/// The ID of a circuit breaker probe, a trial request to a failing target. The node assigns the ID itself, so it can
/// report that the probe ended even if it never received the leader's permission.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Default, serde::Serialize, serde::Deserialize)]
pub struct ProbeId {
    /// The node that sends the probe.
    pub node: NodeId,
    /// The number that identifies the current run of the node's process. It changes with every restart.
    pub incarnation: Incarnation,
    /// The sequence number that the process assigned to the probe.
    pub number: u64,
}

/// A node's usage report. Reports are cumulative, so they can safely be lost, duplicated or reordered.
#[derive(Clone, Debug, PartialEq, Eq, Default, serde::Serialize)]
pub struct Report {
    /// The node's counters for each pool.
    pub pools: Vec<PoolReport>,
    /// The sequence numbers of the requests that the leader admitted individually and that the node has since started.
    /// Their usage is now included in the node's counters in `pools`, so the ledger must move the capacity from each
    /// reservation to the node's lease.
    pub absorbed: Vec<u64>,
    /// The reservations that have ended.
    pub ends: Vec<ReservationEnd>,
    /// A sequence number below which all of the node's reservations have ended (a low-water mark).
    pub low: u64,
    /// Confirms which fixed pool shares the node has saved to disk, as pairs of pool ID and share version. In
    /// `fair_share` mode, a node serves from its share when it cannot reach a majority of the cluster.
    pub shares: Vec<(PoolId, u64)>,
    /// The slices that the node has shrunk by returning unused capacity, with their new sizes. A slice is capacity that
    /// a node reserves in advance from a caller's limits. From release 5, the list also names the single requests that
    /// have released their callers' concurrency permits.
    pub lowered: Vec<SliceReduction>,
}

/// A node's report that it has returned part of a slice, which is capacity that the node reserved in advance from a
/// caller's limits. A slice admits no further requests once its rate limit and quota amounts have been reduced.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize)]
pub struct SliceReduction {
    /// The sequence number of the reservation that is being reduced.
    pub seq: u64,
    /// The amount of each limit that stays reserved. The rest is returned to the caller's limits.
    #[serde(flatten)]
    pub amounts: CallerAmounts,
    /// The total number of tokens by which the requests admitted from this slice have exceeded their reservations so
    /// far.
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
    /// The tokens and cost that were actually used, or `None` if the reservation was released unused, e.g. because the
    /// request was never sent.
    pub used: Option<Spend>,
    /// The number of requests that were sent under this reservation, if it is a slice (capacity reserved in advance for
    /// many of a caller's requests). Always 0 for the reservation of a single request.
    #[serde(skip_serializing_if = "is_zero")]
    pub requests: u64,
    /// The reserved tokens that canceled requests are not known to have used. Rate limits count them in addition to
    /// `used`, and quotas do not. Nonzero only from release 4 onward.
    #[serde(skip_serializing_if = "is_zero")]
    pub forfeited_tokens: u64,
}
