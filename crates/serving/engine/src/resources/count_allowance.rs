//! Limits how much stored content each API key can have this node load for token counting.
//!
//! Token counting is not subject to a key's limits, because agents call it often. A small request can refer to large
//! files or conversations, so its size does not bound the processing time.

use crate::error::Error;
use ledger::model::KeyId;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::time::Duration;

/// The number of bytes that an API key regains per second.
const BYTES_PER_S: u64 = 1 << 20;

/// The time for which an unused allowance accumulates, in microseconds.
const BURST_US: u64 = 64_000_000;

/// The boot clock time at which each API key's allowance is full again, in microseconds.
#[derive(Debug, Default)]
pub struct CountAllowances(Mutex<HashMap<KeyId, u64>>);

impl CountAllowances {
    /// Checks that `key` can count tokens at the boot clock time `now_us`.
    ///
    /// # Errors
    /// Returns [`Error::CountRateLimited`] with a retry delay if the key has exceeded its allowance.
    pub fn check(&self, key: KeyId, now_us: u64) -> Result<(), Error> {
        let full_at_us = self.0.lock().get(&key).copied().unwrap_or(0);
        match full_at_us.saturating_sub(now_us + BURST_US) {
            0 => Ok(()),
            wait_us => Err(Error::CountRateLimited { retry_after: Duration::from_micros(wait_us) }),
        }
    }

    /// Deducts `bytes` of stored content from the allowance of `key`. The size is known only after loading, so the
    /// allowance can be overdrawn.
    pub fn charge(&self, key: KeyId, bytes: usize, now_us: u64) {
        if bytes == 0 {
            return;
        }
        let mut keys = self.0.lock();
        keys.retain(|_, full_at_us| *full_at_us > now_us);
        *keys.entry(key).or_insert(now_us) += bytes as u64 * 1_000_000 / BYTES_PER_S;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_that_counts_large_files_waits_and_other_keys_do_not() {
        let allowances = CountAllowances::default();
        let key = KeyId([1; 16]);
        for _ in 0..4 {
            assert_eq!(allowances.check(key, 0), Ok(()));
            allowances.charge(key, 20 << 20, 0);
        }
        assert_eq!(allowances.check(key, 0), Err(Error::CountRateLimited { retry_after: Duration::from_secs(16) }));
        assert_eq!(allowances.check(KeyId([2; 16]), 0), Ok(()));
        assert_eq!(allowances.check(key, 16_000_000), Ok(()));
    }
}
