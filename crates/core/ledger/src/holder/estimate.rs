//! When a request may come through, as far as a node knows: what Retry-After is made of.

use super::holding::Holding;
use super::{LeaseHolder, Request, WaitId};
use crate::entry::Backlog;
use crate::model::{BucketLimit, ByRate, Dimension};
use crate::time::Boot;

/// The assumed duration of a request until one has completed. It is only used to estimate `Retry-After`.
const UNKNOWN_US: u64 = 1_000_000;

/// The longest estimate from how fast requests were served lately: nobody knows who else comes until then. The SDKs of OpenAI and
/// Anthropic ignore a longer one, and come back at once (openai-python, `_calculate_retry_timeout`).
const ESTIMATE_US_MAX: u64 = 60_000_000;

/// When a request may come through, and what it waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Estimate {
    /// How long until then, if nothing more urgent comes.
    ///
    /// Units: microseconds.
    pub wait_us: u64,
    /// The limit that takes longest.
    pub dimension: Dimension,
}

/// What waits at a pool, by the leader's last reply.
#[derive(Debug, Default)]
pub(super) struct KnownBacklog {
    pub(super) backlog: Backlog,
    /// When it came. What was to be filled by then has been filling since.
    pub(super) at: Boot,
    /// The newest message of this node that the leader had answered by then.
    pub(super) answered: u64,
}

impl LeaseHolder {
    /// When a request of that size may come through. What waits in `place` is part of the leader's backlog once the
    /// leader has answered a message that named it; until then, and without a place, its own size comes on top.
    pub fn estimate(&self, now: Boot, request: &Request, place: Option<WaitId>) -> Estimate {
        let Some(holding) = self.pools.get(request.pool) else {
            return Estimate { wait_us: 0, dimension: Dimension::Requests };
        };
        let nothing = KnownBacklog { at: now, ..KnownBacklog::default() };
        let KnownBacklog { backlog, at, answered } = self.backlogs.get(&request.pool).unwrap_or(&nothing);
        // A request that the leader's backlog contains already must not be counted twice.
        let named = place.and_then(|id| self.waiting.get(&id)?.first_named_in);
        let counted = named.is_some_and(|named| named <= *answered);
        let own = if counted { [0; 4] } else { holding.terms.waits_for(request.spend) };
        let ahead = |waits: &[u64]| waits.iter().take(usize::from(request.priority.0) + 1).sum::<u64>();
        let limits = holding.terms.limits.rates();
        let waits: ByRate<u64> = std::array::from_fn(|kind| {
            wait_us(limits[kind], ahead(&backlog.waiting[kind]), own[kind], backlog.levels[kind])
        });
        let [tokens, requests, ..] = waits;
        let longest = waits.into_iter().max().unwrap_or(0).max(backlog.rest_us);
        // The backlog is as old as the last reply: refill has gone on since.
        let refill_us = longest.saturating_sub(now.0.saturating_sub(at.0));
        let places_us = places_us(now, holding, request, place.is_some(), ahead(&backlog.waiting[1]));
        // Requests are never served faster than the refill: places are short only where they are served a good deal slower.
        let dimension = match places_us {
            Some(wait_us) if refill_us == 0 || wait_us / 2 > refill_us => {
                return Estimate { wait_us, dimension: Dimension::Concurrent };
            }
            _ if waits[2] > tokens.max(requests) && waits[2] >= waits[3] => Dimension::InputTokens,
            _ if waits[3] > tokens.max(requests) => Dimension::OutputTokens,
            _ if tokens > requests => Dimension::Tokens,
            _ => Dimension::Requests,
        };
        Estimate { wait_us: refill_us, dimension }
    }
}

/// When this request may be one of those in flight: by how fast those before it were served, else by how long requests last, for `waiting`
/// over the cluster. None where their number is not limited.
fn places_us(now: Boot, holding: &Holding, request: &Request, is_here: bool, waiting: u64) -> Option<u64> {
    // How many its replicas take, a node does not know.
    let most = holding.terms.limits.concurrent.or(request.replica.as_ref().map(|_| u64::MAX))?;
    let priority = request.priority.0;
    let known = holding.queue.wait_us(now, priority, is_here);
    let wait_us = known.unwrap_or_else(|| {
        let ahead = holding.queue.ahead(priority).max(waiting) + u64::from(!is_here);
        ahead.saturating_mul(holding.request_us.unwrap_or(UNKNOWN_US)) / most.max(1)
    });
    Some(wait_us.min(ESTIMATE_US_MAX))
}

fn wait_us(limit: Option<BucketLimit>, ahead: u64, cost: u64, level: u64) -> u64 {
    let Some(limit) = limit.filter(|limit| limit.rate.units > 0) else { return 0 };
    let missing = u128::from(ahead.saturating_add(cost).saturating_sub(level));
    let wait = missing * u128::from(limit.rate.per_us) / u128::from(limit.rate.units);
    u64::try_from(wait).unwrap_or(u64::MAX)
}
