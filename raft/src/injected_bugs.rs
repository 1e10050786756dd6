//! Deliberate bugs for test builds of this crate, in addition to the bugs in `base::faults`.
//!
//! This module is compiled only for this crate's tests and with the Cargo feature `sabotage`, which no shipped build
//! enables.

#[cfg(feature = "sabotage")]
use base::faults::is_enabled;
#[cfg(feature = "sabotage")]
use ledger::rules::Rules;
#[cfg(feature = "sabotage")]
use ledger::time::{BootTime, LedgerClock, Stamp};

/// The environment variable that selects which deliberate bug a test build enables.
pub(crate) const SABOTAGE: &str = "GATEWAYD_SABOTAGE";

/// The name of the deliberate bug that acknowledges Raft log writes without syncing them to disk.
pub(crate) const SKIP_SYNC: &str = "skip-sync";

/// Returns whether the deliberate `skip-sync` bug is enabled, which acknowledges writes before they are durable.
pub(crate) fn is_sync_skipped() -> bool {
    static IS_SKIPPED: std::sync::OnceLock<bool> = std::sync::OnceLock::new();
    *IS_SKIPPED.get_or_init(|| std::env::var(SABOTAGE).is_ok_and(|bug| bug == SKIP_SYNC))
}

/// Returns the lease safety rules to enforce in a test build with a deliberate bug: all rules except the one that the
/// selected bug disables. Each rule is identified by a letter. The bugs `rule-a` to `rule-g`, `rule-k` and `rule-u`
/// disable the rule with that letter, and `clock-from-zero` disables rule `s`.
#[cfg(feature = "sabotage")]
pub(crate) fn rules() -> Rules {
    if is_enabled("clock-from-zero") {
        return Rules::without('s');
    }
    let off = ["rule-a", "rule-b", "rule-c", "rule-d", "rule-e", "rule-f", "rule-g", "rule-k", "rule-u"]
        .into_iter()
        .find(|name| is_enabled(name));
    off.and_then(|name| name.chars().last()).map_or(Rules::ALL, Rules::without)
}

/// Resets a new leader's clock to zero if the deliberate `clock-from-zero` bug is enabled. Disabling rule `s` is not
/// enough, because replaying the log also advances the clock.
#[cfg(feature = "sabotage")]
pub(crate) fn reset_clock_if_enabled(clock: &mut LedgerClock, now: BootTime) {
    if is_enabled("clock-from-zero") {
        *clock = LedgerClock::new(Stamp(0), now, rules());
    }
}
