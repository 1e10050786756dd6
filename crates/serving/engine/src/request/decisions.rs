//! Writes the decisions and request log entries of requests that end without a running upstream attempt. An attempt
//! writes them with its usage record.
//!
//! Recording never causes a request to be rejected. A flood of rejections is only counted, and nothing is written when
//! the disk is nearly full.

use crate::error::{Error, envelope, truncate_input};
use crate::observability::request_log::{EntryWindow, is_within_limits};
use crate::request::context::RequestContext;
use base::clock::{SECOND_US, boot_us, wall_us};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use store::identity::Caller;
use store::usage::request_log::{
    self, AttemptEnd, CallerIds, Decision, DecisionDetails, DecisionParams, FINAL_ATTEMPT, Head, LogRecord,
    ReachedLimit, RejectionDetails, Wait,
};
use store::usage::{Journal, LogWrite};

/// The minimum free disk space, in bytes, that is required to record admission decisions. Recording also pauses when
/// the journal data not yet sent to the database exceeds `BACKLOG_BYTES_MAX`.
///
/// Beyond these limits, only usage records are written, because a request cannot be served without its usage record.
const FREE_DISK_MIN: u64 = 512 << 20;
const BACKLOG_BYTES_MAX: u64 = 1 << 30;

/// The writer that records admission decisions in the usage journal. Clones share the same state.
#[derive(Clone, Debug)]
pub struct DecisionRecorder(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    journal: Journal,
    is_enabled: bool,
    has_disk_space: AtomicBool,
    /// The boot clock time of the next disk space check.
    next_disk_check_us: AtomicU64,
    windows: Mutex<(RejectionWindow, EntryWindow)>,
}

/// The key that groups identical rejections: the caller, the reason code, the model and the limit that was reached. It
/// contains no free-form client input, so a client cannot create an unlimited number of groups.
type RejectionKey = (CallerIds, &'static str, Option<Arc<str>>, Option<Box<ReachedLimit>>);

/// The rejections in the current second.
#[derive(Debug, Default)]
struct RejectionWindow {
    second: u64,
    total: u64,
    written: HashMap<RejectionKey, u64>,
    /// The rejections that were too frequent to record individually. For each group of identical rejections, only the
    /// first decision is kept, with a count of how often it was repeated.
    counted: HashMap<RejectionKey, Decision>,
}

impl DecisionRecorder {
    pub(crate) fn new(journal: Journal, is_enabled: bool) -> Self {
        let has_room = AtomicBool::new(true);
        let look_us = AtomicU64::new(0);
        Self(Arc::new(Inner {
            journal,
            is_enabled,
            has_disk_space: has_room,
            next_disk_check_us: look_us,
            windows: Mutex::default(),
        }))
    }

    /// Returns whether the configuration enables the recording of decisions.
    pub fn is_enabled(&self) -> bool {
        self.0.is_enabled
    }

    /// Returns whether admission decisions should be recorded at the boot clock time `now_us`. Recording must be
    /// enabled, and it pauses while the disk is nearly full or the database is far behind.
    pub fn is_recording(&self, now_us: u64) -> bool {
        self.0.is_enabled && self.has_disk_space(now_us)
    }

    /// Returns whether the journal has space for records other than usage records at the boot clock time `now_us`.
    pub(crate) fn has_disk_space(&self, now_us: u64) -> bool {
        let Inner { journal, has_disk_space: has_room, next_disk_check_us: look_us, .. } = &*self.0;
        if now_us >= look_us.load(Ordering::Relaxed) {
            look_us.store(now_us + SECOND_US, Ordering::Relaxed);
            let has_space = journal.disk_free_and_total().is_none_or(|(free_bytes, _)| free_bytes >= FREE_DISK_MIN)
                && journal.unshipped_bytes() <= BACKLOG_BYTES_MAX;
            if has_room.swap(has_space, Ordering::Relaxed) && !has_space {
                tracing::warn!(
                    "paused recording admission decisions and the request log because the disk is nearly full or \
                     the database is far behind"
                );
            }
        }
        has_room.load(Ordering::Relaxed)
    }

    /// Records that a client disconnected while its request was queued.
    pub fn record_disconnect(&self, decision: Decision) {
        self.write(Some(Decision { attempt: FINAL_ATTEMPT, ..decision }), None);
    }

    /// Records the final decision and the log entry of a request, unless they are part of a flood. `error` is the
    /// gateway's own error, if the request ended with one.
    pub(crate) fn record_rejection(&self, decision: Option<Decision>, entry: Option<LogRecord>, error: Option<&Error>) {
        if decision.is_none() && entry.is_none() {
            return;
        }
        let second = boot_us() / SECOND_US;
        let reason = error.map_or("", |error| envelope::status_and_reason(error).1);
        let is_shed = matches!(error, Some(Error::Shed));
        let mut windows = self.0.windows.lock();
        let (rejections, entries) = &mut *windows;
        let was_counting = !rejections.counted.is_empty() || entries.has_counts();
        let decision = decision.and_then(|decision| rejections.keep_or_count(second, decision, reason, is_shed));
        let entry = entry.and_then(|entry| entries.keep_or_count(second, entry, is_shed));
        let starts_counting = !was_counting && (!rejections.counted.is_empty() || entries.has_counts());
        drop(windows);
        self.write(decision, entry);
        if starts_counting && let Ok(runtime) = tokio::runtime::Handle::try_current() {
            let this = self.clone();
            runtime.spawn(async move {
                tokio::time::sleep(Duration::from_micros(SECOND_US)).await;
                this.write_rejection_summaries();
            });
        }
    }

    /// Writes one summary decision and one log entry to the journal for each group of identical rejections that were
    /// too frequent to record individually.
    pub fn write_rejection_summaries(&self) {
        let mut windows = self.0.windows.lock();
        let decisions = std::mem::take(&mut windows.0.counted);
        let entries = windows.1.take_counts();
        drop(windows);
        decisions.into_values().for_each(|decision| self.write(Some(decision), None));
        entries.for_each(|entry| self.write(None, Some(entry)));
    }

    fn write(&self, decision: Option<Decision>, mut entry: Option<LogRecord>) {
        if decision.is_none() && entry.is_none() {
            return;
        }
        let entry = entry.as_mut().map(|entry| LogWrite::new(entry, self.0.is_enabled));
        if let Err(cause) = self.0.journal.record_request(decision, entry) {
            tracing::debug!(%cause, "failed to record an admission decision or a request log entry");
        }
    }
}

impl RejectionWindow {
    /// Returns `decision` if it should be recorded individually. If it is a rejection beyond the per-second recording
    /// limits, adds it to the count of identical rejections and returns `None`.
    fn keep_or_count(
        &mut self,
        second: u64,
        decision: Decision,
        reason: &'static str,
        is_shed: bool,
    ) -> Option<Decision> {
        if self.second != second {
            (self.second, self.total) = (second, 0);
            self.written.clear();
        }
        let Head { caller: who, params: terms, limit, .. } = &decision.head;
        let group = (*who, reason, terms.pool.clone(), limit.clone());
        let written = self.written.entry(group.clone()).or_default();
        if is_within_limits(*who, is_shed, *written, self.total) {
            (*written, self.total) = (*written + 1, self.total + 1);
            return Some(decision);
        }
        match self.counted.get_mut(&group) {
            Some(Decision { at_us, details: DecisionDetails { end: AttemptEnd::Rejected(first), .. }, .. }) => {
                first.repeats += 1;
                first.repeats_within_us = first.repeats_within_us.max(decision.at_us.saturating_sub(*at_us));
            }
            _ => drop(self.counted.insert(group, decision)),
        }
        None
    }
}

/// Returns the API key, user and team of a caller.
pub fn caller_ids(caller: &Caller) -> CallerIds {
    CallerIds { key: Some(caller.key_id()), user: caller.user(), team: caller.team() }
}

/// Builds the final decision for a request that failed with `error`, whose stored text is `message`.
pub(crate) fn error_decision(context: &RequestContext, error: &Error, message: Arc<str>) -> Decision {
    let mut decision =
        context.admission.decision.as_deref().cloned().unwrap_or_else(|| pre_admission_decision(context, error));
    let (status, reason) = envelope::status_and_reason(error);
    decision.head.rejection = Some(Box::new(request_log::RecordedError { status, reason: reason.into(), message }));
    // The request might have waited for a limit and then been rejected for another reason.
    decision.head.limit.take_if(|_| !matches!(error, Error::Rejected(_)));
    let known =
        if let AttemptEnd::Rejected(known) = decision.details.end { known } else { RejectionDetails::default() };
    let retry_ms = error.retry_after().map_or(0, |after| u64::try_from(after.as_millis()).unwrap_or(u64::MAX));
    decision.attempt = FINAL_ATTEMPT;
    decision.details.end = AttemptEnd::Rejected(RejectionDetails { retry_ms, ..known });
    decision
}

/// Returns the model name that `error` is about, if the request ended before its model was accepted.
pub(crate) fn requested_model(error: &Error) -> Option<Arc<str>> {
    match error {
        Error::UnknownModel { model } | Error::ModelNotAllowed { model } => Some(truncate_input(model).into()),
        _ => None,
    }
}

/// Builds an admission decision to record for a failed request that has no decision in its context. The decision is
/// missing if the request failed before admission, or if the decision was recorded separately with an upstream attempt.
fn pre_admission_decision(context: &RequestContext, error: &Error) -> Decision {
    let model = requested_model(error).or_else(|| context.pool.clone());
    let terms = DecisionParams { model, pool: context.pool.clone(), ..DecisionParams::default() };
    Decision {
        head: Head {
            caller: context.caller.as_deref().map(caller_ids).unwrap_or_default(),
            params: terms,
            ..Head::default()
        },
        request: context.arrival.id.0,
        attempt: FINAL_ATTEMPT,
        at_us: wall_us(),
        details: DecisionDetails { size: None, wait: Wait::default(), end: AttemptEnd::ClientDisconnected },
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ledger::model::KeyId;

    fn refusal(key: Option<u8>, at_us: u64) -> Decision {
        let who = CallerIds { key: key.map(|key| [key; 16]).map(KeyId), ..CallerIds::default() };
        let facts = DecisionDetails {
            size: None,
            wait: Wait::default(),
            end: AttemptEnd::Rejected(RejectionDetails::default()),
        };
        Decision {
            head: Head { caller: who, ..Head::default() },
            request: [0; 16],
            attempt: FINAL_ATTEMPT,
            at_us,
            details: facts,
        }
    }

    #[test]
    fn a_rejection_flood_is_counted_and_does_not_hide_other_callers() {
        let mut flood = RejectionWindow::default();
        let mut written = |second, key, times: u64| {
            (0..times).filter(|&at| flood.keep_or_count(second, refusal(key, at), "any", false).is_some()).count()
                as u64
        };
        assert_eq!(written(1, None, 500), 100);
        assert_eq!([1, 2, 3].map(|key| written(1, Some(key), 5_000)), [1_000, 1_000, 900]);
        assert_eq!(written(1, Some(4), 2), 1, "the first of each is written");
        assert_eq!(written(2, Some(1), 10), 10);
        let mut counts: Vec<u64> = flood.counted.values().map(|decision| decision.details.request_count()).collect();
        counts.sort_unstable();
        assert_eq!(counts, [1, 400, 4_000, 4_000, 4_100]);
    }
}
