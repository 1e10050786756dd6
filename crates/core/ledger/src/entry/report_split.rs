//! A long report in parts: an entry of the log holds only so much.

use super::Report;

impl Report {
    /// The report in two, to be applied one after the other; none when there is nothing to part.
    ///
    /// The order is that in which a whole report is applied: units of a reservation come to the node's counters before the
    /// counters report them as spent. Only the second part has `low`, below which all reservations have ended, since the first one may
    /// lack some of their ends.
    #[must_use]
    pub fn halves(self) -> Option<(Self, Self)> {
        let Self { mut pools, mut absorbed, mut ends, low, mut shares, mut lowered } = self;
        let half = (absorbed.len() + lowered.len() + ends.len() + shares.len() + pools.len()) / 2;
        if half == 0 {
            return None;
        }
        let mut left = half;
        let second = Self {
            absorbed: behind(&mut absorbed, &mut left),
            lowered: behind(&mut lowered, &mut left),
            ends: behind(&mut ends, &mut left),
            shares: behind(&mut shares, &mut left),
            pools: behind(&mut pools, &mut left),
            low,
        };
        Some((Self { pools, absorbed, ends, low: 0, shares, lowered }, second))
    }
}

/// Leaves so many in the list, if it has them, and gives the others.
fn behind<T>(list: &mut Vec<T>, left: &mut usize) -> Vec<T> {
    let others = list.split_off(list.len().min(*left));
    *left -= list.len();
    others
}
