//! Rules by time: what they set, and of what. At which hours they are in force the nodes know: the ledger has no calendar.

use super::{BucketLimit, NodeId, PoolLimits, QuotaKind, QuotaLimit, Scope, TenantLimits};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// A rule that is in force at certain hours.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimeRule {
    /// Its name.
    pub name: Arc<str>,
    /// The rule as people gave it, with its hours. The ledger keeps it and does not read it.
    pub text: Arc<str>,
    /// What holds while it is in force.
    pub sets: Vec<(TimedSubject, TimedValue)>,
}

/// What a rule sets a value of.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TimedSubject {
    /// A pool or one of its targets, by its label.
    Pool(Arc<str>),
    /// A key, a user or a team.
    Tenant(Scope),
    /// The keys of a tier that have no priority of their own.
    Tier(Arc<str>),
}

/// What holds while a rule is in force. A limit of none is unlimited.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TimedValue {
    /// Requests over time.
    Requests(Option<BucketLimit>),
    /// Tokens over time.
    Tokens(Option<BucketLimit>),
    /// Requests in flight.
    Concurrent(Option<u64>),
    /// What a quota allows. It refuses or warns as the tenant's own does.
    Quota(QuotaKind, Option<u64>),
    /// The share of a target.
    Weight(u32),
    /// How urgent requests are.
    Priority(u8),
    /// Tokens of prompts over time.
    InputTokens(Option<BucketLimit>),
    /// Tokens of answers over time.
    OutputTokens(Option<BucketLimit>),
}

/// Which value it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TimedKind {
    /// Requests over time.
    Requests,
    /// Tokens over time.
    Tokens,
    /// Requests in flight.
    Concurrent,
    /// What a quota allows.
    Quota(QuotaKind),
    /// The share of a target.
    Weight,
    /// How urgent requests are.
    Priority,
    /// Tokens of prompts over time.
    InputTokens,
    /// Tokens of answers over time.
    OutputTokens,
}

/// A change of the rules by time, or of what they do.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
#[expect(clippy::large_enum_variant, reason = "few, and of short lives")]
pub enum TimeRuleChange {
    /// Puts a rule in, or in the place of the one of its name.
    Set {
        /// The rule.
        rule: TimeRule,
        /// The version of the rules that it was made over; with another one it changes nothing.
        over: u64,
        /// The limits of the tenants that it names, as the store of keys has them.
        limits: Vec<TenantLimits>,
    },
    /// Forgets a rule.
    Remove(Arc<str>),
    /// Says which rules a node's wall clock shows to be in force. They are once a majority's clocks show the same.
    Show {
        /// The node.
        node: NodeId,
        /// Who votes in the group.
        voters: Vec<NodeId>,
        /// The rules, by name.
        rules: Vec<Arc<str>>,
    },
    /// Says that values were set by hand, so that rules leave them as they are.
    Hold {
        /// Of what.
        of: TimedSubject,
        /// Which values.
        kinds: Vec<TimedKind>,
        /// Until they are set again; else until the next change of the rule's own value.
        keep: bool,
        /// The tenant's limits as the store of keys has them now.
        limits: Option<TenantLimits>,
    },
    /// Replaces the limits that a pool returns to when the active rules end. Only groups of release 4 use it.
    SetBase {
        /// The pool's name.
        pool: Arc<str>,
        /// The pool's limits without rules.
        limits: PoolLimits,
    },
}

impl TimedKind {
    /// What a tenant has of it; none of what is no limit of theirs.
    pub fn of_tenant(self, limits: &TenantLimits) -> Option<TimedValue> {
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

    /// What a pool has of it; none of what pools do not have in the ledger.
    pub fn of_pool(self, limits: &PoolLimits) -> Option<TimedValue> {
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
    /// Which value it is.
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

    /// Puts it among the limits of a pool.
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

    /// Puts it among the limits of a tenant.
    pub fn set_in_tenant(self, limits: &mut TenantLimits) {
        match self {
            Self::Requests(limit) => limits.requests = limit,
            Self::Tokens(limit) => limits.tokens = limit,
            Self::InputTokens(limit) => limits.input_tokens = limit,
            Self::OutputTokens(limit) => limits.output_tokens = limit,
            Self::Concurrent(limit) => limits.concurrent = limit,
            Self::Quota(kind, most) => {
                let soft = limits.quotas.get(kind).is_some_and(|own| own.soft);
                limits.quotas = limits.quotas.with(kind, most.map(|most| QuotaLimit { most, soft }));
            }
            Self::Weight(_) | Self::Priority(_) => {}
        }
    }
}
