//! The values that the ledger keeps about the database, so that a restore of the database cannot undo them.

use serde::{Deserialize, Serialize};

/// A reference to one event in the database's audit log. The default value refers to no event.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditRef {
    /// The event's ID. A restored database uses the IDs of lost events again.
    pub id: u64,
    /// The time of the event, in microseconds since the Unix epoch.
    pub at_us: u64,
}

/// How far the cluster has seen the database advance.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DatabaseMark {
    /// The newest audit event that the leader has seen. A database without this event has gone back in time.
    pub newest: AuditRef,
    /// The audit event that describes what the database lost when it last went back in time.
    pub last_rewind: AuditRef,
}

/// The suspension of a key, user or team.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Suspension {
    /// The newest version of the tenant that is known to be suspended.
    pub version: u64,
    /// The key store's encoding of who set the suspension, which decides who can lift it.
    pub sources: u32,
}
