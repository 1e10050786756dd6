//! The recordings that are waiting to be stored, the memory that they use, and the counts of stored and lost requests.

use crate::screening::ResponseRules;
use dialects::Wire;
use dialects::endpoints::EndpointKind;
use ledger::model::{KeyId, TeamId, UserId};
use parking_lot::Mutex;
use prometheus::{IntCounter, IntCounterVec, Opts, Registry};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use store::usage::RequestId;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The reason that a selected request was not stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Loss {
    MemoryFull,
    TooLarge,
    NoEncryptionKey,
    DiskFull,
    StorageError,
    DatabaseError,
    UserDeleted,
}

impl Loss {
    const ALL: [Self; 7] = [
        Self::MemoryFull,
        Self::TooLarge,
        Self::NoEncryptionKey,
        Self::DiskFull,
        Self::StorageError,
        Self::DatabaseError,
        Self::UserDeleted,
    ];

    pub(super) fn as_str(self) -> &'static str {
        match self {
            Self::MemoryFull => "memory_full",
            Self::TooLarge => "too_large",
            Self::NoEncryptionKey => "no_encryption_key",
            Self::DiskFull => "disk_full",
            Self::StorageError => "storage_error",
            Self::DatabaseError => "database_error",
            Self::UserDeleted => "user_deleted",
        }
    }
}

/// The capture statistics of one node.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct CaptureCounts {
    /// The number of requests that were stored since the node started.
    pub stored: u64,
    /// The number of requests that were lost since the node started, by reason.
    pub lost: BTreeMap<String, u64>,
    /// The space that counts toward `capture.max_total_mb`.
    pub bytes: u64,
}

/// The type of a recorded request.
#[derive(Clone, Copy)]
pub(super) enum Format {
    /// A model request, with its API format and its endpoint type if that is neither chat nor embeddings.
    Model(Wire, Option<&'static EndpointKind>),
    ToolCall,
}

/// The raw bytes and the metadata of a recorded request.
pub(super) struct Exchange {
    pub(super) request: RequestId,
    pub(super) key: KeyId,
    pub(super) user: Option<UserId>,
    pub(super) team: Option<TeamId>,
    pub(super) model: Arc<str>,
    pub(super) format: Format,
    /// The request as the last attempt sent it, after guardrails. It is empty if the request was too large.
    pub(super) request_body: Vec<u8>,
    /// The guardrail rules of each attempt, which hold the values that were redacted.
    pub(super) rules: Vec<Option<Arc<ResponseRules>>>,
    pub(super) http_status: Option<u16>,
    /// The gateway's own error message, if the request ended with one.
    pub(super) error: Option<String>,
    /// The response as the client received it, which can contain restored values.
    pub(super) response_body: Vec<u8>,
    pub(super) is_event_stream: bool,
    /// The size of the whole response, including any part that was not copied.
    pub(super) response_bytes: u64,
    pub(super) is_truncated: bool,
    /// Whether the client received the end of the response.
    pub(super) is_complete: bool,
    pub(super) memory: OwnedSemaphorePermit,
}

pub(super) struct Queue {
    waiting: Mutex<VecDeque<Exchange>>,
    memory: Arc<Semaphore>,
    stored: IntCounter,
    lost: IntCounterVec,
}

impl Queue {
    pub(super) fn new(bytes_max: u64, registry: &Registry) -> prometheus::Result<Self> {
        let help = "Requests whose captured content was stored.";
        let stored = IntCounter::new("tokligence_capture_stored_total", help)?;
        registry.register(Box::new(stored.clone()))?;
        let help = "Requests that were selected for content capture but could not be stored, by reason.";
        let lost = IntCounterVec::new(Opts::new("tokligence_capture_lost_total", help), &["reason"])?;
        registry.register(Box::new(lost.clone()))?;
        // A series must exist before its first increase, or an alert on its rate would miss that increase.
        Loss::ALL.into_iter().for_each(|loss| lost.with_label_values(&[loss.as_str()]).reset());
        let permits = usize::try_from(bytes_max).unwrap_or(usize::MAX).min(Semaphore::MAX_PERMITS);
        Ok(Self { waiting: Mutex::default(), memory: Arc::new(Semaphore::new(permits)), stored, lost })
    }

    /// Reserves memory for a recording without waiting. Returns `None` if too little is left.
    pub(super) fn reserve(&self, bytes: usize) -> Option<OwnedSemaphorePermit> {
        self.memory.clone().try_acquire_many_owned(u32::try_from(bytes).ok()?).ok()
    }

    pub(super) fn push(&self, exchange: Exchange) {
        self.waiting.lock().push_back(exchange);
    }

    pub(super) fn len(&self) -> usize {
        self.waiting.lock().len()
    }

    /// Removes and returns the oldest `count` recordings, or all of them if there are fewer.
    pub(super) fn take(&self, count: usize) -> Vec<Exchange> {
        let mut waiting = self.waiting.lock();
        let count = count.min(waiting.len());
        waiting.drain(..count).collect()
    }

    pub(super) fn count_stored(&self, requests: usize) {
        self.stored.inc_by(requests as u64);
    }

    pub(super) fn count_lost(&self, loss: Loss, requests: usize) {
        self.lost.with_label_values(&[loss.as_str()]).inc_by(requests as u64);
    }

    pub(super) fn counts(&self, bytes: u64) -> CaptureCounts {
        let lost =
            Loss::ALL.map(|loss| (loss.as_str().to_owned(), self.lost.with_label_values(&[loss.as_str()]).get()));
        CaptureCounts {
            stored: self.stored.get(),
            lost: lost.into_iter().filter(|(_, count)| *count > 0).collect(),
            bytes,
        }
    }
}
