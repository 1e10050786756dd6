//! A simulated provider that reports the pool's token limit and occasionally requests a cooldown.

use super::world::World;
use crate::entry::{Entry, Op, ProviderReport};
use crate::model::PoolLimits;
use std::rc::Rc;

/// The duration of a cooldown.
const REST_US: u64 = 3_000_000;
/// The initial part of a cooldown that is checked. The remainder is not, because ledger time can briefly run ahead of
/// true time.
const SURELY_US: u64 = 500_000;

/// A cooldown that the provider requested.
#[derive(Debug)]
pub(super) struct AskedRest {
    /// The log index of the entry, unless another leader's entry has replaced it.
    index: usize,
    entry: Rc<Entry>,
    until_us: u64,
}

fn hears(report: ProviderReport) -> Op {
    Op::HearProvider { pool: "pool".into(), request_us_max: 4_000_000, report }
}

/// Returns operations that make the provider's report the only source of the pool's token limit.
pub(super) fn names(limits: PoolLimits) -> [Op; 2] {
    let named = PoolLimits { tokens: limits.tokens, ..PoolLimits::default() };
    let set = PoolLimits { tokens: None, ..limits };
    let set = Op::SetPool { name: "pool".into(), limits: set, request_us_max: 4_000_000 };
    [set, hears(ProviderReport { limits: named, ..ProviderReport::default() })]
}

impl World {
    /// Simulates the provider rejecting a node's request and requesting a cooldown.
    pub(super) fn refuse(&mut self, node: usize) {
        self.send_op(node, hears(ProviderReport { rest_us: Some(REST_US), ..ProviderReport::default() }));
    }

    pub(super) fn note_rest(&mut self, index: usize, entry: &Rc<Entry>) {
        let asks = |op: &Op| matches!(op, Op::HearProvider { report: ProviderReport { rest_us: Some(_), .. }, .. });
        if entry.ops.iter().any(asks) {
            self.rest = Some(AskedRest { index, entry: entry.clone(), until_us: self.now + SURELY_US });
        }
    }

    /// Checks that a node that admitted a request locally had not yet applied an active cooldown.
    pub(super) fn check_rest(&mut self, node: usize) {
        let Some(rest) = &self.rest else { return };
        let is_known = self.nodes[node].applied >= rest.index && self.has_entry(rest.index, &rest.entry);
        if is_known && self.now < rest.until_us {
            let at = self.now;
            self.report.broken.get_or_insert(format!("node {node} sent to a provider at rest, at {at} us"));
        }
    }
}
