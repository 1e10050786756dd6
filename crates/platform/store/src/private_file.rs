//! Files that only their owner may read: what they hold must not be in the log, nor in the database.

use crate::seal;
use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

/// What a file is sealed for: its name, wherever its folder is.
fn place(path: &Path) -> String {
    path.file_name().unwrap_or_default().to_string_lossy().into_owned()
}

/// Writes a file, sealed where this process has a key for that. After a crash either the old or the new one stands there, whole.
pub fn write(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let temporary = path.with_extension("tmp");
    match std::fs::remove_file(&temporary) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&temporary)?;
    file.write_all(&seal::sealed(&place(path), bytes))?;
    file.sync_all()?;
    std::fs::rename(&temporary, path)?;
    let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."));
    File::open(folder)?.sync_all()
}

/// Reads what a file holds; nothing where there is none.
///
/// # Errors
/// When it cannot be read, or is sealed with a key that this process does not have.
pub fn read_bytes(path: &Path) -> io::Result<Option<Vec<u8>>> {
    match std::fs::read(path) {
        Ok(bytes) => seal::opened(&place(path), bytes).map(Some).map_err(io::Error::other),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// Sees to it that a file is sealed with the key of now, if there is one.
///
/// # Errors
/// As [`read_bytes`], and when it cannot be written.
pub fn seal_anew(path: &Path) -> io::Result<()> {
    match read_bytes(path)? {
        Some(bytes) if seal::is_on() => write(path, &bytes),
        _ => Ok(()),
    }
}

/// Reads a file of JSON; nothing where there is none.
pub fn read<T: serde::de::DeserializeOwned>(path: &Path) -> Result<Option<T>, String> {
    let Some(bytes) = read_bytes(path).map_err(|error| error.to_string())? else { return Ok(None) };
    // What the reader says of broken JSON may repeat a part of it.
    serde_json::from_slice(&bytes).map(Some).map_err(|error| format!("line {} is broken", error.line()))
}
