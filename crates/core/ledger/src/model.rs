//! The ledger's ids, amounts and limits: plain values.

mod caller_amounts;
mod derived_scopes;
mod firewall;
mod limits_version;
mod model_list;
mod months;
mod quota_kind;
mod quotas;
mod rates;
mod spend;
mod time_rules;
mod windows;

pub use caller_amounts::CallerAmounts;
pub use firewall::FirewallRules;
pub use model_list::ModelList;
pub use quota_kind::{QuotaKind, QuotaUnit, QuotaWindow};
pub use quotas::{QuotaLimit, Quotas};
pub use rates::{ByRate, PoolTerms, RateKind};
pub(crate) use spend::SinceForm;
pub use spend::Spend;
pub use time_rules::{TimeRule, TimeRuleChange, TimedKind, TimedSubject, TimedValue};
pub use windows::{LocalClock, Windows};

use crate::state::form;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// A node of the group; never used again once removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, Default)]
pub struct NodeId(pub u64);

/// One life of a node's process: the log index of its `NodeUp`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, Default)]
pub struct Incarnation(pub u64);

/// Fencing number of a node's lease, raised whenever the ledger expires it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, Default)]
pub struct Epoch(pub u64);

/// A pool: upstream capacity behind a model. Given out by the ledger when the pool is first set.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, Default)]
pub struct PoolId(pub u32);

/// How urgent a request is; 0 is first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, Default)]
pub struct Priority(pub u8);

impl Priority {
    /// That of lines of batches: behind every level, in every discipline, however long they wait (`policy/gaps.rs`).
    pub const GAPS: Self = Self(u8::MAX);
}

/// What kind of tenant a scope is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum ScopeKind {
    /// An API key.
    Key,
    /// A user, over all of their keys.
    User,
    /// A team, over all of its users and keys.
    Team,
    /// One run of an agent under a key, with its sub-agents. Only in groups of level 3.
    Session,
}

/// A tenant: a key, a user or a team.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Scope {
    /// What kind of tenant it is.
    pub kind: ScopeKind,
    /// The tenant's id in the identity store.
    pub id: [u8; 16],
}

/// What can be revoked: one API key, or all that a tenant has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Credential {
    /// The SHA-256 of an API key.
    Hash([u8; 32]),
    /// Every API key of a tenant.
    Scope(Scope),
}

/// A rate as an exact fraction.
///
/// Units: `units` per `per_us` microseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Rate {
    /// How many units.
    pub units: u64,
    /// In how many microseconds.
    pub per_us: u64,
}

impl Rate {
    /// So many units each second.
    pub fn per_sec(units: u64) -> Self {
        Self { units, per_us: 1_000_000 }
    }

    /// So many units each minute.
    pub fn per_min(units: u64) -> Self {
        Self { units, per_us: 60_000_000 }
    }

    /// What may go at once where nobody says how much: what fills up in so many seconds, at least one unit.
    pub fn burst(self, seconds: u64) -> u64 {
        let units = u128::from(self.units) * u128::from(seconds) * 1_000_000 / u128::from(self.per_us.max(1));
        u64::try_from(units).unwrap_or(u64::MAX).max(1)
    }

    /// The same of requests: a second's worth. Of a rate by the minute or longer at least what one page asks, if the rate has as many.
    pub fn burst_of_requests(self) -> u64 {
        let of_page = if self.per_us > 1_000_000 { REQUESTS_OF_PAGE.min(self.units) } else { 1 };
        self.burst(1).max(of_page)
    }
}

/// So many requests a program sends together that fills a page, or asks a few things at once.
const REQUESTS_OF_PAGE: u64 = 5;

/// One request may take what fills up in this time: providers name their limits by the minute, and take a prompt as large as that.
const REQUEST_WINDOW_US: u64 = 60_000_000;

/// The limit of a bucket: a rate and the burst it may save up.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct BucketLimit {
    /// How fast it fills.
    pub rate: Rate,
    /// How much it holds, in units.
    pub burst: u64,
}

impl BucketLimit {
    /// The most that one request may take: what fills up in a minute, or in the window that the rate names if that is longer; or the burst,
    /// where that is more.
    pub fn request_max(&self) -> u64 {
        let Rate { units, per_us } = self.rate;
        let window_us = u128::from(per_us.max(REQUEST_WINDOW_US));
        let filled = u128::from(units) * window_us / u128::from(per_us.max(1));
        u64::try_from(filled).unwrap_or(u64::MAX).max(self.burst)
    }

    /// Returns whether a request is larger than the burst and can still be admitted from a full bucket (rules t and u).
    pub(crate) fn admits_above_burst(&self, units: u64, rules: crate::rules::Rules) -> bool {
        rules.large_requests_go && units > self.burst && (!rules.request_size_is_capped || units <= self.request_max())
    }
}

/// The limits of a pool; what is absent is unlimited.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PoolLimits {
    /// Tokens over time.
    pub tokens: Option<BucketLimit>,
    /// Requests over time.
    pub requests: Option<BucketLimit>,
    /// Requests in flight.
    pub concurrent: Option<u64>,
    /// Tokens of prompts over time.
    #[serde(serialize_with = "form::write::<2, _, _>", deserialize_with = "form::read::<2, _, _>")]
    pub input_tokens: Option<BucketLimit>,
    /// Tokens of answers over time.
    #[serde(serialize_with = "form::write::<2, _, _>", deserialize_with = "form::read::<2, _, _>")]
    pub output_tokens: Option<BucketLimit>,
}

impl PoolLimits {
    /// What it limits over time.
    pub fn rates(&self) -> ByRate<Option<BucketLimit>> {
        [self.tokens, self.requests, self.input_tokens, self.output_tokens]
    }

    /// Other limits over time beside the same number in flight.
    #[must_use]
    pub fn with_rates(self, [tokens, requests, input_tokens, output_tokens]: ByRate<Option<BucketLimit>>) -> Self {
        Self { tokens, requests, input_tokens, output_tokens, ..self }
    }
}

/// What a node does with a pool's requests while it has no contact with a majority.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DegradedMode {
    /// They are refused.
    #[default]
    FailClosed,
    /// They are served from the node's own share of the limits, exactly.
    FairShare,
    /// They are served without limits, with an alarm.
    FailOpen,
}

/// The limits of a tenant, as the identity store has them; what is absent is unlimited.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct TenantLimits {
    /// Whose limits they are.
    pub scope: Scope,
    /// Raised with every change, so that an older copy never replaces a newer one.
    pub version: u64,
    /// Requests over time.
    pub requests: Option<BucketLimit>,
    /// Tokens over time.
    pub tokens: Option<BucketLimit>,
    /// Requests in flight.
    pub concurrent: Option<u64>,
    /// What it may use in an hour, a day, a week, a month, or in all.
    pub quotas: Quotas,
    /// Tokens of prompts over time.
    #[serde(serialize_with = "form::write::<2, _, _>", deserialize_with = "form::read::<2, _, _>")]
    pub input_tokens: Option<BucketLimit>,
    /// Tokens of answers over time.
    #[serde(serialize_with = "form::write::<2, _, _>", deserialize_with = "form::read::<2, _, _>")]
    pub output_tokens: Option<BucketLimit>,
    /// What the clocks of its time zone show; none where it goes by the days of all.
    #[serde(serialize_with = "form::write::<2, _, _>", deserialize_with = "form::read::<2, _, _>")]
    pub clock: Option<LocalClock>,
}

impl TenantLimits {
    /// What it limits over time.
    pub fn rates(&self) -> ByRate<Option<BucketLimit>> {
        [self.tokens, self.requests, self.input_tokens, self.output_tokens]
    }

    /// A tenant without limits.
    pub fn unlimited(scope: Scope, version: u64) -> Self {
        Self {
            scope,
            version,
            requests: None,
            tokens: None,
            concurrent: None,
            quotas: Quotas::default(),
            input_tokens: None,
            output_tokens: None,
            clock: None,
        }
    }

    /// Whether nothing is limited at all.
    pub fn is_unlimited(&self) -> bool {
        self.has_only_token_quotas() && self.quotas.iter().next().is_none()
    }

    /// Whether the end of a request frees something: a place, tokens, or part of a quota. What it counts in a rate of requests stays
    /// counted.
    pub(crate) fn frees_something(&self) -> bool {
        !Self { requests: None, ..*self }.is_unlimited()
    }

    /// Whether nothing but quotas of tokens is limited. In groups of the first release, nodes hold slices of such limits only.
    pub fn has_only_token_quotas(&self) -> bool {
        let has_rates = self.rates().iter().any(Option::is_some) || self.concurrent.is_some();
        !has_rates && self.is_lendable() && self.quotas.iter().all(|(kind, _)| kind.unit() == QuotaUnit::Tokens)
    }

    /// The first release whose groups know limits like these.
    pub fn since_release(&self) -> u8 {
        let is_later = |kind: QuotaKind| !matches!(kind.number(), 0..4) && self.scope.kind != ScopeKind::Session;
        let has_halves = self.input_tokens.is_some() || self.output_tokens.is_some();
        if has_halves || self.clock.is_some() || self.quotas.iter().any(|(kind, _)| is_later(kind)) { 2 } else { 1 }
    }

    /// Whether nodes may hold slices of them. Else the leader decides on each request: a session ends at a sum that is small beside what its
    /// calls may cost, how prompts and answers share a slice nobody knows before, and slices count for whole days.
    pub fn is_lendable(&self) -> bool {
        let is_of_days = self.clock.is_none() && !self.quotas.iter().any(|(kind, _)| !kind.is_lendable());
        let has_halves = self.input_tokens.is_some() || self.output_tokens.is_some();
        self.scope.kind != ScopeKind::Session && !has_halves && is_of_days
    }
}

/// When a target's circuit opens, and when it is tried again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CircuitLimits {
    /// Failures in a row that open it.
    pub failures: u32,
    /// How long it stays open before a probe.
    ///
    /// Units: microseconds of ledger time.
    pub open_us: u64,
}

impl Default for CircuitLimits {
    fn default() -> Self {
        Self { failures: 3, open_us: 30_000_000 }
    }
}

/// Which quotas a reservation counts in, and in which of their windows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counted {
    /// The windows.
    pub windows: Windows,
    /// The quotas, a bit for each; see [`Counted::bit`].
    pub quotas: u64,
}

impl Counted {
    /// The bit of a quota of a key, a user or a team. Usage rows hold it, so it never changes; there is room for four kinds of
    /// scopes with 15 kinds of quotas each.
    pub fn bit(scope: ScopeKind, kind: QuotaKind) -> u64 {
        let (scope, kind) = (scope as u32, u32::from(kind.number()));
        1 << (kind / 4 * 16 + scope * 4 + kind % 4)
    }
}

/// The limits that bind one caller: its key's, its user's, its team's.
pub type Tenants = Arc<[TenantLimits]>;

/// Which limit refused a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Dimension {
    /// Requests over time.
    Requests,
    /// Tokens over time.
    Tokens,
    /// Requests in flight.
    Concurrent,
    /// Tokens of prompts over time.
    InputTokens,
    /// Tokens of answers over time.
    OutputTokens,
    /// What it counts, over its window.
    Quota(QuotaKind),
}

impl Dimension {
    /// The rates.
    pub const RATES: ByRate<Self> = [Self::Tokens, Self::Requests, Self::InputTokens, Self::OutputTokens];
}
