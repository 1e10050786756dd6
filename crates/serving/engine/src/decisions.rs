//! Writes down what was decided of requests for which nobody was called; that of a call goes with its end. Nothing here refuses a request:
//! a flood of refusals is only counted, and without room on the disk nothing is written.

use crate::envelope;
use crate::error::{Error, short};
use crate::refusal::Refusal;
use crate::request_context::RequestContext;
use base::clock::{boot_us, wall_us};
use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use store::identity::Caller;
use store::usage::Journal;
use store::usage::decisions::{self, Decision, End, Facts, Head, LAST, LimitMet, Refused, Terms, Wait, Who};

const SECOND_US: u64 = 1_000_000;

/// Refusals of a second that are written one by one: equal ones, those without a known key, and all together.
const EQUAL_MAX: u64 = 1_000;
const UNKNOWN_MAX: u64 = 100;
const ALL_MAX: u64 = 3_000;

/// With less room on the disk, or more that waits for the database, usage rows alone are written: those decide whether a request is served.
const ROOM_MIN: u64 = 512 << 20;
const WAITING_MAX: u64 = 1 << 30;

/// The way of decisions to the journal. Clones share it.
#[derive(Clone, Debug)]
pub struct Decisions(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    journal: Journal,
    is_wanted: bool,
    has_room: AtomicBool,
    /// When the room is looked at again, by the boot clock.
    look_us: AtomicU64,
    flood: Mutex<Flood>,
}

/// What equal refusals have in common, as far as no client can make up any number of them.
type Alike = (Who, &'static str, Option<Arc<str>>, Option<Box<LimitMet>>);

/// The refusals of the present second.
#[derive(Debug, Default)]
struct Flood {
    second: u64,
    all: u64,
    written: HashMap<Alike, u64>,
    /// The first of those that are only counted, with how many came behind it.
    counted: HashMap<Alike, Decision>,
}

impl Decisions {
    pub(crate) fn new(journal: Journal, is_wanted: bool) -> Self {
        let (has_room, look_us) = (AtomicBool::new(true), AtomicU64::new(0));
        Self(Arc::new(Inner { journal, is_wanted, has_room, look_us, flood: Mutex::default() }))
    }

    /// Whether the configuration wants them.
    pub fn are_wanted(&self) -> bool {
        self.0.is_wanted
    }

    /// Whether they are written at this moment of the boot clock.
    pub(crate) fn are_written(&self, now_us: u64) -> bool {
        let Inner { journal, is_wanted, has_room, look_us, .. } = &*self.0;
        if *is_wanted && now_us >= look_us.load(Ordering::Relaxed) {
            look_us.store(now_us + SECOND_US, Ordering::Relaxed);
            let is_there =
                journal.disk().is_none_or(|(room, _)| room >= ROOM_MIN) && journal.waiting_bytes() <= WAITING_MAX;
            if has_room.swap(is_there, Ordering::Relaxed) && !is_there {
                tracing::warn!("decisions are not written down: the disk is nearly full, or the database far behind");
            }
        }
        *is_wanted && has_room.load(Ordering::Relaxed)
    }

    /// A client has left while its request waited.
    pub fn left(&self, decision: Decision) {
        self.refuse(Decision { call: LAST, ..decision }, "left");
    }

    /// A request is answered with an error of ours.
    pub fn refused(&self, context: &RequestContext, error: &Error) {
        let mut decision = context.decision.as_deref().cloned().unwrap_or_else(|| before_admission(context, error));
        let (status, reason) = envelope::status_and_reason(error);
        let refusal = decisions::Refusal { status, reason: reason.into(), sentence: sentence(error).into() };
        decision.head.refusal = Some(Box::new(refusal));
        // It may have waited for a limit, and was refused for something else.
        decision.head.limit.take_if(|_| !matches!(error, Error::Refused(_)));
        let known = if let End::Refused(known) = decision.facts.end { known } else { Refused::default() };
        let retry_ms = error.retry_after().map_or(0, |after| u64::try_from(after.as_millis()).unwrap_or(u64::MAX));
        (decision.call, decision.facts.end) = (LAST, End::Refused(Refused { retry_ms, ..known }));
        self.refuse(decision, reason);
    }

    fn refuse(&self, decision: Decision, reason: &'static str) {
        let mut flood = self.lock();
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

    /// Writes what was only counted so far.
    pub fn write_counted(&self) {
        let counted = std::mem::take(&mut self.lock().counted);
        counted.into_values().for_each(|decision| self.write(decision));
    }

    fn write(&self, decision: Decision) {
        if let Err(cause) = self.0.journal.decided(decision) {
            tracing::debug!(%cause, "a decision is not written down");
        }
    }

    fn lock(&self) -> MutexGuard<'_, Flood> {
        // Counts stay right when a thread panics beside them.
        self.0.flood.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Flood {
    /// Gives a refusal back that is to be written by itself, and counts any other.
    fn take(&mut self, second: u64, decision: Decision, reason: &'static str) -> Option<Decision> {
        if self.second != second {
            (self.second, self.all) = (second, 0);
            self.written.clear();
        }
        let Head { who, terms, limit, .. } = &decision.head;
        let alike = (*who, reason, terms.pool.clone(), limit.clone());
        let written = self.written.entry(alike.clone()).or_default();
        // Whoever is refused now and then is not drowned by the flood of another.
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

/// Whose request it is.
pub fn who(caller: &Caller) -> Who {
    Who { key: Some(caller.key_id), user: caller.user, team: caller.team }
}

/// What is known of a request that asked no limit, or whose call has a decision of its own.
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

/// What an error says, without what it quotes of a request's body, and without its times.
fn sentence(error: &Error) -> String {
    let said = match error {
        Error::Invalid { param: Some(param), .. } => return format!("`{}` is not as it must be", short(param)),
        Error::Invalid { param: None, .. } => "the request is not understood",
        Error::Rule { .. } => "a rule on requests does not let it pass",
        Error::Refused(Refusal::SessionEnded { .. }) => "its session has ended",
        Error::Refused(Refusal::QueueFull { .. }) => "the queue was full",
        Error::Refused(Refusal::QueueTimeout { .. }) => "it waited as long as it may",
        Error::Refused(Refusal::NeverFits { .. }) => "it is larger than the limit ever lets pass",
        Error::Refused(Refusal::Held { .. }) => "requests that ran held the rest",
        Error::Refused(Refusal::Tenant { .. }) => "too little was left",
        other => return other.to_string().split("; try again").next().unwrap_or_default().to_owned(),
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
    fn a_flood_is_counted_and_drowns_nobody_else() {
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
    fn a_sentence_quotes_no_body_and_is_the_same_for_equal_refusals() {
        let invalid = Error::invalid("messages[0].role", "unknown variant `my secret`");
        assert_eq!(sentence(&invalid), "`messages[0].role` is not as it must be");
        assert!(!sentence(&Error::Rule { code: "tool_loop", problem: "my secret".to_owned() }).contains("secret"));
        let open = Error::CircuitOpen { retry_after: Duration::from_millis(1_234) };
        assert_eq!(sentence(&open), "the upstream has failed and is not called");
    }
}
