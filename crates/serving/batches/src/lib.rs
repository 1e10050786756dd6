//! Batches and their files (decisions 0047 and 0048).
//!
//! A client's file is kept in `pieces`, read by `input`, and becomes a batch in `create`. Each node has a `worker` for it, which takes some lines
//! from the database and sends each through the pipeline (`line`), or by it to a provider's batch `service`. The `tender` sees to what is
//! done once: the estimate, the `forecast`, and the files of `results`.

mod anthropic;
mod asked;
mod content;
mod create;
mod files;
mod forecast;
mod input;
mod line;
mod openai;
mod pieces;
mod results;
mod routes;
mod sent;
mod service;
mod shared;
mod supervisor;
mod sweep;
mod tender;
mod work;
mod worker;

use axum::Router;
use engine::App;
use raft::group::Participant;
use shared::Shared;
use std::path::Path;
use std::sync::Arc;
use store::config::Config;
use tokio_util::sync::CancellationToken;

/// The batches of a node. Clones share them.
#[derive(Clone, Debug)]
pub struct Batches(Arc<Shared>);

impl Batches {
    /// Keeps files below the node's data directory, and answers other nodes about them.
    ///
    /// # Errors
    /// When the bucket of the configuration cannot be used.
    pub fn new(config: &Config, app: Arc<App>, group: Participant, data_dir: &Path) -> Result<Self, String> {
        Ok(Self(Arc::new(Shared::new(config, app, group, data_dir)?)))
    }

    /// The routes of clients.
    pub fn router(&self) -> Router {
        routes::router(self.0.clone())
    }

    /// Starts the batch jobs. After `stop`, the returned task completes when the running lines have finished and the others are released.
    pub fn start(&self, stop: CancellationToken) -> tokio::task::JoinHandle<()> {
        sweep::start(&self.0);
        supervisor::start(&self.0, stop)
    }
}
