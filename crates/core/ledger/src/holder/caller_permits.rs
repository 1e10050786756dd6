//! Permits of callers: how many requests of each a node may run by itself.
//!
//! They have slices of their own, since a request may run for minutes, and a slice of rates and quotas is replaced after a second.

use super::holding::Unacked;
use crate::entry::{End, SliceReduction};
use crate::model::CallerAmounts;
use std::collections::BTreeMap;

/// Slices of permits of all callers, by the numbers of their reservations.
#[derive(Debug, Default)]
pub(super) struct PermitSlices(BTreeMap<u64, PermitSlice>);

#[derive(Debug)]
struct PermitSlice {
    permits: u64,
    unacked: Unacked,
}

impl PermitSlices {
    /// Gives permits of a slice back, and says how many it gave. One without any left ends.
    fn give_back(&mut self, seq: u64, most: u64, ended: &mut Vec<End>) -> u64 {
        let Some(slice) = self.0.get_mut(&seq) else { return 0 };
        let given = slice.permits.min(most);
        slice.permits -= given;
        slice.unacked.touch();
        if slice.permits == 0 {
            self.0.remove(&seq);
            ended.push(End { seq, used: None, requests: 0 });
        }
        given
    }

    /// What slices hold that have given permits back, for message `number`.
    pub(super) fn reductions(&mut self, number: u64) -> impl Iterator<Item = SliceReduction> + '_ {
        let reported = self
            .0
            .iter_mut()
            .filter_map(move |(&seq, slice)| slice.unacked.report_in(number).then_some((seq, slice.permits)));
        reported.map(|(seq, permits)| {
            let amounts = CallerAmounts { permits, ..CallerAmounts::default() };
            SliceReduction { seq, amounts, overrun: 0 }
        })
    }

    pub(super) fn acknowledge(&mut self, number: u64) {
        self.0.values_mut().for_each(|slice| slice.unacked.acknowledge(number));
    }

    pub(super) fn knows(&self, seq: u64) -> bool {
        self.0.contains_key(&seq)
    }

    pub(super) fn first(&self) -> Option<u64> {
        self.0.keys().next().copied()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// One caller's permits.
#[derive(Debug, Default)]
pub(super) struct CallerPermits {
    /// Slices that requests are admitted from.
    usable: Vec<u64>,
    /// All of their permits.
    held: u64,
    /// Those of them that requests use.
    in_use: u64,
    /// Slices that hold no more than requests use, and less with each that ends.
    retired: Vec<u64>,
    /// A slice that was requested.
    pub(super) next: Option<u64>,
}

impl CallerPermits {
    pub(super) fn held(&self) -> u64 {
        self.held
    }

    pub(super) fn in_use(&self) -> u64 {
        self.in_use
    }

    pub(super) fn free(&self) -> u64 {
        self.held - self.in_use
    }

    pub(super) fn is_empty(&self) -> bool {
        self.held == 0 && self.retired.is_empty() && self.next.is_none()
    }

    pub(super) fn accept(&mut self, slices: &mut PermitSlices, seq: u64, permits: u64) {
        slices.0.insert(seq, PermitSlice { permits, unacked: Unacked::default() });
        self.usable.push(seq);
        self.held += permits;
        self.next = None;
    }

    /// A request begins, for which a permit is free.
    pub(super) fn take(&mut self) {
        self.in_use += 1;
    }

    /// A request ended. Says whether its permit goes back to the ledger.
    pub(super) fn end(&mut self, slices: &mut PermitSlices, ended: &mut Vec<End>) -> bool {
        let Some(&seq) = self.retired.last() else {
            self.in_use = self.in_use.saturating_sub(1);
            return false;
        };
        slices.give_back(seq, 1, ended);
        if !slices.knows(seq) {
            self.retired.pop();
        }
        true
    }

    /// Gives back what is free beyond `keep`.
    pub(super) fn release(&mut self, keep: u64, slices: &mut PermitSlices, ended: &mut Vec<End>) {
        while self.held > keep.max(self.in_use) {
            let Some(&seq) = self.usable.last() else { return };
            self.held -= slices.give_back(seq, self.held - keep.max(self.in_use), ended);
            if !slices.knows(seq) {
                self.usable.pop();
            }
        }
    }

    /// Gives back what is free at once, and the others as their requests end.
    pub(super) fn retire(&mut self, slices: &mut PermitSlices, ended: &mut Vec<End>) {
        self.release(0, slices, ended);
        self.retired.append(&mut self.usable);
        (self.held, self.in_use) = (0, 0);
    }
}
