//! Decrypts and verifies a backup file of any release, and reports what it lacks.

use crate::Context;
use crate::failure::Failure;
use admin_api::cluster::backups::{self, BackupKeyQuery};
use raft::Backup;
use serde::Serialize;
use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::time::Duration;
use store::backup_files::{BACKUP_ROWS_FILE, Content, FileKey, Salt, row_lines};

/// The time to allow for a node to read its secret and derive a key, which is deliberately slow.
const KEY_TIMEOUT: Duration = Duration::from_secs(60);

/// The lines of a backup's database rows.
pub(super) type RowLines<'a> = Box<dyn Iterator<Item = io::Result<Vec<u8>>> + Send + 'a>;

/// A backup file that has not been decrypted yet.
pub(super) struct LockedBackup {
    file: File,
    /// The path to show in messages.
    path: PathBuf,
    /// The salt, or `None` if the file is not encrypted.
    pub(super) salt: Option<Salt>,
}

impl LockedBackup {
    pub(super) fn new(file: io::Result<File>, path: &Path) -> Result<Self, Failure> {
        let file = file.map_err(|error| read_failure(path, &error))?;
        let salt = Content::salt(&file).map_err(|error| read_failure(path, &error))?;
        Ok(Self { file, path: path.to_owned(), salt })
    }

    /// Decrypts the file with the first of `secrets` that fits.
    pub(super) fn open(self, secrets: &[String]) -> Result<BackupFile, Failure> {
        let salt = self.salt;
        self.open_with_keys(secrets.iter().filter_map(|secret| Some(salt?.derive(secret))))
    }

    /// Decrypts the file with a key from the running gateway, so that a workstation does not need the cluster's secrets.
    pub(super) async fn open_through_gateway(self, context: &Context) -> Result<BackupFile, Failure> {
        let Some(salt) = self.salt else { return self.open(&[]) };
        let request = backups::GET_KEY.with_query(&BackupKeyQuery { salt: super::backup::hex(&salt.0) });
        match context.client.with_min_timeout(KEY_TIMEOUT).call(request).await {
            Ok(response) => self.open_with_keys(FileKey::from_hex(&response.key).into_iter()),
            Err(failure) => {
                let reason = format!("The gateway did not provide the key either: {failure}");
                Err(Failure::rejected(format!("{} {reason}", self.missing_key_message(salt))))
            }
        }
    }

    fn open_with_keys(self, keys: impl Iterator<Item = FileKey>) -> Result<BackupFile, Failure> {
        for key in [None].into_iter().chain(keys.map(Some)) {
            let content = Content::read(&self.file, key.as_ref()).map_err(|error| read_failure(&self.path, &error))?;
            if let Some(content) = content {
                let (state, rows) = read_to_end(content).map_err(|error| read_failure(&self.path, &error))?;
                return Ok(BackupFile { state, rows, locked: self, key });
            }
        }
        Err(Failure::rejected(self.salt.map(|salt| self.missing_key_message(salt)).unwrap_or_default()))
    }

    fn missing_key_message(&self, salt: Salt) -> String {
        format!(
            "Could not decrypt the backup \"{}\". It needs {}. Pass a file that contains this secret to \
             --passphrase-file.",
            self.path.display(),
            required_key(salt)
        )
    }
}

fn read_failure(path: &Path, cause: &dyn std::fmt::Display) -> Failure {
    Failure::file("read the backup", path, cause)
}

/// Returns the name of the secret that a file with `salt` needs.
pub(super) fn required_key(salt: Salt) -> String {
    let id = salt.key_id().map(|id| format!(" (key ID {id})")).unwrap_or_default();
    format!("{}{id}", salt.kind().description())
}

/// The database rows that a backup contains.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Rows {
    None,
    /// Users, API keys, prices and other settings.
    Settings,
    /// The settings, usage records and the audit log.
    SettingsAndHistory,
}

/// Reads all of `content`, so that a corrupt file is rejected before anything is restored.
fn read_to_end(content: Content) -> io::Result<(Backup, Rows)> {
    let decode = |bytes: &[u8]| Backup::decode(bytes).map_err(io::Error::other);
    match content {
        Content::State(bytes) => {
            let state = decode(&bytes)?;
            let rows = if state.files.contains_key(BACKUP_ROWS_FILE) { Rows::Settings } else { Rows::None };
            Ok((state, rows))
        }
        Content::Stream(mut stream) => {
            let mut rows = Rows::Settings;
            for line in row_lines(&mut stream) {
                if store::db::starts_history(&line?) {
                    rows = Rows::SettingsAndHistory;
                }
            }
            let mut bytes = Vec::new();
            stream.read_to_end(&mut bytes)?;
            Ok((decode(&bytes)?, rows))
        }
    }
}

/// A backup file that has been decrypted and verified.
pub(super) struct BackupFile {
    /// The cluster state and the settings files.
    pub(super) state: Backup,
    pub(super) rows: Rows,
    locked: LockedBackup,
    key: Option<FileKey>,
}

impl BackupFile {
    pub(super) fn salt(&self) -> Option<Salt> {
        self.locked.salt
    }

    /// Reads the file again from its start.
    pub(super) fn content(&self) -> Result<Content, Failure> {
        let LockedBackup { file, path, .. } = &self.locked;
        let content = Content::read(file, self.key.as_ref()).map_err(|error| read_failure(path, &error))?;
        content.ok_or_else(|| read_failure(path, &"the file changed while it was read"))
    }

    /// Returns the database rows, or `None` if the backup has none.
    pub(super) fn row_lines(&self) -> Result<Option<RowLines<'_>>, Failure> {
        if let Some(rows) = self.state.files.get(BACKUP_ROWS_FILE) {
            return Ok(Some(Box::new(row_lines(rows.as_slice()))));
        }
        Ok(match self.content()? {
            Content::Stream(stream) => Some(Box::new(row_lines(stream))),
            Content::State(_) => None,
        })
    }

    pub(super) fn coverage(&self) -> Coverage {
        let is_partial = self.rows == Rows::None;
        let parts = [
            (is_partial, "users, teams, API keys, prices, alerts and MCP servers"),
            (is_partial && self.state.files.is_empty(), "added models, provider API keys and guardrails"),
            (self.rows != Rows::SettingsAndHistory, "usage records and the audit log"),
        ];
        Coverage { is_partial, missing: parts.into_iter().filter_map(|(is, part)| is.then_some(part)).collect() }
    }
}

/// The data that a backup does not contain.
#[derive(Debug, Serialize)]
pub(super) struct Coverage {
    /// Whether the backup is insufficient to rebuild the gateway. Only releases up to 0.3.0 created such backups.
    pub(super) is_partial: bool,
    missing: Vec<&'static str>,
}

impl Coverage {
    /// Returns a paragraph that lists the missing data, with a leading empty line, or nothing if no data is missing.
    pub(super) fn text(&self) -> String {
        match self.missing.as_slice() {
            [] => String::new(),
            _ if self.is_partial => format!(
                "\n\nThe backup is partial, and cannot rebuild the gateway alone. It does not include:\n- {}",
                self.missing.join("\n- ")
            ),
            _ => {
                "\n\nThe backup does not include usage records or the audit log. They need a database dump.".to_owned()
            }
        }
    }
}
