//! Shares of a pool: what each owner may use by itself, with or without a majority (the mode `fair_share`).
//!
//! What is shared out is taken off the common part of the pool first, and given back to it last: at any time the common part
//! and whatever the owners may believe to own add up to the pool's limits. A share shrinks only once its owner has acknowledged
//! that from its disk (rule i); until then the larger of both counts.

use super::State;
use super::pool::Pool;
use crate::entry::Outcome;
use crate::model::{BucketLimit, ByRate, DegradedMode, NodeId, PoolId, PoolLimits, Rate};
use crate::rules::Rules;
use crate::time::Stamp;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Rates of shares are counted in units per so many microseconds, which is exact to a thousandth of a unit a minute.
const PART_US: u64 = 60_000_000_000;

/// How a pool goes on without a majority, and what its owners hold of it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Sharing {
    /// None until it is first set.
    pub(crate) mode: Option<DegradedMode>,
    /// How much of the pool is shared out.
    pub(crate) percent: u8,
    pub(crate) owners: BTreeSet<NodeId>,
    pub(crate) shares: BTreeMap<NodeId, Share>,
}

/// One owner's share; none owns nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Share {
    /// What it has acknowledged to own.
    pub(crate) held: Option<PoolLimits>,
    /// What it is to own, with a version: the log index of the change.
    pub(crate) next: Option<(u64, Option<PoolLimits>)>,
}

/// What a share may take of a pool at the most; `u64::MAX` is without limit.
#[derive(Clone, Copy, Default)]
struct ShareSize {
    /// Units in [`PART_US`] and burst.
    rates: ByRate<[u64; 2]>,
    permits: u64,
}

impl ShareSize {
    fn of(owned: Option<PoolLimits>) -> Self {
        let Some(owned) = owned else { return Self::default() };
        let bucket =
            |limit: Option<BucketLimit>| limit.map_or([u64::MAX; 2], |limit| [scaled(limit.rate), limit.burst]);
        Self { rates: owned.rates().map(bucket), permits: owned.concurrent.unwrap_or(u64::MAX) }
    }

    fn with(self, other: Self, join: impl Fn(u64, u64) -> u64) -> Self {
        let both = |a: [u64; 2], b: [u64; 2]| [join(a[0], b[0]), join(a[1], b[1])];
        Self {
            rates: std::array::from_fn(|kind| both(self.rates[kind], other.rates[kind])),
            permits: join(self.permits, other.permits),
        }
    }

    fn is_within(self, other: Self) -> bool {
        let fits = |(a, b): ([u64; 2], [u64; 2])| a[0] <= b[0] && a[1] <= b[1];
        self.permits <= other.permits && self.rates.into_iter().zip(other.rates).all(fits)
    }

    /// What is left of a pool's limits without it.
    fn off(self, limits: PoolLimits) -> PoolLimits {
        let bucket = |limit: BucketLimit, shared: [u64; 2]| {
            if shared == [0; 2] {
                return limit;
            }
            let rate = Rate { units: scaled(limit.rate).saturating_sub(shared[0]), per_us: PART_US };
            BucketLimit { rate, burst: limit.burst.saturating_sub(shared[1]) }
        };
        let rates = limits.rates();
        let concurrent = limits.concurrent.map(|limit| limit.saturating_sub(self.permits));
        PoolLimits { concurrent, ..limits }
            .with_rates(std::array::from_fn(|kind| rates[kind].map(|limit| bucket(limit, self.rates[kind]))))
    }
}

fn scaled(rate: Rate) -> u64 {
    let units = u128::from(rate.units) * u128::from(PART_US) / u128::from(rate.per_us.max(1));
    u64::try_from(units).unwrap_or(u64::MAX)
}

impl Sharing {
    /// What a node should own.
    fn target(&self, node: NodeId, limits: PoolLimits) -> Option<PoolLimits> {
        if self.mode != Some(DegradedMode::FairShare) || !self.owners.contains(&node) {
            return None;
        }
        let (percent, owners) = (u128::from(self.percent.min(100)), self.owners.len().max(1) as u128);
        let part = |units: u64| u64::try_from(u128::from(units) * percent / 100 / owners).unwrap_or(u64::MAX);
        let bucket = |limit: BucketLimit| BucketLimit {
            rate: Rate { units: part(scaled(limit.rate)), per_us: PART_US },
            burst: part(limit.burst),
        };
        let rates = limits.rates().map(|limit| limit.map(bucket));
        Some(PoolLimits { concurrent: limits.concurrent.map(part), ..limits }.with_rates(rates))
    }

    /// The owners, present and past.
    fn all_owners(&self) -> BTreeSet<NodeId> {
        self.owners.iter().chain(self.shares.keys()).copied().collect()
    }
}

impl Pool {
    /// Brings the shares, and the common part, one step towards what limits, mode and owners ask for. Says whether anything changed.
    /// Nothing is given to owners that are `leaving`.
    fn reshare(&mut self, index: u64, leaving: &BTreeSet<NodeId>, rules: Rules) -> bool {
        let before = (self.common, self.sharing.clone());
        let (limits, owners) = (self.in_force(), self.sharing.all_owners());
        let target = |sharing: &Sharing, node: NodeId, limits: PoolLimits| {
            if leaving.contains(&node) { None } else { sharing.target(node, limits) }
        };

        // The common part shrinks first. It leaves out the most that each owner may use at any time: the largest of what it acknowledged,
        // what it may have on its disk already, and what it is to own in the end.
        let mut shared = ShareSize::default();
        for &node in &owners {
            let share = self.sharing.shares.get(&node).copied().unwrap_or_default();
            let sizes = [share.held, share.next.and_then(|(_, next)| next), target(&self.sharing, node, limits)];
            let largest = sizes.into_iter().map(ShareSize::of).fold(ShareSize::default(), |a, b| a.with(b, u64::max));
            shared = shared.with(largest, u64::saturating_add);
        }
        if !rules.shares_are_taken_off {
            shared = ShareSize::default();
        }
        self.set_common(shared.off(limits));

        // Owners learn of a smaller share at any time, of a larger one only once all shares fit the limits and what nodes have leased of
        // the common part fits what is left of that. One change at a time: the next begins when the owner has acknowledged this one.
        let has_room = shared.is_within(ShareSize::of(Some(limits))) && self.has_room();
        for node in owners {
            let target = target(&self.sharing, node, limits);
            let share = self.sharing.shares.entry(node).or_default();
            let shrinks = ShareSize::of(target).is_within(ShareSize::of(share.held));
            if share.next.is_none() && share.held != target && (shrinks || has_room) {
                share.next = Some((index, target));
                if !rules.owners_acknowledge {
                    share.held = target;
                }
            }
        }
        self.sharing.shares.retain(|_, share| *share != Share::default());
        before != (self.common, self.sharing.clone())
    }

    /// Whether a bucket of the common part is nearly empty.
    fn is_short(&self, now: Stamp) -> bool {
        let limited = self.buckets().into_iter().zip(self.common.rates());
        let mut limited = limited.filter_map(|(bucket, limit)| bucket.zip(limit));
        limited.any(|(bucket, limit)| bucket.level_at(now) <= limit.burst / 4)
    }

    /// Whether what is out fits the common part: what was granted before it shrank may be used yet.
    fn has_room(&self) -> bool {
        let fits = |(bucket, limit): (Option<&super::Bucket>, Option<BucketLimit>)| match (bucket, limit) {
            (Some(bucket), Some(limit)) => bucket.outstanding <= limit.burst,
            _ => true,
        };
        self.buckets().into_iter().zip(self.common.rates()).all(fits)
            && self.common.concurrent.is_none_or(|most| self.permits_out() <= most)
    }

    /// The owner has a share on its disk. Says whether that was the one it was to write.
    fn acknowledge(&mut self, node: NodeId, version: u64) -> bool {
        let share = self.sharing.shares.get_mut(&node);
        let Some(share) = share.filter(|share| share.next.is_some_and(|(index, _)| index == version)) else {
            return false;
        };
        *share = Share { held: share.next.and_then(|(_, next)| next), next: None };
        true
    }
}

impl State {
    /// Sets how a pool goes on without a majority, and who owns shares of it.
    pub(crate) fn set_mode(&mut self, name: &str, mode: DegradedMode, percent: u8, owners: &[NodeId]) -> Outcome {
        let Some(pool) = self.names.get(name).and_then(|id| self.pools.get_mut(id)) else { return Outcome::Nothing };
        pool.advance(self.stamp, self.rules);
        pool.sharing.mode = Some(mode);
        pool.sharing.percent = percent;
        pool.sharing.owners = owners.iter().copied().collect();
        self.pools_version += 1;
        self.reshare();
        Outcome::Done
    }

    /// An owner reports which shares it has on its disk.
    pub(crate) fn acknowledge_shares(&mut self, node: NodeId, shares: &[(PoolId, u64)]) {
        for &(id, version) in shares {
            if let Some(pool) = self.pools.get_mut(&id) {
                pool.advance(self.stamp, self.rules);
                self.pools_version += u64::from(pool.acknowledge(node, version));
            }
        }
    }

    /// Brings every shared pool a step on.
    pub(crate) fn reshare(&mut self) {
        let leaving = self.nodes.iter().filter(|(_, row)| row.is_leaving()).map(|(&node, _)| node).collect();
        let (index, now, rules) = (self.at.index, self.stamp, self.rules);
        let advance = |pool: &mut Pool| {
            pool.advance(now, rules);
            pool.reshare(index, &leaving, rules)
        };
        let behind = self.pools.lagging(index, &leaving);
        self.pools_version += self.pools.change(&behind, advance);
        #[cfg(test)]
        if rules.owners_acknowledge && self.pools.are_few() {
            let mut again = self.pools.clone();
            let all: Vec<PoolId> = again.shared().map(|(id, _)| id).collect();
            assert!(again.change(&all, advance) == 0 && again == self.pools, "a shared pool is stale");
        }
        self.pools.note_advanced(index, leaving);
    }

    /// What a node owns of a pool, as it is to know it: the limits, and the version that it has not acknowledged yet.
    pub fn share(&self, id: PoolId, node: NodeId) -> (Option<PoolLimits>, Option<u64>) {
        let share = self.pools.get(&id).and_then(|pool| pool.sharing.shares.get(&node)).copied().unwrap_or_default();
        match share.next {
            Some((version, next)) => (next, Some(version)),
            None => (share.held, None),
        }
    }

    /// Pools in `fair_share`, and whether more is wanted of their common parts than these have.
    pub fn shared_pools(&self, now: Stamp) -> Vec<(PoolId, bool)> {
        let shared = self.pools.shared().filter(|(_, pool)| pool.sharing.mode == Some(DegradedMode::FairShare));
        shared.map(|(id, pool)| (id, pool.is_short(now))).collect()
    }

    /// Pools whose shares are owned by others than `owners`: name, mode, percent.
    pub fn owned_by_others(&self, owners: &[NodeId]) -> Vec<(std::sync::Arc<str>, DegradedMode, u8)> {
        let shared = self.pools.shared().map(|(_, pool)| pool);
        let shared = shared.filter(|pool| pool.sharing.mode == Some(DegradedMode::FairShare));
        let other = shared.filter(|pool| !pool.sharing.owners.iter().eq(owners.iter()));
        other.map(|pool| (pool.name.clone(), DegradedMode::FairShare, pool.sharing.percent)).collect()
    }
}
