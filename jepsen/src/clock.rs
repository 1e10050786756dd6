//! The harness's access to the machine's boot clock, which the gateway and the upstream also use for timestamps.

use std::time::Duration;

/// Returns the microseconds since boot. Source: `clock_gettime(2)`, `CLOCK_BOOTTIME`.
pub(crate) fn boot_us() -> u64 {
    #[cfg(target_os = "linux")]
    let id = rustix::time::ClockId::Boottime;
    #[cfg(not(target_os = "linux"))]
    let id = rustix::time::ClockId::Monotonic;
    micros(id)
}

/// Returns the wall clock time in microseconds since the Unix epoch. Response headers use this clock.
pub(crate) fn wall_us() -> u64 {
    micros(rustix::time::ClockId::Realtime)
}

/// Returns the time elapsed since a timestamp from [`boot_us`].
pub(crate) fn elapsed_since(earlier_us: u64) -> Duration {
    Duration::from_micros(boot_us().saturating_sub(earlier_us))
}

fn micros(id: rustix::time::ClockId) -> u64 {
    let at = rustix::time::clock_gettime(id);
    u64::try_from(at.tv_sec).unwrap_or(0) * 1_000_000 + u64::try_from(at.tv_nsec).unwrap_or(0) / 1_000
}
