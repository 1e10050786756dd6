//! Applies edits to the model limits in this node's configuration file, including edits made while the node was
//! stopped.
//!
//! The node records the limits that it last read. A limit counts as edited only if it differs from that record, so
//! restarting with an unchanged file changes nothing, even if the file differs from the ledger or from other nodes'
//! files.

use super::{LimitSettings, LimitWriter, compute_patch, declared_settings};
use crate::error::AdminError;
use base::atomic_file::{AtomicFile, Durability};
use engine::App;
use jobs::{Job, Schedule};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;

const FILE: &str = "file-limits.json";

/// The maximum time that a node's startup or a configuration reload waits for edited limits to be written to the
/// cluster. After that, the write is retried in the background.
const WAIT_MAX: Duration = Duration::from_secs(2);
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// The limits that this node's configuration file declared when the file was last applied, by pool name.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct AppliedLimits {
    pools: BTreeMap<String, LimitSettings>,
    /// The last applied limits of the models and targets that have since been removed from the file. Their limits stay
    /// in effect in the cluster, because other nodes may still serve them.
    removed: BTreeMap<String, LimitSettings>,
}

/// Detects edits to the model limits in this node's configuration file, and writes the edited limits to the replicated
/// cluster state.
pub(crate) struct FileLimits {
    app: Arc<App>,
    writer: LimitWriter,
    path: PathBuf,
    /// The limits from the configuration file as they were last applied. They are compared with the file to detect
    /// edits. The value is `None` at a node's first start, when the file only supplies limits for models that the
    /// cluster does not have yet.
    record: Mutex<Option<AppliedLimits>>,
}

impl std::fmt::Debug for FileLimits {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("FileLimits").finish_non_exhaustive()
    }
}

impl FileLimits {
    pub(crate) fn open(app: Arc<App>, writer: LimitWriter, data_dir: &Path) -> Arc<Self> {
        let path = data_dir.join(FILE);
        let record = read(&path).inspect_err(|error| {
            if error.kind() != io::ErrorKind::NotFound {
                tracing::warn!(%error, "cannot read {FILE}, so limits that were edited while this node was stopped are not applied");
            }
        });
        Arc::new(Self { app, writer, path, record: Mutex::new(record.ok()) })
    }

    /// Writes the limits that were edited in the configuration file to the replicated cluster state. If the cluster is
    /// unavailable, returns after `WAIT_MAX` and keeps retrying in the background.
    pub(crate) async fn apply_with_retry(self: &Arc<Self>) {
        let schedule = Schedule::until_success(RETRY_AFTER);
        let task = self.app.jobs().schedule(Job::new("config-limits"), schedule, self.clone(), |limits| {
            Box::pin(async move {
                let applied = limits.apply().await;
                Ok(applied.map_err(|error| {
                    format!("the edited limits in the configuration file are not in effect yet: {error}")
                })?)
            })
        });
        let _ = tokio::time::timeout(WAIT_MAX, task).await;
    }

    async fn apply(&self) -> Result<(), AdminError> {
        let mut record = self.record.lock().await;
        let pools = declared_settings(&self.app.pools.served_config().file);
        let mut removed = BTreeMap::new();
        if let Some(before) = &*record {
            if before.pools == pools {
                return Ok(());
            }
            let patches = self.edited_limits(before, &pools);
            self.writer.write(&patches).await?;
            removed = before.removed.clone();
            removed.extend(before.pools.clone());
            removed.retain(|pool, _| !pools.contains_key(pool));
        }
        let next = AppliedLimits { pools, removed };
        *record = Some(next.clone());
        let path = self.path.clone();
        if let Ok(Err(error)) = jobs::blocking::try_run(move || write(&path, &next)).await {
            tracing::error!(%error, "cannot write {FILE}, so the next start may apply the file's edited limits again");
        }
        Ok(())
    }

    fn edited_limits(
        &self,
        before: &AppliedLimits,
        pools: &BTreeMap<String, LimitSettings>,
    ) -> BTreeMap<String, LimitSettings> {
        let none = LimitSettings::new();
        let pool_patch = |(pool, after): (&String, &LimitSettings)| {
            // A pool that is new to the file gets all the limits that it declares.
            let is_new = !before.pools.contains_key(pool);
            let old = before.pools.get(pool).or_else(|| before.removed.get(pool)).unwrap_or(&none);
            let current = self.writer.current_limits(pool).unwrap_or_default();
            let patch = compute_patch(old, after, |key| is_new && after.contains_key(key), &current);
            (!patch.is_empty()).then(|| (pool.clone(), patch))
        };
        pools.iter().filter_map(pool_patch).collect()
    }
}

fn read(path: &Path) -> io::Result<AppliedLimits> {
    Ok(serde_json::from_slice(&std::fs::read(path)?)?)
}

fn write(path: &Path, record: &AppliedLimits) -> io::Result<()> {
    AtomicFile::new(path, Durability::SyncFile).write(serde_json::to_vec(record)?)
}
