//! The entries of the log, and in `messages` the messages between nodes and leader. Plain data: what it means is in `state`, `holder`
//! and `policy`.

mod amounts;
mod halves;
mod messages;
mod replicas;
mod session;

pub use messages::{
    Backlog, CallerSliceRequest, Contact, LeaderDecision, LeaseRequest, PoolReply, QueuedRequest, Reply, Request,
    SliceRecall,
};

pub use amounts::{Amounts, PoolReport, RateReport, Refund};
pub use replicas::{Guarantee, Prefix, Reading, ReplicaChange, ReplicaCheck, ReplicaId, ReplicaNeed, ReplicaTerms};
pub use session::SessionStart;

use crate::model::{
    ByRate, CallerAmounts, CircuitLimits, Counted, Credential, DegradedMode, Dimension, Epoch, FirewallRules,
    Incarnation, LocalClock, ModelList, NodeId, PoolId, PoolLimits, QuotaKind, QuotaWindow, Scope, Spend, TenantLimits,
    Tenants, TimeRuleChange,
};
use crate::time::Stamp;
use std::sync::Arc;

/// Where an entry stands in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Default, serde::Serialize, serde::Deserialize)]
pub struct LogPos {
    /// The term it was appended in.
    pub term: u64,
    /// Its index.
    pub index: u64,
}

/// One entry of the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The term its proposer led; an entry appended in another term is void.
    pub proposer_term: u64,
    /// Ledger time.
    pub stamp: Stamp,
    /// What happens, in order.
    pub ops: Vec<Op>,
}

/// One operation on the ledger.
///
/// Shape, where people read it: an object that names the operation as `op`, in snake case.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
#[serde(tag = "op", rename_all = "snake_case")]
pub enum Op {
    /// Sets a pool's limits, making the pool when there is none of that name.
    SetPool {
        /// The pool's label.
        name: Arc<str>,
        /// Its limits.
        limits: PoolLimits,
        /// The longest that one of its requests lives; permits of a lost node come back after that.
        request_us_max: u64,
    },
    /// Sets a pool's limits as `SetPool` does, unless they were set since somebody read them.
    ChangePool {
        /// The pool's label.
        name: Arc<str>,
        /// The version that was read; 0: there was no pool of that name.
        version: u64,
        /// Its limits.
        limits: PoolLimits,
        /// As in `SetPool`.
        request_us_max: u64,
    },
    /// Forgets a pool.
    RemovePool {
        /// The pool's label.
        name: Arc<str>,
    },
    /// A process begins its life on a node.
    NodeUp {
        /// The node.
        node: NodeId,
        /// The machine's boot, to tell a restarted process from a restarted machine.
        boot_id: Arc<str>,
        /// How often the node has started, so that a late or repeated message does not begin another life.
        life: u64,
    },
    /// A node reports and renews its lease.
    Contact {
        /// Who.
        who: LeaseId,
        /// What it did since.
        report: Report,
    },
    /// Ends a silent node's lease.
    Expire {
        /// Whose.
        who: LeaseId,
    },
    /// Frees the permits of lost incarnations whose deadline has passed.
    FreeLost,
    /// Leases units to a node, to admit from in memory.
    Grant {
        /// To whom.
        who: LeaseId,
        /// Of which pool.
        pool: PoolId,
        /// How much.
        amounts: Amounts,
    },
    /// Takes the whole vector of one request, or nothing.
    Reserve {
        /// For whom.
        who: LeaseId,
        /// The request's number, given by its node.
        seq: u64,
        /// Of which pool.
        pool: PoolId,
        /// Worst case of the request; quotas of money count its cost.
        spend: Spend,
        /// The limits of the caller.
        tenants: Tenants,
    },
    /// As `Reserve`, with room on one replica of the pool. Only in groups of level 6.
    Place {
        /// For whom.
        who: LeaseId,
        /// The request's number, given by its node.
        seq: u64,
        /// Of which pool.
        pool: PoolId,
        /// As in `Reserve`.
        spend: Spend,
        /// The limits of the caller.
        tenants: Tenants,
        /// On which replica.
        replica: ReplicaId,
        /// What it needs there.
        need: Arc<ReplicaNeed>,
    },
    /// Changes what is known of the replicas of a pool. Only in groups of level 6.
    Replicas {
        /// The pool's label.
        pool: Arc<str>,
        /// What changes.
        #[serde(flatten)]
        change: ReplicaChange,
    },
    /// Reserves a caller's limits for many requests, which their node then admits by itself.
    Lend {
        /// To whom.
        who: LeaseId,
        /// The reservation's number, given by its node.
        seq: u64,
        /// What all its requests together may take.
        #[serde(flatten)]
        amounts: CallerAmounts,
        /// The limits of the caller.
        tenants: Tenants,
    },
    /// Lowers what an expired hold was charged, once, within its window.
    Correct {
        /// The reservation's node.
        node: NodeId,
        /// The reservation's incarnation.
        incarnation: Incarnation,
        /// The reservation's number.
        seq: u64,
        /// What the request really used.
        used: Spend,
    },
    /// Begins the next day.
    RollDay {
        /// Days since 1970-01-01 in the quotas' time zone; must be one more than the present one, or the first.
        day: u64,
    },
    /// Drops rows that hold nothing a new row would not.
    Checkpoint,
    /// Refuses a key, or all keys of a tenant, whatever any store of keys has.
    Revoke {
        /// What is refused from now on.
        credential: Credential,
        /// The last day for which it must be remembered: a year after the key's own end, or `u64::MAX`.
        ///
        /// Units: days since 1970-01-01, as in `RollDay`.
        until_day: u64,
    },
    /// Begins the next month.
    RollMonth {
        /// Months since January 1970 in the quotas' time zone; must be one more than the present one, or the first.
        month: u64,
    },
    /// Begins a quarter of an hour: with these go quotas of the hour, and the days of tenants with a time zone of their own.
    RollQuarter {
        /// Quarters of an hour since 1970 began in UTC; must be later than the present one.
        quarter: u64,
    },
    /// Corrects by hand what a tenant has used of a quota in the present window.
    AdjustQuota {
        /// The tenant, with its limits.
        limits: TenantLimits,
        /// Of which quota.
        kind: QuotaKind,
        /// What is added to what was used; not below zero.
        delta: i64,
        /// Who did it, for the record.
        by: Arc<str>,
    },
    /// Corrects what a tenant has used in a window that is open, since calls of it have got another price. Only in groups of level 6.
    RepriceQuota {
        /// The tenant, with its limits.
        limits: TenantLimits,
        /// Of which quota.
        kind: QuotaKind,
        /// The window that the calls counted in.
        window: u64,
        /// What they cost more, or less.
        delta: i64,
    },
    /// Sets a tenant's limits. Reservations that carry an older version are held to these.
    SetTenant {
        /// The limits.
        limits: TenantLimits,
    },
    /// Has the group use what builds of this level know; every build in it must, for ever.
    Finalize {
        /// The level; the group never goes back to a lower one.
        level: u32,
    },
    /// Sets how nodes without contact to a majority go on with a pool.
    SetMode {
        /// The pool's label.
        pool: Arc<str>,
        /// How.
        mode: DegradedMode,
        /// How much of the pool is shared out in `fair_share`; the rest stays common.
        share_percent: u8,
        /// Who owns the shares, in order: the voters.
        owners: Vec<NodeId>,
    },
    /// Reports how calls of a target went: every failure, and an answer after failures.
    #[serde(rename = "outcome")]
    ReportCalls {
        /// The target.
        target: Arc<str>,
        /// It answered first.
        answered: bool,
        /// Then it failed so often in a row, in a way that is the target's fault.
        failures: u32,
        /// The probe that the call was, if it was one; without an answer and a failure it was never sent.
        probe: Option<ProbeId>,
        /// When the circuit opens and is tried again.
        limits: CircuitLimits,
    },
    /// Lets a node try a target whose circuit is open.
    ProbeGrant {
        /// Which node, and which of its probes.
        id: ProbeId,
        /// The target.
        target: Arc<str>,
        /// The longest that the probe lives, from its grant to the end of its call.
        ///
        /// Units: microseconds of ledger time.
        probe_us_max: u64,
    },
    /// Opens a circuit until it is closed by hand, or closes it.
    SetCircuit {
        /// The target.
        target: Arc<str>,
        /// Open, or closed.
        open: bool,
        /// Who did it, for the record.
        by: Arc<str>,
    },
    /// Has one request answer under an idempotency key, unless another does.
    Claim {
        /// Of the tenant and the key.
        key: [u8; 16],
        /// The node that serves the request.
        node: NodeId,
        /// The request's id.
        request: [u8; 16],
        /// Of what it asks.
        asked: [u8; 16],
        /// How long the key is taken.
        ///
        /// Units: microseconds of ledger time.
        ttl_us: u64,
    },
    /// Frees the key of a request that came to nothing.
    Release {
        /// The key.
        key: [u8; 16],
        /// The request that had it.
        request: [u8; 16],
    },
    /// Has a node give back what it holds and take nothing new to keep, or ends that.
    Drain {
        /// The node.
        node: NodeId,
        /// It begins, or ends.
        on: bool,
        /// Who did it, for the record.
        by: Arc<str>,
    },
    /// Frees at once what a node held whose process is gone, as an operator confirms.
    Fence {
        /// The node.
        node: NodeId,
        /// The life that is over.
        incarnation: Incarnation,
        /// Who did it, for the record.
        by: Arc<str>,
    },
    /// Begins a session of a key.
    BeginSession {
        /// Its scope, with the limits that its key sets for each.
        limits: TenantLimits,
        /// What else it is.
        start: SessionStart,
    },
    /// Ends a session for good, or lets it go on.
    ChangeSession {
        /// Which.
        scope: Scope,
        /// It is stopped; else it goes on.
        stop: bool,
        /// Tokens that it may use on top.
        tokens: u64,
        /// Money that it may use on top, in nano-USD.
        cost_nano_usd: u64,
        /// Who did it, for the record.
        by: Arc<str>,
    },
    /// A request was refused for good, since a quota has too little left.
    Exhausted {
        /// Whose.
        scope: Scope,
        /// Which.
        kind: QuotaKind,
    },
    /// Puts other rules of the firewall in force, which a majority of the nodes has on disk.
    SetFirewall {
        /// Which; their number must be one more than that of the present ones.
        #[serde(flatten)]
        rules: FirewallRules,
        /// Who did it, for the record.
        by: Arc<str>,
    },
    /// Puts another list of models in force, which a majority of the nodes has on disk.
    SetModels {
        /// Which; its number must be one more than that of the present one.
        #[serde(flatten)]
        models: ModelList,
        /// Who did it, for the record.
        by: Arc<str>,
    },
    /// A provider says something of its limits, which all nodes share.
    HearProvider {
        /// Of which pool; made where there is none of that name.
        pool: Arc<str>,
        /// As in `SetPool`, should it be made.
        request_us_max: u64,
        /// What it says.
        #[serde(flatten)]
        report: ProviderReport,
    },
    /// Changes the rules by time, or says which of them a node's wall clock shows.
    TimeRules {
        /// What changes.
        #[serde(flatten)]
        change: TimeRuleChange,
        /// Who did it, for the record; nobody where a node did it by itself.
        by: Arc<str>,
    },
}

/// What a provider says of its limits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize)]
pub struct ProviderReport {
    /// Its limits over time; those that it does not name stay as they are known.
    pub limits: PoolLimits,
    /// What is left of them, where it says so.
    #[serde(serialize_with = "amounts::left")]
    pub left: ByRate<Option<u64>>,
    /// It refused a request, and wants to be left alone for so long.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rest_us: Option<u64>,
}

/// A node in one incarnation and epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Default, serde::Serialize)]
pub struct LeaseId {
    /// The node.
    pub node: NodeId,
    /// Its process.
    pub incarnation: Incarnation,
    /// Its lease.
    pub epoch: Epoch,
}

/// A probe, numbered by its node, so that its end can be reported even if its grant was lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Default, serde::Serialize, serde::Deserialize)]
pub struct ProbeId {
    /// The node.
    pub node: NodeId,
    /// Its process.
    pub incarnation: Incarnation,
    /// The process's number for it.
    pub number: u64,
}

/// What a node did; cumulative, so that it may be lost, repeated or reordered.
#[derive(Clone, Debug, PartialEq, Eq, Default, serde::Serialize)]
pub struct Report {
    /// By pool.
    pub pools: Vec<PoolReport>,
    /// Reservations whose units the counters above now include.
    pub absorbed: Vec<u64>,
    /// Reservations that ended.
    pub ends: Vec<End>,
    /// Every reservation below this number has ended.
    pub low: u64,
    /// Shares of pools that the node has on its disk, by their versions.
    pub shares: Vec<(PoolId, u64)>,
    /// Slices of callers' limits that hold less from now on.
    pub lowered: Vec<SliceReduction>,
}

/// What a slice of a caller's limits holds at the most from now on: its node gave the rest back. Of rates and quotas it is the last word,
/// so that the slice admits nothing more.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize)]
pub struct SliceReduction {
    /// Its number.
    pub seq: u64,
    /// Of each limit.
    #[serde(flatten)]
    pub amounts: CallerAmounts,
    /// Tokens that its requests used beyond what they and the slice had reserved, so far.
    #[serde(skip_serializing_if = "is_zero")]
    pub overrun: u64,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes fields so")]
fn is_zero(units: &u64) -> bool {
    *units == 0
}

/// How a reservation ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize)]
pub struct End {
    /// Its number.
    pub seq: u64,
    /// What it used; nothing when it was void.
    pub used: Option<Spend>,
    /// Of a slice: how many requests were sent.
    #[serde(skip_serializing_if = "is_zero")]
    pub requests: u64,
}

/// What applying an entry gave, in the order of its operations.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct Applied {
    /// Where it stands.
    pub at: LogPos,
    /// Its proposer's term had ended, so nothing happened.
    pub void: bool,
    /// One for each operation.
    pub outcomes: Vec<Outcome>,
    /// What somebody outside should know of.
    pub effects: Vec<Effect>,
}

/// Something that applying an entry brought about and that concerns the world outside; the leader alone acts on it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// A quota's use reached a level for the first time in its window.
    QuotaReached {
        /// Whose.
        scope: Scope,
        /// Which.
        kind: QuotaKind,
        /// In which window.
        window: u64,
        /// The level, in percent of the quota.
        percent: u8,
        /// What is used.
        used: u64,
        /// The quota.
        most: u64,
    },
}

/// What one operation gave.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// Done.
    Done,
    /// The pool's id.
    Pool(PoolId),
    /// The process' incarnation.
    Up(Incarnation),
    /// The named lease is not the present one; here is the present one, if the incarnation lives.
    Stale(Option<Epoch>),
    /// A reservation was made, of these units.
    Reserved(Hold),
    /// The pool has too little; nothing was taken.
    Short,
    /// A tenant's limit refused; nothing was taken.
    Refused {
        /// Whose limit.
        scope: Scope,
        /// Which.
        dimension: Dimension,
        /// When it would do.
        retry: Retry,
    },
    /// There is nothing to act on, it was done before, or what it was to change is not what it was.
    Nothing,
}

/// When a refused request may succeed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Retry {
    /// At this ledger time.
    At(Stamp),
    /// When the day's quota begins anew.
    NextDay,
    /// When the month's quota begins anew.
    NextMonth,
    /// When the week's quota begins anew.
    NextWeek,
    /// With this quarter of an hour, counted since 1970 began in UTC.
    Quarter(u64),
    /// When another request of the tenant ends.
    OnRelease,
    /// Never under this limit: it holds at most so much.
    Never(u64),
    /// Never: too little is left in all, even once running requests have ended, or the session was stopped.
    Ended,
}

impl Retry {
    /// When a quota begins anew that counts in a window.
    pub fn of_window(clock: Option<LocalClock>, kind: QuotaKind, window: u64) -> Self {
        match (kind.window(), clock) {
            (QuotaWindow::Total, _) => Self::Ended,
            (QuotaWindow::Hour, None) => Self::Quarter(LocalClock { ahead: 0, since: 0 }.next(kind, window)),
            (_, Some(clock)) => Self::Quarter(clock.next(kind, window)),
            (QuotaWindow::Day, None) => Self::NextDay,
            (QuotaWindow::Week, None) => Self::NextWeek,
            (QuotaWindow::Month, None) => Self::NextMonth,
        }
    }
}

/// The pool's units that a reservation took, and whether tenants' holds go on until it ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct Hold {
    /// What the node adds to its counters when it starts the request.
    pub amounts: Amounts,
    /// The node must report its end.
    pub tenants: bool,
    /// Tokens left of the smallest quota of tokens.
    pub quota_left: Option<u64>,
    /// Nano-USD left of the smallest quota of money.
    pub budget_left: Option<u64>,
    /// What is left of its session: money in nano-USD, and tokens.
    pub session_left: [Option<u64>; 2],
    /// The slot of ledger time in which it was made: its refunds count from there.
    pub slot: u64,
    /// The quotas that it counts in.
    pub counted: Counted,
    /// What it holds of a caller's limits, if it is a slice of all of them.
    pub slice: Option<CallerAmounts>,
    /// The replica that it has room on; the node must report its end.
    pub replica: Option<ReplicaId>,
}
