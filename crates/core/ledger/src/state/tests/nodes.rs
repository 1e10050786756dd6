//! A simple model of a node for random histories. It maintains its counters according to the protocol, and keeps its
//! messages so that a test can deliver them in any order.

use super::histories::priced;
use crate::entry::{Amounts, Hold, LeaseId, PoolReport, RateReport, Refund, Report, ReservationEnd};
use crate::model::{ByRate, Epoch, PoolId};
use crate::time::Stamp;
use std::collections::BTreeMap;

/// A request that is running upstream.
#[derive(Clone, Debug)]
pub(super) struct Run {
    /// The sequence number of the request's reservation, if any, and whether the node must report its end.
    pub(super) seq: Option<(u64, bool)>,
    pub(super) cost: Amounts,
    pub(super) slot: u64,
    pub(super) since: Stamp,
    /// The index of the request in the list of sent requests.
    pub(super) sent: usize,
}

/// One incarnation of a node's process.
#[derive(Debug, Default)]
pub(super) struct Node {
    pub(super) who: LeaseId,
    pub(super) running: Vec<(Epoch, Run)>,
    /// The reservations that were granted but not started.
    pub(super) reserved: BTreeMap<u64, Hold>,
    pub(super) ends: Vec<(u64, Option<u64>)>,
    granted: Amounts,
    spent: Amounts,
    returned: Amounts,
    overruns: ByRate<u64>,
    base: u64,
    refunds: BTreeMap<u64, ByRate<u64>>,
    absorbed: Vec<u64>,
    sent: Vec<(LeaseId, Report)>,
    seq: u64,
}

impl Node {
    pub(super) fn new(who: LeaseId) -> Self {
        Self { who, ..Self::default() }
    }

    pub(super) fn next_seq(&mut self) -> u64 {
        self.seq += 1;
        self.seq
    }

    pub(super) fn granted(&mut self, amounts: Amounts) {
        self.granted = self.granted.zip_with(amounts, |known, more| known + more);
    }

    pub(super) fn covers(&self, cost: Amounts) -> bool {
        let in_use = Amounts { permits: self.permits_in_use() as u64, ..self.spent };
        let free = self.granted.zip_with(in_use, |granted, used| granted - used);
        cost.is_within(free.zip_with(self.returned, |free, returned| free - returned))
    }

    pub(super) fn permits_in_use(&self) -> usize {
        self.running.iter().filter(|(_, run)| run.cost.permits > 0).count()
    }

    /// Starts a request. If the request has a reservation, its units are first added to the counters.
    pub(super) fn start(&mut self, run: Run) {
        if let Some((seq, _)) = run.seq {
            self.granted(run.cost);
            self.absorbed.push(seq);
        }
        self.spent = self.spent.zip_with(Amounts { permits: 0, ..run.cost }, |known, more| known + more);
        self.running.push((self.who.epoch, run));
    }

    pub(super) fn take_reserved(&mut self, which: usize) -> Option<(u64, Hold)> {
        let seq = *self.reserved.keys().nth(which.checked_rem(self.reserved.len())?)?;
        self.reserved.remove_entry(&seq)
    }

    pub(super) fn take_run(&mut self, which: usize) -> Option<Run> {
        let which = which.checked_rem(self.running.len())?;
        let (epoch, run) = self.running.remove(which);
        if run.cost.permits > 0 {
            self.returned.permits += 1;
        }
        // Units that were spent in an earlier epoch have no slot that can receive a refund.
        Some(if epoch == self.who.epoch { run } else { Run { slot: u64::MAX, ..run } })
    }

    pub(super) fn outlived(&self, now: Stamp, most_us: u64) -> Option<usize> {
        self.running.iter().position(|(_, run)| run.since.0 + most_us <= now.0)
    }

    pub(super) fn finish(&mut self, run: &Run, used: u64) {
        let held = run.cost.rates();
        let used_rates = priced(used).rates(1);
        for kind in [0, 2, 3].into_iter().filter(|&kind| held[kind] > 0) {
            self.overruns[kind] += used_rates[kind].saturating_sub(held[kind]);
            if run.slot != u64::MAX {
                self.refunds.entry(run.slot).or_default()[kind] += held[kind].saturating_sub(used_rates[kind]);
            }
        }
        if let Some((seq, true)) = run.seq {
            self.ends.push((seq, Some(used)));
        }
    }

    pub(super) fn give_back_all(&mut self) {
        let in_use = Amounts { permits: self.permits_in_use() as u64, ..self.spent };
        self.returned = self.granted.zip_with(in_use, |granted, used| granted - used);
    }

    /// Creates a message that contains the node's complete report.
    pub(super) fn report(&mut self, pool: PoolId, now_slot: u64) {
        let oldest = self.running.iter().filter(|(epoch, _)| *epoch == self.who.epoch).map(|(_, run)| run.slot).min();
        let refund = |(&slot, &units): (&u64, &ByRate<u64>)| Refund { slot, units };
        let spent = self.spent.rates();
        let returned = self.returned.rates();
        let pools = vec![PoolReport {
            pool,
            rates: std::array::from_fn(|kind| RateReport {
                spent: spent[kind],
                returned: returned[kind],
                overrun: self.overruns[kind],
            }),
            permits_base: self.base,
            permits_returned: self.returned.permits,
            refunds: self.refunds.iter().map(refund).collect(),
            oldest_slot: oldest.unwrap_or(now_slot).min(now_slot),
        }];
        let ends = self
            .ends
            .iter()
            .map(|&(seq, used)| ReservationEnd { seq, used: used.map(priced), requests: 0, forfeited_tokens: 0 })
            .collect();
        self.sent.push((self.who, Report { pools, absorbed: self.absorbed.clone(), ends, ..Report::default() }));
    }

    /// Returns an earlier message, where `back` counts from the newest message.
    pub(super) fn message(&self, back: usize) -> Option<(LeaseId, Report)> {
        self.sent.iter().rev().nth(back).cloned()
    }

    /// Starts a new epoch after the ledger has ended the lease. The counters reset, running requests continue, and
    /// reservations that were not started are dropped.
    pub(super) fn begin_epoch(&mut self, epoch: Epoch) {
        if epoch <= self.who.epoch {
            return;
        }
        self.who.epoch = epoch;
        let in_use = self.permits_in_use() as u64;
        self.granted = Amounts { permits: in_use, ..Amounts::default() };
        (self.spent, self.returned) = (Amounts::default(), Amounts::default());
        self.base = in_use;
        self.refunds.clear();
        self.absorbed.clear();
        let unstarted = std::mem::take(&mut self.reserved);
        self.ends.extend(unstarted.into_keys().map(|seq| (seq, None)));
    }
}
