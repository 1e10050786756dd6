//! Tracks one target's responsiveness on this node: the requests that await their first token, how long they wait, and
//! whether any response arrives.
//!
//! The measurements come from real requests. Target selection and `gateway doctor` read them.

use super::latency_averages::AnswerTimes;
use super::stall_detection::Silence;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The time for which an unresponsive target is still reported after the last request waited on it.
const TOLD_FOR: Duration = Duration::from_secs(60);

/// The maximum time that one update counts. `gateway doctor` polls every two seconds, so a longer gap means that this
/// process was stalled.
const SPAN_MAX: Duration = Duration::from_secs(4);

/// The responsiveness of one target. Clones share the same state.
#[derive(Clone, Debug, Default)]
pub struct Responsiveness {
    /// The minimum time that requests must wait before the target counts as unresponsive. Zero disables the detection.
    patience: Duration,
    record: Arc<Mutex<Record>>,
}

/// A pair of values, indexed by whether the response is streamed. A non-streamed response starts only when a streamed
/// one would end.
type ByKind<T> = [T; 2];

#[derive(Debug, Default)]
struct Record {
    waiting: ByKind<u32>,
    times: ByKind<AnswerTimes>,
    silence: Silence,
    /// The time up to which `silence` has been updated. `waited` is the last time at which a request was waiting.
    reckoned: Option<Instant>,
    waited: Option<Instant>,
    /// The number of the request that is probing an unresponsive target, and the time until which no other request can
    /// probe.
    trial: Option<(u64, Instant)>,
    trials: u64,
}

impl Record {
    fn reckon(&mut self, least: Duration, now: Instant) {
        // Requests can get here in a different order than they read the clock.
        let span = now.saturating_duration_since(self.reckoned.unwrap_or(now)).min(SPAN_MAX);
        self.reckoned = self.reckoned.max(Some(now));
        if self.waiting != [0, 0] && !least.is_zero() {
            let patience = self.times.map(|times| times.patience(least));
            self.silence.goes_on(span, [0, 1].map(|kind| (self.waiting[kind], patience[kind])));
            self.waited = self.reckoned;
        }
    }
}

impl Responsiveness {
    pub(super) fn new(patience: Duration) -> Self {
        Self { patience, ..Self::default() }
    }

    /// Records the start of an upstream request.
    pub fn begin(&self, streamed: bool, now: Instant) -> PendingAnswer {
        let kind = usize::from(streamed);
        let mut record = self.record.lock();
        record.reckon(self.patience, now);
        record.waiting[kind] += 1;
        PendingAnswer { at: self.clone(), kind, began: now }
    }

    /// Returns the time for which the target has been unresponsive, or `None` if it is not known to be unresponsive.
    pub fn silence(&self, now: Instant) -> Option<Duration> {
        let mut record = self.record.lock();
        record.reckon(self.patience, now);
        record.silence.is_total().then_some(record.silence.lasts)
    }

    /// Returns the time for which the target has been unresponsive and the number of waiting requests, if a request was
    /// recently affected.
    pub fn silence_met(&self, now: Instant) -> Option<(Duration, u32)> {
        let lasts = self.silence(now)?;
        let record = self.record.lock();
        record.waited.filter(|at| now.saturating_duration_since(*at) < TOLD_FOR)?;
        Some((lasts, record.waiting.iter().sum()))
    }

    /// Acquires the exclusive right to probe an unresponsive target. Returns `None` while another request is probing.
    pub(crate) fn try_alone(&self, streamed: bool, now: Instant) -> Option<Trial> {
        let mut record = self.record.lock();
        if record.trial.is_some_and(|(_, until)| now < until) {
            return None;
        }
        record.trials += 1;
        let number = record.trials;
        let patience = record.times[usize::from(streamed)].trial(self.patience);
        // The right expires, so that a request that stalls after the response headers does not block other probes.
        record.trial = Some((number, now + 2 * patience));
        drop(record);
        Some(Trial { of: self.clone(), number })
    }

    /// Returns the timeout for a request that probes whether the target has recovered.
    pub fn trial_lasts(&self, streamed: bool) -> Duration {
        self.record.lock().times[usize::from(streamed)].trial(self.patience)
    }

    /// Returns the expected wait of the next request, based on the latest responses.
    pub(crate) fn expected(&self, streamed: bool, now: Instant) -> Option<Duration> {
        let record = self.record.lock();
        record.times[usize::from(streamed)].expected(record.waiting == [0, 0], now)
    }

    /// Returns the long-term average wait.
    pub(crate) fn usual(&self, streamed: bool) -> Option<Duration> {
        self.record.lock().times[usize::from(streamed)].usual()
    }

    /// Returns the recent and long-term average waits if the recent average is much higher.
    pub fn slowness(&self) -> Option<[Duration; 2]> {
        self.record.lock().times.iter().find_map(AnswerTimes::slowness)
    }
}

/// A guard for a request that awaits its first token. Dropping it without calling `answered` means that no response
/// arrived.
#[derive(Debug)]
pub struct PendingAnswer {
    at: Responsiveness,
    kind: usize,
    began: Instant,
}

impl PendingAnswer {
    /// Records that a response has started. Its latency is recorded only if the model produced it (`is_models`),
    /// because other responses are not representative.
    pub fn answered(self, is_models: bool, now: Instant) {
        let mut record = self.at.record.lock();
        record.reckon(self.at.patience, now);
        record.silence = Silence::default();
        if is_models {
            record.times[self.kind].note(now.saturating_duration_since(self.began), now);
        }
    }
}

impl Drop for PendingAnswer {
    fn drop(&mut self) {
        let mut record = self.at.record.lock();
        record.reckon(self.at.patience, Instant::now());
        record.waiting[self.kind] -= 1;
    }
}

/// The exclusive right to probe an unresponsive target. Dropping it lets another request probe.
#[derive(Debug)]
pub struct Trial {
    of: Responsiveness,
    number: u64,
}

impl Drop for Trial {
    fn drop(&mut self) {
        let mut record = self.of.record.lock();
        record.trial = record.trial.filter(|(number, _)| *number != self.number);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_call_at_a_time_probes_a_stalled_target_and_any_response_ends_the_stall() {
        let target = Responsiveness::new(Duration::from_secs(15));
        let began = Instant::now();
        let at = |second| began + Duration::from_secs(second);
        let looks = |from, to| (from..=to).fold(None, |_, second| target.silence(at(second)));
        target.begin(true, began).answered(true, began);
        let waiting: Vec<_> = (0..5).map(|_| target.begin(true, began)).collect();
        assert_eq!(looks(0, 14), None);
        assert_eq!(looks(15, 20), Some(Duration::from_secs(20)));
        assert_eq!(target.silence_met(at(20)), Some((Duration::from_secs(20), 5)));

        let trial = target.try_alone(true, at(20)).unwrap();
        assert!(target.try_alone(true, at(20)).is_none());
        drop(trial);
        let lost = target.try_alone(true, at(20)).unwrap();
        let later = target.try_alone(true, at(30)).unwrap();
        drop(lost);
        assert!(target.try_alone(true, at(30)).is_none(), "the later one still tries");
        drop(later);

        // Disconnecting clients do not reset the state, but it is no longer reported after a while.
        drop(waiting);
        assert_eq!(target.silence_met(at(80)), None);
        assert_eq!(target.silence(at(80)), Some(Duration::from_secs(20)));
        target.begin(false, at(80)).answered(false, at(80));
        assert_eq!(target.silence(at(80)), None);

        let _waiting: Vec<_> = (0..90).map(|_| target.begin(true, at(80))).collect();
        assert_eq!(target.silence(at(900)), None, "this process was paused");
    }
}
