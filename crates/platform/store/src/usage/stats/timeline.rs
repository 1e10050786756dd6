//! The levels of time resolution, and the choice of levels that cover a time range. Times are in minutes since the Unix
//! epoch. This module performs no I/O.

use std::collections::BTreeSet;
use std::ops::Range;

pub(super) const DAY: u64 = 1_440;
pub(super) const LEVELS: usize = 5;
/// The length of a period at each level. Each length divides the next one.
pub(super) const LENGTHS: [u64; LEVELS] = [1, 15, 60, DAY, 16 * DAY];

/// The first minute that is still stored at each level.
///
/// A coarser level never starts later than a finer level, and each level starts where a period of the next level
/// starts. Any range between two rounded times can therefore be covered.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Horizons(pub(super) [u64; LEVELS]);

/// Consecutive periods of one level.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Run {
    pub(super) level: usize,
    pub(super) minutes: Range<u64>,
}

/// A time range that is split into slices, and the periods that cover the slices exactly.
#[derive(Clone, Debug)]
pub(super) struct Cover {
    /// The start of each slice.
    starts: Vec<u64>,
    pub(super) runs: Vec<Run>,
}

/// Returns the start of the period at `level` that contains `minute`.
pub(super) fn period_start(level: usize, minute: u64) -> u64 {
    minute - minute % LENGTHS[level]
}

impl Horizons {
    /// Returns the horizons that keep at least the last `ages` minutes of each level at the time `now`.
    pub(super) fn for_ages(ages: [u64; LEVELS], now: u64) -> Self {
        Self(std::array::from_fn(|level| period_start((level + 1).min(LEVELS - 1), now.saturating_sub(ages[level]))))
    }

    /// Returns the length of the shortest periods that are stored for `minute`.
    pub(super) fn resolution(&self, minute: u64) -> u64 {
        LENGTHS[self.0.iter().position(|first| *first <= minute).unwrap_or(LEVELS - 1)]
    }

    /// Rounds down to the start of a stored period. A time before all statistics becomes their start.
    pub(super) fn round_down(&self, minute: u64) -> u64 {
        (minute - minute % self.resolution(minute)).max(self.0[LEVELS - 1])
    }

    /// Rounds up to the start of a stored period.
    pub(super) fn round_up(&self, minute: u64) -> u64 {
        minute.next_multiple_of(self.resolution(minute)).max(self.0[LEVELS - 1])
    }
}

impl Cover {
    /// Covers the slices between the rounded, ascending `bounds` with as few periods as possible. If `is_open`, the
    /// last slice ends in the future, so it can use periods that extend beyond it.
    pub(super) fn new(bounds: &[u64], is_open: bool) -> Self {
        let mut runs: Vec<Run> = Vec::new();
        for pair in bounds.windows(2) {
            let mut start = pair[0];
            let may_exceed = is_open && Some(&pair[1]) == bounds.last();
            while start < pair[1] {
                let fits = |length: &u64| start.is_multiple_of(*length) && (may_exceed || start + length <= pair[1]);
                let level = LENGTHS.iter().rposition(fits).unwrap_or(0);
                let end = start + LENGTHS[level];
                match runs.last_mut() {
                    Some(run) if run.level == level => run.minutes.end = end,
                    _ => runs.push(Run { level, minutes: start..end }),
                }
                start = end;
            }
        }
        Self { starts: bounds[..bounds.len().saturating_sub(1)].to_vec(), runs }
    }

    /// Like [`Self::new`], but uses the shortest stored period for each minute in `moves`. A move then affects as few
    /// requests as possible.
    pub(super) fn around_moves(bounds: &[u64], is_open: bool, moves: &[u64], horizons: &Horizons) -> Self {
        let cuts = moves.iter().flat_map(|minute| [horizons.round_down(*minute), horizons.round_up(minute + 1)]);
        let inside = cuts.filter(|cut| bounds.first() < Some(cut) && Some(cut) < bounds.last());
        let all = Vec::from_iter(BTreeSet::from_iter(inside.chain(bounds.iter().copied())));
        Self { starts: bounds[..bounds.len().saturating_sub(1)].to_vec(), ..Self::new(&all, is_open) }
    }

    pub(super) fn slice_count(&self) -> usize {
        self.starts.len()
    }

    /// Returns the index of the slice that contains `minute`, or `None` if it is outside the range.
    pub(super) fn slice_at(&self, minute: u64) -> Option<usize> {
        let is_inside = self.runs.last().is_some_and(|run| minute < run.minutes.end);
        self.starts.partition_point(|start| *start <= minute).checked_sub(1).filter(|_| is_inside)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_is_covered_by_the_longest_periods_that_fit() {
        let runs = |bounds: &[u64], is_open| -> Vec<_> {
            Cover::new(bounds, is_open).runs.into_iter().map(|run| (run.level, run.minutes)).collect()
        };
        assert_eq!(runs(&[13, 137], false), [(0, 13..15), (1, 15..60), (2, 60..120), (1, 120..135), (0, 135..137)]);
        assert_eq!(runs(&[13, 137], true), [(0, 13..15), (1, 15..60), (2, 60..180)]);
        assert_eq!(runs(&[0, 30, 60, 90], false), [(1, 0..90)]);
        let cover = Cover::new(&[10, 20, 20, 30], false);
        assert_eq!([9, 10, 20, 29, 30].map(|at| cover.slice_at(at)), [None, Some(0), Some(2), Some(2), None]);
    }

    #[test]
    fn a_rounded_range_needs_only_periods_that_are_still_stored() {
        let now = 1_000 * DAY + 777;
        let horizons = Horizons::for_ages([100, 500, 3 * DAY, 40 * DAY, 40 * DAY], now);
        let times: Vec<u64> = (0..80).map(|step: u64| now - step.pow(3) / 5).collect();
        for (index, to) in times.iter().enumerate() {
            for from in &times[index..] {
                let cover = Cover::new(&[horizons.round_down(*from), horizons.round_up(*to)], false);
                assert!(cover.runs.iter().all(|run| run.minutes.start >= horizons.0[run.level]), "{from} to {to}");
            }
        }
    }
}
