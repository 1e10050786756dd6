//! The file that marks a data directory as a demo, and that stores the demo's progress across restarts.

use crate::error::DemoError;
use base::atomic_file::{AtomicFile, Durability};
use jobs::blocking;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::Path;

/// The file is empty until the sample data is complete.
const FILE: &str = "demo.json";

/// The secrets of the sample API keys, by key name.
pub(crate) type Secrets = BTreeMap<String, String>;

/// The contents of a directory, as far as they concern the demo.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DirectoryKind {
    /// The directory is empty or does not exist.
    Empty,
    /// The directory contains complete sample data.
    Demo,
    /// The process exited while it was creating the sample data.
    IncompleteDemo,
    /// The directory contains other data.
    Other,
}

/// Determines what `dir` contains, without changing it.
///
/// # Errors
///
/// Returns an error if the directory cannot be read.
pub fn inspect_directory(dir: &Path) -> Result<DirectoryKind, DemoError> {
    if let Ok(marker) = dir.join(FILE).metadata() {
        let is_state = || std::fs::read(dir.join(FILE)).is_ok_and(|text| parse(&text).is_ok());
        return Ok(match marker.len() {
            0 => DirectoryKind::IncompleteDemo,
            _ if is_state() => DirectoryKind::Demo,
            _ => DirectoryKind::Other,
        });
    }
    match std::fs::read_dir(dir).map(|mut entries| entries.next()) {
        Ok(Some(_)) => Ok(DirectoryKind::Other),
        Err(error) if error.kind() != ErrorKind::NotFound => Err(DemoError::File(dir.to_owned(), error)),
        _ => Ok(DirectoryKind::Empty),
    }
}

/// Marks the new data directory `dir` as a demo.
///
/// # Errors
///
/// Returns an error if the directory cannot be written.
pub fn mark_directory(dir: &Path) -> Result<(), DemoError> {
    write(dir, "")
}

fn write(dir: &Path, text: &str) -> Result<(), DemoError> {
    let path = dir.join(FILE);
    let written = AtomicFile::new(&path, Durability::SyncFile).mode(0o600).write(text);
    written.map_err(|error| DemoError::File(path, error))
}

fn parse(text: &[u8]) -> std::io::Result<State> {
    Ok(serde_json::from_slice(text)?)
}

#[derive(Serialize, Deserialize)]
pub(crate) struct State {
    pub(crate) keys: Secrets,
    pub(crate) created_us: u64,
    /// The time up to which sample requests have been written or sent.
    pub(crate) filled_until_us: u64,
    /// The budget that the demo last gave to the team that is near its budget, in nano-USD.
    pub(crate) tight_budget: Option<u64>,
}

impl State {
    pub(crate) fn new(keys: Secrets, created_us: u64) -> Self {
        Self { keys, created_us, filled_until_us: 0, tight_budget: None }
    }

    /// Returns `None` if the sample data has not been created yet.
    pub(crate) async fn load(dir: &Path) -> Result<Option<Self>, DemoError> {
        let path = dir.join(FILE);
        let text = tokio::fs::read(&path).await;
        let state = text.and_then(|text| (!text.is_empty()).then(|| parse(&text)).transpose());
        state.map_err(|error| DemoError::File(path, error))
    }

    pub(crate) async fn save(&self, dir: &Path) -> Result<(), DemoError> {
        let text = serde_json::json!(self).to_string();
        let dir = dir.to_owned();
        blocking::run(move || write(&dir, &text)).await
    }
}
