//! Measures the share of a limit that was served in a time window, from upstream arrivals and client requests.
//!
//! Only time in which demand exceeded capacity counts, meaning that a request waited or was rejected. In that time t, a
//! bucket with a rate of R units per second allows R t, and a limit of C slots allows C t. Previously accumulated
//! tokens are served in addition, so a share can exceed 100%. Urgent requests demand less than the capacity and have
//! the highest priority, so all of them must be served.
//!
//! Some requests are not expected to succeed and do not count: requests to a node during its fault and the following
//! second, requests to a node that started without access to the API keys, and requests that get 401 while the database
//! is empty.

use super::concurrency_usage::{BaseLatency, slot_usage};
use crate::db::PROMPT_TOKENS;
use crate::history::{Arrival, Call, Chat, Limits, Op, Outcome, RunHistory};
use serde::Serialize;
use std::collections::HashMap;

/// The threshold above which a request counts as having queued for capacity, measured from sending the request to its
/// arrival at the upstream. Shorter delays are attributed to normal processing on the test machine.
const WAIT_THRESHOLD_US: u64 = 100_000;
/// The longest gap between two queued requests for which demand still counts as continuously exceeding a rate limit. No
/// capacity is lost in such a short gap, because the token bucket keeps the tokens that it refills during it.
const DEMAND_GAP_US_MAX: u64 = 1_000_000;
/// The longest gap between two queued requests that still counts as continuous excess demand for a concurrency limit.
/// It allows for the time between a client's response and its next request.
const SLOT_TURNAROUND_US: u64 = 100_000;
/// The minimum duration of excess demand that is needed to measure a limit's utilization to within 5%. Shorter windows
/// are not measured.
const WINDOW_US_MIN: u64 = 4_000_000;
const URGENT_REQUESTS_MIN: usize = 20;
/// The time that a node has to reconnect after its fault is repaired. TCP waits this long before it resends a lost SYN.
const REJOIN_US: u64 = 1_000_000;
/// The response to an API key that is not in the database.
const UNKNOWN_KEY: &str = "401 invalid_api_key";

/// The resource that a limit applies to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Kind {
    /// Requests per second.
    Requests,
    /// Tokens per second.
    Tokens,
    /// Concurrent requests.
    Slots,
    /// The requests with the highest priority (0). This variant is not a limit. It reuses the utilization measurement
    /// to report the percentage of these requests that were served.
    Urgent,
}

impl Kind {
    /// All limit kinds.
    pub(crate) const ALL: [Self; 4] = [Self::Requests, Self::Tokens, Self::Slots, Self::Urgent];
}

/// The usage of a limit during a time span. For a concurrency limit, `units` is the number of slots in use during the
/// span. For a rate limit, the span is a single instant, and `units` is the number of requests or tokens consumed.
#[derive(Clone, Copy, Debug)]
struct UsageSpan {
    from_us: u64,
    to_us: u64,
    units: u64,
}

/// A limit, its usage, and the periods in which demand exceeded it.
#[derive(Debug)]
pub(super) struct LimitUsage {
    pub(super) name: String,
    pub(super) kind: Kind,
    /// The size of the limit: requests or tokens per second, or the number of concurrency slots.
    limit: u64,
    /// The usage of the limited resource over time, as sorted, non-overlapping time spans.
    usage: Vec<UsageSpan>,
    /// The `(start, end)` times, in microseconds, of the periods in which demand exceeded the limit. They are sorted
    /// and do not overlap.
    excess_demand: Vec<(u64, u64)>,
    /// The time at which each highest-priority request was sent, in microseconds. The list is empty unless `kind` is
    /// `Kind::Urgent`.
    urgent_starts_us: Vec<u64>,
    base_latency: BaseLatency,
}

impl LimitUsage {
    /// Measures the usage of every limit that the workload is meant to saturate. If a limit's traffic mixes priority 0
    /// with other priorities, also adds an entry that measures how many priority 0 requests were served.
    pub(super) fn measure_all(history: &RunHistory) -> Vec<Self> {
        let arrived: HashMap<u64, u64> =
            history.arrivals.iter().filter_map(|(at_us, arrival)| Some((arrival.op?, *at_us))).collect();
        let base_latency = BaseLatency::from_history(history);
        let mut all = Vec::new();
        for limits in history.limits().iter().filter(|limits| limits.is_contended) {
            let demand = Demand::from_history(history, limits, &arrived);
            for (kind, limit) in [
                (Kind::Requests, limits.requests.per_sec),
                (Kind::Tokens, limits.tokens.per_sec),
                (Kind::Slots, limits.concurrent),
            ] {
                if limit > 0 {
                    all.push(Self::measure(history, limits, (kind, limit), (&demand, &base_latency)));
                }
            }
            all.extend(Self::measure_urgent(limits, &demand));
        }
        all
    }

    fn measure(
        history: &RunHistory,
        limits: &Limits<'_>,
        (kind, limit): (Kind, u64),
        (demand, base_latency): (&Demand<'_>, &BaseLatency),
    ) -> Self {
        let arrivals =
            history.arrivals.iter().filter(|(at_us, one)| history.counts_toward(limits, one, (*at_us, *at_us)));
        let (usage, gap_us) = match kind {
            Kind::Slots => {
                let held = slot_usage(history, base_latency, limit, arrivals);
                (
                    held.iter()
                        .map(|one| UsageSpan { from_us: one.from_us, to_us: one.to_us, units: one.slots })
                        .collect(),
                    SLOT_TURNAROUND_US,
                )
            }
            _ => {
                let units = |one: &Arrival| if kind == Kind::Tokens { one.tokens(PROMPT_TOKENS) } else { 1 };
                let usage =
                    |(at_us, one): &(u64, Arrival)| UsageSpan { from_us: *at_us, to_us: *at_us, units: units(one) };
                (arrivals.map(usage).collect(), DEMAND_GAP_US_MAX)
            }
        };
        let wanted = merge_spans(demand.waits.clone(), gap_us);
        Self {
            name: limits.name.clone(),
            kind,
            limit,
            usage,
            excess_demand: wanted,
            urgent_starts_us: Vec::new(),
            base_latency: base_latency.clone(),
        }
    }

    fn measure_urgent(limits: &Limits<'_>, demand: &Demand<'_>) -> Option<Self> {
        let urgent: Vec<_> = demand.ops.iter().filter(|(_, chat)| chat.priority == 0).collect();
        if urgent.is_empty() || urgent.len() == demand.ops.len() {
            return None;
        }
        let served = urgent.iter().filter(|(op, _)| op.response().is_some());
        let usage =
            served.map(|(op, _)| UsageSpan { from_us: op.invoked_us, to_us: op.invoked_us, units: 1 }).collect();
        let outline = urgent.iter().map(|(op, _)| op.invoked_us).collect();
        Some(Self {
            name: limits.name.clone(),
            kind: Kind::Urgent,
            limit: 0,
            usage,
            excess_demand: Vec::new(),
            urgent_starts_us: outline,
            base_latency: BaseLatency::default(),
        })
    }

    /// Returns the limit's utilization in a time window: the amount served as a percentage of the amount allowed,
    /// counting only the time in which demand exceeded the limit. `off_us` is deducted as time in which no service is
    /// expected, such as an election. Returns `None` if there is too little data or the test machine was too slow.
    pub(super) fn utilization_percent(&self, (from_us, to_us): (u64, u64), off_us: u64) -> Option<f64> {
        if self.kind == Kind::Urgent {
            let outline = self.urgent_starts_us.iter().filter(|at_us| (from_us..to_us).contains(at_us)).count();
            return (outline >= URGENT_REQUESTS_MIN)
                .then(|| 100.0 * self.served_amount(from_us, to_us) / outline as f64);
        }
        let clipped = self.excess_demand.iter().map(|(from, to)| (from_us.max(*from), to_us.min(*to)));
        let spans: Vec<(u64, u64)> = clipped.filter(|(from, to)| from < to).collect();
        let wanted_us: u64 = spans.iter().map(|(from, to)| to - from).sum();
        let counted_us = wanted_us.saturating_sub(off_us);
        // A window with intermittent demand carries less information than its length suggests.
        if counted_us < WINDOW_US_MIN || wanted_us * 10 < (to_us - from_us) * 8 {
            return None;
        }
        if self.kind == Kind::Slots && !self.base_latency.is_low(from_us, to_us) {
            return None;
        }
        let served =
            spans.iter().map(|(from, to)| self.served_amount(*from, *to)).fold(0.0, |sum, served| sum + served);
        Some(100.0 * served / (self.limit as f64 * counted_us as f64 / 1e6))
    }

    /// Returns the size of the largest request in a time window, as a percentage of what the rate limit allows in that
    /// window. It serves as the measurement tolerance, because a request can arrive just before or just after the end
    /// of the window by chance.
    pub(super) fn largest_request_percent(&self, (from_us, to_us): (u64, u64)) -> f64 {
        if !matches!(self.kind, Kind::Requests | Kind::Tokens) {
            return 0.0;
        }
        let first = self.usage.partition_point(|usage| usage.to_us < from_us);
        let within = self.usage[first..].iter().take_while(|usage| usage.from_us < to_us);
        let largest = within.map(|usage| usage.units).max().unwrap_or(0);
        100.0 * largest as f64 / (self.limit as f64 * (to_us - from_us) as f64 / 1e6)
    }

    /// Returns the amount served between `from_us` and `to_us`. The unit is slot-seconds for a concurrency limit, and
    /// requests or tokens otherwise.
    fn served_amount(&self, from_us: u64, to_us: u64) -> f64 {
        let first = self.usage.partition_point(|usage| usage.to_us < from_us);
        let within = self.usage[first..].iter().take_while(|usage| usage.from_us < to_us);
        let amount = |usage: &UsageSpan| match self.kind {
            Kind::Slots => {
                let held_us = usage.to_us.min(to_us).saturating_sub(usage.from_us.max(from_us));
                usage.units as f64 * held_us as f64 / 1e6
            }
            _ => usage.units as f64,
        };
        within.map(amount).fold(0.0, |sum, amount| sum + amount)
    }
}

/// The client requests that count toward one limit, and the periods in which they waited. Requests to a node that had a
/// fault are excluded.
struct Demand<'a> {
    ops: Vec<(&'a Op, &'a Chat)>,
    /// The `(start, end)` times, in microseconds, of the wait of each request that was not served immediately.
    waits: Vec<(u64, u64)>,
}

impl<'a> Demand<'a> {
    fn from_history(history: &'a RunHistory, limits: &Limits<'_>, arrived: &HashMap<u64, u64>) -> Self {
        let mut ops = Vec::new();
        let mut waits = Vec::new();
        let until_us = history.stage_start_us("mend").unwrap_or(u64::MAX);
        let without_keys = history.periods_without_keys();
        let lacks_keys =
            |op: &Op| without_keys.iter().any(|(node, period)| *node == op.node && period.contains(&op.invoked_us));
        let is_unknown_key = |op: &Op| matches!(&op.outcome, Outcome::Fail(error) if error == UNKNOWN_KEY);
        for op in history.ops.iter().take_while(|op| op.invoked_us < until_us) {
            let (Call::Chat(chat), Some(ended_us)) = (&op.call, op.ended_us) else { continue };
            if !limits.applies_to(chat)
                || history.had_fault(op.node, op.invoked_us.saturating_sub(REJOIN_US), ended_us)
                || lacks_keys(op)
                || (is_unknown_key(op) && history.was_database_empty(ended_us))
            {
                continue;
            }
            ops.push((op, chat));
            match arrived.get(&op.id) {
                Some(at_us) if at_us.saturating_sub(op.invoked_us) < WAIT_THRESHOLD_US => {}
                Some(at_us) => waits.push((op.invoked_us, *at_us)),
                None => waits.push((op.invoked_us, ended_us)),
            }
        }
        Self { ops, waits }
    }
}

/// Sorts the `(start, end)` time spans, and merges neighbors that are at most `gap_us` apart.
fn merge_spans(mut spans: Vec<(u64, u64)>, gap_us: u64) -> Vec<(u64, u64)> {
    spans.sort_unstable();
    let mut merged: Vec<(u64, u64)> = Vec::new();
    for (from_us, to_us) in spans {
        match merged.last_mut() {
            Some(last) if from_us <= last.1.saturating_add(gap_us) => last.1 = last.1.max(to_us),
            _ => merged.push((from_us, to_us)),
        }
    }
    merged
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::{ChatResponse, Fault, Header, POSTGRES_EMPTY, Pool, REPLACE, Value};

    const S: u64 = 1_000_000;
    const REFUSED: &str = "429 rate_limit_exceeded";

    /// The node and priority of a request, and its time span at the upstream if it arrived there.
    type TimedRequest = (u64, u8, Option<(u64, u64)>);

    fn history(pool: Pool, calls: &[TimedRequest]) -> RunHistory {
        let op = |(id, &(node, priority, at)): (usize, &TimedRequest)| Op {
            id: id as u64,
            node,
            call: Call::Chat(Chat { model: "m".into(), priority, ..Chat::default() }),
            invoked_us: at.map_or(id as u64 * S / 2, |(from_us, _)| from_us),
            ended_us: Some(at.map_or(id as u64 * S / 2 + S, |(_, to_us)| to_us)),
            outcome: at.map_or(Outcome::Fail(REFUSED.into()), |_| Outcome::Ok(Value::Chat(ChatResponse::default()))),
        };
        let arrival = |(id, (_, _, at)): (usize, &TimedRequest)| {
            let (from_us, to_us) = (*at)?;
            let op = Some(id as u64);
            let ended_us = Some(to_us);
            let model = "m".into();
            Some((from_us, Arrival { op, model, ended_us, ..Arrival::default() }))
        };
        RunHistory {
            header: Header { pools: vec![Pool { name: "m".into(), is_contended: true, ..pool }], ..Header::default() },
            ops: calls.iter().enumerate().map(op).collect(),
            arrivals: calls.iter().enumerate().filter_map(arrival).collect(),
            ..RunHistory::default()
        }
    }

    fn percent(history: &RunHistory, kind: Kind, window: (u64, u64)) -> Option<u64> {
        let all = LimitUsage::measure_all(history);
        let measured = all.iter().find(|measured| measured.kind == kind)?;
        measured.utilization_percent(window, 0).map(|percent| percent.round() as u64)
    }

    #[test]
    fn slot_usage_is_weighted_by_time_in_use() {
        // One of the two slots is always in use, and the other half of the time. Other requests wait from 0 to 11 s.
        let mut calls: Vec<_> = (0..21).map(|_| (1, 5, None)).collect();
        calls.extend([(2, 5, Some((0, 10 * S))), (3, 5, Some((0, 5 * S)))]);
        let mut history = history(Pool { concurrent: 2, ..Pool::default() }, &calls);
        history.arrivals.sort_by_key(|(at_us, _)| *at_us);
        assert_eq!(percent(&history, Kind::Slots, (0, 10 * S)), Some(75));
        assert_eq!(percent(&history, Kind::Slots, (0, 5 * S)), Some(100));
    }

    #[test]
    fn a_share_is_reported_only_while_demand_exceeds_the_limit() {
        let calls: Vec<_> = (0..21).map(|_| (1, 5, None)).collect();
        let history = history(Pool { rps: 10, ..Pool::default() }, &calls);
        assert_eq!(percent(&history, Kind::Requests, (0, 10 * S)), Some(0));
        assert_eq!(percent(&history, Kind::Requests, (0, 3 * S)), None, "too short");
        assert_eq!(percent(&history, Kind::Requests, (5 * S, 20 * S)), None, "there is no demand after 11 s");
    }

    #[test]
    fn a_node_is_excused_only_while_it_cannot_know_any_key() {
        // Node 2 is back at 2.5 s, but rejects the urgent requests that it gets at 4 and 4.5 s.
        let mut calls: Vec<_> = (0..22).map(|at| (1, 0, Some((at * S / 2, at * S / 2 + 1)))).collect();
        (calls[8], calls[9]) = ((2, 0, None), (2, 0, None));
        calls.push((1, 5, None));
        let served = |nemesis: &str, outage: &str, outage_ends_us| {
            let mut history = history(Pool { rps: 10, ..Pool::default() }, &calls);
            let fault =
                |nemesis: &str, nodes, to_us| Fault { nemesis: nemesis.into(), nodes, to_us, ..Fault::default() };
            history.faults =
                vec![fault(nemesis, vec![2], Some(5 * S / 2)), fault(outage, vec![], Some(outage_ends_us))];
            percent(&history, Kind::Urgent, (0, 11 * S))
        };
        assert_eq!(served(REPLACE, "postgres-kill", 5 * S), Some(100));
        assert_eq!(served("kill", "postgres-kill", 5 * S), Some(91), "the node has a snapshot of the keys");
        assert_eq!(served(REPLACE, "postgres-kill", S), Some(91), "the database was back before the node");
    }

    /// Returns the share of 22 urgent requests that is served if node 2 responds with `error` at 4 and 4.5 s.
    fn served_with_two_failures(error: &str, nemesis: &str, nodes: Vec<u64>, to_us: u64) -> Option<u64> {
        let mut calls: Vec<_> = (0..22).map(|at| (1, 0, Some((at * S / 2, at * S / 2 + 1)))).collect();
        (calls[8], calls[9]) = ((2, 0, None), (2, 0, None));
        calls.push((1, 5, None));
        let mut history = history(Pool { rps: 10, ..Pool::default() }, &calls);
        history.ops[8..10].iter_mut().for_each(|op| op.outcome = Outcome::Fail(error.into()));
        history.faults = vec![Fault { nemesis: nemesis.into(), nodes, to_us: Some(to_us), ..Fault::default() }];
        percent(&history, Kind::Urgent, (0, 11 * S))
    }

    #[test]
    fn only_a_401_is_excused_and_only_while_the_database_is_empty() {
        assert_eq!(served_with_two_failures(UNKNOWN_KEY, POSTGRES_EMPTY, vec![], 6 * S), Some(100));
        assert_eq!(served_with_two_failures(REFUSED, POSTGRES_EMPTY, vec![], 6 * S), Some(91));
        assert_eq!(served_with_two_failures(UNKNOWN_KEY, POSTGRES_EMPTY, vec![], 2 * S), Some(91));
        assert_eq!(served_with_two_failures(UNKNOWN_KEY, "postgres-kill", vec![], 6 * S), Some(91));
    }

    #[test]
    fn only_the_isolated_node_has_one_second_to_reconnect() {
        assert_eq!(served_with_two_failures(REFUSED, "isolate", vec![2], 7 * S / 2), Some(100));
        assert_eq!(served_with_two_failures(REFUSED, "isolate", vec![2], 5 * S / 2), Some(91));
        assert_eq!(served_with_two_failures(REFUSED, "isolate", vec![3], 7 * S / 2), Some(91));
    }

    #[test]
    fn all_urgent_requests_must_be_served() {
        let mut calls: Vec<_> = (0..20).map(|at| (1, 0, Some((at * S / 2, at * S / 2 + 1)))).collect();
        calls.push((1, 5, None));
        let pool = || Pool { rps: 10, ..Pool::default() };
        assert_eq!(percent(&history(pool(), &calls), Kind::Urgent, (0, 10 * S)), Some(100));
        calls[10].2 = None;
        calls[12].2 = None;
        assert_eq!(percent(&history(pool(), &calls), Kind::Urgent, (0, 10 * S)), Some(90));
        assert_eq!(percent(&history(pool(), &calls), Kind::Urgent, (0, 3 * S)), None);
    }
}
