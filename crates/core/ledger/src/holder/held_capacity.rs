//! A summary of the pool capacity that a node holds, for reporting utilization.

use super::LeaseHolder;
use crate::model::{ByRate, PoolId};
use crate::time::{Boot, Stamp, slowed};
use std::collections::BTreeMap;

/// The capacity that one node holds of one pool.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Held {
    /// The number of requests in flight.
    pub in_use: u64,
    /// The leased units of each rate limit that the node has not spent.
    pub unspent: ByRate<u64>,
    /// The units of each rate limit that the node has used from its own share.
    pub of_share: ByRate<u64>,
}

impl Held {
    /// Returns the sum of this node's and another node's capacity.
    pub fn and(self, other: Self) -> Self {
        let sum = |own: ByRate<u64>, others: ByRate<u64>| std::array::from_fn(|kind| own[kind] + others[kind]);
        Self {
            in_use: self.in_use + other.in_use,
            unspent: sum(self.unspent, other.unspent),
            of_share: sum(self.of_share, other.of_share),
        }
    }
}

impl LeaseHolder {
    /// Returns the capacity that the node holds of each pool, omitting pools for which it holds nothing.
    pub fn held(&self, now: Boot) -> BTreeMap<PoolId, Held> {
        let leased = self.pools.active();
        let mut held: BTreeMap<PoolId, Held> = leased
            .map(|(id, holding)| {
                let unspent = holding.free().rates();
                (id, Held { in_use: holding.in_use, unspent, ..Held::default() })
            })
            .collect();
        for (&id, share) in &self.own_shares.pools {
            let (in_use, of_share) = share.used(Stamp(slowed(now)));
            let of_pool = held.entry(id).or_default();
            of_pool.in_use += in_use;
            of_pool.of_share = of_share;
        }
        held.retain(|_, held| *held != Held::default());
        held
    }
}
