//! What the node's own share of a pool gains in vain, being full: the common part gets that while it is short, so that `fair_share` leaves
//! nothing idle.
//!
//! It goes there as refunds do (rule f): counted from before it began to come in, and never more than the common part would have kept, had it
//! come there at once. So all parts together let through what the whole pool would.

use super::LeaseHolder;
use crate::model::{ByRate, PoolId};
use crate::time::{Boot, Stamp, slowed};

/// Without another look that finds the common part short, a share keeps what it gains from then on. Each look reads this node's own
/// ledger, so distance cannot affect it.
const SHORT_FOR_US: u64 = 2_000_000;

/// What is known of what a share gains in vain.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Overflow {
    /// By rate, what had found no room when some of it was last given away, and the slot that what comes since then counts from.
    given: ByRate<Option<(u128, u64)>>,
    /// The slot of the last look.
    slot: u64,
    /// The common part is short until then, as far as is known.
    short_until: Boot,
}

impl LeaseHolder {
    /// Gives the common part of a pool what the node's share has gained in vain since the last look; `is_short`: more is wanted of the
    /// common part than it has, by this node's copy of the ledger.
    pub fn give_overflow(&mut self, now: Boot, id: PoolId, is_short: bool) {
        let (slot, stamp, rules) = (self.stamp.slot(), Stamp(slowed(now)), self.rules);
        let Some(share) = self.own_shares.pools.get_mut(&id).filter(|_| self.up) else { return };
        let overflow = &mut share.overflow;
        if is_short {
            overflow.short_until = Boot(now.0.saturating_add(SHORT_FOR_US));
        }
        let is_wanted = now < overflow.short_until;
        // The unit that comes next has begun to come in since the last look, or all that came was given away then.
        let last_slot = std::mem::replace(&mut overflow.slot, slot);
        if !is_wanted && overflow.given == [None; 4] {
            return;
        }
        let Some(holding) = self.pools.get_mut(id) else { return };
        for (kind, given) in overflow.given.iter_mut().enumerate() {
            let bucket = share.buckets[kind].as_mut().filter(|_| is_wanted);
            let next = bucket.and_then(|bucket| {
                let (lost, until) = bucket.lost_by(stamp);
                let gained = given.map_or(0, |(before, _)| lost.saturating_sub(before));
                if given.is_some() && gained == 0 {
                    return *given;
                }
                bucket.advance(until, rules);
                if let Some((_, of_slot)) = *given {
                    let mut units = [0; 4];
                    units[kind] = u64::try_from(gained).unwrap_or(u64::MAX);
                    holding.refund(of_slot, units);
                }
                Some((lost, last_slot))
            });
            if next != *given {
                // As long as more may come for a slot, the ledger has to remember it.
                next.iter().for_each(|(_, slot)| holding.open_slot(*slot));
                given.iter().for_each(|(_, slot)| holding.close_slot(*slot));
                *given = next;
            }
        }
    }
}
