//! A quota within its windows: the present one, and the one before it, which stays open for settling.
//!
//! Invariant L4: when a request is admitted, used + pending is not above the quota.

use super::form;
use crate::entry::Effect;
use crate::model::{Counted, QuotaKind, QuotaLimit, Scope, ScopeKind, Windows};
use serde::{Deserialize, Serialize};

/// Levels of use that an effect is made for, in percent.
const LEVELS: [u8; 3] = [80, 90, 100];

/// For so many days a quota without windows may be corrected.
const TOTAL_OPEN_DAYS: u64 = 7;

/// One quota of one tenant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Quota {
    pub(crate) kind: QuotaKind,
    pub(crate) now: Window,
    pub(crate) last: Window,
    /// The highest level that was reached in the present window.
    reached: u8,
}

/// A quota's use within one window.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Window {
    pub(crate) index: u64,
    pub(crate) used: u64,
    pub(crate) pending: u64,
    /// What of the use was added or taken away by hand.
    pub(crate) adjusted: i64,
}

/// Which quotas a reservation holds of, and of which windows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct HeldQuotas {
    /// A bit for each.
    kinds: u32,
    /// Those that its tenant counts for.
    windows: Windows,
    /// How far the tenant's clocks are ahead of UTC, where it goes by its own.
    #[serde(serialize_with = "form::write::<2, _, _>", deserialize_with = "form::read::<2, _, _>")]
    ahead: Option<i16>,
}

impl HeldQuotas {
    pub(crate) fn new(windows: Windows, ahead: Option<i16>) -> Self {
        Self { kinds: 0, windows, ahead }
    }

    pub(crate) fn hold(&mut self, kind: QuotaKind) {
        self.kinds |= 1 << kind.number();
    }

    pub(crate) fn any(&self) -> bool {
        self.kinds != 0
    }

    /// Says which quotas these are, where they are those of a key, a user or a team.
    pub(crate) fn count_in(&self, scope: Scope, counted: &mut Counted) {
        let held = QuotaKind::ALL.into_iter().filter(|&kind| self.window(kind).is_some());
        // The bits are those of its owner, who may have no such quota.
        if !scope.is_of_models() {
            counted.quotas |= held.fold(0, |bits, kind| bits | Counted::bit(scope.kind, kind));
        }
        let Windows { day, month, quarter } = self.windows;
        counted.windows = match self.ahead {
            // Rows say on which day of all others it was.
            Some(ahead) => Windows { quarter: quarter.saturating_add_signed(-i64::from(ahead)), ..counted.windows },
            None => Windows { day, month, quarter: quarter.max(counted.windows.quarter) },
        };
    }

    /// The window that is held of a quota, if any is.
    pub(crate) fn window(&self, kind: QuotaKind) -> Option<u64> {
        (self.kinds & 1 << kind.number() != 0).then(|| self.windows.of(kind))
    }

    /// Whether any of it may yet be corrected.
    pub(crate) fn is_open(&self, now: Windows) -> bool {
        let now = self.ahead.map_or(now, |ahead| now.at(ahead));
        QuotaKind::ALL.into_iter().any(|kind| {
            self.window(kind).is_some_and(|window| match kind.is_total() {
                true => self.windows.day + TOTAL_OPEN_DAYS >= now.day,
                false => window + 1 >= now.of(kind),
            })
        })
    }
}

impl Quota {
    pub(crate) fn new(kind: QuotaKind, windows: Windows) -> Self {
        let now = Window { index: windows.of(kind), ..Window::default() };
        Self { kind, now, last: Window::default(), reached: 0 }
    }

    /// Goes on to the present window.
    pub(crate) fn roll(&mut self, windows: Windows) {
        let index = windows.of(self.kind);
        if index == self.now.index {
            return;
        }
        self.last = if self.now.index + 1 == index { self.now } else { Window::default() };
        self.now = Window { index, ..Window::default() };
        self.reached = 0;
    }

    pub(crate) fn taken(&self) -> u64 {
        self.now.used.saturating_add(self.now.pending)
    }

    pub(crate) fn take(&mut self, units: u64) {
        self.now.pending = self.now.pending.saturating_add(units);
    }

    /// Ends a hold of `held` units of a window with what was used of them.
    pub(crate) fn settle(&mut self, index: u64, held: u64, used: u64) {
        let Some(window) = self.window(index) else { return };
        window.pending = window.pending.saturating_sub(held);
        window.used = window.used.saturating_add(used);
    }

    /// Lowers what a window was charged for a lost hold.
    pub(crate) fn correct(&mut self, index: u64, charged: u64, used: u64) {
        let Some(window) = self.window(index) else { return };
        window.used = window.used.saturating_sub(charged.saturating_sub(used));
    }

    pub(crate) fn adjust(&mut self, delta: i64) {
        let used = self.now.used.saturating_add_signed(delta);
        // Both are far below where this could wrap: limits are, and so are corrections of them.
        self.now.adjusted = self.now.adjusted.wrapping_add(used.wrapping_sub(self.now.used).cast_signed());
        self.now.used = used;
    }

    /// Changes what requests of a window have used; false where it is not open. Other than an adjustment, usage rows say the same.
    pub(crate) fn reprice(&mut self, index: u64, delta: i64) -> bool {
        // A window in which nothing cost anything has left no trace, and is open all the same.
        if index.checked_add(1) == Some(self.now.index) && self.last.index != index {
            self.last = Window { index, ..Window::default() };
        }
        self.window(index).map(|window| window.used = window.used.saturating_add_signed(delta)).is_some()
    }

    /// Makes an effect for each level that the present window's use has newly reached.
    pub(crate) fn note_levels(&mut self, scope: Scope, limit: QuotaLimit, effects: &mut Vec<Effect>) {
        let percent = u128::from(self.now.used) * 100 / u128::from(limit.most.max(1));
        for level in LEVELS.into_iter().filter(|&level| level > self.reached && percent >= u128::from(level)) {
            effects.push(Effect::QuotaReached {
                scope,
                kind: self.kind,
                window: self.now.index,
                percent: level,
                used: self.now.used,
                most: limit.most,
            });
        }
        self.reached = LEVELS.into_iter().filter(|&level| percent >= u128::from(level)).fold(self.reached, u8::max);
    }

    /// A request was refused since too little is left: the highest level is reached, whatever its use.
    pub(crate) fn exhausted(&mut self, scope: Scope, limit: QuotaLimit, effects: &mut Vec<Effect>) {
        self.reached = LEVELS[2];
        if scope.kind != ScopeKind::Session {
            let (window, used) = (self.now.index, self.now.used);
            effects.push(Effect::QuotaReached {
                scope,
                kind: self.kind,
                window,
                percent: LEVELS[2],
                used,
                most: limit.most,
            });
        }
    }

    /// Whether its highest level was reached in the present window.
    pub(crate) fn is_exhausted(&self) -> bool {
        self.reached >= LEVELS[2]
    }

    /// More of it may be used than before.
    pub(crate) fn reopen(&mut self) {
        self.reached = 0;
    }

    /// Whether it counts for the present window.
    pub(crate) fn is_present(&self, windows: Windows) -> bool {
        self.now.index == windows.of(self.kind)
    }

    /// Whether, counting for the present window, it holds nothing.
    pub(crate) fn is_empty(&self, windows: Windows) -> bool {
        let mut present = *self;
        present.roll(windows);
        [present.now, present.last].iter().all(|window| window.used == 0 && window.pending == 0)
    }

    fn window(&mut self, index: u64) -> Option<&mut Window> {
        [&mut self.now, &mut self.last].into_iter().find(|window| window.index == index)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::QuotaWindow;

    #[test]
    fn another_price_counts_in_the_two_open_windows_and_in_no_other() {
        let mut quota = Quota::new(QuotaWindow::Day.money(), Windows { day: 100, ..Windows::default() });
        quota.settle(100, 0, 50);
        let done = [(100, -20), (99, 7), (99, 1), (98, 5), (101, 5)].map(|(day, delta)| quota.reprice(day, delta));
        assert_eq!(done, [true, true, true, false, false]);
        assert_eq!((quota.now.used, quota.now.adjusted, quota.last.index, quota.last.used), (30, 0, 99, 8));
        assert!(quota.reprice(100, -31) && quota.now.used == 0);
    }
}
