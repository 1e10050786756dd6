//! Reads the same clocks as the gateway.
//!
//! Boot clock timestamps can be compared across processes on one machine. The wall clock is for the timestamps that the
//! gateway writes into headers.

use std::time::Duration;

/// Returns the number of microseconds since the machine booted.
///
/// Outside Linux, this function uses the monotonic clock, as the gateway does.
pub fn boot_us() -> u64 {
    #[cfg(target_os = "linux")]
    let id = rustix::time::ClockId::Boottime;
    #[cfg(not(target_os = "linux"))]
    let id = rustix::time::ClockId::Monotonic;
    read_us(id)
}

/// Returns the wall clock time in microseconds since the Unix epoch.
///
/// Like the gateway, this function reads the clock through the C library, so a preloaded fake date applies to both.
pub fn wall_us() -> u64 {
    u64::try_from(std::time::UNIX_EPOCH.elapsed().unwrap_or_default().as_micros()).unwrap_or(u64::MAX)
}

/// Returns the time elapsed since a timestamp from [`boot_us`].
pub fn elapsed_since(earlier_us: u64) -> Duration {
    Duration::from_micros(boot_us().saturating_sub(earlier_us))
}

fn read_us(id: rustix::time::ClockId) -> u64 {
    let at = rustix::time::clock_gettime(id);
    u64::try_from(at.tv_sec).unwrap_or(0) * 1_000_000 + u64::try_from(at.tv_nsec).unwrap_or(0) / 1_000
}
