//! Reports each finished request exactly once: to in-process observers, and to the request log.

mod echoes;
mod errors;
mod flood;
mod provider_error;
mod tracker;

pub use errors::{error_outcome, log_error};
pub(crate) use flood::{EntryWindow, is_within_limits};
pub use provider_error::ProviderError;
pub(crate) use tracker::Recipients;
pub use tracker::{AttemptReport, AttemptSummary, RequestTracker};

use crate::observability::metrics::Metrics;
use crate::observability::traces::RequestTrace;
use dialects::Route;
use http::HeaderMap;
use http::header::USER_AGENT;
use std::sync::Arc;
use store::identity::Caller;
use store::usage::request_log::{LogRecord, ReachedLimit, ShortText, UNKNOWN_ENDPOINT};

/// The fields of a request's log entry that no other part of its context contains.
#[derive(Debug, Default)]
pub struct LogFields {
    /// Whether the request was selected for content capture.
    pub is_captured: bool,
    pub is_stream: bool,
    pub is_batch: bool,
    /// Whether the request has been reported although its entry point may still convert an error into a response.
    pub is_reported: bool,
    /// The configured model that the client requested, if the request has moved to another model.
    pub requested_pool: Option<Arc<str>>,
    /// The limit that last rejected or delayed the request.
    pub limit: Option<Box<ReachedLimit>>,
    /// The boot clock time at which the request's current wait for admission started, in microseconds.
    pub queued_since_us: Option<u64>,
    pub(crate) endpoint: &'static str,
    pub(crate) client: ShortText,
    pub(crate) tracker: Option<Arc<RequestTracker>>,
}

impl LogFields {
    /// Creates the fields of a request with `headers`. The client program is the `User-Agent` header up to its first
    /// comment, which describes the client's machine.
    pub fn from_headers(headers: &HeaderMap) -> Self {
        let agent = headers.get(USER_AGENT).map_or(&[][..], |agent| agent.as_bytes());
        let products = &agent[..memchr::memchr(b'(', agent).unwrap_or(agent.len())];
        Self { client: ShortText::new(products.trim_ascii()), ..Self::default() }
    }

    /// Marks the request as a model request. `route` is `None` if it is not known.
    pub fn set_route(&mut self, route: Option<&Route>) {
        self.endpoint = match route {
            None => UNKNOWN_ENDPOINT,
            Some(Route { kind: Some(kind), .. }) => kind.name,
            Some(route) if route.wire.is_embedding() => "embeddings",
            Some(_) => "chat",
        };
    }

    /// Marks the request as a request to an MCP endpoint.
    pub fn set_mcp_route(&mut self) {
        self.endpoint = store::tool_limits::MCP_ENDPOINT;
    }

    /// Returns whether the request has started an attempt.
    pub fn has_attempts(&self) -> bool {
        self.tracker.is_some()
    }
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
    pub(crate) fn observe(&self, request: &FinishedRequest<'_>) {
        self.metrics.models.record_request(request.record);
        if let Some(trace) = request.trace {
            trace.record_result(request.record);
        }
    }
}
