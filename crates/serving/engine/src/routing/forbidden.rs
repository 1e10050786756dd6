//! Whose fault a provider's 403 is. It may speak of what one client asked for, or of the gateway's key: of that when several callers get
//! it and nobody is served.
//!
//! Each node decides by what it has seen itself: the fault of a key shows on all of them soon, and one that sees few requests passes a few
//! more refusals on.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// So many callers have to get it.
const CALLERS: usize = 3;

/// Within so long.
const WITHIN: Duration = Duration::from_secs(60);

/// Callers that a target has refused with 403 since it last served anybody.
#[derive(Debug, Default)]
pub struct RefusedCallers {
    /// Their ids, and when each got it last: never more than it takes.
    callers: Mutex<Vec<([u8; 16], Instant)>>,
    /// How many they are, so that a call that went well need not ask the lock.
    count: AtomicUsize,
}

impl RefusedCallers {
    /// Notes that a caller gets it, and says whether it is the key's fault.
    pub(crate) fn note(&self, caller: [u8; 16], now: Instant) -> bool {
        let mut callers = self.callers.lock().unwrap_or_else(PoisonError::into_inner);
        if callers.len() < CALLERS {
            callers.retain(|(other, at)| *other != caller && now < *at + WITHIN);
            callers.push((caller, now));
            self.count.store(callers.len(), Ordering::Release);
        }
        callers.len() == CALLERS
    }

    /// Whether it is the key's fault. It stays so until somebody is served.
    pub fn is_the_keys(&self) -> bool {
        self.count.load(Ordering::Acquire) == CALLERS
    }

    /// Somebody was served, or there is another key.
    pub fn clear(&self) {
        if self.count.load(Ordering::Acquire) > 0 {
            self.callers.lock().unwrap_or_else(PoisonError::into_inner).clear();
            self.count.store(0, Ordering::Release);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_is_the_keys_fault_when_three_callers_hear_it_within_a_minute_and_nobody_is_served() {
        let start = Instant::now();
        let told = |heard: &[(u8, u64)]| {
            let forbidden = RefusedCallers::default();
            let note =
                |&(caller, after_s): &(u8, u64)| forbidden.note([caller; 16], start + Duration::from_secs(after_s));
            let told: Vec<bool> = heard.iter().map(note).collect();
            assert_eq!(told.last(), Some(&forbidden.is_the_keys()));
            told
        };
        assert_eq!(told(&[(1, 0), (2, 1), (3, 59)]), [false, false, true]);
        assert_eq!(told(&[(1, 0), (2, 1), (3, 60), (4, 60)]), [false, false, false, true], "the first is a minute ago");
        assert_eq!(told(&[(1, 0), (1, 1), (2, 2), (1, 3), (2, 4)]), [false; 5], "two callers, however often");
        assert_eq!(told(&[(1, 0), (2, 0), (3, 0), (1, 500)]), [false, false, true, true], "it stays so");
    }

    #[test]
    fn whoever_is_served_begins_it_anew() {
        let (forbidden, now) = (RefusedCallers::default(), Instant::now());
        assert!(!forbidden.note([1; 16], now) && !forbidden.note([2; 16], now));
        forbidden.clear();
        assert!(!forbidden.note([3; 16], now) && !forbidden.note([1; 16], now) && forbidden.note([2; 16], now));
        forbidden.clear();
        assert!(!forbidden.is_the_keys());
    }
}
