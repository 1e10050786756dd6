//! The quota linearizability checker. Grants, rejections and refills of each quota (purse) must fit one order in which
//! every grant found enough tokens and every rejection found too few.
//!
//! Every request reserves the same amount and uses all of it. A request that failed or has an unknown outcome may have
//! reserved its amount temporarily or permanently. Some refills also have an unknown outcome. A rejection is therefore
//! valid if too few tokens would remain with all uncertain requests and no uncertain refills. A grant is valid if
//! enough tokens would remain in the opposite case.

use super::linearizability::{SearchResult, Span, search};
use super::{Checker, Finding, Verdict};
use crate::client::{PURSE_REQUEST_TOKENS, PURSE_TOKENS};
use crate::history::{Call, Op, Outcome, RunHistory};
use std::collections::BTreeMap;

const QUOTA_EXCEEDED: &str = "429 insufficient_quota";
const NOT_SENT: &str = "not connected";

pub(super) const CHECKER: Checker =
    Checker { name: "purse", claim: "grants, rejections and refills of each quota are linearizable", check };

#[derive(Clone, Copy, Debug)]
enum Effect {
    /// A request that the quota admitted. The value is the uncertainty in the quota's balance: the tokens that earlier
    /// refills with an unknown outcome may have added.
    Grant(i64),
    /// A request that was rejected for insufficient quota. The value is the uncertainty in the quota's balance: the
    /// tokens that earlier requests with a failed or unknown outcome may have consumed.
    Reject(i64),
    Refill(i64),
}

const REQUEST_TOKENS: i64 = PURSE_REQUEST_TOKENS.cast_signed();

/// Returns the quota's token balance after `effect`, or `None` if the effect is impossible with that balance. `left` is
/// the balance before the effect, not counting operations whose outcome is unknown.
fn step(left: &i64, effect: &Effect) -> Option<i64> {
    match *effect {
        Effect::Grant(uncertain) => (left + uncertain >= REQUEST_TOKENS).then_some(left - REQUEST_TOKENS),
        Effect::Reject(uncertain) => (left - uncertain < REQUEST_TOKENS).then_some(*left),
        Effect::Refill(tokens) => Some(left + tokens),
    }
}

fn check(history: &RunHistory) -> Vec<Finding> {
    let mut purses: BTreeMap<&str, Vec<&Op>> = BTreeMap::new();
    for op in &history.ops {
        let key = match &op.call {
            Call::Chat(chat) if history.header.purses.contains(&chat.key) => &chat.key,
            Call::Refill { key, .. } => key,
            _ => continue,
        };
        purses.entry(key).or_default().push(op);
    }
    if purses.is_empty() {
        return Vec::new();
    }
    let mut problems = Vec::new();
    let mut searched = 0;
    let mut rejected = 0;
    let mut granted = 0;
    for (key, ops) in &purses {
        let spans = spans(ops);
        searched += spans.len();
        rejected += spans.iter().filter(|span| matches!(span.effect, Effect::Reject(_))).count();
        granted += spans.iter().filter(|span| matches!(span.effect, Effect::Grant(_))).count();
        match search(PURSE_TOKENS.cast_signed(), &spans, step) {
            SearchResult::Linearizable => {}
            SearchResult::TooManyConfigurations => {
                return vec![Finding::new(
                    "purse",
                    Verdict::Unknown,
                    format!("{key}: too many configurations to search"),
                )];
            }
            SearchResult::NotLinearizable(op) => {
                let node = history.op(op).map_or(0, |op| op.node);
                problems.push(format!("{key}: operation {op} on node {node} cannot be linearized"));
            }
        }
    }
    let summary = format!("{} quotas, {searched} operations: {granted} granted, {rejected} rejected", purses.len());
    vec![Finding::from_problems("purse", &problems, summary)]
}

fn spans(ops: &[&Op]) -> Vec<Span<Effect>> {
    let tokens = |op: &Op| match (&op.call, &op.outcome) {
        (Call::Refill { tokens, .. }, Outcome::Unknown(_)) => tokens.cast_signed(),
        (Call::Chat(_), Outcome::Fail(reason)) if reason == QUOTA_EXCEEDED || reason == NOT_SENT => 0,
        (Call::Chat(_), Outcome::Fail(_) | Outcome::Unknown(_)) => -REQUEST_TOKENS,
        _ => 0,
    };
    let uncertain: Vec<(u64, i64)> =
        ops.iter().map(|op| (op.invoked_us, tokens(op))).filter(|(_, it)| *it != 0).collect();
    // Sums the uncertain amounts with the given sign that had started by the time the operation ended.
    let before = |op: &Op, sign: i64| {
        let started = uncertain.iter().take_while(|(at_us, _)| Some(*at_us) <= op.ended_us);
        started.map(|(_, tokens)| (tokens * sign).max(0)).sum::<i64>()
    };
    let span = |op: &&Op| {
        let effect = match (&op.call, &op.outcome) {
            (Call::Chat(_), Outcome::Ok(_)) => Effect::Grant(before(op, 1)),
            (Call::Chat(_), Outcome::Fail(reason)) if reason == QUOTA_EXCEEDED => Effect::Reject(before(op, -1)),
            (Call::Refill { tokens, .. }, Outcome::Ok(_)) => Effect::Refill(tokens.cast_signed()),
            _ => return None,
        };
        Some(Span { id: op.id, effect, from_us: op.invoked_us, to_us: op.ended_us })
    };
    ops.iter().filter_map(span).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::{Chat, ChatResponse, Header, Value};

    fn verdict(outcomes: &[Outcome]) -> Verdict {
        let chat = Chat { key: "p".into(), ..Chat::default() };
        let op = |(id, outcome): (usize, &Outcome)| Op {
            id: id as u64,
            node: 1,
            call: Call::Chat(chat.clone()),
            invoked_us: id as u64 * 10,
            ended_us: Some(id as u64 * 10 + 5),
            outcome: outcome.clone(),
        };
        let header = Header { purses: vec!["p".into()], ..Header::default() };
        check(&RunHistory { header, ops: outcomes.iter().enumerate().map(op).collect(), ..RunHistory::default() })[0]
            .verdict
    }

    #[test]
    fn an_excess_grant_and_a_premature_rejection_are_invalid() {
        let granted = Outcome::Ok(Value::Chat(ChatResponse::default()));
        let refused = Outcome::Fail(QUOTA_EXCEEDED.into());
        let full = usize::try_from(PURSE_TOKENS / PURSE_REQUEST_TOKENS).unwrap();
        let mut outcomes = vec![granted.clone(); full];
        outcomes.push(refused.clone());
        assert_eq!(verdict(&outcomes), Verdict::Valid);
        outcomes.push(granted.clone());
        assert_eq!(verdict(&outcomes), Verdict::Invalid);
        let mut early = vec![granted; full - 1];
        early.push(refused.clone());
        assert_eq!(verdict(&early), Verdict::Invalid);
        // A request with an unknown outcome may have consumed the last tokens.
        early.insert(0, Outcome::Unknown("timeout".into()));
        assert_eq!(verdict(&early), Verdict::Valid);
    }
}
