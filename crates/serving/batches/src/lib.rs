//! Runs batches, and stores the files for batches and prompts.
//!
//! A client's file is stored by `chunk_store` and parsed by `input`, and `create` turns it into a batch. Each node runs
//! a `worker` for the batch, which claims lines from the database. The worker sends each line through the request
//! pipeline (`line`), which can pass it on to a provider's batch API (`provider_batch`). The `coordinator` handles the
//! work that is done once per batch: the cost estimate, the `forecast` and the `results` files.

mod anthropic;
mod api_request;
mod chunk_store;
mod content;
mod context;
mod coordinator;
mod create;
mod files;
mod forecast;
mod input;
mod line;
mod openai;
mod prompt_files;
mod provider_batch;
mod results;
mod routes;
mod sent_log;
mod supervisor;
mod sweep;
mod worker;
mod worker_state;

pub use chunk_store::encrypt_plaintext;

use axum::Router;
use context::BatchContext;
use engine::App;
use engine::upstream::BucketConfigError;
use gateway_config::Config;
use raft::group::Participant;
use std::path::Path;
use std::sync::Arc;
use tokio_util::sync::CancellationToken;

/// The batch subsystem of a node. Clones share the same state.
#[derive(Clone, Debug)]
pub struct Batches(Arc<BatchContext>);

impl Batches {
    /// Creates the subsystem, which stores files under the node's data directory and serves file requests from other
    /// nodes.
    pub fn new(config: &Config, app: Arc<App>, group: Participant, data_dir: &Path) -> Result<Self, BucketConfigError> {
        let shared = BatchContext::new(config, app, group, data_dir)?;
        prompt_files::register(&shared);
        Ok(Self(Arc::new(shared)))
    }

    /// Returns the client routes for files and batches.
    pub fn router(&self) -> Router {
        routes::router(self.0.clone())
    }

    /// Starts the background jobs that run batches and delete expired files. After `stop` is canceled, the returned
    /// task completes once the running batch requests have finished and the others have been handed back for other
    /// nodes to claim.
    pub fn start(&self, stop: CancellationToken) -> tokio::task::JoinHandle<()> {
        sweep::start(&self.0);
        supervisor::start(&self.0, stop)
    }
}
