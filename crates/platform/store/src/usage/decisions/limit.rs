//! The limit that a request met, as it was at that moment: it may be another one by the time that somebody asks why.

use bincode::{Decode, Encode};
use ledger::model::{BucketLimit, Dimension, QuotaKind, Scope, ScopeKind, TenantLimits};
use ledger::state::{BucketView, PoolView};
use std::sync::Arc;

/// Limits that are no quotas, by their numbers. The rates stand in the order of [`ledger::model::ByRate`].
const DIMENSIONS: [Dimension; 5] =
    [Dimension::Tokens, Dimension::Requests, Dimension::InputTokens, Dimension::OutputTokens, Dimension::Concurrent];
/// The number of the first quota.
const QUOTAS: u8 = 16;
const KINDS: [ScopeKind; 4] = [ScopeKind::Key, ScopeKind::User, ScopeKind::Team, ScopeKind::Session];

/// One limit, and what it allowed.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Encode, Decode)]
pub struct LimitMet {
    /// Whose it is.
    pub of: LimitOf,
    dimension: u8,
    /// What it allows: at once, in `per_us`, or in its window. 0 where that was not known.
    pub most: u64,
    /// The time of a rate; else 0.
    pub per_us: u64,
    /// Whether a provider has set it, and no operator.
    pub is_providers: bool,
}

/// Whose a limit is.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Encode, Decode)]
pub enum LimitOf {
    /// A model's, or that of one of its targets, by the label of the pool.
    Pool(Arc<str>),
    /// That of a key, a user, a team or a session: the number of that kind, and the id.
    Tenant(u8, [u8; 16]),
}

/// The number under which a limit is stored.
pub fn dimension_number(dimension: Dimension) -> u8 {
    match dimension {
        Dimension::Quota(kind) => QUOTAS + kind.number(),
        other => (0..).zip(DIMENSIONS).find(|(_, known)| *known == other).map_or(0, |(number, _)| number),
    }
}

/// The limit that is stored under a number.
pub fn dimension_of(number: u8) -> Dimension {
    let quota = number.checked_sub(QUOTAS).and_then(|kind| QuotaKind::ALL.get(usize::from(kind)));
    quota.map_or_else(|| DIMENSIONS[usize::from(number) % DIMENSIONS.len()], |kind| Dimension::Quota(*kind))
}

impl LimitMet {
    /// A limit of which nothing is known but whose it is.
    pub fn unknown(of: LimitOf, dimension: Dimension) -> Self {
        Self { of, dimension: dimension_number(dimension), most: 0, per_us: 0, is_providers: false }
    }

    /// A limit of a key, a user, a team or a session.
    pub fn of_tenant(limits: &TenantLimits, dimension: Dimension) -> Self {
        let met = Self::unknown(limits.scope.into(), dimension);
        match dimension {
            Dimension::Quota(kind) => Self { most: limits.quotas.get(kind).map_or(0, |limit| limit.most), ..met },
            Dimension::Concurrent => Self { most: limits.concurrent.unwrap_or(0), ..met },
            _ => met.with_rate(limits.rates()[usize::from(dimension_number(dimension))]),
        }
    }

    /// A limit of a pool: this one, or else the one of which least is left. None where it has no such limit.
    pub fn of_pool(pool: &PoolView, dimension: Option<Dimension>) -> Option<Self> {
        let buckets = [pool.tokens, pool.requests, pool.input_tokens, pool.output_tokens];
        let is_full = pool.common.concurrent.is_some_and(|most| pool.permits_out >= most);
        let left = |bucket: BucketView| u128::from(bucket.level) * 1_000_000 / u128::from(bucket.limit.burst.max(1));
        let tightest = || {
            let rates = buckets.into_iter().zip(DIMENSIONS).filter_map(|(bucket, rate)| Some((left(bucket?), rate)));
            let rate = rates.min_by_key(|(left, _)| *left).filter(|_| !is_full);
            rate.map_or(Dimension::Concurrent, |(_, rate)| rate)
        };
        let dimension = dimension.unwrap_or_else(tightest);
        let met = Self::unknown(LimitOf::Pool(pool.name.clone()), dimension);
        if dimension == Dimension::Concurrent {
            return Some(Self { most: pool.limits.concurrent?, ..met });
        }
        let place = usize::from(met.dimension);
        let (own, providers) = (*pool.limits.rates().get(place)?, pool.provider.limits.rates()[place]);
        let is_less = |one: BucketLimit, other: BucketLimit| {
            u128::from(one.rate.units) * u128::from(other.rate.per_us)
                < u128::from(other.rate.units) * u128::from(one.rate.per_us)
        };
        let providers = providers.filter(|limit| own.is_none_or(|own| is_less(*limit, own)));
        Some(Self { is_providers: providers.is_some(), ..met.with_rate(Some(providers.or(own)?)) })
    }

    fn with_rate(self, limit: Option<BucketLimit>) -> Self {
        let (most, per_us) = limit.map_or((0, 0), |limit| (limit.rate.units, limit.rate.per_us));
        Self { most, per_us, ..self }
    }

    /// Which of its owner's limits it is.
    pub fn dimension(&self) -> Dimension {
        dimension_of(self.dimension)
    }

    /// The tenant that it is of, unless it is a pool's.
    pub fn scope(&self) -> Option<Scope> {
        match self.of {
            LimitOf::Pool(_) => None,
            LimitOf::Tenant(kind, id) => Some(Scope { kind: *KINDS.get(usize::from(kind))?, id }),
        }
    }

    pub(super) fn pool_mut(&mut self) -> Option<&mut Arc<str>> {
        match &mut self.of {
            LimitOf::Pool(label) => Some(label),
            LimitOf::Tenant(..) => None,
        }
    }
}

impl From<Scope> for LimitOf {
    fn from(scope: Scope) -> Self {
        Self::Tenant((0..).zip(KINDS).find(|(_, kind)| *kind == scope.kind).map_or(0, |(number, _)| number), scope.id)
    }
}
