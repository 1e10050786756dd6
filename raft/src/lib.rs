//! Replicates the ledger. Stores the Raft log and votes in sled, runs consensus with openraft, and connects each node
//! to the leader.

mod apply;
mod backup;
pub mod config;
mod disk;
pub mod divergence;
mod fault;
pub mod group;
pub mod history;
mod identity;
pub mod incarnation;
#[cfg(any(test, feature = "sabotage"))]
mod injected_bugs;
pub mod leader;
mod ledger_time;
pub mod metrics;
mod network;
pub mod recovery;
mod replaced_clusters;
pub mod replica;
pub mod shares;
mod snapshot;
pub mod state_machine;
mod store;
#[cfg(test)]
mod tests;
mod types;
pub mod upgrade;

pub use backup::{Backup, BackupError};
pub use group::Group;
pub use identity::Identity;
pub use leader::{Leader, ProposeError};
pub use network::{
    ExchangeError, FetchError, KnownSetting, MergeError, ResponseSource, Setting, Settings, SettingsMessage, TlsFiles,
    Version, certificate_node_id,
};
pub use replaced_clusters::ReplacementStatus;
pub use replica::{Replica, Versions};
pub use state_machine::{ApplyResult, FatalError, Machine};
pub use store::MAX_PAYLOAD_BYTES;
pub use types::NodeId;

/// Returns the safety rules that the ledger enforces for leases. All rules are enabled, except in a test build with the
/// `sabotage` feature, which can disable one on purpose.
pub fn rules() -> ledger::rules::Rules {
    #[cfg(feature = "sabotage")]
    return injected_bugs::rules();
    #[cfg(not(feature = "sabotage"))]
    ledger::rules::Rules::ALL
}
