//! Reports each finished request exactly once: to in-process observers, and to the request log (decision 0058).

use crate::metrics::Metrics;
use crate::traces::RequestTrace;
use std::sync::Arc;
use store::identity::Caller;
use store::usage::decisions::LogRecord;

/// The fields of a request's log entry that no other part of its context contains.
#[derive(Debug, Default)]
pub struct LogFields {
    /// Whether the request was selected for content capture.
    pub is_captured: bool,
}

/// A request that has just finished.
#[derive(Clone, Copy, Debug)]
pub struct FinishedRequest<'a> {
    pub record: &'a LogRecord,
    /// The caller, or `None` if the request had no valid API key.
    pub caller: Option<&'a Caller>,
    /// The request's trace, if it is traced.
    pub trace: Option<&'a RequestTrace>,
}

/// The recipient of all finished requests of a node.
#[derive(Debug)]
pub struct RequestLogger {
    metrics: Arc<Metrics>,
}

impl RequestLogger {
    pub(crate) fn new(metrics: Arc<Metrics>) -> Self {
        Self { metrics }
    }

    /// Shows a finished request to the in-process observers. It runs on the request's thread, so it must not block.
    pub fn observe(&self, request: &FinishedRequest<'_>) {
        let _ = (&self.metrics, request);
    }
}
