//! Creates a backup. The schedule and the download route both use this code, and a backup that cannot be complete fails.

use crate::cluster::database_check;
use crate::error::AdminError;
use crate::limits::capacity::Capacity;
use crate::shared_settings::SharedSettings;
use engine::App;
use gateway_config::{Config, Secret, SecretError, encryption};
use jobs::blocking;
use std::fs::File;
use std::io::{self, Seek};
use std::sync::Arc;
use std::time::Duration;
use store::backup_files::{self, BACKUP_ROWS_FILE, FileKey, FileKeys, KeyKind, Salt, StreamWriter};
use store::db::{DumpError, RowSnapshot};
use store::error::StoreError;

/// The maximum time to wait for this node's latest usage records to reach the database.
const SHIPPING_TIMEOUT: Duration = Duration::from_secs(30);

/// The reason that a backup was not created.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ArchiveError {
    #[error("{1}. Check `{0}`")]
    Secret(&'static str, SecretError),
    #[error("cannot read the settings or write a temporary file: {0}. Check the node's data directory")]
    Disk(#[from] io::Error),
    #[error("cannot read the users and API keys: {0}. Check the database")]
    Database(#[from] sqlx::Error),
    #[error("cannot look up the users and API keys: {0}. Check the database")]
    Lookup(#[from] StoreError),
    #[error("the latest usage records have not reached the database. Run `gateway doctor`")]
    UsageDelayed,
    #[error(
        "{0}, so a backup would be incomplete. Check `identity.database_url`. If the database was lost, restore a \
         database dump, or run `gateway cluster restore FILE --only-database` with the last backup"
    )]
    TenantsMissing(String),
    #[error("cannot read the cluster state: {0}")]
    ClusterState(#[from] AdminError),
}

impl From<DumpError> for ArchiveError {
    fn from(error: DumpError) -> Self {
        match error {
            DumpError::Database(cause) => cause.into(),
            DumpError::Write(cause) => cause.into(),
        }
    }
}

impl From<ArchiveError> for AdminError {
    fn from(error: ArchiveError) -> Self {
        tracing::warn!(cause = %error, "failed to create a backup");
        let problem = format!("No backup was created: {error}.");
        match error {
            ArchiveError::ClusterState(cause) => cause,
            ArchiveError::Database(_) | ArchiveError::Lookup(_) => Self::Unavailable("the database".to_owned()),
            ArchiveError::UsageDelayed => Self::Busy { problem, retry_after_s: SHIPPING_TIMEOUT.as_secs() },
            ArchiveError::TenantsMissing(_) => Self::Conflict { field: "database".to_owned(), problem },
            ArchiveError::Secret(..) | ArchiveError::Disk(_) => Self::Internal,
        }
    }
}

/// A complete, encrypted backup in a temporary file that has no name.
pub(crate) struct Archive {
    /// The file, positioned at its start.
    pub(crate) file: File,
    pub(crate) bytes: u64,
}

/// The sources and the secrets of this node's backups.
pub(crate) struct Archiver {
    app: Arc<App>,
    capacity: Arc<Capacity>,
    settings: SharedSettings,
    passphrase: Secret,
    admin_key: Secret,
    /// Whether the encryption key is outside the data directory, where it can outlive the node.
    has_configured_key: bool,
    /// Held while a backup is created, because each one occupies a database connection for a long time.
    running: tokio::sync::Mutex<()>,
}

impl Archiver {
    pub(super) fn new(config: &Config, app: Arc<App>, capacity: Arc<Capacity>, settings: SharedSettings) -> Self {
        let passphrase = config.backups.passphrase.clone();
        let admin_key = config.identity.admin_key.clone();
        let development_key = Secret::new(format!("file:{}", app.data_dir.join("seal-key").display()));
        let has_configured_key = encryption::has_configured_key() && config.seal.key != development_key;
        Self {
            app,
            capacity,
            settings,
            passphrase,
            admin_key,
            has_configured_key,
            running: tokio::sync::Mutex::default(),
        }
    }

    /// Returns the kind of secret that a new backup needs.
    pub(super) fn key_kind(&self) -> KeyKind {
        if !self.passphrase.is_empty() {
            KeyKind::Passphrase
        } else if self.has_configured_key {
            KeyKind::Configured
        } else if self.can_stream() {
            KeyKind::Generated
        } else {
            KeyKind::AdminKey
        }
    }

    /// Returns whether the upgrade is finalized. Until then, the previous release must be able to restore a backup.
    fn can_stream(&self) -> bool {
        self.capacity.leader().with_state(ledger::state::State::is_finalized)
    }

    /// Returns this node's current secret of `kind`.
    async fn secret(&self, kind: KeyKind) -> Result<String, ArchiveError> {
        let (setting, secret) = match (kind, encryption::keys().into_iter().next()) {
            (KeyKind::Passphrase, _) => ("backups.passphrase", &self.passphrase),
            (KeyKind::Configured | KeyKind::Generated, Some(key)) => return Ok(key),
            _ => ("identity.admin_key", &self.admin_key),
        };
        secret.fetch().await.map_err(|cause| ArchiveError::Secret(setting, cause))
    }

    /// Returns the key of the backup file that has `salt`, provided that its secret is still this node's secret.
    pub(crate) async fn file_key(&self, salt: Salt) -> Result<FileKey, ArchiveError> {
        let secret = self.secret(salt.kind()).await?;
        Ok(blocking::run(move || salt.derive(&secret)).await)
    }

    /// Creates a backup. It is written to the disk first, so that a slow receiver does not keep a transaction open, and
    /// a failure is known before the first byte is sent.
    pub(crate) async fn create(&self) -> Result<Archive, ArchiveError> {
        self.capacity.require_ledger_state()?;
        let _running = self.running.lock().await;
        let can_stream = self.can_stream();
        let keys = self.new_keys().await?;
        let data_dir = self.app.data_dir.clone();
        let file = blocking::run(move || tempfile::tempfile_in(data_dir)).await?;
        // The database can be restored or lost at any time, so it is checked both before and after it is read.
        self.require_tenants().await?;
        let (rows, mut state) = self.take_snapshots().await?;
        let identity = &self.app.identity;
        let mut file = if can_stream {
            let writer = blocking::run(move || StreamWriter::new(file, &keys)).await?;
            let writer = identity.run_while_up(async { Ok(rows.write_all(writer).await) }).await??;
            blocking::run(move || writer.finish(&state.encode())).await?
        } else {
            let rows = identity.run_while_up(async { Ok(rows.write_settings(Vec::new()).await) }).await??;
            state.files.insert(BACKUP_ROWS_FILE.to_owned(), rows);
            blocking::run(move || backup_files::write_message(&file, &keys, &state.encode()).map(|()| file)).await?
        };
        self.require_tenants().await?;
        blocking::run(move || {
            let bytes = file.stream_position()?;
            file.rewind()?;
            Ok(Archive { file, bytes })
        })
        .await
    }

    async fn new_keys(&self) -> Result<FileKeys, ArchiveError> {
        let kind = self.key_kind();
        let secret = self.secret(kind).await?;
        let admin_key = if kind == KeyKind::Generated { Some(self.secret(KeyKind::AdminKey).await?) } else { None };
        Ok(blocking::run(move || FileKeys::derive(kind, &secret, admin_key.as_deref())).await)
    }

    /// Takes snapshots of the database and the ledger at almost the same instant, so that their usage agrees.
    async fn take_snapshots(&self) -> Result<(RowSnapshot, raft::Backup), ArchiveError> {
        let identity = &self.app.identity;
        let mut files = self.settings.read_backup_files().await?;
        // The rows contain secrets that are encrypted with these keys.
        files.insert(store::keyring::FILE.to_owned(), store::keyring::export());
        if !identity.database().is_postgres() {
            let shipped = tokio::time::timeout(SHIPPING_TIMEOUT, self.app.journal.wait_until_shipped());
            shipped.await.map_err(|_| ArchiveError::UsageDelayed)?;
        }
        // The database comes first. Changes made in between are then delivered to the ledger again.
        let rows = identity.run_while_up(identity.database().snapshot_rows()).await?;
        let state = self.capacity.leader().group().backup().await;
        Ok((rows, state.map_err(|error| AdminError::Unavailable(error.to_string()))?.with_files(files)))
    }

    /// Fails if the database lacks the keys, users and teams that the cluster tracks. Deleted ones count as present.
    async fn require_tenants(&self) -> Result<(), ArchiveError> {
        let mut problems = database_check::check_missing_tenants(&self.app, &self.capacity.quotas()).await?;
        problems.pop().map_or(Ok(()), |problem| Err(ArchiveError::TenantsMissing(problem)))
    }
}
