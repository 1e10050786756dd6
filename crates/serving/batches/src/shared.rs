//! What all batches of a node have in common.

use crate::pieces::Pieces;
use engine::App;
use engine::error::Error;
use engine::upstream::Bucket;
use raft::group::Participant;
use std::fmt;
use std::path::Path;
use std::sync::Arc;
use store::batches::{BatchStore, Id};
use store::config::{self, Config};
use tokio::sync::Notify;

pub(crate) const SECOND_US: u64 = 1_000_000;
pub(crate) const HOUR_US: u64 = 3_600 * SECOND_US;
pub(crate) const DAY_US: u64 = 24 * HOUR_US;

/// The longest window of a batch: its session is kept so long without a request.
pub(crate) const WINDOW_US_MAX: u64 = 7 * DAY_US;

pub(crate) struct Shared {
    pub(crate) app: Arc<App>,
    pub(crate) config: config::Batches,
    pub(crate) store: BatchStore,
    pub(crate) pieces: Arc<Pieces>,
    pub(crate) node: u64,
    /// Tells this life of the node from others.
    pub(crate) process: u64,
    /// There may be a file to purge.
    pub(crate) sweep: Notify,
}

impl fmt::Debug for Shared {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Shared").field("node", &self.node).finish_non_exhaustive()
    }
}

impl Shared {
    pub(crate) fn new(config: &Config, app: Arc<App>, group: Participant, data_dir: &Path) -> Result<Self, String> {
        let node = group.identity().node_id;
        let pieces = Arc::new(Pieces::new(data_dir.join("files"), group, Bucket::of(config, &app.client)?));
        // It is set once, at start.
        let _ = app.batch_peer.set(pieces.clone());
        let (store, process) = (BatchStore::new(app.identity.clone()), number(app.ids.next().0));
        Ok(Self { app, config: config.batches.clone(), store, pieces, node, process, sweep: Notify::new() })
    }

    /// A number that no other worker has.
    pub(crate) fn worker_number(&self) -> u64 {
        number(self.app.ids.next().0)
    }

    /// How long files and ended batches are kept at the most.
    pub(crate) fn retention_us(&self) -> u64 {
        self.config.retention_days * DAY_US
    }
}

/// What of an id tells processes and their ids apart, as far as SQL's numbers go.
fn number(id: Id) -> u64 {
    u64::from_be_bytes(std::array::from_fn(|at| id[8 + at])) & (u64::MAX >> 1)
}

/// The time that a majority of the nodes agree on, in microseconds since 1970.
pub(crate) fn now() -> u64 {
    base::clock::agreed_us()
}

/// What a client hears when the database fails.
#[expect(clippy::needless_pass_by_value, reason = "stands in map_err")]
pub(crate) fn database_fails(cause: sqlx::Error) -> Error {
    tracing::warn!(%cause, "files and batches cannot be reached");
    Error::BatchesUnavailable { why: "the database does not answer" }
}

/// Runs what takes the processor for long beside the threads that serve.
pub(crate) async fn beside<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, Error> {
    tokio::task::spawn_blocking(work).await.map_err(|_| Error::Internal)
}
