//! What happened to the requests of each key, beside what the ledger decides of them under today's limits and under changed ones.

use crate::in_words::{listed, money, number, several, span};
use crate::replays::Outcome;
use replay::Tally;
use serde_json::{Value, json};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// How far a replay under today's limits may be from what happened and be believed: refusals in percent of a key's requests, the median wait
/// in percent of itself. A request or two, and a round of the leader, are chance.
const REFUSED_PERCENT: u64 = 2;
const REFUSED_SLACK: u64 = 2;
const WAIT_PERCENT: u64 = 10;
const WAIT_SLACK_US: u64 = 50_000;

/// Keys that a sentence names.
const NAMED: usize = 3;

/// The requests of one key, or of all.
#[derive(Clone, Debug, Default)]
pub(in crate::admin) struct Compared {
    pub(in crate::admin) happened: Tally,
    pub(in crate::admin) today: Tally,
    pub(in crate::admin) changed: Tally,
}

/// Adds up the streams of each key, of one team alone where that is given; who is changed most comes first. `today` and `changed` are
/// those of the outcome's runs.
pub(in crate::admin) fn by_key(
    outcome: &Outcome,
    [today, changed]: [&[Tally]; 2],
    team: Option<[u8; 16]>,
) -> Vec<([u8; 16], Compared)> {
    let mut keys: BTreeMap<[u8; 16], Compared> = BTreeMap::new();
    let streams = outcome.recorded.streams.iter().enumerate();
    for (at, stream) in streams.filter(|(_, stream)| team.is_none() || stream.who.team == team) {
        let key = keys.entry(stream.who.key.unwrap_or_default()).or_default();
        key.happened.add(&outcome.recorded.tallies[at]);
        key.today.add(&today[at]);
        key.changed.add(&changed[at]);
    }
    let mut keys: Vec<_> = keys.into_iter().filter(|(_, key)| key.happened.requests > 0).collect();
    keys.sort_by_key(|(_, Compared { today, changed, .. })| {
        Reverse((changed.refused.abs_diff(today.refused), changed.wait_us.abs_diff(today.wait_us), today.requests))
    });
    keys
}

impl Compared {
    pub(in crate::admin) fn sum<'a>(all: impl Iterator<Item = &'a Self>) -> Self {
        all.fold(Self::default(), |mut sum, one| {
            sum.happened.add(&one.happened);
            sum.today.add(&one.today);
            sum.changed.add(&one.changed);
            sum
        })
    }

    /// Whether the replay under today's limits comes to what happened.
    pub(in crate::admin) fn is_confirmed(&self) -> bool {
        let Self { happened, today, .. } = self;
        let (real_us, replayed_us) = (happened.wait_us_of(50), today.wait_us_of(50));
        happened.refused.abs_diff(today.refused) <= (happened.requests * REFUSED_PERCENT / 100).max(REFUSED_SLACK)
            && real_us.abs_diff(replayed_us) <= (real_us * WAIT_PERCENT / 100).max(WAIT_SLACK_US)
    }

    pub(super) fn more_refused(&self) -> u64 {
        self.changed.refused.saturating_sub(self.today.refused)
    }

    pub(super) fn served_after_all(&self) -> u64 {
        self.today.refused.saturating_sub(self.changed.refused)
    }

    pub(super) fn shown(&self) -> Value {
        let shown = |tally: &Tally| {
            json!({
                "refused": tally.refused, "waited": tally.waited, "wait_median_ms": tally.wait_us_of(50) / 1_000,
                "wait_p95_ms": tally.wait_us_of(95) / 1_000, "wait_total_ms": tally.wait_us / 1_000, "tokens": tally.tokens,
                "cost_nano_usd": tally.cost_nano_usd,
            })
        };
        json!({
            "requests": self.happened.requests, "more_refused": self.more_refused(), "served_after_all": self.served_after_all(),
            "happened": shown(&self.happened), "today": shown(&self.today), "changed": shown(&self.changed),
            "is_confirmed": self.is_confirmed(),
        })
    }
}

/// What the change would have done, in a few sentences; keys come with their names.
pub(super) fn summary(all: &Compared, keys: &[(String, &Compared)]) -> String {
    if all.happened.requests == 0 {
        return "No request of this time is recorded, so that nothing can be said.".to_owned();
    }
    let part = |count: fn(&Compared) -> u64, verb: &str| {
        let some: Vec<_> = keys.iter().filter(|(_, key)| count(key) > 0).collect();
        let names: Vec<String> = some.iter().map(|(name, key)| format!("{} of {name}", number(count(key)))).collect();
        let sum: u64 = some.iter().map(|(_, key)| count(key)).sum();
        (sum > 0).then(|| format!("{verb} {} ({})", several(sum, "more request"), listed(&names, NAMED)))
    };
    let parts: Vec<String> = [part(Compared::more_refused, "refused"), part(Compared::served_after_all, "served")]
        .into_iter()
        .flatten()
        .collect();
    let done = if parts.is_empty() { "refused no more and no fewer".to_owned() } else { parts.join(", and ") };
    let first = format!("Of {}, this would have {done}.", several(all.happened.requests, "recorded request"));
    let Compared { today, changed, .. } = all;
    let longer = keys.iter().max_by_key(|(_, key)| key.changed.wait_us.abs_diff(key.today.wait_us));
    let waits = match longer.filter(|(_, key)| key.changed.wait_us.abs_diff(key.today.wait_us) > WAIT_SLACK_US) {
        None => "Waits stay as they are.".to_owned(),
        Some((name, key)) if key.changed.wait_us_of(50) == key.today.wait_us_of(50) => format!(
            "All together would have waited {} instead of {}; most changes for {name}, in its longer waits.",
            span(changed.wait_us),
            span(today.wait_us)
        ),
        Some((name, key)) => format!(
            "All together would have waited {} instead of {}; most changes for {name}, whose median wait is {} instead of {}.",
            span(changed.wait_us),
            span(today.wait_us),
            span(key.changed.wait_us_of(50)),
            span(key.today.wait_us_of(50))
        ),
    };
    let cost = match (changed.cost_nano_usd, today.cost_nano_usd) {
        (0, 0) => String::new(),
        (then, now) if then == now => format!(" It would have cost the same, {}.", money(now)),
        (then, now) => format!(" It would have cost {} instead of {}.", money(then), money(now)),
    };
    format!("{first} {waits}{cost}")
}
