//! Linearizability of each quota: requests that take from a purse, refusals, and what is put back, in one order of events in
//! which each grant found enough and each refusal too little.
//!
//! Every request takes the same amount and uses all of it. One that failed, or of which nobody knows, may have held its
//! amount for a while or for good; and of some refills nobody knows whether they were made. So a refusal is right if too little
//! would be left with all of those requests and none of those refills, and a grant if enough would be left the other way round.

use super::linear::{Found, Span, search};
use super::{Checker, Finding, Verdict};
use crate::client::{PURSE, PURSE_TAKE};
use crate::history::{Call, Folded, Op, Outcome};
use std::collections::BTreeMap;

const REFUSED: &str = "429 insufficient_quota";
const NOT_SENT: &str = "not connected";

pub(super) const CHECKER: Checker =
    Checker { name: "purse", claim: "grants, refusals and refills of each quota are linearizable", check };

#[derive(Clone, Copy, Debug)]
enum Effect {
    /// With so many tokens that may have been put back.
    Take(i64),
    /// With so many tokens that may have been taken.
    Refuse(i64),
    Refill(i64),
}

const TAKE: i64 = PURSE_TAKE.cast_signed();

/// `left` is what is left if all that is unsure never happened.
fn step(left: &i64, effect: &Effect) -> Option<i64> {
    match *effect {
        Effect::Take(unsure) => (left + unsure >= TAKE).then_some(left - TAKE),
        Effect::Refuse(unsure) => (left - unsure < TAKE).then_some(*left),
        Effect::Refill(tokens) => Some(left + tokens),
    }
}

fn check(history: &Folded) -> Vec<Finding> {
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
    let (mut problems, mut searched, mut refused, mut granted) = (Vec::new(), 0, 0, 0);
    for (key, ops) in &purses {
        let spans = spans(ops);
        searched += spans.len();
        refused += spans.iter().filter(|span| matches!(span.effect, Effect::Refuse(_))).count();
        granted += spans.iter().filter(|span| matches!(span.effect, Effect::Take(_))).count();
        match search(PURSE.cast_signed(), &spans, step) {
            Found::Linearizable => {}
            Found::TooMany => {
                return vec![Finding::new("purse", Verdict::Unknown, format!("{key}: too many to search"))];
            }
            Found::Broken(op) => {
                let node = history.op(op).map_or(0, |op| op.node);
                problems.push(format!("{key}: operation {op} on node {node} fits no order"));
            }
        }
    }
    let said = format!("{} purses, {searched} operations: {granted} granted, {refused} refused", purses.len());
    vec![Finding::unless("purse", &problems, said)]
}

fn spans(ops: &[&Op]) -> Vec<Span<Effect>> {
    let tokens = |op: &Op| match (&op.call, &op.outcome) {
        (Call::Refill { tokens, .. }, Outcome::Unknown(_)) => tokens.cast_signed(),
        (Call::Chat(_), Outcome::Fail(why)) if why == REFUSED || why == NOT_SENT => 0,
        (Call::Chat(_), Outcome::Fail(_) | Outcome::Unknown(_)) => -TAKE,
        _ => 0,
    };
    let unsure: Vec<(u64, i64)> = ops.iter().map(|op| (op.invoked_us, tokens(op))).filter(|(_, it)| *it != 0).collect();
    // What had begun when the operation ended, of one sign.
    let before = |op: &Op, sign: i64| {
        let begun = unsure.iter().take_while(|(at_us, _)| Some(*at_us) <= op.ended_us);
        begun.map(|(_, tokens)| (tokens * sign).max(0)).sum::<i64>()
    };
    let span = |op: &&Op| {
        let effect = match (&op.call, &op.outcome) {
            (Call::Chat(_), Outcome::Ok(_)) => Effect::Take(before(op, 1)),
            (Call::Chat(_), Outcome::Fail(why)) if why == REFUSED => Effect::Refuse(before(op, -1)),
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
    use crate::history::{Answer, Chat, Header, Value};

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
        check(&Folded { header, ops: outcomes.iter().enumerate().map(op).collect(), ..Folded::default() })[0].verdict
    }

    #[test]
    fn a_grant_too_many_and_a_refusal_too_early_are_invalid() {
        let (granted, refused) = (Outcome::Ok(Value::Chat(Answer::default())), Outcome::Fail(REFUSED.into()));
        let full = usize::try_from(PURSE / PURSE_TAKE).unwrap();
        let mut outcomes = vec![granted.clone(); full];
        outcomes.push(refused.clone());
        assert_eq!(verdict(&outcomes), Verdict::Valid);
        outcomes.push(granted.clone());
        assert_eq!(verdict(&outcomes), Verdict::Invalid);
        let mut early = vec![granted; full - 1];
        early.push(refused.clone());
        assert_eq!(verdict(&early), Verdict::Invalid);
        // One that nobody knows of may have taken the last.
        early.insert(0, Outcome::Unknown("timeout".into()));
        assert_eq!(verdict(&early), Verdict::Valid);
    }
}
