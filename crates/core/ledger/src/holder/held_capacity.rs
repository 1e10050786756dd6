//! What a node holds of pools, for whoever shows how much of them is used.

use super::LeaseHolder;
use crate::model::{ByRate, PoolId};
use crate::time::{Boot, Stamp, slowed};
use std::collections::BTreeMap;

/// What one node has of one pool.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Held {
    /// Requests in flight.
    pub in_use: u64,
    /// Units of each rate that it was leased and has not spent.
    pub unspent: ByRate<u64>,
    /// Units of each rate that are used of the node's own share.
    pub of_share: ByRate<u64>,
}

impl Held {
    /// This and what another node has.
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
    /// What the node has of each pool of which it has anything.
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
