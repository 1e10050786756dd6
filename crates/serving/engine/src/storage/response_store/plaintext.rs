//! Encrypts the response files that were written in plaintext.

use super::{ENCRYPTED_STATUS, SavedResponse, encrypt};
use base::atomic_file::{self, AtomicFile, Durability};
use std::io;
use std::path::Path;

/// Encrypts the plaintext responses in `folder`, and returns their number. This function does blocking I/O.
pub fn encrypt_plaintext(folder: &Path) -> io::Result<u64> {
    atomic_file::convert_files(folder, |path, bytes| {
        // The header of an encrypted file is also recognized while the rest is still being written.
        let header = bytes.get(4..).and_then(|rest| serde_json::Deserializer::from_slice(rest).into_iter().next());
        if header.and_then(Result::ok).is_some_and(|header: SavedResponse| header.status == ENCRYPTED_STATUS) {
            return Ok(false);
        }
        match SavedResponse::decode(&bytes).filter(|_| path.extension().is_none()) {
            Some(response) => AtomicFile::new(path, Durability::Unsynced).write(encrypt(&response, bytes)?)?,
            // A crash left this file incomplete, so it is never served.
            None => std::fs::remove_file(path)?,
        }
        Ok(true)
    })
}
