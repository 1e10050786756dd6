//! Reads the system clocks. No other module reads a clock.
//!
//! Leases and ledger time use the boot clock, which keeps running while the machine is suspended and cannot be set. The
//! wall clock is used only for values that users read: log lines, usage records and quota periods. If a time that a
//! user specified affects a decision, such as the expiration of a key, it is compared with the wall clock of a majority
//! of the cluster.

use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

/// One second, in the microseconds that the clocks return.
pub const SECOND_US: u64 = 1_000_000;
/// One minute in microseconds.
pub const MINUTE_US: u64 = 60 * SECOND_US;
/// One hour in microseconds.
pub const HOUR_US: u64 = 60 * MINUTE_US;
/// One day of 24 hours in microseconds.
pub const DAY_US: u64 = 24 * HOUR_US;

/// The microseconds to add to this machine's boot clock to get the wall-clock time that a majority of the cluster
/// agrees on, or [`UNKNOWN_OFFSET`] if there is no agreed time yet.
static CLUSTER_OFFSET_US: AtomicI64 = AtomicI64::new(UNKNOWN_OFFSET);
const UNKNOWN_OFFSET: i64 = i64::MIN;

/// Returns the time on the machine's boot clock.
///
/// Units: microseconds since boot.
pub fn boot_us() -> u64 {
    let us = system_boot_us();
    #[cfg(feature = "sabotage")]
    let us = crate::faults::clocks::boot(us);
    us
}

/// Returns the wall-clock time in microseconds since the Unix epoch.
///
/// Unlike the boot clock, the wall clock is read through the C library, so that tests can run a process with a fake
/// date.
#[expect(clippy::disallowed_methods, reason = "this is where clocks are read")]
pub fn wall_us() -> u64 {
    let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap_or_default();
    let us = u64::try_from(since.as_micros()).unwrap_or(u64::MAX);
    #[cfg(feature = "sabotage")]
    let us = crate::faults::clocks::wall(us, system_boot_us());
    us
}

/// Returns the wall-clock time that a majority of the cluster last agreed on, in microseconds since the Unix epoch.
///
/// The agreed time advances with the boot clock, so setting this machine's wall clock does not change it. If there is
/// no agreed time, this function returns the local wall-clock time.
pub fn cluster_wall_us() -> u64 {
    match CLUSTER_OFFSET_US.load(Ordering::Relaxed) {
        UNKNOWN_OFFSET => wall_us(),
        offset_us => boot_us().saturating_add_signed(offset_us),
    }
}

/// Records how many microseconds the wall clock of the cluster's majority is ahead of the local wall clock, for use by
/// `cluster_wall_us`. Pass `None` to use the local wall clock.
pub fn set_cluster_offset(ahead_us: Option<i64>) {
    let offset_us =
        ahead_us.map(|ahead_us| wall_us().saturating_add_signed(ahead_us).cast_signed() - boot_us().cast_signed());
    CLUSTER_OFFSET_US.store(offset_us.unwrap_or(UNKNOWN_OFFSET), Ordering::Relaxed);
}

/// Returns the ID of the machine's current boot, which distinguishes a process restart from a reboot.
///
/// The result is empty if the system provides no boot ID.
pub fn boot_id() -> String {
    crate::os::boot_id()
}

/// Returns the time on the boot clock as a `Duration`, for measuring elapsed time.
pub fn boot() -> Duration {
    Duration::from_micros(boot_us())
}

/// Reads `CLOCK_BOOTTIME`. Source: `clock_gettime(2)`.
#[cfg(target_os = "linux")]
fn system_boot_us() -> u64 {
    micros(rustix::time::clock_gettime(rustix::time::ClockId::Boottime))
}

/// Reads `CLOCK_MONOTONIC`, which on macOS keeps running while the machine sleeps. `Instant` does not, so a lease that
/// used it would outlast its expiration. Source: Apple's `clock_gettime(3)`.
#[cfg(not(target_os = "linux"))]
fn system_boot_us() -> u64 {
    // macOS computes this clock as the wall-clock time minus the boot time, and it is known to step back by a few
    // microseconds when both are adjusted. `rustix` does not offer `CLOCK_MONOTONIC_RAW`, which has no such steps.
    static LATEST_US: std::sync::atomic::AtomicU64 = std::sync::atomic::AtomicU64::new(0);
    let us = micros(rustix::time::clock_gettime(rustix::time::ClockId::Monotonic));
    LATEST_US.fetch_max(us, Ordering::Relaxed).max(us)
}

fn micros(at: rustix::time::Timespec) -> u64 {
    u64::try_from(at.tv_sec).unwrap_or(0) * 1_000_000 + u64::try_from(at.tv_nsec).unwrap_or(0) / 1_000
}
