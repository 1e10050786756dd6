//! File operations whose order determines what survives a power loss.
//!
//! All operations use `std::fs` and therefore go through libc, where the power-loss test records them.

use base::atomic_file::{AtomicFile, Durability};
use std::fs::File;
use std::io;
use std::path::Path;

/// Atomically replaces the file at `path` with the concatenation of `parts`, so that it has either the complete old or
/// the complete new content after a crash.
///
/// # Errors
/// Returns an error if a file system operation fails. The file then still has its old content, except if the failure
/// was in the last step, which syncs the directory.
pub(crate) fn write_atomic(path: &Path, parts: &[&[u8]]) -> io::Result<()> {
    AtomicFile::new(path, Durability::SyncFileAndDirectory).write_parts(parts)
}

/// Syncs a directory to make its entries durable.
pub(crate) fn sync_dir(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

/// Returns the directory that contains `path`.
pub(crate) fn parent(path: &Path) -> &Path {
    match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        _ => Path::new("."),
    }
}
