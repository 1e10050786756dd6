//! The `[usage]` section, which controls how usage is recorded and how long it is kept.

use serde::{Deserialize, Serialize};

/// The `[usage]` section, which configures how usage records are written and how long they are kept.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Usage {
    /// The maximum time between writing a usage record to the local journal and syncing it to disk, in milliseconds.
    pub sync_interval_ms: u64,
    /// The number of days for which usage records are kept in the database. 0 keeps them permanently.
    pub retention_days: u64,
    /// The number of days for which the aggregated usage totals, from which reports are built, are kept. 0 keeps them
    /// permanently.
    pub sums_retention_days: u64,
    /// The amount of the local usage journal, in megabytes, that is kept after it has been written to the database.
    /// These records are needed if the database is restored to an older state.
    pub journal_keep_mb: u64,
    /// The number of days for which each request's decision record, which explains how the gateway handled the request,
    /// is kept. 0 disables decision records.
    pub decisions_days: u64,
    /// The maximum total size of the decision records in the database, in MiB. Beyond this size, the oldest records are
    /// deleted.
    pub decisions_max_mb: u64,
    /// The maximum total size of the statistics in the database, in MiB. Beyond this size, they are kept for a shorter
    /// time.
    pub stats_max_mb: u64,
    /// `gateway doctor` warns when less than this percentage of the disk that contains the usage journal is free. 0
    /// disables the warning.
    pub low_disk_percent: u64,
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
            stats_max_mb: 4_096,
            low_disk_percent: 5,
        }
    }
}
