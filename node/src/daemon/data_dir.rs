//! Creates the node's data directory, locks it against other processes, and writes small private files to it.

use anyhow::{Context, bail};
use base::atomic_file::{AtomicFile, Durability};
use std::fs::{DirBuilder, File, OpenOptions, TryLockError};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The free space, in bytes, below which the data directory's disk counts as full. With less space, writes to the
/// node's on-disk logs would soon fail.
const FREE_BYTES_MIN: u64 = 1 << 20;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// A data directory that this process has locked until the value is dropped.
#[derive(Debug)]
pub(crate) struct DataDir {
    path: PathBuf,
    _lock: File,
}

impl DataDir {
    /// Creates the directory if needed, and locks it.
    ///
    /// # Errors
    ///
    /// Returns an error if the directory cannot be created or written, or another process has locked it.
    pub(crate) fn open(path: &Path) -> anyhow::Result<Self> {
        let display_path = path.display();
        DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(path)
            .with_context(|| format!("failed to create the data directory {display_path}"))?;
        let lock =
            OpenOptions::new().write(true).create(true).truncate(false).mode(0o600).open(path.join("gatewayd.lock"));
        let lock = lock.with_context(|| format!("failed to write to the data directory {display_path}"))?;
        match lock.try_lock() {
            Ok(()) => Ok(Self { path: path.to_owned(), _lock: lock }),
            Err(TryLockError::WouldBlock) => bail!("the data directory {display_path} is in use by another process"),
            Err(TryLockError::Error(error)) => {
                Err(error).with_context(|| format!("failed to lock the data directory {display_path}"))
            }
        }
    }

    /// Waits until the data directory's disk is no longer full.
    ///
    /// In the meantime, the process stays alive but not ready, and `/health` reports the cause. The process does not
    /// exit, because a restart by its supervisor would not free any space.
    pub(crate) async fn wait_for_space(&self) {
        let mut is_logged = false;
        while self.is_full() {
            if !std::mem::replace(&mut is_logged, true) {
                tracing::error!(path = %self.path.display(), "the disk is full; free up space and restart this node");
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    fn is_full(&self) -> bool {
        rustix::fs::statvfs(&self.path).is_ok_and(|disk| disk.f_bavail.saturating_mul(disk.f_frsize) < FREE_BYTES_MIN)
    }

    /// Returns a warning if this data directory is a copy of another one, because another process may still be using
    /// the original.
    ///
    /// A copy is detected by comparing the directory's inode number with the number that was saved at the previous
    /// start. Moving the directory on the same disk keeps the number, and so causes no warning.
    pub(crate) fn copy_warning(&self) -> Option<String> {
        let number = std::fs::metadata(&self.path).ok()?.ino().to_string();
        let file = self.path.join("place");
        let before = std::fs::read_to_string(&file).ok();
        if before.as_deref().map(str::trim) != Some(&number)
            && let Err(error) = write_private(&file, &format!("{number}\n"))
        {
            tracing::warn!(%error, "failed to record the location of the data directory; copies of it will not be detected");
        }
        let is_copy = before.is_some_and(|before| before.trim() != number);
        is_copy.then(|| format!("the data in {} was copied from another directory", self.path.display()))
    }

    /// Returns the path of the directory.
    pub(crate) fn path(&self) -> &Path {
        &self.path
    }
}

/// Atomically writes a file that only its owner can read.
pub(super) fn write_private(path: &Path, text: &str) -> anyhow::Result<()> {
    AtomicFile::new(path, Durability::SyncFile)
        .mode(0o600)
        .write(text)
        .with_context(|| format!("failed to write {}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    #[test]
    fn a_copied_directory_is_detected_once() {
        let dir = tempfile::tempdir().unwrap();
        let [first, copy, moved] = ["first", "copy", "moved"].map(|name| dir.path().join(name));
        let of = |path: &Path| DataDir::open(path).unwrap().copy_warning();
        assert_eq!((of(&first), of(&first)), (None, None));
        std::fs::create_dir(&copy).unwrap();
        std::fs::copy(first.join("place"), copy.join("place")).unwrap();
        assert!(of(&copy).unwrap().contains("copied"));
        assert_eq!(of(&copy), None);
        std::fs::rename(&first, &moved).unwrap();
        assert_eq!(of(&moved), None);
    }

    #[test]
    fn a_directory_is_locked_by_one_process_at_a_time() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("new/data");
        let held = DataDir::open(&path).unwrap();
        let error = DataDir::open(&path).unwrap_err();
        assert_eq!(format!("{error:#}"), format!("the data directory {} is in use by another process", path.display()));
        drop(held);
        DataDir::open(&path).unwrap();
    }

    #[test]
    fn an_uncreatable_directory_gives_one_error_message() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("file");
        std::fs::write(&path, "").unwrap();
        let error = format!("{:#}", DataDir::open(&path.join("data")).unwrap_err());
        assert!(error.starts_with("failed to create the data directory"), "{error}");
        assert!(error.ends_with("data: Not a directory (os error 20)"), "{error}");
    }

    #[test]
    fn a_private_file_is_accessible_only_to_its_owner() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("key");
        write_private(&path, "secret\n").unwrap();
        write_private(&path, "other\n").unwrap();
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "other\n");
        assert_eq!(std::fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
    }
}
