//! A node's row: its lease, and the reservations that it has not ended.

use super::form;
use super::quota::HeldQuotas;
use super::slice::LentSlice;
use super::tenant::TenantHold;
use crate::entry::{Amounts, LeaseId};
use crate::model::{Epoch, Incarnation, NodeId, PoolId, Scope, Spend};
use crate::time::Stamp;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// One node and its present incarnation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeRow {
    pub(crate) incarnation: Incarnation,
    pub(crate) boot_id: Arc<str>,
    pub(crate) life: u64,
    pub(crate) epoch: Epoch,
    pub(crate) renewed: Stamp,
    /// Every reservation below this has ended.
    pub(crate) low: u64,
    /// In boxes, so that the tree moves little.
    pub(crate) open: BTreeMap<u64, Box<Reservation>>,
    /// Ended reservations from `low` on, so that a late repeat is known.
    pub(crate) closed: BTreeSet<u64>,
    /// What it held when its leases ended; forgotten with its next report, since a node that lives accounts for its calls.
    pub(crate) burned: Vec<BurnedUnits>,
    /// What earlier lives held at their ends; forgotten with the first report of this one.
    pub(crate) losses: Vec<(Incarnation, BurnedUnits)>,
    /// An operator has fenced it: its process is gone. A new process ends that.
    pub(crate) fenced: bool,
    /// An operator drains it. A new process is drained as well.
    pub(crate) draining: bool,
    /// Its lease ended while it held permits in slices; its next report ends that.
    #[serde(serialize_with = "form::write::<2, _, _>", deserialize_with = "form::read::<2, _, _>")]
    pub(crate) is_silent: bool,
}

/// Tokens of a pool that a node's lease ended with.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct BurnedUnits {
    pub(crate) pool: PoolId,
    pub(crate) epoch: Epoch,
    /// What the node had reported as spent in that epoch.
    pub(crate) spent: u64,
    /// What it held beyond that: burned, so charged in full, whether it spent that or not.
    pub(crate) out: u64,
}

/// One request's worst-case hold.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Reservation {
    pub(crate) pool: PoolId,
    pub(crate) epoch: Epoch,
    pub(crate) amounts: Amounts,
    /// The pool's units are still counted here, not in the node's counters.
    pub(crate) attached: bool,
    pub(crate) tenants: Vec<TenantHold>,
    pub(crate) quota_left: Option<u64>,
    pub(crate) budget_left: Option<u64>,
    pub(crate) slot: u64,
    #[serde(serialize_with = "form::write::<2, _, _>", deserialize_with = "form::read::<2, _, _>")]
    pub(crate) session_left: [Option<u64>; 2],
    /// What it holds beside quotas, if it is a slice of all limits.
    #[serde(serialize_with = "form::write::<2, _, _>", deserialize_with = "form::read::<2, _, _>")]
    pub(crate) slice: Option<LentSlice>,
    /// Its node may not have started its request yet: what it holds of callers' rates is leased, and not yet spent.
    #[serde(serialize_with = "form::write::<3, _, _>", deserialize_with = "form::read::<3, _, _>")]
    pub(crate) rates_leased: bool,
}

/// What a lost reservation's quota was charged, until it is corrected or its windows are closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ChargedQuota {
    pub(crate) scope: Scope,
    pub(crate) quotas: HeldQuotas,
    pub(crate) spend: Spend,
}

impl NodeRow {
    pub(crate) fn new(incarnation: Incarnation, boot_id: Arc<str>, life: u64, now: Stamp) -> Self {
        Self {
            incarnation,
            boot_id,
            life,
            epoch: Epoch(1),
            renewed: now,
            low: 0,
            open: BTreeMap::new(),
            closed: BTreeSet::new(),
            burned: Vec::new(),
            losses: Vec::new(),
            fenced: false,
            draining: false,
            is_silent: false,
        }
    }

    /// What this life and those before it held and nobody has accounted for.
    pub(crate) fn into_losses(self) -> Vec<(Incarnation, BurnedUnits)> {
        let mut losses = self.losses;
        losses.extend(self.burned.into_iter().map(|burned| (self.incarnation, burned)));
        losses
    }

    pub(crate) fn who(&self, node: NodeId) -> LeaseId {
        LeaseId { node, incarnation: self.incarnation, epoch: self.epoch }
    }

    /// Whether a reservation of that number has ended already.
    pub fn has_ended(&self, seq: u64) -> bool {
        seq < self.low || self.closed.contains(&seq)
    }

    pub(crate) fn close(&mut self, seq: u64) {
        if seq >= self.low {
            self.closed.insert(seq);
        }
    }

    /// Forgets ended reservations below `low`; open ones are kept, whatever the node reports.
    pub(crate) fn raise_low(&mut self, low: u64) {
        let low = self.open.keys().next().map_or(low, |&first| low.min(first));
        if low > self.low {
            self.low = low;
            self.closed = self.closed.split_off(&low);
        }
    }
}
