//! Time types for the ledger. The current time is always an argument, and this crate never reads a clock.
//!
//! There are two clocks. A node's *boot clock* counts local microseconds, and can run fast or slow by up to
//! [`DRIFT_PPM_MAX`]. *Ledger time* comes from the timestamps of log entries. It never decreases and never runs ahead
//! of real time (L7), so buckets never refill too much.

use crate::rules::Rules;

/// The maximum drift of a boot clock, in parts per million.
pub const DRIFT_PPM_MAX: u64 = 500;

/// The duration of a node's lease if it is not renewed, in microseconds. The design documents call it `D`. It is much
/// longer than a renewal, which takes at most 2.5 round trips, at any supported network latency.
pub const LEASE_US: u64 = 2_500_000;

/// The interval at which a node that is serving requests renews its lease. This is not a timeout.
///
/// Units: microseconds.
pub const RENEW_US: u64 = 200_000;

/// The maximum time in microseconds between admitting a request and sending it upstream. It keeps a stalled process
/// from sending after its lease has expired (rule g in the crate documentation, where it is called `delta`). The time
/// starts when the node receives the grant, so the latency to the leader does not count.
pub const SEND_TIMEOUT_US: u64 = 100_000;

/// The length of a refund time slot, in microseconds of ledger time. Refunds of unused capacity are grouped by the time
/// slot in which the capacity was reserved.
pub const SLOT_US: u64 = 100_000;

/// A reading of one node's boot clock, the monotonic clock that counts microseconds since the machine booted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Default, serde::Serialize, serde::Deserialize)]
pub struct BootTime(pub u64);

/// A point in ledger time, in microseconds. Ledger time is the cluster's shared clock, which is defined by the
/// timestamps of log entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Default, serde::Serialize, serde::Deserialize)]
pub struct Stamp(pub u64);

impl Stamp {
    /// Returns the index of the `SLOT_US`-long time slot that contains this time. Refunds are grouped by the slot in
    /// which their reservation was made.
    pub fn slot(self) -> u64 {
        self.0 / SLOT_US
    }
}

/// Returns the time at which a node must stop using its lease, given the time `sent` at which it sent the last
/// successful renewal.
///
/// For any allowed clock drift, this time is slightly before the ledger can expire the lease and write off its
/// capacity.
pub fn lease_end(sent: BootTime) -> BootTime {
    BootTime(sent.0 + LEASE_US - LEASE_US * 3 * DRIFT_PPM_MAX / 1_000_000 - 5_000)
}

/// A clock that converts a node's boot time into ledger timestamps that never run ahead of real time.
///
/// A timestamp is `offset + boot / (1 + rho)`, where `rho` is the maximum clock drift. Within a Raft term, the offset
/// only grows, based on the timestamps received from the leader. A leader does not adjust its clock from its own
/// entries.
///
/// The first entry of a later term resets the offset, even backward, because that term's leader might have restarted
/// with a lagging clock. If a follower kept its earlier offset and then became the leader, ledger time would jump
/// ahead. That would instantly refill the buckets for the whole lag and expire leases early. With the
/// reset, a new leader is behind by at most one network delay, and is never ahead.
///
/// A leader whose process has just started continues from the last timestamp in its log. Otherwise, ledger time would
/// stall until the leader's clock caught up.
#[derive(Clone, Debug)]
pub struct LedgerClock {
    offset: i128,
    term: u64,
    rules: Rules,
}

/// The state of a ledger clock, saved for the next process that runs during the same machine boot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct ClockSnapshot {
    /// The Raft term in which `offset_us` was measured.
    pub term: u64,
    /// Ledger time minus boot time, in microseconds.
    pub offset_us: i64,
}

impl LedgerClock {
    /// Returns the clock's current term and offset.
    pub fn snapshot(&self) -> ClockSnapshot {
        ClockSnapshot { term: self.term, offset_us: i64::try_from(self.offset).unwrap_or(i64::MIN) }
    }

    /// Restores the clock state that an earlier process saved since the machine last booted. Ledger time then continues
    /// across the restart as if the process had only been paused.
    pub fn restore(&mut self, known: ClockSnapshot) {
        if self.rules.stamps_continue_from_log {
            (self.term, self.offset) = (known.term, i128::from(known.offset_us));
        }
    }

    /// Creates a clock that starts from the last timestamp in the node's own log or snapshot.
    pub fn new(last: Stamp, now: BootTime, rules: Rules) -> Self {
        Self { offset: i128::from(last.0) - i128::from(discount_drift(now)), term: 0, rules }
    }

    /// Synchronizes the clock with `stamp`, the timestamp of a log entry from the leader of Raft term `term`, received
    /// at local time `now`. Within a term, the clock only moves forward. A later term resets it.
    pub fn sync_with_leader(&mut self, term: u64, stamp: Stamp, now: BootTime) {
        let offset = i128::from(stamp.0) - i128::from(discount_drift(now));
        if term > self.term {
            self.term = term;
            self.offset = offset;
        } else if term == self.term {
            self.offset = self.offset.max(offset);
        }
    }

    /// Prepares the clock for this node to lead `term`.
    ///
    /// All earlier entries must have been applied, and `last` is the resulting ledger time. The leader's own entries do
    /// not adjust the clock.
    pub fn start_term(&mut self, term: u64, last: Stamp, now: BootTime) {
        self.term = self.term.max(term);
        if self.rules.stamps_continue_from_log {
            self.offset = self.offset.max(i128::from(last.0) - i128::from(discount_drift(now)));
        }
    }

    /// Returns the timestamp for an entry that is proposed at `now`.
    pub fn stamp(&self, now: BootTime) -> Stamp {
        if !self.rules.refill_uses_ledger_time {
            return Stamp(now.0);
        }
        Stamp(u64::try_from(self.offset + i128::from(discount_drift(now))).unwrap_or(0))
    }

    /// Returns the boot time at which the clock will reach `stamp`.
    pub fn boot_time_at(&self, stamp: Stamp) -> BootTime {
        if !self.rules.refill_uses_ledger_time {
            return BootTime(stamp.0);
        }
        let slow = (i128::from(stamp.0) - self.offset).max(0);
        let boot = slow * i128::from(1_000_000 + DRIFT_PPM_MAX) / 1_000_000 + 1;
        BootTime(u64::try_from(boot).unwrap_or(u64::MAX))
    }
}

/// Returns the boot time `now` in microseconds, scaled down by the maximum clock drift so that it never overstates the
/// real elapsed time.
pub(crate) fn discount_drift(now: BootTime) -> u64 {
    let slow = u128::from(now.0) * 1_000_000 / u128::from(1_000_000 + DRIFT_PPM_MAX);
    u64::try_from(slow).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stamp_never_advances_faster_than_real_time() {
        let clock = LedgerClock::new(Stamp(7_000_000), BootTime(1_000), Rules::ALL);
        assert_eq!(clock.stamp(BootTime(1_000)), Stamp(7_000_000));
        let fast_second = BootTime(1_000 + 1_000_500);
        assert!(clock.stamp(fast_second) <= Stamp(8_000_000));
    }

    #[test]
    fn an_older_observation_does_not_turn_the_clock_back() {
        let mut clock = LedgerClock::new(Stamp(0), BootTime(0), Rules::ALL);
        clock.sync_with_leader(1, Stamp(5_000_000), BootTime(1_000_000));
        let before = clock.stamp(BootTime(2_000_000));
        clock.sync_with_leader(1, Stamp(1_000_000), BootTime(2_000_000));
        assert_eq!(clock.stamp(BootTime(2_000_000)), before);
    }

    #[test]
    fn a_clock_that_lags_is_followed_when_its_node_leads() {
        let mut clock = LedgerClock::new(Stamp(0), BootTime(0), Rules::ALL);
        clock.sync_with_leader(1, Stamp(9_000_000), BootTime(9_000_000));
        clock.sync_with_leader(2, Stamp(5_000_000), BootTime(10_000_000));
        assert!(clock.stamp(BootTime(10_000_000)) <= Stamp(5_000_000), "a jump ahead would mint for the lag at once");
    }

    #[test]
    fn a_new_leader_resumes_from_the_last_stamp_unless_its_clock_is_ahead() {
        let mut started = LedgerClock::new(Stamp(0), BootTime(50_000_000), Rules::ALL);
        started.sync_with_leader(3, Stamp(900_000_000), BootTime(50_000_000));
        started.start_term(4, Stamp(900_000_000), BootTime(51_000_500));
        assert_eq!(started.stamp(BootTime(51_000_500)), Stamp(901_000_000), "the second since the last entry counts");
        let mut empty = LedgerClock::new(Stamp(0), BootTime(50_000_000), Rules::ALL);
        empty.start_term(4, Stamp(900_000_000), BootTime(51_000_500));
        assert_eq!(empty.stamp(BootTime(51_000_500)), Stamp(900_000_000));
    }

    #[test]
    fn a_restart_loses_no_time_unless_another_leader_lagged_in_between() {
        let mut before = LedgerClock::new(Stamp(0), BootTime(0), Rules::ALL);
        before.sync_with_leader(3, Stamp(900_000_000), BootTime(50_000_000));
        let mut after = LedgerClock::new(Stamp(0), BootTime(52_000_000), Rules::ALL);
        after.restore(before.snapshot());
        after.sync_with_leader(3, Stamp(900_000_000), BootTime(52_000_000));
        after.start_term(4, Stamp(900_000_000), BootTime(52_000_000));
        assert_eq!(after.stamp(BootTime(52_000_000)), before.stamp(BootTime(52_000_000)));
        after.sync_with_leader(5, Stamp(901_000_000), BootTime(53_000_000));
        assert_eq!(after.stamp(BootTime(53_000_000)), Stamp(901_000_000));
    }

    #[test]
    fn the_clock_reaches_a_stamp_at_the_predicted_time() {
        let clock = LedgerClock::new(Stamp(123_456), BootTime(99), Rules::ALL);
        let due = clock.boot_time_at(Stamp(1_123_456));
        assert!(clock.stamp(due) >= Stamp(1_123_456));
    }
}
