//! Describes an upstream call as an attempt in its request's log entry.

use super::target_health::{self, ClassifiedFailure};
use super::{Call, CallEnding, InterruptSource, span};
use bytes::Bytes;
use dialects::chat::{Failure, Usage};
use dialects::tokens::INLINE_BYTES_MAX;
use engine::error::Error;
use engine::observability::request_log::{AttemptReport, ProviderError, RequestTracker, error_outcome, log_error};
use engine::routing::Target;
use engine::upstream::send_gate::GateStatus;
use std::sync::Arc;
use store::usage::Intent;
use store::usage::request_log::{AttemptDetails, AttemptHead, LogError, LogRecord, Outcome, ShortText};

/// The data that a call collects for the request log.
#[derive(Debug)]
pub(crate) struct AttemptLog {
    pub(super) tracker: Arc<RequestTracker>,
    is_fallback: bool,
    /// Whether a success of this call completes the request.
    completes_request: bool,
    /// The boot clock time of the first streamed output, in microseconds.
    first_output_us: Option<u64>,
    /// The first error of the call, and the outcome that it implies.
    failure: Option<(Outcome, Box<LogError>)>,
}

impl AttemptLog {
    pub(crate) fn new(tracker: Arc<RequestTracker>, is_fallback: bool) -> Self {
        Self { tracker, is_fallback, completes_request: true, first_output_us: None, failure: None }
    }
}

/// The facts about a call that has ended.
pub(super) struct EndedCall<'a> {
    pub(super) intent: &'a Intent,
    pub(super) target: &'a Target,
    pub(super) ending: &'a CallEnding,
    /// The usage that was charged.
    pub(super) usage: &'a Usage,
    pub(super) gate_status: GateStatus,
    /// The provider's HTTP status, or 0 if none was received.
    pub(super) http_status: u16,
    pub(super) details: AttemptDetails,
}

impl Call {
    /// Records that the call has streamed output, which determines the time to first token.
    pub(crate) fn mark_output(&mut self) {
        if let Some(log) = &mut self.terms.log {
            log.first_output_us.get_or_insert_with(base::clock::boot_us);
        }
    }

    /// Records that the request can still fail after this call has succeeded.
    pub(crate) fn keep_request_open(&mut self) {
        self.terms.log.iter_mut().for_each(|log| log.completes_request = false);
    }

    /// Records that the call fails with the gateway's own `error`, unless it already has an error.
    pub(crate) fn set_error(&mut self, error: &Error) {
        self.set_failure(error_outcome(error), || Some(log_error(error)));
    }

    /// Ends a call for which the provider returned `failure`. `request` is the request body, which the stored message
    /// must not repeat.
    pub(crate) async fn end_with_failure(mut self, ending: CallEnding, failure: &Failure, request: &Bytes) {
        if request.len() <= INLINE_BYTES_MAX {
            self.set_provider_error(failure, Some(request));
            return self.end(ending);
        }
        let target = self.gate.lock().target.clone();
        let tracker = self.terms.log.as_ref().map(|log| log.tracker.clone());
        let unfiltered = self.provider_error(failure);
        let short = self.store_provider_error(failure, None);
        // The call must not stay open during the comparison, because a disconnect would then be charged.
        self.end(ending);
        let Some((unfiltered, short)) = unfiltered.zip(short) else { return };
        let error = unfiltered.sanitize_large(request).await;
        target_health::count_unknown(&target, failure, error.as_ref().unwrap_or(&short));
        if let Some((tracker, error)) = tracker.zip(error) {
            tracker.replace_last_error(error);
        }
    }

    /// Records an error that the provider sent. `request` is the request body, if it is small and still available.
    pub(crate) fn set_provider_error(&mut self, failure: &Failure, request: Option<&Bytes>) {
        if let Some(error) = self.store_provider_error(failure, request) {
            target_health::count_unknown(&self.gate.lock().target, failure, &error);
        }
    }

    /// Keeps a provider's error for the request log and the target's health, and returns its stored form.
    fn store_provider_error(&mut self, failure: &Failure, request: Option<&Bytes>) -> Option<Box<LogError>> {
        self.progress.has_failed |= !failure.is_finish_reason;
        let mut error = self.provider_error(failure)?.sanitize(request.map(|body| &body[..]));
        if failure.is_finish_reason {
            // The gateway wrote this message.
            error.code = ShortText::new(failure.code.as_deref().unwrap_or_default());
            error.message = failure.message.as_str().into();
        }
        let description = (!failure.is_unclassified).then(|| target_health::describe(failure, &error));
        self.failure.get_or_insert_with(|| Box::new(ClassifiedFailure { class: failure.class, description }));
        self.set_failure(Outcome::UpstreamError, || Some(error.clone()));
        Some(error)
    }

    fn provider_error(&self, failure: &Failure) -> Option<ProviderError> {
        let target = self.gate.lock().target.clone();
        Some(ProviderError::new(failure, &target, &self.open.as_ref()?.intent().model))
    }

    fn set_failure(&mut self, outcome: Outcome, error: impl FnOnce() -> Option<Box<LogError>>) {
        if let Some(log) = self.terms.log.as_mut().filter(|log| log.failure.is_none() && self.abandoned_by.is_none()) {
            log.failure = error().map(|error| (outcome, error));
        }
    }

    /// Returns the outcome of a call that ends as `ending`, and records any error that is known only now.
    pub(super) fn outcome(&mut self, ending: &CallEnding, was_preempted: bool) -> Outcome {
        // What happened after the response was abandoned is not the request's outcome.
        let abandoned_by = self.abandoned_by.take();
        if let Some(error) = self.terms.findings.as_ref().and_then(|findings| findings.stop_reason()) {
            self.set_error(&error);
        }
        if was_preempted {
            self.set_error(&Error::Preempted);
        }
        let failure = self.terms.log.as_ref().and_then(|log| log.failure.as_ref());
        failure.map_or(
            match ending {
                _ if abandoned_by == Some(InterruptSource::Client) => Outcome::Canceled,
                CallEnding::Completed { http_status: 200..=299, .. } => Outcome::Success,
                CallEnding::Interrupted { by: InterruptSource::Client, .. }
                | CallEnding::Unknown { by: InterruptSource::Client } => Outcome::Canceled,
                _ => Outcome::UpstreamError,
            },
            |(outcome, _)| *outcome,
        )
    }

    /// Adds the call to its request's entry, and ends its trace span. Returns the entry if the request is now complete.
    pub(super) fn report_attempt(&mut self, ended: EndedCall<'_>, outcome: Outcome) -> Option<LogRecord> {
        let EndedCall { intent, target, ending, usage, gate_status, http_status, details } = ended;
        let terms = &mut *self.terms;
        let log = terms.log.as_mut()?;
        let turn = terms.turn.take().filter(|_| (200..300).contains(&http_status));
        if let Some(turn) = turn.and_then(|turn| turn.close(intent, usage, &terms.price, terms.cache_write_percent)) {
            log.tracker.set_turn(turn);
        }
        let is_withdrawn = matches!(gate_status, GateStatus::Expired | GateStatus::CircuitOpen);
        let head = AttemptHead {
            number: intent.call.attempt,
            model: intent.model.clone(),
            target: intent.target.clone(),
            outcome: if is_withdrawn { Outcome::Rejected } else { outcome },
            status: http_status,
            error: log.failure.take().map(|(_, error)| error),
            was_sent: gate_status == GateStatus::Passed,
            is_fallback: log.is_fallback,
        };
        let first_output_us = log.first_output_us;
        // A response that a finish reason ended early is delivered too.
        let is_early_end = self.has_complete_response && head.outcome == Outcome::UpstreamError;
        let completes_request = log.completes_request && (head.outcome == Outcome::Success || is_early_end);
        let report = AttemptReport { head, details, started_us: self.started_us, first_output_us, completes_request };
        log.tracker.end_attempt(report, |attempt| {
            if let Some(trace) = terms.trace.take() {
                span::end_call_span(trace, intent, target, (ending, usage), terms.streamed, attempt);
            }
        })
    }
}
