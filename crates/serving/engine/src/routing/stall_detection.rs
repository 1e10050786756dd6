//! Tells a target that takes requests and answers none from one that is busy. Pure: what it goes by is for how long how many calls have waited
//! since the last answer of any kind.
//!
//! One call that waits for long may be a model that thinks; that many do at once, and nothing else is answered, is less likely with each of
//! them. So nothing may be answered for a while, and all calls together must have waited for much longer. Those whose clients left count, too.

use std::time::Duration;

/// What a target is allowed before it is taken for silent.
#[derive(Clone, Copy, Debug)]
pub(super) struct Patience {
    /// Time without an answer.
    pub(super) silence: Duration,
    /// What calls may have waited in that time, all together.
    pub(super) together: Duration,
}

/// What has been waited for since the last answer.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Silence {
    /// Time in which anybody waited.
    pub(super) lasts: Duration,
    /// Parts of the patience that are used up.
    of_silence: f64,
    of_together: f64,
}

impl Silence {
    /// So much time went by without an answer, while so many calls of each kind waited.
    pub(super) fn goes_on(&mut self, span: Duration, waiting: [(u32, Patience); 2]) {
        let part = |of: Duration| span.as_secs_f64() / of.as_secs_f64();
        let waiting = waiting.iter().filter(|(calls, _)| *calls > 0);
        self.lasts += waiting.clone().next().map_or(Duration::ZERO, |_| span);
        self.of_silence += waiting.clone().map(|(_, patience)| part(patience.silence)).fold(0.0, f64::max);
        self.of_together += waiting.map(|(calls, patience)| f64::from(*calls) * part(patience.together)).sum::<f64>();
    }

    /// Whether the target answers nobody, as far as is known.
    pub(super) fn is_total(&self) -> bool {
        self.of_silence.min(self.of_together) > 1.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// When a target is found silent that gets a call every so often and answers none, in seconds.
    fn found_after(every_s: u32, calls_max: u32, silence_s: u64) -> Option<u32> {
        let seconds = Duration::from_secs;
        let patience = Patience { silence: seconds(silence_s), together: seconds(6 * silence_s) };
        let (mut silence, mut waiting) = (Silence::default(), 0);
        (0..1_000).find(|second| {
            waiting += u32::from(second % every_s == 0 && waiting < calls_max);
            silence.goes_on(seconds(1), [(0, patience), (waiting, patience)]);
            silence.is_total()
        })
    }

    #[test]
    fn a_silent_target_is_found_within_a_minute_and_one_that_thinks_is_left_its_time() {
        for (every_s, calls_max, silence_s, expected) in [
            // Calls pile up: after the least that says anything.
            (1, 600, 10, 10),
            (5, 600, 10, 22),
            (30, 600, 10, 45),
            // Nobody else comes.
            (1, 3, 10, 21),
            (1, 1, 10, 60),
            // Answers usually take a minute.
            (1, 600, 120, 120),
            (1, 3, 120, 241),
            (1, 1, 120, 720),
        ] {
            let found = found_after(every_s, calls_max, silence_s).unwrap();
            assert!(found.abs_diff(expected) <= 1, "{every_s} {calls_max} {silence_s}: {found} s, not {expected} s");
        }
        assert_eq!(found_after(1, 0, 10), None);
    }
}
