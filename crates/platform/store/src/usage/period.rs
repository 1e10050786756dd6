//! From when to when rows are read. A day is that of the quotas: a call that the ledger counted in a day is of that day, though its row
//! may begin a moment before or after midnight.

use crate::db::sql::Query;

/// Days of all time zones begin with a quarter of an hour.
pub(super) const QUARTER_US: u64 = 900_000_000;

/// How long before or after a midnight a call may have begun that is still counted on the other side: nodes change the day when most
/// of their clocks have. A quarter of an hour, so that sums by these show what the rows show.
const SLACK_US: u64 = QUARTER_US;

/// When the calls of rows began.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Period {
    /// The first moment.
    pub from: Bound,
    /// The first moment that is left out.
    pub to: Bound,
}

/// An end of a period.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bound {
    /// In microseconds of the wall clock since the Unix epoch.
    pub wall_us: u64,
    /// The day that begins then, by the number of its window, where a day is meant.
    pub day: Option<u64>,
}

impl Bound {
    /// A moment, whatever the day.
    pub fn at(wall_us: u64) -> Self {
        Self { wall_us, day: None }
    }

    fn slack_us(self) -> u64 {
        if self.day.is_some() { SLACK_US } else { 0 }
    }

    fn quarter(self) -> u64 {
        self.wall_us / QUARTER_US
    }

    /// Whether it is within a quarter of an hour. The end of all time is not.
    fn cuts(self) -> bool {
        !self.wall_us.is_multiple_of(QUARTER_US) && self.wall_us != u64::MAX
    }
}

impl Default for Period {
    /// All there is.
    fn default() -> Self {
        Self { from: Bound::at(0), to: Bound::at(u64::MAX) }
    }
}

/// Says in SQL whether what has a `day` and a place in time is inside, where [`Period::bind`] has bound `$1` to `$6`, or
/// [`Period::bind_quarters`]; a statement says by itself what an index can: from `$1 - $2` on, and before `$4 + $5`.
pub(super) fn inside(at: &str) -> String {
    format!(
        "({at} >= $1 + $2 OR CASE WHEN day > 0 THEN day >= $3 ELSE {at} >= $1 END) \
         AND ({at} < $4 - $5 OR CASE WHEN day > 0 THEN day < $6 ELSE {at} < $4 END)"
    )
}

impl Period {
    /// The earliest moment at which a call inside can have begun.
    pub(super) fn earliest_us(self) -> u64 {
        self.from.wall_us.saturating_sub(self.from.slack_us())
    }

    /// The first moment at which none can.
    pub(super) fn end_us(self) -> u64 {
        self.to.wall_us.saturating_add(self.to.slack_us())
    }

    pub(super) fn bind(self, query: Query) -> Query {
        self.bind_in(1, query)
    }

    /// Binds it as numbers of quarters of an hour; to be asked of a period that cuts none.
    pub(super) fn bind_quarters(self, query: Query) -> Query {
        self.bind_in(QUARTER_US, query)
    }

    fn bind_in(self, unit_us: u64, query: Query) -> Query {
        [self.from, self.to].into_iter().fold(query, |query, bound| {
            query.bind(bound.wall_us / unit_us).bind(bound.slack_us() / unit_us).bind(bound.day.unwrap_or(0))
        })
    }

    /// The quarters of an hour that it cuts, by their numbers: one at each end at most.
    pub(super) fn cut_quarters(self) -> Vec<u64> {
        let mut cut: Vec<_> = [self.from, self.to].iter().filter(|bound| bound.cuts()).map(|b| b.quarter()).collect();
        cut.dedup();
        cut
    }

    /// Returns the quarter hours that the period cuts, each as a period. Unsent requests have no finer time, so a report includes all
    /// unsent requests of these quarter hours.
    pub(super) fn cut_periods(self) -> Vec<Self> {
        let quarters = self.cut_quarters().into_iter().filter(|_| self.from.wall_us < self.to.wall_us);
        quarters.map(|at| Self { from: Bound::at(at * QUARTER_US), to: Bound::at((at + 1) * QUARTER_US) }).collect()
    }

    /// The same without what it has of those.
    pub(super) fn whole_quarters(self) -> Self {
        let after = Bound::at((self.from.quarter() + 1) * QUARTER_US);
        let before = Bound::at(self.to.quarter() * QUARTER_US);
        Self {
            from: if self.from.cuts() { after } else { self.from },
            to: if self.to.cuts() { before } else { self.to },
        }
    }

    /// The quarters of an hour of which all is inside, whatever day of the quotas a call counts in. The second is the first that is left out.
    pub(super) fn sure_quarters(self) -> [u64; 2] {
        let first = (self.from.quarter() + self.from.slack_us() / QUARTER_US).min(self.end_us() / QUARTER_US);
        [first, self.to.quarter().saturating_sub(self.to.slack_us() / QUARTER_US).max(first)]
    }

    /// Whether it begins and ends with a day, or not at all.
    pub(super) fn is_of_days(self) -> bool {
        [self.from, self.to].iter().all(|bound| bound.day.is_some() || matches!(bound.wall_us, 0 | u64::MAX))
    }

    /// What it has in common with another.
    pub(super) fn within(self, other: Self) -> Option<Self> {
        let from = if self.from.wall_us > other.from.wall_us { self.from } else { other.from };
        let to = if self.to.wall_us < other.to.wall_us { self.to } else { other.to };
        (from.wall_us < to.wall_us).then_some(Self { from, to })
    }
}
