//! Tracks a quota's usage in the current window and in the previous window. The previous window is kept for requests
//! that were admitted before the quota reset and completed afterward.
//!
//! Invariant L4: when a request is admitted, `used + pending` does not exceed the quota.

use super::storage_format;
use crate::entry::Effect;
use crate::model::{CountedQuotas, QuotaKind, QuotaLimit, Scope, ScopeKind, TeamQuotas, Windows};
use serde::{Deserialize, Serialize};

/// The percentages of a quota at which an `Effect::QuotaReached` notification is emitted.
const THRESHOLDS: [u8; 3] = [80, 90, 100];

/// The percentage of a quota that must be used before a rejection is reported as its exhaustion. Below that, the
/// rejected request needed more than all earlier requests together, so the request is the problem.
const EXHAUSTED_PERCENT_MIN: u128 = 50;

/// The number of days during which a charge to a lifetime quota can be corrected.
const LIFETIME_CORRECTION_DAYS: u64 = 7;

/// The usage of one of a tenant's quotas.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Quota {
    pub(crate) kind: QuotaKind,
    pub(crate) now: Window,
    pub(crate) last: Window,
    /// The highest notification threshold that usage has reached in the current window, in percent of the quota.
    reached: u8,
    /// Whether a rejection has been reported since usage last reached a threshold.
    #[serde(serialize_with = "storage_format::write::<5, _, _>", deserialize_with = "storage_format::read::<5, _, _>")]
    has_rejected: bool,
    /// The part of the current window's usage that was charged for lost processes and can still be corrected.
    #[serde(serialize_with = "storage_format::write::<5, _, _>", deserialize_with = "storage_format::read::<5, _, _>")]
    unconfirmed: u64,
}

/// A quota's usage in one window.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Window {
    pub(crate) index: u64,
    pub(crate) used: u64,
    pub(crate) pending: u64,
    /// The net amount that manual adjustments have contributed to `used`. It is negative if they lowered the usage.
    pub(crate) adjusted: i64,
}

/// The set of a tenant's quotas that one reservation counts against, and the quota windows (such as the day and month)
/// in which the reservation is counted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct HeldQuotas {
    /// A bit set with one bit for each `QuotaKind` that the reservation counts against.
    kinds: u32,
    /// The tenant's current quota windows (day, month and quarter hour) when the reservation was made.
    windows: Windows,
    /// The tenant's offset from UTC in quarter hours, if the tenant has a custom time zone.
    #[serde(serialize_with = "storage_format::write::<2, _, _>", deserialize_with = "storage_format::read::<2, _, _>")]
    ahead: Option<i16>,
}

impl HeldQuotas {
    pub(crate) fn new(windows: Windows, ahead: Option<i16>) -> Self {
        Self { kinds: 0, windows, ahead }
    }

    pub(crate) fn insert(&mut self, kind: QuotaKind) {
        self.kinds |= 1 << kind.number();
    }

    pub(crate) fn has_any(&self) -> bool {
        self.kinds != 0
    }

    /// Records in `counted` which quotas and time windows this reservation counts against. `scope` is the owner of the
    /// quotas, and must be a key, a user or a team.
    pub(crate) fn add_to(&self, scope: Scope, counted: &mut CountedQuotas) {
        let held = QuotaKind::ALL.into_iter().filter(|&kind| self.window(kind).is_some());
        // A per-model or MCP scope would set the bits of a key, user or team that might not have such a quota.
        if !scope.is_per_model() && !scope.is_mcp() {
            counted.quotas |= held.clone().fold(0, |bits, kind| bits | CountedQuotas::bit(scope.kind, kind));
            if let Some(team) = scope.team() {
                counted.list_team(TeamQuotas { team, kinds: held.fold(0, |bits, kind| bits | TeamQuotas::bit(kind)) });
            }
        }
        let Windows { day, month, quarter } = self.windows;
        counted.windows = match self.ahead {
            // Usage records store the day that applies to all other tenants, so only the quarter hour is set.
            Some(ahead) => Windows { quarter: quarter.saturating_add_signed(-i64::from(ahead)), ..counted.windows },
            None => Windows { day, month, quarter: quarter.max(counted.windows.quarter) },
        };
    }

    /// Returns the number of the hour, day, week or month in which the reservation counts against the quota `kind`, or
    /// `None` if it does not count against that quota.
    pub(crate) fn window(&self, kind: QuotaKind) -> Option<u64> {
        (self.kinds & 1 << kind.number() != 0).then(|| self.windows.number_for(kind))
    }

    /// Returns whether the reservation's charge can still be corrected in at least one quota. A charge can be corrected
    /// during its own quota window and the next one, or for `LIFETIME_CORRECTION_DAYS` days for a lifetime quota.
    pub(crate) fn is_correctable(&self, now: Windows) -> bool {
        let now = self.ahead.map_or(now, |ahead| now.with_offset(ahead));
        QuotaKind::ALL.into_iter().any(|kind| {
            self.window(kind).is_some_and(|window| match kind.is_lifetime() {
                true => self.windows.day + LIFETIME_CORRECTION_DAYS >= now.day,
                false => window + 1 >= now.number_for(kind),
            })
        })
    }
}

impl Quota {
    pub(crate) fn new(kind: QuotaKind, windows: Windows) -> Self {
        let now = Window { index: windows.number_for(kind), ..Window::default() };
        Self { kind, now, last: Window::default(), reached: 0, has_rejected: false, unconfirmed: 0 }
    }

    /// Moves the quota to its current window as given by `windows`. If that window is new, the usage and the reached
    /// thresholds restart from zero.
    pub(crate) fn advance_window(&mut self, windows: Windows) {
        let index = windows.number_for(self.kind);
        if index == self.now.index {
            return;
        }
        self.last = if self.now.index + 1 == index { self.now } else { Window::default() };
        self.now = Window { index, ..Window::default() };
        self.unconfirmed = 0;
        self.reset_thresholds();
    }

    /// Returns the usage that notifications follow. A restart briefly charges all open reservations in full, which
    /// must not raise an alert.
    pub(crate) fn confirmed_usage(&self) -> u64 {
        self.now.used.saturating_sub(self.unconfirmed)
    }

    /// Records that `units` of the usage in window `index` are a lost process's reservation.
    pub(crate) fn mark_unconfirmed(&mut self, index: u64, units: u64) {
        if index == self.now.index {
            self.unconfirmed = self.unconfirmed.saturating_add(units);
        }
    }

    pub(crate) fn committed_usage(&self) -> u64 {
        self.now.used.saturating_add(self.now.pending)
    }

    pub(crate) fn reserve(&mut self, units: u64) {
        self.now.pending = self.now.pending.saturating_add(units);
    }

    /// Releases `held` reserved units in the quota window `index`, and adds the actual usage `used` to that window.
    pub(crate) fn settle(&mut self, index: u64, held: u64, used: u64) {
        let Some(window) = self.window(index) else { return };
        window.pending = window.pending.saturating_sub(held);
        window.used = window.used.saturating_add(used);
    }

    /// Lowers the usage in quota window `index` by `charged - used`. This corrects a reservation that was charged in
    /// full when its node process died, once the actual usage is known.
    pub(crate) fn correct(&mut self, index: u64, charged: u64, used: u64) {
        if index == self.now.index {
            self.unconfirmed = self.unconfirmed.saturating_sub(charged);
        }
        let Some(window) = self.window(index) else { return };
        window.used = window.used.saturating_sub(charged.saturating_sub(used));
    }

    pub(crate) fn adjust(&mut self, delta: i64) {
        let used = self.now.used.saturating_add_signed(delta);
        // Limits and adjustments are both far too small for this arithmetic to wrap.
        self.now.adjusted = self.now.adjusted.wrapping_add(used.wrapping_sub(self.now.used).cast_signed());
        self.now.used = used;
    }

    /// Adds `delta` to the usage in quota window `index` after the cost of past requests was recalculated. Returns
    /// `false` if that window is closed. The delta is not tracked as a manual adjustment, because the usage records
    /// reflect it too.
    pub(crate) fn reprice(&mut self, index: u64, delta: i64) -> bool {
        // The previous window is open even if it had no usage and was therefore never stored.
        if index.checked_add(1) == Some(self.now.index) && self.last.index != index {
            self.last = Window { index, ..Window::default() };
        }
        self.window(index).map(|window| window.used = window.used.saturating_add_signed(delta)).is_some()
    }

    /// Adds an `Effect::QuotaReached` to `effects` for each threshold (80%, 90% or 100% of `limit`) that usage has
    /// newly reached in the current window.
    pub(crate) fn emit_thresholds(&mut self, scope: Scope, limit: QuotaLimit, effects: &mut Vec<Effect>) {
        let percent = self.percent_used(limit);
        for level in THRESHOLDS.into_iter().filter(|&level| percent >= u128::from(level)) {
            if level <= self.reached {
                continue;
            }
            self.reached = level;
            // A rejection since the previous threshold has already been reported as 100%.
            if !(std::mem::take(&mut self.has_rejected) && level == THRESHOLDS[2]) {
                effects.push(self.notification(scope, limit, level));
            }
        }
    }

    fn percent_used(&self, limit: QuotaLimit) -> u128 {
        u128::from(self.confirmed_usage()) * 100 / u128::from(limit.most.max(1))
    }

    fn notification(&self, scope: Scope, limit: QuotaLimit, percent: u8) -> Effect {
        let used = self.confirmed_usage();
        Effect::QuotaReached { scope, kind: self.kind, window: self.now.index, percent, used, limit: limit.most }
    }

    /// Marks the quota as exhausted for the rest of the window, because a request was rejected for insufficient quota.
    /// Emits the 100% notification unless `scope` is a session.
    pub(crate) fn mark_exhausted(&mut self, scope: Scope, limit: QuotaLimit, effects: &mut Vec<Effect>) {
        self.reached = THRESHOLDS[2];
        if scope.kind != ScopeKind::Session {
            effects.push(self.notification(scope, limit, THRESHOLDS[2]));
        }
    }

    /// Returns whether a rejection for insufficient quota is due a notification.
    pub(crate) fn reports_rejection(&self, limit: QuotaLimit) -> bool {
        !self.is_exhausted() && !self.has_rejected && self.percent_used(limit) >= EXHAUSTED_PERCENT_MIN
    }

    /// Emits the 100% notification for a rejection. Unlike [`Self::mark_exhausted`], later thresholds stay armed.
    pub(crate) fn report_rejection(&mut self, scope: Scope, limit: QuotaLimit, effects: &mut Vec<Effect>) {
        self.has_rejected = true;
        effects.push(self.notification(scope, limit, THRESHOLDS[2]));
    }

    /// Returns whether the quota was used up, or marked as exhausted after a rejection, in the current window.
    pub(crate) fn is_exhausted(&self) -> bool {
        self.reached >= THRESHOLDS[2]
    }

    /// Forgets which notification thresholds (80%, 90% and 100%) the usage has reached, which also clears the exhausted
    /// state. Called when the quota's limit might have changed.
    pub(crate) fn reset_thresholds(&mut self) {
        (self.reached, self.has_rejected) = (0, false);
    }

    /// Returns whether the quota has already been advanced to the time window given in `windows`.
    pub(crate) fn is_current(&self, windows: Windows) -> bool {
        self.now.index == windows.number_for(self.kind)
    }

    /// Returns whether the quota has no used or reserved units in either the current or the previous window, as of
    /// `windows`.
    pub(crate) fn is_empty(&self, windows: Windows) -> bool {
        let mut present = *self;
        present.advance_window(windows);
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
    fn repricing_affects_only_the_two_open_windows() {
        let mut quota = Quota::new(QuotaWindow::Day.budget(), Windows { day: 100, ..Windows::default() });
        quota.settle(100, 0, 50);
        let done = [(100, -20), (99, 7), (99, 1), (98, 5), (101, 5)].map(|(day, delta)| quota.reprice(day, delta));
        assert_eq!(done, [true, true, true, false, false]);
        assert_eq!((quota.now.used, quota.now.adjusted, quota.last.index, quota.last.used), (30, 0, 99, 8));
        assert!(quota.reprice(100, -31) && quota.now.used == 0);
    }
}
