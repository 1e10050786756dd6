//! Files that only their owner can read, for data that must stay out of the log and the database.

use base::atomic_file::{AtomicFile, Durability};
use gateway_config::encryption;
use parking_lot::Mutex;
use std::io;
use std::path::Path;

/// Keeps [`reencrypt`] from replacing a newer write with the content that it read earlier.
static WRITING: Mutex<()> = Mutex::new(());

/// Returns the file name of `path`, without its directory. The name is used as the encryption context, so that the
/// content cannot be decrypted under another file name.
fn encryption_context(path: &Path) -> String {
    path.file_name().unwrap_or_default().to_string_lossy().into_owned()
}

/// Encrypts and writes a file atomically. After a crash, either the old or the new file exists in full.
pub fn write(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let _writing = WRITING.lock();
    replace(path, bytes)
}

fn replace(path: &Path, bytes: &[u8]) -> io::Result<()> {
    AtomicFile::new(path, Durability::SyncFileAndDirectory)
        .mode(0o600)
        .write(encryption::encrypt(&encryption_context(path), bytes))
}

/// Reads and decrypts a file. Returns `None` if the file does not exist.
///
/// # Errors
/// Returns an error if the file cannot be read, or is encrypted with a key that this process does not have.
pub fn read_bytes(path: &Path) -> io::Result<Option<Vec<u8>>> {
    match std::fs::read(path) {
        Ok(bytes) => encryption::decrypt(&encryption_context(path), bytes).map(Some).map_err(io::Error::other),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// Re-encrypts a file with the current key, if encryption is enabled.
pub fn reencrypt(path: &Path) -> io::Result<()> {
    let _writing = WRITING.lock();
    // A write that a crash interrupted can have left plaintext in its temporary file.
    let _ = std::fs::remove_file(path.with_extension("tmp"));
    match read_bytes(path)? {
        Some(bytes) if encryption::is_enabled() => replace(path, &bytes),
        _ => Ok(()),
    }
}

/// The reason that a JSON file could not be read.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// The file could not be read or decrypted.
    #[error(transparent)]
    Io(io::Error),
    /// The content is not valid JSON of the expected type. Contains the line number of the error.
    #[error("line {0} is malformed")]
    Malformed(usize),
}

/// Reads a JSON file. Returns `None` if the file does not exist.
pub fn read<T: serde::de::DeserializeOwned>(path: &Path) -> Result<Option<T>, ReadError> {
    let Some(bytes) = read_bytes(path).map_err(ReadError::Io)? else { return Ok(None) };
    // The parser's error message can quote the secret content, so report only the line number.
    serde_json::from_slice(&bytes).map(Some).map_err(|error| ReadError::Malformed(error.line()))
}
