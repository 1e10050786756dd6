//! Collects the attempts of one request, and reports the request when its last attempt or its pipeline ends.

use super::errors::log_error;
use super::{FinishedRequest, RequestLogger};
use crate::error::Error;
use crate::observability::traces::RequestTrace;
use dialects::prompt_cache::Turn;
use parking_lot::Mutex;
use std::sync::Arc;
use store::identity::Caller;
use store::usage::LogWrite;
use store::usage::request_log::{AttemptDetails, AttemptHead, LogError, LogRecord, Outcome};

/// The log entry of a request that has made an attempt. The request's context and its running attempt share it, because
/// a streaming attempt outlives the context.
#[derive(Debug)]
pub struct RequestTracker {
    recipients: Recipients,
    /// The arrival time on the boot clock, in microseconds.
    arrival_us: u64,
    state: Mutex<State>,
}

/// The destinations of a request's log entry, and the data that observers receive with it.
#[derive(Debug)]
pub(crate) struct Recipients {
    pub(crate) logger: Arc<RequestLogger>,
    pub(crate) caller: Option<Arc<Caller>>,
    pub(crate) trace: Option<Arc<RequestTrace>>,
    /// Whether the entry may be written to the journal.
    pub(crate) is_journaled: bool,
    /// Whether the entry is stored, instead of only counting toward statistics.
    pub(crate) is_stored: bool,
}

#[derive(Debug)]
struct State {
    /// The entry so far, or `None` once the request has been reported.
    record: Option<LogRecord>,
    has_open_attempt: bool,
    /// The status of the response that the open attempt is delivering to the client, once that response has started.
    response_status: Option<u16>,
}

/// An attempt that has just ended.
#[derive(Debug)]
pub struct AttemptReport {
    pub head: AttemptHead,
    /// The attempt's duration and usage. The tracker computes `start_us`.
    pub details: AttemptDetails,
    /// The boot clock time at which the attempt started, in microseconds.
    pub started_us: u64,
    /// The boot clock time of the first streamed output, in microseconds.
    pub first_output_us: Option<u64>,
    /// Whether the client receives this attempt's response as it is.
    pub completes_request: bool,
}

/// An attempt that has just ended, together with its request.
#[derive(Clone, Copy, Debug)]
pub struct AttemptSummary<'a> {
    pub head: &'a AttemptHead,
    pub details: &'a AttemptDetails,
    /// The time from the start of the attempt to its first streamed output, in microseconds.
    pub ttft_us: Option<u64>,
    /// The request's entry so far. It does not contain this attempt or the request's result yet.
    pub request: &'a LogRecord,
}

impl RequestTracker {
    pub(crate) fn new(recipients: Recipients, arrival_us: u64, record: LogRecord) -> Self {
        let state = Mutex::new(State { record: Some(record), has_open_attempt: false, response_status: None });
        Self { recipients, arrival_us, state }
    }

    /// Records that an attempt starts, and lets `update` bring the entry up to date.
    pub(crate) fn start_attempt(&self, update: impl FnOnce(&mut LogRecord)) {
        let mut state = self.state.lock();
        state.has_open_attempt = true;
        if let Some(record) = &mut state.record {
            update(record);
        }
    }

    /// Makes the open attempt responsible for reporting the request, whose response has started with `status`. Returns
    /// `false` if no attempt is open and the request still has to be reported.
    pub(crate) fn hand_over(&self, status: u16) -> bool {
        let mut state = self.state.lock();
        state.response_status = state.has_open_attempt.then_some(status);
        state.has_open_attempt || state.record.is_none()
    }

    /// Takes the entry in order to report it. Returns `None` if the request has already been reported.
    pub(crate) fn take(&self) -> Option<LogRecord> {
        self.state.lock().record.take()
    }

    /// Adds an attempt, after showing it to `inspect`. If the attempt ends the request, notifies the observers and
    /// returns the complete entry, which the caller must write with the attempt's usage record.
    ///
    /// An attempt that the gateway withdrew before sending it (`Outcome::Rejected` without `was_sent`) is ignored.
    pub fn end_attempt(&self, report: AttemptReport, inspect: impl FnOnce(AttemptSummary<'_>)) -> Option<LogRecord> {
        let AttemptReport { mut head, mut details, started_us, first_output_us, completes_request } = report;
        let mut state = self.state.lock();
        state.has_open_attempt = false;
        // On a WebSocket, a provider can still reject a request that has been handed over.
        let response_status =
            state.response_status.map(|status| if status < 400 { status.max(head.status) } else { status });
        let response_status = response_status.or(completes_request.then_some(head.status));
        let record = state.record.as_mut()?;
        if response_status.is_some_and(|status| status < 400) && head.outcome == Outcome::UpstreamError {
            head.outcome = Outcome::Interrupted;
            head.error.get_or_insert_with(|| log_error(&Error::UpstreamInterrupted));
        }
        details.start_us = started_us.saturating_sub(self.arrival_us);
        let ttft_us = first_output_us.map(|at_us| at_us.saturating_sub(started_us));
        if head.outcome == Outcome::Rejected && !head.was_sent {
            return None;
        }
        inspect(AttemptSummary { head: &head, details: &details, ttft_us, request: record });
        let Some(status) = response_status else {
            record.push_attempt(head, details);
            return None;
        };
        record.head.outcome = head.outcome;
        record.head.status = status;
        record.head.error.clone_from(&head.error);
        record.details.latency_us = details.start_us + details.duration_us;
        record.details.ttft_us = ttft_us.map(|ttft_us| details.start_us + ttft_us);
        record.push_attempt(head, details);
        let record = state.record.take()?;
        drop(state);
        let Recipients { logger, caller, trace, .. } = &self.recipients;
        logger.observe(&FinishedRequest { record: &record, caller: caller.as_deref(), trace: trace.as_deref() });
        Some(record)
    }

    /// Adds the hashes of the open attempt's prompt to the entry.
    pub fn set_turn(&self, turn: Turn) {
        if let Some(record) = &mut self.state.lock().record {
            record.turn = Some(Box::new(turn));
        }
    }

    /// Replaces the error of the attempt that ended last.
    pub fn replace_last_error(&self, error: Box<LogError>) {
        if let Some(last) = self.state.lock().record.as_mut().and_then(|record| record.head.last.as_mut()) {
            last.error = Some(error);
        }
    }

    /// Prepares the complete entry `record` for the journal. Returns `None` if it must not be written.
    pub fn journal_entry<'a>(&self, record: &'a mut LogRecord) -> Option<LogWrite<'a>> {
        self.recipients.is_journaled.then(|| LogWrite::new(record, self.recipients.is_stored))
    }
}
