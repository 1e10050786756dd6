//! What a test build breaks on purpose, to show that a test or a checker notices. Compiled only with the cargo feature
//! `sabotage`, which nothing that is shipped has. Clocks that go wrong are in `faults/clocks.rs`.

pub(crate) mod clocks;

use std::sync::OnceLock;

/// Whether this is broken in this process: what the environment variable `GATEWAYD_SABOTAGE` names.
pub fn are_on(name: &str) -> bool {
    static NAMED: OnceLock<String> = OnceLock::new();
    NAMED.get_or_init(|| std::env::var("GATEWAYD_SABOTAGE").unwrap_or_default()) == name
}
