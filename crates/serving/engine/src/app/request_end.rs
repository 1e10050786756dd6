//! Builds a request's log entry from its context, and reports a request that no running attempt will report.

use crate::app::App;
use crate::error::{Error, envelope};
use crate::observability::request_log::{FinishedRequest, Recipients, RequestTracker, error_outcome, log_error};
use crate::request::context::RequestContext;
use crate::request::decisions::{caller_ids, error_decision, requested_model};
use base::clock::boot_us;
use dialects::error_body::client_status;
use std::sync::Arc;
use store::usage::request_log::{
    CacheStatus, Decision, ERROR_MESSAGE_MAX, LogDetails, LogError, LogHead, LogRecord, Outcome, STATUS_CLIENT_CLOSED,
    ShortText,
};

/// Records that the request starts an attempt, and returns the tracker to which the attempt must report its end.
pub fn start_attempt(app: &App, context: &mut RequestContext) -> Arc<RequestTracker> {
    let tracker = context.log.tracker.take().unwrap_or_else(|| {
        let recipients = Recipients {
            logger: app.activity.request_log.clone(),
            caller: context.caller.clone(),
            trace: context.trace.clone(),
            is_journaled: writes_entries(app),
            is_stored: app.activity.decisions.is_enabled(),
        };
        Arc::new(RequestTracker::new(recipients, context.arrival.at_us, new_record(context)))
    });
    tracker.start_attempt(|record| update_record(record, context));
    context.log.tracker.insert(tracker).clone()
}

/// Reports a request whose pipeline has produced a response with `status`. If the response is still being relayed, its
/// attempt reports the request later.
pub fn record_response(app: &App, context: &RequestContext, status: u16) {
    if context.log.tracker.as_ref().is_some_and(|tracker| tracker.hand_over(status)) {
        return;
    }
    let Some(mut record) = take_record(context) else { return };
    record.head.status = status;
    if status >= 400 {
        // The client receives the most useful of the providers' errors, which need not be the last.
        let attempts = record.head.earlier.iter().chain(&record.head.last);
        let relayed = attempts.max_by_key(|attempt| client_status(attempt.status, context.family) == status);
        record.head.error = relayed.and_then(|attempt| attempt.error.clone());
        record.head.outcome = Outcome::UpstreamError;
        record
            .head
            .error
            .iter_mut()
            .for_each(|error| note_skipped(error, context.attempt.skipped_fallbacks.as_deref()));
    }
    report(app, context, Some(record), None, None);
}

/// Reports a request that received the stored response of an earlier request with the same idempotency key.
pub fn record_replay(app: &App, context: &RequestContext, status: u16) {
    let Some(mut record) = take_record(context) else { return };
    record.head.status = status;
    record.head.cache = CacheStatus::Replay;
    record.head.outcome = if status < 400 { Outcome::Success } else { Outcome::UpstreamError };
    report(app, context, Some(record), None, None);
}

/// Reports a request whose client disconnected before the response started. If its attempt is still being read, the
/// attempt reports the request later.
pub fn record_disconnect(app: &App, context: &RequestContext) {
    if context.log.tracker.as_ref().is_some_and(|tracker| tracker.hand_over(STATUS_CLIENT_CLOSED)) {
        return;
    }
    let Some(mut record) = take_record(context) else { return };
    record.head.status = STATUS_CLIENT_CLOSED;
    record.head.outcome = Outcome::Canceled;
    if let Some(since_us) = context.log.queued_since_us {
        record.details.queue_us += boot_us().saturating_sub(since_us);
        record.head.limit = app.admission.binding_pool_limit(context.pool.as_slice(), None).map(Box::new);
    }
    report(app, context, Some(record), None, None);
}

/// Reports a request that failed with `error`, an error that the gateway generated itself, and records its final
/// decision.
pub fn record_error(app: &App, context: &RequestContext, error: &Error) {
    let mut stored = log_error(error);
    note_skipped(&mut stored, error.skipped_model().or(context.attempt.skipped_fallbacks.as_deref()));
    let decision =
        app.activity.decisions.is_recording(boot_us()).then(|| error_decision(context, error, stored.message.clone()));
    report(app, context, failed_record(app, context, error, stored), decision, Some(error));
}

/// Reports a request like [`record_error`], but records no decision.
pub fn record_error_without_decision(app: &App, context: &RequestContext, error: &Error) {
    report(app, context, failed_record(app, context, error, log_error(error)), None, Some(error));
}

/// Adds the destinations that were skipped to the stored error. They take precedence over the end of a long message.
fn note_skipped(error: &mut LogError, skipped: Option<&str>) {
    if let Some(skipped) = skipped {
        let end = error.message.floor_char_boundary(ERROR_MESSAGE_MAX.saturating_sub(skipped.len() + ". ".len()));
        error.message = envelope::with_note(&error.message[..end], skipped).into();
    }
}

fn failed_record(app: &App, context: &RequestContext, error: &Error, stored: Box<LogError>) -> Option<LogRecord> {
    let mut record = take_record(context)?;
    let head = &mut record.head;
    head.status = client_status(envelope::status_and_reason(error).0, context.family);
    head.outcome = error_outcome(error);
    head.model = head.model.take().or_else(|| requested_model(error));
    // A denied model counts under its name, as in usage reports.
    if let (Error::ModelNotAllowed { model }, None) = (error, &head.pool) {
        head.pool = app.pools.find(model).map(|found| found.pool.label.clone());
    }
    // The request might have waited for a limit and then been rejected for another reason.
    head.limit.take_if(|_| head.outcome == Outcome::Rejected && !matches!(error, Error::Rejected(_)));
    if let Some(last) = head.last.as_mut().filter(|last| last.error.is_none() && last.outcome == Outcome::UpstreamError)
    {
        last.outcome = head.outcome;
        last.error = Some(stored.clone());
    }
    head.error = Some(stored);
    Some(record)
}

/// Returns the request's entry without its result, or `None` if the request has already been reported.
fn take_record(context: &RequestContext) -> Option<LogRecord> {
    let mut record = match &context.log.tracker {
        _ if context.log.is_reported => return None,
        Some(tracker) => tracker.take()?,
        None => new_record(context),
    };
    update_record(&mut record, context);
    record.details.latency_us = boot_us().saturating_sub(context.arrival.at_us);
    Some(record)
}

fn report(
    app: &App,
    context: &RequestContext,
    record: Option<LogRecord>,
    decision: Option<Decision>,
    error: Option<&Error>,
) {
    if let Some(record) = &record {
        let caller = context.caller.as_deref();
        app.activity.request_log.observe(&FinishedRequest { record, caller, trace: context.trace.as_deref() });
    }
    app.activity.decisions.record_rejection(decision, record.filter(|_| writes_entries(app)), error);
}

/// Returns whether request log entries are written to the journal.
fn writes_entries(app: &App) -> bool {
    app.activity.decisions.has_disk_space(boot_us())
}

/// Builds an entry from the fields that do not change between attempts.
fn new_record(context: &RequestContext) -> LogRecord {
    let log = &context.log;
    let cache = match context.content.cache {
        None => CacheStatus::Off,
        Some("hit") => CacheStatus::Hit,
        Some("miss") => CacheStatus::Miss,
        Some(_) => CacheStatus::Bypass,
    };
    LogRecord {
        request: context.arrival.id.0,
        caller: context.caller.as_deref().map(caller_ids).unwrap_or_default(),
        tag: context.content.tag.as_ref().ok().cloned().flatten(),
        head: LogHead {
            endpoint: ShortText::new(log.endpoint),
            client: log.client,
            model: context.content.model.clone(),
            pool: log.requested_pool.as_ref().or(context.pool.as_ref()).cloned(),
            is_stream: log.is_stream,
            is_batch: log.is_batch,
            cache,
            ..LogHead::default()
        },
        details: LogDetails { session: context.content.session_id, ..LogDetails::default() },
        turn: None,
    }
}

fn update_record(record: &mut LogRecord, context: &RequestContext) {
    record.head.limit.clone_from(&context.log.limit);
    record.head.rule = context.routing.as_ref().and_then(|routing| routing.names()).map(Arc::from);
    record.details.queue_us = context.admission.queue_us();
    record.details.is_captured = context.log.is_captured;
}
