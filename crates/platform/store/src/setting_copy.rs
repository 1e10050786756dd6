//! A node's copy of a setting whose source is the database. Requests read the copy without waiting.
//!
//! Reloads take turns, so that an older read never replaces a newer read. A copy can also be kept in a file, so that a
//! node that starts while the database is down has the setting.

use crate::private_file::{self, ReadError};
use base::atomic_file::{AtomicFile, Durability};
use jobs::blocking;
use serde::de::DeserializeOwned;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use tokio::sync::{Mutex, OwnedMutexGuard, watch};

/// The JSON file that keeps a copy across restarts.
#[derive(Clone, Debug)]
pub enum CopyFile {
    /// A file without secrets. It is not synced, because a lost write only leaves an earlier version.
    Plain(PathBuf),
    /// A file with secrets. See [`private_file`].
    Private(PathBuf),
}

impl CopyFile {
    fn path(&self) -> &PathBuf {
        let (Self::Plain(path) | Self::Private(path)) = self;
        path
    }

    fn read<S: DeserializeOwned>(&self) -> Result<Option<S>, ReadError> {
        match self {
            Self::Private(path) => private_file::read(path),
            Self::Plain(path) => match std::fs::read(path) {
                Ok(bytes) => serde_json::from_slice(&bytes).map_err(|error| ReadError::Malformed(error.line())),
                Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
                Err(error) => Err(ReadError::Io(error)),
            },
        }
    }

    fn write(&self, json: &[u8]) -> io::Result<()> {
        match self {
            Self::Private(path) => private_file::write(path, json),
            Self::Plain(path) => {
                AtomicFile::new(path, Durability::Unsynced).temporary_path(path.with_extension("new")).write(json)
            }
        }
    }
}

/// The version of a setting that is in effect on this node. The default is an empty copy without a file.
#[derive(Debug, Default)]
pub struct SettingCopy<T> {
    current: watch::Sender<Arc<T>>,
    file: Option<CopyFile>,
    /// Whether the file is behind `current`. A reload holds this lock.
    is_unsaved: Arc<Mutex<bool>>,
}

impl<T: Default + Send + Sync + 'static> SettingCopy<T> {
    /// Returns an empty copy and the content of its `file`, for [`Self::restore`]. A file that cannot be read counts as
    /// empty, and the next reload replaces it.
    pub async fn open<S: DeserializeOwned + Default + Send + 'static>(file: CopyFile) -> (Self, S) {
        let source = file.clone();
        let stored = blocking::run(move || source.read::<S>()).await;
        if let Err(error) = &stored {
            tracing::warn!(path = %file.path().display(), %error, "ignored a cached copy of a setting");
        }
        let is_unsaved = Arc::new(Mutex::new(stored.is_err()));
        (Self { file: Some(file), is_unsaved, ..Self::default() }, stored.ok().flatten().unwrap_or_default())
    }

    /// Puts the setting that was built from the file's content into effect.
    pub fn restore(&self, setting: T) {
        self.current.send_replace(Arc::new(setting));
    }

    /// Returns the current version.
    pub fn get(&self) -> Arc<T> {
        self.current.borrow().clone()
    }

    /// Returns a receiver that is notified of each new version.
    pub fn subscribe(&self) -> watch::Receiver<Arc<T>> {
        self.current.subscribe()
    }

    /// Waits until no other reload is running. Call this before reading the database.
    pub async fn start_reload(&self) -> Reload<'_, T> {
        Reload { copy: self, is_unsaved: self.is_unsaved.clone().lock_owned().await }
    }
}

/// The exclusive right to replace a [`SettingCopy`].
#[derive(Debug)]
pub struct Reload<'a, T> {
    copy: &'a SettingCopy<T>,
    is_unsaved: OwnedMutexGuard<bool>,
}

impl<T: Default + Send + Sync + 'static> Reload<'_, T> {
    /// Puts a new version into effect.
    pub fn publish(&mut self, setting: T) {
        *self.is_unsaved = true;
        self.copy.current.send_replace(Arc::new(setting));
    }

    /// Ends the reload, and writes the current version to the copy's file if the file is behind.
    ///
    /// # Errors
    /// Returns an error that names the file. The new version stays in effect, and the next reload tries again.
    pub async fn save(self, to_json: fn(&T) -> serde_json::Result<Vec<u8>>) -> io::Result<()> {
        let Self { copy, mut is_unsaved } = self;
        let Some(file) = copy.file.clone().filter(|_| *is_unsaved) else { return Ok(()) };
        let current = copy.get();
        // The write owns the lock, so that it cannot overlap the next write even if this future is dropped.
        blocking::run(move || {
            let written = file.write(&to_json(&current)?);
            *is_unsaved = written.is_err();
            written.map_err(|error| io::Error::other(format!("failed to write {}: {error}", file.path().display())))
        })
        .await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn open(file: &CopyFile) -> (SettingCopy<u32>, u32) {
        SettingCopy::open(file.clone()).await
    }

    #[tokio::test]
    async fn a_failed_write_keeps_the_new_version_and_is_repeated_by_the_next_reload() {
        for kind in [CopyFile::Plain, CopyFile::Private] {
            let dir = tempfile::tempdir().unwrap();
            let file = kind(dir.path().join("missing/copy.json"));
            let (copy, _) = open(&file).await;
            let mut reload = copy.start_reload().await;
            reload.publish(7);
            assert!(reload.save(serde_json::to_vec).await.unwrap_err().to_string().contains("copy.json"));
            assert_eq!(*copy.get(), 7);

            std::fs::create_dir(dir.path().join("missing")).unwrap();
            copy.start_reload().await.save(serde_json::to_vec).await.unwrap();
            assert_eq!(open(&file).await.1, 7);
        }
    }

    #[tokio::test]
    async fn a_damaged_file_counts_as_empty_and_is_replaced() {
        let dir = tempfile::tempdir().unwrap();
        let file = CopyFile::Plain(dir.path().join("copy.json"));
        std::fs::write(file.path(), "{").unwrap();
        let (copy, stored) = open(&file).await;
        assert_eq!(stored, 0);
        copy.start_reload().await.save(serde_json::to_vec).await.unwrap();
        assert_eq!(std::fs::read_to_string(file.path()).unwrap(), "0");
    }

    #[tokio::test]
    async fn a_reload_waits_for_the_previous_reload() {
        let copy = SettingCopy::<u32>::default();
        let first = copy.start_reload().await;
        let mut second = Box::pin(copy.start_reload());
        assert!(futures_util::poll!(&mut second).is_pending());
        drop(first);
        second.await.publish(2);
        assert_eq!(*copy.get(), 2);
    }
}
