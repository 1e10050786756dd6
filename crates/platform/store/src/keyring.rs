//! Keeps a node's generated encryption keys in its data directory. All functions block on the disk.

use crate::backup_files::SETTING_FILES;
use crate::private_file;
use base::atomic_file::{AtomicFile, Durability};
use gateway_config::encryption::{self, GeneratedKeys};
use parking_lot::Mutex;
use std::io;
use std::path::Path;

/// The file with the generated keys. It is encrypted with `seal.key`, if that is set.
pub const FILE: &str = "keyring.json";

/// An empty encrypted file, which exists once the node has encrypted all data that it found in plaintext. It also
/// reveals a missing key on a node without settings files.
const CONVERTED_FILE: &str = "encrypted";

/// The private files that the node can fetch again, so that it can start without their key.
const CACHE_FILES: [&str; 3] = ["alerts.json", "mcp.json", "marketplace/found.json"];

/// Serializes the updates of the file.
static UPDATE: Mutex<()> = Mutex::new(());

/// Loads the generated keys, or generates the first key, and re-encrypts the node's private files with the current key.
/// Call [`encryption::install`] first.
///
/// # Errors
/// Returns an error that names the file. If a key is missing, no file has been changed.
pub fn open(data_dir: &Path) -> io::Result<()> {
    let stored = read(&data_dir.join(FILE))?;
    encryption::set_generated_keys(stored.clone().unwrap_or_default());
    for path in essential_files().map(|name| data_dir.join(name)) {
        private_file::read_bytes(&path).map_err(|error| with_path(&path, &error))?;
    }
    if let Some(mut stored) = stored {
        // If `seal.key` has changed, the previous key is retained for the content that it encrypted.
        stored.retired_keys.extend(encryption::previous_key(FILE, &std::fs::read(data_dir.join(FILE))?));
        write(data_dir, &stored)?;
    }
    merge(data_dir, GeneratedKeys::default())?;
    reencrypt_files(data_dir)
}

/// Adds `received` to the keys of this node. The keys are on the disk before they encrypt anything.
pub fn merge(data_dir: &Path, received: GeneratedKeys) -> io::Result<()> {
    let _update = UPDATE.lock();
    let stored = read(&data_dir.join(FILE))?.unwrap_or_default();
    let mut merged = encryption::generated_keys().union(stored.clone()).union(received);
    if merged.keys.is_empty() && !encryption::has_configured_key() {
        merged.generate();
    }
    if merged != stored {
        write(data_dir, &merged)?;
    }
    let became_mandatory = merged.is_mandatory && !stored.is_mandatory;
    encryption::set_generated_keys(merged);
    if became_mandatory { reencrypt_files(data_dir) } else { Ok(()) }
}

/// Returns all keys in plaintext, for an encrypted backup. They include the configured keys, so that whatever opens the
/// backup also opens its rows.
pub fn export() -> Vec<u8> {
    let mut keys = encryption::generated_keys();
    keys.retired_keys.extend(encryption::configured_keys());
    serde_json::to_vec(&keys).expect("the keys are plain JSON")
}

/// Adds the keys that [`export`] returned to the keys of this node.
pub fn restore(data_dir: &Path, exported: &[u8]) -> io::Result<()> {
    let mut keys = parse(exported)?;
    if encryption::has_configured_key() {
        // The current `seal.key` stays out of the data directory.
        keys.retired_keys.remove(&encryption::keys()[0]);
    }
    std::fs::create_dir_all(data_dir)?;
    merge(data_dir, keys)
}

/// Parses keys in JSON.
///
/// # Errors
/// Returns an error that, unlike the parser's error, cannot quote a key.
pub fn parse(json: &[u8]) -> io::Result<GeneratedKeys> {
    serde_json::from_slice(json).map_err(|_| io::Error::other("the encryption keys are malformed"))
}

/// Returns the keys in the file at `path`.
pub fn read_keys(path: &Path) -> io::Result<Vec<String>> {
    let stored = read(path)?.ok_or_else(|| with_path(path, &"the file does not exist"))?;
    Ok(stored.keys.into_iter().chain(stored.retired_keys).collect())
}

/// Encrypts the node's private files with the current key.
pub fn reencrypt_files(data_dir: &Path) -> io::Result<()> {
    for name in essential_files().chain(CACHE_FILES) {
        let path = data_dir.join(name);
        match private_file::reencrypt(&path) {
            Err(error) if !CACHE_FILES.contains(&name) => return Err(with_path(&path, &error)),
            Err(error) => tracing::warn!(path = %path.display(), %error, "failed to re-encrypt a cached file"),
            Ok(()) => {}
        }
    }
    Ok(())
}

/// Returns whether [`mark_converted`] has been called for this data directory.
pub fn is_converted(data_dir: &Path) -> bool {
    data_dir.join(CONVERTED_FILE).exists()
}

/// Records that the node has encrypted all data that it found in plaintext.
pub fn mark_converted(data_dir: &Path) -> io::Result<()> {
    private_file::write(&data_dir.join(CONVERTED_FILE), b"")
}

/// Returns the names of the private files without whose key the node must not start.
fn essential_files() -> impl Iterator<Item = &'static str> {
    SETTING_FILES.into_iter().chain([CONVERTED_FILE])
}

fn read(path: &Path) -> io::Result<Option<GeneratedKeys>> {
    private_file::read(path).map_err(|error| with_path(path, &error))
}

fn write(data_dir: &Path, keys: &GeneratedKeys) -> io::Result<()> {
    let path = data_dir.join(FILE);
    let json = serde_json::to_vec(keys)?;
    let content = if encryption::has_configured_key() { encryption::encrypt(FILE, &json) } else { json };
    let file = AtomicFile::new(&path, Durability::SyncFileAndDirectory).mode(0o600);
    file.write(content).map_err(|error| with_path(&path, &error))
}

fn with_path(path: &Path, error: &dyn std::fmt::Display) -> io::Error {
    io::Error::other(format!("{}: {error}", path.display()))
}
