//! Compares the actual outcomes of each key's requests with the ledger's decisions under the current limits and under
//! the changed limits.

use crate::auth::viewer::Viewer;
use crate::format::{join_list, money, number, several, span};
use crate::reports::replays::Outcome;
use admin_api::diagnostics::preview::{PreviewComparison, PreviewOutcome, PreviewRange};
use ledger::model::KeyId;
use replay::Tally;
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// The tolerance for the number of rejections in a replay, as a percentage of a key's requests. A replay under the
/// current limits counts as matching what actually happened if it stays within this tolerance and the tolerance for the
/// median wait.
///
/// `WAIT_PERCENT` is the tolerance for the median wait, as a percentage of that median. `REJECTED_SLACK` and
/// `WAIT_SLACK_US` are absolute allowances, which treat one or two requests and one round trip to the Raft leader as
/// noise.
const REJECTED_PERCENT: u64 = 2;
const REJECTED_SLACK: u64 = 2;
const WAIT_PERCENT: u64 = 10;
const WAIT_SLACK_US: u64 = 50_000;

/// The minimum tolerance, in microseconds, for reporting a predicted median wait as precise. A prediction is precise if
/// its lowest and highest possible values are both within this time, or within `WAIT_PERCENT` percent, of the predicted
/// median.
const PRECISE_SLACK_US: u64 = 20_000;
/// The two percentiles of the replayed wait times that serve as the lower and upper bounds of the true median wait. The
/// median is uncertain because up to `REJECTED_PERCENT` percent of the requests may be admitted or rejected differently
/// than in the replay.
const MEDIAN_RANGE: [u64; 2] = [50 - REJECTED_PERCENT, 50 + REJECTED_PERCENT];
/// A key's replay results count as sensitive to estimation errors if at least one in this many of its requests relies
/// on an estimate. With fewer such requests, the errors stay within the tolerances.
const ESTIMATED_ONE_IN: u64 = 10;

/// The maximum number of API keys that a sentence in the preview summary names.
const LISTED_MAX: usize = 3;

/// The recorded outcomes of one API key's requests, or of all requests, next to their simulated outcomes under the
/// current and the changed limits.
#[derive(Clone, Debug, Default)]
pub(crate) struct ReplayComparison {
    pub(crate) actual: Tally,
    pub(crate) baseline: Tally,
    pub(crate) changed: Tally,
    /// The best-case and worst-case outcomes under the changed limits. They come from two extra replays that use the
    /// shortest and the longest estimates of response size and duration. `None` if the extra replays were not run.
    pub(super) at_extremes: Option<[Tally; 2]>,
    /// The largest error in a simulated wait time, in microseconds, that results from running the replay in discrete
    /// time steps. It is 0 for an exact replay.
    step_us: u64,
}

/// Sums the recorded and replayed outcomes for each API key, and returns them with the key's ID, most affected key
/// first. `baseline` and `changed` are the results under the current and the changed limits. Only the requests
/// that `viewer` can see count.
pub(crate) fn group_by_key(
    outcome: &Outcome,
    [baseline, changed]: [&[Tally]; 2],
    viewer: Viewer<'_>,
) -> Vec<(KeyId, ReplayComparison)> {
    let mut keys: BTreeMap<KeyId, ReplayComparison> = BTreeMap::new();
    let streams = outcome.recorded.streams.iter().enumerate();
    for (at, stream) in streams.filter(|(_, stream)| viewer.can_view(stream.caller, stream.since_us)) {
        let key = keys.entry(stream.caller.key.unwrap_or_default()).or_default();
        key.step_us = outcome.step_us;
        key.actual.add(&outcome.recorded.tallies[at]);
        key.baseline.add(&baseline[at]);
        key.changed.add(&changed[at]);
    }
    let mut keys: Vec<_> = keys.into_iter().filter(|(_, key)| key.actual.requests + key.actual.tokens > 0).collect();
    keys.sort_by_key(|(_, ReplayComparison { baseline, changed, .. })| {
        Reverse((
            changed.rejected.abs_diff(baseline.rejected),
            changed.wait_us.abs_diff(baseline.wait_us),
            baseline.requests,
        ))
    });
    keys
}

impl ReplayComparison {
    pub(crate) fn sum<'a>(all: impl Iterator<Item = &'a Self>) -> Self {
        all.fold(Self::default(), |mut sum, one| {
            sum.actual.add(&one.actual);
            sum.baseline.add(&one.baseline);
            sum.changed.add(&one.changed);
            if let Some(extremes) = &one.at_extremes {
                sum.at_extremes.get_or_insert_default().iter_mut().zip(extremes).for_each(|(sum, one)| sum.add(one));
            }
            sum.step_us = one.step_us;
            sum
        })
    }

    /// Returns whether the replay under the current limits reproduces the recorded rejections and median wait within
    /// the tolerances, which indicates that the preview is reliable.
    pub(crate) fn is_confirmed(&self) -> bool {
        let Self { actual: happened, baseline: today, .. } = self;
        let real_us = happened.wait_percentile_us(50);
        let [least_us, most_us] = MEDIAN_RANGE.map(|at| today.wait_percentile_us(at));
        let slack_us = (real_us * WAIT_PERCENT / 100).max(WAIT_SLACK_US + self.step_us);
        happened.rejected.abs_diff(today.rejected) <= self.rejection_slack()
            && real_us.abs_diff(real_us.clamp(least_us, most_us)) <= slack_us
    }

    /// Returns whether estimation errors could noticeably affect the results under the changed limits. This is the case
    /// if enough requests have an estimated response size or are subject to a concurrency limit.
    pub(super) fn depends_on_estimates(&self) -> bool {
        self.changed.estimated.max(self.changed.concurrency_limited) * ESTIMATED_ONE_IN >= self.changed.requests.max(1)
    }

    /// Returns whether the prediction for the changed limits is precise, meaning that the possible ranges of the
    /// rejection count and of the median wait are both within the tolerances.
    pub(super) fn is_precise(&self) -> bool {
        let [rejected, waits_us] = self.uncertainty_ranges();
        let median_us = self.changed.wait_percentile_us(50);
        let slack_us = (median_us * WAIT_PERCENT / 100).max(PRECISE_SLACK_US + self.step_us);
        (self.at_extremes.is_some() || !self.depends_on_estimates())
            && rejected.iter().all(|end| end.abs_diff(self.changed.rejected) <= self.rejection_slack())
            && waits_us.iter().all(|end_us| end_us.abs_diff(median_us) <= slack_us)
    }

    /// Returns the uncertainty of the prediction for the changed limits, as two `[min, max]` ranges. The first is for
    /// the number of rejections, and the second is for the median wait in microseconds.
    fn uncertainty_ranges(&self) -> [[u64; 2]; 2] {
        let range = |first: [u64; 2], metric: fn(&Tally) -> u64| {
            self.at_extremes.iter().flatten().map(metric).fold(first, |[min, max], one| [min.min(one), max.max(one)])
        };
        [
            range([self.changed.rejected; 2], |tally| tally.rejected),
            range(MEDIAN_RANGE.map(|at| self.changed.wait_percentile_us(at)), |tally| tally.wait_percentile_us(50)),
        ]
    }

    fn rejection_slack(&self) -> u64 {
        (self.actual.requests * REJECTED_PERCENT / 100).max(REJECTED_SLACK)
    }

    pub(super) fn newly_rejected(&self) -> u64 {
        self.changed.rejected.saturating_sub(self.baseline.rejected)
    }

    pub(super) fn newly_served(&self) -> u64 {
        self.baseline.rejected.saturating_sub(self.changed.rejected)
    }

    /// Converts the comparison to its admin API representation.
    pub(super) fn view(&self) -> PreviewComparison {
        let outcome = |tally: &Tally| PreviewOutcome {
            refused: tally.rejected,
            waited: tally.waited,
            wait_median_ms: tally.wait_percentile_us(50) / 1_000,
            wait_p95_ms: tally.wait_percentile_us(95) / 1_000,
            wait_total_ms: tally.wait_us / 1_000,
            tokens: tally.tokens,
            cost_nano_usd: tally.cost_nano_usd,
        };
        let [rejected, waits_us] = self.uncertainty_ranges();
        PreviewComparison {
            requests: self.actual.requests,
            more_refused: self.newly_rejected(),
            served_after_all: self.newly_served(),
            happened: outcome(&self.actual),
            today: outcome(&self.baseline),
            changed: outcome(&self.changed),
            range: PreviewRange { refused: rejected, wait_median_ms: waits_us.map(|us| us / 1_000) },
            is_confirmed: self.is_confirmed(),
            is_close: self.is_precise(),
        }
    }
}

/// Summarizes the effect of the change in a few sentences. `keys` contains each key's name and outcomes.
pub(super) fn summary(all: &ReplayComparison, keys: &[(String, &ReplayComparison)]) -> String {
    if all.actual.requests == 0 {
        return "No requests were recorded in this period, so there is nothing to preview.".to_owned();
    }
    let part = |count: fn(&ReplayComparison) -> u64, verb: &str| {
        let some: Vec<_> = keys.iter().filter(|(_, key)| count(key) > 0).collect();
        let names: Vec<String> =
            some.iter().map(|(name, key)| format!("{} from key \"{name}\"", number(count(key)))).collect();
        let sum: u64 = some.iter().map(|(_, key)| count(key)).sum();
        (sum > 0).then(|| format!("{verb} {} ({})", several(sum, "more request"), join_list(&names, LISTED_MAX)))
    };
    let parts: Vec<String> =
        [part(ReplayComparison::newly_rejected, "rejected"), part(ReplayComparison::newly_served, "served")]
            .into_iter()
            .flatten()
            .collect();
    let done = if parts.is_empty() {
        "rejected the same number as the current limits".to_owned()
    } else {
        parts.join(", and ")
    };
    let first = format!("Out of {}, this change would have {done}.", several(all.actual.requests, "recorded request"));
    let ReplayComparison { baseline: today, changed, .. } = all;
    let longer = keys.iter().max_by_key(|(_, key)| key.changed.wait_us.abs_diff(key.baseline.wait_us));
    let waits = match longer.filter(|(_, key)| key.changed.wait_us.abs_diff(key.baseline.wait_us) > WAIT_SLACK_US) {
        None => "Queue times would not change.".to_owned(),
        Some((name, key)) if key.changed.wait_percentile_us(50) == key.baseline.wait_percentile_us(50) => format!(
            "Total queue time would have been {} instead of {}. Key \"{name}\" is affected most, mainly in its \
             slowest requests.",
            span(changed.wait_us),
            span(today.wait_us)
        ),
        Some((name, key)) => format!(
            "Total queue time would have been {} instead of {}. Key \"{name}\" is affected most, with a median wait \
             of {} instead of {}.",
            span(changed.wait_us),
            span(today.wait_us),
            span(key.changed.wait_percentile_us(50)),
            span(key.baseline.wait_percentile_us(50))
        ),
    };
    let cost = match (changed.cost_nano_usd, today.cost_nano_usd) {
        (0, 0) => String::new(),
        (then, now) if then == now => format!(" The cost would have stayed at {}.", money(now)),
        (then, now) => {
            if money(then) == money(now) {
                format!(" The cost would have stayed at about {}.", money(now))
            } else {
                format!(" The cost would have been {} instead of {}.", money(then), money(now))
            }
        }
    };
    format!("{first} {waits}{cost}")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Builds a tally with `rejected` rejections and, for each `(count, ms)` pair, `count` requests that wait `ms`.
    fn tally(rejected: u64, waits: &[(u64, u64)]) -> Tally {
        let mut tally = Tally::default();
        (0..rejected).for_each(|_| tally.count_rejected());
        waits.iter().for_each(|(count, ms)| (0..*count).for_each(|_| tally.count_served(ms * 1_024)));
        tally
    }

    fn compared(changed: Tally) -> ReplayComparison {
        ReplayComparison { actual: tally(0, &[(1_000, 0)]), changed, ..ReplayComparison::default() }
    }

    #[test]
    fn a_median_between_short_and_long_waits_is_a_range() {
        assert!(compared(tally(0, &[(400, 0), (600, 4_096)])).is_precise());
        let view = compared(tally(0, &[(490, 0), (510, 4_096)])).view();
        assert_eq!((view.is_close, view.range.wait_median_ms), (false, [0, 4_194]));
        let actual = tally(0, &[(510, 0), (490, 4_096)]);
        let replayed = |short| ReplayComparison {
            actual: actual.clone(),
            baseline: tally(0, &[(short, 0), (1_000 - short, 4_096)]),
            ..ReplayComparison::default()
        };
        assert!(replayed(490).is_confirmed() && !replayed(450).is_confirmed());
    }

    #[test]
    fn estimated_rejections_are_close_only_if_assumptions_matter_little() {
        let rejecting = |rejected: u64| tally(rejected, &[(1_000 - rejected, 0)]);
        let mut changed = rejecting(100);
        changed.estimated = 300;
        let between = |extremes: Option<[u64; 2]>| {
            let view = ReplayComparison {
                at_extremes: extremes.map(|extremes| extremes.map(rejecting)),
                ..compared(changed.clone())
            }
            .view();
            (view.is_close, view.range.refused)
        };
        assert_eq!(between(Some([80, 120])), (true, [80, 120]));
        assert_eq!(between(Some([70, 110])), (false, [70, 110]));
        assert_eq!(between(None), (false, [100, 100]));
    }
}
