//! The ledger row of a node, which contains its lease and its open reservations.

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

/// A node and its current incarnation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeRow {
    pub(crate) incarnation: Incarnation,
    pub(crate) boot_id: Arc<str>,
    pub(crate) life: u64,
    pub(crate) epoch: Epoch,
    pub(crate) renewed: Stamp,
    /// The low-water mark. Every reservation with a lower sequence number has ended.
    pub(crate) low: u64,
    /// The open reservations by sequence number. They are boxed so that tree operations move little data.
    pub(crate) open: BTreeMap<u64, Box<Reservation>>,
    /// The ended reservations at or above `low`, which are kept to detect delayed duplicates.
    pub(crate) closed: BTreeSet<u64>,
    /// The tokens that the node held when its leases ended. The node's next report clears this list, because a live
    /// node accounts for its own requests.
    pub(crate) burned: Vec<BurnedUnits>,
    /// The tokens that earlier incarnations held when they ended. This incarnation's first report clears the list.
    pub(crate) losses: Vec<(Incarnation, BurnedUnits)>,
    /// Whether an operator has declared the node's process dead. Starting a new process clears this flag.
    pub(crate) fenced: bool,
    /// Whether an operator is draining the node. This flag carries over to a new process.
    pub(crate) draining: bool,
    /// Whether the node's lease ended while it held permits in slices. The node's next report clears this flag.
    #[serde(serialize_with = "form::write::<2, _, _>", deserialize_with = "form::read::<2, _, _>")]
    pub(crate) is_silent: bool,
}

/// The tokens of a pool that a node held when its lease ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct BurnedUnits {
    pub(crate) pool: PoolId,
    pub(crate) epoch: Epoch,
    /// The tokens that the node had reported as spent in that epoch.
    pub(crate) spent: u64,
    /// The tokens that the node held in addition to `spent`. They were burned, so they are charged in full whether or
    /// not the node spent them.
    pub(crate) out: u64,
}

/// The capacity reserved for one request's maximum usage.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Reservation {
    pub(crate) pool: PoolId,
    pub(crate) epoch: Epoch,
    pub(crate) amounts: Amounts,
    /// Whether the pool units are still counted in this reservation instead of in the node's counters.
    pub(crate) attached: bool,
    pub(crate) tenants: Vec<TenantHold>,
    pub(crate) quota_left: Option<u64>,
    pub(crate) budget_left: Option<u64>,
    pub(crate) slot: u64,
    #[serde(serialize_with = "form::write::<2, _, _>", deserialize_with = "form::read::<2, _, _>")]
    pub(crate) session_left: [Option<u64>; 2],
    /// The capacity held in addition to quotas, if the reservation is a slice of all of a caller's limits.
    #[serde(serialize_with = "form::write::<2, _, _>", deserialize_with = "form::read::<2, _, _>")]
    pub(crate) slice: Option<LentSlice>,
    /// Whether the units of the caller's rate limits are still leased instead of spent, because the node might not have
    /// started the request yet.
    #[serde(serialize_with = "form::write::<3, _, _>", deserialize_with = "form::read::<3, _, _>")]
    pub(crate) rates_leased: bool,
}

/// The quota charge for a lost reservation, which is kept until it is corrected or its windows close.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ChargedQuota {
    pub(crate) scope: Scope,
    pub(crate) quotas: HeldQuotas,
    pub(crate) spend: Spend,
}

impl NodeRow {
    pub(crate) fn new(incarnation: Incarnation, boot_id: Arc<str>, start_count: u64, now: Stamp) -> Self {
        Self {
            incarnation,
            boot_id,
            life: start_count,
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

    /// Returns the burned units of this incarnation and earlier incarnations that have not been accounted for.
    pub(crate) fn into_losses(self) -> Vec<(Incarnation, BurnedUnits)> {
        let mut losses = self.losses;
        losses.extend(self.burned.into_iter().map(|burned| (self.incarnation, burned)));
        losses
    }

    pub(crate) fn lease_id(&self, node: NodeId) -> LeaseId {
        LeaseId { node, incarnation: self.incarnation, epoch: self.epoch }
    }

    /// Returns whether the reservation with this sequence number has already ended.
    pub fn has_ended(&self, seq: u64) -> bool {
        seq < self.low || self.closed.contains(&seq)
    }

    pub(crate) fn close(&mut self, seq: u64) {
        if seq >= self.low {
            self.closed.insert(seq);
        }
    }

    /// Raises the low-water mark and forgets the ended reservations below it. The mark never passes an open
    /// reservation, regardless of what the node reports.
    pub(crate) fn raise_low_water_mark(&mut self, low: u64) {
        let low = self.open.keys().next().map_or(low, |&first| low.min(first));
        if low > self.low {
            self.low = low;
            self.closed = self.closed.split_off(&low);
        }
    }
}
