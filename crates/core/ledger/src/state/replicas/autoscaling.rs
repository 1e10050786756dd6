//! How many replicas a model needs, for whoever starts and stops them.

use super::ReplicaSet;
use crate::time::Stamp;

/// How full replicas are to be, in thousandths: the rest takes what comes while another one starts.
const FULL: u64 = 800;

/// A request that was placed so lately counts, though it has ended. A window in ledger time, not a timeout.
const LATELY_US: u64 = 2_000_000;

/// A replica is wanted so many quarters of an hour before a booking begins.
const AHEAD_QUARTERS: u64 = 1;

impl ReplicaSet {
    /// How many requests those that are ready take at once.
    pub fn slots(&self) -> u64 {
        self.ready().map(|(_, row)| row.room(&self.terms).slots).sum()
    }

    /// The replicas that hold what runs, and that serve so many waiting requests within the aim for waiting time.
    pub fn needed(&self, waiting: u64, now: Stamp, quarter: u64) -> u32 {
        let rooms = || self.rows.values().map(|row| row.room(&self.terms)).filter(|room| room.placed > 0);
        let load: u64 = rooms().map(|room| room.per_mille()).sum();
        let running: u64 = rooms().map(|room| room.running).sum();
        // Those who wait are taken to be like those who run.
        let queued = match running {
            0 => waiting.saturating_mul(1_000).checked_div(self.last_slots).unwrap_or(0),
            _ => waiting.saturating_mul(load) / running,
        };
        // Where requests are shorter than the aim, one place serves several of them in time.
        let aim_us = self.terms.wait_aim_us.max(1);
        let queued =
            queued.saturating_mul(self.usual.request_us().map_or(aim_us, |took_us| took_us.min(aim_us))) / aim_us;
        let is_booked = self
            .guarantees
            .iter()
            .any(|one| one.from_quarter > 0 && (one.holds_in(quarter) || one.holds_in(quarter + AHEAD_QUARTERS)));
        let is_used = waiting > 0 || self.last_placed.is_some_and(|placed| now.0 < placed.0 + LATELY_US);
        let replicas = load.saturating_add(queued).div_ceil(FULL).max(u64::from(is_used || is_booked));
        u32::try_from(replicas.min(super::REPLICAS_MAX as u64)).unwrap_or(u32::MAX)
    }
}
