//! The parent team checker, which verifies the request rate limits and budgets of parents between which a team moves.
//!
//! A request of the moving team counts toward one parent only if no node could have had another parent for the team.
//! Every request counts toward the sum of both parents' limits, so a request that escapes both is detected even around
//! a move or a fault.

use super::arrival_curve::{is_within_rate, late_arrivals};
use super::usage::known_tokens;
use super::{Checker, Finding, Verdict};
use crate::db::NANO_USD_PER_TOKEN;
use crate::history::{Bucket, Call, Op, Outcome, RunHistory, Tenant};

/// The time within which every node must apply a move when there is no fault. The machine's longest stall is added.
const PROPAGATION_US: u64 = 2_000_000;
/// The time for which a move with an unknown outcome can still take effect, e.g. on a paused node.
const UNKNOWN_MOVE_US: u64 = 60_000_000;
/// The shortest run that must reach every parent's limit.
const CONCLUSIVE_RUN_S: u64 = 30;

pub(super) const CHECKER: Checker = Checker {
    name: "parents",
    claim: "a parent's rate limit and budget hold while its subteams compete and a team moves",
    check,
};

/// A request that reached the upstream.
struct ServedRequest<'a> {
    at_us: u64,
    cost: u64,
    /// Whether a pause of the node exempts the request from rate limits.
    is_late: bool,
    /// The parent that the request must count toward, or `None` if a move leaves that open.
    parent: Option<&'a str>,
    is_of_moving_team: bool,
}

fn check(history: &RunHistory) -> Vec<Finding> {
    let tenants = &history.header.tenants;
    let check_team = |team: &Tenant| {
        let is_parent = |parent: &&Tenant| parent.moving_team.as_ref() == Some(&team.name);
        let parents: Vec<&Tenant> = tenants.iter().filter(is_parent).collect();
        (!parents.is_empty()).then(|| check_parents(history, team, &parents))
    };
    tenants.iter().filter_map(check_team).collect()
}

fn check_parents(history: &RunHistory, team: &Tenant, parents: &[&Tenant]) -> Finding {
    let name = format!("parents {}", team.name);
    if !history.recoveries.is_empty() {
        return Finding::new(name, Verdict::Skipped, "a recovery can lose moves and recorded usage");
    }
    let moves = moves_of(history, team);
    let served = served_requests(history, team, parents, &moves);
    let mut problems = excesses(history, parents, &served.iter().collect::<Vec<_>>());
    let acknowledged = moves.iter().filter(|(op, _)| matches!(op.outcome, Outcome::Ok(_))).count();
    let of_team = served.iter().filter(|request| request.is_of_moving_team).count();
    let open = served.iter().filter(|request| request.parent.is_none()).count();
    let mut summary =
        format!("{acknowledged} moves; {of_team} requests of the team served, {open} of them under either parent");
    let mut is_conclusive = acknowledged > 0 && of_team > 0;
    for &parent in parents {
        let own: Vec<&ServedRequest<'_>> =
            served.iter().filter(|request| request.parent == Some(parent.name.as_str())).collect();
        problems.extend(excesses(history, &[parent], &own));
        let rejected = rejections(history, parent);
        is_conclusive &= rejected > 0 && own.iter().any(|request| !request.is_of_moving_team);
        summary = format!("{summary}; {} served {} and rejected {rejected}", parent.name, own.len());
    }
    if is_conclusive || !problems.is_empty() {
        return Finding::from_problems(name, &problems, summary);
    }
    let verdict = if history.header.time_s < CONCLUSIVE_RUN_S { Verdict::Skipped } else { Verdict::Unknown };
    Finding::new(name, verdict, format!("the run needs moves, responses and rejections, but had {summary}"))
}

/// Returns the moves of `team` that may have taken effect, in order, each with its new parent.
fn moves_of<'a>(history: &'a RunHistory, team: &Tenant) -> Vec<(&'a Op, &'a str)> {
    let possible = history.ops.iter().filter(|op| !matches!(op.outcome, Outcome::Fail(_)));
    let moves = possible.filter_map(|op| match &op.call {
        Call::MoveTeam { team: moved, parent } if *moved == team.name => Some((op, parent.as_str())),
        _ => None,
    });
    moves.collect()
}

fn served_requests<'a>(
    history: &RunHistory,
    team: &'a Tenant,
    parents: &[&'a Tenant],
    moves: &[(&Op, &'a str)],
) -> Vec<ServedRequest<'a>> {
    let late = late_arrivals(history);
    let served = history.arrivals.iter().enumerate().filter_map(|(place, (at_us, arrival))| {
        let op = history.op(arrival.op?)?;
        let Call::Chat(chat) = &op.call else { return None };
        let is_of_moving_team = team.keys.contains(&chat.key);
        let parent = if is_of_moving_team {
            certain_parent(history, team, moves, (op.invoked_us, *at_us))
        } else {
            Some(parents.iter().copied().find(|parent| parent.keys.contains(&chat.key))?.name.as_str())
        };
        let cost = known_tokens(arrival) * NANO_USD_PER_TOKEN;
        Some(ServedRequest { at_us: *at_us, cost, is_late: late.contains(&place), parent, is_of_moving_team })
    });
    served.collect()
}

/// Returns the parent that every node must have had for `team` from `from_us` to `to_us`, if there is one.
fn certain_parent<'a>(
    history: &RunHistory,
    team: &'a Tenant,
    moves: &[(&Op, &'a str)],
    (from_us, to_us): (u64, u64),
) -> Option<&'a str> {
    let acknowledged_us = |op: &Op| op.ended_us.filter(|_| matches!(op.outcome, Outcome::Ok(_)));
    let has_spread = |op: &Op| {
        let spread_us = acknowledged_us(op).map(|at_us| at_us + PROPAGATION_US + history.stall_us);
        spread_us.is_some_and(|spread_us| spread_us <= from_us && history.is_fault_free(op.invoked_us, spread_us))
    };
    let (since_us, parent) = match moves.iter().rev().find(|(op, _)| has_spread(op)) {
        Some(&(op, parent)) => (op.invoked_us, parent),
        None => (0, team.parent.as_deref()?),
    };
    let may_apply =
        |op: &Op| op.invoked_us <= to_us && acknowledged_us(op).unwrap_or(op.invoked_us + UNKNOWN_MOVE_US) > since_us;
    moves.iter().all(|&(op, other)| other == parent || !may_apply(op)).then_some(parent)
}

/// Describes how `requests` exceed the sum of the limits of `parents`, which must all have the same types of limit.
fn excesses(history: &RunHistory, parents: &[&Tenant], requests: &[&ServedRequest<'_>]) -> Vec<String> {
    let total = |limit: fn(&Tenant) -> u64| parents.iter().copied().map(limit).sum::<u64>();
    let names = parents.iter().map(|parent| parent.name.as_str()).collect::<Vec<_>>().join(" and ");
    let mut problems = Vec::new();
    let rate = Bucket { per_sec: total(|parent| parent.rps), burst: total(|parent| parent.burst_requests) };
    let events: Vec<(u64, u64)> =
        requests.iter().filter(|request| !request.is_late).map(|request| (request.at_us, 1)).collect();
    if rate.per_sec > 0 && !is_within_rate(history, rate, &events) {
        problems.push(format!("{names} exceeded {} requests per second with a burst of {}", rate.per_sec, rate.burst));
    }
    let budget = total(|parent| parent.budget_per_day);
    let cost: u64 = requests.iter().map(|request| request.cost).sum();
    if budget > 0 && cost > budget {
        problems.push(format!("{names} spent {cost} of {budget} nano-USD"));
    }
    problems
}

/// Counts the requests of a parent's permanent subteams that were rejected for its type of limit.
fn rejections(history: &RunHistory, parent: &Tenant) -> usize {
    let error = if parent.rps > 0 { "429 rate_limit_exceeded" } else { "429 insufficient_quota" };
    let rejection = Outcome::Fail(error.to_owned());
    let is_below = |op: &Op| matches!(&op.call, Call::Chat(chat) if parent.keys.contains(&chat.key));
    history.ops.iter().filter(|op| op.outcome == rejection && is_below(op)).count()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::{Arrival, Chat, Fault, Header, Value};

    const S: u64 = 1_000_000;

    /// Returns a history in which the team `m` moves from `a` to `b` at 10 s. Each parent has the limits `limits`, and
    /// serves and rejects one request of its own key at the start. `of_team` lists the seconds at which `m` is served.
    fn history(limits: &Tenant, of_team: &[u64]) -> RunHistory {
        let named = |name: &str, rest: Tenant| Tenant { name: name.into(), keys: vec![name.into()], ..rest };
        let parent = |name| named(name, Tenant { moving_team: Some("m".into()), ..limits.clone() });
        let team = named("m", Tenant { parent: Some("a".into()), ..Tenant::default() });
        let header = Header { tenants: vec![parent("a"), parent("b"), team], time_s: 60, ..Header::default() };
        let chat = |key: &str| Call::Chat(Chat { key: key.into(), ..Chat::default() });
        let error = if limits.rps > 0 { "429 rate_limit_exceeded" } else { "429 insufficient_quota" };
        let mut calls = vec![(10, Call::MoveTeam { team: "m".into(), parent: "b".into() }, Outcome::Ok(Value::Set))];
        for key in ["a", "b"] {
            calls.push((0, chat(key), Outcome::Fail(error.into())));
            calls.push((0, chat(key), Outcome::Unknown("left".into())));
        }
        calls.extend(of_team.iter().map(|&at_s| (at_s, chat("m"), Outcome::Unknown("left".into()))));
        let mut history = RunHistory { header, ..RunHistory::default() };
        for (id, (at_s, call, outcome)) in (0..).zip(calls) {
            if matches!(outcome, Outcome::Unknown(_)) {
                history.arrivals.push((at_s * S, Arrival { op: Some(id), emitted_tokens: 1, ..Arrival::default() }));
            }
            history.ops.push(Op { id, node: 1, call, invoked_us: at_s * S, ended_us: Some(at_s * S + 1), outcome });
        }
        history
    }

    fn budget_of_two_requests() -> Tenant {
        Tenant { budget_per_day: 2 * NANO_USD_PER_TOKEN, ..Tenant::default() }
    }

    #[test]
    fn a_moved_team_counts_toward_its_parent_and_around_the_move_toward_either_parent() {
        let verdict = |of_team: &[u64]| check(&history(&budget_of_two_requests(), of_team))[0].verdict;
        assert_eq!(verdict(&[5, 20]), Verdict::Valid);
        assert_eq!(verdict(&[5, 6]), Verdict::Invalid);
        assert_eq!(verdict(&[20, 21]), Verdict::Invalid);
        assert_eq!(verdict(&[11, 20]), Verdict::Valid);
        assert_eq!(verdict(&[11, 11, 11]), Verdict::Invalid);

        let rate = Tenant { rps: 1, burst_requests: 1, ..Tenant::default() };
        let verdict = |of_team: &[u64]| check(&history(&rate, of_team))[0].verdict;
        assert_eq!(verdict(&[5, 11, 11, 20]), Verdict::Valid);
        assert_eq!(verdict(&[20, 20]), Verdict::Invalid);
        assert_eq!(verdict(&[11, 11, 11]), Verdict::Invalid);
    }

    #[test]
    fn a_fault_can_delay_a_move_but_cannot_raise_the_sum_of_the_limits() {
        let verdict = |of_team: &[u64]| {
            let faults = vec![Fault { from_us: 9 * S, ..Fault::default() }];
            check(&RunHistory { faults, ..history(&budget_of_two_requests(), of_team) })[0].verdict
        };
        assert_eq!(verdict(&[20, 21]), Verdict::Valid);
        assert_eq!(verdict(&[20, 21, 22]), Verdict::Invalid);
    }

    #[test]
    fn a_run_without_a_move_a_rejection_or_a_response_is_not_a_pass() {
        for missing in [0, 1, 2, 5] {
            let mut history = history(&budget_of_two_requests(), &[5]);
            history.ops.remove(missing);
            assert_eq!(check(&history)[0].verdict, Verdict::Unknown, "without operation {missing}");
        }
    }
}
