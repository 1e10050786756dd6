//! Plain value types for the ledger's IDs, amounts and limits.

mod caller_amounts;
mod counted_quotas;
mod database;
mod derived_scopes;
mod firewall;
mod limits_version;
mod model_list;
mod months;
mod quota_kind;
mod quotas;
mod rates;
mod spend;
mod tenant_ids;
mod time_rules;
mod windows;

pub use caller_amounts::CallerAmounts;
pub use counted_quotas::{ANCESTORS_MAX, CountedQuotas, TeamQuotas};
pub use database::{AuditRef, DatabaseMark, Suspension};
pub use firewall::FirewallRules;
pub(crate) use limits_version::sort_key;
pub use model_list::ModelList;
pub use quota_kind::{QuotaKind, QuotaUnit, QuotaWindow};
pub use quotas::{QuotaLimit, Quotas};
pub use rates::{ByRate, PoolTerms, RateKind};
pub(crate) use spend::SinceFormat;
pub use spend::Spend;
pub use tenant_ids::{KeyId, TeamId, TenantKind, UserId};
pub use time_rules::{TimeRule, TimeRuleChange, TimedKind, TimedSubject, TimedValue, VotePeriod};
pub use windows::{LocalClock, Windows};

use crate::state::storage_format;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The ID of a node in the cluster. The ID of a removed node is never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, Default)]
pub struct NodeId(pub u64);

/// One run of a node's process, identified by the log index of its `NodeUp` operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, Default)]
pub struct Incarnation(pub u64);

/// The sequence number of a node's lease. It increases whenever the ledger expires the lease, so that messages sent
/// under an old lease can be recognized and ignored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, Default)]
pub struct Epoch(pub u64);

/// The ID of a pool, which is the upstream capacity of a model. The ledger assigns the ID when the pool is created.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, Default)]
pub struct PoolId(pub u32);

/// The priority of a request, where 0 is the highest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, Default)]
pub struct Priority(pub u8);

impl Priority {
    /// The priority of batch requests, which is the lowest. They wait behind all other requests under every queue
    /// discipline, and waiting never raises their priority (see `policy/batch_requests.rs`).
    pub const BATCH: Self = Self(u8::MAX);
}

/// The type of tenant that a scope identifies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum ScopeKind {
    /// An API key.
    Key,
    /// A user, across all of their keys.
    User,
    /// A team, across all of its users and keys.
    Team,
    /// One run of an agent and its subagents under an API key. Requires cluster feature level 5.
    Session,
}

/// The identity of a tenant, such as a key, a user or a team.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Scope {
    /// The type of the tenant.
    pub kind: ScopeKind,
    /// The tenant's ID in the identity store.
    pub id: [u8; 16],
}

/// The subject of a revocation: one API key, or all the keys of a tenant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Credential {
    /// The SHA-256 hash of an API key.
    Hash([u8; 32]),
    /// Every API key of a tenant.
    Scope(Scope),
}

/// A rate, expressed as the exact fraction `units` per `per_us` microseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Rate {
    /// The number of units per period.
    pub units: u64,
    /// The length of the period, in microseconds.
    pub per_us: u64,
}

impl Rate {
    /// Creates a rate of `units` per second.
    pub fn per_sec(units: u64) -> Self {
        Self { units, per_us: 1_000_000 }
    }

    /// Creates a rate of `units` per minute.
    pub fn per_min(units: u64) -> Self {
        Self { units, per_us: 60_000_000 }
    }

    /// Returns the default burst size: the units that accrue in `seconds`, but at least one.
    pub fn default_burst(self, seconds: u64) -> u64 {
        let units = u128::from(self.units) * u128::from(seconds) * 1_000_000 / u128::from(self.per_us.max(1));
        u64::try_from(units).unwrap_or(u64::MAX).max(1)
    }

    /// Returns the default burst size for a request rate limit, which is normally one second's worth of requests.
    ///
    /// If the rate's period is longer than a second, the default is raised to `TYPICAL_REQUEST_BURST`, but not above
    /// the number of requests per period.
    pub fn default_request_burst(self) -> u64 {
        let of_page = if self.per_us > 1_000_000 { TYPICAL_REQUEST_BURST.min(self.units) } else { 1 };
        self.default_burst(1).max(of_page)
    }
}

/// The number of requests that a client typically sends together, for example to load a page.
const TYPICAL_REQUEST_BURST: u64 = 5;

/// The period, in microseconds, that caps the size of a single request. A request may use at most what its rate limit
/// refills in this period. It is one minute, because providers define their limits per minute and accept a prompt as
/// large as that limit.
const REQUEST_WINDOW_US: u64 = 60_000_000;

/// The parameters of a token bucket: a refill rate and a burst size.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct BucketLimit {
    /// The rate at which the bucket refills.
    pub rate: Rate,
    /// The capacity of the bucket, in units.
    pub burst: u64,
}

impl BucketLimit {
    /// Returns the largest number of units, such as tokens, that this limit allows for a single request.
    ///
    /// The result is the number of units that the bucket refills in one minute or in the rate's period, whichever is
    /// longer. It is never less than the burst size.
    pub fn request_max(&self) -> u64 {
        let Rate { units, per_us } = self.rate;
        let window_us = u128::from(per_us.max(REQUEST_WINDOW_US));
        let filled = u128::from(units) * window_us / u128::from(per_us.max(1));
        u64::try_from(filled).unwrap_or(u64::MAX).max(self.burst)
    }

    /// Returns whether a request of `units` is larger than the burst size and can nevertheless be admitted once the
    /// bucket is full. `rules` determines whether such requests are allowed, and whether their size is capped at
    /// [`Self::request_max`] (rules t and u in the crate documentation).
    pub(crate) fn admits_above_burst(&self, units: u64, rules: crate::rules::Rules) -> bool {
        rules.admits_above_burst && units > self.burst && (!rules.request_size_is_capped || units <= self.request_max())
    }
}

/// The limits of a pool. `None` means unlimited.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PoolLimits {
    /// The token rate limit.
    pub tokens: Option<BucketLimit>,
    /// The request rate limit.
    pub requests: Option<BucketLimit>,
    /// The maximum number of concurrent requests.
    pub concurrent: Option<u64>,
    /// The input token rate limit.
    #[serde(serialize_with = "storage_format::write::<2, _, _>", deserialize_with = "storage_format::read::<2, _, _>")]
    pub input_tokens: Option<BucketLimit>,
    /// The output token rate limit.
    #[serde(serialize_with = "storage_format::write::<2, _, _>", deserialize_with = "storage_format::read::<2, _, _>")]
    pub output_tokens: Option<BucketLimit>,
}

impl PoolLimits {
    /// Returns the pool's rate limits in the order tokens, requests, input tokens, output tokens. `None` means
    /// unlimited.
    pub fn rates(&self) -> ByRate<Option<BucketLimit>> {
        [self.tokens, self.requests, self.input_tokens, self.output_tokens]
    }

    /// Returns a copy with the given rate limits and the same concurrency limit.
    #[must_use]
    pub fn with_rates(self, [tokens, requests, input_tokens, output_tokens]: ByRate<Option<BucketLimit>>) -> Self {
        Self { tokens, requests, input_tokens, output_tokens, ..self }
    }
}

/// The way that a node handles a pool's requests while it cannot reach a majority of the cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DegradedMode {
    /// Requests are rejected.
    #[default]
    FailClosed,
    /// Each node serves requests from its own fixed share of the pool's capacity, so the limits are still never
    /// exceeded.
    FairShare,
    /// Requests are served without limits, and an alert is raised.
    FailOpen,
}

/// The limits of a tenant, as recorded in the identity store. `None` means unlimited.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct TenantLimits {
    /// The tenant that the limits apply to.
    pub scope: Scope,
    /// The version of the limits. It increases with every change, so that an older copy never replaces a newer copy.
    pub version: u64,
    /// The request rate limit.
    pub requests: Option<BucketLimit>,
    /// The token rate limit.
    pub tokens: Option<BucketLimit>,
    /// The maximum number of concurrent requests.
    pub concurrent: Option<u64>,
    /// The tenant's hourly, daily, weekly, monthly and lifetime quotas.
    pub quotas: Quotas,
    /// The input token rate limit.
    #[serde(serialize_with = "storage_format::write::<2, _, _>", deserialize_with = "storage_format::read::<2, _, _>")]
    pub input_tokens: Option<BucketLimit>,
    /// The output token rate limit.
    #[serde(serialize_with = "storage_format::write::<2, _, _>", deserialize_with = "storage_format::read::<2, _, _>")]
    pub output_tokens: Option<BucketLimit>,
    /// The UTC offset of the tenant's custom time zone, or `None` if the tenant's quotas reset in the cluster's time
    /// zone.
    #[serde(serialize_with = "storage_format::write::<2, _, _>", deserialize_with = "storage_format::read::<2, _, _>")]
    pub clock: Option<LocalClock>,
    /// The percentage of each of the tenant's budgets that this reservation must stay within, even if the budget is
    /// soft. It applies only to the reservation that carries these limits, and is never stored. Requires cluster
    /// feature level 7.
    #[serde(skip)]
    pub threshold_percent: Option<u8>,
}

impl TenantLimits {
    /// Returns the tenant's rate limits in the order tokens, requests, input tokens, output tokens. `None` means
    /// unlimited.
    pub fn rates(&self) -> ByRate<Option<BucketLimit>> {
        [self.tokens, self.requests, self.input_tokens, self.output_tokens]
    }

    /// Creates limits that leave the tenant unrestricted.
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
            threshold_percent: None,
        }
    }

    /// Returns these limits as the ledger stores them, which is without a budget threshold.
    #[must_use]
    pub fn without_threshold(&self) -> Self {
        Self { threshold_percent: None, ..*self }
    }

    /// Returns whether the tenant has no limits or quotas.
    pub fn is_unlimited(&self) -> bool {
        self.has_only_token_quotas() && self.quotas.iter().next().is_none()
    }

    /// Returns whether completing a request frees capacity under these limits, such as a concurrency permit, unused
    /// tokens or unused quota. Returns `false` if the only limit is a request rate limit, because a completed request
    /// still counts toward that limit.
    pub(crate) fn releases_on_completion(&self) -> bool {
        !Self { requests: None, ..*self }.is_unlimited()
    }

    /// Returns whether the tenant's only limits, if any, are token quotas that a node can reserve from in advance. In a
    /// cluster at the feature level of release 1, these are the only limits that nodes can enforce without asking the
    /// leader.
    pub fn has_only_token_quotas(&self) -> bool {
        let has_rates = self.rates().iter().any(Option::is_some) || self.concurrent.is_some();
        !has_rates && self.allows_slices() && self.quotas.iter().all(|(kind, _)| kind.unit() == QuotaUnit::Tokens)
    }

    /// Returns whether a node can reserve part of these limits in advance (a slice) to admit requests locally. If not,
    /// the leader decides every request.
    ///
    /// Sessions are excluded because their budget is small compared with the maximum cost of their requests. Input and
    /// output token limits are excluded because their split within a slice is not known in advance. Custom time zones
    /// and hourly quotas are excluded because slices count toward whole days. Request quotas are also excluded.
    pub fn allows_slices(&self) -> bool {
        let is_of_days = self.clock.is_none() && !self.quotas.iter().any(|(kind, _)| !kind.allows_slices());
        let has_halves = self.input_tokens.is_some() || self.output_tokens.is_some();
        self.scope.kind != ScopeKind::Session && !has_halves && is_of_days
    }
}

/// The settings that determine when a target's circuit breaker opens and when the target is probed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CircuitLimits {
    /// The number of consecutive failures that opens the circuit.
    pub failures: u32,
    /// The time that the circuit breaker stays open before it allows a trial request (probe), in microseconds of ledger
    /// time.
    pub open_us: u64,
}

impl Default for CircuitLimits {
    fn default() -> Self {
        Self { failures: 3, open_us: 30_000_000 }
    }
}

/// The limits that apply to one caller, with one entry for each of its tenants, such as its key, user and team.
pub type Tenants = Arc<[TenantLimits]>;

/// The type of limit that rejected a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Dimension {
    /// The request rate limit.
    Requests,
    /// The token rate limit.
    Tokens,
    /// The concurrency limit.
    Concurrent,
    /// The input token rate limit.
    InputTokens,
    /// The output token rate limit.
    OutputTokens,
    /// A quota of the given type.
    Quota(QuotaKind),
}

impl Dimension {
    /// The dimensions that are rate limits.
    pub const RATES: ByRate<Self> = [Self::Tokens, Self::Requests, Self::InputTokens, Self::OutputTokens];
}
