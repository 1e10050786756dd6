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

/// The ledger's record of one node's current process, including its lease and its open reservations.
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
    /// The sequence numbers of ended reservations that are not yet below the low-water mark `low`. They are kept to
    /// detect delayed duplicate messages.
    pub(crate) closed: BTreeSet<u64>,
    /// The leased tokens that were charged in full because one of the node's leases expired. The node's next report
    /// clears this list, because a live node accounts for its own requests.
    pub(crate) burned: Vec<BurnedUnits>,
    /// The leased tokens that were charged in full when earlier processes of this node died, each with the process's
    /// incarnation. The current process's first report clears the list.
    pub(crate) losses: Vec<(Incarnation, BurnedUnits)>,
    /// Whether an operator has declared the node's process dead. Starting a new process clears this flag.
    pub(crate) fenced: bool,
    /// Whether an operator is draining the node. This flag carries over to a new process.
    pub(crate) draining: bool,
    /// Whether the node's lease expired while it held concurrency permits from callers' limits, and the node has not
    /// reported since. The node's next report clears this flag.
    #[serde(serialize_with = "form::write::<2, _, _>", deserialize_with = "form::read::<2, _, _>")]
    pub(crate) is_silent: bool,
}

/// The tokens of a pool that a node held when its lease ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct BurnedUnits {
    pub(crate) pool: PoolId,
    pub(crate) epoch: Epoch,
    /// The number of tokens that the node had reported as spent before its lease ended.
    pub(crate) spent: u64,
    /// The leased tokens that the node had not reported as spent or returned when its lease ended. They are charged in
    /// full, whether or not the node spent them.
    pub(crate) out: u64,
}

/// The capacity reserved for one request's maximum usage.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Reservation {
    pub(crate) pool: PoolId,
    pub(crate) epoch: Epoch,
    pub(crate) amounts: Amounts,
    /// Whether this reservation still holds the units that it took from the pool. Once the node reports that the
    /// request has started, the units move to the node's lease counters.
    pub(crate) attached: bool,
    pub(crate) tenants: Vec<TenantHold>,
    pub(crate) quota_left: Option<u64>,
    pub(crate) budget_left: Option<u64>,
    pub(crate) slot: u64,
    #[serde(serialize_with = "form::write::<2, _, _>", deserialize_with = "form::read::<2, _, _>")]
    pub(crate) session_left: [Option<u64>; 2],
    /// The request count and concurrency permits of this reservation, if it is a slice: a part of a caller's limits
    /// that a node uses to admit requests locally. `None` for a single request, or for a slice of only token quotas.
    #[serde(serialize_with = "form::write::<2, _, _>", deserialize_with = "form::read::<2, _, _>")]
    pub(crate) slice: Option<LentSlice>,
    /// Whether the units reserved from the caller's rate limits still count as leased. They count as spent only once
    /// the node has started the request or might have.
    #[serde(serialize_with = "form::write::<3, _, _>", deserialize_with = "form::read::<3, _, _>")]
    pub(crate) rates_leased: bool,
}

/// The quota amount that was charged in full for a reservation of a dead process. It is kept until it is corrected to
/// the actual usage or its quota windows close.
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

    /// Consumes the row and returns the tokens that were charged in full for expired leases and not yet attributed to
    /// requests. Each entry has the incarnation (this process or an earlier one) that held the tokens.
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

    /// Raises the low-water mark, the sequence number below which all reservations have ended, and forgets the ended
    /// reservations below it. The mark never passes an open reservation, regardless of what the node reports.
    pub(crate) fn raise_low_water_mark(&mut self, low: u64) {
        let low = self.open.keys().next().map_or(low, |&first| low.min(first));
        if low > self.low {
            self.low = low;
            self.closed = self.closed.split_off(&low);
        }
    }
}
