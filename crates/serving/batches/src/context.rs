//! The state that all batches on a node share.

use crate::chunk_store::ChunkStore;
use base::clock::DAY_US;
use engine::App;
use engine::error::Error;
use engine::upstream::{Bucket, BucketConfigError};
use gateway_config::Config;
use raft::group::Participant;
use std::fmt;
use std::path::Path;
use std::sync::Arc;
use store::batches::{BatchStore, Id};
use tokio::sync::Notify;

/// The maximum time in microseconds that a client can allow for a batch to finish (its completion window). A batch's
/// limits are tracked as a session, so the window must not be longer than the time for which an idle session is kept.
pub(crate) const WINDOW_US_MAX: u64 = 7 * DAY_US;

pub(crate) struct BatchContext {
    pub(crate) app: Arc<App>,
    pub(crate) config: gateway_config::Batches,
    pub(crate) store: BatchStore,
    pub(crate) chunks: Arc<ChunkStore>,
    pub(crate) node: u64,
    /// A number that distinguishes this process from other runs of the same node.
    pub(crate) process: u64,
    /// Wakes up the cleanup job when a file may have expired and need to be deleted.
    pub(crate) sweep: Notify,
}

impl fmt::Debug for BatchContext {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Shared").field("node", &self.node).finish_non_exhaustive()
    }
}

impl BatchContext {
    pub(crate) fn new(
        config: &Config,
        app: Arc<App>,
        group: Participant,
        data_dir: &Path,
    ) -> Result<Self, BucketConfigError> {
        let node = group.identity().node_id;
        let bucket = Bucket::from_config(config.batches.bucket(), &config.cloud_variables, &app.client)?;
        let chunk_store = Arc::new(ChunkStore::new(data_dir.join("files"), group, bucket));
        // The value is set only once, at startup, so this cannot fail.
        let _ = app.batch_peer.set(chunk_store.clone());
        let store = BatchStore::new(app.identity.clone());
        let process = unique_number(app.request_ids.next().0);
        Ok(Self {
            app,
            config: config.batches.clone(),
            store,
            chunks: chunk_store,
            node,
            process,
            sweep: Notify::new(),
        })
    }

    /// Generates a unique number that identifies a new batch worker.
    pub(crate) fn new_worker_number(&self) -> u64 {
        unique_number(self.app.request_ids.next().0)
    }

    /// Returns the maximum time for which files and finished batches are kept, in microseconds.
    pub(crate) fn retention_us(&self) -> u64 {
        self.config.retention_days * DAY_US
    }
}

/// Derives a unique number from the last 8 bytes of an ID, which hold process-specific bytes and a counter. The top bit
/// is cleared so that the number fits a signed SQL integer.
fn unique_number(id: Id) -> u64 {
    u64::from_be_bytes(std::array::from_fn(|at| id[8 + at])) & (u64::MAX >> 1)
}

/// Returns the time that a majority of the nodes agree on, in microseconds since the Unix epoch.
pub(crate) fn now() -> u64 {
    base::clock::cluster_wall_us()
}

/// Logs a database error, and converts it to the error that clients receive.
#[expect(clippy::needless_pass_by_value, reason = "passed to map_err")]
pub(crate) fn database_error(cause: sqlx::Error) -> Error {
    tracing::warn!(%cause, "files and batches are unavailable");
    Error::BatchesUnavailable { reason: "the database is not responding" }
}

/// Runs CPU-intensive work on the blocking pool, off the threads that serve requests.
pub(crate) async fn run_blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, Error> {
    jobs::blocking::try_run(work).await.map_err(|_| Error::Internal)
}
