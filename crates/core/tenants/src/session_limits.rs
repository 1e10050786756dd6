//! The limits for each session of a key. A session is one run of an agent, including its sub-agents.

use crate::limits::Limits;
use crate::owner_list::OwnerList;
use ledger::model::{QuotaLimit, QuotaWindow, Quotas, Scope, TenantLimits};

/// The default number of sessions that a key can start per day.
const SESSIONS_PER_DAY: u64 = 100;

/// The number of batch jobs that an API key can start per day if it has no session limits.
const BATCHES_PER_DAY: u64 = 2_000;

/// The limits for each session of a key. Each limit is the lowest value set on the key, its user or its team.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SessionTerms {
    /// The budget of each session, in nano-USD.
    pub cost_nano_usd: Option<u64>,
    /// The total number of tokens that each session can use.
    pub tokens: Option<u64>,
    /// The maximum number of concurrent requests in each session.
    pub concurrent: Option<u64>,
    /// The maximum number of MCP tool calls in each session.
    pub tool_calls: Option<u64>,
    /// The maximum number of new sessions per day.
    pub per_day: u64,
    /// The amount of the session budget, in nano-USD, to reserve for each request that uses provider-hosted tools or
    /// file IDs.
    pub reserve_nano_usd: Option<u64>,
    /// A version that increases whenever these limits change.
    version: u64,
}

impl SessionTerms {
    /// Combines the limits of a key, its user and its team, each given with its version, by taking the lowest value of
    /// each session limit. Returns `None` if no session budget, token quota, concurrency limit or limit on tool
    /// calls is set.
    pub(crate) fn from_limits<'a>(limits: impl Iterator<Item = (&'a Limits, u64)> + Clone) -> Option<Self> {
        let least =
            |value: fn(&Limits) -> u64| limits.clone().map(|(limits, _)| value(limits)).filter(|&n| n > 0).min();
        let terms = Self {
            cost_nano_usd: least(|limits| limits.session_budget_nano_usd),
            tokens: least(|limits| limits.session_tokens),
            concurrent: least(|limits| limits.session_concurrency),
            tool_calls: least(|limits| limits.session_tool_calls),
            per_day: least(|limits| limits.sessions_per_day).unwrap_or(SESSIONS_PER_DAY),
            reserve_nano_usd: least(|limits| limits.session_reserve_nano_usd),
            version: limits.clone().map(|(_, version)| version).sum(),
        };
        terms.cost_nano_usd.or(terms.tokens).or(terms.concurrent).or(terms.tool_calls).map(|_| terms)
    }

    /// Returns the default session limits for a batch job whose API key has no session limits. The defaults only cap
    /// the number of batch jobs per day. `versions` holds the versions of the key, its user and its team.
    pub fn for_batch(owners: &OwnerList) -> Self {
        let version = owners.as_slice().iter().map(|owner| owner.version).sum();
        Self {
            cost_nano_usd: None,
            tokens: None,
            concurrent: None,
            tool_calls: None,
            per_day: BATCHES_PER_DAY,
            reserve_nano_usd: None,
            version,
        }
    }

    /// Converts these session limits to `TenantLimits`, the form that the rate and quota limiter enforces, for the
    /// session identified by `scope`.
    pub fn to_tenant_limits(&self, scope: Scope) -> TenantLimits {
        let quotas = Quotas::default()
            .with(QuotaWindow::Total.budget(), self.cost_nano_usd.map(QuotaLimit::hard))
            .with(QuotaWindow::Total.tokens(), self.tokens.map(QuotaLimit::hard));
        TenantLimits { concurrent: self.concurrent, quotas, ..TenantLimits::unlimited(scope, self.version) }
    }

    /// Returns the limits that count the tool calls of the session `scope`, or `None` if tool calls are unlimited.
    pub fn tool_call_limits(&self, scope: Scope) -> Option<TenantLimits> {
        let quotas = Quotas::default().with(QuotaWindow::Total.requests(), Some(QuotaLimit::hard(self.tool_calls?)));
        Some(TenantLimits { quotas, ..TenantLimits::unlimited(scope.tool_call_counter(), self.version) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lowest_key_user_or_team_limit_applies_and_no_limit_means_no_sessions() {
        let key = Limits { session_budget_nano_usd: 5, sessions_per_day: 7, ..Limits::default() };
        let team = Limits { session_budget_nano_usd: 3, session_tokens: 9, ..Limits::default() };
        let terms = SessionTerms::from_limits([(&key, 2), (&team, 3)].into_iter()).unwrap();
        assert_eq!((terms.cost_nano_usd, terms.tokens, terms.concurrent), (Some(3), Some(9), None));
        assert_eq!((terms.per_day, terms.version), (7, 5));
        let only = Limits { sessions_per_day: 7, session_reserve_nano_usd: 1, ..Limits::default() };
        assert_eq!(SessionTerms::from_limits([(&only, 1)].into_iter()), None);
    }
}
