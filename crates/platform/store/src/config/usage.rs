//! `[usage]`: how what was used is written down, and for how long it is kept.

use serde::{Deserialize, Serialize};

/// `[usage]`: the journal of what was used.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Usage {
    /// The longest time between writing a record and syncing it to disk.
    pub sync_interval_ms: u64,
    /// How many days usage rows are kept in the database; 0: for ever.
    pub retention_days: u64,
    /// How many days sums of them are kept, by which reports are made; 0: for ever.
    pub sums_retention_days: u64,
    /// How much of the journal is kept though it is shipped, for a database that comes back older.
    pub journal_keep_mb: u64,
    /// How many days it is kept what was decided of each request; 0: it is not written down.
    pub decisions_days: u64,
    /// What that may take in the database; beyond it the oldest go.
    pub decisions_max_mb: u64,
}

impl Default for Usage {
    fn default() -> Self {
        Self {
            sync_interval_ms: 25,
            retention_days: 0,
            sums_retention_days: 0,
            journal_keep_mb: 128,
            decisions_days: 14,
            decisions_max_mb: 10_240,
        }
    }
}
