//! Whether a service is asked: after some failures in a row it is left alone for a while, and then tried by one request.

use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Failures in a row after which a service is left alone.
const FAILURES_MAX: u32 = 5;
/// For how long.
const REST_US: u64 = 10_000_000;

/// How a service is.
#[derive(Debug, Default)]
pub(super) struct Health {
    state: Mutex<State>,
    /// Until then it is asked for one text at a time, since it took no lists.
    pub(super) takes_one_until_us: AtomicU64,
}

#[derive(Debug, Default)]
struct State {
    failures: u32,
    rests_until_us: u64,
    is_tried: bool,
    /// It did not take the texts of some request since its last verdict.
    has_refused: bool,
}

impl Health {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The right to ask a service once. Dropped without an end, it says nothing of the service.
#[derive(Debug)]
pub(super) struct Turn {
    health: Arc<Health>,
    is_trial: bool,
}

impl Turn {
    /// None while the service is left alone.
    pub(super) fn take(health: &Arc<Health>, now_us: u64) -> Option<Self> {
        let mut state = health.state();
        let is_trial = state.failures >= FAILURES_MAX;
        if is_trial && (state.is_tried || now_us < state.rests_until_us) {
            return None;
        }
        state.is_tried = is_trial;
        Some(Self { health: health.clone(), is_trial })
    }

    /// Notes how it went; says whether that is news: the first failure, the one that has it left alone, and the first answer after failures.
    pub(super) fn end(self, is_ok: bool, now_us: u64) -> bool {
        let mut state = self.health.state();
        if is_ok {
            state.has_refused = false;
            return std::mem::take(&mut state.failures) > 0;
        }
        state.failures = state.failures.saturating_add(1);
        state.rests_until_us = now_us + REST_US;
        state.failures == 1 || state.failures == FAILURES_MAX
    }

    /// Notes that it did not take these texts, which says nothing of how it is; says whether that is news.
    pub(super) fn refuse(self) -> bool {
        !std::mem::replace(&mut self.health.state().has_refused, true)
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        if self.is_trial {
            self.health.state().is_tried = false;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_service_is_left_alone_after_five_failures_and_then_tried_once() {
        let health = Arc::new(Health::default());
        let fail = |now_us| Turn::take(&health, now_us).map(|turn| turn.end(false, now_us));
        assert_eq!([0; 4].map(fail), [Some(true), Some(false), Some(false), Some(false)]);
        assert!(Turn::take(&health, 0).unwrap().end(true, 0), "those were not in a row with the next");
        assert_eq!([0, 0, 0, 0, 5].map(fail), [Some(true), Some(false), Some(false), Some(false), Some(true)]);
        assert!(Turn::take(&health, 4 + REST_US).is_none());
        let trial = Turn::take(&health, 5 + REST_US).unwrap();
        assert!(Turn::take(&health, 5 + REST_US).is_none(), "one is enough");
        drop(trial);
        assert_eq!(fail(5 + REST_US), Some(false), "nobody waited for the other trial's end");
        assert!(Turn::take(&health, 4 + 2 * REST_US).is_none());
        assert!(Turn::take(&health, 5 + 2 * REST_US).unwrap().end(true, 0));
        assert!(Turn::take(&health, 0).is_some() && Turn::take(&health, 0).is_some());
    }
}
