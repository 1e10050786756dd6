//! Teams' guaranteed parts of a model's capacity. No capacity is kept idle for a guarantee. Instead, a
//! team that uses less than its part is served first.
//!
//! Invariant L12: the guarantees of a model never add up to more than its total capacity at any time.

use super::ReplicaSet;
use crate::entry::{Guarantee, Outcome};
use crate::model::Scope;
use std::collections::BTreeMap;

/// The maximum number of team capacity guarantees per model, counting both permanent shares and time-limited bookings.
pub const GUARANTEES_MAX: usize = 256;

impl ReplicaSet {
    /// Returns the percentage of the model's capacity that is guaranteed to each team at `quarter`, a time in quarter
    /// hours since the Unix epoch.
    pub fn guaranteed_percents(&self, quarter: u64) -> BTreeMap<Scope, u64> {
        let mut parts = BTreeMap::new();
        for guarantee in self.guarantees.iter().filter(|guarantee| guarantee.is_active_in(quarter)) {
            *parts.entry(guarantee.team).or_default() += u64::from(guarantee.percent);
        }
        parts
    }

    /// Returns how much of the model's capacity is not yet guaranteed during the period of `wanted`, as `(lowest free
    /// percentage, quarter hour in which that minimum occurs)`. Quarter hours are counted from the Unix epoch, and
    /// those before `now` are ignored.
    pub fn available_percent(&self, wanted: &Guarantee, now: u64) -> (u64, u64) {
        let others = || self.guarantees.iter().filter(|other| !has_same_team_and_start(other, wanted));
        let first = wanted.from_quarter.max(now);
        // The guaranteed total increases only when another guarantee starts.
        let starts = others().map(|other| other.from_quarter).filter(|&at| at > first && wanted.is_active_in(at));
        let free_in = |quarter| {
            let taken = others().filter(|other| other.is_active_in(quarter)).map(|other| u64::from(other.percent));
            (100_u64.saturating_sub(taken.sum()), quarter)
        };
        starts.map(free_in).fold(free_in(first), Ord::min)
    }

    /// Returns the number of a team's running requests.
    pub fn running_count(&self, team: Scope) -> u64 {
        self.rows
            .values()
            .flat_map(|row| row.placements.values())
            .filter(|placement| placement.team == Some(team))
            .count() as u64
    }

    /// Adds or replaces a team's capacity guarantee, unless the model's guarantees would then exceed 100% (invariant
    /// L12). A guarantee of 0 percent removes the existing guarantee.
    pub(super) fn set_guarantee(&mut self, wanted: Guarantee, now: u64) -> Outcome {
        self.guarantees.retain(|known| known.until_quarter > now);
        let known = self.guarantees.iter().position(|known| has_same_team_and_start(known, &wanted));
        if wanted.percent == 0 {
            return known.map(|at| self.guarantees.remove(at)).map_or(Outcome::Nothing, |_| Outcome::Done);
        }
        if wanted.until_quarter <= wanted.from_quarter.max(now) {
            return Outcome::Nothing;
        }
        let is_full = known.is_none() && self.guarantees.len() >= GUARANTEES_MAX;
        if is_full || self.available_percent(&wanted, now).0 < u64::from(wanted.percent) {
            return Outcome::Short;
        }
        self.guarantees.retain(|known| !has_same_team_and_start(known, &wanted));
        self.guarantees.push(wanted);
        self.guarantees.sort_by_key(|known| (known.from_quarter, known.team));
        Outcome::Done
    }
}

fn has_same_team_and_start(guarantee: &Guarantee, other: &Guarantee) -> bool {
    (guarantee.team, guarantee.from_quarter) == (other.team, other.from_quarter)
}
