//! The permits checker, which verifies that a pool, key, user or team never has more concurrent upstream requests than
//! its limit allows.

use super::{Checker, Finding, Verdict};
use crate::history::{Arrival, Limits, RunHistory};

pub(super) const CHECKER: Checker = Checker {
    name: "permits",
    claim: "never more than C requests of a pool or tenant in flight at the upstream",
    check,
};

fn check(history: &RunHistory) -> Vec<Finding> {
    history.limits().iter().filter(|limits| limits.concurrent > 0).map(|limits| check_limits(history, limits)).collect()
}

fn check_limits(history: &RunHistory, limits: &Limits<'_>) -> Finding {
    let limit = limits.concurrent;
    let counts = |at_us: u64, arrival: &Arrival| {
        history.counts_toward(limits, arrival, (at_us, arrival.ended_us.unwrap_or(u64::MAX)))
    };
    // Within one microsecond, ends sort before starts, because the upstream records an end before the client sees it.
    let mut edges: Vec<(u64, i64)> = Vec::new();
    for (at_us, arrival) in history.arrivals.iter().filter(|(at_us, arrival)| counts(*at_us, arrival)) {
        edges.push((*at_us, 1));
        edges.extend(history.slot_held_until(limits, arrival).map(|until_us| (until_us.max(*at_us), -1)));
    }
    edges.sort_unstable();
    let mut now = 0;
    let mut peak = 0;
    let mut peak_us = 0;
    for (at_us, change) in &edges {
        now += change;
        if now > peak {
            (peak, peak_us) = (now, *at_us);
        }
    }
    let name = format!("permits {}", limits.name);
    if edges.is_empty() {
        return Finding::new(name, Verdict::Skipped, "no request reached the upstream");
    }
    let verdict = if peak <= i64::try_from(limit).unwrap_or(i64::MAX) { Verdict::Valid } else { Verdict::Invalid };
    Finding::new(name, verdict, format!("at most {peak} of {limit} in flight (at {peak_us} us)"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::{Call, Chat, Header, Op, Outcome, Pool, Tenant};

    #[test]
    fn exceeding_the_concurrency_limit_by_one_is_invalid() {
        let arrival = |from: u64, to| (from, Arrival { model: "m".into(), ended_us: to, ..Arrival::default() });
        let verdict = |arrivals| {
            let pool = Pool { name: "m".into(), concurrent: 2, ..Pool::default() };
            let header = Header { pools: vec![pool], ..Header::default() };
            check(&RunHistory { header, arrivals, ..RunHistory::default() })[0].verdict
        };
        let apart = vec![arrival(1, Some(5)), arrival(2, Some(6)), arrival(5, Some(9))];
        assert_eq!(verdict(apart), Verdict::Valid);
        let beside = vec![arrival(1, Some(5)), arrival(2, Some(6)), arrival(4, Some(9))];
        assert_eq!(verdict(beside), Verdict::Invalid);
        assert_eq!(verdict(vec![arrival(1, None), arrival(2, None), arrival(9, None)]), Verdict::Invalid);
    }

    #[test]
    fn a_disconnect_releases_the_slot_of_a_key_but_not_of_a_pool() {
        // The first client leaves after 5 ms, if it leaves. The second request arrives at `second_us`.
        let verdicts = |outcome: &str, second_us| {
            let pool = Pool { name: "m".into(), concurrent: 1, ..Pool::default() };
            let tenant = Tenant { keys: vec!["k".into()], concurrent: 1, ..Tenant::default() };
            let header = Header { pools: vec![pool], tenants: vec![tenant], ..Header::default() };
            let op = |id, leaves_ms, outcome: &str| {
                let call = Call::Chat(Chat { key: "k".into(), leaves_ms, ..Chat::default() });
                Op { id, node: 1, call, invoked_us: 0, ended_us: None, outcome: Outcome::Unknown(outcome.into()) }
            };
            let arrival = |op| Arrival { op: Some(op), model: "m".into(), ended_us: Some(9_000), ..Arrival::default() };
            let ops = vec![op(1, Some(5), outcome), op(2, None, "timeout")];
            let arrivals = vec![(1_000, arrival(1)), (second_us, arrival(2))];
            let findings = check(&RunHistory { header, ops, arrivals, ..RunHistory::default() });
            [findings[0].verdict, findings[1].verdict]
        };
        assert_eq!(verdicts("left", 6_000), [Verdict::Invalid, Verdict::Valid]);
        assert_eq!(verdicts("left", 4_000), [Verdict::Invalid, Verdict::Invalid]);
        assert_eq!(verdicts("timeout", 6_000), [Verdict::Invalid, Verdict::Invalid]);
    }
}
