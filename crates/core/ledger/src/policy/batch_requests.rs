//! Requests that fill gaps ([`Priority::GAPS`]): they go when nobody else waits, and leave half of each burst, so that whoever comes next finds
//! something at hand. A bucket that is half full fills as fast as an empty one, so the whole rate is used all the same. Nodes keep their
//! slices of that half, so that others need no leader.
//!
//! [`Priority::GAPS`]: crate::model::Priority::GAPS

use crate::entry::Request;
use crate::model::{ByRate, PoolTerms, Spend, TenantLimits};
use crate::rules::Rules;
use crate::state::Pool;
use crate::time::Stamp;

/// The tenants in whose limits a request counts while it waits. Nobody is refused for one that would go behind them.
pub(super) fn demanded(request: &Request) -> &[TenantLimits] {
    if request.fills_gaps() { &[] } else { &request.tenants }
}

/// What nodes have in their slices of each rate.
pub(super) fn in_slices(pool: &Pool) -> ByRate<u64> {
    std::array::from_fn(|kind| pool.leases.values().map(|lease| lease.rates()[kind].out()).sum())
}

/// What has to be in each bucket for such a request to go. Slices count for the half that is left, but for a quarter of the burst, which is
/// there for nodes without one. A request that takes more than half waits for a full bucket.
pub(super) fn levels(terms: &PoolTerms, spend: Spend, in_slices: ByRate<u64>) -> ByRate<u64> {
    let (units, limits) = (terms.cost(spend).rates(), terms.limits.rates());
    std::array::from_fn(|kind| {
        limits[kind].filter(|_| units[kind] > 0).map_or(0, |limit| {
            let left = (limit.burst / 2).saturating_sub(in_slices[kind]).max(limit.burst / 4);
            units[kind].saturating_add(left).min(limit.burst)
        })
    })
}

/// Whether a request that waits lacks nothing that nodes may hold: it fills gaps, finds a permit, and fits into each bucket beside the slices.
pub(super) fn leaves_slices(pool: &Pool, request: &Request) -> bool {
    let cost = pool.cost(request.spend);
    let mut rates = pool.buckets().into_iter().zip(cost.rates());
    request.fills_gaps()
        && request.replica.is_none()
        && cost.permits <= pool.permits_free()
        && rates.all(|(bucket, units)| bucket.is_none_or(|bucket| units <= bucket.limit.burst / 4))
}

/// When a pool has what any request waits for, if nothing else happens.
pub(super) fn filled_for(pool: &Pool, request: &Request, rules: Rules) -> Option<Stamp> {
    let filled = pool.filled_for(request.spend, rules)?;
    if !request.fills_gaps() {
        return Some(filled);
    }
    let mut wanted = pool.buckets().into_iter().zip(levels(&pool.terms(rules), request.spend, in_slices(pool)));
    wanted.try_fold(filled, |latest, (bucket, level)| match bucket {
        // What nodes hold has to come back before it fills so far.
        Some(bucket) if level > 0 && level > bucket.limit.burst.saturating_sub(bucket.outstanding) => None,
        Some(bucket) if level > 0 => Some(latest.max(bucket.reaches(level)?)),
        _ => Some(latest),
    })
}
