//! The usage checker.
//!
//! Every response that a client received completely must have exactly one usage record with status `ok` and the
//! upstream's token counts. No record may be duplicated, and the total charge must be at least the upstream's total
//! usage.

use super::{Checker, Finding, Verdict};
use crate::db::PROMPT_TOKENS;
use crate::history::{Arrival, Row, RunHistory};
use std::collections::BTreeMap;

pub(super) const CHECKER: Checker = Checker {
    name: "usage",
    claim: "each complete response has exactly one usage record with the upstream's tokens; none is undercounted",
    check,
};

fn check(history: &RunHistory) -> Vec<Finding> {
    if history.arrivals.is_empty() {
        return vec![Finding::new("usage", Verdict::Skipped, "no request reached the upstream")];
    }
    let rows = rows_by_request(history);
    let arrivals = arrivals_by_operation(history);
    let mut problems = find_duplicates(history);
    let mut acknowledged = 0;
    let mut excused = 0;
    let lost_rows = history.record_loss_periods();
    for op in &history.ops {
        let Some(response) = op.response() else { continue };
        let ended_us = op.ended_us.unwrap_or(0);
        if lost_rows.iter().any(|(node, span)| *node == op.node && span.contains(&ended_us)) {
            excused += 1;
            continue;
        }
        let of_op = rows.get(response.request_id.as_str()).map(Vec::as_slice).unwrap_or_default();
        let ok: Vec<_> = of_op.iter().filter(|row| row.status == "ok").collect();
        let upstream_call = arrivals.get(&op.id).and_then(|all| all.iter().find(|arrival| arrival.status == 200));
        let lost = of_op.iter().find(|row| row.status == "lost").map(|row| row.charged_tokens);
        if history.disk_failed(op.node, op.ended_us.unwrap_or(0))
            && lost.is_some_and(|charged| {
                upstream_call.is_some_and(|upstream_call| upstream_call.tokens(PROMPT_TOKENS) <= charged)
            })
        {
            // If the journal accepts no more records, the next start charges the attempt in full.
            excused += 1;
            continue;
        }
        acknowledged += 1;
        let id = &response.request_id;
        match (ok.as_slice(), upstream_call) {
            ([row], Some(upstream_call)) => problems.extend(find_wrong_charge(row, upstream_call)),
            (rows, Some(_)) => {
                problems.push(format!("operation {} ({id}) has {} usage records with status ok", op.id, rows.len()));
            }
            (_, None) => problems.push(format!("operation {} got a response but never reached the upstream", op.id)),
        }
    }
    // The ledger has charged the journal records that a power failure loses, so the usage records may total less.
    let lost_rows = !lost_rows.is_empty();
    let charged: u64 = history.rows.iter().map(|row| row.charged_tokens).sum();
    let used: u64 = history.arrivals.iter().map(|(_, arrival)| known_tokens(arrival)).sum();
    if charged < used && !lost_rows {
        problems.push(format!("{charged} tokens were charged, but the upstream used {used}"));
    }
    if history.rows.len() < history.arrivals.len() && !lost_rows {
        problems.push(format!(
            "{} requests reached the upstream, but there are only {} usage records",
            history.arrivals.len(),
            history.rows.len()
        ));
    }
    let count = |status: &str| history.rows.iter().filter(|row| row.status == status).count();
    let summary = format!(
        "{acknowledged} complete responses ({excused} more excused by disk faults), {} upstream requests, \
         {} usage records ({} ok, {} cut, {} lost); {charged} tokens charged, {used} used",
        history.arrivals.len(),
        history.rows.len(),
        count("ok"),
        count("cut"),
        count("lost"),
    );
    vec![Finding::from_problems("usage", &problems, summary)]
}

/// Compares the usage record of a complete response with its upstream request.
fn find_wrong_charge(row: &Row, upstream_call: &Arrival) -> Option<String> {
    let Row { request_id, charged_tokens, completion_tokens, .. } = row;
    let tokens = upstream_call.tokens(PROMPT_TOKENS);
    // If the upstream reports no usage, the gateway uses its own count, which differs.
    let is_wrong = upstream_call.has_usage() && *charged_tokens != tokens || *charged_tokens < PROMPT_TOKENS;
    let is_output_free = upstream_call.emitted_tokens > 0 && *completion_tokens == 0;
    (is_wrong || is_output_free)
        .then(|| format!("{request_id} was charged {charged_tokens} tokens, but the upstream used {tokens}"))
}

fn rows_by_request(history: &RunHistory) -> BTreeMap<&str, Vec<&Row>> {
    let mut rows: BTreeMap<&str, Vec<&Row>> = BTreeMap::new();
    for row in &history.rows {
        // All attempts of a request share the part of the ID before the dot.
        rows.entry(row.request_id.split('.').next().unwrap_or_default()).or_default().push(row);
    }
    rows
}

fn arrivals_by_operation(history: &RunHistory) -> BTreeMap<u64, Vec<&Arrival>> {
    let mut arrivals: BTreeMap<u64, Vec<&Arrival>> = BTreeMap::new();
    for (_, arrival) in &history.arrivals {
        arrivals.entry(arrival.op.unwrap_or(0)).or_default().push(arrival);
    }
    arrivals
}

/// Returns the number of tokens that the upstream request `arrival` certainly used. Interrupted and failed requests
/// count as zero, because their output may not have been delivered.
pub(super) fn known_tokens(arrival: &Arrival) -> u64 {
    if arrival.closed_early || arrival.status >= 400 { 0 } else { arrival.tokens(0) }
}

fn find_duplicates(history: &RunHistory) -> Vec<String> {
    let mut seen = std::collections::BTreeSet::new();
    let repeated = history.rows.iter().filter(|row| !seen.insert(&row.request_id));
    repeated.map(|row| format!("usage record {} is duplicated", row.request_id)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::{Call, Chat, ChatResponse, Op, Outcome, Value};

    fn history(rows: Vec<Row>) -> RunHistory {
        let chat = Chat {
            model: "m".into(),
            key: "k".into(),
            priority: 1,
            max_tokens: 9,
            output_tokens: 6,
            ..Chat::default()
        };
        let answer = ChatResponse { request_id: "r1".into(), ..ChatResponse::default() };
        let op = Op {
            id: 1,
            node: 1,
            call: Call::Chat(chat),
            invoked_us: 1,
            ended_us: Some(9),
            outcome: Outcome::Ok(Value::Chat(answer)),
        };
        let arrival = Arrival {
            op: Some(1),
            status: 200,
            prompt_tokens: Some(24),
            completion_tokens: Some(6),
            ..Arrival::default()
        };
        RunHistory { ops: vec![op], arrivals: vec![(2, arrival)], rows, ..RunHistory::default() }
    }

    fn row(id: &str, status: &str, charged_tokens: u64) -> Row {
        Row { request_id: id.into(), status: status.into(), charged_tokens, ..Row::default() }
    }

    fn verdict(rows: Vec<Row>) -> Verdict {
        check(&history(rows))[0].verdict
    }

    #[test]
    fn exactly_one_ok_record_with_the_upstream_token_counts_is_valid() {
        assert_eq!(verdict(vec![row("r1", "ok", 30)]), Verdict::Valid);
        assert_eq!(verdict(vec![row("r1", "cut", 5), row("r1.1", "ok", 30)]), Verdict::Valid);
    }

    #[test]
    fn output_that_the_upstream_reports_as_zero_must_be_charged() {
        let verdict = |completion_tokens| {
            let mut history = history(vec![Row { completion_tokens, ..row("r1", "ok", 24 + completion_tokens) }]);
            history.arrivals[0].1.completion_tokens = Some(0);
            history.arrivals[0].1.emitted_tokens = 2;
            check(&history)[0].verdict
        };
        assert_eq!([verdict(0), verdict(2), verdict(5)], [Verdict::Invalid, Verdict::Valid, Verdict::Valid]);
    }

    #[test]
    fn missing_double_wrong_and_repeated_records_are_invalid() {
        assert_eq!(verdict(vec![]), Verdict::Invalid);
        assert_eq!(verdict(vec![row("r1", "lost", 30)]), Verdict::Invalid);
        assert_eq!(verdict(vec![row("r1", "ok", 30), row("r1.1", "ok", 30)]), Verdict::Invalid);
        assert_eq!(verdict(vec![row("r1", "ok", 29)]), Verdict::Invalid);
        assert_eq!(verdict(vec![row("r1", "ok", 30), row("r2", "lost", 9), row("r2", "lost", 9)]), Verdict::Invalid);
    }
}
