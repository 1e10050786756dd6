//! The file that marks a data directory as a demo, and that stores the demo's progress across restarts.

use crate::error::DemoError;
use base::atomic_file::{AtomicFile, Durability};
use jobs::blocking;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::Path;

const FILE: &str = "demo.json";
/// The file's content before the creation of the sample data starts. A start that fails this early can be repeated.
const RESERVED: &str = "\"reserved\"";
/// The file's content while the sample data is being created.
const INCOMPLETE: &str = "\"incomplete\"";

/// The secrets of the sample API keys, by key name.
pub(crate) type Secrets = BTreeMap<String, String>;

/// The contents of a directory, as far as they concern the demo.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DirectoryKind {
    /// The directory is empty or does not exist.
    Empty,
    /// The directory contains complete sample data, or is reserved for it.
    Demo,
    /// The process exited while it was creating the sample data.
    IncompleteDemo,
    /// The directory contains other data.
    Other,
}

/// Determines what `dir` contains, without changing it.
pub fn inspect_directory(dir: &Path) -> Result<DirectoryKind, DemoError> {
    if let Ok(text) = std::fs::read_to_string(dir.join(FILE)) {
        return Ok(match text.as_str() {
            INCOMPLETE => DirectoryKind::IncompleteDemo,
            _ if parse(&text).is_ok() => DirectoryKind::Demo,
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
pub fn mark_directory(dir: &Path) -> Result<(), DemoError> {
    write(dir, RESERVED)
}

/// Records that the creation of the sample data has started. [`State::save`] records that it is complete.
pub(crate) async fn mark_incomplete(dir: &Path) -> Result<(), DemoError> {
    let dir = dir.to_owned();
    blocking::run(move || write(&dir, INCOMPLETE)).await
}

fn write(dir: &Path, text: &str) -> Result<(), DemoError> {
    let path = dir.join(FILE);
    let written = AtomicFile::new(&path, Durability::SyncFile).mode(0o600).write(text);
    written.map_err(|error| DemoError::File(path, error))
}

fn parse(text: &str) -> std::io::Result<Option<State>> {
    Ok(if text == RESERVED { None } else { Some(serde_json::from_str(text)?) })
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
        let state = tokio::fs::read_to_string(&path).await.and_then(|text| parse(&text));
        state.map_err(|error| DemoError::File(path, error))
    }

    pub(crate) async fn save(&self, dir: &Path) -> Result<(), DemoError> {
        let text = serde_json::json!(self).to_string();
        let dir = dir.to_owned();
        blocking::run(move || write(&dir, &text)).await
    }
}
