//! Which rules of the firewall are in force. The nodes have the rules themselves: the log holds none of their words.

use serde::{Deserialize, Serialize};

/// A set of the firewall's rules.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FirewallRules {
    /// Grows by one with each change; 0: there never were any.
    pub number: u64,
    /// SHA-256 of the document that holds them.
    pub hash: [u8; 32],
    /// Whether any of them redacts or refuses.
    pub acts: bool,
}
