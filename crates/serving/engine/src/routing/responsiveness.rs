//! What this node sees of one target: calls that wait for the first word of their answer, how long that takes, and whether any comes at
//! all. Measured by the calls themselves; read where a target is chosen, and by `gateway doctor`.

use super::answer_times::AnswerTimes;
use super::silence::Silence;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// A silence that no request meets any more is shown for so long.
const TOLD_FOR: Duration = Duration::from_secs(60);

/// `gateway doctor` looks every other second. When more has gone by, this process itself stood still.
const SPAN_MAX: Duration = Duration::from_secs(4);

/// What is known of one target. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct Responsiveness {
    /// How long calls may wait, at the least, before their target is taken for silent; nothing where none ever is.
    patience: Duration,
    record: Arc<Mutex<Record>>,
}

/// By whether an answer is streamed: a whole one begins when a streamed one would end.
type ByKind<T> = [T; 2];

#[derive(Debug, Default)]
struct Record {
    waiting: ByKind<u32>,
    times: ByKind<AnswerTimes>,
    silence: Silence,
    /// Up to when the silence is reckoned, and when anybody waited last.
    reckoned: Option<Instant>,
    waited: Option<Instant>,
    /// The number of the call that tries a silent target, and until when others leave that to it.
    trial: Option<(u64, Instant)>,
    trials: u64,
}

impl Record {
    fn reckon(&mut self, least: Duration, now: Instant) {
        // Calls may come here in another order than they read the clock.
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

    /// A call goes out.
    pub fn begin(&self, streamed: bool, now: Instant) -> PendingAnswer {
        let (kind, mut record) = (usize::from(streamed), self.lock());
        record.reckon(self.patience, now);
        record.waiting[kind] += 1;
        PendingAnswer { at: self.clone(), kind, began: now }
    }

    /// For how long the target has answered nobody; none while it answers, as far as is known.
    pub fn silence(&self, now: Instant) -> Option<Duration> {
        let mut record = self.lock();
        record.reckon(self.patience, now);
        record.silence.is_total().then_some(record.silence.lasts)
    }

    /// The same where somebody meets it now, with how many wait.
    pub fn silence_met(&self, now: Instant) -> Option<(Duration, u32)> {
        let lasts = self.silence(now)?;
        let record = self.lock();
        record.waited.filter(|at| now.saturating_duration_since(*at) < TOLD_FOR)?;
        Some((lasts, record.waiting.iter().sum()))
    }

    /// The right to try a silent target; none while another call does.
    pub(crate) fn try_alone(&self, streamed: bool, now: Instant) -> Option<Trial> {
        let mut record = self.lock();
        if record.trial.is_some_and(|(_, until)| now < until) {
            return None;
        }
        record.trials += 1;
        let (number, patience) = (record.trials, record.times[usize::from(streamed)].trial(self.patience));
        // A call that got no further than the head of its answer does not keep others from trying.
        record.trial = Some((number, now + 2 * patience));
        drop(record);
        Some(Trial { of: self.clone(), number })
    }

    /// How long a call waits that tries whether the target answers again.
    pub fn trial_lasts(&self, streamed: bool) -> Duration {
        self.lock().times[usize::from(streamed)].trial(self.patience)
    }

    /// How long the next call may expect to wait by the latest answers.
    pub(crate) fn expected(&self, streamed: bool, now: Instant) -> Option<Duration> {
        let record = self.lock();
        record.times[usize::from(streamed)].expected(record.waiting == [0, 0], now)
    }

    /// How long calls usually wait.
    pub(crate) fn usual(&self, streamed: bool) -> Option<Duration> {
        self.lock().times[usize::from(streamed)].usual()
    }

    /// How long it takes lately and how long it usually takes, where that is much longer.
    pub fn slowness(&self) -> Option<[Duration; 2]> {
        self.lock().times.iter().find_map(AnswerTimes::slowness)
    }

    fn lock(&self) -> MutexGuard<'_, Record> {
        // Plain values: whatever stands there can be read.
        self.record.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A call that waits for the first word of its answer. Dropping it says that none came.
#[derive(Debug)]
pub struct PendingAnswer {
    at: Responsiveness,
    kind: usize,
    began: Instant,
}

impl PendingAnswer {
    /// An answer has begun; one that is none of the model's says nothing of the time that those take.
    pub fn answered(self, is_models: bool, now: Instant) {
        let mut record = self.at.lock();
        record.reckon(self.at.patience, now);
        record.silence = Silence::default();
        if is_models {
            record.times[self.kind].note(now.saturating_duration_since(self.began), now);
        }
    }
}

impl Drop for PendingAnswer {
    fn drop(&mut self) {
        let mut record = self.at.lock();
        record.reckon(self.at.patience, Instant::now());
        record.waiting[self.kind] -= 1;
    }
}

/// The right to try a silent target. Dropping it lets another call do so.
#[derive(Debug)]
pub struct Trial {
    of: Responsiveness,
    number: u64,
}

impl Drop for Trial {
    fn drop(&mut self) {
        let mut record = self.of.lock();
        record.trial = record.trial.filter(|(number, _)| *number != self.number);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_call_at_a_time_tries_a_silent_target_and_any_answer_ends_the_silence() {
        let (target, began) = (Responsiveness::new(Duration::from_secs(15)), Instant::now());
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

        // Clients that leave take nothing back, and after a while there is nobody to tell of.
        drop(waiting);
        assert_eq!(target.silence_met(at(80)), None);
        assert_eq!(target.silence(at(80)), Some(Duration::from_secs(20)));
        target.begin(false, at(80)).answered(false, at(80));
        assert_eq!(target.silence(at(80)), None);

        let _waiting: Vec<_> = (0..90).map(|_| target.begin(true, at(80))).collect();
        assert_eq!(target.silence(at(900)), None, "this process stood still");
    }
}
