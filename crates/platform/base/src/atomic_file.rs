//! Replaces a file atomically by writing a temporary file and renaming it, so that readers never see partial contents.
//!
//! Writes block the calling thread. The directory must exist, and callers must serialize writes to the same path.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

/// The parts of an atomic file write that are synced to disk before the write returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Durability {
    /// Syncs nothing. The file survives a process crash, but a power loss can leave it incomplete.
    Unsynced,
    /// Syncs the file. After a power loss, it has either the old or the new contents.
    SyncFile,
    /// Syncs the file and its directory. After a power loss, it has the new contents.
    SyncFileAndDirectory,
}

/// A builder that replaces a file atomically, by writing a temporary file and renaming it.
#[derive(Debug)]
#[must_use]
pub struct AtomicFile<'a> {
    path: &'a Path,
    temporary_path: PathBuf,
    mode: Option<u32>,
    durability: Durability,
}

impl<'a> AtomicFile<'a> {
    /// Prepares a write with default permissions. The temporary file is `path` with the extension `tmp`.
    pub fn new(path: &'a Path, durability: Durability) -> Self {
        Self { path, temporary_path: path.with_extension("tmp"), mode: None, durability }
    }

    /// Sets the file's permission bits, subject to the umask.
    pub fn mode(self, mode: u32) -> Self {
        Self { mode: Some(mode), ..self }
    }

    /// Sets the path of the temporary file, which must be in the same directory.
    pub fn temporary_path(self, temporary_path: PathBuf) -> Self {
        Self { temporary_path, ..self }
    }

    /// Creates or replaces the file.
    ///
    /// # Errors
    /// Returns an error if a file system operation fails. The old contents are intact unless only the directory sync
    /// failed.
    pub fn write(self, contents: impl AsRef<[u8]>) -> io::Result<()> {
        self.write_parts(&[contents.as_ref()])
    }

    /// Creates or replaces the file with the concatenation of `parts`.
    pub fn write_parts(self, parts: &[&[u8]]) -> io::Result<()> {
        self.write_with(|file| parts.iter().try_for_each(|part| file.write_all(part)))
    }

    /// Creates or replaces the file with the contents that `write` puts into the temporary file.
    pub fn write_with(self, write: impl FnOnce(&mut File) -> io::Result<()>) -> io::Result<()> {
        let mut file = self.create_temporary()?;
        write(&mut file)?;
        if self.durability != Durability::Unsynced {
            file.sync_all()?;
        }
        drop(file);
        fs::rename(&self.temporary_path, self.path)?;
        if self.durability == Durability::SyncFileAndDirectory {
            let directory = self.path.parent().filter(|parent| !parent.as_os_str().is_empty());
            File::open(directory.unwrap_or(Path::new(".")))?.sync_all()?;
        }
        Ok(())
    }

    fn create_temporary(&self) -> io::Result<File> {
        let Some(mode) = self.mode else { return File::create(&self.temporary_path) };
        // A mode applies only to a new file, so a leftover temporary file must not be reused.
        match fs::remove_file(&self.temporary_path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => OpenOptions::new().write(true).create_new(true).mode(mode).open(&self.temporary_path),
        }
    }
}

/// Calls `convert` with the path and the contents of each file in the subdirectories of `folder`, and returns how often it
/// returned `true`. Files that are empty, or that another thread deletes in the meantime, are skipped.
pub fn convert_files(folder: &Path, mut convert: impl FnMut(&Path, Vec<u8>) -> io::Result<bool>) -> io::Result<u64> {
    fn unless_gone<T: Default>(result: io::Result<T>) -> io::Result<T> {
        match result {
            Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => {
                Ok(T::default())
            }
            result => result,
        }
    }
    let list = |folder: &Path| -> io::Result<Vec<PathBuf>> {
        unless_gone(fs::read_dir(folder).and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect()))
    };
    let mut converted = 0;
    for directory in list(folder)? {
        for path in list(&directory)? {
            let contents = unless_gone(fs::read(&path))?;
            converted += u64::from(!contents.is_empty() && unless_gone(convert(&path, contents))?);
        }
    }
    Ok(converted)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    #[test]
    fn a_write_replaces_the_contents_and_leaves_no_temporary_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("state.json");
        for durability in [Durability::Unsynced, Durability::SyncFile, Durability::SyncFileAndDirectory] {
            fs::write(&path, "the old contents").unwrap();
            fs::write(path.with_extension("tmp"), "left by a crash").unwrap();
            AtomicFile::new(&path, durability).write_parts(&[b"one ", b"two"]).unwrap();
            assert_eq!(fs::read_to_string(&path).unwrap(), "one two");
            assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
        }
    }

    #[test]
    fn the_mode_applies_despite_a_leftover_temporary_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("secret");
        let leftover = File::create(path.with_extension("tmp")).unwrap();
        leftover.set_permissions(fs::Permissions::from_mode(0o644)).unwrap();
        AtomicFile::new(&path, Durability::SyncFile).mode(0o600).write("key").unwrap();
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
    }

    #[test]
    fn a_failed_write_keeps_the_old_contents() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("state");
        let blocked = dir.path().join("blocked");
        fs::write(&path, "old").unwrap();
        fs::create_dir(&blocked).unwrap();
        assert!(AtomicFile::new(&path, Durability::Unsynced).temporary_path(blocked).write("new").is_err());
        assert_eq!(fs::read_to_string(&path).unwrap(), "old");
    }
}
