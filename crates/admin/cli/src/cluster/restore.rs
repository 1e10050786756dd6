//! `gateway cluster restore`: creates a new cluster from a backup, or tests a backup.

use super::backup::{NewClusterSummary, read_passphrase};
use super::backup_file::{BackupFile, Coverage, LockedBackup};
use super::recover::ensure_old_members_down;
use super::trial_restore;
use crate::Context;
use crate::failure::{Failure, ensure_period};
use base::format::plural;
use clap::Args;
use config_loader::FileArgs;
use gateway_config::{Config, encryption};
use raft::Backup;
use raft::recovery::{self, NewCluster, NodeLocation};
use serde::Serialize;
use std::collections::BTreeMap;
use std::fs::File;
use std::path::{Path, PathBuf};
use store::backup_files::{KeyKind, SETTING_FILES};
use store::db::{Database, RestoreError};
use store::{keyring, private_file};

#[derive(Debug, Args)]
pub(crate) struct RestoreArgs {
    /// Backup file from `gateway cluster backup`, the console or the schedule.
    file: PathBuf,
    /// File with the secret that decrypts the backup: a passphrase, an encryption key, an admin key or `keyring.json`.
    /// The secrets in the configuration are also tried. With --try and neither, the running gateway provides the key.
    #[arg(long, value_name = "PATH")]
    passphrase_file: Option<PathBuf>,
    #[command(flatten)]
    node: FileArgs,
    /// Continue even if nodes of the old cluster are still running. The two clusters will enforce limits independently,
    /// so their combined usage can be up to double your limits.
    #[arg(long)]
    beside: bool,
    /// Restore only the database, which must have no users, API keys or prices. Use this if the database was lost, or
    /// was unavailable during an earlier restore.
    #[arg(long, conflicts_with = "beside")]
    only_database: bool,
    /// Test the backup by starting a temporary node from it. Your cluster and database are not affected.
    #[arg(long = "try", conflicts_with_all = ["beside", "only_database"])]
    is_trial: bool,
}

/// The result of a restore.
#[derive(Debug, Serialize)]
struct RestoreResult {
    #[serde(flatten)]
    cluster: NewClusterSummary,
    database: DatabaseRestore,
    #[serde(flatten)]
    coverage: Coverage,
}

/// The result of restoring users, API keys and prices from a backup to the database: the row counts, or the reason why
/// nothing was restored.
#[derive(Debug, Serialize)]
pub(super) struct DatabaseRestore {
    /// The number of restored rows by table. Empty if nothing was restored.
    pub(super) rows: BTreeMap<String, u64>,
    /// The reason why the database rows were not restored, or `None` if they were restored.
    #[serde(skip_serializing_if = "Option::is_none")]
    left: Option<String>,
}

impl DatabaseRestore {
    fn text(&self) -> String {
        match &self.left {
            None => format!("Restored to the database: {}.", format_counts(&self.rows)),
            Some(reason) => ensure_period(&format!("Users, API keys and prices were not restored: {reason}")),
        }
    }
}

/// Formats the numbers of API keys, users, teams and prices in `rows`, which maps table names to row counts, e.g. "3
/// API keys, 1 user, 0 teams, 2 prices".
pub(super) fn format_counts(rows: &BTreeMap<String, u64>) -> String {
    let shown = [("api_keys", "API key"), ("users", "user"), ("teams", "team"), ("prices", "price")];
    let history = [("usage_entries", "usage record"), ("audit_events", "audit event")];
    let shown = shown.into_iter().chain(history.into_iter().filter(|(table, _)| rows.contains_key(*table)));
    shown.map(|(table, name)| plural(rows.get(table).copied().unwrap_or(0), name)).collect::<Vec<_>>().join(", ")
}

pub(super) async fn run(context: &Context, args: RestoreArgs) -> Result<(), Failure> {
    let RestoreArgs { file, passphrase_file, node, beside, only_database, is_trial } = args;
    let locked = LockedBackup::new(File::open(&file), &file)?;
    let mut secrets = file_secrets(passphrase_file.as_deref())?;
    let load = || node.load().map_err(|problems| Failure::Usage(problems.join("; ")));
    if is_trial {
        if node.config.is_some() {
            let config = load()?.config;
            secrets.extend(configured_secrets(&locked, &config.api, &config.raft.node.data_dir));
        }
        // A secret that the user provides is part of the test, so the gateway must not make up for a wrong one.
        let uses_gateway = passphrase_file.is_none() && node.config.is_none();
        let backup = if uses_gateway { locked.open_through_gateway(context).await? } else { locked.open(&secrets)? };
        return trial_restore::run(context, &backup, uses_gateway).await;
    }
    let loaded = load()?;
    encryption::install(&loaded.config.api.seal).map_err(|error| Failure::Usage(error.to_string()))?;
    let location = NodeLocation::from_config(&loaded.config.raft);
    let address = config_loader::database_address(&loaded.config.api, &location.data_dir)
        .map_err(|error| Failure::Usage(error.to_string()))?;
    secrets.extend(configured_secrets(&locked, &loaded.config.api, &location.data_dir));
    let backup = locked.open(&secrets)?;
    let coverage = backup.coverage();
    if only_database {
        restore_keyring(&location, &backup.state)?;
        let rows = restore_database(&backup, &address).await?;
        return context.output.show(&rows, |rows| format!("{}{}", rows.text(), coverage.text()));
    }
    if !beside {
        ensure_old_members_down(backup.state.members()).await?;
    }
    let cluster = NewClusterSummary::from(restore_node_data(&location, &backup.state, beside).await?);
    let database = restore_database(&backup, &address).await.unwrap_or_else(|failure| DatabaseRestore {
        rows: BTreeMap::new(),
        left: Some(format!(
            "{} To restore them later, run `gateway cluster restore FILE --only-database`.",
            ensure_period(&failure.to_string())
        )),
    });
    context.output.show(&RestoreResult { cluster, database, coverage }, |restored| {
        format!("{}{}\n\n{}", restored.database.text(), restored.coverage.text(), restored.cluster.text())
    })
}

/// Returns the secrets in the file that `--passphrase-file` specifies.
fn file_secrets(file: Option<&Path>) -> Result<Vec<String>, Failure> {
    let Some((file, text)) = file.zip(read_passphrase(file)?) else { return Ok(Vec::new()) };
    // Up to release 0.2.0, `gateway cluster backup` treated a file's byte order mark as part of the passphrase.
    let marked = format!("\u{feff}{text}");
    Ok(keyring::read_keys(file).unwrap_or_default().into_iter().chain([text, marked]).collect())
}

/// Returns the secrets of a node that can be the one that `backup` needs. A secret that cannot be read is skipped,
/// because the error for a missing key specifies what is needed.
fn configured_secrets(backup: &LockedBackup, config: &Config, data_dir: &Path) -> Vec<String> {
    let mut secrets = Vec::from_iter([&config.seal.key].into_iter().chain(&config.seal.earlier_keys));
    let mut generated = Vec::new();
    match backup.salt.map(store::backup_files::Salt::kind) {
        None => secrets.clear(),
        Some(KeyKind::Passphrase) => secrets = vec![&config.backups.passphrase],
        Some(KeyKind::Configured) => {}
        Some(KeyKind::Generated | KeyKind::AdminKey) => {
            secrets.insert(0, &config.identity.admin_key);
            generated = keyring::read_keys(&data_dir.join(keyring::FILE)).unwrap_or_default();
        }
    }
    let secrets = secrets.into_iter().filter(|secret| !secret.is_empty());
    secrets.filter_map(|secret| secret.reveal().ok()).chain(generated).collect()
}

fn restore_failure(cause: &dyn std::fmt::Display) -> Failure {
    Failure::rejected(ensure_period(&format!("Could not restore the backup: {cause}")))
}

/// Gives the node the keys with which the backup's alert and MCP secrets are encrypted.
fn restore_keyring(location: &NodeLocation, backup: &Backup) -> Result<(), Failure> {
    let Some(keys) = backup.files.get(keyring::FILE) else { return Ok(()) };
    keyring::restore(&location.data_dir, keys).map_err(|error| restore_failure(&error))
}

/// Restores the replicated cluster state and the settings files from `backup` into a node's data directory, creating a
/// new single-node cluster.
pub(super) async fn restore_node_data(
    location: &NodeLocation,
    backup: &Backup,
    allow_running_nodes: bool,
) -> Result<NewCluster, Failure> {
    let new_cluster =
        recovery::restore(location, backup, allow_running_nodes).await.map_err(|error| restore_failure(&error))?;
    restore_keyring(location, backup)?;
    for name in SETTING_FILES {
        if let Some(content) = backup.files.get(name) {
            let path = location.data_dir.join(name);
            private_file::write(&path, content)
                .map_err(|error| restore_failure(&format!("{}: {error}", path.display())))?;
        }
    }
    Ok(new_cluster)
}

/// Restores the rows in `backup` to the database at `address`. If the database already contains users, API keys or
/// prices, it is left unchanged and the result states the reason.
pub(super) async fn restore_database(backup: &BackupFile, address: &str) -> Result<DatabaseRestore, Failure> {
    let Some(rows) = backup.row_lines()? else {
        return Ok(DatabaseRestore {
            rows: BTreeMap::new(),
            left: Some("the backup does not include them. Restore a database dump instead".to_owned()),
        });
    };
    let unhealthy = |error: &dyn std::error::Error| {
        Failure::Unhealthy(ensure_period(&format!("Could not restore to the database: {error}")))
    };
    let database = Database::open(address).await.map_err(|error| unhealthy(&error))?;
    database.prepare().await.map_err(|error| unhealthy(&error))?;
    let filled = database.restore_rows(rows).await;
    database.close().await;
    match filled {
        Ok(rows) => Ok(DatabaseRestore { rows, left: None }),
        Err(restore_error @ RestoreError::HasRows(_)) => Ok(DatabaseRestore {
            rows: BTreeMap::new(),
            left: Some(format!("{restore_error}. The existing data was kept")),
        }),
        Err(restore_error @ RestoreError::Database(_)) => Err(unhealthy(&restore_error)),
        Err(restore_error) => {
            Err(Failure::rejected(ensure_period(&format!("Could not restore to the database: {restore_error}"))))
        }
    }
}
