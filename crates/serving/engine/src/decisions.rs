//! Records admission decisions for requests that were never sent upstream. The decision for an upstream request is
//! recorded with its outcome.
//!
//! Recording never causes a request to be rejected. A flood of rejections is only counted, and nothing is written when
//! the disk is nearly full.

use crate::envelope;
use crate::error::{Error, short};
use crate::rejection::Refusal;
use crate::request_context::RequestContext;
use base::clock::{boot_us, wall_us};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use store::identity::Caller;
use store::usage::Journal;
use store::usage::decisions::{self, Decision, End, Facts, Head, LAST, LimitMet, Refused, Terms, Wait, Who};

const SECOND_US: u64 = 1_000_000;

/// The maximum number of identical rejections per second that are recorded individually.
///
/// `UNKNOWN_MAX` applies instead to rejections without a known API key, and `ALL_MAX` limits the total.
const EQUAL_MAX: u64 = 1_000;
const UNKNOWN_MAX: u64 = 100;
const ALL_MAX: u64 = 3_000;

/// The minimum free disk space for recording decisions. `WAITING_MAX` is the maximum backlog for the database.
///
/// Beyond these limits, only usage records are written, because a request cannot be served without its usage record.
const ROOM_MIN: u64 = 512 << 20;
const WAITING_MAX: u64 = 1 << 30;

/// The writer that records decisions in the journal. Clones share the same state.
#[derive(Clone, Debug)]
pub struct Decisions(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    journal: Journal,
    is_wanted: bool,
    has_room: AtomicBool,
    /// The boot clock time of the next disk space check.
    look_us: AtomicU64,
    flood: Mutex<Flood>,
}

/// The key that identifies identical rejections. It contains only values of which a client cannot invent an unlimited
/// number.
type Alike = (Who, &'static str, Option<Arc<str>>, Option<Box<LimitMet>>);

/// The rejections in the current second.
#[derive(Debug, Default)]
struct Flood {
    second: u64,
    all: u64,
    written: HashMap<Alike, u64>,
    /// The first rejection of each group that is only counted, with the number of rejections that followed it.
    counted: HashMap<Alike, Decision>,
}

impl Decisions {
    pub(crate) fn new(journal: Journal, is_wanted: bool) -> Self {
        let has_room = AtomicBool::new(true);
        let look_us = AtomicU64::new(0);
        Self(Arc::new(Inner { journal, is_wanted, has_room, look_us, flood: Mutex::default() }))
    }

    /// Returns whether the configuration enables the recording of decisions.
    pub fn are_wanted(&self) -> bool {
        self.0.is_wanted
    }

    /// Returns whether decisions are recorded at the boot clock time `now_us`.
    pub(crate) fn are_written(&self, now_us: u64) -> bool {
        let Inner { journal, is_wanted, has_room, look_us, .. } = &*self.0;
        if *is_wanted && now_us >= look_us.load(Ordering::Relaxed) {
            look_us.store(now_us + SECOND_US, Ordering::Relaxed);
            let is_there =
                journal.disk().is_none_or(|(room, _)| room >= ROOM_MIN) && journal.waiting_bytes() <= WAITING_MAX;
            if has_room.swap(is_there, Ordering::Relaxed) && !is_there {
                tracing::warn!(
                    "paused recording admission decisions because the disk is nearly full or the database is \
                     far behind"
                );
            }
        }
        *is_wanted && has_room.load(Ordering::Relaxed)
    }

    /// Records that a client disconnected while its request was queued.
    pub fn left(&self, decision: Decision) {
        self.refuse(Decision { call: LAST, ..decision }, "left");
    }

    /// Records that the gateway responded to a request with its own error.
    pub fn refused(&self, context: &RequestContext, error: &Error) {
        let mut decision = context.decision.as_deref().cloned().unwrap_or_else(|| before_admission(context, error));
        let (status, reason) = envelope::status_and_reason(error);
        let refusal = decisions::Refusal { status, reason: reason.into(), sentence: sentence(error).into() };
        decision.head.refusal = Some(Box::new(refusal));
        // The request might have waited for a limit and then been rejected for another reason.
        decision.head.limit.take_if(|_| !matches!(error, Error::Refused(_)));
        let known = if let End::Refused(known) = decision.facts.end { known } else { Refused::default() };
        let retry_ms = error.retry_after().map_or(0, |after| u64::try_from(after.as_millis()).unwrap_or(u64::MAX));
        (decision.call, decision.facts.end) = (LAST, End::Refused(Refused { retry_ms, ..known }));
        self.refuse(decision, reason);
    }

    fn refuse(&self, decision: Decision, reason: &'static str) {
        let mut flood = self.0.flood.lock();
        let was_calm = flood.counted.is_empty();
        let single = flood.take(boot_us() / SECOND_US, decision, reason);
        let begins = was_calm && !flood.counted.is_empty();
        drop(flood);
        single.into_iter().for_each(|decision| self.write(decision));
        if begins && let Ok(runtime) = tokio::runtime::Handle::try_current() {
            let this = self.clone();
            runtime.spawn(async move {
                tokio::time::sleep(Duration::from_micros(SECOND_US)).await;
                this.write_counted();
            });
        }
    }

    /// Writes the rejections that have only been counted so far.
    pub fn write_counted(&self) {
        let counted = std::mem::take(&mut self.0.flood.lock().counted);
        counted.into_values().for_each(|decision| self.write(decision));
    }

    fn write(&self, decision: Decision) {
        if let Err(cause) = self.0.journal.decided(decision) {
            tracing::debug!(%cause, "failed to record an admission decision");
        }
    }
}

impl Flood {
    /// Returns the decision if it should be recorded individually. Otherwise, counts it and returns `None`.
    fn take(&mut self, second: u64, decision: Decision, reason: &'static str) -> Option<Decision> {
        if self.second != second {
            (self.second, self.all) = (second, 0);
            self.written.clear();
        }
        let Head { who, terms, limit, .. } = &decision.head;
        let alike = (*who, reason, terms.pool.clone(), limit.clone());
        let written = self.written.entry(alike.clone()).or_default();
        // The first rejection of each group is always recorded, so one caller's flood cannot hide another caller's
        // occasional rejections.
        let most = if who.key.is_some() { EQUAL_MAX } else { UNKNOWN_MAX };
        let is_refusal = matches!(decision.facts.end, End::Refused(_));
        if !is_refusal || *written == 0 || *written < most && self.all < ALL_MAX {
            (*written, self.all) = (*written + 1, self.all + 1);
            return Some(decision);
        }
        match self.counted.get_mut(&alike) {
            Some(Decision { at_us, facts: Facts { end: End::Refused(first), .. }, .. }) => {
                first.more += 1;
                first.more_within_us = first.more_within_us.max(decision.at_us.saturating_sub(*at_us));
            }
            _ => drop(self.counted.insert(alike, decision)),
        }
        None
    }
}

/// Returns the API key, user and team of a caller.
pub fn who(caller: &Caller) -> Who {
    Who { key: Some(caller.key_id), user: caller.user, team: caller.team }
}

/// Builds the decision for a request that never reached admission, or whose upstream request has a separate decision.
fn before_admission(context: &RequestContext, error: &Error) -> Decision {
    let model = match error {
        Error::UnknownModel { model } | Error::ModelNotAllowed { model } => Some(short(model).into()),
        _ => context.pool.clone(),
    };
    let terms = Terms { model, pool: context.pool.clone(), ..Terms::default() };
    Decision {
        head: Head { who: context.caller.as_deref().map(who).unwrap_or_default(), terms, ..Head::default() },
        request: context.arrival.id.0,
        call: LAST,
        at_us: wall_us(),
        facts: Facts { size: None, wait: Wait::default(), end: End::Left },
    }
}

/// Returns an error's message without any content from the request body and without retry delays.
fn sentence(error: &Error) -> String {
    let said = match error {
        Error::Invalid { param: Some(param), .. } => return format!("`{}` is invalid", short(param)),
        Error::Invalid { param: None, .. } => "the request is invalid",
        Error::Rule { .. } => "a guardrail or request policy blocked the request",
        Error::Refused(Refusal::SessionEnded { .. }) => "the request's session has ended",
        Error::Refused(Refusal::QueueFull { .. }) => "the queue was full",
        Error::Refused(Refusal::QueueTimeout { .. }) => "the request timed out in the queue",
        Error::Refused(Refusal::NeverFits { .. }) => "the request is larger than the limit allows",
        Error::Refused(Refusal::Held { .. }) => "the remaining quota was reserved by requests in progress",
        Error::Refused(Refusal::Tenant { .. }) => "the limit was reached",
        other => {
            let message = other.to_string();
            let cause = message.split(" Try again").next().unwrap_or_default();
            return cause.trim_end_matches('.').to_owned();
        }
    };
    said.to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refusal(key: Option<u8>, at_us: u64) -> Decision {
        let who = Who { key: key.map(|key| [key; 16]), ..Who::default() };
        let facts = Facts { size: None, wait: Wait::default(), end: End::Refused(Refused::default()) };
        Decision { head: Head { who, ..Head::default() }, request: [0; 16], call: LAST, at_us, facts }
    }

    #[test]
    fn a_rejection_flood_is_counted_and_does_not_hide_other_callers() {
        let mut flood = Flood::default();
        let mut written = |second, key, times: u64| {
            (0..times).filter(|&at| flood.take(second, refusal(key, at), "any").is_some()).count() as u64
        };
        assert_eq!(written(1, None, 500), UNKNOWN_MAX);
        assert_eq!([1, 2, 3].map(|key| written(1, Some(key), 5_000)), [1_000, 1_000, 900]);
        assert_eq!(written(1, Some(4), 2), 1, "the first of each is written");
        assert_eq!(written(2, Some(1), 10), 10);
        let mut counts: Vec<u64> = flood.counted.values().map(|decision| decision.facts.count()).collect();
        counts.sort_unstable();
        assert_eq!(counts, [1, 400, 4_000, 4_000, 4_100]);
    }

    #[test]
    fn a_message_quotes_no_body_and_is_the_same_for_equal_rejections() {
        let invalid = Error::invalid("messages[0].role", "unknown variant `my secret`");
        assert_eq!(sentence(&invalid), "`messages[0].role` is invalid");
        assert!(!sentence(&Error::Rule { code: "tool_loop", problem: "my secret".to_owned() }).contains("secret"));
        let open = Error::CircuitOpen { retry_after: Duration::from_millis(1_234) };
        assert_eq!(sentence(&open), "This model is unavailable after repeated provider errors (circuit breaker open)");
    }
}
