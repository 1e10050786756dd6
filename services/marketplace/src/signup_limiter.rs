//! Rate limits unauthenticated requests by IP address. The addresses are kept only in memory, and only for one minute.

use crate::api_error::{ApiError, reject};
use http::StatusCode;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::net::IpAddr;

const PER_MINUTE: u32 = 20;
/// The maximum number of client IP addresses that the rate limiter tracks per minute. Once the limit is reached,
/// requests from new addresses are rejected for the rest of that minute.
const ADDRESSES_MAX: usize = 100_000;

#[derive(Debug, Default)]
pub(crate) struct SignupLimiter(Mutex<(u64, HashMap<IpAddr, u32>)>);

impl SignupLimiter {
    pub(crate) fn admit(&self, address: IpAddr, wall_us: u64) -> Result<(), ApiError> {
        let minute = wall_us / base::clock::MINUTE_US;
        let mut counts = self.0.lock();
        if counts.0 != minute {
            *counts = (minute, HashMap::new());
        }
        let is_full = counts.1.len() >= ADDRESSES_MAX && !counts.1.contains_key(&address);
        let count = if is_full {
            PER_MINUTE + 1
        } else {
            counts.1.entry(address).and_modify(|count| *count += 1).or_insert(1).to_owned()
        };
        if count > PER_MINUTE {
            return Err(reject(
                StatusCode::TOO_MANY_REQUESTS,
                "too_many",
                format!(
                    "Too many requests from this IP address (the limit is {PER_MINUTE} per minute). Try again in a \
                     minute."
                ),
            ));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_rate_limited_for_the_rest_of_the_minute() {
        let signups = SignupLimiter::default();
        let one = IpAddr::from([10, 0, 0, 1]);
        assert!((0..PER_MINUTE).all(|_| signups.admit(one, 5).is_ok()));
        assert_eq!(signups.admit(one, 59_000_000).unwrap_err().status, 429);
        assert!(signups.admit(IpAddr::from([10, 0, 0, 2]), 5).is_ok());
        assert!(signups.admit(one, 60_000_000).is_ok());
    }
}
