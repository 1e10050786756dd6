//! The arrival curve checker, which verifies that upstream arrivals respect every token bucket. With burst B, rate R
//! and an allowed send delay d, no interval of length t may contain more than B + R (t + d) units.
//!
//! For arrivals at `t_1 <= t_2 <= ..` with amounts `a_k` and running total `C_k`, the excess of the interval i..=j is
//! `(C_j - R t_j) - (C_{i-1} - R t_i) - B`. Tracking the minimum of the second term covers all intervals in one pass.
//! The excess divided by R is the d that the history requires. The checker reports this d and compares it with the
//! guaranteed delay (100 ms between the last clock read and the write) plus the machine's longest stall.
//!
//! The checker covers the buckets of pools, and the buckets of keys, users and teams across all pools.
//!
//! One request may be larger than B, up to one minute of the rate. The largest such request then takes the place of B.
//! A request above that size must never arrive, however few tokens it ends up using.
//!
//! Usage that an upstream reports beyond the request's own cap is not counted, because it could not be known in
//! advance. The limits of a `fail_open` pool apply only in fault-free periods.
//!
//! A node that is paused between the clock read and the write sends up to one late request per thread. That many
//! arrivals from the node are ignored immediately after its pause.

use super::{Checker, Finding, Verdict};
use crate::db::PROMPT_TOKENS;
use crate::history::{Arrival, Bucket, Call, Limits, RunHistory};
use std::collections::BTreeSet;

/// The maximum delay that the gateway guarantees between checking that a request's admission is still valid and writing
/// the request upstream, in microseconds.
const SEND_DELAY_US: u64 = 100_000;
/// The time window, in microseconds, after a paused node resumes, in which requests that it admitted before the pause
/// can still reach the upstream. A limited number of these late requests are exempt from the rate limit check.
const AFTER_PAUSE_US: u64 = 250_000;

pub(super) const CHECKER: Checker = Checker {
    name: "curve",
    claim: "for every bucket, arrivals in any interval t total at most B + R (t + d), d = 100 ms + stall",
    check,
};

/// The time interval in which the requests that reached the upstream came closest to the rate limit, or exceeded it by
/// the most. The limit for an interval is the token bucket's burst capacity plus its refill during that interval.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct WorstInterval {
    from_us: u64,
    to_us: u64,
    amount: u64,
    /// The amount by which arrivals in the interval exceed the burst plus the refill during the interval, in millionths
    /// of a token or request. It is negative if they stay within the limit.
    excess: i128,
}

fn check(history: &RunHistory) -> Vec<Finding> {
    let late = late_arrivals(history);
    let check_limits = |limits: &Limits<'_>| {
        let buckets = [("tokens", limits.tokens), ("requests", limits.requests)].into_iter();
        let buckets = buckets.filter(|(_, bucket)| bucket.per_sec > 0);
        buckets.map(|(dimension, bucket)| check_bucket(history, limits, dimension, bucket, &late)).collect::<Vec<_>>()
    };
    history.limits().iter().flat_map(check_limits).collect()
}

fn check_bucket(
    history: &RunHistory,
    limits: &Limits<'_>,
    dimension: &str,
    limit: Bucket,
    late: &BTreeSet<usize>,
) -> Finding {
    let name = format!("curve {} {dimension}", limits.name);
    let arrivals = history.arrivals.iter().enumerate().filter(|(place, (at_us, arrival))| {
        !late.contains(place) && history.counts_toward(limits, arrival, (*at_us, *at_us))
    });
    let mut limit = limit;
    if dimension == "tokens" {
        let allowed = limit.burst.max(limit.per_sec.saturating_mul(60));
        let all =
            history.arrivals.iter().filter(|(at_us, arrival)| history.counts_toward(limits, arrival, (*at_us, *at_us)));
        let largest = all.filter_map(|(_, arrival)| requested_tokens(history, arrival)).max().unwrap_or(0);
        if largest > allowed {
            let message =
                format!("a request of {largest} tokens arrived, and the limit allows {allowed} in one request");
            return Finding::new(name, Verdict::Invalid, message);
        }
        limit.burst = limit.burst.max(largest);
    }
    let events: Vec<(u64, u64)> = arrivals
        .map(|(_, (at_us, arrival))| (*at_us, if dimension == "tokens" { counted_tokens(history, arrival) } else { 1 }))
        .collect();
    let Some(worst) = worst_interval(limit, &events) else {
        return Finding::new(name, Verdict::Skipped, "no request reached the upstream");
    };
    let d_us = required_slack_us(limit, &worst);
    let allowed_us = SEND_DELAY_US + history.stall_us;
    let verdict = if d_us <= allowed_us { Verdict::Valid } else { Verdict::Invalid };
    let summary = format!(
        "{} arrivals; the worst interval had {} in {:.3} s (from {} us); d = {:.1} ms of {:.1} ms; \
         {} late after pauses",
        events.len(),
        worst.amount,
        (worst.to_us - worst.from_us) as f64 / 1e6,
        worst.from_us,
        d_us as f64 / 1e3,
        allowed_us as f64 / 1e3,
        late.len(),
    );
    Finding::new(name, verdict, summary)
}

/// Returns the number of tokens that a request that reached the upstream counts against the token rate limit: its
/// reported usage, capped at its prompt tokens plus `max_tokens`.
fn counted_tokens(history: &RunHistory, arrival: &Arrival) -> u64 {
    arrival.tokens(PROMPT_TOKENS).min(requested_tokens(history, arrival).unwrap_or(u64::MAX))
}

/// Returns the maximum number of tokens that the client request behind an upstream arrival could use: its prompt tokens
/// plus `max_tokens`. Returns `None` if the arrival is not a known chat request.
fn requested_tokens(history: &RunHistory, arrival: &Arrival) -> Option<u64> {
    match &history.op(arrival.op?)?.call {
        Call::Chat(chat) => Some(PROMPT_TOKENS + chat.max_tokens),
        _ => None,
    }
}

/// Returns the indexes of the upstream requests that are exempt from the rate limit check, because a node was paused
/// just as it was about to send them. For each pause, these are the first requests to reach the upstream after the node
/// resumed, up to one per worker thread.
pub(super) fn late_arrivals(history: &RunHistory) -> BTreeSet<usize> {
    let mut late = BTreeSet::new();
    for fault in
        history.faults.iter().filter(|fault| fault.nemesis.starts_with("pause") && fault.took_effect_us.is_some())
    {
        let (Some(struck_us), Some(resumed_us)) = (fault.took_effect_us, fault.to_us) else { continue };
        let in_hand = history.arrivals.iter().enumerate().filter(|(_, (at_us, arrival))| {
            let op = arrival.op.and_then(|op| history.op(op));
            let soon_after = resumed_us.saturating_sub(20_000)..resumed_us + AFTER_PAUSE_US;
            soon_after.contains(at_us)
                && op.is_some_and(|op| fault.nodes.contains(&op.node) && op.invoked_us < struck_us)
        });
        let threads = usize::try_from(history.header.worker_threads).unwrap_or(0);
        late.extend(in_hand.map(|(place, _)| place).take(threads));
    }
    late
}

/// Returns whether `events`, which are `(time in microseconds, units)` in order of time, respect the token bucket.
pub(super) fn is_within_rate(history: &RunHistory, limit: Bucket, events: &[(u64, u64)]) -> bool {
    let allowed_us = SEND_DELAY_US + history.stall_us;
    worst_interval(limit, events).is_none_or(|worst| required_slack_us(limit, &worst) <= allowed_us)
}

fn worst_interval(limit: Bucket, events: &[(u64, u64)]) -> Option<WorstInterval> {
    let mut worst: Option<WorstInterval> = None;
    let mut floor: Option<(i128, u64, u64)> = None;
    let mut total: u64 = 0;
    for &(at_us, amount) in events {
        let refilled = i128::from(at_us) * i128::from(limit.per_sec);
        let start = i128::from(total) * 1_000_000 - refilled;
        if floor.is_none_or(|(low, ..)| start < low) {
            floor = Some((start, at_us, total));
        }
        total += amount;
        let Some((low, from_us, before)) = floor else { continue };
        let excess = (i128::from(total) - i128::from(limit.burst)) * 1_000_000 - refilled - low;
        if worst.is_none_or(|worst| excess > worst.excess) {
            worst = Some(WorstInterval { from_us, to_us: at_us, amount: total - before, excess });
        }
    }
    worst
}

/// Returns how long the token bucket takes to refill the excess of the interval `worst`, in microseconds and rounded
/// up. The rate limit counts as respected only if the allowed delay between admitting and sending a request is at least
/// this long.
fn required_slack_us(limit: Bucket, worst: &WorstInterval) -> u64 {
    let per_sec = i128::from(limit.per_sec.max(1));
    u64::try_from(worst.excess.max(0).div_euclid(per_sec) + i128::from(worst.excess.max(0) % per_sec > 0))
        .unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::{Chat, Header, Op, Outcome, Pool, Tenant};
    use crate::rng::Rng;

    fn run(arrivals: &[(u64, u64)]) -> Finding {
        let pool = Pool { name: "m".into(), tokens_per_sec: 100, burst_tokens: 50, ..Pool::default() };
        let arrival = |&(at_us, tokens): &(u64, u64)| {
            let used = Arrival {
                model: "m".into(),
                prompt_tokens: Some(tokens),
                completion_tokens: Some(0),
                ..Arrival::default()
            };
            (at_us, used)
        };
        let header = Header { pools: vec![pool], ..Header::default() };
        let history = RunHistory { header, arrivals: arrivals.iter().map(arrival).collect(), ..RunHistory::default() };
        check(&history).remove(0)
    }

    #[test]
    fn a_burst_plus_refill_is_valid_and_twice_the_burst_is_not() {
        assert_eq!(run(&[(0, 50), (1_000_000, 50)]).verdict, Verdict::Valid);
        let broken = run(&[(0, 50), (1_000, 50)]);
        assert_eq!(broken.verdict, Verdict::Invalid, "{}", broken.said);
        assert!(broken.said.contains("had 100 in 0.001 s"), "{}", broken.said);
        // An excess of 10 units equals 100 ms at this rate, which is exactly the guaranteed delay.
        assert_eq!(run(&[(0, 60)]).verdict, Verdict::Valid);
        assert_eq!(run(&[(0, 61)]).verdict, Verdict::Invalid);
        assert_eq!(run(&[]).verdict, Verdict::Skipped);
    }

    #[test]
    fn one_request_may_take_a_minute_of_the_rate_and_no_more() {
        let verdict = |sizes: &[u64]| {
            let op = |(id, size): (usize, &u64)| Op {
                id: id as u64,
                node: 1,
                call: Call::Chat(Chat { max_tokens: size - PROMPT_TOKENS, ..Chat::default() }),
                invoked_us: 0,
                ended_us: None,
                outcome: Outcome::Unknown("timeout".into()),
            };
            let arrival = |(id, size): (usize, &u64)| {
                let used = Arrival { prompt_tokens: Some(0), completion_tokens: Some(*size), ..Arrival::default() };
                (0, Arrival { op: Some(id as u64), model: "m".into(), ..used })
            };
            let pool = Pool { name: "m".into(), tokens_per_sec: 10, burst_tokens: 50, ..Pool::default() };
            let history = RunHistory {
                header: Header { pools: vec![pool], ..Header::default() },
                ops: sizes.iter().enumerate().map(op).collect(),
                arrivals: sizes.iter().enumerate().map(arrival).collect(),
                ..RunHistory::default()
            };
            check(&history)[0].verdict
        };
        assert_eq!(verdict(&[600]), Verdict::Valid);
        assert_eq!(verdict(&[601]), Verdict::Invalid);
        assert_eq!(verdict(&[600, 50]), Verdict::Invalid);
    }

    #[test]
    fn the_single_pass_agrees_with_checking_all_intervals() {
        let mut chance = Rng::from_seed(1, "curve");
        for _ in 0..200 {
            let limit = Bucket { per_sec: chance.range(0, 3_000_000), burst: chance.range(0, 100) };
            let mut events: Vec<(u64, u64)> = (0..20).map(|_| (chance.range(0, 99), chance.range(0, 40))).collect();
            events.sort_unstable();
            let mut naive = i128::MIN;
            for i in 0..events.len() {
                for j in i..events.len() {
                    let sum: u64 = events[i..=j].iter().map(|event| event.1).sum();
                    let span = i128::from(events[j].0 - events[i].0) * i128::from(limit.per_sec);
                    naive = naive.max((i128::from(sum) - i128::from(limit.burst)) * 1_000_000 - span);
                }
            }
            assert_eq!(worst_interval(limit, &events).map(|worst| worst.excess), Some(naive));
        }
    }

    #[test]
    fn a_tenants_rate_applies_across_all_its_keys_and_pools() {
        let verdict = |keys: &[&str]| {
            let op = |(id, key): (usize, &&str)| Op {
                id: id as u64,
                node: 1,
                call: Call::Chat(Chat { key: (*key).to_owned(), ..Chat::default() }),
                invoked_us: 0,
                ended_us: None,
                outcome: Outcome::Unknown("timeout".into()),
            };
            let arrival = |id| (0, Arrival { op: Some(id), model: format!("m{id}"), ..Arrival::default() });
            let keys_of_team = vec!["a".to_owned(), "b".to_owned()];
            let team = Tenant { keys: keys_of_team, rps: 1, burst_requests: 2, ..Tenant::default() };
            check(&RunHistory {
                header: Header { tenants: vec![team], ..Header::default() },
                ops: keys.iter().enumerate().map(op).collect(),
                arrivals: (0..keys.len() as u64).map(arrival).collect(),
                ..RunHistory::default()
            })[0]
                .verdict
        };
        assert_eq!(verdict(&["a", "b", "other", "other"]), Verdict::Valid);
        assert_eq!(verdict(&["a", "b", "a"]), Verdict::Invalid);
    }
}
