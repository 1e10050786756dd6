//! The concurrency permits that a node holds to run a caller's requests without the leader.
//!
//! Permits are reserved separately from rate limits and quotas. A request can use a permit for minutes, whereas a node
//! replaces its reservation of rate limits and quotas every second.

use super::local_pool::AckState;
use crate::entry::{ReservationEnd, SliceReduction};
use crate::model::CallerAmounts;
use std::collections::BTreeMap;

/// The concurrency permits that this node has reserved in advance from callers' limits, with one entry (slice) per
/// reservation, keyed by the reservation's sequence number.
#[derive(Debug, Default)]
pub(super) struct PermitSlices(BTreeMap<u64, PermitSlice>);

#[derive(Debug)]
struct PermitSlice {
    permits: u64,
    ack_state: AckState,
}

impl PermitSlices {
    /// Releases up to `max_permits` concurrency permits of the reservation `seq` back to the ledger, and returns how
    /// many were released. A reservation with no permits left is removed and appended to `ended`.
    fn release(&mut self, seq: u64, max_permits: u64, ended: &mut Vec<ReservationEnd>) -> u64 {
        let Some(slice) = self.0.get_mut(&seq) else { return 0 };
        let released = slice.permits.min(max_permits);
        slice.permits -= released;
        slice.ack_state.mark_changed();
        if slice.permits == 0 {
            self.0.remove(&seq);
            ended.push(ReservationEnd { seq, used: None, requests: 0, forfeited_tokens: 0 });
        }
        released
    }

    /// Builds the reports that tell the leader how many permits each reservation still holds. Only reservations that
    /// have released permits since the leader's last acknowledgment are included. `number` is the sequence number of
    /// the message that will carry the reports.
    pub(super) fn reductions(&mut self, number: u64) -> impl Iterator<Item = SliceReduction> + '_ {
        let reported = self.0.iter_mut().filter_map(move |(&seq, slice)| {
            slice.ack_state.include_in_message(number).then_some((seq, slice.permits))
        });
        reported.map(|(seq, permits)| {
            let amounts = CallerAmounts { permits, ..CallerAmounts::default() };
            SliceReduction { seq, amounts, overrun: 0 }
        })
    }

    pub(super) fn acknowledge(&mut self, number: u64) {
        self.0.values_mut().for_each(|slice| slice.ack_state.acknowledge(number));
    }

    pub(super) fn contains(&self, seq: u64) -> bool {
        self.0.contains_key(&seq)
    }

    pub(super) fn oldest_seq(&self) -> Option<u64> {
        self.0.keys().next().copied()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// The concurrency permits that a node has reserved in advance for one caller, so that it can admit the caller's
/// requests without contacting the leader.
#[derive(Debug, Default)]
pub(super) struct CallerPermits {
    /// The sequence numbers of the permit reservations that new requests can take permits from.
    usable: Vec<u64>,
    /// The total number of permits, free or in use, in the reservations listed in `usable`.
    held: u64,
    /// The number of permits from the reservations in `usable` that running requests are using.
    in_use: u64,
    /// The sequence numbers of the permit reservations that are being wound down. They admit no new requests, and each
    /// completed request returns one of their permits to the ledger.
    retired: Vec<u64>,
    /// The sequence number of the permit reservation that has been requested from the leader and not granted yet, if
    /// any.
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

    pub(super) fn accept_grant(&mut self, slices: &mut PermitSlices, seq: u64, permits: u64) {
        slices.0.insert(seq, PermitSlice { permits, ack_state: AckState::default() });
        self.usable.push(seq);
        self.held += permits;
        self.next = None;
    }

    /// Takes a permit for a new request. A permit must be free.
    pub(super) fn take_permit(&mut self) {
        self.in_use += 1;
    }

    /// Releases the concurrency permit of a completed request. Returns `true` if the permit was returned to the ledger,
    /// and `false` if the node keeps it for the caller's next request.
    pub(super) fn release_permit(&mut self, slices: &mut PermitSlices, ended: &mut Vec<ReservationEnd>) -> bool {
        let Some(&seq) = self.retired.last() else {
            self.in_use = self.in_use.saturating_sub(1);
            return false;
        };
        slices.release(seq, 1, ended);
        if !slices.contains(seq) {
            self.retired.pop();
        }
        true
    }

    /// Returns unused concurrency permits to the ledger until the node holds at most `keep` for this caller, or until
    /// all remaining permits are in use.
    pub(super) fn release_free(&mut self, keep: u64, slices: &mut PermitSlices, ended: &mut Vec<ReservationEnd>) {
        while self.held > keep.max(self.in_use) {
            let Some(&seq) = self.usable.last() else { return };
            self.held -= slices.release(seq, self.held - keep.max(self.in_use), ended);
            if !slices.contains(seq) {
                self.usable.pop();
            }
        }
    }

    /// Returns all free permits to the ledger immediately, and the remaining permits as their requests complete.
    pub(super) fn retire(&mut self, slices: &mut PermitSlices, ended: &mut Vec<ReservationEnd>) {
        self.release_free(0, slices, ended);
        self.retired.append(&mut self.usable);
        (self.held, self.in_use) = (0, 0);
    }
}
