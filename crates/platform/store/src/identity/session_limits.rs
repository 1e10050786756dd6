//! What each session of a key may use: one run of an agent, with its sub-agents.

use super::limits::Limits;
use ledger::model::{QuotaLimit, QuotaWindow, Quotas, Scope, TenantLimits};

/// Sessions that a key may begin in a day where nothing is said.
const PER_DAY: u64 = 100;

/// Batches that a key may begin in a day whose sessions nobody limits.
const BATCHES_PER_DAY: u64 = 2_000;

/// What each session of a key may use: the least of what the key, its user and its team say.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SessionTerms {
    /// Money, in nano-USD.
    pub cost_nano_usd: Option<u64>,
    /// Tokens.
    pub tokens: Option<u64>,
    /// Requests in flight.
    pub concurrent: Option<u64>,
    /// Sessions that may begin in a day.
    pub per_day: u64,
    /// What a request reserves for hosted tools and files by id, in nano-USD.
    pub reserve_nano_usd: Option<u64>,
    /// Grows with each change of them.
    version: u64,
}

impl SessionTerms {
    /// The terms that these limits make together, each with its version; none where they limit no session.
    pub(super) fn of<'a>(limits: impl Iterator<Item = (&'a Limits, u64)> + Clone) -> Option<Self> {
        let least =
            |value: fn(&Limits) -> u64| limits.clone().map(|(limits, _)| value(limits)).filter(|&n| n > 0).min();
        let terms = Self {
            cost_nano_usd: least(|limits| limits.session_budget_nano_usd),
            tokens: least(|limits| limits.session_tokens),
            concurrent: least(|limits| limits.session_concurrency),
            per_day: least(|limits| limits.sessions_per_day).unwrap_or(PER_DAY),
            reserve_nano_usd: least(|limits| limits.session_reserve_nano_usd),
            version: limits.clone().map(|(_, version)| version).sum(),
        };
        (terms.cost_nano_usd.is_some() || terms.tokens.is_some() || terms.concurrent.is_some()).then_some(terms)
    }

    /// The terms of a batch whose key limits no session: `versions` are those of its key, user and team.
    pub fn of_batch(versions: [u64; 3]) -> Self {
        let version = versions.into_iter().sum();
        Self {
            cost_nano_usd: None,
            tokens: None,
            concurrent: None,
            per_day: BATCHES_PER_DAY,
            reserve_nano_usd: None,
            version,
        }
    }

    /// What the ledger gets of a session.
    pub fn limits(&self, scope: Scope) -> TenantLimits {
        let quotas = Quotas::default()
            .with(QuotaWindow::Total.money(), self.cost_nano_usd.map(QuotaLimit::hard))
            .with(QuotaWindow::Total.tokens(), self.tokens.map(QuotaLimit::hard));
        TenantLimits { concurrent: self.concurrent, quotas, ..TenantLimits::unlimited(scope, self.version) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_least_of_key_user_and_team_holds_and_without_a_limit_there_are_no_sessions() {
        let key = Limits { session_budget_nano_usd: 5, sessions_per_day: 7, ..Limits::default() };
        let team = Limits { session_budget_nano_usd: 3, session_tokens: 9, ..Limits::default() };
        let terms = SessionTerms::of([(&key, 2), (&team, 3)].into_iter()).unwrap();
        assert_eq!((terms.cost_nano_usd, terms.tokens, terms.concurrent), (Some(3), Some(9), None));
        assert_eq!((terms.per_day, terms.version), (7, 5));
        let only = Limits { sessions_per_day: 7, session_reserve_nano_usd: 1, ..Limits::default() };
        assert_eq!(SessionTerms::of([(&only, 1)].into_iter()), None);
    }
}
