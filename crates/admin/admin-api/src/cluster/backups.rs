//! The endpoints for the status of scheduled backups, and for the key of a backup file.

use super::members::TAG;
use crate::{Access, Endpoint, NoBody, NoQuery};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `GET /cluster/backups`
pub const STATUS: Endpoint<NoQuery, NoBody, BackupStatus> =
    Endpoint::new("get", "/cluster/backups", TAG, "get_backup_status", "Get the status of scheduled backups")
        .description("While the database is unavailable, the node returns the status that it last read.");

/// `GET /cluster/backup/key`
pub const GET_KEY: Endpoint<BackupKeyQuery, NoBody, BackupKey> =
    Endpoint::new("get", "/cluster/backup/key", TAG, "get_backup_key", "Get the key of a backup file")
        .access(Access::RootAdmin)
        .description(
            "The CLI uses this key to verify a backup. The key is derived from the node's current secret, so it does \
             not decrypt a backup from before a rotation.",
        );

/// The backup file whose key is requested.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BackupKeyQuery {
    /// The salt in the file's header, as 32 hexadecimal digits (required).
    #[serde(default)]
    pub salt: String,
}

/// The key of one backup file.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct BackupKey {
    /// The key, in hexadecimal.
    pub key: String,
}

impl std::fmt::Debug for BackupKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("BackupKey").finish_non_exhaustive()
    }
}

/// Backups are not scheduled.
pub const DISABLED: &str = "disabled";
/// The node has not been able to read the status from the database.
pub const UNKNOWN: &str = "unknown";
/// The first backup has not completed yet.
pub const PENDING: &str = "pending";
/// The last attempt succeeded, and no backup is overdue.
pub const CURRENT: &str = "current";
/// The last attempt failed, but the grace period has not ended.
pub const FAILING: &str = "failing";
/// A backup is overdue.
pub const MISSED: &str = "missed";

/// The schedule and the results of scheduled backups.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct BackupStatus {
    /// `disabled`, `pending` (the first backup has not completed), `current`, `failing` (the last attempt failed),
    /// `missed` (a backup is overdue), or `unknown` (the node cannot read the status from the database).
    pub state: String,
    /// The folder or the bucket URL, or `null` if backups are not scheduled.
    pub destination: Option<String>,
    /// The number of hours between backups.
    pub every_hours: u64,
    /// The number of backups that are kept. 0 means all.
    pub keep: u64,
    /// A description of the secret that is required to restore a new backup, whether scheduled or downloaded.
    pub required_key: String,
    /// The time of the last successful backup, or `null` if there is none.
    pub last_success_at: Option<String>,
    /// The scheduled time of the next backup. It is in the past while a backup is running or overdue.
    pub next_at: Option<String>,
    /// The reason that the last attempt failed, or `null` if it succeeded.
    pub last_error: Option<String>,
    /// The backups that are kept, newest first. If `keep` is 0, only the newest 100 are listed.
    pub backups: Vec<ScheduledBackup>,
}

/// A complete scheduled backup.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ScheduledBackup {
    /// The name of the file or object at the destination.
    pub name: String,
    /// The time at which the backup started.
    pub created_at: String,
    /// The ID of the node that wrote the backup.
    pub node: u64,
    /// The size in bytes.
    pub bytes: u64,
}
