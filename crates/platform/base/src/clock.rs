//! The only place that reads a clock.
//!
//! Leases and the ledger's time run on the boot clock, which goes on while the machine sleeps and which nobody can
//! set. The wall clock serves only what people read: log lines, usage rows, windows of quotas. Where a moment that people named
//! decides something, as the end of a key, it is held against the wall clock that a majority of the group shows.

use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

/// What the wall clock of a majority shows beyond this machine's boot clock, in microseconds; [`NOBODYS`] while none is known.
static AGREED: AtomicI64 = AtomicI64::new(NOBODYS);
const NOBODYS: i64 = i64::MIN;

/// Microseconds of the machine's boot clock.
///
/// Units: microseconds since boot. Source: `clock_gettime(2)`, `CLOCK_BOOTTIME`. On systems without it the monotonic
/// clock stands in, which is good enough for development only.
pub fn boot_us() -> u64 {
    #[cfg(target_os = "linux")]
    let id = rustix::time::ClockId::Boottime;
    #[cfg(not(target_os = "linux"))]
    let id = rustix::time::ClockId::Monotonic;
    let us = micros(rustix::time::clock_gettime(id));
    #[cfg(feature = "sabotage")]
    let us = crate::faults::clocks::boot(us);
    us
}

/// Microseconds of the wall clock since the Unix epoch.
///
/// Read through the C library, unlike the boot clock, so that tests can have a process live on another day.
#[expect(clippy::disallowed_methods, reason = "this is where clocks are read")]
pub fn wall_us() -> u64 {
    let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap_or_default();
    let us = u64::try_from(since.as_micros()).unwrap_or(u64::MAX);
    #[cfg(feature = "sabotage")]
    let us = crate::faults::clocks::wall(us, micros(rustix::time::clock_gettime(rustix::time::ClockId::Boottime)));
    us
}

/// Microseconds since the Unix epoch, as the wall clocks of a majority of the group last agreed; those of this machine's own
/// wall clock where there was no such majority.
///
/// It goes on with the boot clock, so that whoever sets this machine's wall clock does not change it.
pub fn agreed_us() -> u64 {
    match AGREED.load(Ordering::Relaxed) {
        NOBODYS => wall_us(),
        beyond_us => boot_us().saturating_add_signed(beyond_us),
    }
}

/// Takes over what a majority's wall clock is ahead of this machine's own; none: this one's own is right.
pub fn agree(ahead_us: Option<i64>) {
    let beyond_us =
        ahead_us.map(|ahead_us| wall_us().saturating_add_signed(ahead_us).cast_signed() - boot_us().cast_signed());
    AGREED.store(beyond_us.unwrap_or(NOBODYS), Ordering::Relaxed);
}

/// Names the machine's present boot, so that a restart of the process can be told from a restart of the machine.
///
/// Source: `random(4)`, `/proc/sys/kernel/random/boot_id`. Empty where the system does not say.
pub fn boot_id() -> String {
    std::fs::read_to_string("/proc/sys/kernel/random/boot_id").map(|id| id.trim().to_owned()).unwrap_or_default()
}

/// The boot clock as a duration, for differences.
pub fn boot() -> Duration {
    Duration::from_micros(boot_us())
}

fn micros(at: rustix::time::Timespec) -> u64 {
    u64::try_from(at.tv_sec).unwrap_or(0) * 1_000_000 + u64::try_from(at.tv_nsec).unwrap_or(0) / 1_000
}
