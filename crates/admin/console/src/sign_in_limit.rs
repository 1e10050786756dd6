//! Limits how often a user can sign in with a key.
//!
//! Each sign-out adds a revocation to the Raft log. A sign-out must always succeed, so the log's growth is bounded by
//! limiting sign-ins instead.

use base::clock::HOUR_US;
use parking_lot::Mutex;
use std::collections::HashMap;

const SIGN_INS_PER_HOUR: u32 = 100;

/// A per-node rate limiter for console sign-ins, which counts each account's sign-ins in fixed one-hour windows.
#[derive(Debug, Default)]
pub(crate) struct SignInLimit(Mutex<Window>);

#[derive(Debug, Default)]
struct Window {
    started_us: u64,
    by_account: HashMap<String, u32>,
}

impl SignInLimit {
    /// Counts a sign-in by `account`. If the account has reached its hourly limit, returns `Err` with the number of
    /// seconds until the limit resets.
    pub(crate) fn record_sign_in(&self, account: String, now_us: u64) -> Result<(), u64> {
        let mut window = self.0.lock();
        if window.by_account.is_empty() || now_us >= window.started_us + HOUR_US {
            *window = Window { started_us: now_us, by_account: HashMap::new() };
        }
        let resets_in_s = (window.started_us + HOUR_US - now_us).div_ceil(1_000_000);
        let count = window.by_account.entry(account).or_default();
        if *count == SIGN_INS_PER_HOUR {
            return Err(resets_in_s);
        }
        *count += 1;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_account_has_its_own_limit_which_resets_after_an_hour() {
        let limit = SignInLimit::default();
        assert!((0..SIGN_INS_PER_HOUR).all(|_| limit.record_sign_in("ann".into(), 5).is_ok()));
        assert_eq!(limit.record_sign_in("ann".into(), 5 + HOUR_US / 2), Err(1_800));
        assert_eq!(limit.record_sign_in("bob".into(), 5 + HOUR_US / 2), Ok(()));
        assert_eq!(limit.record_sign_in("ann".into(), 5 + HOUR_US), Ok(()));
    }
}
