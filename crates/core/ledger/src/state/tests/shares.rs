//! Random histories of shares, with simulated owners that store their shares on disk.
//!
//! Even if messages are lost, delayed or duplicated, the shares that the owners use and the common part never add up to
//! more than the pool's limits.

use crate::entry::{Amounts, Entry, LogPos, Op, RateReport, Report};
use crate::model::{BucketLimit, DegradedMode, NodeId, PoolId, PoolLimits, Rate};
use crate::rules::Rules;
use crate::state::State;
use crate::time::{LEASE_US, Stamp};
use proptest::prelude::*;

const POOL: PoolId = PoolId(0);
const OWNERS: usize = 3;
/// The number of fractional parts per token that owners count in. Amounts are rounded down.
const PARTS: u128 = 1_000_000_000_000;

#[derive(Clone, Debug)]
enum Step {
    Pass(u64),
    Limits(usize),
    Share(u8, u8),
    Close,
    /// A node is granted a slice.
    Grant(usize, u64),
    Spend(usize),
    /// An owner reads its assigned share and writes it to disk.
    Write(usize),
    /// An owner acknowledges a share version from its disk, which can be the newest version or an older one.
    Say(usize, usize),
}

fn step() -> impl Strategy<Value = Step> {
    let node = 0..OWNERS;
    prop_oneof![
        2 => (1u64..3_000_000).prop_map(Step::Pass),
        2 => (0usize..4).prop_map(Step::Limits),
        3 => (0u8..=100, 0u8..8).prop_map(|(percent, owners)| Step::Share(percent, owners)),
        1 => Just(Step::Close),
        4 => (node.clone(), 1u64..900).prop_map(|(node, tokens)| Step::Grant(node, tokens)),
        4 => node.clone().prop_map(Step::Spend),
        6 => node.clone().prop_map(Step::Write),
        6 => (node, prop_oneof![3 => Just(0usize), 1 => 0usize..5]).prop_map(|(node, back)| Step::Say(node, back)),
    ]
}

fn limits(which: usize) -> PoolLimits {
    let bucket = |units, burst| Some(BucketLimit { rate: Rate::per_sec(units), burst });
    match which {
        0 => PoolLimits { tokens: bucket(900, 1_000), requests: None, concurrent: Some(10), ..PoolLimits::default() },
        1 => PoolLimits { tokens: bucket(70, 100), requests: None, concurrent: Some(3), ..PoolLimits::default() },
        2 => PoolLimits { tokens: None, requests: None, concurrent: Some(7), ..PoolLimits::default() },
        _ => PoolLimits { tokens: bucket(5_000, 400), requests: None, concurrent: None, ..PoolLimits::default() },
    }
}

/// Returns the refill of `rate` over `us` microseconds, in `PARTS`.
fn parts(rate: Rate, us: u64) -> u128 {
    u128::from(us) * u128::from(rate.units) * PARTS / u128::from(rate.per_us)
}

struct World {
    state: State,
    index: u64,
    now: Stamp,
    /// The share on each owner's disk, and every version that the owner has ever written.
    disks: Vec<(Option<PoolLimits>, Vec<u64>)>,
    /// The tokens that each owner has accumulated and never spends, in `PARTS`.
    levels: Vec<u128>,
    /// Whether the pool's limits have changed, in which case the accumulated tokens can exceed the new limits.
    changed: bool,
}

impl World {
    fn apply(&mut self, op: Op) {
        self.index += 1;
        let entry = Entry { proposer_term: 1, stamp: self.now, ops: vec![op] };
        self.state.apply(LogPos { term: 1, index: self.index }, &entry);
    }

    fn contact(&mut self, node: usize, report: Report) {
        let who = self.state.lease_id(NodeId(node as u64)).unwrap();
        self.apply(Op::Contact { who, report });
    }

    fn step(&mut self, step: &Step) {
        match *step {
            Step::Pass(us) => {
                self.now.0 += us;
                for (level, (share, _)) in self.levels.iter_mut().zip(&self.disks) {
                    let Some(limit) = share.and_then(|share| share.tokens) else { continue };
                    *level = (*level + parts(limit.rate, us)).min(u128::from(limit.burst) * PARTS);
                }
            }
            Step::Limits(which) => {
                self.changed |= which != 0;
                self.apply(Op::SetPool { name: "gpt".into(), limits: limits(which), request_us_max: LEASE_US });
            }
            Step::Share(share_percent, owners) => {
                let owners = (0..OWNERS as u64).filter(|node| owners & 1 << node != 0).map(NodeId).collect();
                self.apply(Op::SetMode { pool: "gpt".into(), mode: DegradedMode::FairShare, share_percent, owners });
            }
            Step::Close => {
                let mode = DegradedMode::FailClosed;
                let owners = Vec::new();
                self.apply(Op::SetMode { pool: "gpt".into(), mode, share_percent: 0, owners });
            }
            Step::Grant(node, tokens) => {
                let who = self.state.lease_id(NodeId(node as u64)).unwrap();
                let amounts = Amounts { tokens, requests: 0, permits: tokens % 3, ..Amounts::default() };
                self.apply(Op::Grant { who, pool: POOL, amounts });
            }
            Step::Spend(node) => {
                let row = &self.state.pools[&POOL];
                let Some(lease) = row.leases.get(&NodeId(node as u64)) else { return };
                let pools = vec![crate::entry::PoolReport {
                    pool: POOL,
                    rates: [lease.tokens.granted, 0, 0, 0].map(|spent| RateReport { spent, ..RateReport::default() }),
                    permits_base: lease.permits.granted,
                    permits_returned: lease.permits.granted,
                    ..Default::default()
                }];
                self.contact(node, Report { pools, ..Report::default() });
            }
            Step::Write(node) => {
                let (share, version) = self.state.share(POOL, NodeId(node as u64));
                self.disks[node].0 = share;
                self.disks[node].1.extend(version);
                let burst = share.and_then(|share| share.tokens).map_or(0, |limit| limit.burst);
                self.levels[node] = self.levels[node].min(u128::from(burst) * PARTS);
            }
            Step::Say(node, back) => {
                let Some(&version) = self.disks[node].1.iter().rev().nth(back) else { return };
                self.contact(node, Report { shares: vec![(POOL, version)], ..Report::default() });
            }
        }
    }

    fn check(&self) {
        assert_eq!(self.state.invariant_violation(), None);
        let pool = &self.state.pools[&POOL];
        let owned = |part: fn(&PoolLimits) -> Option<u64>| {
            let owned = self.disks.iter().filter_map(|(share, _)| share.as_ref());
            owned.map(|share| part(share).unwrap_or(u64::MAX)).fold(0, u64::saturating_add)
        };
        let permits = owned(|share| share.concurrent);
        if let (Some(all), Some(common)) = (pool.limits.concurrent, pool.common.concurrent) {
            assert!(common <= all.saturating_sub(permits), "{common} of {all} beside {permits}");
        }
        let burst = owned(|share| share.tokens.map(|limit| limit.burst));
        let rate = |limit: BucketLimit| parts(limit.rate, 1);
        if let (Some(all), Some(common)) = (pool.limits.tokens, pool.common.tokens) {
            assert!(common.burst <= all.burst.saturating_sub(burst), "{common:?} of {all:?} beside {burst}");
            let shares = self
                .disks
                .iter()
                .filter_map(|(share, _)| Some(share.as_ref()?.tokens.map_or(u128::from(u64::MAX), rate)));
            let rates: u128 = shares.sum();
            assert!(rate(common) == 0 || rate(common) + rates <= rate(all), "{common:?} beside {rates}");
            let bucket = pool.tokens.as_ref().unwrap();
            let common = u128::from(bucket.level_at(self.now) + bucket.outstanding) * PARTS;
            let at_hand = common + self.levels.iter().sum::<u128>();
            assert!(self.changed || at_hand <= u128::from(all.burst) * PARTS, "{at_hand} parts may be spent at once");
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(400))]
    #[test]
    fn shares_plus_common_capacity_never_exceed_the_pool(steps in prop::collection::vec(step(), 1..60)) {
        let disks = vec![(None, Vec::new()); OWNERS];
        let state = State::new(Rules::ALL);
        let levels = vec![0; OWNERS];
        let mut world = World { state, index: 0, now: Stamp(1), disks, levels, changed: false };
        world.step(&Step::Limits(0));
        for node in 0..OWNERS {
            world.apply(Op::NodeUp { node: NodeId(node as u64), boot_id: "boot".into(), life: 1 });
        }
        for step in &steps {
            world.step(step);
            world.check();
        }
    }
}
