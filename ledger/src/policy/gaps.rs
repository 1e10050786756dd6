//! Requests that fill gaps ([`Priority::GAPS`]): they go when nobody else waits, and leave half of each burst, so that whoever comes next finds
//! something at hand. A bucket that is half full fills as fast as an empty one, so the whole rate is used all the same.

use crate::entry::Request;
use crate::model::{ByRate, PoolTerms, Priority, Spend, TenantLimits};
use crate::rules::Rules;
use crate::state::Pool;
use crate::time::Stamp;

/// Whether a request fills gaps.
pub(super) fn fills(request: &Request) -> bool {
    request.priority == Priority::GAPS
}

/// The tenants in whose limits a request counts while it waits. Nobody is refused for one that would go behind them.
pub(super) fn demanded(request: &Request) -> &[TenantLimits] {
    if fills(request) { &[] } else { &request.tenants }
}

/// What has to be in each bucket for such a request to go. One that takes more than half waits for a full bucket.
pub(super) fn levels(terms: &PoolTerms, spend: Spend) -> ByRate<u64> {
    let (units, limits) = (terms.cost(spend).rates(), terms.limits.rates());
    std::array::from_fn(|kind| {
        let limit = limits[kind].filter(|_| units[kind] > 0);
        limit.map_or(0, |limit| units[kind].saturating_add(limit.burst / 2).min(limit.burst))
    })
}

/// When a pool has what any request waits for, if nothing else happens.
pub(super) fn filled_for(pool: &Pool, request: &Request, rules: Rules) -> Option<Stamp> {
    let filled = pool.filled_for(request.spend, rules)?;
    if !fills(request) {
        return Some(filled);
    }
    let mut wanted = pool.buckets().into_iter().zip(levels(&pool.terms(rules), request.spend));
    wanted.try_fold(filled, |latest, (bucket, level)| match bucket {
        // What nodes hold has to come back before it fills so far.
        Some(bucket) if level > 0 && level > bucket.limit.burst.saturating_sub(bucket.outstanding) => None,
        Some(bucket) if level > 0 => Some(latest.max(bucket.reaches(level)?)),
        _ => Some(latest),
    })
}
