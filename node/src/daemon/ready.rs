//! The `ready.json` file in the data directory, which exists while the node is serving and contains its address.

use anyhow::Context;
use base::atomic_file::{AtomicFile, Durability};
use serde::Serialize;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

/// The contents of `ready.json`, which exists while the node is serving, e.g.
/// `{"address":"127.0.0.1:8081","node_id":1,"pid":4711,"version":"0.3.0"}`.
#[derive(Debug, Serialize)]
struct ReadyInfo {
    address: SocketAddr,
    node_id: u64,
    pid: u32,
    version: &'static str,
}

/// A guard for the `ready.json` file, which signals that the node is serving. Dropping the guard removes the file.
#[derive(Debug)]
pub(super) struct ReadyFile {
    path: PathBuf,
}

impl ReadyFile {
    /// Removes any `ready.json` that a killed process left in `data_dir`, because the address in that file may be
    /// stale.
    pub(super) fn clear(data_dir: &Path) {
        // The file usually does not exist. If it cannot be removed, writing the new file reports the error.
        let _ = std::fs::remove_file(data_dir.join("ready.json"));
    }

    /// Atomically writes `ready.json` in `data_dir` to signal that the node is serving at `address`.
    pub(super) fn write(data_dir: &Path, address: SocketAddr, node_id: u64) -> anyhow::Result<Self> {
        let path = data_dir.join("ready.json");
        let content = ReadyInfo { address, node_id, pid: std::process::id(), version: env!("CARGO_PKG_VERSION") };
        AtomicFile::new(&path, Durability::Unsynced)
            .write(serde_json::to_vec(&content)?)
            .with_context(|| format!("failed to write {}", path.display()))?;
        Ok(Self { path })
    }

    /// Removes `ready.json` to signal that the node no longer accepts requests.
    pub(super) fn remove(self) {
        drop(self);
    }
}

impl Drop for ReadyFile {
    fn drop(&mut self) {
        if let Err(error) = std::fs::remove_file(&self.path) {
            tracing::warn!(path = %self.path.display(), %error, "failed to delete the readiness file");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_exists_exactly_while_the_node_serves() {
        let dir = tempfile::tempdir().unwrap();
        let ready = ReadyFile::write(dir.path(), "127.0.0.1:8081".parse().unwrap(), 3).unwrap();
        let text = std::fs::read_to_string(dir.path().join("ready.json")).unwrap();
        let expected = format!(
            r#"{{"address":"127.0.0.1:8081","node_id":3,"pid":{},"version":"{}"}}"#,
            std::process::id(),
            env!("CARGO_PKG_VERSION")
        );
        assert_eq!(text, expected);
        ready.remove();
        assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0);
    }
}
