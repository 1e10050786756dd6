//! Distinguishes a target that accepts requests but never responds from a target that is busy.
//!
//! The logic is pure. Its only inputs are how many requests have waited since the last response of any kind, and for
//! how long.
//!
//! One long wait can be a reasoning model at work. That explanation becomes less likely with each additional request
//! that waits while nothing is returned. A target is therefore unresponsive only if it has returned nothing for a while
//! and the total wait of all requests is much longer still. Requests whose clients have disconnected also count.

use std::time::Duration;

/// The thresholds that must both be exceeded before a target counts as unresponsive.
#[derive(Clone, Copy, Debug)]
pub(super) struct StallThresholds {
    /// The threshold for how long requests have been waiting without any response from the target.
    pub(super) silence: Duration,
    /// The threshold for the sum of all requests' waiting times since the target's last response.
    pub(super) total_wait: Duration,
}

/// Detects an unresponsive target by accumulating how long requests have waited since the target's last response.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct StallDetector {
    /// The total time since the target's last response during which at least one request was waiting.
    pub(super) duration: Duration,
    /// The time without a response so far, as a fraction of the `StallThresholds::silence` threshold. A value above 1
    /// means that the threshold is exceeded.
    silence_fraction: f64,
    total_wait_fraction: f64,
}

impl StallDetector {
    /// Records that the time `span` has passed without a response from the target. `waiting` gives the number of
    /// waiting requests and the stall thresholds, first for non-streamed and then for streamed requests.
    pub(super) fn advance(&mut self, span: Duration, waiting: [(u32, StallThresholds); 2]) {
        let part = |threshold: Duration| span.as_secs_f64() / threshold.as_secs_f64();
        let waiting = waiting.iter().filter(|(calls, _)| *calls > 0);
        self.duration += waiting.clone().next().map_or(Duration::ZERO, |_| span);
        self.silence_fraction += waiting.clone().map(|(_, thresholds)| part(thresholds.silence)).fold(0.0, f64::max);
        self.total_wait_fraction +=
            waiting.map(|(calls, thresholds)| f64::from(*calls) * part(thresholds.total_wait)).sum::<f64>();
    }

    /// Returns whether the target is considered unresponsive.
    pub(super) fn is_stalled(&self) -> bool {
        self.silence_fraction.min(self.total_wait_fraction) > 1.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the seconds until a target is detected as unresponsive if it receives a request every `every_s` seconds
    /// and never responds.
    fn found_after(every_s: u32, calls_max: u32, silence_s: u64) -> Option<u32> {
        let seconds = Duration::from_secs;
        let patience = StallThresholds { silence: seconds(silence_s), total_wait: seconds(6 * silence_s) };
        let mut silence = StallDetector::default();
        let mut waiting = 0;
        (0..1_000).find(|second| {
            waiting += u32::from(second % every_s == 0 && waiting < calls_max);
            silence.advance(seconds(1), [(0, patience), (waiting, patience)]);
            silence.is_stalled()
        })
    }

    #[test]
    fn a_stalled_target_is_detected_within_a_minute_and_a_reasoning_one_gets_time() {
        for (every_s, calls_max, silence_s, expected) in [
            // Requests pile up, so detection can take as little as the minimum threshold.
            (1, 600, 10, 10),
            (5, 600, 10, 22),
            (30, 600, 10, 45),
            // Only a few requests arrive.
            (1, 3, 10, 21),
            (1, 1, 10, 60),
            // Responses usually take a minute.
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
