//! Finds and locks the file of a SQLite database.

use super::error::DatabaseError;
use std::fs::File;
use std::path::Path;

/// Waits for an exclusive lock on the file `PATH-migrating` next to the SQLite database, so that only one process
/// migrates at a time. Dropping the returned file releases the lock.
pub(super) async fn acquire_lock_file(path: &Path) -> std::io::Result<File> {
    let mut name = path.as_os_str().to_owned();
    name.push("-migrating");
    let locked = jobs::blocking::try_run(move || {
        let file = File::create(name)?;
        file.lock()?;
        Ok(file)
    });
    locked.await.map_err(std::io::Error::other)?
}

pub(super) fn sqlite_path(url: &str) -> Result<&str, DatabaseError> {
    let path = url.strip_prefix("sqlite:").map(|path| path.strip_prefix("//").unwrap_or(path));
    match path {
        Some(path) if !path.is_empty() && !path.contains('?') => Ok(path),
        _ => Err(DatabaseError::Url(scheme_only(url))),
    }
}

/// Returns a URL with everything after the scheme replaced by `..`, so that an error message cannot reveal a password.
pub(super) fn scheme_only(url: &str) -> String {
    url.split_once(':').map_or_else(|| "..".to_owned(), |(scheme, _)| format!("{scheme}:.."))
}
