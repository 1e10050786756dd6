//! The limits and the priority that the requests of one stream have in a run.

use ledger::model::{PoolLimits, QuotaKind, Scope, TenantLimits, TimedKind, TimedSubject, TimedValue};
use ledger::state::TimeRules;
use std::sync::Arc;
use store::identity::Tier;

/// The limits and priority that apply to one stream.
#[derive(Clone, Debug)]
pub struct StreamLimits {
    /// The label of the stream's pool.
    pub pool: Arc<str>,
    /// The limits of the pool when no schedule overrides them.
    pub pool_limits: PoolLimits,
    /// The stream's API key.
    pub key: Scope,
    /// The base limits of the stream's key, user and team, and their quotas for the stream's model. Tenants without any
    /// limits are included.
    pub tenants: Vec<TenantLimits>,
    /// The priority settings of the key. If this is `None`, each request keeps its recorded priority.
    pub priority: Option<KeyPriority>,
    /// The quota usage at the start of the run, for the tenants that no earlier stream includes.
    pub prior_usage: Vec<PriorUsage>,
}

/// The priority settings of an API key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyPriority {
    /// The default priority, for requests that do not specify a priority.
    pub default: u8,
    /// The highest priority that a request can choose.
    pub ceiling: u8,
    /// The tier of the key.
    pub tier: Tier,
}

/// The usage of a quota at the start of a run.
#[derive(Clone, Copy, Debug)]
pub struct PriorUsage {
    /// The limits of the tenant that owns the quota.
    pub limits: TenantLimits,
    /// The type of the quota.
    pub kind: QuotaKind,
    /// The quota period in which the usage occurred.
    pub window: u64,
    /// The amount used.
    pub used: u64,
}

impl KeyPriority {
    /// Returns the settings after applying the active schedules.
    ///
    /// A schedule for the key takes precedence. Otherwise, a schedule for the key's tier applies, unless the key's
    /// priority differs from the tier's.
    pub(crate) fn with_rules(self, rules: &TimeRules, key: Scope) -> Self {
        let set = |subject: TimedSubject| match rules.value(&subject, TimedKind::Priority) {
            Some((TimedValue::Priority(priority), _)) => Some(priority),
            _ => None,
        };
        let is_tiers = self.default == self.tier.priority().0;
        let tier_priority = || is_tiers.then(|| set(TimedSubject::Tier(self.tier.as_str().into()))).flatten();
        Self { default: set(TimedSubject::Tenant(key)).or_else(tier_priority).unwrap_or(self.default), ..self }
    }

    /// Returns the effective priority of a request, given the priority that it chose, if any.
    pub(crate) fn resolve(self, chosen: Option<u8>) -> u8 {
        chosen.unwrap_or(self.default).max(self.ceiling.min(self.default))
    }
}
