//! Usefulness: while more is asked for than a limit allows, at least 95 % of what it allows is served. Before a fault; during one that a
//! majority survives, and until five seconds after it; and from five seconds after every fault on.
//!
//! What a node held when it was struck is lost with it, since nobody can know whether it was sent; and a leader that starts again and leads on
//! does not know how long it was away, so that limits fill up from where it ended. A second's worth is taken off for both. A new leader costs
//! a second. Buckets fill up meanwhile, but slots stay free, so that a second of theirs is taken off for each. What a window cannot tell (too
//! short, too little asked for, another fault at work) is unknown, and counts for nothing. One request at the end of a window is nobody's fault.

use super::shares::{Kind, Measured};
use super::{Checker, Finding, Verdict};
use crate::history::{DISTANCE, Fault, Folded};
use std::collections::BTreeMap;

/// So much is promised, in percent.
const PROMISED: f64 = 95.0;
/// After so long a fault has no effect any more.
const OVER_US: u64 = 5_000_000;
/// What is served later or earlier says nothing of a fault.
const LONGEST_US: u64 = 20_000_000;
/// Clients come one after another when a run begins, and buckets are full.
const COMING_US: u64 = 4_000_000;
/// Without a leader nothing is granted.
const ELECTION_US: u64 = 1_000_000;
/// What a node held of a limit when it was struck, and the time in which it was away.
const LOST_US: u64 = 1_000_000;
/// How the names of nemeses begin under which no gateway could serve.
const UPSTREAM: &str = "upstream";

pub(super) const CHECKER: Checker = Checker {
    name: "useful",
    claim: "at least 95 % of what a contended limit allows is served, also while a minority is gone, and 5 s after any fault",
    check,
};

/// What was served around a strike.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Phase {
    Before,
    During,
    After,
}

impl Phase {
    /// All of them.
    pub(crate) const ALL: [Self; 3] = [Self::Before, Self::During, Self::After];
}

/// The share of a limit that was served in one window.
#[derive(Clone, Debug)]
pub(crate) struct Share {
    pub(crate) nemesis: String,
    pub(crate) phase: Phase,
    pub(crate) kind: Kind,
    /// Whose limit.
    limit: String,
    window: (u64, u64),
    pub(crate) percent: Option<f64>,
    /// The same, less what a fault may cost, and one request more.
    judged: Option<f64>,
    /// Whether the promise holds for it.
    is_promised: bool,
}

#[cfg(test)]
impl Share {
    pub(crate) fn told(nemesis: &str, phase: Phase, kind: Kind, percent: Option<f64>) -> Self {
        Self {
            nemesis: nemesis.to_owned(),
            phase,
            kind,
            limit: String::new(),
            window: (0, 0),
            percent,
            judged: percent,
            is_promised: true,
        }
    }
}

fn check(history: &Folded) -> Vec<Finding> {
    let mut limits: BTreeMap<(String, Kind), Vec<Share>> = BTreeMap::new();
    for share in shares(history) {
        limits.entry((share.limit.clone(), share.kind)).or_default().push(share);
    }
    limits
        .iter()
        .map(|((name, kind), shares)| of_limit(&format!("useful {name} {kind:?}").to_lowercase(), shares))
        .collect()
}

fn of_limit(name: &str, shares: &[Share]) -> Finding {
    // The calm after one fault is that before the next.
    let is_new = |place: usize| shares[..place].iter().all(|other| other.window != shares[place].window);
    let promised = shares.iter().enumerate().filter(|(place, share)| share.is_promised && is_new(*place));
    let promised = promised.map(|(_, share)| share);
    let told: Vec<(&Share, f64)> = promised.clone().filter_map(|share| Some((share, share.judged?))).collect();
    let unknown = promised.count() - told.len();
    let Some((_, lowest)) = told.iter().copied().min_by(|one, other| one.1.total_cmp(&other.1)) else {
        return Finding::new(name, Verdict::Skipped, format!("unknown: none of {unknown} windows tells a share"));
    };
    let problem = |(share, percent): &(&Share, f64)| {
        let (phase, (from_us, to_us)) = (format!("{:?}", share.phase).to_lowercase(), share.window);
        let length_s = (to_us - from_us) as f64 / 1e6;
        format!("{percent:.0} % {phase} {} ({length_s:.1} s from {from_us} us)", share.nemesis)
    };
    let problems: Vec<String> = told.iter().filter(|(_, percent)| *percent < PROMISED).map(problem).collect();
    Finding::unless(
        name,
        &problems,
        format!("with one request more at least {lowest:.0} % in {} windows; {unknown} unknown", told.len()),
    )
}

/// What was served of each contended limit before, during and after each fault; of a run without any, all the time.
pub(crate) fn shares(history: &Folded) -> Vec<Share> {
    let limits = Measured::all(history);
    let mut shares = Vec::new();
    let mut add = |nemesis: &str, phase, window: Option<(u64, u64)>, is_promised| {
        let window = window.filter(|(from_us, to_us)| from_us < to_us);
        let elections = window.map_or(0, |window| elections(history, window));
        // A longer election outlasts what the buckets can save up, so the extra time is taken off for every kind of limit.
        let lost_us = LOST_US + elections * history.header.distances.extra_election_us();
        let off_us = |kind| match (phase, kind) {
            (Phase::During, Kind::Slots) => lost_us + elections * ELECTION_US,
            (Phase::During, _) => lost_us,
            _ => 0,
        };
        for limit in &limits {
            shares.push(Share {
                nemesis: nemesis.to_owned(),
                phase,
                kind: limit.kind,
                limit: limit.name.clone(),
                window: window.unwrap_or_default(),
                percent: window.and_then(|window| limit.percent(window, 0)),
                judged: window.and_then(|window| {
                    limit.percent(window, off_us(limit.kind)).map(|percent| percent + limit.largest(window))
                }),
                is_promised,
            });
        }
    };
    let struck: Vec<&Fault> = history.faults.iter().filter(|fault| fault.struck_us.is_some()).collect();
    if struck.is_empty() {
        add("none", Phase::Before, before(history, None), true);
    }
    for fault in struck {
        add(&fault.nemesis, Phase::Before, before(history, Some(fault)), true);
        add(&fault.nemesis, Phase::During, during(history, fault), is_survived(history, fault));
        add(&fault.nemesis, Phase::After, after(history, fault), true);
    }
    shares
}

/// The calm before a fault, or of the whole run.
fn before(history: &Folded, fault: Option<&Fault>) -> Option<(u64, u64)> {
    let until_us = fault.map_or_else(|| end_us(history), |fault| fault.from_us);
    let earlier = others(history, fault).filter(|other| other.from_us <= until_us);
    let calm_us = earlier.map(over_us).max().unwrap_or(0).max(history.began_us() + COMING_US);
    let from_us = if fault.is_some() { calm_us.max(until_us.saturating_sub(LONGEST_US)) } else { calm_us };
    Some((from_us, until_us))
}

/// From its begin until it is over or another one begins.
fn during(history: &Folded, fault: &Fault) -> Option<(u64, u64)> {
    let is_earlier = |other: &&Fault| other.from_us <= fault.from_us;
    if others(history, Some(fault)).filter(is_earlier).any(|other| over_us(other) > fault.from_us) {
        return None;
    }
    let next_us = others(history, Some(fault)).map(|other| other.from_us).filter(|us| *us > fault.from_us).min();
    Some((fault.from_us, over_us(fault).min(next_us.unwrap_or(u64::MAX)).min(end_us(history))))
}

/// From when it is over until the next one begins.
fn after(history: &Folded, fault: &Fault) -> Option<(u64, u64)> {
    let from_us = over_us(fault);
    let others = others(history, Some(fault)).filter(|other| over_us(other) > from_us);
    let next_us = others.map(|other| other.from_us).min().unwrap_or(u64::MAX);
    Some((from_us, end_us(history).min(from_us.saturating_add(LONGEST_US)).min(next_us)))
}

/// All other faults but those that no node feels, as that of a database. One that missed says nothing of its nodes, and may have been felt.
fn others<'a>(history: &'a Folded, fault: Option<&'a Fault>) -> impl Iterator<Item = &'a Fault> {
    let is_other = move |other: &&Fault| fault.is_none_or(|fault| !std::ptr::eq(*other, fault));
    let is_felt = |other: &&Fault| !other.nodes.is_empty() || other.struck_us.is_none() || !is_survived(history, other);
    history.faults.iter().filter(is_other).filter(is_felt)
}

fn over_us(fault: &Fault) -> u64 {
    fault.to_us.map_or(u64::MAX, |to_us| to_us + OVER_US)
}

/// Whether a majority goes on as if nothing had happened.
fn is_survived(history: &Folded, fault: &Fault) -> bool {
    let nodes = history.header.nodes;
    let affects_all = fault.nemesis.starts_with(UPSTREAM) || fault.nemesis == DISTANCE;
    nodes >= 3 && (fault.nodes.len() as u64) < nodes.div_ceil(2) && !affects_all
}

/// How many leaders were made between two moments, by the terms that nodes told.
fn elections(history: &Folded, (from_us, to_us): (u64, u64)) -> u64 {
    let term = |until_us| {
        let told = history.states.iter().take_while(|(at_us, _)| *at_us <= until_us);
        told.map(|(_, state)| state.term).max().unwrap_or(0)
    };
    term(to_us) - term(from_us)
}

/// When clients ended.
fn end_us(history: &Folded) -> u64 {
    history.stage_us("mend").unwrap_or_else(|| history.ops.last().map_or(0, |op| op.invoked_us))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::{Arrival, Call, Chat, Header, NodeState, Op, Outcome, Pool};

    const S: u64 = 1_000_000;

    /// 60 s in which somebody always waits for a model with ten requests each second, and a fault from 20 to 22. Requests come as `is_served`
    /// says of each tenth of a second.
    fn history(nodes: u64, struck: &[u64], is_served: impl Fn(u64) -> bool) -> Folded {
        let pool = Pool { name: "m".into(), rps: 10, concurrent: 10, is_contended: true, ..Pool::default() };
        let chat = || Call::Chat(Chat { model: "m".into(), priority: 5, ..Chat::default() });
        let op = |id: u64| Op {
            id,
            node: 3,
            call: chat(),
            invoked_us: id * S / 10,
            ended_us: Some(id * S / 10 + S),
            outcome: Outcome::Fail("429 rate_limit_exceeded".into()),
        };
        let arrival = |id: u64| {
            let at_us = id * S / 10 + S;
            (at_us, Arrival { op: Some(id), model: "m".into(), ended_us: Some(at_us + S), ..Arrival::default() })
        };
        let fault = Fault {
            nemesis: "kill".into(),
            nodes: struck.to_vec(),
            from_us: 20 * S,
            struck_us: Some(20 * S),
            to_us: Some(22 * S),
            ..Fault::default()
        };
        Folded {
            header: Header { nodes, pools: vec![pool], ..Header::default() },
            ops: (0..600).map(op).collect(),
            arrivals: (0..600).filter(|id| is_served(*id)).map(arrival).collect(),
            faults: vec![fault],
            ..Folded::default()
        }
    }

    fn verdict(history: &Folded) -> Verdict {
        verdict_on(history, "useful m requests")
    }

    fn verdict_on(history: &Folded, name: &str) -> Verdict {
        check(history).iter().find(|finding| finding.checker == name).unwrap().verdict
    }

    #[test]
    fn a_limit_that_is_served_is_useful_and_one_that_no_longer_fills_up_is_not() {
        assert_eq!(verdict(&history(3, &[1], |_| true)), Verdict::Valid);
        // From the fault on nothing comes for 15 s.
        let stuck = history(3, &[1, 2, 3], |id| !(190..350).contains(&id));
        let finding = check(&stuck).remove(0);
        assert_eq!(finding.verdict, Verdict::Invalid);
        assert!(finding.said.contains("% after kill"), "{}", finding.said);
        // A tenth is missing all the time.
        assert_eq!(verdict(&history(3, &[1], |id| id % 10 != 0)), Verdict::Invalid);
    }

    #[test]
    fn a_minority_may_cost_nothing_and_a_majority_five_seconds() {
        let is_back = |id| !(190..250).contains(&id);
        assert_eq!(verdict(&history(3, &[1], is_back)), Verdict::Invalid);
        assert_eq!(verdict(&history(3, &[1, 2], is_back)), Verdict::Valid);
        assert_eq!(verdict(&history(1, &[1], is_back)), Verdict::Valid);
    }

    #[test]
    fn slots_lose_a_second_with_each_leader() {
        let mut history = history(3, &[1], |id| !(190..208).contains(&id));
        assert_eq!(verdict_on(&history, "useful m slots"), Verdict::Invalid);
        let state = |at_s: u64, term| (at_s * S, NodeState { term, ..NodeState::default() });
        history.states = vec![state(1, 1), state(21, 2)];
        assert_eq!(verdict_on(&history, "useful m slots"), Verdict::Valid);
        // What a bucket gained meanwhile was to be served.
        assert_eq!(verdict(&history), Verdict::Invalid);
    }

    #[test]
    fn distance_excuses_only_the_time_that_a_slot_spends_on_the_network() {
        // Each slot is empty for a tenth of the time.
        let mut history = history(3, &[1], |_| true);
        history.arrivals.iter_mut().for_each(|(at_us, arrival)| arrival.ended_us = Some(*at_us + 9 * S / 10));
        for (distances, expected) in [("provider=20", Verdict::Invalid), ("provider=40,nodes=20", Verdict::Valid)] {
            history.header.distances = distances.parse().unwrap();
            assert_eq!(verdict_on(&history, "useful m slots"), expected, "{distances}");
        }
        history.arrivals.retain(|(_, arrival)| arrival.op.is_some_and(|id| id % 10 != 0));
        assert_eq!(verdict(&history), Verdict::Invalid);
    }

    #[test]
    fn without_demand_nothing_is_told() {
        let mut history = history(3, &[1], |id| id % 10 == 0);
        history.ops.retain(|op| op.id % 100 == 0);
        assert_eq!(verdict(&history), Verdict::Skipped);
        assert!(shares(&history).iter().all(|share| share.percent.is_none()));
    }
}
