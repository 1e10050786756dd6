//! The limits and the priority that the requests of one stream have in a run.

use ledger::model::{PoolLimits, QuotaKind, Scope, TenantLimits, TimedKind, TimedSubject, TimedValue};
use ledger::state::TimeRules;
use std::sync::Arc;
use store::identity::Tier;

/// What binds one stream.
#[derive(Clone, Debug)]
pub struct Party {
    /// The label of its pool.
    pub pool: Arc<str>,
    /// The limits of that pool where no rule by time says otherwise.
    pub pool_limits: PoolLimits,
    /// Its key.
    pub key: Scope,
    /// The same of its key, user and team, and their quotas for its model; also those that limit nothing.
    pub tenants: Vec<TenantLimits>,
    /// None: each request is as urgent as it was.
    pub priority: Option<KeyPriority>,
    /// What was used of quotas when the run began, of those tenants that no party before it has.
    pub used_before: Vec<UsedBefore>,
}

/// How urgent the requests of a key are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyPriority {
    /// Where they do not say.
    pub own: u8,
    /// How far they may raise themselves.
    pub ceiling: u8,
    /// The key's class.
    pub tier: Tier,
}

/// What was used of a quota when a run began.
#[derive(Clone, Copy, Debug)]
pub struct UsedBefore {
    /// Whose it is.
    pub limits: TenantLimits,
    /// Which.
    pub kind: QuotaKind,
    /// In which window.
    pub window: u64,
    /// How much.
    pub used: u64,
}

impl KeyPriority {
    /// The same while these rules are in force: the key's own rule counts, else that of its tier unless it has another priority than that.
    pub(crate) fn under(self, rules: &TimeRules, key: Scope) -> Self {
        let set = |of: TimedSubject| match rules.value(&of, TimedKind::Priority) {
            Some((TimedValue::Priority(priority), _)) => Some(priority),
            _ => None,
        };
        let is_tiers = self.own == self.tier.priority().0;
        let of_tier = || is_tiers.then(|| set(TimedSubject::Tier(self.tier.as_str().into()))).flatten();
        Self { own: set(TimedSubject::Tenant(key)).or_else(of_tier).unwrap_or(self.own), ..self }
    }

    /// That of a request, which may have chosen one.
    pub(crate) fn of(self, chosen: Option<u8>) -> u8 {
        chosen.unwrap_or(self.own).max(self.ceiling.min(self.own))
    }
}
