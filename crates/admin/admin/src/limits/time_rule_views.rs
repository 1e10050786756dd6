//! Rules by time as operators see them, and which of a pool's limits are theirs.

use crate::pool_view::PoolChange;
use ledger::entry::Op;
use ledger::model::{PoolLimits, Scope, TimeRule, TimeRuleChange, TimedKind, TimedSubject};
use ledger::state::TimeRules;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use store::calendar::hours::Hours;
use store::config::{self, TimeRule as ConfiguredRule, TimedSetting};
use store::written::moment;

/// Limits of a key, a user or a team that were set by hand.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct HeldLimits {
    /// Whose.
    pub scope: Scope,
    /// Which.
    pub kinds: Vec<TimedKind>,
    /// Until they are set again; else until the next change by a rule.
    pub keep: bool,
}

/// What is to change of a rule.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct TimeRuleEdit {
    /// Its weekdays.
    pub days: Option<Vec<String>>,
    /// When it begins.
    pub from: Option<String>,
    /// When it ends.
    pub to: Option<String>,
    /// Where its hours are.
    pub time_zone: Option<String>,
    /// All that it sets.
    pub set: Option<Vec<TimedSetting>>,
}

impl TimeRuleEdit {
    /// The changed rule.
    #[must_use]
    pub(crate) fn over(self, now: ConfiguredRule) -> ConfiguredRule {
        ConfiguredRule {
            days: self.days.unwrap_or(now.days),
            from: self.from.unwrap_or(now.from),
            to: self.to.unwrap_or(now.to),
            time_zone: self.time_zone.unwrap_or(now.time_zone),
            set: self.set.unwrap_or(now.set),
        }
    }
}

/// A rule by time as it is shown.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimeRuleView {
    /// Its name.
    pub name: String,
    /// Its hours, and what it sets.
    #[serde(flatten)]
    pub rule: ConfiguredRule,
    /// Whether it is in force.
    pub in_force: bool,
    /// When it next begins or ends, RFC 3339.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_at: Option<String>,
    /// Which of the two: `begins` or `ends`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
    /// What the configuration of the node that answers has under this name: the `same`, or what `differs`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub in_file: Option<String>,
}

/// Limits of a pool that rules may set, by the names that people see.
const OF_POOLS: [(&str, TimedKind); 5] = [
    ("tokens", TimedKind::Tokens),
    ("requests", TimedKind::Requests),
    ("concurrent", TimedKind::Concurrent),
    ("input_tokens", TimedKind::InputTokens),
    ("output_tokens", TimedKind::OutputTokens),
];

/// A rule, with what the configuration of this node says of it.
pub(super) fn view(rules: &TimeRules, rule: &TimeRule, in_file: Option<String>, wall_us: u64) -> TimeRuleView {
    let written: config::TimeRule = serde_json::from_str(&rule.text).unwrap_or_default();
    let next = hours(&rule.text).and_then(|hours| hours.next_edge(wall_us));
    let in_file = in_file.map(|text| if *text == *rule.text { "same" } else { "differs" }.to_owned());
    TimeRuleView {
        name: rule.name.to_string(),
        rule: written,
        in_force: rules.in_force().contains(&rule.name),
        next_at: next.map(|(at, _)| moment(at)),
        next: next.map(|(_, begins)| if begins { "begins" } else { "ends" }.to_owned()),
        in_file,
    }
}

/// What a pool has where no rule says otherwise.
pub(super) fn own_limits(rules: &TimeRules, pool: &str, now: PoolLimits) -> PoolLimits {
    let of = TimedSubject::Pool(pool.into());
    let mut limits = now;
    for value in OF_POOLS.into_iter().filter_map(|(_, kind)| rules.own(&of, kind)) {
        value.set_in_pool(&mut limits);
    }
    limits
}

/// Returns a pool's limits with each value that a rule has set replaced by the pool's own. Values that were set by hand stay.
pub(super) fn unscheduled_limits(rules: &TimeRules, pool: &str, now: PoolLimits) -> PoolLimits {
    let of = TimedSubject::Pool(pool.into());
    let mut limits = now;
    let scheduled = OF_POOLS.into_iter().filter(|(_, kind)| rules.by_hand(&of, *kind).is_none());
    for value in scheduled.filter_map(|(_, kind)| rules.own(&of, kind)) {
        value.set_in_pool(&mut limits);
    }
    limits
}

/// Where the limits of a pool are from, where rules by time set any of them.
pub(super) fn set_by(rules: &TimeRules, pool: &str, now: PoolLimits) -> BTreeMap<String, String> {
    let of = TimedSubject::Pool(pool.into());
    let from = |(name, kind): (&str, TimedKind)| {
        let by_rule = rules.value(&of, kind);
        let from = match (rules.by_hand(&of, kind), by_rule) {
            (Some(true), _) => "command, kept".to_owned(),
            (_, Some((value, rule))) if kind.of_pool(&now) == Some(value) => format!("time rule {rule}"),
            (_, Some((_, rule))) => format!("command, until time rule {rule} changes it"),
            (_, None) => return None,
        };
        Some((name.to_owned(), from))
    };
    OF_POOLS.into_iter().filter_map(from).collect()
}

/// The values that a change sets of a pool, as rules by time know them.
pub(crate) fn kinds_of(change: &PoolChange) -> Vec<TimedKind> {
    let is_set = |kind: TimedKind| match kind {
        TimedKind::Tokens => {
            [change.tokens_per_sec, change.tokens_per_min, change.burst_tokens].iter().any(Option::is_some)
        }
        TimedKind::Requests => [change.rps, change.rpm, change.burst_requests].iter().any(Option::is_some),
        TimedKind::InputTokens => change.input_tokens_per_min.is_some(),
        TimedKind::OutputTokens => change.output_tokens_per_min.is_some(),
        _ => change.concurrent.is_some(),
    };
    OF_POOLS.into_iter().map(|(_, kind)| kind).filter(|kind| is_set(*kind)).collect()
}

/// Has rules leave what a change sets of a pool, if they set anything of it.
pub(super) fn held(rules: &TimeRules, pool: &str, change: &PoolChange) -> Option<Op> {
    let (of, kinds) = (TimedSubject::Pool(pool.into()), kinds_of(change));
    let is_named = rules.rules().iter().flat_map(|rule| &rule.sets).any(|(subject, _)| *subject == of);
    let keep = change.keep == Some(true);
    let change = TimeRuleChange::Hold { of, kinds, keep, limits: None };
    is_named.then(|| Op::TimeRules { change, by: "".into() })
}

/// The hours of a rule; none of one that this build cannot read.
pub(crate) fn hours(text: &str) -> Option<Hours> {
    let rule: ConfiguredRule = serde_json::from_str(text).ok()?;
    Hours::of(&rule.days, &rule.from, &rule.to, &rule.time_zone).ok()
}
