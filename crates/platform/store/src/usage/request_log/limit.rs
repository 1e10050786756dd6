//! A snapshot of the limit that a request reached. The limit may have changed by the time the decision is inspected.

use bincode::{Decode, Encode};
use ledger::model::{BucketLimit, Dimension, QuotaKind, Scope, ScopeKind, TenantLimits};
use ledger::state::{BucketView, PoolView};
use std::sync::Arc;

/// The limit dimensions other than quotas. Decision records store each of these dimensions as its index in this array.
/// The four rate limits come first, in the order of [`ledger::model::ByRate`].
const DIMENSIONS: [Dimension; 5] =
    [Dimension::Tokens, Dimension::Requests, Dimension::InputTokens, Dimension::OutputTokens, Dimension::Concurrent];
/// The first number that represents a quota in stored decision records. A quota is stored as this value plus the number
/// of its `QuotaKind`. Smaller numbers are indexes into `DIMENSIONS`.
const QUOTAS: u8 = 16;
const KINDS: [ScopeKind; 4] = [ScopeKind::Key, ScopeKind::User, ScopeKind::Team, ScopeKind::Session];

/// A limit that rejected or delayed a request, and the limit's value at that time.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Encode, Decode)]
pub struct ReachedLimit {
    /// The owner of the limit.
    pub owner: ReachedLimitOwner,
    dimension: u8,
    /// The value of the limit: a number of concurrent requests, an amount per `per_us` for a rate limit, or an amount
    /// per window for a quota. It is 0 if the value was unknown.
    pub max: u64,
    /// The period of a rate limit in microseconds, or 0 for other limits.
    pub per_us: u64,
    /// Whether the limit was set by a provider instead of an operator.
    pub is_provider_limit: bool,
}

/// The owner of a limit.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Encode, Decode)]
pub enum ReachedLimitOwner {
    /// A model or one of its targets. The value is the name under which its limits are tracked.
    Pool(Arc<str>),
    /// A key, user, team or session. The fields are the index of its `ScopeKind` in `KINDS`, and its ID.
    Tenant(u8, [u8; 16]),
}

/// Returns the number that represents a limit dimension (e.g. tokens or concurrency) in stored decision records.
pub fn dimension_number(dimension: Dimension) -> u8 {
    match dimension {
        Dimension::Quota(kind) => QUOTAS + kind.number(),
        other => (0..).zip(DIMENSIONS).find(|(_, known)| *known == other).map_or(0, |(number, _)| number),
    }
}

/// Converts a number from a stored decision record back to its limit dimension. This is the inverse of
/// `dimension_number`.
pub fn dimension_from_number(number: u8) -> Dimension {
    let quota = number.checked_sub(QUOTAS).and_then(|kind| QuotaKind::ALL.get(usize::from(kind)));
    quota.map_or_else(|| DIMENSIONS[usize::from(number) % DIMENSIONS.len()], |kind| Dimension::Quota(*kind))
}

impl ReachedLimit {
    /// Creates a limit with a known owner and dimension but an unknown value.
    pub fn unknown(owner: ReachedLimitOwner, dimension: Dimension) -> Self {
        Self { owner, dimension: dimension_number(dimension), max: 0, per_us: 0, is_provider_limit: false }
    }

    /// Creates a `ReachedLimit` from the current value of the `dimension` limit of a key, user, team or session.
    pub fn for_tenant(limits: &TenantLimits, dimension: Dimension) -> Self {
        let reached = Self::unknown(limits.scope.into(), dimension);
        match dimension {
            Dimension::Quota(kind) => Self { max: limits.quotas.get(kind).map_or(0, |limit| limit.most), ..reached },
            Dimension::Concurrent => Self { max: limits.concurrent.unwrap_or(0), ..reached },
            _ => reached.with_rate(limits.rates()[usize::from(dimension_number(dimension))]),
        }
    }

    /// Creates a `ReachedLimit` from the current value of one of a model's limits. `dimension` selects the limit. If it
    /// is `None`, the limit that is closest to exhaustion is used. Returns `None` if the model has no such limit.
    pub fn for_pool(pool: &PoolView, dimension: Option<Dimension>) -> Option<Self> {
        let buckets = [pool.tokens, pool.requests, pool.input_tokens, pool.output_tokens];
        let is_full = pool.common.concurrent.is_some_and(|max| pool.permits_out >= max);
        let remaining =
            |bucket: BucketView| u128::from(bucket.level) * 1_000_000 / u128::from(bucket.limit.burst.max(1));
        let tightest = || {
            let rates =
                buckets.into_iter().zip(DIMENSIONS).filter_map(|(bucket, rate)| Some((remaining(bucket?), rate)));
            let rate = rates.min_by_key(|(remaining, _)| *remaining).filter(|_| !is_full);
            rate.map_or(Dimension::Concurrent, |(_, rate)| rate)
        };
        let dimension = dimension.unwrap_or_else(tightest);
        let reached = Self::unknown(ReachedLimitOwner::Pool(pool.name.clone()), dimension);
        if dimension == Dimension::Concurrent {
            return Some(Self { max: pool.limits.concurrent?, ..reached });
        }
        let index = usize::from(reached.dimension);
        let configured = *pool.limits.rates().get(index)?;
        let providers = pool.provider.limits.rates()[index];
        let is_less = |one: BucketLimit, other: BucketLimit| {
            u128::from(one.rate.units) * u128::from(other.rate.per_us)
                < u128::from(other.rate.units) * u128::from(one.rate.per_us)
        };
        let providers = providers.filter(|limit| configured.is_none_or(|configured| is_less(*limit, configured)));
        Some(Self { is_provider_limit: providers.is_some(), ..reached.with_rate(Some(providers.or(configured)?)) })
    }

    fn with_rate(self, limit: Option<BucketLimit>) -> Self {
        let (max, per_us) = limit.map_or((0, 0), |limit| (limit.rate.units, limit.rate.per_us));
        Self { max, per_us, ..self }
    }

    /// Returns the type of the limit, such as a token rate limit, a concurrency limit or a quota.
    pub fn dimension(&self) -> Dimension {
        dimension_from_number(self.dimension)
    }

    /// Returns the key, user, team or session that owns the limit, or `None` if the limit belongs to a model or a
    /// target.
    pub fn scope(&self) -> Option<Scope> {
        match self.owner {
            ReachedLimitOwner::Pool(_) => None,
            ReachedLimitOwner::Tenant(kind, id) => Some(Scope { kind: *KINDS.get(usize::from(kind))?, id }),
        }
    }

    pub(super) fn pool_mut(&mut self) -> Option<&mut Arc<str>> {
        match &mut self.owner {
            ReachedLimitOwner::Pool(label) => Some(label),
            ReachedLimitOwner::Tenant(..) => None,
        }
    }
}

impl From<Scope> for ReachedLimitOwner {
    fn from(scope: Scope) -> Self {
        Self::Tenant((0..).zip(KINDS).find(|(_, kind)| *kind == scope.kind).map_or(0, |(number, _)| number), scope.id)
    }
}
