//! Schedules and the values that they set. Nodes determine when a schedule is active, because the ledger has no
//! calendar.

use super::{BucketLimit, NodeId, PoolLimits, QuotaKind, QuotaLimit, Scope, TenantLimits};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// A named schedule (time rule) that overrides limits, priorities or routing weights during certain times, such as
/// nights or weekends.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimeRule {
    /// The schedule's name.
    pub name: Arc<str>,
    /// The schedule as the user defined it, including its times. The ledger stores this text but does not interpret it.
    pub text: Arc<str>,
    /// The overrides that apply while the schedule is active, each as the affected pool, tenant or tier and its new
    /// value.
    pub sets: Vec<(TimedSubject, TimedValue)>,
}

/// The pool, tenant or tier whose settings a schedule overrides.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TimedSubject {
    /// A pool or one of its targets, identified by its label.
    Pool(Arc<str>),
    /// A key, a user or a team.
    Tenant(Scope),
    /// The API keys in the named tier, except for keys that have their own priority set.
    Tier(Arc<str>),
}

/// A value that applies while a schedule is active. A limit of `None` means unlimited.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TimedValue {
    /// The request rate limit.
    Requests(Option<BucketLimit>),
    /// The token rate limit.
    Tokens(Option<BucketLimit>),
    /// The concurrency limit.
    Concurrent(Option<u64>),
    /// The limit of the quota of the given type, or `None` for unlimited. Whether the quota rejects requests or only
    /// warns is still taken from the tenant's regular quota.
    Quota(QuotaKind, Option<u64>),
    /// The routing weight of a target.
    Weight(u32),
    /// The request priority.
    Priority(u8),
    /// The input token rate limit.
    InputTokens(Option<BucketLimit>),
    /// The output token rate limit.
    OutputTokens(Option<BucketLimit>),
}

/// The type of a value that a schedule can set.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TimedKind {
    /// The request rate limit.
    Requests,
    /// The token rate limit.
    Tokens,
    /// The concurrency limit.
    Concurrent,
    /// The limit of a quota.
    Quota(QuotaKind),
    /// The routing weight of a target.
    Weight,
    /// The request priority.
    Priority,
    /// The input token rate limit.
    InputTokens,
    /// The output token rate limit.
    OutputTokens,
}

/// An update to the ledger's schedules (time-based limit overrides), such as adding a schedule, reporting which ones
/// are active, or overriding one manually.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
#[expect(clippy::large_enum_variant, reason = "few, and of short lives")]
pub enum TimeRuleChange {
    /// Adds a schedule, or replaces the schedule with the same name.
    Set {
        /// The schedule to store.
        rule: TimeRule,
        /// The version of the schedule list on which this change is based. If the list has changed since that version,
        /// this change is ignored.
        over: u64,
        /// The regular limits, as recorded in the key store, of the tenants whose limits the schedule overrides.
        limits: Vec<TenantLimits>,
    },
    /// Removes a schedule.
    Remove(Arc<str>),
    /// Reports the schedules that are active according to a node's wall clock. They take effect once a majority of the
    /// nodes agree.
    Show {
        /// The reporting node.
        node: NodeId,
        /// The cluster's voting nodes, a majority of which must report the same active schedules.
        voters: Vec<NodeId>,
        /// The names of the active schedules.
        rules: Vec<Arc<str>>,
        /// The period to which the report applies. Required from release 4 onward, and ignored before that.
        #[serde(skip_serializing_if = "Option::is_none")]
        period: Option<VotePeriod>,
    },
    /// Records that an operator has manually overridden some settings of a pool, tenant or tier. The manual values take
    /// precedence over the values that schedules set.
    Hold {
        /// The pool, tenant or tier whose settings were overridden manually.
        of: TimedSubject,
        /// The settings that were overridden manually, such as the token rate limit or the priority.
        kinds: Vec<TimedKind>,
        /// If `true`, the manual override lasts until an operator sets the values again. If `false`, it ends the next
        /// time that a schedule changes the value.
        keep: bool,
        /// The tenant's current limits in the key store, or `None` if `of` is not a tenant.
        limits: Option<TenantLimits>,
    },
    /// Replaces the limits that a pool returns to when its active schedules end. Used only from release 4 onward.
    SetBase {
        /// The pool's name.
        pool: Arc<str>,
        /// The pool's limits when no schedule is active.
        limits: PoolLimits,
    },
}

/// Identifies the period for which a node reports its active schedules. The same schedules are active again every day
/// or week, so their names alone would let an old report count toward a later transition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct VotePeriod {
    /// The version of the schedules that the node read before it read its wall clock.
    pub version: u64,
    /// The next time at which a schedule starts or ends, in microseconds since the Unix epoch, or `u64::MAX` if there
    /// is none. Nodes whose clocks are in the same period report the same value.
    pub end_us: u64,
}

impl TimedKind {
    /// Returns the current value of this setting in the tenant's `limits`. Returns `None` for routing weights and
    /// priorities, which are not tenant limits.
    pub fn tenant_value(self, limits: &TenantLimits) -> Option<TimedValue> {
        match self {
            Self::Requests => Some(TimedValue::Requests(limits.requests)),
            Self::Tokens => Some(TimedValue::Tokens(limits.tokens)),
            Self::InputTokens => Some(TimedValue::InputTokens(limits.input_tokens)),
            Self::OutputTokens => Some(TimedValue::OutputTokens(limits.output_tokens)),
            Self::Concurrent => Some(TimedValue::Concurrent(limits.concurrent)),
            Self::Quota(kind) => Some(TimedValue::Quota(kind, limits.quotas.get(kind).map(|limit| limit.most))),
            Self::Weight | Self::Priority => None,
        }
    }

    /// Returns the current value of this setting in the pool's `limits`. Returns `None` for quotas, routing weights and
    /// priorities, which are not pool limits.
    pub fn pool_value(self, limits: &PoolLimits) -> Option<TimedValue> {
        match self {
            Self::Requests => Some(TimedValue::Requests(limits.requests)),
            Self::Tokens => Some(TimedValue::Tokens(limits.tokens)),
            Self::InputTokens => Some(TimedValue::InputTokens(limits.input_tokens)),
            Self::OutputTokens => Some(TimedValue::OutputTokens(limits.output_tokens)),
            Self::Concurrent => Some(TimedValue::Concurrent(limits.concurrent)),
            Self::Quota(_) | Self::Weight | Self::Priority => None,
        }
    }
}

impl TimedValue {
    /// Returns the type of this value.
    pub fn kind(&self) -> TimedKind {
        match self {
            Self::Requests(_) => TimedKind::Requests,
            Self::Tokens(_) => TimedKind::Tokens,
            Self::InputTokens(_) => TimedKind::InputTokens,
            Self::OutputTokens(_) => TimedKind::OutputTokens,
            Self::Concurrent(_) => TimedKind::Concurrent,
            Self::Quota(kind, _) => TimedKind::Quota(*kind),
            Self::Weight(_) => TimedKind::Weight,
            Self::Priority(_) => TimedKind::Priority,
        }
    }

    /// Applies this value to a pool's limits.
    pub fn set_in_pool(self, limits: &mut PoolLimits) {
        match self {
            Self::Requests(limit) => limits.requests = limit,
            Self::Tokens(limit) => limits.tokens = limit,
            Self::InputTokens(limit) => limits.input_tokens = limit,
            Self::OutputTokens(limit) => limits.output_tokens = limit,
            Self::Concurrent(limit) => limits.concurrent = limit,
            Self::Quota(..) | Self::Weight(_) | Self::Priority(_) => {}
        }
    }

    /// Applies this value to a tenant's limits.
    pub fn set_in_tenant(self, limits: &mut TenantLimits) {
        match self {
            Self::Requests(limit) => limits.requests = limit,
            Self::Tokens(limit) => limits.tokens = limit,
            Self::InputTokens(limit) => limits.input_tokens = limit,
            Self::OutputTokens(limit) => limits.output_tokens = limit,
            Self::Concurrent(limit) => limits.concurrent = limit,
            Self::Quota(kind, max) => {
                let soft = limits.quotas.get(kind).is_some_and(|current| current.soft);
                limits.quotas = limits.quotas.with(kind, max.map(|max| QuotaLimit { most: max, soft }));
            }
            Self::Weight(_) | Self::Priority(_) => {}
        }
    }
}
