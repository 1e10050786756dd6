//! What a test build of this crate breaks on purpose, beside what `base::faults` says. Compiled only into the tests of this crate and
//! with the cargo feature `sabotage`, which nothing that is shipped has.

#[cfg(feature = "sabotage")]
use base::faults::are_on;
#[cfg(feature = "sabotage")]
use ledger::rules::Rules;

/// The environment variable that names what is broken.
pub(crate) const SABOTAGE: &str = "GATEWAYD_SABOTAGE";

/// Acknowledge without `sync_data`.
pub(crate) const SKIP_SYNC: &str = "skip-sync";

/// Whether a commit is acknowledged before it is safe.
pub(crate) fn is_sync_skipped() -> bool {
    static IS_SKIPPED: std::sync::OnceLock<bool> = std::sync::OnceLock::new();
    *IS_SKIPPED.get_or_init(|| std::env::var(SABOTAGE).is_ok_and(|named| named == SKIP_SYNC))
}

/// The rules of leases, without the one that is switched off: `rule-a` to `rule-g`, `rule-k`, `rule-u`; `clock-from-zero` is rule (s).
#[cfg(feature = "sabotage")]
pub(crate) fn rules() -> Rules {
    if are_on("clock-from-zero") {
        return Rules::without('s');
    }
    let off = ["rule-a", "rule-b", "rule-c", "rule-d", "rule-e", "rule-f", "rule-g", "rule-k", "rule-u"]
        .into_iter()
        .find(|name| are_on(name));
    off.and_then(|name| name.chars().last()).map_or(Rules::ALL, Rules::without)
}
