//! The utilization checker, which verifies that at least 95% of a limit is served while demand exceeds the limit.
//!
//! The guarantee applies before a fault and from five seconds after every fault. If a majority survives the fault, the
//! guarantee also applies during the fault and the following five seconds.
//!
//! Capacity that a node had leased when the fault hit is lost, because there is no way to know whether it was used. A
//! leader that restarts and remains the leader does not know how long it was down, so buckets refill from the time at
//! which it stopped. One second of capacity is deducted for these two effects together. An election takes one second.
//! Buckets refill during that time but slots stay idle, so one second of slot capacity is deducted per election.
//!
//! A window is unknown and ignored if it is too short, has too little demand, or overlaps another fault. A shortfall of
//! one request at the end of a window is tolerated.

use super::limit_usage::{Kind, LimitUsage};
use super::{Checker, Finding, Verdict};
use crate::history::{DISTANCE, Fault, Outcome, RunHistory};
use std::collections::BTreeMap;

/// The minimum percentage of a limit that the gateway guarantees to serve while demand exceeds the limit.
const GUARANTEED_PERCENT: f64 = 95.0;
/// The time, in microseconds, that the gateway is allowed for recovery after a fault is repaired. After this time, the
/// guaranteed utilization is required again.
const RECOVERY_US: u64 = 5_000_000;
/// The maximum length, in microseconds, of the windows in which utilization is measured before and after a fault.
/// Traffic that is further from the fault does not show the fault's effect.
const WINDOW_US_MAX: u64 = 20_000_000;
/// The warm-up time at the start of a run, in microseconds. Utilization is not measured during it, because the clients
/// are still starting one by one and the token buckets are still full.
const WARM_UP_US: u64 = 4_000_000;
/// The assumed duration of a leader election, in microseconds. No capacity is granted during an election.
const ELECTION_US: u64 = 1_000_000;
/// The time, in microseconds, that is deducted from a utilization window during a fault, because some capacity is
/// unavoidably lost. The loss is the capacity that the failed node had leased, plus the token bucket refill that is
/// missed while the leader restarts.
const LOST_CAPACITY_US: u64 = 1_000_000;
/// The name prefix of the nemeses (fault injectors) that break the upstream provider. No gateway can serve requests
/// during those faults, so utilization is not guaranteed then.
const UPSTREAM: &str = "upstream";
/// The response of a node that temporarily cannot serve a request, e.g. because it is short of CPU.
const OVERLOADED: &str = "503 overloaded";

pub(super) const CHECKER: Checker = Checker {
    name: "useful",
    claim: "at least 95% of a contended limit is served, even with a minority down, and from 5 s after any fault",
    check,
};

/// The position of a measurement window relative to a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Phase {
    Before,
    During,
    After,
}

impl Phase {
    /// All phases, in chronological order.
    pub(crate) const ALL: [Self; 3] = [Self::Before, Self::During, Self::After];
}

/// The measured utilization of one limit in one time window before, during or after a fault.
#[derive(Clone, Debug)]
pub(crate) struct WindowUtilization {
    pub(crate) nemesis: String,
    pub(crate) phase: Phase,
    pub(crate) kind: Kind,
    /// The name of the pool or tenant that has the limit.
    limit: String,
    window: (u64, u64),
    pub(crate) percent: Option<f64>,
    /// The utilization that is compared with the guarantee, in percent. It is `percent` adjusted for the capacity that
    /// the fault unavoidably costs, plus a tolerance of one request.
    adjusted_percent: Option<f64>,
    /// Whether the utilization guarantee applies to this window.
    is_guaranteed: bool,
}

#[cfg(test)]
impl WindowUtilization {
    pub(crate) fn for_test(nemesis: &str, phase: Phase, kind: Kind, percent: Option<f64>) -> Self {
        Self {
            nemesis: nemesis.to_owned(),
            phase,
            kind,
            limit: String::new(),
            window: (0, 0),
            percent,
            adjusted_percent: percent,
            is_guaranteed: true,
        }
    }
}

fn check(history: &RunHistory) -> Vec<Finding> {
    let mut limits: BTreeMap<(String, Kind), Vec<WindowUtilization>> = BTreeMap::new();
    for share in measure_windows(history) {
        limits.entry((share.limit.clone(), share.kind)).or_default().push(share);
    }
    limits
        .iter()
        .map(|((name, kind), shares)| check_limit(history, &format!("useful {name} {kind:?}").to_lowercase(), shares))
        .collect()
}

fn check_limit(history: &RunHistory, name: &str, shares: &[WindowUtilization]) -> Finding {
    // The window after one fault can be the same as the window before the next fault.
    let is_new = |place: usize| shares[..place].iter().all(|other| other.window != shares[place].window);
    let guaranteed = shares.iter().enumerate().filter(|(place, share)| share.is_guaranteed && is_new(*place));
    let guaranteed = guaranteed.map(|(_, share)| share);
    let measured: Vec<(&WindowUtilization, f64)> =
        guaranteed.clone().filter_map(|share| Some((share, share.adjusted_percent?))).collect();
    let unknown = guaranteed.count() - measured.len();
    let Some((_, lowest)) = measured.iter().copied().min_by(|one, other| one.1.total_cmp(&other.1)) else {
        return Finding::new(name, Verdict::Skipped, format!("unknown: none of {unknown} windows could be measured"));
    };
    let problem = |(share, percent): &(&WindowUtilization, f64)| {
        let phase = format!("{:?}", share.phase).to_lowercase();
        let (from_us, to_us) = share.window;
        let length_s = (to_us - from_us) as f64 / 1e6;
        let overload = match overloaded_count(history, share.window) {
            0 => String::new(),
            count => format!(", in which {count} requests got {OVERLOADED}"),
        };
        format!("{percent:.0}% {phase} {} ({length_s:.1} s from {from_us} us{overload})", share.nemesis)
    };
    let problems: Vec<String> =
        measured.iter().filter(|(_, percent)| *percent < GUARANTEED_PERCENT).map(problem).collect();
    Finding::from_problems(
        name,
        &problems,
        format!("at least {lowest:.0}% in {} windows (tolerance: one request); {unknown} unknown", measured.len()),
    )
}

/// Returns the number of requests in a window that got [`OVERLOADED`]. Overload can explain a shortfall, but the
/// check still fails.
fn overloaded_count(history: &RunHistory, (from_us, to_us): (u64, u64)) -> usize {
    let sent = history.ops.iter().filter(|op| (from_us..to_us).contains(&op.invoked_us));
    sent.filter(|op| matches!(&op.outcome, Outcome::Fail(error) if error == OVERLOADED)).count()
}

/// Returns the utilization of each saturated limit before, during and after each fault. For a run without faults,
/// returns the utilization over the whole run.
pub(crate) fn measure_windows(history: &RunHistory) -> Vec<WindowUtilization> {
    let limits = LimitUsage::measure_all(history);
    let mut shares = Vec::new();
    let mut add = |nemesis: &str, phase, window: Option<(u64, u64)>, is_guaranteed| {
        let window = window.filter(|(from_us, to_us)| from_us < to_us);
        let elections = window.map_or(0, |window| election_count(history, window));
        // A longer election outlasts what the buckets can save up, so the extra time is taken off for every kind of limit.
        let lost_us = LOST_CAPACITY_US + elections * history.header.distances.extra_election_us();
        let off_us = |kind| match (phase, kind) {
            (Phase::During, Kind::Slots) => lost_us + elections * ELECTION_US,
            (Phase::During, _) => lost_us,
            _ => 0,
        };
        for limit in &limits {
            shares.push(WindowUtilization {
                nemesis: nemesis.to_owned(),
                phase,
                kind: limit.kind,
                limit: limit.name.clone(),
                window: window.unwrap_or_default(),
                percent: window.and_then(|window| limit.utilization_percent(window, 0)),
                adjusted_percent: window.and_then(|window| {
                    limit
                        .utilization_percent(window, off_us(limit.kind))
                        .map(|percent| percent + limit.largest_request_percent(window))
                }),
                is_guaranteed,
            });
        }
    };
    let struck: Vec<&Fault> = history.faults.iter().filter(|fault| fault.took_effect_us.is_some()).collect();
    if struck.is_empty() {
        add("none", Phase::Before, window_before(history, None), true);
    }
    for fault in struck {
        add(&fault.nemesis, Phase::Before, window_before(history, Some(fault)), true);
        add(&fault.nemesis, Phase::During, window_during(history, fault), has_healthy_majority(history, fault));
        add(&fault.nemesis, Phase::After, window_after(history, fault), true);
    }
    shares
}

/// Returns the `(start, end)` times of the fault-free measurement window before `fault`. If `fault` is `None`, the
/// window extends to the end of the run.
fn window_before(history: &RunHistory, fault: Option<&Fault>) -> Option<(u64, u64)> {
    let until_us = fault.map_or_else(|| end_us(history), |fault| fault.from_us);
    let earlier = other_faults(history, fault).filter(|other| other.from_us <= until_us);
    let calm_us = earlier.map(recovered_at_us).max().unwrap_or(0).max(history.start_us() + WARM_UP_US);
    let from_us = if fault.is_some() { calm_us.max(until_us.saturating_sub(WINDOW_US_MAX)) } else { calm_us };
    Some((from_us, until_us))
}

/// Returns the `(start, end)` of the measurement window during `fault`. The window runs from the start of the fault
/// until the end of its recovery period, or until another fault starts. Returns `None` if the cluster had not recovered
/// from an earlier fault yet.
fn window_during(history: &RunHistory, fault: &Fault) -> Option<(u64, u64)> {
    let is_earlier = |other: &&Fault| other.from_us <= fault.from_us;
    if other_faults(history, Some(fault)).filter(is_earlier).any(|other| recovered_at_us(other) > fault.from_us) {
        return None;
    }
    let next_us = other_faults(history, Some(fault)).map(|other| other.from_us).filter(|us| *us > fault.from_us).min();
    Some((fault.from_us, recovered_at_us(fault).min(next_us.unwrap_or(u64::MAX)).min(end_us(history))))
}

/// Returns the `(start, end)` times of the measurement window after `fault`. The window starts when the cluster should
/// have recovered. It ends at the next fault, at the end of the run or after `WINDOW_US_MAX`, whichever comes first.
fn window_after(history: &RunHistory, fault: &Fault) -> Option<(u64, u64)> {
    let from_us = recovered_at_us(fault);
    let others = other_faults(history, Some(fault)).filter(|other| recovered_at_us(other) > from_us);
    let next_us = others.map(|other| other.from_us).min().unwrap_or(u64::MAX);
    Some((from_us, end_us(history).min(from_us.saturating_add(WINDOW_US_MAX)).min(next_us)))
}

/// Returns the faults other than `fault` that could disturb a utilization measurement. Faults that affect no node, such
/// as database faults, are excluded. Faults that were not confirmed to take effect are included, because their nodes
/// are unknown and they may still have had an effect.
fn other_faults<'a>(history: &'a RunHistory, fault: Option<&'a Fault>) -> impl Iterator<Item = &'a Fault> {
    let is_other = move |other: &&Fault| fault.is_none_or(|fault| !std::ptr::eq(*other, fault));
    let is_felt = |other: &&Fault| {
        !other.nodes.is_empty() || other.took_effect_us.is_none() || !has_healthy_majority(history, other)
    };
    history.faults.iter().filter(is_other).filter(is_felt)
}

fn recovered_at_us(fault: &Fault) -> u64 {
    fault.to_us.map_or(u64::MAX, |to_us| to_us + RECOVERY_US)
}

/// Returns whether a majority of nodes keeps working normally during the fault.
fn has_healthy_majority(history: &RunHistory, fault: &Fault) -> bool {
    let nodes = history.header.nodes;
    let affects_all = fault.nemesis.starts_with(UPSTREAM) || fault.nemesis == DISTANCE;
    nodes >= 3 && (fault.nodes.len() as u64) < nodes.div_ceil(2) && !affects_all
}

/// Returns the number of leader elections between two times, measured as the increase in the highest Raft term that the
/// nodes reported.
fn election_count(history: &RunHistory, (from_us, to_us): (u64, u64)) -> u64 {
    let term = |until_us| {
        let states = history.states.iter().take_while(|(at_us, _)| *at_us <= until_us);
        states.map(|(_, state)| state.term).max().unwrap_or(0)
    };
    term(to_us) - term(from_us)
}

/// Returns the time at which the workload ended, in microseconds on the boot clock.
fn end_us(history: &RunHistory) -> u64 {
    history.stage_start_us("mend").unwrap_or_else(|| history.ops.last().map_or(0, |op| op.invoked_us))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::{Arrival, Call, Chat, Header, NodeState, Op, Pool};

    const S: u64 = 1_000_000;

    /// Builds a 60 s history with constant demand for a model that allows ten requests per second, and a fault from 20
    /// to 22 s. `is_served` decides for each tenth of a second whether a request arrives.
    fn history(nodes: u64, struck: &[u64], is_served: impl Fn(u64) -> bool) -> RunHistory {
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
            took_effect_us: Some(20 * S),
            to_us: Some(22 * S),
            ..Fault::default()
        };
        RunHistory {
            header: Header { nodes, pools: vec![pool], ..Header::default() },
            ops: (0..600).map(op).collect(),
            arrivals: (0..600).filter(|id| is_served(*id)).map(arrival).collect(),
            faults: vec![fault],
            ..RunHistory::default()
        }
    }

    fn verdict(history: &RunHistory) -> Verdict {
        verdict_on(history, "useful m requests")
    }

    fn verdict_on(history: &RunHistory, name: &str) -> Verdict {
        check(history).iter().find(|finding| finding.checker == name).unwrap().verdict
    }

    #[test]
    fn a_fully_served_limit_is_valid_and_an_underused_limit_is_not() {
        assert_eq!(verdict(&history(3, &[1], |_| true)), Verdict::Valid);
        // No request arrives for 15 s after the fault starts.
        let stuck = history(3, &[1, 2, 3], |id| !(190..350).contains(&id));
        let finding = check(&stuck).remove(0);
        assert_eq!(finding.verdict, Verdict::Invalid);
        assert!(finding.said.contains("% after kill"), "{}", finding.said);
        // A tenth of the requests is missing throughout the run.
        assert_eq!(verdict(&history(3, &[1], |id| id % 10 != 0)), Verdict::Invalid);
    }

    #[test]
    fn a_shortfall_reports_the_requests_that_were_shed_in_its_window() {
        let mut history = history(1, &[1], |id| !(250..350).contains(&id));
        assert!(!check(&history)[0].said.contains(OVERLOADED));
        history.ops[250..350].iter_mut().for_each(|op| op.outcome = Outcome::Fail(OVERLOADED.into()));
        let finding = check(&history).remove(0);
        assert_eq!(finding.verdict, Verdict::Invalid);
        // The window starts at 27 s, after the first 20 of these requests.
        assert!(finding.said.contains("in which 80 requests got 503 overloaded"), "{}", finding.said);
    }

    #[test]
    fn a_minority_fault_may_cost_nothing_and_a_majority_fault_five_seconds() {
        let is_back = |id| !(190..250).contains(&id);
        assert_eq!(verdict(&history(3, &[1], is_back)), Verdict::Invalid);
        assert_eq!(verdict(&history(3, &[1, 2], is_back)), Verdict::Valid);
        assert_eq!(verdict(&history(1, &[1], is_back)), Verdict::Valid);
    }

    #[test]
    fn slots_may_lose_one_second_per_leader_change() {
        let mut history = history(3, &[1], |id| !(190..208).contains(&id));
        assert_eq!(verdict_on(&history, "useful m slots"), Verdict::Invalid);
        let state = |at_s: u64, term| (at_s * S, NodeState { term, ..NodeState::default() });
        history.states = vec![state(1, 1), state(21, 2)];
        assert_eq!(verdict_on(&history, "useful m slots"), Verdict::Valid);
        // The tokens that the bucket gained during the election should have been served.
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
    fn no_share_is_reported_without_demand() {
        let mut history = history(3, &[1], |id| id % 10 == 0);
        history.ops.retain(|op| op.id % 100 == 0);
        assert_eq!(verdict(&history), Verdict::Skipped);
        assert!(measure_windows(&history).iter().all(|share| share.percent.is_none()));
    }
}
