//! Content capture: records the requests and responses of selected keys and teams.
//!
//! A request only copies its bytes into a bounded queue. A background job converts, compresses, encrypts and stores
//! them.

mod cleanup;
mod document;
mod policies;
mod queue;
mod recording;
mod scrub;
mod storage;
mod writer;

pub use document::{Document, UnreadableContent};
pub use policies::Policies;
pub use queue::CaptureCounts;
pub use recording::{Attempt, Recording};
pub use storage::Storage;

use crate::upstream::{Bucket, BucketConfigError, Client};
use base::clock::HOUR_US;
use cleanup::Cleanup;
use dialects::endpoints::RequestEncoding;
use gateway_config::Config;
use jobs::{Job, Schedule};
use prometheus::Registry;
use queue::{Format, Queue};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;
use store::capture::{CaptureIndex, first_request_at};
use store::identity::{Caller, Identity};
use store::usage::{Journal, RequestId};
use writer::Writer;

/// The interval at which each node reloads the policies and deletes expired and erased content.
pub const REFRESH_INTERVAL: Duration = Duration::from_secs(5);

/// The interval at which each node stores its queued recordings.
const WRITE_INTERVAL: Duration = Duration::from_millis(500);

/// An error that prevents content capture from being set up.
#[derive(Debug, thiserror::Error)]
pub enum CaptureSetupError {
    #[error(transparent)]
    Bucket(#[from] BucketConfigError),
    #[error(transparent)]
    Metric(#[from] prometheus::Error),
}

/// The content capture of one node.
pub struct Capture {
    pub config: gateway_config::Capture,
    pub policies: Arc<Policies>,
    pub storage: Arc<Storage>,
    queue: Arc<Queue>,
    cleanup: Cleanup,
}

impl Capture {
    pub(crate) fn new(
        config: &Config,
        (node, folder): (u64, PathBuf),
        identity: &Identity,
        client: &Client,
        registry: &Registry,
    ) -> Result<Self, CaptureSetupError> {
        let bucket = Bucket::from_config(config.capture.bucket(), &config.cloud_variables, client)?;
        let storage = Arc::new(Storage::new(folder, bucket));
        Ok(Self {
            config: config.capture.clone(),
            policies: Arc::new(Policies::new(identity.clone())),
            queue: Arc::new(Queue::new(config.capture.max_memory_mb << 20, registry)?),
            cleanup: Cleanup {
                node,
                index: CaptureIndex::new(identity.clone()),
                storage: storage.clone(),
                retention_us: config.capture.retention_hours * HOUR_US,
                used_bytes: Arc::new(AtomicU64::new(0)),
            },
            storage,
        })
    }

    /// Loads the policies, and starts the jobs that reload them and that store and delete content. Content is not
    /// written to the disk of `journal` while less than `low_disk_percent` of it is free.
    pub async fn start(&self, identity: &Identity, journal: Journal, low_disk_percent: u64) {
        // If the database is down, the job loads the policies later.
        let _ = self.policies.reload().await;
        let jobs = identity.jobs();
        let job = Job::new("capture-policies").needs_database();
        jobs.schedule(job, Schedule::every(REFRESH_INTERVAL), self.policies.clone(), |policies| {
            Box::pin(async move { Ok(policies.reload().await?) })
        });
        let job = Job::new("capture-cleanup").leader_only().needs_database();
        jobs.schedule(job, Schedule::every(REFRESH_INTERVAL), self.cleanup.clone(), |cleanup| {
            Box::pin(cleanup.delete_abandoned())
        });
        let writer = Writer {
            identity: identity.clone(),
            queue: self.queue.clone(),
            cleanup: self.cleanup.clone(),
            bytes_max: self.config.max_total_mb << 20,
            journal,
            low_disk_percent,
            next_cleanup: tokio::time::Instant::now(),
            next_count: tokio::time::Instant::now(),
        };
        let schedule = Schedule::every(WRITE_INTERVAL).with_final_run();
        jobs.schedule(Job::new("capture-storage").uses_database(), schedule, writer, |writer| Box::pin(writer.run()));
    }

    /// Records what is about to be sent upstream, if a policy selects the request or an earlier attempt was recorded.
    /// Returns whether the request is being recorded.
    #[inline]
    pub fn record_attempt<'a>(
        &self,
        recording: &mut Option<Box<Recording>>,
        attempt: impl FnOnce() -> Attempt<'a>,
    ) -> bool {
        (self.policies.has_any() | recording.is_some()) && self.record_if_selected(recording, &attempt())
    }

    fn record_if_selected(&self, recording: &mut Option<Box<Recording>>, attempt: &Attempt<'_>) -> bool {
        // The events of a realtime session bypass the pipeline, and a marketplace buyer is not one of our users.
        let is_supported = attempt.outline.kind.is_none_or(|kind| kind.encoding != RequestEncoding::Socket)
            && attempt.caller.pass.is_none();
        if recording.is_none() && is_supported && self.policies.selects(attempt.caller, attempt.request) {
            *recording = Some(Box::new(Recording::new(self.queue.clone())));
        }
        if let Some(recording) = recording {
            recording.set_request(attempt);
        }
        recording.is_some()
    }

    /// Starts recording an MCP tool call with `arguments`, if a policy selects the call.
    pub(crate) fn record_tool_call(
        &self,
        request: RequestId,
        caller: &Caller,
        name: &Arc<str>,
        arguments: &[u8],
    ) -> Option<Box<Recording>> {
        self.selects_tool_call(request, caller).then(|| {
            let mut recording = Box::new(Recording::new(self.queue.clone()));
            recording.start_exchange((request, caller, name), Format::ToolCall, arguments);
            recording
        })
    }

    /// Returns whether a policy selects the tool call for capture.
    pub(crate) fn selects_tool_call(&self, request: RequestId, caller: &Caller) -> bool {
        self.policies.has_any() && self.policies.selects(caller, request)
    }

    /// Returns the lowest ID of a request whose content has not expired.
    pub fn first_retained(&self) -> RequestId {
        first_request_at(self.cleanup.expired_before_us())
    }

    /// Returns how many requests this node has stored and lost since it started, and the space that it uses.
    pub fn counts(&self) -> CaptureCounts {
        self.queue.counts(self.cleanup.used())
    }
}
