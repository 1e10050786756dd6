//! Determines whether a provider's 403 is caused by one client's request or by the gateway's API key.
//!
//! The key is at fault if several callers receive a 403 and no request succeeds.
//!
//! Each node decides from its own observations. A bad key soon shows on all nodes, and a node with little traffic only
//! forwards a few more rejections.

use ledger::model::KeyId;
use parking_lot::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::time::Instant;

/// The number of distinct callers that must receive a 403 from a target before the gateway's provider API key, rather
/// than the callers' requests, is considered the cause.
const CALLER_THRESHOLD: usize = 3;

/// The time window in which `CALLER_THRESHOLD` distinct callers must each receive a 403 for the gateway's provider API
/// key to be considered at fault.
const DETECTION_WINDOW: Duration = Duration::from_secs(60);

/// The callers that a target has rejected with 403 since its last successful response.
#[derive(Debug, Default)]
pub struct ForbiddenCallers {
    /// The caller IDs, each with the time of its latest 403. The list never has more than `CALLER_THRESHOLD` entries.
    callers: Mutex<Vec<(KeyId, Instant)>>,
    /// The length of `callers`, which lets a successful request skip the lock.
    count: AtomicUsize,
}

impl ForbiddenCallers {
    /// Records that the target responded to `caller` with a 403. Returns whether enough distinct callers have now
    /// received a 403 to blame the gateway's provider API key.
    pub(crate) fn record(&self, caller: KeyId, now: Instant) -> bool {
        let mut callers = self.callers.lock();
        if callers.len() < CALLER_THRESHOLD {
            callers.retain(|(other, at)| *other != caller && now < *at + DETECTION_WINDOW);
            callers.push((caller, now));
            self.count.store(callers.len(), Ordering::Release);
        }
        callers.len() == CALLER_THRESHOLD
    }

    /// Returns whether so many distinct callers have received a 403 that the gateway's provider API key is considered
    /// the cause. The result stays `true` until a request succeeds.
    pub fn is_key_at_fault(&self) -> bool {
        self.count.load(Ordering::Acquire) == CALLER_THRESHOLD
    }

    /// Resets the state after a successful request or a key change.
    pub fn clear(&self) {
        if self.count.load(Ordering::Acquire) > 0 {
            self.callers.lock().clear();
            self.count.store(0, Ordering::Release);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_key_is_at_fault_when_three_callers_get_403_in_a_minute_and_none_succeeds() {
        let start = Instant::now();
        let told = |heard: &[(u8, u64)]| {
            let forbidden = ForbiddenCallers::default();
            let note = |&(caller, after_s): &(u8, u64)| {
                forbidden.record(KeyId([caller; 16]), start + Duration::from_secs(after_s))
            };
            let told: Vec<bool> = heard.iter().map(note).collect();
            assert_eq!(told.last(), Some(&forbidden.is_key_at_fault()));
            told
        };
        assert_eq!(told(&[(1, 0), (2, 1), (3, 59)]), [false, false, true]);
        assert_eq!(told(&[(1, 0), (2, 1), (3, 60), (4, 60)]), [false, false, false, true], "the first is a minute ago");
        assert_eq!(told(&[(1, 0), (1, 1), (2, 2), (1, 3), (2, 4)]), [false; 5], "two callers, however often");
        assert_eq!(told(&[(1, 0), (2, 0), (3, 0), (1, 500)]), [false, false, true, true], "it stays so");
    }

    #[test]
    fn any_success_resets_the_count() {
        let forbidden = ForbiddenCallers::default();
        let now = Instant::now();
        assert!(!forbidden.record(KeyId([1; 16]), now) && !forbidden.record(KeyId([2; 16]), now));
        forbidden.clear();
        assert!(
            !forbidden.record(KeyId([3; 16]), now)
                && !forbidden.record(KeyId([1; 16]), now)
                && forbidden.record(KeyId([2; 16]), now)
        );
        forbidden.clear();
        assert!(!forbidden.is_key_at_fault());
    }
}
